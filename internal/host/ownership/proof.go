package ownership

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"ebb/internal/x/lists"
	"ebb/topology"
)

// Proof permits the removal of the entries of one directory. The zero value permits nothing: its path is empty.
type Proof struct {
	dir      topology.Directory
	stamp    string
	evidence string
	basis    Basis
}

// Basis is the kind of evidence behind a proof.
type Basis int

// The kinds of evidence, from the least to the most significant for a reader of the plan.
const (
	// Empty is for a directory that is missing, or whose entries have no files. It permits only the removal of
	// empty directories.
	Empty Basis = iota
	// Deployment is for a directory that the store's scripts or configuration identify or name.
	Deployment
	// Database is for a directory with a database that is proven to be the store's.
	Database
	// Confirmation is for a directory that a person has confirmed, because evidence is missing.
	Confirmation
)

// Dir returns the directory.
func (p Proof) Dir() topology.Directory { return p.dir }

// Exists reports whether the directory existed at the time of the inspection.
func (p Proof) Exists() bool { return p.stamp != missingStamp }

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

// Prove returns the proof that the entries of a directory belong to the claimed store. The evidence must match the
// role, because the role decides what is deleted. dir must have a resolved path. The error is a [*ConflictError] or
// an [*UnprovenError].
func (r *Comparison) Prove(dir topology.Directory) (Proof, error) {
	if !slices.Contains(r.evidence.inspected, dir) {
		return Proof{}, &UnprovenError{dir.Path, "it was not inspected"}
	}

	stamp := r.evidence.stamps[dir.Path]
	if stamp == missingStamp {
		return Proof{dir, stamp, "it is missing", Empty}, nil
	}

	conflict := r.Conflict(dir)
	evidence, basis, missing := r.attribute(dir)

	switch {
	case conflict == nil && missing == "":
		return Proof{dir, stamp, evidence, basis}, nil
	case !r.HasFiles(dir):
		return Proof{dir, stamp, "it has no files of a store", Empty}, nil
	case conflict != nil:
		return Proof{}, conflict
	case r.IsConfirmed(dir.Path):
		return Proof{dir, stamp, missing, Confirmation}, nil
	}

	return Proof{}, &UnprovenError{dir.Path, missing}
}

// IsConfirmed reports whether a person has confirmed a resolved path.
func (r *Comparison) IsConfirmed(dir string) bool { return slices.Contains(r.claim.Confirmed, dir) }

// Conflict returns a [*ConflictError] if there is evidence that entries of dir belong to
// another store or cluster. Otherwise it returns nil.
func (r *Comparison) Conflict(dir topology.Directory) error {
	for _, database := range r.databasesIn(dir) {
		if reason := r.databases[database].conflict; reason != "" {
			return &ConflictError{r.dataDir(database), reason}
		}
	}

	if reason := r.deploymentConflict(); dir.Path == r.claim.DeployDir && reason != "" {
		return &ConflictError{dir.Path, reason}
	}

	return nil
}

// databasesIn returns the databases that would lose files with the entries of dir.
func (r *Comparison) databasesIn(dir topology.Directory) []string {
	return lists.Where(r.evidence.databases(), func(database string) bool {
		owner := topology.Directory{Path: database, Role: topology.DataDir, Component: topology.RoleTiKV}
		isPart := owner.Covers(dir.Path+"/") || slices.ContainsFunc(owner.Entries(), func(e topology.Entries) bool { return e.Dir == dir.Path })

		return (isPart && dir.HoldsData()) || dir.Covers(database+"/")
	})
}

// attribute returns the evidence for a directory, or else a description of the missing evidence.
// Every database in its entries needs a proof, and so does the directory itself: containing the
// store's database does not make it the store's.
func (r *Comparison) attribute(dir topology.Directory) (evidence string, basis Basis, missing string) {
	if script := r.foreignScript(dir); script != "" {
		return "", 0, "it contains the start script of another instance: " + script
	}

	for _, database := range r.databasesIn(dir) {
		switch v := r.databases[database]; {
		case v.proof == "" && topology.IsWithin(dir.Path, r.dataDir(database)):
			return "", 0, v.missing
		case v.proof == "":
			return "", 0, fmt.Sprintf("it contains the data directory %s; %s", r.dataDir(database), v.missing)
		case r.isDataDirOf(dir, database):
			evidence = v.proof
		}
	}

	if evidence != "" {
		return evidence, Database, ""
	}

	named := r.namedBy(dir)

	switch s := r.lastStartIn(dir.Path); {
	case named != "" && !r.IsRedirected(dir.Path):
		return named, Deployment, ""
	case dir.Role == topology.LogDir && dir.Component == r.component() && r.isOwnStart(s):
		return fmt.Sprintf("its log shows a start as store %d of cluster %d", s.storeID, s.clusterID), Deployment, ""
	case r.IsRedirected(dir.Path):
		return "", 0, "it is the target of a symbolic link, and may have files of others"
	}

	return "", 0, "it has no database, and no file of the store refers to it"
}

func (r *Comparison) component() topology.Role {
	if r.claim.TiFlash {
		return topology.RoleTiFlash
	}

	return topology.RoleTiKV
}

// isOwnStart reports whether s, which can be nil, is a start of the claimed store.
func (r *Comparison) isOwnStart(s *start) bool {
	return s != nil && s.clusterID == r.claim.ClusterID && s.storeID != 0 && r.canBe(s.storeID)
}

// isDataDirOf reports whether dir is the data directory of a proven database. The component in a claim is not
// evidence, so the parent of a directory named "flash" must be named as that of TiFlash, too.
func (r *Comparison) isDataDirOf(dir topology.Directory, database string) bool {
	if isDatabaseDir(dir) {
		return database == dir.Path
	}

	isNamed := slices.Contains(r.deployed.dirs, dir) || slices.Contains(r.claim.TopologyDirs, dir.Path)

	return isNamed && database == path.Join(dir.Path, proxyDir)
}

// foreignScript returns the start script of another instance in a deploy directory, or "" if there is none. Clusters
// that were imported from TiDB Ansible share deploy directories, and with them certificates and old binaries.
func (r *Comparison) foreignScript(dir topology.Directory) string {
	if dir.Role != topology.DeployDir {
		return ""
	}

	for _, role := range topology.Roles() {
		isOwn := role == r.component() && dir.Path == r.claim.DeployDir
		if !isOwn && r.evidence.script(dir.Path, string(role)) != "" {
			return fmt.Sprintf("%s/scripts/run_%s.sh", dir.Path, role)
		}
	}

	return ""
}

// namedBy returns the evidence for a directory that has no database, or "".
func (r *Comparison) namedBy(dir topology.Directory) string {
	if dir.IsExporter() {
		return r.namedByExporter(dir)
	}

	// Without its database, a data directory can be another disk at the same mount point.
	if isDatabaseDir(dir) && !topology.IsWithin(dir.Path, r.claim.DeployDir) {
		return ""
	}

	for _, database := range r.provenDatabases() {
		if slices.Contains(r.evidence.lastConfig(database).dirs, dir) {
			return "last_tikv.toml of its database refers to the directory"
		}
	}

	isDeployDir := dir == topology.Directory{Path: r.claim.DeployDir, Role: topology.DeployDir, Component: r.component()}
	isConfigured := isDeployDir || slices.Contains(r.deployed.dirs, dir)

	switch {
	case !isConfigured || !r.isDeployed():
		return ""

	case !dir.HoldsData() || topology.IsWithin(dir.Path, r.claim.DeployDir):
		return "its deploy directory is configured with its address and for this cluster"

	// Without a database, only PD's record ties the address in the configuration to the store.
	case len(r.provenDatabases()) > 0 || r.claim.Stores[r.claim.StoreID] != nil:
		return "the configuration in its deploy directory refers to the directory"
	}

	return ""
}

// namedByExporter returns the evidence for a directory of the exporters, or "".
func (r *Comparison) namedByExporter(dir topology.Directory) string {
	e, deployDir := r.evidence, r.claim.ExporterDir

	for _, exporter := range []string{"node_exporter", "blackbox_exporter"} {
		if e.script(deployDir, exporter) == "" {
			continue
		}

		if topology.IsWithin(dir.Path, deployDir) || slices.Contains(e.resolveAll(e.scriptLogDirs(deployDir, exporter)), dir.Path) {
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
	return slices.DeleteFunc(r.evidence.databases(), func(database string) bool { return r.databases[database].proof == "" })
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

	for _, logDir := range d.logDirs() {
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

// HasOwnDatabase reports whether a database is proven to have the ID of the claimed store.
func (r *Comparison) HasOwnDatabase() bool {
	return slices.ContainsFunc(r.provenDatabases(), func(dir string) bool { return r.databases[dir].storeID == r.claim.StoreID })
}

// HasReplacement reports whether the store's unit has created a new database on a wiped disk, which PD has rejected.
func (r *Comparison) HasReplacement() bool {
	return slices.ContainsFunc(r.provenDatabases(), func(dir string) bool { return r.isRejectedReplacement(r.loadDatabase(dir)) })
}

// DataDirs returns the data directories that have a database of the store, or can have one: all that
// were inspected, except those with conflicting evidence. A host is not clean while one of them remains.
func (r *Comparison) DataDirs() []topology.Directory {
	return lists.Where(r.evidence.inspected, func(dir topology.Directory) bool {
		database := dir.Path

		if !isDatabaseDir(dir) {
			// The configuration can have the proxy here without listing its parent as a data directory.
			hasOnlyProxy := r.deployed.database == path.Join(dir.Path, proxyDir) && !slices.Contains(r.deployed.dirs, dir)
			if dir.Role != topology.DataDir || dir.Component != r.component() || hasOnlyProxy {
				return false
			}

			database = path.Join(dir.Path, proxyDir)
		}

		v, hasDatabase := r.databases[database]

		return hasDatabase && v.conflict == ""
	})
}

// Deployed returns what the deploy directory of a TiKV has for the next start: the settings, the data directory, and
// all directories. The paths are resolved.
func (r *Comparison) Deployed() (settings topology.Settings, dataDir string, dirs []topology.Directory) {
	return r.evidence.settings(r.claim.DeployDir + "/conf/tikv.toml"), r.deployed.database, r.deployed.dirs
}

// FurtherDirs returns the directories in which the store can have files according to the host, except the known ones:
// other data directories, those in its configuration, and the targets of links in its data. Each still needs a proof.
func (r *Comparison) FurtherDirs(known []topology.Directory) []topology.Directory {
	var configured []topology.Directory

	if r.isDeployed() {
		configured = slices.Clone(r.deployed.dirs)
	}

	for _, database := range r.evidence.databases() {
		if r.databases[database].conflict == "" {
			configured = append(configured, r.evidence.lastConfig(database).dirs...)
		}
	}

	known = lists.Map(known, r.Links().ResolveDir)
	all := lists.AppendNew(slices.Clone(known), r.DataDirs()...)

	for _, dir := range configured {
		mayBeUnmounted := dir.HoldsData() && !r.Exists(path.Dir(dir.Path))
		mayHaveFiles := r.Exists(dir.Path) || mayBeUnmounted

		if mayHaveFiles && !isDatabaseDir(dir) {
			all = lists.AppendNew(all, dir)
		}
	}

	for i := 0; i < len(all); i++ { // the target of a link can have further links
		all = lists.AppendNew(all, r.evidence.linkedDirs(all[i])...)
	}

	return all[len(known):]
}

// MasterKeyFiles returns the key files that the configuration in the deploy directory names, and that of the last
// start. The paths are not resolved.
func (r *Comparison) MasterKeyFiles() (files []string) {
	for _, name := range []string{"/conf/tikv.toml", "/conf/tiflash-learner.toml"} {
		files = append(files, r.evidence.settings(r.claim.DeployDir+name).MasterKeyFiles(r.claim.DeployDir)...)
	}

	for _, database := range r.evidence.databases() {
		files = append(files, r.evidence.settings(path.Join(database, lastConfigFile)).MasterKeyFiles(r.claim.DeployDir)...)
	}

	return files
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
