package session

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"ebb/internal/failure"
	"ebb/internal/plan/change"
	"ebb/internal/plan/preflight"
	"ebb/topology"
	"ebb/topology/file"
)

// WithCurrentTopology returns a copy of the session with the current contents of the file. It returns the session
// itself if there is no file or the file cannot be loaded.
func (sess *Session) WithCurrentTopology() *Session {
	current := sess.CurrentTopology()
	if current == nil {
		return sess
	}

	next := sess.With(View{Snap: sess.Snap, Topology: current})
	next.isReloaded = true
	sess.dialTopology.Store(current)

	return next
}

// CurrentTopology returns the current contents of the file, or nil if there is no file or it cannot be loaded.
func (sess *Session) CurrentTopology() *topology.Topology {
	if sess.File == nil {
		return nil
	}

	current := tryLoadTopology(sess.File.Path)
	if current != nil {
		current.ClusterName = sess.File.Topology.ClusterName
	}

	return current
}

// tryLoadTopology returns the contents of a topology file, or nil if it cannot be loaded.
func tryLoadTopology(path string) *topology.Topology {
	current, err := file.Load(path)
	if err != nil {
		return nil
	}

	return current.Topology
}

// BaseRequest returns the input of a plan that has no target stores.
func (sess *Session) BaseRequest() preflight.Request {
	req := preflight.Request{PD: sess.PD, ClusterArgs: sess.ClusterArgs}
	if sess.File != nil {
		req.Topology, req.Editor = sess.File.Path, &fileEditor{sess.File, sess.Env.Now, sess.Env.Log}
	}

	return req
}

// CheckEditable returns an InvalidInput error if the topology entries of the nodes cannot be marked
// offline or, if removed is set, deleted. A node cannot be deleted from a copy of the topology while the local tiup
// lists it. Call CheckEditable before changing the stores.
func (sess *Session) CheckEditable(nodes []topology.Node, removed bool) error {
	if sess.File == nil {
		return nil
	}

	if removed {
		if err := sess.checkNotListedByTiup(nodes); err != nil {
			return err
		}
	}

	var ids []string
	for i := range nodes {
		if nodes[i].Instance != nil {
			ids = append(ids, nodes[i].Instance.ID)
		}
	}

	var err error

	if removed {
		_, _, err = topology.Remove(sess.File.Path, sess.File.Data, ids)
	} else {
		err = sess.File.Topology.CheckSetOffline(sess.File.Data, ids)
	}

	if err != nil {
		return failure.InvalidInput.Wrap(err, "")
	}

	return nil
}

// CheckTopologyUnchanged returns an error if the plan edits the topology file and the file has changed
// since the plan was made.
func (sess *Session) CheckTopologyUnchanged(p *change.Plan) error {
	if p.Topology == "" || change.TraitsOf(p.Command).Cancels { // the file is no reason to stay Offline
		return nil
	}

	err := sess.File.RefreshForWrite()
	if errors.Is(err, file.ErrChanged) {
		return failure.WithHint(err, "run the command again to create a new plan")
	}

	return err
}

// fileEditor implements change.TopologyEditor for a topology file.
type fileEditor struct {
	file *file.File
	now  func() time.Time
	log  *slog.Logger
}

// MarkOffline sets or clears the offline mark of the nodes.
func (e *fileEditor) MarkOffline(nodes []string, offline bool) (note string, err error) {
	_, err = e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.SetOffline(path, data, nodes, offline)
	})

	return "", err
}

// RemoveNodes deletes the entries of the nodes.
func (e *fileEditor) RemoveNodes(nodes []string) (note string, err error) {
	removed, err := e.edit(func(path string, data []byte) ([]byte, []string, error) {
		return topology.Remove(path, data, nodes)
	})

	return strings.Join(removed, ", "), err
}

// edit applies change to the current contents of the file, which may have been edited since the plan
// was made.
func (e *fileEditor) edit(change func(path string, data []byte) ([]byte, []string, error)) (changed []string, _ error) {
	if err := e.file.RefreshForWrite(); err != nil {
		return nil, err
	}

	edited, changed, err := change(e.file.Path, e.file.Data)
	if err != nil || len(changed) == 0 {
		return nil, err
	}

	backup, err := e.file.Write(edited, e.now())
	if err != nil {
		return nil, err
	}

	e.log.Info("edited the topology", "path", e.file.Path, "backup", backup)

	return changed, nil
}
