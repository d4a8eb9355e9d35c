package e2e

import (
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ebb/playground/store"
)

// moment is where a run of ebb is killed: at one of its writes to PD or to the record.
type moment struct {
	write int // its number in the run
	// made is set for a write that PD makes, and ebb does not see its answer.
	made bool
}

// moments are those of all writes of an undisturbed run.
func (b *bench) moments(start func() *running) []moment {
	b.Helper()
	before := len(b.proxy.writes())
	run := start()
	b.wantCode(run.wait(), 0)

	var list []moment
	for i := range b.proxy.writes()[before:] {
		list = append(list, moment{write: i}, moment{write: i, made: true})
	}

	return list
}

// killed starts ebb, kills it at a moment, and tells whether the moment came: a step that is
// done already does not come again.
func (b *bench) killed(m moment, start func() *running) bool {
	b.Helper()
	reached, release := make(chan struct{}), make(chan struct{})

	var count atomic.Int64

	b.proxy.on("", "", func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if count.Add(1)-1 != int64(m.write) {
			next.ServeHTTP(w, r)
			return
		}

		if m.made {
			next.ServeHTTP(httptest.NewRecorder(), r)
		}

		close(reached)
		<-release
		panic(http.ErrAbortHandler)
	})
	defer b.proxy.forget()
	defer close(release)

	run := start()
	run.killed = true
	ended := make(chan result, 1)
	go func() { ended <- run.wait() }()

	select {
	case <-reached:
		b.must(run.cmd.Process.Kill())
		<-ended
		return true
	case r := <-ended:
		b.wantCode(r, 0)
		return false
	}
}

// neverTorn reads the topology again and again until the returned function is
// called, which fails the test unless every reading was one of the whole texts.
func (b *bench) neverTorn(whole ...string) (stop func()) {
	done := make(chan struct{})
	var torn atomic.Pointer[string]
	var group sync.WaitGroup

	group.Go(func() {
		for {
			text, err := os.ReadFile(b.Topology())
			if now := string(text); err != nil || !slices.Contains(whole, now) {
				torn.CompareAndSwap(nil, &now)
			}

			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})

	return func() {
		b.Helper()
		close(done)
		group.Wait()

		if text := torn.Load(); text != nil {
			b.Errorf("at some moment the topology read:\n%s", *text)
		}
	}
}

// TestKilledScaleInAndCancel kills scale-in and then cancel-offline at their writes. Run
// again from another machine, each ends as if nothing had happened; and because the second
// takes all of the first back, to the byte, one store serves for all of it.
func TestKilledScaleInAndCancel(t *testing.T) {
	b := newBench(t, setup{})
	b.restartPD() // its first reload changes flow-round-by-digit, which would show in the picture
	s := b.tikv()[2]
	b.ownLimit(s.ID)
	b.must(b.Fleet().IgnoreOperators(store.Obedience{Ignore: true}))
	leave := func() *running { return b.start("scale-in", "-N", s.Address, "--evict-leader", "--yes") }
	cancel := func() *running { return b.start("cancel-offline", "-N", s.Address, "--yes") }

	up := b.picture()
	out := b.moments(leave)
	off := b.picture()
	back := b.moments(cancel)
	b.wantSame(up, b.picture())

	if len(out) < 8 || len(back) < 10 {
		t.Fatalf("the undisturbed runs have the moments %v and %v only", out, back)
	}

	stop := b.neverTorn(up["topology"], off["topology"])

	const every = 3 // odd, so that both kinds of moments come
	for i := 0; i < max(len(out), len(back)) && !t.Failed(); i += every {
		b.thenAgain(out[i%len(out)], leave, off)
		b.thenAgain(back[i%len(back)], cancel, up)
	}

	stop()
}

// thenAgain kills a run at a moment and makes it once more from another home directory, after
// which all has to look as wanted.
func (b *bench) thenAgain(m moment, start func() *running, want picture) {
	b.Helper()

	if !b.killed(m, start) {
		b.Errorf("%+v never came", m)
	}

	b.state = b.TempDir()
	again := start()
	b.wantCode(again.wait(), 0)

	now := b.picture()
	for part := range want {
		if now[part] != want[part] {
			b.Errorf("after a kill at %+v, %s is not as after an undisturbed run:\n%s", m, part,
				differences(want[part], now[part]))
		}
	}
}
