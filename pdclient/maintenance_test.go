package pdclient_test

import (
	"errors"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

func TestMaintenanceOnOlderPD(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	if err := newClient(t, pd.URLs()...).StartMaintenance(t.Context(), cluster.MaintenanceTask{Type: "ebb", ID: "1"}); !errors.Is(err,
		pdclient.ErrNotSupported) {
		t.Errorf("StartMaintenance() = %v", err)
	}

	if _, err := newClient(t, pd.URLs()...).MaintenanceTasks(t.Context()); !errors.Is(err, pdclient.ErrNotSupported) {
		t.Errorf("MaintenanceTasks() = %v", err)
	}

	pd.ExpectWrites(t)
}
