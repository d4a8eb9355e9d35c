package cmd

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/internal/x/lists"
	"ebb/topology/file"
)

// This file translates what users of tiup cluster and pd-ctl type out of habit.

// A typedLine is an invalid command line.
type typedLine struct {
	env *Env
	// args are the arguments without passwords.
	args []string
	// words are the arguments that are neither a flag nor the cluster.
	words   []string
	cluster session.Options
	nodes   []string
	filter  string
}

// explainUsage returns a usage error that names the right command, or err if it knows none.
func explainUsage(env *Env, err error) error {
	line := parseTypedLine(env)

	// After any other command, the words are its arguments.
	if slices.Contains([]string{"ebb", "help", "operator", "pd", "region", "store"}, env.Command.Name()) && len(line.words) > 0 {
		for _, explain := range []func(error) error{line.explainTiupCommand, line.explainPDCtlCommand, line.explainTask} {
			if better := explain(err); better != nil {
				return better
			}
		}
	}

	return line.explainFlag(err)
}

// passwordPattern matches a URL with a password.
var passwordPattern = regexp.MustCompile(`(https?://|\w+:).*@.*`)

// programPattern matches the words that can precede the command of another program.
var programPattern = regexp.MustCompile(`^(help|tiup|ctl(:.*)?|pd|pd-ctl)$`)

func parseTypedLine(env *Env) *typedLine {
	line := &typedLine{env: env, args: lists.Map(env.Args, func(arg string) string { return passwordPattern.ReplaceAllString(arg, "URL") })}

	var opts changeOptions

	c := &cobra.Command{FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	c.InitDefaultHelpFlag()
	opts.register(c)
	_ = c.ParseFlags(line.args) // the flags before an error are set

	line.cluster, line.nodes, line.filter = opts.Options, opts.nodes, opts.filter
	names, _ := file.ClusterNames() // without them, a hint only lacks the cluster

	for _, word := range c.Flags().Args() {
		isCluster := slices.Contains(names, word) || strings.HasSuffix(word, ".yaml")

		switch {
		case len(line.words) == 0 && programPattern.MatchString(word):
		case len(line.words) > 0 && isCluster && line.cluster.Cluster == "":
			line.cluster.Cluster = word
		default:
			line.words = append(line.words, word)
		}
	}

	return line
}

// argsFrom returns the arguments from one of the words on.
func (l *typedLine) argsFrom(word string) []string { return l.args[slices.Index(l.args, word):] }

func quoteArgs(args []string) string { return strings.Join(lists.Map(args, quoteArg), " ") }

func suggest(c advice.Command) advice.Advice { return advice.New("did you mean %v?", c) }

// tiupCommands are the commands of tiup cluster that ebb lacks. The list omits clean and destroy, which delete the data
// of a whole cluster.
var tiupCommands = []string{
	"deploy", "disable", "edit-config", "enable", "exec", "import", "list", "meta", "patch", "pull", "push", "reload", "rename",
	"replay", "restart", "rotatessh", "scale-out", "show-config", "start", "stop", "template", "tls", "upgrade",
}

// explainTiupCommand returns nil unless the line is a command of tiup cluster.
func (l *typedLine) explainTiupCommand(err error) error {
	root, name := l.env.Command.Root(), l.words[0]

	hasPrefix := name == "cluster" && len(l.words) > 1 && l.words[1] != "status" // "cluster status" belongs to pd-ctl
	if hasPrefix {
		name = l.words[1]
	}

	args := l.argsFrom(name)
	if name == "scale-out" && len(args) < 3 {
		args = []string{name, cmp.Or(strings.Join(args[1:], ""), "CLUSTER"), "scale-out.yaml"}
	}

	hint := advice.New("to manage the cluster, use tiup: %v", advice.Run("tiup cluster "+quoteArgs(withoutConnectionFlags(args))))
	isSynonym := findTopic(root, name) != "" || slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return slices.Contains(c.SuggestFor, name) })

	switch c, _, _ := root.Find([]string{name}); {
	case hasPrefix && c != root && c.Runnable():
		return failure.InvalidInput.New(`"cluster" is a tiup command, not an ebb command`, "did you mean ebb %s?", quoteArgs(args))
	case hasPrefix:
	case !slices.Contains(tiupCommands, name), l.env.Command.Name() == "pd":
		return nil
	case isSynonym:
		return failure.AddHint(err, "for tiup's command of that name, see: %v", advice.Run("tiup cluster help "+name))
	}

	return failure.InvalidInput.Wrap(fmt.Errorf("%q is a tiup command, not an ebb command", name), "%v", hint)
}

func withoutConnectionFlags(args []string) []string {
	return replaceFlags(args, []string{"-u=", "--pd=", "-t=", "--topology=", "--cacert=", "--cert=", "--key="})
}

// explainTask returns nil unless the line names a task that is no command of its own.
func (l *typedLine) explainTask(err error) error {
	on, nodes := l.cluster.Args(), cmp.Or(strings.Join(l.nodes, ","), "STORE")
	scaleOut := advice.Run("tiup cluster scale-out CLUSTER scale-out.yaml")

	var hint advice.Advice

	switch l.words[0] {
	case "add", "expand", "scale-up", "scaleout":
		hint = advice.New("to add a node, use tiup: %v", scaleOut)
	case "migrate", "move", "replace", "swap":
		hint = advice.New("add the new store with %v, then: %v", scaleOut, advice.ScaleIn.On(on).WithNodes(nodes).With(advice.ToNewStore))
	case "rebuild", "recover", "repair":
		hint = advice.New("to find the remedy, such as the rebuild of a store: %v", advice.Diagnose.On(on))
	case "backup":
		hint = suggest(advice.PDBackup.On(on))
	case "defrag":
		hint = suggest(advice.PDDefrag.On(on))
	case "restore":
		hint = advice.New("to restore PD's metadata, read %v", advice.PDRestore.With(advice.Help))
	default:
		return nil
	}

	return failure.InvalidInput.New(err.Error(), "%v", hint)
}

// A pdctlCommand has a pattern for the prefix of a pd-ctl command, and a hint with the equivalent ebb command.
type pdctlCommand struct {
	pattern string
	hint    advice.Advice
}

// listPDCtlCommands returns the commands of pd-ctl. The first match wins. The hints are for the number or address id
// after the prefix, and for the command line pdctl.
func (l *typedLine) listPDCtlCommands(id string, pdctl advice.Advice) []pdctlCommand {
	on, usePDCtl := l.cluster.Args(), advice.New("use: %v", pdctl)
	selectRegions := func(condition string) advice.Advice {
		return advice.New("select with --jq: %v", advice.Region.On(on).With(advice.JQ(".regions[] | select("+condition+")")))
	}

	ofStore := advice.Region.On(on).With(advice.StoreNamed(id))
	if l.filter != "" {
		ofStore = ofStore.With(advice.JQ(l.filter))
	}

	return []pdctlCommand{
		{"config|scheduler", advice.New("%v lists the settings and schedulers that block a scale-in; otherwise %v", advice.Diagnose.On(on), usePDCtl)},
		{"member (delete|leader_priority|leader (resign|transfer))|operator (history|remove)|store (label|weight|limit-scene)", usePDCtl},
		{"members?|health|ping", suggest(advice.PDHealth.On(on))},
		{"cluster|labels?", suggest(advice.Display.On(on).With(advice.Wide))},
		{"hot|keyspace(-group)?|min-resolved-ts|plugin|resource-manager|service-gc-safepoint|tso", usePDCtl},
		{"operator add", advice.New("for peers on a store that is gone, see %v; otherwise %v", advice.Orphans.With(advice.Help), usePDCtl)},
		{"operator check", suggest(advice.Operator.On(on).WithArgs(id))},
		{"operator show", suggest(advice.Operator.On(on))},
		{"region store", suggest(ofStore)},
		{"region scan", suggest(advice.Region.On(on))},
		{"region check down-peer", selectRegions(".down_peers")},
		{"region check pending-peer", selectRegions(".pending_peers")},
		{`region (check|keys?|keyspace|range-holes|sibling|startkey|top\w+)`, usePDCtl},
		{"store (check|list|show|status)", suggest(advice.Display.On(on))},
		{"store cancel-delete( addr)?", suggest(advice.CancelOffline.On(on).WithNodes(id))},
		{"store (delete|remove)( addr)?", suggest(advice.ScaleIn.On(on).WithNodes(id))},
		{`store limit (all|\d+)`, advice.New("to speed up a scale-in, use %v; to stop it for a time, use %v; otherwise %v",
			advice.Tune.On(on).With(advice.Speed("auto")), advice.Pause.On(on), usePDCtl)},
		{"store limit", suggest(advice.Tune.On(on))},
		{"store remove-tombstone", advice.Text("stop the process of each Tombstone store and delete its data " +
			"(with a topology, ebb prune does both); " + keepTombstoneRecordHint)},
		{"unsafe", advice.New("to remove a dead store, use %v; if Regions have lost their majority, read %v",
			advice.ScaleIn.On(on).With(advice.ThenPrune, advice.CleanupNever),
			advice.ForceRemove.With(advice.Help))},
	}
}

// explainPDCtlCommand returns nil unless the line is a command of pd-ctl.
func (l *typedLine) explainPDCtlCommand(err error) error {
	for i, c := range l.listPDCtlCommands("", advice.Advice{}) {
		pattern := regexp.MustCompile(`^(` + c.pattern + `) ([\w.-]+:\d+|[\d.,]*)`)

		if found := pattern.FindStringSubmatch(strings.Join(l.words, " ") + " "); found != nil {
			hint := l.listPDCtlCommands(cmp.Or(found[len(found)-1], "ID"), advice.Run(l.formatForPDCtl()))[i].hint
			return failure.InvalidInput.Wrap(fmt.Errorf("%q is a pd-ctl command, not an ebb command", found[1]), "%v", hint)
		}
	}

	if l.cluster.Cluster != "" || len(l.words) < 3 {
		return nil
	}

	// In "region prod store 2", the second word is the cluster.
	named := *l
	named.cluster.Cluster = l.words[1]
	named.words = slices.Concat(l.words[:1], l.words[2:])

	return named.explainPDCtlCommand(err)
}

// formatForPDCtl returns the line as a command of pd-ctl. It reads the topology, but sends no request.
func (l *typedLine) formatForPDCtl() string {
	args := lists.Without(withoutConnectionFlags(l.argsFrom(l.words[0])), func(arg string) bool { return arg == l.cluster.Cluster })

	opts := withDefaultCluster(l.env, l.cluster)
	opts.Mutating = false

	sess, err := l.env.openSession(opts)
	if err != nil {
		return "pd-ctl -u URL " + quoteArgs(args)
	}
	defer sess.PD.Close()

	endpoints := opts.PDEndpoints
	if len(endpoints) == 0 {
		endpoints = sess.Topology.PDEndpoints()
	}

	return sess.PDCtlCommand(endpoints[0]) + " " + quoteArgs(args)
}

// flagSynonyms lists the names that ebb, tiup and pd-ctl have for one flag.
var flagSynonyms = [][]string{
	{"--node", "--store", "-N", "-n", "--nodes", "--stores", "--store-id", "--id", "--host"},
	{"--timeout", "--wait-timeout", "--transfer-timeout"},
	{"--pd-timeout", "--status-timeout"},
	{"--identity-file", "--identity_file"},
	{"--ssh-user", "--user"},
	{"--pd", "--url", "--endpoints"},
	{"--yes", "--skip-confirm"},
	{"--output=json", "--json"},
	{"--ssh=system", "--native-ssh"},
	{"--wide", "--labels", "--uptime"},
}

// explainFlag returns err with a better hint if it is about a flag that has another name in this command.
func (l *typedLine) explainFlag(err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}

	c, on, typed := l.env.Command, l.cluster.Args(), "--"+unknown.GetSpecifiedName()
	if unknown.GetSpecifiedShortnames() != "" {
		typed = typed[1:]
	}

	var hint advice.Advice

	switch synonym := findFlagSynonym(c, typed); {
	case synonym != "":
		hint = advice.Text("did you mean ebb " + quoteArgs(renameFlag(l.args, typed, synonym)) + "?")
	case !c.HasParent() && on.Words != "":
		hint = suggest(advice.Shell.On(on))
	case c.Name() == "store" && slices.Contains([]string{"-N", "--node", "--state"}, typed):
		hint = suggest(advice.Display.On(on).WithNodes(l.nodes...))
	case slices.Contains([]string{"-R", "--role"}, typed) && c.Flags().Lookup("node") != nil:
		hint = advice.New("select nodes with -N, as listed by %v", advice.Display.On(on))
	case slices.Contains([]string{"-y", "--yes"}, typed) && !c.HasSubCommands():
		hint = advice.Text("omit the flag: this command asks for no confirmation")
	default:
		return err
	}

	return failure.InvalidInput.New(err.Error(), "%v", hint)
}

// findFlagSynonym returns the flag of c that means the same as the typed one, or "".
func findFlagSynonym(c *cobra.Command, typed string) string {
	for _, synonyms := range flagSynonyms {
		for _, synonym := range synonyms {
			name, _, _ := strings.Cut(strings.TrimPrefix(synonym, "--"), "=")
			if slices.Contains(synonyms, typed) && c.Flags().Lookup(name) != nil {
				return synonym
			}
		}
	}

	return ""
}

// renameFlag returns args with another name for a flag. It adds the unit to a timeout, which tiup takes in seconds.
func renameFlag(args []string, from, to string) (renamed []string) {
	isShorthand := len(from) == 2

	for _, arg := range args {
		switch value, hasName := strings.CutPrefix(arg, from); {
		case arg == from:
			renamed = append(renamed, to)
		case hasName && value[0] == '=', hasName && isShorthand:
			renamed = append(renamed, to, strings.TrimPrefix(value, "="))
		default:
			renamed = append(renamed, arg)
		}
	}

	for i := 1; i < len(renamed); i++ {
		if strings.HasSuffix(renamed[i-1], "-timeout") && strings.Trim(renamed[i], "0123456789") == "" {
			renamed[i] += "s"
		}
	}

	return renamed
}
