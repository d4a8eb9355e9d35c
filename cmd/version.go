package cmd

import (
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"ebb/internal/cli/buildinfo"
	"ebb/internal/cli/ui"
)

// versionDocument is printed by ebb version.
type versionDocument struct {
	envelope
	// Version is the version of ebb. The version of a development build contains "-dev".
	Version string `json:"version"`
	// Commit is the Git commit that ebb was built from.
	Commit string `json:"commit,omitempty"`
	// Date is the commit date in RFC 3339 format.
	Date string `json:"date,omitempty"`
	// Go is the version of the Go toolchain that built ebb.
	Go string `json:"go"`
	// Platform is the operating system and the architecture, as in linux/amd64.
	Platform string `json:"platform"`
}

func (v versionDocument) write(o *ui.Output) {
	var commit string
	if v.Commit != "" {
		commit = fmt.Sprintf("commit %.12s, %.10s, ", v.Commit, v.Date)
	}

	o.Printf("ebb %s (%s%s, %s)\n", v.Version, commit, v.Go, v.Platform)
}

func newVersionCommand(env *Env) *cobra.Command {
	var out outputOptions
	c := &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Long: `Print the version of ebb, its Git commit and commit date, the Go version, and
the platform. The version of a development build contains "-dev".` + exitStatus(ExitDone, ExitFailed, ExitUsage),
		Example: "  ebb version\n  ebb version -o json",
		Args:    noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			build := buildinfo.Read()
			v := versionDocument{
				envelope: newEnvelope("version", 0),
				Version:  build.Version,
				Commit:   build.Commit,
				Date:     build.Date,
				Go:       runtime.Version(),
				Platform: runtime.GOOS + "/" + runtime.GOARCH,
			}

			return out.show(c.Context(), env, v, v.write)
		},
	}

	out.register(c)

	return c
}
