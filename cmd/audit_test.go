package cmd

import (
	"regexp"
	"testing"

	"ebb/internal/cluster"
)

// In the morning ebb audit says what became of each store, also of one that another tool took out.
func TestAuditAfterANight(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	n.pd.AddStores(7, 8, 9, 10)
	n.pd.EditStore(7, func(s *cluster.Store) { s.State = cluster.Tombstone })
	n.run(ExitDone, "scale-in", "-N", "127.9.9.6:20180", "--prune")
	n.run(ExitDone, "scale-in", "-N", "5", "--wait")
	n.run(ExitDone, "scale-in", "-N", "9,10", "--one-by-one")
	n.run(ExitDone, "scale-in", "-N", "4")
	n.pd.EditStore(8, func(s *cluster.Store) { s.State = cluster.Offline })

	said := n.asked(nil, ExitDone, "audit")

	const dateAndActor = ` +\d{4}-\d\d-\d\d \d\d:\d\d +\S+@\S+`
	for _, want := range []string{
		`scale-in +6 \S+ +removed$`,
		`scale-in +5 \S+ +Tombstone$`,
		`scale-in +9, 10 +Tombstone$`,
		`scale-in +4 \S+ +begun$`,
		`^4 \S+ +Offline` + dateAndActor + ` +- +-$`,
		`^5 \S+ +Tombstone` + dateAndActor + ` +- +-$`,
		`^6 \S+ +removed` + dateAndActor + dateAndActor + `$`,
		`^7 \S+ +Tombstone +- +not ebb `,
		`^8 \S+ +Offline +- +not ebb `,
		`^To delete the data of stores 5, 7.*: ebb prune `,
	} {
		if !regexp.MustCompile("(?m)" + want).MatchString(said) {
			t.Errorf("no line is like %s in\n%s", want, said)
		}
	}
}

// The host of a store never answers, and later a person says that the machine was destroyed.
func TestAuditOfAScrappedMachine(t *testing.T) {
	t.Parallel()
	n := newNight(t)
	delete(n.hosts, "127.9.9.6")
	n.run(ExitDone, "scale-in", "-N", "6", "--wait")

	for _, step := range []struct {
		flag, state string
		code        ExitCode
	}{
		{"--skip-unreachable", "not clean", ExitDone},
		{"--destroyed", "destroyed", ExitDone},
	} {
		n.run(step.code, "prune", "-N", "6", step.flag)

		if said := n.asked(nil, ExitDone, "audit", "-r", "--jq", ".stores[].state"); said != step.state+"\n" {
			t.Errorf("after %s it says %s", step.flag, said)
		}
	}
}

// A command that names a store by the address of an alert can be run again after the store is gone.
func TestSameCommandWithTheAddressOfAnAlert(t *testing.T) {
	n := newNight(t)
	n.run(ExitDone, "scale-in", "-N", "127.9.9.6:20180", "--prune")
	n.run(ExitDone, "scale-in", "-N", "127.9.9.6:20180", "--prune")
}
