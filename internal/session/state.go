package session

import (
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	"ebb/internal/analysis/advice"
	"ebb/internal/state"
	"ebb/internal/state/pdkeys"
	"ebb/internal/text/shellword"
	"ebb/pdclient"
)

// StateStorage implements state.Keys on PD's etcd. It falls back to a local file if PD does not serve
// its keys. It is safe for concurrent use.
type StateStorage struct {
	pd   *pdclient.Etcd
	file state.FileKeys
	env  *Env
	// gatewayErr is the reason for the fallback, or nil.
	gatewayErr atomic.Pointer[error]

	// tls is used for the commands in hints.
	tls pdclient.TLSConfig
	// reported contains the invalid keys, and the path of the local file, once the user was warned of them.
	reported sync.Map

	// preloaded is nil unless [StateStorage.Preload] was called.
	preloaded atomic.Pointer[preloadedKeys]
}

// UndoRecords returns the earlier settings of the stores that ebb has taken offline, from any machine.
// A record exists until cancel-offline has completed.
func (c *Conn) UndoRecords(ctx context.Context) (state.UndoRecords, error) {
	history := make(state.UndoRecords)
	err := state.Read(ctx, c.State, state.UndoPrefix, func(_ string, s state.UndoRecord) {
		history[s.StoreID] = s
	})

	return history, err
}

// ReportInvalidKey implements state.InvalidKeyReporter. It warns once for each key.
func (k *StateStorage) ReportInvalidKey(err *state.InvalidKeyError) {
	if !k.IsFirstReport(err.Key) {
		return
	}

	k.env.Warnf("ignoring an invalid value in ebb's state storage: %v", err)

	condition := "unless a newer ebb wrote the key"
	if errors.Is(err, state.ErrNewerFormat) {
		condition = "upgrade ebb; or, if no newer ebb needs the key"
	}

	if k.isLocal() {
		k.env.Hintf("%s, delete it from %s", condition, k.file.Path)
		return
	}

	request := `{"key":"` + base64.StdEncoding.EncodeToString([]byte(err.Key)) + `"}`
	k.env.Hintf("%s, delete it: %v", condition,
		advice.Run("curl"+certificateFlags(k.tls)+" "+shellword.Join(k.pd.URL()+"/v3/kv/deleterange", "-d", request)))
}

// LocalReason returns why the state is kept in a local file, which other machines cannot see. It returns nil if the
// state is in PD, or has not been used yet.
func (k *StateStorage) LocalReason() error {
	if reason := k.gatewayErr.Load(); reason != nil {
		return *reason
	}

	return nil
}

// IsFirstReport reports whether this is the first call for a key, so that the user is warned of it only once.
func (k *StateStorage) IsFirstReport(key string) bool {
	_, again := k.reported.LoadOrStore(key, true)
	return !again
}

// isLocal reports whether the local file is in use.
func (k *StateStorage) isLocal() bool { return k.gatewayErr.Load() != nil }

// fallBack switches to the local file if err indicates that PD does not serve its keys. It reports whether
// the file is in use.
func (k *StateStorage) fallBack(err error) bool {
	if pdclient.IsGatewayOff(err) {
		k.gatewayErr.Store(&err)
	}

	return k.isLocal()
}

// WarnIfLocal warns, once, if the state is kept in a local file. Read-only commands need not call it.
func (k *StateStorage) WarnIfLocal() {
	if reason := k.gatewayErr.Load(); reason != nil && k.IsFirstReport(k.file.Path) {
		k.env.Warnf("%v: ebb stores its state on this machine, where other machines cannot see it", *reason)
	}
}

// Preload reads all of ebb's keys, so that List needs no further request. List then sees no later write, so Preload
// is only for a command that reports the state and ends. If the read fails, List returns that error.
func (k *StateStorage) Preload(ctx context.Context) {
	all := new(preloadedKeys)
	all.err = k.List(ctx, state.Prefix, func(key string, value []byte) {
		all.entries = append(all.entries, pdclient.KV{Key: []byte(key), Value: value})

		if err := state.CheckFormat(value); err != nil && key != pdkeys.RestoredKey { // that one is plain text
			k.ReportInvalidKey(&state.InvalidKeyError{Key: key, Err: err})
		}
	})

	k.preloaded.Store(all)
}

// preloadedKeys is the result of one read of all of ebb's keys.
type preloadedKeys struct {
	entries []pdclient.KV
	err     error
}

func (p *preloadedKeys) list(prefix string, each func(key string, value []byte)) error {
	for _, kv := range p.entries {
		if key := string(kv.Key); strings.HasPrefix(key, prefix) {
			each(key, kv.Value)
		}
	}

	return p.err
}

// List implements state.Keys.
func (k *StateStorage) List(ctx context.Context, prefix string, each func(key string, value []byte)) error {
	if all := k.preloaded.Load(); all != nil && strings.HasPrefix(prefix, state.Prefix) {
		return all.list(prefix, each)
	}

	if !k.isLocal() {
		if err := k.pd.List(ctx, prefix, each); !k.fallBack(err) {
			return err
		}
	}

	return k.file.List(ctx, prefix, each)
}

// Write implements state.Keys.
func (k *StateStorage) Write(ctx context.Context, key string, value []byte) error {
	if !k.isLocal() {
		if err := k.pd.Write(ctx, key, value); !k.fallBack(err) {
			return err
		}
	}

	k.WarnIfLocal()
	k.env.Log.InfoContext(ctx, "local state write", "key", key, "change", true)

	return k.file.Write(ctx, key, value)
}

// Hold implements state.Keys.
func (k *StateStorage) Hold(
	ctx context.Context, key string, value, was []byte,
) (held context.Context, release func(), ok bool, err error) {
	if !k.isLocal() {
		if held, release, ok, err = k.pd.Hold(ctx, key, value, was); !k.fallBack(err) {
			return held, release, ok, err
		}
	}

	return k.file.Hold(ctx, key, value, was)
}

// Swap implements state.Keys.
func (k *StateStorage) Swap(ctx context.Context, key string, old, value []byte) (ok bool, err error) {
	if !k.isLocal() {
		if ok, err = k.pd.Swap(ctx, key, old, value); !k.fallBack(err) {
			return ok, err
		}
	}

	k.WarnIfLocal()
	k.env.Log.InfoContext(ctx, "local state write", "key", key, "change", true)

	return k.file.Swap(ctx, key, old, value)
}

// RemovedHosts returns the removed stores and their hosts from the state storage. A successful result is cached.
func (sess *Session) RemovedHosts(ctx context.Context) (state.RemovedHosts, error) {
	cache := Cache(sess, func() *atomic.Pointer[state.RemovedHosts] { return new(atomic.Pointer[state.RemovedHosts]) })
	if cached := cache.Load(); cached != nil {
		return *cached, nil
	}

	hosts, err := state.ReadHosts(ctx, sess.State)
	if err == nil {
		cache.Store(&hosts)
	}

	return hosts, err
}
