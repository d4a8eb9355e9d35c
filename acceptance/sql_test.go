package acceptance

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
)

// The table test.data has dataRegions Regions of about 3 MiB, each with keysPerRegion keys. The first
// loadedPerRegion keys of a Region are loaded at the start, and the writer inserts others.
const (
	dataRegions     = 48
	keysPerRegion   = 1 << 40
	loadedPerRegion = 224

	// These SQL expressions compute the value of a row from its key.
	loadedValue  = "repeat(md5(id), 512)"
	writtenValue = "repeat(md5(id), 32)"
)

// earlierKeys are the keys that the earlier scenarios of this run have inserted into the current cluster.
var earlierKeys []int64

func (c *cluster) connectTiDB() {
	config := mysql.NewConfig()
	config.User, config.Addr, config.DBName = "root", tidbAddress, "test"
	config.ReadTimeout = 5 * time.Minute
	config.Logger = &mysql.NopLogger{}

	connector, err := mysql.NewConnector(config)
	c.must(err)

	c.db = sql.OpenDB(connector)
	c.t.Cleanup(func() { c.db.Close() })
	c.must(retry(waitTimeout, c.db.Ping))
}

func (c *cluster) execSQL(format string, args ...any) {
	c.t.Helper()

	_, err := c.db.Exec(fmt.Sprintf(format, args...))
	c.must(err)
}

// loadedKeys returns the keys of the rows that loadData inserts.
func loadedKeys() []int64 {
	var keys []int64
	for i := range int64(dataRegions * loadedPerRegion) {
		keys = append(keys, i/loadedPerRegion*keysPerRegion+i%loadedPerRegion)
	}

	return keys
}

func (c *cluster) loadData() {
	c.logf("load the data")
	c.execSQL("set global tidb_enable_auto_analyze = off")
	c.execSQL("create table data (id bigint primary key clustered, value mediumblob)")
	c.execSQL("split table data between (0) and (%d) regions %d", dataRegions*keysPerRegion, dataRegions)

	for keys := range slices.Chunk(loadedKeys(), loadedPerRegion) {
		var rows []string
		for _, key := range keys {
			rows = append(rows, fmt.Sprintf("(%d, %s)", key, loadedValue))
		}

		c.execSQL("insert into data (id, value) values %s", strings.Join(rows, ","))
	}

	// An idle Region hibernates, and can do so before it has reported its size.
	defer c.startWriter().stop()

	s := c.storeIn("z1")
	c.waitUntil("PD has the sizes of the Regions", func() bool { return s.countLimitedRegions() >= dataRegions*7/8 })
}

// A writer inserts up to ten rows per second, spread over all Regions of the table.
type writer struct {
	stop func()

	mu        sync.Mutex
	keys      []int64
	latencies []time.Duration // of the acknowledged inserts
	failures  int
}

func (c *cluster) startWriter() *writer {
	ctx, cancel := context.WithCancel(context.Background())
	w := &writer{}

	var running sync.WaitGroup

	running.Go(func() {
		for ctx.Err() == nil {
			if err := w.insert(ctx, c.db); err != nil {
				fmt.Fprintln(c.transcript, "writer:", err)
			}

			time.Sleep(100 * time.Millisecond)
		}
	})

	w.stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(w.stop)

	return w
}

func (w *writer) insert(ctx context.Context, db *sql.DB) error {
	key := rand.Int64N(dataRegions * keysPerRegion)
	started := time.Now()
	_, err := db.ExecContext(ctx, fmt.Sprintf("insert into data (id, value) values (%d, %s)", key, writtenValue))

	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case err == nil:
		w.keys = append(w.keys, key)
		w.latencies = append(w.latencies, time.Since(started))
	case ctx.Err() == nil:
		w.failures++
		return err
	}

	return nil
}

// count returns the number of acknowledged inserts.
func (w *writer) count() int { return len(w.acknowledgedKeys()) }

func (w *writer) acknowledgedKeys() []int64 {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clone(w.keys)
}

// latenciesAfter returns the latencies of the acknowledged inserts, except the first n.
func (w *writer) latenciesAfter(n int) []time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clone(w.latencies[n:])
}

// waitForInserts waits until n more inserts have been acknowledged.
func (c *cluster) waitForInserts(n int) {
	c.t.Helper()

	want := c.writer.count() + n
	c.waitUntil(fmt.Sprintf("%d more inserts are acknowledged", n), func() bool { return c.writer.count() >= want })
}
