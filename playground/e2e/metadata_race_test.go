package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"ebb/internal/pd/metadata"
	"ebb/internal/state/pdkeys"
	"ebb/pdclient"
)

// newPD is a PD without a cluster, and two backups of one to restore there. Half of their
// keys are the same, and each value says which backup it is from.
type newPD struct {
	*barePD
	etcd    *pdclient.Etcd
	fresh   pdclient.KV
	backups [2]string
}

const (
	lostCluster = 7034215976384921731
	lostRoot    = "/pd/7034215976384921731/"
	lostRules   = 1500 // some transactions
)

func startNewPD(t *testing.T) *newPD {
	t.Parallel()
	p := &newPD{barePD: startBarePD(t, 1, nil)}
	client, err := pdclient.New(pdclient.Config{Endpoints: p.Endpoints()})
	if err != nil {
		t.Fatal(err)
	}

	p.etcd = client.Etcd(p.Endpoints()[0])
	id, err := p.etcd.Value(t.Context(), pdkeys.ClusterIDKey)
	if err != nil || id == nil {
		t.Fatal(err)
	}

	p.fresh = pdclient.KV{Key: []byte(pdkeys.ClusterIDKey), Value: id}

	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }
	for i := range p.backups {
		b := metadata.Backup{
			ClusterID: lostCluster,
			Time:      time.Now(),
			Revision:  1,
			Keys:      []metadata.Key{{Key: []byte(pdkeys.ClusterIDKey), Value: number(lostCluster)}},
		}

		put := func(key string, value []byte) {
			b.Keys = append(b.Keys, metadata.Key{Key: []byte(lostRoot + key), Value: value})
		}

		put("raft", []byte{1})
		put("raft/s/1", []byte{8, 1, 18, 1, 'a'})
		put("alloc_id", number(1000))
		put("timestamp", number(uint64(time.Now().UnixNano())))
		put("config", []byte(`{"schedule":{}}`))

		for n := range lostRules {
			put(fmt.Sprintf("rules/%d-%d", n, i*(n%2)), strconv.AppendInt(nil, int64(i), 10))
		}

		if p.backups[i], err = b.Write(t.TempDir()); err != nil {
			t.Fatal(err)
		}
	}

	return p
}

// restore starts restoring a backup from a separate control machine.
func (p *newPD) restore(backup int) *exec.Cmd {
	cmd := exec.Command(program, "pd", "restore", "-u", p.Endpoints()[0], "--backup", p.backups[backup],
		"--cluster-id", strconv.Itoa(lostCluster), "--yes")
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+p.t.TempDir())
	return cmd
}

// wantOnly fails unless PD has all keys of one backup and none of the other. It then resets PD.
func (p *newPD) wantOnly(backup int) {
	p.t.Helper()

	rules, _, err := p.etcd.Range(p.t.Context(), lostRoot+"rules/", lostRoot+"rules0", 0)
	if err != nil {
		p.t.Fatal(err)
	}

	found := map[string]int{}
	for _, kv := range rules {
		found[string(kv.Value)]++
	}

	if want := map[string]int{strconv.Itoa(backup): lostRules}; !maps.Equal(found, want) {
		p.t.Errorf("keys by their backup: %v, want %v", found, want)
	}

	anew := [][2]string{{lostRoot, lostRoot + "~"}, {pdkeys.RestoredKey}}
	if _, err := p.etcd.Txn(p.t.Context(), nil, []pdclient.KV{p.fresh}, anew); err != nil {
		p.t.Fatal(err)
	}
}

// Of two concurrent restores of different backups into one PD, one succeeds and the other is refused.
func TestMetadataTwoRestores(t *testing.T) {
	p := startNewPD(t)
	for round := range 3 {
		var codes [2]int
		var reported [2][]byte

		var group sync.WaitGroup
		for i := range p.backups {
			cmd := p.restore(i)
			group.Go(func() {
				reported[i], _ = cmd.CombinedOutput()
				codes[i] = cmd.ProcessState.ExitCode()
			})
		}

		group.Wait()

		if codes != [2]int{0, 3} && codes != [2]int{3, 0} {
			t.Errorf("round %d: exit codes %v\n%s\n%s", round, codes, reported[0], reported[1])
		}

		p.wantOnly(codes[0] / 3)
	}
}

// A restore is killed at an arbitrary point, and the next restore uses another backup.
func TestMetadataRestoreKilled(t *testing.T) {
	p := startNewPD(t)
	for range 8 {
		killed := p.restore(0)
		if err := killed.Start(); err != nil {
			t.Fatal(err)
		}

		time.Sleep(rand.N(time.Second))
		_ = killed.Process.Kill()
		_ = killed.Wait()
		written, _, err := p.etcd.Range(t.Context(), lostRoot, lostRoot+"~", 0)
		if err != nil {
			t.Fatal(err)
		}

		t.Logf("%d keys were written before it was killed", len(written))

		if out, err := p.restore(1).CombinedOutput(); err == nil {
			p.wantOnly(1)
		} else if bytes.Contains(out, []byte("not from this backup")) {
			p.wantOnly(0) // it was faster
		} else {
			t.Fatalf("%v\n%s", err, out)
		}
	}
}
