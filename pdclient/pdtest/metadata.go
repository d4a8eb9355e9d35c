package pdtest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// A real PD writes each change of its metadata to etcd, and loads the metadata when it starts. The fake
// does that only on request. Stores and settings have PD's format. The other values have a format of
// the fake, because a backup only copies them.

// Keys below the root of a cluster.
const (
	storesPrefix   = "raft/s/"
	rulesPrefix    = "rules/"
	configKey      = "config"
	ruleGroupsKey  = "rule_group/all"
	labelRulesKey  = "region_label/all"
	evictLeaderKey = "scheduler_config/evict-leader-scheduler"
)

// Field numbers of metapb.Store and metapb.StoreLabel in kvproto.
const (
	fieldID            = 1
	fieldAddress       = 2
	fieldState         = 3
	fieldLabels        = 4
	fieldVersion       = 5
	fieldPeerAddress   = 6
	fieldStatusAddress = 7
	fieldStartTime     = 9
	fieldDeployPath    = 10
	fieldHeartbeat     = 11
	fieldDestroyed     = 12
	fieldNodeState     = 13

	fieldLabelKey   = 1
	fieldLabelValue = 2
)

func (pd *PD) root() string { return fmt.Sprintf("/pd/%d/", pd.ClusterID) }

// keysBelow returns the current keys that start with prefix, in their order.
func (e *FakeEtcd) keysBelow(prefix string) []etcdKV {
	return e.at(e.revision, etcdRange{[]byte(prefix), []byte(prefix + "\xff")})
}

// value returns the current value of a key, or nil.
func (e *FakeEtcd) value(key string) []byte {
	if versions := e.versions[key]; len(versions) > 0 {
		return versions[len(versions)-1].Value
	}

	return nil
}

// SaveMetadata writes the stores, the settings with the permanent store limits, the rules, the evict-leader
// scheduler, the last ID and the clock to etcd. A backup that is taken next can be restored.
func (pd *PD) SaveMetadata() {
	defer pd.lock()()

	schedule := pd.section("schedule.")
	schedule["store-limit"] = pd.Limits

	values := map[string][]byte{
		"alloc_id":     binary.BigEndian.AppendUint64(nil, 10_000_000),
		"timestamp":    binary.BigEndian.AppendUint64(nil, uint64(pd.now().Add(3*time.Second).UnixNano())),
		configKey:      mustMarshal(object{"schedule": schedule, "replication": pd.section("replication.")}),
		ruleGroupsKey:  mustMarshal(pd.RuleGroups),
		labelRulesKey:  mustMarshal(pd.Labels),
		evictLeaderKey: mustMarshal(pd.Evicting),
	}

	if restored := pd.Etcd.value(pd.root() + "alloc_id"); restored != nil {
		values["alloc_id"] = restored
	}

	for id := range pd.stores {
		values[fmt.Sprintf("%s%020d", storesPrefix, uint64(id))] = encodeStore(pd.reported(id))
	}

	for i, rule := range pd.rules {
		values[fmt.Sprintf("%s%06d", rulesPrefix, i)] = mustMarshal(rule)
	}

	e, root := &pd.Etcd, pd.root()
	e.revision++

	for _, kv := range slices.Concat(e.keysBelow(root+storesPrefix), e.keysBelow(root+rulesPrefix)) {
		if values[strings.TrimPrefix(string(kv.Key), root)] == nil {
			e.set(kv.Key, etcdKV{})
		}
	}

	for name, value := range values {
		if key := []byte(root + name); !bytes.Equal(e.value(root+name), value) {
			e.set(key, etcdKV{Key: key, Value: value})
		}
	}

	e.revision = e.written // only a change creates a revision
}

func mustMarshal(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}

	return text
}

// StartEmpty starts new members of the same version and with the same clock, as with [InMemory]. They have
// a new cluster ID and no cluster, so a backup can be restored into them.
func (pd *PD) StartEmpty(urls ...string) *PD {
	empty := Start(pd.profile, InMemory(urls...))
	empty.Delete(empty.root() + "raft")

	defer pd.lock()()

	empty.offset = pd.offset
	empty.Edit(func(s *State) { s.ClusterID, s.Etcd.Database.ClusterID = pd.ClusterID+1, pd.Etcd.Database.ClusterID+1 })

	return empty
}

// RestartFrom restarts the members with the etcd of source, which must not be used afterwards. They load
// what [PD.SaveMetadata] has saved, and lose everything else that PD owns: leases, temporary limits,
// operators and the maintenance lock. What the stores report stays: the Regions, and the status of the
// stores that have a record before and after. Any other store sends no heartbeats until [PD.Revive].
//
// RestartFrom changes nothing if source does not have the metadata of this cluster.
func (pd *PD) RestartFrom(source *PD) error {
	defer pd.lock()()
	defer source.lock()()

	loaded, err := loadMetadata(&source.Etcd, pd.root())
	if err != nil {
		return fmt.Errorf("load the metadata of cluster %d: %w", pd.ClusterID, err)
	}

	stores := map[cluster.StoreID]*cluster.Store{}

	for _, kv := range source.Etcd.keysBelow(pd.root() + storesPrefix) {
		record := parseMessage(kv.Value)
		id := cluster.StoreID(record.numbers[fieldID])

		stores[id] = cmp.Or(pd.stores[id], &cluster.Store{
			ID:            id,
			LastHeartbeat: time.Unix(0, int64(record.numbers[fieldHeartbeat])),
			Capacity:      cluster.Size{Bytes: 2 << 40},
			Available:     cluster.Size{Bytes: 1 << 40},
			Used:          cluster.Size{Bytes: 1 << 40},
			WriteLatency:  new(time.Millisecond),
		})
		decodeStore(record, stores[id])
	}

	// The IDs of the old leases stay in use, so that their owners cannot renew a new lease.
	oldLeases := pd.Etcd.leases
	pd.Etcd = source.Etcd

	for id := range oldLeases {
		pd.Etcd.leases[id] = nil
	}

	pd.stores, pd.config, pd.rules, pd.Limits = stores, loaded.config, loaded.rules, loaded.Limits
	pd.RuleGroups, pd.Labels, pd.Evicting = loaded.RuleGroups, loaded.Labels, loaded.Evicting
	pd.slowEvicted = loaded.slowEvicted
	pd.Paused, pd.Maintenance, pd.Recovery = nil, nil, nil
	clear(pd.temporary)

	// PD drops the settings that its version does not have.
	if pd.profile < V8_1 {
		delete(pd.config, "schedule.halt-scheduling")
	}

	pd.elect(-1)
	pd.elect(0)

	return nil
}

// loadMetadata returns the settings, the limits, the rules and the schedulers that are saved below root.
func loadMetadata(e *FakeEtcd, root string) (*State, error) {
	if e.value(root+"raft") == nil {
		return nil, errors.New("the cluster is not bootstrapped")
	}

	var (
		sections map[string]object
		limits   struct {
			Schedule struct {
				Limits cluster.StoreLimits `json:"store-limit"`
			}
		}
	)

	s := &State{config: object{}}
	err := errors.Join(
		json.Unmarshal(e.value(root+configKey), &sections),
		json.Unmarshal(e.value(root+configKey), &limits),
		json.Unmarshal(e.value(root+ruleGroupsKey), &s.RuleGroups),
		json.Unmarshal(e.value(root+labelRulesKey), &s.Labels),
		json.Unmarshal(e.value(root+evictLeaderKey), &s.Evicting),
	)

	if value := e.value(root + slowStoreKey); value != nil {
		var config slowStoreConfig

		err = errors.Join(err, json.Unmarshal(value, &config))
		s.slowEvicted = config.Stores
	}

	for section, items := range sections {
		for name, value := range items {
			s.config[section+"."+name] = value
		}
	}

	delete(s.config, "schedule.store-limit")
	s.Limits = limits.Schedule.Limits

	for _, kv := range e.keysBelow(root + rulesPrefix) {
		var rule cluster.Rule

		err = errors.Join(err, json.Unmarshal(kv.Value, &rule))
		s.rules = append(s.rules, rule)
	}

	return s, err
}

// encodeStore returns a store as a metapb.Store.
func encodeStore(s cluster.Store) (record []byte) {
	record = appendNumber(record, fieldID, uint64(s.ID))
	record = appendText(record, fieldAddress, s.Address)
	record = appendNumber(record, fieldState, uint64(s.State))

	for _, l := range s.Labels {
		label := appendText(appendText(nil, fieldLabelKey, l.Key), fieldLabelValue, l.Value)
		record = appendText(record, fieldLabels, string(label))
	}

	record = appendText(record, fieldVersion, s.Version)
	record = appendText(record, fieldPeerAddress, s.PeerAddress)
	record = appendText(record, fieldStatusAddress, s.StatusAddress)
	record = appendNumber(record, fieldStartTime, uint64(s.StartTime.Unix()))
	record = appendText(record, fieldDeployPath, s.DeployPath)
	record = appendNumber(record, fieldHeartbeat, uint64(s.LastHeartbeat.UnixNano()))

	if s.PhysicallyDestroyed {
		record = appendNumber(record, fieldDestroyed, 1)
	}

	return appendNumber(record, fieldNodeState, uint64(s.NodeState))
}

// decodeStore sets the fields of s that a metapb.Store has, except the last heartbeat.
func decodeStore(record message, s *cluster.Store) {
	s.Address, s.PeerAddress = record.text(fieldAddress), record.text(fieldPeerAddress)
	s.StatusAddress, s.DeployPath = record.text(fieldStatusAddress), record.text(fieldDeployPath)
	s.Version, s.StartTime = record.text(fieldVersion), time.Unix(int64(record.numbers[fieldStartTime]), 0)
	s.State, s.PhysicallyDestroyed = cluster.StoreState(record.numbers[fieldState]), record.numbers[fieldDestroyed] != 0
	s.NodeState, s.Labels = cluster.Serving, nil // PD.reported derives the node state of a store that is not Up

	if cluster.NodeState(record.numbers[fieldNodeState]) == cluster.Preparing {
		s.NodeState = cluster.Preparing
	}

	for _, text := range record.texts[fieldLabels] {
		label := parseMessage([]byte(text))
		s.Labels = append(s.Labels, cluster.Label{Key: label.text(fieldLabelKey), Value: label.text(fieldLabelValue)})
	}
}

// lengthDelimited is the wire type of strings and messages in a protocol buffer.
const lengthDelimited = 2

func appendNumber(encoded []byte, field, value uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(encoded, field<<3), value)
}

func appendText(encoded []byte, field uint64, text string) []byte {
	encoded = binary.AppendUvarint(encoded, field<<3|lengthDelimited)
	return append(binary.AppendUvarint(encoded, uint64(len(text))), text...)
}

// message is a protocol buffer that has only varint and length-delimited fields, by field number.
type message struct {
	numbers map[uint64]uint64 // the last value of each field
	texts   map[uint64][]string
}

func parseMessage(encoded []byte) message {
	m := message{numbers: map[uint64]uint64{}, texts: map[uint64][]string{}}

	for rest := bytes.NewBuffer(encoded); rest.Len() > 0; {
		tag, _ := binary.ReadUvarint(rest) // a damaged record yields zero values
		n, _ := binary.ReadUvarint(rest)

		if tag&7 == lengthDelimited {
			m.texts[tag>>3] = append(m.texts[tag>>3], string(rest.Next(int(uint32(n)))))
		} else {
			m.numbers[tag>>3] = n
		}
	}

	return m
}

// text returns the last value of a length-delimited field.
func (m message) text(field uint64) string {
	if values := m.texts[field]; len(values) > 0 {
		return values[len(values)-1]
	}

	return ""
}
