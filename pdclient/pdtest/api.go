package pdtest

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"

	"ebb/pdclient/cluster"
)

// parsedCall is a call of PD's API with its parameters.
type parsedCall struct {
	Call
	id cluster.StoreID // the number in the path, also that of a Region
	in struct {        // the fields of all bodies
		Name, Type                      string
		Rate                            float64
		RegionID                        cluster.RegionID
		StoreID, FromStoreID, ToStoreID cluster.StoreID
	}
}

// routes has the calls of the API that change something or can fail. N is a number.
var routes = map[string]func(*PD, *parsedCall) any{
	"GET /stores":                     (*PD).getStores,
	"GET /store/N":                    (*PD).onStore,
	"DELETE /store/N":                 (*PD).onStore,
	"POST /store/N/state":             (*PD).onStore,
	"POST /store/N/limit":             (*PD).setLimit,
	"GET /stores/limit":               (*PD).getLimits,
	"DELETE /stores/remove-tombstone": (*PD).removeTombstones,

	"GET /regions/key":                (*PD).listRegions,
	"GET /regions/store/N":            (*PD).listRegions,
	"GET /regions/check/empty-region": (*PD).listRegions,
	"GET /regions/check/miss-peer":    (*PD).listRegions,
	"GET /regions/range-holes":        (*PD).getHoles,
	"GET /region/id/N":                (*PD).getRegion,
	"GET /stats/region":               (*PD).getStats,

	"GET /operators":         (*PD).getOperators,
	"GET /operators/N":       (*PD).getOperator,
	"GET /operators/records": (*PD).getOperators,
	"DELETE /operators/N":    (*PD).cancelOperator,
	"POST /operators":        (*PD).addOperator,

	"POST /config":                                (*PD).setConfig,
	"GET /config/rules":                           (*PD).getRules,
	"GET /config/rule_groups":                     (*PD).getRules,
	"GET /config/region-label/rules":              (*PD).getLabelRules,
	"GET /admin/unsafe/remove-failed-stores/show": (*PD).getRecovery,

	"GET /schedulers":  (*PD).getSchedulers,
	"POST /schedulers": (*PD).onEvictLeader,
	"DELETE /schedulers/evict-leader-scheduler-N":       (*PD).onEvictLeader,
	"GET /scheduler-config/evict-leader-scheduler/list": (*PD).onEvictLeader,
}

var number = regexp.MustCompile(`\b\d+\b`)

// route returns the leader's response: a reply, or a value to encode as JSON.
func (pd *PD) route(call Call) any {
	name := call.Method + " " + call.Path

	switch {
	case name == "GET /members":
		leader := pd.members[pd.leader]
		leader.Version = "" // it is in the list only

		return object{"header": object{"cluster_id": pd.ClusterID}, "members": pd.members, "leader": leader}
	case name == "GET /health":
		var list []cluster.MemberHealth
		for _, m := range pd.members {
			list = append(list, cluster.MemberHealth{
				Name: m.Name, ID: m.ID, ClientURLs: m.ClientURLs, Healthy: true,
			})
		}

		return list
	case name == "GET /version", name == "GET /status":
		return object{"version": pdVersions[pd.profile], "start_timestamp": pd.started.Unix()}
	case name == "GET /config":
		return object{
			"pd-server":           object{"dashboard-address": "auto"},
			"quota-backend-bytes": fmt.Sprint(pd.Etcd.Database.quota()>>20, "MiB"),
		}
	case name == "GET /config/schedule":
		return pd.section("schedule.")
	case name == "GET /config/replicate":
		return pd.section("replication.")
	case name == "GET /regions/count":
		return object{"count": len(pd.regions), "regions": nil}
	case call.matches("GET /checker/*"):
		return object{"paused": slices.Contains(pd.Paused, path.Base(call.Path))}
	case strings.HasPrefix(call.Path, "/pd/api/v2/ms/"):
		return refuse(404, "not support micro service")
	case strings.HasPrefix(call.Path, "/pd/api/v2/maintenance"):
		return pd.onMaintenance(call)
	}

	var id uint64

	pattern := name
	if strings.ContainsAny(name, "0123456789") {
		pattern = number.ReplaceAllString(name, "N")
		id, _ = strconv.ParseUint(number.FindString(name), 10, 64)
	}

	handle := routes[pattern]
	if handle == nil {
		pd.violations = append(pd.violations, name+": pd has no such call")
		return noRoute
	}

	r := &parsedCall{Call: call, id: cluster.StoreID(id)}

	if call.Body != "" {
		_ = json.Unmarshal([]byte(call.Body), &r.in, json.MatchCaseInsensitiveNames(true)) // handlers check
	}

	return handle(pd, r)
}

// defaultConfig is that of a new cluster. Some switches are strings, in every version.
func defaultConfig(p Profile) object {
	config := object{
		"schedule.replica-schedule-limit":         64.0,
		"schedule.merge-schedule-limit":           8.0,
		"schedule.max-snapshot-count":             64.0,
		"schedule.max-pending-peer-count":         64.0,
		"schedule.max-store-down-time":            "30m0s",
		"schedule.patrol-region-interval":         "10ms",
		"schedule.low-space-ratio":                0.8,
		"schedule.high-space-ratio":               0.7,
		"schedule.leader-schedule-limit":          4.0,
		"schedule.region-schedule-limit":          2048.0,
		"schedule.hot-region-schedule-limit":      4.0,
		"schedule.enable-replace-offline-replica": "true",
		"schedule.enable-make-up-replica":         "true",
		"schedule.enable-remove-extra-replica":    "true",
		"schedule.enable-remove-down-replica":     "true",
		"schedule.enable-location-replacement":    "true",
		"schedule.enable-joint-consensus":         "true",

		"replication.max-replicas":           3.0,
		"replication.location-labels":        "",
		"replication.isolation-level":        "",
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

// Config returns a setting, such as "schedule.max-snapshot-count" or "replication.max-replicas".
func (pd *PD) Config(name string) any {
	defer pd.readLock()()
	return pd.config[name]
}

// SetConfig changes a setting without a request. Numbers are float64. A name without a section is
// one of "schedule".
func (pd *PD) SetConfig(name string, value any) {
	defer pd.lock()()

	if !strings.Contains(name, ".") {
		name = "schedule." + name
	}

	pd.config[name] = value
}

func (pd *PD) section(prefix string) object {
	out := object{}

	for name, value := range pd.config {
		if item, ok := strings.CutPrefix(name, prefix); ok {
			out[item] = value
		}
	}

	return out
}

func (pd *PD) setConfig(r *parsedCall) any {
	var items object

	_ = json.Unmarshal([]byte(r.Body), &items)

	for name, value := range items {
		switch pd.config[name].(type) {
		case nil:
			return refuse(400, "config item %s not found", name)
		case string:
			value = fmt.Sprint(value)
		}

		pd.config[name] = value
	}

	return "The config is updated."
}

// SetRules replaces the placement rules and switches them on; none switches them off.
func (pd *PD) SetRules(rules ...cluster.Rule) {
	defer pd.lock()()
	pd.rules, pd.config["replication.enable-placement-rules"] = rules, fmt.Sprint(len(rules) > 0)
}

func (pd *PD) getRules(r *parsedCall) any {
	switch {
	case pd.config["replication.enable-placement-rules"] != "true":
		return refuse(412, "placement rules feature is disabled")
	case r.Path == "/config/rules":
		return pd.rules
	}

	groups := slices.Clone(pd.RuleGroups)

	for _, rule := range pd.rules { // PD makes a group for every rule without one
		if !slices.ContainsFunc(groups, func(g cluster.RuleGroup) bool { return g.ID == rule.GroupID }) {
			groups = append(groups, cluster.RuleGroup{ID: rule.GroupID})
		}
	}

	return groups
}

func (pd *PD) getLabelRules(*parsedCall) any {
	var list []object
	for _, l := range pd.Labels {
		list = append(list, object{"id": l.ID, "labels": l.Labels, "rule_type": "key-range", "data": l.Ranges})
	}

	return list
}

func (pd *PD) getRecovery(*parsedCall) any {
	var list []object

	for _, stage := range pd.Recovery {
		lines := strings.Split(stage, "\n")
		list = append(list, object{"info": lines[0], "details": lines[1:]})
	}

	if list == nil {
		return []object{{"info": "No on-going recovery."}}
	}

	return list
}

// EvictLeaders are the stores under the evict-leader scheduler, in order.
func (pd *PD) EvictLeaders() []cluster.StoreID {
	defer pd.lock()()
	return slices.Sorted(slices.Values(pd.Evicting))
}

func (pd *PD) onEvictLeader(r *parsedCall) any {
	id := cmp.Or(r.id, r.in.StoreID)
	others := slices.DeleteFunc(slices.Clone(pd.Evicting), func(s cluster.StoreID) bool { return s == id })

	switch {
	case r.Method == "POST":
		pd.Evicting = append(others, id)
		return "The scheduler is created."
	case r.Method == "DELETE" && !slices.Contains(pd.Evicting, id):
		return reply{404, nil} // PD forwards this to the scheduler and drops its response body
	case r.Method == "DELETE":
		pd.Evicting = others
		return nil
	case len(pd.Evicting) == 0:
		return noRoute
	}

	ranges := object{}
	for _, id := range pd.Evicting {
		ranges[id.String()] = []object{{"start-key": "", "end-key": ""}}
	}

	return object{"store-id-ranges": ranges}
}

// onMaintenance is PD's maintenance lock: one task at a time, of any type.
func (pd *PD) onMaintenance(call Call) any {
	task := pd.Maintenance
	kind, id := path.Base(path.Dir(call.Path)), path.Base(call.Path)

	switch {
	case pd.profile < V26_3:
		return noRoute
	case call.Method == "PUT" && task == nil:
		pd.Maintenance = &cluster.MaintenanceTask{
			Type: kind, ID: id, Started: pd.now().Unix(), Description: call.Body,
		}
	case task == nil, call.Method == "DELETE" && task.Type != kind:
		return refuse(404, "No maintenance task is running")
	case call.Method == "GET":
		return []any{task}
	case call.Method == "DELETE" && task.ID == id:
		pd.Maintenance = nil
	default:
		return reply{409, object{"error": "another task holds the lock", "existing_task": task}}
	}

	return "Done."
}
