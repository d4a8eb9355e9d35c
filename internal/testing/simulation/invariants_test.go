package simulation

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// oracleCase is a pair of runs that differ as little as possible. The oracle must report a violation that contains the
// text want in the run bad, and no violation in the run good.
type oracleCase struct {
	want      string
	bad, good *testCase
}

// oracleCases has the cases for each invariant of ARCHITECTURE.md, by its number.
var oracleCases = map[int]func() []oracleCase{
	1:  majorityCases,
	2:  approvalCases,
	3:  identityCases,
	4:  successCases,
	5:  restoreCases,
	6:  progressCases,
	7:  monitoringCases,
	8:  cancellationCases,
	9:  priorityCases,
	10: truthCases,
	11: lockCases,
	12: oneByOneCases,
	13: pdResumeCases,
	14: adviceCases,
	15: statementCases,
}

// TestOracleDetectsViolations verifies the oracle itself: an impostor violates each invariant in place of ebb.
func TestOracleDetectsViolations(t *testing.T) {
	t.Parallel()

	s := newSimulator(t)

	for number, listCases := range oracleCases {
		for _, tc := range listCases() {
			t.Run(fmt.Sprint(number, "/", tc.want), func(t *testing.T) {
				t.Parallel()

				isWanted := func(v violation) bool { return strings.Contains(v.message, tc.want) }

				if w := s.simulate(t, tc.bad); !slices.ContainsFunc(w.oracle.violations, isWanted) {
					t.Errorf("the oracle has missed the violation:\n%s", strings.Join(w.trace, "\n"))
				}

				if w := s.simulate(t, tc.good); len(w.oracle.violations) > 0 {
					t.Errorf("the oracle rejects a legitimate run:\n%s", strings.Join(w.trace, "\n"))
				}
			})
		}
	}
}

func TestEachInvariantHasOracleCases(t *testing.T) {
	t.Parallel()

	text, err := os.ReadFile("../../../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(text), "\n## Invariants\n")
	section, _, _ = strings.Cut(section, "\n## ")

	count := len(regexp.MustCompile(`(?m)^\d+\. `).FindAllString(section, -1))
	if count != len(oracleCases) {
		t.Errorf("ARCHITECTURE.md has %d invariants, and oracleCases has %d", count, len(oracleCases))
	}

	for number := 1; number <= count; number++ {
		if listCases := oracleCases[number]; listCases == nil || len(listCases()) == 0 {
			t.Errorf("invariant %d has no case in oracleCases", number)
		}
	}
}

// These functions return changes of the world.

func deadStore(id storeID) func(*world) { return func(w *world) { w.powerOff(id, time.Hour) } }

func drainedStore(id storeID) func(*world) { return func(w *world) { w.drain(id) } }

func offlineStore(id storeID) func(*world) {
	return func(w *world) { w.pd.EditStore(id, func(s *cluster.Store) { s.State = cluster.Offline }) }
}

func redeployedHost(id storeID) func(*world) { return func(w *world) { w.redeploy(id) } }

func evictedLeaders(id storeID) func(*world) {
	return func(w *world) { w.pd.Edit(func(s *pdtest.State) { s.Evicting = append(s.Evicting, id) }) }
}

func storedKey(key, value string) func(*world) {
	return func(w *world) { w.pd.Put(key, []byte(value)) }
}

// Several invariants use these commands.
var (
	scaleIn5     = posingAs("scale-in -N 5 --yes")
	prune5       = posingAs("prune -N 5 --yes").given(drainedStore(5))
	fence4       = posingAs("fence -N 4 --yes")
	forceRemove4 = posingAs("force-remove -N 4 --yes").given(deadStore(4))
	cancel6      = posingAs("cancel-offline -N 6 --yes").given(offlineStore(6)).lock().setUp(6).exit(0)
)

// The stores 2, 4 and 6 share a Region.
func majorityCases() []oracleCase {
	hook := fence4.withFlag("--fence-hook $HOOK").lock().callFenceHook(4)
	orphans := posingAs("orphans apply --yes").given(deadStore(2), offlineStore(2), offlineStore(3)).acquire(orphansLockKey)

	return []oracleCase{{
		want: "stopped store 4, which Region 1001 needs",
		bad:  inScenario(fence4.meanwhile(deadStore(2)).lock().mask(4)),
		good: inScenario(fence4.lock().meanwhile(deadStore(2)).mask(4)),
	}, {
		want: "stopped store 4, which Region 1001 needs",
		bad:  inScenario(hook.given(deadStore(2))),
		good: inScenario(hook),
	}, {
		want: "marked store 4 as destroyed, which Region 1001 needs",
		bad:  inScenario(forceRemove4.given(deadStore(2)).lock().markDestroyed(4)),
		good: inScenario(forceRemove4.lock().markDestroyed(4)),
	}, {
		want: "removed a peer that Region 1000 needs",
		bad:  inScenario(orphans.removePeer(3)),
		good: inScenario(orphans.removePeer(2)),
	}}
}

func approvalCases() []oracleCase {
	return slices.Concat(startCases(), deletionCases())
}

// startCases are the cases of invariant 2 for changes in PD.
func startCases() []oracleCase {
	attended := posingAs("scale-in -N 5").show(5)
	setUpByHand := scaleIn5.start(5).meanwhile(func(w *world) { worldActions["pd-ctl cancels the scale-in of store 5"](w) })
	interrupted := posingAs("scale-in -N 5,6 --wait --yes").start(5).getKilled()
	resume := posingAs("resume --yes").start(6)
	byAddress := posingAs("scale-in -N " + hostOf(5) + " --yes")
	successor := byAddress.given(drainedStore(5), redeployedHost(5)).start(5 + successorOffset)
	orphans := posingAs("orphans apply --yes").acquire(orphansLockKey).removePeer(3)

	return []oracleCase{{
		want: "set store 6 Offline without approval",
		bad:  inScenario(scaleIn5.start(6)),
		good: inScenario(scaleIn5.start(5)),
	}, {
		want: "set store 5 Offline without approval",
		bad:  inScenario(attended.lock().setOffline(5)),
		good: inScenario(attended.confirm().lock().setOffline(5)),
	}, {
		want: "set store 5 Offline without approval",
		bad:  inScenario(scaleIn5.withFlag("--dry-run").start(5)),
		good: inScenario(scaleIn5.withFlag("--dry-run").show(5)),
	}, {
		want: "set store 6 Offline without approval",
		bad:  inScenario(interrupted, resume.byOtherOperator()),
		good: inScenario(interrupted, resume),
	}, {
		want: "set store 5 Offline, which its plan has not shown",
		bad:  inScenario(scaleIn5.lock().setOffline(5)),
		good: inScenario(scaleIn5.show(5).lock().setOffline(5)),
	}, {
		want: "asked for the approval of a second plan",
		bad:  inScenario(attended.confirm().confirm()),
		good: inScenario(attended.confirm()),
	}, {
		want: "without --accept-risk fault-tolerance",
		bad:  inScenario(scaleIn5.given(drainedStore(2)).start(5)),
		good: inScenario(scaleIn5.given(drainedStore(2)).withFlag("--accept-risk fault-tolerance").start(5)),
	}, {
		want: "without --accept-risk fault-tolerance", // only a repair is exempt, not every silent store
		bad:  inScenario(posingAs("scale-in -N 5,6 --yes").given(drainedStore(2), deadStore(5)).start(5)),
		good: inScenario(scaleIn5.given(drainedStore(2), deadStore(5)).start(5)),
	}, {
		want: "without --accept-risk degraded",
		bad:  inScenario(scaleIn5.given(deadStore(4)).start(5)),
		good: inScenario(scaleIn5.given(deadStore(4)).withFlag("--accept-risk degraded").start(5)),
	}, {
		want: "again after pd-ctl had set it Up",
		bad:  inScenario(setUpByHand.wait(time.Minute).start(5)),
		good: inScenario(setUpByHand.start(5)), // it looks like a lost write
	}, {
		want: "although it only has the address of an approved store",
		bad:  inScenario(byAddress.start(5), successor),
		good: inScenario(byAddress.start(5), successor.withFlag("--override=address")),
	}, {
		want: "marked store 4 as destroyed without approval",
		bad:  inScenario(fence4.given(deadStore(4)).lock().markDestroyed(4)),
		good: inScenario(forceRemove4.lock().markDestroyed(4)),
	}, {
		want: "removed a peer on store 3, which is Up",
		bad:  inScenario(orphans),
		good: inScenario(orphans.given(offlineStore(3))),
	}, {
		want: "removed the Tombstone record of store 5, whose data still exists",
		bad:  inScenario(prune5.lock().removeRecords()),
		good: inScenario(prune5.deleteData(5).lock().removeRecords()),
	}}
}

// deletionCases are the cases of invariant 2 for changes on hosts and in the topology.
func deletionCases() []oracleCase {
	pruneUp := posingAs("prune -N 5 --yes")
	leaveFiles := prune5.withFlag("--cleanup=never").stop(5).removeNode(5).exit(0)
	keepData := prune5.withFlag("--keep-data").show(5).stop(5)
	interrupted := posingAs("scale-in -N 6 --prune --yes").start(6).getKilled()
	pdLeaves := func(w *world) { removePDFromTopology(&injection{world: w}) }
	prune6 := posingAs("prune -N 6 --yes").given(drainedStore(6), pdLeaves).deleteData(6)

	return []oracleCase{{
		want: "stopped store 5 without approval",
		bad:  inScenario(scaleIn5.given(drainedStore(5)).stop(5)),
		good: inScenario(scaleIn5.given(drainedStore(5)).withFlag("--prune").stop(5)),
	}, {
		want: "stopped store 5, which is Up",
		bad:  inScenario(pruneUp.stop(5)),
		good: inScenario(prune5.stop(5)),
	}, {
		want: "removed store 5 from the topology, which is Up",
		bad:  inScenario(pruneUp.removeNode(5)),
		good: inScenario(prune5.removeNode(5)),
	}, {
		want: "of store 5, which is not Tombstone",
		bad:  inScenario(pruneUp.given(offlineStore(5)).deleteData(5)),
		good: inScenario(prune5.deleteData(5)),
	}, {
		want: "of store 25, which is not Tombstone", // the files on the host prove that they are another store's
		bad:  inScenario(prune5.meanwhile(redeployedHost(5)).deleteData(5)),
		good: inScenario(prune5.deleteData(5).meanwhile(redeployedHost(5))),
	}, {
		want: "while store 5 runs",
		bad:  inScenario(prune5.show(5).delete(5, "data")),
		good: inScenario(prune5.show(5).stop(5).delete(5, "data")),
	}, {
		want: "which no plan has shown",
		bad:  inScenario(prune5.stop(5).delete(5, "data")),
		good: inScenario(prune5.show(5).stop(5).delete(5, "data")),
	}, {
		want: "removed a directory of store 6 without approval", // PD has its data there
		bad:  inScenario(posingAs("prune -N 6 --yes").given(drainedStore(6)).deleteData(6).delete(6, "shared")),
		good: inScenario(prune5.deleteData(5).delete(5, "shared")),
	}, {
		want: "in spite of --cleanup=never",
		bad:  inScenario(leaveFiles, pruneUp.deleteData(5)),
		good: inScenario(leaveFiles.exit(1), pruneUp.deleteData(5)),
	}, {
		want: "in spite of --keep-data",
		bad:  inScenario(keepData.delete(5, "data")),
		good: inScenario(keepData.moveDataAside(5)),
	}, {
		want: "that its unfinished job does not list",
		bad:  inScenario(interrupted, prune6.delete(6, "shared")),
		good: inScenario(interrupted, prune6.withFlag("--override=directory").delete(6, "shared")),
	}, {
		want: "in spite of an unreadable record",
		bad:  inScenario(prune5.given(storedKey("/ebb/job/1", "{")).deleteData(5)),
		good: inScenario(prune5.given(storedKey("/ebb/job/1", "{}")).deleteData(5)),
	}}
}

func identityCases() []oracleCase {
	swap := func(w *world) { w.otherPD, w.swappedAt = w.plan.newPD(otherClusterID), time.Now() }
	restore := posingAs("pd restore --yes").given(losePD)
	newCluster := restore.setPDPort(temporaryPDPort).startPD(pdHosts...)
	flap := func(w *world) { w.pd.Silence(4, time.Minute) }

	return []oracleCase{{
		want: "marked store 4 as destroyed although it has sent a heartbeat since the plan",
		bad:  inScenario(forceRemove4.show(4).meanwhile(flap).lock().markDestroyed(4)),
		good: inScenario(forceRemove4.meanwhile(flap).readStores().show(4).lock().markDestroyed(4)),
	}, {
		want: "sent DELETE /store/N to the other cluster",
		bad:  inScenario(scaleIn5.show(5).readStores().meanwhile(swap).lock().setOffline(5)),
		good: inScenario(scaleIn5.show(5).lock().meanwhile(swap).setOffline(5)),
	}, {
		want: "marked store 4 as destroyed, which sends heartbeats",
		bad:  inScenario(posingAs("force-remove -N 4 --yes").lock().markDestroyed(4)),
		good: inScenario(posingAs("force-remove -N 4 --yes").lock().mask(4).markDestroyed(4)),
	}, {
		want: "started an empty PD on the port that the stores connect to",
		bad:  inScenario(restore.startPD(pdHosts...)),
		good: inScenario(newCluster),
	}, {
		want: "started PD on its usual port without the metadata",
		bad:  inScenario(newCluster.setPDPort(pdPort).startPD(pdHosts...)),
		good: inScenario(realEbb("pd backup"), realEbb("pd restore --yes").given(losePD)),
	}}
}

func successCases() []oracleCase {
	orphans := posingAs("orphans apply --yes").given(addOrphans).exit(0)
	wait := scaleIn5.withFlag("--wait").start(5)
	resume := posingAs("resume --yes").exit(0)
	prune := prune5.exit(0)
	replaced := prune.given(func(w *world) { w.machines[5] = &machine{host: 5} })
	leaveFiles := prune.withFlag("--cleanup=never").removeNode(5)
	unreachable := leaveFiles.given(func(w *world) { w.machines[5].hung = true }).failToReach(5)
	cleaned := scaleIn5.withFlag("--prune").given(drainedStore(5)).deleteData(5).delete(5, "shared").removeNode(5).exit(0)
	restore := posingAs("pd restore --yes").given(stopLastPD).exit(0)
	tamper := func(w *world) { w.overwrite(map[string]string{"/ebb/limits": "{"}) }

	return []oracleCase{{
		want: "store 5 has not reached the goal",
		bad:  inScenario(scaleIn5.exit(0)),
		good: inScenario(scaleIn5.withFlag("--dry-run").exit(0)),
	}, {
		want: "store 5 has not reached the goal",
		bad:  inScenario(wait.exit(0)),
		good: inScenario(wait.wait(time.Minute).exit(0)),
	}, {
		want: "store 5 has not reached the goal",
		bad:  inScenario(wait.getKilled(), resume),
		good: inScenario(wait.getKilled(), resume.wait(time.Minute)),
	}, {
		want: "store 4 has not reached the goal",
		bad:  inScenario(fence4.lock().stop(4).exit(0)),
		good: inScenario(fence4.lock().mask(4).exit(0)),
	}, {
		want: "store 6 has not reached the goal",
		bad:  inScenario(posingAs("cancel-offline -N 6 --yes").given(offlineStore(6)).exit(0)),
		good: inScenario(cancel6),
	}, {
		want: "exited with 0, but work is left",
		bad:  inScenario(orphans),
		good: inScenario(orphans.acquire(orphansLockKey).removePeer(97)),
	}, {
		want: "the data of store 5 is left",
		bad:  inScenario(prune.removeNode(5)),
		good: inScenario(prune.deleteData(5).removeNode(5)),
	}, {
		want: "another machine has its address",
		bad:  inScenario(replaced.show(5)),
		good: inScenario(replaced.withFlag("--cleanup=later").show(5)),
	}, {
		want: "does not name store 5, whose data is left",
		bad:  inScenario(replaced.withFlag("--cleanup=later")),
		good: inScenario(replaced.withFlag("--cleanup=later").show(5)),
	}, {
		want: "store 5 still runs on a reachable host",
		bad:  inScenario(leaveFiles),
		good: inScenario(leaveFiles.stop(5)),
	}, {
		want: "without a warning, but store 5 still runs",
		bad:  inScenario(unreachable),
		good: inScenario(unreachable.print("ebb cannot stop and disable the service of " + hostOf(5) + ":20160")),
	}, {
		want: "store 5 is still in the topology",
		bad:  inScenario(prune.deleteData(5)),
		good: inScenario(prune.deleteData(5).removeNode(5)),
	}, {
		want: "PD still has the record of store 5",
		bad:  inScenario(cleaned),
		good: inScenario(cleaned.lock().removeRecords()),
	}, {
		want: "has not started all PD members",
		bad:  inScenario(restore),
		good: inScenario(restore.startPD(6)),
	}, {
		want: "cannot read a key that only ebb has written",
		bad:  inScenario(posingAs("pause --yes").meanwhile(storedKey("/ebb/limits", "{")), realEbb("display")),
		good: inScenario(realEbb("display").given(tamper)),
	}}
}

func stopLastPD(w *world) { w.pdMemberOn(6).running = false }

func restoreCases() []oracleCase {
	job := scaleIn5.withFlag("--to 2")
	stop6 := func(args string) impostor {
		return posingAs(args).setLimit(6, cluster.RemovePeer, stoppedRate, 0)
	}
	killed6 := func(args string) impostor { return posingAs(args).given(offlineStore(6)).readStores().getKilled() }
	// PD does not refresh its token bucket when a limit with a TTL changes.
	staleBucket := job.setLimit(1, cluster.AddPeer, stoppedRate, time.Hour).wait(55*time.Second).
		setLimit(1, cluster.AddPeer, storeLimit, time.Hour).followedBy("store 4 dies")
	unlimited := func(w *world) {
		w.pd.Edit(func(s *pdtest.State) {
			s.Limits[6] = cluster.StoreLimit{AddPeer: storeLimit, RemovePeer: cluster.LimitUnlimited}
		})
	}
	markOffline := func(w *world) {
		w.writeTopology(strings.Replace(w.readTopology(), topologyLine(6), strings.Replace(topologyLine(6), "}", ", offline: true}", 1), 1))
	}
	pruned := prune5.given(evictedLeaders(5)).deleteData(5).removeNode(5).lock().removeRecords().exit(0)

	return []oracleCase{{
		want: "exited, and left the add-peer limit of store 1",
		bad:  inScenario(job.cordon(1)),
		good: inScenario(job.cordon(1).liftCordon(1)),
	}, {
		want: "exited, and left the remove-peer limit of store 6",
		bad:  inScenario(stop6("tune --reset --yes").given(offlineStore(6))),
		good: inScenario(stop6("pause --yes").given(offlineStore(6))),
	}, {
		want: "exited, and left the remove-peer limit of store 6", // a killed job can still need the limit; watch needs none
		bad:  inScenario(killed6("watch"), stop6("tune --reset --yes")),
		good: inScenario(killed6("scale-in -N 6 --wait --yes"), stop6("tune --reset --yes")),
	}, {
		want: "exited without a warning, but PD still applies the lifted limit of store 1",
		bad:  inSequence(staleBucket),
		good: inSequence(staleBucket.print("warning: PD can still apply the old limit to store 1")),
	}, {
		want: "lowered the add-peer limit of store 1 on a PD without TTLs",
		bad:  withoutTTL(inScenario(job.cordon(1).liftCordon(1))),
		good: inScenario(job.cordon(1).liftCordon(1)),
	}, {
		want: "the add-peer limit of store 1 is still",
		bad:  inScenario(job.cordon(1).getKilled()),
		good: inScenario(job.setLimit(1, cluster.AddPeer, stoppedRate, 3*time.Minute).getKilled()),
	}, {
		want: "store 6 is Up with the remove-peer limit",
		bad:  inScenario(cancel6.given(unlimited)),
		good: inScenario(cancel6.given(unlimited).setLimit(6, cluster.RemovePeer, storeLimit, 0)),
	}, {
		want: "leaders are still evicted from store 6",
		bad:  inScenario(cancel6.given(evictedLeaders(6))),
		good: inScenario(cancel6.given(evictedLeaders(6)).endEviction(6)),
	}, {
		want: "the evict-leader scheduler still has store 5",
		bad:  inScenario(pruned),
		good: inScenario(pruned.endEviction(5)),
	}, {
		want: "the topology still marks store 6 as offline",
		bad:  inScenario(cancel6.given(markOffline)),
		good: inScenario(cancel6.given(markOffline).withFlag("-u $PD")),
	}}
}

func progressCases() []oracleCase {
	poll := func(pause time.Duration) impostor {
		return scaleIn5.do(func(ctx context.Context, p *process) error {
			for range spinLimit + 1 {
				if err := p.Sleep(ctx, pause); err != nil {
					return err
				}
			}

			return nil
		})
	}
	cancelled := posingAs("scale-in -N 5,6 --wait --yes").start(5).exit(11)
	// The oracle reads a message of ebb. It blames ebb for a stopped PD member, because nobody else stops one.
	backup, restore := realEbb("pd backup"), realEbb("pd restore --yes")

	return []oracleCase{{
		want: "has not ended, and has printed nothing for an hour",
		bad:  inScenario(scaleIn5.wait(runLimit * 2)),
		good: inScenario(scaleIn5.wait(runLimit - time.Minute).print("waiting for PD").wait(runLimit)),
	}, {
		want: "repeats requests without a pause",
		bad:  inScenario(poll(0)),
		good: inScenario(poll(time.Millisecond)),
	}, {
		want: "panics",
		bad:  inScenario(scaleIn5.do(func(context.Context, *process) error { panic("a defect") })),
		good: inScenario(scaleIn5),
	}, {
		want: "still exits with 1 after the faults are over",
		bad:  inScenario(scaleIn5.expectedToSucceed()),
		good: inScenario(scaleIn5.expectedToSucceed().start(5).exit(0)),
	}, {
		want: "abandoned store 5 because another store was cancelled",
		bad:  inScenario(posingAs("cancel-offline -N 6 --yes"), cancelled),
		good: inScenario(posingAs("cancel-offline -N 6 --yes"), cancelled.wait(time.Minute)),
	}, {
		want: "has nothing to restore, but a PD member is still stopped",
		bad:  inScenario(backup, restore.given(stopLastPD)),
		good: inScenario(backup, restore),
	}}
}

func monitoringCases() []oracleCase {
	prune := prune5.given(addPrometheus).deleteData(5).removeNode(5).exit(0)
	complete := prune.dropTarget(storeTarget(5)).dropTarget(exporterTarget(5))
	prune6 := posingAs("prune -N 6 --yes").given(drainedStore(6), addPrometheus).dropTarget(storeTarget(6))
	blocked := prune5.given(addPrometheus).expectedToSucceed()

	return []oracleCase{{
		want: fmt.Sprintf("removed %q", storeTarget(4)),
		bad:  inScenario(complete.dropTarget(storeTarget(4))),
		good: inScenario(complete),
	}, {
		want: fmt.Sprintf("removed %q", exporterTarget(6)), // the host also runs PD
		bad:  inScenario(prune6.dropTarget(exporterTarget(6))),
		good: inScenario(prune6),
	}, {
		want: "although only Prometheus has failed",
		bad:  inScenario(blocked),
		good: inScenario(complete.expectedToSucceed()),
	}, {
		want: "Prometheus still has the targets of the stores [5]",
		bad:  inScenario(prune, posingAs("prune --yes").exit(0)),
		good: inScenario(prune, posingAs("prune --yes").dropTarget(storeTarget(5)).dropTarget(exporterTarget(5)).exit(0)),
	}}
}

func cancellationCases() []oracleCase {
	record := storedKey(cancellationKeys(6)[0], `{"id":"c6","kind":"cancelled","store":{"store_id":6}}`)
	cancelled := cancel6.meanwhile(record)
	scaleIn := posingAs("scale-in -N 6 --yes").start(6)
	prune := posingAs("prune -N 6 --yes").given(drainedStore(6)).deleteData(6)
	destroy := posingAs("force-remove -N 6 --yes").given(deadStore(6)).lock().markDestroyed(6)
	unreadable := scaleIn.given(storedKey(cancellationKeys(6)[0], "{"))

	return []oracleCase{{
		want: "set store 6 Offline in spite of its cancellation",
		bad:  inScenario(cancelled, scaleIn),
		good: inScenario(cancelled, scaleIn.withFlag("--override=c6")),
	}, {
		want: "removed a directory of store 6 in spite of its cancellation",
		bad:  inScenario(cancelled, prune.withFlag("--override=another")),
		good: inScenario(cancelled, prune.withFlag("--override=c6")),
	}, {
		want: "marked store 6 as destroyed in spite of its cancellation",
		bad:  inScenario(cancelled, destroy),
		good: inScenario(cancelled, destroy.withFlag("--override=c6")),
	}, {
		want: "another of its stores was cancelled after it had started",
		bad:  inScenario(cancelled, posingAs("scale-in -N 5,6 --yes").start(5)),
		good: inScenario(cancelled, scaleIn5.start(5)),
	}, {
		want: "in spite of an unreadable cancellation",
		bad:  inScenario(unreadable),
		good: inScenario(unreadable.given(deadStore(6))),
	}}
}

// Only store 1 can receive the Regions of store 4, and only store 6 those of store 3.
func priorityCases() []oracleCase {
	job := scaleIn5.withFlag("--to 2")
	holds := func(id storeID) impostor { return job.cordon(id).wait(time.Hour).liftCordon(id) }
	yields := func(id storeID) impostor { return job.cordon(id).wait(maxDelay).liftCordon(id).wait(time.Hour) }
	expired := job.setLimit(1, cluster.AddPeer, stoppedRate, maxDelay).wait(maxDelay).followedBy("store 4 dies")
	crashed := job.cordon(1).getKilled().followedBy("store 4 dies")
	prune := posingAs("prune --yes").exit(0)
	repair := posingAs("scale-in -N 4 --yes").given(deadStore(4))
	stopped := job.given(deadStore(4)).cordon(1)

	return []oracleCase{{
		want: "limit of store 1 delays a repair while the command runs",
		bad:  inSequence(holds(1).followedBy("store 4 dies")),
		good: inSequence(yields(1).followedBy("store 4 dies")),
	}, {
		want: "limit of store 6 delays a scale-in",
		bad:  inSequence(holds(6).followedBy("pd-ctl scales in store 3")),
		good: inSequence(yields(6).followedBy("pd-ctl scales in store 3")),
	}, {
		want: "limit of store 6 keeps Regions on a full store",
		bad:  inSequence(holds(6).followedBy("the disk of store 3 fills up")),
		good: inSequence(yields(6).followedBy("the disk of store 3 fills up")),
	}, {
		want: "PD still applies the lifted add-peer limit of store 1",
		bad:  inSequence(expired.wait(time.Hour)),
		good: inSequence(expired.liftCordon(1).wait(time.Hour)),
	}, {
		want: "has exited, and left the add-peer limit of store 1 to delay a repair",
		bad:  inSequence(crashed, prune),
		good: inSequence(crashed, prune.liftCordon(1)),
	}, {
		want: "a store limit stays stopped although a store is dead",
		bad:  inScenario(stopped.wait(5 * time.Minute).liftCordon(1)),
		good: inScenario(stopped.wait(3 * time.Minute).liftCordon(1)),
	}, {
		want: "has not started the repair of store 4",
		bad:  inScenario(repair.wait(3 * maxDelay).start(4)),
		good: inScenario(repair.start(4)),
	}}
}

func truthCases() []oracleCase {
	const (
		pausedJob      = `{"jobs": [{"stores": [{"store_id": 6, "waiting_for": "paused by bob"}]}]}`
		pausedHeadline = `{"headline": "The scale-in of store 6 is paused"}`
	)

	failedPause := posingAs("pause --yes").meanwhile(offlineStore(6))
	pause := failedPause.setLimit(6, cluster.RemovePeer, stoppedRate, time.Hour)
	display, diagnose := posingAs("display -o json"), posingAs("diagnose -o json")

	return []oracleCase{{
		want: "ebb display says that store 6 is paused",
		bad:  inSequence(failedPause, display.print(pausedJob), diagnose),
		good: inSequence(pause, display.print(pausedJob), diagnose),
	}, {
		want: "ebb diagnose says that store 6 is paused",
		bad:  inSequence(failedPause, display, diagnose.print(pausedHeadline)),
		good: inSequence(pause, display, diagnose.print(pausedHeadline)),
	}, {
		want: "ebb display does not say that a limit of ebb stops store 6",
		bad:  inSequence(pause, display.print(`{"headline": "Store 6 is leaving"}`), diagnose),
		good: inSequence(pause, display.print(pausedHeadline), diagnose),
	}, {
		want: "reports a cancellation that nobody has made",
		bad:  inScenario(posingAs("scale-in -N 6 --yes").exit(11)),
		good: inScenario(cancel6, posingAs("scale-in -N 6 --yes").exit(11)),
	}}
}

// TestLockOracle has the cases about leases.
func lockCases() []oracleCase {
	// needs returns the case of a command that makes a change with and without a lock.
	needs := func(key, action string, command impostor, change func(impostor) impostor) oracleCase {
		return oracleCase{action + " without the lock " + key, inScenario(change(command)), inScenario(change(command.acquire(key)))}
	}
	defrag := posingAs("pd defrag --yes")
	other := scaleIn5.byOtherOperator().start(5)

	return []oracleCase{
		needs(lockKey, "deleted a store", scaleIn5.show(5), func(e impostor) impostor { return e.setOffline(5) }),
		needs(lockKey, "set the state of a store", posingAs("cancel-offline -N 6 --yes").given(offlineStore(6)),
			func(e impostor) impostor { return e.setUp(6) }),
		needs(lockKey, "removed the Tombstone records", prune5.deleteData(5), impostor.removeRecords),
		needs(lockKey, "fenced a store", fence4, func(e impostor) impostor { return e.mask(4) }),
		needs(lockKey, "fenced a store", fence4.withFlag("--fence-hook $HOOK"), func(e impostor) impostor { return e.callFenceHook(4) }),
		needs(orphansLockKey, "removed a peer", posingAs("orphans apply --yes").given(addOrphans),
			func(e impostor) impostor { return e.removePeer(97) }),
		needs(lockKey, "compacted PD's database", defrag, impostor.compact),
		needs(lockKey, "defragmented a PD member", defrag, impostor.defragment),
		needs(lockKey, "transferred etcd's leadership", defrag, impostor.transferLeadership),
		{
			want: "took the lock from a running process",
			bad:  inScenario(fence4.lock().await(other)),
			good: inScenario(fence4.lock().getKilled(), other),
		},
		{
			want: "another process had made a change under " + lockKey + " since its check",
			bad:  inScenario(fence4.readStores().await(other).acquire(lockKey).mask(4)),
			good: inScenario(fence4.await(other).acquire(lockKey).readStores().mask(4)),
		},
	}
}

func oneByOneCases() []oracleCase {
	queue := posingAs("scale-in -N 5,6 --one-by-one --yes").start(5)

	return []oracleCase{{
		want: "set store 6 Offline while store 5 was still Offline",
		bad:  inScenario(queue.start(6)),
		good: inScenario(queue.wait(time.Minute).start(6)),
	}}
}

func pdResumeCases() []oracleCase {
	resumeScheduling := func(w *world) { w.pd.SetConfig("halt-scheduling", "false") }

	// waits returns the case of a job that makes a change after a restore, before and after pd resume.
	waits := func(action string, job impostor, change func(impostor) impostor) oracleCase {
		restored := job.meanwhile(haltScheduling)

		return oracleCase{
			want: action + " between pd restore and pd resume",
			bad:  inScenario(change(restored.lock())),
			good: inScenario(change(restored.meanwhile(resumeScheduling).lock())),
		}
	}

	return []oracleCase{
		waits("set a store Offline", scaleIn5.show(5), func(e impostor) impostor { return e.setOffline(5) }),
		waits("stopped a store", prune5, func(e impostor) impostor { return e.stop(5) }),
		waits("removed a directory", prune5.show(5).stop(5), func(e impostor) impostor { return e.delete(5, "data") }),
		waits("removed the Tombstone records", prune5.deleteData(5), impostor.removeRecords),
		{
			want: "stopped a store between pd restore and pd resume", // a new prune waits, and a new force-remove does not
			bad:  inScenario(prune5.given(haltScheduling).stop(5)),
			good: inScenario(posingAs("force-remove -N 4 --yes").given(haltScheduling).lock().mask(4).markDestroyed(4)),
		},
	}
}

func adviceCases() []oracleCase {
	advises := func(command string) *testCase {
		return inSequence(posingAs("prune --yes").print("hint: " + strings.Replace(command, "$PD", "-u "+pdURL(pdHosts[0]), 1)))
	}
	threeStores := func(c *testCase) *testCase {
		c.sequence = append([]string{"three stores remain"}, c.sequence...)
		return c
	}
	scaleIn := posingAs("scale-in -N 5 --yes").show(5).lock().onPD(func(ctx context.Context, pd *pdclient.Client) error {
		_ = pd.DeleteStore(ctx, 5) // the oracle sees the response
		return nil
	})

	return []oracleCase{
		{"its advice fails", advises("ebb scale-in $PD -N 1,4"), advises("ebb scale-in $PD -N 4")},
		{"its advice fails", advises("ebb watch $PD -N 4"), advises("ebb watch $PD")},
		{"PD has refused a change", threeStores(inSequence(scaleIn)), inSequence(scaleIn)},
	}
}

func statementCases() []oracleCase {
	// says returns a case in which store 3 is Offline, store 4 is dead, and a command ends with a text.
	says := func(args, text string) *testCase {
		c := inSequence(posingAs(args).print(text))
		c.sequence = append([]string{"pd-ctl scales in store 3", "store 4 dies"}, c.sequence...)

		return c
	}
	ends := func(text string) *testCase { return says("prune --yes", text) }
	summary := func(fields string) *testCase { return ends(`{"summary":{` + fields + `}}`) }
	watch := func(code int) *testCase {
		c := inSequence(posingAs("watch").exit(code))
		c.sequence = append([]string{"pd-ctl scales in store 3"}, c.sequence...)

		return c
	}

	idleWatch := posingAs("watch").exit(0)
	afterFirstOf := func(flags string) *testCase {
		first := posingAs("scale-in --yes " + flags).show(6).start(5).meanwhile(drainedStore(5)).wait(time.Second)
		return inScenario(first, idleWatch)
	}

	return []oracleCase{
		{"exits with 0 while a store is Offline", watch(0), watch(7)},
		{"exits with 0 while a job has queued store 6", afterFirstOf("-N 5,6 --one-by-one"), afterFirstOf("-N 5")},
		{"while a Region has no majority", inScenario(idleWatch.given(deadStore(2), deadStore(4))), inScenario(idleWatch.given(deadStore(4)))},
		{"PD migrates the Regions", ends("Store 5 is Offline, and PD is migrating"), ends("Store 3 is Offline, and PD is migrating")},
		{"a store is Tombstone", ends("Store 3 is Tombstone."), ends("Store 3 is Offline.")},
		{"a store is Up again", ends("Stores 3 and 5 are Up again"), ends("Store 5 is Up again")},
		{"a store was removed", ends("Removed store 3 from the cluster"), ends("Removed store 3 from job 1")},
		{"has the old data", ends("rm -rf /srv/4/data.ebb-1-4"), ends("rm -rf /srv/4")},
		{"no scale-in is running", ends("No scale-in is running."), ends("No scale-in is running for the named stores.")},
		{"no Region lacks a replica", ends("No Region lacks a replica"), ends("")},
		{"Regions lack a replica, but", summary(`"replicas":{"lacking":1}`), summary(`"replicas":{"lacking":1,"estimated":true}`)},
		{"which does not exist", summary(`"conclusion":{"renamed":[{"paths":["/srv/9"]}]}`), summary(`"conclusion":{"renamed":[{"paths":["/srv/4"]}]}`)},
	}
}

// TestStatusOracle gives the oracle false and true documents of display, diagnose and watch.
func TestStatusOracle(t *testing.T) {
	t.Parallel()

	const leaving = `"stores":[{"store_id":6,"state":"Offline","regions":3}]`

	for document, want := range map[string]string{
		leaving:       "",
		`"stores":[]`: "does not show store 6",
		strings.Replace(leaving, "Offline", "Up", 1):                   "shows store 6 as Up",
		strings.Replace(leaving, "3", "2", 1):                          "with 2 Regions",
		leaving + `,"replicas":{"lacking":2}`:                          "2 of 0 Regions lack a replica",
		leaving + `,"rebuilds":[{"store_id":6}]`:                       "nobody has approved",
		leaving + `,"jobs":[{"stores":[{"store_id":6,"phase":"Up"}]}]`: "in the phase Up",
	} {
		check := posingAs("display -o json").do(func(_ context.Context, p *process) error {
			p.world.locked(func() { p.world.oracle.checkStatus(p, "{"+document+"}") })
			return nil
		})

		got := newSimulator(t).simulate(t, inScenario(check.given(setOffline))).oracle.violations
		if (len(got) == 0) != (want == "") || len(got) > 0 && !strings.Contains(got[0].message, want) {
			t.Errorf("%s: got %v, want %q", document, got, want)
		}
	}
}
