package cmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"ebb/internal/metadata"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// hesitant says yes after something has happened.
type hesitant struct {
	chooser
	meanwhile func()
}

func (h hesitant) Confirm(context.Context, string) (bool, error) { h.meanwhile(); return true, nil }

// A person can take minutes to answer. What was there before may be missing by then.
func TestResumeLooksAgain(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.AddRegions(3, 1, 2, 3)
	pd.Put(metadata.SchedulingKey, []byte(`{"schedule.halt-scheduling": false}`))

	for _, test := range []struct {
		meanwhile func()
		want      ExitCode
		says      string
	}{
		{func() { pd.Silence(2, time.Hour) }, ExitNo, "the cluster changed after the plan was made"},
		{func() {}, ExitDone, "PD schedules again."},
	} {
		pd.Revive(2)
		streams := ui.Test("")
		streams.Setenv("HOME", t.TempDir())
		streams.SetTTY(true, true, true)
		env := systemEnv(streams.Streams)
		env.Prompter = hesitant{meanwhile: test.meanwhile}
		code := run(t.Context(), env, []string{"pd", "resume", "-u", pd.URLs()[0]})
		if said := streams.OutBuf.String() + streams.ErrBuf.String(); code != test.want ||
			!strings.Contains(said, test.says) {
			t.Errorf("exit %d, want %d and %q:\n%s", code, test.want, test.says, said)
		}
	}
}
