package change

// Names of the operations, as they appear in plans, errors and the audit log.
const (
	OpScaleIn       = "scale-in"
	OpWatch         = "watch" // completes a scale-in
	OpCancelOffline = "cancel-offline"
	OpPrune         = "prune"
	OpFence         = "fence"
	OpForceRemove   = "force-remove"
	OpCheck         = "check"
	OpPause         = "pause"
	OpResume        = "resume"
	OpTune          = "tune"
	OpPDResume      = "pd resume"
)

// Traits are the properties in which the engine treats operations differently. A job and a plan store only the name of
// their operation, and [TraitsOf] translates it.
type Traits struct {
	// Drains is set if the operation sets stores Offline, so that PD migrates their Regions.
	// A risk can arise after its plan, because a queued store is checked again when it starts.
	Drains bool
	// TearsDown is set if the operation stops Tombstone stores, and deletes their files.
	TearsDown bool
	// Destroys is set if the operation marks stores as destroyed. Its approval ends with their next heartbeat.
	Destroys bool
	// Cancels is set if the operation undoes a scale-in. A change of the topology file does not stop it.
	Cancels bool
	// StepWithoutSpec is a kind of step that the confirmed plan approves alone, although it needs a spec otherwise.
	StepWithoutSpec Kind
	// AllowsNewWarnings is set if a warning that arises after the approval is only shown, and does not refuse the change.
	AllowsNewWarnings bool
	// ShowsLimits is set if the plan is about ebb's store limits, so that notes on them would repeat it.
	ShowsLimits bool
}

var traits = map[string]Traits{
	OpScaleIn:       {Drains: true, TearsDown: true, AllowsNewWarnings: true},
	OpPrune:         {TearsDown: true, AllowsNewWarnings: true},
	OpForceRemove:   {Destroys: true},
	OpCancelOffline: {Cancels: true},
	OpFence:         {StepWithoutSpec: StepFence},
	OpPDResume:      {StepWithoutSpec: StepSetOffline},
	OpResume:        {ShowsLimits: true},
}

// TraitsOf returns the traits of an operation. An unknown one has none, and so may do the least.
func TraitsOf(operation string) Traits { return traits[operation] }

// Step kinds of scale-in and cancel-offline. Package reconcile has a rule for each kind in this file, and refuses
// a step of any other kind.
const (
	StepSetOffline    Kind = "set-offline" // PD calls it "delete"; it is reversible until the store is Tombstone
	StepEvictLeader   Kind = "evict-leader"
	StepMarkOffline   Kind = "mark-offline"
	StepCancelInJob   Kind = "cancel-in-job"
	StepSetUp         Kind = "set-up"
	StepRestoreLimit  Kind = "restore-limit"
	StepStopEviction  Kind = "remove-evict-leader"
	StepUnmarkOffline Kind = "unmark-offline"
	StepCancelWaiting Kind = "cancel-operators"
	StepMoveRegion    Kind = "move-region"
)

// StepFence stops a store and prevents it from restarting.
const StepFence Kind = "fence"

// StepForceDelete marks a store as physically destroyed in PD.
const StepForceDelete Kind = "force-delete-store"

// Step kinds of force-remove --rebuild.
const (
	StepKeepNode  Kind = "keep-node" // removes tiup's offline mark
	StepMoveData  Kind = "move-data" // moves a store's files out of a directory, which stays
	StepStartUnit Kind = "start-unit"
)

// Step kinds of prune.
const (
	StepStopUnit        Kind = "stop-unit"
	StepDisableUnit     Kind = "disable-unit" // stops and disables a unit whose files stay
	StepVerifyStopped   Kind = "verify-stopped"
	StepRemoveUnitFile  Kind = "remove-unit-file"
	StepDeleteDir       Kind = "delete" // erases a store's files in a directory, and then the directory if it is empty
	StepRename          Kind = "rename"
	StepCleanLater      Kind = "clean-later"
	StepCleaned         Kind = "cleaned" // records that the host is clean
	StepRemoveTombstone Kind = "remove-tombstone"
)

// Step kinds that remove targets from Prometheus.
const (
	StepRemoveTargets      Kind = "remove-targets"
	StepRemoveStaleTargets Kind = "remove-stale-targets" // retries the step of an earlier run
)

// StepRemoveFromTopology removes nodes from the topology file. Both prune and force-remove use it.
const StepRemoveFromTopology Kind = "remove-from-topology"

// StepRemovePeer removes an orphan peer.
const StepRemovePeer Kind = "remove-peer"

// Step kinds that concern store limits.
const (
	StepSetThrottle Kind = "set-pace"
	StepSetSpeed    Kind = "set-speed"
)

// Step kinds of pd restore and pd resume.
const (
	StepStopPD           Kind = "stop-pd"
	StepStartEmptyPD     Kind = "start-empty-pd"
	StepWriteBackup      Kind = "write-backup"
	StepStopNewPD        Kind = "stop-new-pd"
	StepStartPD          Kind = "start-pd"
	StepResumeScheduling Kind = "resume"
	StepEndRestore       Kind = "end-restore"
)

// Step kinds of pd defrag.
const (
	StepCompact        Kind = "compact"
	StepTransferLeader Kind = "transfer-leader"
	StepDefragment     Kind = "defragment"
	StepClearAlarm     Kind = "clear-alarm"
	StepVerifyPD       Kind = "verify"
)
