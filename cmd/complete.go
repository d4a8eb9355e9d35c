package cmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/topology"
	"ebb/topology/file"
)

// completeTree gives all commands below c their completion. What fails offers
// nothing and says nothing. --accept-risk and --cluster-id are left out on
// purpose: whoever gives them shall have read the plan that names them.
func completeTree(env *Env, c *cobra.Command) {
	for _, sub := range c.Commands() {
		completeTree(env, sub)
	}

	if c.DisableFlagParsing || c.HasSubCommands() && !strings.Contains(c.Use, "[CLUSTER]") {
		return
	}

	if c.Runnable() && c.ValidArgsFunction == nil {
		c.ValidArgsFunction = completeArgs(env)
	}

	byFlag := map[string]cobra.CompletionFunc{
		"node":  completeNodes(env, eligibleFor(c.Name())),
		"store": completeStores(env),
		"zone":  completeZones(env),
	}

	c.Flags().VisitAll(func(f *pflag.Flag) {
		if _, has := c.GetFlagCompletionFunc(f.Name); has {
			return
		}

		complete := byFlag[f.Name]
		if placeholder, _ := pflag.UnquoteUsage(f); complete == nil && placeholder != "FILE" &&
			placeholder != "PROGRAM" {
			complete = cobra.NoFileCompletions // a shell would offer files
		}

		if complete != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, complete) // the flag exists
		}
	})

	if c.Flags().Lookup("topology") != nil {
		_ = c.MarkFlagFilename("topology", "yaml", "yml") // the flag exists
	}
}

// eligibleFor tells which stores a verb may be meant for; nil: every one.
func eligibleFor(verb string) func(*cluster.Store, time.Time) bool {
	switch verb {
	case "scale-in":
		return chooseLeaving.eligible
	case "cancel-offline":
		return chooseReturning.eligible
	case "fence":
		return chooseFenced.eligible
	case "force-remove":
		return chooseDead.eligible
	case "prune":
		return func(s *cluster.Store, _ time.Time) bool { return s.State == cluster.Tombstone }
	case "watch":
		return func(s *cluster.Store, _ time.Time) bool { return s.Leaving() }
	}

	return nil
}

// completeArgs completes the name of a cluster, and ids of stores where they are
// arguments.
func completeArgs(env *Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		clusterAt := slices.Index(strings.Fields(c.Use)[1:], "[CLUSTER]")
		idAt := 1
		if env.cluster.named() || c.Flags().Changed("topology") || c.Flags().Changed("pd") {
			clusterAt, idAt = -1, 0
		}

		var offers []cobra.Completion
		switch {
		case len(args) == clusterAt:
			offers = completeClusters(typed)
		case len(args) == idAt && c.Name() == "store":
			offers = readForCompletion(env, c, args).storeIDs(listWord{last: typed})
		}

		return offers, cobra.ShellCompDirectiveNoFileComp
	}
}

func completeClusters(toComplete string) []cobra.Completion {
	names, err := file.ClusterNames()
	if err != nil {
		return nil
	}

	var offers []cobra.Completion
	for _, name := range names {
		offers = offer(offers, "", name, toComplete, "tiup cluster")
	}

	return offers
}

// completeNodes completes the last of the nodes with commas between.
func completeNodes(env *Env, eligible func(*cluster.Store, time.Time) bool) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		word := splitListWord(c, "node", typed)
		source := readForCompletion(env, c, args)
		source.eligible = eligible

		offers := source.nodeNames(word)
		if word.last != "" {
			offers = append(offers, source.storeIDs(word)...)
		}

		return offers, cobra.ShellCompDirectiveNoFileComp
	}
}

// listWord is the value of a flag that takes a list, while it is typed.
type listWord struct {
	// given are the elements so far, also those of earlier uses of the flag.
	given []string
	// last is the element to complete, and before what stands in front of it.
	before, last string
}

func splitListWord(c *cobra.Command, flag, typed string) listWord {
	at := strings.LastIndexByte(typed, ',') + 1
	earlier, _ := c.Flags().GetStringSlice(flag) // nil where it is no such list

	return listWord{
		given:  slices.Concat(earlier, strings.Split(typed[:at], ",")),
		before: typed[:at],
		last:   typed[at:],
	}
}

// completeStores completes ids of stores, one or several with commas between.
func completeStores(env *Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		word := splitListWord(c, "store", typed)
		return readForCompletion(env, c, args).storeIDs(word), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeZones completes labels that stores have.
func completeZones(env *Env) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
		stores := make(map[string]int)
		source := readForCompletion(env, c, args)
		for i := range source.stores {
			for _, l := range source.stores[i].Labels {
				stores[l.Key+"="+l.Value]++
			}
		}

		var offers []cobra.Completion
		for label, n := range stores {
			offers = offer(offers, "", label, toComplete, strconv.Itoa(n)+" stores")
		}

		slices.Sort(offers)

		return offers, cobra.ShellCompDirectiveNoFileComp
	}
}

// completionPatience bounds what completion asks PD. At a prompt a late answer is as
// bad as none.
const completionPatience = 900 * time.Millisecond

// completionSource is what nodes and stores are offered from. stores is nil where
// PD did not answer in time; now is PD's clock.
type completionSource struct {
	match  topology.Match
	stores []cluster.Store
	now    time.Time
	// eligible tells which stores to offer; nil: all.
	eligible func(*cluster.Store, time.Time) bool
}

// readForCompletion reads the cluster that the words so far name.
func readForCompletion(env *Env, c *cobra.Command, args []string) *completionSource {
	var where clusterChoice
	f := c.Flags()
	// Flags that a command lacks, or that were not given, stay empty.
	where.topologyPath, _ = f.GetString("topology")
	where.pd, _ = f.GetStringSlice("pd")
	where.tls.CACert, _ = f.GetString("cacert")
	where.tls.Cert, _ = f.GetString("cert")
	where.tls.Key, _ = f.GetString("key")
	where.useProxy, _ = f.GetBool("pd-proxy")
	where.pdTimeout = completionPatience
	args = slices.DeleteFunc(slices.Clone(args), isNumber)
	t, err := where.open(env, args[:min(len(args), 1)])
	if err != nil {
		return new(completionSource)
	}

	t.quiet = true
	defer t.pd.Close()

	ctx, cancel := context.WithTimeout(c.Context(), completionPatience)
	defer cancel()

	stores, now, err := t.pd.Stores(ctx)
	if err != nil {
		stores = nil
	}

	return &completionSource{match: topology.MatchStores(t.topology, stores), stores: stores, now: now}
}

// fits reports whether a store can be the next element of a list.
func (s *completionSource) fits(store *cluster.Store, word listWord) bool {
	if slices.Contains(word.given, store.ID.String()) {
		return false
	}

	return s.eligible == nil || s.eligible(store, s.now)
}

func (s *completionSource) storeIDs(word listWord) (offers []cobra.Completion) {
	for i := range s.stores {
		if store := &s.stores[i]; s.fits(store, word) {
			offers = offer(offers, word.before, store.ID.String(), word.last, store.Address+", "+store.StateName)
		}
	}

	return offers
}

// nodeNames offers the nodes that have a store, or all of the topology if PD did not answer.
func (s *completionSource) nodeNames(word listWord) (offers []cobra.Completion) {
	for _, n := range s.match.All() {
		switch store := n.Store; {
		case slices.Contains(word.given, n.Name()):
		case s.stores == nil:
			offers = offer(offers, word.before, n.Name(), word.last, "PD does not answer")
		case store != nil && s.fits(store, word):
			what := fmt.Sprintf("store %d, %s, %d Regions", store.ID, store.StateName, store.RegionCount)
			offers = offer(offers, word.before, n.Name(), word.last, what)
		}
	}

	return offers
}

// plainWord is what the words of an offer may be made of. The scripts of the shells
// hand them on to be expanded, and names come from a cluster.
var plainWord = regexp.MustCompile(`^[-A-Za-z0-9._:=/\[\]]+$`)

// offer adds a word that begins as what was typed.
func offer(offers []cobra.Completion, before, word, typed, what string) []cobra.Completion {
	if !strings.HasPrefix(word, typed) || !plainWord.MatchString(word) {
		return offers
	}

	return append(offers, cobra.CompletionWithDesc(before+word, strings.Map(describable, ui.Clean(what))))
}

// describable leaves out of a description what a shell might expand.
func describable(r rune) rune {
	if strings.ContainsRune("$`\\'\"\t\n", r) {
		return -1
	}

	return r
}

// bashWithoutPackage takes the place of what the script calls of the package
// bash-completion, where that is not installed: without it every Tab would print an
// error. Words end at blanks alone; bash itself ends them at = and : as well.
const bashWithoutPackage = `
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
		Short: "Print the completion script for bash, zsh or fish",
		Long: `Print a script that makes a shell complete ebb's commands, flags, clusters and stores
with Tab. ebb reads the stores from PD, and waits less than a second for them. The script
for bash needs bash 4.1 or later.

The first three examples load the script into the running shell, the others install it.` + exitStatus(ExitDone,
			ExitFailed, ExitUsage),
		Example: `  source <(ebb completion bash)
  source <(ebb completion zsh)
  ebb completion fish | source
  ebb completion bash > /usr/local/share/bash-completion/completions/ebb
  ebb completion zsh > /usr/local/share/zsh/site-functions/_ebb
  ebb completion fish > ~/.config/fish/completions/ebb.fish`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 || !slices.Contains(shells, args[0]) {
				return &usageError{errors.New("which shell?"), oneOf(strings.Join(args, " "), shells)}
			}

			return nil
		},
		ValidArgsFunction: cobra.FixedCompletions(shells, cobra.ShellCompDirectiveNoFileComp),
		RunE: func(c *cobra.Command, args []string) error {
			switch args[0] {
			case "zsh":
				return c.Root().GenZshCompletion(env.Streams.Out)
			case "fish":
				return c.Root().GenFishCompletion(env.Streams.Out, true)
			}

			err := c.Root().GenBashCompletionV2(env.Streams.Out, true)
			fmt.Fprint(env.Streams.Out, bashWithoutPackage)

			return err
		},
	}
}
