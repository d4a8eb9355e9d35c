package topology

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

// describe summarizes a plan: its deletions, its refusals with their reasons, and the exporters.
func describe(p *DeletionPlan) []string {
	var lines []string
	for _, d := range Outermost(p.Deletions) {
		lines = append(lines, d.Kind()+" "+d.Path)
	}

	for _, r := range p.Refused {
		lines = append(lines, r.Reason)
	}

	for _, unit := range p.ExporterUnits {
		lines = append(lines, "stop "+unit)
	}

	return lines
}

func TestPlanDeletions(t *testing.T) {
	const global = "global: {deploy_dir: /d/deploy, data_dir: /d/data}\n"
	for _, tc := range []struct {
		name, text string
		others     []string
		leaving    string // "a:20160" if empty
		want       []string
	}{
		{name: "defaults fold into one",
			text: "tikv_servers: [{host: a, ignore_exporter: true}]\n",
			want: []string{"deploy /home/tidb/deploy/tikv-20160"}},
		{name: "the last of its host takes the exporters along",
			text: global + "monitored: {node_exporter_port: 9200}\ntikv_servers: [{host: a}, {host: b}]\n",
			want: []string{
				"data /d/data/tikv-20160", "deploy /d/deploy/tikv-20160",
				"exporter /d/data/monitor-9200", "exporter /d/deploy/monitor-9200",
				"stop node_exporter-9200.service", "stop blackbox_exporter-9115.service"}},
		{name: "another instance keeps them",
			text: global + "tikv_servers: [{host: a}]\npd_servers: [{host: A.}]\n",
			want: []string{"data /d/data/tikv-20160", "deploy /d/deploy/tikv-20160"}},
		{name: "directories of one's own choice",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, data_dir: '/x/kv-data, /y/kv', log_dir: /x/log, config: {raft-engine.dir: /n/raft, rocksdb.wal-dir: /x/kv-data/wal}, ignore_exporter: true}]\n",
			want: []string{"data /x/kv-data", "data /y/kv", "Raft log /n/raft", "log /x/log", "deploy /x/kv"}},
		{name: "only the data of a TiKV can be at the top of a disk",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, data_dir: '/data1,/etc,/usr', log_dir: /logs, ignore_exporter: true}]\n",
			want: []string{"data /data1", "deploy /x/kv",
				"keep the data directory /etc of a:20160: it is a system directory",
				"keep the data directory /usr of a:20160: it is a top-level directory, which may be a whole file system or a system directory",
				"keep the log directory /logs of a:20160: it is a top-level directory, which may be a whole file system or a system directory"}},
		{name: "a relative setting, and settings that tiup overrides",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, ignore_exporter: true, config: " +
				"{rocksdb.titan.dirname: ../titan, storage.data-dir: /y/unused, log.file.filename: /y/log/tikv.log}}]\n",
			want: []string{"Titan /x/titan", "deploy /x/kv"}},
		{name: "the proxy of TiFlash, and the field tmp_path, which tiup ignores", leaving: "a:9000",
			text: "server_configs: {tiflash-learner: {raft-engine.dir: /y/raft}}\n" +
				"tiflash_servers: [{host: a, deploy_dir: /x/f, tmp_path: /y/unused, ignore_exporter: true, " +
				"config: {tmp_path: /y/tmp}, learner_config: {storage: {data-dir: /y/proxy}}}]\n",
			want: []string{"temporary /y/tmp", "data /y/proxy", "Raft log /y/raft", "deploy /x/f"}},
		{name: "the slow log of a neighbor does not protect the whole disk",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv}, {host: a, port: 2, config: {slow-log-file: /x/slow.log}}]\n",
			want: []string{"deploy /x/kv"}},
		{name: "one directory for everything",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, data_dir: '/x/kv/', log_dir: /x/kv, ignore_exporter: true}]\n",
			want: []string{"data /x/kv"}},
		{name: "a name that only begins like another",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, ignore_exporter: true}, {host: a, port: 2, status_port: 3, deploy_dir: /x/kv2, ignore_exporter: true}]\n",
			want: []string{"deploy /x/kv"}},

		{name: "imported: two slashes",
			text: "tikv_servers: [{host: a, deploy_dir: //x//kv/, data_dir: /x//data/kv, imported: true, ignore_exporter: true}]\ntidb_servers: [{host: a, deploy_dir: /x/tidb, log_dir: /x/data//kv, ignore_exporter: true}]\n",
			want: []string{
				"deploy /x/kv",
				"keep the data directory /x/data/kv of a:20160: it is /x/data/kv, the log directory of a:4000",
			}},
		{name: "imported: one deploy_dir for the whole host",
			text: "pd_servers: [{host: a, deploy_dir: /x/y, data_dir: /x/y/data.pd}]\ntidb_servers: [{host: a, deploy_dir: /x/y}]\ntikv_servers: [{host: a, deploy_dir: /x/y, data_dir: /x/y/data, ignore_exporter: true}]\n",
			want: []string{"keep the data directory /x/y/data of a:20160: it is inside /x/y, the deploy directory of a:2379",
				"keep the log directory /x/y/log of a:20160: it is /x/y/log, the log directory of a:2379",
				"keep the deploy directory /x/y of a:20160: it contains /x/y/data.pd, the data directory of a:2379"}},
		{name: "relative: contained in another's",
			text: "tikv_servers: [{host: a, data_dir: ../tidb-4000/kv, ignore_exporter: true}]\ntidb_servers: [{host: a, ignore_exporter: true}]\n",
			want: []string{"deploy /home/tidb/deploy/tikv-20160",
				"keep the data directory /home/tidb/deploy/tidb-4000/kv of a:20160: it is inside /home/tidb/deploy/tidb-4000, the deploy directory of a:4000"}},
		{name: "relative: around another's",
			text: "tikv_servers: [{host: a, data_dir: .., deploy_dir: kv/x, ignore_exporter: true}]\ntidb_servers: [{host: a, deploy_dir: kv/tidb, ignore_exporter: true}]\n",
			want: []string{"deploy /home/tidb/kv/x",
				"keep the data directory /home/tidb/kv of a:20160: it contains /home/tidb/kv/tidb/log, the log directory of a:4000"}},
		{name: "what stays is not taken along by what is around it",
			text: "tikv_servers: [{host: a, data_dir: \"a /b\", ignore_exporter: true}]\n",
			want: []string{"log /home/tidb/deploy/tikv-20160/log",
				"keep the data directory \"/home/tidb/deploy/tikv-20160/a /b\" of a:20160: its name is ambiguous: it contains '..', an extra slash, or a leading or trailing space",
				"keep the deploy directory /home/tidb/deploy/tikv-20160 of a:20160: it contains \"/home/tidb/deploy/tikv-20160/a /b\", which is still in use"}},
		{name: "blanks, dollars and stars are letters",
			text: "tikv_servers: [{host: a, deploy_dir: '/x/a b/$HOME', data_dir: '/x/kv*', log_dir: '/x/`l`;rm', ignore_exporter: true}]\ntidb_servers: [{host: a, deploy_dir: /x/kv1, ignore_exporter: true}]\n",
			want: []string{"data /x/kv*", "log /x/`l`;rm", "deploy /x/a b/$HOME"}},
		{name: "where a shell would lead another",
			text: "tikv_servers: [{host: a, deploy_dir: /x/kv, data_dir: /y/kv, ignore_exporter: true}]\ntidb_servers: [{host: a, deploy_dir: /x/$USER/tidb, log_dir: /z/tidb, ignore_exporter: true}]\n",
			want: []string{"data /y/kv",
				"keep the log directory /x/kv/log of a:20160: it may overlap with /x/$USER/tidb, the deploy directory of a:4000",
				"keep the deploy directory /x/kv of a:20160: it may overlap with /x/$USER/tidb, the deploy directory of a:4000"}},
		{name: "a tilde is a letter",
			text: "tikv_servers: [{host: a, deploy_dir: ~/kv, data_dir: /y/~, log_dir: ~/log, ignore_exporter: true}]\n",
			want: []string{"data /y/~", "deploy /home/tidb/~/kv"}},
		{name: "a tilde in the global directories, which another instance uses too",
			text: "global: {deploy_dir: ~/deploy, data_dir: ~/data}\ntikv_servers: [{host: a}]\npd_servers: [{host: a}]\n",
			want: []string{"deploy /home/tidb/~/deploy/tikv-20160"}},
		{name: "relative: in the exporters'",
			text: "tikv_servers: [{host: a, log_dir: ../monitor-9100/deploy}]\npd_servers: [{host: a}]\n",
			want: []string{"deploy /home/tidb/deploy/tikv-20160",
				"keep the log directory /home/tidb/deploy/monitor-9100/deploy of a:20160: it contains /home/tidb/deploy/monitor-9100/deploy/monitor-9100/log, the exporter directory of t.yaml"}},
		{name: "the directory of all instances",
			text: global + "monitored: {deploy_dir: /m/m, data_dir: /m/n}\ntikv_servers: [{host: a, deploy_dir: /d/deploy, data_dir: /d, log_dir: /d/log, ignore_exporter: true}]\n",
			want: []string{"log /d/log",
				"keep the data directory /d of a:20160: it contains /d/deploy, the global directory of t.yaml",
				"keep the deploy directory /d/deploy of a:20160: it is /d/deploy, the global directory of t.yaml"}},

		{name: "the same by manage_host",
			text: "tikv_servers: [{host: a, manage_host: m, deploy_dir: /x/y, ignore_exporter: true}]\ntidb_servers: [{host: b, manage_host: M, deploy_dir: /x/y/tidb, ignore_exporter: true}]\n",
			want: []string{
				"data /x/y/data",
				"log /x/y/log",
				"keep the deploy directory /x/y of a:20160: it contains /x/y/tidb/log, the log directory of b:4000",
			}},
		{name: "the same by a third name",
			text: "tikv_servers: [{host: a, manage_host: m, deploy_dir: /x/y, ignore_exporter: true}]\n",
			others: []string{
				"pd_servers: [{host: b, manage_host: m, ignore_exporter: true}]\n",
				"tidb_servers: [{host: other, deploy_dir: /x/y}, {host: c, manage_host: b, deploy_dir: /x/y, ignore_exporter: true}]\n",
			},
			want: []string{"keep the data directory /x/y/data of a:20160: it is inside /x/y, the deploy directory of c:4000 of o1.yaml",
				"keep the log directory /x/y/log of a:20160: it is /x/y/log, the log directory of c:4000 of o1.yaml",
				"keep the deploy directory /x/y of a:20160: it contains /x/y/log, the log directory of c:4000 of o1.yaml"}},
		{name: "the same by a loopback address", leaving: "127.0.0.1:20160",
			text: "tikv_servers: [{host: 127.0.0.1, deploy_dir: /x/y}]\ntidb_servers: [{host: localhost, deploy_dir: /x/y/t}]\npd_servers: [{host: '::1', deploy_dir: /x/p}]\n",
			want: []string{
				"data /x/y/data",
				"log /x/y/log",
				"keep the deploy directory /x/y of 127.0.0.1:20160: it contains /x/y/t/log, the log directory of localhost:4000",
			}},
		{name: "another host",
			text:   "tikv_servers: [{host: a, deploy_dir: /x/y, ignore_exporter: true}]\ntidb_servers: [{host: b, deploy_dir: /x/y}]\n",
			others: []string{"tidb_servers: [{host: c, deploy_dir: /x/y}]\n"},
			want:   []string{"deploy /x/y"}},

		{name: "a section that ebb does not know, with mistakes in it",
			text: "tikv_servers: [{host: a, deploy_dir: /d/kv}]\n" +
				"worker_servers: [5, {port: 1}, {host: x, manage_host: a, port: 2, deploy_dir: /d/kv/data}]\n",
			want: []string{"log /d/kv/log",
				"keep the data directory /d/kv/data of a:20160: it contains /d/kv/data/data, the data directory of x:2",
				"keep the deploy directory /d/kv of a:20160: it contains /d/kv/data/data, the data directory of x:2"}},

		{name: "exporters: another topology relies on them",
			text:   "tikv_servers: [{host: a}]\n",
			others: []string{"tidb_servers: [{host: a, deploy_dir: /x/y, ignore_exporter: true}]\nmonitored: {node_exporter_port: 1, blackbox_exporter_port: 2}\n"},
			want:   []string{"deploy /home/tidb/deploy/tikv-20160"}},
		{name: "exporters: another topology has the same",
			text:   "tikv_servers: [{host: a}]\n",
			others: []string{"tidb_servers: [{host: a, deploy_dir: /x/y}]\nmonitored: {node_exporter_port: 1}\n"},
			want:   []string{"deploy /home/tidb/deploy/tikv-20160"}},
		{name: "exporters: another topology has its own",
			text:   "tikv_servers: [{host: a}]\n",
			others: []string{"tidb_servers: [{host: a, deploy_dir: /x/y}]\nmonitored: {node_exporter_port: 1, blackbox_exporter_port: 2, data_dir: /home/tidb/deploy/monitor-9100/data}\n"},
			want: []string{"deploy /home/tidb/deploy/tikv-20160",
				"exporter /home/tidb/deploy/monitor-9100/deploy/monitor-9100/log",
				"keep the exporter directory /home/tidb/deploy/monitor-9100/data/monitor-9100 of a:20160: it is inside /home/tidb/deploy/monitor-9100/data, the exporter directory of o0.yaml",
				"keep the exporter directory /home/tidb/deploy/monitor-9100 of a:20160: it contains /home/tidb/deploy/monitor-9100/data, the exporter directory of o0.yaml",
				"stop node_exporter-9100.service", "stop blackbox_exporter-9115.service"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			topo := mustParse(t, "t.yaml", tc.text)
			others := []*Topology{topo}
			for i, text := range tc.others {
				others = append(others, mustParse(t, "o"+string(rune('0'+i))+".yaml", text))
			}

			plans, err := planSequentially(topo, []string{cmp.Or(tc.leaving, "a:20160")}, others)
			if err != nil || len(plans) != 1 {
				t.Fatalf("%d plans, %v", len(plans), err)
			}

			if got := describe(&plans[0]); !slices.Equal(got, tc.want) {
				t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(tc.want, "\n"))
			}
		})
	}
}

// A directory that two instances share is deleted with the second one, and so are the exporters.
func TestPlanDeletionsSequentially(t *testing.T) {
	topo := mustParse(t, "t.yaml", "global: {deploy_dir: /d/deploy, data_dir: /d/data}\n"+
		"tikv_servers:\n- {host: a, log_dir: /x/log}\n- {host: a, port: 2, status_port: 3, log_dir: /x/log}\n")

	plans, err := planSequentially(topo, []string{"a:2", "A:20160"}, nil)
	if err != nil || len(plans) != 2 {
		t.Fatalf("%d plans, %v", len(plans), err)
	}

	want := []string{
		"data /d/data/tikv-2",
		"deploy /d/deploy/tikv-2",
		"keep the log directory /x/log of a:2: it is /x/log, the log directory of a:20160",
	}

	if got := describe(&plans[0]); !slices.Equal(got, want) {
		t.Errorf("first %q", got)
	}

	if !slices.Contains(plans[0].Others, "/d/data/tikv-20160") {
		t.Errorf("others %q", plans[0].Others)
	}

	want = []string{"data /d/data/tikv-20160", "log /x/log", "deploy /d/deploy/tikv-20160",
		"exporter /d/data/monitor-9100",
		"exporter /d/deploy/monitor-9100", "stop node_exporter-9100.service", "stop blackbox_exporter-9115.service"}

	if got := describe(&plans[1]); !slices.Equal(got, want) || len(plans[1].Others) > 0 {
		t.Errorf("second %q, others %q", got, plans[1].Others)
	}
}

// The cases are paths that must never be deleted, and similar paths that can be.
func TestUnsafePaths(t *testing.T) {
	for _, p := range []string{
		"", "x", "x/y", "./x", "../x", "~/x", " /x/y", "C:\\x",
		"/x/y\n", "/x/\ty", "/x/y\x00", "/x/y\x7f", "/x/\u0085y", "/x/\u202ey", "/x/\u200by", "/x/y\u00a0",
		"/x/\xff", "/x/y\r", "/\u2028/x/y",
		"//", "/..", "/x//y", "//x/y", "/x/y/", "/x/y/.", "/x/./y", "/x/../y", "/x/y/..", "/x/y//", "/x/y ",
		"/x / y", "/ x/y",
		"/", "/x", "/data", "/data1", "/tidb-data", "/etc", "/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64",
		"/libx32", "/boot", "/dev", "/proc",
		"/sys", "/run", "/var", "/opt", "/home", "/root", "/tmp", "/mnt", "/media", "/srv",
		"/etc/tikv", "/usr/bin", "/usr/lib/tikv/data", "/bin/x", "/lib/x/y", "/lib64/x", "/dev/shm/tikv",
		"/proc/1/root", "/sys/x/y", "/run/user/1000", "/boot/x",
		"/usr/local", "/usr/local/bin", "/usr/share/x/y",
		"/var/lib", "/var/log", "/var/tmp", "/var/x", "/var/lib/docker", "/var/lib/mysql/data", "/var/log/journal",
		"/var/cache/apt", "/var/lib/x/y/z",
		"/home/tidb", "/home/tidb/.ssh", "/home/tidb/.tiup/storage/cluster", "/root/.ssh", "/root/.tiup/x",
	} {
		if unsafePathReason(Directory{Path: p}) == "" {
			t.Errorf("%q may go", p)
		}
	}

	for _, p := range []string{
		"/x/y", "/data/tikv", "/data1/tikv-20160", "/tidb-deploy/tikv-20160", "/opt/tikv", "/srv/tikv", "/mnt/disk1",
		"/media/disk/tikv", "/tmp/x",
		"/usr/local/tidb", "/usr/local/tidb/lib", "/var/lib/tikv", "/var/lib/pingcap/kv", "/var/log/TiDB/kv",
		"/var/data/tikv-20160",
		"/home/tidb/deploy", "/home/tidb/deploy/tikv-20160", "/root/tidb", "/library/x", "/x/.hidden", "/x/...",
		"/x/~/y", "/~/x", "/x/a b", "/x/$y", "/x/*", "/x/-rf", "/x/ü",
	} {
		if reason := unsafePathReason(Directory{Path: p}); reason != "" {
			t.Errorf("%q stays: %s", p, reason)
		}
	}
}

func TestProtectedDirectories(t *testing.T) {
	for _, tc := range []struct{ protected, path, want string }{
		{"/x/y", "/x/y", "it is /x/y, the log directory of H"}, {"/x//y/", "/x/y", "it is /x//y/, the log directory of H"},
		{"/x/y", "/x", "it contains /x/y, the log directory of H"}, {"/x/y", "/x/y/z", "it is inside /x/y, the log directory of H"},
		{"/", "/x/y", "it is inside /, the log directory of H"},
		{"/x/y", "/x/yy", ""}, {"/x/yy", "/x/y", ""}, {"/x/y", "/x/z", ""}, {"/x/y ", "/x/y", ""},
		{"x/y", "/x/y", "it cannot be compared with x/y, the log directory of H"}, {"", "/x/y", "it cannot be compared with , the log directory of H"},
		{"/x/$y", "/x/z/w", "it may overlap with /x/$y, the log directory of H"}, {"/x/`y`/z", "/x/y", "it may overlap with /x/`y`/z, the log directory of H"},
		{"/x/~/y", "/x/y", ""},
		{"/$x/y", "/z/y", "it may overlap with /$x/y, the log directory of H"}, {"/x/$y", "/z/y", ""}, {"/x/a~b", "/x/y", ""},
	} {
		h := protectedDir{Directory{Path: tc.protected, Role: LogDir}, "H"}
		if got := h.overlapReason(tc.path); got != tc.want {
			t.Errorf("%q beside %q: %q, want %q", tc.path, tc.protected, got, tc.want)
		}
	}
}

// planSequentially plans the deletions of instances that are removed one after the other.
func planSequentially(t *Topology, ids []string, others []*Topology) (plans []DeletionPlan, err error) {
	gone := make(map[*Instance]bool)

	for _, id := range ids {
		in, err := t.uniqueInstance(id)
		if err != nil {
			return nil, err
		}

		gone[in] = true
		plans = append(plans, PlanDeletion(t, in, gone, others, nil))
	}

	return plans, nil
}
