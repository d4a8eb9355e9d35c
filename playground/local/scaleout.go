package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/store"
)

// AddScaleOutFlags adds the flags that describe a scale-out, and sets their defaults.
func AddScaleOutFlags(flags *pflag.FlagSet, o *layout.ScaleOut) {
	flags.IntVar(&o.Stores, "stores", 1, "`number` of TiKV stores to add")
	flags.StringToStringVar(&o.Labels, "label", nil, "labels of the new stores, as `KEY=VALUE`,...")
}

// ScaleOut adds empty TiKV stores to the topology file and starts them, on new hosts if the playground has
// hosts. It returns them after PD has accepted their first heartbeats. After an error, the stores that were
// added stay.
func (p *Playground) ScaleOut(ctx context.Context, o layout.ScaleOut) ([]store.StoreState, error) {
	p.scaleOutMu.Lock()
	defer p.scaleOutMu.Unlock()

	specs, err := p.extendTopology(o)
	if err != nil {
		return nil, fmt.Errorf("scale out: %w", err)
	}

	var added []store.StoreState

	for _, spec := range specs {
		id, err := p.addStore(ctx, spec)
		if err != nil {
			return nil, fmt.Errorf("start a store on %s: %w", spec.Host, err)
		}

		state, err := p.Fleet.Store(id)
		if err != nil {
			return nil, err
		}

		added = append(added, state)
	}

	return added, nil
}

// extendTopology adds the stores to the topology file, which a prune may have changed since the start.
func (p *Playground) extendTopology(o layout.ScaleOut) ([]store.Spec, error) {
	if p.Certs != nil {
		return nil, errors.New("the playground's certificate is valid only for the hosts that it started with\n" +
			"hint: start a playground without enable_tls")
	}

	used := append(slices.Clone(p.layout.PDHosts), p.Network.Host(p.cfg.JumpHost))
	for _, s := range p.Fleet.Stores() {
		used = append(used, s.Host)
	}

	free, err := layout.FreeHosts(o.Stores, p.Network.Host, used)
	if err != nil {
		return nil, err
	}

	text, err := os.ReadFile(p.Topology())
	if err != nil {
		return nil, err
	}

	text, specs, err := o.Extend(text, free, p.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("extend %s: %w", p.Topology(), err)
	}

	return specs, os.WriteFile(p.Topology(), text, 0o644)
}

func (p *Playground) addStore(ctx context.Context, spec store.Spec) (uint64, error) {
	if p.Hosts == nil {
		return p.Fleet.AddStore(ctx, spec)
	}

	number := 1

	for _, s := range p.Fleet.Stores() {
		if s.Engine == store.TiKV {
			number++
		}
	}

	machine := hosts.Machine{IP: spec.Host, Name: fmt.Sprint(store.TiKV, "-", number), Stores: []store.Spec{spec}}
	if p.cfg.JumpHost != 0 {
		machine.JumpHost = p.Network.Host(p.cfg.JumpHost)
	}

	return p.Fleet.AddHostedStore(ctx, spec, func() error { return p.Hosts.Add(machine) })
}
