package advice

// The names of flags, for a message that mentions a flag outside a command line.
const (
	FlagAcceptRisk = "--accept-risk"
	FlagBackup     = "--backup"
	FlagClusterID  = "--cluster-id"
	FlagDir        = "--dir"
	FlagOffline    = "--offline"
	FlagPortOffset = "--port-offset"
	FlagUntil      = "--until"
)
