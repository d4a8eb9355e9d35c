package pdclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"ebb/internal/cluster"
)

// MaintenanceBusyError means that another task holds the maintenance lock.
type MaintenanceBusyError struct {
	Task cluster.MaintenanceTask
	base string // of PD
}

func (e *MaintenanceBusyError) Error() string {
	return fmt.Sprintf("take PD's maintenance lock: %s holds it", &e.Task)
}

// Hint says what to do if the task is running, and if it is not.
func (e *MaintenanceBusyError) Hint() string {
	// The path is escaped, so it has no single quote.
	return fmt.Sprintf("wait until it has ended; if it was cut off, release its lock: curl -X DELETE '%s%s%s'",
		e.base, apiV2Prefix, taskPath(e.Task.Type, e.Task.ID))
}

func taskPath(kind, id string) string {
	return "/maintenance/" + url.PathEscape(kind) + "/" + url.PathEscape(id)
}

// StartMaintenance takes the maintenance lock, of which a cluster has one (RFC 0118;
// 8.5.7, 26.3 and later). PD holds it until EndMaintenance, even if this process ends.
// Errors: *MaintenanceBusyError; ErrNotSupported on older versions.
func (c *Client) StartMaintenance(ctx context.Context, task cluster.MaintenanceTask) error {
	// Read first: an older PD returns 404 for the write as well, but logs it as an error.
	if err := c.CheckMaintenance(ctx, ""); err != nil {
		return err
	}

	err := c.write(ctx, request{
		method: http.MethodPut,
		api:    apiV2Prefix,
		path:   taskPath(task.Type, task.ID),
		in:     task.Description,
	})
	if hasStatus(err, http.StatusConflict) { // taken since then
		return cmp.Or(c.CheckMaintenance(ctx, ""), err)
	}

	return c.settleMaintenance(ctx, err, task.Type, task.ID, true)
}

// CheckMaintenance returns a *MaintenanceBusyError if a task of another type holds the lock.
func (c *Client) CheckMaintenance(ctx context.Context, kind string) error {
	tasks, err := c.MaintenanceTasks(ctx)
	if len(tasks) > 0 && tasks[0].Type != kind {
		base, _ := c.Leader(ctx) // it has just answered
		return &MaintenanceBusyError{tasks[0], base}
	}

	return err
}

// EndMaintenance releases the lock if this task holds it.
func (c *Client) EndMaintenance(ctx context.Context, kind, id string) error {
	err := c.write(ctx, request{method: http.MethodDelete, api: apiV2Prefix, path: taskPath(kind, id)})
	if errors.Is(err, ErrNotFound) || hasStatus(err, http.StatusConflict) {
		return nil // it has ended, and another task of this type may have begun
	}

	return c.settleMaintenance(ctx, err, kind, id, false)
}

func (c *Client) settleMaintenance(ctx context.Context, err error, kind, id string, running bool) error {
	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		tasks, err := c.MaintenanceTasks(ctx)
		holds := slices.ContainsFunc(tasks, func(t cluster.MaintenanceTask) bool {
			return t.Type == kind && t.ID == id
		})

		return holds == running, fmt.Sprintf("%d tasks hold PD's maintenance lock", len(tasks)), err
	})
}

// MaintenanceTasks returns the task that holds the maintenance lock, of whatever tool.
// Errors: ErrNotSupported on older versions.
func (c *Client) MaintenanceTasks(ctx context.Context) ([]cluster.MaintenanceTask, error) {
	var tasks []cluster.MaintenanceTask
	err := c.readJSON(ctx, request{method: http.MethodGet, api: apiV2Prefix, path: "/maintenance"}, &tasks)

	if status, ok := errors.AsType[*StatusError](err); ok && status.noRoute() {
		return nil, fmt.Errorf("the maintenance lock: %w: needs 8.5.7, 26.3 or later", ErrNotSupported)
	} else if errors.Is(err, ErrNotFound) {
		return nil, nil
	}

	return tasks, err
}
