// Package e2e runs ebb-kube against a real Kubernetes control plane, TiDB Operator and PD. Only the nodes
// are simulated; see kubelet_test.go and managed_test.go.
//
// The namespace "tidb" has the cluster "basic", whose stores belong to a playground. TiDB Operator manages
// the namespace "managed".
package e2e

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// harness is the environment that all tests share.
type harness struct {
	dir     string // programs, data and logs
	env     []string
	pd      string   // URL of the playground's PD
	stores  []string // ids of its stores, by the number of their pods
	kubelet *kubelet
	running []*exec.Cmd
}

var e2e harness

func TestMain(m *testing.M) {
	flag.Parse()
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	code = 1
	if e2e.dir, err = os.MkdirTemp("", "ebb-kube-e2e-"); err != nil {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	defer func() {
		stop()
		for _, program := range e2e.running {
			_ = program.Wait() // it was killed
		}
		if code == 0 && err == nil {
			err = os.RemoveAll(e2e.dir)
		} else {
			fmt.Fprintln(os.Stderr, "logs are in", e2e.dir)
		}
	}()
	began := time.Now()
	for _, start := range []struct {
		what string
		do   func(context.Context) error
	}{
		{"build", e2e.build},
		{"playground", e2e.startPlayground},
		{"control plane", e2e.startControlPlane},
		{"nodes and stores", e2e.startNodes},
		{"TiDB Operator", e2e.startOperator},
	} {
		if err = start.do(ctx); err != nil {
			return code, fmt.Errorf("%s: %w", start.what, err)
		}
		fmt.Printf("%6.1fs  %s\n", time.Since(began).Seconds(), start.what)
	}
	return m.Run(), nil
}

// start runs a program until the tests end. Its output goes to a log.
func (b *harness) start(ctx context.Context, name string, args ...string) error {
	log, err := os.OpenFile(filepath.Join(b.dir, name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, filepath.Join(b.dir, name), args...)
	c.Stdout, c.Stderr, c.Env = log, log, b.env
	// Kill the program even if the test process is killed.
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	b.running = append(b.running, c)
	return c.Start()
}

// result is the outcome of a script.
type result struct {
	code      int
	out, errs string
}

// bash runs a script that finds kubectl, ebb and ebb-kube in its PATH.
func (b *harness) bash(ctx context.Context, script string) result {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	c.Env = b.env
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	c.WaitDelay = time.Second // background processes can keep the pipes open
	err := c.Run()
	if err != nil && c.ProcessState == nil {
		return result{-1, "", err.Error()}
	}
	return result{c.ProcessState.ExitCode(), out.String(), errs.String()}
}

// must runs a script that has to succeed.
func (b *harness) must(ctx context.Context, script string) error {
	if r := b.bash(ctx, script); r.code != 0 {
		return fmt.Errorf("exit code %d of %s: %s", r.code, strings.TrimSpace(script), r.errs)
	}
	return nil
}

// wait runs a script until it succeeds.
func (b *harness) wait(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for {
		err := b.must(ctx, script)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("did not happen in time: %w", err)
		case <-time.After(300 * time.Millisecond):
		}
	}
}

func (b *harness) startPlayground(ctx context.Context) (err error) {
	b.pd, b.stores, err = b.runPlayground(ctx, "e2e", "--stores=4", "--regions=40")
	b.env = append(b.env, "PD="+b.pd)
	return err
}

// runPlayground starts a playground, and returns the URL of its PD and the IDs of its stores.
func (b *harness) runPlayground(ctx context.Context, name string, flags ...string) (pd string, stores []string, err error) {
	flags = append(flags, "--name="+name, "--dir="+filepath.Join(b.dir, name), "--tiflash=0", "--hosts=false", "--zones=0")
	if err := b.start(ctx, "ebb-playground", flags...); err != nil {
		return "", nil, err
	}
	if err := b.wait(ctx, "ebb-playground status --name "+name); err != nil {
		return "", nil, err
	}
	facts := strings.Fields(b.bash(ctx, fmt.Sprintf(`
		ebb-playground list -o json | jq -r '.[] | select(.name == %[1]q) | .pd[]'
		ebb-playground status --name %[1]s -o json | jq '.stores[].store_id'`, name)).out)
	if len(facts) < 2 {
		return "", nil, errors.New("it does not say where PD is")
	}
	return facts[0], facts[1:], nil
}

func must(t *testing.T, script string) {
	t.Helper()
	if err := e2e.must(t.Context(), script); err != nil {
		t.Fatal(err)
	}
}

func wait(t *testing.T, script string) {
	t.Helper()
	if err := e2e.wait(t.Context(), script); err != nil {
		t.Fatal(err)
	}
}

// ebb runs a command of ebb kube, which has to end with this exit code.
func ebb(t *testing.T, code int, args string) result {
	t.Helper()
	r := e2e.bash(t.Context(), "ebb kube "+args)
	t.Logf("ebb kube %s\n%s%s", args, r.out, r.errs)
	if r.code != code {
		t.Fatalf("exit code %d, want %d", r.code, code)
	}
	return r
}

// command returns the command that ebb prints and that has all these words.
func command(t *testing.T, out string, words ...string) string {
	t.Helper()
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, words[0]) && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(line, w) }) {
			return line
		}
	}
	t.Fatalf("no command with %q in:\n%s", words, out)
	return ""
}
