package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/creack/pty"
	"github.com/itchyny/gojq"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/playground/fault"
	"ebb/playground/hosts"
	"ebb/playground/layout"
	"ebb/playground/local"
	"ebb/playground/pd"
	"ebb/playground/store"
)

// scriptCommands returns the script commands in addition to those of testscript. docs/scripts.md describes them.
func scriptCommands() map[string]func(*harness, ...string) {
	return map[string]func(*harness, ...string){
		// The playground.
		"start-playground":       (*harness).startPlayground,
		"fault":                  (*harness).fault,
		"playground-status":      (*harness).playgroundStatus,
		"add-store":              (*harness).addStore,
		"scale-out":              (*harness).scaleOut,
		"register-with-tiup":     (*harness).registerWithTiup,
		"switch-control-machine": (*harness).switchControlMachine,

		// Programs.
		"ebb":                (*harness).ebb,
		"exitcode":           (*harness).exitcode,
		"in-terminal":        (*harness).runInTerminal,
		"start":              (*harness).start,
		"wait-output":        (*harness).waitOutput,
		"interrupt":          (*harness).interrupt,
		"kill-9":             (*harness).kill,
		"install-playground": (*harness).installPlayground,

		// Assertions on the last output.
		"expect-output": (*harness).expectOutput,
		"expect-lines":  (*harness).expectLines,
		"expect-json":   (*harness).expectJSON,
		"let":           (*harness).let,
		"eventually":    (*harness).eventually,

		// Direct access to PD.
		"pd":                   (*harness).request,
		"pd-ctl":               (*harness).pdctl,
		"expect-state":         (*harness).expectState,
		"set-offline":          (*harness).setOffline,
		"wait-disconnected":    (*harness).waitDisconnected,
		"set-store-limits":     (*harness).setStoreLimits,
		"halt-scheduling":      (*harness).haltScheduling,
		"count-moved-regions":  (*harness).countMovedRegions,
		"set-tiflash-replicas": (*harness).setTiFlashReplicas,
		"start-pd":             (*harness).startPD,
		"skip-since-pd-9":      (*harness).skipSincePD9,

		// Diagnosis.
		"diagnose":          (*harness).diagnose,
		"wait-cause":        (*harness).waitCause,
		"apply-remediation": (*harness).applyRemediation,

		// The state of the cluster. The last four compare it with the state of save-state.
		"scale-in-and-wait":   (*harness).scaleInAndWait,
		"expect-drained":      (*harness).expectDrained,
		"save-state":          (*harness).saveState,
		"expect-unchanged":    (*harness).expectUnchanged,
		"expect-changed-only": (*harness).expectChangedOnly,
		"expect-deleted":      (*harness).expectDeleted,
		"expect-pruned":       (*harness).expectPruned,
	}
}

// harness is a playground and a control machine that runs ebb against it. It is not safe for concurrent use.
// Its methods fail by panicking; see want.
type harness struct {
	*local.Playground // nil before startPlayground

	dir      string // of the playground, and where programs run
	home     string
	skip     func(...any)
	setenv   func(name, value string) // for the script
	env      []string
	cleanups []func()

	last  *process // the commands expect-output and expect-json check its output
	job   *process // in the background
	value any      // of the last jq program

	named    namedCause // by waitCause
	before   clusterState
	secondPD *pd.Cluster // see startPD
}

func newHarness(dir string, skip func(...any)) *harness {
	h := &harness{dir: dir, skip: skip, setenv: func(string, string) {}, last: new(process)}
	h.env = append(os.Environ(), "ROOT="+root, "PATH="+dir+"/bin:"+binaries+":"+os.Getenv("PATH"))
	h.switchControlMachine()

	return h
}

func (h *harness) close() {
	for _, cleanup := range slices.Backward(h.cleanups) {
		cleanup()
	}
}

// runCommand runs one line of a script.
func (h *harness) runCommand(words ...string) {
	at := slices.Index(words, "|")
	if at < 0 || words[0] == "eventually" || words[0] == "let" {
		scriptCommands()[words[0]](h, words[1:]...)
		return
	}

	line := slices.Clone(words[:at])
	if slices.Contains(line, "ebb") {
		line = append(line, "-o", "json")
	}

	h.runCommand(line...)
	h.expectJSON(words[at+1])
}

// runLine is runCommand for a line without quotes.
func (h *harness) runLine(format string, args ...any) {
	h.runCommand(strings.Fields(fmt.Sprintf(format, args...))...)
}

var overridePattern = regexp.MustCompile(`--override=[a-z0-9,]+`)

// addOverride returns a command line with the --override that its dry run prints, if it prints one.
func (h *harness) addOverride(command string) string {
	h.runLine("exitcode 0,11 %s --dry-run", command)
	return command + " " + overridePattern.FindString(h.last.String())
}

// set sets a variable for the script and for programs.
func (h *harness) set(name string, value any) {
	h.setenv(name, fmt.Sprint(value))
	h.env = append(h.env, fmt.Sprint(name, "=", value))
}

// unthrottledLimit is a store limit that is high enough never to throttle.
const unthrottledLimit = "100000"

// defaultFlags are the default flags of a playground.
const defaultFlags = "--hosts=false --tiflash 0 --zones 0 --regions 60 --speed 4 --store-limit " + unthrottledLimit

func (h *harness) startPlayground(args ...string) {
	cfg := local.Config{Dir: h.dir, Log: slog.New(slog.DiscardHandler)}

	var flags pflag.FlagSet
	cfg.AddFlags(&flags)
	flags.BoolVar(&cfg.UserUnits, "user-units", false, "")
	flags.IntVar(&cfg.JumpHost, "jump-host", 0, "")
	lease := flags.Int("pd-lease", 0, "seconds for which PD's leader may hang before it is replaced")
	must(flags.Parse(append(strings.Fields(defaultFlags), args...)))

	// The patrols of the concurrent playgrounds are half of the load. From 100 ms, ebb diagnose warns.
	cfg.PDSettings = map[string]any{"schedule.patrol-region-interval": "95ms"}

	if *lease > 0 {
		cfg.PDSettings["lease"], cfg.PDSettings["election-interval"] = *lease, fmt.Sprint(*lease*500, "ms")
	}

	cfg.PDBinary = os.Getenv("PD_SERVER")

	if cfg.Hosts && !cfg.UserUnits && hosts.Namespaces() == 0 {
		h.skip("this machine allows no namespaces")
	}

	ctx, cancel := context.WithTimeout(context.Background(), eventually)
	defer cancel()

	h.Playground = sure(local.Start(ctx, cfg))
	h.cleanups = append(h.cleanups, func() { h.Close() })

	// evict-leader cancels operators, each of which leaves a learner that is removed at this rate. Limits
	// are set per store, because PD's default is global to this process.
	removePeer := "15"
	if fmt.Sprint(cfg.StoreLimit) == unthrottledLimit {
		removePeer = unthrottledLimit
	}

	h.setStoreLimits(removePeer, "remove-peer")
	h.setStoreLimits(fmt.Sprint(cfg.StoreLimit))

	h.set("EBB_CLUSTER", h.Topology())
	h.set("NET", strings.TrimSuffix(h.Network.Host(1), ".1"))
	h.set("PD", h.PD.Endpoints()[0])
	h.runLine("let CLUSTER pd GET /cluster | .id")
}

func (h *harness) fault(args ...string) {
	cmd := fault.NewCommand(func(cmd *cobra.Command, order fault.Request) error {
		note, err := order.Inject(cmd.Context(), h.Playground)
		h.print(note)

		return err
	})
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)

	must(cmd.Execute())
}

func (h *harness) playgroundStatus(...string) {
	h.print(string(sure(json.Marshal(h.State(context.Background())))))
}

// store returns the actual state of a store, which may differ from PD's view.
func (h *harness) store(id string) store.StoreState {
	return sure(h.Fleet.Store(sure(strconv.ParseUint(id, 10, 64))))
}

// addStore prints the id of the new store.
func (h *harness) addStore(labels ...string) {
	spec := store.Spec{Host: h.Network.Host(200 + len(h.Fleet.Stores())), Labels: map[string]string{}}
	spec.Labels["host"] = spec.Host

	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		spec.Labels[key] = value
	}

	spec.Engine = spec.Labels["engine"]
	delete(spec.Labels, "engine") // PD keeps all Regions off a TiKV that has it

	id := sure(h.Fleet.AddStore(context.Background(), spec))
	h.runLine("pd-ctl store limit %d %s add-peer", id, unthrottledLimit)
	h.print(fmt.Sprint(id))
}

func (h *harness) scaleOut(args ...string) {
	var (
		request layout.ScaleOut
		flags   pflag.FlagSet
	)

	local.AddScaleOutFlags(&flags, &request)
	must(flags.Parse(args))
	h.print(string(sure(json.Marshal(sure(h.ScaleOut(context.Background(), request))))))
}

func (h *harness) registerWithTiup(name ...string) {
	h.exitcode("0", "sh", "-ec", `
		dir=$TIUP_HOME/storage/cluster/clusters/$0
		mkdir -p $dir
		{ printf 'user: tidb\ntidb_version: v8.1.0\ntopology:\n'; sed 's/^/  /' topology.yaml; } >$dir/meta.yaml
		for keys in ssh tls; do [ ! -d $keys ] || cp -rp $keys $dir; done`, name[0])
}

func (h *harness) switchControlMachine(...string) {
	h.home = sure(os.MkdirTemp(h.dir, "home-"))
	h.env = append(h.env, "HOME="+h.home, "XDG_STATE_HOME="+h.home, "TIUP_HOME="+h.home)
}

func (h *harness) installPlayground(...string) {
	build("ebb-playground", ".", root+"/playground")
	h.cleanups = append(h.cleanups, func() { h.launch("ebb", "playground", "stop", "--all").wait() })
}

// process is a program that is running or has exited.
type process struct {
	cmd       *exec.Cmd
	ended     chan struct{}
	out, errs output
}

// output is text that can be read while it is written.
type output struct {
	mu   sync.Mutex
	text []byte
}

func (o *output) Write(text []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.text = append(o.text, text...)
	return len(text), nil
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()

	return string(o.text)
}

func (p *process) String() string { return p.out.String() + p.errs.String() }

// hasExited reports whether the program has exited.
func (p *process) hasExited() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// wait returns the exit code.
func (p *process) wait() int {
	select {
	case <-p.ended:
	case <-time.After(2 * eventually):
		want(false, "%q did not end, and has printed:\n%s", p.cmd.Args, p)
	}

	return p.cmd.ProcessState.ExitCode()
}

// launch starts a program, which is killed when the test ends.
func (h *harness) launch(args ...string) *process {
	p := &process{cmd: exec.Command("env", args...), ended: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env = h.dir, h.env
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.errs
	must(p.cmd.Start())

	go func() {
		p.cmd.Wait()
		close(p.ended)
	}()

	h.cleanups = append(h.cleanups, func() { p.cmd.Process.Kill() })
	h.last = p

	return p
}

// runInTerminal runs a program in a terminal with 80 columns. The terminal cannot redraw, so every line stays.
func (h *harness) runInTerminal(args ...string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*eventually)
	defer cancel()

	c := exec.CommandContext(ctx, "env", append([]string{"TERM=dumb"}, args...)...)
	c.Dir, c.Env = h.dir, h.env

	terminal, err := pty.StartWithSize(c, &pty.Winsize{Cols: 80, Rows: 24})
	must(err)

	defer terminal.Close()

	screen, _ := io.ReadAll(terminal) // Linux ends it with EIO
	h.print(strings.ReplaceAll(string(screen), "\r", ""))
	must(c.Wait())
}

// progressLine matches a line that reports a wait, with its indented continuation.
var progressLine = regexp.MustCompile(`(?m)^((\d\d:\d\d:\d\d)?  (Waiting|Inspecting|Cleaning up|Applying|Store|Regions are|No Region)|` +
	`note: (waiting for|no response from PD|PD is slow:)) .*\n( +.*\n)*`)

func (h *harness) expectLines(most ...string) {
	limit, err := strconv.Atoi(most[0])
	must(err)

	lines := strings.Count(progressLine.ReplaceAllString(h.last.String(), ""), "\n")
	want(lines <= limit, "%d lines apart from progress, want at most %d", lines, limit)
}

// print sets the last output.
func (h *harness) print(text string) { h.last = &process{out: output{text: []byte(text)}} }

func (h *harness) ebb(args ...string) { h.exitcode(append([]string{"0", "ebb"}, args...)...) }

// exitcode accepts a comma-separated list of codes.
func (h *harness) exitcode(args ...string) {
	if args[1] == "wait" {
		h.last = h.job
	} else {
		h.launch(args[1:]...)
	}

	code := fmt.Sprint(h.last.wait())
	want(slices.Contains(strings.Split(args[0], ","), code), "%q ends with %s, want %s", args[1:], code, args[0])
}

func (h *harness) start(args ...string) { h.job = h.launch(args...) }

func (h *harness) waitOutput(text ...string) {
	h.last = h.job

	poll(5*time.Millisecond, "it prints "+text[0], func() bool {
		hasExited := h.job.hasExited()
		found := containsPhrase(h.job.String(), text[0])
		want(found || !hasExited, "it has ended without %q", text[0])

		return found
	})
}

func (h *harness) interrupt(...string) { must(h.job.cmd.Process.Signal(os.Interrupt)) }

func (h *harness) kill(...string) {
	h.job.cmd.Process.Kill()
	h.job.wait()
}

// expectOutput expects the texts on stdout or stderr, ignoring line breaks.
func (h *harness) expectOutput(texts ...string) {
	reported := strings.Join(strings.Fields(h.last.String()), " ")
	for _, text := range texts {
		want(containsPhrase(reported, text), "it does not say %q", text)
	}
}

// containsPhrase also finds a phrase that ebb has capitalized at the start of a sentence. Otherwise, a negated
// assertion would miss it there.
func containsPhrase(text, phrase string) bool {
	capitalized := strings.ToUpper(phrase[:1]) + phrase[1:]
	return strings.Contains(text, phrase) || strings.Contains(text, capitalized)
}

// definitions are available to all jq programs.
const definitions = `
	def cause($name): first(.causes[] | select(.name == $name)) // null;
	def refused($check): any(.. | objects; .name == $check and .result == "problem");
	def events($type): map(select(.type == $type) | .[$type]);
	def overrides: [.. | objects | .outcomes[]?.overrides[]?] | join(",");
	def store($id): .stores[] | select(.store_id == $id);
`

// query returns the first result of a jq program. Multiple JSON values are passed to it as one array.
func query(program, text string) any {
	var values []any

	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()

	for decoder.More() {
		values = append(values, nil)
		must(decoder.Decode(&values[len(values)-1]))
	}

	var input any = values
	if len(values) == 1 {
		input = values[0]
	}

	result, _ := sure(gojq.Parse(definitions + program)).Run(input).Next()
	err, _ := result.(error)
	must(err)

	return result
}

func (h *harness) expectJSON(program ...string) {
	h.value = query(program[0], h.last.out.String())
	want(h.value != nil && h.value != false, "not true: %s", program[0])
}

func (h *harness) let(args ...string) {
	h.runCommand(args[1:]...)
	h.set(args[0], h.value)
}

func (h *harness) eventually(words ...string) {
	await(strings.Join(words, " "), func() bool { return try(func() { h.runCommand(words...) }) == nil })
}
