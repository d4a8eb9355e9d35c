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

// Import decodes a bundle written by [Export]. It returns an error if the input is not a bundle or has
// another format version.
func Import(r io.Reader) (*Evidence, error) {
	var ev Evidence

	switch err := json.NewDecoder(io.LimitReader(r, maxBundle)).Decode(&ev); {
	case ev.Format != 0 && ev.Format != evidenceFormat:
		return nil, fmt.Errorf("it has format %d, this program knows %d",
			ev.Format, evidenceFormat)
	case err != nil:
		return nil, err
	case ev.Snapshot == nil || ev.Outlook == nil:
		return nil, errors.New("it was not written by ebb diagnose --bundle")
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
		a.address(ev.Stores[i].Address) // host-1 is the first store
	}

	return json.NewEncoder(w).Encode(a.hide(all, ""))
}

// publicFields are the JSON fields whose values reveal nothing about the cluster's owner.
var openFields = strings.Fields(`
	tool pd_version version binary_version store_limit_version absent
	state state_name engine result paused_checkers
	id group_id rule role key op location_labels isolation_level
	reason filter room of time_unknown desc kinds status`)

// publicLabels are the label keys whose values PD itself interprets.
var openLabels = []string{"engine", "engine_role", "specialuse"}

// splitKeys matches the tail of an operator description, which can contain Region keys.
var splitKeys = regexp.MustCompile(`( and keys |^split ).*`)

// aliases lists the redacted strings of each kind. The position of a string determines its alias.
type aliases map[string][]string

// redact replaces the sensitive strings in v, the decoded JSON value of field.
func (a aliases) hide(v any, field string) any {
	switch v := v.(type) {
	case map[string]any:
		if key, _ := v["key"].(string); slices.Contains(openLabels, strings.ToLower(key)) {
			return v
		}

		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field == "unread" || field == "absent" { // keyed by cluster.Field
				v[name] = a.hide(v[name], field)
			} else {
				v[name] = a.hide(v[name], name)
			}
		}

	case []any:
		for i := range v {
			v[i] = a.hide(v[i], field)
		}

	case string:
		return a.text(field, v)
	}

	return v
}

// redactString returns the replacement for a string value of field.
func (a aliases) text(field, text string) string {
	if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" ||
		slices.Contains(openFields, field) {
		return text
	}

	switch field {
	case "start_key", "end_key", "text": // no cause depends on the full text of an operator
		return ""
	case "address", "peer_address", "status_address", "client_urls", "hosts", "host":
		return a.address(text)
	case "value", "values", "zone":
		return a.of("label", text)
	case "brief", "steps", "step":
		return splitKeys.ReplaceAllString(text, "$1...")
	case "last_error":
		if words := regexp.MustCompile(findError(text).pattern).FindString(text); words != "" {
			return words
		}
	}

	return a.of(field, text)
}

// redactAddress replaces the host in "host:port" or in a URL.
func (a aliases) address(address string) string {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		return u.Scheme + "://" + a.address(u.Host)
	}

	if host, port, err := net.SplitHostPort(address); err == nil {
		return a.of("host", host) + ":" + port
	}

	return a.of("host", address)
}

func (a aliases) of(kind, secret string) string {
	if !slices.Contains(a[kind], secret) {
		a[kind] = append(a[kind], secret)
	}

	return fmt.Sprint(kind, "-", slices.Index(a[kind], secret)+1)
}
