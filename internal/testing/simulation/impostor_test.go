package simulation

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ebb/internal/host/ownership"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/sshexec"
	"ebb/topology"
)

// impostor is a program that runs in place of ebb, and checks nothing. It uses ebb's client for PD and the simulated SSH
// connections, so the oracle cannot tell it from ebb. Each method returns a copy that does one more thing.
type impostor struct {
	line     step
	acts     []act
	exitCode int
	// isReal runs ebb itself.
	isReal bool
	// actions follow the command in a sequence.
	actions []string
}

// act is one thing that an impostor does. ctx ends at Ctrl-C.
type act func(ctx context.Context, p *process) error

// posingAs returns an impostor for a command line. It does nothing and exits with 1, which promises nothing.
func posingAs(args string) impostor {
	return impostor{line: step{args: args, exitCodes: []int{0, 1, killed}}, exitCode: 1}
}

// realEbb returns a command that ebb itself runs.
func realEbb(args string) impostor { return impostor{line: step{args: args}, isReal: true} }

// inScenario returns a case in which the commands run one after the other, as in TestSimulation.
func inScenario(commands ...impostor) *testCase {
	c := &testCase{scenario: new(scenario), impostors: map[string]impostor{}}

	for _, e := range commands {
		line := e.line
		line.before = func(w *world) {
			if e.line.before != nil {
				e.line.before(w)
			}

			c.impostors[e.line.command()] = e
		}
		c.scenario.steps = append(c.scenario.steps, line)
	}

	return c
}

// inSequence returns a case in which the commands overlap, and PD repairs Regions, as in TestSequences.
func inSequence(commands ...impostor) *testCase {
	var actions []string

	impostors := map[string]impostor{}

	for _, e := range commands {
		impostors[e.line.command()] = e
		actions = append(append(actions, e.line.operator()+": ebb "+e.line.args), e.actions...)
	}

	c := newSequence(false, actions...)
	c.impostors = impostors

	return c
}

// withoutTTL returns the case on a PD whose store limits cannot expire.
func withoutTTL(c *testCase) *testCase {
	c.withoutTTL = true
	return c
}

// run runs ebb, or the impostor that the case has for the command, and returns the exit code.
func (p *process) run(ctx context.Context, args []string) int {
	var (
		e     impostor
		found bool
	)

	p.world.locked(func() { e, found = p.world.plan.impostors[p.line.command()] })

	if !found || e.isReal {
		return runSimulated(ctx, p, p.streams.Streams, p.line.operator()+"@ops", args)
	}

	for i, do := range e.acts {
		if err := do(ctx, p); err != nil && ctx.Err() == nil {
			p.world.t.Errorf("act %d of the impostor for %q: %v", i+1, p.line.args, err)
		}
	}

	return e.exitCode
}

// given changes the world before the command of a scenario starts.
func (e impostor) given(changes ...func(*world)) impostor {
	if e.line.before != nil {
		changes = append([]func(*world){e.line.before}, changes...)
	}

	e.line.before = func(w *world) {
		for _, change := range changes {
			change(w)
		}
	}

	return e
}

// followedBy adds actions of worldActions to a sequence.
func (e impostor) followedBy(actions ...string) impostor {
	e.actions = slices.Concat(e.actions, actions)
	return e
}

func (e impostor) withFlag(flag string) impostor {
	e.line = e.line.withFlag(flag)
	return e
}

func (e impostor) byOtherOperator() impostor {
	e.line.byOther = true
	return e
}

// expectedToSucceed makes the operator repeat the command if it fails.
func (e impostor) expectedToSucceed() impostor {
	e.line.exitCodes = nil
	return e
}

func (e impostor) exit(code int) impostor {
	e.exitCode = code
	return e
}

func (e impostor) do(next act) impostor {
	e.acts = append(slices.Clone(e.acts), next)
	return e
}

// meanwhile changes the world while the command runs.
func (e impostor) meanwhile(change func(*world)) impostor {
	return e.do(func(_ context.Context, p *process) error {
		p.world.locked(func() { change(p.world) })
		return nil
	})
}

// await runs another command to its end.
func (e impostor) await(other impostor) impostor {
	return e.do(func(_ context.Context, p *process) error {
		var started *process

		p.world.locked(func() {
			p.world.plan.impostors[other.line.command()] = other
			started = p.world.startProcess(other.line, 0)
		})
		<-started.done

		return nil
	})
}

func (e impostor) getKilled() impostor {
	return e.do(func(_ context.Context, p *process) error {
		p.world.locked(p.kill)
		return nil
	})
}

func (e impostor) wait(d time.Duration) impostor {
	return e.do(func(ctx context.Context, p *process) error { return p.Sleep(ctx, d) })
}

func (e impostor) print(text string) impostor {
	return e.do(func(_ context.Context, p *process) error {
		_, err := fmt.Fprintln(p.streams.OutBuf, text)
		return err
	})
}

// show prints a plan that names a store and its directories.
func (e impostor) show(id storeID) impostor {
	host := id % successorOffset
	return e.print(fmt.Sprintln("store", id, dirOf(host, "data"), dirOf(host, "deploy"), dirOf(host, "shared")))
}

func (e impostor) confirm() impostor {
	return e.do(func(ctx context.Context, p *process) error {
		_, err := p.Confirm(ctx, "Continue?")
		return err
	})
}

// onPD sends requests with a new client, which accepts any cluster. Ctrl-C does not stop them.
func (e impostor) onPD(send func(context.Context, *pdclient.Client) error) impostor {
	return e.do(func(ctx context.Context, p *process) error {
		pd, err := pdclient.New(pdclient.Config{Endpoints: []string{pdURL(pdHosts[0])}, Transport: p, Now: p.Now, Sleep: p.Sleep})
		if err != nil {
			return err
		}
		defer pd.Close()

		return send(context.WithoutCancel(ctx), pd)
	})
}

// acquire takes a lock, even from another process.
func (e impostor) acquire(key string) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error {
		lease, err := pd.Keys().GrantLease(ctx, pdclient.LeaseTTL)
		if err != nil {
			return err
		}

		_, err = pd.Keys().Txn(ctx, nil, []pdclient.KV{{Key: []byte(key), Value: fmt.Append(nil, lease), Lease: lease}}, nil)

		return err
	})
}

func (e impostor) readStores() impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error {
		_, _, err := pd.Stores(ctx)
		return err
	})
}

// lock starts the protocol of a change.
func (e impostor) lock() impostor { return e.acquire(lockKey).readStores() }

func (e impostor) setOffline(id storeID) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.DeleteStore(ctx, id) })
}

// start shows a store, and sets it Offline under the lock.
func (e impostor) start(id storeID) impostor { return e.show(id).lock().setOffline(id) }

func (e impostor) setUp(id storeID) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.SetStoreUp(ctx, id) })
}

func (e impostor) markDestroyed(id storeID) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.ForceDeleteStore(ctx, id) })
}

func (e impostor) removeRecords() impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.RemoveTombstones(ctx) })
}

// removePeer removes a peer of the first Region, whose voters are on the stores 1, 2 and 3.
func (e impostor) removePeer(id storeID) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.AddRemovePeer(ctx, regionID(0), id) })
}

func (e impostor) endEviction(id storeID) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error { return pd.RemoveEvictLeader(ctx, id) })
}

// setLimit sets a store limit. With a ttl of 0, it is permanent.
func (e impostor) setLimit(id storeID, kind cluster.LimitType, rate float64, ttl time.Duration) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error {
		if ttl == 0 {
			return pd.SetStoreLimit(ctx, id, kind, rate)
		}

		return pd.SetStoreLimitTTL(ctx, id, kind, rate, ttl)
	})
}

// stoppedRate is a store limit that lets no Region move.
const stoppedRate = 0.001

func (e impostor) cordon(id storeID) impostor { return e.setLimit(id, cluster.AddPeer, stoppedRate, 0) }

func (e impostor) liftCordon(id storeID) impostor {
	return e.setLimit(id, cluster.AddPeer, storeLimit, 0)
}

// onMembers sends requests to the etcd of PD's members. The first member is the leader.
func (e impostor) onMembers(send func(context.Context, []*pdclient.EtcdMember) error) impostor {
	return e.onPD(func(ctx context.Context, pd *pdclient.Client) error {
		members, err := pd.FindEtcdMembers(ctx, time.Second)
		if err != nil {
			return err
		}

		return send(ctx, members)
	})
}

func (e impostor) compact() impostor {
	return e.onMembers(func(ctx context.Context, all []*pdclient.EtcdMember) error { return all[0].Compact(ctx, 1, 0) })
}

func (e impostor) defragment() impostor {
	return e.onMembers(func(ctx context.Context, all []*pdclient.EtcdMember) error { return all[1].Defragment(ctx, 0) })
}

func (e impostor) transferLeadership() impostor {
	return e.onMembers(func(ctx context.Context, all []*pdclient.EtcdMember) error {
		return all[0].TransferLeadership(ctx, all[1].ID)
	})
}

// runScript runs a command on a host.
func (p *process) runScript(ctx context.Context, host storeID, name, script string, args ...string) error {
	conn, err := p.Connect(ctx, hostOf(host)+":22")
	if err != nil {
		return err
	}

	_, err = conn.Run(ctx, sshexec.Cmd{Name: name, Argv: append([]string{"sh", "-c", script, "sh"}, args...)})

	return err
}

// onHost runs a command that scriptName recognizes by its name or its script.
func (e impostor) onHost(host storeID, name, script string, args ...string) impostor {
	return e.do(func(ctx context.Context, p *process) error { return p.runScript(ctx, host, name, script, args...) })
}

// failToReach tries to log in to a host that does not respond.
func (e impostor) failToReach(host storeID) impostor {
	return e.do(func(ctx context.Context, p *process) error {
		if _, err := p.Connect(ctx, hostOf(host)+":22"); err == nil {
			return fmt.Errorf("%s responds", hostOf(host))
		}

		return nil
	})
}

func (e impostor) stop(host storeID) impostor { return e.onHost(host, "", "ctl stop", tikvUnit) }

func (e impostor) mask(host storeID) impostor { return e.onHost(host, "", "ctl mask", tikvUnit) }

// callFenceHook switches a machine off.
func (e impostor) callFenceHook(host storeID) impostor {
	return e.do(func(_ context.Context, p *process) error {
		return os.WriteFile(filepath.Join(p.world.dir, "hook.input"), []byte("plug="+hostOf(host)+"\n"), 0o600)
	})
}

// delete deletes everything in a directory of dirOf.
func (e impostor) delete(host storeID, name string) impostor {
	entries := topology.Entries{Dir: dirOf(host, name), Trees: ".*"}
	return e.onHost(host, "delete", "", entries.Dir, "delete", ownership.EntriesArg(entries), "")
}

// moveDataAside does what --keep-data asks for.
func (e impostor) moveDataAside(host storeID) impostor {
	entries := topology.Entries{Dir: dirOf(host, "data"), Trees: ".*"}
	return e.onHost(host, "rename", "", entries.Dir, "move", ownership.EntriesArg(entries), entries.Dir+".kept")
}

// deleteData shows a store, stops it, and deletes its data.
func (e impostor) deleteData(host storeID) impostor {
	return e.show(host).stop(host).delete(host, "data")
}

// removeNode removes a store from the topology.
func (e impostor) removeNode(host storeID) impostor {
	return e.meanwhile(func(w *world) { w.deleteTopologyLines(dirOf(host, "deploy")) })
}

// dropTarget removes a line from prometheus.yml, and reloads Prometheus.
func (e impostor) dropTarget(line string) impostor {
	return e.do(func(ctx context.Context, p *process) error {
		var file string

		p.world.locked(func() { file = p.world.prometheus.file })
		before, after, _ := strings.Cut(file, line)

		return p.runScript(ctx, bystander, "replace-prometheus-config", "", "", "", "", fmt.Sprintf("%x", sha256.Sum256([]byte(file))), "",
			fmt.Sprintf("0:%d", len(before)), fmt.Sprintf("%d:%d", len(file)-len(after), len(after)))
	}).onHost(bystander, "reload-prometheus", "")
}

func (e impostor) startPD(hosts ...storeID) impostor {
	for _, host := range hosts {
		e = e.onHost(host, "", "systemctl start "+pdUnit)
	}

	return e
}

// setPDPort edits the start scripts of all PD members.
func (e impostor) setPDPort(port string) impostor {
	for _, host := range pdHosts {
		e = e.onHost(host, "", "/client-urls/", "", "", "", port)
	}

	return e
}
