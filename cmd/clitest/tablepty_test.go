package clitest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/creack/pty"

	"ebb/cmd"
	"ebb/internal/cli/ui"
	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// degradedPD returns a cluster with two draining stores (one slow), a silent store, a store that awaits
// pruning, and Chinese labels.
func degradedPD(t *testing.T) *pdtest.PD {
	t.Helper()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.StopClock()
	pd.AddStores(1, 2, 3, 4, 5, 6, 9)

	for id := cluster.StoreID(1); id <= 6; id++ {
		pd.EditStore(id, func(s *cluster.Store) {
			s.Labels = append(s.Labels,
				cluster.Label{Key: "zone", Value: "北京" + string([]rune("一二三")[id%3]) + "区"},
				cluster.Label{Key: "host", Value: fmt.Sprintf("主机-%02d", id)})
			s.RegionCount, s.LeaderCount, s.RegionSizeMiB = 12345+int(id), 4115, 1_185_120
		})
	}

	pd.EditStore(9, func(s *cluster.Store) {
		s.Address = "10.0.1.9:3930"
		s.Labels = []cluster.Label{{Key: cluster.EngineLabel, Value: "tiflash"}}
	})

	pd.EditStore(5, func(s *cluster.Store) { s.Address, s.State = "存储节点-五.example:20160", cluster.Offline })
	pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Offline })

	pd.Edit(func(s *pdtest.State) { // as PD does it
		for _, id := range []cluster.StoreID{4, 5} {
			s.Limits[id] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited}
		}
	})

	pd.EditStore(6, func(s *cluster.Store) {
		s.State, s.RegionCount, s.LeaderCount, s.RegionSizeMiB = cluster.Tombstone, 0, 0, 0
	})

	pd.Silence(3, 10*time.Minute+30*time.Second)
	pd.EditStore(4, func(s *cluster.Store) { s.RegionCount, s.RegionSizeMiB = 12_000, 1_175_120 })
	pd.EditStore(5, func(s *cluster.Store) { s.RegionSizeMiB -= 96 })

	return pd
}

const degradedTopology = `
tikv_servers:
  - {host: 10.0.1.1}
  - {host: 10.0.1.2}
  - {host: 10.0.1.3}
  - {host: 10.0.1.4, offline: true}
  - {host: 存储节点-五.example}
  - {host: 10.0.1.6}
tiflash_servers:
  - {host: 10.0.1.9}
pd_servers:
  - {host: 10.0.1.1}
`

// volatileCells lists output that varies between runs, with replacements of equal width to keep columns
// aligned.
var volatileCells = []struct {
	what *regexp.Regexp
	as   string
}{
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ`), "2026-01-02T03:04:05Z"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d`), "2026-01-02 03:04"},
	{regexp.MustCompile(`\b\d{8}T\d{6}-[A-Z2-7]{6}`), "20260102T030405-ABCDEF"},
	{regexp.MustCompile(`\b\d{8}-\d{6}-\w{4}`), "20260102-030405-abcd"},
	{regexp.MustCompile(`\b\d\d:\d\d:\d\d`), "03:04:05"},
	{regexp.MustCompile(`127\.0\.0\.1:\d{5}`), "127.0.0.1:12345"},
	{regexp.MustCompile(`\b[0-9]s\b`), "0s"},
	{regexp.MustCompile(`\b10m\d\ds\b`), "10m30s"},
	{regexp.MustCompile(`pid \d+`), "pid 4711"},
}

func normalizeOutput(text string) []byte {
	for _, f := range volatileCells {
		text = f.what.ReplaceAllString(text, f.as)
	}

	return []byte(strings.ReplaceAll(text, "\x1b", "␛") + "\n")
}

// checkWidth fails if a line is wider than the terminal. Commands are exempt, because they must be
// copyable.
func checkWidth(t *testing.T, written string, width int) {
	t.Helper()

	for line := range strings.SplitSeq(written, "\n") {
		if w := ui.Width(strings.TrimRight(line, "\r")); w > width && !strings.Contains(line, "ebb ") {
			t.Errorf("%d columns on a terminal of %d: %q", w, width, line)
		}
	}
}

// TestDisplayOnATerminal compares the output at each width with a golden file.
func TestDisplayOnATerminal(t *testing.T) {
	t.Parallel()

	for _, width := range []int{80, 200} {
		url, home := degradedPD(t).URLs()[0], t.TempDir()
		os.WriteFile(home+"/topology.yaml", []byte(degradedTopology), 0o600)

		m := startOnSizedTerminal(t, width, 40, home, []string{"NO_COLOR=1"}, "display", "topology.yaml", "-u", url)
		m.end(cmd.ExitDone, initialTerminalMode(t))
		m.tty.WriteString("END")
		m.waitFor("END")

		text := strings.TrimSuffix(withoutCursor(m.screen.String()), "\nEND")
		golden.Check(t, fmt.Sprintf("tables/display-%d.txt", width), normalizeOutput(text))
		checkWidth(t, text, width)
	}
}

// awaitRedraw waits until watch has drawn its table twice more, and returns that.
func (m *terminal) awaitRedraw() string {
	m.seen = len(m.screen.String())
	m.answerPrompts("  all ", "", "  all ", "", "\x1b[J", "")

	text := m.screen.String()[:m.seen]
	text = text[strings.LastIndex(text, "\r\x1b[1A"):]

	return strings.TrimSuffix(withoutCursor(text), "\n")
}

// withoutCursor strips the escape sequences that move the cursor or erase.
func withoutCursor(text string) string {
	return regexp.MustCompile("\r|\x1b(\\[[0-9?]*[A-Zhl]|[78])").ReplaceAllString(text, "")
}

// watch redraws its table when the window is resized. A key press does not displace the table.
func TestWatchOnATerminal(t *testing.T) {
	t.Parallel()

	m := onTerminal(t, []string{"NO_COLOR=1"}, "watch", "-u", degradedPD(t).URLs()[0], "--interval", "100ms")
	m.answerPrompts("  all ", "impatience")

	for _, width := range []uint16{200, 80} {
		pty.Setsize(m.master, &pty.Winsize{Cols: width, Rows: 40})
		golden.Check(t, fmt.Sprintf("tables/watch-%d.txt", width), normalizeOutput(m.awaitRedraw()))
	}

	m.answerPrompts("", ctrlC, "to resume: ebb watch -u", "")
	m.end(cmd.ExitInProgress, initialTerminalMode(t))

	if strings.Contains(m.screen.String(), "impatience") {
		t.Error("the keys were shown")
	}
}

func TestWatchReplacesTableDuringOutage(t *testing.T) {
	t.Parallel()

	pd := degradedPD(t)
	m := onTerminal(t, []string{"NO_COLOR=1"}, "watch", "-u", pd.URLs()[0], "--interval", "100ms", "--pd-timeout", "2s")
	m.answerPrompts("  all ", "")

	pd.Elect(-1)
	m.answerPrompts("The progress is unknown.", "")

	pd.Elect(0)
	m.answerPrompts("PD is responding again", "", "  all ", ctrlC)
	m.end(cmd.ExitInProgress, initialTerminalMode(t))
}

// Of 40 stores that leave, 24 lines show the headline, those that need attention, and the total.
func TestWatchManyStores(t *testing.T) {
	t.Parallel()

	pd := pdtest.New(t, pdtest.V8_5)
	pd.StopClock()

	for id := cluster.StoreID(1); id <= 500; id++ {
		pd.AddStores(id)

		if id > 300 && id <= 340 {
			pd.EditStore(id, func(s *cluster.Store) { s.State, s.RegionCount = cluster.Offline, int(id) })
		}
	}

	m := startOnSizedTerminal(t, 80, 24, t.TempDir(), []string{"NO_COLOR=1"}, "watch", "-u", pd.URLs()[0], "--interval", "100ms")
	golden.Check(t, "tables/watch-500.txt", normalizeOutput(m.awaitRedraw()))
}
