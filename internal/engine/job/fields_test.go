package job_test

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"ebb/internal/engine/job"
	"ebb/pdclient/cluster"
)

// newFullSpec returns a spec in which every field is set.
func newFullSpec() *job.Spec {
	return &job.Spec{
		Stores: []job.StoreSpec{{
			ID: 4, Node: node4, Address: node4, Target: job.Removed, Host: host4, Deletions: []string{"/data/tikv"},
			KeepData: true, RemoveTargets: true, LeaveFiles: true, Rebuild: true, LastHeartbeat: time.Unix(1e9, 0).UTC(),
			Overrides: []string{"a"}, Protections: job.Protections{{ID: "b", Kind: job.KindCancelled}},
		}},
		AcceptedRisks: []string{"unfenced"},
		To:            []cluster.StoreID{7},
		Speed:         job.MaxSpeed,
		OneByOne:      true, EvictLeader: true, Cleanup: job.CleanupLater,
	}
}

// TestEveryFieldIsNarrowed fails for a new field until newFullSpec sets it and Narrow has a rule for it.
func TestEveryFieldIsNarrowed(t *testing.T) {
	full := newFullSpec()
	if narrowed := full.Narrow(full); !reflect.DeepEqual(&narrowed, full) {
		t.Errorf("Narrow with an equal spec = %s, want %s", toJSON(narrowed), toJSON(full))
	}

	// These fields identify a store or a host, and approve nothing. Cleanup has no order, so Covers compares it.
	identifiers := []string{"ID", "Address", "Host", "Cleanup"}

	for _, structOf := range []func(*job.Spec) reflect.Value{
		func(s *job.Spec) reflect.Value { return reflect.ValueOf(s).Elem() },
		func(s *job.Spec) reflect.Value { return reflect.ValueOf(&s.Stores[0]).Elem() },
	} {
		for _, field := range reflect.VisibleFields(structOf(full).Type()) {
			other := newFullSpec()

			value := structOf(other).FieldByIndex(field.Index)
			if value.IsZero() {
				t.Errorf("newFullSpec does not set %s", field.Name)
			}

			value.SetZero()

			// An intersection does not depend on the order of its operands.
			a, b := toJSON(full.Narrow(other)), toJSON(other.Narrow(full))
			if a != b && !slices.Contains(identifiers, field.Name) {
				t.Errorf("Narrow does not intersect %s:\n%s\n%s", field.Name, a, b)
			}
		}
	}
}

func TestCloneIsEqualAndSharesNothing(t *testing.T) {
	full := newFullSpec()

	clone := full.Clone()
	if !reflect.DeepEqual(&clone, full) {
		t.Fatalf("Clone = %s, want %s", toJSON(clone), toJSON(full))
	}

	erase(reflect.ValueOf(&clone).Elem())

	if !reflect.DeepEqual(full, newFullSpec()) {
		t.Errorf("a change of the clone has changed the original to %s", toJSON(full))
	}
}

// erase sets v to zero, and everything that can be reached from it.
func erase(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		erase(v.Elem())
	case reflect.Map:
		v.Clear()
	case reflect.Slice:
		for i := range v.Len() {
			erase(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				erase(v.Field(i))
			}
		}
	default:
	}

	if v.CanSet() {
		v.SetZero()
	}
}
