package acceptance

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A runReport collects the results of a run as Markdown.
type runReport struct {
	started  time.Time
	versions string
	// results are the rows of the table of scenarios.
	results      []string
	measurements string
	// repairs are the items of a list of measurements with a failed store.
	repairs []string
}

var report = runReport{started: time.Now(), versions: "none; no cluster started"}

func reportFile() string { return filepath.Join(*outputDir, "report.md") }

// prepareOutput removes the previous report, which must not pass for that of an interrupted run.
func prepareOutput() error {
	return errors.Join(os.MkdirAll(*outputDir, 0o755), os.RemoveAll(reportFile()))
}

// addResult records a scenario that has ended. The writer has stopped, or is nil if the cluster did not start.
func (r *runReport) addResult(t *testing.T, duration time.Duration, w *writer) {
	result := "passed"
	if t.Failed() {
		result = "**failed**"
	}

	if w == nil {
		w = &writer{}
	}

	r.results = append(r.results, fmt.Sprintf("| `%s` | %s | %v | %d | %d |",
		t.Name(), result, duration.Round(time.Second), w.count(), w.failures))
}

// skipScenario skips a test, and records the reason.
func skipScenario(t *testing.T, reason string) {
	t.Helper()
	report.results = append(report.results, fmt.Sprintf("| `%s` | not run: %s | | | |", t.Name(), reason))
	t.Skip(reason)
}

// readVersions returns the versions that the components report. They can differ from the release in the mirror.
func (c *cluster) readVersions() string {
	var pd struct{ Version string }
	c.pd("GET", "/version", nil, &pd)

	var tikv struct{ Store struct{ Version string } }
	c.pd("GET", fmt.Sprintf("/store/%d", c.stores()[0].id), nil, &tikv)

	var tidb string
	c.must(c.db.QueryRow("select tidb_version()").Scan(&tidb))

	var prometheus struct{ Data struct{ Version string } }
	c.must(c.request("GET", "http://"+prometheusAddress+"/api/v1/status/buildinfo", nil, &prometheus))

	tiup, err := output(controlCommand("tiup cluster --version"))
	c.must(err)
	tiup, _, _ = strings.Cut(strings.TrimPrefix(tiup, "tiup version "), " ")

	return fmt.Sprintf("PD %s, TiKV %s, TiDB %s, Prometheus %s, tiup cluster %s",
		strings.TrimPrefix(pd.Version, "v"), tikv.Store.Version, describeTiDB(tidb), prometheus.Data.Version, tiup)
}

// describeTiDB returns the version in the result of tidb_version(). The version is only a label that the build has set, so
// the commit follows. An official build always has one.
func describeTiDB(info string) string {
	field := func(name string) string {
		_, rest, _ := strings.Cut(info, name+": ")
		value, _, _ := strings.Cut(rest, "\n")

		return value
	}

	label, commit := strings.TrimPrefix(field("Release Version"), "v"), field("Git Commit Hash")
	if commit == "" || commit == "None" {
		return "of an unknown commit, labelled " + label
	}

	return fmt.Sprintf("%s (commit %.8s)", label, commit)
}

// describeMirror returns the origin of the components. The address of a private mirror is not published.
func describeMirror() string {
	if origin := os.Getenv("MIRROR_ORIGIN"); origin != "" {
		return origin
	}

	if mirror == officialMirror {
		return "the official mirror, " + officialMirror
	}

	return "a private mirror"
}

const reportFormat = `- Date: %s
- ebb: %s
- Components: %s
- Origin of release %s: %s
- Run: %s, in %v on %d cores (%s)

| Scenario | Result | Duration | Acknowledged inserts | Failed inserts |
|---|---|---:|---:|---:|
%s
%s`

func (r *runReport) write() error {
	if len(r.results) == 0 {
		return errors.New("no scenario ran\nhint: docs/acceptance.md lists the names for RUN")
	}

	ebb, err := output(controlCommand(`ebb version -r --jq '"\(.version), commit \(.commit)"'`))
	if err != nil {
		return err
	}

	selection := "all scenarios"
	if pattern := flag.Lookup("test.run").Value.String(); pattern != "" {
		selection = "only the scenarios that match `" + pattern + "`"
	}

	if *keep {
		selection += ", up to the first failure"
	}

	text := fmt.Sprintf(reportFormat, r.started.UTC().Format(time.DateOnly), strings.TrimSpace(ebb), r.versions,
		*version, describeMirror(), selection, time.Since(r.started).Round(time.Second), runtime.NumCPU(), runtime.GOARCH,
		strings.Join(r.results, "\n"), r.measurements+"\n"+strings.Join(r.repairs, "\n")+"\n")
	fmt.Print("\n", text)

	return os.WriteFile(reportFile(), []byte(text), 0o644)
}
