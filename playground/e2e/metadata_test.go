package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/metadata"
	"ebb/playground/pd"
)

// newPDPort is where new PDs wait for their metadata.
const newPDPort = 12379

// startPD starts the members of the bench anew on a client port, with the data they have.
func (b *bench) startPD(port int) *pd.Cluster {
	b.Helper()

	cfg := pd.Config{Dir: b.pdDir(), TLS: b.Certs(), ClientPort: port}
	for _, endpoint := range b.PD() {
		u, err := url.Parse(endpoint)
		b.must(err)
		cfg.Hosts = append(cfg.Hosts, u.Hostname())
	}

	cluster, err := pd.Start(b.Context(), cfg)
	b.must(err)
	b.Cleanup(func() { _ = cluster.Close() })

	return cluster
}

func (b *bench) pdDir() string { return filepath.Join(filepath.Dir(b.Topology()), "pd") }

// losePD kills all PDs and deletes their data.
func (b *bench) losePD() {
	b.Helper()
	b.must(b.Members().Close())

	for _, name := range b.Members().Members() {
		b.must(os.RemoveAll(filepath.Join(b.pdDir(), name)))
	}
}

// restorePD does what the plan of ebb pd restore says, up to the stores that come back.
func (b *bench) restorePD(args ...string) {
	b.Helper()
	fresh := b.startPD(newPDPort)
	b.wantCode(b.runRaw(b.pdArgs("restore", append(args, "--yes")...)...), 0)
	b.must(fresh.Close())
	b.startPD(pd.DefaultClientPort)
}

// plain is a JSON value without what PD forgets at any restart: when rules were made, and
// the order of some lists.
func plain(value any) string {
	switch value := value.(type) {
	case map[string]any:
		delete(value, "create_timestamp")
		delete(value, "version")

		var fields []string
		for _, name := range slices.Sorted(maps.Keys(value)) {
			fields = append(fields, name+" "+plain(value[name]))
		}

		return "{" + strings.Join(fields, "\n") + "}"
	case []any:
		items := make([]string, len(value))
		for i := range value {
			items[i] = plain(value[i])
		}

		slices.Sort(items)

		return "[" + strings.Join(items, "\n") + "]"
	}

	return fmt.Sprint(value)
}

// pdAnswers are the answers of PD's API that a restore has to bring back, without what any
// restart of PD changes.
func (b *bench) pdAnswers() map[string]string {
	b.Helper()

	answers := make(map[string]string)
	for _, path := range []string{
		"/config/schedule", "/config/replicate", "/config/rules", "/config/rule_group", "/config/region-label/rules",
		"/config/placement-rule",
		"/stores/limit", "/schedulers", "/scheduler-config/evict-leader-scheduler/list", "/replication_mode/status",
		"/gc/safepoint", "/cluster",
	} {
		status, body := b.ask(http.MethodGet, path, nil)
		var value any
		if json.Unmarshal([]byte(body), &value) != nil {
			value = body
		}

		answers[path] = fmt.Sprint(status, " ", plain(value))
	}

	for id, s := range b.stores() {
		state := 0 // Up, which PD leaves out
		if s.Store.State != nil {
			state = *s.Store.State
		}

		answers[fmt.Sprint("store ", id)] = fmt.Sprint(s.Store.Address, " ", state)
	}

	return answers
}

func (b *bench) wantAnswers(before map[string]string) {
	b.Helper()

	for path, now := range b.pdAnswers() {
		if before[path] != now {
			b.Errorf("%s changed:\n%s", path, differences(before[path], now))
		}
	}
}

// changePD changes a bit of everything that PD keeps, and takes a store offline, which
// goes slowly.
func (b *bench) changePD() (leaving uint64) {
	b.Helper()
	b.tell(http.MethodPost, "/config/rule",
		map[string]any{
			"group_id":        "pd",
			"id":              "default",
			"role":            "voter",
			"count":           3,
			"location_labels": []string{"zone"},
		})

	b.tell(http.MethodPost, "/config/rule_group", map[string]any{"id": "spare", "index": 3})

	b.tell(http.MethodPost, "/config/region-label/rule",
		map[string]any{
			"id":        "cold",
			"labels":    []any{map[string]any{"key": "schedule", "value": "deny"}},
			"rule_type": "key-range",
			"data":      []any{map[string]any{"start_key": "aa", "end_key": "ab"}},
		})

	b.config(map[string]any{"schedule.leader-schedule-limit": 7, "schedule.max-snapshot-count": 33})
	b.tell(http.MethodPost, "/schedulers", map[string]any{"name": "evict-leader-scheduler", "store_id": b.tikv()[1].ID})
	leaver := b.tikv()[len(b.tikv())-1]
	b.tell(http.MethodPost, "/stores/limit", map[string]any{"type": "add-peer", "rate": 5})
	b.leave(leaver)

	return leaver.ID
}

// pdArgs is the command line of a verb of ebb pd.
func (b *bench) pdArgs(verb string, args ...string) []string {
	line := append([]string{"pd", verb, "-t", b.Topology()}, args...)
	if certs := b.Certs(); certs != nil {
		line = append(line, "--cacert", certs.CA, "--cert", certs.Cert, "--key", certs.Key)
	}

	return line
}

func (b *bench) awaitBackup(dir string) {
	b.Helper()
	b.await("a snapshot", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "pd-*")) // the pattern is well formed
		return len(files) > 0
	})
}

// checkRestore loses PD while a backup runs and a store leaves, and restores it.
func (b *bench) checkRestore() {
	b.Helper()
	dir := b.TempDir()
	backup := b.startRaw(b.pdArgs("backup", "--dir", dir, "--every", "1s")...)
	b.awaitBackup(dir)
	leaving := b.changePD()
	flash := b.flashPeers()
	before := b.pdAnswers()

	b.await("the backup has the last change", func() bool {
		files, err := metadata.List(dir, 0)
		b.must(err)
		saved, err := metadata.Read(files[len(files)-1])
		b.must(err)

		return slices.ContainsFunc(saved.Stores(), func(s metadata.SavedStore) bool { return s.State == "Offline" })
	})

	b.losePD()

	left := 0
	for _, r := range b.Fleet().Stores() {
		if r.ID == leaving {
			left = r.Regions
		}
	}

	began := time.Now()
	b.restorePD("--dir", dir)
	b.await("all Regions are back", func() bool { return coverAllKeys(b.pdRegions()) })

	b.Logf("%d members: stores and all Regions back %v after the restore began; %d peers on the leaving store",
		len(b.PD()), time.Since(began).Round(time.Second), left)

	if state := b.pdState(leaving); state != "Up" { // an Offline one can become Tombstone before its Regions are back
		b.Errorf("the leaving store is %s", state)
	}

	b.wantCode(b.runRaw(b.pdArgs("resume", "--yes")...), 0)
	b.wantAnswers(before)

	if now := b.flashPeers(); now != flash {
		b.Errorf("TiFlash has %d peers, had %d", now, flash)
	}

	b.tell(http.MethodPost, "/stores/limit", map[string]any{"type": "add-peer", "rate": noBrake})
	b.await("the store goes on leaving", func() bool { return b.regionsOn(leaving) < left })
	b.wantCode(b.runRaw(b.pdArgs("restore", "--dir", dir, "--yes")...), 3)
	backup.signal(syscall.SIGINT)

	if r := backup.wait(); r.code != 0 || !strings.Contains(r.out, "Saved") {
		b.Errorf("the backup ended with %d\n%s%s", r.code, r.out, r.errs)
	}
}

// coverAllKeys reports whether no region is missing. Their number says nothing: PD has
// regions split at the keys of a new rule, and merged.
func coverAllKeys(regions []regionInPD) bool {
	next := ""
	for i, r := range regions {
		if r.Start != next || i > 0 && next == "" {
			return false
		}

		next = r.End
	}

	return len(regions) > 0 && next == ""
}

// flashPeers counts the replicas of TiFlash, which PD removes when their rules are gone.
func (b *bench) flashPeers() int {
	n := 0
	for _, s := range b.tiflash() {
		n += b.regionsOn(s.ID)
	}

	return n
}

func TestMetadataRestore(t *testing.T) {
	newBench(t, setup{tiflash: 1, zones: 3, direct: true}).checkRestore()
}
