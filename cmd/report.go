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
	"ebb/internal/cli/ui"
	"ebb/internal/failure"
	"ebb/internal/observe/report"
	"ebb/internal/observe/sampling"
	"ebb/internal/state"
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
		Long: `Report on past scale-ins: how long each one took, when and why it stalled, and
the write latency during the migration.

--html saves a web page with charts of the Region counts and the write latency.
The page is self-contained and has no scripts.

The report is based on samples that ebb records when it starts a scale-in and
while it waits for one. The samples are kept on this machine for 30 days.` +
			readExitStatus(ExitInconclusive),
		Example: `  # Report on the scale-ins of the last two days
  ebb report

  # Save the report for one store as a web page
  ebb report prod -N 10.0.1.7:20160 --html report.html

  # Print selected fields as JSON
  ebb report -o json --jq '.scale_ins[] | [.store_id, .began, .last_seen]'`,
		Args: clusterArg,
		RunE: env.runE(opts.report),
	}

	opts.selection.register(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "2d", sinceUsage)
	c.Flags().StringVar(&opts.html, "html", "", "save the report as a web page in `FILE`")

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

	samples, err := report.Samples(sampling.Dir(&env.Env, id), time.Time{})
	if err != nil {
		return err
	}

	scaleIns := slices.DeleteFunc(report.Filter(report.ScaleIns(samples, env.Now()), o.nodes), func(s *report.ScaleIn) bool {
		return s.LastSeen.Before(since)
	})

	if len(scaleIns) == 0 {
		return failure.Inconclusive.New(
			"no matching scale-in was recorded on this machine",
			"ebb records only the scale-ins that it starts or watches; to show all of them, use --since 30d",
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

// resolveClusterID returns the ID of the selected cluster, or 0 if this machine has no samples. It needs
// PD only if the ID is not known locally.
func (o *historyOptions) resolveClusterID(ctx context.Context, env *Env, args []string) (uint64, error) {
	recorded, _ := os.ReadDir(filepath.Dir(sampling.Dir(&env.Env, 0)))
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

	sess.WarnIfRestored(ctx)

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
			path+" already exists and is not an ebb report",
			"choose another file name, or delete the file first",
		)
	}

	var page bytes.Buffer
	if err := renderPage(&page); err != nil {
		return err
	}

	return os.WriteFile(path, page.Bytes(), 0o600) // private, because it contains host names
}
