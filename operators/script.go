package operators

import (
	"fmt"
	"io"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// WriteCommands writes a command of pd-ctl for each orphan that is safe to remove, for a machine
// without ebb. The others are comments with their reasons. pdctl is the program with its flags.
func WriteCommands(w io.Writer, snap *cluster.Snapshot, orphans []Orphan, pdctl string) error {
	var text strings.Builder
	fmt.Fprintf(&text, "# Orphan peers of cluster %d that were safe to remove at %s.\n", snap.Members.ClusterID,
		snap.ReadAt.UTC().Format(time.RFC3339))

	text.WriteString("# Run these commands within minutes: pd-ctl checks no majority. Each has to print Success!,\n")
	text.WriteString("# for pd-ctl ends with 0 also when PD refuses.\n")

	changed := cluster.RegionID(0)
	for i := range orphans {
		o := &orphans[i]
		switch {
		case o.Verdict != Safe:
			fmt.Fprintf(&text, "# %s: Region %d, store %d: %s; %s\n",
				strings.ToUpper(string(o.Verdict)), o.RegionID, o.StoreID, o.Reason.Text(), o.Reason.Instead())
		case o.RegionID == changed:
			fmt.Fprintf(&text,
				"# LATER: Region %d, store %d: the removal above changes the Region; then run ebb again\n",
				o.RegionID, o.StoreID)
		default:
			// pd-ctl prefers the PD of its environment, and takes its input for more arguments.
			fmt.Fprintf(&text, "PD_ADDR= %s operator add remove-peer %d %d </dev/null  # %d of %d voters are live\n",
				pdctl, o.RegionID, o.StoreID, o.Votes.Live, o.Votes.Voters)
			changed = o.RegionID
		}
	}

	_, err := io.WriteString(w, text.String())

	return err
}
