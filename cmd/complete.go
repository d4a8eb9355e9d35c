package cmd

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/analysis/diagnose"
	"ebb/internal/failure"
	"ebb/internal/session"
	"ebb/topology"
	"ebb/topology/file"
)

// registerCompletions sets up shell completion for c and its subcommands. A completion that fails returns
// no candidates and prints nothing. --cluster-id is deliberately not completed: the user must take its value
// from the plan.
//
// Call it only to answer a completion request: cobra keeps the functions, and with them the whole command, in a
// global map for the life of the process.
func registerCompletions(env *Env, c *cobra.Command) {
	for _, sub := range c.Commands() {
		registerCompletions(env, sub)
	}

	if strings.Contains(c.Use, "[CLUSTER]") {
		c.ValidArgsFunction = completeClusters
	}

	nodes := func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		return completeNodes(env, c, args, typed)
	}
	_ = c.RegisterFlagCompletionFunc("node", nodes) // fails if the command has no such flag
	_ = c.RegisterFlagCompletionFunc("accept-risk", completeRisks)

	c.Flags().VisitAll(func(f *pflag.Flag) {
		if values := f.Annotations[valuesAnnotation]; values != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(values, noFiles))
		} else if takesFile(f) {
			_ = c.RegisterFlagCompletionFunc(f.Name,
				cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault))
		}
	})
}

// completeValues completes a flag from a fixed list.
func completeValues(c *cobra.Command, flag string, values ...string) {
	_ = c.Flags().SetAnnotation(flag, valuesAnnotation, values) // the flag exists
}

const valuesAnnotation = "ebb_values"

const noFiles = cobra.ShellCompDirectiveNoFileComp

// unsafeCompletion matches candidates that must be dropped. Completion scripts pass candidates through
// shell expansion, and node names are untrusted input.
var unsafeCompletion = regexp.MustCompile(`^[^\t]* |[^-\w.,:\[\]\t ]`)

func completeClusters(_ *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 0 {
		names, _ = file.ClusterNames()
	}

	return slices.DeleteFunc(names, unsafeCompletion.MatchString), noFiles
}

// completeRisks completes the last element of a comma-separated list of risks.
func completeRisks(c *cobra.Command, _ []string, typed string) (offers []string, _ cobra.ShellCompDirective) {
	for _, name := range risksOf(c) {
		offers = append(offers, typed[:strings.LastIndex(typed, ",")+1]+name)
	}

	return slices.DeleteFunc(offers, unsafeCompletion.MatchString), noFiles
}

// completeHelp completes the arguments of ebb help: commands, topics and causes.
func completeHelp(c *cobra.Command, args []string, _ string) (offers []string, _ cobra.ShellCompDirective) {
	parent, rest, _ := c.Root().Find(args)
	if len(rest) > 0 {
		return nil, noFiles
	}

	for _, sub := range parent.Commands() {
		if !sub.Hidden {
			offers = append(offers, sub.Name()+"\t"+sub.Short)
		}
	}

	if len(args) == 0 {
		for _, cause := range diagnose.Catalog() {
			offers = append(offers, cause.Name+"\t"+cause.Title)
		}
	}

	return offers, noFiles
}

// completionTimeout limits the requests to PD during completion, so that Tab never blocks the shell for
// long.
const completionTimeout = 900 * time.Millisecond

// completeNodes completes the last element of a comma-separated list of nodes. If PD does not respond, it
// falls back to the names in the topology.
func completeNodes(env *Env, c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	where := clusterOptions{session.Options{PDTimeout: completionTimeout}}
	where.SkipClusterCheck = true
	where.TopologyPath, _ = c.Flags().GetString("topology")
	where.PDEndpoints, _ = c.Flags().GetStringSlice("pd")

	sess, err := where.open(env, args)
	if err != nil {
		return nil, noFiles
	}

	defer sess.PD.Close()

	ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
	defer cancel()

	stores, _, _ := sess.PD.Stores(ctx)
	match := topology.MatchStores(sess.Topology, stores)

	var offers []string

	for _, n := range match.All() {
		offer := typed[:strings.LastIndex(typed, ",")+1] + n.Name()
		if n.Store != nil {
			offer += fmt.Sprintf("\tstore %d, %s", n.Store.ID, n.Store.StateName)
		}

		offers = append(offers, offer)
	}

	return slices.DeleteFunc(offers, unsafeCompletion.MatchString), noFiles
}

// bashCompletionFallback defines the helpers that cobra's script expects from the bash-completion package,
// if that is not installed. Without them every Tab prints an error. It splits words only at white space,
// whereas bash also splits at = and :.
const bashCompletionFallback = `
if ! declare -F _get_comp_words_by_ref >/dev/null; then
    __ebb_init_completion()
    {
        local line=${COMP_LINE:0:COMP_POINT}
        COMPREPLY=()
        read -ra words <<<"$line"
        [[ $line != *[[:blank:]] ]] || words+=("")
        cword=$((${#words[@]} - 1))
        cur=${words[cword]} prev=${words[cword > 0 ? cword - 1 : 0]}
    }
    _filedir()
    {
        local kind=-f
        [[ $1 != -d ]] || kind=-d
        compopt -o filenames
        mapfile -t COMPREPLY < <(compgen "$kind" -- "$cur")
    }
fi
`

func newCompletionCommand(env *Env) *cobra.Command {
	shells := []string{"bash", "zsh", "fish"}
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "Generate a completion script for bash, zsh or fish",
		Long: `Generate a shell script that enables Tab completion of commands, flags, clusters
and nodes. To complete nodes, ebb queries PD with a timeout of less than one
second. The bash script requires bash 4.1 or later.` + exitStatus(ExitDone,
			ExitFailed, ExitUsage),
		Example: `  # Enable completion in the current shell
  source <(ebb completion bash)
  source <(ebb completion zsh)
  ebb completion fish | source

  # Install completion permanently
  ebb completion bash > /usr/local/share/bash-completion/completions/ebb
  ebb completion zsh > /usr/local/share/zsh/site-functions/_ebb
  ebb completion fish > ~/.config/fish/completions/ebb.fish`,
		ValidArgsFunction: cobra.FixedCompletions(shells, noFiles),
		RunE: func(c *cobra.Command, args []string) error {
			switch out := env.Streams.Out; strings.Join(args, " ") {
			case "zsh":
				return c.Root().GenZshCompletion(out)
			case "fish":
				return c.Root().GenFishCompletion(out, true)
			case "bash":
				defer fmt.Fprint(out, bashCompletionFallback)
				return c.Root().GenBashCompletionV2(out, true)
			}

			return failure.InvalidInput.New("expected the name of one supported shell", "%s", oneOfHint(shells))
		},
	}
}
