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

	"ebb/internal/failure"
	"ebb/internal/lists"
)

// noArgs refuses arguments.
func noArgs(c *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case c.HasSubCommands():
		return argsError(c, args, "unknown command %q for %q", args[0], c.CommandPath())
	}

	return argsError(c, args, "%s takes no argument: %s", c.CommandPath(), strings.Join(args, " "))
}

// clusterArg takes at most one argument, the name of a tiup cluster.
func clusterArg(c *cobra.Command, args []string) error {
	if len(args) <= 1 {
		return nil
	}

	return argsError(c, args, "more than one cluster name: %s", strings.Join(args, " "))
}

// clusterAndID takes the name of a cluster, an id, or both.
func clusterAndID(c *cobra.Command, args []string) error {
	if len(args) <= 2 {
		return nil
	}

	return argsError(c, args, "give a cluster name and one id: %s", strings.Join(args, " "))
}

// argsError returns the error for arguments that c does not take. Its hint names the commands that
// the first one can be meant for.
func argsError(c *cobra.Command, args []string, format string, values ...any) error {
	hint := "see " + c.CommandPath() + " --help"
	c.SuggestionsMinimumDistance = 2

	if near := slices.Compact(c.SuggestionsFor(args[0])); len(near) > 0 {
		hint = "did you mean " + strings.Join(near, " or ") + "?"
	} else if c.Flags().Lookup("node") != nil {
		hint += "; nodes are given with -N, with commas between them"
	} else if c.HasParent() && c.HasSubCommands() {
		hint = oneOfHint(lists.Map(c.Commands(), (*cobra.Command).Name))
	}

	return failure.InvalidInput.Wrap(fmt.Errorf(format, values...), hint)
}

// flagError says what is wrong with a flag.
func flagError(c *cobra.Command, err error) error {
	if words := c.Flags().Args(); len(words) > 0 && c.Flags().Lookup("output") == nil && c.HasSubCommands() {
		return noArgs(c, words) // of a command that does not exist no flag is known
	}

	hint := "see " + c.CommandPath() + " --help"

	switch invalid, isInvalid := errors.AsType[*pflag.InvalidValueError](err); {
	case err.Error() == "unknown flag: --force":
		hint = "no flag skips the checks; a refusal that can be overridden names its --accept-risk; " +
			"for lost hosts, use ebb force-remove"
	case isInvalid && strings.Contains(invalid.GetValue(), "@"): // with a password, perhaps
		err = fmt.Errorf("invalid argument for --%s: %w", invalid.GetFlag().Name, invalid.Unwrap())
	case isInvalid && invalid.GetFlag().Value.Type() == "duration":
		hint = "a time is a number with a unit, as in 90s, 10m or 1h30m"
	}

	return failure.InvalidInput.Wrap(err, hint)
}

// minInterval is the shortest time between two readings of PD, as with watch(1).
const minInterval = 100 * time.Millisecond

const emptyHint = "leave it out, or set the variable that it comes from"

func isBlank(word string) bool { return strings.Trim(word, "\" \t\n") == "" }

// checkValues refuses the values that are slips in every command: most come from
// a script in which a variable is not set. It looks at the words themselves: a list
// no longer shows that an empty element was given. args are those of the program.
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

// checkValue checks one value of a flag. Zero is a good number where it is the default. Numbers
// without a sign are ids, and none of those is 0.
func checkValue(f *pflag.Flag, value string) error {
	refuse := func(why, hint string) error {
		return failure.InvalidInput.Wrap(fmt.Errorf("--%s %s: %s", f.Name, value, why), hint)
	}

	kind := f.Value.Type()
	parsed := strings.Trim(f.Value.String(), "[]") // 0s for 0h, and 0 for 0x0
	duration, _ := time.ParseDuration(parsed)

	elements := []string{value}
	if strings.HasSuffix(kind, "Slice") {
		elements = strings.Split(value, ",")
	}

	switch signed := kind == "duration" || kind == "int"; {
	case slices.ContainsFunc(elements, isBlank):
		value = strconv.Quote(value)
		return refuse("a value is empty", emptyHint)
	case strings.HasPrefix(value, "--"): // the command would run without that flag, such as --dry-run
		return refuse("the value is missing, and a flag stands in its place", emptyHint)
	case takesFile(f) && slices.ContainsFunc(elements, func(path string) bool { return isUnboundedFile(f, path) }):
		return refuse("this is not a regular file, or far too large",
			"name the right file; a pipe or a device could not be read twice")
	case strings.HasPrefix(kind, "uint") && slices.Contains(strings.Split(parsed, ","), "0"):
		return refuse("want an id, which is more than 0", emptyHint)
	case signed && parsed != f.DefValue && (parsed[0] == '-' || parsed[0] == '0'):
		return refuse("want more than 0", "leave it out for the default")
	case f.Name == "interval" && duration < minInterval:
		return refuse("want at least "+minInterval.String(),
			"the stores send PD their figures every 10 seconds")
	}

	return nil
}

func takesFile(f *pflag.Flag) bool { return strings.Contains(f.Usage, "`FILE`") }

// isUnboundedFile reports whether the file of a flag could not be read to its end. A missing file is left to
// the command, and /dev/null is what people give to ssh to know no host. A bundle has a limit of its
// own, and a report is only written.
func isUnboundedFile(f *pflag.Flag, path string) bool {
	const largest = 16 << 20

	info, err := os.Stat(path)
	if err != nil || path == os.DevNull {
		return false
	}

	return !info.Mode().IsRegular() || info.Size() > largest && f.Name != "from" && f.Name != "html"
}

// oneOfHint is a hint for a word that is none of the choices.
func oneOfHint[S ~string](choices []S) string {
	return "use one of: " + strings.ReplaceAll(strings.Trim(fmt.Sprint(choices), "[]"), " ", ", ")
}
