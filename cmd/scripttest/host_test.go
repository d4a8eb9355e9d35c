package scripttest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/internal/host"
	"ebb/internal/host/hosttest"
	"ebb/internal/host/ownership/ownershiptest"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/sshexec"
)

// scriptHost is a machine with the network path to it.
type scriptHost struct {
	*hosttest.Machine

	down, rejectsKeys bool
	// loginDelay is the time after which a login fails. failingLogins counts the next logins that do.
	loginDelay    time.Duration
	failingLogins int
	// onLogin, if set, is called at the next login.
	onLogin func()
}

// newHost returns the host 127.9.9.id as tiup has deployed store id there.
func (s *script) newHost(id cluster.StoreID) *scriptHost {
	owner := ownershiptest.Store{
		ID:      uint64(id),
		Address: fmt.Sprintf("127.9.9.%d:20160", id),
		PD:      strings.TrimPrefix(s.pd.URLs()[0], "http://"),
	}
	s.pd.Edit(func(state *pdtest.State) { owner.ClusterID = state.ClusterID })

	return &scriptHost{Machine: hosttest.NewMachine(owner)}
}

// machine returns the machine of a host. Its files belong to the latest store that has registered from it.
func (s *script) machine(h *scriptHost) *hosttest.Machine {
	s.clock.Lock()
	defer s.clock.Unlock()

	for id := h.Owner.ID + 1; id < 20; id++ {
		if store, ok := s.pd.Store(cluster.StoreID(id)); ok && store.Address == h.Owner.Address {
			h.Owner.ID = id
		}
	}

	return h.Machine
}

func (s *script) Host(_ context.Context, address string, _ bool) (host.Runner, error) {
	name, _, _ := strings.Cut(address, ":")
	if name == prometheusHostName {
		return new(prometheusHost), nil
	}

	h := s.hosts[name]
	if h != nil && h.onLogin != nil {
		h.onLogin()
		h.onLogin = nil
	}

	if h != nil && h.rejectsKeys {
		return nil, sshexec.ErrNoKey
	}

	if h != nil && h.failingLogins > 0 {
		h.failingLogins--
	} else if h != nil && !h.down {
		return s.machine(h), nil
	}

	if h != nil && h.loginDelay > 0 {
		s.advance(h.loginDelay)
	}

	return nil, fmt.Errorf("%w: %s: no answer in time", sshexec.ErrUnreachable, address)
}

// dial fails with "connection refused", except for hosts that are down.
func (s *script) dial(_ context.Context, _, address string) (net.Conn, error) {
	if h := s.hosts[strings.Split(address, ":")[0]]; h != nil && h.down {
		return nil, syscall.ETIMEDOUT
	}

	return nil, syscall.ECONNREFUSED
}

func runHosts(ts *testscript.TestScript, _ bool, args []string) {
	s, text := scriptOf(ts), "global: {user: root}\ntikv_servers:\n"
	s.hosts = make(map[string]*scriptHost)

	for i := range storeOf(ts, args[0]) {
		name := fmt.Sprint("127.9.9.", i+1)
		s.hosts[name] = s.newHost(i + 1)
		text += "  - host: " + name + "\n"

		s.pd.AddStores(i + 1)
		s.pd.EditStore(i+1, func(s *cluster.Store) {
			s.Address, s.StatusAddress = name+":20160", name+":20180"
			s.DeployPath = "/home/root/deploy/tikv-20160/bin"
		})
	}

	writeTo(ts, "topology.yaml", text)
}

func runHost(ts *testscript.TestScript, _ bool, args []string) {
	name := "127.9.9." + args[0]

	switch h := scriptOf(ts).hosts[name]; args[1] {
	case "down":
		h.down, h.loginDelay = true, durationOf(ts, append(args, "0s")[2])
	case "login-timeouts":
		h.failingLogins, h.loginDelay = int(storeOf(ts, args[2])), 10*time.Second
	case "rejects-keys":
		h.rejectsKeys = true
	case "up":
		h.down = false
	case "redeployed":
		scriptOf(ts).hosts[name] = scriptOf(ts).newHost(storeOf(ts, args[0]))
	case "store-running":
		h.Unit["ActiveState"] = "active"
	case "stray-process":
		h.ExtraLines = append(h.ExtraLines, "process 42 runs tikv-server")
	case "deployed-by-hand":
		h.DeployedByHand = true
	case "empty":
		h.ID = strings.Join(args[2:], "")
		h.Unit = hosttest.NoUnit()
		clear(h.Exporters)
		clear(h.Dirs)
	case "logs-rotated":
		h.LogsRotated = true
	case "other-cluster":
		h.Owner.ClusterID++
	case "data-dir":
		h.Owner.DataDir = args[2]
		h.Dirs[args[2]] = 1024
	case "log-dir":
		h.Owner.LogDir = args[2]
		h.Dirs[args[2]] = 1024
	case "data-copy":
		h.DataCopy = args[2]
		h.Dirs[args[2]] = 1024
	case "disconnect-on-delete":
		h.OnDelete = func() error {
			scriptOf(ts).advance(durationOf(ts, append(args, "0s")[2]))
			return fmt.Errorf("%w: connection lost", sshexec.ErrOutcomeUnknown)
		}
	case "on-login":
		h.onLogin = func() { scriptOf(ts).commands[args[2]](ts, false, args[3:]) }
	case "on-delete":
		h.OnDelete = func() error {
			scriptOf(ts).commands[args[2]](ts, false, args[3:])
			return nil
		}
	case "delete-waits-for":
		scriptOf(ts).blockDeletion(h, storeOf(ts, args[2]))
	case "delete-fails":
		h.OnDelete = func() error { return &sshexec.ExitError{Host: name, Status: 1, Stderr: args[2]} }
	case "new-disk":
		h.logFatal(fmt.Sprintf("duplicated store address: id:99 address:%s, already registered by id:%s address:%[1]s",
			h.Owner.Address, args[0]))
	case "log-fatal":
		h.logFatal(args[2])
	case "commands-fail":
		h.Err = &sshexec.ExitError{Host: name, Status: 1, Stderr: args[2]}
	default:
		ts.Fatalf("a host cannot be %s", args[1])
	}
}

// blockDeletion makes the next deletion on a host wait, in real time, until another store is Tombstone. A failure
// that is already planned for the deletion happens afterwards.
func (s *script) blockDeletion(h *scriptHost, other cluster.StoreID) {
	s.detachesTeardowns = true
	planned := h.OnDelete

	h.OnDelete = func() error {
		if err := s.awaitTombstone(other); err != nil || planned == nil {
			return err
		}

		return planned()
	}
}

// awaitTombstone lets PD finish the scale-ins of empty stores until a store is Tombstone.
func (s *script) awaitTombstone(id cluster.StoreID) error {
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		s.pd.EndScaleIns()

		if store, _ := s.pd.Store(id); store.State == cluster.Tombstone {
			return nil
		}
	}

	return fmt.Errorf("the deletion has blocked store %d", id)
}

func (h *scriptHost) logFatal(message string) {
	h.ExtraLines = append(h.ExtraLines, `log [2024/01/01 00:00:00.000 +00:00] [FATAL] [server.rs:1] ["`+message+`"]`)
}
