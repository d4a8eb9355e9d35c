package ownership

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/topology"
)

// Proof permits the removal of one directory. The zero value permits nothing: its path is empty.
type Proof struct {
	dir, stamp string
	evidence   string
	basis      Basis
}

// Basis is the kind of evidence behind a proof.
type Basis int

// The kinds of evidence, from the least to the most significant for a reader of the plan.
const (
	// Empty is for a directory that is missing or has no files.
	Empty Basis = iota
	// Deployment is for a directory that the store's scripts or configuration identify or name.
	Deployment
	// Database is for a directory with a database that is proven to be the store's.
	Database
	// Confirmation is for a directory that a person has confirmed, because evidence is missing.
	Confirmation
)

// Dir returns the path of the directory.
func (p Proof) Dir() string { return p.dir }

// Stamp returns the output of the shell function "stamp" at the time of the inspection.
// See [ShellFunctions].
func (p Proof) Stamp() string { return p.stamp }

// Basis returns the kind of evidence.
func (p Proof) Basis() Basis { return p.basis }

// String describes the evidence in one line. For a [Confirmation] it names the missing evidence.
func (p Proof) String() string { return p.evidence }

// ConflictError reports evidence that a directory belongs to another store or cluster.
// A confirmation does not override it.
type ConflictError struct {
	Dir    string
	Reason string
}

func (e *ConflictError) Error() string { return e.Dir + " does not belong to this store: " + e.Reason }

// UnprovenError reports that nothing on the host shows who owns a directory.
// A person can confirm the directory; see [Claim.Confirmed].
type UnprovenError struct {
	Dir    string
	Reason string
}

func (e *UnprovenError) Error() string {
	return "nothing proves that " + e.Dir + " belongs to this store: " + e.Reason
}

// Prove returns the proof that a directory and everything in it belongs to the claimed store. dir must
// be a resolved path. The error is a [*ConflictError] or an [*UnprovenError].
func (r *Comparison) Prove(dir string) (Proof, error) {
	found, inspected := r.evidence.dirs[dir]
	if !inspected {
		return Proof{}, &UnprovenError{dir, "it was not inspected"}
	}

	if found.state == dirMissing || found.state == dirEmpty {
		return Proof{dir, found.stamp, "it is " + string(found.state), Empty}, nil
	}

	if err := r.Conflict(dir); err != nil {
		return Proof{}, err
	}

	evidence, basis, missing := r.attribute(dir)

	switch {
	case missing == "":
		return Proof{dir, found.stamp, evidence, basis}, nil
	case slices.Contains(r.claim.Confirmed, dir):
		return Proof{dir, found.stamp, missing, Confirmation}, nil
	}

	return Proof{}, &UnprovenError{dir, missing}
}

// Conflict returns a [*ConflictError] if there is evidence that dir, or something in it, belongs to
// another store or cluster. Otherwise it returns nil.
func (r *Comparison) Conflict(dir string) error {
	for _, database := range r.databasesIn(dir) {
		if reason := r.databases[database].conflict; reason != "" {
			return &ConflictError{r.dataDir(database), reason}
		}
	}

	if reason := r.deploymentConflict(); dir == r.claim.DeployDir && reason != "" {
		return &ConflictError{dir, reason}
	}

	return nil
}

func (r *Comparison) databasesIn(dir string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.databases)), func(database string) bool {
		return !within(database, dir)
	})
}

// attribute returns the evidence for a directory that has files, or else a description of the missing evidence.
// Every database in the directory needs a proof, and so does the directory itself: containing the
// store's database does not make it the store's.
func (r *Comparison) attribute(dir string) (evidence string, basis Basis, missing string) {
	if script := r.foreignScript(dir); script != "" {
		return "", 0, "it contains the start script of another instance: " + script
	}

	if r.mayBeShared(dir) {
		return "", 0, fmt.Sprintf("it is the target of a symbolic link, and may have files of others, such as %q", r.evidence.dirs[dir].unknown)
	}

	isDataDir := false

	for _, database := range r.databasesIn(dir) {
		v := r.databases[database]

		switch {
		case v.proof != "":
			evidence, basis = v.proof, Database
			isDataDir = isDataDir || r.isDataDirOf(dir, database)
		case r.dataDir(database) == dir:
			return "", 0, v.missing
		default:
			return "", 0, fmt.Sprintf("it contains the data directory %s; %s", r.dataDir(database), v.missing)
		}
	}

	if isDataDir {
		return evidence, basis, ""
	}

	switch named := r.namedBy(dir); {
	case r.IsRedirected(dir):
		return "", 0, "it is the target of a symbolic link, and may have files of others"
	case named == "":
		return "", 0, "it has no database, and no file of the store refers to it"
	case basis == Database:
		return evidence, basis, ""
	default:
		return named, Deployment, ""
	}
}

// isDataDirOf reports whether dir is the data directory of a proven database. The role in a claim is not
// evidence, so the parent of a directory named "flash" must be named as that of TiFlash, too.
func (r *Comparison) isDataDirOf(dir, database string) bool {
	if r.dataDir(database) != dir {
		return false
	}

	return database == dir || database == r.deployed.database || slices.Contains(r.claim.TopologyDirs, dir)
}

// foreignScript returns a start script in dir that is not that of the claimed store or of an exporter,
// or "" if there is none. Clusters that were imported from TiDB Ansible share deploy directories.
func (r *Comparison) foreignScript(dir string) string {
	own := r.claim.DeployDir + "/scripts/run_tikv.sh"
	if r.claim.TiFlash {
		own = r.claim.DeployDir + "/scripts/run_tiflash.sh"
	}

	for _, name := range slices.Sorted(maps.Keys(r.evidence.files)) {
		isScript := strings.HasSuffix(name, ".sh") && !strings.HasSuffix(name, "_exporter.sh")
		if isScript && name != own && within(name, dir) {
			return name
		}
	}

	return ""
}

// namedBy returns the evidence for a directory that is not the data directory of a database, or "".
func (r *Comparison) namedBy(dir string) string {
	e, c := r.evidence, &r.claim

	for _, database := range r.provenDatabases() {
		if last := e.lastConfig(database); slices.Contains(last.extraDirs, dir) || slices.Contains(last.logDirs, dir) {
			return "last_tikv.toml of its database refers to the directory"
		}
	}

	if r.isDeployed() {
		if dir == c.DeployDir || slices.Contains(r.deployed.logDirs, dir) {
			return "its deploy directory is configured with its address and for this cluster"
		}

		// Without a database, only PD's record ties the address in the configuration to the store.
		if slices.Contains(r.deployed.extraDirs, dir) && (len(r.provenDatabases()) > 0 || c.Stores[c.StoreID] != nil) {
			return "the configuration in its deploy directory refers to the directory"
		}
	}

	// Someone can have copied a log to any directory, so it proves nothing about other files there.
	s := r.lastStartIn(dir)
	if e.dirs[dir].state == dirLogs && s != nil && s.clusterID == c.ClusterID && s.storeID != 0 && r.canBe(s.storeID) {
		return fmt.Sprintf("its log shows a start as store %d of cluster %d", s.storeID, s.clusterID)
	}

	for _, exporter := range []string{"node_exporter", "blackbox_exporter"} {
		if e.script(c.ExporterDir, exporter) == "" {
			continue
		}

		if dir == c.ExporterDir || slices.Contains(e.resolveAll(e.scriptLogDirs(c.ExporterDir, exporter)), dir) {
			return "the start script of " + exporter + " refers to the directory"
		}
	}

	return ""
}

// Links returns the inspected paths that lead through a symbolic link.
func (r *Comparison) Links() topology.Links { return r.evidence.links }

// IsRedirected reports whether a link leads to dir that does not also lead to the proven database or deploy directory
// of the store. Such a link can point anywhere, so a file that names the link is no evidence for its target.
func (r *Comparison) IsRedirected(dir string) bool {
	proven := lists.Map(r.provenDatabases(), r.dataDir)
	if r.isDeployed() {
		proven = append(proven, r.claim.DeployDir)
	}

	if slices.Contains(proven, dir) {
		return false
	}

	for name, target := range r.Links() {
		if target == dir && !r.sharesParentLink(name, proven) {
			return true
		}
	}

	return false
}

// mayBeShared reports whether a link leads to a directory with entries that no store creates. Only a database or
// a deploy directory below a linked parent is exempt, because tiup has created it for the store.
func (r *Comparison) mayBeShared(dir string) bool {
	isOwn := dir == r.claim.DeployDir || slices.Contains(lists.Map(r.provenDatabases(), r.dataDir), dir)

	for name, target := range r.Links() {
		if target == dir && (r.lastLink(name) == name || !isOwn) {
			return r.evidence.dirs[dir].unknown != ""
		}
	}

	return false
}

// sharesParentLink reports whether the last link in a path is a parent that also leads to a proven directory.
func (r *Comparison) sharesParentLink(name string, proven []string) bool {
	link := r.lastLink(name)

	for other, target := range r.Links() {
		if link != name && slices.Contains(proven, target) && r.lastLink(other) == link {
			return true
		}
	}

	return false
}

// lastLink returns the longest prefix of a path that is itself a symbolic link.
func (r *Comparison) lastLink(name string) string {
	links := r.Links()
	for name != path.Dir(name) && links.Resolve(name) == path.Join(links.Resolve(path.Dir(name)), path.Base(name)) {
		name = path.Dir(name)
	}

	return name
}

func (r *Comparison) lastStartIn(logDir string) *start {
	for i, s := range slices.Backward(r.evidence.starts) {
		if s.logDir == logDir {
			return &r.evidence.starts[i]
		}
	}

	return nil
}

func (r *Comparison) provenDatabases() []string {
	return slices.DeleteFunc(r.databasesIn("/"), func(database string) bool { return r.databases[database].proof == "" })
}

// isDeployed reports whether the deploy directory is proven to be that of the store.
func (r *Comparison) isDeployed() bool {
	ours := r.HasOwnPD(r.deployed.pds) || r.databases[r.deployed.database].proof != ""
	return ours && r.deployed.address != "" && r.deploymentConflict() == ""
}

func (r *Comparison) deploymentConflict() string {
	d, c := r.deployed, &r.claim

	if d.address != "" && !hasAddress(d.address, c.Addresses...) {
		return "it starts a store with a different address: " + d.address
	}

	if reason := r.databases[d.database].conflict; reason != "" {
		return "it starts a store on " + r.dataDir(d.database) + ", and " + reason
	}

	for _, logDir := range d.logDirs {
		if s := r.lastStartIn(logDir); s != nil && s.clusterID != 0 && s.clusterID != c.ClusterID {
			return fmt.Sprintf("its log shows the last start in cluster %d, not in %d", s.clusterID, c.ClusterID)
		}
	}

	if len(d.pds) > 0 && !r.HasOwnPD(d.pds) && r.databases[d.database].proof == "" {
		return "it starts a store with the PD of another cluster: " + strings.Join(d.pds, ",")
	}

	return ""
}

// Found reports whether the host is proven to have the database or the deploy directory of the store.
func (r *Comparison) Found() bool { return len(r.provenDatabases()) > 0 || r.isDeployed() }

// DataDirs returns the data directories that have a database of the store, or can have one: all that
// were inspected, except those with conflicting evidence. A host is not clean while one of them remains.
func (r *Comparison) DataDirs() []string {
	var dirs []string

	for _, database := range r.databasesIn("/") {
		if r.databases[database].conflict == "" {
			dirs = append(dirs, r.dataDir(database))
		}
	}

	return dirs
}

// Fingerprints returns the fingerprints of the proven databases, together with those of the claim.
// With them a later inspection needs neither the logs nor PD's record.
func (r *Comparison) Fingerprints() Fingerprints {
	f := Fingerprints{StoreID: r.claim.StoreID}

	for _, database := range r.provenDatabases() {
		id := r.databases[database].storeID
		if f.StoreID == 0 {
			f.StoreID = id
		}

		if identity := r.loadDatabase(database).identity; identity != "" && id == f.StoreID {
			f.Digests = append(f.Digests, digest(r.claim.ClusterID, id, identity))
		}
	}

	if r.claim.Recorded.StoreID == f.StoreID {
		f.Digests = append(f.Digests, r.claim.Recorded.Digests...)
	}

	f.Digests = slices.Compact(slices.Sorted(slices.Values(f.Digests)))

	return f
}
