package topology

import (
	"errors"
	"fmt"

	"gopkg.in/yaml.v3"
)

// SSHType is the value of global.ssh_type: "builtin", "system" or "none" (tiup 1.16,
// pkg/cluster/executor/executor.go). The zero value means "builtin".
type SSHType string

// Validate returns an error for a value that tiup does not know.
func (t SSHType) Validate() error {
	switch t {
	case "", "builtin", "system", "none":
		return nil
	}

	return errors.New("want builtin, system or none")
}

// UnmarshalYAML implements [yaml.Unmarshaler]. The error for an invalid value contains its line.
func (t *SSHType) UnmarshalYAML(node *yaml.Node) error {
	if err := node.Decode((*string)(t)); err != nil {
		return err
	}

	if err := t.Validate(); err != nil {
		return fmt.Errorf("line %d: invalid ssh_type %q: %w", node.Line, *t, err)
	}

	return nil
}
