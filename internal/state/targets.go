package state

import (
	"context"

	"ebb/topology"
)

const staleTargetPrefix = Prefix + "stale-target/"

// StaleTarget records a target of a removed store or host that Prometheus may still have.
type StaleTarget struct {
	// Address is "host:port", or a host.
	Address string `json:"address"`
}

// Validate implements [Value].
func (t *StaleTarget) Validate(id string) error {
	if id == "" || id != t.Address {
		return ErrKeyMismatch
	}

	if ValidateAddresses(t.Address) == nil {
		return nil
	}

	return ValidateAddresses(topology.JoinHostPort(t.Address, 1))
}

// ReadStaleTargets returns the addresses of all StaleTarget records. After an error, it also returns those
// that it could read.
func ReadStaleTargets(ctx context.Context, keys Keys) (addresses []string, err error) {
	err = Read(ctx, keys, staleTargetPrefix, func(_ string, t StaleTarget) { addresses = append(addresses, t.Address) })
	return addresses, err
}

// WriteStaleTargets stores a record for each address.
func WriteStaleTargets(ctx context.Context, keys Keys, addresses []string) error {
	for _, address := range addresses {
		if err := Write(ctx, keys, staleTargetPrefix+address, StaleTarget{Address: address}); err != nil {
			return err
		}
	}

	return nil
}

// DeleteStaleTargets deletes the record of each address.
func DeleteStaleTargets(ctx context.Context, keys Keys, addresses []string) error {
	for _, address := range addresses {
		if err := Delete(ctx, keys, staleTargetPrefix+address); err != nil {
			return err
		}
	}

	return nil
}
