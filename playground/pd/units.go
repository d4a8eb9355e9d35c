package pd

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"

	"ebb/playground/wait"
)

// ServerArgs returns the arguments of a member's pd-server, as tiup writes them.
func (c *Cluster) ServerArgs(index int) (args []string) {
	flags := c.flags(c.endpoints[index])

	for _, name := range []string{"name", "client-urls", "advertise-client-urls", "peer-urls", "advertise-peer-urls", "data-dir", "initial-cluster"} {
		args = append(args, fmt.Sprintf("--%s=%s", name, flags[name]))
	}

	return args
}

// ServeUnits runs each member for as long as its unit's process runs on a simulated host. That process
// connects to reports and sends its pd-server arguments. With a second line, it requests a shutdown, and
// waits until the connection is closed. ServeUnits returns when reports is closed.
func (c *Cluster) ServeUnits(reports net.Listener) {
	units := make(map[string]*sync.Mutex)
	for _, e := range c.endpoints {
		units[e.name] = new(sync.Mutex)
	}
	for {
		conn, err := reports.Accept()
		if err != nil {
			return
		}
		c.unitConns.Go(func() { c.serveUnit(conn, units) })
	}
}

// AwaitUnits waits until the members that belong to units have stopped and released their ports. The hosts
// must be closed first.
func (c *Cluster) AwaitUnits() error {
	return wait.Call("PD's units to stop", 2*closeTimeout, func() error {
		c.unitConns.Wait()
		return nil
	})
}

// serveUnit serves one unit process, after the previous process of the same member has exited.
func (c *Cluster) serveUnit(conn net.Conn, units map[string]*sync.Mutex) {
	defer conn.Close()
	reader := bufio.NewReader(conn)
	line, err := reader.ReadString('\n')
	if err != nil {
		return
	}
	e, err := c.endpointFromArgs(strings.Split(strings.TrimSpace(line), "\t"))
	if err != nil {
		fmt.Fprintln(conn, err)
		return
	}
	units[e.name].Lock()
	defer units[e.name].Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	end := make(chan func(member) error, 1)
	go func() {
		defer cancel()
		if _, err := reader.ReadString('\n'); err != nil { // the process was killed
			end <- member.kill
		} else {
			end <- member.shutDown
		}
	}()
	if ctx.Err() == nil && c.member(e.name) == nil { // when the playground starts, the member is already running
		// A new member refuses to start next to an old one, so wait for shutdowns in progress.
		c.shutdownMu.Lock()
		c.shutdownMu.Unlock() //nolint:staticcheck // nothing to do but to wait

		if err := c.start(ctx, e); err != nil {
			fmt.Fprintln(conn, err)
			return
		}
	}
	fmt.Fprintln(conn, "runs")
	<-ctx.Done()
	c.shutdownMu.RLock()
	defer c.shutdownMu.RUnlock()
	_ = c.endMember(e.name, <-end) // it may have been stopped by other means
}

// endpointFromArgs returns the member's endpoint with the pd-server arguments applied.
func (c *Cluster) endpointFromArgs(args []string) (endpoint, error) {
	flags := make(map[string]string)
	for _, arg := range args {
		name, value, _ := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		flags[name] = value
	}
	e, err := c.find(flags["name"])
	e.clientURL, e.dataDir = flags["client-urls"], flags["data-dir"]
	e.bootstrap = map[string]any{"initial-cluster": flags["initial-cluster"], "join": flags["join"], "initial-cluster-token": flags["initial-cluster-token"]}
	return e, err
}
