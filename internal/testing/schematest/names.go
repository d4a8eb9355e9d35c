package schematest

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
)

// replacements has the words that no name in JSON may contain, and the term to use.
var replacements = map[string]string{
	"afterwards": "after", "agreed": "approved", "answer": "result", "answers": "responds", "began": "started",
	"begun": "started", "came back": "up again", "cannot tell": "inconclusive", "census": "peer counts",
	"counts on": "remaining", "cure": "remediation", "cut off": "partitioned", "eta": "time left",
	"fate": "decision", "goal": "target phase", "guard": "check", "heard": "heartbeat", "holds": "blocked",
	"next": "remediation", "outlook": "forecast", "partly": "partial", "proposal": "plan", "receiver": "target",
	"receivers": "targets", "ruling": "decision", "seconds": "ns", "standing still": "stalled", "today": "now",
	"unmoved": "no progress", "verb": "command", "why": "reason", "withheld": "retained",
}

// CheckWords fails the test if a name in JSON contains a word to avoid. where describes the place of the name.
func CheckWords(t testing.TB, where, name string) {
	t.Helper()

	words := " " + strings.NewReplacer("_", " ", "-", " ").Replace(strings.ToLower(name)) + " "

	for avoided, term := range replacements {
		if strings.Contains(words, " "+avoided+" ") {
			t.Errorf("%s is %q: use %q instead of %q", where, name, term, avoided)
		}
	}
}

// validKey matches snake case, and PD's names of the store limits.
var validKey = regexp.MustCompile(`^([a-z0-9_]+|(add|remove)-peer)$`)

// checkField checks the key of a field, and the values that the package of its type declares.
func (s *source) checkField(f field) {
	where := f.owner.String() + "." + f.Name

	of := f.Type
	for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
		of = of.Elem()
	}

	if problem := findKeyProblem(f, of); problem != "" {
		s.t.Errorf("the key of %s is %q: %s", where, f.key, problem)
	}

	CheckWords(s.t, "the key of "+where, f.key)

	for _, value := range s.listValues(of) {
		CheckWords(s.t, fmt.Sprint("a value of ", of), value)
	}
}

// findKeyProblem returns the convention that a field breaks, or "". of is the type of its value or its elements.
func findKeyProblem(f field, of reflect.Type) string {
	ref := reflect.TypeFor[cluster.Ref]()

	switch {
	case !validKey.MatchString(f.key):
		return "use snake case"
	case f.Name == "ClusterID", strings.Contains(f.key, "cluster_id"), (f.key == "cluster") != (of == ref):
		return `identify a cluster only by a cluster.Ref with the key "cluster"`
	case f.owner == ref && f.key == "id" && !slices.Contains(f.options, "string"):
		return "print the cluster ID as a string"
	case f.key == "id" && of == reflect.TypeFor[cluster.StoreID]():
		return `use "store_id"`
	case strings.HasSuffix(f.key, "_ns") != (of == reflect.TypeFor[time.Duration]()):
		return `use the suffix "_ns" for every time.Duration, and for nothing else`
	}

	return ""
}
