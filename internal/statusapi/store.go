package statusapi

// StoreStatus is what the process behind a store's status port says.
type StoreStatus struct {
	DataDir string // "" when it did not say
	Regions int
	Leaders int // 0 as well when it did not say
}
