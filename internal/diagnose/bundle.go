package diagnose

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// evidenceFormat is the version of the JSON encoding of Evidence. Within a version, fields are only
	// added.
	evidenceFormat = 2

	// maxBundle is the maximum number of bytes that Import reads.
	maxBundle = 256 << 20
)

// Import decodes a bundle written by [Export] or [ExportUnredacted]. It returns an error if the input is not a bundle or has
// another format version.
func Import(r io.Reader) (*Evidence, error) {
	var ev Evidence

	switch err := json.NewDecoder(io.LimitReader(r, maxBundle)).Decode(&ev); {
	case ev.Format != 0 && ev.Format != evidenceFormat:
		return nil, fmt.Errorf("the bundle has format %d, but this version of ebb supports format %d",
			ev.Format, evidenceFormat)
	case err != nil:
		return nil, err
	case ev.Snapshot == nil || ev.Forecast == nil:
		return nil, errors.New("the file was not written by ebb diagnose --bundle FILE")
	}

	return &ev, nil
}

// Export writes the evidence as a redacted JSON bundle that can be analyzed elsewhere. Numbers, times,
// states and settings are kept because the analysis depends on them. Other strings (hosts, names, label
// values and messages of other programs) are replaced by aliases. Equal strings get the same alias.
func Export(w io.Writer, ev *Evidence) error {
	data, err := json.Marshal(ev)
	if err != nil {
		return err
	}

	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()

	var all any
	if err := decoder.Decode(&all); err != nil {
		return err
	}

	a := aliases{}
	for i := range ev.Stores {
		a.redactAddress(ev.Stores[i].Address) // host-1 is the first store
	}

	return json.NewEncoder(w).Encode(a.redact(all, ""))
}

// ExportUnredacted writes the evidence as a bundle that keeps hosts, names, Region keys and messages.
func ExportUnredacted(w io.Writer, ev *Evidence) error { return json.NewEncoder(w).Encode(ev) }

// publicFields are the JSON fields whose values reveal nothing about the cluster's owner.
var publicFields = strings.Fields(`
	tool pd_version kernel_type version binary_version store_limit_version absent
	state state_name engine result paused_checkers
	id group_id rule role key op location_labels isolation_level
	reason filter room of time_unknown desc kinds status`)

// publicLabels are the label keys whose values PD itself interprets.
var publicLabels = []string{"engine", "engine_role", "specialuse"}

// splitKeys matches the tail of an operator description, which can contain Region keys.
var splitKeys = regexp.MustCompile(`( and keys |^split ).*`)

// aliases lists the redacted strings of each kind. The position of a string determines its alias.
type aliases map[string][]string

// redact replaces the sensitive strings in v, the decoded JSON value of field.
func (a aliases) redact(v any, field string) any {
	switch v := v.(type) {
	case map[string]any:
		if key, _ := v["key"].(string); slices.Contains(publicLabels, strings.ToLower(key)) {
			return v
		}

		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field == "unread" || field == "absent" { // keyed by cluster.Field
				v[name] = a.redact(v[name], field)
			} else {
				v[name] = a.redact(v[name], name)
			}
		}

	case []any:
		for i := range v {
			v[i] = a.redact(v[i], field)
		}

	case string:
		return a.redactString(field, v)
	}

	return v
}

// redactString returns the replacement for a string value of field.
func (a aliases) redactString(field, text string) string {
	if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" ||
		slices.Contains(publicFields, field) {
		return text
	}

	switch field {
	case "start_key", "end_key", "text": // no cause depends on the full text of an operator
		return ""
	case "address", "peer_address", "status_address", "client_urls", "hosts", "host":
		return a.redactAddress(text)
	case "value", "values", "zone":
		return a.aliasFor("label", text)
	case "brief", "steps", "step":
		return splitKeys.ReplaceAllString(text, "$1...")
	case "last_error":
		if words := regexp.MustCompile(classifyStartError(text).pattern).FindString(text); words != "" {
			return words
		}
	}

	return a.aliasFor(field, text)
}

// redactAddress replaces the host in "host:port" or in a URL.
func (a aliases) redactAddress(address string) string {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		return u.Scheme + "://" + a.redactAddress(u.Host)
	}

	if host, port, err := net.SplitHostPort(address); err == nil {
		return a.aliasFor("host", host) + ":" + port
	}

	return a.aliasFor("host", address)
}

func (a aliases) aliasFor(kind, secret string) string {
	if !slices.Contains(a[kind], secret) {
		a[kind] = append(a[kind], secret)
	}

	return fmt.Sprint(kind, "-", slices.Index(a[kind], secret)+1)
}
