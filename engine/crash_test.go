package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/kafka"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/memnet"
	"dyno/wal"
	"dyno/wal/vfs"
)

// The crash suite runs a whole node on an in-memory disk, cuts the power under load at a point that the seed selects,
// and restarts the node on the surviving data. It checks that every acknowledged batch is at its acknowledged offset,
// that offsets have no gaps, and that every stored batch was sent. A kill -9 cannot test this, because the page cache
// survives it.
//
// Each cycle ends in a power cut. Some cycles also corrupt one durable byte of the WAL. The node may then refuse to
// start (ErrCorrupt), but it must not start with acknowledged batches missing.

const (
	crashTopic      = "t"
	crashPartitions = 3
	crashCycles     = 3
	// A cycle that copies adds crashStep batches at a time until the WAL has recycled crashReuses segments, so that
	// recovery meets stale records.
	crashReuses, crashStep = 3, 10
)

// crashWorld is the state of one seed's run: the disk, and the batches that were sent and acknowledged.
type crashWorld struct {
	rng  *rand.Rand
	disk *vfs.Mem

	opened int // number of nodes opened so far

	mu     sync.Mutex // guards the fields below
	next   uint64     // number of the latest batch; unique within the run
	sent   map[uint64]sentBatch
	acked  map[uint64]ids.Offset
	acks   int
	enough chan struct{} // closed when acks reaches goal
	goal   int
}

type sentBatch struct {
	part ids.Partition
	sum  uint32 // checksum of the batch, starting at its attributes
}

// runCrash runs one seed and returns the first failure.
func runCrash(seed uint64) error {
	w := &crashWorld{
		rng: rand.New(rand.NewPCG(seed, 1)), disk: vfs.NewMem(seed),
		sent: map[uint64]sentBatch{}, acked: map[uint64]ids.Offset{},
	}
	if err := Format(w.disk, "d/n", "crash", 1); err != nil {
		return err
	}
	for cycle := range crashCycles {
		damaged, err := w.runCycle(cycle)
		if err != nil {
			return fmt.Errorf("cycle %d: %w", cycle, err)
		}
		if damaged {
			return nil
		}
	}
	return w.verifyLast()
}

// config returns the configuration of the next cycle. The cycles alternate between the wal.Space modes, and between
// sharing and copying batches.
func (w *crashWorld) config() Config {
	w.opened++
	c := Config{
		DataDir: "d/n", KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0", FS: w.disk, Network: new(memnet.Network),
		WAL: WALConfig{SegmentBytes: 64 << 10, BudgetBytes: 128 << 10, SpareSegments: 1, Space: wal.Space(w.opened % 3),
			MoveEvery: time.Millisecond, TailBytes: 32 << 10},
		Log: slog.New(slog.DiscardHandler),
	}
	if c.WAL.SharedBatchBytes = 1; w.copies() {
		c.WAL.SharedBatchBytes = 1 << 20
	}
	return c
}

// copies reports whether the current cycle copies batches instead of sharing segments.
func (w *crashWorld) copies() bool { return w.opened%4 == 1 }

// runCycle opens the node, verifies its data, applies load, and cuts the power. It reports whether it also corrupted
// the WAL, which ends the run.
func (w *crashWorld) runCycle(n int) (damaged bool, err error) {
	node, err := Open(w.config())
	if err != nil {
		return false, fmt.Errorf("open: %w", err)
	}
	if err := w.prepare(node, n == 0); err != nil {
		return false, errors.Join(err, node.Close())
	}
	acked, cut := w.load(node)
	_ = node.Close() // fails: its disk is frozen
	w.disk, w.acked = cut, acked
	if w.rng.IntN(4) > 0 {
		return false, nil
	}
	return w.damage()
}

// prepare creates the topic in the first cycle, and verifies the data in later cycles.
func (w *crashWorld) prepare(node *Node, first bool) error {
	b := node.backend
	if !first {
		return w.verify(node)
	}
	res := b.CreateTopics(context.Background(),
		[]kafka.NewTopic{{Name: crashTopic, Partitions: crashPartitions, RF: 1}}, false)
	return res[0].Err
}

// load appends from several goroutines until w.goal batches are acknowledged, then cuts the power. It returns the
// acknowledgements recorded before the cut, and the surviving disk.
func (w *crashWorld) load(node *Node) (map[uint64]ids.Offset, *vfs.Mem) {
	w.acks, w.goal, w.enough = 0, 20+w.rng.IntN(300), make(chan struct{})
	cutSeed := w.rng.Uint64()
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 3 {
		wg.Add(1)
		seed := w.rng.Uint64()
		go func() {
			defer wg.Done()
			w.produce(node, rand.New(rand.NewPCG(seed, 2)), stop)
		}()
	}
	for w.awaitGoal(node) && w.copies() && node.log.Stats().SegmentsReused < crashReuses {
		w.mu.Lock()
		w.goal, w.enough = w.acks+crashStep, make(chan struct{})
		w.mu.Unlock()
	}
	w.mu.Lock()
	acked := make(map[uint64]ids.Offset, len(w.acked))
	maps.Copy(acked, w.acked)
	w.mu.Unlock()
	cut := w.disk.PowerCut(cutSeed)
	close(stop)
	wg.Wait()
	return acked, cut
}

// awaitGoal waits until w.goal batches are acknowledged. It returns false if the node has failed.
func (w *crashWorld) awaitGoal(node *Node) bool {
	select {
	case <-w.enough:
		return true
	case <-node.Failed():
		return false
	}
}

// produce keeps a few appends in flight on random partitions.
func (w *crashWorld) produce(node *Node, rng *rand.Rand, stop chan struct{}) {
	slots := make(chan struct{}, 1+rng.IntN(6))
	for {
		select {
		case <-stop:
			return
		case slots <- struct{}{}:
		}
		p := ids.Partition(rng.IntN(crashPartitions))
		part, err := node.backend.Partition([]byte(crashTopic), p)
		if err != nil {
			return
		}
		if part.Append(w.newAppend(p, 1+rng.IntN(4000), slots)) != nil {
			<-slots
		}
	}
}

// newAppend returns an append of a new batch, and records the batch as sent.
func (w *crashWorld) newAppend(p ids.Partition, size int, slots chan struct{}) *partition.Append {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	data := testBatch(w.next, size)
	info, err := partition.ParseBatch(data)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	w.sent[w.next] = sentBatch{p, batchSum(data)}
	a := &partition.Append{Batch: info, Reply: crashReply{w, w.next, slots}}
	a.Data, a.Wait = data, replica.WaitCommit
	return a
}

type crashReply struct {
	w     *crashWorld
	n     uint64
	slots chan struct{}
}

// Appended implements partition.Reply.
func (r crashReply) Appended(a *partition.Append) {
	r.w.mu.Lock()
	if a.Err == nil {
		r.w.acked[r.n] = a.Base
		if r.w.acks++; r.w.acks == r.w.goal {
			close(r.w.enough)
		}
	}
	r.w.mu.Unlock()
	<-r.slots
}

// verify reads all partitions and compares them with the sent and acknowledged batches.
func (w *crashWorld) verify(node *Node) error {
	seen := map[uint64]ids.Offset{}
	for p := range ids.Partition(crashPartitions) {
		part, err := node.backend.Partition([]byte(crashTopic), p)
		if err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
		if err := w.verifyPartition(p, part, seen); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
	}
	for n, at := range w.acked {
		if got, ok := seen[n]; !ok || got != at {
			return fmt.Errorf("LOST: batch %d acknowledged at %d-%d: found %v at %d", n, w.sent[n].part, at, ok, got)
		}
	}
	w.acked = seen // batches that are committed now must survive later cycles
	return nil
}

func (w *crashWorld) verifyPartition(p ids.Partition, part kafka.Partition, seen map[uint64]ids.Offset) error {
	o := part.Offsets()
	if o.LogStart != 0 {
		return fmt.Errorf("log starts at %d", o.LogStart)
	}
	for at := ids.Offset(0); at < o.HighWatermark; {
		res, err := part.Read(partition.ReadArgs{Offset: at, MaxBytes: 64 << 10, One: true})
		if err != nil {
			return fmt.Errorf("read at %d: %w", at, err)
		}
		if len(res.Batches) == 0 {
			return fmt.Errorf("HOLE: nothing at %d below high watermark %d", at, o.HighWatermark)
		}
		for _, b := range res.Batches {
			n, base, count := readBatch(b)
			sent, ok := w.sent[n]
			_, twice := seen[n]
			switch {
			case base != at:
				return fmt.Errorf("HOLE: offset %d follows %d", base, at)
			case !ok || sent.part != p || sent.sum != batchSum(b):
				return fmt.Errorf("PHANTOM: batch %d at %d matches no batch sent to this partition", n, at)
			case twice:
				return fmt.Errorf("TWICE: batch %d at %d and %d", n, seen[n], at)
			}
			seen[n] = base
			at += count
		}
	}
	return nil
}

func (w *crashWorld) verifyLast() error {
	node, err := Open(w.config())
	if err != nil {
		return fmt.Errorf("last open: %w", err)
	}
	return errors.Join(w.verify(node), node.Close())
}

// damage changes one durable byte of the log. The node must refuse to start, refuse to read
// the damaged batch, or have lost nothing.
func (w *crashWorld) damage() (ended bool, err error) {
	dir := "d/n/" + datadir.WALDir
	names, err := w.disk.List(dir)
	if err != nil {
		return false, err
	}
	var segments []string
	for _, n := range names {
		if size, err := w.disk.Stat(path.Join(dir, n)); err == nil && size > 1<<10 {
			segments = append(segments, n)
		}
	}
	name := path.Join(dir, segments[w.rng.IntN(len(segments))])
	if err := flipByte(w.disk, name, w.rng); err != nil {
		return false, err
	}
	node, err := Open(w.config())
	if errors.Is(err, wal.ErrCorrupt) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("open after damage of %s: %w", name, err)
	}
	err = w.verifyDamaged(node)
	if errors.Is(err, store.ErrCorrupt) && strings.Contains(err.Error(), name) {
		// A shared segment is verified only when it is read.
		err = nil
	}
	return true, errors.Join(err, node.Close())
}

// verifyDamaged is like verify, but tolerates the loss of the last flush. If no durable watermark covers that flush
// yet, the WAL cannot distinguish corruption in it from a torn write. An idle WAL has no such flush, so nothing may be
// missing. Under load, at most the batches of the last writes may be missing.
func (w *crashWorld) verifyDamaged(node *Node) error {
	err := w.verify(node)
	if err != nil && strings.Contains(err.Error(), "LOST") && w.lostOnlyTail(node) {
		return nil
	}
	return err
}

// lostOnlyTail reports whether the acknowledged batches that are missing from the ends of the partitions fit in one
// flush.
func (w *crashWorld) lostOnlyTail(node *Node) bool {
	missing := 0
	for n, at := range w.acked {
		part, err := node.backend.Partition([]byte(crashTopic), w.sent[n].part)
		if err != nil {
			return false
		}
		if at >= part.Offsets().HighWatermark {
			missing++
		}
	}
	return missing <= lastFlushBatches
}

// lastFlushBatches is the maximum number of batches in one flush: three producers with at most six appends each.
const lastFlushBatches = 18

func flipByte(disk vfs.FS, name string, rng *rand.Rand) error {
	f, err := disk.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	var b [1]byte
	at := rng.Int64N(size)
	if _, err := f.ReadAt(b[:], at); err != nil {
		return err
	}
	b[0] ^= 1 << rng.IntN(8)
	if _, err := f.WriteAt(b[:], at); err != nil {
		return err
	}
	return f.Datasync()
}

// testBatch returns a v2 batch with one record, whose value is the number n followed by size bytes.
func testBatch(n uint64, size int) []byte {
	value := make([]byte, 8+size)
	binary.BigEndian.PutUint64(value, n)
	for i := 8; i < len(value); i++ {
		value[i] = byte(n) + byte(i)
	}
	var rec []byte
	rec = append(rec, 0, 0, 0, 1) // attributes, timestamp delta, offset delta, null key
	rec = binary.AppendVarint(rec, int64(len(value)))
	rec = append(rec, value...)
	rec = append(rec, 0) // no headers
	b := make([]byte, 61, 61+len(rec)+10)
	b = binary.AppendVarint(b, int64(len(rec)))
	b = append(b, rec...)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[12:], ^uint32(0))
	b[16] = 2
	binary.BigEndian.PutUint64(b[27:], 1000) // base and max timestamp
	binary.BigEndian.PutUint64(b[35:], 1000)
	binary.BigEndian.PutUint64(b[43:], ^uint64(0)) // no producer
	binary.BigEndian.PutUint16(b[51:], ^uint16(0))
	binary.BigEndian.PutUint32(b[53:], ^uint32(0))
	binary.BigEndian.PutUint32(b[57:], 1)
	binary.BigEndian.PutUint32(b[17:], batchSum(b))
	return b
}

func batchSum(b []byte) uint32 { return crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)) }

// readBatch returns the number, base offset and offset count of a batch built by testBatch.
func readBatch(b []byte) (n uint64, base, count ids.Offset) {
	rec := b[61:]
	_, k := binary.Varint(rec) // length
	rec = rec[k+4:]
	_, k = binary.Varint(rec) // value length
	return binary.BigEndian.Uint64(rec[k:]), ids.Offset(binary.BigEndian.Uint64(b)),
		ids.Offset(binary.BigEndian.Uint32(b[23:])) + 1
}

// crashSeeds returns the number of seeds to run: DYNO_CRASH_SEEDS if it is set, otherwise def.
func crashSeeds(t *testing.T, def int) int {
	s := os.Getenv("DYNO_CRASH_SEEDS")
	if s == "" {
		return def
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		t.Fatalf("DYNO_CRASH_SEEDS=%q: want a number above 0", s)
	}
	return n
}

func TestCrashPowerCuts(t *testing.T) {
	for seed := range uint64(crashSeeds(t, 10)) {
		if err := runCrash(seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}
