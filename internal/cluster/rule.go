package cluster

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// RuleRole is the role of the peers of a placement rule.
type RuleRole string

// Roles of placement.PeerRoleType.
const (
	RoleVoter    RuleRole = "voter"
	RoleLeader   RuleRole = "leader"
	RoleFollower RuleRole = "follower"
	RoleLearner  RuleRole = "learner"
)

// LabelConstraint restricts the stores that a rule accepts.
type LabelConstraint struct {
	Key    string   `json:"key"`
	Op     string   `json:"op"` // in, notIn, exists, notExists
	Values []string `json:"values,omitempty"`
}

// Rule is one placement rule.
type Rule struct {
	GroupID          string            `json:"group_id"`
	ID               string            `json:"id"`
	Index            int               `json:"index,omitempty"`
	Override         bool              `json:"override,omitempty"`
	StartKey         []byte            `json:"start_key"` // raw bytes
	EndKey           []byte            `json:"end_key"`   // raw bytes, empty = end of the key space
	Role             RuleRole          `json:"role"`
	IsWitness        bool              `json:"is_witness,omitempty"`
	Count            int               `json:"count"`
	LabelConstraints []LabelConstraint `json:"label_constraints,omitempty"`
	LocationLabels   []string          `json:"location_labels,omitempty"`
	IsolationLevel   string            `json:"isolation_level,omitempty"`
}

// TiFlashRuleGroup is the rule group for the TiFlash replicas of TiDB tables.
const TiFlashRuleGroup = "tiflash"

// Name returns group and id of the rule, as the tools of PD do.
func (r *Rule) Name() string { return r.GroupID + "/" + r.ID }

// TiFlashTable returns the table whose TiFlash replicas the rule is for. Its rule is
// called table-ID-r (4.0 to master). ok is false for other rules.
func (r *Rule) TiFlashTable() (id int64, ok bool) {
	text, prefixed := strings.CutPrefix(r.ID, "table-")
	text, suffixed := strings.CutSuffix(text, "-r")
	id, err := strconv.ParseInt(text, 10, 64)
	if r.GroupID != TiFlashRuleGroup || !prefixed || !suffixed || err != nil {
		return 0, false
	}

	return id, true
}

// Conditions describes the label constraints of the rule.
func (r *Rule) Conditions() []string {
	var list []string
	for i := range r.LabelConstraints {
		list = append(list, r.LabelConstraints[i].String())
	}

	if r.IsolationLevel != "" {
		list = append(list, "isolation-level "+r.IsolationLevel)
	}

	return list
}

// String returns text such as "disk in ssd|nvme".
func (c *LabelConstraint) String() string {
	text := c.Key + " " + c.Op
	if len(c.Values) > 0 {
		text += " " + strings.Join(c.Values, "|")
	}

	return text
}

// Accepts reports whether the labels of the store allow a peer of this rule. Every
// constraint must match, and every exclusive label of the store ("engine", "exclusive", or
// a key that begins with "$") must be in a constraint. The second condition keeps TiFlash
// stores out of ordinary rules. See placement.MatchLabelConstraints (PD 4.0 to master).
func (r *Rule) Accepts(s *Store) bool {
	for _, l := range s.Labels {
		if (l.Key == EngineLabel || l.Key == "exclusive" || strings.HasPrefix(l.Key, "$")) && !r.mentions(l.Key) {
			return false
		}
	}

	for i := range r.LabelConstraints {
		if !r.LabelConstraints[i].matches(s) {
			return false
		}
	}

	return true
}

func (r *Rule) mentions(key string) bool {
	return slices.ContainsFunc(r.LabelConstraints, func(c LabelConstraint) bool { return c.Key == key })
}

func (c *LabelConstraint) matches(s *Store) bool {
	value := s.Label(c.Key)
	has := value != "" // to PD, an empty label is a missing one
	in := has && slices.Contains(c.Values, value)
	switch c.Op {
	case "in":
		return in
	case "notIn":
		return !in
	case "exists":
		return has
	case "notExists":
		return !has
	}

	// An unknown operator can mean anything. Not accepting the store is the safe side.
	return false
}

// RuleGroup sets the order of a group of placement rules, and whether it overrides earlier
// groups. A group without a RuleGroup has index 0 and overrides none.
type RuleGroup struct {
	ID       string `json:"id"`
	Index    int    `json:"index"`
	Override bool   `json:"override"`
}

// RuleIndex finds the placement rules of a region. It splits the key space at every
// boundary of a rule. In each segment it applies the rules as
// placement.prepareRulesForApply does (PD 4.0 to master): a rule with Override hides the
// earlier rules of its group, a group with Override hides all earlier groups.
type RuleIndex struct{ segments []ruleSegment }

// ruleSegment is the key range between two boundaries. An empty end is the end of the key
// space.
type ruleSegment struct {
	start, end []byte
	rules      []Rule
}

// NewRuleIndex returns an index of the rules. It copies the rules but not their keys and
// constraints.
func NewRuleIndex(rules []Rule, groups []RuleGroup) *RuleIndex {
	order := ruleOrder{groups: make(map[string]RuleGroup, len(groups))}
	for _, g := range groups {
		order.groups[g.ID] = g
	}

	bounds := boundaries(rules)
	byStart := slices.Clone(rules)
	slices.SortStableFunc(byStart, func(a, b Rule) int { return bytes.Compare(a.StartKey, b.StartKey) })
	x := &RuleIndex{segments: make([]ruleSegment, 0, len(bounds))}

	var active []Rule
	for i, start := range bounds {
		active = slices.DeleteFunc(active, func(r Rule) bool {
			return len(r.EndKey) > 0 && bytes.Compare(r.EndKey, start) <= 0
		})

		for len(byStart) > 0 && bytes.Compare(byStart[0].StartKey, start) <= 0 {
			active = append(active, byStart[0])
			byStart = byStart[1:]
		}

		var end []byte
		if i+1 < len(bounds) {
			end = bounds[i+1]
		}

		x.segments = append(x.segments, ruleSegment{start: start, end: end, rules: order.apply(active)})
	}

	return x
}

// At returns the rules of a region in the order of PD. It returns nil if the region
// crosses a boundary of a rule, because PD splits such a region before it checks the
// peers. Do not change the result.
func (x *RuleIndex) At(r *Region) []Rule {
	i, found := slices.BinarySearchFunc(x.segments, r.StartKey, func(s ruleSegment, key []byte) int {
		return bytes.Compare(s.start, key)
	})
	if !found {
		i-- // the first segment starts at the empty key, so there is one before
	}

	s := &x.segments[i]
	if len(s.end) > 0 && (len(r.EndKey) == 0 || bytes.Compare(r.EndKey, s.end) > 0) {
		return nil
	}

	return s.rules
}

func boundaries(rules []Rule) [][]byte {
	bounds := [][]byte{{}}
	for i := range rules {
		bounds = append(bounds, rules[i].StartKey)
		if len(rules[i].EndKey) > 0 {
			bounds = append(bounds, rules[i].EndKey)
		}
	}

	slices.SortFunc(bounds, bytes.Compare)

	return slices.CompactFunc(bounds, bytes.Equal)
}

type ruleOrder struct{ groups map[string]RuleGroup }

func (o ruleOrder) compare(a, b Rule) int {
	return cmp.Or(
		cmp.Compare(o.groups[a.GroupID].Index, o.groups[b.GroupID].Index),
		cmp.Compare(a.GroupID, b.GroupID),
		cmp.Compare(a.Index, b.Index),
		cmp.Compare(a.ID, b.ID),
	)
}

func (o ruleOrder) apply(active []Rule) []Rule {
	sorted := slices.SortedStableFunc(slices.Values(active), o.compare)
	var kept []Rule

	groupStart := 0 // where the rules of the current group begin in kept
	for i := range sorted {
		newGroup := i == 0 || sorted[i].GroupID != sorted[i-1].GroupID
		switch {
		case newGroup && o.groups[sorted[i].GroupID].Override:
			kept, groupStart = kept[:0], 0
		case newGroup:
			groupStart = len(kept)
		}

		if sorted[i].Override {
			kept = kept[:groupStart]
		}

		kept = append(kept, sorted[i])
	}

	return kept
}

// SpecialUseLabel is the label that reserves a store for some regions
// (filter.SpecialUseKey, PD 4.0 to master).
const SpecialUseLabel = "specialUse"

// SpecialUse reports whether the store gets no ordinary peers, because it is reserved
// (filter.NewSpecialUseFilter, PD 4.0 to master).
func (s *Store) SpecialUse() bool {
	switch s.Label(SpecialUseLabel) {
	case "hotRegion", "reserved":
		return true
	}

	return false
}

// A store with fewer regions and more free space than this is never low on space
// (core.InitClusterRegionThreshold and initialMinSpace, 5.0 to master).
const (
	FewRegions      = 100
	FewRegionsSpace = 8 << 30
)

// LowSpace reports whether PD stops sending regions to the store because it is low on
// space: available/capacity is less than 1 - low-space-ratio (core.StoreInfo.IsLowSpace,
// PD 4.0 to master).
//
// PD uses exact sizes but returns rounded ones. The answer is CannotTell if rounding
// decides, if conf is nil, or if PD has no capacity for the store. PD accepts such a store
// until it receives a heartbeat.
func (s *Store) LowSpace(conf *ScheduleConfig) Answer {
	if !s.Capacity.Known || s.Capacity.Bytes == 0 || !s.Available.Known {
		return CannotTell
	}

	few := s.RegionCount < FewRegions
	if few && s.Available.AtLeast() > FewRegionsSpace {
		return No
	}

	if conf == nil {
		return CannotTell
	}

	free := 1 - conf.LowSpaceRatio
	surely := float64(s.Available.AtMost()) < free*float64(s.Capacity.AtLeast())
	maybe := float64(s.Available.AtLeast()) < free*float64(s.Capacity.AtMost())

	excused := few && s.Available.AtMost() > FewRegionsSpace
	switch {
	case surely && !excused:
		return Yes
	case maybe:
		return CannotTell
	}

	return No
}
