package schematest

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// validKey matches snake case, and PD's names of the store limits.
var validKey = regexp.MustCompile(`^([a-z0-9_]+|(add|remove)-peer)$`)

// checkField checks the key of a field.
func (s *source) checkField(f field) {
	where := f.owner.String() + "." + f.Name

	of := f.Type
	for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice {
		of = of.Elem()
	}

	if problem := findKeyProblem(f, of); problem != "" {
		s.t.Errorf("the key of %s is %q: %s", where, f.key, problem)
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
