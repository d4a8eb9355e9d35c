package acceptance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// waitTimeout ends every wait. It detects a hang, and is no assertion about speed.
const waitTimeout = 10 * time.Minute

// These are exit codes of ebb.
const (
	exitRefused      = 3
	exitInconclusive = 5
	exitInProgress   = 7
	exitPartial      = 8
	exitCancelled    = 11
)

// retry calls try until it succeeds, and returns its last error after the timeout.
func retry(timeout time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)

	for delay := 50 * time.Millisecond; ; delay = min(2*delay, time.Second) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}

		time.Sleep(delay)
	}
}

// output runs a command and returns its stdout. An error contains the whole output.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, stdout, bytes.TrimSpace(stderr.Bytes()))
	}

	return string(stdout), nil
}

// runScript runs a shell script on this machine.
func runScript(format string, args ...any) error {
	_, err := output(exec.Command("sh", "-ec", fmt.Sprintf(format, args...)))
	return err
}

// A process is a command of the operator.
type process struct {
	c     *cluster
	line  string
	cmd   *exec.Cmd
	stdin io.Writer
	done  chan struct{}

	mu     sync.Mutex
	output bytes.Buffer // stdout and stderr
}

// start starts a command line. Its output goes to the transcript of the scenario.
func (c *cluster) start(format string, args ...any) *process {
	c.t.Helper()

	line := fmt.Sprintf(format, args...)
	c.logf("$ %s", line)

	p := &process{c: c, line: line, cmd: controlCommand(line), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p, p

	var err error
	p.stdin, err = p.cmd.StdinPipe()
	c.must(err)
	c.must(p.cmd.Start())

	go func() {
		p.cmd.Wait()
		close(p.done)
	}()

	return p
}

// run runs a command line that must succeed.
func (c *cluster) run(format string, args ...any) *process {
	c.t.Helper()
	return c.start(format, args...).expectExit(0)
}

func (p *process) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.c.transcript.Write(data)

	return p.output.Write(data)
}

func (p *process) text() string {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.output.String()
}

// wait returns the exit code, or -1 if a signal has ended the process.
func (p *process) wait() int {
	p.c.t.Helper()

	select {
	case <-p.done:
	case <-time.After(waitTimeout):
		p.c.t.Fatalf("%s: still running after %v\n%s", p.line, waitTimeout, p.text())
	}

	return p.cmd.ProcessState.ExitCode()
}

// expectExit waits until the process ends, and requires one of the exit codes.
func (p *process) expectExit(want ...int) *process {
	p.c.t.Helper()

	if got := p.wait(); !slices.Contains(want, got) {
		p.c.t.Fatalf("%s: exit code %d, want %v\n%s", p.line, got, want, p.text())
	}

	return p
}

// kill sends SIGKILL to the process, which must still be running.
func (p *process) kill() {
	p.c.t.Helper()
	p.cmd.Process.Kill()
	p.c.logf("kill %s", p.line)
	p.expectExit(-1)
}

// waitUntil waits for a condition that must occur while the process is running.
func (p *process) waitUntil(what string, isMet func() bool) {
	p.c.t.Helper()

	p.c.waitUntil(what, func() bool {
		select {
		case <-p.done:
			p.c.t.Fatalf("%s: ended before %s\n%s", p.line, what, p.text())
		default:
		}

		return isMet()
	})
}

// waitForOutput returns within milliseconds after the running process has printed the text.
func (p *process) waitForOutput(text string) {
	p.c.t.Helper()

	timeout := time.After(waitTimeout)

	for !strings.Contains(p.text(), text) {
		select {
		case <-p.done:
			p.c.t.Fatalf("%s: ended during the wait for %q\n%s", p.line, text, p.text())
		case <-timeout:
			p.c.t.Fatalf("%s: did not print %q\n%s", p.line, text, p.text())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// decode reads the first JSON document of a type that ebb has printed.
func (p *process) decode(documentType string, document any) {
	p.c.t.Helper()

	for line := range strings.Lines(p.text()) {
		var header struct{ Type string }
		if json.Unmarshal([]byte(line), &header) == nil && header.Type == documentType {
			p.c.must(json.Unmarshal([]byte(line), document))
			return
		}
	}

	p.c.t.Fatalf("%s: printed no document of the type %s\n%s", p.line, documentType, p.text())
}

// commandPattern matches an ebb or tiup command for the cluster, up to the end of its line or clause.
var commandPattern = regexp.MustCompile(`(?m)((?:ebb|tiup) (?:[a-z-]+ ){1,2}lab\b.*?)(?:$|[;,] | +\()`)

// printedCommand returns the first command in the output that contains the text.
func (p *process) printedCommand(text string) string {
	p.c.t.Helper()

	for _, match := range commandPattern.FindAllStringSubmatch(p.text(), -1) {
		if strings.Contains(match[1], text) {
			return match[1]
		}
	}

	p.c.t.Fatalf("%s: printed no command with %s\n%s", p.line, text, p.text())

	return ""
}
