package pdclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

const (
	firstPause = 100 * time.Millisecond
	longPause  = 2 * time.Second
	// deafRounds is the number of rounds after which a read gives up early, if no server
	// has given an answer from which PD can recover. An election takes longer, but then PD
	// answers that it has no leader.
	deafRounds = 3
	// startingRounds is the number of attempts at a leader that does not run the cluster
	// yet.
	startingRounds = 4
)

// answer is a small answer, read in full.
type answer struct {
	base string // of the server that gave it
	url  string
	body []byte
	date time.Time // the Date header, zero when absent
	took time.Duration
}

// decode unmarshals the body.
func (a *answer) decode(v any) error {
	if err := json.Unmarshal(a.body, v); err != nil {
		return &DecodeError{http.MethodGet, a.url, err}
	}

	return nil
}

// require returns an error for an object without one of the names that every version of
// PD sends. A missing value would look like 0, "" or false.
func (a *answer) require(names ...string) error {
	var members map[string]json.RawMessage
	if err := a.decode(&members); err != nil {
		return err
	}

	for _, name := range names {
		if _, ok := members[name]; !ok {
			return &DecodeError{http.MethodGet, a.url, fmt.Errorf("no %s in it", name)}
		}
	}

	return nil
}

// readJSON reads a small answer into v; see require for names.
func (c *Client) readJSON(ctx context.Context, r request, v any, names ...string) error {
	a, err := c.read(ctx, r)
	if err == nil && len(names) > 0 {
		err = a.require(names...)
	}

	if err != nil {
		return err
	}

	return a.decode(v)
}

// errEmpty is for a list that PD never leaves empty.
func errEmpty(path string) error { return fmt.Errorf("GET %s: pd returned an empty list", path) }

// read asks the servers until one gives a final answer or the timeout ends.
func (c *Client) read(ctx context.Context, r request) (*answer, error) {
	var a *answer
	err := c.failover(ctx, r, func(ctx context.Context, base string, wait time.Duration) error {
		var err error
		a, err = c.readAt(ctx, base, r, wait)
		return err
	})

	return a, err
}

// readAt reads from one server.
func (c *Client) readAt(ctx context.Context, base string, r request, wait time.Duration) (*answer, error) {
	began := time.Now()
	resp, err := c.exchange(ctx, c.reads, base, r, wait)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	body, err := readSmall(resp.Body, r.room)
	if err != nil {
		return nil, err
	}

	a := &answer{base: base, url: r.url(base), body: body, took: time.Since(began)}
	if t, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		a.date = t
	}

	return a, nil
}

// checkStatus returns a *StatusError for any status but 2xx, even if its body is
// incomplete.
func checkStatus(method, url string, resp *http.Response) error {
	if resp.StatusCode/100 == 2 {
		return nil
	}

	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	e := parseStatusError(method, url, resp.StatusCode, body)
	if location := resp.Header.Get("Location"); resp.StatusCode/100 == 3 {
		e.Message = "it redirects to " + location
	}

	if s, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && s > 0 {
		e.retryAfter = time.Duration(s) * time.Second
	}

	return e
}

// failover calls ask with one server after the other until it succeeds, returns a final
// error, or the timeout ends.
func (c *Client) failover(
	ctx context.Context, r request, ask func(ctx context.Context, base string, wait time.Duration) error,
) error {
	bounded, cancel := context.WithTimeout(ctx, c.longest(r))
	defer cancel()

	var tries tryLog
	for round := 0; ; round++ {
		wait := c.patience(c.attempt << min(round, 10))
		base, err := c.locate(bounded, wait, r.leaderAge)
		if err == nil {
			err = ask(bounded, base, c.waitFor(r, wait))
			if err == nil || !c.retryable(base, err) {
				return err
			}

			err = &UnreachableError{[]Try{{base, err}}}
		}

		var unreachable *UnreachableError
		if !errors.As(err, &unreachable) {
			return c.ended(ctx, r, tries, err)
		}

		pause := tries.add(unreachable, round)
		if pause < 0 || c.sleep(bounded, pause) != nil {
			return c.ended(ctx, r, tries, nil)
		}
	}
}

// waitFor returns how long one server can take to answer a request.
func (c *Client) waitFor(r request, wait time.Duration) time.Duration {
	if r.slow {
		return c.longest(r)
	}

	return c.patience(wait)
}

// ended returns the error of a call that gave up. If the caller cancelled, that is the
// reason; after a timeout, the error has the answers of the servers.
func (c *Client) ended(ctx context.Context, r request, tries tryLog, err error) error {
	cause := context.Cause(ctx)
	late := errors.Is(cause, context.DeadlineExceeded) && len(tries.list) > 0
	switch {
	case late:
		return fmt.Errorf("%s %s: %w: %w", r.method, r.path, &UnreachableError{tries.list}, cause)
	case cause != nil:
		return fmt.Errorf("%s %s: %w", r.method, r.path, cause)
	case len(tries.list) > 0 && (err == nil || errors.Is(err, context.DeadlineExceeded)):
		return fmt.Errorf("%s %s: %w", r.method, r.path, &UnreachableError{tries.list})
	}

	return fmt.Errorf("%s %s: %w", r.method, r.path, err)
}

// retryable reports whether to try again. It also records that the server has failed.
func (c *Client) retryable(base string, err error) bool {
	var status *StatusError
	var decode *DecodeError
	switch {
	case errors.As(err, &status):
		if !status.transient() {
			return false
		}

		c.forget(base)

		return true
	case errors.Is(err, ErrNoLeader):
		c.forget(base)
		return true
	case errors.As(err, &decode), errors.Is(err, ErrOtherCluster), errors.Is(err, ErrTooOld),
		errors.As(err, new(*GatewayOffError)):
		return false
	}

	c.markBad(base)

	return true
}

// tryLog has the last answer of each server over all rounds.
type tryLog struct {
	list []Try
	deaf int // consecutive rounds without a useful answer
}

// add records a round and returns the pause before the next one; a negative pause means to
// give up.
func (l *tryLog) add(u *UnreachableError, round int) time.Duration {
	var asked time.Duration
	hope, starting := false, false
	for _, t := range u.Tries {
		l.keep(t)
		// A slow server can still answer before the timeout.
		hope = hope || errors.Is(t.Err, ErrNoLeader) || errors.Is(t.Err, ErrNoAnswer)

		if status, ok := errors.AsType[*StatusError](t.Err); ok {
			hope = hope || status.transient()
			asked = max(asked, status.retryAfter)
			starting = starting || status.starting()
		}
	}

	if hope {
		l.deaf = 0
	} else {
		l.deaf++
	}

	if l.deaf >= deafRounds || starting && round >= startingRounds {
		return -1
	}

	pause := min(firstPause<<min(round, 10), longPause)

	return max(asked, pause/2+rand.N(pause))
}

func (l *tryLog) keep(t Try) {
	i := slices.IndexFunc(l.list, func(before Try) bool { return before.Endpoint == t.Endpoint })
	if i < 0 {
		l.list = append(l.list, t)
	} else if !errors.Is(t.Err, context.DeadlineExceeded) { // that the call ran out of time says less
		l.list[i] = t
	}
}

// errStreamBroke is a connection error in the middle of a body.
var errStreamBroke = errors.New("connection broke")

// open starts to read an answer of any size. It tries other servers until one has begun to
// answer; a later failure is an error of the body. The caller closes the body.
func (c *Client) open(ctx context.Context, r request) (body io.ReadCloser, url string, err error) {
	r.slow = true // PD builds the whole answer before it sends the first byte
	err = c.failover(ctx, r, func(_ context.Context, base string, wait time.Duration) error {
		url = r.url(base)
		// Use the context of the caller, because the body is read after failover has
		// returned.
		resp, err := c.exchange(ctx, c.reads, base, r, wait) //nolint:bodyclose // the caller closes the body
		if err == nil {
			body = resp.Body
		}

		return err
	})

	return body, url, err
}

// slowest is the lowest average speed of an answer, in bytes a second.
const slowest = 4 << 10

// patientBody is the body of an answer of any size. It fails if no data arrives for some
// time, or if data arrives too slowly. Every byte extends the deadline a little, but never
// beyond its initial length.
type patientBody struct {
	io.ReadCloser
	cancel         context.CancelCauseFunc // of the exchange
	patience, left time.Duration
}

func (b *patientBody) Read(p []byte) (int, error) {
	start := time.Now()
	timer := time.AfterFunc(b.left, func() {
		b.cancel(fmt.Errorf("too little arrived for %v", b.patience))
	})

	n, err := b.ReadCloser.Read(p)
	timer.Stop()
	b.left = min(b.left-time.Since(start)+time.Duration(n)*time.Second/slowest, b.patience)

	if err == nil || err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		return n, err
	}

	return n, fmt.Errorf("%w: %w", errStreamBroke, err)
}

func (b *patientBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	return err
}

// newDecoder returns a decoder for large answers, which reads them token by token. It
// accepts what encoding/json accepts, because PD writes with that.
func newDecoder(r io.Reader) *jsontext.Decoder {
	return jsontext.NewDecoder(r, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// errStopped ends a list whose reader wants no more.
var errStopped = errors.New("stopped by the reader")

// readStream reads a list of any length while it arrives; see readList.
func (c *Client) readStream(ctx context.Context, r request, name string, element func(*jsontext.Decoder) error) error {
	body, url, err := c.open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()

	bounded := &io.LimitedReader{R: body, N: bodyLimit}
	d := newDecoder(bounded)

	err = readList(d, name, r.count, func() error {
		bounded.N = bodyLimit // for each element
		return element(d)
	})

	switch cause := context.Cause(ctx); {
	case err == nil || errors.Is(err, errStopped) || errors.Is(err, errShortList):
		return err
	case cause != nil:
		return fmt.Errorf("%s %s: %w", r.method, url, cause)
	case errors.Is(err, errStreamBroke):
		return fmt.Errorf("%s %s: %w", r.method, url, err)
	}

	return &DecodeError{r.method, url, err}
}

// batchSize is how many elements of a list are passed on at once.
const batchSize = 256

// stream reads a list of any length while it arrives, in batches that its reader must not
// keep. With raw set, elements have their JSON only.
func (c *Client) stream(ctx context.Context, r request, name string, raw bool) iter.Seq2[[]scanned, error] {
	return func(yield func([]scanned, error) bool) {
		batch := make([]scanned, 0, batchSize)
		err := c.readStream(ctx, r, name, func(d *jsontext.Decoder) error {
			batch = append(batch, scanned{})
			if err := batch[len(batch)-1].read(d, raw); err != nil {
				batch = batch[:len(batch)-1]
				return err
			}

			if len(batch) < batchSize {
				return nil
			}

			if !yield(batch, nil) {
				return errStopped
			}

			batch = batch[:0]

			return nil
		})
		if errors.Is(err, errStopped) || len(batch) > 0 && !yield(batch, nil) || err == nil {
			return
		}

		yield(nil, err)
	}
}

// read reads the next element of a stream: a region, or with raw its JSON.
func (s *scanned) read(d *jsontext.Decoder, raw bool) error {
	if !raw {
		return readListed(d, &s.Region, true)
	}

	text, err := d.ReadValue()
	s.text = bytes.Clone(text)

	return err
}

// readList reads a list in an answer, such as {"count":N,"regions":[...]}. element reads
// one element. A PD follower that passes an answer on can break off in the middle of a
// 200, and even append more. So the list must have as many elements as it says, and
// nothing may follow. counted can be nil; see request.count.
func readList(d *jsontext.Decoder, name string, counted func(int) error, element func() error) error {
	count, n := -1, -1
	err := readMembers(d, func(member []byte) (err error) {
		switch string(member) {
		case "count":
			if err = readNumber(d, &count); err != nil || counted == nil {
				return err
			}

			return counted(count)
		case name:
			n, err = readElements(d, element)
			return err
		}

		return d.SkipValue()
	})
	if err != nil {
		return err
	}

	if _, err := d.ReadToken(); !errors.Is(err, io.EOF) {
		return errors.New("more data behind it")
	}

	switch {
	case n < 0:
		return errors.New("no list of " + name + " in it")
	case count != n:
		return fmt.Errorf("count says %d %s, the list has %d", count, name, n)
	}

	return nil
}

// readMembers reads an object, or null. member reads the value of a name.
func readMembers(d *jsontext.Decoder, member func(name []byte) error) error {
	if d.PeekKind() == jsontext.KindNull {
		return d.SkipValue()
	}

	if _, err := readKind(d, jsontext.KindBeginObject); err != nil {
		return err
	}

	for d.PeekKind() == jsontext.KindString {
		name, err := d.ReadValue()
		if err != nil {
			return err
		}

		if err := member(name[1 : len(name)-1]); err != nil {
			return err
		}
	}

	_, err := d.ReadToken()

	return err
}

// readElements reads a list, or null, and returns the number of elements.
func readElements(d *jsontext.Decoder, element func() error) (n int, err error) {
	if d.PeekKind() == jsontext.KindNull {
		return 0, d.SkipValue()
	}

	if _, err := readKind(d, jsontext.KindBeginArray); err != nil {
		return 0, err
	}

	for ; d.PeekKind() != jsontext.KindEndArray; n++ {
		if err := element(); err != nil {
			return n, err
		}
	}

	_, err = d.ReadToken()

	return n, err
}

// readKind reads the next token, which must be of a kind.
func readKind(d *jsontext.Decoder, kind jsontext.Kind) (jsontext.Token, error) {
	token, err := d.ReadToken()
	switch {
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	case err == nil && token.Kind() != kind:
		err = unwanted(d, token.Kind(), fmt.Errorf("want %v", kind))
	}

	return token, err
}

// unwanted returns the error for the value that was read last.
func unwanted(d *jsontext.Decoder, got jsontext.Kind, err error) error {
	return fmt.Errorf("%v at %s: %w", got, d.StackPointer(), err)
}
