package diagnose

import (
	"cmp"
	"slices"

	"ebb/pdclient/cluster"
)

// Cause is a store condition or a reason why Regions are blocked at a scheduling stage.
type Cause struct {
	Name  string `json:"name"`
	Title string `json:"title"`

	check func(*analyzer)
}

// Help returns the command that prints the cause's page in docs/causes.
func (c *Cause) Help() string {
	return "ebb help " + c.Name
}

// stage is a scheduling stage: a requirement for PD to move a Region, and the causes that violate it.
type stage struct {
	// requirement completes the sentence "could not check that ...". It is empty for storeConditions.
	requirement string

	// refuses is set if a failure of this stage refuses a scale-in, and slows if it only delays one. If
	// neither is set, a failure is at most a warning in the preflight checks.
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
	"early-force-delete",
	"hanging-disk",
	"early-tombstone",
	"unsafe-recovery",
	"rejoined-store",
}

// Catalog returns all causes sorted by name.
func Catalog() (all []Cause) {
	for _, st := range stages {
		all = append(all, st.causes...)
	}

	slices.SortFunc(all, func(a, b Cause) int {
		return cmp.Compare(a.Name, b.Name)
	})

	return all
}
