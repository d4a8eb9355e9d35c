// Package machine decides what a cluster needs a machine for: PD's quorum, the last TSO server, the last
// scheduling server if PD has no fallback, the last TiDB server and the last TiFlash compute node. The
// majorities of Regions are the remaining need; [cluster.EvaluateSuddenLoss] decides them for the stores that
// package probe finds on the same machine.
//
// The table [services] is the only definition of these needs. Each kind of command has one view of it:
//
//   - [Cluster.CheckLoss] refuses the loss of machines (ebb check --lost).
//   - [Cluster.PowerOffObstacles] refuses the fence hook, but never because of a dead component.
//   - [Cluster.NoteNeeds] only notes the needs, in a plan that removes the stores of the machines.
//   - [Cluster.RemovalRisks] lists what tiup does not check when it removes the other nodes.
//   - [Cluster.Outages] lists the needs that are unmet now (ebb diagnose).
package machine

import (
	"cmp"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/text/shellword"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Role is the kind of a component. Except for TiFlashCompute, it is tiup's name for it.
type Role string

// The roles that a cluster can need.
const (
	PD             Role = "pd"
	TSO            Role = "tso"
	Scheduling     Role = "scheduling"
	TiDB           Role = "tidb"
	TiFlashCompute Role = "tiflash-compute"
)

// State is what ebb has observed of a component. The zero value means that there is no evidence.
type State string

// The states of a component.
const (
	Unknown      State = ""
	Up           State = "up"
	Down         State = "down"
	Unreachable  State = "unreachable"   // PD sees it running, but ebb could not reach it
	Unwritable   State = "unwritable"    // a PD member that responds, but cannot write
	WriteTimeout State = "write-timeout" // a PD member that responds, and may only be slow
	NotMember    State = "not-member"    // a PD of the topology that is not a member of the cluster
)

// A Component is a process of the cluster that holds no Regions.
type Component struct {
	Role Role `json:"role"`
	// Node is tiup's ID of the component or, if the topology does not list it, its address. It can be empty.
	Node string `json:"address,omitempty"`
	// Member is the name of a PD member, and Store the ID of a TiFlash compute node.
	Member string          `json:"member,omitempty"`
	Store  cluster.StoreID `json:"store_id,omitempty"`
	State  State           `json:"state,omitempty"`
	// IsDestroyed is set if an operator has declared that the machine of the component no longer exists.
	IsDestroyed bool `json:"destroyed,omitempty"`
	// IsSelected is set if the component is on one of the machines in question.
	IsSelected bool `json:"-"`
}

// String returns the role and the name, such as "tidb 10.0.1.4:4000" or "PD member pd-1".
func (c Component) String() string {
	switch {
	case c.Member != "":
		return "PD member " + c.Member
	case c.Store != 0:
		return "store " + c.Store.String()
	}

	return string(c.Role) + " " + c.Node
}

func (c Component) isRunning() bool {
	return c.State == Up || c.State == Unreachable || c.State == Unwritable || c.State == WriteTimeout
}

// describeState returns a sentence about a component that is not Up.
func (c Component) describeState() string {
	switch {
	case c.State == Unwritable:
		return c.String() + " responds, but cannot write"
	case c.State == WriteTimeout:
		return c.String() + " completed no test write in time"
	case c.State == Down && c.Role == PD:
		return c.String() + " is not healthy"
	case c.State == Down:
		return c.String() + " is down"
	case c.Role == TiFlashCompute:
		return c.String() + " sends no heartbeats"
	}

	return "ebb could not reach " + c.String()
}

// Cluster is the input of all decisions: the components of a cluster, with those on the machines in question
// selected.
type Cluster struct {
	// Name is tiup's name of the cluster, or "" if it is unknown.
	Name string `json:"-"`
	// ClusterArgs are the arguments that select the cluster in advice.
	ClusterArgs advice.ClusterArgs `json:"-"`
	Components  []Component        `json:"components,omitempty"`
	// NeedsTSO and NeedsScheduling are set if PD runs with microservices, and does not take over that service
	// when its last server stops.
	NeedsTSO        bool `json:"needs_tso,omitempty"`
	NeedsScheduling bool `json:"needs_scheduling,omitempty"`
	// Unread has the error for each role whose components could not be listed.
	Unread map[Role]string `json:"unread,omitempty"`
}

// ComputeNodes returns the TiFlash compute nodes of a snapshot that are not leaving. A node that may be
// restarting is Inconclusive.
func ComputeNodes(snap *cluster.Snapshot, isSelected func(cluster.StoreID) bool) (nodes []Component) {
	for _, s := range snap.Stores {
		if s.Engine() != cluster.TiFlashCompute || s.State != cluster.Up {
			continue
		}

		node := Component{Role: TiFlashCompute, Store: s.ID, IsSelected: isSelected(s.ID)}

		if s.Live(snap.ReadAt) {
			node.State = Up
		} else if !s.MayReturn(snap.ReadAt) {
			node.State = Down
		}

		nodes = append(nodes, node)
	}

	return nodes
}

// The names of the findings.
const (
	CheckComputeNodes = "compute-nodes"
	// CheckServices is about the components that the cluster does not need.
	CheckServices = "services"
)

// A service is a role of which the cluster needs running components.
type service struct {
	role Role
	// check is the name of its findings, and noun the name of one component.
	check, noun string
	// effect completes "so ...", for a cluster that lacks the service.
	effect string
	// required returns how many components must run, given how many the cluster has.
	required func(c *Cluster, total int) int
}

var services = []service{
	{PD, "pd-quorum", "PD member", "all queries fail", func(_ *Cluster, total int) int {
		return min(total, cluster.Majority(total))
	}},
	{TSO, "tso-servers", "TSO server", "no transaction can start", func(c *Cluster, _ int) int {
		return oneIf(c.NeedsTSO)
	}},
	{Scheduling, "scheduling-servers", "scheduling server", "no Region is migrated or repaired", func(c *Cluster, _ int) int {
		return oneIf(c.NeedsScheduling)
	}},
	{TiDB, "tidb-servers", "TiDB server", "clients cannot connect", oneIfDeployed},
	{TiFlashCompute, CheckComputeNodes, "TiFlash compute node", "queries on TiFlash fail", oneIfDeployed},
}

func oneIfDeployed(_ *Cluster, total int) int { return oneIf(total > 0) }

func oneIf(isNeeded bool) int {
	if isNeeded {
		return 1
	}

	return 0
}

// IsCheck reports whether this package produces the findings with a name.
func IsCheck(name string) bool {
	return name == CheckServices || slices.ContainsFunc(services, func(s service) bool { return s.check == name })
}

// A need is a service together with its components in a cluster.
type need struct {
	service
	// selected are on the machines in question, and others are not.
	selected, others []Component
	// minimum components must run. Of the others, up are known to work, and unknown may work.
	minimum, up, unknown int
}

// needs returns the services that the cluster needs.
func (c *Cluster) needs() (list []need) {
	for _, s := range services {
		n := need{service: s}

		for _, one := range c.Components {
			switch {
			case one.Role != s.role || one.State == NotMember:
				continue
			case one.IsSelected:
				n.selected = append(n.selected, one)
				continue
			case one.State == Up:
				n.up++
			case one.State == Unknown || one.State == Unreachable || one.State == WriteTimeout:
				n.unknown++
			}

			n.others = append(n.others, one)
		}

		if n.minimum = s.required(c, n.total()); n.minimum > 0 {
			list = append(list, n)
		}
	}

	return list
}

// affectedNeeds returns the needs that have a component on the machines.
func (c *Cluster) affectedNeeds() []need {
	return lists.Where(c.needs(), func(n need) bool { return len(n.selected) > 0 })
}

func (n *need) total() int { return len(n.selected) + len(n.others) }

// isMet reports whether enough components work without the machines.
func (n *need) isMet() cluster.Ternary {
	switch {
	case n.up >= n.minimum:
		return cluster.Yes
	case n.up+n.unknown >= n.minimum:
		return cluster.Inconclusive
	}

	return cluster.No
}

// RemoveCommand returns the tiup command that removes nodes from the named cluster. tiup needs --force if a
// host is dead (pkg/cluster/operation/scale_in.go, tiup 1.16).
func RemoveCommand(clusterName string, nodes []string, isDead bool) advice.Advice {
	args := []string{"-N", strings.Join(nodes, ",")}
	if isDead {
		args = append(args, "--force")
	}

	return tiupCommand("scale-in", clusterName, args...)
}

func tiupCommand(verb, clusterName string, args ...string) advice.Advice {
	if clusterName != "" {
		clusterName = shellword.Quote(clusterName)
	}

	return advice.Run("tiup cluster " + verb + " " + cmp.Or(clusterName, "<cluster-name>") + " " + shellword.Join(args...))
}

func describe(components []Component) string {
	return strings.Join(lists.Map(components, Component.String), ", ")
}
