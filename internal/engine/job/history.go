package job

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"ebb/internal/state"
	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

// historyPrefix is followed by "ID@ADDRESS", so that a damaged value still identifies its store.
const historyPrefix = state.Prefix + "approved/"

// FirstApproval records that the removal of a store was approved. It outlives the job and the store, so that a
// repeated command does not take a new store at the same address for the old one. It approves nothing.
type FirstApproval struct {
	// Store has the ID, the node and the address.
	Store StoreSpec `json:"store"`
	// Plan lists all stores of the first plan that included this one.
	Plan []cluster.StoreID `json:"plan"`
}

// History returns the first approval of each store that ebb has ever been asked to remove.
func (s Storage) History(ctx context.Context) (all []FirstApproval, err error) {
	err = s.Keys.List(ctx, historyPrefix, func(key string, value []byte) {
		name, address, _ := strings.Cut(strings.TrimPrefix(key, historyPrefix), "@")

		id, err := strconv.ParseUint(name, 10, 64)
		if err := cmp.Or(err, validate.Address(address)); err != nil {
			s.reportInvalid(key, err)
			return
		}

		var first FirstApproval

		err = state.Unmarshal(value, &first)
		if err == nil {
			err = first.Store.validate()
		}

		if err != nil {
			s.reportInvalid(key, err)
			first = FirstApproval{}
		}

		first.Store = StoreSpec{ID: cluster.StoreID(id), Node: first.Store.Node, Address: address}
		all = append(all, first)
	})
	if err != nil {
		return nil, fmt.Errorf("list the earlier approvals: %w", err)
	}

	return all, nil
}

// AddToHistory records the stores of an approved spec that have no record yet.
func (s Storage) AddToHistory(ctx context.Context, spec *Spec) error {
	stores := lists.Where(spec.Stores, func(store StoreSpec) bool { return store.ID != 0 && store.Address != "" })
	plan := lists.Map(stores, func(store StoreSpec) cluster.StoreID { return store.ID })

	for _, store := range stores {
		identity := StoreSpec{ID: store.ID, Node: store.Node, Address: store.Address, Target: store.Target}
		key := historyPrefix + store.Key() + "@" + store.Address

		value, _ := state.Marshal(FirstApproval{Store: identity, Plan: plan}) // strings and numbers always encode

		if _, err := s.Keys.Swap(ctx, key, nil, value); err != nil {
			return fmt.Errorf("record the approval of %s: %w", &store, err)
		}
	}

	return nil
}
