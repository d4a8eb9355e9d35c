package scripttest

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"ebb/sshexec"
)

// prometheusHostName is the host that scripts use for monitoring_servers.
const prometheusHostName = "127.9.9.100"

// prometheusHost runs the real script that edits prometheus.yml, on local files. Its API reports the file
// as loaded. A reload fails while the deploy directory has a file named "broken". The API
// requires a login while it has one named "login".
type prometheusHost struct{ deployDir string }

func (h *prometheusHost) Run(ctx context.Context, c sshexec.Cmd) (string, error) {
	switch c.Name {
	case "reload-prometheus":
		if _, err := os.Stat(filepath.Join(h.deployDir, "broken")); err == nil {
			return "", errors.New("the reload has failed")
		}

		return "", nil

	case "query-prometheus":
		if _, err := os.Stat(filepath.Join(h.deployDir, "login")); err == nil {
			return "", &sshexec.ExitError{Status: 22, Stderr: "curl: (22) The requested URL returned error: 401"}
		}

		config, err := os.ReadFile(filepath.Join(h.deployDir, "conf/prometheus.yml"))
		if err != nil {
			return "", err
		}

		body, err := json.Marshal(map[string]any{"data": map[string]any{"yaml": string(config), "reloadConfigSuccess": true}})

		return string(body), err
	}

	h.deployDir = c.Argv[5]
	out, err := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...).Output()

	return string(out), err
}
