package sshexec

import (
	"cmp"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"ebb/internal/x/lists"
)

// hostConfig is the effective ssh_config of one host. docs/ssh.md lists how each option is treated.
type hostConfig struct {
	// options is the output of "ssh -G", by lower-case name. The value "none" is omitted.
	options map[string][]string
	// name is the host before HostName is applied, and home replaces "~".
	name, home string
}

// defaultConfig is the configuration of a machine that has no ssh program.
const defaultConfig = `identityfile ~/.ssh/id_ed25519
identityfile ~/.ssh/id_ecdsa
identityfile ~/.ssh/id_rsa
userknownhostsfile ~/.ssh/known_hosts
globalknownhostsfile /etc/ssh/ssh_known_hosts
`

// configFlags returns the flags that make ssh read the configuration of the pool.
func (p *Pool) configFlags() []string {
	if p.ConfigFile == "" {
		return nil
	}

	return []string{"-F", p.ConfigFile}
}

// readConfig runs "ssh -G", because only ssh can evaluate rules such as Match and Include.
func (p *Pool) readConfig(ctx context.Context, destination string, flags ...string) (*hostConfig, error) {
	ctx, cancel := context.WithTimeout(ctx, max(p.ConnectTimeout, 10*time.Second))
	defer cancel()

	command := exec.CommandContext(ctx, "ssh", slices.Concat([]string{"-G"}, p.configFlags(), flags, []string{"--", destination})...)
	command.WaitDelay = time.Second // for the programs that "Match exec" starts

	out, err := command.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}

		return nil, errors.New(lastLine(string(exit.Stderr)))
	}

	if err != nil {
		return nil, err
	}

	return p.parseConfig(destination, string(out)), nil
}

func (p *Pool) parseConfig(name, text string) *hostConfig {
	c := &hostConfig{options: map[string][]string{}, name: name, home: p.Home}

	for line := range strings.Lines(text) {
		option, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if value != "none" || option == "identityagent" { // there, "none" differs from the default
			c.options[option] = append(c.options[option], value)
		}
	}

	return c
}

// get returns the value of an option, or "" if it is not set.
func (c *hostConfig) get(option string) string { return cmp.Or(c.options[option]...) }

// isEnabled reports whether an option is "yes", which ssh prints as "true" for some options.
func (c *hostConfig) isEnabled(option string) bool {
	return c.get(option) == "yes" || c.get(option) == "true"
}

// allows reports whether a comma-separated option contains value. An unset option allows everything.
func (c *hostConfig) allows(option, value string) bool {
	return c.get(option) == "" || slices.Contains(strings.Split(c.get(option), ","), value)
}

func (c *hostConfig) hostname() string { return cmp.Or(c.get("hostname"), c.name) }
func (c *hostConfig) address() string  { return net.JoinHostPort(c.hostname(), c.get("port")) }

// expandTokens replaces the tokens of ssh_config(5). extra has more pairs of token and value.
func (c *hostConfig) expandTokens(text string, extra ...string) string {
	localHost, _ := os.Hostname() // like the local user, it is empty if it is unknown
	shortHost, _, _ := strings.Cut(localHost, ".")
	hash := sha1.Sum([]byte(localHost + c.hostname() + c.get("port") + c.get("user")))

	var localUser string
	if current, err := user.Current(); err == nil {
		localUser = current.Username
	}

	return strings.NewReplacer(append([]string{
		"%%", "%",
		"%C", hex.EncodeToString(hash[:]),
		"%d", c.home,
		"%h", c.hostname(),
		"%i", strconv.Itoa(os.Getuid()),
		"%j", c.get("proxyjump"),
		"%k", cmp.Or(c.get("hostkeyalias"), c.name),
		"%L", shortHost,
		"%l", localHost,
		"%n", c.name,
		"%p", c.get("port"),
		"%r", c.get("user"),
		"%u", localUser,
	}, extra...)...).Replace(text)
}

// expandPath replaces "~/", environment variables and tokens in a path.
func (c *hostConfig) expandPath(path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		path = filepath.Join("%d", rest)
	}

	return c.expandTokens(expandVariables(path))
}

// paths returns the files of an option that can be repeated, such as IdentityFile.
func (c *hostConfig) paths(option string) []string {
	return lists.Map(c.options[option], c.expandPath)
}

// pathList returns the files of an option that lists them on one line. "ssh -G" does not quote
// them, so a relative word continues the previous path, unless that path is a file by itself.
func (c *hostConfig) pathList(option string) (paths []string) {
	for word := range strings.FieldsSeq(c.get(option)) {
		path, last := c.expandPath(word), len(paths)-1

		if last >= 0 && !filepath.IsAbs(path) && !isFile(paths[last]) {
			paths[last] += " " + path
		} else {
			paths = append(paths, path)
		}
	}

	return paths
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

// existingFiles returns files without those that do not exist.
func existingFiles(files []string) []string {
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		_, err := os.Stat(file)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// route is a host together with its ssh_config.
type route struct {
	*pooledHost
	config *hostConfig
	// proxy is a shell command whose input and output are the connection; "" for a direct connection.
	proxy string
	// jumps are the hosts of ProxyJump, the nearest first.
	jumps []hop
}

// resolveRoute reads the configuration of the host and of its jump hosts.
func (m *pooledHost) resolveRoute(ctx context.Context) (*route, error) {
	flags := []string{"-l", m.User, "-p", m.port}

	config, err := m.readConfig(ctx, m.host, flags...)

	switch {
	case errors.Is(err, exec.ErrNotFound) && m.Transport != System:
		config, err = m.parseConfig(m.host, fmt.Sprintf("%suser %s\nport %s", defaultConfig, m.User, m.port)), nil

	case err == nil && config.isEnabled("identitiesonly") && len(m.Identities) > 0:
		// With a key on its command line, ssh omits the default keys.
		config, err = m.readConfig(ctx, m.host, append(flags, identityFlags(m.Identities)...)...)
	}

	if err != nil {
		return nil, err
	}

	r := &route{pooledHost: m, config: config, proxy: config.expandTokens(config.get("proxycommand"))}

	if chain := config.get("proxyjump"); chain != "" {
		r.proxy, err = r.jumpCommand(ctx, chain, config.address(), 0)
	}

	return r, err
}

// keyFiles returns the private key files for a host, in the order in which they are tried.
func (p *Pool) keyFiles(config *hostConfig) []string {
	files := slices.Concat(p.Identities, []string{p.ClusterKey}, config.paths("identityfile"))

	return lists.Without(lists.AppendNew(nil, files...), func(file string) bool { return file == "" })
}

var variablePattern = regexp.MustCompile(`\$\{\w+\}`)

// expandVariables replaces "${NAME}". Like ssh, it leaves "$NAME" as it is.
func expandVariables(text string) string {
	return variablePattern.ReplaceAllStringFunc(text, os.ExpandEnv)
}
