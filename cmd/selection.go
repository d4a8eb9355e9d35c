package cmd

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/diagnose"
	"ebb/internal/observe/evidence"
	"ebb/internal/observe/probe"
	"ebb/internal/session"
	"ebb/topology/file"
)

// clusterOptions holds the flags that name a cluster.
type clusterOptions struct{ session.Options }

// selection holds the flags that select a cluster and nodes in it.
type selection struct {
	clusterOptions
	nodes []string
}

func (s *selection) register(c *cobra.Command) {
	s.registerCluster(c)
	c.Flags().StringSliceVarP(&s.nodes, "node", "N", nil,
		"a `NODE` is a host:port, a store ID or a host; separate several with commas")
}

// registerCluster adds the cluster flags. Commands without -N call it instead of register.
func (s *clusterOptions) registerCluster(c *cobra.Command) {
	f := c.Flags()
	f.StringVarP(&s.TopologyPath, "topology", "t", "",
		"read the topology from `FILE` (tiup's topology.yaml or meta.yaml)")

	f.StringSliceVarP(&s.PDEndpoints, "pd", "u", nil, "connect to PD at these `URLS` (default: from the topology)")
	f.StringVar(&s.TLS.CACert, "cacert", "", "verify PD with the CA certificate in `FILE`")
	f.StringVar(&s.TLS.Cert, "cert", "", "connect to PD with the certificate in `FILE`")
	f.StringVar(&s.TLS.Key, "key", "", "connect to PD with the private key in `FILE`")
	f.DurationVar(&s.PDTimeout, "pd-timeout", session.DefaultPDTimeout, "time out each PD request after `DURATION`")
	f.BoolVar(&s.UseProxy, "pd-proxy", false, "connect to PD through HTTP_PROXY or HTTPS_PROXY")

	f.Uint64Var(&s.ClusterID, "cluster-id", 0,
		"require this cluster `ID`, and bind the topology to it")

	setFlagGroup(f, connectionFlags, "topology", "pd", "cacert", "cert", "key", "pd-timeout", "pd-proxy", "cluster-id")
}

// withDefaultCluster returns s with the cluster argument applied. If no cluster is named, it falls back to
// the cluster of ebb shell, then to $EBB_CLUSTER, then to the only tiup cluster.
func withDefaultCluster(env *Env, s session.Options, args ...string) session.Options {
	s.KubeRun = env.Streams.Getenv(advice.KubeRunVariable)

	if len(args) == 1 {
		s.Cluster = args[0]
	}

	if s.IsNamed() {
		return s
	}

	if usual := env.ShellCluster; usual.IsNamed() {
		usual.TLS, usual.ClusterID = cmp.Or(s.TLS, usual.TLS), cmp.Or(s.ClusterID, usual.ClusterID)
		usual.UseProxy, usual.Usage = s.UseProxy || usual.UseProxy, s.Usage
		if s.PDTimeout != session.DefaultPDTimeout {
			usual.PDTimeout = s.PDTimeout
		}

		return usual
	}

	s.Cluster = env.Streams.Getenv("EBB_CLUSTER")
	if s.Cluster == "" {
		if names, _ := file.ClusterNames(); len(names) == 1 { // open reports the error
			s.Cluster = names[0]
		}
	}

	return s
}

// adviceArgs returns the arguments that select the cluster in a hint, for a command that has no session yet.
func (s *clusterOptions) adviceArgs(env *Env, args []string) advice.ClusterArgs {
	return formatUncheckedFlags(withDefaultCluster(env, s.Options, args...))
}

// formatUncheckedFlags returns the flags of options that no session has validated. A URL in them can have a password.
func formatUncheckedFlags(s session.Options) advice.ClusterArgs {
	if strings.Contains(strings.Join(s.PDEndpoints, ","), "@") {
		s.PDEndpoints = []string{"URL"}
	}

	return s.Args()
}

// open opens the cluster without sending a request. It stores the defaults that it used in s.
func (s *clusterOptions) open(env *Env, args []string) (*session.Session, error) {
	s.Options = withDefaultCluster(env, s.Options, args...)
	return env.openSession(s.Options)
}

// read opens the cluster and takes a snapshot.
func (s *clusterOptions) read(ctx context.Context, env *Env, args []string) (*session.Session, error) {
	sess, err := s.open(env, args)
	if err != nil {
		return nil, err
	}

	return readCluster(ctx, sess)
}

// readCluster returns the session with a snapshot. It warns of a running scale-out, of removed stores that are running
// again, and of a truncated topology file.
func readCluster(ctx context.Context, sess *session.Session) (*session.Session, error) {
	sess.WarnScaleOut()

	sess, err := sess.Read(ctx)
	if err != nil {
		return nil, err
	}

	probe.WarnReturnedStores(ctx, sess)
	sess.WarnTruncatedTopology()

	return sess, nil
}

// collectEvidence collects evidence on the stores of -N. Without -N it uses the stores of opts.
func (s *selection) collectEvidence(
	ctx context.Context, sess *session.Session, opts diagnose.CollectOptions,
) (*diagnose.Evidence, error) {
	if len(s.nodes) > 0 {
		nodes, err := sess.FindStores(s.nodes)
		if err != nil {
			return nil, err
		}

		opts.Stores = session.StoreIDs(session.PreferReplaced(nodes, s.nodes))
	}

	return evidence.Collect(ctx, sess, sess.Snap, opts)
}
