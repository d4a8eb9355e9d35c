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
	// evidenceFormat is the version of Evidence as JSON. Within a version, fields are only added.
	evidenceFormat = 2

	// maxBundle bounds what Import reads.
	maxBundle = 256 << 20
)

// Import reads what Export wrote.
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

// Export writes the evidence as JSON for others to judge. Numbers, times, states and settings
// stay: they are what the causes go by. Any other text has a word of its own instead, the same one
// wherever it occurs: hosts, names, values of labels, and the messages of other programs.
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

// openFields have texts that tell nothing about the cluster's owner.
var openFields = strings.Fields(`
	tool pd_version version binary_version store_limit_version absent
	state state_name engine result paused_checkers
	id group_id rule role key op location_labels isolation_level
	reason filter room of time_unknown desc kinds status`)

// openLabels have values that PD itself gives a meaning to.
var openLabels = []string{"engine", "engine_role", "specialuse"}

// splitKeys is the end of the text of an operator, from where on it can have Region keys.
var splitKeys = regexp.MustCompile(`( and keys |^split ).*`)

// aliases numbers the hidden texts of each kind.
type aliases map[string][]string

// hide changes all strings in the JSON value of a field.
func (a aliases) hide(v any, field string) any {
	switch v := v.(type) {
	case map[string]any:
		if key, _ := v["key"].(string); slices.Contains(openLabels, strings.ToLower(key)) {
			return v
		}

		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field == "unread" || field == "absent" { // their keys are the names of readings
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

// text returns what a bundle has for a string.
func (a aliases) text(field, text string) string {
	if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" ||
		slices.Contains(openFields, field) {
		return text
	}

	switch field {
	case "start_key", "end_key", "text": // no cause goes by the whole text of an operator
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

// address hides the host of "host:port", or of a URL.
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
