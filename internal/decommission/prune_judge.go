package decommission

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/finding"
	"ebb/topology"
)

// judging collects what speaks for and against the pruning of a target.
type judging struct {
	*pruning
	findings []finding.Finding
}

func (j *judging) add(result finding.Result, check, summary, next string, evidence ...string) {
	j.findings = append(j.findings, finding.Finding{
		Name:     check,
		Result:   result,
		Stores:   []cluster.StoreID{j.target.StoreID},
		Summary:  summary,
		Next:     next,
		Evidence: evidence,
	})
}

func (j *judging) refuse(check, summary, next string, evidence ...string) {
	j.add(finding.Problem, check, j.target.name()+": "+summary, next, evidence...)
}

// judge is all that speaks for and against the pruning of the target.
func (w *pruning) judge(ctx context.Context, snap *cluster.Snapshot) []finding.Finding {
	t, s := w.target, snap.Store(w.target.StoreID)
	left := w.census.Left(ctx, t.StoreID)
	if slices.Contains(snap.Recovered, t.StoreID) && left.Result != finding.OK {
		left.Next = cluster.KeepOff + "; then run the command again"
	}

	j := &judging{pruning: w, findings: []finding.Finding{left}}
	if w.err != nil {
		j.notSeen()
		return j.findings
	}

	for _, objection := range t.Objections {
		j.refuse("paths", objection, "find out whose data is there, then delete it by hand")
	}

	for _, kept := range t.Kept {
		next := "delete by hand what is left of this store there"
		if kept.Withheld {
			next = "to delete it as well: " + w.command()
		}

		j.add(finding.Warning, "paths", kept.Reason, next)
	}

	if s.Gone() { // a store in use holds Regions, and its process has to go on: that was said
		j.status()
	}

	j.service(snap)
	j.data()

	switch {
	case !w.found():
		j.add(finding.Warning, "host",
			fmt.Sprintf("nothing of store %d is on %s: it is another machine, or its disk was emptied", t.StoreID,
				t.Host),
			"if its old disk still exists, delete the data there before that machine joins the network again")
	case finding.Verdict(j.findings) == finding.OK:
		j.add(finding.OK, "host",
			fmt.Sprintf("all files and processes to be removed on %[2]s belong to %[1]s only", t.name(), t.Host), "")
	}

	return j.findings
}

// command is the one that prunes the target alone.
func (w *pruning) command() string {
	return fmt.Sprintf("%s -N %s", strings.TrimSpace("ebb prune "+w.Cluster), w.target.name())
}

// found reports whether this is the machine of the store: an address alone can lead to another one by
// now, on which nothing is left to delete either.
func (w *pruning) found() bool {
	t, s := w.target, w.seen
	its := s.Advertised == "" || topology.SameAddress(s.Advertised, t.Address)
	begun := t.BegunOn != "" && t.BegunOn == s.Machine

	return t.StoreID == 0 || begun || its && (s.Advertised != "" || w.hasData() || s.Units[t.Unit].Exists())
}

// hasData reports whether a directory has data of the store.
func (w *pruning) hasData() bool {
	return slices.ContainsFunc(w.dataDirs(), func(dir string) bool { return w.seen.Dirs[dir].Data })
}

func (w *pruning) dataDirs() []string {
	dirs := slices.Clone(w.target.Instance.DataDirs)
	for _, kept := range w.target.Kept {
		if kept.Data {
			dirs = append(dirs, kept.Path)
		}
	}

	return dirs
}

// notSeen says what becomes of a host that could not be asked.
func (j *judging) notSeen() {
	t, why := j.target, j.err.Error()
	switch {
	case j.Destroyed && (!j.loggedIn || errors.Is(j.err, ErrNoDeployDir)): // another machine, with another key, can have its address
		j.add(finding.Warning, "host",
			fmt.Sprintf("nothing of %s is deleted, because ebb cannot inspect its host", t.name()), "", why)
	case errors.Is(j.err, ErrNoDeployDir):
		j.add(finding.Warning, "host",
			fmt.Sprintf("%s is still to be cleaned by hand on %s: %v", t.name(), t.Host, ErrNoDeployDir),
			"delete its service and its data there. When the hosts of all Tombstone stores are clean, pd-ctl store remove-tombstone removes their records",
			why)
	case !j.Unreachable(j.err): // a host that answers wrongly is not down
		j.add(finding.Unknown, "host", fmt.Sprintf("could not inspect host %s of %s", t.Host, t.name()),
			hintOr(j.err, "name a key with -i FILE, or repair the login, and run the command again"), why)
	case j.SkipUnreachable, t.Node == "": // without a node: an earlier run has left it for later
		next := ""
		if t.StoreID != 0 && j.census.stores[t.StoreID] == nil { // else the finding on PD's records says it
			next = fmt.Sprintf("if the machine was destroyed: ebb prune %s -N %d --destroyed", j.Cluster, t.StoreID)
		}

		j.add(finding.Warning, "host",
			fmt.Sprintf("%s is still to be cleaned: its host %s cannot be reached", t.name(), t.Host), next, why)
	default:
		j.add(finding.Unknown, "host", fmt.Sprintf("could not inspect host %s of %s", t.Host, t.name()),
			finding.Choose(1,
				"restore SSH access",
				"to clean it later: "+j.command()+" --skip-unreachable",
				"if the machine was destroyed: "+j.command()+" --destroyed"), why)
	}
}

// hintOr is what an error advises, or else another advice.
func hintOr(err error, otherwise string) string {
	hinted, ok := errors.AsType[interface {
		error
		Hint() string
	}](err)
	if ok && hinted.Hint() != "" {
		return hinted.Hint()
	}

	return otherwise
}

// status: the store itself must agree that it has left. PD may have called it Tombstone too early, and
// whoever is between here and PD may say anything.
func (j *judging) status() {
	t, s := j.target, j.pruning.status
	if s == nil {
		// A TiKV that PD calls Tombstone ends right after each start, and serves nothing.
		serves := j.seen.Units[t.Unit].Active == "active" && len(j.seen.Listening(&t.Place)) > 0
		if serves && t.StatusAddress != "" {
			j.add(finding.Unknown, "drained",
				fmt.Sprintf("%s still runs, and could not be asked whether it leads Regions: its status port does not answer",
					t.name()),
				fmt.Sprintf("let this machine reach %s; or stop the process with systemctl stop %s, and run the command again",
					t.StatusAddress, t.Unit))
		}

		return
	}

	all := pathsOf(t.Dirs)
	for _, kept := range t.Kept {
		all = append(all, kept.Path)
	}

	if s.DataDir != "" && !slices.ContainsFunc(all, func(dir string) bool { return within(s.DataDir, dir) }) {
		j.refuse("identity", "the process at its status port uses "+s.DataDir+", which is none of its directories",
			"another store can run at this address: find out which")
	}

	holds := fmt.Sprintf("%s and %s", cluster.Plural(s.Regions, "Region"), cluster.Plural(s.Leaders, "leader"))
	switch {
	case s.Regions == 0 && s.Leaders == 0:
	case t.StoreID == 0: // it can be a store that PD knows under another address
		j.refuse("drained", "PD has no store at this address, but the process there holds "+holds,
			"let it run, and find its store with "+strings.TrimSpace("ebb display "+j.Cluster))
	default:
		j.refuse("drained", "PD says Tombstone, but its process still holds "+holds,
			"check that this is the right PD; if it is, stop the process, keep its data, and run the command again in two minutes")
	}
}

// service: a unit of this name that runs something else belongs to others, who reused the name or the
// host. Whoever else uses the directories or the ports is not stopped with the unit.
func (j *judging) service(snap *cluster.Snapshot) {
	t, u := j.target, j.seen.Units[j.target.Unit]

	for name, unit := range j.seen.Units {
		if unit.Load != "masked" && unit.FragmentPath != "" && path.Dir(unit.FragmentPath) != j.seen.UnitFiles {
			j.refuse("identity",
				fmt.Sprintf("unit %s comes from %s, not from %s", name, unit.FragmentPath, j.seen.UnitFiles),
				"find out whose unit that is")
		}
	}

	if u.Exists() && u.Load != "masked" && !strings.Contains(u.ExecStart, t.DeployDir+"/") {
		j.refuse("identity", fmt.Sprintf("unit %s does not run anything below %s", t.Unit, t.DeployDir),
			"find out whose unit that is", u.ExecStart)
	}

	if !u.Exists() || !u.Running() {
		for _, p := range j.seen.Processes {
			j.refuse("identity",
				fmt.Sprintf("unit %s does not run, but process %s uses its directories", t.Unit, p.PID),
				"find out what that process is, and stop it", p.Command)
		}

		if ports := j.seen.Listening(&t.Place); len(ports) > 0 {
			j.refuse("identity",
				fmt.Sprintf("unit %s does not run, but something listens on its ports %v", t.Unit, ports),
				"find out what listens there, and stop it")
		}
	}

	if foreign(j.seen.PDs, snap.Members, j.PDs) {
		j.refuse("identity",
			fmt.Sprintf("%s on %s is started with a PD that this cluster does not have: %s", t.Unit, t.Host,
				strings.Join(j.seen.PDs, ", ")),
			"find out whose it is; if it is of this cluster, delete it by hand")
	}

	if err := t.replaced(j.census.stores, j.seen.Advertised); err != nil {
		j.refuse("identity", err.Error(), "leave the old record in PD until that store has left too")
	}
}

// clockSkew is how much the clocks of two hosts may differ.
const clockSkew = 10 * time.Minute

// data: the data has to be there, on a disk that is mounted, and no one else may use it.
func (j *judging) data() {
	t, u := j.target, j.seen.Units[j.target.Unit]
	missing := slices.ContainsFunc(t.Dirs, func(d Dir) bool {
		return d.Kind == string(topology.DataDir) && !j.seen.Dirs[d.Path].Exists
	})

	switch gone := t.StoreID != 0 && (missing || !j.hasData()); {
	case gone && u.FragmentPath != "": // prune removes the unit first, so it was not ebb that deleted the data
		j.refuse("paths", fmt.Sprintf("unit %s is there, but not all data: a disk may not be mounted", t.Unit),
			"mount the disk; if the data was deleted by hand, delete "+path.Join(j.seen.UnitFiles, t.Unit)+" too, and run the command again",
			pathsOf(t.Dirs)...)
	case gone && !j.hasData() && j.seen.Disk != "": // a new operating system has no unit either
		j.refuse("paths", fmt.Sprintf("no data is left, but a disk of %s is not mounted: %s", t.Host, j.seen.Disk),
			"mount the disk to see what it holds, and run the command again", pathsOf(t.Dirs)...)
	}

	// PD makes the id of a cluster from the time at which it begins, in Unix seconds (InitOrGetClusterID, PD
	// 2.0 to master). Of a store without a record in PD, data that was there before is another one's.
	began := time.Unix(int64(j.plan.ClusterID>>32), 0)
	for _, dir := range j.dataDirs() {
		since := j.seen.Dirs[dir].Since
		if t.StoreID == 0 && !j.KeepData && !since.IsZero() && began.Sub(since) >= clockSkew {
			j.refuse("identity",
				fmt.Sprintf("its data is from %s, and this cluster only from %s: it is another cluster's",
					since.UTC().Format(time.DateOnly), began.UTC().Format(time.DateOnly)),
				"keep it: if the PDs of that cluster are lost, it can be brought back with ebb pd restore. To remove the node all the same, add --keep-data, or move the data away")

			break
		}
	}

	for _, dir := range t.AllDirs() {
		j.dir(dir)
	}
}

// dir: a directory that goes must be where it seems to be, and no one else may use it.
func (j *judging) dir(d Dir) {
	seen, at := j.seen.Dirs[d.Path], fmt.Sprintf("%s directory %s", d.Kind, d.Path)
	mounts := slices.DeleteFunc(slices.Clone(j.seen.Mounts), func(mount string) bool {
		return mount == d.Path || !within(mount, d.Path)
	})

	switch {
	case !seen.Exists:
		return
	case seen.Resolved != d.Path:
		j.refuse("paths", fmt.Sprintf("%s is, or lies behind, a symbolic link to %s", at, seen.Resolved),
			"remove it by hand, when nothing else uses its target")
	case len(mounts) > 0:
		j.refuse("paths", fmt.Sprintf("something is mounted below %s: %s", at, strings.Join(mounts, ", ")),
			"unmount it first")
	case j.seen.isMount(d.Path) && j.KeepData:
		j.refuse("paths", at+" is a mount point and cannot be renamed",
			"leave --keep-data out to delete its contents, or move them by hand")
	}

	for _, other := range j.target.Others {
		if target := j.seen.Dirs[other].Resolved; within(target, seen.Resolved) {
			j.refuse("paths", fmt.Sprintf("%s holds %s, which an instance that remains uses", at, target),
				"clean this node by hand, then run the command again")
		}
	}
}
