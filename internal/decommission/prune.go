package decommission

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
	"ebb/topology"
)

// HostsAtOnce is how many hosts are worked on at the same time.
const HostsAtOnce = 16

// PruneTarget is a node whose store has left. Dirs are those that go.
type PruneTarget struct {
	Place
	// StatusAddress is "host:port" of its status server; "" when it has none.
	StatusAddress string `json:"status_address,omitempty"`
	// Objections are reasons against pruning the node at all, such as a second store at its address.
	Objections []string `json:"objections,omitempty"`
	// Kept are directories of the instance that stay, because another instance or the system uses
	// them.
	Kept []KeptDir `json:"kept,omitempty"`
	// Others are the directories of whoever remains on the host.
	Others []string `json:"others,omitempty"`
	// Exporters go with the last instance of a host.
	Exporters []PruneExporter `json:"exporters,omitempty"`

	// Instance is the node as the topology has it, or had it.
	Instance *topology.Instance `json:"-"`
	// Noted: an earlier run has noted that the host is still to be cleaned, and BegunOn is the machine
	// on which it has begun to.
	Noted   bool   `json:"-"`
	BegunOn string `json:"-"`
	// Successor is the store that has its address now; nil for none. No host is asked then.
	Successor *cluster.Store `json:"-"`
	// Destroyed is set when a person says so of its machine, and nothing that ebb saw contradicts it.
	Destroyed bool `json:"-"`
}

// KeptDir is a directory that is not deleted.
type KeptDir struct {
	Path string `json:"path"`
	Data bool   `json:"-"` // of the store
	// Reason is one sentence that names the directory and who uses it.
	Reason string `json:"reason"`
	// Withheld: it stays only because it was not agreed to.
	Withheld bool `json:"-"`
}

// PruneExporter is a monitoring agent of the host.
type PruneExporter struct {
	Unit string `json:"unit"`
	Dirs []Dir  `json:"dirs"`
}

// name is the node, or the address of a store that the topology does not have.
func (t *PruneTarget) name() string {
	if t.Node != "" {
		return t.Node
	}

	return t.Address
}

// AllDirs are the directories that go with the target, also those of exporters.
func (t *PruneTarget) AllDirs() []Dir {
	dirs := slices.Clone(t.Dirs)
	for _, e := range t.Exporters {
		dirs = append(dirs, e.Dirs...)
	}

	return dirs
}

// Parts are the directories and exporters that go from the host with the target.
func (t *PruneTarget) Parts() []string {
	parts := pathsOf(t.AllDirs())
	for _, e := range t.Exporters {
		parts = append(parts, e.Unit)
	}

	return parts
}

// KeepTo leaves on the host what is not among the parts that were agreed to. why ends the sentence
// about what stays.
func (t *PruneTarget) KeepTo(agreed []string, why string) {
	stays := func(what string, data bool) {
		reason := fmt.Sprintf("%s stays on %s: %s", what, t.Instance.Host, why)
		t.Kept = append(t.Kept, KeptDir{Path: what, Data: data, Withheld: true, Reason: reason})
	}

	all := t.Dirs

	t.Dirs = nil
	for _, d := range all {
		if slices.ContainsFunc(agreed, func(part string) bool { return within(d.Path, part) }) {
			t.Dirs = append(t.Dirs, d)
			continue
		}

		stays(d.Path, d.Kind == string(topology.DataDir))

		for _, part := range agreed {
			if within(part, d.Path) {
				t.Dirs = append(t.Dirs, Dir{Path: part, Kind: d.Kind})
			}
		}
	}

	t.Exporters = slices.DeleteFunc(t.Exporters, func(e PruneExporter) bool {
		if slices.Contains(agreed, e.Unit) {
			return false
		}

		stays(e.Unit, false)

		return true
	})
}

// Withheld is what stays only because it was not agreed to.
func (t *PruneTarget) Withheld() []KeptDir {
	return slices.DeleteFunc(slices.Clone(t.Kept), func(k KeptDir) bool { return !k.Withheld })
}

// Changes of prune.
const (
	StepStopUnit           change.Kind = "stop-unit"
	StepVerifyStopped      change.Kind = "verify-stopped"
	StepRemoveUnitFile     change.Kind = "remove-unit-file"
	StepDelete             change.Kind = "delete"
	StepEmpty              change.Kind = "empty" // a mount point: its contents
	StepRename             change.Kind = "rename"
	StepCleanLater         change.Kind = "clean-later"
	StepCleaned            change.Kind = "cleaned" // nothing is left to do on the host
	StepRemoveFromTopology change.Kind = "remove-from-topology"
	StepRemoveTombstone    change.Kind = "remove-tombstone"
)

// PruneRequest is what the user asks for, and what it is done with.
type PruneRequest struct {
	PD       PD
	Targets  []PruneTarget
	Topology string // path of the file, "" when there is none
	Editor   Topology
	// PDs are the PD nodes of the topology (host:port). PD itself can have other names.
	PDs []string
	// KeepData renames directories instead of deleting them.
	KeepData bool
	// SkipUnreachable takes nodes whose host cannot be reached out of the topology, and leaves their
	// cleaning for later.
	SkipUnreachable bool
	// Destroyed is the word of a person that the machines do not exist any more. Where one answers
	// all the same and has the store on it, it is cleaned.
	Destroyed bool
	// Postpone leaves out the targets that cannot be cleaned now, in place of refusing all.
	Postpone bool
	// Cluster names the cluster on a command line, for advice.
	Cluster string
	// Clean reports whether the host of a store was seen clean already.
	Clean func(*cluster.Store) bool
	Now   time.Time
	// Host connects to the machine of a target, and Unreachable reports that it could not, whatever the
	// login is.
	Host        func(ctx context.Context, p *Place) (Host, error)
	Unreachable func(error) bool
	// Find completes a target that the topology does not have with what its host says of it.
	Find func(ctx context.Context, h Host, target *PruneTarget) error
	// Status asks the process of a store what it holds; nil if it does not answer.
	Status func(ctx context.Context, h Host, address string) *StoreStatus
	// Note records that the host of a target is clean, or that it is still to be cleaned.
	Note  func(ctx context.Context, target *PruneTarget, clean bool) error
	Sleep func(ctx context.Context, d time.Duration) error
	// Say is told of a long wait.
	Say func(text string)
}

// StoreStatus is what the process behind a store's status port says.
type StoreStatus struct {
	DataDir string // "" when it did not say
	Regions int
	Leaders int // 0 as well when it did not say
}

// PrunePlan is what prune will do, with the targets that it was made from.
type PrunePlan struct {
	*change.Plan
	Targets []PruneTarget `json:"targets"`
	// Postponed are the targets that were left out, and why.
	Postponed []Postponed `json:"-"`
}

// Postponed is a target that cannot be cleaned now.
type Postponed struct {
	Target *PruneTarget
	Err    error
}

// pruning is the cleaning of one target.
type pruning struct {
	*PruneRequest
	plan   *change.Plan
	target *PruneTarget
	census *Census
	// seen is what its host says, and err why it was not asked.
	seen *Seen
	err  error
	// loggedIn is set if a machine at its address has let ebb in.
	loggedIn bool
	status   *StoreStatus
	host     Host // nil before the first step there
	left     int  // steps that are still to be made
}

// ErrNoDeployDir is the error for a store that was not deployed as tiup does it: PD names no deploy
// directory.
var ErrNoDeployDir = errors.New("PD does not know where it was deployed")

// PlanPrune asks PD and the hosts, and plans the cleaning of stores that have left: first the machines,
// side by side, then the topology, and PD's records last. They are the lock on the door: a TiKV whose
// record is gone joins the cluster again with its old data. So they stay until the host of every
// Tombstone store was seen clean, whatever was said about it.
//
// The targets of one machine are worked on one after the other: a directory that two of them share is
// planned for the last. A target whose step fails stays in the topology and in PD; the other machines
// go on.
func PlanPrune(ctx context.Context, snap *cluster.Snapshot, req PruneRequest) (*PrunePlan, error) {
	census, err := Settle(ctx, snap, &req)
	if err != nil {
		return nil, err
	}

	asked := &Request{PD: req.PD, Topology: req.Topology, Cluster: req.Cluster}
	for i := range req.Targets {
		asked.Targets = append(asked.Targets, Target{StoreID: req.Targets[i].StoreID, Node: req.Targets[i].Node})
	}

	p := newPlanner(VerbPrune, snap, asked)
	p.SideBySide, p.Findings = HostsAtOnce, append(p.Findings, p.pd())
	if running, err := req.PD.Operators(ctx, ""); err == nil { // else PD cancels them itself, some minutes later
		futile := diagnose.WaitForDead(running, cluster.IndexStores(snap.Stores), snap.ReadAt)
		p.planCancel(slices.DeleteFunc(futile, func(f diagnose.Futile) bool { return !p.leaving[f.Store] }))
	}

	all := make([]*pruning, len(req.Targets))
	judged := make([][]finding.Finding, len(all))

	change.SideBySide(HostsAtOnce, len(all), func(i int) {
		all[i] = &pruning{PruneRequest: &req, plan: p.Plan, target: &req.Targets[i], census: census}
		all[i].look(ctx)
		judged[i] = all[i].judge(ctx, snap)
	})

	plan := &PrunePlan{Plan: p.Plan, Targets: req.Targets}
	var late []*cluster.Store

	cleaned := all[:0:0]
	for i, w := range all {
		err := change.Err(VerbPrune, judged[i])
		if err != nil && req.Postpone {
			plan.Postponed = append(plan.Postponed, Postponed{w.target, err})
			judged[i] = asWarnings(judged[i])
		} else {
			cleaned = append(cleaned, w)
		}

		p.Findings = append(p.Findings, judged[i]...)

		clean := (err == nil || !req.Postpone) && w.planSteps()
		if s := snap.Store(w.target.StoreID); s != nil && !clean {
			late = append(late, s)
		}
	}

	for i := range p.Stores {
		p.planStopEviction(&p.Stores[i], UndoRecord{}, false)
	}

	p.planRemoval(cleaned, late, &req)

	return plan, ctx.Err()
}

// asWarnings are findings that stop only what they are about.
func asWarnings(findings []finding.Finding) []finding.Finding {
	findings = slices.DeleteFunc(slices.Clone(findings), func(f finding.Finding) bool { return f.Result == finding.OK })
	for i := range findings {
		findings[i].Result = finding.Warning
	}

	return findings
}

// look asks the host about the target.
func (w *pruning) look(ctx context.Context) {
	t := w.target
	if t.Successor != nil {
		w.err = fmt.Errorf("%s has its address", t.Successor)
		return
	}

	h, err := w.Host(ctx, &t.Place)
	w.loggedIn = err == nil
	if err == nil && t.Unit == "" {
		err = w.Find(ctx, h, t)
	}

	if w.err = err; err != nil {
		return
	}

	others := slices.Concat(t.Others, w.dataDirs())
	if w.seen, w.err = t.Look(ctx, h, Delete, w.Now, t.Exporters, others); w.err == nil && t.StatusAddress != "" {
		w.status = w.Status(ctx, h, t.StatusAddress)
	}
}

// planRemoval ends the plan: the topology, then PD's records.
func (p *planner) planRemoval(all []*pruning, late []*cluster.Store, req *PruneRequest) {
	all = slices.DeleteFunc(slices.Clone(all), func(w *pruning) bool { return w.target.Node == "" })
	if req.Topology != "" && len(all) > 0 {
		var nodes []string
		for _, w := range all {
			nodes = append(nodes, w.target.Node)
		}

		p.Add(change.Step{
			Kind:   StepRemoveFromTopology,
			Nodes:  nodes,
			Undo:   "from the backup that is made beside it",
			Always: true,
			Text: fmt.Sprintf("remove %s from %s", cluster.Plural(len(nodes), "node"),
				change.TopologyName(req.Topology)),
			Do: func(ctx context.Context) (string, error) {
				var done []*Place
				for _, w := range all {
					if w.left == 0 {
						done = append(done, &w.target.Place)
					}
				}

				return removeNodes(ctx, req.PD, req.Editor, done)
			},
		})
	}

	if unclean := append(req.unclean(p.snap.Stores, true), late...); len(unclean) > 0 {
		f := finding.Finding{
			Name:    "records",
			Result:  finding.Warning,
			Stores:  cluster.StoreIDs(unclean),
			Summary: stayListed(unclean, p.snap.PDVersion),
		}

		if len(late) > 0 && !req.Destroyed && p.Err() == nil { // a refusal has its own advice
			prune := strings.TrimSpace("ebb prune " + req.Cluster)
			f.Next = finding.Choose(1,
				"if the host comes back: "+prune,
				fmt.Sprintf("if the machine was destroyed: %s -N %s --destroyed", prune,
					cluster.Join(cluster.StoreIDs(late), ",")))
		}

		p.Findings = append(p.Findings, f)

		return
	}

	ids := cluster.StoreIDs(cluster.StoresThat(p.snap.Stores, isTombstone))
	slices.Sort(ids)

	p.Add(change.Step{
		Kind: StepRemoveTombstone,
		Done: len(ids) == 0,
		Text: fmt.Sprintf("remove %s from PD", cluster.StoresText(ids)),
		Do:   func(ctx context.Context) (string, error) { return "", req.removeRecords(ctx) },
	})
}

func isTombstone(s *cluster.Store) bool { return s.State == cluster.Tombstone }

// replaced is an error if another store has the address of the place, or advertised, which is what is
// started there: its data would be in the same directories.
func (p *Place) replaced(stores cluster.Stores, advertised string) error {
	for _, s := range stores {
		its := topology.SameAddress(s.Address, p.Address) ||
			advertised != "" && topology.SameAddress(s.Address, advertised)
		if its && !s.Gone() && s.ID != p.StoreID {
			return fmt.Errorf("%s stays as it is: %s is there by now", p.Address, s)
		}
	}

	return nil
}

// removeNodes takes the nodes of stores out of the topology, but for those where another store is by
// now.
func removeNodes(ctx context.Context, pd PD, topo Topology, places []*Place) (string, error) {
	stores, _, err := pd.Stores(ctx)
	if err != nil {
		return "", fmt.Errorf("read the stores before the topology is changed: %w", err)
	}

	var nodes []string
	for _, p := range places {
		if p.replaced(cluster.IndexStores(stores), "") == nil {
			nodes = append(nodes, p.Node)
		}
	}

	if len(nodes) == 0 {
		return "", &change.SkipError{Why: "the topology stays as it is: no host is clean, or other stores are there by now"}
	}

	return topo.RemoveNodes(nodes)
}

func (r *PruneRequest) removeRecords(ctx context.Context) error {
	// Deleting may have taken hours: other stores may have become Tombstone since.
	stores, _, err := r.PD.Stores(ctx)
	if err != nil {
		return fmt.Errorf("read the stores before their records go: %w", err)
	}

	if others := r.unclean(stores, true); len(others) > 0 {
		return &change.SkipError{Why: stayListed(others, "")}
	}

	return r.PD.RemoveTombstones(ctx)
}

// unclean are the Tombstone stores whose hosts were not seen clean, but for the targets that are being
// cleaned. PD removes the records of all Tombstone stores at once.
func (r *PruneRequest) unclean(stores []cluster.Store, cleaning bool) []*cluster.Store {
	return cluster.StoresThat(stores, func(s *cluster.Store) bool {
		mine := cleaning && slices.ContainsFunc(r.Targets, func(t PruneTarget) bool { return t.StoreID == s.ID })
		return isTombstone(s) && !mine && !r.Clean(s)
	})
}

// RecordsLeft reports whether PD has records of nothing but stores whose hosts were seen clean. A run
// that was cut off between the topology and PD leaves such.
func (r *PruneRequest) RecordsLeft(stores []cluster.Store) bool {
	return len(cluster.StoresThat(stores, isTombstone)) > 0 && len(r.unclean(stores, false)) == 0
}

// StayListed says why PD still lists Tombstone stores, and until when; "" if there is no reason.
func (r *PruneRequest) StayListed(snap *cluster.Snapshot) string {
	unclean := r.unclean(snap.Stores, false)
	if len(unclean) == 0 {
		return ""
	}

	return stayListed(unclean, snap.PDVersion)
}

// recordsLast is how long PD keeps the record of a Tombstone store after its last heartbeat
// (gcTombstoneInterval, PD 6.5 to master).
const recordsLast = 30 * 24 * time.Hour

func stayListed(stores []*cluster.Store, pdVersion string) string {
	ids := cluster.StoreIDs(stores)
	until := ""

	if cluster.ParseRelease(pdVersion).AtLeast(6, 5) {
		last := slices.MaxFunc(stores, func(a, b *cluster.Store) int {
			return a.LastHeartbeat.Compare(b.LastHeartbeat)
		})
		until = " until " + last.LastHeartbeat.Add(recordsLast).UTC().Format(time.DateOnly)
	}

	if len(ids) == 1 {
		return fmt.Sprintf("%s stays listed as Tombstone%s, so that its old disk cannot join again",
			cluster.StoresText(ids), until)
	}

	return fmt.Sprintf("%s stay listed as Tombstone%s, so that their old disks cannot join again",
		cluster.StoresText(ids), until)
}

// FindInstance asks a host for what PD does not know of a store: its unit and its data. A host on which
// nothing of it is left has a unit that does not exist. An objection says why its data cannot be found.
func FindInstance(ctx context.Context, h Host, in *topology.Instance) (objection string, err error) {
	if in.DeployDir == "" {
		return "", fmt.Errorf("find %s on its host: %w", in.ID, ErrNoDeployDir)
	}

	// The scripts of TiKV name the data directory, and so does the configuration of TiFlash.
	const find = `for f in /etc/systemd/system/*.service "$HOME"/.config/systemd/user/*.service; do
  [ ! -f "$f" ] || ! grep '^ExecStart=' "$f" | grep -qF -- "$1/scripts/" || printf 'unit\t%s\n' "${f##*/}"
done
for f in "$1"/scripts/run_*.sh; do [ ! -f "$f" ] || sed -n 's/.*--data-dir[= ]*"\{0,1\}\([^" ]*\).*/data\t\1/p' "$f"; done
[ ! -f "$1/conf/tiflash.toml" ] || sed -n -e 's/^path *= *"\(.*\)".*/data\t\1/p' -e '/^ *dir *= *\[/{s/[][" ]//g;s/^dir=/data\t/p}' "$1/conf/tiflash.toml"
[ ! -d "$1" ] || ls "$1"/scripts/run_*.sh >/dev/null 2>&1 || echo unknown
echo end`

	out, err := h.Run(ctx, Command{Argv: []string{"sh", "-c", find, "sh", in.DeployDir}, ReadOnly: true})
	if err != nil {
		return "", fmt.Errorf("find %s on its host: %w", in.ID, err)
	}

	if !strings.HasSuffix(strings.TrimSpace(out), "end") {
		return "", fmt.Errorf("find %s on its host: the answer is not complete: %q", in.ID, out)
	}

	in.Unit = fmt.Sprintf("%s-%d.service", in.Role, in.Ports[0])
	for line := range strings.Lines(out) {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(line), "\t"); kind {
		case "unit":
			in.Unit = value
		case "unknown":
			objection = fmt.Sprintf("%s has no scripts of tiup, so its data cannot be found", in.DeployDir)
		case "data":
			for dir := range strings.SplitSeq(value, ",") {
				if path.IsAbs(dir) {
					in.DataDirs = append(in.DataDirs, path.Clean(dir))
				}
			}
		}
	}

	return objection, nil
}
