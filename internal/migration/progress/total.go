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
		all.InitialMiB += s.InitialMiB
		all.Movement.PerSecond += s.Movement.PerSecond
	}

	return all
}

// MovedShare returns the share of the store's data that has moved, from 0 to 1. If a size is unknown, or the data has
// grown by more than has moved, it returns the share of the Regions.
func MovedShare(s *StoreWatch) float64 {
	if s.InitialRegions <= s.Regions {
		return 0
	}

	if s.InitialMiB > s.RegionSizeMiB && s.RegionSizeMiB >= int64(s.Regions) { // PD counts at least 1 MiB for a known size
		return float64(s.InitialMiB-s.RegionSizeMiB) / float64(s.InitialMiB)
	}

	return float64(s.InitialRegions-s.Regions) / float64(s.InitialRegions)
}
