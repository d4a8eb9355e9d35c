package validate

import (
	"slices"
	"strings"
	"testing"
	"unicode"
)

// hostile are values that no validator of names accepts.
var hostile = []string{
	"", "-oProxyCommand=id", "$(touch pwned)", "`id`", "a;b", "a b", "a'b", `a"b`, `a\b`, "a#b", "a&b", "a*",
	"a,b", "a=b", "a\n", "a\x00", "a\x1b[2J", "a\u202e", "a\ufe0f", "\u3164", "a\xff", "..", "../a",
	strings.Repeat("a", 256),
}

var validators = []struct {
	name           string
	check          func(string) error
	valid, invalid []string
}{
	{
		"Host", Host,
		[]string{"10.0.1.7", "tikv-1.example.com.", "db_1", "存储-1", "::1", "fe80::1%eth0", "::ffff:10.0.1.7"},
		[]string{"[::1]", "a:22", "root@a", "fe80::1%$(id)", "a%h", "a/b"},
	},
	{
		"Address", Address,
		[]string{"10.0.1.7:20160", "[::1]:1", "[fe80::1%eth0]:65535", "tikv-0.tikv-peer.db.svc:20160"},
		[]string{"a", "a:", ":1", "a:0", "a:65536", "a:+1", "a:http", "a:000001", "[a]:1", "::1:1", "-a:1", "$(id):1"},
	},
	{
		"URL", URL,
		[]string{"http://10.0.1.2:2380", "https://[::1]:2379"},
		[]string{"10.0.1.2:2380", "file://a:1", "http://a", "http://u@a:1", "http://a:1/b", "http://a:1#'"},
	},
	{
		"Unit", Unit,
		[]string{"tikv-20160.service", "node_exporter-9100.service", "tikv-cdc-8600.service"},
		[]string{"sshd.service", "tikv-*.service", "tikv-20160", "../tikv-1.service", "-tikv-1.service"},
	},
	{
		"Path", Path,
		[]string{"/", "/data/tikv-20160", "/data/my disk/数据", "/data/it's $HOME/*", "/data/..a", "/data/-rf"},
		[]string{"data", "/data/../etc", "/data/", "//data", "/data/./a", "/a\nb", "/a\tb", "/a\u200b", "/a\xff"},
	},
	{
		"MemberName", MemberName,
		[]string{"pd-10.0.1.2-2379", "pd-fe80::1%eth0-2379", "pd_1", "北京-1"},
		[]string{"pd-1#' /dev/null; id; false #", "pd/1"},
	},
	{"User", User, []string{"tidb", "_svc", "first.last@example.com"}, []string{"a/b", "a%h"}},
}

func TestValidators(t *testing.T) {
	for _, v := range validators {
		for _, s := range v.valid {
			if err := v.check(s); err != nil {
				t.Errorf("%s(%q) = %v, want nil", v.name, s, err)
			}
		}

		for _, s := range slices.Concat(v.invalid, hostile) {
			if v.check(s) == nil {
				t.Errorf("%s(%q) = nil, want an error", v.name, s)
			}
		}
	}
}

func TestPort(t *testing.T) {
	for port, want := range map[int]bool{-1: false, 0: false, 1: true, 65535: true, 65536: false} {
		if err := Port(port); (err == nil) != want {
			t.Errorf("Port(%d) = %v, want valid = %v", port, err, want)
		}
	}
}

// A valid value is neither an option nor a terminal command, and only a path can contain shell
// syntax. The error for an invalid value is safe to print.
func FuzzValidators(f *testing.F) {
	for _, v := range validators {
		for _, s := range slices.Concat(v.valid, v.invalid) {
			f.Add(s)
		}
	}

	for _, s := range hostile {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		for _, v := range validators {
			if err := v.check(s); err != nil {
				if strings.ContainsFunc(err.Error(), unicode.IsControl) {
					t.Errorf("%s: error %q contains a control character", v.name, err)
				}

				continue
			}

			forbidden := " !\"#$&'()*,;<=>?\\^`{|}~"
			if v.name == "Path" {
				forbidden = ""
			}

			if s == "" || s[0] == '-' || strings.ContainsAny(s, forbidden) ||
				strings.ContainsFunc(s, unicode.IsControl) || strings.Contains(s+"/", "/../") {
				t.Errorf("%s accepts %q", v.name, s)
			}
		}
	})
}
