package pdclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	// holdTTL is how long a held key outlives a process that was killed. A PD that needs 15 s for
	// an answer is slow, and the key is kept.
	holdTTL = time.Minute
	// afterInterrupt is how long a key may take to be given back when a person waits for that.
	afterInterrupt = 300 * time.Millisecond
)

// Hold puts a key that ends with this process. If the key exists with another value than was,
// nothing is changed and ok is false; was is nil for a key that must not exist. The context
// that is returned ends when the key was released, or was lost because PD did not answer for
// a minute.
func (e *Etcd) Hold(
	ctx context.Context, key string, value, was []byte,
) (held context.Context, release func(), ok bool, err error) {
	granted := time.Now()
	lease, err := e.GrantLease(ctx, holdTTL)
	if err != nil {
		return nil, nil, false, err
	}

	ok, err = e.Txn(ctx, []Compare{{Key: key, Value: was, Absent: was == nil}},
		[]KV{{Key: []byte(key), Value: value, Lease: lease}}, nil)
	if err == nil && !ok { // the answer to an earlier attempt may have been lost
		err = e.List(ctx, key, func(found string, now []byte) { ok = ok || found == key && bytes.Equal(now, value) })
	}

	revoke := func() {
		// The lease would end by itself. This way the next one need not wait for that.
		through, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdTTL/2)
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(afterInterrupt, cancel) })()

		_ = e.lease(through, "revoke", lease, &struct{}{})
	}

	if err != nil || !ok {
		revoke()
		return nil, nil, false, err
	}

	held, lose := context.WithCancelCause(ctx)
	stop := make(chan struct{})
	renew := func(ctx context.Context) error { return e.renew(ctx, lease) }

	go keep(ctx, renew, granted, stop, func() {
		lose(fmt.Errorf("%s was lost: PD has not answered for %s", strings.TrimPrefix(key, "/"), holdTTL))
	})

	release = func() {
		close(stop)
		lose(nil)
		revoke()
	}

	return held, release, true, nil
}

// keep renews a lease until it is stopped, or the lease was lost. An interrupt does not
// end it: a step that has begun is seen through.
func keep(
	ctx context.Context,
	renew func(context.Context) error,
	renewed time.Time,
	stop <-chan struct{},
	lost func(),
) {
	tick := time.NewTicker(holdTTL / 5)
	defer tick.Stop()

	for {
		select {
		case <-stop:
			return
		case <-tick.C:
		}

		asked := time.Now()

		// One request that gets no answer must not take all the time that is left.
		attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx),
			min(holdTTL/3, max(holdTTL/15, holdTTL-asked.Sub(renewed))))

		err := renew(attempt)
		cancel()

		switch {
		case err == nil:
			renewed = asked
		case errors.Is(err, errLeaseGone):
			lost()
			return
		case time.Since(renewed) >= holdTTL:
			lost() // a new leader of PD's etcd can have it still, and others then see that the process lives
		}
	}
}

// GrantLease makes a lease. Without keys it is a write that a majority of the members has
// to store, and that leaves nothing behind. PD's etcd makes it 5 s at least.
func (e *Etcd) GrantLease(ctx context.Context, ttl time.Duration) (id int64, err error) {
	var out struct {
		ID int64 `json:"ID,string"`
	}

	err = e.call(ctx, "/lease/grant", map[string]string{"TTL": fmt.Sprint(int64(ttl / time.Second))}, &out)

	return out.ID, err
}

var errLeaseGone = errors.New("renew lease: it has expired")

// renew gives a lease its full time again.
func (e *Etcd) renew(ctx context.Context, id int64) error {
	var out struct {
		Result struct {
			TTL int64 `json:"TTL,string"`
		} `json:"result"`
	}

	err := e.lease(ctx, "keepalive", id, &out)
	if err == nil && out.Result.TTL == 0 {
		return errLeaseGone
	}

	return err
}

func (e *Etcd) lease(ctx context.Context, verb string, id int64, out any) error {
	return e.call(ctx, "/lease/"+verb, map[string]string{"ID": fmt.Sprint(id)}, out)
}
