package store

import (
	"context"
	"encoding/hex"
	"fmt"
)

// ruleIndex orders TiFlash's rules after the default ones, as TiDB does.
const ruleIndex = 120

// writeTiFlashRules creates placement rules for TiFlash learners. It creates the group and then each rule
// through PD's HTTP API, as TiDB does for ALTER TABLE ... SET TIFLASH REPLICA (ddl/placement and
// domain/infosync).
func (f *Fleet) writeTiFlashRules(ctx context.Context, ranges []keyRange) error {
	if len(ranges) == 0 {
		return nil
	}
	if err := f.cfg.Post(ctx, "/config/rule_group", map[string]any{"id": TiFlash, "index": ruleIndex, "override": false}); err != nil {
		return err
	}
	for _, r := range ranges {
		rule := map[string]any{
			"group_id": TiFlash, "id": fmt.Sprintf("table-%d-r", r.table), "index": ruleIndex, "override": false,
			"start_key": hex.EncodeToString(r.start), "end_key": hex.EncodeToString(r.end),
			"role": "learner", "count": 1,
			"label_constraints": []any{map[string]any{"key": "engine", "op": "in", "values": []string{TiFlash}}},
		}
		if err := f.cfg.Post(ctx, "/config/rule", rule); err != nil {
			return err
		}
	}
	return nil
}
