package diagnose

import (
	"cmp"
	"slices"

	"ebb/pdclient/cluster"
)

// Cause is a store condition or a reason why Regions are blocked at a scheduling stage.
type Cause struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Title string `json:"title"`

	check func(*analyzer)
}

// Doc returns the path of the cause's documentation, relative to the repository root.
func (c *Cause) Doc() string {
	return "docs/causes/" + c.ID + "-" + c.Name + ".md"
}

// stage is a scheduling stage: a requirement for PD to move a Region, and the causes that violate it.
type stage struct {
	// requirement completes the sentence "could not check that ...". It is empty for storeConditions.
	requirement string

	// refuses is set if a failure of this stage refuses a scale-in, and slows if it only delays one. If
	// neither is set, a failure is only a warning in the preflight checks.
	refuses, slows bool

	// needs lists the data required to rule out any cause of the stage.
	needs  []cluster.Field
	causes []Cause
}

// stages lists the store conditions, then the stages in the order a Region passes them.
var stages = []*stage{&storeConditions, &schedulingStage, &regionStage, &targetStage, &speedStage, &operatorStage}

// harmfulCauses endanger data or availability and outrank other causes. The worst is last.
var harmfulCauses = []string{
	"no-leader-or-majority",
	"forced-too-early",
	"hanging-disk",
	"early-tombstone",
	"unsafe-recovery",
	"removed-store-back",
}

// Catalog returns all causes sorted by ID.
func Catalog() (all []Cause) {
	for _, st := range stages {
		all = append(all, st.causes...)
	}

	slices.SortFunc(all, func(a, b Cause) int {
		return cmp.Compare(a.ID, b.ID)
	})

	return all
}
