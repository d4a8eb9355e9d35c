package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ebb/internal/pd/metadata"
	"ebb/pdclient"
)

// findPoint returns the state that the directory "backups" has for a moment.
func (h *harness) findPoint(until time.Time) *metadata.Point {
	return sure(metadata.FindPoint(sure(metadata.List(h.dir+"/backups", 0)), "", until))
}

// setRuleLabel changes the default placement rule, and waits until the continuous backup has the change.
func (h *harness) setRuleLabel(label string) {
	h.eventually("pd", "POST", "/config/rule",
		fmt.Sprintf(`{"group_id": "pd", "id": "default", "role": "voter", "count": 3, "location_labels": [%q]}`, label))

	poll(20*time.Millisecond, "the backup has the label "+label, func() bool {
		return try(func() {
			for _, k := range h.findPoint(time.Time{}).Keys {
				if strings.Contains(string(k.Key), "/rules/") && strings.Contains(string(k.Value), label) {
					return
				}
			}

			want(false, "not yet")
		}) == nil
	})
}

// restoreLostPDs destroys all three members, restores into a new one, and expects the label in the default rule.
func (h *harness) restoreLostPDs(label string, flags ...string) {
	for _, name := range h.PD.Members() {
		h.fault("pd-stop", name)
	}

	must(os.RemoveAll(h.dir + "/pd"))
	h.startPD("12379")
	h.ebb(append([]string{"pd", "restore", "--dir", "backups", "--yes", "--accept-risk", "missing-pds"}, flags...)...)
	h.startPD("2379")
	h.eventually("pd", "GET", "/config/rule/pd/default", "|", fmt.Sprintf(".location_labels == [%q]", label))
}

// The backup follows a rule through a frozen member, an election and a compaction, and the restore has the rule.
func TestMetadataContinuousBackup(t *testing.T) {
	runOnPlayground(t, "--pd-count 3", func(h *harness) {
		var isFrozen atomic.Bool

		// The embedded PD shares the test's process, so a proxy in front of the first member freezes instead.
		member := httputil.NewSingleHostReverseProxy(sure(url.Parse(h.PD.Endpoints()[0])))
		thaw := make(chan struct{})
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if isFrozen.Load() {
				<-thaw
			}

			member.ServeHTTP(w, r)
		}))

		defer proxy.Close()
		defer close(thaw)

		h.start("ebb", "pd", "backup", "-u", proxy.URL, "--dir", "backups", "--every", "1h")
		h.waitOutput("Saved PD")
		h.setRuleLabel("first")

		isFrozen.Store(true)
		h.setRuleLabel("frozen")

		h.fault("pd-leader")
		h.setRuleLabel("elected")

		must(h.job.cmd.Process.Signal(syscall.SIGSTOP))
		h.compactEtcd()
		must(h.job.cmd.Process.Signal(syscall.SIGCONT))
		h.waitOutput("(etcd has compacted its history)")
		h.setRuleLabel("compacted")

		h.kill()
		h.restoreLostPDs("compacted")
	})
}

// compactEtcd writes some revisions, and drops the history before the last one.
func (h *harness) compactEtcd() {
	client := sure(pdclient.New(pdclient.Config{Endpoints: h.PD.Endpoints(), Timeout: eventually}))
	defer client.Close()

	for i := range 3 {
		must(client.Keys().Write(context.Background(), "/filler", []byte{byte(i)}))
	}

	_, revision, err := client.Keys().Head(context.Background(), "/filler")
	must(err)

	h.exitcode("0", "curl", "-sSf", h.PD.Endpoints()[0]+"/v3/kv/compaction", "-d", fmt.Sprintf(`{"revision": "%d"}`, revision))
}

// An operator finds a wrong change with a dry run, and restores the moment before it.
func TestMetadataRestoreBeforeWrongChange(t *testing.T) {
	runOnPlayground(t, "--pd-count 3", func(h *harness) {
		h.start("ebb", "pd", "backup", "--dir", "backups", "--every", "1h")
		h.waitOutput("Saved PD")
		start := metadata.FormatTime(h.findPoint(time.Time{}).Moment)

		h.setRuleLabel("right")
		h.setRuleLabel("wrong")

		h.exitcode("3", "ebb", "pd", "restore", "--until", start, "--yes")
		h.expectOutput("PD is running", "--accept-risk old-data")

		h.ebb("pd", "restore", "--until", start, "--dry-run", "-v")
		listed := regexp.MustCompile(`(\S+) placement rule pd/default changed: location_labels \["right"\] -> \["wrong"\]`).
			FindStringSubmatch(strings.Join(strings.Fields(h.last.String()), " "))
		want(listed != nil, "the wrong change is not listed")

		h.restoreLostPDs("right", "--until", listed[1])
	})
}
