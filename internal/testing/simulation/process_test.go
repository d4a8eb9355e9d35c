package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"ebb/internal/cli/ui"
)

const (
	// killed stands for the exit code of a process that was killed.
	killed = -1
	// runLimit is the time after which the operator kills a process. Every temporary fault is shorter.
	runLimit = 2 * time.Hour
	// spinLimit is the number of interactions without a pause that counts as an endless loop.
	spinLimit = 3000
)

var (
	errKilled       = errors.New("the process was killed")
	errResponseLost = errors.New("connection reset by peer")
)

// point is an injection point: the nth interaction of one kind, counted from 1, in one step of a
// scenario. ebb sends requests concurrently, so a position among all interactions would not be stable.
type point struct {
	step int
	kind string
	n    int
}

// process is one run of ebb. It implements simulatedSystem.
type process struct {
	world   *world
	name    string
	step    int // from 1; 0 for a process without injection points
	line    step
	args    []string // the complete command line
	streams *ui.TestStreams
	cancel  context.CancelFunc
	done    chan struct{}

	// clockSkew differs a little between processes, which share a PID and would get the same IDs otherwise.
	clockSkew time.Duration

	exitCode int
	dead     bool
	ended    bool
	counts   map[string]int // of the interactions, by kind
	printed  [2]int         // how much of stdout and stderr is in the trace

	// lastLines is what the process has printed at the time lastOutput, since its last change.
	lastLines string

	lastOutput, lastInteraction time.Time
	burst                       int // interactions at the time lastInteraction

	interrupted atomic.Bool  // by Ctrl-C
	delayed     atomic.Int32 // interactions that wait for the command of another operator

	audit processAudit
}

// startProcess starts a command. The caller holds the mutex.
func (w *world) startProcess(line step, index int) *process {
	if line.has(overrideFlag) {
		_, flag := w.findLastOverride()
		line.args = strings.Replace(line.args, overrideFlag, flag, 1)
	}

	ctx, cancel := context.WithCancel(w.ctx)
	p := &process{
		world: w, name: fmt.Sprintf("%s[%d]", line.operator(), len(w.processes)+1), step: index, line: line,
		streams: ui.NewTestStreams(""), cancel: cancel, done: make(chan struct{}), counts: map[string]int{}, lastOutput: time.Now(),
		clockSkew: w.plan.clockSkew + w.clockSkews[line.operator()] + time.Duration(len(w.processes))*time.Millisecond,
	}
	p.streams.Setenv("HOME", filepath.Join(w.dir, line.operator()))
	p.streams.Setenv("TERM", "dumb")
	p.streams.SetSize(1000, 50)
	p.streams.SetTTY(!line.has("--yes"), false, !line.has("--yes"))

	args := strings.Fields(strings.NewReplacer("$PD", pdURL(pdHosts[0]), "$ID", fmt.Sprint(uint64(clusterID))).Replace(line.args))
	if !line.has("-u") {
		args = append(args, "-t", w.topologyPath())
	}

	if w.usesJSON && line.has("--yes") {
		args = append(args, "-o", "json")
	}

	if i := slices.Index(args, "$HOOK"); i >= 0 {
		args[i] = filepath.Join(w.dir, "hook")
	}

	p.args = args

	w.logf("%s $ ebb %s", p.name, line.args)
	w.processes = append(w.processes, p)
	w.oracle.start(p)

	limit := time.AfterFunc(line.lifetime(), func() {
		w.locked(func() {
			p.collectOutput()
			w.oracle.checkLongRun(p)
			p.kill()
		})
	})

	w.running.Go(func() {
		defer close(p.done)
		defer cancel()
		defer limit.Stop()
		defer p.reportPanic()

		code := p.run(ctx, args)
		w.locked(func() { p.exit(code) })

		// A status command describes the time of its start. Inspections check it in a world that stands still.
		if w.plan.sequence != nil && !slices.Contains(statusCommands, line.args) {
			w.checkLastLines(p)
		}
	})

	return p
}

// reportPanic turns a panic in the main goroutine of the process into a violation. It must be deferred.
func (p *process) reportPanic() {
	if cause := recover(); cause != nil {
		p.world.locked(func() {
			p.world.logf("%s", debug.Stack())
			p.world.oracle.report(p, invariantProgress, "it panics: %v", cause)
			p.kill()
		})
	}
}

func (p *process) exit(code int) {
	p.ended = true
	if p.dead {
		return
	}

	p.applyFenceHook()
	p.collectOutput()
	p.exitCode = code
	p.world.logf("%s exits with %d", p.name, code)
	p.world.oracle.checkExit(p)
}

// kill cuts the process off from PD, the hosts and the operator. Its goroutines then end without effect.
func (p *process) kill() {
	if !p.dead && !p.ended {
		p.world.logf("%s is killed", p.name)
		p.dead, p.exitCode = true, killed
		p.cancel()
	}
}

// interrupt presses Ctrl-C.
func (p *process) interrupt() {
	p.interrupted.Store(true)
	p.cancel()
}

func (p *process) output() string { return p.streams.OutBuf.String() + p.streams.ErrBuf.String() }

// collectOutput copies new output to the trace.
func (p *process) collectOutput() {
	for i, buffer := range []*ui.Buffer{p.streams.OutBuf, p.streams.ErrBuf} {
		if buffer.Len() == p.printed[i] {
			continue
		}

		if !p.lastOutput.Equal(time.Now()) {
			p.lastLines = ""
		}

		text := buffer.String()
		p.lastLines += text[p.printed[i]:]

		for line := range strings.Lines(text[p.printed[i]:]) {
			p.world.logf("%s | %s", p.name, strings.TrimRight(line, "\n"))
			p.lastOutput = time.Now()
		}

		p.printed[i] = len(text)
	}
}

// interact is an injection point. It fires the events that are planned there, and then calls perform
// with the mutex held.
func (p *process) interact(kind, detail string, perform func() error) error {
	w := p.world
	at := &injection{world: w, process: p, kind: kind}

	w.locked(func() { p.enterPoint(at, detail) })

	// The command of another operator gets a head start, but may be waiting for this process.
	for _, other := range at.started {
		p.delayed.Add(1)

		select {
		case <-other.done:
		case <-time.After(time.Second):
		}

		p.delayed.Add(-1)
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if p.dead {
		return errKilled
	}

	if at.rejectRequest {
		return errRejected
	}

	err := perform()

	switch {
	case at.killAfter:
		p.kill()
		return errKilled
	case at.loseResponse:
		return errResponseLost
	}

	return err
}

func (p *process) enterPoint(at *injection, detail string) {
	if p.dead {
		return
	}

	w := p.world
	p.applyFenceHook()
	p.collectOutput()
	w.oracle.observe(p)

	if !p.lastInteraction.Equal(time.Now()) {
		p.lastInteraction, p.burst = time.Now(), 0
	}

	p.burst++
	if p.burst > spinLimit {
		w.oracle.report(p, invariantProgress, "it repeats requests without a pause")
		p.kill()
	}

	p.counts[at.kind]++
	here := point{p.step, at.kind, p.counts[at.kind]}
	at.rejectRequest = here == p.line.rejected

	if changeKinds.MatchString(at.kind) {
		p.lastLines = ""
	}

	if !isRead(at.kind) || *traceReads {
		w.logf("%s %s #%d %s", p.name, at.kind, here.n, detail)
	}

	for _, f := range w.plan.faults {
		if f.point == here {
			at.duration = f.duration
			w.logf("EVENT %s, at %s #%d", f.event.name, at.kind, here.n)
			w.fire(f.event, at)
		}
	}
}

// isRead reports whether interactions of a kind only read from PD, or keep a lease alive.
func isRead(kind string) bool {
	return strings.HasPrefix(kind, "GET ") || strings.HasPrefix(kind, "etcd ") &&
		!strings.HasPrefix(kind, "etcd put") && !strings.HasPrefix(kind, "etcd delete")
}

// changeKinds matches the interactions that change a store or a host.
var changeKinds = regexp.MustCompile(`^(POST|DELETE|ssh (stop|start|mask|disable-unit|remove-unit|delete|rename|set-))`)

// request is a request to PD.
type request struct {
	kind   string // method and path without numbers, or the etcd operation and the key prefix
	path   string // with the query
	body   []byte
	key    string // the first key of an etcd request
	leased bool   // the key is put with a lease
}

var (
	numberPattern    = regexp.MustCompile(`\b\d+\b`)
	keyPrefixPattern = regexp.MustCompile(`^(/[^/]*){0,2}`)
)

func parseRequest(r *http.Request, body []byte) request {
	path := strings.TrimPrefix(r.URL.Path, "/pd/api/v1")
	parsed := request{path: strings.TrimPrefix(r.URL.RequestURI(), "/pd/api/v1"), body: body}

	operation, isEtcd := strings.CutPrefix(path, "/v3/")
	if !isEtcd {
		parsed.kind = r.Method + " " + numberPattern.ReplaceAllString(path, "N")
		return parsed
	}

	type keyValue struct {
		Key   []byte
		Lease json.Number
	}

	var etcd struct {
		Key     []byte
		Success []struct {
			Put    keyValue `json:"request_put"`
			Delete keyValue `json:"request_delete_range"`
		}
	}

	_ = json.Unmarshal(body, &etcd) // PD rejects a malformed body

	switch {
	case len(etcd.Success) == 0:
		parsed.key = string(etcd.Key)
	case etcd.Success[0].Put.Key != nil:
		put := etcd.Success[0].Put
		operation, parsed.key, parsed.leased = "put", string(put.Key), put.Lease != "" && put.Lease != "0"
	default:
		operation, parsed.key = "delete", string(etcd.Success[0].Delete.Key)
	}

	prefix := numberPattern.ReplaceAllString(keyPrefixPattern.FindString(parsed.key), "N")
	parsed.kind, parsed.path = strings.TrimSpace("etcd "+operation+" "+prefix), parsed.key

	return parsed
}

// requestText is all that parseRequest reads of a request.
type requestText struct{ method, path, query, body string }

// parseRequestOnce is parseRequest with a cache, because polling repeats the same requests.
func (w *world) parseRequestOnce(r *http.Request, body []byte) request {
	text := requestText{r.Method, r.URL.Path, r.URL.RawQuery, string(body)}

	parsed, ok := w.requests[text]
	if !ok {
		parsed = parseRequest(r, body)
		w.requests[text] = parsed
	}

	return parsed
}

var errRejected = errors.New("rejected")

// RoundTrip sends a request to the PD that is at the URL now.
func (p *process) RoundTrip(r *http.Request) (response *http.Response, err error) {
	body := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(r.Body, body); err != nil {
		return nil, err
	}

	if err := r.Context().Err(); err != nil {
		return nil, err
	}

	var parsed request

	p.world.locked(func() {
		parsed = p.world.parseRequestOnce(r, body)

		if p.world.pdAt(r.URL) != nil {
			httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
		}
	})

	r = r.WithContext(context.WithoutCancel(r.Context()))
	r.Body = io.NopCloser(bytes.NewReader(body))

	err = p.interact(parsed.kind, parsed.path, func() (err error) {
		response, err = p.world.oracle.auditLocks(p, parsed, func() (*http.Response, error) { return p.send(r, parsed) })
		return err
	})
	if err != nil || response.StatusCode == http.StatusServiceUnavailable {
		p.world.locked(func() {
			p.audit.failedAt = time.Now()
			p.audit.locks.isDenied = p.audit.locks.isDenied || parsed.key == lockKey || parsed.kind == "etcd lease/grant"
		})
	}

	if errors.Is(err, errRejected) {
		return newResponse(http.StatusInternalServerError, `"internal error"`), nil
	}

	if err != nil {
		return nil, err
	}

	return response, nil
}

func newResponse(status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
}

func (p *process) send(r *http.Request, parsed request) (*http.Response, error) {
	w, pd := p.world, p.world.pdAt(r.URL)

	switch {
	case pd == nil:
		return nil, syscall.ECONNREFUSED
	case pd != w.pd: // the new members of a restore
		return pd.RoundTrip(r)
	case w.overloaded && r.Method == http.MethodGet:
		return newResponse(http.StatusServiceUnavailable, "no leader"), nil
	case w.otherPD != nil:
		pd = w.otherPD
	case parsed.kind == "etcd kv/range" && parsed.key == "\x00": // a backup
		pd.SaveMetadata()
	}

	if isRead(parsed.kind) {
		p.audit.sawClusterID = p.audit.sawClusterID || parsed.kind == "GET /members"
		return pd.RoundTrip(r)
	}

	before := w.snapshot()

	response, err := pd.RoundTrip(r)
	if err == nil && response.StatusCode == http.StatusBadRequest && parsed.kind == "DELETE /store/N" && w.plan.sequence != nil {
		w.oracle.report(p, invariantAdvice, "PD has refused a change that its plan allowed")
	}

	if err != nil || response.StatusCode != http.StatusOK {
		return response, err
	}

	text, err := io.ReadAll(response.Body)
	response.Body = io.NopCloser(bytes.NewReader(text))

	if !bytes.Contains(text, []byte(`"succeeded":false`)) {
		w.oracle.checkWrite(p, parsed, before)
	}

	if _, seen := w.history[parsed.key]; !seen && !parsed.leased && w.pd.Value(parsed.key) != nil {
		w.history[parsed.key] = string(w.pd.Value(parsed.key))
	}

	return response, err
}

// Now returns the time on the operator's machine.
func (p *process) Now() time.Time { return time.Now().Add(p.clockSkew) }

// Sleep implements simulatedSystem.
func (p *process) Sleep(ctx context.Context, d time.Duration) error {
	if err := p.interact("sleep", d.String(), func() error { return nil }); err != nil {
		return err
	}

	return p.wait(ctx, d)
}

// wait lets time pass, and advances the checkpoint: what the process has read before is out of date.
//
// Another goroutine of the process can be between a check and its change. The checkpoint is therefore set
// just before the instant at which the process continues, and not while one of its requests is delayed.
func (p *process) wait(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return sleep(ctx, d)
	}

	if err := sleep(ctx, d-time.Nanosecond); err != nil {
		return err
	}

	p.world.locked(func() {
		if p.delayed.Load() == 0 {
			p.world.oracle.setCheckpoint(p)
		}

		// If another job has set its stores Offline, waiting is all that a job does.
		if p.audit.runningKey != "" && p.audit.failedAt.IsZero() {
			p.world.oracle.bind(p)
		}
	})

	return sleep(ctx, time.Nanosecond)
}

// Confirm takes some seconds, and then approves what the process has shown.
func (p *process) Confirm(ctx context.Context, question string) (bool, error) {
	if err := p.interact("prompt", question, func() error { return nil }); err != nil {
		return false, err
	}

	if err := sleep(ctx, 5*time.Second); err != nil {
		return false, err
	}

	p.world.locked(func() { p.world.oracle.confirm(p) })

	return true, nil
}

// TypedConfirm is like Confirm.
func (p *process) TypedConfirm(ctx context.Context, what, _ string) (bool, error) {
	return p.Confirm(ctx, what)
}

// Choose selects all options.
func (p *process) Choose(_ context.Context, question string, options []string) (chosen []int, err error) {
	for i := range options {
		chosen = append(chosen, i)
	}

	return chosen, p.interact("prompt", question, func() error { return nil })
}

// fenceHook is a real program, because ebb executes it. It leaves its input for applyFenceHook.
const fenceHook = "#!/bin/sh\ncat >\"$0.input\"\n"

var plugPattern = regexp.MustCompile(`(?m)^plug=127\.70\.0\.(\d+)$`)

// applyFenceHook switches off the machine that the hook was called for since the last interaction.
func (p *process) applyFenceHook() {
	if !p.line.has("--fence-hook") {
		return
	}

	w, name := p.world, filepath.Join(p.world.dir, "hook.input")

	input, _ := os.ReadFile(name) // it does not exist before the call
	if match := plugPattern.FindSubmatch(input); match != nil {
		if err := os.Remove(name); err != nil {
			w.t.Error(err)
		}

		id, _ := strconv.Atoi(string(match[1]))
		m := w.machines[storeID(id)]
		w.logf("%s switches off %s", p.name, hostOf(m.host))
		w.oracle.checkLocked(p, fencing)
		w.oracle.checkUnitChange(p, m)
		m.down, m.switchedOff = true, true
		w.updateHeartbeats()
	}
}
