package render

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"ebb/internal/cluster"
	"ebb/internal/metadata"
	"ebb/internal/ui"
)

// Backup is a backup of PD's metadata.
type Backup struct {
	File      string    `json:"file"`
	ClusterID uint64    `json:"cluster_id"`
	Began     time.Time `json:"began"`
	Revision  int64     `json:"revision"` // of etcd
	Keys      int       `json:"keys"`
	Size      int64     `json:"size_bytes"`
	// Stores counts stores by their state: Up, Offline, Tombstone.
	Stores map[string]int `json:"stores"`
	// Rules counts placement rules.
	Rules int `json:"rules"`
}

// NewBackup describes a backup in a file.
func NewBackup(file string, b *metadata.Backup) Backup {
	out := Backup{
		File:      file,
		ClusterID: b.ClusterID,
		Began:     b.Time,
		Revision:  b.Revision,
		Keys:      len(b.Keys),
		Stores:    make(map[string]int),
	}

	if info, err := os.Stat(file); err == nil {
		out.Size = info.Size()
	}

	for _, store := range b.Stores() {
		out.Stores[store.State]++
	}

	for _, k := range b.Keys {
		if strings.HasPrefix(string(k.Key), fmt.Sprintf("/pd/%d/rules/", b.ClusterID)) {
			out.Rules++
		}
	}

	return out
}

// contents are what people ask of a backup.
func (b *Backup) contents() string {
	var parts []string
	for _, state := range []string{"Up", "Offline", "Tombstone"} {
		if n := b.Stores[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}

	return fmt.Sprintf("stores %s; %s", cmp.Or(strings.Join(parts, ", "), "none"),
		ui.Counted(b.Rules, "placement rule"))
}

// BackupSaved says that a backup was made.
func BackupSaved(out *ui.Output, b Backup) error {
	return out.Hang("",
		fmt.Sprintf("Saved PD's metadata: %s; %s in %s", b.contents(), cluster.FormatBytes(uint64(b.Size)),
			ui.Clean(b.File)))
}

// Restore is what a restore of PD's metadata does.
type Restore struct {
	Backup     Backup   `json:"backup"`
	AgeSeconds float64  `json:"age_seconds"`
	Warnings   []string `json:"warnings"`
	// Steps are what is still to be done, in this order.
	Steps []RestoreStep `json:"steps"`
}

// RestoreStep is a command to run here, or commands to run on the hosts of PD.
type RestoreStep struct {
	Title string         `json:"title"`
	Hosts []HostCommands `json:"hosts,omitempty"`
	Here  string         `json:"here,omitempty"`
}

// HostCommands are the same commands for several hosts.
type HostCommands struct {
	Hosts    []string `json:"hosts"`
	User     string   `json:"user"` // root, unless systemd runs PD for another one
	Commands []string `json:"commands"`
}

// RestorePlan shows a backup and the steps to restore it: their commands only if a person
// has to run them.
func RestorePlan(out *ui.Output, r *Restore, byHand bool) error {
	age := ui.Age(time.Duration(r.AgeSeconds * float64(time.Second)))
	errs := []error{
		out.Hang("", out.Paint(ui.Bold, "Restore PD's metadata")+fmt.Sprintf(" of cluster %d", r.Backup.ClusterID)),
		out.Hang("  Backup    ",
			fmt.Sprintf("%s old, from %s: %s", age, r.Backup.Began.Local().Format(time.DateTime), r.Backup.contents())),
		out.Hang("            ", ui.Clean(r.Backup.File)),
	}

	for _, warning := range r.Warnings {
		errs = append(errs, out.Hang("  "+out.Paint(ui.Yellow, "Check")+"     ", ui.Clean(warning)))
	}

	fmt.Fprintln(out)

	return errors.Join(append(errs, RestoreSteps(out, r.Steps, byHand))...)
}

// RestoreSteps lists steps. Commands are never wrapped: they are to be copied.
func RestoreSteps(out *ui.Output, steps []RestoreStep, byHand bool) error {
	for i, step := range steps {
		if err := out.Hang(fmt.Sprintf("%d. ", i+1), step.Title); err != nil {
			return err
		}

		if !byHand {
			continue
		}

		if step.Here != "" {
			fmt.Fprintf(out, "     %s\n", ui.Clean(step.Here))
		}

		for _, group := range step.Hosts {
			fmt.Fprintf(out, "   On %s, as %s:\n", ui.Clean(strings.Join(group.Hosts, ", ")), ui.Clean(group.User))

			for _, command := range group.Commands {
				fmt.Fprintf(out, "     %s\n", ui.Clean(command))
			}
		}
	}

	return nil
}
