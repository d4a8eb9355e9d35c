package evidence

import (
	"context"
	"slices"

	"ebb/internal/observe/jobview"
	"ebb/internal/plan/preflight"
	"ebb/internal/session"
	"ebb/topology"
)

// NewRequest returns the input of a plan for the given nodes. Every node must have a store.
func NewRequest(ctx context.Context, sess *session.Session, nodes []topology.Node) preflight.Request {
	req := sess.BaseRequest()

	for i := range nodes {
		n := preflight.Target{StoreID: nodes[i].Store.ID}
		if instance := nodes[i].Instance; instance != nil {
			n.Node, n.Marked = instance.ID, instance.Offline
		}

		req.Targets = append(req.Targets, n)
	}

	if slices.ContainsFunc(nodes, func(n topology.Node) bool { return n.Store.Gone() }) {
		req.Works = jobview.Works(ctx, sess, sess.Snap)
	}

	return req
}
