package loss

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Replicas counts the Regions that lack live replicas. Each Region counts once. ebb counts them itself, because PD
// takes a peer on a dead store for present, and lists it as down only after ten minutes (max-peer-down-duration).
//
// No preflight check depends on the count. It omits lagging and orphan peers of Regions that have no peer on a
// failed store, so zero does not prove that all Regions have their replicas.
type Replicas struct {
	// Regions is the number of all Regions of the cluster. It is omitted if it was not read.
	Regions int `json:"regions,omitempty"`
	// Lacking is the number of Regions with fewer live voters than their placement rules want, or without a majority.
	Lacking int `json:"lacking"`
	// Groups divides these Regions by their live voters. It is omitted if the Regions were not read.
	Groups []ReplicaGroup `json:"groups,omitempty"`
	// NoMajority is the number of Regions that have no live majority. It is null if ebb has found none, but its
	// evidence is incomplete.
	NoMajority *int `json:"no_majority"`
	// MajorityUnknown is the number of further Regions whose majority ebb could not confirm.
	MajorityUnknown int `json:"majority_unknown,omitempty"`
	// LackingTiFlash is the number of Regions with fewer live TiFlash replicas than their placement rules want.
	LackingTiFlash int `json:"lacking_tiflash"`

	// IsEstimate is set if the numbers are derived from the stores' Region counts, or can omit Regions. If no Region was
	// read, Lacking is the lower bound, and LackingAtMost the upper one.
	IsEstimate    bool `json:"estimated"`
	LackingAtMost int  `json:"lacking_at_most,omitempty"`

	// FailedStores are the stores that have peers of these Regions, but cannot vote. IsUnconfirmed is set if one of them sends no
	// heartbeats, but may be serving.
	FailedStores  []cluster.StoreID `json:"failed_stores,omitempty"`
	IsUnconfirmed bool              `json:"unconfirmed,omitempty"`
	// RecentSilence is how long these stores have been silent. It is omitted unless that is under a minute for all.
	RecentSilence time.Duration `json:"recent_silence_ns,omitempty"`

	// peers has the number of peers on the failed stores of each engine, when the count was made.
	peers map[cluster.Engine]int
}

// A ReplicaGroup counts the Regions that have Live of the Wanted voters.
type ReplicaGroup struct {
	Live    int `json:"live"`
	Wanted  int `json:"wanted"`
	Regions int `json:"regions"`
}

// FailedStores returns the stores that are silent, hung or partitioned, except TiFlash compute nodes, which have no
// replicas.
func FailedStores(snap *cluster.Snapshot) []*cluster.Store {
	return cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		hasFailed := snap.Has(s, cluster.Silent) || snap.Has(s, cluster.Hanging) || snap.Has(s, cluster.CutOff)
		return hasFailed && s.Engine() != cluster.TiFlashCompute
	})
}

// maxListedPeers is the number of peers up to which the Region lists of the failed stores are quick to read. PD needs
// about 0.1 s and 30 MB for them.
const maxListedPeers = 50_000

// IsQuickToCount reports whether the failed stores have few enough peers for a command that has to answer at once.
func IsQuickToCount(snap *cluster.Snapshot) bool {
	peers := 0
	for _, s := range FailedStores(snap) {
		peers += s.RegionCount
	}

	return peers <= maxListedPeers
}

// setFailedStores sets the fields that describe the stores on which Regions lack a replica.
func (c *Replicas) setFailedStores(snap *cluster.Snapshot, failed []*cluster.Store) {
	c.FailedStores = cluster.StoreIDs(failed)
	c.peers = c.countPeers(snap)

	isRecent := true

	for _, s := range failed {
		age, _ := s.HeartbeatAge(snap.ReadAt)
		c.RecentSilence = max(c.RecentSilence, age)
		c.IsUnconfirmed = c.IsUnconfirmed || snap.Has(s, cluster.Unconfirmed)
		isRecent = isRecent && s.HasJustFailed(snap.ReadAt) && !s.PhysicallyDestroyed
	}

	if !isRecent {
		c.RecentSilence = 0
	}
}

func (c *Replicas) countPeers(snap *cluster.Snapshot) map[cluster.Engine]int {
	peers := make(map[cluster.Engine]int)

	for _, id := range c.FailedStores {
		if s := snap.Store(id); !s.Gone() {
			peers[s.Engine()] += s.RegionCount
		}
	}

	return peers
}

// EstimateReplicas derives the count from the store records, which do not show how the Regions of several stores
// overlap. regions is the number of all Regions, or 0 if that is unknown.
func EstimateReplicas(snap *cluster.Snapshot, regions int) *Replicas {
	failed := lists.Where(FailedStores(snap), func(s *cluster.Store) bool { return s.RegionCount > 0 })

	c := &Replicas{Regions: regions, IsEstimate: true}
	c.setFailedStores(snap, failed)

	bounds := func(engine cluster.Engine) (least, most int) {
		for _, s := range lists.Where(failed, func(s *cluster.Store) bool { return s.Engine() == engine }) {
			least = max(least, s.RegionCount)
		}

		return least, max(least, min(c.peers[engine], cmp.Or(regions, c.peers[engine])))
	}

	c.Lacking, c.LackingAtMost = bounds(cluster.TiKV)
	_, c.LackingTiFlash = bounds(cluster.TiFlash) // most tables have one TiFlash replica, so the stores do not overlap

	return c
}

// A ReplicaCounter fills a [Replicas]. It is not safe for concurrent use.
type ReplicaCounter struct {
	count  Replicas
	snap   *cluster.Snapshot
	stores cluster.Stores
	// failed are all failed stores, and isMissed has those with a peer of a counted Region.
	failed   []*cluster.Store
	isMissed map[cluster.StoreID]bool
	// rules is nil if they are unknown.
	rules *cluster.RuleIndex
}

// NewReplicaCounter returns an empty count. regions is the number of all Regions, or 0 if that is unknown.
func NewReplicaCounter(snap *cluster.Snapshot, regions int) *ReplicaCounter {
	return &ReplicaCounter{
		count:    Replicas{Regions: regions, NoMajority: new(0)},
		snap:     snap,
		stores:   cluster.IndexStores(snap.Stores),
		failed:   FailedStores(snap),
		isMissed: make(map[cluster.StoreID]bool),
		rules:    snap.RuleIndex(),
	}
}

// Result returns the count, after the last call of Add.
func (c *ReplicaCounter) Result() *Replicas {
	c.count.setFailedStores(c.snap, lists.Where(c.failed, func(s *cluster.Store) bool { return c.isMissed[s.ID] }))
	return &c.count
}

// Add counts a Region from the list of one of the [FailedStores] or, if store is 0, from PD's list of Regions that
// miss peers. A Region that is in several of these lists counts once.
func (c *ReplicaCounter) Add(r *cluster.Region, store cluster.StoreID) {
	if store != c.firstFailedStore(r) {
		return
	}

	var rules []cluster.Rule
	if c.rules != nil {
		rules = c.rules.At(r)
	}

	if c.lacksTiFlash(r, rules) {
		c.count.LackingTiFlash++
		c.markMissed(r, cluster.TiFlash)
	}

	verdict := cluster.EvaluateLoss(r, c.stores, nil, c.snap.ReadAt)
	live, wanted := min(verdict.Old.Live, verdict.New.Live), verdict.New.Voters

	if rules != nil {
		wanted = cluster.CountVoters(rules)
	}

	switch {
	case verdict.Safe == cluster.No:
		*c.count.NoMajority++
	case live >= wanted:
		return
	case verdict.Safe == cluster.Inconclusive:
		c.count.MajorityUnknown++
	}

	c.count.Lacking++
	c.count.addToGroup(live, wanted)
	c.markMissed(r, cluster.TiKV)
}

func (c *ReplicaCounter) markMissed(r *cluster.Region, engine cluster.Engine) {
	for _, s := range c.failed {
		if s.Engine() == engine && r.PeerOn(s.ID) != nil {
			c.isMissed[s.ID] = true
		}
	}
}

// firstFailedStore returns the first failed store that has a peer of r, or 0.
func (c *ReplicaCounter) firstFailedStore(r *cluster.Region) cluster.StoreID {
	for _, s := range c.failed {
		if r.PeerOn(s.ID) != nil {
			return s.ID
		}
	}

	return 0
}

// lacksTiFlash reports whether a Region has a peer on a failed TiFlash store, and too few on the others.
func (c *ReplicaCounter) lacksTiFlash(r *cluster.Region, rules []cluster.Rule) bool {
	var failed *cluster.Store

	live := 0

	for _, p := range r.Peers {
		switch s := c.stores[p.StoreID]; {
		case s == nil || s.Engine() != cluster.TiFlash:
		case slices.Contains(c.failed, s):
			failed = s
		default:
			live++
		}
	}

	if failed == nil || rules == nil {
		return failed != nil
	}

	return live < cluster.CountPeers(rules, func(rule cluster.Rule) bool { return rule.Suits(failed) })
}

// addToGroup keeps the groups sorted, with the fewest missing voters first.
func (c *Replicas) addToGroup(live, wanted int) {
	group := ReplicaGroup{Live: live, Wanted: wanted}

	i, exists := slices.BinarySearchFunc(c.Groups, group, func(a, b ReplicaGroup) int {
		return cmp.Or((a.Wanted-a.Live)-(b.Wanted-b.Live), a.Wanted-b.Wanted)
	})
	if !exists {
		c.Groups = slices.Insert(c.Groups, i, group)
	}

	c.Groups[i].Regions++
}

// IsLacking reports whether any Region lacks a replica. c can be nil.
func (c *Replicas) IsLacking() bool { return c != nil && c.Lacking+c.LackingTiFlash > 0 }

// HasOutage reports whether Regions are known to have no majority. c can be nil.
func (c *Replicas) HasOutage() bool { return c != nil && c.NoMajority != nil && *c.NoMajority > 0 }

// IsInconclusive reports whether ebb could not rule out an outage, or a failure that is older than a minute. A Region that
// only has to elect a leader is no outage. c can be nil.
func (c *Replicas) IsInconclusive() bool {
	if !c.IsLacking() {
		return false
	}

	hasMinority := slices.ContainsFunc(c.Groups, func(g ReplicaGroup) bool { return g.Live < cluster.Majority(g.Wanted) })

	return c.Lacking > 0 && c.NoMajority == nil || c.MajorityUnknown > 0 && hasMinority || c.IsUnconfirmed && c.RecentSilence == 0
}

// UnrepairedStores returns the stores on which Regions have lacked live replicas for a minute, and that are not leaving.
// It omits a store that may be serving. c can be nil.
func (c *Replicas) UnrepairedStores(snap *cluster.Snapshot) []cluster.StoreID {
	if !c.IsLacking() {
		return nil
	}

	return lists.Where(c.FailedStores, func(id cluster.StoreID) bool {
		s := snap.Store(id)
		mayServe := snap.Has(s, cluster.Unconfirmed) && s.Doubt != cluster.DoubtStarting

		return s.State == cluster.Up && !s.HasJustFailed(snap.ReadAt) && !mayServe
	})
}

// At returns the count at the time of a later snapshot. If peers have left the failed stores since, it is an estimate
// that has fallen in proportion, except for the Regions that PD cannot repair. c can be nil.
func (c *Replicas) At(snap *cluster.Snapshot) *Replicas {
	if c == nil {
		return nil
	}

	later, peers := *c, c.countPeers(snap)
	scale := func(regions int, engine cluster.Engine) int {
		if peers[engine] >= c.peers[engine] {
			return regions
		}

		later.IsEstimate = true

		return regions * peers[engine] / c.peers[engine]
	}

	later.LackingTiFlash = scale(c.LackingTiFlash, cluster.TiFlash)
	later.Lacking, later.LackingAtMost = scale(c.Lacking, cluster.TiKV), scale(c.LackingAtMost, cluster.TiKV)
	later.MajorityUnknown = scale(c.MajorityUnknown, cluster.TiKV)

	if c.Groups != nil {
		later.Lacking, later.Groups = 0, nil
	}

	for _, g := range c.Groups {
		if g.Live >= cluster.Majority(g.Wanted) || !c.HasOutage() {
			g.Regions = scale(g.Regions, cluster.TiKV)
		}

		if g.Regions > 0 {
			later.Lacking += g.Regions
			later.Groups = append(later.Groups, g)
		}
	}

	return &later
}

// Describe returns a sentence about the voters, one about TiFlash, and one about a silence that has just begun. It
// omits those that do not apply. c can be nil.
func (c *Replicas) Describe() (sentences []string) {
	if !c.IsLacking() {
		return nil
	}

	if c.Lacking > 0 {
		sentences = append(sentences, c.describeVoters()+c.describeMajorities())
	}

	if c.LackingTiFlash > 0 {
		sentences = append(sentences, c.describeRegions(c.LackingTiFlash, 0, "lacks", "lack")+" a live TiFlash replica")
	}

	if c.RecentSilence > 0 {
		format := humanize.Inflect(len(c.FailedStores), "%s {has|have} been silent for only %s")
		sentences = append(sentences, fmt.Sprintf(format, cluster.StoresText(c.FailedStores), humanize.FormatDuration(c.RecentSilence)))
	}

	return sentences
}

func (c *Replicas) describeVoters() string {
	if len(c.Groups) == 1 {
		return fmt.Sprintf("%s %d of %s", c.describeRegions(c.Lacking, 0, "has", "have"),
			c.Groups[0].Live, humanize.Plural(c.Groups[0].Wanted, "live replica"))
	}

	text := c.describeRegions(c.Lacking, c.LackingAtMost, "lacks", "lack") + " live replicas"
	if len(c.Groups) == 0 {
		return text
	}

	groups := lists.Map(c.Groups, func(g ReplicaGroup) string {
		return fmt.Sprintf("%s %s %d of %d", humanize.Count(g.Regions), humanize.PluralWord(g.Regions, "has", "have"), g.Live, g.Wanted)
	})

	return text + " (" + strings.Join(groups, ", ") + ")"
}

// describeRegions returns a subject with its verb, such as "about 5 to 9 of 20 Regions lack". most is 0 unless the
// number is a range.
func (c *Replicas) describeRegions(regions, most int, one, many string) string {
	text := humanize.Count(regions)
	if most > regions {
		text += " to " + humanize.Count(most)
	}

	if c.IsEstimate {
		text = "about " + text
	}

	if c.Regions > 0 {
		text += " of " + humanize.CountWithNoun(c.Regions, "Region")
	} else {
		text += humanize.PluralWord(regions, " Region", " Regions")
	}

	if c.IsUnconfirmed {
		return text + " may " + many
	}

	return text + " " + humanize.PluralWord(regions, one, many)
}

// describeMajorities returns a clause, or "". It never says that all Regions have a majority, which the count of the
// Regions on the failed stores cannot prove.
func (c *Replicas) describeMajorities() string {
	var lost string
	if c.HasOutage() {
		lost = "; " + humanize.Count(*c.NoMajority) + humanize.PluralWord(*c.NoMajority, " has", " have") + " no majority"
	}

	switch unknown := humanize.Count(c.MajorityUnknown); {
	case c.Groups == nil && c.NoMajority == nil:
		return "; ebb did not check their majorities"
	case c.MajorityUnknown == 0:
		return lost
	case c.HasOutage():
		return lost + ", and " + unknown + " more may have none"
	default:
		return "; " + unknown + " may have no majority"
	}
}
