package diagnose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/liveness"
	"ebb/internal/text/validate"
)

const (
	// evidenceFormat is the version of the JSON encoding of Evidence. Within a version, fields are only
	// added.
	evidenceFormat = 2

	// maxBundle is the maximum number of bytes that Import reads.
	maxBundle = 256 << 20
)

// Import decodes a bundle written by [Export] or [ExportUnredacted]. It returns an error if the input is not a bundle, has
// another format version, or has an invalid host, address, unit or path: those become words of recommended
// commands. In all other text, it escapes the characters that are not printable.
func Import(r io.Reader) (*Evidence, error) {
	var ev Evidence

	switch err := json.NewDecoder(io.LimitReader(r, maxBundle)).Decode(&ev); {
	case ev.Format != 0 && ev.Format != evidenceFormat:
		return nil, fmt.Errorf("the bundle has format %d, but this version of ebb supports format %d",
			ev.Format, evidenceFormat)
	case err != nil:
		return nil, err
	case ev.Snapshot == nil || ev.Forecast == nil:
		return nil, fmt.Errorf("the file was not written by %v", advice.Diagnose.With(advice.Bundle("FILE")))
	}

	return validateEvidence(&ev)
}

// validators check the JSON fields whose values can be a part of a command.
var validators = map[string]func(string) error{
	"address":        validate.Address,
	"peer_address":   validate.Address,
	"status_address": validate.Address,
	"client_urls":    validate.URL,
	"host":           validate.Host,
	"hosts":          validate.Host,
	"unit":           validate.Unit,
	"deploy_path":    validate.Path,
	"unmounted":      validateMountPoint,
	"full":           validateMountPoint,
}

// validateMountPoint accepts extra slashes, as fstab does.
func validateMountPoint(s string) error { return validate.Path(path.Clean(s)) }

// aliasPattern matches a redacted value. None of its characters is special to a shell.
var aliasPattern = regexp.MustCompile(`^(https?://)?[a-z_]+-\d+(:\d+)?$`)

// validateEvidence returns a copy of imported evidence in which all text is printable, or an error for
// the first invalid value. It checks the decoded evidence and not the file, because the decoder accepts
// several spellings of a field name.
func validateEvidence(ev *Evidence) (*Evidence, error) {
	processes := slices.AppendSeq(slices.Collect(maps.Values(ev.Hosts)), maps.Values(ev.NewStores))
	for _, n := range ev.Unjoined {
		processes = append(processes, n.Process)
	}

	for _, h := range processes {
		if h.PID < 0 { // kill would signal a group of processes
			return nil, fmt.Errorf("invalid process ID %d", h.PID)
		}
	}

	var invalid error

	data, err := marshalReplacing(ev, func(field, text string, _ map[string]any) string {
		if check := validators[field]; check != nil && text != "" && !aliasPattern.MatchString(text) {
			invalid = cmp.Or(invalid, check(text))
		}

		if validate.Text(text) != nil {
			quoted := strconv.QuoteToASCII(text)
			return quoted[1 : len(quoted)-1]
		}

		return text
	})
	if err := cmp.Or(err, invalid); err != nil {
		return nil, err
	}

	valid := new(Evidence)

	return valid, json.Unmarshal(data, valid)
}

// A replacer returns the replacement for text, which is the value of a JSON field of the object parent,
// or an element of that value.
type replacer func(field, text string, parent map[string]any) string

// marshalReplacing returns the JSON of the evidence, with each string value passed through replace.
func marshalReplacing(ev *Evidence, replace replacer) ([]byte, error) {
	data, err := json.Marshal(ev)
	if err != nil {
		return nil, err
	}

	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()

	var all any
	if err := decoder.Decode(&all); err != nil {
		return nil, err
	}

	return json.Marshal(replace.apply(all, "", nil))
}

// apply replaces the strings in v, the decoded JSON value of a field of parent.
func (replace replacer) apply(v any, field string, parent map[string]any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field == "unread" || field == "absent" { // keyed by cluster.Field
				v[name] = replace.apply(v[name], field, nil)
			} else {
				v[name] = replace.apply(v[name], name, v)
			}
		}

	case []any:
		for i := range v {
			v[i] = replace.apply(v[i], field, parent)
		}

	case string:
		return replace(field, v, parent)
	}

	return v
}

// Export writes the evidence as a redacted JSON bundle that can be analyzed elsewhere. Numbers, times,
// states and settings are kept because the analysis depends on them. Other strings (hosts, labels, the
// names of rules and tables, and messages of other programs) are replaced by aliases. Equal strings get
// the same alias.
func Export(w io.Writer, ev *Evidence) error {
	a := aliases{}
	for i := range ev.Stores {
		a.redactAddress(ev.Stores[i].Address) // host-1 is the first store
	}

	data, err := marshalReplacing(ev, func(field, text string, parent map[string]any) string {
		if field == "rule" && text != "" {
			group, id := splitRuleName(ev.Rules, text)
			return a.redactRuleID(group) + "/" + a.redactRuleID(id)
		}

		return a.redactString(field, text, parent)
	})
	if err != nil {
		return err
	}

	_, err = w.Write(append(data, '\n'))

	return err
}

// ExportUnredacted writes the evidence as a bundle that keeps hosts, names, Region keys and messages.
func ExportUnredacted(w io.Writer, ev *Evidence) error { return json.NewEncoder(w).Encode(ev) }

// publicFields are the JSON fields whose values reveal nothing about the cluster's owner.
var publicFields = strings.Fields(`
	tool pd_version kernel_type version binary_version store_limit_version absent
	state state_name engine result paused_checkers
	doubt role op reason filter enough_space time_unknown limit_kind desc kinds status`)

// publicLabels are the label keys whose values PD itself interprets.
var publicLabels = []string{"engine", "engine_role", "specialuse"}

// publicLabelKeys are the other label keys that PD interprets, or that the TiDB documentation uses.
var publicLabelKeys = []string{"exclusive", "region", "zone", "az", "dc", "rack", "host", "disk"}

// generatedRuleID matches the IDs of the rules and rule groups that PD and TiDB create. The diagnosis
// recognizes them, and they contain no name that a person has chosen.
var generatedRuleID = regexp.MustCompile(
	`^(pd|default|tiflash|TiDB_(GLOBAL|META|DDL_\d+)|(keyspace-\d+-)?table-\d+-r|(table|partition)_rule_\d+_\d+)$`)

// splitKeys matches the tail of an operator description, which can contain Region keys.
var splitKeys = regexp.MustCompile(`( and keys |^split ).*`)

// aliases lists the redacted strings of each kind. The position of a string determines its alias.
type aliases map[string][]string

// redactString returns the replacement for a string value of a field of parent.
func (a aliases) redactString(field, text string, parent map[string]any) string {
	if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" ||
		slices.Contains(publicFields, field) {
		return text
	}

	switch field {
	case "start_key", "end_key", "text": // no cause depends on the full text of an operator
		return ""
	case "address", "peer_address", "status_address", "client_urls", "hosts", "host":
		return a.redactAddress(text)
	case "pause_reason": // it names a person and a reason
		return "paused"
	case "id", "group_id":
		return a.redactRuleID(text)
	case "key", "location_labels", "isolation_level", "domain_kind":
		return a.redactLabelKey(text)
	case "value", "values", "zone":
		if key, _ := parent["key"].(string); slices.Contains(publicLabels, strings.ToLower(key)) {
			return text
		}

		return a.aliasFor("label", text)
	case "brief", "steps", "step":
		return splitKeys.ReplaceAllString(text, "$1...")
	case "last_error", "outdated_error":
		if words := liveness.FindKnownError(text); words != "" {
			return words
		}
	}

	return a.aliasFor(field, text)
}

// redactRuleID replaces the ID of a rule or of a rule group.
func (a aliases) redactRuleID(id string) string {
	if id == "" || generatedRuleID.MatchString(id) {
		return id
	}

	return a.aliasFor("rule", id)
}

// redactLabelKey replaces a label key. PD ignores its case, and treats a key that begins with "$" as exclusive.
func (a aliases) redactLabelKey(key string) string {
	switch lower := strings.ToLower(key); {
	case slices.Contains(publicLabels, lower), slices.Contains(publicLabelKeys, lower):
		return key
	case strings.HasPrefix(key, "$"):
		return "$" + a.aliasFor("key", lower)
	default:
		return a.aliasFor("key", lower)
	}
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
