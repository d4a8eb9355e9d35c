package clitest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"

	"ebb/cmd"
	"ebb/internal/testing/schematest"
)

// schemas caches the results of schemaOf. Deriving all schemas would take most of the time of a command in
// a script.
var schemas sync.Map

// schemaOf returns the schema of a type in cmd.JSONTypes. It rejects unknown fields: consumers must tolerate
// those, but in a test they indicate a bug.
func schemaOf(name string) (*jsonschema.Resolved, error) {
	if cached, ok := schemas.Load(name); ok {
		return cached.(*jsonschema.Resolved), nil
	}

	of, ok := cmd.JSONTypes()[name]
	if !ok {
		return nil, fmt.Errorf("cmd.JSONTypes has no type %q", name)
	}

	var s jsonschema.Schema
	if err := json.Unmarshal(schematest.GenerateStrict(of), &s); err != nil {
		return nil, err
	}

	resolved, err := s.Resolve(nil)
	if err != nil {
		return nil, err
	}

	schemas.Store(name, resolved)

	return resolved, nil
}

func validateJSON(name string, value any) error {
	s, err := schemaOf(name)
	if err != nil {
		return err
	}

	return s.Validate(value)
}

// screenReference matches a text that points to another place on the screen, which a document does not have.
var screenReference = regexp.MustCompile(`\w+ (above|below)["),;.]`)

// CheckJSON validates a document that a command has printed.
func CheckJSON(c *cobra.Command, document []byte) error {
	var value map[string]any
	if err := json.Unmarshal(document, &value); err != nil {
		return fmt.Errorf("printed what is no JSON object: %w: %.200s", err, document)
	}

	if text := screenReference.Find(document); text != nil {
		return fmt.Errorf("printed a document that does not stand alone: %s in %.2000s", text, document)
	}

	name, _ := value["type"].(string)
	if plan, ok := value["plan"]; ok && name == "plan" {
		verb := strings.TrimPrefix(c.CommandPath(), "ebb ")
		if fields, _ := plan.(map[string]any); verb == "resume" { // it also prints the plan of the job's command
			verb = fmt.Sprint(fields["command"])
		}

		if err := validateJSON("plan of "+verb, plan); err != nil {
			return fmt.Errorf("the plan of %q does not fit its type in cmd.JSONTypes: %w: %.2000s", verb, err, document)
		}
	}

	switch {
	case cmd.JSONTypes()[name] != nil:
	case value["time"] != nil:
		name = "event"
	default:
		name = "message"
	}

	if err := validateJSON(name, value); err != nil {
		return fmt.Errorf("printed a document that does not fit its type in cmd.JSONTypes: %w: %s", err, document)
	}

	return nil
}
