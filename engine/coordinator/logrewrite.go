package coordinator

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"dyno/engine/ids"
)

const (
	// The log is compacted once it has at least compactBytesMin bytes and is at least compactRatio times as large as it
	// was after the last compaction.
	compactRatio    = 4
	compactBytesMin = 1 << 20
	// compactBatch is the approximate number of bytes that one compaction step rewrites. Each step blocks requests.
	compactBatch = 256 << 10
	// compactTimeout limits how long a compaction waits for its records to be committed.
	compactTimeout = 30 * time.Second
)

// mayRewrite reports whether the shard compacts its own log. It does so below cluster level 8. A rewrite would cut off
// the offsets of an open transaction, or put an older offset after them. mu must be held.
func (s *Shard) mayRewrite() bool {
	log, ok := s.cfg.Log.(CompactedLog)
	return !s.transactional && (!ok || !log.Compacted())
}

var errRewriteEnded = errors.New("the node now compacts the log by key")

// compact appends the current value of every key and deletes the older records, if most of the log is superseded.
//
// Each key is rewritten with its latest value, including a value whose append is still pending. Requests may therefore
// run between two steps: any record that they change or create is appended after the truncation point.
func (s *Shard) compact() error {
	s.mu.Lock()
	due := s.state == nil && s.mayRewrite() && s.written >= max(compactBytesMin, compactRatio*s.liveBytes)
	before := s.written
	s.mu.Unlock()
	if !due {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, compactTimeout)
	defer cancel()
	cut, names, err := s.rewrite(ctx, nil)
	for len(names) > 0 && err == nil {
		_, names, err = s.rewrite(ctx, names)
	}
	if err == nil {
		err = s.cfg.Log.Cut(ctx, cut)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.written += before
		if errors.Is(err, errRewriteEnded) {
			return nil
		}
		return err
	}
	s.liveBytes = s.written
	return nil
}

// rewrite performs one compaction step. It takes groups from the front of the names list and appends their records,
// about compactBatch bytes in total. It returns the offset of the first batch and the remaining groups. If the list is
// nil, rewrite starts a new compaction of all groups.
func (s *Shard) rewrite(ctx context.Context, names []string) (at ids.Offset, left []string, err error) {
	s.mu.Lock()
	if s.state != nil { // A stopped shard has dropped its groups, so truncating the log would lose them.
		defer s.mu.Unlock()
		return 0, nil, s.state
	}
	if !s.mayRewrite() {
		defer s.mu.Unlock()
		return 0, nil, errRewriteEnded
	}
	r := &rewriter{s: s, w: newBatch(s.cfg.NowMS()), written: make(chan error, 1)}
	if names == nil {
		s.written = 0
		names = slices.Sorted(maps.Keys(s.groups))
		r.add(groupKey(""), nil) // a no-op record provides an offset for the truncation even if there are no groups
		for key, value := range s.foreign {
			r.add([]byte(key), value)
		}
	}
	for len(names) > 0 && r.batches == 0 {
		if g := s.groups[names[0]]; g != nil {
			g.write(r)
		}
		names = names[1:]
	}
	r.flush()
	r.end(nil)
	s.mu.Unlock()
	select {
	case err := <-r.written:
		return r.base, names, err
	case <-ctx.Done():
		return 0, nil, ctx.Err()
	}
}

// rewriter collects a compaction's records into batches and appends them to the log. The shard's mutex must be held.
type rewriter struct {
	s       *Shard
	w       *batch
	base    ids.Offset // offset of the first batch that was appended
	batches int
	ended   int // number of calls to rewriter.end so far
	err     error
	written chan error // capacity 1; receives the overall result of the appends
}

func (r *rewriter) add(key, value []byte) {
	r.w.add(key, value)
	if len(r.w.b) >= compactBatch {
		r.flush()
	}
}

func (r *rewriter) flush() {
	if r.w.n == 0 {
		return
	}
	first := r.batches == 0
	r.batches++
	err := r.s.append(r.w, func(base ids.Offset, err error) {
		if first {
			r.base = base
		}
		r.end(err)
	})
	if err != nil {
		r.end(err)
	}
	r.w = newBatch(r.w.nowMS)
}

// end counts a completed append. It is called once per batch, and once more after Shard.rewrite has added all records.
// The last call sends the first error, or nil, to r.written.
func (r *rewriter) end(err error) {
	r.err = cmp.Or(r.err, err)
	r.ended++
	if r.ended == r.batches+1 {
		r.written <- r.err
	}
}

// write adds the records that describe the group's current state and offsets to r.
func (g *group) write(r *rewriter) {
	if g.stored != nil {
		r.add(groupKey(g.name), g.stored)
	}
	if g.savedEpoch != 0 {
		r.add(epochKey(g.name), g.epochRecord())
	}
	for id, m := range g.consumers {
		r.add(consumerKey(g.name, id), m.record())
	}
	for p, o := range g.offsets.all {
		if g.unwritten[p] == nil {
			r.add(offsetKey(g.name, p), o.record())
		}
	}
	for p, o := range g.unwritten { // The new record supersedes the pending record, so it needs the same value.
		if !o.isTombstone() {
			r.add(offsetKey(g.name, p), o.record())
		}
	}
}
