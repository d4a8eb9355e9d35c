package layout

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"text/template"

	"gopkg.in/yaml.v3"
)

// Host numbers in the playground's network.
const (
	firstPDHost      = 1
	firstTiKVHost    = 11
	firstTiFlashHost = 101
	lastTiFlashHost  = 250
)

// Shape specifies the size of a generated cluster.
type Shape struct {
	PD       int // members
	TiKV     int
	TiFlash  int
	Replicas int
	// Zones is the number of "zone" label values, which are assigned round-robin. If it is 0, stores have
	// only a host label.
	Zones int
}

// Validate returns an error if the playground cannot run the shape.
func (s Shape) Validate() error {
	const maxTiKV, maxTiFlash = firstTiFlashHost - firstTiKVHost, lastTiFlashHost - firstTiFlashHost + 1

	switch {
	case s.PD != 1 && s.PD != 3:
		return fmt.Errorf("invalid number of PD members %d: must be 1 or 3", s.PD)
	case s.TiKV < 1 || s.TiKV > maxTiKV:
		return fmt.Errorf("invalid number of TiKV stores %d: must be from 1 to %d", s.TiKV, maxTiKV)
	case s.TiFlash < 0 || s.TiFlash > maxTiFlash:
		return fmt.Errorf("invalid number of TiFlash stores %d: must be from 0 to %d", s.TiFlash, maxTiFlash)
	case s.Zones < 0:
		return fmt.Errorf("invalid number of zones %d: must not be negative", s.Zones)
	case s.Replicas < 1 || s.Replicas > s.TiKV:
		return fmt.Errorf("invalid number of replicas %d: must be from 1 to the number of TiKV stores (%d)", s.Replicas, s.TiKV)
	}

	return nil
}

// shapeText is the topology template for a Shape. Each host has its own directory, because all hosts share
// this machine's disk. The exporters have the same path on all hosts, so they require mount namespaces.
const shapeText = `# A playground: every address is on this machine, every store is simulated, PD is
# real.
global:
  user: ` + User + `
  ssh_port: 20022
  deploy_dir: {{path "hosts" "deploy"}}
  data_dir: {{path "hosts" "data"}}
{{- if eq .Systemd "user"}}
  systemd_mode: user
{{- else if eq .Systemd "system"}}
monitored:
  node_exporter_port: 9100
  blackbox_exporter_port: 9115
  deploy_dir: {{path "hosts" "deploy" "monitor-9100"}}
  data_dir: {{path "hosts" "deploy" "monitor-9100" "data"}}
  log_dir: {{path "hosts" "deploy" "monitor-9100" "log"}}
{{- end}}
server_configs:
  pd:
    replication.location-labels:
{{- if .Zones}}
      - zone
{{- end}}
      - host
    replication.max-replicas: {{.Replicas}}
pd_servers:
{{- range .PD}}
  - host: {{.Host}}
    name: pd-{{.Number}}
    client_port: 2379
    peer_port: 2380
    deploy_dir: {{path "hosts" .Host "deploy" "pd-2379"}}
    data_dir: {{path "pd" (print "pd-" .Number)}}
{{- end}}
tikv_servers:
{{- range .TiKV}}
  - host: {{.Host}}
    port: 20160
    status_port: 20180
    deploy_dir: {{path "hosts" .Host "deploy" "tikv-20160"}}
    data_dir: {{path "hosts" .Host "data" "tikv-20160"}}
    config:{{template "labels" .}}
{{- end}}
{{- if .TiFlash}}
tiflash_servers:
{{- end}}
{{- range .TiFlash}}
  - host: {{.Host}}
    tcp_port: 9000
    http_port: 8123
    flash_service_port: 3930
    flash_proxy_port: 20170
    flash_proxy_status_port: 20292
    metrics_port: 8234
    deploy_dir: {{path "hosts" .Host "deploy" "tiflash-9000"}}
    data_dir: {{path "hosts" .Host "data" "tiflash-9000"}}
    learner_config:{{template "labels" .}}
{{- end}}
{{- define "labels"}}
      server.labels:
        host: {{.Host}}
{{- if .Zone}}
        zone: z{{.Zone}}
{{- end}}
{{- end}}
`

// Topology generates the topology file for a playground in dir. host maps a host number to its address.
// systemd is tiup's systemd_mode, or "" if the stores have no hosts.
func (s Shape) Topology(host func(int) string, dir, systemd string) ([]byte, error) {
	type server struct {
		Host         string
		Number, Zone int
	}

	servers := func(first, count int) []server {
		list := make([]server, count)

		for i := range list {
			list[i] = server{Host: host(first + i), Number: i + 1}
			if s.Zones > 0 {
				list[i].Zone = i%s.Zones + 1
			}
		}

		return list
	}

	path := func(parts ...string) (string, error) {
		quoted, err := yaml.Marshal(filepath.Join(dir, filepath.Join(parts...)))
		return strings.TrimSpace(string(quoted)), err
	}

	var text bytes.Buffer

	err := template.Must(template.New("").Funcs(template.FuncMap{"path": path}).Parse(shapeText)).Execute(&text, map[string]any{
		"Systemd":  systemd,
		"Zones":    s.Zones,
		"Replicas": s.Replicas,
		"PD":       servers(firstPDHost, s.PD),
		"TiKV":     servers(firstTiKVHost, s.TiKV),
		"TiFlash":  servers(firstTiFlashHost, s.TiFlash),
	})

	return text.Bytes(), err
}
