package statusapi

// StoreStatus is the state that a store process reports on its status port.
type StoreStatus struct {
	DataDir string // absolute; for TiFlash, the directory of its proxy
	Regions int
	Leaders int // 0 if not reported
}
