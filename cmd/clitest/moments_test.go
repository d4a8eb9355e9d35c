package clitest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// clusterOf is a cluster with n stores in three zones, and 20 regions for each.
func clusterOf(t *testing.T, n int) *pdtest.PD {
	t.Helper()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.StopClock()

	var ids []cluster.StoreID
	for i := range n {
		id := cluster.StoreID(i + 1)
		pd.AddStores(id)

		pd.EditStore(id, func(s *cluster.Store) {
			s.Labels = []cluster.Label{
				{Key: "zone", Value: fmt.Sprint("z", i%3+1)}, {Key: "host", Value: fmt.Sprint("h", id)},
			}
		})

		ids = append(ids, id)
	}

	pd.SetRules(cluster.Rule{
		GroupID:        "pd",
		ID:             "default",
		Role:           cluster.RoleVoter,
		Count:          3,
		LocationLabels: []string{"zone", "host"},
	})

	pd.SetConfig("replication.location-labels", "zone,host")
	pd.AddRegions(20*n, ids...)

	return pd
}

// topologyOf returns the tiup topology of a cluster from clusterOf.
func topologyOf(pd *pdtest.PD, n int) string {
	var b strings.Builder
	_, port, _ := strings.Cut(strings.TrimPrefix(pd.URLs()[0], "http://"), ":")
	fmt.Fprintf(&b, "pd_servers:\n  - {host: 127.0.0.1, client_port: %s}\ntikv_servers:\n", port)

	for id := range cluster.StoreID(n) {
		s, _ := pd.Store(id + 1)
		host, _, _ := strings.Cut(s.Address, ":")
		fmt.Fprintf(&b, "  - {host: %s, offline: %t}\n", host, s.State == cluster.Offline)
	}

	return b.String()
}

func list(from, to, step int) string {
	var ids []string
	for id := from; id <= to; id += step {
		ids = append(ids, fmt.Sprint(id))
	}

	return strings.Join(ids, ",")
}

// moment is a point at which the user makes a decision. end is the last text on the screen at that point.
type moment struct {
	make func(*pdtest.PD)
	args []string
	end  string
}

func moments(n int) map[string]moment {
	leaving := []cluster.StoreID{cluster.StoreID(n)}
	if n > 9 {
		leaving = append(leaving, cluster.StoreID(n-1), cluster.StoreID(n-2))
	}

	leave := func(pd *pdtest.PD) {
		for _, id := range leaving {
			pd.EditStore(id, func(s *cluster.Store) { s.State, s.NodeState = cluster.Offline, cluster.Removing })
			pd.Edit(func(s *pdtest.State) {
				s.Limits[id] = cluster.StoreLimit{AddPeer: 15, RemovePeer: cluster.LimitUnlimited} // as PD does
			})
		}
	}

	few, zone := list(n-len(leaving)+1, n, 1), list(3, n, 3)

	return map[string]moment{
		"scale-in": {func(*pdtest.PD) {}, []string{"scale-in", "topology.yaml", "-N", few}, "(y/N)"},
		"tuned":    {func(*pdtest.PD) {}, []string{"scale-in", "topology.yaml", "-N", few, "--wait", "--speed=auto"}, "(y/N)"},
		"refused": {func(pd *pdtest.PD) {
			leave(pd)
			pd.SetRules(cluster.Rule{
				GroupID:        "pd",
				ID:             "default",
				Role:           cluster.RoleVoter,
				Count:          3,
				LocationLabels: []string{"zone", "host"},
				IsolationLevel: "zone",
			})
		}, []string{"scale-in", "topology.yaml", "-N", zone}, "Nothing was changed."},
		"diagnose": {func(pd *pdtest.PD) {
			leave(pd)

			for id := range cluster.StoreID(n) {
				pd.EditStore(id+1, func(s *cluster.Store) { s.IsBusy = s.State == cluster.Up })
			}
		}, []string{"diagnose", "topology.yaml"}, "(use --rules to show all)"},
		"check":   {leave, []string{"check", "topology.yaml"}, "ebb check topology.yaml -N STORE"},
		"display": {leave, []string{"display", "topology.yaml"}, "ebb watch topology.yaml"},
	}
}

// screenRows is the height of a laptop terminal. The facts for a decision must fit on it.
const screenRows = 36

// TestMoments compares the screen before each decision with a golden file, for 5 and for 90 stores.
func TestMoments(t *testing.T) {
	t.Parallel()

	for _, n := range []int{5, 90} {
		for name, m := range moments(n) {
			pd := clusterOf(t, n)
			m.make(pd)

			for _, width := range []int{80, 200} {
				t.Run(fmt.Sprintf("%s-%d-%d", name, n, width), func(t *testing.T) {
					t.Parallel()

					home := t.TempDir()
					if err := os.WriteFile(home+"/topology.yaml", []byte(topologyOf(pd, n)), 0o600); err != nil {
						t.Fatal(err)
					}

					c := startOnSizedTerminal(t, width, screenRows, home, []string{"NO_COLOR=1"}, m.args...)
					c.waitFor(m.end)

					erased := regexp.MustCompile(".*\x1b\\[K\r\n") // progress
					text, _, _ := strings.Cut(withoutCursor(erased.ReplaceAllString(c.screen.String(), "")), m.end)
					golden.Check(t, fmt.Sprintf("moments/%s-%d-%d.txt", name, n, width), normalizeOutput(text+m.end))

					if rows := strings.Count(text+m.end, "\n") + 1; rows >= screenRows {
						t.Errorf("%d lines on a screen of %d", rows, screenRows)
					}
				})
			}
		}
	}
}
