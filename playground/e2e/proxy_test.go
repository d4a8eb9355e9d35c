package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
)

// proxy lets a test intercept the requests from ebb to every PD member. It rewrites the addresses in PD's
// responses, or ebb would connect to the leader directly.
type proxy struct {
	urls string // for -u

	// hook receives each request first. Its argument pass forwards the request to PD and writes the
	// response.
	hook atomic.Pointer[hook]
}

type hook func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter))

func (p *proxy) on(h hook) { p.hook.Store(&h) }

func passOn(w http.ResponseWriter, _ *http.Request, pass func(http.ResponseWriter)) { pass(w) }

func (h *harness) proxy() *proxy {
	p := new(proxy)
	p.on(passOn)

	var urls, pairs []string
	for _, endpoint := range h.PD.Endpoints() {
		member := httputil.NewSingleHostReverseProxy(sure(url.Parse(endpoint)))
		member.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
		member.ModifyResponse = func(resp *http.Response) error {
			text, err := io.ReadAll(resp.Body)
			resp.Body = io.NopCloser(strings.NewReader(strings.NewReplacer(pairs...).Replace(string(text))))
			resp.Header.Del("Content-Length")

			return err
		}

		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			(*p.hook.Load())(w, r, func(w http.ResponseWriter) { member.ServeHTTP(w, r) })
		}))
		h.cleanups = append(h.cleanups, server.Close)

		urls, pairs = append(urls, server.URL), append(pairs, endpoint, server.URL)
	}

	p.urls = strings.Join(urls, ",")
	return p
}

// writes reports whether a request may change something. etcd's gateway takes everything as POST.
func writes(r *http.Request) bool {
	return r.Method != http.MethodGet && r.URL.Path != "/v3/kv/range" && r.URL.Path != "/v3/lease/keepalive"
}

// holdAt starts a command and blocks it at a given point: 0 is before the first counted request, 1 is
// between that request and its response, and so on. It reports whether the point was reached.
func (h *harness) holdAt(p *proxy, counts func(*http.Request) bool, moment int, command string) bool {
	var count, held atomic.Int64

	p.on(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
		if !counts(r) || count.Add(1)-1 != int64(moment/2) {
			pass(w)
			return
		}

		if moment%2 == 1 {
			pass(httptest.NewRecorder())
		}

		held.Store(1)
		io.Copy(io.Discard, r.Body) // or the server does not see that ebb has gone
		<-r.Context().Done()
	})
	defer p.on(passOn)

	h.runLine("start %s -u %s --pd-timeout 10m", command, p.urls)
	await("the moment comes, or ebb ends", func() bool { return held.Load() > 0 || h.job.hasExited() })

	return held.Load() > 0
}

// TestKilledScaleInAndCancel kills scale-in and then cancel-offline at their writes. A rerun from another
// machine must complete each. One store suffices, because cancel-offline fully undoes the scale-in.
func TestKilledScaleInAndCancel(t *testing.T) {
	runOnPlayground(t, "", func(h *harness) {
		p := h.proxy()
		h.runLine("pd-ctl store limit 3 41.5 add-peer")
		h.runLine("pd-ctl store limit 3 77 remove-peer")
		h.fault("ignore-operators")

		const scaleIn = "ebb scale-in -N 3 --evict-leader --yes"

		commands := []string{scaleIn, "ebb cancel-offline -N 3 --yes"}

		up := h.clusterState()
		h.runLine("%s", commands[0])
		results := []clusterState{h.clusterState(), up}
		h.runLine("%s", commands[1])

		moment := 0
		for came := true; came; moment += 3 { // odd, so that both kinds of moments come
			came = false

			commands[0] = h.addOverride(scaleIn) // the store was cancelled

			for i, command := range commands {
				came = h.holdAt(p, writes, moment, command) || came
				h.kill()

				h.switchControlMachine()
				h.runLine("%s", command)

				h.before = results[i]
				err := try(func() { h.expectUnchanged() })
				want(err == nil, "%s, after a kill at moment %d: %v", command, moment, err)
			}
		}

		want(moment > 9, "the commands have fewer than %d moments", moment)
	})
}

func TestConcurrentOperationIsRefused(t *testing.T) {
	runOnPlayground(t, "--stores 6", func(h *harness) {
		evicts := func(r *http.Request) bool { return writes(r) && r.URL.Path == api+"/schedulers" }
		want(h.holdAt(h.proxy(), evicts, 0, "ebb scale-in -N 1 --evict-leader --yes"), "it has ended")

		h.runLine("exitcode 10 ebb scale-in -N 2 --yes")
		h.expectOutput(fmt.Sprint(h.job.cmd.Process.Pid))
		h.expectState("Up", "2")

		h.kill()
		h.runLine("ebb scale-in -N 2 --yes")
		want(h.stateOf("2") != "Up", "store 2 is still Up")
	})
}

// If PD's etcd gateway is disabled, ebb stores its state in a local file.
func TestWithoutGateway(t *testing.T) {
	runOnPlayground(t, "", func(h *harness) {
		p := h.proxy()
		p.on(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
			if strings.HasPrefix(r.URL.Path, "/v3/") {
				http.NotFound(w, r)
			} else {
				pass(w)
			}
		})

		h.fault("ignore-operators")
		h.saveState()

		for _, verb := range []string{"scale-in", "cancel-offline"} {
			h.runLine("ebb %s -N 3 --yes -u %s", verb, p.urls)
			h.expectOutput("on this machine")
		}

		h.expectUnchanged()
		h.runLine("ebb audit -u %s | .operations|length==2", p.urls)
	})
}

// ebb reads the Regions in pages. Each is listed once and in the order of keys, also when PD's
// leader changes between two pages.
func TestRegionsWhileLeaderMoves(t *testing.T) {
	runOnPlayground(t, "--pd-count 3 --regions 14000 --speed 1", func(h *harness) {
		var pages atomic.Int64

		p := h.proxy()
		p.on(func(w http.ResponseWriter, r *http.Request, pass func(http.ResponseWriter)) {
			if r.URL.Path == api+"/regions/key" && pages.Add(1) == 3 {
				if err := h.PD.TransferLeader(t.Context(), ""); err != nil {
					t.Error(err)
				}
			}

			pass(w)
		})

		var ids strings.Builder
		for _, r := range h.Fleet.Regions() {
			fmt.Fprintln(&ids, r.ID)
		}

		// Just after startup, a follower can lack the last Regions. If it becomes the leader, ebb must
		// report that.
		await("the new leader knows all Regions", func() bool {
			pages.Store(0)
			h.runLine("exitcode 0,5 ebb region -u %s --jq .regions[].id", p.urls)
			want(strings.HasPrefix(ids.String(), h.last.out.String()), "other Regions")

			return !strings.Contains(h.last.String(), "the output is incomplete")
		})

		want(h.last.out.String() == ids.String() && pages.Load() >= 3, "other Regions, from %d pages", pages.Load())
	})
}
