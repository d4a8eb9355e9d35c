package main

import (
	"cmp"
	"context"
	"fmt"
	"regexp"

	"ebb/pdclient/cluster"
)

// clusterName identifies a TidbCluster. Several of them can share one PD.
type clusterName struct{ Namespace, Name, ClusterDomain string }

func (n clusterName) String() string { return n.Namespace + "/" + n.Name }

// rootName returns the TidbCluster that c has joined through spec.cluster, or else c itself.
func (c *tidbCluster) rootName() clusterName {
	joined := c.Spec.Cluster
	if joined.Name == "" {
		return clusterName{Namespace: c.Namespace, Name: c.Name}
	}

	return clusterName{Namespace: cmp.Or(joined.Namespace, c.Namespace), Name: joined.Name}
}

// hasOwnPD reports whether the PD pods belong to c, and not to the TidbCluster that it has joined.
func (c *tidbCluster) hasOwnPD() bool {
	if c.Spec.Cluster.Name == "" {
		return true
	}

	return c.Spec.PD != nil && c.Spec.PD.Replicas > 0
}

// inNamespace returns a copy of k that works in another namespace.
func (k *kube) inNamespace(namespace string) *kube {
	other := *k
	other.namespace = namespace

	return &other
}

// findPDOwner returns the cluster that has the PD pods of c.
func (k *kube) findPDOwner(ctx context.Context, c *tidbCluster) (*tidbCluster, error) {
	if c.hasOwnPD() {
		return c, nil
	}

	root := c.rootName()

	// A TidbCluster of the same name in this Kubernetes cluster could be unrelated.
	if domain := c.Spec.Cluster.ClusterDomain; c.Spec.AcrossK8s && domain != c.Spec.ClusterDomain {
		return nil, fmt.Errorf("%s uses the PD of TidbCluster %s in the Kubernetes cluster %s", c.Name, root, domain)
	}

	owner, err := get[tidbCluster](ctx, k.inNamespace(root.Namespace), c.operator.clusters, root.Name)
	if err != nil {
		return nil, fmt.Errorf("%s uses the PD of TidbCluster %s: %w", c.Name, root, err)
	}

	owner.operator, owner.Namespace = c.operator, root.Namespace

	return owner, nil
}

// storeAddress matches the address that TiDB Operator 1.x gives a store (tikvStoreLimitPattern in 1.6). Its groups
// are the name, the namespace and the domain of the TidbCluster.
var storeAddress = regexp.MustCompile(`^[^.]+\.([^.]+)-(?:tikv|tiflash)-peer\.([^.]+)\.svc\.?(.*):\d+$`)

// findOtherOwners returns the owner of each store that belongs to another TidbCluster with the same PD. The
// address of a store names its owner. A store that advertises a custom address is found by the label of its pod.
func (k *kube) findOtherOwners(ctx context.Context, v *view, records []cluster.Store) map[cluster.StoreID]clusterName {
	c := v.cluster
	if c.operator != operator1 {
		return nil
	}

	byLabel := make(map[string]clusterName)

	for _, other := range listOptional[tidbCluster](ctx, k, v, c.operator.clusters) {
		other.operator, other.Namespace = c.operator, c.Namespace
		if other.Name == c.Name || other.rootName() != c.rootName() {
			continue
		}

		members, err := k.podsOf(ctx, other, "tikv,tiflash")
		if err != nil {
			v.unread = append(v.unread, err)
		}

		for _, pod := range members {
			byLabel[pod.Labels[storeIDLabel]] = clusterName{Namespace: other.Namespace, Name: other.Name}
		}
	}

	owners := make(map[cluster.StoreID]clusterName)

	for _, record := range records {
		owner, isOther := byLabel[record.ID.String()]

		if match := storeAddress.FindStringSubmatch(record.Address); match != nil {
			owner = clusterName{Name: match[1], Namespace: match[2], ClusterDomain: match[3]}
			isOtherDomain := c.Spec.AcrossK8s && owner.ClusterDomain != c.Spec.ClusterDomain
			isOther = owner.Name != c.Name || owner.Namespace != c.Namespace || isOtherDomain
		}

		if isOther {
			owners[record.ID] = owner
		}
	}

	return owners
}
