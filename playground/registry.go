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

// The registry contains one file per playground, in the user's state directory. A playground process locks
// its file, and the kernel releases the lock even if the process is killed. Unlocked files are stale and
// ignored.

// instance describes a playground that is ready.
type instance struct {
	Name      string       `json:"name"`
	PID       int          `json:"pid"`
	Dir       string       `json:"dir"`
	Topology  string       `json:"topology"`
	PD        []string     `json:"pd"`
	PDVersion string       `json:"pd_version"`
	Control   string       `json:"control"` // the RPC address for fault and status
	TiKV      []string     `json:"tikv_stores"`
	TiFlash   []string     `json:"tiflash_stores,omitempty"`
	Regions   int          `json:"regions"`
	TLS       *certs.Files `json:"tls,omitempty"`

	// The SSH fields are empty if the playground has no hosts.
	User       string `json:"ssh_user,omitempty"`
	SSHPort    int    `json:"ssh_port,omitempty"`
	Key        string `json:"ssh_key,omitempty"`
	KnownHosts string `json:"known_hosts,omitempty"`
}

// Cluster returns the ebb arguments that select this cluster.
func (in instance) Cluster() string {
	if in.TLS == nil {
		return in.Topology
	}

	return fmt.Sprintf("%s --cacert %s --cert %s --key %s", in.Topology, in.TLS.CA, in.TLS.Cert, in.TLS.Key)
}

// stateDir returns ebb's state directory.
func stateDir() string {
	return filepath.Join(cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(os.Getenv("HOME"), ".local", "state")), "ebb")
}

func registryDir() string { return filepath.Join(stateDir(), "playground") }

// register creates an empty registry file, which stays locked until it is closed.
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
		return nil, fmt.Errorf("start playground %q: a playground with this name is already running\nhint: choose another --name, or run: ebb playground stop --name %[1]s", name)
	}

	return file, file.Truncate(0)
}

// listRunning returns the running playgrounds. Those that are still starting have only Name and PID set.
func listRunning() []instance {
	entries, _ := os.ReadDir(registryDir()) // missing until the first playground starts
	list := []instance{}

	for _, entry := range entries {
		file, err := os.Open(filepath.Join(registryDir(), entry.Name()))
		if err != nil {
			continue // the playground has just exited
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

// addNameFlag adds the flag that selectInstance reads.
func addNameFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().String("name", "", "`name` of the playground (default: the only running one)")
}

// selectInstance returns the playground named by --name, or else the only one.
func selectInstance(cmd *cobra.Command) (instance, error) {
	list := listRunning()

	if name := cmd.Flag("name"); name.Changed {
		list = slices.DeleteFunc(list, func(in instance) bool { return in.Name != name.Value.String() })
	}

	switch len(list) {
	case 0:
		return instance{}, errors.New("find playground: no such playground is running\nhint: ebb playground list")
	case 1:
		return list[0], nil
	}

	return instance{}, errors.New("find playground: several playgrounds are running\nhint: choose one with --name; see ebb playground list")
}

const listText = `NAME	PID	PD	DIRECTORY
{{range .}}{{.Name}}	{{.PID}}	{{or (join .PD ",") "starting"}}	{{.Dir}}
{{end}}`

func newListCmd() *cobra.Command {
	output := format("text")

	cmd := &cobra.Command{
		Use:   "list",
		Short: "List running playgrounds",
		Args:  cobra.NoArgs,
		RunE:  func(*cobra.Command, []string) error { return output.print(listRunning(), listText) },
	}
	output.addFlag(cmd)

	return cmd
}
