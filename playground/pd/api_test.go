package pd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
)

// fakeAPI maps the paths below /pd/api/v1 to their responses.
type fakeAPI map[string]string

func (api fakeAPI) RoundTrip(request *http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	response.WriteString(api[strings.TrimPrefix(request.URL.Path, "/pd/api/v1")])

	return response.Result(), nil
}

func TestAwaitSchedulers(t *testing.T) {
	for _, tt := range []struct{ name, configured, running, want string }{
		{"three schedulers, as in PD 7.5", `[{}, {}, {}]`, `["a", "b", "c"]`, "<nil>"},
		{"a disabled scheduler", `[{}, {"disable": true}]`, `["a"]`, "<nil>"},
		{
			"the fifth scheduler does not start", `[{}, {}, {}, {}, {}]`, `["a", "b", "c", "d"]`,
			"wait for PD's schedulers: timed out after 6m0s: 4 of 5 are running: [a b c d]",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			api := fakeAPI{"/config/schedule": `{"schedulers-v2": ` + tt.configured + `}`, "/schedulers": tt.running}
			c := &Cluster{endpoints: []endpoint{{clientURL: "http://pd"}}, client: &http.Client{Transport: api}}

			synctest.Test(t, func(t *testing.T) {
				if err := c.AwaitSchedulers(t.Context()); fmt.Sprint(err) != tt.want {
					t.Errorf("got %v, want %s", err, tt.want)
				}
			})
		})
	}
}
