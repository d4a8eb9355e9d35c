package pdclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"ebb/pdclient/cluster"
)

// Operators returns the running operators.
func (c *Client) Operators(ctx context.Context) ([]cluster.Operator, error) {
	return get[[]cluster.Operator](ctx, c, "/operators")
}

// OperatorRecords returns the operators that have ended since from. PD remembers them for
// ten minutes, or until its leader changes.
func (c *Client) OperatorRecords(ctx context.Context, from time.Time) ([]cluster.Operator, error) {
	list, err := get[[]cluster.Operator](ctx, c, fmt.Sprint("/operators/records?from=", from.Unix()))
	if errors.Is(err, ErrNotFound) {
		return nil, nil // PD returns 404 if there are no records (Handler.GetRecords)
	}

	return list, err
}

// Operator returns the operator of a Region with its status, up to ten minutes after its
// end. ok is false if there is none.
func (c *Client) Operator(ctx context.Context, id cluster.RegionID) (op cluster.Operator, ok bool, _ error) {
	text, err := get[string](ctx, c, "/operators/"+id.String())
	if errors.Is(err, ErrNotFound) {
		return op, false, nil
	}

	op, _ = parseOperator(text)

	return op, err == nil, err
}

// AddRemovePeer creates an operator that removes a Region's peer from a store. PD does not check the
// quorum; the caller must. A nil error means that the operator was created, not that it finished. Read the
// Region to learn the outcome, also after a lost response. PD rejects the request with status 400 or 500.
func (c *Client) AddRemovePeer(ctx context.Context, id cluster.RegionID, store cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"remove-peer","region_id":%d,"store_id":%d}`, id, store)
	return c.write(ctx, "POST", "/operators", body, nil)
}

// MoveRegion creates an operator that moves the peer of a Region to another store. nil means that
// it was created, not that it has ended.
func (c *Client) MoveRegion(ctx context.Context, id cluster.RegionID, from, to cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"transfer-peer","region_id":%d,"from_store_id":%d,"to_store_id":%d}`,
		id, from, to)

	return c.write(ctx, "POST", "/operators", body, func() (bool, error) {
		op, _, err := c.Operator(ctx, id)
		return op.RemovesPeerFrom(from), err
	})
}

// TransferLeader creates an operator that makes the voter on a store the leader of a Region. It replaces a
// running operator that PD itself has created. A nil error means that it was created, not that it has finished.
func (c *Client) TransferLeader(ctx context.Context, id cluster.RegionID, to cluster.StoreID) error {
	body := fmt.Sprintf(`{"name":"transfer-leader","region_id":%d,"to_store_id":%d}`, id, to)
	return c.write(ctx, "POST", "/operators", body, nil)
}

// CancelOperator cancels the operator of a Region. PD makes another one if the Region still
// needs it. It is no error if there is none.
func (c *Client) CancelOperator(ctx context.Context, id cluster.RegionID) error {
	err := c.write(ctx, "DELETE", "/operators/"+id.String(), "", func() (bool, error) {
		op, _, err := c.Operator(ctx, id)
		return op.Status != "RUNNING", err
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}

	return err
}

var (
	// operatorText is Operator.String of pkg/schedule/operator (server/schedule in older versions):
	// "desc {brief} (kind:a,b, region:1(version, confver), createAt:..., startAt:..., currentStep:0,
	// size:96, steps:[0:{...}], timeout:[1m0s])". A record adds "finished" or "timeout" if it ended so,
	// and the time. PD 6.5.12 has a full-width comma and no space before the timeout.
	operatorText = regexp.MustCompile(`^(?:status: (\w+), operator: )?(\S+) (?s:\{(.*?)\}) ` +
		`\(kind:([^ ]*), region:(\d+)\((\d+), ?(\d+)\), createAt:(.*?), startAt:(.*?), currentStep:(\d+),` +
		`(?: size:(\d+),)?.*? steps:\[(?s:(.*?))\][,\x{ff0c}] ?timeout:\[([^\]]*)\]\)` +
		`(?:.*?(?: (finished|timeout))? \(finishAt:(.*?), duration:.*\))?`)
	stepText     = regexp.MustCompile(`\d+:\{([^}]*)\}`)
	recordStatus = map[string]string{"finished": "SUCCESS", "timeout": "TIMEOUT"}
)

// parseOperator parses the text of an operator as far as it can, and never fails. Text always has
// all of it.
func parseOperator(text string) (cluster.Operator, error) {
	m := operatorText.FindStringSubmatch(text)
	if m == nil {
		return cluster.Operator{Text: text}, nil
	}

	op := cluster.Operator{
		Text:        text,
		Status:      cmp.Or(m[1], recordStatus[m[14]]),
		Desc:        m[2],
		Brief:       m[3],
		Kinds:       strings.Split(m[4], ","),
		RegionID:    cluster.RegionID(parseDigits(m[5])),
		Epoch:       cluster.RegionEpoch{Version: parseDigits(m[6]), ConfVer: parseDigits(m[7])},
		CreatedAt:   parseGoTime(m[8]),
		StartedAt:   parseGoTime(m[9]),
		CurrentStep: int(parseDigits(m[10])),
		FinishedAt:  parseGoTime(m[15]),
	}

	op.RegionSizeMiB = int64(parseDigits(m[11]))
	op.Timeout, _ = time.ParseDuration(m[13])
	for _, step := range stepText.FindAllStringSubmatch(m[12], -1) {
		op.Steps = append(op.Steps, step[1])
	}

	return op, nil
}

// parseDigits parses digits that a pattern has matched.
func parseDigits(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}

// parseGoTime parses the output of time.Time.String. It returns zero for invalid text.
func parseGoTime(text string) time.Time {
	text, _, _ = strings.Cut(text, " m=")
	t, _ := time.Parse("2006-01-02 15:04:05.999999999 -0700 MST", text)

	return t
}
