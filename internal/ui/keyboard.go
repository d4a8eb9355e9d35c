package ui

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// keyboard reads what is typed on a terminal. The end of a context ends the wait for a key,
// and Ctrl-C is an error of its own: package term takes it for the end of the input.
type keyboard struct {
	ctx context.Context // of the one question that this keyboard is made for
	tty *os.File
	err error // once set, there is nothing more to read
}

// keyboard returns that of the terminal behind s, for one question.
func (s *Streams) keyboard(ctx context.Context) (*keyboard, error) {
	tty, ok := s.In.(*os.File)
	if !ok || !s.CanPrompt() {
		return nil, ErrNotTerminal
	}

	return &keyboard{ctx: ctx, tty: tty}, ctx.Err()
}

// Fd is what survey changes the terminal's mode through.
func (k *keyboard) Fd() uintptr { return k.tty.Fd() }

// ctrlC is what the key sends while a prompt has turned signals off.
const ctrlC = 0x03

// Read implements [io.Reader].
func (k *keyboard) Read(p []byte) (int, error) {
	for k.err == nil {
		ready := k.ready()
		if k.err = k.ctx.Err(); k.err != nil || !ready {
			continue
		}

		n, err := k.readNow(p)

		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			time.Sleep(10 * time.Millisecond) // it may be one that cannot be polled
		case err != nil:
			k.err = err
		case n == 0:
			k.err = io.EOF
		case bytes.IndexByte(p[:n], ctrlC) >= 0:
			k.err = ErrInterrupted
		default:
			return n, nil
		}
	}

	return 0, k.err
}

// readNow reads without waiting. Ctrl-C makes the terminal throw its input away, also after it was
// found ready: a read that waits would then not notice the interrupt until Enter is pressed.
func (k *keyboard) readNow(p []byte) (int, error) {
	fd := k.tty.Fd()

	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil {
		return 0, err
	}

	if _, err := unix.FcntlInt(fd, unix.F_SETFL, flags|unix.O_NONBLOCK); err != nil {
		return 0, err
	}

	// The shell that has started ebb shares these flags.
	defer func() { _, _ = unix.FcntlInt(fd, unix.F_SETFL, flags) }()

	return unix.Read(int(fd), p)
}

// ready waits a moment for input. A terminal that cannot be polled counts as ready.
func (k *keyboard) ready() bool {
	const milliseconds = 50 // for which a cancelled context may go unnoticed
	fds := []unix.PollFd{{Fd: int32(k.tty.Fd()), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, milliseconds)

	return n != 0 || err != nil && !errors.Is(err, unix.EINTR)
}

// readLine reads a line from a terminal in line mode, one byte at a time, so
// that what follows is left for others.
func (k *keyboard) readLine() (string, error) {
	var line []byte
	for one := make([]byte, 1); ; {
		if _, err := k.Read(one); err != nil {
			return "", err
		}

		if one[0] == '\n' {
			return strings.TrimSuffix(string(line), "\r"), nil
		}

		line = append(line, one[0])
	}
}
