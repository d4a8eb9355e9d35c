// Package report records how stores are scaled in, to show it later.
package report

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"ebb/internal/cluster"
)

// Sample is a reading of one store, and one line of a file.
type Sample struct {
	Schema    int             `json:"schema"`
	Time      time.Time       `json:"time"`
	Cluster   string          `json:"cluster,omitempty"`
	PDVersion string          `json:"pd_version,omitempty"`
	StoreID   cluster.StoreID `json:"store_id"`
	Address   string          `json:"address,omitempty"`
	Node      string          `json:"node,omitempty"`
	Phase     Phase           `json:"phase"`
	Regions   int             `json:"regions"`
	Stalled   bool            `json:"stalled,omitempty"`
	// Causes are the causes of a stall that were found since the last sample.
	Causes []Cause `json:"causes,omitempty"`
	// Latency is how long a write takes on the slowest TiKV store.
	Latency time.Duration `json:"write_latency_ns,omitempty"`
	// Every is the longest time until the next sample, in seconds.
	Every float64 `json:"every_seconds"`
}

// Phase is the state of a scale-in, as in ebb watch.
type Phase string

// ScalingIn is the phase before the end. All others are an end; Unseen is one that no command
// of ebb on this machine has seen.
const (
	ScalingIn Phase = "leaving"
	Unseen    Phase = "unseen"
)

// Cause is a reason why the Regions of a store do not move.
type Cause struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Sentence string `json:"sentence,omitempty"`
}

const schema = 1

// Files are kept for 30 days: a directory for each cluster, a file for each day.
const (
	keepDays  = 30
	dayFormat = "20060102.jsonl"
)

// Recorder writes the samples of one scale-in: one every two seconds at first, later one in
// every 600th part of the time so far.
type Recorder struct {
	dir   string // of the cluster
	began time.Time
	last  map[cluster.StoreID]time.Time
}

// NewRecorder records a cluster below dir.
func NewRecorder(dir string, clusterID uint64) *Recorder {
	return &Recorder{dir: filepath.Join(dir, strconv.FormatUint(clusterID, 10))}
}

func (r *Recorder) pause(at time.Time) time.Duration {
	return max(2*time.Second, at.Sub(r.began)/600)
}

// Add writes a sample if it is time for one, or the scale-in has ended.
func (r *Recorder) Add(s Sample) (written bool, err error) {
	if r.last == nil {
		r.began, r.last = s.Time, make(map[cluster.StoreID]time.Time)
		if err := r.begin(s.Time); err != nil {
			return false, fmt.Errorf("record samples: %w", err)
		}
	}

	if since := s.Time.Sub(r.last[s.StoreID]); since >= 0 && since < r.pause(s.Time) && s.Phase == ScalingIn {
		return false, nil
	}

	r.last[s.StoreID] = s.Time
	s.Schema, s.Every = schema, max(s.Every, r.pause(s.Time).Seconds())
	line, err := json.Marshal(s)
	if err != nil {
		return false, err
	}

	f, err := os.OpenFile(filepath.Join(r.dir, s.Time.UTC().Format(dayFormat)), os.O_WRONLY|os.O_APPEND|os.O_CREATE,
		0o600)
	if err == nil { // several processes can write to one file, and a crash can cut off a line
		_, err = f.Write(slices.Concat([]byte{'\n'}, line, []byte{'\n'}))
		err = cmp.Or(err, f.Close())
	}

	if err != nil {
		return false, fmt.Errorf("record samples: %w", err)
	}

	return true, nil
}

// begin makes the directory and removes old files.
func (r *Recorder) begin(now time.Time) error {
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}

	files, err := os.ReadDir(r.dir)
	for _, f := range files {
		if day, notOurs := time.Parse(dayFormat, f.Name()); notOurs == nil &&
			now.Sub(day) > (keepDays+1)*24*time.Hour {
			_ = os.Remove(filepath.Join(r.dir, f.Name())) // another process can be faster
		}
	}

	return err
}

// Report has the scale-ins of a cluster.
type Report struct {
	ClusterID uint64 `json:"cluster_id"`
	// Cluster is the name or the topology that ebb was called with.
	Cluster   string `json:"cluster,omitempty"`
	PDVersion string `json:"pd_version,omitempty"`
	// ScaleIns are in order of their beginning. A store can have several.
	ScaleIns []*ScaleIn `json:"scale_ins"`
}

// ScaleIn is the scale-in of one store, as far as ebb was watching.
type ScaleIn struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Node    string          `json:"node,omitempty"`
	// Outcome is how it ended, "leaving" if it has not, "unseen" if that is not known.
	Outcome Phase     `json:"outcome"`
	Began   time.Time `json:"began"`
	// LastSeen is the end, or the last sample.
	LastSeen time.Time `json:"last_seen"`
	Stalls   []Stall   `json:"stalls"`
	Points   []Point   `json:"points"`

	due, moved time.Time // when the next sample has to be there; when a Region moved last
}

// Point is a store at one time.
type Point struct {
	Time    time.Time     `json:"time"`
	Regions int           `json:"regions"`
	Latency time.Duration `json:"write_latency_ns,omitempty"`
	// Gap is set if ebb was not watching before.
	Gap bool `json:"gap_before,omitempty"`
}

// Stall is a time in which no Region moved off a store.
type Stall struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	Regions int       `json:"regions"`
	Causes  []Cause   `json:"causes"`
}

// Moved is the number of Regions that were moved off the store while ebb was watching.
func (s *ScaleIn) Moved() int { return max(s.Points[0].Regions-s.lastRegions(), 0) }

// Latency returns the median and the highest latency of writes, 0 if PD did not say.
func (s *ScaleIn) Latency() (median, highest time.Duration) {
	all := make([]time.Duration, len(s.Points))
	for i, p := range s.Points {
		all[i] = p.Latency
	}

	slices.Sort(all)

	return all[len(all)/2], all[len(all)-1]
}

// Samples returns the samples of a cluster below dir, from the day of since on.
func Samples(dir string, clusterID uint64, since time.Time) (samples []Sample, err error) {
	paths, _ := filepath.Glob(filepath.Join(dir, strconv.FormatUint(clusterID, 10), "*.jsonl")) // the pattern is valid
	for _, path := range paths {
		if filepath.Base(path) < since.UTC().Format(dayFormat) {
			continue
		}

		text, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read samples: %w", err)
		}

		for line := range bytes.Lines(text) {
			var s Sample
			if json.Unmarshal(line, &s) == nil && s.Schema == schema && s.StoreID != 0 && s.Regions >= 0 {
				samples = append(samples, s)
			}
		}
	}

	return samples, nil
}

// Read makes the report of a cluster from its samples below dir.
func Read(dir string, clusterID uint64, at time.Time) (*Report, error) {
	samples, err := Samples(dir, clusterID, time.Time{})
	if err != nil {
		return nil, err
	}

	slices.SortStableFunc(samples, func(a, b Sample) int { return a.Time.Compare(b.Time) })

	r := &Report{ClusterID: clusterID, ScaleIns: []*ScaleIn{}}

	latest := make(map[cluster.StoreID]*ScaleIn)
	for i := range samples {
		sample := &samples[i]
		r.Cluster = cmp.Or(sample.Cluster, r.Cluster)
		r.PDVersion = cmp.Or(sample.PDVersion, r.PDVersion)

		s := latest[sample.StoreID]
		if s == nil || !s.goesOnWith(sample) {
			if sample.Phase != ScalingIn {
				continue // watched again after its end
			}

			s = &ScaleIn{StoreID: sample.StoreID, Began: sample.Time, Stalls: []Stall{}}
			latest[sample.StoreID] = s
			r.ScaleIns = append(r.ScaleIns, s)
		}

		s.add(sample)
	}

	for _, s := range latest {
		if s.Outcome == ScalingIn && at.After(s.due) {
			s.Outcome = Unseen
		}
	}

	return r, nil
}

// goesOnWith reports whether a later sample of the store belongs to this scale-in. A store that
// has gained Regions while ebb was not watching was Up meanwhile.
func (s *ScaleIn) goesOnWith(sample *Sample) bool {
	wasUp := sample.Time.After(s.due) && sample.Regions > s.lastRegions()
	return s.Outcome == ScalingIn && !wasUp
}

func (s *ScaleIn) lastRegions() int { return s.Points[len(s.Points)-1].Regions }

// late is how late a sample can be, because PD or this machine is busy.
const late = 20 * time.Second

func (s *ScaleIn) add(sample *Sample) {
	first := len(s.Points) == 0
	gap := !first && sample.Time.After(s.due)
	if first || gap || sample.Regions < s.lastRegions() {
		s.moved = sample.Time
	}

	if sample.Stalled {
		s.addStall(sample)
	}

	interval := time.Duration(sample.Every * float64(time.Second))
	s.due = sample.Time.Add(2*interval + late)
	s.Address = cmp.Or(sample.Address, s.Address)
	s.Node = cmp.Or(sample.Node, s.Node)
	s.Outcome, s.LastSeen = sample.Phase, sample.Time
	s.Points = append(s.Points, Point{sample.Time, sample.Regions, sample.Latency, gap})
}

// addStall makes the last stall longer, or begins one if a Region has moved since.
func (s *ScaleIn) addStall(sample *Sample) {
	if len(s.Stalls) == 0 || !s.Stalls[len(s.Stalls)-1].From.Equal(s.moved) {
		s.Stalls = append(s.Stalls, Stall{From: s.moved, Regions: sample.Regions, Causes: []Cause{}})
	}

	stall := &s.Stalls[len(s.Stalls)-1]
	stall.To = sample.Time
	stall.Causes = append(stall.Causes, sample.Causes...)
}
