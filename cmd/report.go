package cmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/report"
	"ebb/internal/state"
	"ebb/internal/ui"
)

// reportDocument is printed by ebb report.
type reportDocument struct {
	envelope
	ClusterID uint64 `json:"cluster_id"`
	// ScaleIns is sorted by start time. A store can appear more than once.
	ScaleIns []*report.ScaleIn `json:"scale_ins"`
}

func newReportCommand(env *Env) *cobra.Command {
	var opts historyOptions

	c := &cobra.Command{
		Use:   "report [CLUSTER]",
		Short: "Report on past scale-ins",
		Long: `Report how stores were scaled in: how long it took, when no Region moved and why, and
how long writes took meanwhile. --html writes a page for a browser, which shows the
Regions and the writes over time. The page loads nothing and runs no script.

ebb records the stores when it begins a scale-in and while it waits for one, on this
machine, for 30 days.` +
			readExitStatus(ExitInconclusive),
		Example: `  ebb report
  ebb report prod -N 10.0.1.7:20160 --html report.html
  ebb report -o json --jq '.scale_ins[] | [.store_id, .began, .last_seen]'`,
		Args: clusterArg,
		RunE: env.runE(opts.report),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "2d", sinceUsage)
	c.Flags().StringVar(&opts.html, "html", "", "write a page for a browser to `FILE`")

	return c
}

func (o *historyOptions) report(ctx context.Context, env *Env, args []string) error {
	since, err := parseTime(o.since, env.Now())
	if err != nil {
		return err
	}

	id, err := o.resolveClusterID(ctx, env, args)
	if err != nil {
		return err
	}

	samples, err := report.Samples(env.SamplesDir(id), time.Time{})
	if err != nil {
		return err
	}

	scaleIns := slices.DeleteFunc(report.Filter(report.ScaleIns(samples, env.Now()), o.nodes), func(s *report.ScaleIn) bool {
		return s.LastSeen.Before(since)
	})

	if len(scaleIns) == 0 {
		return failure.Inconclusive.New(
			"no such scale-in was recorded on this machine",
			"ebb records the scale-ins that it begins or watches; --since 30d shows all",
		)
	}

	if o.html != "" {
		page := func(w io.Writer) error { return render.Page(w, fmt.Sprint("cluster ", id), scaleIns) }
		if err := writePage(o.html, page); err != nil {
			return err
		}

		env.printMessage(kindNote, "wrote %s", o.html)
	}

	return o.show(ctx, env, reportDocument{newEnvelope("report"), id, scaleIns}, func(out *ui.Output) {
		render.Report(out, env.Streams.Err, scaleIns)
	})
}

// resolveClusterID returns the ID of the selected cluster, or 0 if this machine has no samples. It queries
// PD only if the ID is not known locally.
func (o *historyOptions) resolveClusterID(ctx context.Context, env *Env, args []string) (uint64, error) {
	recorded, _ := os.ReadDir(filepath.Dir(env.SamplesDir(0)))
	if len(recorded) == 0 {
		return 0, nil
	}

	if meant := withDefaultCluster(env, o.Options); len(recorded) == 1 && len(args) == 0 && !meant.IsNamed() {
		return strconv.ParseUint(recorded[0].Name(), 10, 64)
	}

	sess, err := o.open(env, args)
	if err != nil {
		return 0, err
	}

	if sess.File != nil && len(o.PDEndpoints) == 0 {
		if id, err := state.ClusterOf(env.StateDir, sess.File.Path); err != nil || id != 0 {
			return id, err
		}
	}

	members, err := sess.PD.Members(ctx)
	if err != nil {
		return 0, err
	}

	return members.ClusterID, nil
}

// writePage writes the report as HTML. It refuses to overwrite a file that is not a report,
// and leaves the file untouched if renderPage fails.
func writePage(path string, renderPage func(io.Writer) error) error {
	old, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrPermission) { // it need not be a report
		return err
	}

	if len(old) > 0 && !bytes.Contains(old, []byte(render.PageMark)) {
		return failure.InvalidInput.New(
			path+" exists, and is not a report of ebb",
			"name another file, or delete this one first",
		)
	}

	var page bytes.Buffer
	if err := renderPage(&page); err != nil {
		return err
	}

	return os.WriteFile(path, page.Bytes(), 0o600) // private, because it contains host names
}
