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

	"dyno/internal/backup"
)

// store is a backup.Place in memory that is slow, refuses, and loses answers.
type store struct {
	t *trace

	mu      sync.Mutex // guards what follows
	rng     *rand.Rand
	objects map[string][]byte
	served  bool // a client has got a record of a restored topic
}

var errStore = errors.New("the store fails")

// answer takes its time, and fails now and then.
func (s *store) answer(ctx context.Context) error {
	s.mu.Lock()
	wait, fails := time.Duration(s.rng.IntN(200))*time.Millisecond, s.rng.IntN(50) == 0
	s.mu.Unlock()
	if pause(ctx, wait); fails {
		return errStore
	}
	return ctx.Err()
}

// Put implements backup.Place.
func (s *store) Put(ctx context.Context, name string, data []byte) error {
	if err := s.answer(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	s.objects[name] = append([]byte(nil), data...)
	s.mu.Unlock()
	return s.answer(ctx)
}

// Get implements backup.Place.
func (s *store) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := s.answer(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.served && strings.HasPrefix(name, "records/") {
		s.t.violation("a restored topic was read before %s was there", name)
	}
	data := s.objects[name]
	return append([]byte(nil), data[:min(int64(len(data)), limit)]...), nil
}

// List implements backup.Place.
func (s *store) List(ctx context.Context, prefix string) (map[string]int64, error) {
	if err := s.answer(ctx); err != nil {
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

// copied is a backup that has ended well, and what clients had been told before it began.
type copied struct {
	*backup.Manifest
	acked   map[place]string
	offsets map[string]map[part]int64 // by group
}

// end is where the backup of a partition ends.
func (c *copied) end(p part) int64 {
	for _, t := range c.Topics {
		if t.Name == p.topic {
			return t.Partitions[p.partition].End
		}
	}
	return 0
}

// backUps takes one backup after the other until ctx ends. Some are cut off.
func (r *run) backUps(ctx context.Context) {
	for rng := r.chance(7); ctx.Err() == nil; {
		pause(ctx, time.Duration(rng.IntN(10_000))*time.Millisecond)
		once, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(20_000))*time.Millisecond)
		if err := r.backUp(once); err != nil {
			r.t.note("backup: %v", err)
		}
		cancel()
	}
}

func (r *run) backUp(ctx context.Context) (err error) {
	r.facts.mu.Lock()
	c, rewinds := &copied{acked: maps.Clone(r.facts.acked), offsets: map[string]map[part]int64{}}, r.facts.rewinds
	r.facts.mu.Unlock()
	for _, g := range groups {
		c.offsets[g], _ = r.facts.committed(g)
	}
	c.Manifest, _, err = backup.Backup(ctx, r.store, backup.Source{Client: r.options(r.machine()), Topics: []string{"a", "b"}, ObjectBytes: 32 << 10})
	if err != nil {
		return err
	}
	pause(context.Background(), 200*time.Millisecond) // who went back may hear of it later
	if _, now := r.facts.committed(""); now != rewinds {
		c.offsets = nil
	}
	r.facts.count(&r.facts.counts.Backups)
	r.t.note("backup %s", c.Name)
	r.copied = c
	return nil
}

// restore brings the last backup into a new cluster of another size, while things fail and clients wait
// for the topics.
func (r *run) restore() error {
	rng := r.chance(8)
	size := 2 + rng.IntN(3)
	if size >= len(r.c.founders) {
		size++
	}
	c, err := newCluster(r.cfg.Seed+1<<32, size, r.t)
	if err != nil {
		return err
	}
	r.c = c
	defer c.close()
	if err := c.serve(r.patience(), c.founders); err != nil {
		return fmt.Errorf("first start: %w", err)
	}
	r.upgrade(r.patience(), 1)
	cl, err := r.client(r.machine(), kgo.ConsumeTopics("a", "b"), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)

	ctx, calm := context.WithTimeout(context.Background(), r.cfg.Length/2)
	defer calm()
	var beside sync.WaitGroup
	beside.Go(func() { r.fail(ctx); r.mend() })
	beside.Go(func() { r.await(cl) })
	err = eventually(r.patience(), func() error {
		once, cancel := context.WithTimeout(context.Background(), time.Duration(1000+rng.IntN(20_000))*time.Millisecond)
		defer cancel()
		h := r.machine()
		_, err := backup.Restore(once, r.store, backup.Target{Client: r.options(h, losingAnswers(h)), Backup: r.copied.Name})
		if r.t.note("restore: %v", err); err != nil && strings.Contains(err.Error(), "has these topics already: a, b") {
			return nil // it was cut off before it heard that it had opened the last one
		}
		return err
	})
	calm()
	beside.Wait()
	if err != nil {
		return err
	}
	r.facts.count(&r.facts.counts.Restores)
	return r.restored()
}

// losingAnswers breaks the connections of a client behind every fourth Produce request, which arrives.
func losingAnswers(h *host) kgo.Opt {
	sent := new(atomic.Int64)
	return kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := dial(ctx, h, addr)
		if err != nil {
			return nil, err
		}
		return breaking{c, sent}, nil
	})
}

type breaking struct {
	net.Conn
	sent *atomic.Int64
}

// Write takes one request: its length, its API key, the rest.
func (b breaking) Write(p []byte) (int, error) {
	n, err := b.Conn.Write(p)
	if err == nil && kmsg.Key(binary.BigEndian.Uint16(p[4:])) == kmsg.Produce && b.sent.Add(1)%4 == 0 {
		pause(context.Background(), 50*time.Millisecond)
		err = b.Close()
	}
	return n, err
}

// await is a client that has been started too early: it writes to each partition, and reads.
func (r *run) await(cl *kgo.Client) {
	ctx := r.patience()
	for _, p := range r.parts {
		cl.Produce(ctx, &kgo.Record{Topic: p.topic, Partition: p.partition, Value: []byte("98/0/")}, func(rec *kgo.Record, err error) {
			if err != nil || rec.Offset != r.copied.end(p) {
				r.t.violation("%v is restored to offset %d, and a producer that waited got %d: %v", p, r.copied.end(p), rec.Offset, err)
			}
		})
	}
	for ctx.Err() == nil && cl.PollFetches(ctx).NumRecords() == 0 {
		pause(ctx, 100*time.Millisecond)
	}
	r.store.mu.Lock()
	r.store.served = true
	r.store.mu.Unlock()
	if err := cl.Flush(ctx); err != nil {
		r.t.violation("a producer waits for restored topics: %v", err)
	}
}

// restored wants the new cluster to begin as the old one did, at least as far as clients knew it
// before the backup.
func (r *run) restored() error {
	ctx := r.patience()
	if err := r.c.serve(ctx, r.c.founders); err != nil {
		return err
	}
	if err := eventually(ctx, func() error { return r.settled(ctx) }); err != nil {
		return fmt.Errorf("the cluster does not settle: %w", err)
	}
	for at := range r.copied.acked {
		if at.offset >= r.copied.end(at.part) {
			return fmt.Errorf("%v was acknowledged before the backup, which ends at %d", at, r.copied.end(at.part))
		}
	}
	for _, p := range r.parts {
		there, err := r.records(ctx, p, r.copied.end(p))
		if err != nil {
			return err
		}
		r.facts.compare(p, there, r.copied.end(p))
		if err := r.same(ctx, p); err != nil {
			return err
		}
	}
	for g, want := range r.copied.offsets {
		var got kadm.OffsetResponses
		if err := eventually(ctx, func() (err error) { got, err = r.admin.FetchOffsets(ctx, g); return err }); err != nil {
			return fmt.Errorf("offsets of group %s: %w", g, err)
		}
		for p, o := range want {
			if at, _ := got.Lookup(p.topic, p.partition); at.At < o || at.At > r.copied.end(p) {
				return fmt.Errorf("group %s is at %d of %d of %v, and was at %d before the backup", g, at.At, r.copied.end(p), p, o)
			}
		}
	}
	return nil
}
