package change

// The verbs, as plans, errors and the record name them.
const (
	OpScaleIn       = "scale-in"
	OpWatch         = "watch" // which finishes a scale-in
	OpCancelOffline = "cancel-offline"
	OpPrune         = "prune"
	OpFence         = "fence"
	OpForceRemove   = "force-remove"
	OpCheck         = "check"
)

// The changes that scale-in and cancel-offline make.
const (
	StepDeleteStore   Kind = "delete-store"
	StepEvictLeader   Kind = "evict-leader"
	StepMarkOffline   Kind = "mark-offline"
	StepSetUp         Kind = "set-up"
	StepRestoreLimit  Kind = "restore-limit"
	StepStopEviction  Kind = "remove-evict-leader"
	StepUnmarkOffline Kind = "unmark-offline"
	StepCancelWaiting Kind = "cancel-operators"
	StepMoveRegion    Kind = "move-region"
)

// StepFence keeps a store from running.
const StepFence Kind = "fence"

// StepForceDelete marks a store as physically destroyed in PD.
const StepForceDelete Kind = "force-delete-store"

// Changes of prune.
const (
	StepStopUnit        Kind = "stop-unit"
	StepVerifyStopped   Kind = "verify-stopped"
	StepRemoveUnitFile  Kind = "remove-unit-file"
	StepDelete          Kind = "delete"
	StepEmpty           Kind = "empty" // a mount point: its contents
	StepRename          Kind = "rename"
	StepCleanLater      Kind = "clean-later"
	StepCleaned         Kind = "cleaned" // nothing is left to do on the host
	StepRemoveTombstone Kind = "remove-tombstone"
)

// StepRemoveFromTopology is the last change of prune and force-remove to a node.
const StepRemoveFromTopology Kind = "remove-from-topology"
