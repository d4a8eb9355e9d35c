package pdclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// ErrCompacted means that etcd no longer has the requested revisions. PD compacts them after an hour.
var ErrCompacted = errors.New("etcd has compacted its history")

// Event is a put or a delete of a key. ModRevision is the revision of its transaction.
type Event struct {
	KV
	Deleted bool
}

// watchResponse is one line of the response to /v3/watch (etcd 3.4, etcdserverpb.WatchResponse).
type watchResponse struct {
	Result struct {
		Canceled        bool
		CancelReason    string `json:"cancel_reason"`
		CompactRevision int64  `json:"compact_revision,string"`
		Events          []struct {
			Type string // absent for a put
			KV   KV
		}
	}
	Error struct{ Message string }
}

// Head returns the value of a key, or nil, and the current revision. The read is linearizable, so it fails
// at a member that has lost contact with the quorum. It also verifies the cluster ID.
func (e *Etcd) Head(ctx context.Context, key string) (value []byte, revision int64, err error) {
	found, revision, err := e.readRange(ctx, key, "", 0, true)
	if len(found) == 0 {
		return nil, revision, err
	}

	return found[0].Value, revision, nil
}

// Watch calls each for the events of all keys with a revision in (after, through], in order, and returns
// when it has seen them all. e must be the etcd of one member ([Client.Etcd]), and through a revision that
// exists. If a revision is missing, the error matches ErrCompacted. After any error, the events are incomplete.
func (e *Etcd) Watch(ctx context.Context, after, through int64, each func(Event)) error {
	if e.err != nil || after >= through {
		return e.err
	}

	// The watch starts one revision early, because a watch that starts at the compacted revision misses the
	// deletes of that revision (etcd-io/etcd#18089).
	request := newEtcdRequest("watch", object{"create_request": object{
		"key": []byte{0}, "range_end": []byte{0}, "start_revision": fmt.Sprint(after),
	}})
	request.stream = true

	a, err := e.client.send(ctx, e.base, request, e.client.config.Timeout)
	if err == nil {
		defer a.stream.Close()

		err = readEvents(json.NewDecoder(a.stream), after, through, each)
	}

	if err != nil {
		return fmt.Errorf("watch etcd of %s: %w", e.base, err)
	}

	return nil
}

// readEvents relies on two rules of etcd: each revision has an event, and one response has all its events.
func readEvents(stream *json.Decoder, after, through int64, each func(Event)) error {
	for seen := after; seen < through; {
		var out watchResponse
		if err := stream.Decode(&out); err != nil {
			return err
		}

		switch {
		case out.Result.CompactRevision > 0:
			return fmt.Errorf("%w up to revision %d", ErrCompacted, out.Result.CompactRevision)
		case out.Result.Canceled, out.Error.Message != "":
			return fmt.Errorf("etcd cancelled the watch: %.200q", cmp.Or(out.Error.Message, out.Result.CancelReason))
		}

		for _, event := range out.Result.Events {
			revision := event.KV.ModRevision
			if revision > seen+1 {
				return fmt.Errorf("%w: revision %d is missing", ErrCompacted, seen+1)
			}

			seen = max(seen, revision)

			if revision > after && revision <= through {
				each(Event{KV: event.KV, Deleted: event.Type == "DELETE"})
			}
		}
	}

	return nil
}
