package state_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ebb/internal/migration/limits"
	"ebb/internal/state"
	"ebb/internal/text/validate"
	"ebb/topology"
)

// oneKey is a state storage with a single key, which can have any value.
type oneKey struct {
	state.Keys
	key, value string
}

func (k oneKey) List(_ context.Context, prefix string, each func(string, []byte)) error {
	if strings.HasPrefix(k.key, prefix) {
		each(k.key, []byte(k.value))
	}

	return nil
}

// storedValues has the values of all types in a state storage.
type storedValues struct {
	hosts      state.RemovedHosts
	operations []state.Operation
	undo       []state.UndoRecord
	limits     *limits.Record
}

func readAll(ctx context.Context, keys state.Keys) (s storedValues, err error) {
	var errs [5]error

	s.hosts, errs[0] = state.ReadHosts(ctx, keys)
	_, errs[1] = state.ReadDisks(ctx, keys)
	s.operations, errs[2] = state.Operations(ctx, keys)
	s.limits, errs[3] = limits.ReadRecord(ctx, keys, time.Time{})
	errs[4] = state.Read(ctx, keys, "/ebb/store/", func(_ string, u state.UndoRecord) {
		s.undo = append(s.undo, u)
	})

	return s, errors.Join(errs[:]...)
}

// hostWith returns a valid record of store 4, with one field of its instance replaced.
func hostWith(field string) string {
	return `{"store_id":4,"instance":{"role":"tikv","host":"a","manage_host":"a","ssh_port":22,` + field + `}}`
}

var invalidKeys = []struct{ key, value, reason string }{
	{"/ebb/host/4", `{`, "JSON"},
	{"/ebb/host/4", `{"store_id":5}`, "another key"},
	{"/ebb/host/4", `{"store_id":4,"address":"$(id):1"}`, "invalid address"},
	{"/ebb/host/4", `{"store_id":4,"addresses":["a"]}`, "invalid address"},
	{"/ebb/host/4", hostWith(`"manage_host":"$(id)"`), "invalid host"},
	{"/ebb/host/4", hostWith(`"manage_host":""`), "invalid host"},
	{"/ebb/host/4", hostWith(`"unit":"tikv-*.service"`), "invalid unit"},
	{"/ebb/host/4", hostWith(`"data_dirs":["/data/../etc"]`), "invalid path"},
	{"/ebb/host/4", hostWith(`"other_dirs":[{"path":""}]`), "invalid path"},
	{"/ebb/host/4", hostWith(`"other_dirs":[{"path":"/a/b","component":"pd","role":"data"}]`), "unknown role"},
	{"/ebb/host/4", hostWith(`"other_dirs":[{"path":"/a/b","component":"tikv","role":"log file","file":"ibdata1"}]`), "invalid name"},
	{"/ebb/host/4", hostWith(`"role":"pd"`), "not a store"},
	{"/ebb/operation/a", `{"id":"a","stores":[{"address":"a\n:1"}]}`, "invalid address"},
	{"/ebb/running/a", `{"pid":-1}`, "invalid pid"},
	{"/ebb/store/4", `{"store_id":5}`, "another key"},
	{"/ebb/store/4", `{"store_id":4,"limit":{"remove-peer":-1}}`, "invalid store limits"},
	{"/ebb/limits2", `{}`, "another key"},
	{"/ebb/limits", `{"processes":[{"speed":{"add_peer":{"1":-1}}}]}`, "invalid speed"},
	{"/ebb/limits", `{"written":[{"store_id":1,"type":"add-peer","rate":15,"cause":"cordon"}]}`, "invalid limit"},
}

func TestInvalidKeyIsNeverUsed(t *testing.T) {
	for _, tc := range invalidKeys {
		s, err := readAll(t.Context(), oneKey{key: tc.key, value: tc.value})

		invalid, ok := errors.AsType[*state.InvalidKeyError](err)
		if !ok || invalid.Key != tc.key || !strings.Contains(err.Error(), tc.reason) {
			t.Errorf("%s = %s: got error %v, want %q", tc.key, tc.value, err, tc.reason)
		}

		if len(s.hosts)+len(s.operations)+len(s.undo) > 0 || !s.limits.IsEmpty() {
			t.Errorf("%s = %s was read as %+v", tc.key, tc.value, s)
		}
	}
}

// A lock that was written without a lease never expires, so the error has to name it.
func TestInvalidLockIsNamed(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	must(t, keys.Write(t.Context(), state.ClusterLock, []byte(`"damaged"`)))

	_, _, _, err := lock(t, keys, "a@b", 1, func() {})

	locked, ok := errors.AsType[*state.LockedError](err)
	if !ok || !strings.Contains(locked.Hint(), "delete the key "+state.ClusterLock) {
		t.Errorf("got error %v, want a LockedError whose hint names the key", err)
	}
}

// Whatever a key contains, the names that are read from it are valid.
func FuzzRead(f *testing.F) {
	f.Add("/ebb/host/4", hostWith(`"unit":"tikv-1.service","data_dirs":["/data/a b"]`))

	for _, tc := range invalidKeys {
		f.Add(tc.key, tc.value)
	}

	f.Fuzz(func(t *testing.T, key, value string) {
		s, _ := readAll(t.Context(), oneKey{key: key, value: value})

		check := func(valid func(string) error, values ...string) {
			for _, v := range values {
				if err := valid(v); v != "" && err != nil {
					t.Errorf("Read accepts an %v", err)
				}
			}
		}

		for _, h := range s.hosts {
			check(validate.Address, h.Address, h.Node)

			if in := h.Instance; in != nil {
				check(validate.Host, in.Host, in.ManageHost)
				check(validate.Unit, in.Unit)
				check(validate.Path, append(in.DataDirs, in.DeployDir, in.LogDir)...)
				check(validate.Path, topology.PathsOf(in.OtherDirs)...)
			}
		}

		for _, u := range s.undo {
			check(validate.Address, u.Address)
		}
	})
}

func TestUpdateRejectsInvalidValue(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "state")}

	err := state.Update(t.Context(), keys, "/ebb/limits", func(*limits.Record) (*limits.Record, error) {
		return &limits.Record{Processes: []limits.ProcessWishes{{Speed: &limits.Speed{Speed: -1}}}}, nil
	})
	if err == nil || !strings.Contains(err.Error(), "invalid speed") {
		t.Errorf("got error %v, want one about the speed", err)
	}

	if stored, err := state.Get(t.Context(), keys, "/ebb/limits"); stored != nil || err != nil {
		t.Errorf("the key has the value %q (error %v), want none", stored, err)
	}
}
