package pdtest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// operator is a scheduling operation on a region.
type operator struct {
	region            cluster.RegionID
	store             cluster.StoreID // peer to remove, 0 for work of PD's own
	desc, brief, kind string
	epoch             cluster.RegionEpoch
	status            string
	created, finished time.Time
}

// String prints an operator as PD does.
func (o *operator) String() string {
	return fmt.Sprintf("%s {%s} (kind:%s, region:%d(%d, %d), createAt:%s, startAt:%s, currentStep:0, size:96, "+
		"steps:[0:{remove peer on store %d}], timeout:[1m0s])", o.desc, o.brief, o.kind, o.region, o.epoch.Version,
		o.epoch.ConfVer, o.created, o.created, o.store)
}

var operatorNotFound = failed(http.StatusInternalServerError, "[PD:operator:ErrOperatorNotFound]operator not found")

func (pd *PD) getOperators(r *request) reply {
	kind := r.URL.Query().Get("kind")
	var out []string // null when empty, as PD sometimes answers
	for _, id := range slices.Sorted(maps.Keys(pd.operators)) {
		if op := pd.operators[id]; op.status == "RUNNING" && strings.Contains(op.kind, kind) {
			out = append(out, op.String())
		}
	}

	return ok(out)
}

func (pd *PD) getOperator(r *request) reply {
	op, known := pd.operators[cluster.RegionID(r.id())]
	if !known {
		return operatorNotFound
	}

	return ok("status: " + op.status + ", operator: " + op.String())
}

func (pd *PD) getRecords(r *request) reply {
	from, err := strconv.ParseInt(r.URL.Query().Get("from"), 10, 64)
	if err != nil {
		return failed(http.StatusBadRequest, "%v", err)
	}

	var out []string
	for _, op := range pd.operators {
		if op.status == "SUCCESS" && op.finished.Unix() >= from {
			out = append(out, fmt.Sprintf("%s finished (finishAt:%s, duration:1s)", op, op.finished))
		}
	}

	if len(out) == 0 {
		return operatorNotFound
	}

	return ok(out)
}

// moveRegion is the operator transfer-peer.
func (pd *PD) moveRegion(r *request) reply {
	id, _ := r.body["region_id"].(float64)
	from, _ := r.body["from_store_id"].(float64)
	to, _ := r.body["to_store_id"].(float64)

	region := pd.region(cluster.RegionID(id))
	if region == nil || region.PeerOn(cluster.StoreID(from)) == nil || region.PeerOn(cluster.StoreID(to)) != nil {
		return failed(http.StatusInternalServerError, "region has no peer in store %v", from)
	}

	op := &operator{
		region:  region.ID,
		store:   cluster.StoreID(from),
		desc:    "admin-move-peer",
		kind:    "admin,region",
		epoch:   region.Epoch,
		brief:   fmt.Sprintf("mv peer: store [%v] to [%v]", from, to),
		status:  "RUNNING",
		created: pd.now(),
	}

	pd.operators[op.region] = op
	if pd.Obey {
		peer := region.PeerOn(op.store)

		if region.Leader.StoreID == op.store {
			region.Leader.StoreID = cluster.StoreID(to)
		}

		peer.StoreID = cluster.StoreID(to)
		region.Epoch.ConfVer++
		op.status, op.finished = "SUCCESS", pd.now()
	}

	return ok("The operator is created.")
}

func (pd *PD) addOperator(r *request) reply {
	if r.body["name"] == "transfer-peer" {
		return pd.moveRegion(r)
	}

	id, hasRegion := r.body["region_id"].(float64)

	store, hasStore := r.body["store_id"].(float64)
	if r.body["name"] != "remove-peer" || !hasRegion || !hasStore {
		return failed(http.StatusBadRequest, "missing region id")
	}

	op := &operator{
		region:  cluster.RegionID(id),
		store:   cluster.StoreID(store),
		desc:    "admin-remove-peer",
		kind:    "admin,region",
		brief:   fmt.Sprintf("rm peer: store [%d]", cluster.StoreID(store)),
		status:  "RUNNING",
		created: pd.now(),
	}

	region := pd.region(op.region)
	if refusal := pd.refuseRemovePeer(region, op); refusal != "" {
		return failed(http.StatusInternalServerError, "%s", refusal)
	}

	op.epoch = region.Epoch
	pd.operators[op.region] = op
	if pd.Obey {
		region.Peers = slices.DeleteFunc(region.Peers, func(p cluster.Peer) bool { return p.StoreID == op.store })
		if region.Leader.StoreID == op.store {
			region.Leader = region.Peers[0]
		}

		region.Epoch.ConfVer++
		op.status, op.finished = "SUCCESS", pd.now()
	}

	return ok("The operator is created.")
}

// refuseRemovePeer has the checks of PD, which do not include the majority.
func (pd *PD) refuseRemovePeer(r *cluster.Region, op *operator) string {
	if r == nil {
		return fmt.Sprintf("[PD:region:ErrRegionNotFound]region %d not found", op.region)
	}

	running := pd.operators[op.region]
	switch {
	case r.PeerOn(op.store) == nil:
		return fmt.Sprintf("region has no peer in store %d", op.store)
	case !r.HasLeader():
		return "cannot build operator for region with no leader"
	case r.InJointState():
		return "cannot build operator for region which is in joint state"
	case !slices.ContainsFunc(r.Peers, func(p cluster.Peer) bool {
		return p.Role != cluster.Learner && p.StoreID != op.store
	}):
		return "cannot remove the only voter of the region"
	case running != nil && running.status == "RUNNING" && strings.Contains(running.kind, "admin"):
		return "[PD:server:ErrAddOperator]failed to add operator, maybe already have one"
	}

	return ""
}

// AddOperator adds an operator of PD's own, such as "replace-rule-offline-peer", which is
// RUNNING or has ended.
func (pd *PD) AddOperator(id cluster.RegionID, desc, brief, kind, status string) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	pd.operators[id] = &operator{region: id, desc: desc, brief: brief, kind: kind, status: status, created: pd.now()}
}
