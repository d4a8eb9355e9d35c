package cluster

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sort"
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

// Conditions describes the label constraints of the rule, each like "disk in ssd|nvme".
func (r *Rule) Conditions() []string {
	var list []string
	for _, c := range r.LabelConstraints {
		list = append(list, strings.TrimSpace(c.Key+" "+c.Op+" "+strings.Join(c.Values, "|")))
	}

	if r.IsolationLevel != "" {
		list = append(list, "isolation-level "+r.IsolationLevel)
	}

	return list
}

// Accepts reports whether the labels of the store allow a peer of this rule. Every
// constraint must match, and every exclusive label of the store ("engine", "exclusive", or
// a key that begins with "$") must be in a constraint. The second condition keeps TiFlash
// stores out of ordinary rules. See placement.MatchLabelConstraints (PD 4.0 to master).
func (r *Rule) Accepts(s *Store) bool {
	unnamed := func(l Label) bool {
		exclusive := l.Key == EngineLabel || l.Key == "exclusive" || strings.HasPrefix(l.Key, "$")
		names := func(c LabelConstraint) bool { return c.Key == l.Key }

		return exclusive && !slices.ContainsFunc(r.LabelConstraints, names)
	}

	return !slices.ContainsFunc(s.Labels, unnamed) &&
		!slices.ContainsFunc(r.LabelConstraints, func(c LabelConstraint) bool { return !c.matches(s) })
}

// MatchesAny reports whether the rule accepts any of the stores that is not Tombstone.
func (r *Rule) MatchesAny(stores []Store) bool {
	for i := range stores {
		if !stores[i].Gone() && r.Accepts(&stores[i]) {
			return true
		}
	}

	return false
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

// RuleIndex finds the placement rules of a Region. It splits the key space at every rule boundary, and
// resolves each segment as placement.prepareRulesForApply does (PD 4.0 to master): a rule with Override
// hides the earlier rules of its group, and a group with Override hides all earlier groups.
type RuleIndex struct {
	// starts holds the first key of each segment, and rules the rules that apply in it.
	starts []string
	rules  [][]Rule
}

// NewRuleIndex returns an index of the rules. It copies the rules but not their keys and
// constraints.
func NewRuleIndex(rules []Rule, groups []RuleGroup) *RuleIndex {
	group := make(map[string]RuleGroup)
	for _, g := range groups {
		group[g.ID] = g
	}

	bounds := map[string]bool{"": true}
	for _, r := range rules {
		bounds[string(r.StartKey)], bounds[string(r.EndKey)] = true, true
	}

	x := &RuleIndex{slices.Sorted(maps.Keys(bounds)), make([][]Rule, len(bounds))}

	inOrder := slices.SortedStableFunc(slices.Values(rules), func(a, b Rule) int {
		return cmp.Or(group[a.GroupID].Index-group[b.GroupID].Index, cmp.Compare(a.GroupID, b.GroupID),
			a.Index-b.Index, cmp.Compare(a.ID, b.ID))
	})

	for _, r := range inOrder {
		hides := func(earlier Rule) bool {
			if earlier.GroupID == r.GroupID {
				return r.Override
			}

			return group[r.GroupID].Override
		}

		for i := x.segment(r.StartKey); i < len(x.starts) && x.endsAfter(r.EndKey, i); i++ {
			x.rules[i] = append(slices.DeleteFunc(x.rules[i], hides), r)
		}
	}

	return x
}

// RuleIndex returns the index of the rules by which PD places replicas, or nil if they could not be read. Without
// placement rules, it has only the rule that max-replicas implies.
func (s *Snapshot) RuleIndex() *RuleIndex {
	switch {
	case s.Replication == nil:
		return nil
	case !s.Replication.EnablePlacementRules:
		return NewRuleIndex([]Rule{s.Replication.DefaultRule()}, nil)
	case s.Unread[FieldRules] != nil || s.Unread[FieldRuleGroups] != nil:
		return nil
	}

	return NewRuleIndex(s.Rules, s.RuleGroups)
}

// Applies reports whether the rule applies to any key, that is, other rules do not override it everywhere.
func (x *RuleIndex) Applies(r *Rule) bool {
	isSame := func(other Rule) bool { return other.GroupID == r.GroupID && other.ID == r.ID }

	for rules := range x.Within(r) {
		if slices.ContainsFunc(rules, isSame) {
			return true
		}
	}

	return false
}

// Within yields the rules that apply in each segment of the key range of r. Do not change them.
func (x *RuleIndex) Within(r *Rule) iter.Seq[[]Rule] {
	return func(yield func([]Rule) bool) {
		for i := x.segment(r.StartKey); i < len(x.starts) && x.endsAfter(r.EndKey, i); i++ {
			if !yield(x.rules[i]) {
				return
			}
		}
	}
}

// segment returns the position of the segment that has a key.
func (x *RuleIndex) segment(key []byte) int {
	return sort.Search(len(x.starts), func(i int) bool { return x.starts[i] > string(key) }) - 1
}

// endsAfter reports whether a range with this end reaches into a segment.
func (x *RuleIndex) endsAfter(end []byte, segment int) bool {
	return len(end) == 0 || string(end) > x.starts[segment]
}

// At returns the rules of a Region in the order of PD. It returns nil if the Region
// crosses a boundary of a rule, because PD splits such a Region before it checks the
// peers. Do not change the result.
func (x *RuleIndex) At(r *Region) []Rule {
	i := x.segment(r.StartKey)
	if i+1 < len(x.starts) && x.endsAfter(r.EndKey, i+1) {
		return nil
	}

	return x.rules[i]
}

// CountPeers returns the number of peers that the selected rules want.
func CountPeers(rules []Rule, isSelected func(Rule) bool) (peers int) {
	for _, rule := range rules {
		if isSelected(rule) {
			peers += rule.Count
		}
	}

	return peers
}

// CountVoters returns the number of voters that the rules want.
func CountVoters(rules []Rule) int {
	return CountPeers(rules, func(rule Rule) bool { return rule.Role != RoleLearner })
}

// Suits reports whether a store has an engine that can hold the peers of the rule. PD does not check this: it
// selects any store that the rule accepts, and the rules of TiDB's placement policies exclude only engine=tiflash
// (pingcap/tidb#58633). Other engines than TiKV suit only a learner rule that asks for them.
func (r *Rule) Suits(s *Store) bool {
	asksForEngine := func(c LabelConstraint) bool {
		return c.Key == EngineLabel && (c.Op == "in" || c.Op == "exists")
	}

	return s.Engine() == TiKV ||
		r.Role == RoleLearner && s.Engine().CanHold(Learner) && slices.ContainsFunc(r.LabelConstraints, asksForEngine)
}
