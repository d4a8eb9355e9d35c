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

// diagnosis is what ebb diagnose says, by the names that scripts rely on.
type diagnosis struct {
	Result   string
	Headline string
	Causes   []namedCause
}

type namedCause struct {
	ID, Name, Result, Next string
	Stores, Regions        []uint64
}

// diagnosis runs ebb diagnose, and checks that its exit code is that of its result.
func (b *bench) diagnosis(args ...string) (d diagnosis) {
	code := b.launch(append([]string{"ebb", "diagnose", "-o", "json"}, args...)...).wait()
	must(json.Unmarshal([]byte(b.last.out.String()), &d))
	want(code == map[string]int{"problem": 3, "unknown": 5}[d.Result], "exit code %d for the result %s", code, d.Result)

	return d
}

func (b *bench) diagnose(args ...string) { b.diagnosis(args...) }

// cause looks until a cause is named with a result, which is a pattern. Without one it has to be
// the first problem. Until then, and with it, no other problem may be named but those with a plus.
func (b *bench) cause(args ...string) {
	id, result := args[0], "problem"
	also := []string{"D37"} // stores with a fast clock miss a dead one before PD does

	for args = args[1:]; len(args) > 0 && args[0] != "-N"; args = args[1:] {
		if other, ok := strings.CutPrefix(args[0], "+"); ok {
			also = append(also, other)
		} else {
			result = args[0]
		}
	}

	await("diagnose names "+id, func() (named bool) {
		first := true

		for _, c := range b.diagnosis(args...).Causes {
			meant := c.ID == id && regexp.MustCompile(result).MatchString(c.Result)
			if meant && !named && (first || result != "problem") {
				b.named, named = c, true
			}

			if c.Result == "problem" {
				want(meant || slices.Contains(also, c.ID), "%s is no problem here", c.ID)
				first = first && c.ID == "D37"
			}
		}

		return named
	})
}

// obey does what the cause recommends. Of several ways it takes as many as are needed, from the
// first one or that with a number. It fails unless something of that can be done by a program.
func (b *bench) obey(args ...string) {
	first := sure(strconv.Atoi(append(args, "1")[0])) - 1

	ways, needed := []string{b.named.Next}, 1
	if head, list, ok := strings.Cut(b.named.Next, " of these:\n- "); ok {
		ways = strings.Split(list, "\n- ")
		fmt.Sscan(head, &needed) // or "one"
	}

	done := false
	for i := range needed {
		way, _, _ := strings.Cut(ways[(first+i)%len(ways)], ". Their names: ")

		for action := range strings.SplitSeq(way, "; ") {
			// "if it is not being restarted: pd-ctl ..." says when, then what.
			parts := strings.Split(action, ": ")
			action, _, _ = strings.Cut(parts[len(parts)-1], ", and likewise")
			done = b.perform(action) || done
		}
	}

	want(done, "the test does not know how to %q", b.named.Next)
}

var (
	curled     = regexp.MustCompile(`^curl -X (POST|DELETE) \S+/pd/api/v1(\S+)(?: -d '(.*)')?$`)
	storeToAdd = regexp.MustCompile(`^add a (TiKV|TiFlash) store(?: with (.*))?$`)
)

// perform reports whether an action is something that can be done.
func (b *bench) perform(action string) bool {
	words := strings.Fields(action)
	names, _, _ := strings.Cut(action, " (") // "start store 1 (10.0.1.1:20160)", "start stores 1 and 3"
	numbers := strings.Join(regexp.MustCompile(`\d+`).FindAllString(names, -1), " ")

	switch words[0] {
	case "ebb":
		if regexp.MustCompile(`^ebb (scale-in|cancel-offline|\w+ apply)`).MatchString(action) {
			action += " --yes"
		}

		b.line("exitcode 0,3 %s", action) // what only looks may say no
	case "pd-ctl":
		b.pdctl(words[1:]...)
	case "curl":
		b.line("pd %s", curled.ReplaceAllString(action, "$1 $2 $3"))
	case "ALTER":
		b.tiflashReplicas(numbers) // "TABLE ... SET TIFLASH REPLICA 1 (table id 101)"
	case "restart":
		b.line("fault stop %s", numbers)
		fallthrough
	case "start":
		b.line("fault start %s", numbers)
	case "add":
		want(storeToAdd.MatchString(action), "what store is that: %q", action)
		b.addStore(strings.FieldsFunc(strings.ToLower(storeToAdd.ReplaceAllString(action, "engine=$1,$2")), isComma)...)
	default:
		return false
	}

	return true
}

func isComma(r rune) bool { return r == ',' || r == ' ' }

// The store limits were nearly 0 and are raised again, but no Region leaves the store: PD goes on
// with the old limits. ebb moves some Regions by hand, and PD moves the others.
//
// This is no script so that it begins early: until five minutes after the start of PD, ebb can
// take its silence for a slow beginning.
func TestRaisedLimitsAreFelt(t *testing.T) {
	journey(t, "--regions 120", func(b *bench) {
		b.limit("0.0001")
		b.leave("1")
		b.cause("D03")

		b.limit(noBrake)
		b.retire("1")
	})
}
