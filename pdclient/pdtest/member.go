package pdtest

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"ebb/internal/cluster"
)

// member is one PD server.
type member struct {
	pd     *PD
	index  int
	server *httptest.Server
	// advertised is the client URL that it announces.
	advertised string
}

func startMember(pd *PD, index int, tlsConfig *tls.Config) *member {
	m := &member{pd: pd, index: index}
	// keepPort shares the port.
	shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { share(int(fd)) })
	}}

	listener, err := shared.Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}

	m.server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: m}}
	m.server.Config.ErrorLog = log.New(io.Discard, "", 0)

	if m.server.TLS = tlsConfig; tlsConfig != nil {
		m.server.StartTLS()
	} else {
		m.server.Start()
	}

	m.advertised = m.server.URL

	return m
}

func (m *member) stop() {
	m.server.CloseClientConnections()
	m.server.Close()
}

// Stop kills one member: connections to it are refused from now on. If it led,
// there is no leader until Elect.
func (pd *PD) Stop(index int) {
	pd.mu.Lock()

	if pd.leader == index {
		pd.leader = -1
	}

	m := pd.members[index]
	pd.mu.Unlock()
	m.keepPort()
	m.stop()
}

// keepPort takes the port, too, but does not listen: after the server has stopped, connections
// are refused, and no other server of the tests gets the port. It is free again when the
// process ends.
func (m *member) keepPort() {
	port := netip.MustParseAddrPort(m.server.Listener.Addr().String()).Port()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err == nil {
		share(fd)
		err = unix.Bind(fd, &unix.SockaddrInet4{Port: int(port), Addr: [4]byte{127, 0, 0, 1}})
	}

	if err != nil {
		panic(fmt.Sprintf("keep port %d: %v", port, err))
	}
}

// share lets two sockets have one port. Without it, the second one fails.
func share(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }

// Elect makes a member the leader; -1 leaves the cluster without one. What the
// old leader kept in memory is lost: the limits to restore at state=Up,
// and operators.
func (pd *PD) Elect(index int) {
	pd.mu.Lock()
	defer pd.mu.Unlock()

	if index != pd.leader {
		pd.leader, pd.memory, pd.started = index, newMemory(), pd.now()
	}
}

// Advertise sets the client URL that a member announces, which can differ from its real
// one, as behind a NAT.
func (pd *PD) Advertise(index int, url string) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	pd.members[index].advertised = url
}

// ServeHTTP answers as leader, or passes the request on as PD's followers do.
func (m *member) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Date", m.pd.Now().UTC().Format(http.TimeFormat))

	if fault := m.pd.takeFault(r, m.index); fault != nil {
		m.serveFault(w, r, fault)
		return
	}

	m.pass(w, r)
}

// pass answers as leader or hands the request to it.
func (m *member) pass(w http.ResponseWriter, r *http.Request) {
	m.pd.mu.Lock()
	leader := m.pd.leader
	m.pd.mu.Unlock()

	switch {
	case strings.HasPrefix(r.URL.Path, etcdPrefix):
		m.serveEtcd(w, r)
	case leader == m.index:
		m.pd.routes.ServeHTTP(w, r)
	case leader < 0 && m.pd.profile >= V26_3:
		http.Error(w, "[PD:apiutil:ErrRedirectNoLeader]redirect finds no leader", http.StatusServiceUnavailable)
	case leader < 0:
		http.Error(w, "no leader", http.StatusServiceUnavailable)
	case r.Header.Get("PD-Redirector") != "":
		http.Error(w, "[PD:apiutil:ErrRedirectToNotLeader]redirect to not leader", http.StatusInternalServerError)
	default:
		m.proxy(w, r, m.pd.members[leader].server.URL)
	}
}

// proxy passes a request on. When the leader dies in the middle of a body, a 200 has
// already been sent.
func (m *member) proxy(w http.ResponseWriter, r *http.Request, leader string) {
	target, _ := url.Parse(leader) // of httptest
	proxy := httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(target)
			p.Out.Header.Set("PD-Redirector", m.server.URL)
		},
		Transport: &http.Transport{
			TLSClientConfig:   &tls.Config{InsecureSkipVerify: true}, // both ends are this process
			DisableKeepAlives: true,
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			http.Error(w, "[PD:apiutil:ErrRedirect]redirect failed", http.StatusInternalServerError)
		},
		ErrorLog: log.New(io.Discard, "", 0),
	}

	proxy.ServeHTTP(w, r)
}

// info is the member in the words of PD.
func (m *member) info() cluster.Member {
	return cluster.Member{
		Name:       fmt.Sprint("pd-", m.index+1),
		ID:         uint64(m.index + 1),
		ClientURLs: []string{m.advertised},
		Version:    releases[m.pd.profile].version,
	}
}

func (pd *PD) getMembers(*request) reply {
	if pd.leader < 0 { // lost since the request came in
		return reply{http.StatusServiceUnavailable, plain("no leader")}
	}

	var list []cluster.Member
	for _, m := range pd.members {
		list = append(list, m.info())
	}

	leader := list[pd.leader]
	leader.Version = "" // it is in the list only

	return ok(map[string]any{"header": map[string]any{"cluster_id": pd.ClusterID}, "members": list, "leader": leader})
}

func (pd *PD) getHealth(*request) reply {
	var list []cluster.MemberHealth
	for _, m := range pd.members {
		i := m.info()
		list = append(list, cluster.MemberHealth{Name: i.Name, ID: i.ID, ClientURLs: i.ClientURLs, Healthy: true})
	}

	return ok(list)
}

// getStatus answers GET /version as well, which has the version only.
func (pd *PD) getStatus(*request) reply {
	return ok(map[string]any{
		"version":         releases[pd.profile].version,
		"git_hash":        "pdtest",
		"start_timestamp": pd.started.Unix(),
	})
}

// getMaintenance and the next two are PD's maintenance lock: one task at a time, whatever
// its type.
func (pd *PD) getMaintenance(*request) reply {
	if pd.Maintenance == nil {
		return failed(http.StatusNotFound, "No maintenance task is running")
	}

	return ok([]*cluster.MaintenanceTask{pd.Maintenance})
}

func (pd *PD) startMaintenance(r *request) reply {
	if pd.Maintenance != nil {
		return pd.otherTask()
	}

	pd.Maintenance = &cluster.MaintenanceTask{
		Type:        r.PathValue("kind"),
		ID:          r.PathValue("task"),
		Started:     pd.now().Unix(),
		Description: r.text,
	}

	return ok("Maintenance task started successfully.")
}

func (pd *PD) endMaintenance(r *request) reply {
	switch {
	case pd.Maintenance == nil || pd.Maintenance.Type != r.PathValue("kind"):
		return failed(http.StatusNotFound, "No maintenance task is running for this type")
	case pd.Maintenance.ID != r.PathValue("task"):
		return pd.otherTask()
	}

	pd.Maintenance = nil

	return ok("Maintenance task deleted successfully.")
}

func (pd *PD) otherTask() reply {
	return reply{
		http.StatusConflict,
		map[string]any{"error": "another task holds the lock", "existing_task": pd.Maintenance},
	}
}
