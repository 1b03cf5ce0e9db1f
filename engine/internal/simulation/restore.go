package simulation

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/backup"
	"dyno/internal/sleep"
)

// store is an in-memory backup.Place that injects latency and errors. A Put may fail after it has stored the object.
type store struct {
	t *trace

	mu      sync.Mutex // guards the fields below
	rng     *rand.Rand
	objects map[string][]byte
	served  bool // a client has consumed a record of a restored topic
}

var errStore = errors.New("injected store failure")

// roundTrip simulates a request's latency by waiting for a random time. One call in 50 fails.
func (s *store) roundTrip(ctx context.Context) error {
	s.mu.Lock()
	wait, fails := time.Duration(s.rng.IntN(200))*time.Millisecond, s.rng.IntN(50) == 0
	s.mu.Unlock()
	sleep.For(ctx, wait)
	if fails {
		return errStore
	}
	return ctx.Err()
}

// Put implements backup.Place.
func (s *store) Put(ctx context.Context, name string, data []byte) error {
	if err := s.roundTrip(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	s.objects[name] = append([]byte(nil), data...)
	s.mu.Unlock()
	return s.roundTrip(ctx)
}

// Get implements backup.Place.
func (s *store) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := s.roundTrip(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if strings.HasPrefix(name, "records/") {
		s.t.expect(restoreExclusive, !s.served, "a restored topic was served before object %s was restored", name)
	}
	data := s.objects[name]
	return append([]byte(nil), data[:min(int64(len(data)), limit)]...), nil
}

// List implements backup.Place.
func (s *store) List(ctx context.Context, prefix string) (map[string]int64, error) {
	if err := s.roundTrip(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := map[string]int64{}
	for name, data := range s.objects {
		if strings.HasPrefix(name, prefix) {
			list[name] = int64(len(data))
		}
	}
	return list, nil
}

// completedBackup is a successful backup, with the records and offsets that were acknowledged before the backup began.
type completedBackup struct {
	*backup.Manifest
	acked   map[position]string
	offsets map[string]map[part]int64 // by group
	// stable holds the offset up to which each transactional and compacted partition had been read. It is nil if the
	// backup lacks those topics.
	stable map[part]int64
}

// end returns the end offset of a partition in the backup.
func (c *completedBackup) end(p part) int64 {
	for _, t := range c.Topics {
		if t.Name == p.topic {
			return t.Partitions[p.partition].End
		}
	}
	return 0
}

// takeBackups takes backups until ctx is done. A random timeout interrupts some of the backups.
func (r *run) takeBackups(ctx context.Context) {
	for rng := r.newRand(7); ctx.Err() == nil; {
		sleep.For(ctx, time.Duration(rng.IntN(10_000))*time.Millisecond)
		once, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(20_000))*time.Millisecond)
		if err := r.backUp(once); err != nil {
			r.t.note("backup: %v", err)
		}
		cancel()
	}
}

func (r *run) backUp(ctx context.Context) (err error) {
	r.facts.mu.Lock()
	c := &completedBackup{acked: maps.Clone(r.facts.acked), offsets: map[string]map[part]int64{}}
	rewinds := r.facts.rewinds
	r.facts.mu.Unlock()
	for _, g := range groups {
		c.offsets[g], _ = r.facts.committed(g)
	}
	topics := []string{"a", "b"}
	if r.history != nil {
		topics = append(topics, ledgerTopic, copyTopic, compactedTopic, expiringTopic)
		c.stable = r.history.stableEnds()
	}
	c.Manifest, _, err = backup.Backup(ctx, r.store,
		backup.Source{Client: r.clientOptions(r.newHost()), Topics: topics, ObjectBytes: 32 << 10})
	if err != nil {
		return err
	}
	// The response to a commit that lowered an offset may still be in flight, so wait for it.
	sleep.For(context.Background(), 200*time.Millisecond)
	if _, now := r.facts.committed(""); now != rewinds {
		c.offsets = nil
	}
	r.facts.count(&r.facts.counts.Backups)
	r.t.note("backup %s", c.Name)
	r.lastBackup = c
	return nil
}

// ensureBackup takes a backup, unless a backup with committed transactions has succeeded during the faults.
func (r *run) ensureBackup() error {
	if r.lastBackup != nil && r.lastBackup.stable[ledgerParts[0]] > 0 {
		return nil
	}
	ctx := r.timeout()
	return eventually(ctx, func() error { return r.backUp(ctx) })
}

// restore restores the last backup into a new cluster whose size differs from that of the original cluster. Meanwhile
// faults are injected for the given time, and a client is already waiting for the topics.
func (r *run) restore(faultsFor time.Duration) error {
	rng := r.newRand(8)
	size := 2 + rng.IntN(3)
	if size >= len(r.c.founders) {
		size++
	}
	c, err := newCluster(r.cfg.Seed+1<<32, size, r.t)
	if err != nil {
		return err
	}
	r.t.note("restore into %d nodes", size)
	c.clocks = r.c.clocks
	c.configs = r.c.configs
	c.limits = r.c.limits
	r.c = c
	defer c.close()
	if err := c.serve(r.timeout(), c.founders); err != nil {
		return fmt.Errorf("first start of the cluster failed: %w", err)
	}
	r.upgrade(r.timeout(), 1)
	cl, err := r.newClient(r.newHost(), kgo.ConsumeTopics("a", "b"), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)

	ctx, stopFaults := context.WithTimeout(context.Background(), faultsFor)
	defer stopFaults()
	var background sync.WaitGroup
	background.Go(func() { r.injectFaults(ctx); r.clearFaults() })
	background.Go(func() { r.runEarlyClient(cl) })
	err = eventually(r.timeout(), func() error {
		once, cancel := context.WithTimeout(context.Background(), time.Duration(1000+rng.IntN(20_000))*time.Millisecond)
		defer cancel()
		h := r.newHost()
		_, err := backup.Restore(once, r.store,
			backup.Target{Client: r.clientOptions(h, dropResponses(h)), Backup: r.lastBackup.Name})
		r.t.note("restore: %v", err)
		if err != nil && strings.Contains(err.Error(), "has these topics already: a, b") {
			return nil // an earlier attempt finished the restore, but did not receive the last response
		}
		return err
	})
	stopFaults()
	background.Wait()
	if err != nil {
		return err
	}
	r.facts.count(&r.facts.counts.Restores)
	if err := r.verifyRestore(); err != nil || r.lastBackup.stable == nil {
		return err
	}
	return r.t.check(historyRestored, r.verifyRestoredHistory())
}

// verifyRestoredHistory checks the restored transactional and compacted topics.
func (r *run) verifyRestoredHistory() error {
	r.history.starts = map[part]int64{}
	for _, t := range r.lastBackup.Topics {
		for i, p := range t.Partitions {
			r.history.starts[part{t.Name, int32(i)}] = p.Start
		}
	}
	for _, p := range historyParts {
		end := r.lastBackup.end(p)
		if stable := r.lastBackup.stable[p]; end < stable {
			return fmt.Errorf("%v was read up to offset %d before the backup, which ends at offset %d", p, stable, end)
		}
		r.history.ends[p] = end
	}
	return r.verifyViews(r.timeout(), historyParts)
}

// dropResponses returns a client option that closes the connection after every fourth Produce request. The request is
// delivered, but the client never reads the response.
func dropResponses(h *host) kgo.Opt {
	sent := new(atomic.Int64)
	return kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := dial(ctx, h, addr)
		if err != nil {
			return nil, err
		}
		return droppingConn{c, sent}, nil
	})
}

type droppingConn struct {
	net.Conn
	sent *atomic.Int64
}

// Write expects p to be one whole request: a 4-byte length, the API key, and the remaining bytes.
func (b droppingConn) Write(p []byte) (int, error) {
	n, err := b.Conn.Write(p)
	if err == nil && kmsg.Key(binary.BigEndian.Uint16(p[4:])) == kmsg.Produce && b.sent.Add(1)%4 == 0 {
		sleep.For(context.Background(), 50*time.Millisecond)
		err = b.Close()
	}
	return n, err
}

// runEarlyClient produces to every partition and consumes while the restore is still running. Each produced record must
// be appended directly after the restored records.
func (r *run) runEarlyClient(cl *kgo.Client) {
	ctx := r.timeout()
	for _, p := range r.parts {
		record := &kgo.Record{Topic: p.topic, Partition: p.partition, Value: []byte("98/0/")}
		cl.Produce(ctx, record, func(rec *kgo.Record, err error) {
			end := r.lastBackup.end(p)
			r.t.expect(restoreExclusive, err == nil && rec.Offset == end,
				"%v is restored to offset %d, but a waiting producer got offset %d: %v", p, end, rec.Offset, err)
		})
	}
	for ctx.Err() == nil && cl.PollFetches(ctx).NumRecords() == 0 {
		sleep.For(ctx, 100*time.Millisecond)
	}
	r.store.mu.Lock()
	r.store.served = true
	r.store.mu.Unlock()
	if err := cl.Flush(ctx); err != nil {
		r.t.violation("flush the producer that waited for the restore: %v", err)
	}
}

// verifyRestore checks that the new cluster has all records and group offsets that were acknowledged before the backup
// began.
func (r *run) verifyRestore() error {
	ctx := r.timeout()
	if err := r.settle(ctx); err != nil {
		return err
	}
	for at := range r.lastBackup.acked {
		if at.offset >= r.lastBackup.end(at.part) {
			return fmt.Errorf("record %v was acknowledged before the backup began, but the backup ends at offset %d",
				at, r.lastBackup.end(at.part))
		}
	}
	for _, p := range r.parts {
		there, err := r.readRecords(ctx, p, r.lastBackup.end(p))
		if err != nil {
			return err
		}
		r.facts.compare(p, there, r.lastBackup.end(p))
		if err := r.compareReplicas(ctx, p); err != nil {
			return err
		}
	}
	for g, want := range r.lastBackup.offsets {
		var got kadm.OffsetResponses
		fetch := func() (err error) { got, err = r.admin.FetchOffsets(ctx, g); return err }
		if err := eventually(ctx, fetch); err != nil {
			return fmt.Errorf("fetch offsets of group %s: %w", g, err)
		}
		for p, o := range want {
			if at, _ := got.Lookup(p.topic, p.partition); at.At < o || at.At > r.lastBackup.end(p) {
				return fmt.Errorf(
					"group %s has offset %d on %v, want %d (committed before the backup) to %d (end of the backup)",
					g, at.At, p, o, r.lastBackup.end(p))
			}
		}
	}
	return nil
}
