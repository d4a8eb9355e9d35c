package cmd

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"ebb/internal/cluster"
	"ebb/internal/ui"
	"ebb/pdclient/pdtest"
)

// A store that stalls, and moves again, and an interrupt after that.
func TestStallThatEndsAsJSON(t *testing.T) {
	t.Parallel()
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3, 4)
	pd.AddRegions(20, 1, 2, 3, 4)
	pd.EditStore(4, func(s *cluster.Store) { s.State = cluster.Offline })
	streams := ui.Test("")
	streams.Setenv("XDG_STATE_HOME", t.TempDir())
	env := systemEnv(streams.Streams)
	watchJSON(t, env)
	ctx, cancel := context.WithCancel(t.Context())
	began := time.Unix(1_700_000_000, 0)
	now, moved := began, false
	env.Now = func() time.Time { return now }

	env.Sleep = func(ctx context.Context, d time.Duration) error {
		now = now.Add(d)
		if now.Sub(began) >= 3*time.Minute && !moved {
			pd.MoveRegions(4, 3)
			moved = true
		}

		if now.Sub(began) >= 4*time.Minute {
			cancel()
		}

		return ctx.Err()
	}

	code := run(ctx, env,
		[]string{"watch", "-u", strings.Join(pd.URLs(), ","), "-N", "4", "--interval", "10s", "-o", "json"})
	if code != ExitInProgress {
		t.Errorf("exit code %d", code)
	}

	for _, want := range []string{`"type":"stalled"`, `"type":"moving"`, `"type":"summary"`} {
		if !strings.Contains(streams.OutBuf.String(), want) {
			t.Errorf("no %s in\n%s", want, streams.OutBuf)
		}
	}

	if lines := strings.TrimSpace(streams.ErrBuf.String()); strings.Contains(lines, "\n") ||
		!strings.HasSuffix(lines, `"code":"in-progress","exit_code":7}`) {
		t.Errorf("stderr is %s", lines)
	}
}

type listed struct {
	envelope
	List    []int           `json:"list"`
	Omitted []int           `json:"omitted,omitempty"`
	Deep    []*listed       `json:"deep,omitempty"`
	Map     map[string]bool `json:"map"`
	Any     any             `json:"any"`
	Bytes   json.RawMessage `json:"bytes"`
	At      time.Time       `json:"at"`
	Skipped []int           `json:"-"`
}

func TestListsAreNeverNull(t *testing.T) {
	inner := listed{Bytes: json.RawMessage("1")}
	document := &listed{
		List: []int{1}, Map: map[string]bool{"a": true}, Bytes: json.RawMessage("null"),
		Deep: []*listed{&inner}, Any: listed{List: []int{2}},
	}

	data, err := jsonv2.Marshal(document, printedJSON)
	if err != nil {
		t.Fatal(err)
	}

	const zero = `"at":"0001-01-01T00:00:00Z"`
	const head = `{"schema_version":0,"type":"",`

	want := head + `"list":[1],"deep":[` + head + `"list":[],"map":{},"any":null,"bytes":1,` + zero + `}],"map":{"a":true},` +
		`"any":` + head + `"list":[2],"map":{},"any":null,"bytes":null,` + zero + `},"bytes":null,` + zero + `}`
	if string(data) != want {
		t.Errorf("got\n%s\nwant\n%s", data, want)
	}
}
