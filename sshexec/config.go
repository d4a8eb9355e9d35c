package sshexec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// route is how to reach a host, with what ssh_config says.
type route struct {
	Target
	// alias is the address of the host in known_hosts.
	alias      string
	identities []string
	knownHosts []string
	agent      string // its socket; "" for none
	// strict: hosts that are not in known_hosts are refused.
	strict bool
	// proxy is a shell command whose input and output are the connection; "" for a direct one.
	proxy string
}

// settings are what ssh_config says of a host, by lower-case keys.
type settings map[string][]string

// value returns the first value of a key; "" if there is none.
func (s settings) value(key string) string {
	if len(s[key]) == 0 || s[key][0] == "none" {
		return ""
	}

	return s[key][0]
}

// settings asks ssh for its configuration of a host, because only ssh can evaluate some rules. A
// machine without ssh has the standard files.
func (p *Pool) settings(ctx context.Context, t Target) (settings, error) {
	ctx, cancel := context.WithTimeout(ctx, max(p.options.ConnectTimeout, 10*time.Second))
	defer cancel()

	command := exec.CommandContext(ctx, "ssh", "-G", "-l", t.User, "-p", strconv.Itoa(t.Port), "--", t.Host)
	command.WaitDelay = time.Second // for the programs that "Match exec" starts
	out, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return settings{
			"identityfile":       {"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"},
			"userknownhostsfile": {"~/.ssh/known_hosts"},
		}, nil
	}

	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = cmp.Or(ctx.Err(), errors.New(lastLine(string(exit.Stderr))))
	}

	if err != nil {
		return nil, &Error{fmt.Errorf("read ssh_config for %s: %w", t.Host, err), ErrNotStarted, ""}
	}

	s := make(settings)
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		s[key] = append(s[key], value)
	}

	return s, nil
}

func (p *Pool) route(ctx context.Context, t Target) (*route, error) {
	s, err := p.settings(ctx, t)
	if err != nil {
		return nil, err
	}

	r := &route{Target: t, strict: s.value("stricthostkeychecking") == "true"}
	r.Host = cmp.Or(s.value("hostname"), t.Host)
	r.alias = r.address()
	if alias := s.value("hostkeyalias"); alias != "" {
		r.alias = net.JoinHostPort(alias, "22")
	}

	home := p.options.Home

	tokens := strings.NewReplacer("%%", "%", "%h", r.Host, "%n", t.Host, "%p", strconv.Itoa(r.Port), "%r", r.User,
		"%d", home)

	expand := func(file string) string {
		if rest, ok := strings.CutPrefix(file, "~/"); ok {
			file = filepath.Join(home, rest)
		}

		return os.ExpandEnv(tokens.Replace(file))
	}

	for _, file := range s["identityfile"] {
		r.identities = append(r.identities, expand(file))
	}

	for file := range strings.FieldsSeq(cmp.Or(s.value("userknownhostsfile"), os.DevNull) + " " + s.value("globalknownhostsfile")) {
		r.knownHosts = append(r.knownHosts, expand(file))
	}

	if p.options.KnownHosts != nil {
		r.knownHosts = p.options.KnownHosts
	}

	if r.agent = expand(s.value("identityagent")); s["identityagent"] == nil || r.agent == "SSH_AUTH_SOCK" {
		r.agent = os.Getenv("SSH_AUTH_SOCK")
	}

	r.proxy = tokens.Replace(s.value("proxycommand"))
	if chain := s.value("proxyjump"); chain != "" {
		r.proxy = p.throughJump(r, chain)
	}

	return r, nil
}

// throughJump is the command that connects through a chain of jump hosts, "a,b". ssh itself logs in
// to them; to the last one also with the keys of the pool.
func (p *Pool) throughJump(r *route, chain string) string {
	argv := []string{"ssh", "-o", "BatchMode=yes", "-W", "[" + r.Host + "]:" + strconv.Itoa(r.Port)}
	if !r.strict {
		argv = append(argv, "-o", "StrictHostKeyChecking=accept-new")
	}

	if p.options.KnownHosts != nil {
		argv = append(argv, "-o", `UserKnownHostsFile="`+strings.Join(p.options.KnownHosts, `" "`)+`"`)
	}

	// With -i alone, ssh would not try its standard files.
	for _, file := range p.keyFiles(r) {
		if _, err := os.Stat(file); err == nil {
			argv = append(argv, "-i", file)
		}
	}

	last := chain
	if i := strings.LastIndex(chain, ","); i >= 0 {
		argv, last = append(argv, "-J", chain[:i]), chain[i+1:]
	}

	argv = append(argv, "ssh://"+strings.TrimPrefix(last, "ssh://"))

	return "exec " + Cmd{Argv: argv}.String()
}

// Direct reports whether a host is reached without a jump host. Otherwise it need not answer this
// machine.
func (p *Pool) Direct(ctx context.Context, t Target) bool {
	r, err := p.route(ctx, t)
	return err == nil && r.proxy == ""
}
