package fault

// faults are the commands below "fault".
var faults = []fault{
	// Stores
	{
		use:    "stop STORE...",
		short:  "Kill a store's process, as kill -9 would, and keep it down",
		inject: func(t *injection) error { return t.Fleet.StopStore(t.store) },
	},
	{
		use:    "start STORE...",
		short:  "Start a stopped store's process again",
		inject: func(t *injection) error { return t.noteStore(t.store, t.Fleet.StartStore(t.store)) },
	},
	{
		use:    "fail-start STORE [MESSAGE]",
		short:  "End a store's process at every start with this message in its log; without one, no more",
		inject: func(t *injection) error { return t.Fleet.FailStart(t.store, t.text) },
	},
	{
		use:    "cut-off STORE",
		flags:  "undo",
		short:  "Cut a store off from the other stores, but not from PD",
		inject: func(t *injection) error { return t.Fleet.CutOff(t.store, !t.Undo) },
	},
	{
		use:    "new-address STORE ADDRESS",
		short:  "Restart a TiKV under another IP address or name in PD, which the topology does not have",
		inject: func(t *injection) error { return t.Fleet.ChangeAddress(t.store, t.text) },
	},
	{
		use:    "register",
		short:  "Register one more store that sends no heartbeat until it is started",
		inject: func(t *injection) error { return t.noteStore(t.Fleet.RegisterStore(t.ctx)) },
	},
	{
		use:    "busy STORE",
		flags:  "undo",
		short:  "Let a store report that it is busy: PD sends it no new peers",
		inject: func(t *injection) error { return t.Fleet.SetStoreBusy(t.store, !t.Undo) },
	},
	{
		use:   "load FRACTION",
		short: "Let clients take this fraction of what all stores can do; 0.03 at first",
		inject: func(t *injection) error {
			t.Fleet.SetClientLoad(t.fraction)
			return nil
		},
	},
	{
		use:   "ignore-operators [STORE]",
		flags: "undo",
		short: "Let the leaders on a store, or on all, ignore PD's operators",
		inject: func(t *injection) error {
			t.Fleet.IgnoreOperators(t.store, !t.Undo)
			return nil
		},
	},

	// Disks
	{
		use:    "fill STORE FRACTION",
		short:  "Let a store report this fraction of its disk as used; 0 for what its Regions take",
		inject: func(t *injection) error { return t.Fleet.FillStore(t.store, t.fraction) },
	},
	{
		use:    "full-disk STORE",
		flags:  "undo",
		short:  "Fill a store's disk up: its process ends at every start",
		inject: func(t *injection) error { return t.Fleet.SetDiskFull(t.store, !t.Undo) },
	},
	{
		use:    "hang-disk STORE",
		flags:  "undo",
		short:  "Let a store's disk hang: it stays Up for a minute, changes nothing, and then ends",
		inject: func(t *injection) error { return t.Fleet.HangDisk(t.store, !t.Undo) },
	},
	{
		use:    "damage-log STORE...",
		short:  "Take away the newest file of a store's Raft log, as a power cut can",
		inject: func(t *injection) error { return t.Fleet.DamageLog(t.store) },
	},
	{
		use:    "new-disk STORE",
		short:  "Replace a store's disk by an empty one: its data is gone, its address stays",
		inject: func(t *injection) error { return t.noteStore(t.Fleet.ReplaceDisk(t.ctx, t.store)) },
	},

	// Regions
	{
		use:    "orphan",
		flags:  "count store region replace learner alive",
		short:  "Give Regions a peer on a store id that PD does not know",
		inject: func(t *injection) error { return t.noteRegions(t.Fleet.AddOrphanPeers(t.ctx, t.Orphan, t.Count)) },
	},
	{
		use:    "lose-majority STORE",
		flags:  "count",
		short:  "Destroy most peers of Regions, but for the one on STORE, while all stores run",
		inject: func(t *injection) error { return t.noteRegions(t.Fleet.LoseMajority(t.store, t.Count)) },
	},
	{
		use:    "pending REGION STORE",
		short:  "Let a Region's peer wait for a snapshot that never comes",
		inject: func(t *injection) error { return t.Fleet.MakePeerPending(t.region, t.store) },
	},
	{
		use:    "down-peer REGION STORE",
		short:  "Silence a Region's peer on a store that runs",
		inject: func(t *injection) error { return t.Fleet.MakePeerDown(t.region, t.store) },
	},
	{
		use:    "joint REGION",
		short:  "Hold a Region in a joint state",
		inject: func(t *injection) error { return t.Fleet.HoldJointState(t.ctx, t.region) },
	},
	{
		use:    "resize REGION SIZE",
		short:  "Set a Region's size, such as 10GiB",
		inject: func(t *injection) error { return t.Fleet.ResizeRegion(t.region, t.size>>20) },
	},
	{
		use:    "heal REGION",
		short:  "Undo lose-majority, pending, down-peer and joint",
		inject: func(t *injection) error { return t.Fleet.HealRegion(t.region) },
	},

	// PD
	{
		use:    "pd-stop MEMBER",
		short:  "Kill a PD member",
		inject: func(t *injection) error { return t.PD.StopMember(t.text) },
	},
	{
		use:    "pd-start MEMBER",
		short:  "Start a killed PD member again",
		inject: func(t *injection) error { return t.PD.StartMember(t.ctx, t.text) },
	},
	{
		use:    "pd-leader [MEMBER]",
		short:  "Move PD's leadership to a member, or to any other",
		inject: func(t *injection) error { return t.PD.TransferLeader(t.ctx, t.text) },
	},

	// Hosts
	{
		use:    "host-down HOST",
		short:  "Cut the power of a host: its processes and its SSH server are gone",
		inject: func(t *injection) error { return t.host.Down() },
	},
	{
		use:    "host-up HOST",
		short:  "Boot a host; its enabled units start",
		inject: func(t *injection) error { return t.host.Up() },
	},
	{
		use:    "ssh-hang HOST",
		flags:  "undo",
		short:  "Let a host accept SSH connections and say nothing",
		inject: func(t *injection) error { return t.host.HangSSH(!t.Undo) },
	},
	{
		use:    "ssh-cut-next HOST",
		short:  "Break the SSH connection when the next command has ended, so that its result is lost",
		inject: func(t *injection) error { return t.host.CutNextCommand() },
	},
	{
		use:    "ssh-new-key HOST",
		short:  "Give a host another SSH key, as a new installation does",
		inject: func(t *injection) error { return t.host.ChangeKey() },
	},
	{
		use:    "sudo-password HOST",
		flags:  "undo",
		short:  "Let sudo on a host ask for a password",
		inject: func(t *injection) error { return t.host.RequireSudoPassword(!t.Undo) },
	},
	{
		use:    "sudo-slow HOST",
		flags:  "takes",
		short:  "Let each sudo take long, as where a host does not know its own name",
		inject: func(t *injection) error { return t.host.SlowSudo(t.Takes) },
	},
}
