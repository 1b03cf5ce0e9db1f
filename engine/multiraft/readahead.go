package multiraft

import (
	"errors"
	"slices"
	"syscall"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/iosched"
)

// A worker never reads the disk for a peer that is catching up, because that would block all of the worker's groups.
// Instead, a background goroutine reads ahead into a buffer, called a window. When Raft asks for entries that are not
// in memory, it gets the entries in the window, which may be empty:
//
//  1. Raft asks for entries. The window is queued for a read, and Raft sends no entries.
//  2. Once the limiter allows it, a background goroutine reads one message's worth of entries.
//  3. The worker adds the entries to the window, and sends a heartbeat if Raft is waiting for them.
//  4. The peer responds to the heartbeat, and Raft asks again.
//
// A worker has one read of committed entries in flight at a time, and serves its read-ahead buffers round-robin. That
// read also waits for the node's I/O scheduler. The entries therefore reach the disks and the network as a steady
// stream of small pieces, interleaved with the producers' writes. Reads of uncommitted entries have a goroutine of
// their own, and never wait for a turn. The worker owns all state in this file.

const (
	// windowsMax limits the read-ahead buffers of one group. Peers that catch up at different indexes each need a
	// buffer.
	windowsMax = 16
	// windowReadsMax limits the size of a read-ahead buffer, measured in disk reads. A buffer starts with one read,
	// because Raft may only be probing the peer. The number doubles as long as the peer consumes the entries. A distant
	// peer needs many reads in flight to saturate its connection.
	windowReadsMax = 32
	// aheadBytesMax is the default of Config.ReadAheadBytesMax.
	aheadBytesMax = 32 << 20
	// windowIdleTicks is the number of ticks after which an unused read-ahead buffer is dropped.
	windowIdleTicks = 50
	// sendsMax limits how often a read-ahead buffer gives Raft the same entries to send. If the peer still has not
	// accepted them, for example because its disk is full, the peer gets nothing until the buffer expires. The entries
	// are then read again, subject to the rate limit.
	sendsMax = 3
	// scatteredMax limits the number of entries in one read from the WAL. One group's entries may be far apart in the
	// WAL, so each entry may cost a separate disk read.
	scatteredMax = 32
)

// window is a read-ahead buffer: it holds entries that were read from disk for one lagging peer.
type window struct {
	group   *Group
	gen     uint64         // value of groupLog.gen when this buffer was created
	next    ids.LogIndex   // index of the entry that Raft last asked for
	entries []raftpb.Entry // buffered entries; the first one has the index win.next
	err     error          // error from reading the entries after the buffered ones
	limit   ids.LogIndex   // upper bound (exclusive) of the indexes that Raft has asked for
	chunk   int64          // size of one read in bytes
	depth   int64          // current capacity of this buffer, measured in disk reads
	bytes   int64          // total size of the buffered entries
	sends   int            // how many times the first buffered entry was returned to Raft

	waiting bool // Raft asked for entries and got none
	queued  bool // a disk read for this buffer is queued or running
	exempt  bool // the latest read was exempt from the rate limit, so resends are exempt too
	idle    int  // ticks since Raft last asked for entries from this buffer
	dropped bool
}

func (win *window) end() ids.LogIndex { return win.next + ids.LogIndex(len(win.entries)) }

// readAhead is the state of a worker's read-ahead buffers (windows).
type readAhead struct {
	windows []*window // read-ahead buffers of all the worker's groups
	queue   []*window // buffers waiting for a disk read; each appears at most once
	// uncommitted is like queue, for entries that a majority lacks. Producers wait for these entries, so their reads
	// are exempt from the rate limit.
	uncommitted []*window
	// reading and readingExempt are the buffers from the two queues whose reads are in flight, or nil.
	reading, readingExempt *window
	throttled              bool  // a goroutine waits until the rate limit allows the next read
	bytes                  int64 // total size of the entries in all buffers
}

// catchUp adapts a Group to replica.Prefetcher.
type catchUp Group

var _ replica.Prefetcher = (*catchUp)(nil)

// Allow implements replica.Limiter. The replica calls it only before it sends a snapshot.
func (c *catchUp) Allow() bool { return c.m.catchUpLimiter.Allow() }

// Clip implements replica.Limiter.
func (c *catchUp) Clip(lo, hi ids.LogIndex) ids.LogIndex {
	if lo < c.log.first { // entries in the Cold store are contiguous on disk, so their number needs no limit
		return hi
	}
	return min(hi, lo+scatteredMax)
}

// Sent implements replica.Limiter. The replica calls it only for snapshots.
func (c *catchUp) Sent(bytes int64) { c.m.catchUpLimiter.Sent(bytes) }

// buffered returns prefetched entries. Entries stay in their read-ahead buffer until Raft asks for later entries,
// because Raft resends the same entries on each heartbeat while it probes a peer. If each resend needed a new disk
// read, two probed peers would trigger each other's reads endlessly, because every completed read sends a heartbeat to
// all peers.
func (c *catchUp) buffered(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error) {
	w := c.w
	win := w.windowAt((*Group)(c), lo)
	if lo > win.next {
		w.consume(win, int(lo-win.next))
		win.depth, win.sends = min(2*win.depth, windowReadsMax), 0
	}
	if win.sends == sendsMax {
		w.consume(win, len(win.entries))
		win.next = lo
		return nil, nil
	}
	out := replica.Limit(win.entries[:min(len(win.entries), int(hi-lo))], bytesMax)
	// Reading these entries counted only their first send towards the rate limit, so count each resend here. If the
	// limiter never allows the resend, the read-ahead buffer expires.
	if win.sends > 0 && !win.exempt {
		bytes := dataBytes(out)
		if c.m.catchUpLimiter.Reserve(bytes) > 0 {
			return nil, nil
		}
		c.m.catchUpLimiter.Settle(bytes, bytes)
	}
	win.limit = hi
	win.chunk = bytesMax
	win.idle = 0
	win.waiting = len(out) == 0
	if win.waiting && win.err != nil {
		w.dropWindow(win)
		return nil, win.err
	}
	if len(out) > 0 {
		win.sends++
	}
	w.request(win)
	return slices.Clip(slices.Clone(out)), nil // copy, because the read-ahead buffer later clears its slice
}

// windowAt returns the group's read-ahead buffer that contains entry lo or will read it next. It creates a buffer if
// there is none.
func (w *worker) windowAt(g *Group, lo ids.LogIndex) *window {
	for _, win := range g.windows {
		if win.gen == g.log.gen && win.next <= lo && lo <= win.end() {
			return win
		}
	}
	if len(g.windows) == windowsMax {
		w.dropWindow(slices.MaxFunc(g.windows, func(a, b *window) int { return a.idle - b.idle }))
	}
	win := &window{group: g, gen: g.log.gen, next: lo, depth: 1}
	g.windows, w.ahead.windows = append(g.windows, win), append(w.ahead.windows, win)
	return win
}

// consume removes the first n entries of a read-ahead buffer.
func (w *worker) consume(win *window, n int) {
	bytes := dataBytes(win.entries[:n])
	win.bytes, w.ahead.bytes = win.bytes-bytes, w.ahead.bytes-bytes
	clear(win.entries[:n])
	win.entries, win.next = win.entries[n:], win.next+ids.LogIndex(n)
}

func dataBytes(entries []raftpb.Entry) (bytes int64) {
	for i := range entries {
		bytes += int64(len(entries[i].Data))
	}
	return bytes
}

func (w *worker) dropWindow(win *window) {
	w.consume(win, len(win.entries))
	win.dropped = true
	win.group.windows = slices.DeleteFunc(win.group.windows, func(other *window) bool { return other == win })
}

// dropWindows drops all read-ahead buffers of a group. It is called when the group no longer gets ticks.
func (w *worker) dropWindows(g *Group) {
	for len(g.windows) > 0 {
		w.dropWindow(g.windows[0])
	}
}

// expireWindows is called at each tick, and drops the read-ahead buffers that Raft has stopped using.
func (w *worker) expireWindows() {
	w.ahead.windows = slices.DeleteFunc(w.ahead.windows, func(win *window) bool {
		win.idle++
		if win.idle > windowIdleTicks && !win.dropped && win != w.ahead.reading {
			w.dropWindow(win)
		}
		return win.dropped
	})
}

// keepWindows keeps the entries from lo on while their follower's send window is full, as far as memory allows. Another
// read would cost disk time.
func (w *worker) keepWindows(g *Group, lo ids.LogIndex) {
	for _, win := range g.windows {
		if win.next <= lo && lo < win.end() && w.ahead.bytes < w.m.cfg.ReadAheadBytesMax {
			win.idle = 0
		}
	}
}

// shouldRead reports whether more entries should be read into a read-ahead buffer.
func (w *worker) shouldRead(win *window) bool {
	g := win.group
	obsolete := win.dropped || win.gen != g.log.gen
	failed := win.err != nil || g.rep.Err() != nil
	if obsolete || failed || win.sends == sendsMax {
		return false
	}
	if win.end() >= min(win.limit, g.log.front()) { // the rest is not wanted, or is in memory
		return false
	}
	return win.waiting || win.bytes < win.depth*win.chunk && w.ahead.bytes < w.m.cfg.ReadAheadBytesMax
}

// request queues a disk read for a read-ahead buffer that needs more entries.
func (w *worker) request(win *window) {
	switch a := &w.ahead; {
	case win.queued || !w.shouldRead(win):
	case win.end() > win.group.rep.Commit():
		win.queued, a.uncommitted = true, append(a.uncommitted, win)
	default:
		win.queued, a.queue = true, append(a.queue, win)
	}
}

// startReads starts the next disk read of each queue, unless a read of that queue is in flight. It is called at the end
// of each iteration of the worker's loop.
func (w *worker) startReads() {
	w.startRead(&w.ahead.uncommitted, &w.ahead.readingExempt, false)
	w.startRead(&w.ahead.queue, &w.ahead.reading, true)
}

func (w *worker) startRead(queue *[]*window, reading **window, limited bool) {
	for *reading == nil && !w.closing && len(*queue) > 0 {
		win := (*queue)[0]
		wanted := w.shouldRead(win)
		if wanted && limited && !w.reserveRead(win.chunk) {
			return
		}
		(*queue)[0] = nil
		*queue = (*queue)[1:]
		win.queued = wanted
		if wanted {
			*reading = win
			w.read(win, limited)
		}
	}
}

// reserveRead charges a read to the rate limit. If the limit is reached, it returns false and wakes the worker later.
func (w *worker) reserveRead(bytes int64) bool {
	if w.ahead.throttled {
		return false
	}
	pause := w.m.catchUpLimiter.Reserve(bytes)
	if pause == 0 {
		return true
	}
	w.ahead.throttled = true
	w.m.background.Go(func() {
		w.m.sleep(pause)
		w.box.call(func() { w.ahead.throttled = false })
	})
	return false
}

// read reads the next entries of a read-ahead buffer in the background. The read is limited if reserveRead charged it.
func (w *worker) read(win *window, limited bool) {
	win.exempt = !limited
	class := iosched.Commit
	if limited {
		class = iosched.CatchUp
	}
	log := win.group.log
	lo := win.end()
	bytesMax := win.chunk
	hi := (*catchUp)(win.group).Clip(lo, win.limit)
	first := log.first
	front := log.front()
	w.m.background.Go(func() {
		entries, err := log.storedEntries(class, lo, hi, first, front, bytesMax)
		if limited {
			w.m.catchUpLimiter.Settle(bytesMax, dataBytes(entries))
		}
		w.box.call(func() { w.endRead(win, lo, entries, err) })
	})
}

// endRead stores the result of a disk read, which began at index lo, in the read-ahead buffer.
func (w *worker) endRead(win *window, lo ids.LogIndex, entries []raftpb.Entry, err error) {
	g := win.group
	win.queued = false
	if win.exempt {
		w.ahead.readingExempt = nil
	} else {
		w.ahead.reading = nil
	}
	win.idle = 0 // the read may have waited long for its turn
	switch {
	case win.dropped || win.gen != g.log.gen || lo != win.end():
		return
	case errors.Is(err, replica.ErrCompacted), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		// The entries were offloaded or deleted, or no file descriptor is free. Raft retries after its next heartbeat.
		return
	case err != nil && g.spec.Unreadable != nil && g.spec.Unreadable(err):
		return
	}
	bytes := dataBytes(entries)
	win.entries, win.err = append(win.entries, entries...), err
	win.bytes, w.ahead.bytes = win.bytes+bytes, w.ahead.bytes+bytes
	if win.waiting {
		win.waiting = false
		g.rep.Heartbeat()
		w.touch(g)
	}
	w.request(win)
}
