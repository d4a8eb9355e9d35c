package pdclient_test

import (
	"errors"
	"strings"
	"testing"

	"ebb/internal/cluster"
	"ebb/pdclient"
	"ebb/pdclient/pdtest"
)

// maintenance: only one task at a time holds the lock, and only its own id releases it.
// Releases of 8.5 have it from 8.5.7 on.
func (s *conformance) maintenance(t *testing.T) {
	ctx := t.Context()
	task := cluster.MaintenanceTask{Type: "br", ID: "conformance-1", Description: `a "restore"`}
	err := s.client.StartMaintenance(ctx, task)
	if errors.Is(err, pdclient.ErrNotSupported) != !s.atLeast(pdtest.V26_3) && s.Profile != pdtest.V8_5 {
		t.Errorf("start: %v", err)
	}

	if errors.Is(err, pdclient.ErrNotSupported) {
		return
	}

	must(t, err)

	t.Cleanup(func() {
		ctx, cancel := pdContext()
		defer cancel()

		if err := s.client.EndMaintenance(ctx, task.Type, task.ID); err != nil {
			t.Errorf("end: %v", err)
		}
	})

	tasks, err := s.client.MaintenanceTasks(ctx)
	must(t, err)

	if len(tasks) != 1 || tasks[0].Started == 0 || tasks[0].Type != task.Type || tasks[0].ID != task.ID ||
		tasks[0].Description != task.Description {
		t.Fatalf("tasks %+v", tasks)
	}

	for _, other := range []cluster.MaintenanceTask{{Type: "ebb", ID: "2"}, {Type: "br", ID: "2"}} {
		busy, ok := errors.AsType[*pdclient.MaintenanceBusyError](s.client.StartMaintenance(ctx, other))
		if !ok || busy.Task != tasks[0] || !strings.Contains(busy.Hint(), "/br/conformance-1'") {
			t.Errorf("start %s/%s: %v", other.Type, other.ID, busy)
		}

		if err := s.client.EndMaintenance(ctx, other.Type, other.ID); err != nil {
			t.Errorf("end %s/%s: %v", other.Type, other.ID, err)
		}
	}

	if tasks, err = s.client.MaintenanceTasks(ctx); err != nil || len(tasks) != 1 {
		t.Errorf("another id released the lock: %v, %v", tasks, err)
	}

	must(t, s.client.EndMaintenance(ctx, task.Type, task.ID))

	if tasks, err = s.client.MaintenanceTasks(ctx); err != nil || len(tasks) != 0 {
		t.Errorf("tasks after the end: %v, %v", tasks, err)
	}
}
