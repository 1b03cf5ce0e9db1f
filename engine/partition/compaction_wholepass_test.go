package partition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// keyed is a record of a compacted topic. An empty value is a tombstone.
type keyed struct {
	key, value string
	ms         int64
}

// keyedBatch encodes records. A producer other than NoProducer makes the batch transactional.
func keyedBatch(producer ids.ProducerID, epoch int16, seq int32, recs ...keyed) []byte {
	in := BatchInfo{LastOffsetDelta: int32(len(recs) - 1), BaseTimestampMS: recs[0].ms, Records: int32(len(recs)),
		ProducerID: producer, ProducerEpoch: epoch, BaseSequence: seq}
	if producer >= 0 {
		in.Attributes = attrTransactional
	}
	b := make([]byte, headerBytes)
	for i, r := range recs {
		kr := kmsg.Record{TimestampDelta64: r.ms - recs[0].ms, OffsetDelta: int32(i), Key: []byte(r.key),
			Headers: []kmsg.Header{{Key: "of", Value: []byte(r.key)}}}
		if r.value != "" {
			kr.Value = []byte(r.value)
		}
		kr.Length = int32(len(kr.AppendTo(nil)) - 1)
		b, in.MaxTimestampMS = kr.AppendTo(b), max(in.MaxTimestampMS, r.ms)
	}
	return in.seal(b)
}

// submit stamps and commits any batch, marker or carrier.
func (l *fakeLog) submit(data []byte, verifiedMS int64) (*Append, error) {
	a := &Append{VerifiedMS: verifiedMS, AppendTimeMS: -1}
	a.Data = data
	a.Bind()
	err := l.stamp(a)
	l.commit(len(l.stamped))
	return a, err
}

// clientDecompressor is shared by all reads, because each new decompressor builds its own zstd decoder.
var clientDecompressor = kgo.DefaultDecompressor()

// readCommitted reads a partition as franz-go does with read_committed. It fails unless the reader reaches the last
// stable offset.
func readCommitted(p *Partition, maxBytes int) (map[ids.Offset]keyed, error) {
	all := map[ids.Offset]keyed{}
	for at := p.Offsets().LogStart; at < p.Offsets().LastStable; {
		res, err := p.Read(ReadArgs{Offset: at, MaxBytes: maxBytes, One: true, Committed: true})
		if err != nil {
			return nil, err
		}
		rp := &kmsg.FetchResponseTopicPartition{RecordBatches: bytes.Join(res.Batches, nil)}
		for _, a := range res.Aborted {
			rp.AbortedTransactions = append(rp.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{
				ProducerID: int64(a.Producer), FirstOffset: int64(a.First)})
		}
		opts := kgo.ProcessFetchPartitionOpts{Offset: int64(at), IsolationLevel: kgo.ReadCommitted()}
		fp, next := kgo.ProcessFetchPartition(opts, rp, clientDecompressor, nil)
		if fp.Err != nil || ids.Offset(next) <= at {
			return nil, fmt.Errorf("the reader is stuck at offset %d: %w", at, fp.Err)
		}
		for _, r := range fp.Records {
			if len(r.Headers) != 1 || !bytes.Equal(r.Headers[0].Value, r.Key) {
				return nil, fmt.Errorf("offset %d has the headers %v", r.Offset, r.Headers)
			}
			all[ids.Offset(r.Offset)] = keyed{string(r.Key), string(r.Value), r.Timestamp.UnixMilli()}
		}
		at = ids.Offset(next)
	}
	return all, nil
}

// history runs random operations on a compacted partition with transactions, and knows what a consumer must see.
type history struct {
	*fakeLog
	rng       *rand.Rand
	nowMS     int64
	committed map[ids.Offset]keyed
	writers   [3]struct {
		seq  int32
		open map[ids.Offset]keyed
	}
	saved []byte // an earlier result of State
}

const testDeleteRetentionMS = 20_000

var compacting = Config{AbortedPerList: 2, Settings: Settings{
	RetentionMS: -1, RetentionBytes: -1, SegmentBytes: 1, Compact: true, DeleteRetentionMS: testDeleteRetentionMS,
	MaxCompactionLagMS: math.MaxInt64, MinDirtyRatio: 0.5,
}}

func (h *history) write() error {
	var recs []keyed
	for range 1 + h.rng.IntN(4) {
		r := keyed{key: fmt.Sprint("key ", h.rng.IntN(12)), ms: h.nowMS - h.rng.Int64N(500)}
		if h.rng.IntN(4) > 0 {
			r.value = fmt.Sprint("value ", h.rng.Int())
		}
		recs = append(recs, r)
	}
	data, into := keyedBatch(ids.NoProducer, -1, -1, recs...), h.committed
	if id := h.rng.IntN(6); id < len(h.writers) {
		w := &h.writers[id]
		if w.open == nil {
			w.open = map[ids.Offset]keyed{}
		}
		data, into, w.seq = keyedBatch(ids.ProducerID(id), 0, w.seq, recs...), w.open, w.seq+int32(len(recs))
	}
	data, _, err := Recompress(data, Codec(h.rng.IntN(3)*2), 0) // none, snappy or zstd
	if err != nil {
		return err
	}
	a, err := h.submit(data, h.nowMS)
	for i, r := range recs {
		into[a.Base+ids.Offset(i)] = r
	}
	return err
}

func (h *history) end() error {
	id, commit := h.rng.IntN(len(h.writers)), h.rng.IntN(2) == 0
	if commit {
		maps.Copy(h.committed, h.writers[id].open)
	}
	h.writers[id].open = nil
	_, err := h.submit(Marker{Producer: ids.ProducerID(id), Commit: commit, DecidedMS: h.nowMS}.Batch(), 0)
	if list := h.p.AbortedList(); list != nil && err == nil {
		_, err = h.submit(list, 0)
	}
	return err
}

func noPlan(int64, func(func([]byte) error) error) error { return nil }

var errInterrupted = errors.New("interrupted")

// clean runs a pass, during which producers keep writing. The pass ends after the given number of pieces.
func (h *history) clean(keyBytes int64, pieces int) error {
	err := h.p.Clean(Cleaning{
		PastMS: h.nowMS, NowMS: h.nowMS, KeyBytesMax: keyBytes, PieceBytes: 300,
		Pace: func(int) error { return nil }, Plan: noPlan,
		Append: func(carrier []byte) error {
			if pieces--; pieces < 0 {
				return errInterrupted
			}
			_, err := h.submit(carrier, 0)
			if keyBytes < 1000 && err == nil {
				err = h.write()
			}
			return err
		},
	})
	if errors.Is(err, errInterrupted) {
		return nil
	}
	return err
}

// restart replays the log on top of an earlier state. Each entry has only the bytes that a node keeps for a replay.
func (h *history) restart() (err error) {
	c, before := compacting, h.p.State()
	c.State = h.saved
	if h.p, err = New(c); err != nil {
		return err
	}
	h.p.Attach(h.fakeLog)
	heads := slices.Clone(h.entries)
	for i := range heads {
		heads[i].Data = heads[i].Data[:min(len(heads[i].Data), ReplayBytes)]
	}
	if err := h.p.Apply(heads); err != nil || !bytes.Equal(h.p.State(), before) {
		return errors.Join(err, errors.New("the replay leads to another state"))
	}
	h.lead()
	return nil
}

// check compares what a consumer reads with the history.
func (h *history) check() (map[ids.Offset]keyed, error) {
	got, err := readCommitted(h.p, 1+h.rng.IntN(2000))
	if err != nil {
		return nil, err
	}
	o, last := h.p.Offsets(), map[string]ids.Offset{}
	for at, r := range got {
		if r != h.committed[at] {
			return nil, fmt.Errorf("offset %d has %v, and the committed record is %v", at, r, h.committed[at])
		}
	}
	for at, r := range h.committed {
		if at >= o.LogStart && at < o.LastStable {
			last[r.key] = max(last[r.key], at)
		}
	}
	for at, r := range got {
		if _, kept := got[last[r.key]]; !kept {
			return nil, fmt.Errorf("offset %d has %v, but the later record of its key is gone", at, r)
		}
	}
	for _, at := range last {
		r := h.committed[at]
		if _, kept := got[at]; !kept && (r.value != "" || h.nowMS-r.ms < testDeleteRetentionMS) {
			return nil, fmt.Errorf("the last record of a key is gone: %v at offset %d", r, at)
		}
	}
	return got, nil
}

// checkTimes compares the searches by time with a scan of all batches.
func (h *history) checkTimes() error {
	ms, o, first, largest := h.nowMS-h.rng.Int64N(60_000), h.p.Offsets(), ids.Offset(-1), noOffset
	for at := o.LogStart; at < o.HighWatermark; {
		b, err := h.p.batchAt(at)
		if err == nil {
			err = EachRecord(b, func(r *Record) {
				if r.Offset >= o.LogStart && first < 0 && r.TimestampMS >= ms {
					first = r.Offset
				}
				if r.Offset >= o.LogStart && r.TimestampMS > largest.TimestampMS {
					largest.Offset, largest.TimestampMS = r.Offset, r.TimestampMS
				}
			})
		}
		if err != nil {
			return err
		}
		at = endOffset(b)
	}
	found, err := h.p.ByTime(ms)
	if newest, maxErr := h.p.MaxTime(); found.Offset != first || newest.Offset != largest.Offset {
		return fmt.Errorf("by time %d and %d, want %d and %d: %w", found.Offset, newest.Offset, first, largest.Offset,
			errors.Join(err, maxErr))
	}
	return err
}

// step runs one random operation, which may be a whole pass if passes is true.
func (h *history) step(passes bool) error {
	h.nowMS += 1000
	switch op := h.rng.IntN(100); {
	case op < 50:
		return h.write()
	case op < 75:
		return h.end()
	case op < 85 && passes:
		return h.clean([]int64{100, 1 << 20}[h.rng.IntN(2)], h.rng.IntN(12))
	case op < 90:
		h.saved = h.p.State()
	case op < 94:
		return h.restart()
	case op < 95:
		return h.command(LogStartCommand(ids.Offset(h.rng.Int64N(int64(h.p.Offsets().HighWatermark) + 1))))
	default:
		return h.checkTimes()
	}
	return nil
}

// runHistory returns the first violation of a guarantee in a random history.
func runHistory(t testing.TB, seed uint64) error {
	h := &history{fakeLog: newFakeLog(t, compacting), rng: rand.New(rand.NewPCG(seed, 0)), nowMS: 1e12,
		committed: map[ids.Offset]keyed{}}
	h.lead()
	for step := range 150 {
		err := h.step(true)
		if err == nil {
			_, err = h.check()
		}
		if err != nil {
			return fmt.Errorf("seed %d, step %d: %w", seed, step, err)
		}
	}
	for h.p.Offsets().LastStable < h.p.Offsets().HighWatermark {
		h.nowMS++
		if err := h.end(); err != nil {
			return err
		}
	}
	// On a quiet topic, the passes end by themselves, with one record for each key and without tombstones.
	err := h.clean(1<<20, math.MaxInt)
	h.nowMS += 2 * testDeleteRetentionMS
	if h.p.NeedsCleaning(h.nowMS, 0) && err == nil {
		err = h.clean(1<<20, math.MaxInt)
	}
	got, checkErr := h.check()
	keys := map[string]bool{}
	for at, r := range got {
		if keys[r.key] || r.value == "" && at+1 < h.p.Offsets().HighWatermark {
			return fmt.Errorf("seed %d: offset %d with %v is still there", seed, at, r)
		}
		keys[r.key] = true
	}
	if h.p.NeedsCleaning(h.nowMS, 0) {
		return fmt.Errorf("seed %d: the partition still needs cleaning", seed)
	}
	return errors.Join(err, checkErr)
}

func runHistories(t testing.TB, seeds uint64) (err error) {
	for seed := uint64(0); seed < seeds && err == nil; seed++ {
		err = runHistory(t, seed)
	}
	return err
}

func TestCompactedHistory(t *testing.T) {
	if err := runHistories(t, 12); err != nil {
		t.Fatal(err)
	}
}

func TestNeedsCleaning(t *testing.T) {
	const writtenMS = 1_000_000
	for name, tt := range map[string]struct {
		change   func(*Settings)
		records  int // written after 10 records were cleaned
		ageMS    int64
		wantsRun bool
	}{
		"ratio reached":     {func(*Settings) {}, 20, 0, true},
		"ratio not reached": {func(*Settings) {}, 5, 1e9, false},
		"not compacted":     {func(s *Settings) { s.Compact = false }, 20, 0, false},
		"few bytes":         {func(s *Settings) { s.SegmentBytes, s.SegmentMS = 1<<20, 100 }, 20, 99, false},
		"few old bytes":     {func(s *Settings) { s.SegmentBytes, s.SegmentMS = 1<<20, 100 }, 20, 100, true},
		"too young":         {func(s *Settings) { s.MinCompactionLagMS = 100 }, 20, 99, false},
		"old enough":        {func(s *Settings) { s.MinCompactionLagMS = 100 }, 20, 100, true},
		"below maximum lag": {func(s *Settings) { s.MaxCompactionLagMS = 100 }, 1, 99, false},
		"maximum lag":       {func(s *Settings) { s.MaxCompactionLagMS = 100 }, 1, 100, true},
	} {
		h := &history{fakeLog: newFakeLog(t, compacting), nowMS: writtenMS}
		h.lead()
		for i := range 10 + tt.records {
			_, err := h.submit(keyedBatch(ids.NoProducer, -1, -1, keyed{fmt.Sprint(100 + i), "v", writtenMS}), 0)
			if i == 9 && err == nil {
				err = h.clean(1<<20, math.MaxInt)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		s := compacting.Settings
		tt.change(&s)
		if h.p.SetSettings(s); h.p.NeedsCleaning(writtenMS+tt.ageMS, 0) != tt.wantsRun {
			t.Errorf("%s: NeedsCleaning is %t", name, !tt.wantsRun)
		}
	}
}

// A pass leaves young records alone, and they do not supersede older records. Retention then deletes cleaned records.
func TestMinimumLagAndRetention(t *testing.T) {
	c := compacting
	c.Settings.MinCompactionLagMS, c.Settings.RetentionMS = 100, 5000
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 2000}
	h.lead()
	for _, ms := range []int64{1000, 1001, 1950, 1951} {
		if _, err := h.submit(keyedBatch(ids.NoProducer, -1, -1, keyed{"k", "v", ms}), 0); err != nil {
			t.Fatal(err)
		}
	}
	err := h.clean(1<<20, math.MaxInt)
	got, readErr := readCommitted(h.p, 1<<20)
	if left := slices.Sorted(maps.Keys(got)); !slices.Equal(left, []ids.Offset{1, 2, 3}) {
		t.Fatalf("offsets %v are left: %v, %v", left, err, readErr)
	}
	if commands := h.p.Housekeep(6500, nil); len(commands) != 1 || !bytes.Equal(commands[0], LogStartCommand(2)) {
		t.Errorf("retention proposes %x", commands)
	}
}

// BenchmarkClean measures the first pass over a partition in which each key occurs twice. A pass over 10 million keys
// should take at most 12 times as long as a pass over 1 million keys.
func BenchmarkClean(b *testing.B) {
	for _, keys := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprint(keys), func(b *testing.B) {
			l, recs := newFakeLog(b, compacting), make([]keyed, 200)
			l.lead()
			for n := 0; n < 2*keys; n += len(recs) {
				for i := range recs {
					recs[i] = keyed{fmt.Sprintf("%010d", (n+i)%keys), "a value of some thirty bytes", 1}
				}
				if _, err := l.submit(keyedBatch(ids.NoProducer, -1, -1, recs...), 0); err != nil {
					b.Fatal(err)
				}
			}
			for b.Loop() {
				err := l.p.Clean(Cleaning{KeyBytesMax: 256 << 20, PieceBytes: 512 << 10,
					Pace: func(int) error { return nil }, Plan: noPlan,
					Append: func([]byte) error { return nil }})
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// A replica has a newer state than entries when a forced recovery makes it the leader. It may have lost records, but it
// must hide aborted records, and serve and clean the records that follow.
func TestRecoveryWithNewerState(t *testing.T) {
	for seed := range uint64(30) {
		h := &history{fakeLog: newFakeLog(t, compacting), rng: rand.New(rand.NewPCG(seed, 1)), nowMS: 1e12,
			committed: map[ids.Offset]keyed{}}
		h.lead()
		var err error
		for i := 0; i < 60 && err == nil; i++ {
			err = h.step(true)
		}
		c, received := compacting, h.entries[:h.rng.IntN(len(h.entries))]
		c.State = h.p.State()
		h.fakeLog = newFakeLog(t, c)
		for _, e := range received {
			h.apply(e)
		}
		h.term = 1000
		h.lead()
		end := h.p.Offsets().HighWatermark
		maps.DeleteFunc(h.committed, func(at ids.Offset, _ keyed) bool { return at >= end })
		for id := range ids.ProducerID(len(h.writers)) {
			h.mustSubmit(Marker{Producer: id, CoordinatorEpoch: -1}.Batch(), 0)
		}
		record := keyed{"new", "v", h.nowMS}
		a, appendErr := h.submit(keyedBatch(ids.NoProducer, -1, -1, record), 0)
		h.committed[a.Base] = record
		_, before := h.check()
		err = errors.Join(err, appendErr, before, h.clean(1<<20, math.MaxInt))
		got, after := h.check()
		_, stateErr := New(Config{State: h.p.State()})
		if err = errors.Join(err, after, stateErr); err != nil || got[a.Base] != record {
			t.Fatalf("seed %d: %v with %+v", seed, err, h.p.Offsets())
		}
	}
}

// fill writes records with distinct keys and values of 10,000 bytes.
func (h *history) fill(n int) {
	for range n {
		key := fmt.Sprint(h.p.Offsets().LogEnd)
		h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{key, string(make([]byte, 10_000)), h.nowMS}), 0)
	}
}

// cleanWith runs a pass, and calls the callback after each piece.
func (h *history) cleanWith(pace func(int) error, afterPiece func()) error {
	return h.p.Clean(Cleaning{
		PastMS: h.nowMS, NowMS: h.nowMS, KeyBytesMax: 1 << 20, PieceBytes: 512 << 10, Pace: pace, Plan: noPlan,
		Append: func(carrier []byte) error {
			h.mustSubmit(carrier, 0)
			afterPiece()
			return nil
		},
	})
}

func unpaced(int) error { return nil }

// The pieces of a pass do not count toward retention.bytes, during the pass or afterwards.
func TestRetentionIgnoresCarriers(t *testing.T) {
	c := compacting
	c.Settings.RetentionBytes = 12 << 20
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 1e12}
	h.lead()
	h.fill(1100)
	err := h.cleanWith(unpaced, func() {
		if h.fill(1); len(h.p.Housekeep(h.nowMS, nil)) > 0 {
			t.Fatalf("retention deletes records with %+v", h.p.Offsets())
		}
	})
	if h.fill(400); err != nil || len(h.p.Housekeep(h.nowMS, nil)) != 1 {
		t.Errorf("retention deletes nothing above its limit: %v", err)
	}
}

// A pass succeeds although retention deletes records that it has yet to read.
func TestCleanDuringRetention(t *testing.T) {
	h := &history{fakeLog: newFakeLog(t, compacting), nowMS: 1e12}
	h.lead()
	h.fill(300)
	err := h.cleanWith(func(int) error { return h.command(LogStartCommand(150)) }, func() {})
	if got, readErr := readCommitted(h.p, 1<<20); err != nil || len(got) != 150 || h.p.Generation().Horizon != 300 {
		t.Errorf("%d records below %+v: %v, %v", len(got), h.p.Generation(), err, readErr)
	}
}

// A pass that only removes tombstones leaves the uncleaned records due for a later pass.
func TestTombstonePassKeepsDirtyBytes(t *testing.T) {
	c := compacting
	c.Settings.MinCompactionLagMS = 100_000
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 1e12}
	h.lead()
	h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"a", "", 1}, keyed{"b", "v", 1}), 0)
	err := h.cleanWith(unpaced, func() {})
	h.fill(5)
	h.nowMS += 2 * testDeleteRetentionMS
	if err = errors.Join(err, h.cleanWith(unpaced, func() {})); err != nil || !h.p.NeedsCleaning(h.nowMS+100_000, 0) {
		t.Errorf("no pass is due for %d bytes: %v", h.p.dirtyBytes, err)
	}
}

// A pass removes nothing once the topic's configs protect more records than at its start.
func TestReconfiguredDuringPass(t *testing.T) {
	for name, change := range map[string]func(*Settings){
		"cleanup.policy":        func(s *Settings) { s.Compact = false },
		"min.compaction.lag.ms": func(s *Settings) { s.MinCompactionLagMS++ },
		"delete.retention.ms":   func(s *Settings) { s.DeleteRetentionMS++ },
	} {
		h := &history{fakeLog: newFakeLog(t, compacting), nowMS: 1e12}
		h.lead()
		h.fill(100)
		settings := compacting.Settings
		change(&settings)
		err := h.cleanWith(unpaced, func() { h.p.SetSettings(settings) })
		if !errors.Is(err, errReconfigured) || h.p.Generation().Horizon != 0 {
			t.Errorf("%s: the pass returned %v with %+v", name, err, h.p.Generation())
		}
	}
}

// A key that is updated often must not keep an old key from expiring.
func TestRetentionDeletesOldKeys(t *testing.T) {
	c := compacting
	c.Settings.RetentionMS, c.Settings.SegmentMS = 3600_000, 60_000
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 1e12}
	h.lead()
	h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"old", "v", h.nowMS - 3700_000}), 0)
	h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"new", "v", h.nowMS}), 0)
	err := h.cleanWith(unpaced, func() {})
	if commands := h.p.Housekeep(h.nowMS, nil); len(commands) != 1 || !bytes.Equal(commands[0], LogStartCommand(1)) {
		t.Errorf("retention proposes %x: %v", commands, err)
	}
}

// After a pass that has cleaned only small records, the large records above the horizon count with their own size.
func TestPartialPassEstimatesDirtyBytes(t *testing.T) {
	c := compacting
	c.Settings.MinCompactionLagMS = 100_000
	h := &history{fakeLog: newFakeLog(t, c), nowMS: 1e12}
	h.lead()
	h.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"a", "v", 1}), 0)
	h.fill(50)
	if err := h.cleanWith(unpaced, func() {}); err != nil || h.p.dirtyBytes < 500_000 || h.p.dirtyBytes > 520_000 {
		t.Errorf("%d bytes are uncleaned: %v", h.p.dirtyBytes, err)
	}
}

// A pass fails instead of decompressing a batch beyond its limit.
func TestCleanLimitsDecompression(t *testing.T) {
	l := newFakeLog(t, compacting)
	l.lead()
	plain := keyedBatch(ids.NoProducer, -1, -1, keyed{"k", string(make([]byte, recompressBytesMax)), 1})
	in := readInfo(plain)
	in.Attributes = int16(CodecLZ4)
	data, err := compress(slices.Clone(plain[:headerBytes]), CodecLZ4, 0, plain[headerBytes:])
	if err != nil {
		t.Fatal(err)
	}
	l.mustSubmit(in.seal(data), 0)
	err = l.p.Clean(Cleaning{InflatedBytesMax: recompressBytesMax, Pace: unpaced, Plan: noPlan,
		Append: func([]byte) error { return nil }})
	if !errors.Is(err, ErrBatchTooLarge) {
		t.Errorf("the pass returned %v", err)
	}
}
