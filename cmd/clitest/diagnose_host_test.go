package clitest

import (
	"strings"
	"testing"
	"time"
)

// The data directory is a link to a disk that has become read-only. The log has only the first crash.
func TestDiagnoseReadOnlyDisk(t *testing.T) {
	t.Parallel()

	r := newRemoval(t, t.TempDir())
	r.editTopology("port: 20160}", "port: 20160, log_dir: /logs/tikv}")
	r.pd.Silence(4, 5*time.Minute)
	r.host.shell(stopUnit + `mkdir -p /logs/tikv /mnt/ssd; relocate $data /mnt/ssd/tikv; mount --bind -o ro /mnt/ssd /mnt/ssd
date -d '5 minutes ago' '+[%Y/%m/%d %T.000 %:z] [FATAL] [server.rs:1] ["failed to get snapshot"]' >/logs/tikv/tikv.log
echo 'failed to initialize rocksdb log: Read-only file system (os error 30)' >/logs/tikv/tikv_stderr.log
tool systemctl 'printf "%s\n" LoadState=loaded ActiveState=activating MainPID=0'`)

	_, output := r.ebb("diagnose -t " + r.topology)

	for _, want := range []string{"/mnt/ssd on " + finishHost + " is a read-only", "(os error 30)", "/logs/tikv/tikv.log", "if the disk is dead"} {
		if !strings.Contains(output, want) {
			t.Errorf("the diagnosis lacks %q", want)
		}
	}

	if strings.Contains(output, "failed to get snapshot") {
		t.Error("the diagnosis quotes the first crash")
	}
}
