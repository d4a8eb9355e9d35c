package recovery

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/metadata"
	"ebb/internal/plan/change"
	"ebb/internal/session"
	"ebb/internal/text/shellword"
	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
	"ebb/sshexec"
	"ebb/topology"
)

// This file has the commands that pd restore runs on the hosts of PD. Only the topology selects the
// hosts, units and paths. The backup contributes a time and numbers.
//
// Each script is a constant, and gets its data as arguments. A dry run prints the scripts for a user
// to paste, so they avoid single quotes, which are hard to read once quoted.

// Files of a PD that tiup has deployed.
const (
	pdRunScript = "scripts/run_pd.sh" // in deploy_dir
	pdConfig    = "conf/pd.toml"      // in deploy_dir
	pdDatabase  = "member/snap/db"    // in data_dir
)

// setAsideScript moves the contents of PD's data directory $1 into a new subdirectory lost-*, and
// deletes nothing. It refuses a directory that has other contents and none of PD's. The disk can be
// new, so the directory is created, with the owner of the deploy directory $2.
const setAsideScript = `mkdir -p "$1" && cd "$1" || exit
entries() { find . -mindepth 1 -maxdepth 1 ! -name "lost-*" ! -name lost+found "$@"; }
if [ -n "$(entries)" ] && [ ! -d member ] && [ ! -d region-meta ] && [ ! -f join ]; then
  printf "%s is not a PD data directory: correct data_dir in the topology, or empty the directory\n" "$1" >&2
  exit 1
fi
chown --reference="$2" . && old=$(mktemp -d lost-XXXX) && entries -exec mv -t "$old" {} +`

// editScript replaces the file $2 atomically with the output of the awk program $1, unless that
// fails. The programs read further arguments from ARGV, where awk does not interpret them.
const editScript = `program=$1; shift
new=$(mktemp "$1.XXXXXX") || exit
cp -p "$1" "$new" && awk "$program" "$@" >"$new" && mv "$new" "$1" && exit
rm -f "$new"; exit 1`

// editRunScriptProgram changes the client port in PD's start script from ARGV[2] to ARGV[3]. It fails
// if the script has neither port: an empty PD must not start on the port that TiKV connects to. The first
// alternative of the pattern skips IPv6 addresses.
//
// If ARGV[4] is not empty, it replaces the flag --join or --initial-cluster.
const editRunScriptProgram = `BEGIN { from = ":" ARGV[2]; to = ":" ARGV[3]; flag = ARGV[4]; ARGC = 2 }
/client-urls/ {
  for (line = ""; match($0, /:[0-9A-Fa-f:.]*\]|:[0-9]+/); $0 = substr($0, RSTART + RLENGTH)) {
    port = substr($0, RSTART, RLENGTH)
    if (port == from || port == to) { port = to; found = 1 }
    line = line substr($0, 1, RSTART - 1) port
  }
  $0 = line $0
}
flag != "" && match($0, /--(join|initial-cluster)=[^ \\]*/) {
  $0 = substr($0, 1, RSTART - 1) flag substr($0, RSTART + RLENGTH)
}
{ print }
END {
  if (!found) print FILENAME " has no client URL with the port " from " or " to > "/dev/stderr"
  exit !found
}`

// setTokenProgram sets initial-cluster-token in PD's configuration to ARGV[2].
const setTokenProgram = `BEGIN { printf "initial-cluster-token = \"%s\"\n", ARGV[2]; ARGC = 2 }
!/^initial-cluster-token/`

// findDataScript prints a line for each fact that findData needs. $1 is PD's database, $2 the mark of
// the restore, $3 the key of a cluster that has a store, $4 the new port, and $5 the start script.
// The byte after the key begins the next field in etcd's record. A PD that has started without its
// disk has created a database too, but that has no record of a store.
const findDataScript = `grep -so ':[0-9]*' "$5" | grep -qxF ":$4" && echo new-port
if [ -e "$1" ]; then
  if grep -aqF -e "$(printf '%s\020' "$3")" "$1"; then echo data; grep -aqF -e "$2" "$1" && echo restored; exit 0
  elif [ $? -gt 1 ]; then exit 1; fi
  LC_ALL=C grep -aoE "/pd/[0-9]+/raft/s/" "$1" | grep -vxF -e "$3/s/" | head -n 1 | cut -d / -f 3 | sed "s/^/cluster /"
fi
awk '$1 !~ /^#/ && $2 ~ "^/." {print $2}' /etc/fstab | while read -r disk; do
  case $1 in "$disk"/*) mountpoint -q "$disk" || printf 'unmounted %s\n' "$disk" ;; esac
done`

// argv is a command and its arguments. No shell expands them.
type argv []string

// String returns the command line for a shell.
func (a argv) String() string { return shellword.Join(a...) }

// scriptArgv returns the command that runs a constant script with positional arguments.
func scriptArgv(script string, args ...string) argv {
	return append(argv{"sh", "-c", script, "sh"}, args...)
}

// newHostStep returns a step that runs commands on each host of PD.
func (r *restorer) newHostStep(
	commands func(*restorer, *topology.Instance) []argv,
) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		for _, pd := range r.pds {
			for _, command := range commands(r, pd) {
				if _, err := r.runOn(ctx, pd, command); err != nil {
					return "", &change.PartialStepError{Err: fmt.Errorf("%s: %w", pd.ManageHost, err)}
				}
			}
		}

		return "", nil
	}
}

// runOn runs a command on the host of a PD. The timeout allows for a search of an 8 GiB database.
func (r *restorer) runOn(ctx context.Context, pd *topology.Instance, command argv) (string, error) {
	host, err := r.hosts.Host(ctx, session.SSHAddress(pd), !r.sess.HasUserUnits())
	if err != nil {
		return "", err
	}

	return host.Run(ctx, sshexec.Cmd{Argv: command, Timeout: 5 * time.Minute})
}

// countData is findData for a user: it counts the records of stores in PD's database.
func (*restorer) countData(pd *topology.Instance) []argv {
	return []argv{{"grep", "-ac", "/raft/s/", path.Join(pd.DataDirs[0], pdDatabase)}}
}

func (r *restorer) stop(pd *topology.Instance) []argv {
	return []argv{r.sess.SystemctlCommand("stop", pd)}
}

// startEmpty starts a new PD on the new port. The token keeps the old PDs out of the new cluster: one
// that returns with its data would otherwise join, and overwrite the new data.
func (r *restorer) startEmpty(pd *topology.Instance) []argv {
	members := lists.Map(r.pds, func(other *topology.Instance) string { return other.Name + "=" + other.PeerURL })

	// A PD that was added later has --join, but there is no cluster to join. The flag is written
	// into a shell script, so its value is quoted once more.
	flag := "--initial-cluster=" + shellword.Quote(strings.Join(members, ","))

	return []argv{
		scriptArgv(setAsideScript, pd.DataDirs[0], pd.DeployDir),
		editRunScript(pd, pd.Port, r.newPort(pd), flag),
		scriptArgv(editScript, setTokenProgram, path.Join(pd.DeployDir, pdConfig), r.token),
		r.sess.SystemctlCommand("start", pd),
	}
}

// startRestored starts a restored PD on its own port.
func (r *restorer) startRestored(pd *topology.Instance) []argv {
	return []argv{editRunScript(pd, r.newPort(pd), pd.Port, ""), r.sess.SystemctlCommand("start", pd)}
}

// editRunScript returns the command that runs editRunScriptProgram.
func editRunScript(pd *topology.Instance, fromPort, toPort int, flag string) argv {
	return scriptArgv(editScript, editRunScriptProgram, path.Join(pd.DeployDir, pdRunScript),
		strconv.Itoa(fromPort), strconv.Itoa(toPort), flag)
}

// checkNewPorts rejects a port offset that gives a PD an invalid port, or its own.
func (r *restorer) checkNewPorts() error {
	for _, pd := range r.pds {
		if port := r.newPort(pd); validate.Port(port) != nil || port == pd.Port {
			return failure.InvalidInput.New(
				fmt.Sprintf("%s %d: the new PD for %s cannot use port %d", advice.FlagPortOffset, r.opts.PortOffset, pd.ID, port),
				"choose an offset that gives a free port up to 65535, other than PD's client port")
		}
	}

	return nil
}

// pdData describes PD's data on the hosts.
type pdData struct {
	copies    []string // a sentence for each host that has the cluster
	others    []string // a sentence for each host that has stores of another cluster
	restored  int      // copies that were written from this backup
	unmounted error    // disks that can have a copy
	atNewPort bool     // a PD is still to be started at its new port
}

// findData inspects the hosts of all PDs. After an error, found describes the remaining hosts.
func (r *restorer) findData(ctx context.Context) (found pdData, failed error) {
	for _, pd := range r.pds {
		out, err := r.runOn(ctx, pd, scriptArgv(findDataScript,
			path.Join(pd.DataDirs[0], pdDatabase), r.restore.Mark, metadata.RaftKey(r.restore.ClusterID),
			strconv.Itoa(r.newPort(pd)), path.Join(pd.DeployDir, pdRunScript)))
		if err == nil {
			err = found.add(pd, out)
		}

		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("search for PD's data on %s: %w", pd.ManageHost, err))
		}
	}

	return found, failed
}

// add parses the output of findDataScript on one host. The counts decide about a majority, so a host
// counts once, regardless of its output.
func (d *pdData) add(pd *topology.Instance, out string) error {
	var hasData, isRestored bool

	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		number, isCluster := strings.CutPrefix(line, "cluster ")
		otherID, idErr := strconv.ParseUint(number, 10, 64)

		switch disk, isDisk := strings.CutPrefix(line, "unmounted "); {
		case line == "new-port":
			d.atNewPort = true
		case line == "data":
			hasData = true
		case line == "restored":
			isRestored = true
		case isCluster && idErr == nil:
			d.others = append(d.others, fmt.Sprintf("%s: the data of cluster %d is in %s",
				pd.ManageHost, otherID, path.Join(pd.DataDirs[0], pdDatabase)))
		case isDisk && validate.Path(disk) == nil:
			d.unmounted = errors.Join(d.unmounted,
				fmt.Errorf("%s: %s is not mounted, and may contain PD's data", pd.ManageHost, disk))
		default:
			return fmt.Errorf("unexpected output %.200q", line)
		}
	}

	if hasData {
		d.copies = append(d.copies, pd.ManageHost+": PD's data is in "+path.Join(pd.DataDirs[0], pdDatabase))
	}

	if hasData && isRestored {
		d.restored++
	}

	return nil
}
