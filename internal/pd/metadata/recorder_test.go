package metadata

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

const ruleKey = "rules/7064-64656661756c74" // pd/default

// recorderFixture is a Recorder that runs against an in-memory PD with three members, in simulated time.
type recorderFixture struct {
	*testing.T
	pd       *pdtest.PD
	dir      string
	every    time.Duration // between snapshots
	warnings chan string
	stop     func()
	skew     atomic.Int64 // how far the recorder's clock is ahead, in nanoseconds
}

func withRecording(t *testing.T, test func(*recorderFixture)) {
	t.Helper()
	withRecordingEvery(t, time.Hour, test)
}

// withRecordingEvery is withRecording with another interval between snapshots.
func withRecordingEvery(t *testing.T, every time.Duration, test func(*recorderFixture)) {
	t.Helper()

	synctest.Test(t, func(t *testing.T) {
		pd := pdtest.New(t, pdtest.V8_5, pdtest.InMemory("http://pd1:2379", "http://pd2:2379", "http://pd3:2379"))
		c := &recorderFixture{T: t, pd: pd, dir: filepath.Join(t.TempDir(), "backups"), every: every, warnings: make(chan string, 1000)}

		c.put("raft/s/1", "\x08\x01\x12\x03a:1")
		c.put("alloc_id", string(encodeUint64(1000)))
		c.put("timestamp", encodeTimestamp(time.Now()))
		c.put("config", `{"schedule":{"leader-schedule-limit":4}}`)
		c.put(ruleKey, `{"count":3}`)

		c.start()
		defer func() { c.stop() }()

		test(c)
	})
}

// newRecorder returns a recorder that is given only the address of the first member.
func (c *recorderFixture) newRecorder() *Recorder {
	id := c.pd.ClusterID

	return &Recorder{
		Dir: c.dir, Every: c.every, Keep: 24 * time.Hour, Sleep: pdclient.Sleep,
		Now:   func() time.Time { return time.Now().Add(time.Duration(c.skew.Load())) },
		Saved: func(Contents) error { return nil },
		Warnf: func(format string, args ...any) { c.warnings <- fmt.Sprintf(format, args...) },
		Connect: func() *pdclient.Client {
			client, _ := pdclient.New(pdclient.Config{Endpoints: c.pd.URLs()[:1], Transport: c.pd, ClusterID: id})
			return client
		},
	}
}

func (c *recorderFixture) start() {
	ctx, cancel := context.WithCancel(c.Context())
	recorder, done := c.newRecorder(), make(chan error, 1)

	go func() { done <- recorder.Run(ctx) }()

	c.stop = func() { cancel(); synctest.Wait() }
	time.Sleep(pollInterval / 2) // the test acts between two polls
}

func (c *recorderFixture) put(key, value string) { c.pd.Put(root(c.pd.ClusterID)+key, []byte(value)) }

func (c *recorderFixture) files() []string {
	paths, _ := List(c.dir, 0)
	return paths
}

func (c *recorderFixture) point(until time.Time) *Point {
	c.Helper()

	p, err := FindPoint(c.files(), "", until)
	if err != nil {
		c.Fatal(err)
	}

	return p
}

// wantRule fails unless the placement rule has the value at a moment.
func (c *recorderFixture) wantRule(until time.Time, want string) {
	c.Helper()

	p := c.point(until)
	if got := string(p.value(root(p.ClusterID) + ruleKey)); got != want {
		c.Errorf("the rule is %s, want %s", got, want)
	}
}

func (c *recorderFixture) wantWarning(text string) {
	c.Helper()

	for len(c.warnings) > 0 {
		if strings.Contains(<-c.warnings, text) {
			return
		}
	}

	c.Errorf("no warning contains %q", text)
}

// wantGap fails unless a moment is refused, and the moments that the error names can be restored.
func (c *recorderFixture) wantGap(moment time.Time) {
	c.Helper()

	_, err := FindPoint(c.files(), "", moment)

	gap, ok := errors.AsType[*MomentError](err)
	if !ok || !strings.Contains(err.Error(), "has a gap") {
		c.Fatalf("got %v, want a gap", err)
	}

	c.point(gap.Before)
	c.point(gap.After)
}

// cutOff makes the next requests to each member fail. A poll makes one, so the outage lasts about as many seconds.
func (c *recorderFixture) cutOff(requests int) {
	for member := 1; member <= 3; member++ {
		c.pd.Inject(pdtest.Fault{Member: member, Cut: true, Times: requests})
	}
}

func TestIdleClusterCausesOneWriteAMinute(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		for i := range 101 {
			c.put("timestamp", encodeTimestamp(time.Now().Add(3*time.Second)))
			c.put("raft/s/1", "\x08\x01\x12\x03a:1\x58"+string(rune(i))) // a heartbeat
			c.put(ruleKey, `{"count":3}`)
			_, _ = c.newRecorder().Connect().Keys().Txn(c.Context(), nil,
				[]pdclient.KV{{Key: []byte("/tidb/owner"), Value: []byte{byte(i)}, Lease: 1}}, nil)
			time.Sleep(3 * time.Second)
		}

		f, err := readFile(c.files()[0])
		if err != nil {
			c.Fatal(err)
		}

		if len(f.records) != 6 || time.Since(f.end()) > time.Minute || len(c.warnings) > 0 {
			c.Errorf("after 5 minutes: %d records up to %v, %d warnings", len(f.records), f.end(), len(c.warnings))
		}

		if info, _ := os.Stat(f.path); info.Mode().Perm() != 0o600 {
			c.Errorf("the mode is %v", info.Mode())
		}
	})
}

func TestChangeIsSavedWithinTenSeconds(t *testing.T) {
	for name, fault := range map[string]pdtest.Fault{
		"no fault":         {On: "GET /unused"},
		"frozen member":    {Member: 1, Hang: true, Times: -1},
		"stopped member":   {Member: 1, Cut: true, Times: -1},
		"frozen watch":     {Member: 1, On: "POST /v3/watch", Hang: true, Times: -1},
		"broken watch":     {Member: 1, On: "POST /v3/watch", Truncate: 90},
		"skipped revision": {On: "POST /v3/watch", Status: 200, Body: `{"result":{"events":[{"kv":{"mod_revision":"99"}}]}}`},
	} {
		t.Run(name, func(t *testing.T) {
			withRecordingEvery(t, 5*time.Minute, func(c *recorderFixture) {
				c.pd.Inject(fault)
				c.put(ruleKey, `{"count":5}`)
				time.Sleep(10 * time.Second)
				c.wantRule(time.Time{}, `{"count":5}`)

				if testing.Short() && name != "frozen member" {
					return // the polls until the next snapshot take most of the time
				}

				time.Sleep(c.every)

				if n := len(c.files()); n < 2 {
					c.Errorf("%d files after the next snapshot was due", n)
				}
			})
		})
	}
}

func TestLossOfPDRecordsLastContact(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		time.Sleep(40 * time.Second)
		c.cutOff(-1)
		lost := time.Now()
		time.Sleep(5 * time.Second)

		if end := c.point(time.Time{}).End; end.After(lost) || lost.Sub(end) > pollInterval {
			c.Errorf("PD was lost at %v, and the backup ends at %v", lost, end)
		}

		c.wantWarning("retrying")
	})
}

func TestGapIsRecordedAndReported(t *testing.T) {
	for name, tt := range map[string]struct {
		begin, end func(*recorderFixture)
		warning    string
	}{
		"no quorum": {
			func(c *recorderFixture) { c.pd.Elect(-1) }, func(c *recorderFixture) { c.pd.Elect(1) }, "could not read the changes",
		},
		"compaction": {
			func(c *recorderFixture) { c.pd.Elect(-1) },
			func(c *recorderFixture) { c.pd.CompactHistory(); c.pd.Elect(1) },
			"(etcd has compacted",
		},
		"restore": {
			func(c *recorderFixture) { c.pd.Elect(-1) },
			func(c *recorderFixture) { c.pd.Put(pdkeys.RestoredKey, []byte("mark")); c.pd.Elect(1) },
			"(PD was restored",
		},
		"restart": {func(c *recorderFixture) { c.stop() }, (*recorderFixture).start, "no continuous backup was running"},
		"write error": {
			func(c *recorderFixture) { os.Rename(c.dir, c.dir+".away"); os.WriteFile(c.dir, nil, 0o600) },
			func(c *recorderFixture) { os.Remove(c.dir); os.Rename(c.dir+".away", c.dir) },
			"could not write the changes",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRecording(t, func(c *recorderFixture) {
				tt.begin(c)
				c.put(ruleKey, `{"count":5}`)
				time.Sleep(time.Minute)
				inside := time.Now()
				time.Sleep(time.Minute)
				tt.end(c)
				time.Sleep(10 * time.Second)

				c.wantRule(time.Time{}, `{"count":5}`)
				c.wantWarning(tt.warning)
				c.wantGap(inside)
			})
		})
	}
}

func TestLowerRevisionStartsNewFile(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.pd.Inject(pdtest.Fault{On: "POST /v3/kv/range", Status: 200, Body: `{"header":{"revision":"2"}}`})
		time.Sleep(5 * time.Second)
		c.wantWarning("(PD was restored")
	})
}

func TestOtherClusterIsNotRecorded(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.put(ruleKey, `{"count":5}`)
		c.pd.Edit(func(s *pdtest.State) { s.ClusterID = 5 })
		c.put("raft", "bootstrapped")
		time.Sleep(2 * time.Minute)

		c.wantRule(time.Time{}, `{"count":3}`)
		c.wantWarning("cluster ID 5")
	})
}

func TestSecondRecorderIsRefused(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
		defer cancel()

		if err := c.newRecorder().Run(ctx); !errors.Is(err, ErrLocked) || len(c.files()) != 1 {
			c.Errorf("%v, %v", err, c.files())
		}
	})
}

// The snapshot before an irreversible step has a later name than the running backup, which has later changes.
func TestLogOutlastsLaterSnapshot(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		b, _ := Take(c.Context(), c.newRecorder().Connect(), time.Now)
		snapshot, _ := b.Write(c.dir)

		c.put(ruleKey, `{"count":5}`)
		time.Sleep(5 * time.Second)
		c.wantRule(time.Time{}, `{"count":5}`)

		if p, err := FindPoint(c.files(), snapshot, time.Time{}); err != nil || len(p.Later) != 1 {
			c.Errorf("the later change is not listed for the snapshot: %v", err)
		}

		log := c.files()[0]
		_ = os.Chtimes(log, time.Now(), time.Now())

		for _, tt := range []struct {
			before time.Duration
			files  int
		}{{-time.Second, 2}, {time.Second, 1}} {
			if err := Expire(c.dir, b.ClusterID, time.Now().Add(tt.before)); err != nil || len(c.files()) != tt.files {
				c.Errorf("expiry at %v from its last write: %v, %v", tt.before, c.files(), err)
			}
		}
	})
}

func TestEarlierMomentListsLaterChangesAndKeepsCounters(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		time.Sleep(time.Minute)
		moment := time.Now()

		c.put(ruleKey, `{"count":1}`)
		time.Sleep(2 * time.Hour) // the other changes are in a later file

		jump := time.Now().Add(100 * time.Hour)
		c.put("timestamp", encodeTimestamp(jump))
		time.Sleep(2 * time.Second)

		if p := c.point(time.Time{}); !pdkeys.Timestamp(p.value(pdkeys.TimestampKey(p.ClusterID))).Equal(jump) {
			c.Error("a jump of the timestamp was not saved at once")
		}

		c.put("alloc_id", string(encodeUint64(5e12)))
		c.put("gc/safe_point", "ff")
		c.put("raft/s/1", "\x08\x01\x12\x03a:1\x18\x01\x22\x06\x0a\x01z\x12\x01b")
		c.put("config", `{"schedule":{"leader-schedule-limit":0}}`)
		c.pd.Put("/tidb/cdc/feed", []byte("password"))
		c.pd.Delete(root(c.pd.ClusterID) + ruleKey)
		time.Sleep(2 * time.Second)

		p := c.point(moment)

		var got []string
		for _, change := range p.Later {
			got = append(got, change.Text)
		}

		if want := []string{
			"placement rule pd/default changed: count 3 -> 1",
			"settings changed: schedule.leader-schedule-limit 4 -> 0",
			"store 1 (a:1) changed: state Up -> Offline, labels none -> z=b",
			`placement rule pd/default was deleted; it was {"count":1}`,
			"key /tidb/cdc/feed was added",
		}; !slices.Equal(got, want) {
			c.Fatalf("got %q, want %q", got, want)
		}

		c.wantRule(p.Later[0].Before, `{"count":3}`)
		c.wantRule(p.Later[3].Before, `{"count":1}`)

		r, err := NewRestore(p.Backup, time.Now())
		if err != nil {
			c.Fatal(err)
		}

		written := make(map[string][]byte)
		for _, put := range r.puts {
			written[shortName(p.ClusterID, string(put.Key))] = put.Value
		}

		if ahead := pdkeys.Timestamp(written["C/timestamp"]).Sub(jump); ahead < 0 || ahead > time.Minute ||
			pdkeys.DecodeUint64(written["C/alloc_id"]) <= 5e12 || string(written["C/gc/safe_point"]) != "ff" {
			c.Errorf("restored: %q", written)
		}
	})
}

// Damage anywhere in a record makes the moment before that record the last one. The two keys of a
// transaction are restored together or not at all.
func TestDamageNamesLastRestorableMoment(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		var versions [][]byte

		for _, value := range []string{"1", "2", "3"} {
			_, _ = c.newRecorder().Connect().Keys().Txn(c.Context(), nil,
				[]pdclient.KV{{Key: []byte("a"), Value: []byte(value)}, {Key: []byte("b"), Value: []byte(value)}}, nil)
			time.Sleep(pollInterval)

			data, _ := os.ReadFile(c.files()[0])
			versions = append(versions, data)
		}

		c.stop()

		first, second, whole := versions[0], versions[1], versions[2]
		damaged := [][]byte{slices.Concat(first, whole[len(second):]), slices.Concat(first, make([]byte, 100))}

		for at := len(first) + 1; at < len(second); at++ {
			damaged = append(damaged, whole[:at])

			if at >= len(first)+10 { // gzip's header has no checksum, and no data
				damaged = append(damaged, slices.Concat(whole[:at], []byte{^whole[at]}, whole[at+1:]))
			}
		}

		for i, data := range damaged {
			_ = os.WriteFile(c.files()[0], data, 0o600)
			_, err := FindPoint(c.files(), "", time.Time{})

			missing, ok := errors.AsType[*MomentError](err)
			if !ok {
				c.Fatalf("damage %d: %v", i, err)
			}

			if p := c.point(missing.Before); string(p.value("a"))+string(p.value("b")) != "11" || len(p.Damage) != 1 {
				c.Fatalf("damage %d: restored %s and %s, with %v", i, p.value("a"), p.value("b"), p.Damage)
			}
		}
	})
}

// The files that were written while the clock was ahead have the latest names, but not the latest state.
func TestClockCorrectionDoesNotHideLaterFiles(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.skew.Store(int64(48 * time.Hour))
		time.Sleep(time.Minute)
		c.skew.Store(0)
		time.Sleep(time.Minute)
		moment := time.Now()

		c.put("timestamp", encodeTimestamp(time.Now()))
		c.put(ruleKey, `{"count":5}`)
		time.Sleep(5 * time.Second)

		c.wantWarning("the clock was set back")
		c.wantRule(moment, `{"count":3}`)
		c.wantRule(time.Time{}, `{"count":5}`)

		if p := c.point(time.Time{}); len(p.Later) > 0 || p.End.After(time.Now()) {
			c.Errorf("the backup ends at %v, after the changes %v", p.End, p.Later)
		}
	})
}

// A PD that is restarted from an older copy of its data reuses revisions, so the watch can miss differences.
func TestOutageIsFollowedBySnapshot(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.pd.Elect(-1)
		time.Sleep(time.Minute)
		c.pd.Elect(1)
		time.Sleep(10 * time.Second)

		if files := c.files(); len(files) != 2 {
			c.Errorf("got %q, want a second file", files)
		}
	})
}

func TestFailingSnapshotIsReportedOnceAMinute(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		lock := filepath.Join(c.dir, fmt.Sprint(".lock-", c.pd.ClusterID))
		os.Remove(lock)
		os.Mkdir(lock, 0o700) // snapshots fail, and changes are still appended
		time.Sleep(time.Hour + 50*time.Second)

		if len(c.warnings) != 1 {
			c.Errorf("got %d warnings, want 1", len(c.warnings))
		}
	})
}

func TestExpireKeepsNewestReadableFile(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.stop()

		readable := c.files()[0]
		os.Chtimes(readable, time.Now(), time.Now())
		os.WriteFile(filepath.Join(c.dir, fileStem(c.pd.ClusterID, time.Now())+snapshotSuffix), nil, 0o600)

		if err := Expire(c.dir, c.pd.ClusterID, time.Now().Add(time.Hour)); err != nil || c.files()[0] != readable {
			c.Errorf("%q remain, %v", c.files(), err)
		}
	})
}

func TestExpireSnapshotsKeepsContinuousBackup(t *testing.T) {
	withRecording(t, func(c *recorderFixture) {
		c.stop()

		log := c.files()[0]
		os.Chtimes(log, time.Now(), time.Now())

		for _, later := range []time.Duration{time.Hour, 2 * time.Hour} {
			_, _ = (&Backup{ClusterID: c.pd.ClusterID, Time: time.Now().Add(later)}).Write(c.dir)
		}

		err := ExpireSnapshots(c.dir, c.pd.ClusterID, time.Now().Add(24*time.Hour))
		if files := c.files(); err != nil || len(files) != 2 || files[0] != log {
			c.Errorf("%q remain, %v; want the log and the newest snapshot", files, err)
		}
	})
}

// After pd-recover, the later backups lack the safe points or have lower ones.
func TestSafePointsNeverDecrease(t *testing.T) {
	for key, values := range map[string][2]string{
		root(7) + "gc/safe_point":                                {"f", "10"},
		root(7) + "keyspaces/gc_safe_point/00001":                {`{"safe_point":9}`, `{"safe_point":10}`},
		"/tidb/store/gcworker/saved_safe_point":                  {"9", "10"},
		"/keyspaces/tidb/1/tidb/store/gcworker/saved_safe_point": {"9", "10"},
	} {
		low, high := values[0], values[1]

		for _, tt := range [][2]string{{low, high}, {high, low}, {high, ""}} {
			b, later := &Backup{ClusterID: 7, Keys: []Key{{Key: []byte(key), Value: []byte(tt[0])}}}, make(keySet)
			if tt[1] != "" {
				later[key] = Key{Key: []byte(key), Value: []byte(tt[1])}
			}

			b.advance(later, time.Now())

			if got := string(b.value(key)); got != high {
				t.Errorf("%s was %q and later %q: got %q, want %q", key, tt[0], tt[1], got, high)
			}
		}
	}
}
