package sshexec

import (
	"cmp"
	"strings"
	"time"
)

// Cmd is a command. No shell expands anything in it.
type Cmd struct {
	Argv []string
	// Timeout is the time after which the host ends the command; 0 means a minute.
	Timeout time.Duration
	// Sudo runs the command as root. sudo must not need a password.
	Sudo bool
	// ReadOnly marks a command that changes nothing. If its answer is lost, the outcome is known.
	ReadOnly bool
}

func (c Cmd) String() string {
	words := make([]string, len(c.Argv))
	for i, arg := range c.Argv {
		words[i] = Quote(arg)
	}

	return strings.Join(words, " ")
}

// Quote quotes an argument so that a shell reads exactly the same bytes.
func Quote(arg string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@%+,"
	if arg != "" && strings.Trim(arg, plain) == "" {
		return arg
	}

	return "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
}

func (c Cmd) timeout() time.Duration { return cmp.Or(c.Timeout, time.Minute) }
