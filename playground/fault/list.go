package fault

// faults are the commands below "fault".
var faults = []fault{
	// Stores
	{
		use:    "stop STORE...",
		short:  "Kill a store with SIGKILL and keep it stopped",
		inject: func(t *injection) error { return t.Fleet.StopStore(t.store) },
	},
	{
		use:    "start STORE...",
		short:  "Start a stopped store",
		inject: func(t *injection) error { return t.noteStore(t.store, t.Fleet.StartStore(t.store)) },
	},
	{
		use:    "fail-start STORE [MESSAGE]",
		short:  "Make a store fail to start with MESSAGE; omit MESSAGE to undo",
		inject: func(t *injection) error { return t.Fleet.FailStart(t.store, t.text) },
	},
	{
		use:    "cut-off STORE",
		flags:  "undo",
		short:  "Disconnect a store from the other stores, but not from PD",
		inject: func(t *injection) error { return t.Fleet.CutOff(t.store, !t.Undo) },
	},
	{
		use:    "slow-reconnect STORE...",
		flags:  "takes",
		short:  "Make a store reach each new PD leader late, while it serves",
		inject: func(t *injection) error { return t.Fleet.SetReconnectDelay(t.store, t.Takes) },
	},
	{
		use:    "new-address STORE ADDRESS",
		short:  "Restart a TiKV store with an address that is not in the topology",
		inject: func(t *injection) error { return t.Fleet.ChangeAddress(t.store, t.text) },
	},
	{
		use:    "register",
		short:  "Register a new store that sends no heartbeats until started",
		inject: func(t *injection) error { return t.noteStore(t.Fleet.RegisterStore(t.ctx)) },
	},
	{
		use:    "busy STORE",
		flags:  "undo",
		short:  "Make a store report as busy, so that PD sends it no new peers",
		inject: func(t *injection) error { return t.Fleet.SetStoreBusy(t.store, !t.Undo) },
	},
	{
		use:    "overload STORE...",
		flags:  "undo",
		short:  "Make a store and its status port slow, while its writes complete",
		inject: func(t *injection) error { return t.Fleet.SetOverloaded(t.store, !t.Undo) },
	},
	{
		use:   "load FRACTION",
		short: "Set the client load as a fraction of capacity (initially 0.03)",
		inject: func(t *injection) error {
			t.Fleet.SetClientLoad(t.fraction)
			return nil
		},
	},
	{
		use:   "ignore-operators [STORE]",
		flags: "undo",
		short: "Make the leaders on one store or all stores ignore operators",
		inject: func(t *injection) error {
			t.Fleet.IgnoreOperators(t.store, !t.Undo)
			return nil
		},
	},

	// Disks
	{
		use:    "fill STORE FRACTION",
		short:  "Set the reported disk usage of a store; 0 restores the real one",
		inject: func(t *injection) error { return t.Fleet.FillStore(t.store, t.fraction) },
	},
	{
		use:    "full-disk STORE",
		flags:  "undo",
		short:  "Fill a store's disk, so that the store fails to start",
		inject: func(t *injection) error { return t.Fleet.SetDiskFull(t.store, !t.Undo) },
	},
	{
		use:    "hang-disk STORE",
		flags:  "undo",
		short:  "Hang a store's disk; the store stays Up for a minute, then exits",
		inject: func(t *injection) error { return t.Fleet.HangDisk(t.store, !t.Undo) },
	},
	{
		use:    "damage-log STORE...",
		short:  "Delete a store's newest Raft log file, as a power failure can",
		inject: func(t *injection) error { return t.Fleet.DamageLog(t.store) },
	},
	{
		use:    "new-disk STORE",
		short:  "Replace a store's disk with an empty one, keeping its address",
		inject: func(t *injection) error { return t.noteStore(t.Fleet.ReplaceDisk(t.ctx, t.store)) },
	},

	// Regions
	{
		use:    "orphan",
		flags:  "count store region replace learner alive",
		short:  "Add peers on a store that PD has no record of",
		inject: func(t *injection) error { return t.noteRegions(t.Fleet.AddOrphanPeers(t.ctx, t.Orphan, t.Count)) },
	},
	{
		use:    "lose-majority STORE",
		flags:  "count",
		short:  "Destroy a majority of a Region's peers, keeping the one on STORE",
		inject: func(t *injection) error { return t.noteRegions(t.Fleet.LoseMajority(t.store, t.Count)) },
	},
	{
		use:    "pending REGION STORE",
		short:  "Make a peer wait forever for a snapshot",
		inject: func(t *injection) error { return t.Fleet.MakePeerPending(t.region, t.store) },
	},
	{
		use:    "down-peer REGION STORE",
		short:  "Make a peer unresponsive while its store keeps running",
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
		short:  "Start a stopped PD member",
		inject: func(t *injection) error { return t.PD.StartMember(t.ctx, t.text) },
	},
	{
		use:    "pd-freeze MEMBER",
		flags:  "undo",
		short:  "Freeze the disk of a PD member, which keeps its connections open",
		inject: func(t *injection) error { return t.PD.FreezeMember(t.text, !t.Undo) },
	},
	{
		use:    "pd-leader [MEMBER]",
		short:  "Transfer the PD leadership to MEMBER, or to any other member",
		inject: func(t *injection) error { return t.PD.TransferLeader(t.ctx, t.text) },
	},

	// Hosts
	{
		use:    "host-down HOST",
		short:  "Power off a host, including its processes and SSH server",
		inject: func(t *injection) error { return t.host.Down() },
	},
	{
		use:    "host-up HOST",
		short:  "Boot a host and start its enabled units",
		inject: func(t *injection) error { return t.host.Up() },
	},
	{
		use:    "ssh-hang HOST",
		flags:  "undo",
		short:  "Make a host accept SSH connections but never respond",
		inject: func(t *injection) error { return t.host.HangSSH(!t.Undo) },
	},
	{
		use:    "ssh-cut-next HOST",
		short:  "Drop the SSH connection after the next command, losing its result",
		inject: func(t *injection) error { return t.host.CutNextCommand() },
	},
	{
		use:    "ssh-new-key HOST",
		short:  "Change the SSH host key, as a reinstallation does",
		inject: func(t *injection) error { return t.host.ChangeKey() },
	},
	{
		use:    "sudo-password HOST",
		flags:  "undo",
		short:  "Make sudo on a host require a password",
		inject: func(t *injection) error { return t.host.RequireSudoPassword(!t.Undo) },
	},
	{
		use:    "sudo-slow HOST",
		flags:  "takes",
		short:  "Delay sudo, as on a host that cannot resolve its own name",
		inject: func(t *injection) error { return t.host.SlowSudo(t.Takes) },
	},
}
