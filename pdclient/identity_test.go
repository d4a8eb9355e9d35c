package pdclient

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

func replaceCluster(pd *pdtest.PD) { pd.Edit(func(s *pdtest.State) { s.ClusterID = 42 }) }

func TestAnotherClusterAtTheSameURLIsRefused(t *testing.T) {
	ctx := t.Context()

	for name, call := range map[string]func(*Client) error{
		"delete store":  func(c *Client) error { return c.DeleteStore(ctx, 4) },
		"store limit":   func(c *Client) error { return c.SetStoreLimit(ctx, 4, cluster.AddPeer, 9) },
		"write key":     func(c *Client) error { return c.Keys().Write(ctx, "k", []byte("1")) },
		"keys of an ID": func(c *Client) error { return c.KeysOf(c.ClusterID()).Write(ctx, "k", []byte("1")) },
		"swap key":      func(c *Client) error { _, err := c.Keys().Swap(ctx, "k", nil, []byte("1")); return err },
		"lease":         func(c *Client) error { _, err := c.Keys().GrantLease(ctx, time.Minute); return err },
		"member lease":  func(c *Client) error { _, err := c.Etcd(c.endpoints[0]).GrantLease(ctx, time.Minute); return err },
		"list keys":     func(c *Client) error { return c.Keys().List(ctx, "/ebb/", func(string, []byte) {}) },
		"stores":        func(c *Client) error { return readStores(t, c) },
		"store":         func(c *Client) error { _, err := c.RawStore(ctx, 4); return err },
		"absent store":  func(c *Client) error { _, err := c.RawStore(ctx, 99); return err },
		"snapshot":      func(c *Client) error { _, err := c.Snapshot(ctx); return err },
	} {
		t.Run(name, func(t *testing.T) {
			pd, c := newPD(t, pdtest.V8_5, 1)
			must(t, readStores(t, c))
			replaceCluster(pd)

			later, err := New(Config{Endpoints: pd.URLs(), ClusterID: c.ClusterID()})
			must(t, err)

			for _, client := range []*Client{c, later} {
				if err := call(client); !errors.Is(err, ErrOtherCluster) {
					t.Errorf("got %v, want ErrOtherCluster", err)
				}
			}

			pd.ExpectWrites(t)

			if n := pd.CountCalls("POST /v3/lease/*"); n > 0 {
				t.Errorf("the other cluster got %d lease requests", n)
			}
		})
	}
}

func TestTransactionComparesTheClusterID(t *testing.T) {
	for name, write := range map[string]func(*Etcd) error{
		"write": func(e *Etcd) error { return e.Write(t.Context(), "k", []byte("1")) },
		"swap":  func(e *Etcd) error { _, err := e.Swap(t.Context(), "k", nil, []byte("1")); return err },
	} {
		pd, c := newPD(t, pdtest.V8_5, 1)
		must(t, readStores(t, c))

		// The cluster is replaced between the verification and the transaction.
		pd.Inject(pdtest.Fault{On: "POST /v3/kv/range", Then: replaceCluster})

		if err := write(c.Keys()); !errors.Is(err, ErrOtherCluster) || pd.Value("k") != nil {
			t.Errorf("%s: got %v and the value %q, want ErrOtherCluster and no value", name, err, pd.Value("k"))
		}
	}
}

func TestLogHasRequestsButNoForeignKeys(t *testing.T) {
	var log bytes.Buffer

	pd, _ := newPD(t, pdtest.V8_5, 1)
	c, err := New(Config{
		Endpoints: pd.URLs(),
		Sleep:     noSleep,
		Logger:    slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	must(t, err)
	must(t, c.DeleteStore(t.Context(), 4))
	must(t, c.Keys().Write(t.Context(), "/cdc/hunter2", []byte("hunter2")))

	_, err = c.Keys().Value(t.Context(), "/cdc/hunter2")
	must(t, err)

	if want := "method=DELETE path=/store/4 status=200 duration="; !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q:\n%s", want, &log)
	}

	for _, secret := range []string{"hunter2", "aHVudGVyMg"} { // also in base64
		if strings.Contains(log.String(), secret) {
			t.Errorf("the log contains %q:\n%s", secret, &log)
		}
	}
}
