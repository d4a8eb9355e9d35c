package main

import (
	"github.com/spf13/cobra"

	"ebb/playground/store"
)

// Truth is what is true in a playground; PD may learn it later or never.
type Truth struct {
	PDLeader   string             `json:"pd_leader"` // empty if there is none
	Stores     []store.StoreState `json:"stores"`
	NoMajority []uint64           `json:"no_majority"` // Region ids
	TwoLeaders []uint64           `json:"two_leaders"` // Region ids
	Clients    store.Waiting      `json:"clients"`
}

const statusText = `STORE	ADDRESS	ENGINE	PROCESS	REGIONS	LEADERS	LATENCY	FAULTS
{{range .Stores -}}
{{.ID}}	{{.Address}}	{{.Engine}}	{{if .Running}}runs{{else}}stopped{{end}}	{{.Regions}}	{{.Leaders}}	{{.Latency.Round 100000}}	{{or (join .Faults ", ") "-"}}
{{end}}
PD leader: {{or .PDLeader "none"}}
{{with .Clients}}{{if .Waiting}}{{.Waiting}} of {{.Clients}} clients wait for an answer, the first for {{.Longest.Round 1000000000}}
{{end}}{{end}}{{with .NoMajority}}Regions without a majority: {{.}}
{{end}}{{with .TwoLeaders}}Regions with two leaders: {{.}}
{{end}}`

func newStatusCmd() *cobra.Command {
	output := format("text")

	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show stores, Regions and clients as they truly are, whatever PD knows",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var truth Truth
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

// Status answers with what is true now.
func (r *Remote) Status(_ bool, truth *Truth) error {
	fleet := r.playground.Fleet()
	*truth = Truth{Stores: fleet.Stores(), Clients: fleet.Waiting(), NoMajority: []uint64{}, TwoLeaders: []uint64{}}
	truth.PDLeader, _ = r.playground.Members().Leader(r.ctx) // none is a state to show

	for _, region := range fleet.Regions(store.RegionFilter{}) {
		if !region.Majority {
			truth.NoMajority = append(truth.NoMajority, region.ID)
		}

		if len(region.SecondLeaders) > 0 {
			truth.TwoLeaders = append(truth.TwoLeaders, region.ID)
		}
	}

	return nil
}
