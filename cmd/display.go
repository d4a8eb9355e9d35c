package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/diagnose"
	"ebb/internal/failure"
	"ebb/internal/host"
	"ebb/internal/session"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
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
terminal has no room for all nodes, it lists those that need attention, and the zones. During a
scale-in, "3 -> 2" shows how a zone is now, and how it will be afterwards.

--wide shows all nodes, and adds hosts, ports, directories and labels.` +
			readExitStatus(),
		Example: `  ebb display prod
  ebb display topology.yaml
  ebb display -u http://10.0.1.2:2379 -o json --jq '.nodes[] | select(.store.leaving) | .id'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringSliceVarP(&opts.roles, "role", "R", nil, "only nodes with these `ROLE`s, such as tikv")

	return c
}

func (o *displayOptions) run(ctx context.Context, env *Env, args []string) error {
	for _, role := range o.roles {
		if roles := topology.Roles(); !slices.Contains(roles, topology.Role(role)) {
			return failure.InvalidInput.Wrap(fmt.Errorf("unknown role %q", role), oneOfHint(roles))
		}
	}

	sess, err := o.open(env, args)
	if err != nil {
		return err
	}

	sess.WarnScaleOut()

	inv, unread := readInventory(ctx, sess)
	if unread != nil && sess.Topology == nil {
		return unread
	}

	if inv.Snapshot != nil {
		sess.WarnReturnedStores(ctx)
		sess.WarnTruncatedTopology()
		defer noteUnfinishedJobs(ctx, sess)
	}

	doc := render.NewDisplay(inv)

	if err := o.filterNodes(doc, &inv.Match); err != nil && unread == nil {
		return err
	}

	err = o.show(ctx, env, doc, func(out *ui.Output) {
		if doc.Headline != "" {
			env.Streams.Err.Hang("", doc.Headline)
		}

		doc.Write(out)

		for _, note := range doc.Notes {
			env.printMessage(kindNote, "%s", note)
		}
	})

	return cmp.Or(err, unread)
}

// filterNodes keeps only the nodes selected by -N and -R. -N accepts any name of a store, and the ID or
// host of any other node. It returns an error for the first name that matches nothing.
func (o *displayOptions) filterNodes(doc *render.Display, match *topology.Match) (unknown error) {
	wanted := slices.Clone(o.nodes)

	for _, name := range o.nodes {
		nodes, err := match.Select([]string{name})
		for _, n := range nodes {
			wanted = append(wanted, n.Name())
		}

		called := func(n render.DisplayNode) bool { return n.ID == name || n.Host == name }
		if !slices.ContainsFunc(doc.Nodes, called) {
			unknown = cmp.Or(unknown, err)
		}
	}

	doc.Nodes = slices.DeleteFunc(doc.Nodes, func(n render.DisplayNode) bool {
		return len(o.roles) > 0 && !slices.Contains(o.roles, n.Role) ||
			len(wanted) > 0 && !slices.Contains(wanted, n.ID) && !slices.Contains(wanted, n.Host)
	})

	return unknown
}

// readInventory queries PD and probes the other components concurrently. If PD cannot be read, it returns
// the error together with an inventory of the topology.
func readInventory(ctx context.Context, sess *session.Session) (*render.Inventory, error) {
	inv := &render.Inventory{Cluster: sess.Name(), Flags: sess.Flags, Topology: sess.Topology}
	inv.PortOpen = make(map[string]bool)

	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)

	defer wg.Wait()

	// PD reports the status of its members and of the stores. For other components, probe the port.
	for _, in := range cmp.Or(sess.Topology, new(topology.Topology)).Instances {
		if in.Role.IsStore() || in.Role == topology.RolePD {
			continue
		}

		wg.Go(func() {
			state := sess.Env.ProbePort(ctx, topology.JoinHostPort(in.ManageHost, in.Port))

			mu.Lock()
			defer mu.Unlock()

			inv.PortOpen[in.ID] = state == host.PortOpen
		})
	}

	snap, err := sess.Snapshot(ctx)
	if err != nil {
		inv.Match = topology.MatchStores(sess.Topology, nil)
		return inv, err
	}

	sess.Snap = snap
	wg.Go(func() { inv.Hosts = sess.InspectSilentStores(ctx, snap) })

	inv.Snapshot, inv.Match = snap, topology.MatchStores(sess.Topology, snap.Stores)
	inv.Leaving = sess.ScaleInProgress(ctx)
	inv.EarlyTombstones = diagnose.EarlyTombstones(ctx, sess.PD, snap)
	inv.Uncleaned = findUncleaned(ctx, sess)

	return inv, nil
}

// findUncleaned reports for each removed store whether its host is still to be cleaned.
func findUncleaned(ctx context.Context, sess *session.Session) map[cluster.StoreID]bool {
	if sess.Snap.Members == nil {
		return nil
	}

	hosts, err := sess.RemovedHosts(ctx)
	if err != nil {
		sess.Env.Warnf("%v", err)
		return nil
	}

	list := make(map[cluster.StoreID]bool)
	for _, h := range hosts {
		list[h.ID] = !h.Clean && !h.Destroyed
	}

	return list
}
