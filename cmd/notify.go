package cmd

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/migration/progress"
	"ebb/internal/x/lists"
	"ebb/pdclient/cluster"
)

const (
	// notifyTimeout is the longest run of the program of --notify.
	notifyTimeout = 15 * time.Second
	// maxQueuedEvents is how many events can wait for the program. Further ones are dropped.
	maxQueuedEvents = 64
	// maxHookOutput is how many bytes of the program's output are shown if it fails.
	maxHookOutput = 1024
)

// eventNeedsAttention is the type of the event for a job that waits for a person.
const eventNeedsAttention = "needs-attention"

// notifiedEvents are the types of progress events that the program of --notify receives.
var notifiedEvents = []string{progress.EventStalled, progress.EventUpAgain, progress.EventEarlyTombstone}

func (o *changeOptions) registerNotify(c *cobra.Command) {
	c.Flags().StringVar(&o.notifyProgram, "notify", "",
		"run `PROGRAM` when the job stalls, needs attention or ends; it receives a JSON event on stdin")
}

// checkNotify rejects a program that cannot run, while the operator is still there to correct it.
func (o *changeOptions) checkNotify() error {
	if o.notifyProgram == "" {
		return nil
	}

	if _, err := exec.LookPath(o.notifyProgram); err != nil {
		return failure.InvalidInput.Wrap(fmt.Errorf("--notify: %w", err), "specify an executable program, without arguments")
	}

	return nil
}

// notifyHook passes events to a program, one run for each event and in order. The program runs in the
// background, so it cannot delay or fail the job.
type notifyHook struct {
	program string
	timeout time.Duration
	// warn reports an event that was not delivered. output is the start of the program's output.
	warn func(err error, output string)

	queue  chan render.Event
	cancel context.CancelFunc // abandons the queued events
	done   chan struct{}      // closed when the queue is closed and empty
}

// startNotifyHook returns a running hook, which the caller must close. The hook ignores the cancellation
// of ctx, because an interrupted job is reported too.
func startNotifyHook(ctx context.Context, program string, timeout time.Duration, warn func(error, string)) *notifyHook {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	h := &notifyHook{
		program: program,
		timeout: timeout,
		warn:    warn,
		queue:   make(chan render.Event, maxQueuedEvents),
		cancel:  cancel,
		done:    make(chan struct{}),
	}

	go func() {
		defer close(h.done)

		for e := range h.queue {
			h.deliver(ctx, e)
		}
	}()

	return h
}

// send queues an event, and never blocks.
func (h *notifyHook) send(e render.Event) {
	select {
	case h.queue <- e:
	default:
		h.warn(fmt.Errorf("%s event was not delivered: too many events are queued for %s", e.Type, h.program), "")
	}
}

// close delivers the queued events and then last. The queued events share one timeout, so close returns
// within two timeouts.
func (h *notifyHook) close(ctx context.Context, last render.Event) {
	defer h.cancel()

	close(h.queue)

	timer := time.AfterFunc(h.timeout, h.cancel)
	defer timer.Stop()

	<-h.done
	h.deliver(context.WithoutCancel(ctx), last)
}

func (h *notifyHook) deliver(ctx context.Context, e render.Event) {
	var output truncatingBuffer

	if err := h.run(ctx, e, &output); err != nil {
		h.warn(fmt.Errorf("%s event was not delivered: %s: %w", e.Type, h.program, err), strings.TrimSpace(string(output)))
	}
}

func (h *notifyHook) run(ctx context.Context, e render.Event, output *truncatingBuffer) error {
	data, err := jsonv2.Marshal(e, stdoutJSONOptions)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()

	child := exec.CommandContext(ctx, h.program)
	child.Stdin, child.Stdout, child.Stderr = bytes.NewReader(append(data, '\n')), output, output

	// In a process group of its own, the program does not receive Ctrl-C, and its children are killed with it.
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	child.Cancel = func() error { return syscall.Kill(-child.Process.Pid, syscall.SIGKILL) }
	child.WaitDelay = time.Second // a background process of the program can keep the pipes open

	switch err := child.Run(); {
	case child.ProcessState != nil && child.ProcessState.Success():
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("timed out after %s", h.timeout)
	default:
		return err
	}
}

// truncatingBuffer keeps the first maxHookOutput bytes that are written to it.
type truncatingBuffer []byte

func (b *truncatingBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxHookOutput-len(*b))]...)
	return len(p), nil
}

// startHook starts the program of --notify, if there is one. A dry run notifies nobody.
func (r *reporter) startHook(ctx context.Context) {
	if r.opts.notifyProgram == "" || r.opts.dryRun {
		return
	}

	r.hook = startNotifyHook(ctx, r.opts.notifyProgram, notifyTimeout, func(err error, output string) {
		r.env.Warnf("--notify: %v", err)

		if output != "" { // it can contain the URL of a webhook, which is a secret
			r.env.noteUnlogged(r.opts.notifyProgram + " printed:\n" + output)
		}
	})
}

// notify passes an event to the hook, if there is one.
func (r *reporter) notify(e render.Event, message string) {
	if r.hook != nil {
		r.hook.send(r.newNotification(e, message))
	}
}

// notifyPrompt notifies the hook of a confirmation that follows a migration, when the operator may have left.
func (r *reporter) notifyPrompt(question string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.watch.Stores) > 0 {
		r.notify(render.Event{Type: eventNeedsAttention}, "ebb is waiting for confirmation in its terminal. "+question)
	}
}

// closeHook passes the summary to the hook, if there is one, and waits for the hook.
func (r *reporter) closeHook(ctx context.Context, err error, changed bool) {
	if r.hook == nil {
		return
	}

	message := r.env.Command.CommandPath() + " succeeded"
	if err != nil {
		ended := fmt.Sprintf("%s exited with status %d: %v", r.env.Command.CommandPath(), exitCodeOf(err), err)
		message = strings.Join(append([]string{ended}, lists.Map(failure.Hints(err), advice.Advice.String)...), "\n")
	}

	r.mu.Lock()
	hook, summary := r.hook, r.newNotification(r.newSummary(err, changed), message)
	r.hook = nil
	r.mu.Unlock()

	hook.close(ctx, summary)
}

// newNotification completes an event for the hook, which reads it on another goroutine.
func (r *reporter) newNotification(e render.Event, message string) render.Event {
	e.SchemaVersion, e.Time = cluster.SchemaVersion, r.env.Now()
	e.Cluster = cluster.Ref{ID: r.env.clusterID(), Name: r.clusterName}
	e.Message = message

	if e.Store != nil {
		e.Store = new(*e.Store) // the next poll overwrites the original
	}

	return e
}
