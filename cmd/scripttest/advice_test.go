package scripttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ebb/internal/host"
	"ebb/internal/testing/advicetest"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// adviceReportVar names the file to which each run of ebb in a script appends one line for each command
// that it has recommended: the outcome, a tab and the details.
const adviceReportVar = "EBB_TEST_ADVICE_REPORT"

// adviceParseOnlyVar is set under the race detector, which skips the dry runs.
const adviceParseOnlyVar = "EBB_TEST_ADVICE_PARSE_ONLY"

// adviceVerifier verifies the commands that one run of ebb in a script recommends, without disturbing the script.
type adviceVerifier struct {
	advicetest.Verifier
	// report is the path in adviceReportVar.
	report string
}

// newAdviceVerifier returns the verifier for a command line and its environment. s provides the hosts. It is nil in
// a child process, where no host is reachable.
func newAdviceVerifier(args []string, getenv func(string) string, now func() time.Time, s *script) *adviceVerifier {
	v := &adviceVerifier{report: getenv(adviceReportVar)}
	v.Args, v.Clusters = args, listClusters(getenv)

	if getenv(adviceParseOnlyVar) != "" {
		return v
	}

	v.World = &advicetest.World{
		Home:      getenv("HOME"),
		StateHome: getenv("XDG_STATE_HOME"),
		Cluster:   getenv("EBB_CLUSTER"),
		Now:       now,
		PD:        &http.Transport{DialContext: dialLoopback},
		Dial:      func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED },
		LogIn:     func(string) (host.Runner, error) { return nil, advicetest.ErrNoSuchHost },
	}

	if s != nil {
		v.World.Dial, v.World.LogIn = s.dial, s.observeHost
	}

	return v
}

// verify verifies the commands in the output that it has not seen yet, and appends the outcomes to the report.
func (v *adviceVerifier) verify() error {
	results := v.Verify()
	if len(results) == 0 {
		return nil
	}

	if v.World != nil {
		(&http.Client{Transport: v.World.PD}).CloseIdleConnections()
	}

	var report strings.Builder
	for _, r := range results {
		fmt.Fprintf(&report, "%s\t%s\n", r.Outcome, r.Detail)
	}

	f, err := os.OpenFile(v.report, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}

	_, err = f.WriteString(report.String())

	return errors.Join(err, f.Close())
}

func listClusters(getenv func(string) string) (names []string) {
	entries, _ := os.ReadDir(getenv("TIUP_HOME") + "/storage/cluster/clusters") // most scripts have none
	for _, e := range entries {
		names = append(names, e.Name())
	}

	return names
}

func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	if !strings.HasPrefix(address, "127.") && !strings.HasPrefix(address, "localhost:") {
		return nil, syscall.ECONNREFUSED
	}

	return new(net.Dialer).DialContext(ctx, network, address)
}

// observeHost connects to a host of the script without triggering the events of a login.
func (s *script) observeHost(address string) (host.Runner, error) {
	name, _, _ := strings.Cut(address, ":")

	switch h := s.hosts[name]; {
	case h == nil:
		return nil, advicetest.ErrNoSuchHost
	case h.down:
		return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
	default:
		return s.machine(h), nil
	}
}

// adviceTally counts the outcomes of all scripts.
type adviceTally struct {
	mu     sync.Mutex
	counts map[string]int
}

// add counts the outcomes in the report of a script, and returns the details of the wrong advice.
func (t *adviceTally) add(report string) (wrong []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for line := range strings.Lines(report) {
		outcome, detail, _ := strings.Cut(line, "\t")
		t.counts[outcome]++

		if outcome == string(advicetest.Wrong) {
			wrong = append(wrong, strings.ReplaceAll(detail, `\n`, "\n\t"))
		}
	}

	return wrong
}

func TestAdviceVerifier(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(3, 1, 2, 3)
	pd.Inject(pdtest.Fault{On: "GET /stores", Status: 500})

	for line, want := range map[string]advicetest.Outcome{
		"ebb tries again, and ebb diagnose names the cause": "",
		"hint: ebb scale-in -u PD -N 4; then wait":          advicetest.Accepted,
		`{"remediation":"ebb scale-in -u PD -N 3,4"}`:       advicetest.Wrong,
		"add a store, then: ebb scale-in -u PD -N 3,4":      advicetest.Exempt,
		"add a store, then: ebb scale-in -u PD --nodes 4":   advicetest.Wrong,
		"hint: add --keep-data":                             advicetest.Wrong,
		"ebb scale-out -u PD":                               advicetest.Wrong,
		"ebb diagnose -u PD --region 7 says why":            advicetest.Parsed,
		"did you mean ebb region --store ID?":               advicetest.Parsed,
	} {
		dir := t.TempDir()
		vars := map[string]string{"HOME": dir, "XDG_STATE_HOME": dir, adviceReportVar: filepath.Join(dir, "report")}

		if err := os.WriteFile(vars[adviceReportVar], nil, 0o600); err != nil {
			t.Fatal(err)
		}

		v := newAdviceVerifier([]string{"diagnose"}, func(name string) string { return vars[name] }, time.Now, nil)
		fmt.Fprintln(&v.Output, strings.ReplaceAll(line, "PD", pd.URLs()[0]))

		if err := v.verify(); err != nil {
			t.Fatal(err)
		}

		report, err := os.ReadFile(vars[adviceReportVar])
		if got, _, _ := strings.Cut(string(report), "\t"); got != string(want) || err != nil {
			t.Errorf("%s: got %q, %v, want %q", line, report, err, want)
		}
	}

	if len(pd.Calls()) > 0 || len(pd.UnusedFaults()) != 1 {
		t.Errorf("the dry runs have disturbed PD: calls %v, unused faults %v", pd.Calls(), pd.UnusedFaults())
	}
}
