// Package loss evaluates which Regions lose their majority if a set of stores is lost.
package loss

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// RiskNetwork is the risk that a store whose votes are counted is partitioned from the others.
const RiskNetwork = "network"

// A Func decides whether a Region survives the loss of some stores. Use cluster.EvaluateLoss for dead
// stores and cluster.EvaluateSuddenLoss for running ones.
type Func func(*cluster.Region, cluster.Stores, map[cluster.StoreID]bool, time.Time) cluster.LossVerdict

// A Summary describes the effect of losing some stores on the Regions that have a peer on them. It keeps
// counts and a few examples instead of the Regions.
type Summary struct {
	Stores []cluster.StoreID `json:"stores"`
	// Err is set if the Region scan was incomplete. The counts then prove nothing.
	Err     error `json:"-"`
	Regions int   `json:"regions"`
	Lost    int   `json:"lost"`
	// Groups counts the Regions by reason, in order of first occurrence.
	Groups []*Group `json:"groups,omitempty"`
	// LastTiFlash are the Regions that lose their last TiFlash replica.
	LastTiFlash Group `json:"last_tiflash"`
	// Partitioned are partitioned stores. Their votes are not counted, and Regions would be lost without them.
	Partitioned []cluster.StoreID `json:"partitioned,omitempty"`
	// PossiblyPartitioned are stores whose votes are counted although they may be partitioned.
	PossiblyPartitioned []cluster.StoreID `json:"possibly_partitioned,omitempty"`
	// MissingVotes explains the votes that the lost Regions lack on other stores.
	MissingVotes MissingVotes `json:"-"`

	// voters has the stores of the remaining voters. The value is true if one of their Regions would be
	// lost.
	voters map[cluster.StoreID]bool
	// unsized are the surviving Regions whose size in PD is 0; see ResolveUnsized. unverified is their
	// number if PD cannot report which of them have sent a heartbeat.
	unsized    []evaluatedRegion
	unverified int
}

type evaluatedRegion struct {
	cluster.Region
	cluster.LossVerdict
}

// A Group counts the Regions that have the same outcome.
type Group struct {
	Reason   cluster.LossReason `json:"reason,omitempty"`
	Safe     cluster.Ternary    `json:"safe"`
	Count    int                `json:"count"`
	Examples []Example          `json:"examples,omitempty"` // the first cluster.MaxExamples
}

// A Example identifies a Region by its key range, which remains useful after the Region is gone.
type Example struct {
	RegionID cluster.RegionID `json:"region_id"`
	StartKey string           `json:"start_key"` // upper-case hex, as in PD
	EndKey   string           `json:"end_key"`   // "" is the end of the key space
	TableID  int64            `json:"table_id,omitempty"`
	// KeyspaceID is the keyspace of the table, or nil outside all keyspaces.
	KeyspaceID *uint32             `json:"keyspace_id,omitempty"`
	Verdict    cluster.LossVerdict `json:"verdict"`
}

// table returns the table of the Region. Its ID is 0 if the Region has other data.
func (e *Example) table() cluster.Table {
	table := cluster.Table{ID: e.TableID}
	if e.KeyspaceID != nil {
		table.Keyspace = cluster.Keyspace{ID: *e.KeyspaceID, Valid: true}
	}

	return table
}

// NewSummary returns an empty Summary for a set of stores. Call add for each Region in the list of each store,
// and then [Summary.ResolveUnsized]. add is safe for concurrent use.
func NewSummary(
	snap *cluster.Snapshot, ids []cluster.StoreID, judge Func,
) (l *Summary, add func(r *cluster.Region, store cluster.StoreID)) {
	l = &Summary{
		Stores:      slices.Sorted(slices.Values(ids)),
		Partitioned: cluster.StoreIDs(snap.With(cluster.CutOff)),
		voters:      make(map[cluster.StoreID]bool),
	}

	stores, lost := cluster.IndexStores(snap.Stores), make(map[cluster.StoreID]bool)
	for _, id := range ids {
		lost[id] = true
	}

	var mu sync.Mutex

	return l, func(r *cluster.Region, store cluster.StoreID) {
		if store == 0 || store != l.firstStore(r) { // count each Region only once
			return
		}

		verdict := judge(r, stores, lost, snap.ReadAt)

		mu.Lock()
		defer mu.Unlock()

		if verdict.Safe == cluster.No {
			l.MissingVotes.Add(r, snap, stores, lost)
		}

		if verdict.Safe == cluster.Yes && r.ApproximateSizeMiB == 0 {
			l.unsized = append(l.unsized, evaluatedRegion{*r, verdict})
		} else {
			l.add(r, verdict)
		}
	}
}

// firstStore returns the first lost store that has a peer of r, or 0.
func (l *Summary) firstStore(r *cluster.Region) cluster.StoreID {
	for _, id := range l.Stores {
		if r.PeerOn(id) != nil {
			return id
		}
	}

	return 0
}

// Scan is like NewSummary, but scans all Regions. PD's per-store lists can be incomplete for minutes
// (seen in 8.5.7 after an unsafe recovery).
func Scan(
	snap *cluster.Snapshot, ids []cluster.StoreID, judge Func, all iter.Seq2[cluster.Region, error],
) *Summary {
	l, add := NewSummary(snap, ids, judge)
	l.Err = errors.New("PD reports no Regions: its cache may be empty")

	for r, err := range all {
		l.Err = err
		if err != nil {
			break
		}

		add(&r, l.firstStore(&r))
	}

	return l
}

// ResolveUnsized counts the Regions whose size is 0. Such a Region is either empty or has not reported to
// the current PD leader, which then inherited it without its down peers (pkg/syncer/client.go). A Region
// that has lost its majority in the meantime never reports again.
//
// reported returns the smallest Regions that have sent a heartbeat to this leader, or nil if PD cannot
// report that.
func (l *Summary) ResolveUnsized(
	ctx context.Context,
	snap *cluster.Snapshot,
	reported func(context.Context, *cluster.Snapshot) (map[cluster.RegionID]bool, error),
) {
	var heard map[cluster.RegionID]bool

	if len(l.unsized) > 0 && l.Err == nil && l.Lost == 0 {
		heard, l.Err = reported(ctx, snap)
		if heard == nil {
			l.unverified = len(l.unsized)
		}
	}

	for _, u := range l.unsized {
		if heard != nil && !heard[u.ID] {
			u.Safe, u.Reason = cluster.Inconclusive, cluster.LossNotReported
		}

		l.add(&u.Region, u.LossVerdict)
	}

	l.unsized = nil
	l.Partitioned = slices.DeleteFunc(l.Partitioned, func(id cluster.StoreID) bool {
		return !l.voters[id]
	})
}

// RequiredStores returns the stores whose votes keep the Regions available. It returns nil if Regions
// would be lost or the scan failed.
func (l *Summary) RequiredStores() []cluster.StoreID {
	if l.Err != nil || l.Lost > 0 {
		return nil
	}

	return slices.Sorted(maps.Keys(l.voters))
}

func (l *Summary) add(r *cluster.Region, v cluster.LossVerdict) {
	l.Regions++

	if v.Safe == cluster.No {
		l.Lost++
	}

	for _, p := range r.Peers {
		if p.Role != cluster.Learner && !slices.Contains(l.Stores, p.StoreID) {
			l.voters[p.StoreID] = l.voters[p.StoreID] || v.Safe == cluster.No
		}
	}

	at := slices.IndexFunc(l.Groups, func(g *Group) bool {
		return g.Reason == v.Reason
	})
	if at < 0 {
		at, l.Groups = len(l.Groups), append(l.Groups, &Group{Reason: v.Reason, Safe: v.Safe})
	}

	l.Groups[at].add(r, v)

	if v.LastTiFlash {
		l.LastTiFlash.add(r, v)
	}
}

func (g *Group) add(r *cluster.Region, v cluster.LossVerdict) {
	g.Count++
	if g.Count <= cluster.MaxExamples {
		table, _ := cluster.TableOfKey(r.StartKey)
		start, end := fmt.Sprintf("%X", r.StartKey), fmt.Sprintf("%X", r.EndKey)

		example := Example{RegionID: r.ID, StartKey: start, EndKey: end, TableID: table.ID, Verdict: v}
		if table.Keyspace.Valid {
			example.KeyspaceID = &table.Keyspace.ID
		}

		g.Examples = append(g.Examples, example)
	}
}

// addExamplesTo adds the examples of the group to a finding.
func (g *Group) addExamplesTo(f *finding.Finding) {
	for _, e := range g.Examples {
		text, v := "Region "+e.RegionID.String(), e.Verdict
		if e.TableID != 0 {
			text += " of table " + e.table().String()
		}

		text += fmt.Sprintf(": %d of %s left", v.Old.Live, humanize.Plural(v.Old.Voters, "voter"))
		if v.Joint {
			text += fmt.Sprintf(" in the old half, %d of %d in the new one", v.New.Live, v.New.Voters)
		}

		text += fmt.Sprintf(", keys [%s, %s)", cmp.Or(e.StartKey, "start"), cmp.Or(e.EndKey, "end"))
		f.Regions, f.Evidence = append(f.Regions, e.RegionID), append(f.Evidence, text)
	}
}

// lossTexts describe the outcome for each reason.
var lossTexts = map[cluster.LossReason]string{
	cluster.LossNoMajority: "would lose the majority of their voters",
	cluster.LossNoOldMajority: "are in a joint configuration " +
		"and would lose the majority of its old half",
	cluster.LossNoNewMajority: "are in a joint configuration " +
		"and would lose the majority of its new half",
	cluster.LossOnlyWitnesses: "would have only witnesses left, which hold no data and cannot lead",
	cluster.LossNoHeartbeat:   "depend on stores that have sent no heartbeat to this PD leader yet",
	cluster.LossUnconfirmed:   "depend on stores that send no heartbeats to PD, but may be serving",
	cluster.LossMayHang:       "depend on slow stores whose writes ebb could not observe",
	cluster.LossLeaderGone: "have no leader on a remaining live store, " +
		"so PD's data about them may be stale",
	cluster.LossMalformed: "have inconsistent metadata in PD",

	cluster.LossNotReported: "have sent no heartbeat to this PD leader yet, " +
		"so PD does not know which of their replicas are down",
}

// AdviceUnconfirmed is the advice while stores are cluster.Unconfirmed.
const AdviceUnconfirmed = "check the PD members, and the network between PD and the stores; " +
	"run the command again when PD receives their heartbeats"

// lossAdvice has the advice for the inconclusive reasons.
var lossAdvice = map[cluster.LossReason]advice.Advice{
	cluster.LossNoHeartbeat: advice.Text("run the command again in 10s"),
	cluster.LossMalformed:   advice.New("inspect one of the Regions: %v", advice.Run("pd-ctl region ID")),

	cluster.LossUnconfirmed: advice.Text(AdviceUnconfirmed),
	cluster.LossMayHang: advice.Text("check the disks of the slow stores, and allow this machine to reach their status ports; " +
		"then run the command again"),

	cluster.LossLeaderGone: advice.New("run the command again in 5 minutes, when hibernating Regions have elected a leader; then inspect one of them: %v",
		advice.Run("pd-ctl region ID")),

	cluster.LossNotReported: advice.Text("run the command again in a minute; " +
		"a Region that still sends no heartbeat has probably lost its majority: start the stores of its replicas"),
}

// Findings returns the results of the majority checks. lossRemedy is the advice for Regions that would be lost.
func (l *Summary) Findings(lossRemedy advice.Advice) (list []finding.Finding) {
	add := func(result finding.Result, name, summary string, next advice.Advice, evidence ...string) *finding.Finding {
		list = append(list, finding.Finding{
			Name: name, Result: result, Stores: l.Stores, Summary: summary, Remediation: next, Evidence: evidence,
		})

		return &list[len(list)-1]
	}

	if l.Err != nil {
		add(finding.Inconclusive, "majority", "could not read all Regions",
			advice.FromError(l.Err, advice.Text("run the command again when PD responds")), l.Err.Error()).Variant = finding.VariantUnread

		return list
	}

	regions, elect := humanize.Plural(l.Regions, "Region"), " or its leader"

	for _, g := range l.Groups {
		summary := fmt.Sprintf("%d of %s %s", g.Count, regions, lossTexts[g.Reason])

		refuse := func(result finding.Result, next advice.Advice, evidence ...string) {
			f := add(result, "majority", summary, next, evidence...)
			f.Variant = string(g.Reason)
			g.addExamplesTo(f)
		}

		switch cutOff := cluster.StoresText(l.Partitioned); {
		case g.Reason == cluster.LossElects:
			elect = fmt.Sprintf("; %d will elect a new leader", g.Count)

		case g.Safe == cluster.Inconclusive:
			refuse(finding.Inconclusive, lossAdvice[g.Reason])

		case g.Safe == cluster.No && len(l.Partitioned) == 0:
			refuse(finding.Problem, lossRemedy, l.MissingVotes.Describe()...)

		case g.Safe == cluster.No:
			refuse(finding.Problem, advice.Text("repair the network of "+cutOff),
				append(l.MissingVotes.Describe(l.Partitioned...), "not counted: "+cutOff+", which the other stores cannot reach")...)
		}
	}

	if list == nil {
		add(finding.OK, "majority", "none of "+regions+" loses its majority"+elect, advice.Advice{})
	}

	if l.unverified > 0 {
		add(finding.Warning, "majority",
			"this PD version does not report whether the PD leader has received a heartbeat from "+
				humanize.Plural(l.unverified, "Region")+" of unknown size, "+
				"so ebb may have missed a damaged replica on another store",
			advice.Text("if the PD leader has just changed, wait a few minutes")).Variant = "unreported-regions"
	}

	if len(l.PossiblyPartitioned) > 0 {
		f := add(finding.Inconclusive, "network",
			"cannot determine whether the other stores can reach "+cluster.StoresText(l.PossiblyPartitioned)+
				": this requires PD 8.5.5 or later with TiKV's network inspection",
			advice.Text("check the network between the TiKV stores, "+
				"and that their status ports are reachable from this machine"),
			"their status ports do not show that they receive Raft messages")
		f.Stores, f.Risk = l.PossiblyPartitioned, RiskNetwork
	}

	if g := &l.LastTiFlash; g.Count > 0 {
		g.addExamplesTo(add(finding.Warning, "tiflash",
			humanize.Plural(g.Count, "Region")+" would lose the last TiFlash replica; no data is lost, "+
				"but queries that need TiFlash fail until PD has created a new replica",
			advice.Advice{}))
	}

	return list
}

// SuddenLossFindings returns the findings for the loss of running stores. The advice is to start those of
// the dead stores that the Regions need, or else to scale in. canLeave is set if the preflight checks of
// that scale-in have passed.
func (l *Summary) SuddenLossFindings(
	clusterArgs advice.ClusterArgs, canLeave bool, tables map[cluster.Table]cluster.TableInfo, dead []*cluster.Store,
) []finding.Finding {
	next := advice.New("do not power them off; scale them in, which migrates the Regions first: %v",
		advice.ScaleIn.On(clusterArgs, l.Stores...))
	if !canLeave {
		next = advice.New("do not power them off; to see what prevents a scale-in: %v", advice.Check.On(clusterArgs, l.Stores...))
	}

	dead = l.FilterNeeded(dead)
	if len(dead) > 0 {
		next = advice.Text("start " + humanize.Join(dead, ", ") + "; until then, do not power off any other store")
	}

	findings := l.Findings(next)

	var names []string

	for _, id := range l.Tables() {
		if name := tables[id].Name; name != "" {
			names = append(names, fmt.Sprintf("%s (table %s)", name, id))
		}
	}

	if l.Err == nil && names != nil {
		findings = append(findings, finding.Finding{
			Name:    "tables",
			Result:  finding.Warning,
			Summary: "the examples include Regions of " + strings.Join(names, ", "),
		})
	}

	return findings
}

// FilterNeeded returns the stores that are in l.Stores or have a voter of a Region that would be lost.
func (l *Summary) FilterNeeded(stores []*cluster.Store) []*cluster.Store {
	return lists.Without(stores, func(s *cluster.Store) bool {
		return !l.voters[s.ID] && !slices.Contains(l.Stores, s.ID)
	})
}

// Tables returns the tables of the examples that may be lost or lose their last TiFlash replica.
func (l *Summary) Tables() (ids []cluster.Table) {
	for _, g := range append(slices.Clone(l.Groups), &l.LastTiFlash) {
		for _, e := range g.Examples {
			if e.TableID != 0 && g.Safe != cluster.Yes {
				ids = lists.AppendNew(ids, e.table())
			}
		}
	}

	return ids
}
