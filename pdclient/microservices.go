package pdclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/text/validate"
)

// Microservices describes a PD that runs with microservices.
type Microservices struct {
	// TSO and Scheduling are the running servers. PD forgets a server 5 seconds after it has stopped
	// (DefaultLeaseInSeconds in pkg/mcs/discovery/register.go, 8.5.7).
	TSO, Scheduling []MicroserviceServer
	// HasTSOFallback and HasSchedulingFallback are set if PD provides the service while no server does. PD 8.5.7
	// never does that for the TSO (checkTSOService and checkSchedulingService in server/cluster/cluster.go).
	HasTSOFallback, HasSchedulingFallback bool
}

// A MicroserviceServer is a server that is registered in PD.
type MicroserviceServer struct {
	Name    string
	Address string // the advertised HOST:PORT
}

// Microservices returns the servers and settings of PD's microservices. If PD runs without microservices, the
// error matches [ErrNotFound]. If PD is too old to list them, it matches [ErrNotSupported].
func (c *Client) Microservices(ctx context.Context) (ms Microservices, err error) {
	if ms.TSO, err = c.microserviceServers(ctx, "tso"); err != nil {
		return ms, err
	}

	if ms.Scheduling, err = c.microserviceServers(ctx, "scheduling"); err != nil {
		return ms, err
	}

	// PD fails a request for its configuration while it cannot add that of a scheduling server.
	a, err := c.do(ctx, apiRequest{path: "/config", isLocal: true})
	if err != nil {
		return ms, err
	}

	// Names match without case and dashes, so this reads both "micro-service" and "microservice".
	config, err := decode[struct{ Microservice map[string]any }](a)
	ms.HasTSOFallback = fmt.Sprint(config.Microservice["enable-tso-dynamic-switching"]) == "true"
	ms.HasSchedulingFallback = fmt.Sprint(config.Microservice["enable-scheduling-fallback"]) != "false"

	return ms, err
}

// HasSchedulingService reports whether the cluster has a scheduling microservice. It also returns true if PD does
// not say. Without microservices, PD responds with 404 (GetMembers in server/apiv2/handlers/micro_service.go, 8.5.7).
func (c *Client) HasSchedulingService(ctx context.Context) bool {
	servers, err := c.microserviceServers(ctx, "scheduling")
	return len(servers) > 0 || err != nil && !errors.Is(err, ErrNotFound)
}

// errNoSchedulingServer is the error of a request that only a scheduling server can answer.
var errNoSchedulingServer = errors.New("PD forwards the request to a scheduling server, but none is running")

// lacksSchedulingServer reports whether a request has failed because PD has no scheduling server to forward it
// to, so that a retry is futile. PD's response is the same as that of a follower that has lost its leader
// (ServeHTTP in pkg/utils/apiutil/serverapi/middleware.go, 8.5.7).
func (c *Client) lacksSchedulingServer(ctx context.Context, r apiRequest, failure *UnreachableError) bool {
	isRedirectFailure := func(t ServerError) bool {
		status, ok := errors.AsType[*StatusError](t.Err)
		return ok && status.isRedirectFailure()
	}

	// The requests of Microservices are left out, which ends the recursion.
	if r.isWrite || r.isLocal || strings.HasPrefix(r.path, membersPath) || !slices.ContainsFunc(failure.Tries, isRedirectFailure) {
		return false
	}

	ms, err := c.Microservices(ctx)

	return err == nil && len(ms.Scheduling) == 0 && !ms.HasSchedulingFallback
}

const membersPath = "/pd/api/v2/ms/members/"

func (c *Client) microserviceServers(ctx context.Context, service string) (servers []MicroserviceServer, _ error) {
	wire, err := get[[]struct{ Name, ServiceAddr string }](ctx, c, membersPath+service)

	for _, w := range wire {
		address := strings.TrimPrefix(strings.TrimPrefix(w.ServiceAddr, "http://"), "https://")
		if err := validate.Address(address); err != nil {
			return nil, fmt.Errorf("read the %s servers from PD: %w", service, err)
		}

		servers = append(servers, MicroserviceServer{Name: w.Name, Address: address})
	}

	return servers, err
}
