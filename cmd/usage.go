package cmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/topology"
)

// noArgs refuses arguments, naming the nearest command where one was meant.
func noArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}

	if !c.HasSubCommands() {
		err := fmt.Errorf("%s takes no argument: %s", c.CommandPath(), strings.Join(args, " "))
		return &usageError{err, seeHelp(c)}
	}

	err := unknownCommand(c, args[0])
	if args[0] != "cluster" { // as in tiup cluster display
		return err
	}

	if meant, _, _ := c.Find(args[1:]); meant != c {
		return &hintedError{err, didYouMean([]string{meant.CommandPath()})}
	}

	return err
}

// unknownCommand says that c has no command of that name, and which one can be meant.
func unknownCommand(c *cobra.Command, name string) error {
	return &usageError{
		fmt.Errorf("unknown command %q for %q", name, c.CommandPath()),
		cmp.Or(didYouMean(nearCommands(c, name)), seeHelp(c)),
	}
}

// nearCommands are the commands below c that name may be meant for.
func nearCommands(c *cobra.Command, name string) []string {
	c.SuggestionsMinimumDistance = 2
	return slices.Compact(c.SuggestionsFor(name)) // a name can be near for two reasons
}

// clusterArg takes at most one argument, the name of a tiup cluster.
func clusterArg(c *cobra.Command, args []string) error {
	if len(args) <= 1 {
		return nil
	}

	hint := seeHelp(c)
	if c.Flags().Lookup("node") != nil {
		hint += "; nodes are given with -N"
	}

	return &usageError{
		errors.New("more than one cluster name: " + strings.Join(args, " ")),
		cmp.Or(didYouMean(nearCommands(c, args[0])), hint),
	}
}

// clusterAndID takes the name of a cluster, an id, or both.
func clusterAndID(c *cobra.Command, args []string) error {
	if len(args) <= 2 {
		return nil
	}

	return &usageError{errors.New("give a cluster name and one id: " + strings.Join(args, " ")), seeHelp(c)}
}

// flagError says what is wrong with a flag, and which one may be meant.
func flagError(c *cobra.Command, err error) error {
	if words := c.Flags().Args(); c.HasSubCommands() && len(words) > 0 && c.Flags().Lookup("output") == nil {
		return noArgs(c, words) // of a command that does not exist no flag is known
	}

	var (
		unknown *pflag.NotExistError
		invalid *pflag.InvalidValueError
		hint    = seeHelp(c)
	)
	if errors.As(err, &invalid) && strings.Contains(invalid.GetValue(), "@") { // with a password, perhaps
		err = fmt.Errorf("invalid argument for --%s: %w", invalid.GetFlag().Name, errors.Unwrap(invalid))
	}

	switch {
	case errors.As(err, &unknown):
		hint = cmp.Or(meantFlag(c, unknown), hint)
	case errors.As(err, &invalid) && invalid.GetFlag().Value.Type() == "duration":
		hint = "a time is a number with a unit, as in 90s, 10m or 1h30m"
	}

	return &usageError{err, hint}
}

// meantFlag is a hint for a flag that c does not have, "" if there is none.
func meantFlag(c *cobra.Command, unknown *pflag.NotExistError) string {
	name := unknown.GetSpecifiedName()
	if short := unknown.GetSpecifiedShortnames(); len(short) > 1 {
		name, _, _ = strings.Cut(short, "=") // -dry-run: one dash is missing
	}

	if name == "force" {
		return "no flag skips the checks; a refusal that can be overridden names its --accept-risk; for lost hosts, use ebb force-remove"
	}

	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })

	return didYouMean(topology.Nearest("--"+name, names, 2))
}

// leastInterval is the shortest time between two readings of PD, as with watch(1).
// The stores send PD their figures every ten seconds.
const leastInterval = 100 * time.Millisecond

// checkValues refuses the values that are slips in every command: most come from
// a script in which a variable is not set. It looks at the words themselves: a list
// no longer shows that an empty element was given. args are those of the program.
func checkValues(c *cobra.Command, args []string) error {
	_, words, err := c.Root().Find(joinArgs(args))
	if err != nil || c.DisableFlagParsing {
		return err
	}

	if slices.ContainsFunc(c.Flags().Args(), isBlank) {
		return &usageError{errors.New("an argument is empty"), emptyHint}
	}

	return c.Flags().ParseAll(words, checkValue)
}

const emptyHint = "leave it out, or set the variable that it comes from"

func isBlank(word string) bool { return strings.Trim(word, "\" \t\n") == "" }

// checkValue checks one value of a flag. Which file a FILE may be and which number
// a number may be is the same for all commands.
func checkValue(f *pflag.Flag, value string) error {
	elements := []string{value}
	if strings.HasSuffix(f.Value.Type(), "Slice") {
		elements = strings.Split(value, ",")
	}

	placeholder, _ := pflag.UnquoteUsage(f)
	switch {
	case slices.ContainsFunc(elements, isBlank):
		return &usageError{fmt.Errorf("--%s %q: a value is empty", f.Name, value), emptyHint}
	case placeholder == "FILE":
		for _, path := range elements {
			if err := checkFile(f, path); err != nil {
				return err
			}
		}

		return nil
	}

	return checkNumber(f, value)
}

// largestFile is far above any topology, certificate or list of hosts.
const largestFile = 16 << 20

// checkFile refuses what would be read without an end. A bundle may be larger and
// has a limit of its own, and a report is only written. That a file is missing is
// left to the command, which knows what to do instead.
func checkFile(f *pflag.Flag, path string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil //nolint:nilerr // see above
	case path == os.DevNull && f.Name == "known-hosts":
		return nil // as people do with ssh to know no host
	case !info.Mode().IsRegular():
		return &usageError{
			fmt.Errorf("--%s %s: this is not a regular file", f.Name, path),
			"name a file; a pipe or a device could not be read twice",
		}
	case info.Size() > largestFile && f.Name != "from" && f.Name != "html":
		return &usageError{
			fmt.Errorf("--%s %s: the file is larger than %d MiB", f.Name, path, largestFile>>20),
			"see whether it is the right file",
		}
	}

	return nil
}

// checkNumber refuses a number or a time below 0. Zero is good where it is the
// default. Numbers without a sign are ids, and none of those is 0.
func checkNumber(f *pflag.Flag, value string) error {
	parsed := strings.Trim(f.Value.String(), "[]") // 0s for 0h, and 0 for 0x0
	want := func(what, hint string) error {
		return &usageError{fmt.Errorf("--%s %s: want %s", f.Name, value, what), hint}
	}

	switch f.Value.Type() {
	case "uint", "uint64", "uintSlice":
		if slices.Contains(strings.Split(parsed, ","), "0") {
			return want("an id, which is more than 0", emptyHint)
		}
	case "duration", "int":
		negative := strings.HasPrefix(parsed, "-")
		if negative && isZero(f.DefValue) {
			return want("0 or more", "leave it out for the default")
		}

		if negative || isZero(parsed) && !isZero(f.DefValue) {
			return want("more than 0", "leave it out for the default")
		}
	}

	if d, _ := time.ParseDuration(parsed); f.Name == "interval" && d < leastInterval {
		return want("at least "+leastInterval.String(), "the stores send PD their figures every 10 seconds")
	}

	return nil
}

func isZero(number string) bool { return number == "0" || number == "0s" }

func seeHelp(c *cobra.Command) string { return fmt.Sprintf("see %s --help", c.CommandPath()) }

// didYouMean is a hint, "" where nothing is near.
func didYouMean(near []string) string {
	if len(near) == 0 {
		return ""
	}

	return "did you mean " + strings.Join(near, " or ") + "?"
}

// oneOf is a hint for a word that is none of the choices.
func oneOf[S ~string](word string, choices []S) string {
	names := make([]string, len(choices))
	for i := range choices {
		names[i] = string(choices[i])
	}

	return cmp.Or(didYouMean(topology.Nearest(word, names, 3)), "use one of: "+strings.Join(names, ", "))
}
