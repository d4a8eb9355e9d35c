package simulation

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// An action of a sequence is a line of text. It is either "OPERATOR: ebb ARGS", or a key of worldActions. Every
// action is possible in every state, if only as a command that is refused, so any part of a sequence is a sequence.
//
// The cluster of a sequence also has the empty store 8, in the zone of the stores 2 and 5.

// firstJobs are the commands with which a sequence starts, some of them after other actions.
var firstJobs = []string{
	"alice: ebb scale-in -N 5,6 --one-by-one --prune --yes",
	"alice: ebb scale-in -N 127.70.0.5 --to 2 --prune --yes",
	"alice: ebb scale-in -N 127.70.0.5,127.70.0.6 --one-by-one --prune --yes",
	"alice: ebb scale-in -N 5,6 --one-by-one --to 2,3 --yes",
	"alice: ebb scale-in -N 5,6 --one-by-one --speed max --yes",
	"alice: ebb scale-in -N 5 --prune",
	"alice: ebb scale-in -N 5 --yes",
	"the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags,
	"three stores remain; the files of store 4 are damaged; alice: ebb force-remove -N 4 " + rebuildFlags,
}

const rebuildFlags = "--rebuild --cluster-id $ID --yes"

// useJSON is the action after which each command with --yes also has -o json.
const useJSON = "scripts use JSON"

// actionGroups are what can follow. Most have one action. The others reach a state that single actions rarely do.
var actionGroups = [][]string{
	{"bob: ebb scale-in -N 3 --yes"},
	{"bob: ebb scale-in -N 6 --wait --speed auto --yes"},
	{"bob: ebb scale-in -N 1 --to 4 --prune --yes"},
	{"bob: ebb scale-in -N 2 --wait --yes"},
	{"a timer repeats the first command"},
	{"the timer repeats a command with its digest"},
	{"alice reviews the first command", "the timer repeats a command with its digest"},
	{"bob: ebb cancel-offline -N 5 --yes", "bob: ebb scale-in -N 5", "the operator adds the printed override"},
	{"a timer repeats the first command", "the operator adds the printed override"},
	{"a timer repeats the last command with an override"},
	{"bob: ebb scale-in -N 5,6 --wait --yes"},
	{"bob: ebb scale-in -N 3 --accept-risk degraded,fault-tolerance --yes"},
	{"bob: ebb scale-in -N 5 --prune --keep-data --yes"},
	{"alice: ebb resume --yes"},
	{"bob: ebb resume"},
	{"bob: ebb watch"},
	{"bob: ebb cancel-offline -N 5 --yes"},
	{"bob: ebb cancel-offline -N 6 --yes"},
	{"bob: ebb prune --yes"},
	{"bob: ebb scale-in -N 5 --prune --cleanup=never --yes"},
	{"the oldest process is killed", "3 minutes pass", "bob: ebb prune -N 5 --cleanup=never --yes"},
	{"bob: ebb pause --for 1h --yes"},
	{"the oldest process is killed", "bob: ebb pause --for 1h --yes"},
	{"alice: ebb resume -N 5 --yes"},
	{"bob: ebb tune --reset --yes"},
	{"bob: ebb pause --for 2m --yes"},
	{"store 4 dies", "bob: ebb force-remove -N 4 --accept-risk unfenced --cluster-id $ID --yes"},
	{"store 4 dies", "bob: ebb scale-in -N 4 --yes"},
	{"the files of store 4 are damaged", "bob: ebb force-remove -N 4 " + rebuildFlags},
	{"the files of store 4 are damaged", "bob: ebb force-remove -N 4 " + rebuildFlags,
		"the files of the new store are damaged", "bob: ebb force-remove -N 24 " + rebuildFlags},
	{"bob: ebb prune -N 4 --yes", "the operator adds the printed override"},

	{"bob: ebb pd backup"},
	{"bob: ebb pd backup", "PD loses its data", "bob: ebb pd restore --yes"},
	{"the oldest process is killed", "bob: ebb pd backup", "PD loses its data", "bob: ebb pd restore --yes"},
	{"PD loses its data", "bob: ebb pd restore --yes"},
	{"bob: ebb pd resume --yes"},
	{"bob: ebb pd defrag --yes"},

	{"pd-ctl scales in store 3"},
	{"pd-ctl cancels the scale-in of store 5"},
	{"tiup prunes the Tombstone stores"},
	{"3 minutes pass", "tiup deploys a new store on host 5", "pd-ctl scales in the new store"},
	{"3 minutes pass", "a removed host rejoins"},

	{"the oldest process is killed"},
	{"the oldest process gets Ctrl-C"},
	{"store 2 dies"},
	{"store 3 dies"},
	{"the dead stores return"},
	{"the disk of store 3 fills up"},
	{"PD evicts the leaders of the slow store 8"},
	{"PD elects another leader"},
	{"the clocks are 10 minutes off"},
	{"3 minutes pass"},
}

// worldActions are the actions other than commands of ebb. They are called with the mutex held, and return how
// long the sequence waits in addition to actionInterval.
var worldActions = map[string]func(*world) time.Duration{
	"3 minutes pass": func(*world) time.Duration { return 3 * time.Minute },
	useJSON:          instantAction(func(w *world) { w.usesJSON = true }),

	"a timer repeats the first command": onFirstCommand(func(w *world, line step) { w.startProcess(line, 0) }),
	"alice reviews the first command": onFirstCommand(func(w *world, line step) {
		w.startProcess(line.withFlag("--dry-run"), 0)
	}),
	"the timer repeats a command with its digest": onFirstCommand(func(w *world, line step) {
		digest, plan := w.findLastReview()
		line.reviewedPlan = plan
		w.startProcess(line.withFlag("--yes").withFlag("--digest "+digest), 0)
	}),
	"the operator adds the printed override": instantAction(func(w *world) {
		if p, flag := w.findLastOverride(); p != nil {
			w.startProcess(p.line.withFlag(flag), 0)
		}
	}),
	"a timer repeats the last command with an override": instantAction(func(w *world) {
		for _, p := range slices.Backward(w.processes) {
			if p.line.value("--override") != "" {
				w.startProcess(p.line.withFlag("--yes"), 0)
				return
			}
		}
	}),
	// Only TestApprovalOracle uses this action.
	"ebb loses its jobs and protections": instantAction(func(w *world) {
		for key := range w.pd.DurableValues("/ebb/") {
			w.pd.Delete(key)
		}
	}),

	"the oldest process is killed":   onOldestProcess((*process).kill),
	"the oldest process gets Ctrl-C": onOldestProcess((*process).interrupt),
	"the clocks are 10 minutes off": instantAction(func(w *world) {
		w.clockSkews = map[string]time.Duration{"alice": -10 * time.Minute, "bob": 10 * time.Minute}
	}),

	"store 2 dies":                           killStore(2),
	"store 3 dies":                           killStore(3),
	"store 4 dies":                           killStore(4),
	"the files of store 4 are damaged":       damageStore(4),
	"the files of the new store are damaged": damageStore(4 + successorOffset),
	"the dead stores return": instantAction(func(w *world) {
		for id, m := range w.machines {
			if m.down && !w.isPDLost() {
				w.powerOn(id)
			}
		}
	}),
	"the disk of store 3 fills up": onStore(3, func(w *world) {
		w.pd.EditStore(3, func(s *cluster.Store) { s.Available.Bytes, s.Used.Bytes = 1<<30, s.Capacity.Bytes-1<<30 })
	}),

	"PD loses its data": instantAction((*world).losePDData),
	"PD elects another leader": onStore(1, func(w *world) {
		w.pd.Elect(-1)
		w.pd.Elect(1)
	}),
	"PD evicts the leaders of the slow store 8": onStore(8, func(w *world) {
		w.pd.EvictSlowStores(8)
	}),

	"pd-ctl scales in store 3":       scaleInByHand(3),
	"pd-ctl scales in the new store": scaleInByHand(5 + successorOffset),
	"pd-ctl cancels the scale-in of store 5": onStore(5, func(w *world) {
		if w.snapshot().isOffline(5) {
			w.pd.CancelDelete(5)
			w.oracle.setUpByHand[5] = true

			if slices.ContainsFunc(w.oracle.jobsOf(5), (*approval).waits) { // otherwise the job has ended, and nobody tells ebb
				w.oracle.protect(protection{store: 5, kind: cancellation, wasStarted: true})
			}
		}
	}),
	"three stores remain": onStore(1, func(w *world) {
		if len(w.processes) == 0 {
			for _, id := range []storeID{8, 1, 2, 3} {
				w.drain(id)
			}

			pruneWithTiup(&injection{world: w})
		}
	}),
	"tiup prunes the Tombstone stores":   onStore(1, func(w *world) { pruneWithTiup(&injection{world: w}) }),
	"tiup deploys a new store on host 5": onStore(1, func(w *world) { w.redeploy(5) }),
	"a removed host rejoins": onStore(1, func(w *world) {
		if !w.redeploy(5) {
			w.redeploy(6)
		}
	}),
}

var (
	digestPattern   = regexp.MustCompile(`(?:--digest[ =]|"digest":")(\w+)`)
	overridePattern = regexp.MustCompile(`--override=[\w,-]+`)
)

// findLastReview returns the digest and the plan of the last dry run that has printed a digest, or a digest that matches
// no plan.
func (w *world) findLastReview() (digest string, plan map[storeID]*approval) {
	for _, p := range slices.Backward(w.processes) {
		if match := digestPattern.FindStringSubmatch(p.output()); match != nil && p.line.has("--dry-run") {
			return match[1], p.audit.plan
		}
	}

	return "000000000000000000", nil
}

// findLastOverride returns the last scale-in or prune that has printed --override, and that flag. It returns nil and "" if
// there is none.
func (w *world) findLastOverride() (p *process, flag string) {
	for _, p := range slices.Backward(w.processes) {
		flags := overridePattern.FindAllString(p.output(), -1)
		if flags != nil && slices.Contains([]string{"scale-in", "prune"}, p.line.command()) {
			return p, flags[len(flags)-1]
		}
	}

	return nil, ""
}

// onFirstCommand returns an action that does nothing unless a scale-in or a rebuild has run.
func onFirstCommand(do func(*world, step)) func(*world) time.Duration {
	isJob := func(p *process) bool { return p.line.command() == "scale-in" || p.line.has("--rebuild") }

	return instantAction(func(w *world) {
		if i := slices.IndexFunc(w.processes, isJob); i >= 0 {
			do(w, w.processes[i].line)
		}
	})
}

func instantAction(do func(*world)) func(*world) time.Duration {
	return func(w *world) time.Duration {
		do(w)
		return 0
	}
}

// onStore returns an action that does nothing unless PD is serving, and has a record of the store.
func onStore(id storeID, do func(*world)) func(*world) time.Duration {
	return instantAction(func(w *world) {
		if _, known := w.pd.Store(id); known && !w.isPDLost() {
			do(w)
		}
	})
}

func onOldestProcess(do func(*process)) func(*world) time.Duration {
	return instantAction(func(w *world) {
		if i := slices.IndexFunc(w.processes, (*process).isRunning); i >= 0 {
			do(w.processes[i])
		}
	})
}

// killStore returns an action after which PD starts to repair the Regions of a store immediately.
func killStore(id storeID) func(*world) time.Duration {
	return onStore(id, func(w *world) { w.powerOff(id, 40*time.Minute) })
}

// damageStore returns an action after which a store fails at each start.
func damageStore(id storeID) func(*world) time.Duration {
	return onStore(id, func(w *world) {
		if host := id % successorOffset; w.machines[host].store == id {
			w.damageFiles(host)
		}
	})
}

// scaleInByHand returns an action that sets a store Offline without ebb.
func scaleInByHand(id storeID) func(*world) time.Duration {
	return onStore(id, func(w *world) {
		if w.snapshot().isUp(id) {
			w.pd.DeleteStore(id)
		}
	})
}

// parseCommand returns the step of an action that is a command of ebb.
func (c *testCase) parseCommand(action string) (line step, ok bool) {
	operator, args, ok := strings.Cut(action, ": ebb ")
	line = step{args: args, byOther: operator == "bob"}

	if line.followsMigration() {
		line.args += " --interval 30s"
	}

	return line, ok
}
