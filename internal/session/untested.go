package session

import (
	"strings"

	"ebb/pdclient/cluster"
)

// noteUntested reports, once per command, the parts of a cluster that ebb was not tested with.
func (c *Conn) noteUntested(snap *cluster.Snapshot) {
	if c.hasNotedUntested.Swap(true) {
		return
	}

	if snap.KernelType != "" && !strings.EqualFold(snap.KernelType, "classic") {
		c.Env.Notef("ebb was not tested on PD's kernel type %q: estimates of size and time may be wrong",
			snap.KernelType)
	}

	unknown := cluster.FilterStores(snap.Stores, func(s *cluster.Store) bool {
		return s.Engine() == cluster.UnknownEngine && !s.Gone()
	})
	if len(unknown) > 0 {
		c.Env.Notef("ebb does not recognize the engine of %s; like PD, it does not count that engine as TiKV",
			cluster.StoresText(cluster.StoreIDs(unknown)))
	}
}
