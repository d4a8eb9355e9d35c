package throttle

import (
	"context"
	"fmt"
	"time"

	"ebb/internal/engine/job"
	"ebb/internal/engine/reconcile"
	"ebb/internal/migration/limits"
	"ebb/internal/migration/tune"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Pace is when and how fast the Regions of the unfinished stores of a command migrate after it.
type Pace struct {
	Stores []StorePace `json:"stores"`
	// Speed is the multiple of the configured speed. 0 means the maximum speed.
	Speed float64 `json:"speed"`

	now time.Time
}

// StorePace is the state of one store.
type StorePace struct {
	ID cluster.StoreID `json:"store_id"`
	// IsQueued is set if the store is still Up.
	IsQueued bool          `json:"queued,omitempty"`
	Pause    *limits.Pause `json:"pause,omitempty"`
	// NotInForce is why the pause has no effect. It is omitted if the pause is in force, or if a running process
	// applies it within seconds.
	NotInForce string `json:"not_in_force,omitempty"`
}

// ReadPace returns the state after a successful pause, resume or tune. It returns nil if the state is unknown, or if
// no store of the command is leaving or queued.
func ReadPace(ctx context.Context, r *reconcile.Reconciler) *Pace {
	own, stores := r.LimitController().State(), listUnfinished(ctx, r)
	if len(stores) == 0 {
		return nil
	}

	if own == nil {
		own = r.Session().Limits(ctx, r.Session().Snap)
	}

	if own.Err != nil {
		return nil
	}

	pace := &Pace{Speed: 1, now: own.Now}
	if speed := own.Speed(); speed.IsAboveDefault() {
		pace.Speed = speed.Speed
	}

	for _, n := range stores {
		s := n.Store
		status, _ := own.StatusOf(s.ID)

		if status.Effect == limits.NotApplied && own.IsFollowed(s.ID) {
			status.Reason = ""
		}

		pace.Stores = append(pace.Stores, StorePace{ID: s.ID, IsQueued: !s.Leaving(), Pause: own.Pauses[s.ID], NotInForce: status.Reason})
	}

	return pace
}

// listUnfinished returns the leaving and queued stores of the last operation. If it had no stores, the result has those
// of the whole cluster.
func listUnfinished(ctx context.Context, r *reconcile.Reconciler) []topology.Node {
	if stores := r.Stores(); len(stores) > 0 {
		return stores.Except(func(s reconcile.Store) bool { return s.HasLeft() || s.Phase.HasReached(job.Tombstone) }).Nodes()
	}

	nodes, _ := findActive(ctx, r.Session(), change.OpTune, nil) // the command has succeeded, so an error only shortens its report

	return nodes
}

// Describe returns a sentence for each group of stores with the same state.
func (p *Pace) Describe() []string {
	return lists.Map(lists.Groups(p.Stores, p.describeStore), func(group []StorePace) string {
		ids := lists.Map(group, func(s StorePace) cluster.StoreID { return s.ID })
		return fmt.Sprintf("The scale-in of %s %s.", cluster.StoresText(ids), p.describeStore(group[0]))
	})
}

func (p *Pace) describeStore(s StorePace) string {
	how := "at " + tune.DescribeSpeed(p.Speed)

	switch {
	case s.NotInForce != "":
		return "is not slowed down: " + s.NotInForce
	case s.Pause != nil:
		return "is " + s.Pause.Describe(p.now)
	case s.IsQueued:
		return "is queued, and will run " + how
	}

	return "runs " + how
}
