package advice

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// Work is what an unfinished job will still do to a store, and what keeps other commands from removing the store.
// Anyone can write a job, so a Work only selects words, and never permits a step.
type Work struct {
	// Job is the ID of the job. It is omitted if no job prunes or rebuilds the store.
	Job string `json:"job,omitempty"`
	// RunBy is the user who is running the job, as user@host. It is omitted if no process runs the job.
	RunBy string `json:"run_by,omitempty"`
	// Prunes is set if the job removes the store's node once the store is Tombstone.
	Prunes bool `json:"prunes,omitempty"`
	// Rebuilds is set if the job replaces the store with an empty one on the same host.
	Rebuilds bool `json:"rebuilds,omitempty"`
	// NewStoreID is the store that replaces a rebuilt one. It is omitted until that store has registered with PD.
	NewStoreID cluster.StoreID `json:"new_store_id,omitempty"`
	// IsAbandonable is set if a rebuild was interrupted before it marked the store as destroyed.
	IsAbandonable bool `json:"-"`
	// Prerequisite is what the operator should do before an interrupted rebuild continues, or "".
	Prerequisite string `json:"-"`
	// IsHostSilent is set if the store is Tombstone, and its host accepts no connection.
	IsHostSilent bool `json:"host_silent,omitempty"`
	// OldCopy are the directories to which a rebuild has moved the data, also after its job has finished. They are not
	// part of a bundle, which must not select what the operator deletes.
	OldCopy []string `json:"-"`
	// Cancellations are not part of a bundle, because their reasons are free text.
	Cancellations []Cancellation `json:"-"`
}

// A Cancellation keeps ebb from removing a store, unless the command overrides it.
type Cancellation struct {
	// ID is the value for --override.
	ID string
	// Text names who has cancelled the store, and why.
	Text string
}

// IsPruning reports whether a process is running a job that prunes the store.
func (w Work) IsPruning() bool { return w.Prunes && w.RunBy != "" }

// DescribeJob returns "job ID (run by user@host)" for a running job.
func (w Work) DescribeJob() string { return "job " + w.Job + " (run by " + w.RunBy + ")" }

// After returns the advice to run c after a step, which can be "".
func After(step string, c Command) Advice {
	if step == "" {
		return c.Advice()
	}

	return New("%s, and then run: %v", step, c)
}

// Works has the Work of each store that has any.
type Works map[cluster.StoreID]Work

// A RebuildStatus describes an unfinished force-remove --rebuild.
type RebuildStatus struct {
	// StoreID is the old store.
	StoreID cluster.StoreID `json:"store_id"`
	Work
	// Continue is the command that continues the rebuild, after a step that must come first, if there is one. It is
	// omitted while a process runs the job.
	Continue Advice `json:"continue,omitzero"`
}

// Rebuilds returns the unfinished rebuilds, sorted by store.
func (all Works) Rebuilds(clusterArgs ClusterArgs) (list []RebuildStatus) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if !all[id].Rebuilds {
			continue
		}

		rebuild := RebuildStatus{StoreID: id, Work: all[id]}

		if rebuild.RunBy == "" {
			resume := Resume.On(clusterArgs).With(Job(rebuild.Job))
			resume.NeedsTopology = true
			rebuild.Continue = After(rebuild.Prerequisite, resume)
		}

		list = append(list, rebuild)
	}

	return list
}

// String describes how far the rebuild has come, and who runs it.
func (r RebuildStatus) String() string {
	switch {
	case r.NewStoreID != 0 && r.RunBy != "":
		return fmt.Sprintf("store %d is being rebuilt as store %d by %s", r.StoreID, r.NewStoreID, r.DescribeJob())
	case r.NewStoreID != 0:
		return fmt.Sprintf("store %d is being rebuilt as store %d, but no process runs that job", r.StoreID, r.NewStoreID)
	case r.RunBy != "":
		return fmt.Sprintf("store %d is being rebuilt by %s; its new store has not registered yet", r.StoreID, r.DescribeJob())
	}

	return fmt.Sprintf("the rebuild of store %d was interrupted before its new store registered", r.StoreID)
}

// Advise returns the command that continues the rebuild or, while a process runs it, the one that follows it.
func (r RebuildStatus) Advise(clusterArgs ClusterArgs) Advice {
	if r.RunBy != "" {
		return New("follow the rebuild of store %d: %v", r.StoreID, Watch.On(clusterArgs))
	}

	return New("continue the rebuild of store %d: %v", r.StoreID, r.Continue)
}

// Recommend returns the advice to run c. If c removes stores, it gets the overrides and the --cleanup that they need,
// and loses the stores that are being rebuilt; if none remains, the advice refers to the rebuild instead. phrase turns
// the final command into advice, as [Command.Advice] and [CheckFirst] do.
func (all Works) Recommend(c Command, phrase func(Command) Advice) Advice {
	if !slices.Contains([]Action{ForceRemove, Prune, ScaleIn}, c.Action) || !c.IsAvailable() {
		return phrase(c)
	}

	for _, rebuild := range all.Rebuilds(c.ClusterArgs) {
		if c.Has(DryRun) || !slices.Contains(c.Stores, rebuild.StoreID) { // a dry run is recommended for what it shows
			continue
		}

		if c.Action == ScaleIn && rebuild.IsAbandonable { // unlike the rebuild, a scale-in does not need the host
			continue
		}

		c.Stores = lists.Without(c.Stores, func(id cluster.StoreID) bool { return id == rebuild.StoreID })
		if len(c.Stores) == 0 {
			return rebuild.Advise(c.ClusterArgs)
		}
	}

	if c.Action == Prune && all.hasSilentHost(c.Stores) {
		c = c.With(CleanupLater)
	}

	var ids, reasons []string

	for _, store := range c.Stores {
		for _, one := range all[store].Cancellations {
			ids = append(ids, one.ID)
			reasons = append(reasons, fmt.Sprintf("store %d is protected: %s", store, one.Text))
		}
	}

	if len(ids) == 0 {
		return phrase(c)
	}

	return New("%s; to override: %v", strings.Join(reasons, "; "), phrase(c.With(Override(ids...))))
}

// hasSilentHost reports whether the host of one of the stores is silent. No stores means all.
func (all Works) hasSilentHost(stores []cluster.StoreID) bool {
	for id, work := range all {
		if work.IsHostSilent && (len(stores) == 0 || slices.Contains(stores, id)) {
			return true
		}
	}

	return false
}
