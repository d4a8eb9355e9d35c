package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// stopTimeout is how long a playground may take to exit before it is killed. A normal shutdown takes one
// or two seconds.
const stopTimeout = 20 * time.Second

func newStopCmd() *cobra.Command {
	var all bool

	cmd := &cobra.Command{
		Use:   "stop",
		Short: "Stop a playground and delete its temporary directory",
		Args:  cobra.MatchAll(cobra.NoArgs, func(cmd *cobra.Command, _ []string) error { return cmd.ValidateFlagGroups() }),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if all {
				return stop(cmd.Context(), listRunning()...)
			}

			in, err := selectInstance(cmd)
			if err != nil {
				return err
			}

			return stop(cmd.Context(), in)
		},
	}

	addNameFlag(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "stop all playgrounds")
	cmd.MarkFlagsMutuallyExclusive("all", "name")

	return cmd
}

// stop sends SIGTERM to each playground and waits for it to exit. It sends SIGKILL after stopTimeout, and
// fails after twice that time.
func stop(ctx context.Context, list ...instance) error {
	for _, in := range list {
		signal, deadline := syscall.SIGTERM, time.Now().Add(stopTimeout)

		for slices.ContainsFunc(listRunning(), func(other instance) bool { return other.PID == in.PID }) {
			if err := syscall.Kill(in.PID, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("stop playground %q: %w", in.Name, err)
			}

			signal = 0 // a second SIGTERM would abort the graceful shutdown
			if time.Now().After(deadline) {
				signal = syscall.SIGKILL
			}

			if time.Since(deadline) > stopTimeout {
				return fmt.Errorf("stop playground %q: process %d is still running %v after SIGKILL", in.Name, in.PID, stopTimeout)
			}

			time.Sleep(50 * time.Millisecond)
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}

		fmt.Fprintf(os.Stderr, "stopped playground %q\n", in.Name)
	}

	return nil
}
