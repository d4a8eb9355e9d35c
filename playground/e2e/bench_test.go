package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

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

// scriptCommands returns the script commands in addition to those of testscript. If a line ends in | 'JQ', ebb
// prints JSON and the jq program must be true for the output.
//
// TiKV store 4 is on the host $NET.14, which is called tikv-4. TiFlash stores have the next IDs.
func scriptCommands() map[string]func(*bench, ...string) {
	return map[string]func(*bench, ...string){
		// The playground.
		"play":      (*bench).play,      // FLAGS of ebb playground: start it, and set $NET, $PD and $CLUSTER
		"fault":     (*bench).fault,     // as ebb playground fault
		"truth":     (*bench).truth,     // as ebb playground status
		"add-store": (*bench).addStore,  // [KEY=VALUE...]: one more, with these labels
		"scale-out": (*bench).scaleOut,  // as ebb playground scale-out -o json
		"tiup":      (*bench).tiup,      // NAME: register the cluster with tiup
		"elsewhere": (*bench).elsewhere, // continue from another control machine

		// Programs.
		"ebb":       (*bench).ebb,       // ARGS: expect exit code 0
		"exitcode":  (*bench).exitcode,  // N PROGRAM ARGS, or N wait
		"start":     (*bench).start,     // PROGRAM ARGS in the background
		"printed":   (*bench).printed,   // TEXT: wait until the background program prints it
		"interrupt": (*bench).interrupt, // as Ctrl-C
		"kill-9":    (*bench).kill,      // kill it and wait for it to exit
		"installed": (*bench).installed, // ebb playground can be run

		// Assertions on the last output.
		"says":       (*bench).expectOutput, // TEXT...
		"json":       (*bench).json,         // JQ is true of it
		"let":        (*bench).let,          // NAME VERB ... | JQ: set a variable
		"eventually": (*bench).eventually,   // VERB ...: retry until it succeeds

		// Direct access to PD.
		"pd":               (*bench).request,         // METHOD PATH [JSON]: PD accepts it
		"pd-ctl":           (*bench).pdctl,           // ARGS
		"state":            (*bench).state,           // STATE STORE...: expect it in PD; "none" for no record
		"leave":            (*bench).leave,           // STORE...: set them Offline
		"silent":           (*bench).silent,          // STORE...: wait until they count as silent
		"limit":            (*bench).limit,           // RATE: add-peer of all stores
		"halt":             (*bench).halt,            // stop moving Regions
		"pace":             (*bench).pace,            // STORE: print how many Regions leave it in 5 s
		"tiflash-replicas": (*bench).tiflashReplicas, // COUNT, as ALTER TABLE
		"new-pd":           (*bench).newPD,           // PORT: start PD there, with the data that it has
		"before-pd-9":      (*bench).beforePD9,       // skip the rest with a later PD

		// Diagnosis.
		"diagnose": (*bench).diagnose,         // ARGS: accept any result
		"cause":    (*bench).cause,            // ID [RESULT] [+ID...] [-N STORES]: wait until it is reported
		"obey":     (*bench).applyRemediation, // [WAY]: apply the remediation of that cause

		// The state of the cluster. The last four compare it with the state that remember saved.
		"retire":    (*bench).retire,    // STORE...: scale them in with ebb
		"emptied":   (*bench).emptied,   // STORE...: they hold nothing, and all Regions are whole
		"remember":  (*bench).remember,  // PD's settings and stores, the topology and all disks
		"unchanged": (*bench).unchanged, // [PART...]: all of that, or pd, topology or disks
		"changed":   (*bench).changed,   // REGEXP: only matching files on the hosts have changed
		"deleted":   (*bench).deleted,   // STORE... or REGEXP: exactly their files are gone
		"pruned":    (*bench).pruned,    // STORE...: deleted, and cut out of the topology
	}
}

// bench is a playground and a control machine that runs ebb against it. It is not safe for concurrent use.
// Its methods fail by panicking; see want.
type bench struct {
	*local.Playground // nil before play

	dir      string // of the playground, and where programs run
	home     string
	skip     func(...any)
	setenv   func(name, value string) // for the script
	env      []string
	cleanups []func()

	last  *process // the commands says and json check its output
	job   *process // in the background
	value any      // of the last jq program

	named    namedCause // by cause
	before   clusterState
	secondPD *pd.Cluster // see newPD
}

func newBench(dir string, skip func(...any)) *bench {
	b := &bench{dir: dir, skip: skip, setenv: func(string, string) {}, last: new(process)}
	b.env = append(os.Environ(), "ROOT="+root, "PATH="+dir+"/bin:"+binaries+":"+os.Getenv("PATH"))
	b.elsewhere()

	return b
}

func (b *bench) close() {
	for _, cleanup := range slices.Backward(b.cleanups) {
		cleanup()
	}
}

// do runs one line of a script.
func (b *bench) do(words ...string) {
	at := slices.Index(words, "|")
	if at < 0 || words[0] == "eventually" || words[0] == "let" {
		scriptCommands()[words[0]](b, words[1:]...)
		return
	}

	line := slices.Clone(words[:at])
	if slices.Contains(line, "ebb") {
		line = append(line, "-o", "json")
	}

	b.do(line...)
	b.json(words[at+1])
}

// line is do for a line without quotes.
func (b *bench) line(format string, args ...any) {
	b.do(strings.Fields(fmt.Sprintf(format, args...))...)
}

// set sets a variable for the script and for programs.
func (b *bench) set(name string, value any) {
	b.setenv(name, fmt.Sprint(value))
	b.env = append(b.env, fmt.Sprint(name, "=", value))
}

// unthrottledLimit is a store limit that is high enough never to throttle.
const unthrottledLimit = "100000"

// usual are the default flags of a playground.
const usual = "--hosts=false --tiflash 0 --zones 0 --regions 60 --speed 4 --store-limit " + unthrottledLimit

func (b *bench) play(args ...string) {
	cfg := local.Config{Dir: b.dir, Log: slog.New(slog.DiscardHandler)}

	var flags pflag.FlagSet
	cfg.AddFlags(&flags)
	flags.BoolVar(&cfg.UserUnits, "user-units", false, "")
	flags.IntVar(&cfg.JumpHost, "jump-host", 0, "")
	lease := flags.Int("pd-lease", 0, "seconds for which PD's leader may hang before it is replaced")
	must(flags.Parse(append(strings.Fields(usual), args...)))

	// The patrols of the concurrent playgrounds are half of the load. From 100 ms, ebb diagnose warns.
	cfg.PDSettings = map[string]any{"schedule.patrol-region-interval": "95ms"}

	if *lease > 0 {
		cfg.PDSettings["lease"], cfg.PDSettings["election-interval"] = *lease, fmt.Sprint(*lease*500, "ms")
	}

	cfg.PDBinary = os.Getenv("PD_SERVER")

	if cfg.Hosts && !cfg.UserUnits && hosts.Namespaces() == 0 {
		b.skip("this machine allows no namespaces")
	}

	ctx, cancel := context.WithTimeout(context.Background(), eventually)
	defer cancel()

	b.Playground = sure(local.Start(ctx, cfg))
	b.cleanups = append(b.cleanups, func() { b.Close() })

	// evict-leader cancels operators, each of which leaves a learner that is removed at this rate. Limits
	// are set per store, because PD's default is global to this process.
	removePeer := "15"
	if fmt.Sprint(cfg.StoreLimit) == unthrottledLimit {
		removePeer = unthrottledLimit
	}

	b.limit(removePeer, "remove-peer")
	b.limit(fmt.Sprint(cfg.StoreLimit))

	b.set("EBB_CLUSTER", b.Topology())
	b.set("NET", strings.TrimSuffix(b.Network.Host(1), ".1"))
	b.set("PD", b.PD.Endpoints()[0])
	b.line("let CLUSTER pd GET /cluster | .id")
}

func (b *bench) fault(args ...string) {
	cmd := fault.NewCommand(func(cmd *cobra.Command, order fault.Request) error {
		note, err := order.Inject(cmd.Context(), b.Playground)
		b.print(note)

		return err
	})
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)

	must(cmd.Execute())
}

func (b *bench) truth(...string) { b.print(string(sure(json.Marshal(b.State(context.Background()))))) }

// store returns the actual state of a store, which may differ from PD's view.
func (b *bench) store(id string) store.StoreState {
	return sure(b.Fleet.Store(sure(strconv.ParseUint(id, 10, 64))))
}

// addStore prints the id of the new store.
func (b *bench) addStore(labels ...string) {
	spec := store.Spec{Host: b.Network.Host(200 + len(b.Fleet.Stores())), Labels: map[string]string{}}
	spec.Labels["host"] = spec.Host

	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		spec.Labels[key] = value
	}

	spec.Engine = spec.Labels["engine"]
	delete(spec.Labels, "engine") // PD keeps all Regions off a TiKV that has it

	id := sure(b.Fleet.AddStore(context.Background(), spec))
	b.line("pd-ctl store limit %d %s add-peer", id, unthrottledLimit)
	b.print(fmt.Sprint(id))
}

func (b *bench) scaleOut(args ...string) {
	var (
		request layout.ScaleOut
		flags   pflag.FlagSet
	)

	local.AddScaleOutFlags(&flags, &request)
	must(flags.Parse(args))
	b.print(string(sure(json.Marshal(sure(b.ScaleOut(context.Background(), request))))))
}

func (b *bench) tiup(name ...string) {
	b.exitcode("0", "sh", "-ec", `
		dir=$TIUP_HOME/storage/cluster/clusters/$0
		mkdir -p $dir
		{ printf 'user: tidb\ntidb_version: v8.1.0\ntopology:\n'; sed 's/^/  /' topology.yaml; } >$dir/meta.yaml
		for keys in ssh tls; do [ ! -d $keys ] || cp -rp $keys $dir; done`, name[0])
}

func (b *bench) elsewhere(...string) {
	b.home = sure(os.MkdirTemp(b.dir, "home-"))
	b.env = append(b.env, "HOME="+b.home, "XDG_STATE_HOME="+b.home, "TIUP_HOME="+b.home)
}

func (b *bench) installed(...string) {
	build("ebb-playground", ".", root+"/playground")
	b.cleanups = append(b.cleanups, func() { b.launch("ebb", "playground", "stop", "--all").wait() })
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
func (b *bench) launch(args ...string) *process {
	p := &process{cmd: exec.Command("env", args...), ended: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env = b.dir, b.env
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.errs
	must(p.cmd.Start())

	go func() {
		p.cmd.Wait()
		close(p.ended)
	}()

	b.cleanups = append(b.cleanups, func() { p.cmd.Process.Kill() })
	b.last = p

	return p
}

// print sets the last output.
func (b *bench) print(text string) { b.last = &process{out: output{text: []byte(text)}} }

func (b *bench) ebb(args ...string) { b.exitcode(append([]string{"0", "ebb"}, args...)...) }

// exitcode accepts a comma-separated list of codes.
func (b *bench) exitcode(args ...string) {
	if args[1] == "wait" {
		b.last = b.job
	} else {
		b.launch(args[1:]...)
	}

	code := fmt.Sprint(b.last.wait())
	want(slices.Contains(strings.Split(args[0], ","), code), "%q ends with %s, want %s", args[1:], code, args[0])
}

func (b *bench) start(args ...string) { b.job = b.launch(args...) }

func (b *bench) printed(text ...string) {
	b.last = b.job

	poll(5*time.Millisecond, "it prints "+text[0], func() bool {
		hasExited := b.job.hasExited()
		found := strings.Contains(b.job.String(), text[0])
		want(found || !hasExited, "it has ended without %q", text[0])

		return found
	})
}

func (b *bench) interrupt(...string) { must(b.job.cmd.Process.Signal(os.Interrupt)) }

func (b *bench) kill(...string) {
	b.job.cmd.Process.Kill()
	b.job.wait()
}

// expectOutput expects the texts on stdout or stderr, ignoring line breaks.
func (b *bench) expectOutput(texts ...string) {
	reported := strings.Join(strings.Fields(b.last.String()), " ")
	for _, text := range texts {
		want(strings.Contains(reported, text), "it does not say %q", text)
	}
}

// definitions are available to all jq programs.
const definitions = `
	def cause($id): first(.causes[] | select(.id == $id)) // null;
	def refused($check): any(.. | objects; .name == $check and .result == "problem");
	def events($type): map(select(.type == $type) | .[$type]);
	def store($id): .stores[] | select(.id == $id);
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

func (b *bench) json(program ...string) {
	b.value = query(program[0], b.last.out.String())
	want(b.value != nil && b.value != false, "not true: %s", program[0])
}

func (b *bench) let(args ...string) {
	b.do(args[1:]...)
	b.set(args[0], b.value)
}

func (b *bench) eventually(words ...string) {
	await(strings.Join(words, " "), func() bool { return try(func() { b.do(words...) }) == nil })
}
