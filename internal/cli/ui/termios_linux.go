package ui

import "golang.org/x/sys/unix"

// The ioctl requests that get and set the terminal mode. setTermiosFlush also discards pending input.
const (
	getTermios      = unix.TCGETS
	setTermios      = unix.TCSETS
	setTermiosFlush = unix.TCSETSF
)
