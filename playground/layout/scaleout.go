package layout

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"gopkg.in/yaml.v3"

	"ebb/playground/store"
)

// ScaleOut describes TiKV stores to add, each on a new host.
type ScaleOut struct {
	Stores int
	// Labels override the default labels. By default, the new stores take the labels of the topology's TiKV
	// stores in turn, except that the label "host" is their own address.
	Labels map[string]string
}

// FreeHosts returns count addresses for new TiKV hosts, none of which is in used. host maps a host number
// to its address.
func FreeHosts(count int, host func(int) string, used []string) ([]string, error) {
	var free []string

	for i := firstTiKVHost; i < firstTiFlashHost; i++ {
		if !slices.Contains(used, host(i)) {
			free = append(free, host(i))
		}
	}

	if count < 1 || count > len(free) {
		return nil, fmt.Errorf("cannot add %d stores: the number must be from 1 to %d", count, len(free))
	}

	return free[:count], nil
}

// Extend adds a TiKV on each of the hosts to the topology of the playground in dir. It returns the new
// topology, with its comments preserved, and the new stores.
func (o ScaleOut) Extend(text []byte, hosts []string, dir string) ([]byte, []store.Spec, error) {
	var (
		f        topologyFile
		document yaml.Node
	)

	if err := errors.Join(yaml.Unmarshal(text, &f), yaml.Unmarshal(text, &document)); err != nil {
		return nil, nil, err
	}

	if len(f.TiKV) == 0 {
		return nil, nil, errors.New("the topology has no tikv_servers")
	}

	var (
		specs   []store.Spec
		entries []*yaml.Node
	)

	for i, host := range hosts {
		model, err := f.spec(f.TiKV[i%len(f.TiKV)], false)
		if err != nil {
			return nil, nil, err
		}

		spec := o.newSpec(host, dir, model.Labels)

		entry, err := encodeTiKV(spec)
		if err != nil {
			return nil, nil, err
		}

		specs, entries = append(specs, spec), append(entries, entry)
	}

	root := document.Content[0]
	for i, section := range root.Content {
		if keyOf(root, i) == "tikv_servers" {
			section.Content = append(section.Content, entries...)
		}
	}

	text, err := encode(&document)

	return text, specs, err
}

// newSpec returns the store on a new host. It takes ownership of labels.
func (o ScaleOut) newSpec(host, dir string, labels map[string]string) store.Spec {
	if _, ok := labels["host"]; ok {
		labels["host"] = host
	}

	maps.Copy(labels, o.Labels)

	spec := store.Spec{Host: host, Engine: store.TiKV, Port: TiKVPort, StatusPort: tikvStatusPort, Labels: labels}
	spec.DeployDir = filepath.Join(dir, "hosts", host, "deploy", Instance(spec))
	spec.DataDir = filepath.Join(dir, "hosts", host, "data", Instance(spec))
	spec.LogDir = filepath.Join(spec.DeployDir, "log")

	return spec
}

// encodeTiKV returns the entry of a store in tikv_servers.
func encodeTiKV(spec store.Spec) (*yaml.Node, error) {
	entry := new(yaml.Node)
	err := entry.Encode(server{
		Host: spec.Host, Port: spec.Port, StatusPort: spec.StatusPort, DeployDir: spec.DeployDir, DataDir: spec.DataDir,
		LogDir: spec.LogDir, Config: config{"server.labels": spec.Labels},
	})

	return entry, err
}

// encode formats a topology with tiup's indentation.
func encode(document *yaml.Node) ([]byte, error) {
	var text bytes.Buffer

	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(document), encoder.Close())

	return text.Bytes(), err
}
