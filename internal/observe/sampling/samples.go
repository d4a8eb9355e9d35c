package sampling

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// Measurement is a store at one time.
type Measurement struct {
	Time    time.Time `json:"time"`
	Regions int       `json:"regions"`
	// Latency is how long a write takes on the slowest TiKV store.
	Latency time.Duration `json:"write_latency_ns,omitempty"`
	// Gap is set if ebb was not watching just before this sample.
	Gap bool `json:"gap_before,omitempty"`
	// Paused is set if a pause had stopped the migration.
	Paused bool `json:"paused,omitempty"`
}

// Sample is an observation of one store.
type Sample struct {
	Measurement
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address,omitempty"`
	Node    string          `json:"node,omitempty"`
	Phase   string          `json:"phase"` // as in ebb watch
	Stalled bool            `json:"stalled,omitempty"`
	// MiB is the size of the Regions, or 0 if it is unknown.
	MiB int64 `json:"region_size_mib,omitempty"`
	// InitialRegions is the Region count when the store went Offline, or 0 if it is unknown.
	InitialRegions int `json:"initial_regions,omitempty"`
	// Causes are the causes of a stall that were found since the last sample.
	Causes []StallCause `json:"causes,omitempty"`
	// Every is the longest time until the next sample, in seconds.
	Every float64 `json:"every_seconds"`
}

// ScalingIn is the phase before the end. All others are an end; Unseen is one that no command
// of ebb on this machine has seen.
const (
	ScalingIn = cluster.StateOffline
	Unseen    = "last seen Offline"
)

// StallCause is a reason why the Regions of a store do not move.
type StallCause struct {
	Name    string `json:"name"`
	Summary string `json:"summary,omitempty"`
}

func fileOf(dir string, day time.Time) string {
	return filepath.Join(dir, day.UTC().Format("20060102.jsonl"))
}

// files returns those of a directory, in the order of their days.
func files(dir string) []string {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.jsonl")) // the pattern is valid

	return paths
}

// Append records a sample, and deletes those that are older than 30 days.
func (s *Sample) Append(dir string) error {
	for _, path := range files(dir) {
		if path < fileOf(dir, s.Time.AddDate(0, 0, -30)) {
			_ = os.Remove(path) // another process can be faster
		}
	}

	line, err := state.Marshal(s)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	f, err := os.OpenFile(fileOf(dir, s.Time), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}

	// Several processes can write to one file, and a crash can cut off a line.
	_, err = f.WriteString("\n" + string(line) + "\n")

	return errors.Join(err, f.Close())
}

// Samples returns those from the day of since on, in the order of their time.
func Samples(dir string, since time.Time) (samples []Sample, err error) {
	for _, path := range files(dir) {
		if path < fileOf(dir, since) {
			continue
		}

		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}

		for line := range bytes.Lines(text) {
			if s := (Sample{}); state.Unmarshal(line, &s) == nil {
				samples = append(samples, s)
			}
		}
	}

	slices.SortStableFunc(samples, func(a, b Sample) int { return a.Time.Compare(b.Time) })

	return samples, nil
}

// ScaleIn is the scale-in of one store, as far as ebb was watching.
type ScaleIn struct {
	StoreID cluster.StoreID `json:"store_id"`
	Address string          `json:"address"`
	Node    string          `json:"node,omitempty"`
	// Result describes how the scale-in ended. It is "Offline" if the scale-in is still running, and
	// "last seen Offline" if the outcome is unknown.
	Result    string    `json:"result"`
	StartedAt time.Time `json:"started_at"`
	// LastSeen is the end time of the scale-in, or the time of its last sample.
	LastSeen     time.Time     `json:"last_seen"`
	Stalls       []*Stall      `json:"stalls"`
	Measurements []Measurement `json:"measurements"`
	// InitialRegions is the Region count at the start. Regions can leave before the first measurement.
	InitialRegions int `json:"initial_regions"`

	due, moved time.Time // when the next sample has to be there; when a Region moved last
	regions    int       // at the last sample
	stall      *Stall    // since a Region moved last
}

// Stall is a time in which no Region moved off a store.
type Stall struct {
	From    time.Time    `json:"from"`
	To      time.Time    `json:"to"`
	Regions int          `json:"regions"`
	Causes  []StallCause `json:"causes"`
}

// Moved is the number of Regions that had left the store at the last sample.
func (s *ScaleIn) Moved() int {
	return s.InitialRegions - s.regions
}

// ScaleIns returns the scale-ins of some samples, in the order of their beginning. A store can have several.
func ScaleIns(samples []Sample, now time.Time) (all []*ScaleIn) {
	latest := make(map[cluster.StoreID]*ScaleIn)

	for _, sample := range samples {
		// A store that has gained Regions while ebb was not watching was Up meanwhile.
		s := latest[sample.StoreID]
		if s == nil || s.Result != ScalingIn || sample.Time.After(s.due) && sample.Regions > s.regions {
			if sample.Phase != ScalingIn {
				continue // watched again after its end
			}

			s = &ScaleIn{StoreID: sample.StoreID, Address: sample.Address, StartedAt: sample.Time}
			latest[s.StoreID], all = s, append(all, s)
		}

		s.add(sample)
	}

	for _, s := range all {
		if s.Result == ScalingIn && now.After(s.due) {
			s.Result = Unseen
		}
	}

	return all
}

func (s *ScaleIn) add(sample Sample) {
	unwatched := sample.Time.After(s.due)
	if unwatched || sample.Regions < s.regions {
		s.moved, s.stall = sample.Time, nil
	}

	if sample.Stalled && s.stall == nil {
		s.stall = &Stall{From: s.moved, Regions: sample.Regions}
		s.Stalls = append(s.Stalls, s.stall)
	}

	if sample.Stalled {
		s.stall.To, s.stall.Causes = sample.Time, append(s.stall.Causes, sample.Causes...)
	}

	sample.Gap = unwatched && s.Measurements != nil
	s.Measurements = append(s.Measurements, sample.Measurement)
	s.Result, s.LastSeen, s.regions = sample.Phase, sample.Time, sample.Regions
	s.InitialRegions = max(s.InitialRegions, sample.InitialRegions, sample.Regions)
	s.Node = cmp.Or(sample.Node, s.Node)

	// A sample can be late, because PD or this machine is busy. The single sample of another command does not
	// shorten the interval of a process that is watching.
	if due := sample.Time.Add(time.Duration(2*sample.Every+20) * time.Second); due.After(s.due) {
		s.due = due
	}
}
