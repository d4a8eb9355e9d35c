// Package clitest contains the Go tests that run the command line from outside: on a terminal, with TLS, or
// with the commands of the documentation. Prefer a script in cmd/scripttest for a new test. Both packages use
// the functions that this one exports.
package clitest

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/cmd"
	"ebb/internal/cli/ui"
)

// Main runs the tests of a package without the user's installation of ebb and its settings. In PATH, ebb is
// then a program that calls run, and ssh reaches only loopback.
func Main(m *testing.M, run func(env *cmd.Env, args []string) int) {
	debug.SetGCPercent(400) // the tests allocate much and retain little

	testscript.Main(hermeticMain{m}, map[string]func(){
		"ebb": func() { os.Exit(run(cmd.NewEnv(ui.System()), os.Args[1:])) },
		"ssh": func() { printSSHConfig(os.Args[1:]) },
	})
}

// ExitViolation is the exit code of a run that has violated its documentation. No test expects it.
const ExitViolation = 99

// RunChecked runs a command line. It returns [ExitViolation] if a JSON document does not fit its schema, or if
// the help of the command does not list the exit code.
func RunChecked(env *cmd.Env, args []string) int {
	var violated atomic.Bool

	env.Printed = func(document []byte) {
		if err := CheckJSON(env.Command, document); err != nil {
			fmt.Fprintln(os.Stderr, err)
			violated.Store(true)
		}
	}

	code := int(cmd.Run(context.Background(), env, args))

	if err := checkExitCode(args, code); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return ExitViolation
	}

	if violated.Load() {
		return ExitViolation
	}

	return code
}

func checkExitCode(args []string, code int) error {
	c, _, unknown := cmd.NewCommandTree().Find(args)
	_, block, _ := strings.Cut(c.Long, "\n\nExit status:")
	hasHelp := unknown == nil && c.Runnable() && !strings.HasPrefix(c.Name(), "__")

	if hasHelp && !strings.Contains(block, fmt.Sprintf("\n  %3d  ", code)) {
		return fmt.Errorf("%s exited with code %d, which its help does not list", c.CommandPath(), code)
	}

	return nil
}

// printSSHConfig fakes "ssh -G" without a configuration file. It makes all hosts outside loopback
// unreachable, because tests must not contact other machines.
func printSSHConfig(args []string) {
	flags := flag.NewFlagSet("ssh", flag.ExitOnError)
	flags.Bool("G", true, "")
	flags.String("F", "", "")
	user, port := flags.String("l", "", ""), flags.Int("p", 22, "")
	_ = flags.Parse(args) // ends the program on an error
	host := flags.Arg(0)
	fmt.Printf("hostname %s\nport %d\n", host, *port)

	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		fmt.Println("proxycommand false")
	}

	if *user != "" {
		fmt.Println("user", *user)
	}
}

// RaceOptions is GORACE for child processes. By default, a race changes the exit code only if that is 0,
// and a process sleeps for a second before it exits.
const RaceOptions = "halt_on_error=1 atexit_sleep_ms=0"

// hermeticMain runs the tests without the user's installation of ebb and its settings.
type hermeticMain struct{ m *testing.M }

func (h hermeticMain) Run() int {
	temp, err := os.MkdirTemp("", "ebb-path")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(temp)

	path, err := hideCompanions(os.Getenv("PATH"), temp)
	if err != nil {
		panic(err)
	}

	os.Setenv("PATH", path)

	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if name == "EBB_CLUSTER" || strings.HasPrefix(name, "TIUP_") {
			os.Unsetenv(name)
		}
	}

	return h.m.Run()
}

// companions are the programs that ebb looks up in PATH for a subcommand.
var companions = []string{"ebb-playground", "ebb-kube"}

// hideCompanions returns a value for PATH that has all programs of path but the companions. They can be
// in /usr/bin, so their directory is not dropped but replaced by links to its other files, below temp.
func hideCompanions(path, temp string) (string, error) {
	dirs := filepath.SplitList(path)

	for i, dir := range dirs {
		entries, _ := os.ReadDir(dir) // PATH may name directories that do not exist
		others := slices.DeleteFunc(slices.Clone(entries), func(e os.DirEntry) bool {
			return slices.Contains(companions, e.Name())
		})

		if len(others) == len(entries) {
			continue
		}

		links, err := os.MkdirTemp(temp, "")
		if err != nil {
			return "", err
		}

		for _, e := range others {
			if err := os.Symlink(filepath.Join(dir, e.Name()), filepath.Join(links, e.Name())); err != nil {
				return "", err
			}
		}

		dirs[i] = links
	}

	return strings.Join(dirs, string(filepath.ListSeparator)), nil
}
