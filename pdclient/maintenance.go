package pdclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"ebb/internal/text/shellword"
	"ebb/pdclient/cluster"
)

// MaintenanceBusyError means that another task holds the maintenance lock.
type MaintenanceBusyError struct {
	Task cluster.MaintenanceTask
	base string // of PD
}

func (e *MaintenanceBusyError) Error() string {
	return fmt.Sprintf("acquire PD's maintenance lock: %s holds it", &e.Task)
}

// Hint returns how to wait for the task or release its lock.
func (e *MaintenanceBusyError) Hint() string {
	return "wait for it to finish; if it was interrupted, release its lock: " + e.HintCommand()
}

// HintCommand returns the shell command with which the hint ends.
func (e *MaintenanceBusyError) HintCommand() string {
	return shellword.Join("curl", "-X", "DELETE", e.base+taskPath(e.Task.Type, e.Task.ID))
}

func taskPath(kind, id string) string {
	return "/pd/api/v2/maintenance/" + url.PathEscape(kind) + "/" + url.PathEscape(id)
}

// CheckMaintenance returns a *MaintenanceBusyError if a task of another type holds the maintenance
// lock, of which a cluster has one (RFC 0118). Before 8.5.7 and 26.3, the error matches
// ErrNotSupported.
func (c *Client) CheckMaintenance(ctx context.Context, kind string) error {
	tasks, err := get[[]cluster.MaintenanceTask](ctx, c, "/pd/api/v2/maintenance")
	switch {
	case errors.Is(err, ErrNotFound):
		return nil
	case len(tasks) > 0 && tasks[0].Type != kind:
		base, _ := c.Leader(ctx) // cached from the request above
		return &MaintenanceBusyError{tasks[0], base}
	}

	return err
}

// StartMaintenance takes the maintenance lock. PD holds it until EndMaintenance, even if this
// process ends. Errors: as CheckMaintenance.
func (c *Client) StartMaintenance(ctx context.Context, task cluster.MaintenanceTask) error {
	// Read first: an older PD returns 404 for the write as well, but logs it as an error.
	if err := c.CheckMaintenance(ctx, ""); err != nil {
		return err
	}

	err := c.changeMaintenance(ctx, "PUT", task)
	if hasStatus(err, http.StatusConflict) { // taken since then
		if checkErr := c.CheckMaintenance(ctx, ""); checkErr != nil {
			return checkErr
		}
	}

	return err
}

// EndMaintenance releases the lock if this task holds it.
func (c *Client) EndMaintenance(ctx context.Context, kind, id string) error {
	err := c.changeMaintenance(ctx, "DELETE", cluster.MaintenanceTask{Type: kind, ID: id})
	if errors.Is(err, ErrNotFound) || hasStatus(err, http.StatusConflict) {
		return nil // it has ended, and another task of this type may have begun
	}

	return err
}

func (c *Client) changeMaintenance(ctx context.Context, method string, task cluster.MaintenanceTask) error {
	return c.write(ctx, method, taskPath(task.Type, task.ID), task.Description, func() (bool, error) {
		err := c.CheckMaintenance(ctx, "")
		if busy, ok := errors.AsType[*MaintenanceBusyError](err); ok {
			holds := busy.Task.Type == task.Type && busy.Task.ID == task.ID
			return holds == (method == "PUT"), nil
		}

		return method == "DELETE", err
	})
}
