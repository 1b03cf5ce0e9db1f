package loadgen

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These are the values of Config.Isolation.
const (
	ReadCommitted   = "read_committed"
	ReadUncommitted = "read_uncommitted"
)

const (
	commitEveryDefault = 100 * time.Millisecond
	commitEveryMax     = 10 * time.Minute // below Kafka's default transaction.max.timeout.ms
)

var (
	errRecordFailed = errors.New("a record was not acknowledged")
	readCommitted   = kgo.FetchIsolationLevel(kgo.ReadCommitted())
)

func (c *Config) validateTransactions() error {
	switch {
	case c.Isolation != "" && c.Isolation != ReadCommitted && c.Isolation != ReadUncommitted:
		return usage("isolation %q: want %s or %s", c.Isolation, ReadCommitted, ReadUncommitted)
	case c.Isolation != "" && c.Consumers == 0:
		return usage("--isolation applies only to consumers: add --consumers, --groups or --read")
	case !c.Transactions && (c.CommitEvery != 0 || c.AbortShare != 0):
		return usage("--commit-every and --abort-share have no effect without --transactions")
	case !c.Transactions:
		return nil
	case c.CommitEvery < time.Millisecond || c.CommitEvery > commitEveryMax:
		return usage("commit interval %v: want 1ms to %v", c.CommitEvery, commitEveryMax)
	case !(c.AbortShare >= 0 && c.AbortShare <= 1):
		return usage("abort share %v: want 0 to 1", c.AbortShare)
	case c.Acks != AcksAll || c.System != nil:
		return usage("transactions need the Kafka protocol and --acks all")
	case c.ClosedLoop > 0:
		return usage("transactions and --closed-loop exclude each other: use --rate or --saturate")
	case c.VerifyLive && c.Isolation == ReadUncommitted:
		return usage("--verify-live reads transactions with %s: omit --isolation, or use --verify", ReadCommitted)
	}
	return nil
}

// readsCommitted reports whether the consumers skip the records of aborted transactions.
func (c *Config) readsCommitted() bool {
	return c.Isolation == ReadCommitted || c.Isolation == "" && c.Transactions
}

// Transactions describes the transactions of a run. The three outcomes cover the whole run.
type Transactions struct {
	Committed int64 `json:"committed"`
	// Aborted counts the transactions that were aborted on purpose, or because one of their records failed.
	Aborted int64 `json:"aborted"`
	// Unknown counts the transactions whose commit failed or got no response. They may or may not be committed.
	Unknown int64 `json:"unknown"`
	// Excluded counts the acknowledged records of the timed window that the throughput excludes, because their
	// transactions were aborted or have an unknown outcome.
	Excluded int64 `json:"excluded_records"`
	// Commit is the latency of the successful commits after the warm-up. A producer asks for a commit once all records
	// of the transaction are acknowledged, so the latency does not include the wait for these acknowledgements.
	Commit *Quantiles `json:"commit_ns"`
}

// acceptedRate returns the records/s of a transactional run, including the records that were not committed.
func (r *Result) acceptedRate() float64 {
	return float64(r.Detail.Confirmed+r.Detail.Transactions.Excluded) / max(r.Detail.Window.Seconds(), 1e-9)
}

func (t *Transactions) write(w io.Writer) {
	if t != nil {
		fmt.Fprintf(w, "transactions\t%d committed, %d aborted, %d unknown; the throughput excludes %d records\n",
			t.Committed, t.Aborted, t.Unknown, t.Excluded)
	}
}

// commitLatencies collects the commit latencies of all producers of a process.
type commitLatencies struct {
	mu sync.Mutex
	histogram
}

func (c *commitLatencies) record(ns int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.h == nil {
		c.h = newHist()
	}
	_ = c.h.RecordValue(min(max(ns, 0), histHigh)) // the value is within the histogram's range
}
