package e2e

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"ebb/internal/x/parallel"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/pd/pkg/codec"
	"github.com/tikv/pd/pkg/core"
	"github.com/tikv/pd/server"
)

// The large cluster has no record of lostStore, on which one Region in a hundred has a peer.
const (
	largeStores = 18
	lostStore   = 99
)

// The programs of the pipeline by hand: the Regions with a peer on lostStore, and a command for each.
const (
	byHandJQ  = `.regions[] | {id: .id, peer_stores: [.peers[].store_id] | select(any(.==99)) } | .id`
	byHandAwk = `{if($0!=""){print "pd-ctl operator add remove-peer",$0,"99"}}`
)

// BenchmarkReading compares ebb orphans and ebb region --jq with the pipeline of pd-ctl, jq and
// awk, on a real PD. All three must find the same Regions.
//
// EBB_BENCH_REGIONS is the number of Regions. For a million, jq needs more than 4 GiB.
func BenchmarkReading(b *testing.B) {
	regions, err := strconv.Atoi(cmp.Or(os.Getenv("EBB_BENCH_REGIONS"), "100000"))
	if err != nil {
		b.Fatal(err)
	}

	pd, want := startLargePD(b, regions)
	address := pd.Endpoints()[0]

	ebb := func(args ...string) func() string {
		return func() string {
			out, messages, code := pd.ebb(args...)
			if code != 0 && code != 3 { // 3: it has found orphans
				b.Fatalf("ebb %q: exit code %d\n%s", args, code, messages)
			}

			return out
		}
	}

	// The lower bound: PD's time for the requests that any correct implementation needs.
	least := func() string {
		last := url.QueryEscape(string(largeRegion(regions-1, regions).GetStartKey()))

		parallel.Map([]string{"/stats/region?start_key=&end_key=" + last, "/regions/range-holes"},
			func(path string) []byte { return fetch(b, address, path) })
		fetch(b, address, fmt.Sprint("/regions/store/", lostStore))

		return ""
	}

	ebb("orphans")() // not measured: ebb waits for heartbeats while PD's leader is new

	var byHand, orphans, region, pdAlone cost
	for b.Loop() {
		byHand.add(b, want, func() string { return pipelineByHand(b, address) })
		orphans.add(b, want, ebb("orphans", "--jq", ".orphans[].region_id"))
		pdAlone.add(b, nil, least)
		region.add(b, want, ebb("region", "--jq", byHandJQ))
	}

	b.Logf("%d Regions, %d runs: by hand %v, orphans %v, PD alone %v, region --jq %v",
		regions, b.N, byHand, orphans, pdAlone, region)
	b.ReportMetric(0, "ns/op")

	for name, ours := range map[string]cost{"orphans": orphans, "pd-alone": pdAlone, "region-jq": region} {
		b.ReportMetric(byHand.wall.Seconds()/ours.wall.Seconds(), "x-"+name+"-wall")
		b.ReportMetric(byHand.cpu.Seconds()/ours.cpu.Seconds(), "x-"+name+"-cpu")
	}
}

// fetch returns the body of a PD response.
func fetch(b *testing.B, address, path string) []byte {
	resp, err := http.Get(address + api + path)
	if err != nil {
		b.Error(err)
		return nil
	}
	defer resp.Body.Close()

	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		b.Errorf("GET %s: %s, %v", path, resp.Status, err)
	}

	return answer
}

// pipelineByHand returns the Regions for which the pipeline writes a command. It stands in for
// pd-ctl, which reads the whole answer of PD and then gives it to jq.
func pipelineByHand(b *testing.B, address string) string {
	answer := fetch(b, address, "/regions")

	pipeline := exec.Command("sh", "-c", `jq -c "$0" | awk "$1"`, byHandJQ, byHandAwk)
	pipeline.Stdin, pipeline.Stderr = bytes.NewReader(answer), os.Stderr

	out, err := pipeline.Output()
	if err != nil {
		b.Fatal(err)
	}

	return strings.NewReplacer("pd-ctl operator add remove-peer", "", " 99\n", "\n").Replace(string(out))
}

// cost is the time of some runs. cpu includes PD's, and is more reliable on a busy machine.
type cost struct{ wall, cpu time.Duration }

func (c cost) String() string {
	return fmt.Sprintf("%.2f s (CPU %.2f s)", c.wall.Seconds(), c.cpu.Seconds())
}

// add measures a run, which must print the ids in want.
func (c *cost) add(b *testing.B, want []string, run func() string) {
	b.Helper()
	runtime.GC() // or PD's garbage of one run is paid by the next

	began, used := time.Now(), cpuTime(b)
	out := run()
	c.wall += time.Since(began)
	c.cpu += cpuTime(b) - used

	if got := slices.Sorted(strings.FieldsSeq(out)); !slices.Equal(got, want) {
		b.Fatalf("found %d Regions, want %d others: %.200s", len(got), len(want), out)
	}
}

// cpuTime is what this process, with PD in it, and the ended commands have used.
func cpuTime(b *testing.B) (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		if err := syscall.Getrusage(who, &usage); err != nil {
			b.Fatal(err)
		}

		sum += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}

	return sum
}

// startLargePD starts a PD and puts Regions directly into its cache, because heartbeats would overload the
// machine. lost are the sorted IDs of the Regions with a peer on lostStore.
func startLargePD(b *testing.B, regions int) (pd *barePD, lost []string) {
	pd = startBarePD(b, 1, map[string]any{"schedule.halt-scheduling": true, "log.level": "warn"})

	srv := pd.Server("pd-1")
	if srv == nil {
		b.Skip("this needs the embedded PD")
	}

	joinStores(b, srv)

	cache := srv.GetRaftCluster().GetBasicCluster()
	for i := range regions {
		r := largeRegion(i, regions)
		cache.PutRegion(r)

		if r.GetStorePeer(lostStore) != nil {
			lost = append(lost, fmt.Sprint(r.GetID()))
		}
	}

	for _, s := range cache.GetStores() { // they stay alive, however long a run takes
		cache.PutStore(s.Clone(core.SetLastHeartbeatTS(time.Now().Add(time.Hour))))
	}

	cache.UpdateAllStoreStatus()

	return pd, lost
}

// joinStores bootstraps the cluster and adds its stores.
func joinStores(b *testing.B, srv *server.Server) {
	storeOf := func(id uint64) *metapb.Store {
		return &metapb.Store{Id: id, Address: fmt.Sprintf("127.0.1.%d:20160", id), Version: "8.0.0"}
	}

	first := largeRegion(0, 1).GetMeta()
	first.Peers = first.Peers[:1]

	resp, err := (&server.GrpcServer{Server: srv}).Bootstrap(b.Context(), &pdpb.BootstrapRequest{
		Header: &pdpb.RequestHeader{ClusterId: srv.ClusterID()},
		Store:  storeOf(first.Peers[0].StoreId), Region: first,
	})
	if err != nil || resp.GetHeader().GetError() != nil {
		b.Fatal(resp, err)
	}

	for id := range uint64(largeStores) {
		if err := srv.GetRaftCluster().PutStore(storeOf(id + 1)); err != nil {
			b.Fatal(err)
		}
	}
}

// largeRegion is Region i of n, with keys and figures as long as those of a real cluster.
func largeRegion(i, n int) *core.RegionInfo {
	start := func(i int) []byte {
		if i == 0 || i == n {
			return nil
		}

		return codec.EncodeBytes(codec.GenerateRowKey(int64(101+i/10_000), int64(i%10_000)*960_000))
	}

	meta := &metapb.Region{
		Id: uint64(10_000_001 + 4*i), StartKey: start(i), EndKey: start(i + 1),
		RegionEpoch: &metapb.RegionEpoch{ConfVer: 20, Version: 3000},
	}

	for k := range uint64(3) {
		meta.Peers = append(meta.Peers, &metapb.Peer{Id: meta.Id + k + 1, StoreId: 1 + (uint64(i)+5*k)%largeStores})
	}

	var down []*pdpb.PeerStats
	if i%100 == 50 {
		meta.Peers[2].StoreId = lostStore
		down = append(down, &pdpb.PeerStats{Peer: meta.Peers[2], DownSeconds: 86_400})
	}

	return core.NewRegionInfo(meta, meta.Peers[0], core.WithDownPeers(down),
		core.SetApproximateSize(96), core.SetApproximateKeys(960_000),
		core.SetWrittenBytes(1500), core.SetWrittenKeys(15))
}
