package advice

import (
	"slices"
	"strconv"
	"strings"

	"ebb/internal/text/humanize"
	"ebb/internal/text/prose"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Action is a command of ebb. Its value is the words that follow "ebb" on a command line.
type Action string

// The actions that advice can recommend.
const (
	Audit         Action = "audit"
	CancelOffline Action = "cancel-offline"
	Check         Action = "check"
	Diagnose      Action = "diagnose"
	Display       Action = "display"
	Fence         Action = "fence"
	ForceRemove   Action = "force-remove"
	Operator      Action = "operator"
	Orphans       Action = "orphans"
	OrphansApply  Action = "orphans apply"
	Pause         Action = "pause"
	PDBackup      Action = "pd backup"
	PDDefrag      Action = "pd defrag"
	PDHealth      Action = "pd health"
	PDRestore     Action = "pd restore"
	PDResume      Action = "pd resume"
	Prune         Action = "prune"
	Region        Action = "region"
	Resume        Action = "resume"
	ScaleIn       Action = "scale-in"
	Shell         Action = "shell"
	Tune          Action = "tune"
	Watch         Action = "watch"
)

// ClusterArgs is how a run has selected its cluster. The zero value selects none.
type ClusterArgs struct {
	// Words are the arguments, quoted for a shell, such as "prod --ssh system".
	Words string
	// IsPDOnly is set if they name no topology.
	IsPDOnly bool
	// IsKube is set under ebb kube run. Words is then the value of [KubeRunVariable].
	IsKube bool
}

// WithFlags returns the arguments with further flags, each of which is preceded by a space.
func (c ClusterArgs) WithFlags(flags string) ClusterArgs {
	c.Words += flags
	return c
}

// AnyCluster is the placeholder for a cluster that the reader has to name.
var AnyCluster = ClusterArgs{Words: "CLUSTER"}

// On returns the command that runs the action on a cluster and, optionally, on some of its stores.
func (a Action) On(clusterArgs ClusterArgs, stores ...cluster.StoreID) Command {
	return Command{Action: a, ClusterArgs: clusterArgs, Stores: stores}
}

// With returns the command that runs the action with options, and names no cluster.
func (a Action) With(options ...Option) Command { return Command{Action: a, Options: options} }

// ResetLimits returns the command that restores the store limits which a killed process has left.
func ResetLimits(clusterArgs ClusterArgs, stores ...cluster.StoreID) Command {
	return Tune.On(clusterArgs, stores...).With(Reset)
}

// CheckScaleIn returns the advice to use in place of [ScaleIn] for stores whose preflight checks have not
// run. ebb check runs them, and prints either the scale-in command or the failed checks.
func CheckScaleIn(clusterArgs ClusterArgs, stores ...cluster.StoreID) Advice {
	return New("check the scale-in with: %v", Check.On(clusterArgs, stores...))
}

// CheckFence returns the advice to use in place of [Fence] for stores whose hosts have not been inspected.
// The dry run inspects them, and prints a remediation for each store that ebb cannot stop.
func CheckFence(clusterArgs ClusterArgs, stores ...cluster.StoreID) Advice {
	return CheckFirst(Fence.On(clusterArgs, stores...))
}

// ReplaceTiFlash returns the steps that replace a TiFlash store whose replicas no other store can take.
func ReplaceTiFlash(clusterArgs ClusterArgs, stores ...cluster.StoreID) Advice {
	return InOrder("replace the TiFlash, whose data TiKV still has",
		Text("note the tables in information_schema.tiflash_replica"),
		Text("lower their replicas to the number of other TiFlash stores with ALTER TABLE ... SET TIFLASH REPLICA"),
		CheckFirst(ScaleIn.On(clusterArgs, stores...).With(ThenPrune)),
		Text("add the node again with tiup cluster scale-out"),
		Text("restore the replicas"))
}

// CheckFirst returns advice to run a command whose preflight checks have not run. If the command stops or
// removes stores, the advice begins with the read-only command that runs those checks.
func CheckFirst(c Command) Advice {
	switch {
	case !c.IsDisruptive(), !c.IsAvailable():
		return c.Advice()
	case c.Action != ScaleIn:
		a := New("%v, then the same without %v", c.With(DryRun), DryRun)
		a.commands = append(a.commands, c)

		return a
	case len(c.Options) == 0:
		return CheckScaleIn(c.ClusterArgs, c.Stores...)
	}

	return New("%v, then: %v", CheckScaleIn(c.ClusterArgs, c.Stores...), c)
}

// Command is a command line of ebb.
type Command struct {
	Action      Action
	ClusterArgs ClusterArgs

	// Args are positional arguments other than the cluster, such as the ID of a Region.
	Args []string

	// Stores and Nodes select the targets of the command. Nodes are names of the form host:port.
	Stores []cluster.StoreID
	Nodes  []string

	Options []Option

	// NeedsTopology is set if the command needs the topology for a reason that its action and options do
	// not show, such as the job that it resumes.
	NeedsTopology bool
}

// With returns a copy of the command with more options.
func (c Command) With(options ...Option) Command {
	c.Options = slices.Concat(c.Options, options)
	return c
}

// WithStores returns a copy of the command that also selects the stores.
func (c Command) WithStores(stores ...cluster.StoreID) Command {
	c.Stores = slices.Concat(c.Stores, stores)
	return c
}

// WithNodes returns a copy of the command that also selects the named nodes.
func (c Command) WithNodes(nodes ...string) Command {
	c.Nodes = slices.Concat(c.Nodes, nodes)
	return c
}

// WithArgs returns a copy of the command with more positional arguments.
func (c Command) WithArgs(args ...string) Command {
	c.Args = slices.Concat(c.Args, args)
	return c
}

// Has reports whether the command has an option.
func (c Command) Has(option Option) bool { return slices.Contains(c.Options, option) }

// IsDisruptive reports whether the command stops or removes stores.
func (c Command) IsDisruptive() bool {
	return slices.Contains([]Action{Fence, ForceRemove, Prune, ScaleIn}, c.Action) && !c.Has(DryRun)
}

// Advice returns advice that consists of the command alone.
func (c Command) Advice() Advice { return New("%v", c) }

// lacksTopology reports whether the command deletes or moves data, but selects the cluster by its PD alone. Only the
// topology has the directories of a store.
func (c Command) lacksTopology() bool {
	needsTopology := c.NeedsTopology || c.Action == Prune || c.Has(ThenPrune) || c.Has(Rebuild)
	return needsTopology && c.ClusterArgs.IsPDOnly
}

// String returns the command line, quoted for a POSIX shell. If the command needs a topology that this run
// does not have, the line has a placeholder for the cluster, and is followed by where to run it.
func (c Command) String() string { return c.Prose().String() }

// Prose implements [prose.Source].
func (c Command) Prose() prose.Text {
	if c.ClusterArgs.IsKube {
		return c.formatForKube()
	}

	if c.lacksTopology() {
		c.ClusterArgs = AnyCluster
		return prose.Format("%v (on the machine that has the topology)", c)
	}

	return prose.Command(c.format("ebb", string(c.Action), c.ClusterArgs.Words))
}

// format returns the words, followed by the arguments, targets and options of the command.
func (c Command) format(words ...string) string {
	words = append(words, shellword.Join(c.Args...))

	selected := append(lists.Map(c.Stores, cluster.StoreID.String), c.Nodes...)
	if len(selected) > 0 {
		words = append(words, "-N", shellword.Quote(strings.Join(selected, ",")))
	}

	words = append(words, lists.Map(c.Options, Option.String)...)

	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

// Option is a flag of a command, with its value. The zero Option adds nothing to a command line.
type Option struct {
	// prefix is the flag. If the flag takes a value, prefix ends with the separator.
	prefix   string
	value    string
	hasValue bool
}

// The options that take no value.
var (
	CleanupLater   = Option{prefix: "--cleanup=later"}
	CleanupNever   = Option{prefix: "--cleanup=never"}
	DryRun         = Option{prefix: "--dry-run"}
	EvictLeader    = Option{prefix: "--evict-leader"}
	Help           = Option{prefix: "--help"}
	IncludeWait    = Option{prefix: "--include-wait"}
	KeepData       = Option{prefix: "--keep-data"}
	KeepMonitoring = Option{prefix: "--keep-monitoring"}
	Lost           = Option{prefix: "--lost"}
	OneByOne       = Option{prefix: "--one-by-one"}
	ThenPrune      = Option{prefix: "--prune"}
	Rebuild        = Option{prefix: "--rebuild"}
	Reset          = Option{prefix: "--reset"}
	Wait           = Option{prefix: "--wait"}
	Wide           = Option{prefix: "--wide"}
	Yes            = Option{prefix: "--yes"}
)

// ToNewStore has a placeholder for the ID of the target store.
var ToNewStore = Option{prefix: "--to NEW"}

// AcceptRisk returns the option that overrides the checks with the named risks.
func AcceptRisk(risks ...string) Option {
	return Option{"--accept-risk=", strings.Join(risks, ","), true}
}

// Override returns the option that overrides the protections with these IDs. Without IDs, it adds nothing.
func Override(ids ...string) Option {
	if len(ids) == 0 {
		return Option{}
	}

	return Option{"--override=", strings.Join(ids, ","), true}
}

// Bundle returns the option with which diagnose saves its evidence to a file.
func Bundle(file string) Option { return Option{"--bundle ", file, true} }

// JQ returns the option that filters the output with a jq program.
func JQ(program string) Option { return Option{"--jq ", program, true} }

// Pick returns the option with which check ranks sets of n stores.
func Pick(n int) Option { return Option{"--pick ", strconv.Itoa(n), true} }

// ConfirmDir returns the option that confirms a directory, given as HOST:/PATH, for deletion.
func ConfirmDir(hostDir string) Option { return Option{"--confirm-dir ", hostDir, true} }

// ClusterID returns the option that confirms the ID of the cluster.
func ClusterID(id uint64) Option { return Option{"--cluster-id ", strconv.FormatUint(id, 10), true} }

// Job returns the option that selects a job.
func Job(id string) Option { return Option{"--job ", id, true} }

// Digest returns the option that refuses any other plan.
func Digest(digest string) Option { return Option{"--digest ", digest, true} }

// HTML returns the option that writes a report to a file.
func HTML(file string) Option { return Option{"--html ", file, true} }

// Offline returns the option with which pd resume takes stores offline again.
func Offline(stores ...cluster.StoreID) Option {
	return Option{"--offline ", humanize.Join(stores, ","), true}
}

// To returns the option that names the target stores of a scale-in.
func To(stores ...cluster.StoreID) Option { return Option{"--to ", humanize.Join(stores, ","), true} }

// Speed returns the option that sets the speed of a scale-in to default, auto or max.
func Speed(speed string) Option { return Option{"--speed ", speed, true} }

// OnlyRegion returns the option that limits diagnose to one Region.
func OnlyRegion(id cluster.RegionID) Option { return Option{"--region ", id.String(), true} }

// OnlyStore returns the option that limits orphans to the peers on one store.
func OnlyStore(id cluster.StoreID) Option { return StoreNamed(id.String()) }

// StoreNamed is like OnlyStore for an ID that the user has typed, or for a placeholder.
func StoreNamed(id string) Option { return Option{"--store ", id, true} }

// String returns the flag and its value, quoted for a POSIX shell.
func (o Option) String() string {
	if !o.hasValue {
		return o.prefix
	}

	return o.prefix + shellword.Quote(o.value)
}

// IdentityFile returns the option that logs in to hosts with the private key in a file.
func IdentityFile(path string) Option { return Option{"-i ", path, true} }
