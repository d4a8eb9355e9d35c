package pdclient

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"ebb/internal/text/validate"
	"ebb/pdclient/cluster"
)

// Snapshot reads the state of the cluster in parallel requests. It fails only if the stores
// cannot be read. Other parts that could not be read are in Unread.
func (c *Client) Snapshot(ctx context.Context) (*cluster.Snapshot, error) {
	return c.SnapshotWithout(ctx)
}

// errOmitted marks the parts of a snapshot that the caller did not request.
var errOmitted = errors.New("not requested")

// SnapshotWithout is like [Client.Snapshot], but does not request the given parts. They are in Unread.
func (c *Client) SnapshotWithout(ctx context.Context, omitted ...cluster.Field) (*cluster.Snapshot, error) {
	// Look up the leader once, not in each request below.
	if _, err := c.do(ctx, apiRequest{}); err != nil {
		return nil, fmt.Errorf("read stores: %w", err)
	}

	s := &cluster.Snapshot{Unread: make(cluster.Unread)}

	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)

	readers := c.snapshotReaders(ctx, s)
	for _, field := range omitted {
		delete(readers, field)
		s.Unread[field] = errOmitted
	}

	for field, read := range readers {
		wg.Go(func() {
			if err := read(); err != nil {
				mu.Lock()
				defer mu.Unlock()

				s.Unread[field] = err
			}
		})
	}

	stores, readAt, err := c.Stores(ctx)
	wg.Wait()

	if err != nil {
		return nil, fmt.Errorf("read stores: %w", err)
	}

	if err := s.Unread[cluster.FieldMembers]; errors.Is(err, ErrOtherCluster) {
		return nil, fmt.Errorf("read stores: %w", err) // any other part can be of that cluster too
	}

	s.Stores, s.ReadAt = stores, readAt

	return s, nil
}

// snapshotReaders returns one function per snapshot field. Each writes only its own field, so they can run
// concurrently.
func (c *Client) snapshotReaders(ctx context.Context, s *cluster.Snapshot) map[cluster.Field]func() error {
	return map[cluster.Field]func() error{
		cluster.FieldMembers: func() (err error) {
			s.Members, err = c.Members(ctx)
			return err
		},
		cluster.FieldHealth: func() (err error) {
			s.Health, err = getNonEmpty[cluster.MemberHealth](ctx, c, "/health")
			sanitizeHealth(s.Health)

			return err
		},
		cluster.FieldPDVersion: func() error {
			wire, err := get[struct{ Version string }](ctx, c, "/version", "version")
			s.PDVersion = wire.Version // "None" for a build without release information

			if err == nil && cluster.ParseRelease(s.PDVersion).Reached(26, 3) != cluster.No {
				status, _ := c.Status(ctx) // no check depends on the kernel type
				s.KernelType = status.KernelType
			}

			return err
		},
		cluster.FieldDashboardURL: func() error {
			wire, err := get[struct {
				PDServer          struct{ DashboardAddress string }
				QuotaBackendBytes string
				ReplicationMode   struct{ ReplicationMode string }
			}](ctx, c, "/config")
			if address := wire.PDServer.DashboardAddress; validate.URL(address) == nil { // or "auto", "none"
				s.DashboardURL = address
			}

			s.EtcdQuota = parseQuota(wire.QuotaBackendBytes)

			if wire.ReplicationMode.ReplicationMode == "dr-auto-sync" {
				s.DRAutoSync = c.readDRAutoSync(ctx)
			}

			return err
		},
		cluster.FieldLimits: func() (err error) {
			s.Limits, err = c.StoreLimits(ctx)
			return err
		},
		cluster.FieldSchedule: func() (err error) {
			s.Schedule, err = c.ScheduleConfig(ctx)
			return err
		},
		cluster.FieldReplication: func() (err error) {
			s.Replication, err = get[*cluster.ReplicationConfig](ctx, c, "/config/replicate",
				"max-replicas", "enable-placement-rules")
			return err
		},
		cluster.FieldRules: func() error {
			rules, err := getNonEmpty[cluster.Rule](ctx, c, "/config/rules") // PD refuses to delete the last one
			for i := range rules {
				if rules[i].Role == "" || rules[i].Count <= 0 {
					return fmt.Errorf("GET /config/rules: rule %s has no role or no count", rules[i].Name())
				}
			}

			s.Rules = rules

			return err
		},
		cluster.FieldRuleGroups: func() (err error) {
			s.RuleGroups, err = getNonEmpty[cluster.RuleGroup](ctx, c, "/config/rule_groups")
			return err
		},
		cluster.FieldEvictLeader: func() (err error) {
			s.EvictLeader, err = c.readEvictedStores(ctx)
			return err
		},
		cluster.FieldPausedCheckers: func() (err error) {
			s.PausedCheckers, err = c.pausedCheckers(ctx)
			return err
		},
		cluster.FieldUnsafeRecovery: func() error { return c.readRecovery(ctx, s) },
	}
}

// HealthAt requests PD's own health check from one member. It makes one attempt with the whole timeout, because PD
// waits 3 seconds for each silent member (CheckHealth in server/cluster/cluster.go, 8.5.7).
func (c *Client) HealthAt(ctx context.Context, endpoint string) ([]cluster.MemberHealth, error) {
	member := c.Etcd(endpoint)
	if member.err != nil {
		return nil, member.err
	}

	a, err := c.send(ctx, member.base, apiRequest{path: "/health"}, c.config.Timeout)
	if err != nil {
		return nil, err
	}

	health, err := decode[[]cluster.MemberHealth](a)
	sanitizeHealth(health)

	return health, err
}

// readDRAutoSync returns the state of DR auto-sync, which is empty if it could not be read.
func (c *Client) readDRAutoSync(ctx context.Context) *cluster.DRAutoSync {
	wire, err := get[struct{ DRAutoSync cluster.DRAutoSync }](ctx, c, "/replication_mode/status")
	if err != nil || validate.Text(wire.DRAutoSync.State) != nil {
		return new(cluster.DRAutoSync)
	}

	return &wire.DRAutoSync
}

// parseQuota converts PD's quota-backend-bytes, such as "8GiB", to bytes. It returns 0 for invalid text.
func parseQuota(text string) int64 {
	size, err := parseSize(text)

	switch {
	case err != nil || !size.Known:
		return 0
	case size.Bytes == 0:
		return 2 << 30 // etcd's default (etcd 3.4.31, etcdserver/quota.go)
	}

	return int64(size.Bytes)
}

// pausedCheckers returns the checkers that are paused, sorted.
func (c *Client) pausedCheckers(ctx context.Context) (paused []string, _ error) {
	checkers := []string{"joint-state", "learner", "merge", "replica", "rule", "split"}
	states := make([]struct{ Paused bool }, len(checkers))
	errs := make([]error, len(checkers))

	var wg sync.WaitGroup
	for i, name := range checkers {
		wg.Go(func() { states[i], errs[i] = get[struct{ Paused bool }](ctx, c, "/checker/"+name, "paused") })
	}

	wg.Wait()

	for i, name := range checkers {
		if errs[i] != nil {
			return nil, errs[i]
		}

		if states[i].Paused {
			paused = append(paused, name)
		}
	}

	return paused, nil
}

var (
	// failedStores are in the first stage of an unsafe recovery.
	failedStores = regexp.MustCompile(`(?i)failed stores ([0-9, ]+)`)
	// recoveryOver matches a last stage that means that none runs (pkg/unsaferecovery). Any other
	// text counts as a running recovery.
	recoveryOver = regexp.MustCompile(`(?i)^(?:no on-going|unsafe recovery (?:finished|(failed)))`)
)

// readRecovery reads whether an online unsafe recovery is running, and which stores the current or last
// one removed. Only the PD leader that ran it has this record. The stores of a failed recovery are
// omitted, because Regions may still need them.
func (c *Client) readRecovery(ctx context.Context, s *cluster.Snapshot) error {
	stages, err := getNonEmpty[struct {
		Info    string
		Details []string
	}](ctx, c, "/admin/unsafe/remove-failed-stores/show")
	if err != nil {
		return err
	}

	if len(stages) == 0 {
		return ErrNotSupported
	}

	last := stages[len(stages)-1].Info
	if over := recoveryOver.FindStringSubmatch(last); over == nil {
		s.UnsafeRecovery = last
	} else if over[1] != "" {
		return nil
	}

	first := stages[0].Info + " " + strings.Join(stages[0].Details, " ")
	if ids := failedStores.FindStringSubmatch(first); ids != nil {
		for id := range strings.FieldsSeq(strings.ReplaceAll(ids[1], ",", " ")) {
			s.Recovered = append(s.Recovered, cluster.StoreID(parseDigits(id)))
		}
	}

	return nil
}

// ScheduleConfig returns the schedule section, without temporary values.
func (c *Client) ScheduleConfig(ctx context.Context) (*cluster.ScheduleConfig, error) {
	return get[*cluster.ScheduleConfig](ctx, c, "/config/schedule",
		"replica-schedule-limit", "low-space-ratio", "max-store-down-time")
}

// SetConfig changes configuration items permanently. Keys are dotted, such as
// "schedule.replica-schedule-limit". PD changes several items one after the other, so after an
// error some of them can be changed.
func (c *Client) SetConfig(ctx context.Context, values map[string]any) error {
	body, err := json.Marshal(values)
	if err != nil {
		return err
	}

	return c.write(ctx, "POST", "/config", string(body), nil)
}

// RegionLabelRules returns the rules that label Regions.
func (c *Client) RegionLabelRules(ctx context.Context) ([]cluster.RegionLabelRule, error) {
	wire, err := get[[]struct {
		cluster.RegionLabelRule
		Data jsontext.Value
	}](ctx, c, "/config/region-label/rules")

	rules := make([]cluster.RegionLabelRule, len(wire))
	for i, w := range wire {
		rules[i] = w.RegionLabelRule
		if w.RuleType == "key-range" { // the form of the data belongs to the type
			rules[i].Ranges, _ = decode[[]cluster.KeyRange](&response{body: w.Data})
		}
	}

	return rules, err
}

// Status returns the version and the start time of the leader. From 8.5.5 on, a follower
// returns its own.
func (c *Client) Status(ctx context.Context) (cluster.PDStatus, error) {
	wire, err := get[struct {
		cluster.PDStatus
		StartTimestamp int64
	}](ctx, c, "/status", "start_timestamp")
	if wire.StartTimestamp > 0 {
		wire.StartTime = time.Unix(wire.StartTimestamp, 0)
	}

	return wire.PDStatus, err
}

// Clock returns PD's current time, with a resolution of one second. It also works before the cluster is
// bootstrapped.
func (c *Client) Clock(ctx context.Context) (time.Time, error) {
	a, err := c.do(ctx, apiRequest{path: "/members"})
	if err != nil {
		return time.Time{}, err
	}

	if a.date.IsZero() {
		err = a.invalid("no Date header")
	}

	return a.date, err
}

// Keyspace returns the keyspace with the given name (PD 6.6 and later, server/apiv2/handlers/keyspace.go).
// For the empty name it returns the zero Keyspace without a request.
func (c *Client) Keyspace(ctx context.Context, name string) (cluster.Keyspace, error) {
	if name == "" {
		return cluster.Keyspace{}, nil
	}

	wire, err := get[struct{ ID uint32 }](ctx, c, "/pd/api/v2/keyspaces/"+url.PathEscape(name), "id")
	if err != nil {
		return cluster.Keyspace{}, err
	}

	return cluster.Keyspace{ID: wire.ID, Valid: true}, nil
}
