package cmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/topology"
)

type watchOptions struct {
	changeOptions
	waitOptions
}

func newWatchCommand(env *Env) *cobra.Command {
	opts := watchOptions{changeOptions: changeOptions{keepsTopology: true, yes: true}} // it asks nothing
	c := &cobra.Command{
		Use:        "watch [CLUSTER]",
		Short:      "Follow a scale-in until it is finished",
		SuggestFor: []string{"monitor", "progress", "wait"},
		Long: `Show the progress of a scale-in until it is finished: PD says Tombstone, and no Region
has a peer on the stores. This works from any machine. Without -N all such stores
are followed. When a store is Tombstone, its evict-leader scheduler is removed.

Ctrl-C is safe: the scale-in continues.` +
			readingStatus(ExitNo, ExitCannotTell, ExitInProgress, ExitPartly, ExitLocked, ExitCancelled),
		Example: `  ebb watch prod
  ebb watch -t topology.yaml -N 10.0.1.7:20160 --timeout 2h -o json`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return opts.run(c, env, args, opts.watch)
		},
	}

	opts.selection.register(c)
	opts.waitOptions.register(c)
	opts.outputOptions.register(c)

	return c
}

func (opts *watchOptions) watch(ctx context.Context, l *loop) error {
	t, r := l.target, l.report

	nodes, err := opts.watched(ctx, t)
	if err != nil {
		return err
	}

	l.take(nodes)

	if len(nodes) == 0 {
		r.line("no scale-in is running")

		unpruned := t.FilterNodes(func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone })
		unpruned = slices.DeleteFunc(unpruned, func(n topology.Node) bool { return n.Instance == nil })
		if len(unpruned) > 0 {
			r.line("%s", toPrune(t, session.StoreIDs(unpruned)))
		}

		return nil
	}

	err = l.reach(ctx, goal{
		destination: tombstone,
		later:       []move{releasing},
		waiting:     opts.waitOptions,
		resume:      "resume with: " + l.watchCommand(),
	})
	if err == nil {
		l.sayRest()
	}

	return err
}

// watched are the stores named by -N, else all that are leaving.
func (opts *watchOptions) watched(
	ctx context.Context, t *session.Session,
) ([]topology.Node, error) {
	if len(opts.nodes) == 0 {
		return t.LeavingNodes(), nil
	}

	nodes, err := notRemoved(ctx, t, opts.nodes)
	if err == nil {
		nodes, err = t.FindStores(session.NodeNames(nodes))
	}

	if err != nil {
		return nil, err
	}

	var leaving []topology.Node
	for i := range nodes {
		if s := nodes[i].Store; s.State != cluster.Up {
			leaving = append(leaving, nodes[i])
		} else if err = fmt.Errorf("%s is %s, not being scaled in", s, s.StateName); len(nodes) > 1 {
			t.Env.Notef("%v", err)
		}
	}

	if len(leaving) == 0 && err != nil {
		return nil, failure.Refused.Wrap(
			fmt.Errorf("watch: %w", err),
			fmt.Sprintf("start with: ebb scale-in %s -N %s", t.Flags, cluster.Join(session.StoreIDs(nodes), ",")),
		)
	}

	return leaving, nil
}
