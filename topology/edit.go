package topology

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// editError is returned if an edit would change more than it should.
type editError struct{ place, reason, advice string }

func (e *editError) Error() string { return e.place + ": " + e.reason }

// Hint says how to edit the file by hand.
func (e *editError) Hint() string { return e.advice }

// SetOffline sets or clears tiup's mark "offline: true" on the instances with the given
// ids. It returns the new text, and the ids whose mark has changed. name is used in
// messages.
//
// Only the line of the mark is added or removed. If that would change another entry too, or
// an entry is in a list in brackets, SetOffline returns an error.
func SetOffline(name string, data []byte, ids []string, offline bool) (edited []byte, changed []string, err error) {
	t, err := Parse(name, data)
	if err != nil {
		return nil, nil, err
	}

	var marked []*Instance
	for _, id := range ids {
		in, err := t.only(id)
		if err != nil {
			return nil, nil, err
		}

		if in.Offline != offline {
			in.Offline = offline
			marked = append(marked, in)
		}
	}

	mark := func(list []any, i int) []any {
		if entry, ok := list[i].(map[string]any); ok {
			entry["offline"] = offline
		}

		return list
	}

	text := fmt.Sprintf("\"offline: %t\"", offline)

	return t.edit(data, marked, func(in *Instance, data []byte) []byte { return in.mark(data, offline) }, mark,
		"marked "+text, "write "+text+" into the entry by hand")
}

// edit changes the lines of some instances, and returns their ids. It parses the text before
// and after each change, and compares what it means with the old meaning after change. done
// and advice are for an instance that cannot be changed alone.
func (t *Topology) edit(
	data []byte,
	chosen []*Instance,
	lines func(*Instance, []byte) []byte,
	change func(list []any, i int) []any,
	done, advice string,
) (edited []byte, ids []string, err error) {
	for _, in := range chosen {
		ids = append(ids, in.ID)
	}

	// The last one first, so that an edit does not move the lines of the next one.
	slices.SortFunc(chosen, func(a, b *Instance) int { return cmp.Compare(b.Line, a.Line) })

	for _, in := range chosen {
		place := fmt.Sprintf("%s:%d", t.File, in.Line)

		if in.list.Style&yaml.FlowStyle != 0 {
			return nil, nil, &editError{place,
				fmt.Sprintf("%s is in a list in brackets (%s), which ebb does not edit", in.ID, in.section),
				`write each instance on lines of its own that begin with "- host:"`}
		}

		edited := lines(in, data)
		if !reflect.DeepEqual(t.meaning(data, in, change), t.meaning(edited, nil, nil)) {
			return nil, nil, &editError{place, in.ID + " cannot be " + done + " without changing other entries", advice}
		}

		data = edited
	}

	return data, ids, nil
}

// mark returns the text with the mark of one instance changed.
func (in *Instance) mark(data []byte, offline bool) []byte {
	lines, word, end := strings.SplitAfter(string(data), "\n"), fmt.Sprint(offline), "\n"
	if strings.HasSuffix(lines[0], "\r\n") {
		end = "\r\n"
	}

	lines = append(lines, make([]string, in.node.Line)...) // yaml.v3 knows more line breaks than these
	line := func(n *yaml.Node) *string { return &lines[min(n.Line, len(lines))-1] }

	// put replaces the text at a node, if it is there.
	put := func(at *yaml.Node, old, text string) bool {
		l := line(at)
		i := min(at.Column-1, len(*l))
		found := strings.HasPrefix((*l)[i:], old)
		if found {
			*l = (*l)[:i] + text + (*l)[i+len(old):]
		}

		return found
	}

	fields := make(map[string][2]*yaml.Node)
	for i := 0; i+1 < len(in.node.Content); i += 2 {
		fields[in.node.Content[i].Value] = [2]*yaml.Node(in.node.Content[i : i+2])
	}

	own, marked := fields["offline"]

	host, named := fields["host"]
	switch {
	case marked && strings.TrimSpace(*line(own[0])) == "offline: true":
		*line(own[0]) = ""
	case marked && put(own[0], "offline: true, ", ""):
	case marked:
		put(own[1], own[1].Value, word)
	case in.node.Style&yaml.FlowStyle != 0:
		put(in.node, "{", "{offline: "+word+", ")
	case named:
		l := line(host[1])
		mark := strings.Repeat(" ", host[0].Column-1) + "offline: " + word

		if strings.HasSuffix(*l, "\n") {
			*l += mark + end
		} else {
			*l += end + mark
		}
	}

	return []byte(strings.Join(lines, ""))
}

// Remove removes the instances with the given ids from a topology. It returns the new text
// and the ids that it removed. An id that the file does not have is no error, so that an
// interrupted run can be repeated.
//
// The lines of the entries are removed, with the comments in them and directly above them.
// Comments above the first entry of a section stay, because they are mostly about the
// section; so do entries that are commented out. Errors are those of SetOffline.
func Remove(name string, data []byte, ids []string) (edited []byte, removed []string, err error) {
	t, err := Parse(name, data)
	if err != nil {
		return nil, nil, err
	}

	var leaving []*Instance
	for _, id := range ids {
		in := t.Instance(id)
		if in == nil || slices.Contains(leaving, in) {
			continue
		}

		if err := t.onlyOne(in); err != nil {
			return nil, nil, err
		}

		leaving = append(leaving, in)
	}

	return t.edit(data, leaving, (*Instance).cut, func(list []any, i int) []any { return slices.Delete(list, i, i+1) },
		"taken out", "take the entry out by hand")
}

// disabledEntry is an entry of a list that is commented out.
var disabledEntry = regexp.MustCompile(`^\s*#+\s*-\s`)

// cut returns the text without the lines of an instance.
func (in *Instance) cut(data []byte) []byte {
	lines := bytes.SplitAfter(data, []byte("\n"))
	indent := func(i int) int { return len(lines[i]) - len(bytes.TrimLeft(lines[i], " ")) }
	starts := func(i int, prefix string) bool { return strings.HasPrefix(strings.TrimSpace(string(lines[i])), prefix) }
	blank := func(i int) bool { return len(bytes.TrimSpace(lines[i])) == 0 }

	dash := min(in.node.Line, len(lines)) - 1
	for dash > 0 && !starts(dash, "-") {
		dash--
	}

	end := dash + 1
	for i := end; i < len(lines) && (blank(i) || starts(i, "#") || indent(i) > indent(dash)); i++ {
		// A comment after a blank line does not belong to the entry, unless more lines of
		// the entry follow.
		if !blank(i) && indent(i) > indent(dash) && (i == end || !starts(i, "#")) {
			end = i + 1
		}
	}

	head := dash
	for in.index > 0 && head > 0 && starts(head-1, "#") && indent(head-1) == indent(dash) {
		if head--; disabledEntry.Match(lines[head]) {
			head = dash
			break
		}
	}

	return bytes.Join(slices.Concat(lines[:head], lines[end:]), nil)
}

// meaning parses a text and applies a change to the entry of an instance, if one is given.
// Texts that cannot be parsed are never equal.
func (t *Topology) meaning(data []byte, in *Instance, change func(list []any, index int) []any) any {
	var all map[string]any
	if yaml.Unmarshal(data, &all) != nil {
		return math.NaN()
	}

	sections := all
	if t.Meta {
		sections, _ = all["topology"].(map[string]any)
	}

	if in != nil {
		if list, ok := sections[in.section].([]any); ok && in.index < len(list) {
			sections[in.section] = change(list, in.index)
		}
	}

	// To tiup, a section without entries is the same as no section, and "offline: false" the
	// same as nothing.
	maps.DeleteFunc(sections, func(_ string, v any) bool {
		list, ok := v.([]any)
		for _, item := range list {
			if entry, ok := item.(map[string]any); ok && entry["offline"] == false {
				delete(entry, "offline")
			}
		}

		return v == nil || ok && len(list) == 0
	})

	return all
}
