package cmd

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"ebb/cmd/render"
	"ebb/internal/failure"
	"ebb/internal/observe/sampling"
	"ebb/internal/session"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// findOnlySampledCluster returns the ID of the only cluster of which this machine has samples, or 0.
func findOnlySampledCluster(env *Env) uint64 {
	recorded, _ := os.ReadDir(filepath.Dir(sampling.Dir(&env.Env, 0)))
	if len(recorded) != 1 {
		return 0
	}

	id, _ := strconv.ParseUint(recorded[0].Name(), 10, 64) // 0 for a foreign file

	return id
}

// findClusterID returns the ID of the session's cluster, or 0. Without PD, a topology identifies the cluster that it
// was used with.
func (o *auditOptions) findClusterID(env *Env, sess *session.Session) uint64 {
	if sess.Snap != nil {
		return sess.Snap.ClusterID()
	}

	if sess.File == nil || len(o.PDEndpoints) > 0 {
		return 0
	}

	id, _ := state.ClusterOf(env.StateDir, sess.File.Path) // the caller reports that PD could not be read

	return id
}

// newReport returns the history with the facts that identify it. sess is nil if PD was not read.
func (o *auditOptions) newReport(env *Env, args []string, sess *session.Session, doc *auditDocument) *render.Audit {
	report := &render.Audit{
		History: &doc.History,
		Cluster: cluster.Ref{ID: doc.Cluster.ID, Name: withDefaultCluster(env, o.Options, args...).Cluster},
		Nodes:   o.nodes,
		Since:   o.since,
		Actor:   env.Actor,
		Version: env.Version,
		Now:     env.Now(),
	}

	if sess != nil {
		report.Cluster.Name, report.Now, report.HasRecords = sess.Name(), sess.Now(), true
	}

	return report
}

// savePage writes the report to the file of --html.
func (o *auditOptions) savePage(env *Env, report *render.Audit) error {
	if err := writePage(o.html, report.WritePage); err != nil {
		return err
	}

	env.printMessage(kindNote, "wrote %s", o.html)

	return nil
}

func newNoSamplesError() error {
	return failure.Inconclusive.New(
		"no matching scale-in was recorded on this machine",
		"ebb records only the scale-ins that it starts or watches; to show all of them, omit -N and --since",
	)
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
			path+" already exists and is not a report of ebb",
			"choose another file name, or delete the file first",
		)
	}

	var page bytes.Buffer
	if err := renderPage(&page); err != nil {
		return err
	}

	return os.WriteFile(path, page.Bytes(), 0o600) // private, because it contains host names
}
