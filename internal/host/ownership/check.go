package ownership

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"ebb/pdclient/cluster"
	"ebb/topology"
)

// Claim is the store that directories are to be attributed to. Only RunningOn is evidence.
type Claim struct {
	ClusterID uint64
	// StoreID is 0 for a node in the topology that PD has no record of. Such a node can be any store of
	// the cluster that PD does not list as Up or Offline.
	StoreID cluster.StoreID
	TiFlash bool
	// Addresses are those that the store can have advertised, as "host:port".
	Addresses []string

	// Stores are PD's records, and ReadAt is PD's clock shortly before the host was inspected.
	Stores cluster.Stores
	ReadAt time.Time
	// PDs are the endpoints of the cluster's PD members, as "host:port".
	PDs []string

	// DeployDir is where tiup has deployed the store.
	DeployDir string
	// ExporterDir is where tiup has deployed the exporters of the host.
	ExporterDir string
	// TopologyDirs are the data directories that the topology names. Those that only stored state names
	// do not belong here: the host has to name them, too.
	TopologyDirs []string

	// Recorded are the results of [Comparison.Fingerprints] for the store, from earlier inspections.
	Recorded Fingerprints
	// Confirmed are the directories that a person has confirmed by host and resolved path.
	Confirmed []string
	// RunningOn is the database directory that the process of the store's unit reports, or "". It must be set only
	// for a store of the topology.
	RunningOn string
}

// Fingerprints identify the databases of one store. They can be kept in untrusted storage: each digest
// covers the cluster ID, the store ID and db/IDENTITY, a random value that only the host has. Nobody
// without access to the disk can compute one, or reuse it for another store.
type Fingerprints struct {
	StoreID cluster.StoreID
	Digests []string
}

func digest(clusterID uint64, id cluster.StoreID, identity string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "ebb %d %d %s", clusterID, id, identity)))
}

const (
	// heartbeatInterval is how long after the creation of its data a store has sent its first
	// heartbeat (TiKV pd-store-heartbeat-tick-interval, 10 s), with slack for whole seconds.
	heartbeatInterval = 12 * time.Second
	// clockSkew is how much the clocks of two PD members may differ.
	clockSkew = 10 * time.Minute
	// startSlack is how long after the log line or file that dates a start the data may have been created.
	startSlack = 2 * time.Second
)

// Comparison is the result of comparing evidence with a claim.
type Comparison struct {
	evidence *Evidence
	claim    Claim
	// deployed is the configuration in the deploy directory.
	deployed  config
	databases map[string]verdict
}

// verdict is the result for one database directory. Exactly one of its three texts is set.
type verdict struct {
	proof, conflict, missing string
	// storeID is the store that the proof is for.
	storeID cluster.StoreID
}

// Check compares the evidence with a claim.
func (e *Evidence) Check(c Claim) *Comparison {
	c.DeployDir = e.resolve(c.DeployDir)
	c.ExporterDir = e.resolve(c.ExporterDir)
	c.TopologyDirs = e.resolveAll(c.TopologyDirs)

	r := &Comparison{
		evidence:  e,
		claim:     c,
		deployed:  e.deployedConfig(c.DeployDir, c.TiFlash),
		databases: map[string]verdict{},
	}

	for _, dir := range e.databases() {
		r.databases[dir] = r.checkDatabase(dir)
	}

	return r
}

// database is the evidence about one database directory.
type database struct {
	dir string
	// identity is the content of db/IDENTITY, and created the time of that file by the clock of the host.
	// The engine partitioned-raft-kv has no such file: identity is then "", and created is the time of
	// last_tikv.toml, which is not earlier than the creation of the data.
	identity string
	created  time.Time
	config   config
	// start is the last start on the directory; nil if the logs have none.
	start *start
}

func (r *Comparison) loadDatabase(dir string) *database {
	e := r.evidence
	db := &database{dir: dir, config: e.lastConfig(dir), created: e.files[path.Join(dir, lastConfigFile)].modified}

	if f, ok := e.files[path.Join(dir, identityFile)]; ok {
		db.identity, db.created = strings.TrimSpace(f.content), f.modified
	}

	for i, s := range e.starts {
		if r.databaseOf(&s) == dir {
			db.start = &e.starts[i]
		}
	}

	return db
}

// databaseOf returns the directory that a start has opened. If the log does not name it, it is that of
// the deployment that writes the log.
func (r *Comparison) databaseOf(s *start) string {
	if s.database == "" && (slices.Contains(r.deployed.logDirs(), s.logDir) || topology.IsWithin(s.logDir, r.claim.DeployDir)) {
		return r.deployed.database
	}

	return r.evidence.resolve(s.database)
}

// checkDatabase applies the four proofs. Each is sufficient, unless other evidence conflicts.
func (r *Comparison) checkDatabase(dir string) verdict {
	db, c := r.loadDatabase(dir), &r.claim

	if r.isRejectedReplacement(db) && r.configConflict(db) == "" {
		proof := fmt.Sprintf("the log shows that PD rejected it as a duplicate of store %d, so the disk was wiped", c.StoreID)
		return verdict{proof: proof, storeID: db.start.storeID}
	}

	if conflict := cmp.Or(r.logConflict(db), r.configConflict(db), r.identityConflict(db)); conflict != "" {
		return verdict{conflict: conflict}
	}

	named := db.start != nil || db.config.database == dir || r.deployed.database == dir ||
		slices.Contains(c.TopologyDirs, r.dataDir(dir))
	if !named {
		return verdict{missing: "no store was started on it, so it may be a backup copy"}
	}

	if s := db.start; s != nil && !r.isNamedByLinkOnly(db) && !db.created.After(s.at.Add(startSlack)) {
		proof := fmt.Sprintf("the log shows its last start as store %d of cluster %d", s.storeID, s.clusterID)
		return verdict{proof: proof, storeID: s.storeID}
	}

	if id := c.Recorded.StoreID; r.isRecorded(db) && r.canBe(id) {
		return verdict{proof: fmt.Sprintf("db/IDENTITY matches the value recorded for store %d", id), storeID: id}
	}

	if r.isRunningOn(db) {
		return verdict{proof: fmt.Sprintf("store %d is running on it, and sends heartbeats to this cluster", c.StoreID), storeID: c.StoreID}
	}

	if why := r.whyConfigIsNoProof(db); why != "" {
		return verdict{missing: "no log shows which store was started on it, and " + why}
	}

	proof := "last_tikv.toml has its address and this cluster's PD, and the data is not newer than PD's record"

	return verdict{proof: proof, storeID: c.StoreID}
}

// isNamedByLinkOnly reports whether nothing but a link ties a database to its last start. The link can have led
// elsewhere at that time.
func (r *Comparison) isNamedByLinkOnly(db *database) bool {
	return db.config.address == "" && slices.Contains(slices.Collect(maps.Values(r.Links())), r.dataDir(db.dir))
}

// isRunningOn reports whether the claimed store is running on a database. Its last_tikv.toml has the PD members of its
// last start, which can all have been replaced; tiup has then written the current ones into the deploy directory.
func (r *Comparison) isRunningOn(db *database) bool {
	c := &r.claim
	s := c.Stores[c.StoreID]

	return !s.Gone() && s.Live(c.ReadAt) && hasAddress(db.config.address, s.Address, s.PeerAddress) &&
		r.evidence.resolve(c.RunningOn) == db.dir && r.deployed.database == db.dir && overlap(r.deployed.pds, c.PDs)
}

// isRejectedReplacement reports whether the unit of the claimed store has created the database on a wiped
// disk. The data then has a new store ID, but no Regions: PD has rejected every start since its creation.
// The last start alone proves nothing: a PD that was restored from an old backup also rejects a store
// that has served.
func (r *Comparison) isRejectedReplacement(db *database) bool {
	s, c := db.start, &r.claim
	if s == nil || c.StoreID == 0 || s.addressHolder != c.StoreID || r.isNamedByLinkOnly(db) {
		return false
	}

	firstRejection := s.began

	for _, earlier := range slices.Backward(r.evidence.starts) {
		if r.databaseOf(&earlier) != db.dir {
			continue
		}

		if earlier.addressHolder != c.StoreID {
			break
		}

		firstRejection = earlier.began
	}

	neverJoined := db.identity != "" && !firstRejection.After(db.created.Add(startSlack))

	return neverJoined && s.clusterID == c.ClusterID && c.Stores[s.storeID] == nil && !db.created.After(s.at.Add(startSlack))
}

// HasOwnPD reports whether one of the endpoints, as "host:port", is a PD of the claimed cluster, or was one
// at a start that the host has logged. All PD members can have been replaced while the store was down.
func (r *Comparison) HasOwnPD(endpoints []string) bool {
	return overlap(endpoints, r.claim.PDs) || slices.ContainsFunc(r.evidence.starts, func(s start) bool {
		return s.clusterID == r.claim.ClusterID && overlap(endpoints, s.pds)
	})
}

// canBe reports whether data with a store ID can be that of the claimed store.
func (r *Comparison) canBe(id cluster.StoreID) bool {
	if r.claim.StoreID != 0 {
		return id == r.claim.StoreID
	}

	return r.claim.Stores[id].Gone()
}

func (r *Comparison) logConflict(db *database) string {
	switch s := db.start; {
	case s == nil:
		return ""
	case s.dataClusterID != 0:
		return fmt.Sprintf("its last start failed with a cluster ID mismatch: the data belongs to cluster %d", s.dataClusterID)
	case s.clusterID != r.claim.ClusterID:
		return fmt.Sprintf("the log shows its last start in cluster %d, not in %d", s.clusterID, r.claim.ClusterID)
	case !r.canBe(s.storeID):
		return fmt.Sprintf("the log shows its last start as store %d", s.storeID)
	}

	return ""
}

func (r *Comparison) configConflict(db *database) string {
	c := db.config

	for _, s := range r.claim.Stores {
		if hasAddress(c.address, s.Address, s.PeerAddress) && topology.IsRival(s, r.claim.Stores[r.claim.StoreID]) {
			return fmt.Sprintf("last_tikv.toml has the address of store %d, which is %s", s.ID, s.StateName)
		}
	}

	if c.address != "" && !hasAddress(c.address, r.claim.Addresses...) {
		return "last_tikv.toml has a different address: " + c.address
	}

	// All PD members can have been replaced since the store was started. Then the log has the same old
	// endpoints, or tiup has written the new ones into the deploy directory.
	var replaced bool
	if db.start != nil {
		replaced = overlap(c.pds, db.start.pds)
	} else {
		replaced = r.deployed.database == db.dir && overlap(r.deployed.pds, r.claim.PDs)
	}

	if len(c.pds) > 0 && !overlap(c.pds, r.claim.PDs) && !replaced {
		return "last_tikv.toml has the PD of another cluster: " + strings.Join(c.pds, ",")
	}

	return ""
}

// identityConflict checks db/IDENTITY. RocksDB writes it once, when it creates the database: after the
// cluster was bootstrapped, and before the first heartbeat of the store.
func (r *Comparison) identityConflict(db *database) string {
	if db.identity == "" {
		return ""
	}

	c, created := &r.claim, r.pdTime(db.created)

	// The high 32 bits of a cluster ID are the Unix time of its creation (PD 2.0 to 8.5, InitOrGetClusterID).
	// The clock of the host can have been wrong then, so the log and a fingerprint take precedence.
	bootstrapped := time.Unix(int64(c.ClusterID>>32), 0)

	switch s := c.Stores[c.StoreID]; {
	case c.StoreID != 0 && c.Recorded.StoreID == c.StoreID && len(c.Recorded.Digests) > 0 && !r.isRecorded(db):
		return fmt.Sprintf("db/IDENTITY differs from the value recorded for store %d", c.StoreID)

	case s != nil && !s.LastHeartbeat.IsZero() && created.Sub(s.LastHeartbeat) > heartbeatInterval:
		return fmt.Sprintf("the data is newer than the last heartbeat of store %d, so it belongs to another store", s.ID)

	case bootstrapped.Sub(created) >= clockSkew && db.start == nil && !r.isRecorded(db):
		return fmt.Sprintf("the data is from %s and this cluster from %s, so it belongs to another cluster",
			created.UTC().Format(time.DateOnly), bootstrapped.UTC().Format(time.DateOnly))
	}

	return ""
}

func (r *Comparison) isRecorded(db *database) bool {
	c := &r.claim
	return db.identity != "" && slices.Contains(c.Recorded.Digests, digest(c.ClusterID, c.Recorded.StoreID, db.identity))
}

// whyConfigIsNoProof returns "" if last_tikv.toml and PD's record together prove the claim.
func (r *Comparison) whyConfigIsNoProof(db *database) string {
	switch s := r.claim.Stores[r.claim.StoreID]; {
	case db.config.address == "":
		return "it has no readable last_tikv.toml"
	case s == nil:
		return "PD no longer has a record of the store"
	case !hasAddress(db.config.address, s.Address, s.PeerAddress):
		return "last_tikv.toml has a different address than PD's record: " + db.config.address
	case !overlap(db.config.pds, r.claim.PDs):
		return "last_tikv.toml has none of this cluster's PD members"
	case s.LastHeartbeat.IsZero() || r.pdTime(db.created).Sub(s.LastHeartbeat) > heartbeatInterval:
		return "the data may be newer than the last heartbeat of the store"
	}

	return ""
}

// pdTime converts a time of the host's clock to PD's clock.
func (r *Comparison) pdTime(t time.Time) time.Time { return r.claim.ReadAt.Add(t.Sub(r.evidence.now)) }

// dataDir returns the data directory of the claimed store that a database directory is part of.
func (r *Comparison) dataDir(database string) string {
	if r.claim.TiFlash {
		return dataDirOf(database)
	}

	return database
}

func hasAddress(address string, candidates ...string) bool {
	return address != "" && slices.ContainsFunc(candidates, func(c string) bool { return topology.SameAddress(c, address) })
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(address string) bool { return hasAddress(address, b...) })
}
