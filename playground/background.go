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

// errChildFailed says that the process in the background has ended, and has printed why.
var errChildFailed = errors.New("start in the background: the process has ended")

// startDetached runs this command once more, in a session of its own. It passes on what
// that process prints, and returns when it is ready and closes its output.
func startDetached(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	child := exec.Command(self, append(os.Args[1:], "--detached")...)
	child.Stderr = os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of the terminal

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

// redirectOutput makes a file the standard output and standard error of this process, panics
// included. Whoever reads the old ones comes to their end.
func redirectOutput(file *os.File) error {
	fd := int(file.Fd())

	return errors.Join(unix.Dup3(fd, unix.Stderr, 0), unix.Dup3(fd, unix.Stdout, 0))
}
