package diagnose

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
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

	"ebb/internal/cluster"
)

// maxBundle bounds what Import reads.
const maxBundle = 256 << 20

// ErrFormat is wrapped for a file that is no bundle, or one of a later program.
var ErrFormat = errors.New("read bundle")

// Import reads what Export wrote. What is missing in it counts as unread.
func Import(r io.Reader) (*Evidence, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxBundle+1))
	if err != nil {
		return nil, fmt.Errorf("read bundle: %w", err)
	}

	var ev Evidence
	switch err := json.Unmarshal(data, &ev); {
	case len(data) > maxBundle:
		return nil, fmt.Errorf("%w: it is larger than %d MiB", ErrFormat, maxBundle>>20)
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrFormat, err)
	case ev.Format == 0 || ev.Snapshot == nil:
		return nil, fmt.Errorf("%w: it has no format number or no snapshot: not written by ebb diagnose --bundle",
			ErrFormat)
	case ev.Format > EvidenceFormat:
		return nil, fmt.Errorf("%w: it has format %d, this program knows %d", ErrFormat, ev.Format, EvidenceFormat)
	}

	return &ev, nil
}

// Export writes the evidence as JSON for others to judge: without logins, Region keys, hosts,
// names and values of labels. Each has a word of its own instead, the same one wherever it
// occurs. Ids, numbers, states and settings stay: they are what the rules go by.
func Export(w io.Writer, ev *Evidence) error {
	data, err := json.Marshal(ev)
	if err != nil {
		return fmt.Errorf("write bundle: %w", err)
	}

	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()

	var all any
	if err := decoder.Decode(&all); err != nil {
		return fmt.Errorf("write bundle: %w", err)
	}

	a := &aliases{words: make(map[string]string), count: make(map[string]int)}
	for i := range ev.Snapshot.Stores {
		a.address(ev.Snapshot.Stores[i].Address) // host-1 is the first store
	}

	for i := range ev.Snapshot.Rules {
		a.keys = append(a.keys, ev.Snapshot.Rules[i].StartKey, ev.Snapshot.Rules[i].EndKey)
	}

	for i := range ev.LabelRules {
		for _, r := range ev.LabelRules[i].Ranges {
			a.keys = append(a.keys, r.Start, r.End)
		}
	}

	slices.SortFunc(a.keys, bytes.Compare)
	a.keys = slices.CompactFunc(a.keys, bytes.Equal)
	all = a.hide(all, "", "", a.field)
	all = a.hide(all, "", "", a.text)
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", " ")

	if err := encoder.Encode(all); err != nil {
		return fmt.Errorf("write bundle: %w", err)
	}

	return nil
}

// aliases gives everything that is hidden a word of its own.
type aliases struct {
	words map[string]string
	count map[string]int
	keys  [][]byte // of Regions, in order; each becomes its rank, so that ranges compare alike
}

func (a *aliases) of(kind, secret string) string {
	if secret == "" {
		return ""
	}

	key := kind + "\x00" + secret
	if a.words[key] == "" {
		a.count[kind]++
		a.words[key] = fmt.Sprintf("%s-%d", kind, a.count[kind])
	}

	return a.words[key]
}

// address hides the host of "host:port", or of a URL.
func (a *aliases) address(address string) string {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		return u.Scheme + "://" + a.address(u.Host)
	}

	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return a.of("host", strings.Trim(address, "[]"))
	}

	return net.JoinHostPort(a.of("host", host), port)
}

// hide changes all strings in a JSON value. Each is named by its field, and that by the list
// or the object that has it; ids in between do not count.
func (a *aliases) hide(v any, parent, field string, change func(parent, field, text string) string) any {
	switch v := v.(type) {
	case map[string]any:
		if key, is := v["key"].(string); is && slices.ContainsFunc(openLabels, func(open string) bool {
			return strings.EqualFold(key, open)
		}) {
			return v
		}

		for _, name := range slices.Sorted(maps.Keys(v)) {
			if name[0] >= '0' && name[0] <= '9' {
				v[name] = a.hide(v[name], parent, field, change)
			} else {
				v[name] = a.hide(v[name], field, name, change)
			}
		}
	case []any:
		for i := range v {
			v[i] = a.hide(v[i], parent, field, change)
		}
	case string:
		return change(parent, field, v)
	}

	return v
}

// openLabels have values that PD itself gives a meaning to.
var openLabels = []string{cluster.EngineLabel, "engine_role", cluster.SpecialUseLabel, "schedule"}

// field hides what a field is known to hold.
func (a *aliases) field(parent, field, text string) string {
	switch parent + "." + field {
	case "hosts.name", "nodes.id":
		return a.address(text)
	case "tables.name":
		return a.of("table", text)
	case "region_labels.id": // "schema/DATABASE/TABLE"
		return a.of("label-rule", text)
	case "members.name", "leader.name", "health.name":
		return a.of("member", text)
	}

	switch field {
	case "address", "peer_address", "status_address", "client_urls", "hosts":
		return a.address(text)
	case "value", "values":
		return a.of("label", text)
	case "unit", "unmounted", "full":
		return a.of(field, text)
	case "deploy_path", "dashboard_url", "text", "invalid_address":
		return strings.Repeat("-", min(len(text), 1)) // whether there is one can matter
	case "start_key", "end_key":
		if key, err := base64.StdEncoding.DecodeString(text); err == nil && len(key) > 0 {
			rank, _ := slices.BinarySearchFunc(a.keys, key, bytes.Compare)
			return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, uint32(rank+1)))
		}
	}

	return text
}

// What looks like a host or a key in the texts of other programs.
var (
	anyURL      = regexp.MustCompile(`[a-z]+://[^/\s"]+`)
	anyIPv4     = regexp.MustCompile(`\b\d{1,3}(?:\.\d{1,3}){3}(?::\d+)?\b`)
	anyIPv6     = regexp.MustCompile(`\[?(?:[0-9a-fA-F]{0,4}:){3,}[0-9a-fA-F]{0,4}\]?(?::\d+)?`)
	anyName     = regexp.MustCompile(`\b[a-zA-Z][a-zA-Z0-9-]*(?:\.[a-zA-Z0-9-]+)+\b`)
	versionLike = regexp.MustCompile(`^v\d`)
	anyKey      = regexp.MustCompile(`((?:start_|end_|start|end)?[kK]ey=)[^&\s":]+|( and keys |^split ).*`)
)

// text hides in a text the hosts that are known, and then whatever looks like one.
func (a *aliases) text(parent, field, text string) string {
	if !slices.Contains([]string{"err", "last_error", "brief", "steps", "unsafe_recovery"}, field) &&
		parent != "absent" && parent != "unread" {
		return text
	}

	text = anyKey.ReplaceAllString(text, "$1$2...")
	// The longest first: one host may be the beginning of another.
	for _, key := range slices.SortedFunc(maps.Keys(a.words), func(x, y string) int {
		return cmp.Or(len(y)-len(x), strings.Compare(x, y))
	}) {
		if kind, secret, _ := strings.Cut(key, "\x00"); kind == "host" || kind == "member" {
			text = strings.ReplaceAll(text, secret, a.words[key])
		}
	}

	text = anyURL.ReplaceAllString(text, "URL")
	text = anyIPv4.ReplaceAllString(text, "HOST")
	text = anyIPv6.ReplaceAllString(text, "HOST")

	return anyName.ReplaceAllStringFunc(text, func(name string) string {
		if versionLike.MatchString(name) {
			return name
		}

		return "HOST"
	})
}
