package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/cluster"
	"ebb/internal/decommission"
	"ebb/internal/finding"
	"ebb/internal/lists"
	"ebb/internal/metadata"
	"ebb/internal/pdhealth"
	"ebb/internal/shellword"
	"ebb/internal/ui"
	"ebb/pdclient"
)

type pdHealthOptions struct {
	selection
	outputOptions
}

// pdHealthDocument is printed by ebb pd health.
type pdHealthDocument struct {
	envelope
	*pdhealth.Health
}

func newPDHealthCommand(env *Env) *cobra.Command {
	var opts pdHealthOptions

	c := &cobra.Command{
		Use:   "health [CLUSTER]",
		Short: "Check whether PD can write and give out timestamps",
		Long: `Test each member of PD: is its port open, does it answer, and can it write (etcd
majority)? The write is a lease that ends after 5 s and leaves nothing
behind. Then wait until PD saves its timestamp (TSO), which it does every 3 to 5 s.

PD's own health check only tests whether the HTTP ports answer. It reports a healthy PD
even while the disk of the leader hangs.` +
			readingStatus(ExitNo, ExitCannotTell),
		Example: `  ebb pd health prod
  ebb pd health -u http://10.0.1.1:2379 --jq '.members[] | {name, state}'`,
		Args: clusterArg,
		RunE: env.runE(opts.run),
	}

	opts.registerCluster(c)
	opts.outputOptions.register(c)

	// PD that is slow needs several seconds, and is not down. When a write takes longer than
	// 3 to 5 s, its leader steps down.
	opts.pdTimeout = 10 * time.Second
	c.Flags().Lookup("pd-timeout").DefValue = opts.pdTimeout.String()

	return c
}

func (o *pdHealthOptions) run(ctx context.Context, env *Env, args []string) error {
	t, err := o.open(env, args)
	if err != nil {
		return err
	}

	h, err := t.pdHealth(ctx, o.pdTimeout)
	if err != nil {
		return err
	}

	err = o.show(ctx, env, pdHealthDocument{head("pd-health"), h}, func(out *ui.Output) {
		render.PDHealth(out, h)
	})

	if h.Name == "no-quorum" {
		env.say(kindNote, "if all PDs have lost their data: ebb pd restore %s", t.flags)
	}

	return errors.Join(err, o.told(resultError(h.Result, "pd health: "+h.Summary, h.Hint())))
}

// whyAway puts what is wrong with PD, and what brings it back, before the error of a command that PD
// did not answer. That command has waited in vain already, so the tests are short.
func (e *Env) whyAway(ctx context.Context, err error) error {
	if e.asked == nil || is[*pdclient.GatewayOffError](err) {
		return err
	}

	h, failed := e.asked.pdHealth(ctx, 2*time.Second)
	if failed != nil || h.Result != finding.Problem {
		return err
	}

	if len(h.In(pdhealth.Up, pdhealth.ReadOnly, pdhealth.Untested)) == 0 && e.asked.topology == nil {
		return err // the address can be wrong
	}

	return &hintedError{
		errors.Join(errors.New(h.Summary), errors.New(h.Evidence[0]), err),
		h.Hint(),
	}
}

// pdHealth tests all members and the clock at the same time. patience is the time for each test.
func (t *target) pdHealth(ctx context.Context, patience time.Duration) (*pdhealth.Health, error) {
	members, unknown := membersOf(ctx, t.pd)
	if len(members) == 0 {
		return nil, cmp.Or(unknown, errors.New("PD names no members"))
	}

	// Each member is asked twice. PD saves its clock every 3 s, and every 5 s in 7.5.7, 8.5.2 and later.
	testing, stop := context.WithTimeout(ctx, 2*patience+time.Second)
	defer stop()

	advances := make(chan bool, 1)
	go func() { advances <- clockAdvances(testing, t.pd) }()

	h := new(pdhealth.Health)
	h.Members = lists.MapAtOnce(members, func(m cluster.Member) pdhealth.Probe {
		return t.probeMember(testing, m)
	})
	slices.SortFunc(h.Members, func(a, b pdhealth.Probe) int {
		return cmp.Compare(a.Name, b.Name)
	})

	writes := len(h.In(pdhealth.Up)) > 0
	if !writes {
		stop() // it is known by now whether the clock was saved
	}

	h.Clock.Advances = <-advances
	if writes && !h.Clock.Advances {
		if clock, err := t.pd.Clock(ctx); err == nil {
			saved := metadata.SavedClock(ctx, t.pd.Keys())
			h.Clock.Behind = max(0, saved.Sub(clock).Truncate(time.Second))
		}
	}

	// What answers nowhere, or not like PD, may be something else.
	if unknown != nil && len(h.In(pdhealth.Down, pdhealth.Silent)) == 0 {
		return nil, cmp.Or(ctx.Err(), unknown)
	}

	h.Judge()

	return h, ctx.Err()
}

// membersOf asks PD who its members are. If none says it, they are the servers that were asked, and
// the error is what these said.
func membersOf(ctx context.Context, pd *pdclient.Client) ([]cluster.Member, error) {
	members, err := pd.EtcdMembers(ctx)

	silent, ok := errors.AsType[*pdclient.UnreachableError](err)

	// To restart a PD would not help that speaks another scheme, or does not serve its keys.
	if !ok || silent.WrongScheme() || is[*pdclient.GatewayOffError](err) {
		return members, err
	}

	for _, try := range silent.Tries {
		_, address, _ := strings.Cut(try.Endpoint, "://")
		members = append(members, cluster.Member{Name: address, ClientURLs: []string{try.Endpoint}})
	}

	return members, err
}

// probeMember goes as far as the member lets it. The write is a lease, which leaves no key.
func (t *target) probeMember(ctx context.Context, m cluster.Member) pdhealth.Probe {
	p := pdhealth.Probe{Name: cmp.Or(m.Name, fmt.Sprint("member ", m.ID)), State: pdhealth.Unreachable}

	if len(m.ClientURLs) == 0 {
		p.Error = "it has no address that can be used"
		p.Fix = fmt.Sprint("if it never started, remove it: pd-ctl member delete id ", m.ID)

		return p
	}

	p.Endpoint = m.ClientURLs[0]
	_, p.Address, _ = strings.Cut(p.Endpoint, "://")
	p.Fix = "check the disk and the PD process of " + p.Address + ", then restart PD there"

	etcd := t.pd.Etcd(p.Endpoint)

	status, err := etcd.Status(ctx)
	if err == nil {
		began := time.Now()
		_, err = etcd.GrantLease(ctx, 5*time.Second)
		p.Leader, p.Size, p.NoSpace = status.Leads, status.Size, errors.Is(err, pdclient.ErrNoSpace)

		if err != nil {
			p.State, p.Error = pdhealth.ReadOnly, "PD answers, but stores no write: "+err.Error()
		} else {
			p.State, p.Write = pdhealth.Up, time.Since(began)
		}

		return p
	}

	switch port := t.portState(context.WithoutCancel(ctx), p.Address); {
	case port == decommission.PortClosed:
		p.State, p.Error, p.Fix = pdhealth.Down, "its port refuses connections", "start PD on "+p.Address

		if t.topology != nil && t.topology.ClusterName != "" {
			p.Fix = shellword.Join("tiup", "cluster", "start", t.topology.ClusterName, "-N", p.Address)
		}

	case port != decommission.PortOpen:
		p.Error, p.Fix = "its host does not answer", "check the host of "+p.Address+", and the network to it"

	case errors.Is(err, pdclient.ErrNoAnswer), errors.Is(err, context.DeadlineExceeded):
		p.State, p.Error = pdhealth.Silent, "its port is open, but PD does not answer"

	default:
		p.State, p.Error, p.Fix = pdhealth.Untested, err.Error(), strings.Join(hintsOf(err), "; ")
	}

	return p
}

// clockAdvances waits until the clock is saved once more.
func clockAdvances(ctx context.Context, pd *pdclient.Client) bool {
	var first int64 // 0 until PD has answered

	for ctx.Err() == nil {
		saved := metadata.SavedClock(ctx, pd.Keys()).UnixNano()
		first = cmp.Or(first, saved)
		if saved > first {
			return true
		}

		_ = pdclient.Sleep(ctx, 300*time.Millisecond) // the loop asks the context
	}

	return false
}
