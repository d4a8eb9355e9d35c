// Package window describes weekly maintenance windows.
package window

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a job is resumed on other machines, which need not have the zone files
)

// Window is a weekly set of periods, in the wall-clock time of one zone. Use [Parse] to create one.
type Window struct {
	// text is the periods as they were written, with normalized spaces.
	text    string
	periods []period
	zone    *time.Location
}

// period starts on each of its days. start and end are minutes after the midnight of that day.
type period struct {
	days       [7]bool // by time.Weekday
	start, end int
}

const minutesPerDay = 24 * 60

var (
	hoursPattern  = regexp.MustCompile(`^(\d\d?):(\d\d)-(\d\d?):(\d\d)$`)
	offsetPattern = regexp.MustCompile(`^[+-]\d\d:\d\d$`)
	dayNames      = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
)

// Parse parses "[DAYS] HH:MM-HH:MM[; ...] [ZONE]", such as "Mon-Fri 22:00-06:00; Sat,Sun 00:00-24:00 UTC".
//
// A period that ends before it starts runs over midnight, and belongs to the day on which it starts. ZONE is
// a name of the IANA database or an offset such as +08:00. It defaults to the zone of this machine.
func Parse(text string) (*Window, error) {
	zone, words := localZoneName(), strings.Fields(strings.ReplaceAll(text, ";", "; "))
	if last := len(words) - 1; last > 0 && hoursPattern.MatchString(words[last-1]) {
		zone, words = words[last], words[:last]
	}

	w := &Window{text: strings.Join(words, " ")}

	for part := range strings.SplitSeq(w.text, ";") {
		p, err := parsePeriod(strings.Fields(part))
		if err != nil {
			return nil, fmt.Errorf("invalid window %.80q: %w", text, err)
		}

		w.periods = append(w.periods, p)
	}

	var err error
	if w.zone, err = loadZone(zone); err != nil {
		return nil, fmt.Errorf("invalid window %.80q: unknown time zone %.40q", text, zone)
	}

	return w, nil
}

func parsePeriod(words []string) (p period, err error) {
	if len(words) == 1 {
		words = []string{"sun-sat", words[0]}
	}

	if len(words) != 2 || !hoursPattern.MatchString(words[1]) {
		return p, errors.New("want [DAYS] HH:MM-HH:MM [ZONE]")
	}

	if p.days, err = parseDays(words[0]); err != nil {
		return p, err
	}

	var n [4]int
	for i, digits := range hoursPattern.FindStringSubmatch(words[1])[1:] {
		n[i], _ = strconv.Atoi(digits) // the pattern has checked them
	}

	p.start, p.end = 60*n[0]+n[1], 60*n[2]+n[3]

	switch {
	case n[1] > 59, n[3] > 59, p.start >= minutesPerDay, p.end > minutesPerDay:
		return p, fmt.Errorf("%s is not a time range", words[1])
	case p.start == p.end:
		return p, errors.New("the period is empty; a whole day is 00:00-24:00")
	case p.end < p.start:
		p.end += minutesPerDay
	}

	return p, nil
}

func parseDays(text string) (days [7]bool, err error) {
	for span := range strings.SplitSeq(strings.ToLower(text), ",") {
		from, to, isRange := strings.Cut(span, "-")
		if !isRange {
			to = from
		}

		first, last := slices.Index(dayNames, from), slices.Index(dayNames, to)
		if first < 0 || last < 0 {
			return days, fmt.Errorf("unknown days %.40q; write them as Mon-Fri or Sat,Sun", span)
		}

		for day := first; day != last; day = (day + 1) % 7 {
			days[day] = true
		}

		days[last] = true
	}

	return days, nil
}

func loadZone(name string) (*time.Location, error) {
	if name == "Local" { // it would mean something else on each machine
		return nil, errors.New("not a fixed zone")
	}

	if !offsetPattern.MatchString(name) {
		return time.LoadLocation(name)
	}

	t, err := time.Parse("-07:00", name)
	_, offset := t.Zone()

	return time.FixedZone(name, offset), err
}

// localZoneName returns the IANA name of this machine's zone if it can be found, and else its offset.
func localZoneName() string {
	name := time.Local.String() // the value of TZ, if that is set
	if name == "Local" {
		link, _ := os.Readlink("/etc/localtime")
		_, name, _ = strings.Cut(link, "zoneinfo/")
	}

	if _, err := loadZone(name); name == "" || err != nil {
		return time.Now().Format("-07:00")
	}

	return name
}

// String returns the window with its zone, in a form that [Parse] reads alike on every machine.
func (w *Window) String() string { return w.text + " " + w.zone.String() }

// MarshalText returns the result of [Window.String].
func (w *Window) MarshalText() ([]byte, error) { return []byte(w.String()), nil }

// UnmarshalText calls [Parse].
func (w *Window) UnmarshalText(text []byte) error {
	parsed, err := Parse(string(text))
	if err == nil {
		*w = *parsed
	}

	return err
}

// Next returns the opening that contains t, or else the first one after t. start is not before t.
// Periods that touch count as one opening, for up to a week.
func (w *Window) Next(t time.Time) (start, end time.Time) {
	t = t.In(w.zone)

	var openings [][2]time.Time

	for day := -1; day <= 14; day++ { // a change of the clocks can skip the only period of a week
		at := func(minutes int) time.Time {
			return w.resolve(time.Date(t.Year(), t.Month(), t.Day()+day, 0, minutes, 0, 0, time.UTC))
		}

		for _, p := range w.periods {
			if p.days[at(minutesPerDay/2).Weekday()] && at(p.end).After(t) && at(p.end).After(at(p.start)) {
				openings = append(openings, [2]time.Time{at(p.start), at(p.end)})
			}
		}
	}

	slices.SortFunc(openings, func(a, b [2]time.Time) int { return a[0].Compare(b[0]) })
	start, end = openings[0][0], openings[0][1]

	for _, next := range openings[1:] {
		if !next[0].After(end) && next[1].After(end) {
			end = next[1]
		}
	}

	if start.Before(t) {
		start = t
	}

	return start, end
}

// resolve returns the time at which the clocks of the zone show wall, which is given in UTC. If the clocks skip
// that time, it returns the moment of the change. [time.Date] can return a time on either side of it.
func (w *Window) resolve(wall time.Time) time.Time {
	t := time.Date(wall.Year(), wall.Month(), wall.Day(), wall.Hour(), wall.Minute(), 0, 0, w.zone)
	_, offset := t.Zone()
	start, end := t.ZoneBounds()

	switch shown := t.Add(time.Duration(offset) * time.Second); {
	case shown.Before(wall):
		return end
	case shown.After(wall):
		return start
	}

	return t
}

// IsOpen reports whether t is inside the window. A nil window is always open.
func (w *Window) IsOpen(t time.Time) bool {
	if w == nil {
		return true
	}

	start, _ := w.Next(t)

	return start.Equal(t)
}

// maxOpenings bounds the work of Finish for an absurd amount of work.
const maxOpenings = 10000

// Finish returns when work that starts at t ends, if it advances only inside the window. w can be nil.
func (w *Window) Finish(t time.Time, work time.Duration) time.Time {
	for i := 0; w != nil && i < maxOpenings; i++ {
		start, end := w.Next(t)
		if work <= end.Sub(start) {
			return start.Add(work)
		}

		t, work = end, work-end.Sub(start)
	}

	return t.Add(work)
}
