package simulation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"ebb/internal/host/ownership/ownershiptest"
)

// This file has the part of the world that force-remove --rebuild needs: a store with damaged files, and a unit that
// becomes a new store.

// registrationDelay is the time from the start of a new store until PD knows it.
const registrationDelay = 3*time.Second + 11*time.Microsecond

// damageFiles makes the store on a host fail at each start. PD shows that it has been silent for long, if
// it is that old.
func (w *world) damageFiles(host storeID) bool {
	m := w.machines[host]
	if _, known := w.pd.Store(m.store); !known || !m.active || m.down {
		return false
	}

	m.active, m.restarts = false, true
	w.updateHeartbeats()
	w.pd.Silence(m.store, min(40*time.Minute, time.Since(m.files[dirOf(host, "data/db/IDENTITY")].Modified)-time.Second))
	w.electLeaders()

	return true
}

// dataFacts returns the facts about the old copies beside the data directory, and about the failed starts.
func (m *machine) dataFacts() (facts string) {
	for _, dir := range listMovedData(m.files) {
		facts += "old-copy " + dir + "\n"
	}

	for i := 3; m.restarts && i > 0; i-- {
		at := time.Now().Add(-time.Duration(i) * 15 * time.Second).Format("2006/01/02 15:04:05.000 -07:00")
		facts += fmt.Sprintf("log [%s] [FATAL] [server.rs:1] [\"Corruption: bad block\"]\n", at)
	}

	return facts
}

var movedDatabase = regexp.MustCompile(`^(.*/data[./]ebb-\d+-[\d-]+)/db/IDENTITY$`)

// listMovedData returns the directories to which rebuilds have moved a database, in sorted order.
func listMovedData(files ownershiptest.Files) (dirs []string) {
	for name := range files {
		if match := movedDatabase.FindStringSubmatch(name); match != nil {
			dirs = append(dirs, match[1])
		}
	}

	slices.Sort(dirs)

	return dirs
}

// hasDatabase reports whether a directory has the database of a store.
func hasDatabase(files ownershiptest.Files, dir string, id storeID) bool {
	return strings.HasSuffix(files[dir+"/db/IDENTITY"].Content, fmt.Sprintf("%012x", uint64(id)))
}

// findOldCopy returns the directory to which a rebuild has moved the data of a store, or "".
func (w *world) findOldCopy(id storeID) string {
	for _, dir := range listMovedData(w.disks[id]) {
		if hasDatabase(w.disks[id], dir, id) {
			return dir
		}
	}

	return ""
}

// startUnit unmasks and starts the unit of a machine. On an empty data directory, it becomes a new store, which
// registers as soon as PD has given up the old one.
func (w *world) startUnit(m *machine) {
	m.masked, m.disabled, m.active, m.partitioned = false, false, true, false
	if w.hasData(m.store) {
		return
	}

	old, id := m.store, m.store+successorOffset
	store := describeStore(id, time.Now())
	oldLog := m.files[store.LogFile()].Content

	for name, file := range store.Files() {
		if name == store.LogFile() {
			file.Content = oldLog + file.Content
		}

		m.files[name] = file
	}

	m.store, m.isRebuilt, w.disks[id] = id, true, m.files

	w.running.Go(func() {
		for isKnown := false; !isKnown && sleep(w.ctx, registrationDelay) == nil; {
			w.locked(func() { isKnown = w.registerSuccessor(m, old, id) })
		}
	})
}

// registerSuccessor lets the new store id register in place of old, if it can, and reports whether PD knows it.
func (w *world) registerSuccessor(m *machine, old, id storeID) bool {
	now := w.snapshot()

	isAddressFree := now.isRemoved(old) || now.stores[old].forced
	if !isAddressFree || w.isPDLost() || w.machines[m.host] != m || !m.active || m.down || m.partitioned {
		return false
	}

	w.logf("store %d registers in place of store %d", id, old)
	register(w.pd, id, m.host)
	w.storeIDs = append(w.storeIDs, id)

	return true
}

// hasSuccessor reports whether a newer store has ever registered at the address of a store.
func (w *world) hasSuccessor(id storeID) bool { return slices.Contains(w.storeIDs, id+successorOffset) }
