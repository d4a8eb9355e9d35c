// Package shellword quotes text for a POSIX shell. It is the only place in ebb that does: for
// commands on hosts, for generated scripts, and for advice that a user pastes.
//
// Do not format data into a script, even quoted. Make the script a constant, and pass the data as
// positional arguments: Join("sh", "-c", script, "sh", path).
package shellword

import "strings"

// literal lists the characters that have no special meaning in any position of an argument.
const literal = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+,"

// Quote returns a word that a shell reads as exactly the bytes of s. It returns s itself if s needs
// no quotes. No argument of a program can contain a NUL byte, so s must not contain one.
//
// Quoting does not stop a program from taking a word that begins with '-' for an option.
func Quote(s string) string {
	if s != "" && strings.Trim(s, literal) == "" {
		return s
	}

	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Join returns the command line that runs argv, with each argument quoted.
func Join(argv ...string) string {
	words := make([]string, len(argv))
	for i, arg := range argv {
		words[i] = Quote(arg)
	}

	return strings.Join(words, " ")
}
