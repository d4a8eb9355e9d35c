package store

import (
	"github.com/gogo/protobuf/proto"
	"github.com/pingcap/kvproto/pkg/pdpb"
)

// newerStats contains the fields of pdpb.StoreStats that the embedded PD is too old for. PD preserves them
// as unknown protobuf fields.
type newerStats struct {
	// NetworkSlowScores is reported by TiKV 8.5.5 and later.
	NetworkSlowScores map[uint64]uint64 `protobuf:"bytes,30,rep,name=network_slow_scores,proto3" protobuf_key:"varint,1,opt,name=key,proto3" protobuf_val:"varint,2,opt,name=value,proto3"`
}

func (*newerStats) Reset()         {}
func (*newerStats) String() string { return "" }
func (*newerStats) ProtoMessage()  {}

// encodeNetworkSlowScores encodes network slow scores for a store heartbeat. Like TiKV, it omits healthy stores.
func encodeNetworkSlowScores(scores map[uint64]slowScore) []byte {
	newer := newerStats{NetworkSlowScores: map[uint64]uint64{}}
	for id, score := range scores {
		if score >= 2 {
			newer.NetworkSlowScores[id] = uint64(score)
		}
	}
	raw, _ := proto.Marshal(&newer) // numbers can always be encoded
	return raw
}

// NetworkSlowScores decodes the network slow scores in a heartbeat, by store ID. The score of an
// unreachable store rises to 100 and falls after it recovers.
func NetworkSlowScores(stats *pdpb.StoreStats) map[uint64]uint64 {
	var newer newerStats
	if proto.Unmarshal(stats.XXX_unrecognized, &newer) != nil {
		return nil
	}
	return newer.NetworkSlowScores
}
