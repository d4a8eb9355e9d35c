// Package pdtest provides a fake PD for tests. It serves the HTTP API that package pdclient uses, imitates
// a chosen PD version, and can inject the faults of real servers and networks.
//
//	pd := pdtest.New(t, pdtest.V8_5, pdtest.Members(3))
//	pd.AddStores(1, 2, 3, 4)
//	pd.Inject(pdtest.Fault{On: "DELETE /store/4", LoseReply: true})
//	... run the code under test against pd.URLs() ...
//	pd.ExpectWrites(t, "DELETE /store/4")
//
// Use [Start] instead of [New] where there is no [testing.TB]. A request for an unknown API, or one that
// is known to harm a real PD, is a violation. [New] fails the test for violations, and [PD.Violations]
// lists them.
//
// The fake never schedules by itself: Regions move, stores become Tombstone and leaders change only when the
// test calls the corresponding method, such as [PD.Schedule]. The playground module tests against a real PD.
package pdtest

import (
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// Profile is the version of PD to imitate.
type Profile int

// Profiles. V8_1 is a build without a version.
const (
	V6_1 Profile = iota
	V7_1
	V8_1
	V8_5
	V26_3
)

// The name, PD version and store version of each profile.
var (
	names         = []string{"6.1", "7.1", "8.1", "8.5", "26.3"}
	pdVersions    = []string{"v6.1.7", "v7.1.3", "None", "v8.5.6", "v26.3.4"}
	storeVersions = []string{"6.1.7", "7.1.3", "8.0.0", "8.5.6", "26.3.4"}
)

// String is the name that ParseProfile reads.
func (p Profile) String() string { return names[p] }

// Profiles returns all profiles, oldest first.
func Profiles() []Profile { return []Profile{V6_1, V7_1, V8_1, V8_5, V26_3} }

// ParseProfile reads a name such as "8.5", for scripts.
func ParseProfile(name string) (Profile, error) {
	if !slices.Contains(names, name) {
		return 0, fmt.Errorf("parse pd profile %q: want one of %v", name, names)
	}

	return Profile(slices.Index(names, name)), nil
}

// PD is a cluster of PD servers over one state.
type PD struct {
	profile Profile
	tls     *tls.Config
	servers []*httptest.Server
	urls    []string // of the members

	mu         sync.Mutex
	members    []cluster.Member // as they announce themselves
	leader     int              // index into servers, -1 for none
	killed     []int            // indexes into servers; see Stop
	offset     time.Duration    // of PD's clock
	stopped    time.Time        // when the clock was stopped, if it was
	started    time.Time
	calls      []Call
	violations []string
	faults     []*Fault
	generation uint64 // see Generation

	rangeRequests map[string]etcdRequest // by their body
	State
}

// State is the state that the servers return. [PD.Edit] changes it.
type State struct {
	ClusterID   uint64
	Limits      cluster.StoreLimits // permanent limits; see EffectiveLimit for temporary ones
	RuleGroups  []cluster.RuleGroup
	Labels      []cluster.RegionLabelRule
	Evicting    []cluster.StoreID        // under the evict-leader scheduler
	Paused      []string                 // checkers and schedulers
	Maintenance *cluster.MaintenanceTask // that holds the lock; nil for none
	Recovery    []string                 // stages of an unsafe recovery, with details in further lines
	Obey        bool                     // stores carry out operators as soon as they are created
	Etcd        FakeEtcd

	stores    map[cluster.StoreID]*cluster.Store
	regions   []*cluster.Region // by start key
	holes     [][2][]byte       // keys of forgotten Regions
	rules     []cluster.Rule
	config    object               // "schedule.max-snapshot-count"
	temporary map[string]temporary // limits such as "add-peer-4"

	addedPeers uint64 // the number of peers that Schedule has created

	slowEvicted []cluster.StoreID // see EvictSlowStores

	// These are in the memory of the leader, and lost with it.
	previous  map[cluster.StoreID]cluster.StoreLimit // effective limits before Offline
	operators map[cluster.RegionID]*cluster.Operator // the last one of each Region
	buckets   map[Bucket]*tokenBucket
}

// Option changes how a PD is started.
type Option func(*PD)

// Members sets the number of servers, 1 by default. The first is the leader, and the others forward
// requests to it.
func Members(n int) Option { return func(pd *PD) { pd.servers = make([]*httptest.Server, n) } }

// TLS makes the servers speak https. The configuration needs a certificate.
func TLS(c *tls.Config) Option { return func(pd *PD) { pd.tls = c } }

// New starts a PD that ends with the test, and fails the test for violations.
func New(t testing.TB, p Profile, opts ...Option) *PD {
	pd := Start(p, opts...)

	t.Cleanup(func() {
		pd.Close()

		for _, v := range pd.Violations() {
			t.Errorf("pdtest: %s", v)
		}
	})

	return pd
}

// Start starts a PD outside of a test. The caller closes it.
func Start(p Profile, opts ...Option) *PD {
	pd := &PD{profile: p, servers: make([]*httptest.Server, 1), started: time.Now()}
	pd.rangeRequests = map[string]etcdRequest{}
	pd.State = State{
		ClusterID: 7034215976384921731,
		Limits:    cluster.StoreLimits{},
		Etcd:      FakeEtcd{revision: 1, versions: map[string][]etcdKV{}, leases: map[int64]*etcdLease{}},
		stores:    map[cluster.StoreID]*cluster.Store{},
		rules:     []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
		config:    defaultConfig(p),
		temporary: map[string]temporary{},
		previous:  map[cluster.StoreID]cluster.StoreLimit{},
		operators: map[cluster.RegionID]*cluster.Operator{},
		buckets:   map[Bucket]*tokenBucket{},
	}

	pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, pd.ClusterID))
	pd.Put(fmt.Sprintf("/pd/%d/raft", pd.ClusterID), []byte("bootstrapped"))

	for _, opt := range opts {
		opt(pd)
	}

	pd.mu.Lock() // the handlers read the list of members
	defer pd.mu.Unlock()

	for i := range pd.servers {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			pd.serve(w, r, i)
		}))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)

		server.TLS = pd.tls
		if pd.tls != nil {
			server.StartTLS()
		} else {
			server.Start()
		}

		pd.servers[i] = server
		pd.urls = append(pd.urls, server.URL)
	}

	for i, address := range pd.urls {
		pd.members = append(pd.members, cluster.Member{
			Name:       fmt.Sprint("pd-", i+1),
			ID:         uint64(i + 1),
			ClientURLs: []string{address},
			Version:    pdVersions[p],
		})
	}

	return pd
}

// lock locks the state until the function that it returns is called.
func (pd *PD) lock() (unlock func()) {
	pd.mu.Lock()
	pd.generation++

	return pd.mu.Unlock
}

// readLock is like lock, for a caller that changes no store and no Region.
func (pd *PD) readLock() (unlock func()) {
	pd.mu.Lock()
	return pd.mu.Unlock
}

// Generation returns a number that grows whenever a store or a Region may have changed, other than by the
// passing of time. A caller can use it to reuse the results of [PD.Store] and [PD.Region].
func (pd *PD) Generation() uint64 {
	defer pd.readLock()()
	return pd.generation
}

// Edit changes the state without a request. A new ClusterID is also written to etcd.
func (pd *PD) Edit(edit func(*State)) {
	defer pd.lock()()

	before := pd.ClusterID
	edit(&pd.State)

	if key := []byte("/pd/cluster_id"); pd.ClusterID != before {
		pd.Etcd.revision++
		pd.Etcd.set(key, etcdKV{Key: key, Value: binary.BigEndian.AppendUint64(nil, pd.ClusterID)})
	}
}

// URLs are the client URLs of all members, the first leader first.
func (pd *PD) URLs() []string { return slices.Clone(pd.urls) }

// Close stops the servers and ends requests that hang.
func (pd *PD) Close() {
	for _, server := range pd.servers {
		_ = server.Config.Close()
		server.Close()
	}
}

// Stop kills one member: connections to it are refused from now on. If it led,
// there is no leader until Elect.
func (pd *PD) Stop(index int) {
	defer pd.lock()()

	if pd.leader == index {
		pd.leader = -1
	}

	pd.killed = append(pd.killed, index)

	server := pd.servers[index]
	_ = server.Config.Close()
	server.Listener.Close()

	// Take the port without listening, so that no other server of the tests gets it.
	port := netip.MustParseAddrPort(server.Listener.Addr().String()).Port()
	fd, _ := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	_ = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	_ = syscall.Bind(fd, &syscall.SockaddrInet4{Port: int(port), Addr: [4]byte{127, 0, 0, 1}})
}

// Elect makes a member the leader, or removes the leader if index is -1. The old leader's in-memory state
// is lost: operators, token buckets, and the store limits to restore when a store is set Up.
func (pd *PD) Elect(index int) {
	defer pd.lock()()
	pd.elect(index)
}

func (pd *PD) elect(index int) {
	if index != pd.leader {
		pd.leader, pd.started = index, pd.now()
		clear(pd.previous)
		clear(pd.operators)
		clear(pd.buckets)
	}
}

// Advertise sets the client URL that a member announces, which can differ from its real
// one, as behind a NAT.
func (pd *PD) Advertise(index int, url string) {
	defer pd.lock()()
	pd.members[index].ClientURLs = []string{url}
}

// Now returns the time on PD's clock, which is also the Date header of every response.
func (pd *PD) Now() time.Time {
	defer pd.readLock()()
	return pd.now()
}

func (pd *PD) now() time.Time { return cmp.Or(pd.stopped, time.Now()).Add(pd.offset) }

// StopClock stops the clock of PD, so that ages stay the same however long a test takes.
func (pd *PD) StopClock() {
	defer pd.lock()()
	pd.stopped = cmp.Or(pd.stopped, time.Now())
}

// Advance moves the clock of PD forward: heartbeats get older, temporary values expire.
func (pd *PD) Advance(d time.Duration) {
	defer pd.lock()()
	pd.offset += d
}

// Violations returns the requests that are not allowed.
func (pd *PD) Violations() []string {
	defer pd.lock()()
	return slices.Clone(pd.violations)
}

// Call is a request that reached the handlers.
type Call struct {
	Method string
	Path   string // below /pd/api/v1
	Query  url.Values
	Body   string
}

// String returns text such as "DELETE /store/4" or "POST /config?ttlSecond=60".
func (c Call) String() string {
	return strings.TrimSuffix(c.Method+" "+c.Path+"?"+c.Query.Encode(), "?")
}

// IsWrite reports whether the call changes the cluster. For PD's API that is any method but GET. For etcd
// it is any transaction, except those on ebb's own keys under /ebb/.
func (c Call) IsWrite() bool {
	if strings.HasPrefix(c.Path, "/v3/") {
		return c.Path == "/v3/kv/txn" && !strings.Contains(c.Body, "L2ViYi9") // "/ebb/" in base64
	}

	return c.Method != http.MethodGet
}

// matches reports whether a call has the method and the path of a pattern, in which one "*" matches
// any text. A pattern with a "?" must also match the query.
func (c Call) matches(pattern string) bool {
	text := c.Method + " " + c.Path
	if strings.Contains(pattern, "?") {
		text = c.String()
	}

	before, after, open := strings.Cut(pattern, "*")

	return text == pattern || open && strings.HasPrefix(text, before) && strings.HasSuffix(text, after)
}

// Calls returns all calls so far.
func (pd *PD) Calls() []Call {
	defer pd.lock()()
	return slices.Clone(pd.calls)
}

// CountCalls counts the calls that match a pattern such as "GET /regions/*".
func (pd *PD) CountCalls(pattern string) int {
	return len(slices.DeleteFunc(pd.Calls(), func(c Call) bool { return !c.matches(pattern) }))
}

// Writes returns the calls that write, as strings.
func (pd *PD) Writes() (writes []string) {
	for _, c := range pd.Calls() {
		if c.IsWrite() {
			writes = append(writes, c.String())
		}
	}

	return writes
}

// ExpectWrites fails the test unless exactly these writes were made, in this
// order; none means that nothing was changed.
func (pd *PD) ExpectWrites(t testing.TB, want ...string) {
	t.Helper()

	if got := pd.Writes(); !slices.Equal(got, want) {
		t.Errorf("pd got the writes %q, want %q", got, want)
	}
}
