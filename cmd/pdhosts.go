package cmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/cmd/render"
	"ebb/internal/change"
	"ebb/internal/decommission"
	"ebb/internal/metadata"
	"ebb/sshexec"
	"ebb/topology"
)

// pdHosts are the hosts on which ebb pd restore, or a person, starts new PDs.
type pdHosts struct {
	topology *topology.Topology
	pds      []*topology.Instance
	gone     []*topology.Instance // that are done without
	dialer   hostDialer
	// portOffset is how far the new ports are from the real ones.
	portOffset int
	token      string // of the new PDs
}

// newPort is the client port of a new PD until it has its metadata. TiKV does not find it there.
func (h *pdHosts) newPort(pd *topology.Instance) int { return pd.Port%50000 + h.portOffset }

func pdNames(pds []*topology.Instance) (names []string) {
	for _, pd := range pds {
		names = append(names, pd.ID)
	}

	return names
}

// connect logs in to all hosts. With missing, it does without machines on which neither SSH nor PD answers.
func (h *pdHosts) connect(ctx context.Context, env *Env, missing bool) error {
	var reached, gone []*topology.Instance
	for _, pd := range h.pds {
		_, err := h.host(ctx, pd)
		switch {
		case err == nil:
			reached = append(reached, pd)
		case !errors.Is(err, sshexec.ErrUnreachable):
			return err
		case env.portState(ctx, topology.JoinHostPort(pd.ManageHost, pd.Port)) == decommission.PortOpen:
			return &hintedError{err, "PD runs there, and can have its data: repair the login"}
		case !missing, len(gone)+1 == len(h.pds):
			return &hintedError{
				err,
				"PD can still run there. If the machine is lost, and another one is not: --accept-risk " + riskMissingPDs,
			}
		default:
			gone = append(gone, pd)
		}
	}

	h.pds, h.gone = reached, gone

	return nil
}

func (h *pdHosts) host(ctx context.Context, pd *topology.Instance) (decommission.Host, error) {
	return h.dialer.Host(ctx, hostAddress(pd), !h.userUnits())
}

func (h *pdHosts) userUnits() bool { return h.topology.Global.SystemdMode == topology.UserUnits }

// run runs a command as it is shown.
func (h *pdHosts) run(ctx context.Context, pd *topology.Instance, command string) (string, error) {
	host, err := h.host(ctx, pd)
	if err != nil {
		return "", err
	}

	// PD's database can have 8 GiB, and is searched.
	return host.Run(ctx, decommission.Command{Argv: []string{"sh", "-c", command}, Timeout: 5 * time.Minute})
}

// hasData is a test in the shell: does a host have PD's data? The key is that of a cluster with a
// store; the byte after it begins the next field in etcd's record.
func hasData(pd *topology.Instance, clusterID uint64) string {
	return fmt.Sprintf(`grep -aqF "$(printf '/pd/%d/raft\020')" %s`, clusterID, database(pd))
}

func database(pd *topology.Instance) string {
	return sshexec.Quote(path.Join(pd.DataDirs[0], "member", "snap", "db"))
}

// searchData prints "restored" or "data" if a host has PD's data, or else a disk that can have it and is not
// mounted. A PD that has started without that disk has made a database too.
const searchData = `if [ -e %[1]s ]; then
  if %[3]s; then grep -aqF %[2]s %[1]s && echo restored || echo data; exit
  elif [ $? -gt 1 ]; then exit 1; fi
fi
awk '$1 !~ /^#/ && $2 ~ "^/." {print $2}' /etc/fstab | while read -r disk; do
  case %[1]s in "$disk"/*) mountpoint -q "$disk" || echo "$disk" ;; esac
done`

// pdData is what the hosts have of PD's data. The lists have a sentence for each host.
type pdData struct {
	copies, unmounted []string
	// restored counts the copies that were written from the backup.
	restored int
	// majority: most hosts have a copy.
	majority bool
}

func (h *pdHosts) findData(ctx context.Context, plan *metadata.Plan) (found pdData, err error) {
	for _, pd := range h.pds {
		said, err := h.run(ctx, pd,
			fmt.Sprintf(searchData, database(pd), sshexec.Quote(plan.Mark), hasData(pd, plan.ClusterID)))
		if err != nil {
			return found, fmt.Errorf("look for PD's data on %s: %w", pd.ManageHost, err)
		}

		switch said = strings.TrimSpace(said); said {
		case "":
		case "restored":
			found.restored++
			fallthrough
		case "data":
			found.copies = append(found.copies, fmt.Sprintf("%s: PD's data is in %s", pd.ManageHost, database(pd)))
		default:
			found.unmounted = append(found.unmounted,
				fmt.Sprintf("%s: %s is not mounted, and PD's data can be there", pd.ManageHost, said))
		}
	}

	found.majority = len(found.copies) > len(h.pds)/2

	return found, nil
}

// moved reports whether a PD is still to be started at its new port.
func (h *pdHosts) moved(ctx context.Context) (bool, error) {
	for _, pd := range h.pds {
		found, err := h.run(ctx, pd, fmt.Sprintf(`grep -o ':%d\b' %s || true`, h.newPort(pd), runScript(pd)))
		if err != nil || found != "" {
			return err == nil, err
		}
	}

	return false, nil
}

func runScript(pd *topology.Instance) string {
	return sshexec.Quote(path.Join(pd.DeployDir, "scripts", "run_pd.sh"))
}

func (h *pdHosts) systemctl(verb string, pd *topology.Instance) string {
	if h.userUnits() {
		return "XDG_RUNTIME_DIR=/run/user/$(id -u) systemctl --user " + verb + " " + pd.Unit
	}

	return "systemctl " + verb + " " + pd.Unit
}

func (h *pdHosts) stop(pd *topology.Instance) []string { return []string{h.systemctl("stop", pd)} }

// startEmpty are the commands that start a new PD. They delete nothing: the old data is moved to
// lost-* in the same directory. The token makes the PD a stranger to all that were there before: an
// old one that comes back with its data would take part otherwise, and replace what is new.
func (h *pdHosts) startEmpty(pd *topology.Instance) []string {
	initial := make([]string, len(h.pds))
	for i, other := range h.pds {
		initial[i] = other.Name + "=" + other.PeerURL
	}

	data := sshexec.Quote(pd.DataDirs[0])

	return []string{
		fmt.Sprintf("mkdir -p %s && chown --reference=%s %[1]s", data, sshexec.Quote(pd.DeployDir)), // the disk may be new
		"cd " + data + ` && old=$(mktemp -d lost-XXXX) && find . -mindepth 1 -maxdepth 1 ! -name 'lost-*' -exec mv -t "$old" {} +`,
		// A PD that was added later wants to join the others, which are not there.
		fmt.Sprintf(`sed -i -E -e '/client-urls/s/:%d\b/:%d/g' -e 's#--(join|initial-cluster)="?[^" ]*"?#--initial-cluster="%s"#' %s`,
			pd.Port, h.newPort(pd), strings.Join(initial, ","), runScript(pd)),
		// The token is inserted first: after d, sed does nothing more with a line.
		fmt.Sprintf(`sed -i -e '1i initial-cluster-token = "%s"' -e '/^initial-cluster-token/d' %s`, h.token,
			sshexec.Quote(path.Join(pd.DeployDir, "conf", "pd.toml"))),
		h.systemctl("start", pd),
	}
}

// startReal are the commands that start a restored PD at its own port.
func (h *pdHosts) startReal(pd *topology.Instance) []string {
	return []string{
		fmt.Sprintf(`sed -i '/client-urls/s/:%d\b/:%d/g' %s`, h.newPort(pd), pd.Port, runScript(pd)),
		h.systemctl("start", pd),
	}
}

// do runs commands on all hosts of PD.
func (h *pdHosts) do(ctx context.Context, commands func(*topology.Instance) []string) error {
	for _, pd := range h.pds {
		for _, command := range commands(pd) {
			if _, err := h.run(ctx, pd, command); err != nil {
				return &change.HalfError{Err: fmt.Errorf("%s: %w", pd.ManageHost, err)} // some hosts may have done it
			}
		}
	}

	return nil
}

// commands shows what to run on the hosts of PD, once for those that have the same commands.
func (h *pdHosts) commands(of func(*topology.Instance) []string) (groups []render.HostCommands) {
	user := "root"

	if of == nil || h.topology == nil {
		return nil
	}

	if h.userUnits() {
		user = h.topology.User
	}

	for _, pd := range h.pds {
		list := of(pd)
		at := slices.IndexFunc(groups, func(g render.HostCommands) bool { return slices.Equal(g.Commands, list) })
		if at < 0 {
			at = len(groups)
			groups = append(groups, render.HostCommands{User: user, Commands: list})
		}

		groups[at].Hosts = append(groups[at].Hosts, pd.ManageHost)
	}

	return groups
}
