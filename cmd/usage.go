package cmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/x/lists"
)

// noArgs rejects positional arguments.
func noArgs(c *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case c.HasSubCommands():
		return argsError(c, args, "unknown command %q for %q", args[0], c.CommandPath())
	}

	return argsError(c, args, "%s takes no arguments: %s", c.CommandPath(), strings.Join(args, " "))
}

// clusterArg accepts at most one argument, the name of a tiup cluster.
func clusterArg(c *cobra.Command, args []string) error {
	if len(args) <= 1 {
		return nil
	}

	return argsError(c, args, "more than one cluster name: %s", strings.Join(args, " "))
}

// clusterAndID accepts a cluster name, an ID, or both.
func clusterAndID(c *cobra.Command, args []string) error {
	if len(args) <= 2 {
		return nil
	}

	return argsError(c, args, "too many arguments, expected a cluster name and one ID: %s", strings.Join(args, " "))
}

// argsError returns the usage error for unexpected arguments. Its hint suggests commands that are similar
// to the first argument.
func argsError(c *cobra.Command, args []string, format string, values ...any) error {
	hint := "see " + c.CommandPath() + " --help"
	c.SuggestionsMinimumDistance = 2

	similar := slices.Compact(c.SuggestionsFor(args[0]))
	safe := lists.Where(similar, func(name string) bool { return canSuggest(c, name, args[0]) })

	topic := findTopic(c, args[0])

	switch {
	case topic != "":
		hint = "did you mean ebb help " + topic + "?"
	case len(safe) > 0:
		hint = "did you mean " + strings.Join(safe, " or ") + "?"
	case len(similar) > 0: // a list of the subcommands would suggest the destructive one too
	case c.Flags().Lookup("node") != nil:
		hint += "; to select nodes, use -N NODE[,NODE]"
	case c.HasParent() && c.HasSubCommands():
		hint = oneOfHint(lists.Map(c.Commands(), (*cobra.Command).Name))
	}

	return failure.InvalidInput.Wrap(fmt.Errorf(format, values...), "%s", hint)
}

// topicSynonyms has other names of the help topics.
var topicSynonyms = map[string][]string{
	"environment": {"env", "files", "variables"},
	"exit-codes":  {"codes", "errors", "exit", "exit-code", "exit-status", "exitcodes"},
	"flags":       {"connection", "options", "ssh", "tls"},
	"json":        {"format", "jq", "output", "schema"},
	"risks":       {"accept-risk", "risk"},
	"topology":    {"tiup", "yaml"},
	"unattended":  {"automation", "ci", "cron", "notify", "scripting", "systemd"},
}

// findTopic returns the help topic below parent for which word is another name, or "".
func findTopic(parent *cobra.Command, word string) string {
	for _, c := range parent.Commands() {
		if slices.Contains(topicSynonyms[c.Name()], word) {
			return c.Name()
		}
	}

	return ""
}

// destructiveCommands are never suggested for a typo: the user may have meant a harmless command, and
// may run the suggestion without reading about it.
var destructiveCommands = []string{"ebb prune", "ebb force-remove", "ebb fence", "ebb orphans apply", "ebb pd restore"}

// canSuggest reports whether the subcommand name of parent may be suggested for the word that the user
// typed. A destructive command is suggested only for one of its synonyms.
func canSuggest(parent *cobra.Command, name, typed string) bool {
	if !slices.Contains(destructiveCommands, parent.CommandPath()+" "+name) {
		return true
	}

	return slices.ContainsFunc(parent.Commands(), func(c *cobra.Command) bool {
		return c.Name() == name && slices.Contains(c.SuggestFor, typed)
	})
}

// flagError converts an error from pflag to a usage error with a hint.
func flagError(c *cobra.Command, err error) error {
	if words := c.Flags().Args(); len(words) > 0 && c.Flags().Lookup("output") == nil && c.HasSubCommands() {
		return noArgs(c, words) // the real mistake is the unknown command
	}

	hint := advice.New("see %s --help", c.CommandPath())

	switch invalid, isInvalid := errors.AsType[*pflag.InvalidValueError](err); {
	case err.Error() == "unknown flag: --force":
		scaleIn := advice.ScaleIn.On(advice.AnyCluster).WithNodes("NODE").With(advice.ThenPrune, advice.CleanupNever)
		hint = advice.New("a plain scale-in also works for a dead host or disk: %v", scaleIn)

		return failure.AddHint(failure.InvalidInput.Wrap(err, "%v", hint),
			"no flag skips the checks; if a refusal can be overridden, it names the risk for --accept-risk")
	case isInvalid && strings.Contains(invalid.GetValue(), "@"): // do not echo a URL that may contain a password
		err = fmt.Errorf("invalid argument for --%s: %w", invalid.GetFlag().Name, invalid.Unwrap())
	case isInvalid && invalid.GetFlag().Name == "store":
		hint = advice.New("specify the store by its ID, as listed by %v", advice.Display.On(advice.AnyCluster))
	case isInvalid && invalid.GetFlag().Value.Type() == "duration":
		hint = advice.Text("a duration needs a unit, such as 90s, 10m or 1h30m")
	}

	return failure.InvalidInput.Wrap(err, "%v", hint)
}

// minInterval is the smallest value of --interval, as in watch(1).
const minInterval = 100 * time.Millisecond

const emptyHint = "omit it, or check that the shell variable is set"

func isBlank(word string) bool { return strings.Trim(word, "\" \t\n") == "" }

// checkValues rejects values that are mistakes in every command, and typically come from an unset variable
// in a script. It parses args, the program's arguments, a second time, because a parsed list no longer
// shows an empty element.
func checkValues(c *cobra.Command, args []string) error {
	_, words, err := c.Root().Find(joinJQArgs(args))

	switch {
	case c.DisableFlagParsing:
		return err
	case slices.ContainsFunc(c.Flags().Args(), isBlank):
		return failure.InvalidInput.New("an argument is empty", emptyHint)
	}

	return c.Flags().ParseAll(words, checkValue)
}

// checkValue validates one value of a flag. A signed number or duration must be positive unless it equals
// the default. An ID is never 0.
func checkValue(f *pflag.Flag, value string) error {
	refuse := func(why, hint string) error {
		return failure.InvalidInput.Wrap(fmt.Errorf("--%s %s: %s", f.Name, value, why), "%s", hint)
	}

	kind := f.Value.Type()
	parsed := strings.Trim(f.Value.String(), "[]") // normalizes 0h to 0s, and 0x0 to 0
	duration, _ := time.ParseDuration(parsed)

	elements := []string{value}
	if strings.HasSuffix(kind, "Slice") {
		elements = strings.Split(value, ",")
	}

	switch signed := kind == "duration" || kind == "int"; {
	case slices.ContainsFunc(elements, isBlank):
		value = strconv.Quote(value)
		return refuse("a value is empty", emptyHint)
	case strings.HasPrefix(value, "--"): // the next flag, such as --dry-run, was consumed as the value
		return refuse("expected a value, but found another flag", emptyHint)
	case takesFile(f) && slices.ContainsFunc(elements, func(path string) bool { return isUnboundedFile(f, path) }):
		return refuse("the file is too large or not a regular file",
			"check the path; pipes and devices are not supported")
	case takesID(f) && slices.Contains(strings.Split(parsed, ","), "0"):
		return refuse("the ID must be greater than 0", emptyHint)
	case signed && parsed != f.DefValue && (parsed[0] == '-' || parsed[0] == '0'):
		return refuse("must be greater than 0", "omit the flag to use the default")
	case f.Name == "interval" && duration < minInterval:
		return refuse("must be at least "+minInterval.String(),
			"stores report to PD only every 10 seconds")
	}

	return nil
}

// takesID reports whether f takes IDs of stores or clusters. Thresholds have smaller unsigned types.
func takesID(f *pflag.Flag) bool { return f.Value.Type() == "uint64" || f.Value.Type() == "uintSlice" }

func takesFile(f *pflag.Flag) bool { return strings.Contains(f.Usage, "`FILE`") }

// isUnboundedFile reports whether path is a pipe, a device or too large to read. It accepts a missing
// file, which the command reports, and /dev/null, which is the usual way to give ssh no known hosts. The
// size limit does not apply to --from, which has its own, or to --html, which is an output.
func isUnboundedFile(f *pflag.Flag, path string) bool {
	largest := int64(16 << 20)
	if f.Name == "backup" { // a continuous backup grows with the changes
		largest = 1 << 30
	}

	info, err := os.Stat(path)
	if err != nil || path == os.DevNull {
		return false
	}

	return !info.Mode().IsRegular() || info.Size() > largest && f.Name != "from" && f.Name != "html"
}

// oneOfHint returns a hint that lists the valid choices.
func oneOfHint[S ~string](choices []S) string {
	return "use one of: " + strings.Join(lists.Map(choices, func(s S) string { return string(s) }), ", ")
}

// cutDebugFlag removes --debug from the arguments before "--", for commands whose flags ebb does not parse.
func cutDebugFlag(args []string) (rest []string, found bool) {
	i := slices.IndexFunc(args, func(arg string) bool { return arg == "--debug" || arg == "--" })
	if i < 0 || args[i] == "--" {
		return args, false
	}

	return slices.Concat(args[:i], args[i+1:]), true
}

// joinJQArgs rewrites jq's "--arg NAME VALUE" to "--arg NAME=VALUE", because a pflag flag takes only one
// value. A variable name cannot contain "=".
func joinJQArgs(words []string) []string {
	words = slices.Clone(words)

	for i := 0; i+2 < len(words) && words[i] != "--"; i++ {
		if words[i] == "--arg" && !strings.Contains(words[i+1], "=") {
			words = slices.Replace(words, i+1, i+3, words[i+1]+"="+words[i+2])
		}
	}

	return words
}
