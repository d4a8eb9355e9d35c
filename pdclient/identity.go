package pdclient

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// clusterIDKey is the etcd key with the cluster ID, in 8 bytes big-endian. PD (6.1 to 8.5)
// reads it only when it starts.
const clusterIDKey = "/pd/cluster_id"

// clusterIDRequest reads clusterIDKey without a quorum.
var clusterIDRequest = newEtcdRequest("kv/range", object{"key": []byte(clusterIDKey), "serializable": true})

// ClusterID returns the ID of the cluster to which the client is pinned: Config.ClusterID, or else
// that of the first server that responded. It is 0 until then.
func (c *Client) ClusterID() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.clusterID
}

// checkCluster returns an error if id is not the pinned cluster ID. It pins the first ID that
// Config.Accept accepts.
func (c *Client) checkCluster(base string, id uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.clusterID != 0 && id != c.clusterID {
		return &otherClusterError{base, id, c.clusterID}
	}

	if !c.accepted && c.config.Accept != nil {
		if err := c.config.Accept(id); err != nil {
			return fmt.Errorf("use PD %s: %w: %w", base, ErrOtherCluster, err)
		}
	}

	c.clusterID, c.accepted = id, true

	return nil
}

// otherClusterError reports that a server has another cluster ID than the pinned one.
type otherClusterError struct {
	base      string
	got, want uint64
}

func (e *otherClusterError) Error() string {
	return fmt.Sprintf("use PD %s: %v: cluster ID %d, expected %d", e.base, ErrOtherCluster, e.got, e.want)
}

func (e *otherClusterError) Unwrap() error { return ErrOtherCluster }

// Hint returns how to continue in the right cluster.
func (e *otherClusterError) Hint() string {
	return fmt.Sprintf("check which cluster %s belongs to, then run the command again with --cluster-id %d", e.base, e.want)
}

// verifyServer checks that a server belongs to the pinned cluster now. It returns an
// *UnreachableError if the server does not report its cluster ID.
func (c *Client) verifyServer(ctx context.Context, base string, wait time.Duration) error {
	var wire wireMembers

	a, err := c.send(ctx, base, apiRequest{path: "/members"}, wait)
	if err == nil {
		wire, err = decode[wireMembers](a, "header")
	}

	if err == nil {
		err = c.checkCluster(base, wire.Header.ClusterID)
	} else if _, responded := errors.AsType[*StatusError](err); responded {
		// PD cannot list its members without a quorum, but its etcd still has the ID.
		if keyErr := c.Keys().verify(ctx, base, wait); keyErr == nil || errors.Is(keyErr, ErrOtherCluster) {
			err = keyErr
		}
	}

	if err == nil {
		sanitizeMembers(&wire.Members)
		c.addMembers(&wire.Members)

		return nil
	}

	c.markFailed(base, err)

	if errors.Is(err, ErrOtherCluster) {
		return err
	}

	return &UnreachableError{[]ServerError{{base, err}}}
}

// KeysOf is like [Client.Keys], for an etcd whose cluster ID differs from the one that PD reports.
// That is the case between a restore and the restart of PD.
func (c *Client) KeysOf(clusterID uint64) *Etcd { return &Etcd{client: c, clusterID: clusterID} }

// verify checks that the etcd of a server belongs to the pinned cluster now. It needs no quorum.
func (e *Etcd) verify(ctx context.Context, base string, wait time.Duration) error {
	if e.unverified {
		return nil
	}

	a, err := e.client.send(ctx, base, clusterIDRequest, wait)
	if err != nil {
		return err
	}

	out, err := decodeEtcd(a)
	if err != nil {
		return a.invalid("%w", err)
	}

	if len(out.KVs) != 1 || len(out.KVs[0].Value) != 8 {
		return fmt.Errorf("use PD %s: %w: its etcd has no cluster ID", base, ErrOtherCluster)
	}

	switch id := binary.BigEndian.Uint64(out.KVs[0].Value); {
	case e.clusterID == 0:
		return e.client.checkCluster(base, id)
	case id != e.clusterID:
		return &otherClusterError{base, id, e.clusterID}
	}

	return nil
}

// pinnedCompare returns the condition that restricts a transaction to the pinned cluster.
func (e *Etcd) pinnedCompare(ctx context.Context) (Compare, error) {
	if e.clusterID == 0 && e.client.ClusterID() == 0 {
		if err := e.verifyNow(ctx); err != nil {
			return Compare{}, err
		}
	}

	id := cmp.Or(e.clusterID, e.client.ClusterID())

	return Compare{Key: clusterIDKey, Value: binary.BigEndian.AppendUint64(nil, id)}, nil
}

// verifyNow is verify for whichever server the next request would go to.
func (e *Etcd) verifyNow(ctx context.Context) error {
	request := newEtcdRequest("maintenance/status", object{})
	request.verifyBefore = e.verify
	_, err := e.send(ctx, request)

	return err
}
