package aging

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"dyno/internal/sleep"
)

// Cluster says how to reach the brokers.
type Cluster struct {
	Addrs []string // broker n has the address Addrs[n-1]
	Dial  func(ctx context.Context, addr string) (net.Conn, error)
}

// Load runs a plan against a cluster. It is not safe for concurrent use.
type Load struct {
	plan    Plan
	cluster Cluster
	rng     *rand.Rand
	conns   map[string]*conn // by address
	topics  []*topic
	visited []*partition // the partitions that visitors write to
	guests  []*topic     // the short-lived topics that exist, oldest first
	filler  []byte       // random bytes for values
	names   int          // how many names were handed out
	due     time.Time    // when the next round may start
	counts  Counts
}

// Counts says what a load has done so far.
type Counts struct {
	Rounds, Visitors, Retries int
	Records, Bytes            int64 // acknowledged
}

// ErrLost means that an acknowledged record is missing or has changed.
var ErrLost = errors.New("an acknowledged record is lost")

// errBehind accompanies ErrLost if a replica ends before the record. A former leader still answers fetches as a
// follower, and may not have the record yet. The record counts as lost only if it stays missing for retryTimeout.
var errBehind = errors.New("the replica ends before it")

const (
	retryPause = 100 * time.Millisecond
	// retryTimeout is how long a step may keep failing.
	retryTimeout = 2 * time.Minute
	// valueBytesMax limits Topic.ValueBytes.
	valueBytesMax = 256 << 10
)

// Start creates the plan's topics. The caller must call Close, even after an error.
func Start(ctx context.Context, plan Plan, cluster Cluster) (*Load, error) {
	l := &Load{plan: plan, cluster: cluster, rng: rand.New(rand.NewPCG(plan.Seed, 0x10ad)), conns: map[string]*conn{},
		filler: make([]byte, 2*valueBytesMax)}
	for i := range l.filler {
		l.filler[i] = byte(l.rng.Uint32())
	}
	for _, described := range plan.Topics {
		t := newTopic(described)
		l.topics = append(l.topics, t)
		if t.Visited {
			l.visited = append(l.visited, t.partitions...)
		}
		if err := l.createTopic(ctx, t); err != nil {
			return l, err
		}
	}
	return l, nil
}

// ChangeMetadata changes the cluster's metadata the given number of times, by setting the default quota of client ids.
// That fills a history of recent changes much sooner than the visitors would.
func (l *Load) ChangeMetadata(ctx context.Context, times int) (err error) {
	for ; times > 0 && err == nil; times-- {
		err = l.setQuota(ctx, nil, false)
	}
	return err
}

// Close closes the load's connections. A later call of another method opens new connections.
func (l *Load) Close() {
	for _, addr := range slices.Sorted(maps.Keys(l.conns)) {
		_ = l.conns[addr].Close() // the broker may have closed the connection
	}
	clear(l.conns)
}

// Counts returns the counts.
func (l *Load) Counts() Counts { return l.counts }

// Round waits until the next round is due, and runs it. A round that is late does not make later rounds start earlier.
func (l *Load) Round(ctx context.Context) error {
	if !sleep.For(ctx, time.Until(l.due)) {
		return ctx.Err()
	}
	l.due = time.Now().Add(l.plan.Round)
	l.counts.Rounds++
	if err := l.write(ctx, l.dueBatches()); err != nil {
		return err
	}
	if err := l.retry(ctx, l.trim); err != nil {
		return err
	}
	if err := l.retry(ctx, l.readSome); err != nil {
		return err
	}
	return l.admitVisitors(ctx)
}

// retry calls a step until it succeeds. After a failure, the load forgets its connections and the leaders.
func (l *Load) retry(ctx context.Context, step func(context.Context) error) error {
	for deadline := time.Now().Add(retryTimeout); ; l.counts.Retries++ {
		err := step(ctx)
		if err == nil || errors.Is(err, ErrLost) && !errors.Is(err, errBehind) {
			return err
		}
		if time.Now().After(deadline) || !sleep.For(ctx, retryPause) {
			return fmt.Errorf("round %d keeps failing: %w", l.counts.Rounds, err)
		}
		l.Close()
		for _, t := range slices.Concat(l.topics, l.guests) {
			for _, p := range t.partitions {
				p.leader = ""
			}
		}
	}
}

// newName returns a name that the load has never used. All names with one prefix have the same length.
func (l *Load) newName(prefix string) string {
	l.names++
	return fmt.Sprintf("%s-%07d", prefix, l.names)
}

// oneIn returns true with a probability of 1/n.
func (l *Load) oneIn(n int) bool { return l.rng.IntN(n) == 0 }
