package metadata

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/x/lists"
)

// Change is a change of the metadata, or a gap in the backup, in the terms of an operator.
type Change struct {
	// Before is the last moment whose state does not have the change.
	Before time.Time
	// Text is one line. It has no values of other programs' keys, which can contain passwords.
	Text string
}

// subjects names the keys whose values hold no secrets, by prefix.
var subjects = []struct{ prefix, noun string }{
	{"C/rules/", "placement rule "},
	{"C/rule_group/", "rule group "},
	{"C/region_label/", "Region label rule "},
	{"C/scheduler_config/", "scheduler "},
	{"C/schedule/store_weight/", "store weight "},
	{"C/replication_mode/", "replication mode "},
	{"C/config", "settings"},
}

// describeChange describes the change of a key, or returns "" if it is of no interest or is not rolled back.
// name is the result of shortName. A nil key does not exist.
func describeChange(name string, before, after *Key) string {
	if matches(name, "/ebb/") {
		return describeStateChange(name, before, after)
	}

	if isSameKey(before, after) || matches(name, slices.Concat(counterKeys, safePointKeys, gcKeys, progressKeys)...) ||
		matches(name, "C/member/", "C/maintenance/", "/pd/", "/topology/", "/tidb/ddl/") {
		return ""
	}

	if matches(name, "C/raft/s/") {
		return describeStoreChange(before, after)
	}

	for _, s := range subjects {
		id, ok := strings.CutPrefix(name, s.prefix)
		if !ok {
			continue
		}

		if s.prefix == "C/rules/" {
			id = decodeRuleName(id)
		}

		return describeValueChange(s.noun+printable(strings.TrimLeft(id, "0")), before, after)
	}

	subject := "key " + printable(strings.TrimPrefix(name, "C/"))

	switch {
	case before == nil:
		return subject + " was added"
	case after == nil:
		return subject + " was deleted"
	}

	return subject + " changed"
}

// describeStateChange describes the changes of ebb's own keys whose loss would let a scale-in do more than
// the operator wants. It returns "" for all others.
func describeStateChange(name string, before, after *Key) string {
	hasChanged := func(field string) bool { return !bytes.Equal(jsonField(before, field), jsonField(after, field)) }

	if id, ok := strings.CutPrefix(name, "/ebb/job/"); ok && before != nil && after != nil && hasChanged("spec") {
		return "the approval in job " + printable(id) + " changed"
	}

	if record, ok := strings.CutPrefix(name, "/ebb/protection/"); ok && after != nil {
		store, kind, _ := strings.Cut(record, "/")
		return "store " + printable(store) + " was protected: " + printable(kind)
	}

	if name == "/ebb/limits" && hasChanged("pauses") {
		return "the pause of a scale-in changed"
	}

	return ""
}

// jsonField returns a field of the JSON object in a key, or nil. k can be nil.
func jsonField(k *Key, name string) []byte {
	var object map[string]json.RawMessage
	if k == nil || json.Unmarshal(k.Value, &object) != nil {
		return nil
	}

	return object[name]
}

// decodeRuleName returns GROUP/ID. PD's key has both in hexadecimal (Rule.StoreKey in PD 8.1).
func decodeRuleName(id string) string {
	group, rule, _ := strings.Cut(id, "-")

	name, err := hex.DecodeString(group + "2f" + rule)
	if err != nil {
		return id
	}

	return string(name)
}

func describeValueChange(subject string, before, after *Key) string {
	switch {
	case before == nil:
		return subject + " was added"
	case after == nil:
		return subject + " was deleted; it was " + printable(string(before.Value))
	}

	old, current := flatten(before.Value), flatten(after.Value)
	all := maps.Clone(old)
	maps.Copy(all, current)

	var fields []string

	for _, name := range slices.Sorted(maps.Keys(all)) {
		if old[name] != current[name] && name != "version" && name != "create_timestamp" { // PD maintains these
			fields = append(fields, printable(strings.TrimSpace(
				name+" "+cmp.Or(old[name], "unset")+" -> "+cmp.Or(current[name], "unset"))))
		}
	}

	if fields == nil {
		return ""
	}

	return subject + " changed: " + strings.Join(fields, ", ")
}

// flatten returns the fields of a JSON object by their dotted paths. Any other value has the path "".
func flatten(value []byte) map[string]string {
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) != nil || object == nil {
		return map[string]string{"": string(value)}
	}

	fields := make(map[string]string)

	for name, raw := range object {
		for inner, text := range flatten(raw) {
			fields[strings.TrimSuffix(name+"."+inner, ".")] = text
		}
	}

	return fields
}

func describeStoreChange(before, after *Key) string {
	k := cmp.Or(after, before)
	s := parseStore(k.Value)
	subject := fmt.Sprintf("store %s (%s)", printable(strings.TrimLeft(path.Base(string(k.Key)), "0")), s.Address)

	switch {
	case before == nil:
		return subject + " joined"
	case after == nil:
		return subject + " was deleted from PD"
	}

	old := parseStore(before.Value)

	var fields []string

	for _, f := range [][3]string{
		{"state", old.State.String(), s.State.String()},
		{"address", old.Address, s.Address},
		{"labels", formatLabels(before.Value), formatLabels(after.Value)},
		{"destroyed", strconv.FormatBool(old.PhysicallyDestroyed), strconv.FormatBool(s.PhysicallyDestroyed)},
	} {
		if f[1] != f[2] {
			fields = append(fields, printable(f[0]+" "+f[1]+" -> "+f[2]))
		}
	}

	if fields == nil { // a heartbeat or a restart
		return ""
	}

	return subject + " changed: " + strings.Join(fields, ", ")
}

// formatLabels returns the labels of a metapb.Store as KEY=VALUE pairs.
func formatLabels(store []byte) string {
	var labels []string

	for _, f := range parseFields(store) {
		if f.number != storeLabels {
			continue
		}

		parts := lists.Map(parseFields(f.text), func(part protoField) string { return string(part.text) })
		labels = append(labels, strings.Join(parts, "="))
	}

	slices.Sort(labels)

	return cmp.Or(strings.Join(labels, ","), "none")
}

// printable shortens text from PD, and replaces its control characters.
func printable(text string) string {
	const maxRunes = 400

	if runes := []rune(text); len(runes) > maxRunes {
		text = string(runes[:maxRunes]) + "..."
	}

	return strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) {
			return r
		}

		return '?'
	}, text)
}
