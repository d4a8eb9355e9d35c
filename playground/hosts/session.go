package hosts

import (
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"

	"github.com/creack/pty"
	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"
)

// shell is the login shell. The store stubs also require bash.
const shell = "/bin/bash"

// session is one SSH session, which runs one command.
type session struct {
	server  *server
	raw     net.Conn
	channel ssh.Channel
	command sync.WaitGroup
	started bool
	// replyMu is held until a request has been replied to, so that the exit status of a command cannot
	// overtake the reply to its start.
	replyMu sync.Mutex

	term string       // TERM
	size *pty.Winsize // nil unless the client requested a terminal
	tty  *os.File     // the master side of the terminal; nil until the command starts
}

func (s *server) serveSession(raw net.Conn, offered ssh.NewChannel) {
	channel, requests, err := offered.Accept()
	if err != nil {
		return
	}
	se := &session{server: s, raw: raw, channel: channel}
	for request := range requests {
		se.replyMu.Lock()
		ok := se.handleRequest(request)
		if request.WantReply {
			_ = request.Reply(ok, nil)
		}
		se.replyMu.Unlock()
	}
	if se.tty != nil {
		se.tty.Close() // sends SIGHUP to the shell
	}
	se.command.Wait()
	_ = channel.Close()
}

// handleRequest handles one session request and reports whether it succeeded.
func (se *session) handleRequest(request *ssh.Request) bool {
	switch request.Type {
	case "exec":
		var wanted struct{ Command string }
		return ssh.Unmarshal(request.Payload, &wanted) == nil && se.start(shell, "-c", wanted.Command)
	case "shell":
		return se.start(shell)
	case "pty-req":
		var wanted struct {
			Term                         string
			Columns, Rows, Width, Height uint32
			Modes                        string
		}
		if ssh.Unmarshal(request.Payload, &wanted) != nil {
			return false
		}
		se.term, se.size = wanted.Term, &pty.Winsize{Cols: uint16(wanted.Columns), Rows: uint16(wanted.Rows)}
		return true
	}
	return false
}

// start starts the session's command and reports whether it succeeded. The session ends when the command
// exits. The command keeps running if the client disconnects.
func (se *session) start(argv ...string) bool {
	if se.started {
		return false
	}
	cmd := se.server.host.command(argv...)
	run := se.startWithPipes
	if se.size != nil {
		run = se.startWithTerminal
	}
	if run(cmd) != nil {
		return false
	}
	se.started = true
	return true
}

func (se *session) startWithTerminal(cmd *exec.Cmd) (err error) {
	cmd.Env = append(cmd.Env, "TERM="+se.term)
	if se.tty, err = pty.StartWithSize(cmd, se.size); err != nil {
		return err
	}
	go func() { _, _ = io.Copy(se.tty, se.channel) }()
	se.command.Go(func() {
		_, _ = io.Copy(se.channel, se.tty)
		se.finish(cmd)
	})
	return nil
}

func (se *session) startWithPipes(cmd *exec.Cmd) error {
	cmd.Stdout, cmd.Stderr = stdoutWriter{se}, se.channel.Stderr()
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	// With cmd.Stdin, Wait would block until the client closes its input.
	go func() {
		_, _ = io.Copy(input, se.channel)
		input.Close()
	}()
	se.command.Go(func() { se.finish(cmd) })
	return nil
}

// stdoutWriter writes the standard output of a session. ebb's root shell runs several commands in one session
// and prints a marker after each, so an injected disconnect is triggered by that marker.
type stdoutWriter struct{ *session }

var commandEnd = regexp.MustCompile(`-end \d+\n`)

func (r stdoutWriter) Write(p []byte) (int, error) {
	if commandEnd.Match(p) && r.server.dropAfterCommand.Swap(false) {
		r.raw.Close()
	}
	return r.channel.Write(p)
}

// finish waits for the command and sends its exit status or signal to the client.
func (se *session) finish(cmd *exec.Cmd) {
	_ = cmd.Wait() // the result is in cmd.ProcessState
	se.replyMu.Lock()
	defer se.replyMu.Unlock()
	defer func() { _ = se.channel.Close() }()
	if se.server.dropAfterCommand.Swap(false) {
		se.raw.Close()
		return
	}
	if status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		_, _ = se.channel.SendRequest("exit-signal", false, ssh.Marshal(struct {
			Name       string
			CoreDumped bool
			Message    string
			Language   string
		}{Name: strings.TrimPrefix(unix.SignalName(status.Signal()), "SIG")}))
		return
	}
	_, _ = se.channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{uint32(cmd.ProcessState.ExitCode())}))
}
