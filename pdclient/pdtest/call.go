package pdtest

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Call is a request that reached the leader's handlers.
type Call struct {
	Method string
	Path   string // below /pd/api/v1
	Query  url.Values
	Body   string
}

// String returns text such as "DELETE /store/4" or "POST /config?ttlSecond=60", with
// sorted query keys.
func (c Call) String() string {
	s := c.Method + " " + c.Path
	if len(c.Query) > 0 {
		s += "?" + c.Query.Encode()
	}

	return s
}

// Calls returns all calls so far.
func (pd *PD) Calls() []Call {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return slices.Clone(pd.calls)
}

// IsWrite is true for all that is not GET. Of etcd, where reads are POST too, it is true
// for transactions, but not for those on the keys that ebb has for itself below /ebb/.
func (c Call) IsWrite() bool {
	if strings.HasPrefix(c.Path, etcdPrefix) {
		return c.Path == etcdPrefix+"kv/txn" && !strings.Contains(c.Body, "L2ViYi9") // "/ebb/" in base64
	}

	return c.Method != http.MethodGet
}

// Writes returns the calls that write, as strings.
func (pd *PD) Writes() []string {
	var out []string
	for _, c := range pd.Calls() {
		if c.IsWrite() {
			out = append(out, c.String())
		}
	}

	return out
}

// Made counts the calls that match a method and a path, without the query. "*" in the path
// matches any text.
func (pd *PD) Made(pattern string) int {
	n := 0
	for _, c := range pd.Calls() {
		if matches(pattern, c.Method+" "+c.Path) {
			n++
		}
	}

	return n
}

// ExpectWrites fails the test unless exactly these writes were made, in this
// order; none means that nothing was changed.
func (pd *PD) ExpectWrites(t testing.TB, want ...string) {
	t.Helper()

	if got := pd.Writes(); !slices.Equal(got, want) {
		t.Errorf("pd got the writes\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

// matches reports whether s matches a pattern, in which "*" matches any text.
func matches(pattern, s string) bool {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$").MatchString(s)
}
