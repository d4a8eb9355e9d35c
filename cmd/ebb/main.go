// Command ebb takes TiKV and TiFlash stores out of a TiDB cluster.
package main

import (
	"os"
	"runtime/debug"

	"ebb/cmd"
	"ebb/internal/cli/ui"
)

// gcPercent is the default of GOGC. Regions are streamed, so ebb allocates much and retains a few MiB. With
// Go's default of 100, a short command spends a fifth of its CPU time on garbage collection.
const gcPercent = 400

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}

	os.Exit(cmd.Main(os.Args[1:], ui.System()))
}
