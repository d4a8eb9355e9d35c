package acceptance

import "testing"

// ebb finds tiup's certificates without a flag. This scenario replaces the shared cluster, so its file sorts last.
func TestRemoveWithTLS(t *testing.T) {
	c := startTLSScenario(t)
	old := c.storeIn("z1")
	c.addStore("z1")

	c.run("ebb scale-in lab -N %d --prune --yes", old.id)
	old.expectPruned()
}
