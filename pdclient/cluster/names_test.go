package cluster

import "testing"

func TestStoreNamesAreSorted(t *testing.T) {
	if got, want := StoresText([]StoreID{7, 2, 3}), "stores 2, 3 and 7"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
