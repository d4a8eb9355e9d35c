package topology

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

const matchTopology = `
pd_servers: [{host: pd1}]
tidb_servers: [{host: db1}]
tikv_servers:
  - {host: kv1}
  - {host: KV2}
  - {host: kv3}
  - {host: kv4, advertise_addr: "kv4.public:443"}
  - {host: "2001:db8::5"}
  - {host: kv6}
  - {host: kv7}
  - {host: kv8}
  - {host: kv9, advertise_addr: "kv10:20160"}
  - {host: kv10, advertise_addr: "kv11:20160"}
tiflash_servers:
  - {host: tf1}
`

// Each entry of matchStores is a store in PD: "ID address state minute-of-last-heartbeat".
const matchStores = `1 kv1:20160 Up 0
2 kv2:20160 Offline 0
4 kv4.PUBLIC:443 Tombstone 0
5 [2001:0db8:0::5]:20160 Up 0
66 kv6:20160 Tombstone 0
60 kv6:20160 Up 0
70 kv7:20160 Up 0
71 kv7:20160 Offline 5
72 kv7:20160 Tombstone 0
81 kv8:20160 Tombstone 1
82 kv8:20160 Tombstone 3
83 kv8:20160 Tombstone 2
9 kv10:20160 Up 0
8 tf1:3930 Up 0
90 gone:20160 Up 0
91 twice:20160 Tombstone 0
92 twice:20160 Offline 0
93 tf1:20160 Tombstone 0`

func ids(stores []cluster.Store) (list []cluster.StoreID) {
	for _, s := range stores {
		list = append(list, s.ID)
	}

	return list
}

// formatNodes returns "name=store[candidates][former]" for each node, with "!" if it has no instance.
func formatNodes(nodes []Node) (text string) {
	for _, n := range nodes {
		text += " " + n.Name()

		if n.Instance == nil {
			text += "!"
		}

		if n.Store != nil {
			text += "=" + n.Store.ID.String()
		}

		text += strings.TrimSuffix(fmt.Sprintf("%d%d", ids(n.Candidates), ids(n.Former)), "[][]")
	}

	return strings.TrimSpace(text)
}

func TestStoresHidesNoUnfinishedStore(t *testing.T) {
	m := MatchStores(mustParse(t, "t.yaml", matchTopology), []cluster.Store{
		{ID: 1, Address: "kv1:20160", State: cluster.Tombstone},
		{ID: 2, Address: "kv1:20160", State: cluster.Offline, PhysicallyDestroyed: true},
		{ID: 3, Address: "kv1:20160", State: cluster.Up},
		{ID: 4, Address: "kv2:20160", State: cluster.Up},
		{ID: 5, Address: "kv2:20160", State: cluster.Offline},
		{ID: 6, Address: "gone:20160", State: cluster.Offline},
	})

	const want = "kv1:20160=3[][1 2] KV2:20160=4[5][] KV2:20160=5[4][] kv1:20160!=2 gone:20160!=6"
	if got := formatNodes(m.Stores()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSelect(t *testing.T) {
	var stores []cluster.Store

	for line := range strings.Lines(matchStores) {
		var s cluster.Store
		var state string
		var minute int64

		fmt.Sscan(line, &s.ID, &s.Address, &state, &minute)
		s.LastHeartbeat = time.Unix(60*minute, 0)
		s.State = map[string]cluster.StoreState{
			"Up": cluster.Up, "Offline": cluster.Offline, "Tombstone": cluster.Tombstone,
		}[state]

		stores = append(stores, s)
	}

	m := MatchStores(mustParse(t, "t.yaml", matchTopology), stores)
	if got := formatNodes(m.PDOnly); got != "gone:20160!=90 twice:20160!=91 twice:20160!=92 tf1:20160!=93" {
		t.Errorf("only in PD: %s", got)
	}

	for names, want := range map[string]string{
		"kv1:20160, kv2:20160,kv1:20160 ,": "kv1:20160=1 KV2:20160=2",
		"kv1,kv6":                          "kv1:20160=1 kv6:20160=60[][66]", // a newer store can have the smaller id
		"tf1":                              "tf1:9000=8",                     // without its Tombstone store
		"tf1:3930,8,TF1:9000,tf1:8234":     "tf1:9000=8",
		"kv4:20160,kv4.public:443,kv4":     "kv4:20160=4",
		"[2001:DB8::0:5]:20160":            "[2001:db8::5]:20160=5",
		"kv3:20160":                        "kv3:20160",
		"kv7":                              "kv7:20160[70 71][72]",
		"71":                               "kv7:20160=71[70][72]",  // chosen, and the other one still shown
		"kv8:20160":                        "kv8:20160=82[][81 83]", // the last heartbeat decides
		"66":                               "kv6:20160!=66",         // a former store no longer owns the host
		"90,gone:20160":                    "gone:20160!=90",
		"twice:20160":                      "twice:20160!=92",
		"91":                               "twice:20160!=91",

		"1,12345,kv1:1": `find node "12345": no such node ID, store address or store ID
find node "kv1:1": no such node ID, store address or store ID`,
		"pd1:2379": `find node "pd1:2379": it is a pd, not a TiKV or TiFlash store`,
		"kv7:20160": `find node "kv7:20160": it may be store 70 (kv7:20160, Up, last heartbeat 1970-01-01T00:00:00Z) ` +
			`or store 71 (kv7:20160, Offline, last heartbeat 1970-01-01T00:05:00Z)`,

		// The tiup id of one node is the address of another one in PD.
		"kv10:20160": `find node "kv10:20160": it may be store 9 (kv10:20160, Up, last heartbeat 1970-01-01T00:00:00Z)`,
	} {
		nodes, err := m.Select([]string{names})

		got := formatNodes(nodes)
		if err != nil {
			got += err.Error()
		}

		if got != want {
			t.Errorf("%s: %s, want %s", names, got, want)
		}
	}
}
