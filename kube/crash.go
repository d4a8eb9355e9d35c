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
	"ebb/internal/x/lists"
)

// crash describes the container of a store that keeps failing.
type crash struct {
	container *corev1.ContainerStatus

	// process has the last words of the container, and how it has ended.
	process liveness.Process
	logErr  error // set if the log could not be read
}

// String returns the state of the container, and the reason.
func (c *crash) String() string {
	reason := c.process.Cause().Summary
	if c.process.LastError == "" && c.process.Signal == 0 && !c.process.OutOfMemory { // it can have logged a reason to a file
		reason = fmt.Sprint("it exits with status ", c.process.ExitStatus)
	}

	return "CrashLoopBackOff after " + humanize.Plural(int(c.container.RestartCount), "restart") + ": " + reason
}

// cause returns why the container fails. c can be nil.
func (c *crash) cause() liveness.Cause {
	if c == nil {
		return liveness.Cause{}
	}

	return c.process.Cause()
}

// isDuplicateAddress reports whether PD rejects a new store because another store has its address. c can be nil.
func (c *crash) isDuplicateAddress() bool { return c.cause().Fix == liveness.FixAddress }

// isTombstone reports whether PD rejects the store as Tombstone. c can be nil.
func (c *crash) isTombstone() bool {
	return c != nil && strings.Contains(c.process.LastError, "store is tombstone")
}

// hasForeignData reports whether the volume may have the data of another cluster. c can be nil.
func (c *crash) hasForeignData() bool {
	return c.cause().Data == liveness.DataForeign && !c.isTombstone()
}

// hasLastWords reports whether the log shows why the container fails. TiFlash writes its errors to files, so an unknown line
// of its container shows nothing.
func (s *slot) hasLastWords() bool {
	words := s.crash.process.LastError
	return words != "" && (s.component == tikv || liveness.FindKnownError(words) != "")
}

// signalExitCode is the exit code that a container runtime adds to the number of a signal.
const signalExitCode = 128

// readCrash returns why the pod of s keeps failing, or nil if it does not.
func (k *kube) readCrash(ctx context.Context, s *slot) *crash {
	container := s.storeContainer()
	if container == nil || !isCrashing(container) {
		return nil
	}

	c := &crash{container: container}

	end, isPrevious := container.State.Terminated, false
	if end == nil {
		end, isPrevious = container.LastTerminationState.Terminated, true
	}

	if end != nil {
		c.process.ExitStatus, c.process.OutOfMemory = int(end.ExitCode), end.Reason == "OOMKilled"
	}

	if signal := c.process.ExitStatus - signalExitCode; signal > 0 && signal <= 64 {
		c.process.Signal = signal
	}

	if c.process.OutOfMemory || c.process.Signal == liveness.SignalKill { // the process had no last words
		return c
	}

	// Heartbeats show that a store has recovered, unless it lacks memory: then it can send them during each start.
	if s.alive && !s.isTombstone() && container.State.Running != nil {
		return nil
	}

	c.process.LastError, c.logErr = k.readLastWords(ctx, s.pod, container.Name, isPrevious)

	// TiKV can exit before it logs. The kubelet keeps the log of one earlier start, and sometimes of none.
	if c.process.LastError == "" && !isPrevious && c.process.Signal == 0 {
		if words, _ := k.readLastWords(ctx, s.pod, container.Name, true); words != "" {
			c.process.LastError, c.process.IsErrorEarlier, c.logErr = words, true, nil
		}
	}

	return c
}

// storeContainer returns the status of the container that runs the store, or nil. The other containers print logs.
func (s *slot) storeContainer() *corev1.ContainerStatus {
	switch {
	case s.pod == nil:
		return nil
	case len(s.pod.Status.ContainerStatuses) == 1:
		return &s.pod.Status.ContainerStatuses[0]
	}

	return find(s.pod.Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.Name == s.component })
}

// isCrashing reports whether a container is in a crash loop. That includes the time in which it runs, until it has
// outlived its previous start by a minute.
func isCrashing(c *corev1.ContainerStatus) bool {
	switch state := c.State; {
	case state.Waiting != nil:
		return state.Waiting.Reason == "CrashLoopBackOff"
	case c.RestartCount < 2:
		return false
	case state.Terminated != nil:
		return state.Terminated.ExitCode != 0
	}

	var lifetime time.Duration
	if last := c.LastTerminationState.Terminated; last != nil && last.FinishedAt.Sub(last.StartedAt.Time) < startTimeout {
		lifetime = last.FinishedAt.Sub(last.StartedAt.Time)
	}

	return c.State.Running != nil && time.Since(c.State.Running.StartedAt.Time) < lifetime+time.Minute
}

// notFromStore matches what TiDB Operator's start script prints, and the kubelet's response if a log is gone.
var notFromStore = regexp.MustCompile(`^(starting ti(kv|flash)|/tikv-server -|unable to retrieve container logs)`)

// findLastWords returns the last FATAL message in the log of one start, or else the end of its standard error. A
// container has both in one stream.
func findLastWords(log string) string {
	var stderr []string

	var fatal string

	for _, line := range strings.Split(log, "\n") {
		switch entry := liveness.ParseLog(line); entry.Level {
		case "FATAL":
			fatal = entry.Message
		case "":
			stderr = append(stderr, line)
		default: // the process has survived the lines before this one
			stderr = nil
		}
	}

	if fatal != "" {
		return fatal
	}

	return liveness.FindLastError(lists.Without(stderr, notFromStore.MatchString))
}

// readLastWords returns the error with which the latest or the previous start of a container has ended, or "".
func (k *kube) readLastWords(ctx context.Context, pod *corev1.Pod, container string, isPrevious bool) (string, error) {
	client, err := rest.HTTPClientFor(k.config)
	if err != nil {
		return "", err
	}

	target, err := k.podURL(pod, "log")
	if err != nil {
		return "", err
	}

	target.RawQuery = url.Values{"container": {container}, "previous": {strconv.FormatBool(isPrevious)}, "tailLines": {"200"}}.Encode()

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

	return findLastWords(string(log)), err
}
