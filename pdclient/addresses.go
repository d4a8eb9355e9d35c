package pdclient

import (
	"slices"
	"sync"

	"ebb/internal/x/lists"
)

// Addresses is a list of the client URLs of one cluster's PD members. Clients that share it follow a
// replacement of all members as long as one of them has seen a new member. The zero value is an empty
// list. It is safe for concurrent use.
type Addresses struct {
	mu   sync.Mutex
	urls []string
}

// add adds URLs that are not known yet. None is ever removed: the member list of a PD that has lost
// its quorum can be outdated.
func (a *Addresses) add(urls ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.urls = lists.AppendNew(a.urls, urls...)
}

func (a *Addresses) list() []string {
	a.mu.Lock()
	defer a.mu.Unlock()

	return slices.Clone(a.urls)
}
