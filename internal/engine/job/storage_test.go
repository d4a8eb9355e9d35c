package job_test

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"ebb/internal/engine/job"
	"ebb/internal/state"
	"ebb/pdclient/cluster"
)

// memoryKeys implements the part of [state.Keys] that a Storage uses.
type memoryKeys struct {
	state.Keys
	values map[string]string
}

func (m memoryKeys) List(_ context.Context, prefix string, each func(string, []byte)) error {
	for _, key := range slices.Sorted(maps.Keys(m.values)) {
		if strings.HasPrefix(key, prefix) {
			each(key, []byte(m.values[key]))
		}
	}

	return nil
}

func (m memoryKeys) Write(_ context.Context, key string, value []byte) error {
	m.values[key] = string(value)
	if value == nil {
		delete(m.values, key)
	}

	return nil
}

func (m memoryKeys) Swap(ctx context.Context, key string, old, value []byte) (bool, error) {
	if m.values[key] != string(old) {
		return false, nil
	}

	return true, m.Write(ctx, key, value)
}

func storageWith(values map[string]string) job.Storage {
	return job.Storage{Keys: memoryKeys{values: values}, ClusterID: clusterID}
}

func keyOf(j *job.Job) string { return "/ebb/job/" + j.ID }

func TestUpdateKeepsConcurrentChanges(t *testing.T) {
	j, calls := newJob(), 0
	storage := storageWith(map[string]string{keyOf(j): toJSON(j)})

	err := storage.Update(t.Context(), j.ID, func(stored *job.Job) {
		stored.SetStatus(&stored.Spec.Stores[0], job.StoreStatus{Phase: job.Offline})

		if calls++; calls > 1 {
			return
		}

		keepData := func(other *job.Job) { other.Spec.Stores[0].KeepData = true }
		if err := errors.Join(storage.Update(t.Context(), j.ID, keepData), storage.Protect(t.Context(), newProtection(4, job.KindDequeued))); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}

	got, _, err := storage.Get(t.Context(), j.ID)
	if err != nil || !got.Spec.Stores[0].IsCancelled() || !got.Spec.Stores[0].KeepData || got.Status.Stores["4"].Phase != job.Offline {
		t.Errorf("Get = %s, %v; want all changes", toJSON(got), err)
	}
}

func TestUpdateFailsAfterEndlessConflicts(t *testing.T) {
	j := newJob()
	values := map[string]string{keyOf(j): toJSON(j)}

	err := storageWith(values).Update(t.Context(), j.ID, func(stored *job.Job) {
		stored.Reason = "edited"
		values[keyOf(j)] += " "
	})
	if err == nil || !strings.Contains(err.Error(), "other processes changed it") {
		t.Errorf("Update = %v, want a conflict", err)
	}
}

func TestUpdateDoesNotRecreateDeletedJob(t *testing.T) {
	j := newJob()
	values := map[string]string{keyOf(j): toJSON(j)}

	err := storageWith(values).Update(t.Context(), j.ID, func(stored *job.Job) {
		stored.Reason = "edited"

		clear(values)
	})
	if !errors.Is(err, job.ErrNotFound) || len(values) > 0 {
		t.Errorf("Update = %v, and the keys are %v; want ErrNotFound and no keys", err, values)
	}
}

func TestCreateDoesNotOverwrite(t *testing.T) {
	j := newJob()
	if err := storageWith(map[string]string{keyOf(j): "{}"}).Create(t.Context(), j); err == nil {
		t.Error("Create has replaced an existing key")
	}
}

func TestInvalidJobIsNotReturned(t *testing.T) {
	for name, edit := range map[string]func(*job.Job){
		"other cluster":       func(j *job.Job) { j.Cluster.ID++ },
		"other key":           func(j *job.Job) { j.ID += "x" },
		"operation":           func(j *job.Job) { j.Command = "$(id)" },
		"risk":                func(j *job.Job) { j.Spec.AcceptedRisks = []string{"--yes"} },
		"speed":               func(j *job.Job) { j.Spec.Speed = "warp" },
		"repeated store":      func(j *job.Job) { j.Spec.Stores = append(j.Spec.Stores, j.Spec.Stores[0]) },
		"store without a key": func(j *job.Job) { j.Spec.Stores[0].ID, j.Spec.Stores[0].Node = 0, "" },
		"target phase":        func(j *job.Job) { j.Spec.Stores[0].Target = job.Pending },
		"host":                func(j *job.Job) { j.Spec.Stores[0].Host = "-oProxyCommand=id:22" },
		"parent directory":    func(j *job.Job) { j.Spec.Stores[0].Deletions = []string{"/data/.."} },
		"empty deletion":      func(j *job.Job) { j.Spec.Stores[0].Deletions = []string{""} },
		"foreign unit":        func(j *job.Job) { j.Spec.Stores[0].Deletions = []string{"sshd.service"} },
	} {
		t.Run(name, func(t *testing.T) {
			j := newJob()
			id, key := j.ID, keyOf(j)
			edit(j)

			storage := storageWith(map[string]string{key: toJSON(j)})

			records, err := storage.List(t.Context())
			if err != nil || len(records.All) > 0 || !slices.Equal(records.Invalid, []string{key}) {
				t.Errorf("List = %s, %v; want only the invalid key", toJSON(records), err)
			}

			_, _, err = storage.Get(t.Context(), id)
			if _, ok := errors.AsType[*state.InvalidKeyError](err); !ok {
				t.Errorf("Get = %v, want an InvalidKeyError", err)
			}
		})
	}
}

// FuzzList verifies that each job that List returns is safe to use, and can be stored and read again.
func FuzzList(f *testing.F) {
	j := newJob()
	j.ID = "20260102-030405-abcd"

	f.Add(toJSON(j))
	f.Add("null")

	f.Fuzz(func(t *testing.T, value string) {
		storage := storageWith(map[string]string{keyOf(j): value})

		records, err := storage.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for _, listed := range records.All {
			for _, store := range listed.Spec.Stores {
				if slices.ContainsFunc(store.Deletions, func(p string) bool { return p != path.Clean(p) }) {
					t.Errorf("List accepts the deletions %q", store.Deletions)
				}
			}

			if err := storage.Update(t.Context(), listed.ID, func(*job.Job) {}); err != nil {
				t.Fatal(err)
			}

			if again, _, err := storage.Get(t.Context(), listed.ID); err != nil || digestOf(again) != digestOf(listed) {
				t.Errorf("Get = %s, %v; want %s", toJSON(again), err, toJSON(listed))
			}
		}
	})
}

func TestHistoryKeepsFirstPlanAndSurvivesDamage(t *testing.T) {
	storage := storageWith(map[string]string{"/ebb/approved/5@10.0.1.5:20160": "{", "/ebb/approved/x": "{}"})
	four := job.StoreSpec{ID: 4, Node: node4, Address: node4, Target: job.Removed}
	five := job.StoreSpec{ID: 5, Address: "10.0.1.5:20160", Target: job.Offline}

	for _, stores := range [][]job.StoreSpec{{four, five}, {four}} {
		if err := storage.AddToHistory(t.Context(), &job.Spec{Stores: stores}); err != nil {
			t.Fatal(err)
		}
	}

	want := toJSON([]job.FirstApproval{
		{Store: job.StoreSpec{ID: 4, Node: node4, Address: node4}, Plan: []cluster.StoreID{4, 5}},
		{Store: job.StoreSpec{ID: 5, Address: five.Address}},
	})

	if got, err := storage.History(t.Context()); err != nil || toJSON(got) != want {
		t.Errorf("History = %s, %v; want %s", toJSON(got), err, want)
	}
}
