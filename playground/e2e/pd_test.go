package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
	"ebb/playground/pd"
)

const api = "/pd/api/v1"

// notServing matches the responses of a PD that has no leader or has just started. On a busy machine, PD
// occasionally loses its leadership.
var notServing = regexp.MustCompile("TiKV cluster not bootstrapped|ErrRedirectToNotLeader")

// sendRequest sends a request to the first PD member that responds, and returns the response.
func (h *harness) sendRequest(method, path, body string) (status int, answer string) {
	transport := &http.Transport{TLSClientConfig: sure(h.Certs.Config()), DisableKeepAlives: true}
	if method == http.MethodGet { // a frozen pd-server accepts the connection, and never responds
		transport.ResponseHeaderTimeout = 10 * time.Second
	}

	answers := func(endpoint string) bool {
		resp, err := transport.RoundTrip(sure(http.NewRequest(method, endpoint+api+path, strings.NewReader(body))))
		if err != nil {
			return false
		}
		defer resp.Body.Close()

		text, err := io.ReadAll(resp.Body)
		status, answer = resp.StatusCode, string(text)

		return err == nil && status != http.StatusServiceUnavailable && !notServing.Match(text)
	}

	await("PD answers "+path, func() bool { return slices.ContainsFunc(h.PD.Endpoints(), answers) })

	return status, answer
}

func (h *harness) request(args ...string) {
	status, answer := h.sendRequest(args[0], args[1], strings.Join(args[2:], " "))
	h.print(answer)
	want(status == http.StatusOK, "%q: PD says %d", args, status)
}

// read returns the result of a jq program on a PD response, as text.
func (h *harness) read(path, program string) string {
	status, answer := h.sendRequest(http.MethodGet, path, "")
	want(status == http.StatusOK, "GET %s: PD says %d %s", path, status, answer)

	return fmt.Sprint(query(program, answer))
}

// pdctlCalls are commands of pd-ctl, and the requests that it makes for them.
var pdctlCalls = [][2]string{
	{`config set (\S+) ([\d.]+)`, `POST /config {"$1": $2}`},
	{`config set (\S+) (\S*)`, `POST /config {"$1": "$2"}`},
	{`scheduler add (evict-leader-scheduler) (\d+)`, `POST /schedulers {"name": "$1", "store_id": $2}`},
	{`scheduler remove (\S+)`, `DELETE /schedulers/$1`},
	{`scheduler resume (\S+)`, `POST /schedulers/$1 {"delay": 0}`},
	{`store limit (\d+) (\S+) (\S+)`, `POST /store/$1/limit {"rate": $2, "type": "$3"}`},
	{`store label (\d+) (\w+)=(\S+) (\w+)=(\S+)`, `POST /store/$1/label {"$2": "$3", "$4": "$5"}`},
	{`store remove-tombstone`, `DELETE /stores/remove-tombstone`},
	{`operator remove (\d+)`, `DELETE /operators/$1`},
	{`operator add (split-region) (\d+) --policy=(\S+)`, `POST /operators {"name": "$1", "region_id": $2, "policy": "$3"}`},
	{`unsafe remove-failed-stores show`, `GET /admin/unsafe/remove-failed-stores/show`},
	{`unsafe remove-failed-stores (\S+)`, `POST /admin/unsafe/remove-failed-stores {"stores": [$1], "timeout": 600}`},
}

func (h *harness) pdctl(args ...string) {
	if args[0] == "-u" {
		args = args[2:]
	}

	line := strings.Join(args, " ")
	for _, call := range pdctlCalls {
		if command := regexp.MustCompile("^" + call[0] + "$"); command.MatchString(line) {
			err := try(func() { h.runLine("pd %s", command.ReplaceAllString(line, call[1])) })
			if !strings.Contains(h.last.String(), "operator not found") { // it has ended by itself
				must(err)
			}

			return
		}
	}

	want(false, "pd-ctl knows no %q", line)
}

const allStores = "/stores?state=0&state=1&state=2"

// stateOf returns the state name of a store in PD.
func (h *harness) stateOf(id string) string {
	return h.read(allStores, `first(.stores[].store | select(.id == `+id+`) | .state_name) // "none"`)
}

func (h *harness) expectState(args ...string) {
	for _, id := range args[1:] {
		state := h.stateOf(id)
		want(state == args[0], "PD says %s of store %s", state, id)
	}
}

// setOffline sets stores Offline. It retries, because PD can concurrently set a new store Up (tikv/pd#8997).
func (h *harness) setOffline(ids ...string) {
	for _, id := range ids {
		await("PD takes the store offline", func() bool {
			h.request(http.MethodDelete, "/store/"+id)
			time.Sleep(200 * time.Millisecond) // lets PD finish a concurrent update

			return h.stateOf(id) != "Up"
		})
	}
}

// silence is the time after which a store counts as silent: 20 s in PD, and up to a second more in ebb,
// which reads PD's clock in whole seconds.
const silence = 22 * time.Second

func (h *harness) waitDisconnected(ids ...string) {
	for _, id := range ids {
		await("PD misses store "+id, func() bool {
			heartbeat := sure(time.Parse(time.RFC3339, h.read("/store/"+id, ".status.last_heartbeat_ts")))
			return time.Since(heartbeat) > silence
		})
	}
}

// setStoreLimits sets a store limit on all stores. An optional second argument selects the kind of limit.
func (h *harness) setStoreLimits(args ...string) {
	args = append(args, "add-peer")
	for _, s := range h.Fleet.Stores() {
		h.runLine("pd-ctl store limit %d %s %s", s.ID, args[0], args[1])
	}
}

func (h *harness) haltScheduling(...string) {
	h.runLine("pd-ctl config set halt-scheduling true")
	h.runLine("eventually pd GET /operators | length==0")
}

func (h *harness) countMovedRegions(id ...string) {
	before := h.store(id[0]).Regions
	time.Sleep(5 * time.Second)
	h.print(fmt.Sprint(before - h.store(id[0]).Regions))
}

// setTiFlashReplicas does to PD what TiDB does, for all tables that have any.
func (h *harness) setTiFlashReplicas(count ...string) {
	change := `. + {action: "add", count: ` + count[0] + `}`
	if count[0] == "0" {
		change = `{action: "del", group_id, id}`
	}

	h.request(http.MethodPost, "/config/rules/batch", h.read("/config/rules/group/tiflash", "map("+change+") | tojson"))
}

// startPD is for a playground without hosts, where a person starts PD by hand.
func (h *harness) startPD(port ...string) {
	if h.secondPD != nil {
		must(h.secondPD.Close())
	}

	started := sure(pd.Start(context.Background(), pd.Config{
		Hosts:        []string{h.Network.Host(1)},
		Dir:          h.dir + "/pd",
		TLS:          h.Certs,
		ClientPort:   sure(strconv.Atoi(port[0])),
		ServerBinary: os.Getenv("PD_SERVER"),
	}))

	h.secondPD = started
	h.cleanups = append(h.cleanups, func() { started.Close() })
}

// profile returns the dialect of the PD that is tested: the embedded one, or PD_SERVER. A
// PD that calls itself 9.0 is taken for a build of the master branch.
func (h *harness) profile() pdtest.Profile {
	switch r := cluster.ParseRelease(h.PDVersion); {
	case r.AtLeast(9, 0):
		return pdtest.V26_3
	case r.AtLeast(8, 5):
		return pdtest.V8_5
	}

	return pdtest.V8_1
}

func (h *harness) skipSincePD9(...string) {
	if h.profile() >= pdtest.V26_3 {
		h.skip("this PD counts TiKV stores only")
	}
}

// TestPDConforms checks the project's assumptions about PD, which the fake PD implements, against a real
// PD. It creates a Tombstone store for the checks that need one.
func TestPDConforms(t *testing.T) {
	runOnPlayground(t, "--stores 6 --regions 120", func(h *harness) {
		h.scaleInAndWait("6")

		h.env = append(os.Environ(), "PD_URL="+h.PD.Endpoints()[0], "PD_PROFILE="+h.profile().String())
		h.exitcode("0", "go", "test", "-C", root, "-vet=off", "-run", "^TestPDConforms$", "-count=1", "./pdclient")
	})
}
