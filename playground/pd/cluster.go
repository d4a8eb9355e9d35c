package pd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ebb/playground/wait"
)

const (
	// startTimeout bounds the wait for a leader. Three embedded members need about three
	// seconds on an idle machine.
	startTimeout = 2 * time.Minute
	// stopTimeout limits the wait for one member to stop while the playground continues to run.
	stopTimeout = 2 * time.Minute
	// closeTimeout limits Close, because an embedded PD cannot be forced to stop. Giving up is safe: the
	// process is about to exit, and the data survives a crash.
	closeTimeout = 5 * time.Second
)

// member is one PD server that was started.
type member interface {
	// kill simulates a crash, and releases the ports and the data directory.
	kill() error
	// shutDown is like kill, but the database has all committed changes afterwards.
	shutDown() error
	// setFrozen stops or resumes the member's part in etcd's Raft, and leaves its connections open.
	setFrozen(frozen bool) error
	// isAlive reports whether the member is still running.
	isAlive() bool
}

// Cluster is a running PD cluster. Its methods may be called concurrently.
type Cluster struct {
	cfg       Config
	endpoints []endpoint
	client    *http.Client

	mu      sync.Mutex
	running map[string]member

	shutdownMu sync.RWMutex // read-locked while a member shuts down with its unit
	// unitConns tracks the connections from unit processes; see ServeUnits.
	unitConns sync.WaitGroup
}

// Start starts a new cluster, or one whose data is in cfg.Dir, and returns when
// a leader serves. ctx bounds the start only; the cluster runs until Close.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	tlsConfig, err := cfg.TLS.Config()
	if err := errors.Join(err, os.MkdirAll(cfg.Dir, 0o755)); err != nil {
		return nil, err
	}

	// Disable keep-alives, so that no request fails on a stale connection to a killed member.
	transport := &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}

	c := &Cluster{
		cfg:       cfg,
		endpoints: cfg.endpoints(),
		client:    &http.Client{Transport: transport, Timeout: requestTimeout},
		running:   map[string]member{},
	}

	// Start the members concurrently, because etcd blocks until it has a quorum. If one fails, cancel the
	// others.
	group, ctx := errgroup.WithContext(ctx)
	for _, e := range c.endpoints {
		group.Go(func() error { return c.start(ctx, e) })
	}

	if err := group.Wait(); err != nil {
		return nil, errors.Join(err, c.Close())
	}

	return c, nil
}

// start starts one member and waits until it reports a leader.
func (c *Cluster) start(ctx context.Context, e endpoint) error {
	ctx, cancel := wait.WithTimeout(ctx, startTimeout)
	defer cancel()

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var m member

	err := c.writeConfigFile(e)

	switch {
	case err != nil:
	case c.cfg.ServerBinary == "":
		m, err = startEmbedded(ctx, e)
	default:
		m, err = startProcess(c.cfg.ServerBinary, e, fail)
	}

	if err != nil {
		return fmt.Errorf("start PD member %q: %w", e.name, err)
	}

	c.mu.Lock()
	c.running[e.name] = m
	c.mu.Unlock()

	return c.awaitLeader(ctx, []string{e.clientURL}, func(string) bool { return true })
}

// Endpoints returns the client URL of every member, running or not.
func (c *Cluster) Endpoints() (urls []string) {
	for _, e := range c.endpoints {
		urls = append(urls, e.clientURL)
	}

	return urls
}

// Members returns the names of all members, running or not.
func (c *Cluster) Members() (names []string) {
	for _, e := range c.endpoints {
		names = append(names, e.name)
	}

	return names
}

func (c *Cluster) find(name string) (endpoint, error) {
	i := slices.Index(c.Members(), name)
	if i < 0 {
		return endpoint{}, fmt.Errorf("find PD member %q: the members are %q", name, c.Members())
	}

	return c.endpoints[i], nil
}

// member returns the named member, or nil if it is not running.
func (c *Cluster) member(name string) member {
	c.mu.Lock()
	defer c.mu.Unlock()

	if m := c.running[name]; m != nil && m.isAlive() {
		return m
	}

	return nil
}

// StopMember kills a member: a pd-server by SIGKILL, an embedded one by breaking
// its connections and leaving its lease to expire. It does not wait for the
// others to elect a new leader.
func (c *Cluster) StopMember(name string) error { return c.endMember(name, member.kill) }

// FreezeMember simulates a frozen disk of a member, or ends the fault. The member keeps its connections open, but
// takes no part in etcd's Raft, so a leader loses its lease and the others elect a new one. An embedded member
// still responds to requests that do not need etcd. A pd-server is suspended, and responds to none.
func (c *Cluster) FreezeMember(name string, frozen bool) error {
	m := c.member(name)
	if m == nil {
		return fmt.Errorf("freeze PD member %q: no such member is running", name)
	}

	return m.setFrozen(frozen)
}

// endMember removes a member from the running ones, and calls end for it.
func (c *Cluster) endMember(name string, end func(member) error) error {
	c.mu.Lock()
	m := c.running[name]
	delete(c.running, name)
	c.mu.Unlock()

	if m == nil {
		return fmt.Errorf("stop PD member %q: no such member is running", name)
	}

	return wait.Call(fmt.Sprintf("PD member %q to stop", name), stopTimeout, func() error { return end(m) })
}

// StartMember restarts a stopped member with its existing data and waits until it reports a leader.
func (c *Cluster) StartMember(ctx context.Context, name string) error {
	e, err := c.find(name)
	if err != nil || c.member(name) != nil {
		return err
	}

	return c.start(ctx, e)
}

// Close stops all members concurrently; otherwise the last ones would wait for a quorum. It returns within
// a few seconds even if PD hangs.
func (c *Cluster) Close() error {
	c.mu.Lock()
	running := c.running
	c.running = map[string]member{}
	c.mu.Unlock()

	var group errgroup.Group
	for _, m := range running {
		group.Go(m.kill)
	}

	return wait.Call("PD to stop", closeTimeout, group.Wait)
}
