package pdclient_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestEtcdRangeHalvesPages(t *testing.T) {
	pd := newPD(t, pdtest.V6_1)
	for i := range 9 {
		pd.Put(fmt.Sprint("k", i), nil)
	}

	pd.Inject(pdtest.Fault{
		On:     "POST /v3/kv/range",
		Times:  2,
		Status: 429,
		Body:   `{"error":"grpc: received message larger than max (5000000 vs. 4194304)","code":8,"message":"grpc: received message larger than max (5000000 vs. 4194304)"}`,
	})

	keys, _, err := newClient(t, pd.URLs()...).Keys().Range(t.Context(), "k", "l", 0)
	if err != nil || len(keys) != 9 {
		t.Errorf("got %d keys, %v; want 9", len(keys), err)
	}
}

func TestEtcdErrors(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	c := newClient(t, pd.URLs()...)
	e := c.Etcd(pd.URLs()[0])

	put := func() error {
		_, err := e.Txn(t.Context(), nil, []pdclient.KV{{Key: []byte("k"), Value: []byte("v")}}, nil)
		return err
	}

	pd.Inject(pdtest.Fault{On: "POST /v3/kv/txn", LoseReply: true})

	if err := put(); !errors.Is(err, pdclient.ErrOutcomeUnknown) || pd.Value("k") == nil {
		t.Errorf("lost answer: %v, want that the outcome is unknown", err)
	}

	pd.Inject(pdtest.Fault{
		On:     "POST /v3/kv/txn",
		Status: 503,
		Body:   `{"error":"etcdserver: request timed out","code":14,"message":"etcdserver: request timed out"}`,
	})

	if err := put(); !errors.Is(err, pdclient.ErrOutcomeUnknown) {
		t.Errorf("etcd gave up waiting: %v, want that the outcome is unknown", err)
	}

	pd.Edit(func(s *pdtest.State) { s.Etcd.Full = true })

	if err := put(); !errors.Is(err, pdclient.ErrNoSpace) || errors.Is(err, pdclient.ErrOutcomeUnknown) {
		t.Errorf("no space: %v", err)
	}

	pd.Edit(func(s *pdtest.State) { s.Etcd.GatewayOff = true })

	var off *pdclient.GatewayOffError
	if err := put(); !errors.As(err, &off) || !strings.Contains(off.Hint(), "remove the line enable-grpc-gateway") {
		t.Errorf("gateway off: %v", err)
	}

	if _, err := c.Etcd("ftp://pd").Status(t.Context()); err == nil || !strings.Contains(err.Error(), "scheme") {
		t.Errorf("bad endpoint: %v", err)
	}
}

// A member that has frozen holds up a read of keys no longer than any other read.
func TestEtcdReadsFailOver(t *testing.T) {
	t.Parallel()
	pd := newPD(t, pdtest.V8_5)
	pd.Put("k", []byte("v"))
	pd.Inject(pdtest.Fault{On: "POST /v3/kv/range", Hang: true})

	if value, err := newClient(t, pd.URLs()...).Keys().Value(t.Context(), "k"); string(value) != "v" {
		t.Errorf("%q, %v", value, err)
	}
}
