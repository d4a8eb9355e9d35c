// Package validate checks the names that ebb reads from untrusted input: topology files, PD's
// responses, its own keys in etcd, backups and the output of hosts. Parsers call it, so that the
// rest of the program sees only valid values.
//
// A valid value is printable and does not begin with '-', so no program takes it for an option.
// Validation does not replace quoting: a valid path can contain any printable character.
//
// Each function returns nil, or an error that quotes the value and gives the reason. The caller
// adds where the value came from. The empty string is valid only for [Text].
package validate

import (
	"fmt"
	"net"
	"net/netip"
	"path"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	maxNameBytes = 255  // of a DNS name (RFC 1035), and of a file name
	maxPathBytes = 4095 // PATH_MAX of Linux, without the final NUL
)

var (
	zonePattern = regexp.MustCompile(`^[\w.-]*$`)
	unitPattern = regexp.MustCompile(`^[a-z][a-z0-9_-]*-\d{1,5}\.service$`)
	userPattern = regexp.MustCompile(`^\w[\w.@-]*$`)
)

// invalid returns the error for a value. A long value is truncated.
func invalid(kind, value, reason string) error {
	return fmt.Errorf("invalid %s %.200q: %s", kind, value, reason)
}

// isPrintable reports whether a terminal displays s as it is, on one line. It is false for invalid
// UTF-8, control characters, and zero-width and bidirectional marks.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool {
		if r < utf8.RuneSelf {
			return !unicode.IsGraphic(r)
		}

		return !unicode.IsGraphic(r) ||
			unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
	})
}

// isName reports whether s matches pattern, is printable and is not too long.
func isName(pattern *regexp.Regexp, s string) bool {
	return len(s) <= maxNameBytes && pattern.MatchString(s) && isPrintable(s)
}

// isUnicodeName reports whether s is printable, is not too long, and consists of letters, numbers and '_'.
// After the first character, it can also contain marks and the characters in punctuation. A regular expression
// with these classes would add a millisecond to the start of every command.
func isUnicodeName(s, punctuation string) bool {
	for i, r := range s {
		isWord := unicode.IsLetter(r) || unicode.IsNumber(r) || r == '_'
		isInner := unicode.IsMark(r) || strings.ContainsRune(punctuation, r)

		if !isWord && (i == 0 || !isInner) {
			return false
		}
	}

	return s != "" && len(s) <= maxNameBytes && isPrintable(s)
}

// Text checks free text that is only displayed, such as the name of a user in the audit log.
func Text(s string) error {
	if !isPrintable(s) {
		return invalid("text", s, "contains a control character or an invisible character")
	}

	return nil
}

// Host checks a host name, an IPv4 address, or an IPv6 address without brackets.
// No character of a valid host is special to a shell, so it is safe as %h in a ProxyCommand.
func Host(s string) error {
	if isUnicodeName(s, ".-") {
		return nil
	}

	ip, err := netip.ParseAddr(s)
	if err != nil || !isName(zonePattern, ip.Zone()) {
		return invalid("host", s, "want a host name or an IP address")
	}

	return nil
}

// Port checks a TCP port number.
func Port(n int) error {
	if n < 1 || n > 65535 {
		return fmt.Errorf("invalid port %d: want 1 to 65535", n)
	}

	return nil
}

// Address checks "host:port". The host is in brackets if and only if it is an IPv6 address.
func Address(s string) error {
	host, port, err := net.SplitHostPort(s)
	if err != nil || Host(host) != nil || net.JoinHostPort(host, port) != s {
		return invalid("address", s, "want HOST:PORT")
	}

	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || len(port) > 5 {
		return invalid("address", s, "want a port from 1 to 65535")
	}

	return nil
}

// URL checks the client URL or peer URL of a PD member: "http://host:port" or "https://host:port".
func URL(s string) error {
	scheme, address, _ := strings.Cut(s, "://")
	if scheme != "http" && scheme != "https" || Address(address) != nil {
		return invalid("URL", s, "want http://HOST:PORT or https://HOST:PORT")
	}

	return nil
}

// Unit checks the name of a systemd unit in the form that tiup uses, "tikv-20160.service".
// It rejects patterns, which systemctl expands, and system units such as "sshd.service".
func Unit(s string) error {
	if !isName(unitPattern, s) {
		return invalid("unit", s, "want ROLE-PORT.service")
	}

	return nil
}

// Path checks a path on a host. It must be absolute, printable, and unchanged by [path.Clean].
// Spaces, quotes and non-ASCII letters are valid. A valid path is not necessarily safe to delete.
func Path(s string) error {
	switch {
	case !isPrintable(s):
		return invalid("path", s, "contains a control character or an invisible character")
	case !path.IsAbs(s):
		return invalid("path", s, "not absolute")
	case path.Clean(s) != s:
		return invalid("path", s, `contains "..", "." or an extra slash`)
	case len(s) > maxPathBytes:
		return invalid("path", s, "too long")
	}

	return nil
}

// MemberName checks the name of a PD member. tiup's default is "pd-HOST-PORT", also for an IPv6
// host. The name is written into PD's start script, in the list "NAME=URL,NAME=URL".
func MemberName(s string) error {
	if !isUnicodeName(s, ".:%@+-") {
		return invalid("PD member name", s, `want a letter or digit, followed by letters, digits or any of "_.:%@+-"`)
	}

	return nil
}

// User checks the name of an account on a host. It is safe as %r in a ProxyCommand, and as a
// directory name in /home.
func User(s string) error {
	if !isName(userPattern, s) {
		return invalid("user", s, `want a letter or digit, followed by letters, digits or any of "_.@-"`)
	}

	return nil
}
