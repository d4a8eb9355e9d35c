package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/record"
	"ebb/internal/tune"
	"ebb/internal/ui"
)

type auditOptions struct {
	selection
	outputOptions
	since string
}

// auditDocument is printed by ebb audit.
type auditDocument struct {
	envelope
	// Operations are the changes, the latest last.
	Operations []record.Operation `json:"operations"`
	// Stores says what became of each store whose scale-in was begun, with or without ebb.
	Stores []storeHistory `json:"stores"`
	// Leaving are the stores that ebb has taken offline and that are not Tombstone yet.
	Leaving []decommission.UndoRecord `json:"leaving"`
	// Raised are the store limits that are raised at the moment.
	Raised *tune.Raised `json:"raised,omitempty"`
	// Hosts are those that still have to be cleaned.
	Hosts []record.Host `json:"hosts"`
}

func newAuditCommand(env *Env) *cobra.Command {
	var opts auditOptions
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
			exitStatus(ExitDone, ExitFailed, ExitUsage, ExitCannotTell, ExitUnreachable, ExitInterrupted),
		Example: `  ebb audit prod --since 30d
  ebb audit prod --jq '.stores[] | select(.state == "removed")'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error {
			return runAudit(c.Context(), env, &opts, args)
		},
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	registerSince(c, &opts.since, "")

	return c
}

func runAudit(ctx context.Context, env *Env, opts *auditOptions, args []string) error {
	since, err := parseTime(opts.since, env.Now())
	if err != nil {
		return err
	}

	t, snap, err := opts.read(ctx, env, args)
	if err != nil {
		return err
	}

	doc, err := env.readAudit(ctx, t, snap)
	if err != nil {
		return err
	}

	doc.Operations = slices.DeleteFunc(doc.Operations, func(o record.Operation) bool {
		return o.Began.Before(since) && o.Ended.Before(since) && o.Result != record.Running
	})

	doc.Stores = slices.DeleteFunc(doc.Stores, func(s storeHistory) bool {
		return s.endedBefore(since)
	})

	if opts.json() {
		return opts.print(ctx, env, doc)
	}

	return env.printAudit(t, doc)
}

// readAudit reads the record of a cluster.
func (e *Env) readAudit(ctx context.Context, t *target, snap *cluster.Snapshot) (*auditDocument, error) {
	keys := e.record(t, clusterIDOf(snap))
	operations, operationsErr := record.Operations(ctx, keys)
	begun, begunErr := e.leaving(ctx, t, clusterIDOf(snap))
	raised, raisedErr := tune.ReadRaised(ctx, keys, e.Now())
	hosts, hostsErr := record.ReadHosts(ctx, keys)
	keys.tell()

	if err := cmp.Or(operationsErr, begunErr, raisedErr, hostsErr); err != nil {
		return nil, &codedError{err, ExitCannotTell}
	}

	doc := &auditDocument{
		envelope:   head("audit"),
		Operations: operations,
		Stores:     storeHistories(snap, operations, begun, hosts),
		Raised:     raised,
	}

	for _, id := range slices.Sorted(maps.Keys(begun)) {
		if s := snap.Store(id); s != nil && s.Leaving() {
			doc.Leaving = append(doc.Leaving, begun[id])
		}
	}

	for _, key := range slices.Sorted(maps.Keys(hosts)) {
		if h := hosts[key]; !h.Clean && !h.Destroyed {
			doc.Hosts = append(doc.Hosts, hosts[key])
		}
	}

	return doc, nil
}

func (e *Env) printAudit(t *target, doc *auditDocument) error {
	out, now := e.Streams.Out, e.Now()

	var err error

	if len(doc.Operations) == 0 {
		err = e.Streams.Err.Hang("", "ebb has changed nothing here in this time.")
	} else {
		err = operationsTable(doc.Operations, now.Location()).Write(out)
	}

	if len(doc.Stores) > 0 {
		fmt.Fprintln(out)
		err = errors.Join(err, historiesTable(doc.Stores, now.Location()).Write(out))
	}

	for _, line := range unfinishedLines(doc, t.flags, now) {
		err = errors.Join(err, e.Streams.Err.Hang("", ui.Clean(line)))
	}

	e.say(kindNote, "times are %s. What tiup or pd-ctl has pruned can be missing here", now.Format("MST"))

	return err
}

func operationsTable(operations []record.Operation, zone *time.Location) *ui.Table {
	t := ui.NewTable(
		ui.Column{Name: "When"},
		ui.Column{Name: "Who", Min: 12},
		ui.Column{Name: "What"},
		ui.Column{Name: "Store", Min: 20, Wrap: true},
		ui.Column{Name: "Result"},
		ui.Column{Name: "Note", Min: 20, Drop: 1, Wrap: true, Optional: true},
	)

	for i := range operations {
		o := &operations[i]
		t.Row(
			dateCell(o.Began, zone),
			ui.Text(o.Actor),
			ui.Text(o.Verb),
			storesCell(o.Stores...),
			resultCell(o),
			ui.Text(cmp.Or(o.Error, o.Note)),
		)
	}

	return t
}

func historiesTable(stores []storeHistory, zone *time.Location) *ui.Table {
	t := ui.NewTable(
		ui.Column{Name: "Store"},
		ui.Column{Name: "Now"},
		ui.Column{Name: "Begun"},
		ui.Column{Name: "By"},
		ui.Column{Name: "Ended", Drop: 1, Optional: true},
		ui.Column{Name: "Ended by", Drop: 2, Optional: true},
	)

	for i := range stores {
		s := &stores[i]
		style := ui.Yellow
		if s.over() {
			style = ui.Green
		}

		t.Row(
			storesCell(s.Store),
			ui.Styled(s.State, style),
			dateCell(s.Begun, zone),
			ui.Text(cmp.Or(s.BegunBy, "not ebb")),
			dateCell(s.Ended, zone),
			ui.Text(cmp.Or(s.EndedBy, "-")),
		)
	}

	return t
}

func dateCell(at time.Time, zone *time.Location) ui.Cell {
	if at.IsZero() {
		return ui.Text("-")
	}

	return ui.Text(at.In(zone).Format("2006-01-02 15:04"))
}

// storesCell names several stores by their ids, and a single one by its address, too.
func storesCell(stores ...record.Store) ui.Cell {
	if len(stores) == 1 && stores[0].ID == 0 {
		return ui.Text(stores[0].Address)
	}

	if len(stores) == 1 && stores[0].Address != "" {
		return ui.Text(fmt.Sprintf("%d (%s)", stores[0].ID, stores[0].Address))
	}

	var ids []cluster.StoreID
	for _, s := range stores {
		ids = append(ids, s.ID)
	}

	return ui.Text(cluster.IDList(ids))
}

// resultWords replace the names of exit codes that cannot be read alone.
var resultWords = map[string]string{
	ExitNo.String():          "refused",
	ExitUsage.String():       "failed",
	ExitCannotTell.String():  "inconclusive",
	ExitInProgress.String():  "PD goes on",
	ExitPartly.String():      "partly done",
	ExitUnreachable.String(): "no PD",
}

func resultCell(o *record.Operation) ui.Cell {
	switch o.Result {
	case ExitDone.String():
		return ui.Styled(cmp.Or(o.Goal, o.Result), ui.Green)
	case record.Running:
		return ui.Styled(o.Result, ui.Green)
	case record.CutOff:
		return ui.Styled(o.Result, ui.Red)
	}

	return ui.Styled(cmp.Or(resultWords[o.Result], o.Result), ui.Yellow)
}

// unfinishedLines say what goes on and what is still to do, each with its next command.
func unfinishedLines(doc *auditDocument, flags string, now time.Time) []string {
	inState := make(map[string][]cluster.StoreID)
	for i := range doc.Stores {
		s := &doc.Stores[i]
		inState[s.State] = append(inState[s.State], s.ID)
	}

	var lines []string
	if ids := inState[cluster.StateOffline]; len(ids) > 0 {
		lines = append(lines, fmt.Sprintf("To follow the scale-in of %s: ebb watch %s", cluster.StoresText(ids), flags))
	}

	if r := doc.Raised; r.Faster() {
		lines = append(lines, fmt.Sprintf("%s has sped up the scale-in for %s. Return to PD's own speed with: ebb tune restore %s",
			r.Actor, ui.Age(now.Sub(r.Since)), flags))
	}

	if ids := inState[cluster.StateTombstone]; len(ids) > 0 {
		lines = append(lines, fmt.Sprintf("To delete the data of %s: ebb prune %s", cluster.StoresText(ids), flags))
	}

	for i := range doc.Hosts {
		h := &doc.Hosts[i]
		lines = append(lines, fmt.Sprintf("The host of %s is not clean. If it comes back: ebb prune %s",
			cluster.StoreName(h.ID, h.Address), flags))
	}

	return lines
}
