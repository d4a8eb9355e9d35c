package monitoring

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"ebb/topology"
)

// Names of the scrape jobs in which tiup lists stores and hosts (tiup 1.16,
// embed/templates/config/prometheus.yml.tpl). Other jobs belong to the operator, and are never edited.
var (
	tiupJobs = []string{"tikv", "tiflash", "tidb_port_probe", "overwritten-nodes", "monitor_port_probe"}
	pingJob  = regexp.MustCompile(`^blackbox_exporter_(.+)_icmp$`)
)

var errLayout = errors.New("the targets are shared through a YAML alias, or have a layout that ebb cannot edit")

// A span is the range of bytes from start up to, but not including, end.
type span struct{ start, end int }

// An edit collects the spans to delete from a configuration file.
type edit struct {
	text    []byte
	doc     yaml.Node // the parsed text, without the deleted items
	lines   [][]byte
	targets []string
	deleted []span
}

// removeTargets returns the spans of a prometheus.yml that remain without the targets, or nil if the file
// has none of them. It parses the result, and returns errLayout unless only the targets are missing.
func removeTargets(text []byte, targets []string) ([]span, error) {
	e, err := newEdit(text, targets)
	if err != nil {
		return nil, err
	}

	// An alias can hide a target, or share it with a job of the operator. The edit of a copy without aliases
	// shows the required result.
	expanded, err := expandAliases(text)
	if err != nil {
		return nil, err
	}

	want, err := newEdit(expanded, targets)
	if err != nil || want.deleted == nil {
		return nil, err
	}

	kept := e.keptSpans()
	if !decodesAs(join(text, kept), &want.doc) {
		return nil, errLayout
	}

	return kept, nil
}

// newEdit finds the targets in the jobs of tiup. It does not follow aliases.
func newEdit(text []byte, targets []string) (*edit, error) {
	e := &edit{text: text, lines: bytes.SplitAfter(text, []byte("\n")), targets: targets}
	if err := yaml.Unmarshal(text, &e.doc); err != nil {
		return nil, err
	}

	if len(e.doc.Content) == 0 {
		return nil, errors.New("the configuration is empty")
	}

	jobs := field(e.doc.Content[0], "scrape_configs")

	e.deleteItems(jobs, func(job *yaml.Node) bool {
		match := pingJob.FindStringSubmatch(field(job, "job_name").Value)
		return match != nil && e.isTarget(match[1])
	})

	for _, job := range jobs.Content {
		if name := field(job, "job_name").Value; !slices.Contains(tiupJobs, name) && !pingJob.MatchString(name) {
			continue
		}

		for _, group := range field(job, "static_configs").Content {
			e.deleteItems(field(group, "targets"), func(item *yaml.Node) bool { return e.isTarget(item.Value) })
		}
	}

	return e, nil
}

func (e *edit) isTarget(address string) bool {
	return slices.ContainsFunc(e.targets, func(target string) bool { return topology.SameAddress(target, address) })
}

// deleteItems deletes the matching items from a list, and records their spans.
func (e *edit) deleteItems(list *yaml.Node, matches func(*yaml.Node) bool) {
	isFlow := list.Style&yaml.FlowStyle != 0

	list.Content = slices.DeleteFunc(list.Content, func(item *yaml.Node) bool {
		if !matches(item) {
			return false
		}

		if isFlow {
			e.deleted = append(e.deleted, e.flowSpan(item))
			return true
		}

		last := item
		for len(last.Content) > 0 {
			last = last.Content[len(last.Content)-1]
		}

		e.deleted = append(e.deleted, span{e.lineOffset(item.Line), e.lineOffset(last.Line + 1)})

		return true
	})
}

// flowSpan returns the span of a scalar in brackets, with the comma after it.
func (e *edit) flowSpan(item *yaml.Node) span {
	start := e.lineOffset(item.Line)
	line := []rune(string(e.text[start:e.lineOffset(item.Line+1)]))
	start += len(string(line[:min(item.Column-1, len(line))]))

	end := start + len(item.Value)
	if item.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
		end += len(`""`)
	}

	end = min(end, len(e.text))
	if rest, ok := strings.CutPrefix(strings.TrimLeft(string(e.text[end:]), " "), ","); ok {
		end = len(e.text) - len(strings.TrimLeft(rest, " "))
	}

	return span{start, end}
}

// lineOffset returns the offset of a line. The first line is 1.
func (e *edit) lineOffset(line int) (offset int) {
	for _, text := range e.lines[:min(line-1, len(e.lines))] {
		offset += len(text)
	}

	return offset
}

func (e *edit) keptSpans() (kept []span) {
	slices.SortFunc(e.deleted, func(a, b span) int { return a.start - b.start })

	start := 0

	for _, s := range e.deleted {
		if s.start > start {
			kept = append(kept, span{start, s.start})
		}

		start = max(start, s.end)
	}

	return append(kept, span{start, len(e.text)})
}

func join(text []byte, spans []span) (joined []byte) {
	for _, s := range spans {
		joined = append(joined, text[s.start:s.end]...)
	}

	return joined
}

// field returns the value of a key in a mapping, or an empty node.
func field(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; mapping.Kind == yaml.MappingNode && i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}

	return new(yaml.Node)
}

// expandAliases returns the same document without aliases and merge keys.
func expandAliases(text []byte) ([]byte, error) {
	var value any
	if err := yaml.Unmarshal(text, &value); err != nil {
		return nil, err
	}

	return yaml.Marshal(value)
}

// decodesAs reports whether text is valid YAML with the same value as doc. An empty list equals null,
// because a block list becomes null when its last item is deleted.
func decodesAs(text []byte, doc *yaml.Node) bool {
	var got, want any
	if yaml.Unmarshal(text, &got) != nil || doc.Decode(&want) != nil {
		return false
	}

	return reflect.DeepEqual(clearEmptyLists(got), clearEmptyLists(want))
}

// clearEmptyLists replaces each empty list in a decoded value with nil.
func clearEmptyLists(value any) any {
	switch value := value.(type) {
	case map[string]any:
		for key, item := range value {
			value[key] = clearEmptyLists(item)
		}
	case []any:
		if len(value) == 0 {
			return nil
		}

		for i, item := range value {
			value[i] = clearEmptyLists(item)
		}
	}

	return value
}

// formatSpans returns "start:length" for each span, as config.sh takes them.
func formatSpans(spans []span) (args []string) {
	for _, s := range spans {
		args = append(args, fmt.Sprintf("%d:%d", s.start, s.end-s.start))
	}

	return args
}
