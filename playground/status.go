package main

import (
	"github.com/spf13/cobra"

	"ebb/playground/local"
)

const statusText = `STORE	ADDRESS	ENGINE	PROCESS	REGIONS	LEADERS	LATENCY	FAULTS
{{range .Stores -}}
{{.ID}}	{{.Address}}	{{.Engine}}	{{if .Running}}running{{else}}stopped{{end}}	{{.Regions}}	{{.Leaders}}	{{.Latency.Round 100000}}	{{or (join .Faults ", ") "-"}}
{{end}}
PD leader: {{or .PDLeader "none"}}
{{with .Unresponsive}}Regions that do not respond to clients: {{len .}}
{{end}}{{with .NoMajority}}Regions without a majority: {{.}}
{{end}}{{with .TwoLeaders}}Regions with two leaders: {{.}}
{{end}}`

func newStatusCmd() *cobra.Command {
	output := format("text")

	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the actual state of stores and Regions, independently of PD",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var truth local.State
			if err := call(cmd, "Status", true, &truth); err != nil {
				return err
			}

			return output.print(truth, statusText)
		},
	}

	addNameFlag(cmd)
	output.addFlag(cmd)

	return cmd
}

// Status returns the actual state of the playground.
func (r *Remote) Status(_ bool, truth *local.State) error {
	*truth = r.playground.State(r.ctx)
	return nil
}
