package state_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/internal/state"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/topology"
)

// backends lists the implementations of Keys. Each returns the storage as a separate process would see it.
var backends = map[string]func(t *testing.T) func() state.Keys{
	"etcd": func(t *testing.T) func() state.Keys {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.Members(3))
		return func() state.Keys {
			client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
			if err != nil {
				t.Fatal(err)
			}

			return client.Keys()
		}
	},
	"file": func(t *testing.T) func() state.Keys {
		path := filepath.Join(t.TempDir(), "state", "42.json")
		return func() state.Keys { return &state.FileKeys{Path: path} }
	},
}

// Another operator can see unfinished work and complete it.
func TestStateIsSharedBetweenProcesses(t *testing.T) {
	for name, place := range backends {
		t.Run(name, func(t *testing.T) {
			open := place(t)
			ann, bob := open(), open()
			in := topology.Instance{Role: topology.RoleTiKV, Unit: "tikv-1.service", Host: "::1", ManageHost: "::1", SSHPort: 22}
			host := state.RemovedHost{Address: "[::1]:20160", ID: 4, Instance: &in}
			must(t, host.Write(t.Context(), ann))

			if seen := read(t, bob).Of(4); seen.Instance == nil || seen.Instance.Unit != in.Unit || seen.Clean {
				t.Errorf("bob sees %+v", seen)
			}

			now := time.Now()
			host = state.RemovedHost{Address: host.Address, ID: 4, Clean: true, Since: now}
			must(t, host.Write(t.Context(), bob))

			seen := read(t, ann)
			if !seen.IsClean(&cluster.Store{ID: 4, Address: host.Address, LastHeartbeat: now.Add(-time.Hour)}) {
				t.Errorf("ann sees %+v", seen)
			}

			for _, later := range []cluster.Store{
				{ID: 4, LastHeartbeat: now.Add(time.Hour)}, {ID: 5, LastHeartbeat: now.Add(-time.Hour)},
			} {
				later.Address = host.Address
				if seen.IsClean(&later) {
					t.Errorf("a store has run there since, and the host counts as clean: %+v", later)
				}
			}
		})
	}
}

// A record applies only to the store that it names, not to others that had the address.
func TestHostRecordAppliesToOneStore(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	must(t,
		keys.Write(t.Context(), "/ebb/host/4",
			[]byte(`{"address":"10.0.1.4:20160","store_id":4,"clean":true,"since":"2026-01-02T03:04:05Z"}`)))

	must(t,
		keys.Write(t.Context(), "/ebb/host/10.0.1.5:20160",
			[]byte(`{"address":"10.0.1.5:20160","clean":true,"since":"2026-01-02T03:04:05Z"}`)))

	known := read(t, keys)
	for id, want := range map[cluster.StoreID]bool{4: true, 3: false, 5: false, 0: false} {
		for _, address := range []string{"10.0.1.4:20160", "10.0.1.5:20160"} {
			if got := known.IsClean(&cluster.Store{ID: id, Address: address}); got != want {
				t.Errorf("store %d at %s is clean: %t", id, address, got)
			}
		}
	}

	again := state.RemovedHost{Address: "10.0.1.4:20160", ID: 4, Since: time.Now()}
	must(t, again.Write(t.Context(), keys))

	if known = read(t, keys); known.Of(4).Clean || len(known) != 2 {
		t.Errorf("what was written last does not count: %+v", known)
	}
}

// An unreadable record, for example from a later version, is an error: it may describe unfinished work.
func TestUnreadableStateIsAnError(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	must(t, keys.Write(t.Context(), "/ebb/host/a", []byte(`{"since":1}`)))

	if known, err := state.ReadHosts(t.Context(), keys); err == nil ||
		!strings.Contains(err.Error(), "/ebb/host/a") {
		t.Errorf("read %v, %v", known, err)
	}
}

func read(t *testing.T, keys state.Keys) state.RemovedHosts {
	t.Helper()
	known, err := state.ReadHosts(t.Context(), keys)
	must(t, err)

	return known
}

func must(t *testing.T, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}
}

func TestOperations(t *testing.T) {
	for name, place := range backends {
		t.Run(name, func(t *testing.T) {
			open := place(t)
			ann, bob := open(), open()

			begin := func(verb string, pid int) (*state.Operation, func()) {
				h := state.NewHolder(verb, "ann@a", pid, time.Now())
				o := state.NewOperation(h, []state.StoreRef{{ID: 4, Address: "10.0.1.4:20160"}})
				_, end, err := o.Begin(t.Context(), ann, h)
				must(t, err)

				return o, end
			}

			_, _ = begin("killed", deadPID(t))
			ended, end := begin("ended", os.Getpid())
			end()
			must(t, ended.End(t.Context(), ann, time.Now(), "failed", errors.New("first\nsecond")))
			_, end = begin("runs", os.Getpid())
			defer end()

			list, err := state.Operations(t.Context(), bob)
			must(t, err)

			var got []string
			for _, o := range list {
				got = append(got, fmt.Sprint(o.Command, " ", o.Actor, " ", o.Stores[0].ID, " ", o.Result, " ", o.Error))
			}

			if want := []string{"killed ann@a 4 aborted ", "ended ann@a 4 failed first", "runs ann@a 4 running "}; !slices.Equal(got,
				want) {
				t.Errorf("bob sees %q", got)
			}
		})
	}
}

// deadPID returns the PID of a process that has exited.
func deadPID(t *testing.T) int {
	t.Helper()
	gone := exec.Command("true")
	must(t, gone.Run())

	return gone.Process.Pid
}

// The size of the audit log is bounded.
func TestOldOperationsAreDeleted(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

	begin := func() []state.Operation {
		now = now.Add(time.Minute)
		h := state.NewHolder(now.Format(time.TimeOnly), "ann@a", 7, now)
		_, end, err := state.NewOperation(h, nil).Begin(t.Context(), keys, h)
		must(t, err)
		end()
		list, err := state.Operations(t.Context(), keys)
		must(t, err)

		return list
	}

	for range 109 {
		begin()
	}

	if got := begin(); len(got) != 100 || got[0].Command != "03:15:05" || got[99].Command != "04:54:05" {
		t.Errorf("%d operations, %s to %s", len(got), got[0].Command, got[len(got)-1].Command)
	}

	now = now.AddDate(0, 0, 91)

	if got := begin(); len(got) != 1 {
		t.Errorf("after 91 days: %d operations", len(got))
	}
}

func TestRetriesDoNotDisplaceOtherCommands(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

	run := func(command, result string) {
		now = now.Add(time.Minute)
		h := state.NewHolder(command, "ann@a", 7, now)
		o := state.NewOperation(h, nil)
		_, end, err := o.Begin(t.Context(), keys, h)
		must(t, err)
		must(t, o.End(t.Context(), keys, now, result, nil))
		end()
	}

	run("scale-in", state.Done)

	for range 60 { // three timers
		run("pause", state.Done)
		run("prune", "partial")
		run("fence", "failed")
	}

	run("prune", state.Done)
	run("prune", state.Done)

	log, err := state.Operations(t.Context(), keys)
	must(t, err)

	got := ""

	for i, o := range log {
		if !o.IsSuperseded(log[i+1:]) {
			got += fmt.Sprintf("%s %d; ", o.Command, o.Retry)
		}
	}

	if want := "scale-in 0; pause 0; prune 0; fence 0; pause 59; fence 59; prune 60; prune 0; "; got != want || len(log) != 108 {
		t.Errorf("got %q and %d entries, want %q and 108", got, len(log), want)
	}
}

// lock acquires the cluster lock. pass is called for each second of waiting.
func lock(
	t *testing.T, keys state.Keys, actor string, pid int, pass func(),
) (held context.Context, release func(), waited []string, err error) {
	t.Helper()

	now := time.Now()
	held, release, err = state.Lock(t.Context(), keys, state.ClusterLock,
		state.NewHolder("prune", actor, pid, now),
		func() time.Time { return now },
		func(_ context.Context, d time.Duration) error { now = now.Add(d); pass(); return nil },
		func(h *state.Holder) { waited = append(waited, h.Actor) })

	return held, release, waited, err
}

func TestLock(t *testing.T) {
	for name, place := range backends {
		t.Run(name, func(t *testing.T) {
			open := place(t)
			ann, bob := open(), open()
			held, release, _, err := lock(t, ann, "ann@a", os.Getpid(), nil)
			must(t, err)
			seconds := 0
			_, _, waited, err := lock(t, bob, "bob@b", os.Getpid(), func() { seconds++ })
			locked, ok := errors.AsType[*state.LockedError](err)
			if !ok || locked.Holder.Actor != "ann@a" || !slices.Equal(waited, []string{"ann@a"}) || seconds < 60 ||
				held.Err() != nil {
				t.Fatalf("second lock: %v, waited %d s for %v", err, seconds, waited)
			}

			// It is released while bob waits.
			_, again, _, err := lock(t, bob, "bob@b", os.Getpid(), release)
			must(t, err)

			if held.Err() == nil {
				t.Error("the context of a released lock goes on")
			}

			again()
		})
	}
}

// The file is local, so a reboot releases its locks.
func TestLockFromBeforeAReboot(t *testing.T) {
	keys := &state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}
	must(t,
		keys.Write(t.Context(), state.ClusterLock,
			[]byte(`{"command":"prune","actor":"ann@a","pid":1,"machine":"boot-1 pid:[4026531836]"}`)))

	_, release, waited, err := lock(t, keys, "bob@a", os.Getpid(), func() {})
	must(t, err)

	if release(); waited != nil {
		t.Errorf("waited for %v", waited)
	}
}

// The lock of a killed process is taken over immediately on the same machine, and from other machines once
// its lease has expired.
func TestLockOfAKilledProcess(t *testing.T) {
	for name, place := range backends {
		t.Run(name, func(t *testing.T) {
			open := place(t)
			_, _, _, err := lock(t, open(), "ann@a", deadPID(t), nil)
			must(t, err)
			_, release, waited, err := lock(t, open(), "ann@a", os.Getpid(), nil)
			must(t, err)
			release()

			if waited != nil {
				t.Errorf("waited for %v", waited)
			}
		})
	}

	pd := pdtest.New(t, pdtest.V8_5)
	client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs()})
	must(t, err)
	must(t, client.Keys().Write(t.Context(), "/ebb/x", []byte("1")))
	elsewhere := []byte(`{"command":"prune","actor":"ann@a","pid":7,"machine":"another"}`)
	_, _, ok, err := client.Keys().Hold(t.Context(), state.ClusterLock, elsewhere, nil)
	if must(t, err); !ok {
		t.Fatal("not held")
	}

	_, release, waited, err := lock(t, client.Keys(), "bob@b", os.Getpid(), pd.ExpireLeases)
	must(t, err)
	release()

	if !slices.Equal(waited, []string{"ann@a"}) {
		t.Errorf("waited for %v", waited)
	}
}

func TestClusterOf(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	for _, tt := range []struct {
		topology string
		set      uint64
	}{{"/a", 7}, {"/ab", 8}, {"/a", 7}, {"/a", 9}, {"/ab", 0}, {"/c", 0}} {
		must(t, state.SetClusterOf(dir, tt.topology, tt.set))

		if id, err := state.ClusterOf(dir, tt.topology); id != tt.set || err != nil {
			t.Errorf("ClusterOf(%s) = %d, %v; want %d", tt.topology, id, err, tt.set)
		}
	}
}

func TestSwap(t *testing.T) {
	const key = "/ebb/x"

	one, two := []byte(`{"n": 1}`), []byte(`2`)

	for name, place := range backends {
		t.Run(name, func(t *testing.T) {
			keys := place(t)()

			for _, step := range []struct {
				name       string
				old, value []byte
				want       bool
			}{
				{"update an absent key", one, two, false},
				{"create", nil, one, true},
				{"create again", nil, one, false},
				{"update from a stale value", two, two, false},
				{"update", one, two, true},
				{"delete a stale value", one, nil, false},
				{"delete", two, nil, true},
				{"delete again", two, nil, false},
			} {
				if ok, err := keys.Swap(t.Context(), key, step.old, step.value); ok != step.want || err != nil {
					t.Fatalf("%s: Swap = %v, %v; want %v", step.name, ok, err, step.want)
				}
			}

			if value, err := state.Get(t.Context(), keys, key); value != nil || err != nil {
				t.Errorf("Get after the deletion = %q, %v", value, err)
			}
		})
	}
}

func TestSwapResolvesLostResponse(t *testing.T) {
	const key = "/ebb/x"

	overwrite := func(pd *pdtest.PD) { pd.Put(key, []byte("3")) }

	for name, tt := range map[string]struct {
		fault pdtest.Fault
		value []byte
		want  bool
	}{
		"update":                    {pdtest.Fault{LoseReply: true}, []byte("2"), true},
		"deletion":                  {pdtest.Fault{LoseReply: true}, nil, true},
		"every response is lost":    {pdtest.Fault{LoseReply: true, Times: -1}, []byte("2"), true},
		"truncated response":        {pdtest.Fault{Truncate: 3}, []byte("2"), true},
		"another writer came first": {pdtest.Fault{Status: 503, Then: overwrite}, []byte("2"), false},
	} {
		t.Run(name, func(t *testing.T) {
			pd := pdtest.New(t, pdtest.V8_5)
			pd.Put(key, []byte("1"))
			tt.fault.On = "POST /v3/kv/txn"
			pd.Inject(tt.fault)

			client, err := pdclient.New(pdclient.Config{Endpoints: pd.URLs(), Timeout: 2 * time.Second})
			must(t, err)

			if ok, err := client.Keys().Swap(t.Context(), key, []byte("1"), tt.value); ok != tt.want || err != nil {
				t.Errorf("Swap = %v, %v; want %v", ok, err, tt.want)
			}
		})
	}
}

// contendedKeys is a storage in which a lock can never be taken, although it reads as free.
type contendedKeys struct {
	state.Keys
	onHold func()
}

func (k contendedKeys) Hold(context.Context, string, []byte, []byte) (context.Context, func(), bool, error) {
	k.onHold()
	return nil, nil, false, nil
}

func TestLockWaitIsBoundedByTheClock(t *testing.T) {
	for _, latency := range []time.Duration{0, 5 * time.Second} {
		start := time.Now()
		now, attempts := start, 0

		keys := contendedKeys{&state.FileKeys{Path: filepath.Join(t.TempDir(), "r")}, func() {
			now = now.Add(latency)
			if attempts++; attempts > 1000 {
				t.Fatal("Lock spins")
			}
		}}

		_, _, err := state.Lock(t.Context(), keys, state.ClusterLock, state.NewHolder("prune", "a@b", 1, now),
			func() time.Time { return now },
			func(_ context.Context, d time.Duration) error { now = now.Add(d); return nil },
			func(*state.Holder) {})

		took := now.Sub(start)
		if !errors.As(err, new(*state.LockedError)) || took < state.LockWait || took > state.LockWait+4*latency {
			t.Errorf("with a latency of %s: %v after %s", latency, err, took)
		}
	}
}
