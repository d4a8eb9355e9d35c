package scripttest

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"ebb/cmd"
	"ebb/pdclient"
	"ebb/pdclient/cluster"
	"ebb/pdclient/pdtest"
)

// scriptPD is the fake PD of a script. seen counts the calls that the script has already checked;
// expectations apply to later calls.
type scriptPD struct {
	*pdtest.PD
	seen int
}

// calls returns the calls since the last check and marks them as seen.
func (pd *scriptPD) calls() []pdtest.Call {
	all := pd.Calls()
	fresh := all[pd.seen:]
	pd.seen = len(all)

	return fresh
}

// runPDCommand is "pd PROFILE [members N]", which starts a PD and sets $PD to the
// URLs of its members, $PD1... to each, $PORT1... to their ports; after that it
// is one of pdCommands. A word that is left over is a mistake.
func runPDCommand(ts *testscript.TestScript, neg bool, args []string) {
	defer func() {
		if r := recover(); r != nil {
			problem, ok := r.(scriptError)
			if !ok {
				panic(r)
			}

			ts.Fatalf("pd %s: %s", strings.Join(args, " "), string(problem))
		}
	}()

	s, w := scriptOf(ts), &words{args}
	verb := w.next()
	switch do, known := pdCommands[verb]; {
	case neg:
		panic(scriptError("! is not supported"))
	case s.pd == nil:
		s.pd = startScriptPD(ts, verb, w)
	case known:
		do(ts, s.pd, w)
	default:
		panic(scriptError("unknown verb"))
	}

	if !w.empty() {
		panic(scriptError(fmt.Sprintf("cannot make sense of %q", w.left)))
	}
}

func startScriptPD(ts *testscript.TestScript, profile string, w *words) *scriptPD {
	p, err := pdtest.ParseProfile(profile)
	ts.Check(err)

	members := 1
	if w.take("members") {
		members = w.int()
	}

	pd := pdtest.Start(p, pdtest.Members(members))
	urls := pd.URLs()
	ts.Setenv("PD", strings.Join(urls, ","))

	for i, member := range urls {
		u, err := url.Parse(member)
		ts.Check(err)
		ts.Setenv(fmt.Sprintf("PD%d", i+1), member)
		ts.Setenv(fmt.Sprintf("PORT%d", i+1), u.Port())
	}

	return &scriptPD{PD: pd}
}

type pdCommand = func(*testscript.TestScript, *scriptPD, *words)

// pdChanges are the pd subcommands that change state. They can also follow "then" in a fault.
var pdChanges = map[string]func(*pdtest.PD, *words){
	"add-stores": func(pd *pdtest.PD, w *words) { addStores(pd, ids(w)...) },
	"store":      setStore,
	"regions": func(pd *pdtest.PD, w *words) {
		n := w.int()
		pd.AddRegions(n, ids(w)...)
	},
	"region": setRegion,
	"leaderless": func(pd *pdtest.PD, w *words) {
		pd.EditRegion(cluster.RegionID(w.uint()), func(r *cluster.Region) { r.Leader = cluster.Peer{} })
	},
	"forget-region":   func(pd *pdtest.PD, w *words) { pd.DropRegion(cluster.RegionID(w.uint())) },
	"stop-heartbeats": func(pd *pdtest.PD, w *words) { pd.Silence(id(w), w.duration()) },
	"no-heartbeat-yet": func(pd *pdtest.PD, w *words) {
		pd.EditStore(id(w), func(s *cluster.Store) { s.LastHeartbeat = pdtest.NeverBeat })
	},
	"resume-heartbeats": func(pd *pdtest.PD, w *words) { pd.Revive(id(w)) },
	"forget-store":      func(pd *pdtest.PD, w *words) { pd.DropStore(id(w)) },
	"started-ago": func(pd *pdtest.PD, w *words) {
		store, started := id(w), pd.Now().Add(-w.duration())
		pd.EditStore(store, func(s *cluster.Store) { s.StartTime = started })
	},
	"restarted": func(pd *pdtest.PD, w *words) {
		pd.EditStore(id(w), func(s *cluster.Store) { s.StartTime = s.StartTime.Add(time.Minute) })
	},
	"set": func(pd *pdtest.PD, w *words) {
		name, value := w.next(), w.next()

		if n, err := strconv.ParseFloat(value, 64); err == nil {
			pd.SetConfig(name, n)
		} else {
			pd.SetConfig(name, value)
		}
	},
	"rules":      setRules,
	"limit":      func(pd *pdtest.PD, w *words) { pd.Edit(func(s *pdtest.State) { s.Limits[id(w)] = limit(w) }) },
	"evict":      func(pd *pdtest.PD, w *words) { pd.Edit(func(s *pdtest.State) { s.Evicting = ids(w) }) },
	"evict-slow": func(pd *pdtest.PD, w *words) { pd.EvictSlowStores(ids(w)...) },
	"cluster-id": func(pd *pdtest.PD, w *words) {
		pd.Edit(func(s *pdtest.State) { s.ClusterID = w.uint() })
		pd.Put("/pd/cluster_id", binary.BigEndian.AppendUint64(nil, pd.ClusterID))
	},
	// The key is below the cluster's root in etcd.
	"put-cluster-key": func(pd *pdtest.PD, w *words) {
		pd.Put(fmt.Sprintf("/pd/%d/%s", pd.ClusterID, w.next()), []byte(w.next()))
	},
	"put":    func(pd *pdtest.PD, w *words) { pd.Put(w.next(), []byte(w.next())) },
	"delete": func(pd *pdtest.PD, w *words) { pd.Delete(w.next()) },
	"elect": func(pd *pdtest.PD, w *words) {
		if w.take("none") {
			pd.Elect(-1)
		} else {
			pd.Elect(w.int() - 1)
		}
	},
	"stop": func(pd *pdtest.PD, w *words) { pd.Stop(w.int() - 1) },
	"pause-checker": func(pd *pdtest.PD, w *words) {
		pd.Edit(func(s *pdtest.State) { s.Paused = append(s.Paused, w.next()) })
	},
	"move-leaders": func(pd *pdtest.PD, w *words) { pd.MoveLeaders(id(w)) },
	"move-regions": func(pd *pdtest.PD, w *words) {
		store, n := id(w), w.int()
		if moved := pd.MoveRegions(store, n); moved != n {
			panic(scriptError(fmt.Sprintf("moved %d Regions only", moved)))
		}
	},
	"maintenance": func(pd *pdtest.PD, w *words) {
		if w.empty() {
			pd.Edit(func(s *pdtest.State) { s.Maintenance = nil })
		} else {
			task := &cluster.MaintenanceTask{Type: w.next(), ID: w.next(), Started: 1767312000, Description: w.next()}
			pd.Edit(func(s *pdtest.State) { s.Maintenance = task })
		}
	},
	"etcd": func(pd *pdtest.PD, w *words) { pd.Edit(func(s *pdtest.State) { editEtcd(&s.Etcd, w) }) },
	"unsafe-recovery-finished": func(pd *pdtest.PD, w *words) {
		first := "Unsafe recovery enters collect report stage\nfailed stores " + strings.Join(w.rest(), ", ")
		pd.Edit(func(s *pdtest.State) { s.Recovery = []string{first, "Unsafe recovery Finished"} })
	},
	"drop-ttls":              func(pd *pdtest.PD, _ *words) { pd.DropTemporaryLimits() },
	"upgrade-to-26.3":        func(pd *pdtest.PD, _ *words) { pd.Upgrade(pdtest.V26_3) },
	"stop-clock":             func(pd *pdtest.PD, _ *words) { pd.StopClock() },
	"delete-store":           func(pd *pdtest.PD, w *words) { pd.DeleteStore(id(w)) },
	"cancel-delete":          func(pd *pdtest.PD, w *words) { pd.CancelDelete(id(w)) },
	"tombstone-empty-stores": func(pd *pdtest.PD, _ *words) { pd.EndScaleIns() },
	"execute-operators":      func(pd *pdtest.PD, _ *words) { pd.Edit(func(s *pdtest.State) { s.Obey = true }) },
	"operator": func(pd *pdtest.PD, w *words) {
		pd.AddOperator(cluster.RegionID(w.uint()), w.next(), w.next(), w.next(), "RUNNING")
	},
	"advance": func(pd *pdtest.PD, w *words) { pd.Advance(w.duration()) },
}

// pdCommands are pdChanges and the expectations.
var pdCommands = func() map[string]pdCommand {
	commands := map[string]pdCommand{
		"fault":                  setFault,
		"clear-faults":           func(_ *testscript.TestScript, pd *scriptPD, _ *words) { pd.ClearFaults() },
		"await":                  awaitCalls,
		"await-faults":           awaitFaults,
		"expect-writes":          expectWrites,
		"expect-etcd":            expectEtcdMaintenance,
		"expect-no-requests":     expectNothing,
		"expect-calls":           expectCalls,
		"expect-state":           expectState,
		"expect-limit":           expectLimit,
		"expect-evicting":        expectEvicting,
		"expect-effective-limit": expectEffectiveLimit,
		"expect-config":          expectConfig,
	}

	for name, change := range pdChanges {
		commands[name] = func(_ *testscript.TestScript, pd *scriptPD, w *words) { change(pd.PD, w) }
	}

	return commands
}()

// editEtcd is "etcd full", "etcd writable", "etcd gateway-off", "etcd revisions N", "etcd other-cluster" or
// "etcd database ...".
func editEtcd(e *pdtest.FakeEtcd, w *words) {
	switch word := w.next(); word {
	case "full", "writable":
		e.Full = word == "full"
	case "gateway-off":
		e.GatewayOff = true
	case "revisions":
		e.SkipRevisions(int64(w.int()))
	case "other-cluster":
		e.Database.ClusterID++
	case "database":
		editDatabase(&e.Database, w)
	default:
		panic(scriptError("etcd: unknown word " + word))
	}
}

// editDatabase is "database [quota N] [data N] [old N] [recent N] [files N,...] [stops-pd]", with sizes in MiB.
func editDatabase(d *pdtest.FakeDatabase, w *words) {
	sizes := map[string]*int64{"quota": &d.Quota, "data": &d.Data, "old": &d.OldHistory, "recent": &d.RecentHistory}

	for !w.empty() {
		switch word := w.next(); {
		case sizes[word] != nil:
			*sizes[word] = int64(w.int()) << 20
		case word == "files":
			d.FileSizes = map[int]int64{}
			for i, size := range strings.Split(w.next(), ",") {
				d.FileSizes[i] = int64((&words{[]string{size}}).int()) << 20
			}
		case word == "stops-pd":
			d.StopsPD = true
		default:
			panic(scriptError("etcd database: unknown word " + word))
		}
	}
}

func id(w *words) cluster.StoreID { return cluster.StoreID(w.uint()) }

func ids(w *words) []cluster.StoreID {
	list := []cluster.StoreID{}
	for !w.empty() {
		list = append(list, id(w))
	}

	return list
}

func limit(w *words) cluster.StoreLimit {
	rate := func() float64 {
		if w.take("unlimited") {
			return cluster.LimitUnlimited
		}

		return parseNumber(w.next())
	}

	return cluster.StoreLimit{AddPeer: rate(), RemovePeer: rate()}
}

func parseNumber(word string) float64 {
	n, err := strconv.ParseFloat(word, 64)
	if err != nil {
		panic(scriptError("want a number, got " + word))
	}

	return n
}

// addStores adds stores whose status ports are on this machine, because a plan connects to them.
func addStores(pd *pdtest.PD, stores ...cluster.StoreID) {
	for _, id := range stores {
		pd.AddStores(id)
		pd.EditStore(id, func(s *cluster.Store) { s.StatusAddress = fmt.Sprintf("127.0.1.%d:20180", id) })
	}
}

// setStore is "store ID [WORD VALUE]...", which registers a store or changes it.
func setStore(pd *pdtest.PD, w *words) {
	storeID := id(w)
	if _, known := pd.Store(storeID); !known {
		addStores(pd, storeID)
	}

	pd.EditStore(storeID, func(s *cluster.Store) {
		for !w.empty() {
			editStore(s, w)
		}
	})

	// The limits of a new store depend on its engine.
	if s, _ := pd.Store(storeID); s.Engine() == cluster.TiFlash &&
		pd.Limit(storeID) == (cluster.StoreLimit{AddPeer: 15, RemovePeer: 15}) {
		pd.Edit(func(s *pdtest.State) { s.Limits[storeID] = cluster.StoreLimit{AddPeer: 30, RemovePeer: 30} })
	}
}

func editStore(s *cluster.Store, w *words) {
	gib := func() cluster.Size { return cluster.Size{Bytes: w.uint() << 30} }
	switch word := w.next(); word {
	case "latency":
		s.WriteLatency = new(w.duration())
	case "address":
		s.Address = w.next()
	case "status-address":
		s.StatusAddress = w.next()
	case "deploy-path":
		s.DeployPath = w.next()
	case "tiflash":
		s.Labels = append(s.Labels, cluster.Label{Key: cluster.EngineLabel, Value: "tiflash"})
	case "label":
		key, value, _ := strings.Cut(w.next(), "=")
		s.Labels = slices.DeleteFunc(s.Labels, func(l cluster.Label) bool { return l.Key == key })
		s.Labels = append(s.Labels, cluster.Label{Key: key, Value: value})
	case "up":
		s.State = cluster.Up
	case "offline":
		s.State = cluster.Offline
	case "tombstone":
		s.State = cluster.Tombstone
	case "busy":
		s.IsBusy = true
	case "not-busy":
		s.IsBusy = false
	case "slow-score":
		s.SlowScore = w.int()
	case "write-latency":
		s.WriteLatency = new(w.duration())
	case "does-not-reach":
		reach(s, id(w), 100)
	case "reaches-again": // some time ago
		reach(s, id(w), 97)
	case "destroyed":
		s.PhysicallyDestroyed = true
	case "regions":
		s.RegionCount = w.int()
	case "leaders":
		s.LeaderCount = w.int()
	case "pending-peers":
		s.PendingPeerCount = w.int()
	case "weights": // of leaders and of Regions
		s.LeaderWeight, s.RegionWeight = new(parseNumber(w.next())), new(parseNumber(w.next()))
	case "size-mib":
		s.RegionSizeMiB = int64(w.int())
	case "capacity-gib":
		s.Capacity = gib()
	case "available-gib":
		s.Available = gib()
	case "used-gib":
		s.Used = gib()
	default:
		panic(scriptError("store: unknown word " + word))
	}
}

func reach(s *cluster.Store, other cluster.StoreID, score int) {
	if s.NetworkSlowScore == nil {
		s.NetworkSlowScore = make(map[cluster.StoreID]int)
	}

	s.NetworkSlowScore[other] = score
}

// setRegion is "region ID voters 1,2,3 leader 2 [table 45] [size-mib N] [learner 4]
// [incoming 5] [demoting 6] [witness 3] [down 3] [pending 3]"; the regions of one
// script follow each other in keys.
func setRegion(pd *pdtest.PD, w *words) {
	region := cluster.Region{
		ID:                 cluster.RegionID(w.uint()),
		ApproximateSizeMiB: 96,
		Epoch:              cluster.RegionEpoch{ConfVer: 1, Version: 1},
	}

	region.StartKey = fmt.Appendf(nil, "k%08d", region.ID)
	region.EndKey = fmt.Appendf(nil, "k%08d", region.ID+1)

	peer := func(store cluster.StoreID) cluster.Peer {
		if p := region.PeerOn(store); p != nil {
			return *p
		}

		panic(scriptError(fmt.Sprintf("Region: no peer on store %d", store)))
	}

	for !w.empty() {
		switch word := w.next(); word {
		case "voters":
			for _, field := range strings.Split(w.next(), ",") {
				store := id(&words{[]string{field}})
				region.Peers = append(region.Peers,
					cluster.Peer{ID: uint64(region.ID)*100 + uint64(store), StoreID: store})
			}
		case "learner":
			store := id(w)
			region.Peers = append(region.Peers,
				cluster.Peer{ID: uint64(region.ID)*100 + uint64(store), StoreID: store, Role: cluster.Learner})
		case "incoming", "demoting":
			store, role := id(w), cluster.IncomingVoter
			if word == "demoting" {
				role = cluster.DemotingVoter
			}

			region.Peers = append(region.Peers,
				cluster.Peer{ID: uint64(region.ID)*100 + uint64(store), StoreID: store, Role: role})
		case "witness":
			region.PeerOn(peer(id(w)).StoreID).IsWitness = true
		case "leader":
			region.Leader = peer(id(w))
		case "first": // of the key space; regions with ids in a row touch each other
			region.StartKey = nil
		case "last":
			region.EndKey = nil
		case "table": // inside the range of its TiFlash rule
			table := w.int()
			region.StartKey, region.EndKey = fmt.Appendf(nil, "t%08da", table), fmt.Appendf(nil, "t%08db", table)
		case "size-mib":
			region.ApproximateSizeMiB = int64(w.int())
		case "down":
			region.Down = append(region.Down, cluster.DownPeer{Peer: peer(id(w)), DownSeconds: 300})
		case "pending":
			region.Pending = append(region.Pending, peer(id(w)))
		default:
			panic(scriptError("Region: unknown word " + word))
		}
	}

	pd.AddRegion(region)
}

// setRules is "rules off", "rules json LIST" or "rules default [count N] [location LABEL,...]
// [isolation LABEL] [tiflash TABLE COUNT]...".
func setRules(pd *pdtest.PD, w *words) {
	if w.take("off") {
		pd.SetRules()
		return
	}

	if w.take("json") {
		var rules []cluster.Rule
		if err := json.Unmarshal([]byte(w.next()), &rules); err != nil {
			panic(scriptError(err.Error()))
		}

		pd.SetRules(rules...)

		return
	}

	if !w.take("default") {
		panic(scriptError("rules: want off, json or default"))
	}

	rules := []cluster.Rule{{GroupID: "pd", ID: "default", Role: cluster.RoleVoter, Count: 3}}
	if w.take("count") {
		rules[0].Count = w.int()
	}

	if w.take("location") {
		rules[0].LocationLabels = strings.Split(w.next(), ",")
	}

	if w.take("isolation") {
		rules[0].IsolationLevel = w.next()
	}

	for w.take("tiflash") {
		table, count := w.int(), w.int()
		rules = append(rules, cluster.Rule{
			GroupID: cluster.TiFlashRuleGroup, ID: fmt.Sprintf("table-%d-r", table), Role: cluster.RoleLearner,
			Count: count, Index: 120,
			StartKey: fmt.Appendf(nil, "t%08d", table), EndKey: fmt.Appendf(nil, "t%08d", table+1),
			LabelConstraints: []cluster.LabelConstraint{{
				Key: cluster.EngineLabel, Op: "in", Values: []string{"tiflash"},
			}},
		})
	}

	pd.SetRules(rules...)
}

// setFault is "fault 'METHOD /path' WORD [VALUE]... [then CHANGE...]".
func setFault(ts *testscript.TestScript, pd *scriptPD, w *words) {
	f := pdtest.Fault{On: w.next()}
	for !w.empty() {
		switch word := w.next(); word {
		case "skip":
			f.Skip = w.int()
		case "times":
			f.Times = w.int()
		case "always":
			f.Times = -1
		case "member":
			f.Member = w.int()
		case "delay":
			f.Delay = w.duration()
		case "status":
			f.Status = w.int()
		case "body":
			f.Body = w.next()
			if data, err := os.ReadFile(ts.MkAbs(f.Body)); err == nil {
				f.Body = string(data)
			}
		case "cut":
			f.Cut = true
		case "lose-reply":
			f.LoseReply = true
		case "hang":
			f.Hang = true
		case "truncate":
			f.Truncate = w.int()
		case "cut-body":
			f.CutBody, f.Truncate = true, w.int()
		case "append":
			f.Append = w.next()
		case "then-copy": // FROM TO: another program works on the files meanwhile
			from, to := ts.MkAbs(w.next()), ts.MkAbs(w.next())
			f.Then = func(*pdtest.PD) { copyFile(ts, from, to) }
		case "then-interrupt":
			f.Then = func(*pdtest.PD) { interruptJob(scriptOf(ts)) }
		case "then":
			change, args := pdChanges[w.next()], w.rest()
			if change == nil {
				panic(scriptError("fault: no such change: " + strings.Join(args, " ")))
			}

			f.Then = func(pd *pdtest.PD) { change(pd, &words{slices.Clone(args)}) }
		default:
			panic(scriptError("fault: unknown word " + word))
		}
	}

	pd.Inject(f)
}

func copyFile(ts *testscript.TestScript, from, to string) {
	data, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, data, 0o644)
	}

	if err != nil {
		ts.Logf("copy %s to %s: %v", from, to, err)
	}
}

// interruptJob sends SIGINT to the background command during a request, and delays the response until
// the command has handled the signal.
func interruptJob(s *script) {
	j := s.job.Load()
	if j == nil {
		return
	}

	j.cmd.Process.Signal(os.Interrupt)

	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if _, err := os.Stat(j.cancelMarker); err == nil {
			return
		}
	}
}

// cancelMarkerVar names the file that a background command creates once its context is cancelled.
const cancelMarkerVar = "SCRIPT_CANCEL_MARKER"

// markCancellation makes a command that contacts PD create the file in cancelMarkerVar.
func markCancellation(env *cmd.Env) {
	marker, newPD := os.Getenv(cancelMarkerVar), env.NewPD
	if marker == "" {
		return
	}

	env.NewPD = func(config pdclient.Config) (*pdclient.Client, error) {
		context.AfterFunc(env.Command.Context(), func() {
			_ = os.WriteFile(marker, nil, 0o600) // without the file, interruptJob runs into its timeout
		})

		return newPD(config)
	}
}
