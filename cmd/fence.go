package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/topology"
)

type fencingOptions struct {
	changeOptions
	sshOptions
	fenceOptions
}

func newFenceCommand(env *Env) *cobra.Command {
	opts := fencingOptions{changeOptions: changeOptions{choice: chooseFenced, keepsTopology: true}}
	c := &cobra.Command{
		Use:        "fence [CLUSTER] -N NODE[,NODE]",
		Short:      "Stop and mask failed stores so they cannot restart",
		SuggestFor: []string{"isolate", "mask"},
		Long: `A store that sends no heartbeats to PD can still be running: its host may be cut
off, hang, or come back. fence proves that the store is stopped. It checks that the
host is the store's (unit, directories), and stops, disables and masks the
unit. Then no process may use the store's directories, nothing may listen on its
ports, and PD must receive no heartbeat for a while.

--fence-hook is for hosts that do not answer. ebb does not call it if another store or a
PD runs on the host, or a store can be restarting there. Afterwards, the host must not
answer.

The result for each store is FENCED, FENCED-BY-HOOK, ALIVE (exit 3) or
UNREACHABLE-NOT-FENCED (exit 5): a host that does not answer can still run the store.
Where a store cannot run anyway, the result is "nothing to stop" (in JSON: FENCED).
With --dry-run nothing is changed; a store that could be fenced is FENCEABLE.
Stores that send heartbeats are refused, except one that was removed and is back with its
old data. Take the others offline with ebb scale-in. Without -N, a terminal offers the
stores without heartbeats to choose from.

To undo it, unless the store was removed since, run on its host as root:
  systemctl unmask UNIT
  mv /etc/systemd/system/UNIT.ebb-fenced /etc/systemd/system/UNIT
  systemctl daemon-reload && systemctl enable --now UNIT` +
			exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell, ExitDeclined, ExitPartly,
				ExitUnreachable, ExitLocked, ExitInterrupted),
		Example: `  ebb fence prod -N 10.0.1.7:20160 --dry-run
  ebb fence -t topology.yaml -N 10.0.1.7:20160 --fence-hook ./fence_ipmilan.sh`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			if err := errors.Join(opts.changeOptions.check(env, c), opts.fenceOptions.check()); err != nil {
				return err
			}

			r := newReporter(env, &opts.outputOptions)

			return r.end(runFence(c.Context(), env, &opts, r, args))
		},
	}

	opts.changeOptions.register(c)
	opts.sshOptions.register(c)
	opts.fenceOptions.register(c)

	return c
}

func runFence(ctx context.Context, env *Env, opts *fencingOptions, r *reporter, args []string) error {
	t, snap, nodes, err := opts.readStores(ctx, env, args)
	if err != nil {
		return err
	}

	l := opts.newLoop(r, args, t, snap, nodes)

	return l.reach(ctx, goal{verb: decommission.VerbFence, destination: fenced, first: opts.plan})
}

// plan looks at the machines of the stores, and returns the step that fences them.
func (o *fencingOptions) plan(ctx context.Context, l *loop) (*step, error) {
	f := l.fencing(ctx, &o.sshOptions, &o.fenceOptions)
	l.env.addReturned(ctx, l.target, l.snap, f.Targets)

	plan, err := decommission.PlanFence(ctx, l.snap, l.env.removal(l.target, f))
	if err != nil {
		return nil, err
	}

	watching := fmt.Sprintf("watching for %s that PD receives no heartbeat", o.window)

	if o.dryRun && plan.Err() == nil {
		l.report.line("%s", watching)
		return nil, cmp.Or(tryFencing(ctx, l.report, &f), errDryRun)
	}

	text := fmt.Sprintf("Fence %s?", cluster.StoresText(plan.StoreIDs()))

	return &step{
		question: l.env.yesOrNo(plan.Plan, text),
		plan:     plan.Plan,
		announce: watching,
		done:     l.advancing(l.stores, fenced),
	}, nil
}

// tryFencing shows for each store whether it is fenced or could be, and changes nothing.
func tryFencing(ctx context.Context, r *reporter, f *decommission.Fencing) error {
	reports, err := f.Fence(ctx, false)

	var checks []finding.Finding

	for i := range reports {
		r.fence(&reports[i])
		checks = append(checks, reports[i].Checks...)
	}

	return errors.Join(err, change.Err(decommission.VerbFence, checks))
}

// fencing joins what fencing works with. It makes no connection before the first host is asked
// for.
func (l *loop) fencing(ctx context.Context, ssh *sshOptions, opts *fenceOptions) decommission.Fencing {
	e, t, nodes := l.env, l.target, nodesOf(l.stores)
	show := func(output string) { e.say(kindNote, "%s printed:\n%s", opts.hook, output) }

	f := decommission.Fencing{
		PD:      t.pd,
		Members: l.snap.Members,
		Targets: e.fenceTargets(ctx, t, l.snap, nodes, opts.hook),
		Living:  t.living(l.snap, storeIDs(nodes)...),
		Dial:    e.portState,
		Hook:    opts.program(show),
		Window:  opts.window,
		Now:     e.Now,
		Sleep:   e.Sleep,
		Fenced:  l.report.fence,
	}

	if t.topology != nil { // it names the hosts
		f.PDs = pdNames(t.topology.WithRole(topology.RolePD))
		f.Host = rootOn(l.dialer(ssh))
	}

	return f
}

// removal joins what fence and force-remove are decided from.
func (e *Env) removal(t *target, f decommission.Fencing) decommission.ForceRemoval {
	pdctl := "pd-ctl"
	if f.Members != nil && len(f.Members.Leader.ClientURLs) > 0 {
		pdctl = t.pdctl(f.Members.Leader.ClientURLs[0])
	}

	return decommission.ForceRemoval{
		Fencing: f,
		Cluster: t.flags,
		PDCtl:   pdctl,
		Unreached: func(ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID) []cluster.StoreID {
			return e.unreached(ctx, t, snap, ids)
		},
		Reported: t.pd.ReportedEmpty,
		Regions:  func(ctx context.Context) iter.Seq2[cluster.Region, error] { return e.allRegions(ctx, t) },
	}
}

// fenceTargets resolves where the stores would run. Neighbours matter to a hook only.
func (e *Env) fenceTargets(
	ctx context.Context, t *target, snap *cluster.Snapshot, nodes []topology.Node, hook string,
) []decommission.FenceTarget {
	var list []decommission.FenceTarget
	for i := range nodes {
		s, names := nodes[i].Store, namesOfMachine(&nodes[i])
		f := decommission.FenceTarget{DeployPath: s.DeployPath, Machine: names[0], Dial: dialAddresses(&nodes[i])}
		if in := nodes[i].Instance; in != nil {
			f.Place = decommission.PlaceOf(t.topology, in)
		}

		f.StoreID, f.Address = s.ID, s.Address
		if hook != "" {
			f.Neighbours = e.neighbours(ctx, t, snap, nodes, names)
		}

		list = append(list, f)
	}

	return list
}

// addReturned marks targets that are stopped although they send heartbeats. Those that were
// removed and are back are not in the topology any more, so it says where they are.
func (e *Env) addReturned(ctx context.Context, t *target, snap *cluster.Snapshot, targets []decommission.FenceTarget) {
	back := e.returned(ctx, t, snap)
	for i := range targets {
		f := &targets[i]
		f.Hangs = snap.Store(f.StoreID).Hangs
		if _, f.Returned = back[f.StoreID]; !f.Returned || f.Host != "" || t.topology == nil {
			continue
		}

		known, _ := e.removedHosts(ctx, t, snap.Members.ClusterID)
		in := t.formerInstance(snap.Store(f.StoreID), known)
		in.Unit = cmp.Or(in.Unit, fmt.Sprintf("%s-%d.service", in.Role, in.Ports[0]))
		s := snap.Store(f.StoreID)
		f.Place = decommission.PlaceOf(t.topology, in)
		f.StoreID, f.Address, f.Node = s.ID, s.Address, ""
	}
}

// namesOfMachine are the names of a store's machine, first the one by which people and
// fence agents know it.
func namesOfMachine(n *topology.Node) []string {
	host, _, err := net.SplitHostPort(n.Address())
	if err != nil {
		host = n.Address()
	}

	if n.Instance == nil {
		return []string{host}
	}

	return []string{n.Instance.ManageHost, n.Instance.Host, host}
}

// neighbours are stores and PD members that would not survive that a machine is switched
// off. One that has been silent for long is none, and neither are those to be fenced.
func (e *Env) neighbours(
	ctx context.Context, t *target, snap *cluster.Snapshot, fenced []topology.Node, machine []string,
) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	var list []string
	var all, others []*topology.Topology

	if t.topology != nil {
		var objection string
		if others, objection = otherTopologies(t); objection != "" {
			list = append(list, objection)
		}

		all = append(slices.Clone(others), t.topology)
	}

	same := topology.SameHost(all, e.withAddresses(ctx, machine)...)

	for _, r := range slices.Concat(storeResidents(t, snap, fenced), pdResidents(snap), foreignResidents(others)) {
		if slices.ContainsFunc(e.withAddresses(ctx, r.machine), same) {
			list = append(list, fmt.Sprintf("%s is on %s, too", r.name, machine[0]))
		}
	}

	return list
}

// resident is a process that a cluster needs, with the names of its machine.
type resident struct {
	name    string
	machine []string
}

// storeResidents are the stores that run or can be restarting, without those to be fenced.
func storeResidents(t *target, snap *cluster.Snapshot, fenced []topology.Node) (list []resident) {
	needed := t.nodesThat(snap, func(s *cluster.Store, now time.Time) bool {
		return !s.Gone() && s.MayReturn(now) && !slices.Contains(storeIDs(fenced), s.ID)
	})

	for i := range needed {
		list = append(list, resident{needed[i].Store.String(), namesOfMachine(&needed[i])})
	}

	return list
}

// pdResidents are the healthy members of PD. Where their health is not known, the plan is refused.
func pdResidents(snap *cluster.Snapshot) (list []resident) {
	for _, m := range snap.Health {
		for _, text := range m.ClientURLs {
			if u, err := url.Parse(text); m.Healthy && err == nil {
				list = append(list, resident{"PD " + m.Name, []string{u.Hostname()}})
			}
		}
	}

	return list
}

// foreignResidents are the stores and PDs of other clusters.
func foreignResidents(others []*topology.Topology) (list []resident) {
	for _, other := range others {
		for i := range other.Instances {
			if in := &other.Instances[i]; in.Role.IsStore() || in.Role == topology.RolePD {
				list = append(list,
					resident{in.ID + " of cluster " + other.ClusterName, []string{in.Host, in.ManageHost}})
			}
		}
	}

	return list
}

// lookupTimeout bounds the search for the addresses of all machines together.
const lookupTimeout = 5 * time.Second

// withAddresses adds the addresses of names. A name that leads nowhere is compared as it is.
func (e *Env) withAddresses(ctx context.Context, names []string) []string {
	all := slices.Clone(names)
	for _, name := range names {
		addresses, _ := e.Lookup(ctx, name)
		all = append(all, addresses...)
	}

	return all
}

// dialAddresses are where the store answers others, by its own word to PD and by
// the topology. A store that listens everywhere may have told PD an address that
// means this machine when it is dialled from here: those are left out.
func dialAddresses(n *topology.Node) []string {
	s := n.Store
	candidates := []string{s.Address, s.PeerAddress, s.StatusAddress}

	if in := n.Instance; in != nil {
		for _, port := range in.Ports {
			candidates = append(candidates, topology.JoinHostPort(in.Host, port))
		}
	}

	var list []string
	for _, address := range candidates {
		if address != "" && !slices.Contains(list, address) && (!meansHere(address) || meansHere(s.Address)) {
			list = append(list, address)
		}
	}

	return list
}

func meansHere(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" || host == "localhost" {
		return true
	}

	ip, err := netip.ParseAddr(host)

	return err == nil && (ip.IsUnspecified() || ip.IsLoopback())
}

// fenceOptions are the flags of the verbs that fence.
type fenceOptions struct {
	hook        string
	hookTimeout time.Duration
	window      time.Duration
}

func (o *fenceOptions) register(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.hook, "fence-hook", "",
		"`PROGRAM` that switches a machine off which does not answer (protocol of pacemaker's fence agents)")

	f.DurationVar(&o.hookTimeout, "fence-hook-timeout", 2*time.Minute, "longest run of the fence hook")

	f.DurationVar(&o.window, "observe", decommission.DefaultFenceWindow,
		"watch for `DURATION` that PD receives no heartbeat (at least 20s)")
}

// check also finds the hook, so that its absence is not found out half way.
func (o *fenceOptions) check() error {
	if o.window < decommission.MinFenceWindow {
		return &usageError{
			fmt.Errorf("--observe %s is too short to prove anything", o.window),
			fmt.Sprintf("an election alone can take %s", decommission.MinFenceWindow),
		}
	}

	if o.hook == "" {
		return nil
	}

	if _, err := exec.LookPath(o.hook); err != nil {
		return &usageError{fmt.Errorf("fence hook: %w", err), "name an executable program"}
	}

	return nil
}

// program is the hook; show gets what it has printed, if it fails.
func (o *fenceOptions) program(show func(output string)) decommission.FenceHook {
	if o.hook == "" {
		return nil
	}

	return &fenceHook{path: o.hook, timeout: o.hookTimeout, show: show}
}

// fenceHook runs a program by the protocol of pacemaker's fence agents (FenceAgentAPI):
// key=value lines on standard input, and an exit status, where 0 says that the
// machine is off. "port" and "plug" are the older and the newer name of one key.
type fenceHook struct {
	path    string
	timeout time.Duration
	show    func(output string)
}

func (h *fenceHook) String() string { return h.path }

// outputLimit bounds how much of a hook's output is repeated.
const outputLimit = 400

// Off runs the hook. Its output is shown and is in no error: errors go into the
// record, and a hook may print its parameters, passwords too.
func (h *fenceHook) Off(ctx context.Context, t *decommission.FenceTarget) error {
	input, err := hookInput(t)
	if err != nil {
		return fmt.Errorf("%s was not run: %w", h.path, err)
	}

	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()

	c := exec.CommandContext(ctx, h.path)
	c.Stdin = strings.NewReader(input)
	c.WaitDelay = time.Second // for children that hold its output open
	out, err := c.CombinedOutput()
	if err == nil {
		return nil
	}

	if text := strings.TrimSpace(string(out)); text != "" {
		h.show(text[max(len(text)-outputLimit, 0):])
	}

	if ctx.Err() != nil {
		return fmt.Errorf("run %s: not done after %s", h.path, h.timeout)
	}

	return fmt.Errorf("run %s: %w", h.path, err)
}

// hookInput is what the hook reads. A value with a line break would add keys of its
// own, and so make the hook switch off another machine.
func hookInput(t *decommission.FenceTarget) (string, error) {
	var b strings.Builder
	for _, v := range [][2]string{
		{"action", "off"}, {"nodename", t.Machine}, {"port", t.Machine}, {"plug", t.Machine},
		{"store_id", t.StoreID.String()}, {"store_address", t.Address},
	} {
		if v[1] == "" || strings.ContainsFunc(v[1], func(r rune) bool { return !unicode.IsPrint(r) }) {
			return "", fmt.Errorf("%s is %q, which is no value for a fence agent", v[0], v[1])
		}

		fmt.Fprintf(&b, "%s=%s\n", v[0], v[1])
	}

	return b.String(), nil
}
