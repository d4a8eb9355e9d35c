package report

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"ebb/internal/cluster"
)

var began = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func at(second int) time.Time { return began.Add(time.Duration(second) * time.Second) }

// sample is a reading of store 4.
func sample(second, regions int, edits ...func(*Sample)) Sample {
	s := Sample{
		Time:    at(second),
		StoreID: 4,
		Address: "10.0.1.4:20160",
		Phase:   ScalingIn,
		Regions: regions,
		Every:   2,
		Latency: time.Duration(second) * time.Millisecond,
	}

	for _, edit := range edits {
		edit(&s)
	}

	return s
}

func phase(p Phase) func(*Sample) { return func(s *Sample) { s.Phase = p } }

func stalled(causes ...string) func(*Sample) {
	return func(s *Sample) {
		s.Stalled = true
		for _, id := range causes {
			s.Causes = append(s.Causes, Cause{ID: id})
		}
	}
}

// falling are samples every two seconds of a store that loses a Region a second.
func falling(from, to, regions int) (samples []Sample) {
	for s := from; s <= to; s += 2 {
		samples = append(samples, sample(s, regions-(s-from)))
	}

	return samples
}

// recorded writes samples, each with a recorder of its own, and reads the report.
func recorded(t *testing.T, samples ...Sample) *Report {
	t.Helper()

	dir := t.TempDir()
	for i := range samples {
		r := NewRecorder(dir, 42)
		if written, err := r.Add(samples[i]); err != nil || !written {
			t.Fatal(written, err)
		}
	}

	r, err := Read(dir, 42, time.Time{})
	if err != nil {
		t.Fatal(err)
	}

	return r
}

// A store can be scaled in more than once; each time is a course of its own.
func TestScaleIns(t *testing.T) {
	type want struct {
		Began, LastSeen int
		Outcome         Phase
		Moved           int
	}

	end := sample(31, 0, phase("tombstone"))
	for _, tt := range []struct {
		name    string
		samples []Sample
		want    []want
	}{
		{"to its end", append(falling(2, 20, 30), end), []want{{2, 31, "tombstone", 30}}},
		{"not finished", falling(2, 20, 30), []want{{2, 20, ScalingIn, 18}}},
		{
			"cancelled, then scaled in again",
			append(falling(2, 20, 30), falling(102, 120, 30)...),
			[]want{{2, 20, ScalingIn, 18}, {102, 120, ScalingIn, 18}},
		},
		{
			"watched again after its end",
			append(falling(2, 20, 30), end, sample(90, 0, phase("tombstone"))),
			[]want{{2, 31, "tombstone", 30}},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got []want
			for _, s := range recorded(t, tt.samples...).ScaleIns {
				got = append(got,
					want{int(s.Began.Sub(began).Seconds()), int(s.LastSeen.Sub(began).Seconds()), s.Outcome, s.Moved()})
			}

			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("scale-ins (-want +got):\n%s", diff)
			}
		})
	}
}

// An end that no command has seen is not known.
func TestUnseenEnd(t *testing.T) {
	dir := t.TempDir()
	r := NewRecorder(dir, 42)
	if _, err := r.Add(sample(2, 30)); err != nil {
		t.Fatal(err)
	}

	for after, want := range map[int]Phase{4: ScalingIn, 3600: Unseen} {
		if r, err := Read(dir, 42, at(after)); err != nil || r.ScaleIns[0].Outcome != want {
			t.Errorf("after %d s: %v, %v", after, r, err)
		}
	}
}

func TestStallsAndLatency(t *testing.T) {
	samples := append(falling(0, 20, 100), sample(22, 80), sample(142, 80, stalled("D03")),
		sample(144, 80, stalled()), sample(146, 79), sample(900, 70))

	s := recorded(t, samples...).ScaleIns[0]
	if diff := cmp.Diff([]Stall{{at(142), at(144), 80, []Cause{{ID: "D03"}}}}, s.Stalls); diff != "" {
		t.Errorf("stalls (-want +got):\n%s", diff)
	}

	if median, highest := s.Latency(); median != 16*time.Millisecond || highest != 900*time.Millisecond {
		t.Errorf("latency %s, at most %s", median, highest)
	}

	for _, p := range s.Points {
		if p.Gap != (p.Time.Equal(at(142)) || p.Time.Equal(at(900))) {
			t.Errorf("point %+v", p)
		}
	}
}

// Several runs write to one file, after a crash that cut off a line. Old files go.
func TestRecorder(t *testing.T) {
	dir := t.TempDir()
	place := func(name, text string) string {
		path := filepath.Join(dir, "42", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}

		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		return path
	}

	place("20260102.jsonl", `{"schema":1,"ti`)
	kept, old := place("20251203.jsonl", ""), place("20251201.jsonl", "")

	var wg sync.WaitGroup
	for w := range 8 {
		wg.Go(func() {
			r := NewRecorder(dir, 42)
			for n := range 200 {
				s := sample(n, 1000-n)
				s.StoreID = cluster.StoreID(w + 1)
				if _, err := r.Add(s); err != nil {
					t.Error(err)
				}
			}
		})
	}

	wg.Wait()

	r, err := Read(dir, 42, time.Time{})
	if err != nil || len(r.ScaleIns) != 8 {
		t.Fatalf("%d scale-ins, %v", len(r.ScaleIns), err)
	}

	for _, s := range r.ScaleIns {
		if len(s.Points) != 100 { // every two seconds
			t.Errorf("store %d has %d points", s.StoreID, len(s.Points))
		}
	}

	if _, err := os.Stat(kept); err != nil {
		t.Error(err)
	}

	if _, err := os.Stat(old); err == nil {
		t.Error("a file of 32 days ago is still there")
	}
}
