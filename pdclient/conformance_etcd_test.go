package pdclient_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"ebb/pdclient"
)

// etcd: the keys inside PD, through the JSON gateway.
func (s *conformance) etcd(t *testing.T) {
	ctx := t.Context()
	e := s.client.Etcd(s.BaseURL)
	const a, b, c, end = "ebb-conformance/a", "ebb-conformance/b", "ebb-conformance/c", "ebb-conformance0"
	all := [2]string{a, end}

	t.Cleanup(func() {
		ctx, cancel := pdContext()
		defer cancel()

		if _, err := e.Txn(ctx, nil, nil, [][2]string{all}); err != nil {
			t.Error(err)
		}
	})

	txn := func(want bool, compares []pdclient.Compare, puts []pdclient.KV, deletes ...[2]string) {
		t.Helper()

		if did, err := e.Txn(ctx, compares, puts, deletes); err != nil || did != want {
			t.Fatalf("txn: %v, %v; want %v", did, err, want)
		}
	}

	put := func(key string, value []byte) pdclient.KV { return pdclient.KV{Key: []byte(key), Value: value} }
	binary := []byte{0, 255, '"', '<'}
	txn(true, []pdclient.Compare{{Key: a, Absent: true}}, []pdclient.KV{put(a, binary), put(b, nil), put(c, nil)})
	txn(false, []pdclient.Compare{{Key: a, Absent: true}}, []pdclient.KV{put(a, nil)})
	keys, written, err := e.Range(ctx, a, end, 0)
	must(t, err)

	if len(keys) != 3 || !bytes.Equal(keys[0].Value, binary) || len(keys[1].Value) != 0 ||
		keys[0].ModRevision > written {
		t.Errorf("keys at %d: %+v", written, keys)
	}

	written = keys[0].ModRevision
	txn(false, []pdclient.Compare{{Key: a, Value: []byte("x")}}, nil, all)
	txn(true, []pdclient.Compare{{Key: a, Value: binary}}, nil, [2]string{b, end})

	for revision, want := range map[int64]int{0: 1, written: 3, written - 1: 0} {
		if keys, _, err := e.Range(ctx, a, end, revision); err != nil || len(keys) != want {
			t.Errorf("range at revision %d: %+v, %v; want %d keys", revision, keys, err, want)
		}
	}

	if value, err := e.Value(ctx, a); err != nil || !bytes.Equal(value, binary) {
		t.Errorf("one key: %q, %v", value, err)
	}

	etcdLimits(t, e)
	etcdMaintenance(t, s.client, e)
}

func etcdLimits(t *testing.T, e *pdclient.Etcd) {
	t.Helper()

	many := make([]pdclient.KV, 129)
	for i := range many {
		many[i].Key = fmt.Appendf(nil, "ebb-conformance/%d", i)
	}

	var status *pdclient.StatusError
	if _, err := e.Txn(t.Context(), nil, many, nil); !errors.As(err, &status) ||
		!strings.Contains(status.Message, "too many operations") {
		t.Errorf("129 operations: %v", err)
	}
}

func etcdMaintenance(t *testing.T, c *pdclient.Client, e *pdclient.Etcd) {
	t.Helper()
	ctx := t.Context()
	const key = "ebb-conformance/held"
	_, release, ok, err := e.Hold(ctx, key, []byte("x"), nil)
	if err != nil || !ok {
		t.Fatalf("hold: %v, %v", ok, err)
	}

	if _, _, twice, err := e.Hold(ctx, key, []byte("y"), nil); err != nil || twice {
		t.Errorf("hold a held key: %v, %v", twice, err)
	}

	release()

	if value, err := e.Value(ctx, key); err != nil || value != nil {
		t.Errorf("a key that was released: %q, %v", value, err)
	}

	members, err := c.EtcdMembers(ctx)
	must(t, err)
	known, err := c.Members(ctx)
	must(t, err)

	for i := range known.Members {
		known.Members[i].Version = ""
	}

	if !reflect.DeepEqual(members, known.Members) {
		t.Errorf("etcd's members: %+v; PD's: %+v", members, known.Members)
	}

	if separate, err := c.Microservices(ctx); err != nil || separate {
		t.Errorf("microservices: %v, %v", separate, err)
	}

	status, err := e.Status(ctx)
	must(t, err)

	if !status.Leads || status.Size < status.InUse || status.InUse == 0 {
		t.Errorf("status of the leader: %+v", status)
	}
}
