package topology

import "testing"

// TestObjection checks paths that must never be deleted, and similar ones that can be.
func TestObjection(t *testing.T) {
	for _, p := range []string{
		"", "x", "x/y", "./x", "../x", "~/x", " /x/y", "C:\\x",
		"/x/y\n", "/x/\ty", "/x/y\x00", "/x/y\x7f", "/x/\u0085y", "/x/\u202ey", "/x/\u200by", "/x/y\u00a0",
		"/x/\xff", "/x/y\r", "/\u2028/x/y",
		"//", "/..", "/x//y", "//x/y", "/x/y/", "/x/y/.", "/x/./y", "/x/../y", "/x/y/..", "/x/y//", "/x/y ",
		"/x / y", "/ x/y", "/x/~/y", "/~/x",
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
		if objection(p) == "" {
			t.Errorf("%q may go", p)
		}
	}

	for _, p := range []string{
		"/x/y", "/data/tikv", "/data1/tikv-20160", "/tidb-deploy/tikv-20160", "/opt/tikv", "/srv/tikv", "/mnt/disk1",
		"/media/disk/tikv", "/tmp/x",
		"/usr/local/tidb", "/usr/local/tidb/lib", "/var/lib/tikv", "/var/lib/pingcap/kv", "/var/log/TiDB/kv",
		"/var/data/tikv-20160",
		"/home/tidb/deploy", "/home/tidb/deploy/tikv-20160", "/root/tidb", "/library/x", "/x/.hidden", "/x/...",
		"/x/a b", "/x/$y", "/x/*", "/x/-rf", "/x/ü",
	} {
		if reason := objection(p); reason != "" {
			t.Errorf("%q stays: %s", p, reason)
		}
	}
}

func TestHeldDirectories(t *testing.T) {
	for _, tc := range []struct{ held, path, want string }{
		{"/x/y", "/x/y", "it is /x/y, H"}, {"/x//y/", "/x/y", "it is /x//y/, H"},
		{"/x/y", "/x", "it contains /x/y, H"}, {"/x/y", "/x/y/z", "it lies in /x/y, H"},
		{"/", "/x/y", "it lies in /, H"},
		{"/x/y", "/x/yy", ""}, {"/x/yy", "/x/y", ""}, {"/x/y", "/x/z", ""}, {"/x/y ", "/x/y", ""},
		{"x/y", "/x/y", "it cannot be compared with x/y, H"}, {"", "/x/y", "it cannot be compared with , H"},
		{"/x/$y", "/x/z/w", "it can overlap with /x/$y, H"}, {"/x/`y`/z", "/x/y", "it can overlap with /x/`y`/z, H"},
		{"/x/~/y", "/x/y", "it can overlap with /x/~/y, H"},
		{"/$x/y", "/z/y", "it can overlap with /$x/y, H"}, {"/x/$y", "/z/y", ""}, {"/x/a~b", "/x/y", ""},
	} {
		h := held{path: tc.held, holder: "H"}
		if got := h.objection(tc.path); got != tc.want {
			t.Errorf("%q beside %q: %q, want %q", tc.path, tc.held, got, tc.want)
		}
	}
}
