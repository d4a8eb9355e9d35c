// Package monitoring removes the targets of removed stores from the Prometheus servers that tiup has
// deployed, so that they raise no alerts.
//
// A target is "host:port", or a host that the blackbox exporters ping. The servers and their paths come
// only from the topology. A failure never fails a plan: it is a warning, and leaves a [state.StaleTarget]
// for the next prune.
package monitoring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"ebb/internal/change"
	"ebb/internal/host"
	"ebb/internal/lists"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

const rolePrometheus topology.Role = "prometheus"

// IsDeployed reports whether a topology has a Prometheus server. t can be nil.
func IsDeployed(t *topology.Topology) bool { return t != nil && len(t.WithRole(rolePrometheus)) > 0 }

// StoreTargets returns the targets of a store of the topology: the status port of TiKV, or the proxy
// status port and the metrics port of TiFlash.
func StoreTargets(in *topology.Instance) []string {
	if in.Role == topology.RoleTiFlash {
		return in.Addresses()[3:5]
	}

	return in.Addresses()[1:2]
}

// HostTargets returns the targets that end when the exporter units of a host are removed.
func HostTargets(t *topology.Topology, hostName string, units []string) (targets []string) {
	ports := []int{t.Monitored.NodeExporterPort, t.Monitored.BlackboxExporterPort}

	for _, port := range ports {
		suffix := fmt.Sprintf("-%d.service", port)
		if slices.ContainsFunc(units, func(unit string) bool { return strings.HasSuffix(unit, suffix) }) {
			targets = append(targets, topology.JoinHostPort(hostName, port))
		}
	}

	if len(targets) == len(ports) {
		targets = append(targets, hostName)
	}

	return targets
}

// An Editor builds the steps of one plan. The steps can run concurrently.
type Editor struct {
	Site *host.Site
	// Warn receives each failure.
	Warn func(text string)

	mu sync.Mutex
	// failed has the servers that are not tried again in this plan, by ID: each attempt delays a teardown.
	failed map[string]error
}

// Files returns the configuration files that the steps edit, as "host:path, host:path".
func (e *Editor) Files() string {
	return strings.Join(lists.Map(e.Site.Inventory.WithRole(rolePrometheus), func(in *topology.Instance) string {
		return in.Host + ":" + configPath(in)
	}), ", ")
}

// Step returns the step that removes targets together with the store of d. The step is skipped if another
// store has taken the address, or if a server fails.
func (e *Editor) Step(d *host.Deployment, targets []string) change.Step {
	step := e.newStep(change.StepRemoveTargets, targets)
	step.StoreID = d.StoreID
	step.Do = func(ctx context.Context) (string, error) {
		now := e.Site.ReadStores(ctx)
		if now.Err != nil {
			return "", fmt.Errorf("read the stores before Prometheus is changed: %w", now.Err)
		}

		if err := d.CheckAddressFree(now.Stores, ""); err != nil {
			return "", &change.SkipError{Reason: err.Error()}
		}

		return "", e.remove(ctx, targets)
	}

	return step
}

// RetrySteps returns a step for the targets that earlier runs could not remove, or nil. It leaves out the
// targets that the cluster uses, because an address can be reused and a record can be forged.
func (e *Editor) RetrySteps(ctx context.Context) []change.Step {
	if !IsDeployed(e.Site.Inventory) {
		return nil
	}

	stale, err := state.ReadStaleTargets(ctx, e.Site.State)
	if err != nil {
		e.Warn(fmt.Sprintf("could not look for targets to remove from Prometheus: %v", err))
	}

	targets := lists.Without(stale, e.isInUse)
	if len(targets) == 0 {
		return nil
	}

	step := e.newStep(change.StepRemoveStaleTargets, targets)
	step.Do = func(ctx context.Context) (string, error) { return "", e.remove(ctx, targets) }

	return []change.Step{step}
}

func (e *Editor) newStep(kind change.Kind, targets []string) change.Step {
	object := strings.Join(targets, ", ") + " from " + e.Files()

	return change.Step{
		Kind:         kind,
		Text:         "remove " + object + ", and reload Prometheus",
		Object:       object,
		Undo:         "with tiup cluster reload, while the node is in the topology",
		ReleasesLock: true,
	}
}

// isInUse reports whether a target belongs to an instance of the topology, to the host of one, or to a
// store that is not Tombstone.
func (e *Editor) isInUse(target string) bool {
	t := e.Site.Inventory

	var used []string

	for _, in := range slices.Concat(t.Instances, t.Unknown) {
		used = append(used, in.Addresses()...)
		used = append(used, in.Host,
			topology.JoinHostPort(in.Host, t.Monitored.NodeExporterPort),
			topology.JoinHostPort(in.Host, t.Monitored.BlackboxExporterPort))
	}

	for _, s := range e.Site.Snap.Stores {
		if s.State != cluster.Tombstone {
			used = append(used, s.StatusAddress)
		}
	}

	return slices.ContainsFunc(used, func(address string) bool { return topology.SameAddress(address, target) })
}

// remove removes targets from all servers. It returns a [*change.SkipError] after a failure.
func (e *Editor) remove(ctx context.Context, targets []string) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	// The records come first, so that an interrupted edit is retried too.
	recordErr := state.WriteStaleTargets(ctx, e.Site.State, targets)

	err := e.removeFromServers(ctx, targets)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if err == nil {
		if err := state.DeleteStaleTargets(ctx, e.Site.State, targets); err != nil {
			e.Warn(fmt.Sprintf("the next prune will check Prometheus again: %v", err))
		}

		return nil
	}

	next := fmt.Sprintf("to retry: %v", e.Site.PruneWith)
	if recordErr != nil {
		next = fmt.Sprintf("remove them by hand, because ebb cannot retry: %v", recordErr)
	}

	e.Warn(fmt.Sprintf("Prometheus can still raise alerts for %s: %v; %s", strings.Join(targets, ", "), err, next))

	return &change.SkipError{Reason: "Prometheus can still have the targets " + strings.Join(targets, ", ")}
}

func (e *Editor) removeFromServers(ctx context.Context, targets []string) error {
	if e.failed == nil {
		e.failed = make(map[string]error)
	}

	var errs []error

	for _, in := range e.Site.Inventory.WithRole(rolePrometheus) {
		if e.failed[in.ID] == nil {
			s := &server{Deployment: e.Site.DeploymentOf(&topology.Node{Instance: in})}
			if err := s.remove(ctx, targets); err != nil {
				e.failed[in.ID] = fmt.Errorf("update %s: %w", in.ID, err)
			}
		}

		errs = append(errs, e.failed[in.ID])
	}

	return errors.Join(errs...)
}
