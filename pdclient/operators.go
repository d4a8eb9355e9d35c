package pdclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"ebb/internal/cluster"
)

// Operators returns the running operators. kind is "admin", "leader", "region", "waiting",
// or "" for all that run.
func (c *Client) Operators(ctx context.Context, kind string) ([]cluster.Operator, error) {
	var query url.Values
	if kind != "" {
		query = url.Values{"kind": {kind}}
	}

	return c.operatorList(ctx, get("/operators", query))
}

// OperatorRecords returns the operators that have ended since from. PD remembers them for
// ten minutes, or until its leader changes.
func (c *Client) OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error) {
	query := url.Values{"from": {strconv.FormatInt(from.Unix(), 10)}}
	list, err := c.operatorList(ctx, get("/operators/records", query))
	if errors.Is(err, ErrNotFound) {
		return nil, nil // PD's answer when it remembers none (Handler.GetRecords)
	}

	return list, err
}

func (c *Client) operatorList(ctx context.Context, r request) ([]cluster.Operator, error) {
	var texts []string
	if err := c.readJSON(ctx, r, &texts); err != nil {
		return nil, err
	}

	out := make([]cluster.Operator, len(texts))
	for i, text := range texts {
		out[i] = parseOperator(text)
	}

	return out, nil
}

// Operator returns the operator of a region with its status, up to ten minutes after its
// end. ok is false if there is none.
func (c *Client) Operator(ctx context.Context, id cluster.RegionID) (op cluster.Operator, ok bool, err error) {
	var text string
	err = c.readJSON(ctx, get("/operators/"+id.String(), nil), &text)
	if errors.Is(err, ErrNotFound) {
		return op, false, nil
	}

	if err != nil {
		return op, false, err
	}

	return parseOperator(text), true, nil
}

// AddRemovePeer creates an operator that removes the peer of a region from a store. PD
// does not check the majority; the caller must. nil means that the operator was created,
// not that it has ended: the Region tells, also after a lost answer. PD refuses with status 400 or 500.
func (c *Client) AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error {
	return c.write(ctx, post("/operators", nil, map[string]any{
		"name":      "remove-peer",
		"region_id": id,
		"store_id":  store,
	}))
}

// MoveRegion creates an operator that moves the peer of a region to another store. nil means that
// it was created, not that it has ended.
func (c *Client) MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error {
	r := post("/operators", nil, map[string]any{
		"name":          "transfer-peer",
		"region_id":     id,
		"from_store_id": from,
		"to_store_id":   to,
	})

	return c.settle(ctx, c.write(ctx, r), func(ctx context.Context) (bool, string, error) {
		op, ok, err := c.Operator(ctx, id)
		return ok && op.TakesOff(from), fmt.Sprintf("Region %d has operator %s (%s)", id, op.Desc, op.Status), err
	})
}

// CancelOperator cancels the operator of a region. PD makes another one if the region still
// needs it. It is no error if there is none.
func (c *Client) CancelOperator(ctx context.Context, id cluster.RegionID) error {
	err := c.write(ctx, request{method: http.MethodDelete, path: "/operators/" + id.String()})
	if errors.Is(err, ErrNotFound) {
		return nil
	}

	return c.settle(ctx, err, func(ctx context.Context) (bool, string, error) {
		op, ok, err := c.Operator(ctx, id)
		return !ok || op.Status != "RUNNING", fmt.Sprintf("the operator of Region %d is %s", id, op.Status), err
	})
}

// operatorText is Operator.String of pkg/schedule/operator (server/schedule in
// older versions): "desc {brief} (kind:a,b, region:1(version, confver),
// createAt:..., startAt:..., currentStep:0, size:96, steps:[0:{...}], timeout:
// [1m0s])".
var operatorText = regexp.MustCompile(`^(?:status: (\w+), operator: )?(\S+) (?s:\{(.*?)\}) ` +
	`\(kind:([^ ]*), region:(\d+)\((\d+), ?(\d+)\), createAt:(.*?), startAt:(.*?), currentStep:(\d+),` +
	`.*? steps:\[(?s:(.*?))\], timeout:\[([^\]]*)\]\)(?:.*\(finishAt:(.*?), duration:.*\))?`)

// stepText matches one step in the list of steps.
var stepText = regexp.MustCompile(`\d+:\{([^}]*)\}`)

// parseOperator parses the text of an operator as far as it can. Text always has all of
// it.
func parseOperator(text string) cluster.Operator {
	op := cluster.Operator{Text: text}
	m := operatorText.FindStringSubmatch(text)
	if m == nil {
		return op
	}

	op.Status, op.Desc, op.Brief = m[1], m[2], m[3]
	op.Kinds = strings.Split(m[4], ",")
	op.RegionID = cluster.RegionID(number(m[5]))
	op.Epoch = cluster.RegionEpoch{Version: number(m[6]), ConfVer: number(m[7])}
	op.CreatedAt, op.StartedAt = goTime(m[8]), goTime(m[9])
	op.CurrentStep = int(number(m[10]))
	for _, step := range stepText.FindAllStringSubmatch(m[11], -1) {
		op.Steps = append(op.Steps, step[1])
	}

	op.Timeout, _ = time.ParseDuration(m[12])
	op.FinishedAt = goTime(m[13])
	if op.Status == "" {
		op.Status = recordStatus(text)
	}

	return op
}

// recordStatus returns how an operator ended. PD adds a word to the record only for a
// success and a timeout (Operator.String).
func recordStatus(text string) string {
	before, _, ended := strings.Cut(text, " (finishAt:")
	switch {
	case !ended:
		return ""
	case strings.HasSuffix(before, " timeout"):
		return "TIMEOUT"
	case strings.HasSuffix(before, " finished"):
		return "SUCCESS"
	}

	return ""
}

func number(s string) uint64 {
	n, _ := strconv.ParseUint(s, 10, 64) // the pattern has digits only
	return n
}

// goTime parses the output of time.Time.String. It returns zero for invalid text.
func goTime(s string) time.Time {
	s, _, _ = strings.Cut(s, " m=")
	t, _ := time.Parse("2006-01-02 15:04:05.999999999 -0700 MST", s)
	return t
}
