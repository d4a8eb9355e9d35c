package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/engine/job"
	"ebb/internal/host"
	"ebb/internal/host/ownership"
	"ebb/internal/state"
	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/topology"
)

// CheckOwnership is the name of the check that proves who owns the directories of a store.
// If it passes, its summary is the evidence.
const CheckOwnership = "ownership"

// A HostDir is a directory on a host, as given to --confirm-dir.
type HostDir struct {
	// Host is a name or an address without brackets, and Path is absolute and clean.
	Host, Path string
}

// ParseHostDir parses "HOST:PATH". An IPv6 address is written in brackets.
func ParseHostDir(s string) (HostDir, error) {
	host, dir, ok := strings.Cut(s, ":/")
	if !ok {
		return HostDir{}, fmt.Errorf("invalid directory %q: want HOST:/PATH", s)
	}

	d := HostDir{strings.Trim(host, "[]"), "/" + strings.TrimSuffix(dir, "/")}

	return d, errors.Join(validate.Host(d.Host), validate.Path(d.Path))
}

// String returns the form that ParseHostDir accepts.
func (d HostDir) String() string { return net.JoinHostPort(d.Host, d.Path) }

// isInTopology reports whether the topology describes the store. Otherwise its instance comes from PD or
// from ebb's keys in PD, and is only a hint where to look.
func (td *teardown) isInTopology() bool { return td.Node != "" }

func (td *teardown) diskRecord() state.Disk { return td.planner.Disks.Of(td.StoreID, td.Address) }

// inspectOwnership collects the evidence in every directory that the store is known to have had. now must
// have been read immediately before.
func (td *teardown) inspectOwnership(ctx context.Context, h host.Runner, now host.StoreList) error {
	evidence, err := ownership.Inspect(ctx, h, td.ownershipRequest())
	if err != nil {
		return fmt.Errorf("inspect %s on its host: %w", td.Instance.ID, err)
	}

	td.ownership = evidence.Check(td.claim(now))
	td.Links = td.ownership.Links()

	// The store can have files where the topology does not point: after an edit of data_dir, or behind a link.
	in := *td.Instance
	in.OtherDirs = slices.Concat(in.OtherDirs, td.ownership.FurtherDirs(in.Directories()))
	in.MasterKeyFiles = lists.AppendNew(nil, slices.Concat(in.MasterKeyFiles, td.ownership.MasterKeyFiles())...)

	td.Instance = &in
	td.selectDeletions()

	return nil
}

// ownershipRequest returns every directory that the store is known to have had, and those of its neighbors.
func (td *teardown) ownershipRequest() ownership.Request {
	recorded := topology.DirsFor(td.Instance.Role, topology.DataDir, td.diskRecord().DataDirs...)

	return ownership.Request{
		Dirs:      slices.Concat(td.Instance.Directories(), td.Cluster.Topology.Monitored.Directories(), recorded),
		Protected: td.deletionPlan.ProtectedPaths(),
		Neighbors: td.deletionPlan.Others,
	}
}

func (td *teardown) claim(now host.StoreList) ownership.Claim {
	disk := td.diskRecord()
	claim := ownership.Claim{
		ClusterID:   td.Cluster.Snap.ClusterID(),
		StoreID:     td.StoreID,
		TiFlash:     td.Instance.Role == topology.RoleTiFlash,
		Addresses:   append(td.Instance.Addresses(), td.Address, td.Instance.StoreAddress),
		Stores:      now.Stores,
		ReadAt:      now.ReadAt,
		PDs:         td.Cluster.PDEndpoints(),
		DeployDir:   td.Instance.DeployDir,
		ExporterDir: td.Cluster.Topology.Monitored.DeployDir,
		Recorded:    ownership.Fingerprints{StoreID: disk.StoreID, Digests: disk.Fingerprints},
	}

	if s := now.Stores[td.StoreID]; s != nil {
		claim.Addresses = append(claim.Addresses, s.PeerAddress)
	}

	if td.isInTopology() {
		claim.TopologyDirs = td.Instance.DataDirs
		claim.RunningOn = td.runningOn
	}

	for _, dir := range td.planner.Confirmed {
		isTopologyHost := td.isInTopology() && topology.SameAddress(dir.Host, td.Instance.Host)
		if isTopologyHost || topology.SameAddress(dir.Host, td.Instance.ManageHost) {
			claim.Confirmed = append(claim.Confirmed, dir.Path)
		}
	}

	return claim
}

// proveDeletions obtains the proof for each directory that is to be removed. It returns an error for each
// directory without a proof, and for each data directory that stays but belongs to another store.
func (td *teardown) proveDeletions() []error {
	var failures []error

	td.proofs = make(map[topology.Directory]ownership.Proof)

	for _, dir := range td.deletionPlan.Deletions {
		proof, err := td.ownership.Prove(dir)

		switch {
		case err == nil:
			td.proofs[dir] = proof
		case !dir.IsExporter(): // see keepUnprovenExporters
			failures = append(failures, err)
		}
	}

	for _, dir := range td.directories() {
		isDeleted := slices.Contains(td.deletionPlan.Deletions, dir)
		isShared := slices.ContainsFunc(td.deletionPlan.Others, func(other string) bool { return host.IsWithin(other, dir.Path) })

		if err := td.ownership.Conflict(dir); err != nil && !isDeleted && !isShared {
			failures = append(failures, err)
		}
	}

	return failures
}

// reportOwnership adds the result of proveDeletions to the checks. Conflicting evidence fails the check,
// and missing evidence makes it inconclusive.
func (td *teardown) reportOwnership(failures []error) {
	for _, err := range failures {
		if conflict, ok := errors.AsType[*ownership.ConflictError](err); ok {
			td.isForeign = !td.ownership.Found()
			td.refuse(CheckOwnership,
				fmt.Sprintf("%s on %s does not belong to this store: %s", conflict.Dir, td.Instance.ManageHost, conflict.Reason),
				advice.Advice{})

			return
		}
	}

	var unproven, reasons []string

	for _, err := range failures {
		if missing, ok := errors.AsType[*ownership.UnprovenError](err); ok {
			unproven = lists.AppendNew(unproven, missing.Dir)
			reasons = lists.AppendNew(reasons, missing.Dir+": "+missing.Reason)
		}
	}

	if unproven == nil {
		td.reportProofs()
		return
	}

	td.addNodeFinding(finding.Inconclusive, CheckOwnership,
		fmt.Sprintf("nothing on %s proves that the store owns %s", td.Instance.ManageHost, strings.Join(unproven, ", ")),
		advice.New("if you have verified the ownership: %v", td.confirmCommand(unproven)),
		reasons...)
}

// confirmCommand returns the command that confirms directories. It keeps the other choices of this run.
func (td *teardown) confirmCommand(dirs []string) advice.Advice {
	dirs = lists.AppendNew(dirs, lists.Where(topology.PathsOf(td.directories()), td.ownership.IsConfirmed)...)

	options := lists.Map(dirs, func(dir string) advice.Option {
		return advice.ConfirmDir(HostDir{td.Instance.ManageHost, dir}.String())
	})

	return td.finishWith(job.CleanupNow, options...)
}

// reportProofs names the most significant evidence, and each directory that a person has confirmed.
func (td *teardown) reportProofs() {
	var best ownership.Proof

	for _, dir := range td.deletionPlan.Deletions {
		switch proof := td.proofs[dir]; {
		case proof.Basis() == ownership.Confirmation:
			td.AddFinding(finding.Warning, CheckOwnership,
				fmt.Sprintf("%s on %s will be removed without proof of ownership (--confirm-dir)", dir.Path, td.Instance.ManageHost),
				advice.Advice{}, proof.String())
		case proof.Basis() > best.Basis() && !dir.IsExporter():
			best = proof
		}
	}

	if best.Basis() != ownership.Empty {
		td.addNodeFinding(finding.OK, CheckOwnership, best.String(), advice.Advice{})
	}
}

// keepUnprovenExporters leaves the exporters on the host unless they are deployed as specified in the topology.
// They hold no data, so that is no reason to refuse.
func (td *teardown) keepUnprovenExporters() {
	dir := td.Cluster.Topology.Monitored.DeployDir

	isForeign := func(name string) bool {
		u := td.facts.Units[name]
		if !u.Exists() || u.IsMasked() {
			return false
		}

		return !u.RunsPath(dir+"/scripts/") || td.isLoadedElsewhere(u)
	}
	isUnproven := func(d topology.Directory) bool { return d.IsExporter() && td.proofs[d].Dir() != d }

	var reason string

	switch {
	case slices.ContainsFunc(td.deletionPlan.ExporterUnits, isForeign), slices.ContainsFunc(td.deletionPlan.Deletions, isUnproven):
		reason = "the topology specifies " + dir + ", but they are not deployed there"
	case !td.isInTopology() && !td.hasOwnFiles() && td.hasUnits(): // stored state alone must not make ebb stop a unit
		reason = "no file there shows that it was the host of " + td.name()
	default:
		return
	}

	td.AddFinding(finding.Warning, "paths", fmt.Sprintf("the exporters will remain on %s: %s", td.Instance.ManageHost, reason),
		advice.Text("if no other cluster uses them, remove them manually"))

	td.deletionPlan.ExporterUnits = nil
	td.deletionPlan.Deletions = lists.Without(td.deletionPlan.Deletions, topology.Directory.IsExporter)
}

// saveDisk records where the data of the store is, and how to recognize it without logs or PD's record.
func (td *teardown) saveDisk(ctx context.Context) error {
	disk := td.diskRecord()
	disk.Address = td.Address

	if td.ownership == nil {
		disk.StoreID = cmp.Or(td.StoreID, disk.StoreID)
		disk.DataDirs = lists.AppendNew(disk.DataDirs, td.Instance.DataDirs...)
	} else {
		f := td.ownership.Fingerprints()
		disk.StoreID, disk.Fingerprints = f.StoreID, f.Digests
		disk.DataDirs = lists.AppendNew(disk.DataDirs, topology.PathsOf(topology.Outermost(td.ownership.DataDirs()))...)
	}

	disk.OldCopy = lists.AppendNew(disk.OldCopy, td.ownOldCopy()...) // the settings that lead there can be deleted

	if disk.StoreID == 0 {
		return nil
	}

	return disk.Write(ctx, td.Cluster.State)
}

// SaveDisks records the data directories that [planner.Preview] has found, with their fingerprints.
func (p *planner) SaveDisks(ctx context.Context) error {
	for _, td := range p.Teardowns {
		if err := td.saveDisk(ctx); err != nil {
			return err
		}
	}

	return nil
}
