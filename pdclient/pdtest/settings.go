package pdtest

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// defaultConfig is that of a new cluster. Some switches are strings, in every version.
func defaultConfig(p Profile) map[string]any {
	config := map[string]any{
		"schedule.leader-schedule-limit":          4.0,
		"schedule.region-schedule-limit":          2048.0,
		"schedule.replica-schedule-limit":         64.0,
		"schedule.merge-schedule-limit":           8.0,
		"schedule.hot-region-schedule-limit":      4.0,
		"schedule.max-snapshot-count":             64.0,
		"schedule.max-pending-peer-count":         64.0,
		"schedule.max-store-down-time":            "30m0s",
		"schedule.patrol-region-interval":         "10ms",
		"schedule.low-space-ratio":                0.8,
		"schedule.high-space-ratio":               0.7,
		"schedule.enable-replace-offline-replica": "true",
		"schedule.enable-make-up-replica":         "true",
		"schedule.enable-remove-extra-replica":    "true",
		"schedule.enable-remove-down-replica":     "true",
		"schedule.enable-location-replacement":    "true",
		"schedule.enable-joint-consensus":         "true",

		"replication.max-replicas":           3.0,
		"replication.location-labels":        "",
		"replication.isolation-level":        "",
		"replication.strictly-match-label":   "false",
		"replication.enable-placement-rules": "true",
	}

	if p >= V7_1 {
		config["schedule.store-limit-version"] = "v1"
	}

	if p >= V8_1 {
		config["schedule.halt-scheduling"] = "false"
	}

	if p >= V8_5 {
		config["schedule.patrol-region-worker-count"] = 1.0
	}

	return config
}

func (pd *PD) section(prefix string) map[string]any {
	out := make(map[string]any)
	for name, value := range pd.config {
		if item, ok := strings.CutPrefix(name, prefix); ok {
			out[item] = value
		}
	}

	return out
}

func (pd *PD) getConfig(*request) reply {
	return ok(map[string]any{
		"schedule":    pd.section("schedule."),
		"replication": pd.section("replication."),
		"pd-server":   map[string]any{"dashboard-address": pd.Dashboard},
	})
}

func (pd *PD) setConfig(r *request) reply {
	for name, value := range r.body {
		old, known := pd.config[name]
		if !known {
			return failed(http.StatusBadRequest, "config item %s not found", name)
		}

		if _, text := old.(string); text {
			value = fmt.Sprint(value)
		}

		pd.config[name] = value
	}

	return ok("The config is updated.")
}

// Config returns a permanent value. Names are such as "schedule.max-snapshot-count" or
// "replication.max-replicas".
func (pd *PD) Config(name string) any {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return pd.config[name]
}

// SetConfig sets a permanent value without a request. Numbers are float64. A name without a
// section is one of "schedule".
func (pd *PD) SetConfig(name string, value any) {
	if !strings.Contains(name, ".") {
		name = "schedule." + name
	}

	pd.mu.Lock()
	defer pd.mu.Unlock()

	pd.config[name] = value
}

func (pd *PD) maxReplicas() int {
	n, _ := pd.config["replication.max-replicas"].(float64)
	return int(n)
}

func (pd *PD) getLimits(*request) reply {
	if pd.config["schedule.store-limit-version"] == "v2" {
		return failed(http.StatusBadRequest, "store limit v2 not support get limit")
	}

	out := make(cluster.StoreLimits)
	for id, l := range pd.Limits {
		if s, known := pd.stores[id]; known && s.State != cluster.Tombstone {
			out[id] = l
		}
	}

	return ok(out)
}

func (pd *PD) setLimit(r *request) reply {
	id, ttl := r.storeID(), r.URL.Query().Get("ttlSecond")
	kind, _ := r.body["type"].(string)
	rate, _ := r.body["rate"].(float64)

	limit := pd.Limits[id]
	switch {
	case pd.stores[id] == nil:
		return storeNotFound(http.StatusInternalServerError, r)
	case rate <= 0:
		return failed(http.StatusBadRequest, "invalid rate which should be larger than 0")
	case kind != "add-peer" && kind != "remove-peer":
		return failed(http.StatusBadRequest, "unknown type: %v", kind)
	case ttl != "" && pd.profile >= V26_3:
		return failed(http.StatusBadRequest, "ttlSecond is deprecated")
	case ttl != "":
		seconds, _ := strconv.Atoi(ttl) // five at least, as in PD
		pd.temporary[kind+"-"+id.String()] = temporary{rate, pd.now().Add(time.Duration(max(seconds, 5)) * time.Second)}
	case kind == "add-peer":
		limit.AddPeer = rate
	default:
		limit.RemovePeer = rate
	}

	pd.Limits[id] = limit

	return ok("The store's limit is updated.")
}

// Limit is the permanent limit of a store, which is what GET shows.
func (pd *PD) Limit(id cluster.StoreID) cluster.StoreLimit {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return pd.Limits[id]
}

// EffectiveLimit is what PD works by: the temporary limit while it lives.
func (pd *PD) EffectiveLimit(id cluster.StoreID) cluster.StoreLimit {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	limit := pd.Limits[id]
	if t := pd.temporary["add-peer-"+id.String()]; pd.now().Before(t.until) {
		limit.AddPeer = t.rate
	}

	if t := pd.temporary["remove-peer-"+id.String()]; pd.now().Before(t.until) {
		limit.RemovePeer = t.rate
	}

	return limit
}

// SetRules replaces the placement rules and switches them on; none switches them
// off.
func (pd *PD) SetRules(rules ...cluster.Rule) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	pd.rules, pd.config["replication.enable-placement-rules"] = rules, fmt.Sprint(len(rules) > 0)
}

var rulesDisabled = failed(http.StatusPreconditionFailed, "placement rules feature is disabled")

func (pd *PD) getRules(*request) reply {
	if pd.config["replication.enable-placement-rules"] != "true" {
		return rulesDisabled
	}

	out := []any{}
	for _, r := range pd.rules {
		rule := withoutZeros(map[string]any{
			"index":             r.Index,
			"override":          r.Override,
			"label_constraints": r.LabelConstraints,
			"location_labels":   r.LocationLabels,
			"isolation_level":   r.IsolationLevel,
		})

		rule["group_id"], rule["id"], rule["start_key"], rule["end_key"] = r.GroupID, r.ID, hexKey(r.StartKey), hexKey(r.EndKey)
		rule["role"], rule["count"], rule["is_witness"] = r.Role, r.Count, r.IsWitness
		out = append(out, rule)
	}

	return ok(out)
}

func (pd *PD) getRuleGroups(*request) reply {
	if pd.config["replication.enable-placement-rules"] != "true" {
		return rulesDisabled
	}

	groups := slices.Clone(pd.RuleGroups)
	for i := range pd.rules { // PD makes a group for every rule without one
		if id := pd.rules[i].GroupID; !slices.ContainsFunc(groups, func(g cluster.RuleGroup) bool { return g.ID == id }) {
			groups = append(groups, cluster.RuleGroup{ID: id})
		}
	}

	return ok(groups)
}

func (pd *PD) getLabelRules(*request) reply {
	out := []any{}
	for _, l := range pd.Labels {
		var data []any
		for _, k := range l.Ranges {
			data = append(data, map[string]string{"start_key": hexKey(k.Start), "end_key": hexKey(k.End)})
		}

		out = append(out, map[string]any{
			"id":        l.ID,
			"index":     l.Index,
			"labels":    l.Labels,
			"rule_type": "key-range",
			"data":      data,
		})
	}

	return ok(out)
}

const evictLeader = "evict-leader-scheduler"

func (pd *PD) getChecker(r *request) reply {
	return ok(map[string]any{"paused": slices.Contains(pd.Paused, r.PathValue("name"))})
}

func (pd *PD) addScheduler(r *request) reply {
	id, isNumber := r.body["store_id"].(float64)
	if r.body["name"] != evictLeader || !isNumber {
		return failed(http.StatusBadRequest, "missing store id")
	}

	if store := cluster.StoreID(id); !slices.Contains(pd.Evicting, store) {
		pd.Evicting = append(pd.Evicting, store)
	}

	return ok("The scheduler is created.")
}

func (pd *PD) removeScheduler(r *request) reply {
	for i, id := range pd.Evicting {
		if r.PathValue("name") == evictLeader+"-"+id.String() {
			pd.Evicting = slices.Delete(slices.Clone(pd.Evicting), i, i+1)
			return ok(nil)
		}
	}

	return reply{http.StatusNotFound, nil} // handed on to the scheduler itself, whose answer is dropped
}

func (pd *PD) getEvicting(*request) reply {
	if len(pd.Evicting) == 0 {
		return notFound
	}

	ranges := make(map[cluster.StoreID]any)
	for _, id := range pd.Evicting {
		ranges[id] = []map[string]string{{"start-key": "", "end-key": ""}}
	}

	return ok(map[string]any{"store-id-ranges": ranges})
}

func (pd *PD) getRecovery(*request) reply {
	stages, out := pd.Recovery, []any{}
	if len(stages) == 0 {
		stages = []string{"No on-going recovery."}
	}

	for _, stage := range stages {
		info, details, _ := strings.Cut(stage, "\n")
		out = append(out, map[string]any{
			"info":    info,
			"details": strings.Split(details, "\n"),
			"time":    "2024-01-01 00:00:00.000",
		})
	}

	return ok(out)
}

// EvictLeaders are the stores under the evict-leader scheduler, in order.
func (pd *PD) EvictLeaders() []cluster.StoreID {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return slices.Sorted(slices.Values(pd.Evicting))
}
