package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"ebb/internal/analysis/liveness"
	"ebb/internal/text/humanize"
)

// crash describes a container that keeps failing.
type crash struct {
	container *corev1.ContainerStatus

	fatal  string // the last fatal message of the log, or ""
	logErr error  // set if the log could not be read
}

// String returns the state of the container, and the reason if it is known.
func (c *crash) String() string {
	state := "CrashLoopBackOff after " + humanize.Plural(int(c.container.RestartCount), "restart")

	if c.fatal != "" {
		return state + ": " + liveness.ClassifyError(c.fatal).Summary
	}

	if end := c.container.LastTerminationState.Terminated; end != nil {
		return fmt.Sprintf("%s: %s (exit code %d)", state, end.Reason, end.ExitCode)
	}

	return state
}

// isDuplicateAddress reports whether PD rejects a new store because another store has its address. c can be nil.
func (c *crash) isDuplicateAddress() bool {
	return c != nil && strings.Contains(c.fatal, "duplicated store address")
}

// isTombstone reports whether PD rejects the store as Tombstone. c can be nil.
func (c *crash) isTombstone() bool {
	return c != nil && strings.Contains(c.fatal, "store is tombstone")
}

// fatalMessage matches a fatal line of a log. Its group is the text after the source location.
var fatalMessage = regexp.MustCompile(`(?m)\[FATAL\] \[[^]]*\] \[(.*?)\](?: \[thread_id=\d+\])?$`)

// readCrash returns why the pod of s keeps failing, or nil if it does not.
func (k *kube) readCrash(ctx context.Context, s *slot) *crash {
	if s.pod == nil {
		return nil
	}

	if s.alive && !s.isTombstone() { // at most a sidecar fails
		return nil
	}

	container := find(s.pod.Status.ContainerStatuses, isCrashing)
	if container == nil {
		return nil
	}

	log, err := k.readFailureLog(ctx, s.pod, container)
	c := &crash{container: container, logErr: err}

	for _, match := range fatalMessage.FindAllStringSubmatch(log, -1) {
		c.fatal = match[1]
	}

	return c
}

// isCrashing reports whether a container is in a crash loop, which includes the moments in which it runs.
func isCrashing(c corev1.ContainerStatus) bool {
	switch state := c.State; {
	case state.Waiting != nil:
		return state.Waiting.Reason == "CrashLoopBackOff"
	case c.RestartCount < 2:
		return false
	case state.Terminated != nil:
		return state.Terminated.ExitCode != 0
	}

	return c.State.Running != nil && time.Since(c.State.Running.StartedAt.Time) < time.Minute
}

// readFailureLog returns the end of the log of the container's last failed run.
func (k *kube) readFailureLog(ctx context.Context, pod *corev1.Pod, container *corev1.ContainerStatus) (string, error) {
	client, err := rest.HTTPClientFor(k.config)
	if err != nil {
		return "", err
	}

	target, err := k.podURL(pod, "log")
	if err != nil {
		return "", err
	}

	target.RawQuery = url.Values{
		"container": {container.Name},
		"previous":  {strconv.FormatBool(container.State.Terminated == nil)},
		"tailLines": {"200"},
	}.Encode()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.String(), nil)
	if err != nil {
		return "", err
	}

	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("get pods/log: %s", response.Status)
	}

	log, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))

	return string(log), err
}
