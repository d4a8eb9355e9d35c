package progress

// Total returns the sum of the counters of all stores, including those that have finished. A Region counts once for
// each store that has a replica of it.
func Total(w *Watch) (all StoreWatch) {
	for _, s := range w.Stores {
		all.Regions += s.Regions
		all.MayDropPeers = all.MayDropPeers || s.MayDropPeers
		all.Leaders += s.Leaders
		all.RegionSizeMiB += s.RegionSizeMiB
		all.InitialRegions += s.InitialRegions
		all.Movement.PerSecond += s.Movement.PerSecond
	}

	return all
}

// MovedShare returns the share of the store's Regions that has moved, from 0 to 1.
func MovedShare(s *StoreWatch) float64 {
	if s.InitialRegions <= s.Regions {
		return 0
	}

	return float64(s.InitialRegions-s.Regions) / float64(s.InitialRegions)
}
