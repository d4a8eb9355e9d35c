package topology

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Each mark is set, set again, which must change nothing, and cleared.
func TestSetOffline(t *testing.T) {
	for _, tc := range []struct{ name, before, after, cleared string }{
		{name: "block",
			before: "tikv_servers:\n  # first\n  - host: a # main\n    # the port\n    port: 20160\n\n  - host: b\n",
			after:  "tikv_servers:\n  # first\n  - host: a # main\n    offline: true\n    # the port\n    port: 20160\n\n  - host: b\n"},
		{
			name:   "no final newline",
			before: "tikv_servers:\n- host: a",
			after:  "tikv_servers:\n- host: a\n  offline: true",
		},
		{
			name:   "CRLF",
			before: "tikv_servers:\r\n  - host: a\r\n    port: 1\r\n",
			after:  "tikv_servers:\r\n  - host: a\r\n    offline: true\r\n    port: 1\r\n",
		},
		{
			name:   "host not first, anchor",
			before: "tikv_servers:\n  - &a\n    port: 1\n    'host': a\n",
			after:  "tikv_servers:\n  - &a\n    port: 1\n    'host': a\n    offline: true\n",
		},
		{name: "over a merged true",
			before:  "x: &kv {offline: false}\ntikv_servers:\n  - <<: *kv\n    host: a\n",
			after:   "x: &kv {offline: false}\ntikv_servers:\n  - <<: *kv\n    host: a\n    offline: true\n",
			cleared: "x: &kv {offline: false}\ntikv_servers:\n  - <<: *kv\n    host: a\n"},
		{
			name:   "meta",
			before: "user: tidb\ntopology:\n  tikv_servers:\n  - host: a\n",
			after:  "user: tidb\ntopology:\n  tikv_servers:\n  - host: a\n    offline: true\n",
		},
		{
			name:   "braces",
			before: "tikv_servers:\n- {host: a, port: 1}\n",
			after:  "tikv_servers:\n- {offline: true, host: a, port: 1}\n",
		},
		{
			name:   "the mark in a comment",
			before: "tikv_servers:\n- host: a # offline: true, once it is empty\n",
			after:  "tikv_servers:\n- host: a # offline: true, once it is empty\n  offline: true\n",
		},
		{
			name:   "braces, and the mark in a comment",
			before: "tikv_servers:\n- {host: a} # {offline: true, later}\n",
			after:  "tikv_servers:\n- {offline: true, host: a} # {offline: true, later}\n",
		},
		{
			name:   "false by hand",
			before: "tikv_servers:\n- host: a\n  offline: false # not yet\n",
			after:  "tikv_servers:\n- host: a\n  offline: true # not yet\n",
		},
		{
			name:    "mark first",
			before:  "tikv_servers:\n- offline: No\n  host: a\n",
			after:   "tikv_servers:\n- offline: true\n  host: a\n",
			cleared: "tikv_servers:\n- offline: false\n  host: a\n",
		},
	} {
		id := mustParse(t, "t.yaml", tc.before).Stores()[0].ID

		edited, changed, err := SetOffline("t.yaml", []byte(tc.before), []string{id}, true)
		if err != nil || string(edited) != tc.after || !slices.Equal(changed, []string{id}) {
			t.Errorf("%s: changed %q, %v, got:\n%s\nwant:\n%s", tc.name, changed, err, edited, tc.after)
			continue
		}

		if again, changed, err := SetOffline("t.yaml", edited, []string{id, id}, true); err != nil ||
			len(changed) > 0 || !bytes.Equal(again, edited) {
			t.Errorf("%s: second time: changed %q, %v:\n%s", tc.name, changed, err, again)
		}

		if tc.cleared == "" {
			tc.cleared = tc.before
		}

		if cleared, _, err := SetOffline("t.yaml", edited, []string{id}, false); err != nil ||
			string(cleared) != tc.cleared {
			t.Errorf("%s: cleared: %v, got:\n%s\nwant:\n%s", tc.name, err, cleared, tc.cleared)
		}
	}
}

func TestRemove(t *testing.T) {
	for _, tc := range []struct{ name, ids, before, after string }{
		{"block", "b:20160",
			"tikv_servers:\n  # docs\n  - host: a # main\n    # of a\n\n  # of b\n  # too\n  - host: b\n    port: 20160\n    # log_dir: /x\n\n  # of c\n  - host: c\n",
			"tikv_servers:\n  # docs\n  - host: a # main\n    # of a\n\n\n  # of c\n  - host: c\n"},
		{
			"first keeps the comments above",
			"a:20160",
			"tikv_servers:\n  # docs\n  - host: a\n    # of a\n  # of b\n  - host: b\n",
			"tikv_servers:\n  # docs\n  # of b\n  - host: b\n",
		},
		{"comments that are not of the entry", "b:20160",
			"tikv_servers:\n- host: a\n  # of a\n# far\n\n# of b\n- host: b\n\n  # after a blank line\n# end\npd_servers: []\n",
			"tikv_servers:\n- host: a\n  # of a\n# far\n\n\n  # after a blank line\n# end\npd_servers: []\n"},
		{
			"an entry commented out stays",
			"b:20160",
			"tikv_servers:\n- host: a\n# - host: old\n#   port: 1\n- host: b\n",
			"tikv_servers:\n- host: a\n# - host: old\n#   port: 1\n",
		},
		{
			"comments inside, out of place",
			"b:20160",
			"tikv_servers:\n- host: a\n- host: b\n# port\n\n  port: 20160\n- host: c\n",
			"tikv_servers:\n- host: a\n- host: c\n",
		},
		{"the last one", "a:20160",
			"tikv_servers: # kv\n  # docs\n  - host: a\n    port: 20160\n\n# pd\npd_servers:\n  - host: p\n",
			"tikv_servers: # kv\n  # docs\n\n# pd\npd_servers:\n  - host: p\n"},
		{"the last one of all", "a:20160", "tikv_servers:\n- host: a", "tikv_servers:"},
		{
			"meta",
			"b:20160",
			"topology:\n  tikv_servers:\n  - host: a\n  - host: b\n# version\ntidb_version: v8\n",
			"topology:\n  tikv_servers:\n  - host: a\n# version\ntidb_version: v8\n",
		},
		{
			"CRLF",
			"a:20160",
			"tikv_servers:\r\n  - host: a\r\n    port: 20160\r\n\r\n  - host: b\r\n",
			"tikv_servers:\r\n\r\n  - host: b\r\n",
		},
		{
			"dash alone",
			"b:20160",
			"tikv_servers:\n  -\n    host: a\n  # of b\n  - # b\n\n    # inside\n    host: b\n  -\n    host: c\n",
			"tikv_servers:\n  -\n    host: a\n  -\n    host: c\n",
		},
		{
			"nested lists",
			"a:20160",
			"tikv_servers:\n- config:\n    x:\n    - - 1\n      - 2\n    - y\n  host: a\n- host: b\n",
			"tikv_servers:\n- host: b\n",
		},
		{
			"text of several lines",
			"a:20160",
			"tikv_servers:\n- host: a\n  source: |\n    one\n\n    two\n# of b\n- host: b\n",
			"tikv_servers:\n# of b\n- host: b\n",
		},
		{
			"braces",
			"b:20160",
			"tikv_servers:\n- {host: a}\n- {host: b,\n  port: 20160}\n",
			"tikv_servers:\n- {host: a}\n",
		},
		{
			"merge keys",
			"b:20160",
			"x: &kv {port: 20160}\ntikv_servers:\n- host: a\n- <<: *kv\n  host: b\n",
			"x: &kv {port: 20160}\ntikv_servers:\n- host: a\n",
		},
		{
			"the entry is an alias",
			"a:20160",
			"x: &kv {host: a}\ntikv_servers:\n- host: b\n- *kv\n",
			"x: &kv {host: a}\ntikv_servers:\n- host: b\n",
		},
		{
			"end of the document",
			"b:20160",
			"---\ntikv_servers:\n- host: a\n- host: b\n  # of b\n...\n# end\n",
			"---\ntikv_servers:\n- host: a\n...\n# end\n",
		},
		{"several, one of them gone", "B:20160,gone:1,a:20160,a:9000,b:20160",
			"tikv_servers:\n  # docs\n  - host: a\n  # of b\n  - host: b\n  # of c\n  - host: c\ntiflash_servers:\n  - host: a\n",
			"tikv_servers:\n  # docs\n  # of c\n  - host: c\ntiflash_servers:\n"},
	} {
		ids := strings.Split(tc.ids, ",")
		edited, removed, err := Remove("t.yaml", []byte(tc.before), ids)
		if err != nil || string(edited) != tc.after || !SameAddress(removed[0], ids[0]) {
			t.Errorf("%s: removed %q, %v, got:\n%s\nwant:\n%s", tc.name, removed, err, edited, tc.after)
		}

		if again, removed, err := Remove("t.yaml", edited, ids); err != nil || len(removed) > 0 ||
			!bytes.Equal(again, edited) {
			t.Errorf("%s: second time: removed %q, %v:\n%s", tc.name, removed, err, again)
		}
	}
}

// An entry that cannot be edited alone is an error.
func TestEditRefused(t *testing.T) {
	const others = "t.yaml:2: a:20160 cannot be edited without changing other entries"

	for text, want := range map[string]string{
		"tikv_servers: [\n  {host: a},\n  {host: b}]\n":                                           "t.yaml:2: a:20160 is in an inline list",
		"tikv_servers:\n- &kv\n  host: a\n- <<: *kv\n  host: b\n":                                 others,
		"x_servers: &all\n- host: a\ntikv_servers: *all\n":                                        others,
		"tikv_servers:\n- host: a\n- host: A\n":                                                   "has this address on line 2 and on line 3",
		"tikv_servers:\n- {host: a, advertise_addr: 'x:1'}\n- {host: b, advertise_addr: 'X:1'}\n": "on line 2 and on line 3",
		"tikv_servers: [\n": "t.yaml:1: did not find expected node content",
	} {
		_, _, markErr := SetOffline("t.yaml", []byte(text), []string{"a:20160"}, true)
		_, _, removeErr := Remove("t.yaml", []byte(text), []string{"a:20160"})

		if got := fmt.Sprint(markErr, removeErr); strings.Count(got, want) != 2 {
			t.Errorf("%q: %s", text, got)
		}
	}
}

// Every store of the corpus can be marked and removed, except for these.
func TestCorpusIsEditable(t *testing.T) {
	uneditable := []string{
		"nulls.yaml 10.13.0.4:20160",  // "offline: !!bool true"
		"odd.yaml 10.16.0.4:20160",    // "? host"
		"anchors.yaml 10.5.0.5:20160", // others use its anchor
	}

	for name, data := range corpus(t, "corpus") {
		for _, in := range mustParse(t, name, string(data)).Stores() {
			_, _, markErr := SetOffline(name, data, []string{in.ID}, !in.Offline)
			_, _, removeErr := Remove(name, data, []string{in.ID})

			err := errors.Join(markErr, removeErr)
			if (err != nil) != (in.at.inBrackets || slices.Contains(uneditable, name+" "+in.ID)) {
				t.Errorf("%s %s: %v", name, in.ID, err)
			}
		}
	}
}

// In any file, an edit changes one entry, and only adds or only removes bytes.
func FuzzEdit(f *testing.F) {
	for _, data := range corpus(f, "corpus") {
		f.Add(data)
	}

	for _, text := range []string{
		"", "\xef\xbb\xbf", "tikv_servers: [host: a]", "tikv_servers:\n  - {<<: *x}\n", "? [a]\n: b\n",
		"x: &a [*a]\n", "a: &a {<<: *a}\n",
		"tikv_servers:\n- ? host\n  : a\n", "tikv_servers:\r- host: a\r", "tikv_servers:\u2028- host: a\u0085",
		"tikv_servers:\n- !!map {host: !!str a}\n",
		"tikv_servers:\n- host: a\n  offline: &x false\n", "tikv_servers:\n- host: \"a\n\n    \"\n",
		"tikv_servers:\n- host: >\n   a\n\n\n",
		"tikv_servers:\n- host: a\n  source: |\n    x\n# of b\n- host: b\n\n    # deep\n- host: c\n",
		"topology: {tikv_servers: [{host: a}]}", "- - - - ? - ? x",
		"tikv_servers:\n- host: a\n- host: b\n  x: &a !!str \"one\n\n  # \\\"two\n# three\"\n# end\n",
		"tikv_servers:\n- host: a\n  source: |+\n    x\n- host: b\n\n- host: c\n",
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		before, err := Parse("t.yaml", data)
		if err != nil {
			return
		}

		for _, in := range before.Stores() {
			if marked, _, err := SetOffline("t.yaml", data, []string{in.ID}, true); err == nil {
				after := mustParse(t, "t.yaml", string(marked))

				if !after.Instance(in.ID).Offline || !after.IsSubsetOf(before) || !before.IsSubsetOf(after) ||
					!subsequence(data, marked) && !bytes.Contains(data, []byte("offline")) {
					t.Errorf("mark %s: %q", in.ID, marked)
				}
			}

			if rest, _, err := Remove("t.yaml", data, []string{in.ID}); err == nil {
				after := mustParse(t, "t.yaml", string(rest))

				if after.Instance(in.ID) != nil || len(after.Instances) != len(before.Instances)-1 ||
					!after.IsSubsetOf(before) || !subsequence(rest, data) {
					t.Errorf("remove %s: %q", in.ID, rest)
				}
			}
		}
	})
}

// subsequence reports whether part is whole with some bytes removed.
func subsequence(part, whole []byte) bool {
	for _, c := range whole {
		if len(part) > 0 && part[0] == c {
			part = part[1:]
		}
	}

	return len(part) == 0
}
