package advice

// AfterRegistration completes the advice to restart a store that PD has forgotten. The other TiKVs can ask PD for the
// store before it has registered, and then ignore it until they restart (TiKV 8.5.7, tikv#19980).
func AfterRegistration(clusterArgs ClusterArgs) Advice {
	return New("then check that the other stores do not ignore it: %v", Diagnose.On(clusterArgs))
}
