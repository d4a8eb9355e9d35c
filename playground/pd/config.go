// Package pd runs a real Placement Driver for the playground: one or three members, either embedded in
// this process or as pd-server processes of any version. All scheduling decisions in a playground are
// therefore PD's own.
//
// Each member listens on the default ports of its own loopback address. This requires Linux, where all of
// 127.0.0.0/8 is local.
package pd

import (
	"cmp"
	"fmt"
	"path/filepath"

	"ebb/playground/certs"
)

const (
	// DefaultClientPort is the default port of PD's client API.
	DefaultClientPort = 2379
	// DefaultPeerPort is the default port for traffic between members.
	DefaultPeerPort = 2380

	// DefaultVersion is the version that the embedded PD reports. Its code is a development snapshot
	// between v8.0.0 and v8.1.0.
	DefaultVersion = "v8.1.0-alpha"
)

// Config describes a PD cluster before it starts.
type Config struct {
	// Hosts holds one loopback address per member, 1 or 3. Member i is called
	// "pd-<i>", counted from 1.
	Hosts []string

	// Dir holds the data, the configuration file and the log of every member.
	// It is not removed by Close.
	Dir string

	// ServerBinary is the path of a pd-server to run. Empty means the PD that
	// is compiled into this program.
	ServerBinary string

	// ClientPort defaults to DefaultClientPort. Stores cannot find a PD on any other port.
	ClientPort int

	// TLS enables TLS for clients and members. Nil means plain HTTP.
	TLS *certs.Files

	// Settings holds further keys of PD's configuration file, in dotted form:
	// "schedule.max-snapshot-count": 8.
	Settings map[string]any
}

// endpoint contains the URLs and paths of one member.
type endpoint struct {
	name      string
	clientURL string
	peerURL   string
	dataDir   string
	logFile   string
	// configFile is read by the embedded member and by a pd-server alike, so
	// that both run under the same settings.
	configFile string
	// bootstrap overrides the bootstrap settings, such as initial-cluster, for this member.
	bootstrap map[string]any
}

func (c *Config) endpoints() []endpoint {
	scheme := "http://"
	if c.TLS != nil {
		scheme = "https://"
	}
	list := make([]endpoint, len(c.Hosts))
	for i := range list {
		name := fmt.Sprint("pd-", i+1)
		list[i] = endpoint{
			name:      name,
			clientURL: fmt.Sprint(scheme, c.Hosts[i], ":", cmp.Or(c.ClientPort, DefaultClientPort)),
			peerURL:   fmt.Sprint(scheme, c.Hosts[i], ":", DefaultPeerPort),
			dataDir:   filepath.Join(c.Dir, name),
			// PD refuses a log below the data directory.
			logFile:    filepath.Join(c.Dir, name+".log"),
			configFile: filepath.Join(c.Dir, name+".toml"),
		}
	}
	return list
}
