package pdclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"ebb/pdclient/cluster"
)

// GrantLease creates a lease. A lease without keys is a write that needs a quorum and leaves nothing
// behind. PD's etcd raises ttl to at least 5 s.
func (e *Etcd) GrantLease(ctx context.Context, ttl time.Duration) (id int64, err error) {
	out, err := e.call(ctx, "lease/grant", object{"TTL": fmt.Sprint(int64(ttl / time.Second))})
	return out.ID, err
}

// ProbeWrite tests whether a member can write, with a lease that leaves no key behind. It returns No if the database
// is full, or if the member has rejected every attempt. A timeout is Inconclusive. The error is nil only for Yes.
//
// Raft drops the proposals that it receives during a leader transfer (stepLeader in raft.go, etcd 3.4), so ProbeWrite
// starts up to three attempts within a second. It does not cancel the earlier ones, which a slow disk may still complete.
func (e *Etcd) ProbeWrite(ctx context.Context) (cluster.Ternary, error) {
	const attempts, interval = 3, 400 * time.Millisecond

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	results := make(chan error, attempts)

	for i := range attempts {
		go func() {
			err := Sleep(ctx, time.Duration(i)*interval)
			if err == nil {
				_, err = e.GrantLease(ctx, 5*time.Second)
			}

			results <- err
		}()
	}

	var rejection, unanswered error

	for range attempts {
		err := <-results
		_, isRejected := errors.AsType[*StatusError](err)

		switch {
		case err == nil:
			return cluster.Yes, nil
		case errors.Is(err, ErrNoSpace):
			return cluster.No, err
		case IsGatewayOff(err), errors.Is(err, ErrOtherCluster), errors.Is(err, syscall.ECONNREFUSED):
			return cluster.Inconclusive, err
		case isRejected:
			rejection = err
		default:
			unanswered = err
		}
	}

	if unanswered != nil {
		return cluster.Inconclusive, unanswered
	}

	return cluster.No, rejection
}

// LeaseTTL is how long a held key outlives a killed process. It is long enough to keep the key when PD
// takes 15 s per response.
const LeaseTTL = time.Minute

// Hold writes a key under a lease and renews the lease until release is called. The key must have the
// value old, or be absent if old is nil; otherwise nothing changes and ok is false. The returned context
// is canceled when the key is released or the lease is lost, which happens if PD does not respond for a
// minute.
func (e *Etcd) Hold(
	ctx context.Context, key string, value, old []byte,
) (held context.Context, release func(), ok bool, err error) {
	granted := time.Now()

	id, err := e.GrantLease(ctx, LeaseTTL)
	if err != nil {
		return nil, nil, false, err
	}

	// Renewal outlives ctx, because a step that has started completes after an interrupt.
	lease := object{"ID": fmt.Sprint(id)}
	renewing, stop := context.WithCancel(context.WithoutCancel(ctx))
	held, lose := context.WithCancelCause(ctx)

	release = func() {
		stop()
		lose(nil)

		// Revoke the lease so that the next holder need not wait for it to expire. After an interrupt the
		// user is waiting, so allow only 300 ms.
		revokeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), LeaseTTL/2)
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(300*time.Millisecond, cancel) })()

		_, _ = e.call(revokeCtx, "lease/revoke", lease)
	}

	put := KV{Key: []byte(key), Value: value, Lease: id}
	if ok, err = e.Txn(ctx, []Compare{{key, old == nil, old}}, []KV{put}, nil); err == nil && !ok {
		var found []KV

		found, _, err = e.Range(ctx, key, "", 0) // the response to an earlier attempt may have been lost
		ok = len(found) > 0 && found[0].Lease == id
	}

	if err != nil || !ok {
		release()
		return nil, nil, false, err
	}

	renew := func(ctx context.Context) (bool, error) {
		out, err := e.call(ctx, "lease/keepalive", lease)
		return out.Result.TTL > 0, err
	}

	go keepLeaseAlive(renewing, granted, renew, func() {
		lose(fmt.Errorf("%s was lost: no response from PD for %s", strings.TrimPrefix(key, "/"), LeaseTTL))
	})

	return held, release, true, nil
}

// keepLeaseAlive renews a lease until ctx is done or etcd reports it expired. It calls lost once the TTL has passed
// without a renewal, but continues to renew: a new etcd leader may still have the lease, and other
// processes then see that this one is alive.
func keepLeaseAlive(ctx context.Context, granted time.Time, renew func(context.Context) (bool, error), lost func()) {
	expiry := time.AfterFunc(LeaseTTL-time.Since(granted), lost)
	defer expiry.Stop()

	for asked := granted; Sleep(ctx, LeaseTTL/5-time.Since(asked)) == nil; {
		// One unanswered request must not use up the remaining TTL.
		asked = time.Now()
		attempt, cancel := context.WithTimeout(ctx, LeaseTTL/3)
		alive, err := renew(attempt)

		cancel()

		if alive {
			expiry.Reset(LeaseTTL - time.Since(asked))
		} else if err == nil {
			lost()
			return
		}
	}
}
