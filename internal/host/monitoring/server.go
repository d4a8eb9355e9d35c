package monitoring

import (
	"context"
	"crypto/sha256"
	_ "embed" // for the script
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"time"

	"ebb/internal/host"
	"ebb/sshexec"
	"ebb/topology"
)

//go:embed config.sh
var configScript string

// asOwnerScript runs the script $1 as the owner of the deploy directory $2. That user can replace promtool
// and plant links, so root must not run it. Root remains root only if it owns everything that config.sh
// uses in the directory; of a link, it must own both the link and the target.
const asOwnerScript = `script=$1
shift
first=$(stat -L -c %U -- "$1") || exit
owner=$({
  echo "$first"
  for part in "" /conf /conf/prometheus.yml /bin /bin/prometheus /bin/prometheus/promtool; do
    stat -L -c %U -- "$1$part"
    stat -c %U -- "$1$part"
  done 2>/dev/null
} | grep -vx root | head -n 1)
[ "$(id -u)" = 0 ] && [ -n "$owner" ] || exec sh -c "$script" sh "$@"
PATH=$PATH:/usr/sbin:/sbin exec runuser -u "$owner" -- sh -c "$script" sh "$@"`

// getScript prints the response to a GET of the URL $1.
const getScript = `if command -v curl >/dev/null; then exec curl -fsSg --noproxy '*' -m 5 "$1"; fi
LC_ALL=C exec wget -nv --no-proxy -T 5 -t 1 -O - "$1"`

// reloadScript reloads the unit $1. It prints "stopped" instead if the unit exists and has no process to reload.
const reloadScript = `ctl reload -- "$1" && exit
case $(ctl show --property=LoadState,SubState -- "$1") in
*LoadState=not-found*) exit 1 ;;
*SubState=dead* | *SubState=failed* | *SubState=auto-restart*) echo stopped ;;
*) exit 1 ;;
esac`

const (
	// statusChanged is the exit status of config.sh if the file has changed since it was read.
	statusChanged = 75
	maxEdits      = 5

	// Prometheus has maxPolls*pollInterval for a reload.
	maxPolls     = 60
	pollInterval = 500 * time.Millisecond

	requestTimeout  = 3 * time.Second
	maxResponseSize = 16 << 20
)

var (
	errNotLoaded = errors.New("the server has not loaded the new configuration")
	errProtected = errors.New("its API requires HTTPS or a login")
	errStopped   = errors.New("the server is stopped")
)

// protectedPattern matches how getDirectly, curl and wget report that a login is required, or status 400,
// with which an HTTPS server responds to HTTP.
var protectedPattern = regexp.MustCompile(`(?i)(^|error:? )40[013]\b|Authentication Failed`)

// A server is one Prometheus of the topology.
type server struct {
	host.Deployment
	runner host.Runner
	// isHidden is set once a request from the control machine has failed.
	isHidden bool
}

func configPath(in *topology.Instance) string { return path.Join(in.DeployDir, "conf/prometheus.yml") }

// remove removes targets from the file and from the running process. If the reload fails, it restores the
// file. If the API does not respond, the result is unknown, and the validated file stays. The same
// holds for errProtected and errStopped.
func (s *server) remove(ctx context.Context, targets []string) error {
	var err error
	if s.runner, err = s.Connect(ctx); err != nil {
		return err
	}

	sum, err := s.editFile(ctx, targets)
	for i := 1; i < maxEdits && isConcurrentEdit(err); i++ {
		sum, err = s.editFile(ctx, targets)
	}

	if err != nil {
		return fmt.Errorf("edit %s: %w", configPath(s.Instance), err)
	}

	// An interrupted run can have edited the file without a reload.
	if sum == "" && s.checkLoaded(ctx, targets) == nil {
		return nil
	}

	switch isStopped, err := s.reload(ctx); {
	case err != nil:
		return s.restore(ctx, sum, err)
	case isStopped:
		return s.confirmStopped(ctx, sum, targets)
	}

	err = s.waitUntilLoaded(ctx, targets)
	if errors.Is(err, errNotLoaded) {
		return s.restore(ctx, sum, err)
	}

	return err
}

// confirmStopped returns errStopped unless the API responds although the unit is stopped. ebb cannot reload
// such a process.
func (s *server) confirmStopped(ctx context.Context, sum string, targets []string) error {
	switch err := s.checkLoaded(ctx, targets); {
	case err == nil: // the server has started since the edit
		return nil
	case errors.Is(err, errNotLoaded), errors.Is(err, errProtected):
		return s.restore(ctx, sum, fmt.Errorf("reload %s: the server runs outside this unit", s.Instance.Unit))
	}

	return errStopped
}

func isConcurrentEdit(err error) bool {
	exit, ok := errors.AsType[*sshexec.ExitError](err)
	return ok && exit.Status == statusChanged
}

// editFile returns the checksum of the new file, or "" if the file has none of the targets.
func (s *server) editFile(ctx context.Context, targets []string) (sum string, err error) {
	encoded, err := s.runConfigScript(ctx, "read")
	if err != nil {
		return "", err
	}

	text, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return "", err
	}

	kept, err := removeTargets(text, targets)
	if err != nil || kept == nil {
		return "", err
	}

	sum = checksum(join(text, kept))
	_, err = s.runConfigScript(ctx, "replace", append([]string{checksum(text), sum}, formatSpans(kept)...)...)

	return sum, err
}

func checksum(text []byte) string { return fmt.Sprintf("%x", sha256.Sum256(text)) }

func (s *server) runConfigScript(ctx context.Context, action string, args ...string) (string, error) {
	return s.runner.Run(ctx, sshexec.Cmd{
		Argv:     append([]string{"sh", "-c", asOwnerScript, "sh", configScript, s.Instance.DeployDir, action}, args...),
		Name:     action + "-prometheus-config",
		ReadOnly: action == "read",
	})
}

// reload makes systemd send SIGHUP, unless the unit is stopped. tiup does not enable the HTTP endpoint for a reload.
func (s *server) reload(ctx context.Context) (isStopped bool, _ error) {
	unit := s.Instance.Unit

	out, err := s.runner.Run(ctx, s.Script("reload-prometheus", "reload "+unit, reloadScript, unit))
	if err != nil {
		return false, fmt.Errorf("reload %s: %w", unit, err)
	}

	return out == "stopped\n", nil
}

// reloadCommand returns the command that an operator runs on the host for a reload.
func (s *server) reloadCommand() string {
	if s.HasUserUnits() {
		return "systemctl --user reload " + s.Instance.Unit
	}

	return "sudo systemctl reload " + s.Instance.Unit
}

// restore undoes the edit that resulted in sum, and returns cause together with the result.
func (s *server) restore(ctx context.Context, sum string, cause error) error {
	if sum == "" {
		return cause
	}

	if _, err := s.runConfigScript(ctx, "restore", sum); err != nil {
		return fmt.Errorf("%w; restore %s: %w", cause, configPath(s.Instance), err)
	}

	if errors.Is(cause, errNotLoaded) { // Prometheus can have applied a part of the file
		if _, err := s.reload(ctx); err != nil {
			return fmt.Errorf("%w; the previous file was restored; %w", cause, err)
		}
	}

	return fmt.Errorf("%w; the previous file was restored", cause)
}

func (s *server) waitUntilLoaded(ctx context.Context, targets []string) error {
	for polls := 1; ; polls++ {
		err := s.checkLoaded(ctx, targets)
		if !errors.Is(err, errNotLoaded) || polls == maxPolls {
			return err
		}

		if err := s.Cluster.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// checkLoaded returns errNotLoaded if the running configuration has one of the targets, or if the last
// reload has failed.
func (s *server) checkLoaded(ctx context.Context, targets []string) error {
	var status struct {
		Data struct {
			YAML     string `json:"yaml"`
			Reloaded bool   `json:"reloadConfigSuccess"`
		} `json:"data"`
	}

	for _, endpoint := range []string{"config", "runtimeinfo"} {
		body, err := s.get(ctx, "/api/v1/status/"+endpoint)
		if err == nil {
			err = json.Unmarshal(body, &status)
		}

		if err != nil {
			return fmt.Errorf("confirm the reload: %w", err)
		}
	}

	kept, err := removeTargets([]byte(status.Data.YAML), targets)
	if err != nil {
		return fmt.Errorf("confirm the reload: %w", err)
	}

	if kept != nil || !status.Data.Reloaded {
		return errNotLoaded
	}

	return nil
}

// get requests an endpoint from the control machine or, if that fails, from the host of the server. It returns
// errProtected if the server rejects plain, anonymous requests.
func (s *server) get(ctx context.Context, endpoint string) ([]byte, error) {
	if !s.isHidden {
		address := s.Instance.ID
		if in := s.Instance; in.ManageHost != in.Host {
			address = topology.JoinHostPort(in.ManageHost, in.Port)
		}

		body, err := getDirectly(ctx, "http://"+address+endpoint)
		if err == nil {
			return body, nil
		}

		if protectedPattern.MatchString(err.Error()) {
			return nil, errProtected
		}

		s.isHidden = true
	}

	body, err := s.runner.Run(ctx, sshexec.Cmd{
		Argv: []string{"sh", "-c", getScript, "sh", "http://" + s.Instance.ID + endpoint}, Name: "query-prometheus", ReadOnly: true,
	})
	if exit, ok := errors.AsType[*sshexec.ExitError](err); ok && protectedPattern.MatchString(exit.Stderr) {
		return nil, errProtected
	}

	return []byte(body), err
}

func getDirectly(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return nil, err
	}

	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, errors.New(response.Status)
	}

	return io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
}
