// Package monitoring removes the targets of removed stores from the Prometheus servers that tiup has
// deployed, so that they raise no alerts.
//
// A target is "host:port", or a host that the blackbox exporters ping. The servers and their paths come
// only from the topology. A failure never fails a plan: it is a warning, and leaves a [state.StaleTarget]
// for the next prune.
package monitoring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/semaphore"

	"ebb/internal/analysis/advice"
	"ebb/internal/host"
	"ebb/internal/plan/change"
	"ebb/internal/state"
	"ebb/internal/text/humanize"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

const rolePrometheus topology.Role = "prometheus"

// IsDeployed reports whether a topology has a Prometheus server. t can be nil.
func IsDeployed(t *topology.Topology) bool { return t != nil && len(t.WithRole(rolePrometheus)) > 0 }

// HostTargets returns the targets of the exporter units of a host.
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

// DescribeKeptNodes returns the reminder for nodes that have left t without an edit of Prometheus.
func DescribeKeptNodes(t *topology.Topology) advice.Advice {
	return advice.New("Prometheus still scrapes the removed nodes; to remove them: %v", regenerateCommand(t))
}

// regenerateCommand returns the command that writes the configuration of Prometheus from the topology.
func regenerateCommand(t *topology.Topology) advice.Advice {
	return advice.Run("tiup cluster reload " + cmp.Or(t.ClusterName, "<cluster-name>") + " -R prometheus")
}

// An Editor builds the steps of one plan. The steps can run concurrently.
type Editor struct {
	hostCluster *host.Cluster
	warnf       func(format string, args ...any)
	// servers are those of the topology whose machines are not destroyed.
	servers []*topology.Instance

	// lock is held during an edit, and guards failed. The wait for it can be cancelled.
	lock *semaphore.Weighted
	// failed has the servers that are not tried again in this plan, by ID: each attempt delays a teardown.
	failed map[string]error
}

// NewEditor returns an editor for the servers in the topology of site. It leaves out the servers on the hosts in
// destroyed, and on those that an earlier command has recorded as destroyed. warnf receives each failure.
func NewEditor(hostCluster *host.Cluster, warnf func(format string, args ...any), destroyed ...string) *Editor {
	e := &Editor{hostCluster: hostCluster, warnf: warnf, lock: semaphore.NewWeighted(1), failed: make(map[string]error)}
	topologies := []*topology.Topology{hostCluster.Topology}

	for _, in := range hostCluster.Topology.WithRole(rolePrometheus) {
		switch isItsHost := topology.SameHost(topologies, in.Host); {
		case slices.ContainsFunc(destroyed, isItsHost):
		case slices.ContainsFunc(hostCluster.Removed.DestroyedHosts(hostCluster.Snap.Stores), isItsHost):
			warnf("ebb does not update Prometheus %s, because its machine is recorded as destroyed; "+
				"if it runs again: %s", in.ID, regenerateCommand(hostCluster.Topology))
		default:
			e.servers = append(e.servers, in)
		}
	}

	return e
}

// HasServers reports whether there is a server to edit.
func (e *Editor) HasServers() bool { return len(e.servers) > 0 }

// Files returns the configuration files that the steps edit, as "host:path, host:path".
func (e *Editor) Files() string {
	return strings.Join(lists.Map(e.servers, func(in *topology.Instance) string {
		return in.Host + ":" + configPath(in)
	}), ", ")
}

// Step returns the step that removes targets together with the store of d. The step is skipped if another
// store has taken the address, or if a server fails.
func (e *Editor) Step(d *host.Deployment, targets []string) change.Step {
	step := e.newStep(change.StepRemoveTargets, targets)
	step.StoreID, step.Node = d.StoreID, d.Node
	step.Do = func(ctx context.Context) (string, error) {
		now := e.hostCluster.ReadStores(ctx)
		if now.Err != nil {
			return "", fmt.Errorf("read the stores before changing Prometheus: %w", now.Err)
		}

		if err := d.CheckAddressFree(now.Stores, ""); err != nil {
			return "", &change.SkipError{Reason: advice.Text(err.Error())}
		}

		return "", e.remove(ctx, targets)
	}

	return step
}

// RetrySteps returns a step for the targets that earlier runs could not remove, or nil. It leaves out the
// targets that the cluster uses, because an address can be reused and a record can be forged.
func (e *Editor) RetrySteps(ctx context.Context) []change.Step {
	if !e.HasServers() {
		return nil
	}

	stale, err := state.ReadStaleTargets(ctx, e.hostCluster.State)
	if err != nil {
		e.warnf("could not check for targets to remove from Prometheus: %v", err)
	}

	targets := lists.Without(stale, e.isInUse)
	if len(targets) == 0 {
		return nil
	}

	step := e.newStep(change.StepRemoveStaleTargets, targets)
	step.Do = func(ctx context.Context) (string, error) {
		now := e.hostCluster.ReadStores(ctx)
		if now.Err != nil {
			return "", fmt.Errorf("read the stores before changing Prometheus: %w", now.Err)
		}

		free := lists.Without(targets, func(target string) bool { return e.isUsedByStore(target, now.Stores) })
		if len(free) == 0 {
			return "", &change.SkipError{Reason: advice.Text("a new store uses " + strings.Join(targets, ", "))}
		}

		return "", e.remove(ctx, free)
	}

	return []change.Step{step}
}

func (e *Editor) newStep(kind change.Kind, targets []string) change.Step {
	object := strings.Join(targets, ", ") + " from " + e.Files()

	return change.Step{
		Kind:   kind,
		Text:   "remove " + object + ", and reload Prometheus",
		Object: "the Prometheus " + humanize.PluralWord(len(targets), "target ", "targets ") + object,
		Undo:   advice.Text("with tiup cluster reload, while the node is in the topology"),
	}
}

// isInUse reports whether a target belongs to an instance of the topology, to a store that is not Tombstone,
// or to the host of either.
func (e *Editor) isInUse(target string) bool {
	t := e.hostCluster.Topology

	return e.isUsedByStore(target, cluster.IndexStores(e.hostCluster.Snap.Stores)) ||
		slices.ContainsFunc(slices.Concat(t.Instances, t.Unknown), func(in topology.Instance) bool {
			return e.isUsedOn(target, in.Host, in.Addresses()...)
		})
}

func (e *Editor) isUsedByStore(target string, stores cluster.Stores) bool {
	for _, s := range stores {
		if s.State != cluster.Tombstone && e.isUsedOn(target, cluster.HostOf(s.Address), s.StatusAddress) {
			return true
		}
	}

	return false
}

// isUsedOn reports whether a target is one of the addresses, or one of the targets of a host.
func (e *Editor) isUsedOn(target, hostName string, addresses ...string) bool {
	ports := e.hostCluster.Topology.Monitored
	used := slices.Concat(addresses, []string{
		hostName, topology.JoinHostPort(hostName, ports.NodeExporterPort), topology.JoinHostPort(hostName, ports.BlackboxExporterPort),
	})

	return slices.ContainsFunc(used, func(address string) bool { return topology.SameAddress(address, target) })
}

// remove removes targets from all servers. It returns a [*change.SkipError] after a failure.
func (e *Editor) remove(ctx context.Context, targets []string) error {
	if err := e.lock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.lock.Release(1)

	// The records come first, so that an interrupted edit is retried too.
	recordErr := state.WriteStaleTargets(ctx, e.hostCluster.State, targets)

	err := e.removeFromServers(ctx, targets)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if err == nil {
		if err := state.DeleteStaleTargets(ctx, e.hostCluster.State, targets); err != nil {
			e.warnf("the next prune will check Prometheus again: %v", err)
		}

		return nil
	}

	next := advice.New("to retry: %v", e.hostCluster.PruneWith)

	switch {
	case recordErr != nil:
		next = advice.New("remove them manually, because ebb cannot retry: %v", recordErr)
	case errors.Is(err, errLayout):
		next = advice.New("to verify the result: %v", e.hostCluster.PruneWith)
	}

	e.warnf("Prometheus may still raise alerts for %s: %v; %s", strings.Join(targets, ", "), err, next)

	return &change.SkipError{Reason: advice.Text("Prometheus may still have the targets " + strings.Join(targets, ", "))}
}

func (e *Editor) removeFromServers(ctx context.Context, targets []string) error {
	var errs []error

	for _, in := range e.servers {
		errs = append(errs, e.removeFromServer(ctx, in, targets))
	}

	return errors.Join(errs...)
}

func (e *Editor) removeFromServer(ctx context.Context, in *topology.Instance, targets []string) error {
	if err := e.failed[in.ID]; err != nil {
		return err
	}

	s := &server{Deployment: e.hostCluster.DeploymentOf(&topology.Node{Instance: in})}

	switch err := s.remove(ctx, targets); {
	case err == nil:
		return nil

	case errors.Is(err, errStopped):
		e.hostCluster.Notify("Prometheus %s is stopped; the removal of %s applies at its next start",
			in.ID, strings.Join(targets, ", "))

		return nil

	case errors.Is(err, errProtected): // a retry could not confirm it either
		e.warnf("ebb removed %s from Prometheus %s, but could not confirm the reload: %v; "+
			"verify that its /targets page no longer lists them", strings.Join(targets, ", "), in.ID, errProtected)

		return nil

	case errors.Is(err, errLayout): // other targets can still be removed
		return fmt.Errorf("update %s: %w; delete them from the file manually, then run on %s: %s", in.ID, err, in.Host, s.reloadCommand())

	default:
		e.failed[in.ID] = fmt.Errorf("update %s: %w", in.ID, err)
		return e.failed[in.ID]
	}
}
