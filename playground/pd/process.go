package pd

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// process is a PD member that runs as a pd-server of its own.
type process struct {
	pid    int
	exited chan struct{} // closed once the process is gone
}

// startProcess starts binary for the member at e without waiting for it to serve. It calls ended with the
// reason when the process exits.
func startProcess(binary string, e endpoint, ended func(error)) (*process, error) {
	// Panics and flag errors do not appear in PD's log file.
	var output bytes.Buffer

	cmd := exec.Command(binary, "--config="+e.configFile)
	cmd.Stdout, cmd.Stderr = &output, &output
	// A separate process group shields PD from the terminal's Ctrl-C, so the playground controls its
	// shutdown. Pdeathsig kills PD if the playground is killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}

	started, exited := make(chan error), make(chan struct{})

	go func() {
		// The kernel sends Pdeathsig when the thread that forked ends (golang/go#27505).
		runtime.LockOSThread()
		defer close(exited)

		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // the result is in cmd.ProcessState
			ended(fmt.Errorf("%s exited with %s: %.500s\nhint: read %s", binary, cmd.ProcessState, &output, e.logFile))
		}
	}()

	if err := <-started; err != nil {
		return nil, err
	}

	return &process{pid: cmd.Process.Pid, exited: exited}, nil
}

// shutDown sends SIGTERM, and SIGKILL after closeTimeout. etcd commits to its database only every 100 ms, so
// after SIGKILL alone, the latest changes would be only in the write-ahead log.
func (p *process) shutDown() error {
	_ = syscall.Kill(p.pid, syscall.SIGTERM) // kill reports a failure

	select {
	case <-p.exited:
		return nil
	case <-time.After(closeTimeout):
		return p.kill()
	}
}

// kill sends SIGKILL to the process group and waits until it is gone.
func (p *process) kill() error {
	if err := syscall.Kill(-p.pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill pd-server: %w", err)
	}

	<-p.exited

	return nil
}

func (p *process) setFrozen(frozen bool) error {
	signal := syscall.SIGCONT
	if frozen {
		signal = syscall.SIGSTOP
	}

	if err := syscall.Kill(p.pid, signal); err != nil {
		return fmt.Errorf("signal pd-server: %w", err)
	}

	return nil
}

func (p *process) isAlive() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}
