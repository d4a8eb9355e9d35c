package pdclient

import (
	"context"
	"encoding/json"
	"fmt"

	"ebb/internal/cluster"
)

// rangeEnd returns a key of a rule. An empty one is not nil, unlike in regions, because
// ebb prints it as a string.
func rangeEnd(k hexKey) []byte { return append([]byte{}, k...) }

// Rules returns all placement rules, or ErrPlacementRulesDisabled (status 412).
func (c *Client) Rules(ctx context.Context) ([]cluster.Rule, error) {
	var wire []struct {
		cluster.Rule
		StartKey hexKey `json:"start_key"`
		EndKey   hexKey `json:"end_key"`
	}

	if err := c.readJSON(ctx, get("/config/rules", nil), &wire); err != nil {
		return nil, err
	}

	if len(wire) == 0 { // PD refuses to delete the last rule
		return nil, errEmpty("/config/rules")
	}

	out := make([]cluster.Rule, len(wire))
	for i, w := range wire {
		if w.Role == "" || w.Count <= 0 {
			return nil, fmt.Errorf("GET /config/rules: rule %s has no role or no count", w.Name())
		}

		out[i] = w.Rule
		out[i].StartKey, out[i].EndKey = rangeEnd(w.StartKey), rangeEnd(w.EndKey)
	}

	return out, nil
}

// RuleGroups returns the groups of placement rules, with their order and whether they
// override others.
func (c *Client) RuleGroups(ctx context.Context) ([]cluster.RuleGroup, error) {
	var groups []cluster.RuleGroup
	err := c.readJSON(ctx, get("/config/rule_groups", nil), &groups)
	if err == nil && len(groups) == 0 { // every rule is in one
		err = errEmpty("/config/rule_groups")
	}

	return groups, err
}

// RegionLabelRules returns the rules that label regions.
func (c *Client) RegionLabelRules(ctx context.Context) ([]cluster.RegionLabelRule, error) {
	var wire []struct {
		cluster.RegionLabelRule
		Data json.RawMessage `json:"data"`
	}

	if err := c.readJSON(ctx, get("/config/region-label/rules", nil), &wire); err != nil {
		return nil, err
	}

	out := make([]cluster.RegionLabelRule, len(wire))
	for i, w := range wire {
		out[i] = w.RegionLabelRule
		var ranges []struct {
			Start hexKey `json:"start_key"`
			End   hexKey `json:"end_key"`
		}
		if w.RuleType != "key-range" || json.Unmarshal(w.Data, &ranges) != nil {
			continue // the form of data belongs to the rule type
		}

		for _, r := range ranges {
			out[i].Ranges = append(out[i].Ranges, cluster.KeyRange{Start: rangeEnd(r.Start), End: rangeEnd(r.End)})
		}
	}

	return out, nil
}
