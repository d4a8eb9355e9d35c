package pdtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
)

// FakeDatabase models the database files of the members. Sizes are in bytes, and do not depend on the keys.
type FakeDatabase struct {
	// Quota is 8 GiB if it is 0.
	Quota int64
	// Data is the size of the current keys, 64 KiB if it is 0.
	Data int64
	// OldHistory is freed by any compaction, and RecentHistory only by one at the current revision.
	OldHistory, RecentHistory int64
	// FileSizes has the size of each member's file by the index of the member. The default is 128 KiB.
	FileSizes map[int]int64
	// StopsPD makes PD's own API report that it has no leader while etcd is full, as a real PD does.
	StopsPD bool
	// ClusterID is etcd's own cluster ID.
	ClusterID uint64

	compacted int64
	log       []string
}

func (d *FakeDatabase) quota() int64 { return cmp.Or(d.Quota, 8<<30) }

func (d *FakeDatabase) inUse() int64 { return cmp.Or(d.Data, 64<<10) + d.OldHistory + d.RecentHistory }

// SkipRevisions raises the revision, as n writes would.
func (e *FakeEtcd) SkipRevisions(n int64) { e.revision += n }

// TakeMaintenanceLog returns the maintenance that etcd has performed since the last call, such as
// "defragment pd-2".
func (pd *PD) TakeMaintenanceLog() []string {
	defer pd.lock()()

	log := slices.Clone(pd.Etcd.Database.log)
	pd.Etcd.Database.log = nil

	return log
}

func (pd *PD) etcdStatus(member int) object {
	d := &pd.Etcd.Database
	status := object{
		"leader":      fmt.Sprint(pd.leader + 1),
		"dbSize":      fmt.Sprint(cmp.Or(d.FileSizes[member], 128<<10)),
		"dbSizeInUse": fmt.Sprint(d.inUse()),
	}

	if pd.Etcd.Full {
		status["errors"] = []string{"memberID:1 alarm:NOSPACE "}
	}

	return status
}

// maintain serves a request that maintains the database. It returns either a result or an error message.
func (pd *PD) maintain(call Call, member int) (out object, failure string) {
	var in struct {
		Revision, TargetID int64 `json:",string"`
		Action             string
	}

	if err := json.Unmarshal([]byte(call.Body), &in); err != nil {
		return nil, err.Error()
	}

	e, d := &pd.Etcd, &pd.Etcd.Database

	switch call.Path {
	case "/v3/kv/compaction":
		if in.Revision <= d.compacted {
			return nil, "etcdserver: mvcc: required revision has been compacted"
		}

		d.compacted, d.OldHistory = in.Revision, 0
		if in.Revision == e.revision {
			d.RecentHistory = 0
		}

		d.log = append(d.log, fmt.Sprint("compact keeping ", e.revision-in.Revision))

	case "/v3/maintenance/defragment":
		if d.FileSizes == nil {
			d.FileSizes = map[int]int64{}
		}

		d.FileSizes[member] = d.inUse()
		d.log = append(d.log, "defragment "+pd.members[member].Name)

	case "/v3/maintenance/transfer-leadership":
		if member != pd.leader {
			return nil, "etcdserver: not leader"
		}

		pd.elect(int(in.TargetID) - 1)
		d.log = append(d.log, "transfer to "+pd.members[pd.leader].Name)

	case "/v3/maintenance/alarm":
		if in.Action == "DEACTIVATE" {
			e.Full = false
			d.log = append(d.log, "clear alarm")
		} else if e.Full {
			return object{"alarms": []object{{"memberID": "1", "alarm": "NOSPACE"}}}, ""
		}
	}

	return object{}, ""
}
