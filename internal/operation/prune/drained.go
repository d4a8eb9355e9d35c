package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/host"
	"ebb/internal/host/statusapi"
	"ebb/internal/plan/preflight"
	"ebb/internal/text/humanize"
	"ebb/pdclient/cluster"
)

const (
	// minHeartbeatAge is the minimum age of a Tombstone store's last heartbeat. PD rejects heartbeats from
	// such a store, and a live TiKV sends one every 10 s.
	minHeartbeatAge = 12 * time.Second
	// regionReportDelay is how long a Region may take to report its leader to a PD leader that is new
	// (TiKV pd-heartbeat-tick-interval, 60 s).
	regionReportDelay = 65 * time.Second
	// maxMetricLag is how long the metrics of a drained store may still count a Region. TiKV updates
	// tikv_raftstore_region_count every 10 s (8.5, region_info_accessor.rs), after it has destroyed the peer.
	maxMetricLag = 30 * time.Second
	// metricPollInterval is the time between two reads of those metrics.
	metricPollInterval = 2 * time.Second
)

// peerCounts holds PD's peer counts for all stores, which must confirm the Tombstone state before anything
// is deleted. PD marks a store Tombstone when its cache has nothing on it (by Region count through 8.5, by
// size in 9.0-beta.2 and master), but a newly elected PD leader knows the Regions only from storage.
type peerCounts struct {
	host.StoreList // Err is also set if the counts are incomplete
	cluster.RegionStats
}

func (p *planner) countPeers(ctx context.Context, stores host.StoreList) *peerCounts {
	c := &peerCounts{StoreList: stores}
	if c.Err != nil { // without the stores, every peer would look orphaned
		return c
	}

	stats, err := p.Cluster.Request.PD.RegionStats(ctx)
	if err != nil {
		c.Err = err
		return c
	}

	c.RegionStats = *stats
	c.Err = p.Cluster.Request.PD.CheckRegionGaps(ctx)

	return c
}

// waitForStableCounts waits until PD's data is old enough to evaluate, and sets p.counts. A store that has
// just become Tombstone still has a recent heartbeat, and a new PD leader does not yet know the leaders of
// all Regions. Once the number of leaderless Regions stops falling, the rest are considered permanently
// leaderless.
func (p *planner) waitForStableCounts(ctx context.Context) error {
	var wait time.Duration

	for _, td := range p.Teardowns {
		if s := p.Cluster.Snap.Store(td.StoreID); s != nil && s.Gone() {
			if age, heard := s.HeartbeatAge(p.Cluster.Snap.ReadAt); heard {
				wait = max(wait, minHeartbeatAge+preflight.ClockSlack-age)
			}
		}
	}

	stores := p.Cluster.SnapshotStores()
	p.leaderless = math.MaxInt

	for {
		if wait > 0 {
			if p.Cluster.Sleep(ctx, wait) != nil {
				break
			}

			stores = p.Cluster.ReadStores(ctx)
		}

		p.counts = p.countPeers(ctx, stores)

		// An increase means that the PD leader has changed again.
		before, n := p.leaderless, p.counts.Regions-p.counts.Leaders()
		p.leaderless = min(n, before)
		if n == 0 || n >= before {
			break
		}

		p.Cluster.Notify("PD reports no leader for %s; waiting %s in case the PD leader has just changed",
			humanize.Plural(n, "Region"), regionReportDelay)

		wait = regionReportDelay
	}

	return ctx.Err()
}

// checkDrained checks that the store is Tombstone or unknown to PD, and that no evidence contradicts this.
func (td *teardown) checkDrained(ctx context.Context, counts *peerCounts) finding.Finding {
	summary, next, err := td.findUse(ctx, counts)
	f := finding.Finding{
		Name:   drainedCheck,
		Result: finding.Inconclusive,
		Stores: []cluster.StoreID{td.StoreID},
	}
	f.Remediation = advice.Text("run the command again in a minute, after the Regions have sent heartbeats")

	switch leaderless := counts.Regions - counts.Leaders(); {
	case summary != "":
		f.Result, f.Summary, f.Remediation = finding.Problem, summary, next

	case td.planner.AwaitsResume:
		f.Summary = "PD was restored from a backup, and may not know all peers yet"
		f.Remediation = advice.New("resume the scheduling first: %v", advice.PDResume.On(td.Cluster.Request.ClusterArgs))

	case err != nil:
		f.Summary, f.Remediation = "could not count the peers of all Regions", advice.FromError(err, f.Remediation)
		f.Evidence = []string{err.Error()}

	case counts.Regions == 0:
		f.Summary = "PD reports no Regions: its cache may be empty"

	case leaderless > td.planner.leaderless:
		f.Summary = fmt.Sprintf("%d of %d Regions have no leader in PD's cache: the PD leader may have just changed",
			leaderless, counts.Regions)

	default:
		f.Result, f.Remediation = finding.OK, advice.Advice{}
		f.Summary = fmt.Sprintf("%s is removed, and none of the %d Regions has a peer on it", td.name(), counts.Regions)
	}

	if f.Result != finding.OK && slices.Contains(td.Cluster.Snap.Recovered, td.StoreID) {
		early := cluster.EarlyTombstone{Recovered: true, Stopped: td.Cluster.Snap.SchedulingStopReason()}
		f.Remediation = advice.Text(early.Advice() + "; then run the command again")
	}

	return f
}

// findUse describes any evidence that the store is still in use: its state, a peer in its Region list or
// in the peer counts, or a recent heartbeat. summary is empty if there is none.
//
// The counts in PD's store record are not used. They are copied under a different lock, so a stale copy
// can permanently overwrite a newer one (PD 8.1, BasicCluster.UpdateStoreStatus).
func (td *teardown) findUse(ctx context.Context, counts *peerCounts) (summary string, next advice.Advice, err error) {
	keep := advice.New("keep its data and restart its process, so that it registers with PD again; %v; "+
		"to check each peer: %v", advice.AfterRegistration(td.Cluster.Request.ClusterArgs), advice.Orphans.On(td.Cluster.Request.ClusterArgs))

	s := counts.Stores[td.StoreID]
	if !s.Gone() {
		next = advice.New("take it offline first: %v", td.CheckScaleIn())
		if s.Leaving() {
			next = advice.New("wait until PD has migrated its Regions: %v", advice.Watch.On(td.Cluster.Request.ClusterArgs))
		}

		return fmt.Sprintf("%s is %s, not Tombstone", s, s.StateName), next, nil
	}

	if td.StoreID == 0 { // the node could be any store that PD has no record of
		for other, peers := range counts.PeerCount {
			if counts.Stores[other] == nil && peers > 0 {
				return fmt.Sprintf(
					"PD has no record of this node, and Regions have %s on store %d, "+
						"which is also unknown to PD",
					humanize.Plural(peers, "peer"), other), keep, nil
			}
		}

		return "", advice.Advice{}, counts.Err
	}

	early, err := cluster.EvaluateTombstone(td.Cluster.Request.PD.RegionsOfStore(ctx, td.StoreID), td.StoreID, counts.Stores, counts.ReadAt)
	early.SetRecovery(td.Cluster.Snap, td.StoreID)

	switch {
	case early.Regions > 0 && s != nil:
		return early.Sentence(s), advice.Text(early.Advice()), nil

	case early.Regions > 0:
		return fmt.Sprintf("%s a peer on store %d, which is unknown to PD",
			humanize.PluralWithVerb(early.Regions, "Region", "still has", "still have"), td.StoreID), keep, nil

	case counts.PeerCount[td.StoreID] > 0:
		summary = "a Region gained a peer on " + td.String() + " during this check"
		next = advice.Text("run the command again")

	case s != nil:
		if age, heard := s.HeartbeatAge(counts.ReadAt); heard && age < minHeartbeatAge {
			summary = fmt.Sprintf("PD reports %s as Tombstone, but received a heartbeat from it %s ago",
				s, age.Round(time.Second))
			next = advice.Text("keep its data, and check that this is the right PD; " +
				"a Tombstone store sends no heartbeats")
		}
	}

	return summary, next, errors.Join(counts.Err, err)
}

// checkProcess verifies with the store's own process that it holds no Regions. PD may have marked it
// Tombstone too early, and responses from PD can be forged. drained is the result of checkDrained.
func (td *teardown) checkProcess(ctx context.Context, runner host.Runner, drained finding.Result) {
	// Only the host shows whose process has the address. A node without a store ID could be any store.
	if td.StoreID != 0 && td.mayHaveOtherProcess() {
		return
	}

	s, isSlow := td.waitForEmptyStatus(ctx, runner)
	isRunning := isListening(td.facts)

	// The process may have just started. In a job, nobody is there to run the command again.
	if s == nil && isRunning && td.planner.Approved && td.Cluster.Sleep(ctx, maxMetricLag) == nil {
		now, err := td.Inspect(ctx, runner, host.InspectProcesses)
		isRunning = err != nil || isListening(now)
		s, isSlow = td.waitForEmptyStatus(ctx, runner)
	}

	if s == nil && td.staleWait.status != nil { // only the process itself can report that its Regions are gone
		s, td.hasProcessExited = td.staleWait.status, !isRunning
	}

	if s == nil {
		// A Tombstone TiKV exits right after each start, so open ports are suspicious.
		if isRunning {
			td.reportUnreadStatus(isSlow)
		}

		return
	}

	td.checkStatus(s, drained)
}

// checkStatus refuses if the process at the store's address belongs to another store, or still holds Regions.
func (td *teardown) checkStatus(s *statusapi.StoreStatus, drained finding.Result) {
	own := slices.Concat(td.OwnDirs, td.Instance.DataDirs, td.dataDirs(), td.Retained)
	for _, kept := range td.deletionPlan.Refused {
		own = append(own, kept.Path)
	}

	usesOwnDir := slices.ContainsFunc(own, func(dir string) bool { return host.IsWithin(s.DataDir, dir) })
	if !usesOwnDir {
		td.refuse(identityCheck,
			"the process at its status port uses "+s.DataDir+", which is not one of its directories",
			advice.Text("check whether another store is running at this address"))
	}

	// The Regions of another store do not keep this node in the topology.
	isDeploymentFound := td.ownership != nil && td.ownership.Found()
	isOtherStore := td.StoreID != 0 && !usesOwnDir && !isDeploymentFound && td.staleWait.status == nil

	if isEmpty(s) || isOtherStore {
		td.staleWait.status = nil
		return
	}

	holds := humanize.Plural(s.Regions, "Region") + " and " + humanize.Plural(s.Leaders, "leader")

	switch {
	case td.StoreID == 0: // PD may know this store under another address
		td.refuse(drainedCheck, "PD has no store at this address, but the process there holds "+holds,
			advice.New("leave it running, and find its store ID: %v", advice.Display.On(td.Cluster.Request.ClusterArgs)))

	case td.facts == nil:
		td.refuse(drainedCheck, "PD reports it as Tombstone, but a process at its address holds "+holds,
			advice.Text("restore SSH access, so that ebb can tell whose process that is"))

	case !td.awaitStalePeers(s, drained):
		td.refuse(drainedCheck, "PD reports it as Tombstone, but its process still holds "+holds,
			advice.Text("check that this is the right PD; if it is, stop the process, keep its data, "+
				"and run the command again in two minutes"))
	}
}

// slowVariant is the variant of the statusCheck for a port that accepts connections, but responds too late.
const slowVariant = "slow"

// reportUnreadStatus reports a running store whose Region counts could not be read.
func (td *teardown) reportUnreadStatus(isSlow bool) {
	summary := td.name() + " is still running, and ebb could not check whether it leads Regions: "
	otherwise := ", or stop the process with systemctl stop " + td.Instance.Unit + "; then run the command again"

	if isSlow {
		td.AddFinding(finding.Inconclusive, statusCheck, summary+statusapi.ErrSlow.Error(), advice.Text("wait until its load falls"+otherwise))
		td.Findings[len(td.Findings)-1].Variant = slowVariant

		return
	}

	td.AddFinding(finding.Inconclusive, statusCheck, summary+"its status port gives no valid response",
		advice.Text("allow this machine to reach "+cmp.Or(td.Instance.StatusAddress, "its status port")+otherwise))
}

// mayHaveOtherProcess reports whether the process at the store's address may belong to another store.
func (td *teardown) mayHaveOtherProcess() bool {
	if td.facts == nil {
		return !td.isInTopology()
	}

	return td.hasForeignDeployment()
}

// hasForeignDeployment reports whether the unit and its process belong to another store. Conflicting evidence about
// the data alone does not show that, because values from PD can cause a conflict.
func (td *teardown) hasForeignDeployment() bool {
	if !td.isForeign {
		return false
	}

	return !td.isInTopology() || td.UsesForeignPD(td.facts)
}

// waitForEmptyStatus polls the status of the store's process until it reports no Regions. Its pauses add up to at
// most maxMetricLag. It returns the last response, or nil if there was none. In that case, isSlow reports
// whether the port accepted the connection and then timed out.
func (td *teardown) waitForEmptyStatus(ctx context.Context, runner host.Runner) (_ *statusapi.StoreStatus, isSlow bool) {
	if td.Instance.StatusAddress == "" {
		return nil, false
	}

	s, err := td.planner.Status(ctx, runner, td.Instance.StatusAddress)
	if err != nil || td.StoreID == 0 { // without a record in PD, nothing suggests that the store has drained
		return s, errors.Is(err, statusapi.ErrSlow)
	}

	if td.staleWait.status != nil { // the next retry reads the status again
		return s, false
	}

	hasTimedOut := false

	for left := maxMetricLag; left > 0 && !isEmpty(s); left -= metricPollInterval {
		if td.Cluster.Sleep(ctx, metricPollInterval) != nil {
			break
		}

		next, err := td.planner.Status(ctx, runner, td.Instance.StatusAddress)
		if errors.Is(err, statusapi.ErrSlow) && !hasTimedOut {
			hasTimedOut = true
			continue
		}

		if err != nil { // each further request could take its whole timeout
			td.hasProcessExited = !errors.Is(err, statusapi.ErrSlow)
			break
		}

		s = next
	}

	return s, false
}

// isListening reports whether the unit runs and has open ports. facts may be nil.
func isListening(facts *host.Facts) bool {
	return facts != nil && facts.Unit["ActiveState"] == "active" && facts.Ports != nil
}

func isEmpty(s *statusapi.StoreStatus) bool { return s.Regions == 0 && s.Leaders == 0 }
