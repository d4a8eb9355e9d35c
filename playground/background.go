package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// errChildFailed reports that the background process exited and has already printed the reason.
var errChildFailed = errors.New("start in the background: the process exited")

// startDetached runs this command again in a new session and copies its output. It returns when the child
// closes its output, which signals that it is ready. The child enforces the deadlines of the start.
func startDetached(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	child := exec.Command(self, append(os.Args[1:], "--detached")...)
	child.Stderr = os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // detach from the terminal

	output, err := child.StdoutPipe()
	if err != nil {
		return err
	}

	if err := child.Start(); err != nil {
		return fmt.Errorf("start in the background: %w", err)
	}

	stop := context.AfterFunc(ctx, func() { _ = child.Process.Signal(syscall.SIGTERM) })
	defer stop()

	printed, err := io.Copy(os.Stdout, output)
	if printed == 0 || ctx.Err() != nil {
		return errors.Join(errChildFailed, child.Wait())
	}

	return err
}

// redirectOutput sends standard output and standard error, including panics, to file. Readers of the
// previous descriptors get EOF.
func redirectOutput(file *os.File) error {
	fd := int(file.Fd())

	return errors.Join(unix.Dup3(fd, unix.Stderr, 0), unix.Dup3(fd, unix.Stdout, 0))
}
