package cmd

import (
	"reflect"

	"ebb/cmd/render"
	"ebb/internal/observe/display"
	"ebb/internal/operation/check"
	"ebb/internal/operation/forceremove"
	"ebb/internal/operation/scalein"
	"ebb/internal/pd/defrag"
	"ebb/internal/plan/change"
)

// JSONTypes returns the Go types of the JSON documents, by the value of "type", for generating the schema.
// Every other document with a time is a [render.Event].
func JSONTypes() map[string]reflect.Type {
	return map[string]reflect.Type{
		"display":         reflect.TypeFor[display.Listing](),
		"check":           reflect.TypeFor[check.Assessment](),
		"check-stores":    reflect.TypeFor[check.Choice](),
		"diagnose":        reflect.TypeFor[diagnosisDocument](),
		"diagnose-causes": reflect.TypeFor[causesDocument](),
		"diagnose-region": reflect.TypeFor[regionDiagnosisDocument](),
		"orphans":         reflect.TypeFor[orphansDocument](),
		"pd-health":       reflect.TypeFor[pdHealthDocument](),
		"audit":           reflect.TypeFor[auditDocument](),
		"pd-backup":       reflect.TypeFor[pdBackupDocument](),
		"tune":            reflect.TypeFor[tuneDocument](),
		"version":         reflect.TypeFor[versionDocument](),
		"error":           reflect.TypeFor[errorDocument](),
		"message":         reflect.TypeFor[messageDocument](),
		"event":           reflect.TypeFor[render.Event](),

		"plan of scale-in":       reflect.TypeFor[scalein.PruningPlan](),
		"plan of cancel-offline": reflect.TypeFor[change.Plan](),
		"plan of pause":          reflect.TypeFor[change.Plan](),
		"plan of resume":         reflect.TypeFor[change.Plan](),
		"plan of fence":          reflect.TypeFor[change.Plan](),
		"plan of prune":          reflect.TypeFor[change.Plan](),
		"plan of force-remove":   reflect.TypeFor[forceremove.Plan](),
		"plan of orphans apply":  reflect.TypeFor[change.Plan](),
		"plan of pd defrag":      reflect.TypeFor[defrag.Plan](),
		"plan of pd restore":     reflect.TypeFor[change.Plan](),
		"plan of pd resume":      reflect.TypeFor[change.Plan](),
		"plan of tune":           reflect.TypeFor[change.Plan](),
	}
}
