package defrag

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ebb/internal/analysis/pdhealth"
	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/x/lists"
	"ebb/internal/x/parallel"
	"ebb/pdclient"
)

const (
	// maxProbeTime bounds the probes of one member. A healthy member needs some milliseconds.
	maxProbeTime = 5 * time.Second
	// pollInterval is the pause between two attempts of a wait.
	pollInterval = 500 * time.Millisecond
)

// Member is the state of one PD member at one time.
type Member struct {
	Name string `json:"name"`
	// Leader is set for the etcd leader.
	Leader bool `json:"leader"`
	pdhealth.Database
	// NoSpace is set if the member reports the NOSPACE alarm.
	NoSpace bool `json:"no_space,omitempty"`
	// Error explains why the member is not healthy. A healthy member has caught up with a quorum, and
	// completes writes unless NoSpace is set.
	Error string `json:"error,omitempty"`

	ID       uint64 `json:"-"`
	client   *pdclient.EtcdMember
	revision int64
	// fatal is an error that forbids any further step.
	fatal error
}

// members is the state of all members.
type members []Member

func isHealthy(m Member) bool { return m.Error == "" }

func (ms members) healthy() members   { return lists.Where(ms, isHealthy) }
func (ms members) unhealthy() members { return lists.Without(ms, isHealthy) }

// isFull reports whether the NOSPACE alarm is raised. An unhealthy member can have missed its end.
func (ms members) isFull() bool {
	return slices.ContainsFunc(ms.healthy(), func(m Member) bool { return m.NoSpace })
}

func (ms members) isNearQuota() bool { return slices.ContainsFunc(ms.healthy(), Member.IsNearQuota) }

// needsSpace reports whether defragmentation alone would leave half of a quota in use.
func (ms members) needsSpace() bool {
	return slices.ContainsFunc(ms.healthy(), func(m Member) bool { return m.Quota > 0 && 2*m.InUse >= m.Quota })
}

// find returns the member with an ID, which must exist.
func (ms members) find(id uint64) Member {
	return ms[slices.IndexFunc(ms, func(m Member) bool { return m.ID == id })]
}

// largest returns the healthy member with the largest file. There must be one.
func (ms members) largest() Member {
	return slices.MaxFunc(ms.healthy(), func(a, b Member) int { return cmp.Compare(a.Size, b.Size) })
}

func (d *defragmenter) probeTimeout() time.Duration {
	return min(d.sess.Options.PDTimeout, maxProbeTime)
}

// discover finds the members, and reads their quotas and their state.
func (d *defragmenter) discover(ctx context.Context) (err error) {
	defer d.startProgress("inspect the PD members")()

	if d.clients, err = d.sess.PD.FindEtcdMembers(ctx, d.probeTimeout()); err != nil {
		return err
	}

	// PD keeps electing leaders while it is full, and an election fails a probe.
	for range 3 {
		if d.planned, err = d.inspect(ctx); err != nil {
			return err
		}

		if !slices.ContainsFunc(d.planned.unhealthy(), func(m Member) bool { return m.Size > 0 }) {
			break
		}

		if err := d.sess.Env.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}

	quotas := parallel.Map(d.planned, func(m Member) (quota int64) {
		if isHealthy(m) {
			quota, _ = m.client.Etcd().Quota(ctx) // the plan warns of a missing quota
		}

		return quota
	})

	d.quotas = make(map[uint64]int64)
	for i, quota := range quotas {
		d.planned[i].Quota, d.quotas[d.planned[i].ID] = quota, quota
	}

	return ctx.Err()
}

// inspect probes all members concurrently. It fails if an address leads to another cluster, or if the
// membership has changed, because the quorum would then be computed for the wrong members.
func (d *defragmenter) inspect(ctx context.Context) (members, error) {
	probing, cancel := context.WithTimeout(ctx, d.probeTimeout())
	defer cancel()

	state := parallel.Map(d.clients, func(client *pdclient.EtcdMember) Member {
		m := Member{Name: client.Name, ID: client.ID, client: client}
		m.Quota = d.quotas[m.ID]

		err := d.probe(probing, &m)
		if err != nil {
			m.Error, m.Leader = err.Error(), false
		}

		if errors.Is(err, pdclient.ErrOtherCluster) {
			m.fatal = failure.Refused.Wrap(err, "check which cluster serves the address of %s", m.Name)
		}

		return m
	})

	for _, m := range state {
		if m.fatal != nil {
			return nil, m.fatal
		}
	}

	return state, ctx.Err()
}

// probe fills in the state of a member, and returns an error if the member is not healthy.
func (d *defragmenter) probe(ctx context.Context, m *Member) error {
	status, err := m.client.Status(ctx)
	if err != nil {
		return err
	}

	m.Size = status.Size

	if err := m.client.CheckCaughtUp(ctx); err != nil {
		return err
	}

	// A follower with a frozen disk can still serve reads.
	if !status.NoSpace {
		if _, err := m.client.Etcd().ProbeWrite(ctx); err != nil && !errors.Is(err, pdclient.ErrNoSpace) {
			return err
		}
	}

	ids, err := m.client.MemberIDs(ctx)
	if err != nil {
		return err
	}

	known := lists.Map(d.clients, func(c *pdclient.EtcdMember) uint64 { return c.ID })
	if slices.Sort(known); !slices.Equal(ids, known) {
		m.fatal = &change.ClusterChangedError{Command: command, Changes: []string{"a PD member has joined or left"}}
	}

	// The first status can be from before the member had caught up.
	if status, err = m.client.Status(ctx); err != nil {
		return err
	}

	m.Size, m.InUse, m.revision = status.Size, status.InUse, status.Revision
	m.Leader, m.NoSpace = status.Leads, status.NoSpace

	return nil
}

// await inspects the members until check returns nil, and stores each state in d.latest. After the timeout,
// it returns the last error of check.
func (d *defragmenter) await(ctx context.Context, timeout time.Duration, check func(members) error) error {
	deadline := d.sess.Env.Now().Add(timeout)

	for {
		state, err := d.inspect(ctx)
		if err != nil {
			return err
		}

		d.latest = state

		err = check(state)
		if err == nil || errors.Is(err, pdclient.ErrOtherCluster) || !d.sess.Env.Now().Before(deadline) {
			return err
		}

		if err := d.sess.Env.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// settleTimeout bounds the wait for an election, or for a member to catch up.
func (d *defragmenter) settleTimeout() time.Duration { return 2 * d.sess.Options.PDTimeout }

// checkHealthy returns an error if the member is not healthy.
func checkHealthy(m Member) error {
	if !isHealthy(m) {
		return fmt.Errorf("%s did not pass its health check: %s", m.Name, m.Error)
	}

	return nil
}

// checkPlannedMembers returns an error if a member that was healthy for the plan no longer is.
func (d *defragmenter) checkPlannedMembers(state members) error {
	for _, m := range d.planned.healthy() {
		if err := checkHealthy(state.find(m.ID)); err != nil {
			return err
		}
	}

	return nil
}
