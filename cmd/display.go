package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/diagnose"
	"ebb/internal/ui"
	"ebb/topology"
)

type displayOptions struct {
	selection
	outputOptions
	roles []string
}

func newDisplayCommand(env *Env) *cobra.Command {
	var opts displayOptions
	c := &cobra.Command{
		Use:        "display [CLUSTER]",
		Short:      "Show cluster nodes and scale-in progress",
		SuggestFor: []string{"list", "ls", "show", "status"},
		Long: `Show every node of the topology and every store in PD. "Pending Offline" is tiup's word
for what PD calls Offline. Below the table stands what is wrong, how far a scale-in has
come, and where the topology and PD differ. Disk is how full the disk of a store is. If the
terminal has no room for all nodes, those that are Up are summed up by zone. During a
scale-in, "3 -> 2" shows how a zone is now, and how it will be afterwards.

--wide shows all nodes, and adds hosts, ports, directories and labels, and how fast a store empties.` + exitStatus(ExitDone,
			ExitFailed, ExitUsage, ExitUnreachable, ExitInterrupted),
		Example: `  ebb display prod
  ebb display topology.yaml
  ebb display -u http://10.0.1.2:2379 -o json --jq '.nodes[] | select(.store.leaving) | .id'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runDisplay(c.Context(), env, &opts, args) },
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringSliceVarP(&opts.roles, "role", "R", nil, "only nodes with these `ROLE`s, such as tikv")

	return c
}

func runDisplay(ctx context.Context, env *Env, opts *displayOptions, args []string) error {
	for _, role := range opts.roles {
		if roles := topology.Roles(); !slices.Contains(roles, topology.Role(role)) {
			return &usageError{fmt.Errorf("unknown role %q", role), oneOf(roles)}
		}
	}

	t, err := opts.open(env, args)
	if err != nil {
		return err
	}

	t.warn(env)

	inv, unread := readInventory(ctx, env, t)
	if unread != nil && t.topology == nil {
		return unread
	}

	if inv.Snapshot != nil {
		env.warnReturned(ctx, t, inv.Snapshot)
	}

	doc := render.NewDisplay(inv)
	if err := keepNodes(doc, &inv.Match, opts.nodes); err != nil && unread == nil {
		return err
	}

	doc.Nodes = slices.DeleteFunc(doc.Nodes, func(n render.Node) bool {
		return len(opts.roles) > 0 && !slices.Contains(opts.roles, n.Role)
	})

	return cmp.Or(opts.show(ctx, env, doc, func(o *ui.Output) error { return printDisplay(env, o, doc) }), unread)
}

// keepNodes leaves the nodes that -N names.
func keepNodes(doc *render.Display, match *topology.Match, names []string) error {
	wanted := make(map[string]bool)
	var unknown error
	for _, name := range names {
		has := func(n render.Node) bool { return n.ID == name || n.Host == name }

		if nodes, err := match.Select([]string{name}); err == nil {
			for i := range nodes {
				wanted[nodes[i].Name()] = true
			}
		} else if !slices.ContainsFunc(doc.Nodes, has) {
			unknown = cmp.Or(unknown, err)
		}

		wanted[name] = true
	}

	doc.Nodes = slices.DeleteFunc(doc.Nodes, func(n render.Node) bool {
		return len(names) > 0 && !wanted[n.ID] && !wanted[n.Host]
	})

	return unknown
}

// spareRows are the lines of a terminal around the table and the notes.
const spareRows = 8

func printDisplay(env *Env, o *ui.Output, doc *render.Display) error {
	if doc.Headline != "" {
		_ = env.Streams.Err.Hang("", doc.Headline) // a terminal that is gone
	}

	if o.IsTerminal() && doc.Cluster.ReadAt != nil {
		name := cmp.Or(doc.Cluster.Name, fmt.Sprintf("cluster %d", doc.Cluster.ID))
		fmt.Fprintf(o, "%s  PD %s, %s\n\n", ui.Clean(name), ui.Clean(doc.Cluster.PDVersion),
			doc.Cluster.ReadAt.UTC().Format("15:04:05 UTC"))
	}

	if err := printNodes(o, doc); err != nil {
		return err
	}

	for _, note := range doc.Notes {
		env.say(kindNote, "%s", note)
	}

	return nil
}

// printNodes prints the table. A terminal also gets the zones while a scale-in changes them, and
// in place of the nodes that are Up where it has no room for all.
func printNodes(o *ui.Output, doc *render.Display) error {
	zones := render.ZoneLines(doc.Zones, doc.Forecast, o.Width())
	all := len(doc.Nodes)
	rows := all + len(doc.Notes) + spareRows
	if doc.Forecast {
		rows += len(zones)
	}

	if o.IsTerminal() && !o.Wide() && rows > o.Height() {
		doc.Nodes = slices.DeleteFunc(doc.Nodes, func(n render.Node) bool { return strings.HasPrefix(n.Status, "Up") })
	}

	hidden := all - len(doc.Nodes)
	if len(doc.Nodes) > 0 || hidden == 0 {
		if err := doc.Table().Write(o); err != nil {
			return err
		}
	}

	switch hidden {
	case 0:
	case all:
		fmt.Fprintf(o, "All %d nodes are Up (--wide lists them)\n", all)
	default:
		fmt.Fprintf(o, "and %s Up (--wide)\n", cluster.Agree(hidden, "node", "is", "are"))
	}

	if o.IsTerminal() && len(zones) > 0 && (hidden > 0 || doc.Forecast) {
		fmt.Fprintf(o, "\n%s\n", strings.Join(zones, "\n"))
	}

	return nil
}

// readInventory asks PD and the other components in parallel. A PD that does
// not answer is an error, and the inventory is then what the topology says.
func readInventory(ctx context.Context, env *Env, t *target) (*render.Inventory, error) {
	inv := &render.Inventory{Cluster: t.name(), Flags: t.flags, Topology: t.topology}
	answers := make(chan map[string]bool, 1)
	go func() { answers <- probe(ctx, env, t.topology) }()

	snap, err := env.snapshot(ctx, t)
	if err == nil {
		inv.Snapshot = snap
		env.matchAddresses(ctx, t, snap)
		hosts := make(chan map[cluster.StoreID]diagnose.Host, 1)
		go func() { hosts <- env.askHosts(ctx, t, snap) }()
		defer func() { inv.Hosts = <-hosts }()

		inv.Leaving = env.follow(ctx, t, snap)
		inv.EarlyTombstones = diagnose.EarlyTombstones(ctx, t.pd, snap, nil)
		inv.Uncleaned = env.uncleaned(ctx, t, snap)
	}

	inv.Answers = <-answers

	var stores []cluster.Store
	if snap != nil {
		stores = snap.Stores
	}

	inv.Match = topology.MatchStores(t.topology, stores)

	return inv, err
}

// probe tries the main port of every component that PD does not report on.
func probe(ctx context.Context, env *Env, t *topology.Topology) map[string]bool {
	answers := make(map[string]bool)
	if t == nil {
		return answers
	}

	var mu sync.Mutex

	var wg sync.WaitGroup
	for i := range t.Instances {
		instance := &t.Instances[i]
		if instance.Role.IsStore() || instance.Role == topology.RolePD {
			continue
		}

		wg.Go(func() {
			open := env.portState(ctx, topology.JoinHostPort(instance.ManageHost, instance.Port)) == decommission.PortOpen
			mu.Lock()
			defer mu.Unlock()

			answers[instance.ID] = open
		})
	}

	wg.Wait()

	return answers
}
