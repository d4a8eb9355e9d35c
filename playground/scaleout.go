package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"ebb/playground/layout"
	"ebb/playground/local"
	"ebb/playground/store"
)

const scaleOutLong = `Add empty TiKV stores to a running playground, as tiup cluster scale-out does.

Each store gets a new host and an entry in topology.yaml. The new stores reuse the
labels of the existing stores in rotation, so three new stores go to three zones.`

const scaleOutExample = `  # three new machines
  ebb-playground scale-out --stores 3

  # one store in a new zone
  ebb-playground scale-out --label zone=z4`

const scaleOutText = `STORE	ADDRESS	LABELS
{{range .}}{{.ID}}	{{.Address}}	{{range $key, $value := .Labels}}{{$key}}={{$value}} {{end}}
{{end}}`

func newScaleOutCmd() *cobra.Command {
	var request layout.ScaleOut

	output := format("text")

	cmd := &cobra.Command{
		Use:     "scale-out",
		Short:   "Add empty TiKV stores on new hosts",
		Long:    scaleOutLong,
		Example: scaleOutExample,
		Args: cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) error {
			if request.Stores < 1 {
				return fmt.Errorf("invalid --stores %d: must be at least 1", request.Stores)
			}

			return nil
		}),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var added []store.StoreState
			if err := call(cmd, "ScaleOut", request, &added); err != nil {
				return err
			}

			return output.print(added, scaleOutText)
		},
	}
	local.AddScaleOutFlags(cmd.Flags(), &request)
	addNameFlag(cmd)
	output.addFlag(cmd)

	return cmd
}

// ScaleOut adds stores and sets added to their state.
func (r *Remote) ScaleOut(request layout.ScaleOut, added *[]store.StoreState) (err error) {
	*added, err = r.playground.ScaleOut(r.ctx, request)
	return err
}
