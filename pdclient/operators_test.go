package pdclient_test

import (
	"errors"
	"testing"
	"time"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestRemovePeerOperator(t *testing.T) {
	pd := newPD(t, pdtest.V8_5)
	pd.EditRegion(1000, func(r *cluster.Region) { r.Peers[2].StoreID = 99 })
	c := newClient(t, pd.URLs()...)

	ctx := t.Context()
	if _, ok, err := c.Operator(ctx, 1000); ok || err != nil {
		t.Errorf("before: %v, %v", ok, err)
	}

	if err := c.AddRemovePeer(ctx, 1000, 99); err != nil {
		t.Fatal(err)
	}

	var status *pdclient.StatusError
	if err := c.AddRemovePeer(ctx, 1000, 99); !errors.As(err, &status) || status.Status != 500 ||
		status.Code != "PD:server:ErrAddOperator" {
		t.Errorf("twice: %v", err)
	}

	if err := c.AddRemovePeer(ctx, 1001, 99); !errors.As(err, &status) ||
		status.Message != "region has no peer in store 99" {
		t.Errorf("no such peer: %v", err)
	}

	if err := c.AddRemovePeer(ctx, 5, 99); !errors.Is(err, pdclient.ErrNotFound) {
		t.Errorf("no such region: %v", err)
	}

	list, err := c.Operators(ctx, "admin")
	if err != nil || len(list) != 1 || list[0].RegionID != 1000 || list[0].Timeout != time.Minute {
		t.Errorf("list: %+v, %v", list, err)
	}

	op, ok, err := c.Operator(ctx, 1000)
	if err != nil || !ok || op.Status != "RUNNING" || op.Desc != "admin-remove-peer" || op.Epoch.ConfVer != 5 ||
		op.Epoch.Version != 10 {
		t.Errorf("running: %+v, %v, %v", op, ok, err)
	}

	pd.Edit(func(s *pdtest.State) { s.Obey = true })
	pd.EditRegion(1002, func(r *cluster.Region) { r.Peers[2].StoreID = 99 })

	if err := c.AddRemovePeer(ctx, 1002, 99); err != nil {
		t.Error(err)
	}

	if op, _, err := c.Operator(ctx, 1002); err != nil || op.Status != "SUCCESS" {
		t.Errorf("done: %+v, %v", op, err)
	}

	records, err := c.OperatorRecords(ctx, pd.Now().Add(-time.Minute))
	if err != nil || len(records) != 1 || records[0].FinishedAt.IsZero() || records[0].RegionID != 1002 {
		t.Errorf("records: %+v, %v", records, err)
	}
}

// PD says "operator not found" when it remembers no operator at all.
func TestNoOperatorRecords(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	records, err := newClient(t, pd.URLs()...).OperatorRecords(t.Context(), time.Unix(0, 0))
	if err != nil || len(records) != 0 {
		t.Errorf("records %v, %v", records, err)
	}
}
