package topology

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// objection returns why a path must never be deleted, or "". It is strict: a directory
// that is refused without need can be deleted by hand.
func objection(p string) string {
	parts := strings.Split(strings.TrimPrefix(p, "/"), "/")
	isOdd := func(part string) bool { return part == "~" || strings.TrimSpace(part) != part }
	switch top := parts[0]; {
	case !path.IsAbs(p):
		return "it is not an absolute path"
	case !utf8.ValidString(p) || strings.ContainsFunc(p, invisible):
		return "its name has characters that cannot be seen"
	case path.Clean(p) != p, slices.ContainsFunc(parts, isOdd):
		return "its name is ambiguous: it has '~', '..', an extra slash, or a blank at an end"
	case len(parts) == 1:
		return "it stands at the root, where only whole file systems and system directories do"
	case systemTree.MatchString(top):
		return "it belongs to the system"
	case top == "usr" && parts[1] != "local":
		return "it belongs to the system"
	case (top == "usr" || top == "var") && !slices.ContainsFunc(parts, ownName.MatchString):
		return "nothing in its name says that it is not another program's"
	case top == "home" && len(parts) == 2:
		return "it is a home directory"
	case top == "home" && strings.HasPrefix(parts[2], "."), top == "root" && strings.HasPrefix(parts[1], "."):
		return "it holds keys and settings of a user"
	}

	return ""
}

var (
	// systemTree matches top-level directories that never belong to a cluster.
	systemTree = regexp.MustCompile(`^(bin|boot|dev|efi|etc|lib(x?\d+)?|lost\+found|nix|proc|run|sbin|selinux|snap|sys)$`)
	// ownName matches directories of a cluster in /usr/local and /var.
	ownName = regexp.MustCompile(`(?i)tidb|tikv|tiflash|pingcap`)
)

// objection returns why a clean path must stay while another directory is needed, or "" if
// they do not overlap.
func (h *held) objection(p string) string {
	how, dir := "", path.Clean(h.path)
	switch {
	case !path.IsAbs(h.path):
		how = "cannot be compared with"
	case p == dir:
		how = "is"
	case within(dir, p):
		how = "contains"
	case h.shared:
	case within(p, dir):
		how = "lies in"
	default:
		if at := expandable.FindStringIndex(dir); at != nil && (within(p, dir[:at[0]]) || within(dir[:at[0]], p)) {
			how = "can overlap with"
		}
	}

	if how == "" {
		return ""
	}

	return fmt.Sprintf("it %s %s, %s", how, shown(h.path), h.holder)
}

// expandable matches the first part of a path that a shell would expand, because tiup puts
// paths on command lines. Where such a path leads is unknown, so it stands for every path
// with the same beginning.
var expandable = regexp.MustCompile("/(~(/|$)|[^/]*[$`])")

// within reports whether a clean path is dir or lies below it.
func within(p, dir string) bool {
	return p == dir || strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// invisible reports characters that a terminal does not show as they are: control
// characters, zero-width and bidirectional marks, and blanks other than a space.
func invisible(r rune) bool { return !unicode.IsPrint(r) }

// shown returns a path for a message, quoted if it contains invisible characters.
func shown(p string) string {
	if strings.ContainsFunc(p, invisible) || !utf8.ValidString(p) || strings.ContainsAny(p, " \"") {
		return fmt.Sprintf("%q", p)
	}

	return p
}
