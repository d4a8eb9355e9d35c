package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"ebb/playground/certs"
)

// The registry has a file for each playground, below the user's state directory. The process
// of a playground holds a lock on its file, which the kernel releases even after a kill: a
// file without a lock means nothing.

// instance describes a playground that is ready.
type instance struct {
	Name      string       `json:"name"`
	PID       int          `json:"pid"`
	Dir       string       `json:"dir"`
	Topology  string       `json:"topology"`
	PD        []string     `json:"pd"`
	PDVersion string       `json:"pd_version"`
	Control   string       `json:"control"` // the address at which it takes faults
	TiKV      []string     `json:"tikv_stores"`
	TiFlash   []string     `json:"tiflash_stores,omitempty"`
	Regions   int          `json:"regions"`
	TLS       *certs.Files `json:"tls,omitempty"`

	// The login to its hosts, if it has any.
	User       string `json:"ssh_user,omitempty"`
	SSHPort    int    `json:"ssh_port,omitempty"`
	Key        string `json:"ssh_key,omitempty"`
	KnownHosts string `json:"known_hosts,omitempty"`
}

// Cluster returns the arguments by which ebb finds the cluster.
func (in instance) Cluster() string {
	if in.TLS == nil {
		return in.Topology
	}

	return fmt.Sprintf("%s --cacert %s --cert %s --key %s", in.Topology, in.TLS.CA, in.TLS.Cert, in.TLS.Key)
}

// stateDir is where ebb keeps its files.
func stateDir() string {
	return filepath.Join(cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(os.Getenv("HOME"), ".local", "state")), "ebb")
}

func registryDir() string { return filepath.Join(stateDir(), "playground") }

// register returns the empty file of a playground, locked for as long as it is open.
func register(name string) (*os.File, error) {
	if err := os.MkdirAll(registryDir(), 0o700); err != nil {
		return nil, err
	}

	file, err := os.OpenFile(filepath.Join(registryDir(), name), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}

	if err := unix.FcntlFlock(file.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		file.Close()
		return nil, fmt.Errorf("start playground %q: one of that name runs\nhint: choose another --name, or: ebb playground stop --name %[1]s", name)
	}

	return file, file.Truncate(0)
}

// running returns the playgrounds that run. Those that are still starting have only a name and
// a process id.
func running() []instance {
	entries, _ := os.ReadDir(registryDir()) // it is not there before the first playground
	list := []instance{}

	for _, entry := range entries {
		file, err := os.Open(filepath.Join(registryDir(), entry.Name()))
		if err != nil {
			continue // it has ended meanwhile
		}

		lock := unix.Flock_t{Type: unix.F_WRLCK}
		if unix.FcntlFlock(file.Fd(), unix.F_GETLK, &lock) == nil && lock.Pid > 0 {
			in := instance{Name: entry.Name(), PID: int(lock.Pid)}
			_ = json.NewDecoder(file).Decode(&in) // empty during the start
			list = append(list, in)
		}

		file.Close()
	}

	return list
}

// addNameFlag adds the flag that chosen reads.
func addNameFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().String("name", "", "`name` of the playground (default the only one)")
}

// chosen returns the playground that --name means.
func chosen(cmd *cobra.Command) (instance, error) {
	list := running()

	if name := cmd.Flag("name"); name.Changed {
		list = slices.DeleteFunc(list, func(in instance) bool { return in.Name != name.Value.String() })
	}

	switch len(list) {
	case 0:
		return instance{}, errors.New("find playground: no such playground runs\nhint: ebb playground list")
	case 1:
		return list[0], nil
	}

	return instance{}, errors.New("find playground: several run\nhint: choose one of `ebb playground list` with --name")
}

const listText = `NAME	PID	PD	DIRECTORY
{{range .}}{{.Name}}	{{.PID}}	{{or (join .PD ",") "starting"}}	{{.Dir}}
{{end}}`

func newListCmd() *cobra.Command {
	output := format("text")

	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the playgrounds that run",
		Args:  cobra.NoArgs,
		RunE:  func(*cobra.Command, []string) error { return output.print(running(), listText) },
	}
	output.addFlag(cmd)

	return cmd
}
