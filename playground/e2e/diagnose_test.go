package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// diagnosis is the JSON output of ebb diagnose, with the field names that scripts rely on.
type diagnosis struct {
	Result   string
	Headline string
	Causes   []namedCause
	Replicas struct {
		NoMajority   int      `json:"no_majority"`
		FailedStores []uint64 `json:"failed_stores"`
		Unconfirmed  bool
	}
}

type namedCause struct {
	Name, Result, Summary, Remediation string
	Stores, Regions                    []uint64
}

// diagnosis runs ebb diagnose, and checks that its exit code is that of its result.
func (h *harness) diagnosis(args ...string) (d diagnosis) {
	code := h.launch(append([]string{"ebb", "diagnose", "-o", "json"}, args...)...).wait()
	must(json.Unmarshal([]byte(h.last.out.String()), &d))
	want(code == map[string]int{"problem": 3, "inconclusive": 5}[d.Result], "exit code %d for the result %s", code, d.Result)

	return d
}

func (h *harness) diagnose(args ...string) { h.diagnosis(args...) }

// waitCause polls until diagnose reports a cause whose result matches a pattern. Without a pattern, the cause
// must be the first problem. No other problem may be reported meanwhile, except those prefixed with "+".
func (h *harness) waitCause(args ...string) {
	name, result := args[0], "problem"
	also := []string{"partitioned-store"} // stores with a fast clock miss a dead one before PD does

	for args = args[1:]; len(args) > 0 && args[0] != "-N"; args = args[1:] {
		if other, ok := strings.CutPrefix(args[0], "+"); ok {
			also = append(also, other)
		} else {
			result = args[0]
		}
	}

	await("diagnose names "+name, func() (named bool) {
		first := true

		for _, c := range h.diagnosis(args...).Causes {
			meant := c.Name == name && regexp.MustCompile(result).MatchString(c.Result)
			if meant && !named && (first || result != "problem") {
				h.named, named = c, true
			}

			if c.Result == "problem" {
				want(meant || slices.Contains(also, c.Name), "%s is no problem here", c.Name)
				first = first && c.Name == "partitioned-store"
			}
		}

		return named
	})
}

// applyRemediation applies the remediation of the last cause. It applies as many alternatives as required, starting
// from the first or the given one, and fails if none can be automated.
func (h *harness) applyRemediation(args ...string) {
	first := sure(strconv.Atoi(append(args, "1")[0])) - 1

	ways, needed := []string{h.named.Remediation}, 1
	if head, list, ok := strings.Cut(h.named.Remediation, " of these:\n- "); ok {
		ways = strings.Split(list, "\n- ")
		fmt.Sscan(head, &needed) // or "one"
	}

	done := false
	for i := range needed {
		way, _, _ := strings.Cut(ways[(first+i)%len(ways)], ". To list the tables: ")

		for action := range strings.SplitSeq(way, "; ") {
			// An action can have a condition, as in "if it is not being restarted: pd-ctl ...".
			// The colon of "check the scale-in with: ebb check" does not end a condition.
			parts := strings.Split(strings.ReplaceAll(action, " with: ", " with "), ": ")
			action, _, _ = strings.Cut(parts[len(parts)-1], ", and likewise")
			done = h.perform(action) || done
		}
	}

	want(done, "the test does not know how to %q", h.named.Remediation)
}

var (
	curlPattern = regexp.MustCompile(`^curl -X (POST|DELETE) \S+/pd/api/v1(\S+)(?: -d '(.*)')?$`)
	storeToAdd  = regexp.MustCompile(`^add a (TiKV|TiFlash) store(?: with (.*))?$`)
)

// perform runs an action and reports whether it can be automated.
func (h *harness) perform(action string) bool {
	// ebb check prints the scale-in command if the checks pass.
	if args, ok := strings.CutPrefix(action, "check the scale-in with ebb check "); ok {
		h.runLine("ebb check %s", args)
		return h.perform("ebb scale-in " + args)
	}

	words := strings.Fields(action)
	names, _, _ := strings.Cut(action, " (") // "start store 1 (10.0.1.1:20160)", "start stores 1 and 3"
	numbers := strings.Join(regexp.MustCompile(`\d+`).FindAllString(names, -1), " ")

	switch words[0] {
	case "ebb":
		if regexp.MustCompile(`^ebb (scale-in|cancel-offline|\w+ apply)`).MatchString(action) {
			action += " --yes"
		}

		h.runLine("exitcode 0,3 %s", action) // a read-only command may exit with 3
	case "pd-ctl":
		h.pdctl(words[1:]...)
	case "curl":
		h.runLine("pd %s", curlPattern.ReplaceAllString(action, "$1 $2 $3"))
	case "ALTER":
		h.setTiFlashReplicas(numbers) // "TABLE ... SET TIFLASH REPLICA 1 (table id 101)"
	case "restart":
		h.runLine("fault stop %s", numbers)
		fallthrough
	case "start":
		h.runLine("fault start %s", numbers)
	case "add":
		want(storeToAdd.MatchString(action), "what store is that: %q", action)
		h.addStore(strings.FieldsFunc(strings.ToLower(storeToAdd.ReplaceAllString(action, "engine=$1,$2")), isComma)...)
	default:
		return false
	}

	return true
}

func isComma(r rune) bool { return r == ',' || r == ' ' }

// After store limits are raised from nearly 0, PD keeps using the old limits and moves no Region. ebb
// creates some operators itself, and PD then moves the other Regions.
//
// This is a Go test so that it starts early: for five minutes after PD starts, ebb may attribute the stall
// to PD's startup.
func TestRaisedLimitsTakeEffect(t *testing.T) {
	runOnPlayground(t, "--regions 120", func(h *harness) {
		h.setStoreLimits("0.0001")
		h.setOffline("1")
		h.waitCause("add-peer-limit")

		h.setStoreLimits(unthrottledLimit)
		h.scaleInAndWait("1")
	})
}
