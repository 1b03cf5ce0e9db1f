package wal

import (
	"errors"
	"fmt"
	"runtime"
	"sync"

	"dyno/internal/mutant"
)

// scanResult is a piece of a segment's scan. A reader goroutine sends it to recovery.replay.
type scanResult struct {
	scanned
	err  error
	more bool // further pieces of the segment follow
}

// readerBytes divides Options.HeadsBytesMax to limit the readers. A reader takes about a quarter of that size.
const readerBytes = 16 << 20

// segmentReaders scan the segments of the chain for recovery.replay.
type segmentReaders struct {
	*recovery
	work   chan int          // positions in the chain; has room for all segments, so sends never block
	tokens chan struct{}     // one for each segment that was begun but not applied
	out    []chan scanResult // for each segment; capacity 1
	stop   chan struct{}
	spare  chan scanned // the lists of applied pieces, for reuse
}

// replay reads the segments of the log in parallel and applies their records in order. To bound its memory use, it
// reads ahead by at most two segments per reader goroutine, and by two pieces of spillRecords per segment.
func (r *recovery) replay() (err error) {
	o, n := &r.l.opts, len(r.chain)
	if o.HeadBytes > 0 {
		r.l.heads.Store(newHeads(o))
	}
	count := min(n, max(2, min(runtime.GOMAXPROCS(0), int(o.HeadsBytesMax/readerBytes))))
	readers := &segmentReaders{recovery: r, work: make(chan int, n), tokens: make(chan struct{}, 2*count),
		stop: make(chan struct{}), spare: make(chan scanned, count)}
	var done, total int64
	for i, limit := range r.limits {
		readers.work <- i
		readers.out = append(readers.out, make(chan scanResult, 1))
		total += limit
	}
	close(readers.work)
	var running sync.WaitGroup
	for range count {
		running.Go(readers.read)
	}
	for i := 0; i < n && err == nil; i++ {
		o.Progress(done, total)
		done += r.limits[i]
		err = readers.applySegment(i)
	}
	close(readers.stop)
	running.Wait()
	return err
}

// applySegment applies the pieces of the segment at position i of the chain.
func (r *segmentReaders) applySegment(i int) error {
	for {
		piece := <-r.out[i]
		if piece.err != nil {
			return piece.err
		}
		r.apply(i, &piece.scanned)
		if !piece.more {
			<-r.tokens
			return nil
		}
		select {
		case r.spare <- piece.scanned:
		default:
		}
	}
}

// read is the main loop of each reader goroutine.
func (r *segmentReaders) read() {
	var win window
	for {
		// Take a read-ahead token before taking a segment. A reader with a token takes the oldest remaining segment, so
		// reading ahead can never block the segment that must be applied next.
		select {
		case r.tokens <- struct{}{}:
		case <-r.stop:
			return
		}
		i, ok := <-r.work
		if !ok || r.send(i, r.scanSegment(i, &win)) != nil {
			return
		}
	}
}

var errReplayStopped = errors.New("the replay has stopped")

func (r *segmentReaders) send(i int, piece scanResult) error {
	select {
	case r.out[i] <- piece:
		return nil
	case <-r.stop:
		return errReplayStopped
	}
}

// scanSegment sends the pieces of the segment at position i of the chain, except the last piece, which it returns.
func (r *segmentReaders) scanSegment(i int, win *window) scanResult {
	if r.chain[i] == r.tail {
		if !r.rescanTail {
			return scanResult{scanned: r.end}
		}
		win = &r.win // the page cache may differ from the disk
	}
	s := r.all[r.chain[i]]
	sc := scanned{spillAt: spillRecords, spill: func(sc *scanned) error {
		err := r.send(i, scanResult{scanned: *sc, more: true})
		select {
		case used := <-r.spare:
			sc.records, sc.heads = used.records[:0], used.heads[:0]
		default:
			sc.records, sc.heads = make([]scannedRecord, 0, spillRecords), make([]byte, 0, len(sc.heads))
		}
		return err
	}}
	err := sc.extend(s, win, r.limits[i], keepRecords, r.l.opts.HeadBytes)
	if err == nil && sc.end != r.limits[i] && !mutant.NoWatermark.On() {
		err = &DamageError{File: s.name, Pos: sc.end,
			Reason: fmt.Sprintf("%s, but the next segment shows that this segment was durable up to byte %d",
				sc.why, r.limits[i])}
	}
	return scanResult{scanned: sc, err: err}
}

// apply adds records of the segment at position i of the chain to the index.
func (r *recovery) apply(i int, sc *scanned) {
	s := r.all[r.chain[i]]
	h := r.l.heads.Load()
	headBytes := 0
	if h != nil {
		headBytes = h.each
	}
	sc.each(headBytes, func(c *scannedRecord, head []byte) {
		st := r.w.stream(c.stream)
		st.listIn(s)
		st.apply(&c.change, s)
		if h != nil {
			h.apply(c.stream, &c.change, c.typ, head)
		}
		if c.kind == KindRemove {
			st.nextRemoved = true
			r.w.dropIfRemoved(st)
		}
		st.nextRemoved = false
	})
	s.end = sc.end
	if s.end == r.limits[i] {
		r.trimRuns(s)
	}
}

// trimRuns frees the spare capacity of the runs in a segment that has been applied.
func (r *recovery) trimRuns(s *segment) {
	for _, id := range s.streams {
		st := r.l.streams[id]
		if st == nil || len(st.runs) == 0 {
			continue
		}
		if last := &st.runs[len(st.runs)-1]; last.seg == s && cap(last.ents) > len(last.ents)*9/8+1 {
			last.ents = append([]entryPos(nil), last.ents...)
		}
	}
}
