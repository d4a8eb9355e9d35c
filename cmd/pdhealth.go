package cmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/metadata"
	"ebb/internal/pdhealth"
	"ebb/internal/ui"
	"ebb/pdclient"
)

type pdHealthOptions struct {
	selection
	outputOptions
}

// pdPatience is how long each test waits. PD that is slow needs several seconds, and is not
// down; when a write takes longer than 3 to 5 s, its leader steps down.
const pdPatience = 10 * time.Second

// clockPatience is how long PD has to save its clock. It does so every 3 s, and every 5 s in
// 7.5.7, 8.5.2 and later.
func clockPatience(patience time.Duration) time.Duration { return 2*patience + time.Second }

func newPDHealthCommand(env *Env) *cobra.Command {
	var opts pdHealthOptions
	c := &cobra.Command{
		Use:   "health [CLUSTER]",
		Short: "Check whether PD can write and give out timestamps",
		Long: `Test each member of PD: is its port open, does it answer, and can it write (etcd
majority)? The write is a lease that ends after 5 s and leaves nothing
behind. Then wait until PD saves its timestamp (TSO), which it does every 3 to 5 s.

PD's own health check only tests whether the HTTP ports answer. It reports a healthy PD
even while the disk of the leader hangs.` + exitStatus(ExitDone, ExitFailed, ExitNo, ExitUsage, ExitCannotTell,
			ExitUnreachable, ExitInterrupted),
		Example: `  ebb pd health prod
  ebb pd health -u http://10.0.1.1:2379 --jq '.members[] | {name, state}'`,
		Args: clusterArg,
		RunE: func(c *cobra.Command, args []string) error { return runPDHealth(c.Context(), env, &opts, args) },
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)
	opts.pdTimeout = pdPatience
	c.Flags().Lookup("pd-timeout").DefValue = pdPatience.String()

	return c
}

// pdHealthDocument is printed by ebb pd health.
type pdHealthDocument struct {
	envelope
	*pdhealth.Report
}

func runPDHealth(ctx context.Context, env *Env, opts *pdHealthOptions, args []string) error {
	t, err := opts.open(env, args)
	if err != nil {
		return err
	}

	report, err := env.pdHealth(ctx, t, opts.pdTimeout)
	if err != nil {
		return err
	}

	err = opts.show(ctx, env, pdHealthDocument{head("pd-health"), report}, func(o *ui.Output) error {
		return render.PDHealth(o, report)
	})

	if report.Name == "no-quorum" && !opts.json() {
		env.say(kindNote, "if all PDs have lost their data: ebb pd restore %s", t.flags)
	}

	return errors.Join(err, opts.told(resultError(report.Result, "pd health: "+report.Summary, report.Hint())))
}

// pdHealth tests all members and the clock at the same time.
func (e *Env) pdHealth(ctx context.Context, t *target, patience time.Duration) (*pdhealth.Report, error) {
	known, unknown, err := membersOf(ctx, t.pd)
	if err != nil {
		return nil, err
	}

	slices.SortFunc(known, func(a, b cluster.Member) int { return strings.Compare(a.Name, b.Name) })
	bounded, cancel := context.WithTimeout(ctx, 2*patience) // each member is asked twice
	defer cancel()

	ticking, stop := context.WithTimeout(ctx, clockPatience(patience))
	defer stop()

	members := make([]pdhealth.Member, len(known))
	advances := make(chan bool, 1)
	go func() { advances <- clockAdvances(ticking, t.pd) }()

	var wg sync.WaitGroup
	for i := range known {
		wg.Go(func() { members[i] = e.testMember(bounded, t.pd, &known[i]) })
	}

	wg.Wait()

	writes := slices.ContainsFunc(members, func(m pdhealth.Member) bool { return m.State == pdhealth.Up })
	if !writes {
		stop() // whether it was saved meanwhile is known
	}

	clock := pdhealth.Clock{Advances: <-advances}

	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	// What answers nowhere, or not like PD, may be something else.
	if unknown != nil && !slices.ContainsFunc(members, func(m pdhealth.Member) bool {
		return m.State == pdhealth.Down || m.State == pdhealth.Silent
	}) {
		return nil, unknown
	}

	if writes && !clock.Advances {
		// Without an answer the advice is about PD, which is right for most clusters.
		if clock.Service, _ = t.pd.Microservices(ctx); !clock.Service {
			clock.Behind = clockBehind(ctx, t.pd)
		}
	}

	tiup := ""
	if t.topology != nil && t.topology.ClusterName != "" {
		tiup = cluster.ShellWord(t.topology.ClusterName)
	}

	return pdhealth.Judge(members, clock, tiup), nil
}

// awayPatience is how long each test of a PD waits that has already let a command wait in vain.
const awayPatience = 2 * time.Second

// whyAway puts what is wrong with PD, and what brings it back, before the error of a command that PD
// did not answer.
func (e *Env) whyAway(ctx context.Context, err error) error {
	if e.asked == nil || is[*pdclient.GatewayOffError](err) {
		return err
	}

	report, failed := e.pdHealth(ctx, e.asked, awayPatience)
	if failed != nil || report.Result != finding.Problem {
		return err
	}

	answers := slices.ContainsFunc(report.Members, func(m pdhealth.Member) bool {
		return slices.Contains([]pdhealth.State{pdhealth.Up, pdhealth.ReadOnly, pdhealth.Untested}, m.State)
	})
	if !answers && e.asked.topology == nil { // the address can be wrong
		return err
	}

	lines := []error{errors.New(report.Summary)}
	if len(report.Evidence) > 0 {
		lines = append(lines, errors.New(report.Evidence[0]))
	}

	return &codedError{&hintedError{errors.Join(append(lines, err)...), report.Hint()}, ExitUnreachable}
}

// membersOf asks PD who its members are. When none says it, they are the servers that were
// asked, and unknown is what these said.
func membersOf(ctx context.Context, pd *pdclient.Client) (members []cluster.Member, unknown, err error) {
	members, err = pd.EtcdMembers(ctx)
	silent, ok := errors.AsType[*pdclient.UnreachableError](err)
	switch {
	case !ok, silent.WrongScheme(): // to restart such a PD would not help
		return members, nil, err
	case errors.As(err, new(*pdclient.GatewayOffError)): // or it is not PD
		known, err := pd.Members(ctx)
		if err != nil {
			return nil, nil, err
		}

		return known.Members, nil, nil
	}

	for _, try := range silent.Tries {
		_, address, _ := strings.Cut(try.Endpoint, "://")
		members = append(members, cluster.Member{Name: address, ClientURLs: []string{try.Endpoint}})
	}

	return members, err, nil
}

// testMember goes as far as the member lets it.
func (e *Env) testMember(ctx context.Context, pd *pdclient.Client, known *cluster.Member) pdhealth.Member {
	m := pdhealth.Member{Name: known.Name, ID: known.ID, State: pdhealth.Unreachable}
	switch {
	case known.Name == "":
		m.Name = fmt.Sprint("member ", known.ID)
		m.Error = "it never started"
		return m
	case len(known.ClientURLs) == 0:
		m.Error = "it has no address that can be used"
		return m
	}

	m.Endpoint = known.ClientURLs[0]
	etcd := pd.Etcd(m.Endpoint)
	status, err := etcd.Status(ctx)
	if err != nil {
		port := e.portState(context.WithoutCancel(ctx), m.Address())
		switch {
		case port == decommission.PortClosed:
			m.State = pdhealth.Down
		case port == decommission.PortOpen && silence(err):
			m.State = pdhealth.Silent
		case port == decommission.PortOpen:
			m.State, m.Error, m.Fix = pdhealth.Untested, err.Error(), strings.Join(hintsOf(err), "; ")
		}

		return m
	}

	m.Leader, m.Size, m.InUse = status.Leads, status.Size, status.InUse

	began := time.Now()
	if _, err = etcd.GrantLease(ctx, 5*time.Second); err == nil {
		m.State, m.Write = pdhealth.Up, time.Since(began)
		return m
	}

	m.State, m.NoSpace = pdhealth.ReadOnly, errors.Is(err, pdclient.ErrNoSpace)
	if !silence(err) {
		m.Error = err.Error()
	}

	return m
}

func silence(err error) bool {
	return errors.Is(err, pdclient.ErrNoAnswer) || errors.Is(err, context.DeadlineExceeded)
}

// clockBehind is how far PD's clock is behind the timestamp that it has saved, 0 if it is not, or
// if that is not known.
func clockBehind(ctx context.Context, pd *pdclient.Client) time.Duration {
	clock, err := pd.Clock(ctx)
	if err != nil {
		return 0
	}

	saved, err := savedClock(ctx, pd)
	if err != nil || len(saved) == 0 {
		return 0
	}

	return max(0, metadata.Timestamp(saved[0].Value).Sub(clock).Truncate(time.Second))
}

// savedClock reads the time that PD has saved, and those of TSO servers.
func savedClock(ctx context.Context, pd *pdclient.Client) ([]pdclient.KV, error) {
	etcd := pd.Keys()
	id, err := etcd.Value(ctx, metadata.ClusterIDKey)
	if err != nil {
		return nil, err
	}

	saved, _, err := etcd.Range(ctx, metadata.TimestampKey(metadata.Number(id)), "", 0)
	if err != nil {
		return nil, err
	}

	service, _, err := etcd.Range(ctx, "/ms/", "/ms0", 0)
	for _, kv := range service {
		if strings.HasSuffix(string(kv.Key), "/timestamp") {
			saved = append(saved, kv)
		}
	}

	return saved, err
}

// clockAdvances waits until the clock is saved once more, by PD or by a TSO server.
func clockAdvances(ctx context.Context, pd *pdclient.Client) bool {
	revision := func() (latest int64) {
		saved, _ := savedClock(ctx, pd) // without an answer it is asked again
		for _, kv := range saved {
			latest = max(latest, kv.ModRevision)
		}

		return latest
	}

	first := revision()
	for pdclient.Sleep(ctx, 300*time.Millisecond) == nil {
		switch now := revision(); {
		case first == 0:
			first = now
		case now > first:
			return true
		}
	}

	return false
}
