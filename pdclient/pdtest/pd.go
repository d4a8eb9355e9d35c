// Package pdtest is a PD in memory for tests: it speaks the HTTP API that package
// pdclient uses, as a chosen version does, and can be made to fail in the ways that real
// PD servers and networks do.
//
//	pd := pdtest.New(t, pdtest.V8_5, pdtest.Members(3))
//	pd.AddStores(1, 2, 3, 4)
//	pd.Inject(pdtest.Fault{On: "DELETE /store/4", LoseReply: true})
//	... run the code under test against pd.URLs() ...
//	pd.ExpectWrites(t, "DELETE /store/4")
//
// A call that the API does not have, and any request that is known to harm a real PD is a
// violation, which fails the test (New) or can be collected (Violations).
//
// Nothing happens by itself: regions move, stores become Tombstone, clocks advance and
// leaders change when the test says so. What PD does by itself is tested with a real one,
// in the module playground.
package pdtest

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"ebb/internal/cluster"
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

// releases has the name of each profile, what PD says about itself, and the version of its
// stores.
var releases = [...]struct{ name, version, stores string }{
	V6_1:  {"6.1", "v6.1.7", "6.1.7"},
	V7_1:  {"7.1", "v7.1.3", "7.1.3"},
	V8_1:  {"8.1", "None", "8.0.0"},
	V8_5:  {"8.5", "v8.5.6", "8.5.6"},
	V26_3: {"26.3", "v26.3.4", "26.3.4"},
}

// String is the name that ParseProfile reads.
func (p Profile) String() string { return releases[p].name }

// Profiles lists all of them, oldest first.
func Profiles() []Profile { return []Profile{V6_1, V7_1, V8_1, V8_5, V26_3} }

// ParseProfile reads a name such as "8.5", for scripts.
func ParseProfile(name string) (Profile, error) {
	for _, p := range Profiles() {
		if p.String() == name {
			return p, nil
		}
	}

	return 0, fmt.Errorf("parse pd profile %q: want one of %v", name, Profiles())
}

// PD is a cluster of PD servers over one state.
type PD struct {
	profile Profile
	routes  *http.ServeMux
	members []*member
	closing chan struct{}
	close   sync.Once

	mu         sync.Mutex
	leader     int           // index into members, -1 for none
	offset     time.Duration // of PD's clock
	stopped    time.Time     // what it shows if it is stopped, else zero
	started    time.Time
	calls      []Call
	violations []string
	faults     []*Fault
	State
}

// State is the state that the servers return. [PD.Edit] changes it. The memory of the
// leader is separate, because it is lost with the leader.
type State struct {
	ClusterID   uint64
	Limits      cluster.StoreLimits // for good; EffectiveLimit has the temporary ones
	RuleGroups  []cluster.RuleGroup
	Labels      []cluster.RegionLabelRule
	Evicting    []cluster.StoreID        // under the evict-leader scheduler
	Paused      []string                 // checkers
	Maintenance *cluster.MaintenanceTask // that holds the lock; nil for none
	Dashboard   string                   // URL of the member that serves it, "auto" or "none"
	Recovery    []string                 // stages that PD shows of an unsafe recovery, with details in further lines; none is idle
	Obey        bool                     // stores carry out operators as soon as they are created
	Etcd        Etcd

	stores    map[cluster.StoreID]*cluster.Store
	regions   []*cluster.Region // by start key
	holes     [][2]string       // keys of forgotten regions
	rules     []cluster.Rule
	config    map[string]any       // "schedule.max-snapshot-count"
	temporary map[string]temporary // limits such as "add-peer-4"
	memory
}

type temporary struct {
	rate  float64
	until time.Time
}

type memory struct {
	previous  map[cluster.StoreID]float64    // remove-peer limits before Offline
	operators map[cluster.RegionID]*operator // the last one of each region
}

func newMemory() memory {
	return memory{make(map[cluster.StoreID]float64), make(map[cluster.RegionID]*operator)}
}

// Option changes how a PD is started.
type Option func(*options)

type options struct {
	members int
	tls     *tls.Config
}

// Members sets the number of servers; one when not given. The first leads, the
// others pass requests on to it.
func Members(n int) Option { return func(o *options) { o.members = n } }

// TLS makes the servers speak https. The configuration needs a certificate.
func TLS(c *tls.Config) Option { return func(o *options) { o.tls = c } }

// New starts a PD that ends with the test, and fails the test for violations.
func New(t testing.TB, p Profile, opts ...Option) *PD {
	t.Helper()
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
	o := options{members: 1}
	for _, opt := range opts {
		opt(&o)
	}

	pd := &PD{
		profile: p,
		closing: make(chan struct{}),
		started: time.Now(),
		State: State{
			ClusterID: 7034215976384921731,
			Etcd:      Etcd{revision: 1, leases: make(map[int64]bool)},
			Limits:    make(cluster.StoreLimits),
			stores:    make(map[cluster.StoreID]*cluster.Store),
			config:    defaultConfig(p),
			temporary: make(map[string]temporary),
			memory:    newMemory(),
			rules:     []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}},
		},
	}

	pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, pd.ClusterID))
	pd.Put(fmt.Sprintf("/pd/%d/raft", pd.ClusterID), []byte("bootstrapped"))

	pd.routes = pd.newRoutes()
	for i := range o.members {
		pd.members = append(pd.members, startMember(pd, i, o.tls))
	}

	return pd
}

// Close stops the servers and ends requests that hang.
func (pd *PD) Close() {
	pd.close.Do(func() {
		close(pd.closing)

		for _, m := range pd.members {
			m.stop()
		}
	})
}

// URLs are the client URLs of all members, the first leader first.
func (pd *PD) URLs() []string {
	var out []string
	for _, m := range pd.members {
		out = append(out, m.server.URL)
	}

	return out
}

// Now is PD's clock, which is also in the Date header of every answer.
func (pd *PD) Now() time.Time {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return pd.now()
}

func (pd *PD) now() time.Time {
	if !pd.stopped.IsZero() {
		return pd.stopped
	}

	return time.Now().Add(pd.offset)
}

// StopClock stops the clock of PD, so that ages stay the same however long a test takes.
func (pd *PD) StopClock() {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	pd.stopped = pd.now()
}

// Advance moves the clock of PD forward: heartbeats get older, temporary values expire.
func (pd *PD) Advance(d time.Duration) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	pd.offset += d
	if !pd.stopped.IsZero() {
		pd.stopped = pd.stopped.Add(d)
	}
}

// Edit changes the state without a request.
func (pd *PD) Edit(edit func(*State)) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	edit(&pd.State)
}

// Violations returns the requests that are not allowed.
func (pd *PD) Violations() []string {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return slices.Clone(pd.violations)
}

// violate records a violation; the lock is held.
func (pd *PD) violate(format string, args ...any) {
	pd.violations = append(pd.violations, fmt.Sprintf(format, args...))
}
