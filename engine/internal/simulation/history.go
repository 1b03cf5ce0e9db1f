package simulation

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// history records the writes to the transactional and compacted topics, and what read_committed consumers have read.
// Each record has a header with its position in the writes field, so that a tombstone can be identified too.
type history struct {
	t               *trace
	clocks          *clocks
	deleteRetention time.Duration

	mu     sync.Mutex // guards the fields below, and the changing fields of each write and transaction
	writes []*write
	views  []*view        // the views that have not been checked yet
	ends   map[part]int64 // the offset after the highest offset that was acknowledged or read
	stable map[part]int64 // the offset after the highest offset that was read
	starts map[part]int64 // the log starts in the backup, once the backup is restored
}

// transaction is the outcome of a transaction, as far as clients know it.
type transaction struct {
	name    string
	outcome outcome
}

type outcome int

const (
	hidden    outcome = iota // the transaction is open or aborted, or its producer is fenced
	unknown                  // a commit was requested; if no consumer ever reads the transaction, it was aborted
	committed                // the commit was acknowledged, or a consumer has read a record of the transaction
)

// write is a record that a producer has sent.
type write struct {
	position   // the offset is -1 until the record is acknowledged or read
	key, value []byte
	txn        *transaction
	source     *write // the record of which this record is a copy, or nil
	sent       time.Time
}

func (w *write) String() string {
	return fmt.Sprintf("record %v (key %q, %d bytes, from %s)", w.position, w.key, len(w.value), w.txn.name)
}

// view is the result of reading the offsets [from, end) of one replica with read_committed.
type view struct {
	part
	node                int
	logStart, from, end int64
	highWatermark       int64
	records             []*write
	finished            time.Time
	trustedFrom         time.Time // wrong clocks may have expired the records that were sent before this time
}

func (v *view) String() string {
	return fmt.Sprintf("node %d served the offsets [%d, %d) of %v at %s", v.node, v.from, v.end, v.part,
		v.finished.Format("04:05.000000"))
}

// add records a write, and returns the record that the producer must send.
func (h *history) add(w *write) *kgo.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.offset, w.sent = -1, h.clocks.now()
	h.writes = append(h.writes, w)
	return &kgo.Record{Topic: w.topic, Partition: w.partition, Key: w.key, Value: w.value, Timestamp: w.sent,
		Headers: []kgo.RecordHeader{{Value: strconv.AppendInt(nil, int64(len(h.writes)-1), 10)}}}
}

// locate returns the write of a record that was acknowledged or read. It checks that the write has only one offset.
func (h *history) locate(rec *kgo.Record) *write {
	h.mu.Lock()
	defer h.mu.Unlock()
	number, _ := strconv.Atoi(string(rec.Headers[0].Value))
	w, at := h.writes[number], position{part{rec.Topic, rec.Partition}, rec.Offset}
	if w.offset < 0 {
		w.offset = at.offset
	}
	h.t.expect(durable, w.position == at && bytes.Equal(w.key, rec.Key) && bytes.Equal(w.value, rec.Value),
		"%v is also at %v, with key %q and %d bytes", w, at, rec.Key, len(rec.Value))
	h.ends[at.part] = max(h.ends[at.part], at.offset+1)
	return w
}

// read returns the write of a record that a read_committed consumer has received.
func (h *history) read(rec *kgo.Record) *write {
	w := h.locate(rec)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.t.expect(isolated, w.txn.outcome != hidden, "%v was read, but its transaction is open or aborted", w)
	w.txn.outcome = committed
	h.stable[w.part] = max(h.stable[w.part], w.offset+1)
	return w
}

// decide records what a producer knows about the outcome of its transaction.
func (h *history) decide(t *transaction, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o == hidden {
		h.t.expect(isolated, t.outcome != committed, "%s was aborted, but a consumer has read it", t.name)
	}
	t.outcome = o
}

func (h *history) end(p part) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ends[p]
}

func (h *history) stableEnds() map[part]int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.stable)
}

// newWrite returns a write with a random key and value. A third of the keys are updated throughout the run. The other
// keys are used for only a few seconds, so that their last records grow old.
func newWrite(rng *rand.Rand, p part, t *transaction) *write {
	key := int64(rng.IntN(30))
	if rng.IntN(3) > 0 {
		key += time.Now().UnixMilli() / 100 % 10_000
	}
	w := &write{position: position{part: p}, key: fmt.Append(nil, key), txn: t}
	if rng.IntN(4) > 0 {
		w.value = fmt.Appendf(nil, "%x%0*d", rng.Uint64(), rng.IntN(600), 0)
	}
	return w
}

// The remaining methods run after all clients have stopped and every replica has been read to its end. The outcome of
// each transaction is then known, because each transaction has a record in a topic that is not compacted.

// checkViews checks the views that were taken since the last call.
func (h *history) checkViews() {
	for _, v := range h.views {
		h.checkView(v)
	}
	h.views = nil
}

// checkView checks that a view has every committed record that neither compaction nor retention may remove, and that
// the view has no key without the key's last record.
func (h *history) checkView(v *view) {
	present := map[*write]bool{}
	keys := map[string]*write{}
	last := map[string]*write{}
	for _, w := range v.records {
		present[w], keys[string(w.key)] = true, w
	}
	for _, w := range h.writes {
		if w.part != v.part || w.txn.outcome != committed || w.offset >= v.end {
			continue
		}
		if !v.compacted() && w.offset >= v.from {
			h.t.expect(atomicCommit, present[w], "%v: the committed %v is missing", v, w)
		}
		if other := last[string(w.key)]; v.compacted() && (other == nil || other.offset < w.offset) {
			last[string(w.key)] = w
		}
	}
	for key, w := range last {
		age, timed := v.finished.Sub(w.sent), !w.sent.Before(v.trustedFrom)
		withinRetention := timed && age < retention
		if v.topic == expiringTopic && w.value != nil && withinRetention {
			h.t.expect(retained, present[w] || w.offset >= v.logStart, "%v: %v has expired after %v", v, w, age)
		}
		switch {
		case w.offset < v.from:
		case w.value != nil:
			h.t.expect(keysKept, present[w], "%v: %v is the last record of its key, and is missing", v, w)
		case timed && age < h.deleteRetention:
			h.t.expect(tombstonesKept, present[w], "%v: the tombstone %v was removed after %v", v, w, age)
		case !present[w]:
			h.t.expect(keysStayDeleted, keys[key] == nil, "%v: the tombstone %v is missing, and %v is back", v, w,
				keys[key])
		}
	}
}

// checkCopies checks that the copiers have committed exactly one copy of each record that is below the committed offset
// of their group, and no copy of any other record.
func (h *history) checkCopies(p part, groupOffset int64) {
	copies := map[*write]int{}
	for _, w := range h.writes {
		if w.txn.outcome == committed {
			copies[w.source]++
		}
	}
	for _, w := range h.writes {
		want := 0
		if w.txn.outcome == committed && w.offset < groupOffset {
			want = 1
		}
		if w.part == p && want+copies[w] > 0 {
			h.t.expect(exactlyOnce, copies[w] == want, "%v has %d committed copies, and the group's offset is %d", w,
				copies[w], groupOffset)
		}
	}
}
