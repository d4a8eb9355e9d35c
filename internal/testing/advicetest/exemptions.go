package advicetest

import (
	"regexp"
	"strings"
)

// An exemption allows ebb to print a command that is refused in the current state.
type exemption struct {
	// line matches the advice, in which COMMAND stands for the command.
	line *regexp.Regexp
	// applies, if set, must also accept the output of the command's trial. Otherwise the command is not tried.
	applies func(trial string) bool
	reason  string
}

// exemptions lists every exemption, for all tests.
var exemptions = []exemption{
	// The advice names its condition.
	{matches(`\b[Tt]hen\b[^.;]*COMMAND|^ {6}[2-9]\. .*COMMAND`), nil, "it follows another step"},
	{matches(`once Tombstone: COMMAND`), nil, "it is for the time after the migration"},
	{matches(`(^Undo: |"undo": ?")COMMAND`), nil, "it is for the time after the change"},
	{matches(`^ {14}COMMAND$`), nil, "a plan offers it until the store is Tombstone, which the same run awaits"},
	{matches(`if ebb is killed, .*COMMAND`), nil, "it is for the time after a crash"},
	{matches(`if all PDs have lost their data: COMMAND`), nil, "its condition does not hold"},
	{matches(`when they are back, run: COMMAND`), nil, "it is for the time when PD knows all Regions again"},
	{matches(`([Ii]f (it|the host) comes back|later): COMMAND`), nil, "it is for the time when the host can be cleaned"},
	{matches(`if the host proves the ownership: COMMAND`), nil, "ebb seeks no proof for a directory that it may not delete"},
	{matches(`(when the stores are back, resume scheduling|resumed? with): COMMAND`), contains("refused by missing-stores"),
		"it is for the time when the stores are back"},
	{matches(`^hint: (did you mean|.*to (speed up a|cancel the|stop the) \S+, use) `), nil, "it corrects a usage error"},
	{matches(`([Tt]o see (the steps|how to recover|what would be lost)|to review the plan|to identify it|to list such stores): COMMAND`), nil,
		"it is a dry run that is recommended for what it shows, which can be a refusal"},
	{matches(`^FAILED to resume: COMMAND`), nil, "it repeats a command that has failed, once the reported cause has been fixed"},
	{matches(`if the files are those of store \d+, .*COMMAND`), nil, "only the operator can tell whose files they are"},
	{matches(`resume scheduling: COMMAND`), contains("refused by dropped-stores"), "the hint before it has the flag for a dropped store"},

	// The advice has no condition, but ebb cannot know better when it prints it.
	{matches(`([Tt]o (resume|restore|override|run the whole queue|continue it|continue without store \d+)|"continue"): ?"?COMMAND`),
		isRefusedOnlyByRisks,
		"it continues a removal, and only a risk refuses it; advice never accepts a risk that the operator has not seen"},
	{matches(`COMMAND, then the same without --dry-run`), isRefusedOnlyByRisks,
		"it is the dry run that shows the risks of a command; advice never accepts a risk that the operator has not seen"},
	{matches(`^continue anyway with COMMAND`), isRefusedOnlyByRisks, "a later check has a risk of its own"},
	{matches(`to resume: COMMAND`), contains("will not be removed: "), "it continues the other stores, and reports a protected one again"},
	{matches(`to resume: COMMAND`), contains(" is running job "), "another process has taken over the job"},
	{matches(`to override: COMMAND`), contains("cannot be a target store"), "it repeats a --to whose store has failed since"},
	{matches(`COMMAND`), contains("does not belong to this store"),
		"the host has a new store that PD does not know, which only a login shows"},
	{matches(`COMMAND, then the same without --dry-run`), contains("the store may still be running"),
		"it is the dry run that shows whether ebb can fence a store"},
	{matches(`([Tt]o resume|[Tt]o continue it|"continue"): ?"?COMMAND`), contains("host unreachable over ssh"),
		"it continues work on a host that is down, which only a login shows"},
	{matches(`run: COMMAND`), contains("is not mounted"), "the disk is not mounted, which only a login shows"},
}

// The reasons why the simulation does not compare a statement with its world.
const (
	ForgottenStore  = "a restored PD lacks a store that has peers, so nobody can tell whether they vote"
	AwaitsPDResume  = "watch shows no stores until ebb pd resume, because PD's state is not reliable"
	CountOfPlan     = "a refused plan has counted the Regions before it waited for a host"
	FilesDeleted    = "another command has deleted the files since this one left them"
	FilesIncomplete = "the command also says that another one had started to delete the files"
)

func matches(pattern string) *regexp.Regexp { return regexp.MustCompile(pattern) }

func contains(text string) func(string) bool {
	return func(trial string) bool { return strings.Contains(trial, text) }
}

var failedChecks = regexp.MustCompile(`(?m)^ebb: .*(?:refused by|could not check) (.*)`)

// isRefusedOnlyByRisks reports whether a refusal offers --accept-risk for each of its failed checks.
func isRefusedOnlyByRisks(trial string) bool {
	if match := failedChecks.FindStringSubmatch(trial); match != nil {
		return strings.Count(trial, "continue anyway with ") > strings.Count(match[1], ",")
	}

	return strings.Contains(trial, "hint: to continue anyway: ")
}

var (
	// precedingCheck matches a step that changes nothing, and so is no condition of the command after it.
	precedingCheck = regexp.MustCompile(`check the scale-in with: ebb check [^,]*, then: `)
	resumeHint     = regexp.MustCompile(`^.*to resume: COMMAND`)
)

// findExemption returns the reason why the command in a line may be refused, or "". trial is the output of the command,
// or "" before it has been tried.
func (v *Verifier) findExemption(line, trial string) string {
	line = precedingCheck.ReplaceAllString(line, "")

	if !v.WasInterrupted {
		line = resumeHint.ReplaceAllString(line, "FAILED to resume: COMMAND")
	}

	for _, e := range exemptions {
		if e.line.MatchString(line) && (e.applies == nil || e.applies(trial)) {
			return e.reason
		}
	}

	return ""
}
