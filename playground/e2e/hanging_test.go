package e2e

import (
	"strings"
	"testing"
	"time"
)

// No client of the database gets an answer, and PD calls all stores Up: the disk of one that
// leads Regions hangs. ebb names it once PD shows it, after 20 seconds, and the command that it
// advises brings the service back, long before TiKV ends itself after a minute.
func TestHangingDiskStopsClients(t *testing.T) {
	// At half the speed, so that a slow machine has the time as well.
	const speed = 0.5
	b := newBench(t, setup{tikv: 4, hosts: true, speed: speed})
	victim := b.tikv()[1]
	b.must(b.Fleet().HangDisk(victim.ID, true))
	began := time.Now()
	b.await("clients wait", func() bool { return b.Fleet().Waiting().Waiting > 50 })

	var d diagnosis

	b.await("ebb names the store", func() bool {
		time.Sleep(time.Second)
		d = b.diagnose()
		return d.of("D38") != nil
	})

	named := time.Duration(float64(time.Since(began)) * speed)

	if !strings.Contains(d.Headline, victim.Address+") does not write: its disk hangs") {
		t.Errorf("the first line does not name store %d:\n%s", victim.ID, d.brief())
	}

	next := strings.Fields(d.of("D38").Next)
	if next[0] != "ebb" || next[1] != "fence" {
		t.Fatalf("next: %s", d.of("D38").Next)
	}

	fencing := b.startOverSSH("fence", "-N", victim.Address, "--observe", "20s", "--yes")
	b.await("all clients have their answers", func() bool { return b.Fleet().Waiting().Waiting == 0 })
	back := time.Duration(float64(time.Since(began)) * speed)
	t.Logf("named after %v, back after %v", named.Round(time.Second), back.Round(time.Second))

	if back > time.Minute {
		t.Errorf("TiKV had ended itself by then")
	}

	b.wantCode(fencing.wait(), 0)
}

// A store reaches PD, and no other store. For 40 seconds it says that it leads Regions which have
// other leaders by now. It was never removed from the cluster.
func TestCutOffStoreWasNotRemoved(t *testing.T) {
	b := newBench(t, setup{tikv: 4, speed: 1})
	apart := b.tikv()[0]
	b.must(b.Fleet().CutOff(apart.ID, true))
	b.await("its leaders are elsewhere", func() bool { return b.stores()[apart.ID].Status.Leaders == 0 })

	b.await("ebb names the store", func() bool {
		time.Sleep(time.Second)

		d := b.diagnose()
		if d.of("D36") != nil {
			t.Fatalf("a store that was never removed:\n%s", d.brief())
		}

		return d.of("D37") != nil
	})
}
