package layout

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

// Adopt rewrites a tiup topology file so that it runs in a playground. It preserves comments and changes
// only the following:
//
//   - Each IP address keeps its last octet, which host maps to a new address.
//   - An absolute directory /d becomes <shared>/d, which is a separate directory
//     on each host.
//   - A relative or default deploy_dir is first resolved as tiup does, in the user's home directory.
//   - The SSH user and port become those of the playground.
//
// The error lists all settings that the playground cannot run.
func Adopt(file string, host func(int) string, shared string) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil {
		return nil, err
	}

	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s is not a tiup topology", file)
	}

	setGlobalDefaults(document.Content[0])

	m := rewriter{host: host, shared: shared, originalHosts: map[string]string{}}
	rewriteErr := m.rewriteNode(&document, false)

	if text, err = encode(&document); err != nil {
		return nil, err
	}

	_, readErr := Read(text)

	return text, errors.Join(rewriteErr, readErr)
}

// setGlobalDefaults sets the SSH user and port in the global section of root, and tiup's default deploy_dir.
func setGlobalDefaults(root *yaml.Node) {
	global := ensureKey(root, "global")
	if global.Kind != yaml.MappingNode {
		*global = yaml.Node{Kind: yaml.MappingNode}
	}

	setKey(global, "user", User)
	setKey(global, "ssh_port", strconv.Itoa(SSHPort))
	setKey(global, "deploy_dir", cmp.Or(ensureKey(global, "deploy_dir").Value, "deploy"))
}

// rewriter rewrites the values of a topology.
type rewriter struct {
	host          func(int) string
	shared        string
	originalHosts map[string]string // original addresses, by YAML key and new address
}

// rewriteNode rewrites all values below node. Inside a config section, "host" is a label and is left unchanged.
func (m rewriter) rewriteNode(node *yaml.Node, inConfig bool) error {
	var errs []error

	for i, child := range node.Content {
		var err error

		switch key := keyOf(node, i); {
		case key == "systemd_mode" && child.Value != "system":
			err = fmt.Errorf("systemd_mode %q: only system is supported", child.Value)
		case key == "deploy_dir" && child.Value != "" && !filepath.IsAbs(child.Value):
			child.Value = m.rewriteDirs(filepath.Join("/home", User, child.Value))
		case key == "ssh_port":
			child.Value = strconv.Itoa(SSHPort)
		case !inConfig && (key == "host" || key == "manage_host"):
			err = m.rewriteHost(child, key)
		case strings.HasPrefix(child.Value, "/"):
			child.Value = m.rewriteDirs(child.Value)
		default:
			err = m.rewriteNode(child, inConfig || strings.Contains(key, "config"))
		}

		errs = append(errs, err)
	}

	return errors.Join(errs...)
}

// rewriteHost maps an address by its last octet. It returns an error if two hosts map to the same address.
func (m rewriter) rewriteHost(node *yaml.Node, key string) error {
	old := node.Value

	ip, err := netip.ParseAddr(old)
	if err != nil || !ip.Is4() {
		return fmt.Errorf("host %q: want an IPv4 address", old)
	}

	node.Value = m.host(int(ip.As4()[3]))

	if other := cmp.Or(m.originalHosts[key+node.Value], old); other != old {
		return fmt.Errorf("hosts %s and %s: the last octets of their addresses must differ", other, old)
	}

	m.originalHosts[key+node.Value] = old

	return nil
}

func (m rewriter) rewriteDirs(list string) string {
	dirs := strings.Split(list, ",")
	for i, dir := range dirs {
		dirs[i] = filepath.Join(m.shared, strings.TrimSpace(dir))
	}

	return strings.Join(dirs, ",")
}

// keyOf returns the key of child i if that child is a value in a mapping, and "" otherwise.
func keyOf(node *yaml.Node, i int) string {
	if node.Kind != yaml.MappingNode || i%2 == 0 {
		return ""
	}

	return node.Content[i-1].Value
}

// ensureKey returns the value of a key in a mapping. It adds the key with an empty value if necessary.
func ensureKey(mapping *yaml.Node, key string) *yaml.Node {
	for i, child := range mapping.Content {
		if keyOf(mapping, i) == key {
			return child
		}
	}

	value := &yaml.Node{Kind: yaml.ScalarNode}
	mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)

	return value
}

// setKey sets a key of a mapping, adding the key if necessary.
func setKey(mapping *yaml.Node, key, value string) {
	node := ensureKey(mapping, key)
	node.Tag, node.Value = "", value
}
