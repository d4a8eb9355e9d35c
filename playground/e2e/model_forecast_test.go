package e2e

import (
	"context"
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/log"
	"go.uber.org/zap"

	"ebb/internal/analysis/diagnose"
	checks "ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/pdclient/cluster"
)

// TestForecast drains a store of random clusters with PD's own checker. A scale-in that ebb calls safe
// must complete in the estimated time, and one that it refuses must not complete.
//
// EBB_FORECASTS is the number of clusters. Each is a subtest named after its seed.
func TestForecast(t *testing.T) {
	clusters := 200
	if n, err := strconv.Atoi(os.Getenv("EBB_FORECASTS")); err == nil {
		clusters = n
	}

	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{})

	ran, outcomes := 0, make(map[string]int)
	for seed := range uint64(clusters) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			ran++
			outcomes[tryForecast(t, seed)]++
		})
	}

	t.Log(outcomes)

	if ran == clusters && (outcomes[safeAndDone] == 0 || outcomes[refusedAndStuck] == 0) {
		t.Errorf("want both %q and %q: the clusters are too much alike", safeAndDone, refusedAndStuck)
	}
}

const (
	safeAndDone     = "as foretold"
	refusedAndStuck = "refused, and stuck"
)

// tryForecast compares ebb's forecast of a scale-in with PD's behavior and returns the outcome.
func tryForecast(t *testing.T, seed uint64) (outcome string) {
	w := randomWorld(t, seed)
	report := w.diagnose(t)
	findings := slices.DeleteFunc(report.PreflightChecks(), func(f checks.Finding) bool { return f.Result == checks.OK })
	reported := checks.Verdict(report.PreflightChecks())

	w.setOffline(w.leaver)
	pd := w.drain(t)

	// Peers of another leaving store count unless they stay without this scale-in too.
	stuck := w.peersOn(w.leaver) > 0 || pd.stay > 0 && pd.stay > randomWorld(t, seed).drain(t).stay

	t.Log(strings.Join(w.about, "; "))

	for _, f := range findings {
		t.Logf("%s %s: %s", f.Result, f.Name, f.Summary)
	}

	switch {
	case reported == checks.Inconclusive:
		return "inconclusive"
	case reported == checks.Problem && (stuck || pd.waited):
		return refusedAndStuck
	case reported == checks.Problem && findings[0].Name == "refused-by-pd":
		return "PD refuses" // which its checker does not know
	case reported == checks.Problem:
		t.Fatalf("ebb refuses, and PD is done after %s", pd.took)
	case stuck:
		t.Fatalf("ebb calls it safe, and %d peers stay", pd.stay)
	case report.Forecast.UnknownTimeReason != "":
		limits := report.Forecast.LimitBottleneck
		t.Logf("the limits need %.0f s, PD takes %s: %s", 60*limits.Required/limits.Available, pd.took, report.Forecast.UnknownTimeReason)

		return "as foretold, time not known"
	}

	wantAbout(t, report.Forecast.MinDuration, pd.took, 10*time.Second)

	return safeAndDone
}

// wantAbout fails unless PD's duration is within a factor of 1.25 of the estimate. start allows for the
// delay until the limits admit the first Regions.
func wantAbout(t *testing.T, reported, took, start time.Duration) {
	t.Helper()

	if took < reported*4/5-start || took > reported*5/4+start {
		t.Errorf("ebb says %s, PD takes %s", reported, took)
	}
}

// TestEstimateMatchesPD has PD's checker move 120 Regions off a store under the add-peer limits.
// The estimate holds whatever the zones, the limits and the size of the Regions.
func TestEstimateMatchesPD(t *testing.T) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{})

	for _, tt := range []struct {
		name          string
		zones, stores int
		isolation     string
		limits        []float64 // of the stores in turn
		sizes         []int64   // of the Regions in turn, in MiB
	}{
		{"no zones", 0, 6, "", []float64{15}, mixedSizes},
		{"one zone", 1, 6, "", []float64{15}, mixedSizes},
		{"three zones", 3, 6, "", []float64{15}, mixedSizes},
		{"normal Regions", 3, 6, "", []float64{15}, []int64{96}},
		{"small Regions", 3, 6, "", []float64{15}, []int64{8}},
		{"three zones, isolated", 3, 9, "zone", []float64{30}, mixedSizes},
		{"three zones, one limit raised", 3, 12, "", []float64{15, 15, 90, 15}, mixedSizes},
		{"no zones, limits that differ", 0, 5, "", []float64{5, 60}, mixedSizes},
		{"no limit", 3, 6, "", []float64{0}, mixedSizes},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := emptyWorld(tt.isolation, "zone")
			for i := range tt.stores {
				s := w.join(largeDisk, tt.limits[i%len(tt.limits)])
				s.RegionCount, s.RegionSizeMiB = 1000, 96_000
				if tt.zones > 0 {
					s.Labels = []cluster.Label{{Key: "zone", Value: fmt.Sprint("z", i%tt.zones)}}
				}
			}

			w.leaver = cluster.StoreID(tt.stores)
			w.setOffline(w.leaver)

			survey, third := placement.New(w.snap, nil, nil).NewSurvey(), tt.stores/3
			for n := range 120 {
				r := regionOn(n, tt.sizes[n%len(tt.sizes)], n%third*3, n/third%third*3+1, tt.stores-1)
				w.regions = append(w.regions, r)
				survey.Add(&r, w.leaver)
			}

			reported := survey.Forecast().MinDuration

			pd := w.drain(t)
			if pd.stay > 0 {
				t.Fatalf("%d Regions stay", pd.stay)
			}

			t.Logf("ebb says %s, PD takes %s", reported.Round(time.Second), pd.took)
			wantAbout(t, reported, pd.took, 5*time.Second)
		})
	}
}

// diagnose returns ebb's findings before the scale-in starts.
func (w *world) diagnose(t *testing.T) *diagnose.Report {
	w.snap.Members = &cluster.Members{Leader: cluster.Member{Name: "pd-1"}}
	question := diagnose.CollectOptions{Stores: []cluster.StoreID{w.leaver}, Preflight: true}

	ev, err := diagnose.Collect(t.Context(), worldPD{w: w, pd: w.checker(t)}, w.snap, question)
	if err != nil {
		t.Fatal(err)
	}

	return diagnose.Run(ev)
}

// worldPD serves the PD requests that ebb makes about a world before a scale-in.
type worldPD struct {
	diagnose.Reader
	w  *world
	pd *realChecker
}

// Operators returns the operators for the remaining stores. Under some policies, PD creates them
// endlessly.
func (p worldPD) Operators(context.Context) (running []cluster.Operator, _ error) {
	for i := range p.w.regions {
		r := &p.w.regions[i]

		for _, op := range p.pd.checker.CheckRegion(pdRegion(r)) {
			if desc := op.Desc(); !strings.Contains(desc, "offline") && !strings.Contains(desc, "down") {
				running = append(running, cluster.Operator{RegionID: r.ID, Desc: desc, Brief: op.Brief()})
			}
		}
	}

	return running, nil
}

func (worldPD) RegionStats(context.Context) (*cluster.RegionStats, error) {
	return new(cluster.RegionStats), nil
}

func (p worldPD) CountedRegionsOfStore(_ context.Context, id cluster.StoreID, _ int) iter.Seq2[cluster.Region, error] {
	return func(yield func(cluster.Region, error) bool) {
		for _, r := range p.w.regions {
			if r.PeerOn(id) != nil && !yield(r, nil) {
				return
			}
		}
	}
}

func (p worldPD) Region(_ context.Context, id cluster.RegionID) (cluster.Region, bool, error) {
	return p.w.regions[id-1], true, nil
}

func (worldPD) OperatorRecords(context.Context, time.Time) ([]cluster.Operator, error) {
	return nil, nil
}

func (worldPD) RegionLabelRules(context.Context) ([]cluster.RegionLabelRule, error) { return nil, nil }

func (worldPD) CheckRegionGaps(context.Context) error { return nil }

func (worldPD) RegionsMissingPeers(context.Context) iter.Seq2[cluster.Region, error] {
	return func(func(cluster.Region, error) bool) {}
}
