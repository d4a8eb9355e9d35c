package reconcile

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"ebb/internal/engine/job"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
	"ebb/topology"
)

// This file collects the input of [job.Decide]. It changes nothing.

// Selection is what a command line asks for.
type Selection struct {
	Intent job.Intent
	// Names are the values of -N, or nil if the command selects its stores itself.
	Names []string
	Nodes []topology.Node
	// Risks are the values of --accept-risk.
	Risks []string
}

// JobRequest is a command together with what it may do.
type JobRequest struct {
	Command  job.Command
	Decision job.Decision
	// Nodes are those of the stores that are not left out, in the order in which they start.
	Nodes []topology.Node
	// Jobs are those that the cluster had when the command started.
	Jobs *Jobs
	// Resumed is the unfinished part of the job that ebb resume runs. It is nil for other commands.
	Resumed *job.Job

	// isVerified is set if this machine proves that Resumed was approved.
	isVerified bool
}

// NewJobRequest returns the request for a command that stores a job. It records the outcome of each store that it
// leaves out.
func (r *Reconciler) NewJobRequest(ctx context.Context, jobs *Jobs, selected Selection) (*JobRequest, error) {
	history, err := storageOf(r.session).History(ctx)
	if err != nil {
		return nil, err
	}

	names := lists.Map(selected.Names, strings.TrimSpace)
	namesRemovedStore := len(r.outcomes) > 0 // selected.Nodes lacks such a store
	hasOnlyDeadStores := !namesRemovedStore && session.NamesOnlyDeadStores(r.session.Snap, names, selected.Nodes)

	q := &JobRequest{Jobs: jobs, Command: job.Command{
		Intent:            selected.Intent,
		Risks:             selected.Risks,
		Overrides:         r.shared.config.Overrides,
		RemovesDeadStores: selected.Intent.Traits().Drains && hasOnlyDeadStores,
	}}
	records := jobs.Records

	for _, s := range newStores(selected.Nodes) {
		entry := selected.Intent.Entry(jobs.identify(s, selected.Intent.Target))

		// A command without names does not select a cancelled store.
		if c := jobs.Protections.Of(&entry).Find(job.Protection.IsCancellation); c != nil && len(names) == 0 {
			r.env.Warnf("%s will not be removed: %v; to review its removal, add -N %s", s, c, session.NodeName(s.Node))
			continue
		}

		if earlier := jobs.findPredecessor(history, s, placesOf(r.session, names, s)); earlier != nil {
			records.Protections = append(slices.Clone(records.Protections), job.Protection{
				ID:     job.ProtectionID(earlier.Key(), entry.Key(), jobs.cleanedAt(s)),
				Kind:   job.KindReusedAddress,
				Store:  entry.Ref(),
				Reason: fmt.Sprintf("it was not in the earlier plan that removed %s", earlier),
			})
		}

		q.Command.Stores = append(q.Command.Stores, entry)
	}

	r.decide(q, records, selected.Nodes)

	return q, nil
}

// decide sets the decision and the nodes of a request.
func (r *Reconciler) decide(q *JobRequest, records job.Records, nodes []topology.Node) {
	q.Decision = job.Decide(q.Command, records, q.Jobs.Observation)
	q.Command.OneByOne = q.Decision.OneByOne
	r.advisor.request = q

	for _, d := range q.Decision.Stores {
		i := slices.IndexFunc(newStores(nodes), func(s Store) bool { return s.is(&d.Entry) })

		switch {
		case i < 0: // a cancelled store of a resumed job
		case d.IsLeftOut:
			r.setOutcome(d.Entry, r.advisor.refusalOf(d))
		default:
			q.Nodes = append(q.Nodes, nodes[i])
		}
	}
}

// DecisionFor returns the decision for a store of the request.
func (q *JobRequest) DecisionFor(s Store) job.StoreDecision {
	for _, d := range q.Decision.Stores {
		if s.is(&d.Entry) {
			return d
		}
	}

	return job.StoreDecision{IsLeftOut: true}
}

// Spec returns the spec that approves the request for some of its stores. It lists no deletions.
func (q *JobRequest) Spec(stores Stores) job.Spec {
	return q.Command.Spec(q.Entries(stores), q.Command.Risks)
}

// Entries returns the entries for the job that takes stores of the request to their target. They list no deletions.
func (q *JobRequest) Entries(stores Stores) []job.StoreSpec {
	return lists.Map(stores, func(s Store) job.StoreSpec { return q.DecisionFor(s).Entry })
}

// placesOf returns the addresses and hosts by which names select a store. It returns nil if they include its ID.
func placesOf(sess *session.Session, names []string, s Store) (places []string) {
	if slices.Contains(names, s.ID.String()) {
		return nil
	}

	if s.ID == 0 && len(names) > 0 { // the ID of an earlier store can have selected the node
		places = append(places, s.Node.Name(), s.Node.Address())
	}

	match := sess.Match(sess.Snap)
	match.IncludeTombstones = true

	for _, name := range names {
		selected, _ := match.Select([]string{name}) // the name of a removed store selects nothing
		if !slices.ContainsFunc(selected, s.matches) {
			continue
		}

		places = append(places, name, s.Node.Name(), s.Node.Address())

		if _, _, err := net.SplitHostPort(name); err != nil { // the name is a host
			places = append(places, cluster.HostOf(s.Node.Name()), cluster.HostOf(s.Node.Address()))
		}
	}

	return places
}

// findPredecessor returns a store that had one of the addresses or hosts in places, and whose removal was approved
// in a plan without s. It returns nil if there is none.
func (j *Jobs) findPredecessor(history []job.FirstApproval, s Store, places []string) *job.StoreSpec {
	wasApproved := slices.ContainsFunc(history, func(first job.FirstApproval) bool { return first.Store.ID == s.ID })

	for _, first := range history {
		other := first.Store
		if !slices.ContainsFunc(places, other.HasName) {
			continue
		}

		isInSamePlan := other.ID == s.ID || slices.Contains(first.Plan, s.ID)
		isSuccessor := wasApproved && s.ID < other.ID // PD allocates IDs in ascending order

		// A node without an ID is the earlier store itself, which PD has dropped, until its host has been cleaned.
		isSameStore := s.ID == 0 && !j.Hosts.Find(other.ID, other.Address).Clean

		if !isInSamePlan && !isSuccessor && !isSameStore {
			return &other
		}
	}

	return nil
}

// cleanedAt distinguishes the successive deployments of a node without a store ID by the time of its last teardown.
// It returns "" for a store with an ID.
func (j *Jobs) cleanedAt(s Store) string {
	if earlier := j.Hosts[s.Node.Address()]; s.ID == 0 && earlier.Clean {
		return earlier.Since.String()
	}

	return ""
}
