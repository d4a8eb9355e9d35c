package cmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
)

// end returns the error of a command whose loop has ended with err.
func (l *loop) end(ctx context.Context, err error) error {
	l.report.waited(l.watch.Stores, err)

	if err == nil || errors.Is(err, errDryRun) {
		return err
	}

	if l.halted != nil && !errors.Is(err, l.halted) {
		err = errors.Join(l.halted, l.counted(err))
	}

	switch code := exitCodeOf(err); {
	case l.patient && (l.env.changed() || code == ExitInProgress):
		return l.summary(ctx, l.counted(err))
	case code == ExitInProgress:
		return &hintedError{err, l.resume}
	case !l.env.changed(), l.halted != nil, code == ExitUnreachable, code == ExitInterrupted:
		return err
	case len(hintsOf(err)) == 0:
		return &codedError{&hintedError{err, l.resume}, ExitPartly}
	}

	return &codedError{err, ExitPartly}
}

// counted replaces an error that only says that the loop has stopped with how many stores are finished.
func (l *loop) counted(err error) error {
	if !errors.Is(err, errGivenUp) && !errors.Is(err, context.Canceled) {
		return err
	}

	finished := those(l.stores, func(s *storeProgress) bool { return s.point == l.destination })

	return fmt.Errorf("%d of %s finished", len(finished), cluster.Agree(len(l.stores), "store", "is", "are"))
}

// summary adds to the error of a night how far each store came, and how to go on.
func (l *loop) summary(ctx context.Context, err error) error {
	code := exitCodeOf(err)
	if code != ExitInProgress && code != ExitCancelled {
		code = ExitPartly
	}

	ctx, end := lastly(ctx)
	defer end()

	stores, _, unread := l.target.pd.Stores(ctx)

	lines := []error{err}

	for _, s := range l.stores {
		lines = append(lines, errors.New(s.name()+" "+l.howFar(s, cluster.IndexStores(stores), unread)))
	}

	if l.halted == nil {
		return &codedError{&hintedError{errors.Join(lines...), "to go on: " + l.env.sameCommand()}, code}
	}

	// The same command would undo what a colleague did.
	if rest := namesOf(nodesOf(l.unfinished())); len(rest) > 0 {
		last := len(lines) - 1
		hint := fmt.Sprintf("to clean up: ebb prune %s -N %s", l.target.flags, strings.Join(rest, ","))
		lines[last] = &hintedError{lines[last], hint}
	}

	return &codedError{errors.Join(lines...), code}
}

// howFar says how far a store came, and why not further. unread is why stores could not be read.
func (l *loop) howFar(s *storeProgress, stores cluster.Stores, unread error) string {
	now := stores[s.id]

	var text string

	switch {
	case s.point == removed:
		return "was removed"
	case s.point == l.destination:
		return "is Tombstone"
	case unread != nil:
		text = "is not finished, and PD does not say how far it came"
	case now.Gone():
		text = "is Tombstone, its data is still on the host"
	case now.State == cluster.Up && s.point > found:
		text = "is Up again"
	case now.State == cluster.Up:
		text = "is Up, its scale-in has not begun"
	default:
		text = "is Offline, its Regions still move"
	}

	if s.failed != nil {
		text += ": " + because(s.failed)
	}

	return text
}

// because returns the reason of an error, without what was to be done.
func because(err error) string {
	if refused, ok := errors.AsType[*change.RefusedError](err); ok {
		return refused.Why()
	}

	if partial, ok := errors.AsType[*change.PartialError](err); ok {
		return because(partial.Err)
	}

	first, _, _ := strings.Cut(err.Error(), "\n")

	return first
}

// worthReporting is how long a wait has to be for a report to tell more than its last line.
const worthReporting = time.Minute

// sayRest says what is left to do for stores that have become Tombstone.
func (l *loop) sayRest() {
	if l.env.Now().Sub(l.began) >= worthReporting {
		l.report.line("details: ebb report %s --html report.html", l.target.flags)
	}

	l.report.line("%s", l.target.toPrune(idsOf(l.stores)))
}
