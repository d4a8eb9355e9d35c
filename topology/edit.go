package topology

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// SetOffline sets or clears tiup's mark "offline: true" on the instances with the given IDs. It returns
// the new text, and the IDs whose mark has changed. name is used in messages.
//
// Only the line of the mark is added or removed. It is an error if that would also change another entry,
// or if the entry is in a flow-style list.
func SetOffline(name string, data []byte, ids []string, offline bool) ([]byte, []string, error) {
	return edit(nil, name, data, ids, &offline)
}

// Remove removes the instances with the given ids from a topology. It returns the new text
// and the ids that it removed. An id that the file does not have is no error, so that an
// interrupted run can be repeated.
//
// The lines of the entries are removed, with the comments in them and directly above them.
// Errors are those of SetOffline.
func Remove(name string, data []byte, ids []string) ([]byte, []string, error) {
	return edit(nil, name, data, ids, nil)
}

// CheckSetOffline returns the error that [SetOffline] would return for marking the instances. data must be
// the text that t was parsed from.
func (t *Topology) CheckSetOffline(data []byte, ids []string) error {
	_, _, err := edit(t, t.File, data, ids, new(true))
	return err
}

// edit marks instances, or removes them if offline is nil. t is the parsed data, or nil.
func edit(t *Topology, name string, data []byte, ids []string, offline *bool) (_ []byte, changed []string, err error) {
	for _, id := range ids {
		if t == nil {
			if t, err = Parse(name, data); err != nil {
				return nil, nil, err
			}
		}

		if offline == nil && t.Instance(id) == nil {
			continue
		}

		in, err := t.uniqueInstance(id)
		if err != nil {
			return nil, nil, err
		}

		if offline != nil && in.Offline == *offline {
			continue
		}

		if data, err = t.editEntry(data, in, offline); err != nil {
			return nil, nil, err
		}

		changed = append(changed, in.ID)
		t = nil // the edit has moved lines
	}

	return data, changed, nil
}

// editEntry changes the lines of one instance. It verifies that the new text decodes to the same values as
// the old text with the change applied to them.
func (t *Topology) editEntry(data []byte, in *Instance, offline *bool) ([]byte, error) {
	refuse := func(why, advice string) error {
		return &FixableError{Err: fmt.Errorf("%s:%d: %s %s", t.File, in.Line, in.ID, why), Advice: advice}
	}

	if in.at.inBrackets {
		return nil, refuse("is in an inline list ("+in.at.section+"), which ebb does not edit",
			`write each instance as a block that starts with "- host:"`)
	}

	lines := strings.SplitAfter(strings.TrimSuffix(string(data), "\n")+"\n", "\n")
	head, dash, end := in.lineRange(lines)

	want, sections := t.decodeGeneric(data)
	list, _ := sections[in.at.section].([]any)
	if in.at.index >= len(list) {
		return nil, refuse("is in a file that ebb cannot edit", "edit the entry manually")
	}

	advice := "remove the entry manually"

	if offline == nil {
		lines = slices.Delete(lines, head, end)
		sections[in.at.section] = slices.Delete(list, in.at.index, in.at.index+1)
	} else {
		mark := fmt.Sprint("offline: ", *offline)
		advice = fmt.Sprintf("add %q to the entry manually", mark)
		lines = slices.Replace(lines, dash, end, applyMark(strings.Join(lines[dash:end], ""), mark))

		if entry, ok := list[in.at.index].(map[string]any); ok {
			entry["offline"] = *offline
		}
	}

	edited := []byte(strings.Join(lines, ""))
	if !bytes.HasSuffix(data, []byte("\n")) {
		edited = bytes.TrimSuffix(edited, []byte("\n"))
	}

	got, gotSections := t.decodeGeneric(edited)

	maps.DeleteFunc(sections, normalizeSection)
	maps.DeleteFunc(gotSections, normalizeSection)

	if !reflect.DeepEqual(want, got) {
		return nil, refuse("cannot be edited without changing other entries", advice)
	}

	return edited, nil
}

// decodeGeneric decodes data without a schema, and returns the document and its sections. Both are nil for
// invalid YAML.
func (t *Topology) decodeGeneric(data []byte) (all, sections map[string]any) {
	if yaml.Unmarshal(data, &all) != nil {
		return nil, nil
	}

	if !t.Meta {
		return all, all
	}

	sections, _ = all["topology"].(map[string]any)

	return all, sections
}

// normalizeSection deletes "offline: false" from the entries of a section, and reports whether the section
// is empty. tiup treats both as absent.
func normalizeSection(_ string, section any) bool {
	list, isList := section.([]any)

	for _, item := range list {
		if entry, _ := item.(map[string]any); entry["offline"] == false {
			delete(entry, "offline")
		}
	}

	return section == nil || isList && len(list) == 0
}

// lineRange returns the indexes of the first comment line above an entry, of its first line, and of the
// line after it. Comments above the first entry usually describe the section, so they are excluded, as is
// a commented-out entry.
func (in *Instance) lineRange(lines []string) (head, dash, end int) {
	indent := func(i int) int { return len(lines[i]) - len(strings.TrimLeft(lines[i], " ")) }
	starts := func(i int, with string) bool { return strings.HasPrefix(lines[i][indent(i):], with) }

	dash = min(in.Line, len(lines)) - 1 // yaml.v3 recognizes more line breaks than "\n"
	for dash > 0 && !starts(dash, "-") {
		dash--
	}

	end = dash + 1

scan:
	for i := end; i < len(lines); i++ {
		switch deeper := indent(i) > indent(dash); {
		case strings.TrimSpace(lines[i]) == "":
		case starts(i, "#") && (!deeper || i > end): // part of the entry only if the entry continues
		case deeper:
			end = i + 1
		default:
			break scan
		}
	}

	for head = dash; in.at.index > 0 && head > 0 && starts(head-1, "#") && indent(head-1) == indent(dash); {
		head--
		if disabledEntry.MatchString(lines[head]) {
			return dash, dash, end
		}
	}

	return head, dash, end
}

// Parts of the text of an entry.
var (
	disabledEntry = regexp.MustCompile(`^\s*#+\s*-\s`)
	ownMark       = regexp.MustCompile(`(?m)^ *offline: true\r?\n|\A( *- +(?:&\S+ +)?\{)offline: true, `)
	otherMark     = regexp.MustCompile(`(?m)^([^#\n]*?)"?\boffline"?: *[\w~]*`)
	openingBrace  = regexp.MustCompile(`^ *- +(&\S+ +)?\{`)
	hostLine      = regexp.MustCompile(`(?m)^([ -]*)['"]?host['"]? *:.*?(\r?\n)`)
)

// applyMark returns the text of an entry with the given mark. If the entry has "offline: true" in the form
// that ebb writes, that text is deleted instead, which restores the original.
func applyMark(entry, mark string) string {
	host := hostLine.FindStringSubmatch(entry)

	switch {
	case ownMark.MatchString(entry):
		return ownMark.ReplaceAllString(entry, "$1")
	case otherMark.MatchString(entry):
		return otherMark.ReplaceAllString(entry, "${1}"+mark)
	case host != nil && !openingBrace.MatchString(entry):
		return strings.Replace(entry, host[0], host[0]+strings.Repeat(" ", len(host[1]))+mark+host[2], 1)
	}

	return openingBrace.ReplaceAllString(entry, "${0}"+mark+", ")
}
