package pdclient

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// ScheduleConfig returns the schedule section, without temporary values.
func (c *Client) ScheduleConfig(ctx context.Context) (*cluster.ScheduleConfig, error) {
	return readSection[cluster.ScheduleConfig](ctx, c, "schedule", "replica-schedule-limit", "low-space-ratio",
		"max-store-down-time")
}

// ReplicationConfig returns the replicate section.
func (c *Client) ReplicationConfig(ctx context.Context) (*cluster.ReplicationConfig, error) {
	return readSection[cluster.ReplicationConfig](ctx, c, "replicate", "max-replicas", "enable-placement-rules")
}

// readSection reads a section of the configuration into a type whose JSON names have
// underscores in place of hyphens. PD prints durations, lists and some switches as
// strings. See require for names.
func readSection[T any](ctx context.Context, c *Client, section string, names ...string) (*T, error) {
	a, err := c.read(ctx, get("/config/"+section, nil))
	if err == nil {
		err = a.require(names...)
	}

	if err != nil {
		return nil, err
	}

	var items map[string]any
	if err := a.decode(&items); err != nil {
		return nil, err
	}

	plain := make(map[string]any, len(items))
	for name, value := range items {
		if text, ok := value.(string); ok {
			value = plainValue(name, text)
		}

		plain[strings.ReplaceAll(name, "-", "_")] = value
	}

	text, err := json.Marshal(plain)

	out := new(T)
	if err == nil {
		err = json.Unmarshal(text, out)
	}

	if err != nil {
		return nil, &DecodeError{http.MethodGet, a.url, err}
	}

	return out, nil
}

func plainValue(name, text string) any {
	if name == "location-labels" {
		return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	}

	if text == "true" || text == "false" {
		return text == "true"
	}

	if d, err := time.ParseDuration(text); err == nil {
		return d
	}

	return text
}

// SetConfig changes configuration items permanently. Keys are dotted, such as
// "schedule.replica-schedule-limit". PD changes several items one after the other, so
// after an error some of them can be changed. Errors: a *StatusError with
// status 400 for an unknown item, an invalid value, or one that is set for a time.
func (c *Client) SetConfig(ctx context.Context, values map[string]any) error {
	return c.write(ctx, post("/config", nil, values))
}
