package render

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/observe/audit"
	"ebb/internal/observe/jobview"
	"ebb/internal/observe/sampling"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// newTestAudit returns the history of one removal, with text in every field that a record can set. The migration has
// a stall, a gap and a pause, and its first sample has no latency.
func newTestAudit(text string) *Audit {
	var samples []sampling.Sample

	for i, second := range []int64{0, 10, 20, 90, 100} {
		samples = append(samples, sampling.Sample{
			Measurement: sampling.Measurement{
				Time: time.Unix(second, 0), Regions: 10 >> min(i, 1), Latency: time.Duration(i) * time.Millisecond, Paused: i == 3,
			},
			StoreID: 4,
			Phase:   sampling.ScalingIn,
			Stalled: i == 2,
			Causes:  []sampling.StallCause{{Name: "add-peer-limit", Summary: text}},
		})
	}

	now, store := time.Unix(1000, 0).UTC(), state.StoreRef{ID: 4, Address: text}

	stored := &job.Job{Spec: job.Spec{AcceptedRisks: []string{text}}}

	return &Audit{Cluster: cluster.Ref{Name: text}, HasRecords: true, Now: now, History: &audit.History{
		ScaleIns:   sampling.ScaleIns(samples, now),
		Operations: []state.Operation{{Command: text, Actor: text, Reason: text, Result: text, Error: text, Note: text}},
		Jobs:       []jobview.JobView{{ID: text, Command: text, Actor: text, Reason: text, Job: stored, Spec: stored.Spec}},
		Stores: []*audit.StoreHistory{{
			StoreRef: store, State: job.RemovalFilesLeft, StartedAt: now, StartedBy: text, Reason: text,
			Host:  state.RemovedHost{ID: 4, Address: text, Actor: text, Abandoned: true},
			Items: []state.HostItem{{Name: text, Action: text, MovedTo: text, Kept: text}},
		}},
	}}
}

func writeTestPage(t *testing.T, a *Audit) string {
	t.Helper()

	var page strings.Builder
	if err := a.WritePage(&page); err != nil {
		t.Fatal(err)
	}

	return page.String()
}

func TestPageEscapesRecordsAndLoadsNothing(t *testing.T) {
	page := writeTestPage(t, newTestAudit("\"></svg></title><img src=x onerror=alert(1)><script>\u202e\x1b"))

	if found := regexp.MustCompile(`<(script|img|link)|href|@import|url\(|ZgotmplZ|\x{202e}|\x1b`).FindString(page); found != "" {
		t.Errorf("the page has %q", found)
	}

	if !strings.Contains(page, PageMark) || !strings.Contains(page, "default-src 'none'") {
		t.Error("the page lacks its mark or its content security policy")
	}
}

func TestPageChartsHaveAxesAndExplainGaps(t *testing.T) {
	page := writeTestPage(t, newTestAudit("text"))

	for name, want := range map[string]string{
		"time axis":               ">00:01:30</text>",
		"value axis":              ">10</text>",
		"line with a gap":         `d="M0.0 0.0h0L36.0 55.0L72.0 55.0M324.0 55.0h0L360.0 55.0"`,
		"no latency is not zero":  `d="M36.0 82.5h0`,
		"shaded gap":              `class="gap" d="M72.0 0V110H324.0V0z"`,
		"explanation of the gap":  "No samples for 1m10s: ebb was not watching",
		"pause":                   "Paused for 10s",
		"cause of the stall":      "5 Regions stalled for 10s. add-peer-limit: text",
		"line that ends too soon": "This machine did not see the migration finish",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%s: the page lacks %q", name, want)
		}
	}
}

func TestAuditShowsWholeReasonOnNarrowTerminal(t *testing.T) {
	for _, reason := range []string{
		"CHG-1042: rack 12 is retired at the end of the month",
		"https://tickets.example.com/browse/CHG-1042?focusedCommentId=123456",
		strings.Repeat("机架下线", 10),
	} {
		for _, width := range []int{80, 100} {
			a := newTestAudit("10.100.200.107:20160")
			a.History.Operations = nil
			a.History.Stores[0].StartedBy, a.History.Stores[0].Reason = "alice@ip-10-100-200-5.eu-central-1.compute.internal", reason

			streams := ui.NewTestStreams("")
			streams.SetTTY(false, true, true)
			streams.SetSize(width, 24)
			a.PrintTables(streams.Out)

			compact := strings.NewReplacer(" ", "", "\n", "").Replace
			if got := streams.OutBuf.String(); !strings.Contains(compact(got), compact("alice"+reason)) {
				t.Errorf("%d columns lack the user or the reason %q:\n%s", width, reason, got)
			}
		}
	}
}
