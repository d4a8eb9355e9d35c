package topology

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"ebb/internal/text/validate"
)

const oneTiKV = "tikv_servers:\n  - host: a\n"

// invalidTopologies maps a file to the beginning of its error, after the name of the file.
var invalidTopologies = map[string]string{
	"tikv_servers:\n  - host: $(id)\n":                   `2: host: invalid host "$(id)"`,
	"grafana_servers:\n  - host: a b\n":                  "2: host: invalid host",
	"future_servers:\n  - host: a;b\n":                   "2: host: invalid host",
	oneTiKV + "    manage_host: -oProxyCommand=id\n":     "3: manage_host: invalid host",
	oneTiKV + "    listen_host: '*'\n":                   "3: listen_host: invalid host",
	oneTiKV + "    port: -1\n":                           "3: port: invalid port -1",
	oneTiKV + "    status_port: 65536\n":                 "3: status_port: invalid port",
	oneTiKV + "    ssh_port: -22\n":                      "3: ssh_port: invalid port",
	oneTiKV + "    advertise_addr: a\n":                  "3: advertise_addr: invalid address",
	oneTiKV + "    advertise_status_addr: a/b:1\n":       "3: advertise_status_addr: invalid address",
	oneTiKV + "    deploy_dir: /data/../etc\n":           "3: deploy_dir: invalid path",
	oneTiKV + "    data_dir: /data/a, /data/../b\n":      "3: data_dir: invalid path",
	oneTiKV + `    log_dir: "log\n/etc"`:                 "3: log_dir: invalid path",
	oneTiKV + "    config: {raft-engine.dir: /a/../b}\n": "3: config: invalid path",

	oneTiKV + `server_configs: {tikv: {rocksdb: {wal-dir: "/a\e"}}}`: "2: config: invalid path",
	"pd_servers:\n  - host: a\n    name: a,b=c\n":                    "3: name: invalid PD member name",
	"pd_servers:\n  - host: a\n    advertise_peer_addr: http://a#\n": "3: advertise_peer_addr: invalid URL",

	oneTiKV + "global:\n  user: ../etc\n":                    "4: user: invalid user",
	oneTiKV + "global:\n  ssh_port: 70000\n":                 "4: ssh_port: invalid port",
	oneTiKV + "global:\n  data_dir: /a/..\n":                 "4: data_dir: invalid path",
	oneTiKV + "monitored:\n  log_dir: \"/a\\u202e\"\n":       "4: log_dir: invalid path",
	oneTiKV + "monitored:\n  node_exporter_port: -1\n":       "4: node_exporter_port: invalid port",
	"user: -x\ntopology:\n  tikv_servers:\n":                 "1: user: invalid user",
	"topology:\n  tikv_servers:\n  global:\n    user: a b\n": "4: user: invalid user",
}

func TestParseRejectsInvalidValues(t *testing.T) {
	for text, want := range invalidTopologies {
		topo, err := Parse("t.yaml", []byte(text))
		if topo != nil || err == nil || !strings.HasPrefix(err.Error(), "t.yaml:"+want) {
			t.Errorf("%s\ngot error %v, want t.yaml:%s", text, err, want)
		}
	}
}

// An invalid value that ebb does not need has the same effect as no value.
func TestParseIgnoresUnusedValues(t *testing.T) {
	for format, fields := range map[string]string{
		"monitoring_servers: [{host: a, ssh_port: 23, %s}]": "ng_port listen_host config name",
		"alertmanager_servers: [{host: a, %s}]":             "cluster_port ssh_port offline advertise_status_addr",
		"tidb_servers: [{host: a, os: darwin, %s}]":         "status_port data_dir advertise_addr tmp_path",
		"pd_servers: [{host: a, %s}]":                       "config offline arch",
		"tikv_servers: [{<<: {host: a, data_dir: /d, %s}}]": "os arch name advertise_peer_addr numa_node",
		"tiflash_servers: [{host: a, %s}]":                  "http_port tmp_path advertise_addr",
		"future_servers: [{host: a, data_dir: /d, %s}]":     "port ssh_port listen_host",
		oneTiKV + "global: {%s}":                            "os arch group",
		oneTiKV + "monitored: {%s}":                         "numa_node",
		oneTiKV + "server_configs: {%s}":                    "tidb pd grafana",
	} {
		want := mustParse(t, "t.yaml", fmt.Sprintf(format, ""))

		for field := range strings.FieldsSeq(fields) {
			values := []string{"[1]", "{a: b}", `"\e[2J"`}
			if strings.HasSuffix(field, "port") {
				values = append(values, "-1", "65536", "1.5e9")
			}

			for _, value := range values {
				text := fmt.Sprintf(format, field+": "+value)
				if got, err := Parse("t.yaml", []byte(text)); !reflect.DeepEqual(got, want) {
					t.Errorf("%s\ngot %+v, error %v", text, got, err)
				}
			}
		}
	}
}

// tiup accepts these directories, and they are harmless once quoted.
func TestParseAcceptsUnusualDirectories(t *testing.T) {
	for written, want := range map[string]string{
		"/my disk/数据":   "/my disk/数据",
		"/data/it's $a": "/data/it's $a",
		"/data//kv/":    "/data/kv",
		"../data":       "/home/tidb/deploy/data",
		"-rf":           "/home/tidb/deploy/tikv-20160/-rf",
	} {
		topo := mustParse(t, "t.yaml", oneTiKV+`    data_dir: "`+written+`"`)
		if got := topo.Instances[0].DataDirs[0]; got != want {
			t.Errorf("data_dir %q is %q, want %q", written, got, want)
		}
	}
}

// Whatever a file contains, Parse returns an error or only valid names.
func FuzzParse(f *testing.F) {
	for _, data := range corpus(f, "corpus") {
		f.Add(data)
	}

	for text := range invalidTopologies {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		topo, err := Parse("t.yaml", data)
		if err != nil {
			return
		}

		results := []error{validate.User(topo.User)}
		dirs := topo.Monitored.Directories()

		for _, in := range topo.allInstances() {
			results = append(results, validate.Host(in.Host), validate.Host(in.ManageHost), validate.Port(in.SSHPort))
			dirs = append(dirs, in.Directories()...)
		}

		for _, in := range topo.Instances {
			results = append(results, validate.Address(in.ID), validate.Unit(in.Unit))
		}

		for _, pd := range topo.WithRole(RolePD) {
			results = append(results, validate.MemberName(pd.Name), validate.URL(pd.PeerURL))
		}

		for _, dir := range dirs {
			results = append(results, validate.Path(dir.Path))
		}

		for _, err := range results {
			if err != nil {
				t.Errorf("Parse accepts an %v", err)
			}
		}
	})
}
