// Package probe tests PD members, stores and machines directly, for what PD does not report: whether a member can
// write, why a store is silent, and what else runs on a machine. Its only write is a lease that expires.
// docs/probes.md tells users what a timeout means.
package probe
