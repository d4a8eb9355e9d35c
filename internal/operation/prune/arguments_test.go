package prune

import (
	"strings"
	"testing"

	"ebb/internal/host/hosttest"
)

// Arguments can contain passwords, and findings are stored in PD.
func TestRefusalOmitsArgumentsOfUnit(t *testing.T) {
	for _, command := range []string{
		"/bin/backup --password=hunter2",
		"/bin/backup\t--password=hunter2",
		"{ path=/bin/backup ; argv[]=/bin/backup --password=hunter2 ; ignore_errors=no }",
	} {
		p := newFixture(hosttest.NewBench(t))
		p.Unit["ExecStart"] = command

		if _, output := p.prune(); !strings.Contains(output, "/bin/backup") || strings.Contains(output, "hunter2") {
			t.Errorf("want the program without its arguments:\n%s", output)
		}
	}
}
