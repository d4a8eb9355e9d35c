package simulation

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ebb/pdclient/pdtest"
)

// TestLockOracle shows that the oracle detects misuses of the lock that ebb itself does not commit. Each
// action is "PROCESS WHAT", or a change of the world.
func TestLockOracle(t *testing.T) {
	t.Parallel()

	const withoutLock, overlap, stolen = "without the lock", "since its check", "from a running process"

	for _, tc := range []struct{ name, actions, want string }{
		{"in turn", "a lock, a read, a change, a unlock, b lock, b read, b change, b unlock, c lock, c read, c change", ""},
		{"no lock", "a read, a change", withoutLock},
		{"lock of another process", "a lock, b read, b change", withoutLock},
		{"after the release", "a lock, a read, a unlock, a change", withoutLock},
		{"check before the lock", "a read, b lock, b read, b change, b unlock, a lock, a change", overlap},
		{"stolen", "a lock, b lock", stolen},
		{"holder killed", "a lock, a read, a kill, b lock, b read, b change", ""},
		{"renewed", "a lock, wait, a renew, wait, a read, a change", ""},
		{"expired", "a lock, wait, wait, a read, a change", withoutLock},
		{"loss not yet visible", "a lock, a read, lose, b lock, b read, a change, b change", ""},
		{"loss reported by PD", "a lock, lose, a renew, a read, a change", withoutLock},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := playLockActions(t, strings.Split(tc.actions, ", "))

				if tc.want == "" && len(got) > 0 || tc.want != "" && (len(got) != 1 || !strings.Contains(got[0].rule, tc.want)) {
					t.Errorf("violations: %v, want %q", got, tc.want)
				}
			})
		})
	}
}

// playLockActions performs the actions of TestLockOracle, and returns the violations.
func playLockActions(t *testing.T, actions []string) []violation {
	w := &world{t: t, pd: pdtest.Start(pdtest.V8_5, pdtest.InMemory(pdURL(1)))}
	w.oracle = newOracle(w)
	processes, leases := map[string]*process{}, map[string]string{}

	// send returns the ID in the response, if there is one.
	send := func(p *process, method, path, body string) string {
		r := httptest.NewRequestWithContext(t.Context(), method, pdURL(1)+path, strings.NewReader(body))

		response, err := w.oracle.auditLocks(p, parseRequest(r, []byte(body)), func() (*http.Response, error) { return w.pd.RoundTrip(r) })
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()

		var result struct{ ID string }
		if err := json.NewDecoder(response.Body).Decode(&result); err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s: status %d, %v", path, response.StatusCode, err)
		}

		return result.ID
	}

	for _, action := range actions {
		name, what, _ := strings.Cut(action, " ")
		if processes[name] == nil {
			processes[name] = &process{world: w, name: name}
		}

		switch p, lease := processes[name], fmt.Sprintf(`{"ID":%q}`, leases[name]); {
		case action == "wait":
			time.Sleep(40 * time.Second)
			w.pd.ExpireStaleLeases()
		case action == "lose": // as in a restore
			w.pd.ExpireLeases()
		case what == "lock":
			leases[name] = send(p, "POST", "/v3/lease/grant", `{"TTL":"60"}`)
			put, _ := json.Marshal(map[string]any{"key": []byte(lockKey), "value": []byte(name), "lease": leases[name]})
			send(p, "POST", "/v3/kv/txn", fmt.Sprintf(`{"success":[{"request_put":%s}]}`, put))
		case what == "renew":
			send(p, "POST", "/v3/lease/keepalive", lease)
		case what == "unlock":
			send(p, "POST", "/v3/lease/revoke", lease)
		case what == "read":
			send(p, "GET", "/pd/api/v1/stores", "")
		case what == "change":
			w.oracle.checkLocked(p, fencing)
		case what == "kill":
			p.dead = true
		default:
			t.Fatalf("unknown action %q", action)
		}
	}

	return w.oracle.violations
}
