package pdclient

import (
	"context"
	"fmt"
	"strings"

	"ebb/internal/validate"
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
// error matches [ErrNotFound].
func (c *Client) Microservices(ctx context.Context) (ms Microservices, err error) {
	if ms.TSO, err = c.microserviceServers(ctx, "tso"); err != nil {
		return ms, err
	}

	if ms.Scheduling, err = c.microserviceServers(ctx, "scheduling"); err != nil {
		return ms, err
	}

	// Names match without case and dashes, so this reads both "micro-service" and "microservice".
	config, err := get[struct{ Microservice map[string]any }](ctx, c, "/config")
	ms.HasTSOFallback = fmt.Sprint(config.Microservice["enable-tso-dynamic-switching"]) == "true"
	ms.HasSchedulingFallback = fmt.Sprint(config.Microservice["enable-scheduling-fallback"]) != "false"

	return ms, err
}

func (c *Client) microserviceServers(ctx context.Context, service string) (servers []MicroserviceServer, _ error) {
	wire, err := get[[]struct{ Name, ServiceAddr string }](ctx, c, "/pd/api/v2/ms/members/"+service)

	for _, w := range wire {
		address := strings.TrimPrefix(strings.TrimPrefix(w.ServiceAddr, "http://"), "https://")
		if err := validate.Address(address); err != nil {
			return nil, fmt.Errorf("read the %s servers from PD: %w", service, err)
		}

		servers = append(servers, MicroserviceServer{Name: w.Name, Address: address})
	}

	return servers, err
}
