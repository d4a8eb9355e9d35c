package cmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/change"
	"ebb/internal/failure"
	"ebb/internal/humanize"
	"ebb/internal/lists"
	"ebb/internal/state"
	"ebb/internal/tune"
	"ebb/internal/ui"
	"ebb/pdclient/cluster"
)

// historyOptions are the flags of ebb audit and ebb report.
type historyOptions struct {
	selection
	outputOptions
	since string
	html  string // ebb report only
}

// auditDocument is printed by ebb audit.
type auditDocument struct {
	envelope
	// Operations lists the commands that changed the cluster, oldest first.
	Operations []state.Operation `json:"operations"`
	// Stores has the outcome of every scale-in, including those that another tool started.
	Stores []*storeHistory `json:"stores"`
	// Leaving are the stores that ebb has taken offline and that are not Tombstone yet.
	Leaving []state.UndoRecord `json:"leaving"`
	// Raised are the store limits that are raised at the moment.
	Raised *tune.Raised `json:"raised,omitempty"`
	// Hosts lists the hosts that still have to be cleaned.
	Hosts []state.RemovedHost `json:"hosts"`
}

// StoreHistory is the outcome of the scale-in of one store.
type storeHistory struct {
	state.StoreRef
	// State is Offline, Tombstone, "not clean", "removed", "destroyed", "Up again" or "not in PD".
	State string `json:"state"`
	// Begun and BegunBy are omitted if another tool started the scale-in.
	Begun   time.Time `json:"begun,omitzero"`
	BegunBy string    `json:"begun_by,omitempty"`
	// Ended and EndedBy record when and by whom the host was cleaned or declared destroyed, or the
	// scale-in was cancelled.
	Ended   time.Time `json:"ended,omitzero"`
	EndedBy string    `json:"ended_by,omitempty"`
}

// nextCommandByState maps each unfinished state of a store to a format that suggests the next command.
var nextCommandByState = map[string]string{
	cluster.StateOffline:   "To follow the scale-in of %s: ebb watch %s",
	cluster.StateTombstone: "To delete the data of %s: ebb prune %s",
	"not clean":            "The host of %s is not clean. If it comes back: ebb prune %s",
}

func newAuditCommand(env *Env) *cobra.Command {
	var opts historyOptions

	c := &cobra.Command{
		Use:        "audit [CLUSTER]",
		Short:      "Show who changed what, and what became of each store",
		SuggestFor: []string{"history", "journal", "log", "logs"},
		Long: `List the commands that have changed a cluster, from all machines, the latest last. Then
list what became of each store: Offline, Tombstone, removed with its data, or Up again.
For what is not finished, ebb names the next command.

A scale-in that tiup or pd-ctl began is listed too, but without a date: PD keeps none.

The record is in PD's etcd, below /ebb/. It has the last 100 commands of 90 days, and
all stores that ebb has removed.` +
			readExitStatus(ExitCannotTell),
		Example: `  ebb audit prod --since 30d
  ebb audit prod --jq '.stores[] | select(.state == "removed")'`,
		Args: clusterArg,
		RunE: env.runE(opts.audit),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	c.Flags().StringVar(&opts.since, "since", "", sinceUsage)

	return c
}

func (o *historyOptions) audit(ctx context.Context, env *Env, args []string) error {
	since, err := parseTime(o.since, env.Now())
	if err != nil {
		return err
	}

	sess, err := o.read(ctx, env, args)
	if err != nil {
		return err
	}

	keys := sess.State
	operations, operationsErr := state.Operations(ctx, keys)
	begun, begunErr := sess.UndoRecords(ctx)
	raised, raisedErr := tune.ReadRaised(ctx, keys, env.Now())
	hosts, hostsErr := state.ReadHosts(ctx, keys)
	keys.WarnIfLocal()

	if err := cmp.Or(operationsErr, begunErr, raisedErr, hostsErr); err != nil {
		return failure.Inconclusive.Wrap(err, "")
	}

	doc := auditDocument{envelope: newEnvelope("audit"), Raised: raised}

	for _, s := range storeHistories(sess.Snap, operations, begun, hosts) {
		if nextCommandByState[s.State] != "" || !s.Begun.Before(since) || !s.Ended.Before(since) {
			doc.Stores = append(doc.Stores, s)
		}

		if undo, ok := begun[s.ID]; ok && s.State == cluster.StateOffline {
			doc.Leaving = append(doc.Leaving, undo)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[key]; !h.Clean && !h.Destroyed {
			doc.Hosts = append(doc.Hosts, h)
		}
	}

	doc.Operations = slices.DeleteFunc(operations, func(o state.Operation) bool {
		return o.Began.Before(since) && o.Ended.Before(since) && o.Result != state.Running
	})

	return o.show(ctx, env, doc, func(*ui.Output) { doc.write(env, sess.Flags, since) })
}

// storeHistories merges the audit log, the undo records and the host records with PD's current stores. The
// result is sorted by store ID.
func storeHistories(
	snap *cluster.Snapshot, operations []state.Operation, begun state.UndoRecords, hosts state.RemovedHosts,
) []*storeHistory {
	all := make(map[cluster.StoreID]*storeHistory)
	of := func(id cluster.StoreID, address string) *storeHistory {
		all[id] = cmp.Or(all[id], &storeHistory{StoreRef: state.StoreRef{ID: id, Address: address}})

		return all[id]
	}

	// Only the audit log shows who force-removed a store, and who started and cancelled the scale-in of a
	// store that is Up again.
	scaleIns := make(map[cluster.StoreID]state.Operation)

	for _, o := range operations {
		for _, named := range o.Stores {
			now := snap.Store(named.ID)

			switch up := now != nil && now.State == cluster.Up; {
			case o.Verb == change.OpScaleIn:
				scaleIns[named.ID] = o

			case o.Verb == change.OpCancelOffline && up:
				first := scaleIns[named.ID]
				all[named.ID] = &storeHistory{named, "", first.Began, first.Actor, o.Began, o.Actor}

			case o.Verb == change.OpForceRemove && !up && all[named.ID] == nil:
				all[named.ID] = &storeHistory{StoreRef: named, Begun: o.Began, BegunBy: o.Actor}
			}
		}
	}

	for id, undo := range begun {
		s := of(id, undo.Address)
		*s = storeHistory{StoreRef: s.StoreRef, Begun: undo.Since, BegunBy: undo.Actor}
	}

	for _, s := range snap.Stores {
		if s.State != cluster.Up {
			of(s.ID, s.Address)
		}
	}

	for _, host := range hosts {
		of(host.ID, host.Address)
	}

	delete(all, 0) // ID 0 is a node that never registered as a store

	for id, s := range all {
		s.setState(snap.Store(id), hosts)
	}

	return slices.SortedFunc(maps.Values(all), func(a, b *storeHistory) int {
		return cmp.Compare(a.ID, b.ID)
	})
}

// setState derives the state from PD's current record of the store, which is nil if PD has none.
func (s *storeHistory) setState(now *cluster.Store, hosts state.RemovedHosts) {
	switch host := hosts.Of(s.ID); {
	case now != nil && now.State == cluster.Up:
		s.State = "Up again"

	case now != nil && now.State == cluster.Offline:
		s.State = cluster.StateOffline

	case host.Clean && (now == nil || hosts.CleanOf(now)):
		s.State, s.Ended, s.EndedBy = "removed", host.Since, host.Actor

	case host.Destroyed:
		s.State, s.Ended, s.EndedBy = "destroyed", host.Since, host.Actor

	case host.ID != 0:
		s.State = "not clean"

	case now != nil:
		s.State = cluster.StateTombstone
	default: // another tool, or PD itself, has deleted the record
		s.State = "not in PD"
	}
}

// resultLabels replaces the exit code names that are unclear in a table.
var resultLabels = map[string]string{
	"no":          "refused",
	"usage":       "failed",
	"cannot-tell": "inconclusive",
	"in-progress": "PD goes on",
	"partly":      "partly done",
	"unreachable": "no PD",
}

// write prints the tables on stdout and the remaining work on stderr.
func (doc *auditDocument) write(env *Env, flags string, since time.Time) {
	out, now := env.Streams.Out, env.Now()

	out.Table(lists.Map(doc.Operations, env.operationRow))

	if len(doc.Operations) == 0 {
		env.printMessage(kindNote, "ebb has changed nothing here since %s", cmp.Or(env.formatDate(since), "90 days ago"))
	}

	if len(doc.Stores) > 0 {
		out.Blank()
		out.Table(lists.Map(doc.Stores, env.historyRow))
	}

	todo := make(map[string][]cluster.StoreID)

	for _, s := range doc.Stores {
		if next := nextCommandByState[s.State]; next != "" {
			todo[next] = append(todo[next], s.ID)
		}
	}

	for _, next := range slices.Sorted(maps.Keys(todo)) {
		env.Streams.Err.Hang("", fmt.Sprintf(next, cluster.StoresText(todo[next]), flags))
	}

	for _, h := range doc.Hosts {
		if h.ID == 0 { // a node that never registered as a store
			env.printMessage(kindNote, nextCommandByState["not clean"], h.Address, flags)
		}
	}

	if r := doc.Raised; r.Faster() {
		env.printMessage(kindNote, "%s has sped up the scale-in for %s", r.Actor, humanize.Age(now.Sub(r.Since)))
		env.printMessage(kindHint, "return to PD's own speed with: ebb tune restore %s", flags)
	}

	env.printMessage(kindNote, "times are %s. What tiup or pd-ctl has pruned can be missing here", now.Format("MST"))
}

func (e *Env) operationRow(o state.Operation) []ui.Cell {
	result, style := resultLabels[o.Result], ui.Yellow
	if o.Result == ExitDone.String() {
		result, style = o.Goal, ui.Green
	}

	return []ui.Cell{
		ui.Text("When", 0, e.formatDate(o.Began)),
		ui.Text("Who", 0, o.Actor).Shrinks(12),
		ui.Text("What", 0, o.Verb),
		ui.Text("Store", 0, formatStores(o.Stores...)).Shrinks(20),
		ui.Text("Result", 0, cmp.Or(result, o.Result)).In(style),
		ui.Text("Note", 1, cmp.Or(o.Error, o.Note, o.Reason)).Optional(),
	}
}

func (e *Env) historyRow(s *storeHistory) []ui.Cell {
	style := ui.Green
	if nextCommandByState[s.State] != "" {
		style = ui.Yellow
	}

	return []ui.Cell{
		ui.Text("Store", 0, formatStores(s.StoreRef)),
		ui.Text("Now", 0, s.State).In(style),
		ui.Text("Begun", 0, e.formatDate(s.Begun)),
		ui.Text("By", 0, cmp.Or(s.BegunBy, "not ebb")),
		ui.Text("Ended", 1, e.formatDate(s.Ended)).Optional(),
		ui.Text("Ended by", 2, s.EndedBy).Optional(),
	}
}

// formatDate formats a time in the local time zone. It returns "" for the zero time.
func (e *Env) formatDate(at time.Time) string {
	if at.IsZero() {
		return ""
	}

	return at.In(e.Now().Location()).Format("2006-01-02 15:04")
}

// formatStores formats a single store with its address, and several stores as a list of IDs.
func formatStores(stores ...state.StoreRef) string {
	var ids []cluster.StoreID

	for _, s := range stores {
		switch {
		case len(stores) > 1 || s.Address == "":
			ids = append(ids, s.ID)

		case s.ID == 0:
			return s.Address

		default:
			return fmt.Sprintf("%d (%s)", s.ID, s.Address)
		}
	}

	return cluster.IDList(ids)
}
