// Package movement decides whether Regions are leaving a store, and how fast. It also describes the store limits and
// the operators that can hold them back. Package diagnose finds the cause of a stall.
package movement

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// State describes whether Regions are leaving the stores being scaled in.
type State string

// Values of State.
const (
	// Stalled means that the scale-in has stalled; see [StallThreshold]. This is always a problem.
	Stalled State = "stalled"

	// Moving means that a Region left recently.
	Moving State = "moving"

	// NoProgress means that no Region has left recently, but the scale-in does not count as stalled yet:
	// there is no earlier history, the pause is long for the previous rate, operators are still advancing, or
	// PD has a new leader.
	NoProgress State = "no-progress"

	// Started means that the scale-in just started and no Region has left yet.
	Started State = "started"

	// Paused means that ebb has stopped the migration on request.
	Paused State = "paused"

	// Drained means that no Region is left and PD is about to set Tombstone.
	Drained State = "drained"
)

const (
	// StallThreshold is the time without progress after which a scale-in counts as stalled. PD's checkers
	// visit each Region within seconds.
	StallThreshold = time.Minute

	// maxStallThreshold bounds the longer time that low store limits and advancing operators are allowed.
	maxStallThreshold = 5 * StallThreshold

	// rateWarmup is how long the rate must be measured before it is trusted, because PD starts with a
	// burst or a pause.
	rateWarmup = 30 * time.Second

	// MinPause is the shortest time without progress that is reported as a standstill. It exceeds the lag
	// of PD's Region counts.
	MinPause = 20 * time.Second

	// SampleInterval is the default delay before a second sample of the Region counts.
	SampleInterval = 3 * time.Second

	// LongStep is the time within which healthy stores finish an operator step.
	LongStep = 30 * time.Second

	// electionSetback is how long a change of the PD leader can interrupt the moves: the election, the reconnect of
	// the stores, and one step that cleans up after the previous leader.
	electionSetback = 3 * LongStep
)

// Movement is the progress of a scale-in. All commands print it with [Movement.String].
type Movement struct {
	State  State             `json:"state"`
	Stores []cluster.StoreID `json:"stores"`

	// Idle is the time since a Region last left, or since the first sample.
	Idle time.Duration `json:"idle_ns"`

	// PerSecond is the rate at which Regions left during the last minute, or since a standstill ended. It is 0
	// unless State is Moving.
	PerSecond float64 `json:"regions_per_second"`

	// TimeLeft is the estimated remaining time, or 0 if unknown.
	TimeLeft time.Duration `json:"time_left_ns"`

	// IsFromLimits is set if TimeLeft follows from the store limits, and not from the measured rate. It is no lower
	// bound, because the limits can be raised.
	IsFromLimits bool `json:"-"`

	// PauseReason describes who paused the scale-in and until when, if State is Paused.
	PauseReason string `json:"pause_reason,omitempty"`

	// Unlimited is the number of Regions that are too small for the pause to stop them, if State is Paused.
	Unlimited int `json:"unlimited_regions,omitempty"`
}

// MayBeAdvancing reports whether the result of [Movement.WithOperators] depends on its arguments.
func (m Movement) MayBeAdvancing() bool { return m.State == Stalled && m.Idle < maxStallThreshold }

// WithOperators returns the movement of one store, given the operators that run now, and the time of the last
// change of the PD leader (zero if unknown). Both times are on PD's clock.
//
// The store is not stalled while all operators that move its Regions advance: a move has about five steps, and each
// waits for a heartbeat of the Region. The first step also waits until the store has a stream to PD's leader.
//
// Nor is it stalled shortly after an election that interrupted the moves. The new leader inherits no operators. It
// first removes the learners and ends the joint states that they left, and then starts the moves again (8.5.7).
func (m Movement) WithOperators(running []cluster.Operator, elected, now time.Time) Movement {
	moves := lists.Where(running, func(op cluster.Operator) bool { return op.RemovesPeerFrom(m.Stores[0]) })
	isLate := func(op cluster.Operator) bool {
		return now.Sub(op.StartedAt) >= time.Duration(op.CurrentStep+2)*LongStep
	}

	isAdvancing := len(moves) > 0 && !slices.ContainsFunc(moves, isLate)
	wasInterrupted := !elected.IsZero() && now.Sub(elected).Abs() < min(m.Idle, electionSetback)

	if m.MayBeAdvancing() && (isAdvancing || wasInterrupted) {
		m.State = NoProgress
	}

	return m
}

// WithPause returns the movement during a pause, or m if reason is "". unlimited is the number of remaining
// Regions to which no store limit applies.
func (m Movement) WithPause(reason string, unlimited int) Movement {
	if reason != "" && m.State != Drained {
		m = Movement{State: Paused, Stores: m.Stores, PauseReason: reason, Unlimited: unlimited}
	}

	return m
}

// Combine combines the progress of several stores. It includes only the stores in the most significant
// state; a stalled store takes precedence.
func Combine(moves []Movement) (all Movement) {
	for _, state := range []State{Stalled, Moving, Paused, NoProgress, Started, Drained} {
		for _, m := range moves {
			switch {
			case m.State != state:
			case all.State == "":
				all = m
			case all.State == state:
				all.Stores = slices.Concat(all.Stores, m.Stores)
				all.PerSecond += m.PerSecond
				all.Unlimited += m.Unlimited
				all.Idle = min(all.Idle, m.Idle)

				if m.TimeLeft > all.TimeLeft {
					all.TimeLeft, all.IsFromLimits = m.TimeLeft, m.IsFromLimits
				}
			}
		}
	}

	return all
}

// DescribePause returns PauseReason, followed by the Regions that it does not stop.
func (m Movement) DescribePause() string {
	if m.Unlimited == 0 {
		return m.PauseReason
	}

	return fmt.Sprintf("%s, except for %s of at most %d MiB", m.PauseReason,
		humanize.CountWithNoun(m.Unlimited, Unit(len(m.Stores))), cluster.EmptyRegionMiB)
}

// IsUnmeasured reports whether the stores were observed too briefly to tell whether Regions are leaving.
func (m Movement) IsUnmeasured() bool { return m.State == NoProgress && m.Idle < SampleInterval }

// String summarizes the progress in a sentence without a final period.
func (m Movement) String() string {
	stores := cluster.StoresText(m.Stores)
	span := humanize.FormatDuration(m.Idle)
	text := "the scale-in of " + stores + " has just started"

	switch {
	case m.State == Drained:
		return "no Region is left on " + stores + "; PD will set Tombstone within ten seconds"
	case m.State == Paused:
		text = "the scale-in of " + stores + " is " + m.DescribePause()
	case m.IsUnmeasured():
		return stores + humanize.Inflect(len(m.Stores), " {is|are} being scaled in; the progress is not measured yet")
	case m.State == NoProgress:
		return "no Region has left " + stores + " for " + span
	case m.State == Stalled:
		if m.Idle < time.Hour {
			span = fmt.Sprint(int(m.Idle.Minutes()), " min")
		}

		return stores + humanize.Inflect(len(m.Stores), " {has|have} been stalled for ") + span

	case m.State == Moving && m.PerSecond > 0:
		text = PerMinute(m.PerSecond) + " " + Unit(len(m.Stores)) + "s per minute are leaving " + stores
	case m.State == Moving:
		text = "Regions are leaving " + stores
	}

	if m.TimeLeft > 0 {
		text += "; " + m.DescribeTimeLeft()
	}

	return text
}

// DescribeTimeLeft formats TimeLeft: "about 7 min remaining".
func (m Movement) DescribeTimeLeft() string {
	return humanize.FormatEstimate(m.TimeLeft) + " remaining"
}

// Unit returns the noun for the sum of the Region counts of a number of stores. A Region can have a replica on each of
// them, so the sum for several stores is not a number of Regions.
func Unit(stores int) string {
	if stores > 1 {
		return "replica"
	}

	return "Region"
}

// PerMinute formats a per-second rate as a per-minute number, with one decimal below 10: "45", "2.9".
func PerMinute(perSecond float64) string {
	if rate := perSecond * 60; rate < 10 {
		return strings.TrimSuffix(fmt.Sprintf("%.1f", rate), ".0")
	}

	return fmt.Sprintf("%.0f", perSecond*60)
}
