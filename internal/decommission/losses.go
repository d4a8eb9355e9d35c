package decommission

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/diagnose"
	"ebb/internal/finding"
)

// RiskNetwork is the risk that a store whose replicas count is cut off from the others.
const RiskNetwork = "network"

// Losses is what writing off a set of stores would do to the regions that have a
// peer on one of them: counts and a few examples, never the regions, so that its
// size does not grow with them.
type Losses struct {
	Stores []cluster.StoreID `json:"stores"`
	ReadAt time.Time         `json:"read_at"`
	// Err is why the regions could not be read to the end; the counts are then
	// incomplete and prove nothing.
	Err        error `json:"-"`
	Regions    int   `json:"regions"`
	Survive    int   `json:"survive"` // regions that go on without the stores
	Lost       int   `json:"would_be_lost"`
	CannotTell int   `json:"cannot_tell"`
	Joint      int   `json:"joint"`
	// Groups puts the regions together by reason, in the order in which they came up.
	Groups []LossGroup `json:"groups,omitempty"`
	// LastTiFlash are the regions that lose their last TiFlash replica.
	LastTiFlash LossGroup `json:"last_tiflash"`
	// CutOff are stores that the others do not reach: their replicas do not count, and
	// regions would be lost without them.
	CutOff []cluster.StoreID `json:"cut_off,omitempty"`
	// Unreached are stores whose replicas count, though the others may not reach them.
	Unreached []cluster.StoreID `json:"unreached,omitempty"`
	// voters are the stores of the other voters; true if a region would be lost.
	voters map[cluster.StoreID]bool
	// unsized are regions that would survive, and have the size 0 in PD.
	unsized []judged
	// untold is their number if PD does not tell which of them it has heard of.
	untold int
}

type judged struct {
	region  cluster.Region
	verdict cluster.LossVerdict
}

// LossGroup is a number of regions to which the same happens.
type LossGroup struct {
	Reason   cluster.LossReason `json:"reason,omitempty"`
	Answer   cluster.Answer     `json:"answer"`
	Count    int                `json:"count"`
	Examples []LossExample      `json:"examples,omitempty"` // the first cluster.MaxExamples
}

// LossExample is one region, with what finds it again when it is gone.
type LossExample struct {
	RegionID cluster.RegionID    `json:"region_id"`
	StartKey string              `json:"start_key"` // hex, upper case, as PD writes it
	EndKey   string              `json:"end_key"`   // "" is the end of the key space
	TableID  *int64              `json:"table_id,omitempty"`
	Verdict  cluster.LossVerdict `json:"verdict"`
}

// AllRegions reads all regions of the cluster. A key without a region is an error.
type AllRegions func(ctx context.Context) iter.Seq2[cluster.Region, error]

// Unreached returns those of the stores that the others may not reach.
type Unreached func(ctx context.Context, snap *cluster.Snapshot, stores []cluster.StoreID) []cluster.StoreID

// Reported returns the smallest regions of which this PD leader has had a heartbeat; nil if PD
// does not tell.
type Reported func(ctx context.Context, snap *cluster.Snapshot) (map[cluster.RegionID]bool, error)

// NewLosses counts what the loss of some stores at this moment would do, as judge says of each
// region. add takes those with a peer on one of the stores, from several goroutines if need be.
// Settle comes after it.
func NewLosses(
	snap *cluster.Snapshot, ids []cluster.StoreID, judge lossJudge,
) (l *Losses, add func(r *cluster.Region, store cluster.StoreID)) {
	stores, lost := cluster.IndexStores(snap.Stores), make(map[cluster.StoreID]bool, len(ids))
	for _, id := range ids {
		lost[id] = true
	}

	l = &Losses{
		Stores: slices.Sorted(slices.Values(ids)),
		ReadAt: snap.ReadAt,
		CutOff: cluster.StoreIDs(snap.With(cluster.CutOff)),
		voters: make(map[cluster.StoreID]bool),
	}

	var mu sync.Mutex

	return l, func(r *cluster.Region, store cluster.StoreID) {
		// The lists of the stores before this one have the region, too.
		if first := slices.IndexFunc(l.Stores, func(id cluster.StoreID) bool {
			return r.PeerOn(id) != nil
		}); l.Stores[first] != store {
			return
		}

		verdict := judge(r, stores, lost, snap.ReadAt)
		mu.Lock()
		defer mu.Unlock()

		if verdict.Answer == cluster.Yes && r.ApproximateSizeMiB == 0 {
			l.unsized = append(l.unsized, judged{*r, verdict})
			return
		}

		l.add(r, verdict)
	}
}

// Settle counts the regions with the size 0. Some are empty. Of the others, this PD leader has no
// report: it has them from the leader before, without their down peers (pkg/syncer/client.go).
// One that has lost its majority since then never reports again.
func (l *Losses) Settle(ctx context.Context, snap *cluster.Snapshot, reported Reported) {
	var known map[cluster.RegionID]bool
	if len(l.unsized) > 0 && l.Err == nil && l.Lost == 0 {
		known, l.Err = reported(ctx, snap)
	}

	if known == nil && l.Err == nil && l.Lost == 0 {
		l.untold = len(l.unsized)
	}

	for _, u := range l.unsized {
		if known != nil && !known[u.region.ID] {
			u.verdict.Answer, u.verdict.Reason = cluster.CannotTell, cluster.LossNotReported
		}

		l.add(&u.region, u.verdict)
	}

	l.unsized = nil
	l.CutOff = slices.DeleteFunc(l.CutOff, func(id cluster.StoreID) bool { return !l.voters[id] })
}

type lossJudge func(r *cluster.Region, stores cluster.Stores, lost map[cluster.StoreID]bool, now time.Time) cluster.LossVerdict

// losses judges every region that has a peer on one of the stores, against
// the liveness of a fresh snapshot. It reads all regions: PD's lists by store can be
// incomplete for minutes (8.5.7, after an unsafe recovery).
func (f *ForceRemoval) losses(
	ctx context.Context, snap *cluster.Snapshot, ids []cluster.StoreID, judge lossJudge,
) *Losses {
	l, add := NewLosses(snap, ids, judge)
	l.Err = errors.New("PD knows no Region: its cache can be empty")
	for region, err := range f.Regions(ctx) {
		if l.Err = err; err != nil {
			return l
		}

		if i := slices.IndexFunc(l.Stores, func(id cluster.StoreID) bool { return region.PeerOn(id) != nil }); i >= 0 {
			add(&region, l.Stores[i])
		}
	}

	l.Settle(ctx, snap, f.Reported)
	l.CheckNetwork(ctx, snap, f.Unreached)

	return l
}

// CheckNetwork finds out whether the others reach the stores whose votes are counted on.
func (l *Losses) CheckNetwork(ctx context.Context, snap *cluster.Snapshot, unreached Unreached) {
	if l.Err == nil && l.Lost == 0 && len(l.voters) > 0 {
		l.Unreached = unreached(ctx, snap, slices.Sorted(maps.Keys(l.voters)))
	}
}

// add counts one region.
func (l *Losses) add(r *cluster.Region, v cluster.LossVerdict) {
	l.Regions++

	for i := range r.Peers {
		if p := &r.Peers[i]; p.Role != cluster.Learner && !slices.Contains(l.Stores, p.StoreID) {
			l.voters[p.StoreID] = l.voters[p.StoreID] || v.Answer == cluster.No
		}
	}

	switch v.Answer {
	case cluster.Yes:
		l.Survive++
	case cluster.No:
		l.Lost++
	default:
		l.CannotTell++
	}

	if v.Joint {
		l.Joint++
	}

	at := slices.IndexFunc(l.Groups, func(g LossGroup) bool { return g.Reason == v.Reason })
	if at < 0 {
		at = len(l.Groups)
		l.Groups = append(l.Groups, LossGroup{Reason: v.Reason, Answer: v.Answer})
	}

	l.Groups[at].add(r, v)

	if v.LastTiFlash {
		l.LastTiFlash.add(r, v)
	}
}

func (g *LossGroup) add(r *cluster.Region, v cluster.LossVerdict) {
	g.Count++

	if len(g.Examples) >= cluster.MaxExamples {
		return
	}

	e := LossExample{
		RegionID: r.ID,
		Verdict:  v,
		StartKey: strings.ToUpper(hex.EncodeToString(r.StartKey)),
		EndKey:   strings.ToUpper(hex.EncodeToString(r.EndKey)),
	}

	if table, ok := cluster.TableID(r.StartKey); ok {
		e.TableID = &table
	}

	g.Examples = append(g.Examples, e)
}

// line describes an example to a person.
func (e *LossExample) line() string {
	text := fmt.Sprintf("Region %d", e.RegionID)
	if e.TableID != nil {
		text += fmt.Sprintf(" of table %d", *e.TableID)
	}

	text += fmt.Sprintf(": %d of %s left", e.Verdict.Old.Live, cluster.Plural(e.Verdict.Old.Voters, "voter"))
	if e.Verdict.Joint {
		text += fmt.Sprintf(" in the old half, %d of %d in the new one", e.Verdict.New.Live, e.Verdict.New.Voters)
	}

	return text + fmt.Sprintf(", keys [%s, %s)", cmp.Or(e.StartKey, "start"), cmp.Or(e.EndKey, "end"))
}

// lossTexts say what happens to the regions of a group.
var lossTexts = map[cluster.LossReason]string{
	cluster.LossNoMajority:    "would have no majority of voters left",
	cluster.LossNoOldMajority: "are in a joint configuration and would have no majority left in its old half",
	cluster.LossNoNewMajority: "are in a joint configuration and would have no majority left in its new half",
	cluster.LossOnlyWitnesses: "would have only witnesses left, which hold no data and cannot lead",
	cluster.LossNotHeard:      "depend on stores that have sent no heartbeat to this PD leader yet",
	cluster.LossLeaderGone:    "have no leader on a remaining live store, so PD's data about them can be old",
	cluster.LossNotReported:   "have sent no heartbeat to this PD leader yet, so it does not know which of their replicas are down",
	cluster.LossMalformed:     "have contradictory data in PD",
}

// lossFixes are what to do next, by reason; for regions that would be lost there
// are the alternatives.
var lossFixes = map[cluster.LossReason]string{
	cluster.LossNotHeard:    "run the command again in 10s",
	cluster.LossLeaderGone:  "run the command again in 5 minutes, when hibernating Regions have elected a leader; then look at one with: pd-ctl region ID",
	cluster.LossNotReported: "run the command again in a minute; one that still has sent none has probably lost its majority: start the stores of its replicas",
	cluster.LossMalformed:   "look at one with pd-ctl region ID",
}

const checkMajority = "majority"

// findings turn the losses into the answer of the check "majority".
func (l *Losses) findings() []finding.Finding {
	if l.Err != nil {
		return []finding.Finding{{
			Name:     checkMajority,
			Result:   finding.Unknown,
			Stores:   l.Stores,
			Summary:  "could not read all Regions",
			Evidence: []string{l.Err.Error()},
			Next:     hintOr(l.Err, "run the command again when PD answers"),
		}}
	}

	var findings []finding.Finding
	for i := range l.Groups {
		g := &l.Groups[i]
		if g.Answer == cluster.Yes {
			continue
		}

		f := finding.Finding{
			Name:    checkMajority,
			Result:  finding.Unknown,
			Stores:  l.Stores,
			Next:    lossFixes[g.Reason],
			Summary: fmt.Sprintf("%d of %s %s", g.Count, cluster.Plural(l.Regions, "Region"), lossTexts[g.Reason]),
		}

		if g.Answer == cluster.No {
			f.Result, f.Next = finding.Problem, "start one of the dead stores, or see the other ways below"

			if len(l.CutOff) > 0 {
				f.Evidence = append(f.Evidence,
					fmt.Sprintf("not counted: %s, which the other stores do not reach", cluster.StoresText(l.CutOff)))
				f.Next = fmt.Sprintf("repair the network of %s", cluster.StoresText(l.CutOff))
			}
		}

		for j := range g.Examples {
			f.Regions, f.Evidence = append(f.Regions, g.Examples[j].RegionID), append(f.Evidence, g.Examples[j].line())
		}

		findings = append(findings, f)
	}

	if len(findings) == 0 {
		findings = append(findings, finding.Finding{
			Name:    checkMajority,
			Result:  finding.OK,
			Stores:  l.Stores,
			Summary: fmt.Sprintf("none of %s loses its majority or its leader", cluster.Plural(l.Regions, "Region")),
		})
	}

	if l.untold > 0 {
		findings = append(findings, finding.Finding{
			Name:   checkMajority,
			Result: finding.Warning,
			Stores: l.Stores,
			Summary: fmt.Sprintf("this PD does not tell whether %s without a size %s sent a heartbeat since its leader changed: if not, a damaged replica elsewhere was not seen",
				cluster.Plural(l.untold, "Region"), cluster.Word(l.untold, "has", "have")),
			Next: "if PD's leader has just changed, wait a few minutes",
		})
	}

	if len(l.Unreached) > 0 {
		findings = append(findings, finding.Finding{
			Name:   "network",
			Result: finding.Unknown,
			Stores: l.Unreached,
			Risk:   RiskNetwork,
			Summary: fmt.Sprintf("cannot tell whether the other stores reach %s: PD tells only since 8.5.5, if TiKV checks its network",
				cluster.StoresText(l.Unreached)),
			Evidence: []string{"their status ports do not show that they receive Raft messages"},
			Next:     "check the network between the TiKV stores, and that their status ports can be reached from here",
		})
	}

	return append(findings, l.tiflash()...)
}

func (l *Losses) tiflash() []finding.Finding {
	g := &l.LastTiFlash
	if g.Count == 0 {
		return nil
	}

	f := finding.Finding{
		Name:   "tiflash",
		Result: finding.Warning,
		Stores: l.Stores,
		Summary: fmt.Sprintf("%s would lose the last TiFlash replica; no data is lost, but queries that need TiFlash fail until PD has made another",
			cluster.Plural(g.Count, "Region")),
	}

	var tables []string
	for i := range g.Examples {
		f.Regions = append(f.Regions, g.Examples[i].RegionID)

		if id := g.Examples[i].TableID; id != nil {
			tables = append(tables, fmt.Sprintf("table %d", *id))
		}
	}

	if tables = slices.Compact(tables); len(tables) > 0 {
		f.Evidence = []string{"among them: " + strings.Join(tables, ", ")}
	}

	return []finding.Finding{f}
}

// sudden words the losses for stores that still run. dead are those to start first.
func (l *Losses) sudden(tables map[int64]diagnose.Table, dead []*cluster.Store) []finding.Finding {
	findings, dead := l.findings(), l.needed(dead)
	for i := range findings {
		f := &findings[i]
		if f.Name == checkMajority && f.Result == finding.Problem && len(l.CutOff) == 0 {
			f.Next = "do not switch them off; a scale-in moves the Regions first: ebb scale-in"
			if len(dead) > 0 {
				f.Next = "start " + cluster.Join(dead, ", ") + "; until then, do not switch off any other store"
			}
		}

		elect := slices.IndexFunc(l.Groups, func(g LossGroup) bool { return g.Reason == cluster.LossElects })
		if f.Name == checkMajority && f.Result == finding.OK && elect >= 0 {
			f.Summary = fmt.Sprintf("none of %s loses its majority; %d elect another leader",
				cluster.Plural(l.Regions, "Region"), l.Groups[elect].Count)
		}
	}

	if names := l.tableNames(tables); l.Err == nil && names != "" {
		findings = append(findings, finding.Finding{
			Name:    "tables",
			Result:  finding.Warning,
			Stores:  l.Stores,
			Summary: "among the examples are Regions of " + names,
		})
	}

	return findings
}

// needed are those of the stores without which regions would be lost.
func (l *Losses) needed(stores []*cluster.Store) []*cluster.Store {
	return slices.DeleteFunc(slices.Clone(stores), func(s *cluster.Store) bool {
		return !l.voters[s.ID] && !slices.Contains(l.Stores, s.ID)
	})
}

// Tables are the tables of the examples that would be lost or lose their last
// TiFlash replica.
func (l *Losses) Tables() []int64 {
	var ids []int64
	for _, g := range append(slices.Clone(l.Groups), l.LastTiFlash) {
		for i := range g.Examples {
			if id := g.Examples[i].TableID; id != nil && g.Answer != cluster.Yes && !slices.Contains(ids, *id) {
				ids = append(ids, *id)
			}
		}
	}

	return ids
}

// tableNames lists the first tables whose names are known; the others are
// shown by id with their regions.
func (l *Losses) tableNames(tables map[int64]diagnose.Table) string {
	const most = 3
	var names []string
	for _, id := range l.Tables() {
		if name := tables[id].Name; name != "" {
			names = append(names, fmt.Sprintf("%s (table %d)", name, id))
		}
	}

	if len(names) <= most {
		return strings.Join(names, ", ")
	}

	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// Alternative is what a person can do where force-remove refuses. None of it is
// done here.
type Alternative struct {
	Title   string `json:"title"`
	How     string `json:"how"`
	Costs   string `json:"costs"`
	Command string `json:"command,omitempty"`
}

// recoveryCosts is what PD's documentation says of online unsafe recovery, in
// one sentence.
const recoveryCosts = "recent writes to these Regions can be lost, a Region without any copy becomes empty, and indexes can differ from rows. Run ADMIN CHECK TABLE afterwards, or restore the tables from a backup. This cannot be undone"

// alternatives are the ways out, the cheapest first. They are offered when
// regions would be lost. others are the stores that are dead as well, and back are those of
// all that can still come back by themselves; running were seen to run on their hosts. pdctl is the
// beginning of a command for pd-ctl.
func (l *Losses) alternatives(flags, pdctl string, others, back []*cluster.Store, running []FenceReport) []Alternative {
	switch {
	case l.Lost == 0:
		return nil
	case len(l.CutOff) > 0: // the data is there
		return []Alternative{{
			Title: "Repair the network of " + cluster.StoresText(l.CutOff),
			Costs: "nothing is lost",
			How:   "the other stores must reach it; then run the command again",
		}}
	}

	if len(running) > 0 { // to recover without it would lose what it commits
		return []Alternative{{
			Title: fmt.Sprintf("Repair the connection between PD and store %d", running[0].StoreID),
			Costs: "nothing is lost",
			How: fmt.Sprintf("its process runs on %s, and PD receives no heartbeats from it; then run the command again. If it is still starting, wait; if it hangs, stop it there first",
				running[0].Host),
		}}
	}

	all := cluster.Join(slices.Concat(l.Stores, cluster.StoreIDs(others)), ",")

	list := []Alternative{{
		Title: "Start one of the dead stores again",
		Costs: "nothing is lost",
		How:   "one more live voter makes a majority; then scale in the other stores one at a time",
	}, {
		Title: "Move the data directory to another host",
		Costs: "nothing is lost if the copy is complete and the process was stopped",
		How:   "stop the store, move its disk or a complete copy, and start it there with the same address or a new advertise-addr. Never start two copies",
	}, {
		Title: "Online unsafe recovery",
		Costs: recoveryCosts,
		How: fmt.Sprintf("name all dead TiKV and TiFlash stores at once. First make sure that none of them runs, and never start them again: ebb fence %s -N %s. Follow the recovery with: %s unsafe remove-failed-stores show",
			flags, all, pdctl),
		Command: pdctl + " unsafe remove-failed-stores " + all,
	}}

	if others = l.needed(others); len(others) > 0 {
		list[0].How += "; also dead: " + cluster.Join(others, ", ")
	}

	if len(back) > 0 {
		list[2].How = fmt.Sprintf("not yet: %s %s been silent for less than %.0f minutes, and can still come back. Wait, and run the command again",
			cluster.StoresText(cluster.StoreIDs(back)), cluster.Word(len(back), "has", "have"),
			cluster.RestartTime.Minutes())
		list[2].Command = ""
	}

	return list
}
