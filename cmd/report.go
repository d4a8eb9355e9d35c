package cmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/record"
	"ebb/internal/report"
	"ebb/internal/ui"
)

type reportOptions struct {
	selection
	outputOptions
	since string
	html  string
}

// reportDocument is printed by ebb report.
type reportDocument struct {
	envelope
	*report.Report
}

func newReportCommand(env *Env) *cobra.Command {
	var opts reportOptions
	c := &cobra.Command{
		Use:   "report [CLUSTER]",
		Short: "Report on past scale-ins",
		Long: `Report how stores were scaled in: how long it took, when no Region moved and why, and
how long writes took meanwhile. --html writes a page for a browser, which shows the
Regions and the writes over time. The page loads nothing and runs no script.

ebb watch, scale-in --wait and force-remove record the stores while they run, on this
machine, for 30 days.` + exitStatus(ExitDone, ExitFailed, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb report
  ebb report prod -N 10.0.1.7:20160 --html report.html
  ebb report -o json --jq '.scale_ins[] | [.store_id, .began, .last_seen]'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runReport(c.Context(), env, &opts, args) },
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	registerSince(c, &opts.since, "2d")
	c.Flags().StringVar(&opts.html, "html", "", "write a page for a browser to `FILE`")
	_ = c.MarkFlagFilename("html", "html") // the flag exists

	return c
}

func runReport(ctx context.Context, env *Env, opts *reportOptions, args []string) error {
	id, err := opts.recordedCluster(ctx, env, args)
	if err != nil {
		return err
	}

	r, err := report.Read(env.samplesDir(), id, env.Now())
	if err != nil {
		return err
	}

	since, err := parseTime(opts.since, env.Now())
	if err != nil {
		return err
	}

	r.ScaleIns = slices.DeleteFunc(r.ScaleIns, func(s *report.ScaleIn) bool {
		return s.LastSeen.Before(since) || !opts.selects(s)
	})
	if len(r.ScaleIns) == 0 {
		which := "since " + since.Format("2006-01-02 15:04")
		if len(opts.nodes) > 0 {
			which = "for " + strings.Join(opts.nodes, ",") + " " + which
		}

		return nothingRecorded(which)
	}

	if opts.html != "" {
		if err := env.writePage(opts.html, r); err != nil {
			return err
		}
	}

	return opts.show(ctx, env, reportDocument{head("report"), r}, func(o *ui.Output) error {
		return render.Report(o, env.Streams.Err, r)
	})
}

// selects reports whether -N is missing, or names the store of a scale-in.
func (o *reportOptions) selects(s *report.ScaleIn) bool {
	host, _, _ := net.SplitHostPort(s.Address)
	names := []string{s.StoreID.String(), s.Address, s.Node, host}

	return len(o.nodes) == 0 || slices.ContainsFunc(o.nodes, func(node string) bool {
		return slices.Contains(names, node)
	})
}

// recordedCluster is the id of the cluster that is meant. PD is asked only if this machine
// does not know it.
func (o *reportOptions) recordedCluster(ctx context.Context, env *Env, args []string) (uint64, error) {
	recorded, _ := filepath.Glob(filepath.Join(env.samplesDir(), "*")) // the pattern is valid
	if len(recorded) == 0 {
		return 0, nothingRecorded("on this machine")
	}

	meant := o.orUsual(env)
	if id, err := strconv.ParseUint(filepath.Base(recorded[0]), 10, 64); err == nil && len(recorded) == 1 &&
		len(args) == 0 && !meant.named() {
		return id, nil
	}

	t, err := o.open(env, args)
	if err != nil {
		return 0, err
	}

	if t.file != nil && len(o.pd) == 0 {
		if id, err := record.ClusterOf(env.stateDir(), t.file.Path); err != nil || id != 0 {
			return id, err
		}
	}

	members, err := t.pd.Members(ctx)
	if err != nil {
		return 0, fmt.Errorf("ask PD for the id of the cluster: %w", err)
	}

	return members.ClusterID, nil
}

func nothingRecorded(where string) error {
	err := errors.New("no scale-in was recorded " + where)
	hint := "only ebb watch and ebb scale-in --wait record; --since 30d shows all"
	return &codedError{&hintedError{err, hint}, ExitCannotTell}
}

// writePage writes the report as HTML. It overwrites a file only if that is a report.
func (e *Env) writePage(path string, r *report.Report) error {
	if old, err := os.ReadFile(path); err == nil && len(old) > 0 && !bytes.Contains(old, []byte(render.PageMark)) {
		return &usageError{
			fmt.Errorf("%s exists, and is not a report of ebb", path),
			"name another file, or delete this one first",
		}
	}

	var page bytes.Buffer
	if err := render.Page(&page, r); err != nil {
		return err
	}

	if err := os.WriteFile(path, page.Bytes(), 0o600); err != nil { // it names hosts
		return fmt.Errorf("write report: %w", err)
	}

	e.say(kindNote, "wrote %s", path)

	return nil
}

func registerSince(c *cobra.Command, v *string, usual string) {
	c.Flags().StringVar(v, "since", usual, "leave out what is older: `TIME` is a date, or an age such as 7d")
}

// parseTime reads a time as people write it: a date, or an age. Nothing
// is the zero time.
func parseTime(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}

	if days, err := strconv.Atoi(strings.TrimSuffix(text, "d")); err == nil && days >= 0 &&
		strings.HasSuffix(text, "d") {
		return now.AddDate(0, 0, -days), nil
	}

	if age, err := time.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}

	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}

	return time.Time{}, &usageError{
		fmt.Errorf("%q is no time", text),
		"write it as 2026-12-21 or '2026-12-21 02:10', or as an age such as 90m or 7d",
	}
}
