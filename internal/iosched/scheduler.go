package iosched

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/mutant"
)

const (
	// usable is the share of the disk's limit at which the token bucket fills.
	usable = 0.97
	// pieceTime is the disk time of one piece. burstTime is the capacity of a token bucket, which covers a late timer.
	pieceTime, burstTime = 2 * time.Millisecond, 3 * time.Millisecond
	// quietAfter is the time without a commit after which the fair classes stop waiting.
	quietAfter = 500 * time.Millisecond
	// opBytesDefault is the price of a small operation, unless both limits are stated.
	opBytesDefault = 6 << 10
	// The size of a piece is a multiple of pageBytes between these bounds.
	pieceBytesMin, pieceBytesMax, pageBytes = 16 << 10, 1 << 20, 4 << 10
	// prepaidMax limits the credit from appends that never happen.
	prepaidMax = 2 << 20
)

// Limits are the stated limits of a disk, for reads and writes together. A value of 0 is not stated.
// OpsPerSecond counts only together with BytesPerSecond.
type Limits struct{ BytesPerSecond, OpsPerSecond int64 }

// Scheduler admits the operations on one disk. It has no goroutine: a timer admits the operations that wait.
type Scheduler struct {
	cachedReads [Classes]atomic.Int32 // see Hot

	opBytes    float64
	unpaced    bool
	epoch      time.Time // all times are durations since epoch
	sparse     atomic.Bool
	queueBytes atomic.Int64  // see QueueBytes
	deadSpace  atomic.Uint64 // see DeadSpace

	mu              sync.Mutex
	started, closed bool
	limit           limit
	neighbor        neighbor
	bucket          bucket // is charged for every operation
	queues          [Classes]queue
	waiting         int           // the number of waiters in all queues; each waiter is a blocked goroutine
	turn            float64       // the value of queue.served at the last admission
	urgent          time.Duration // like queue.guaranteed, for the share of all classes that are behind
	timer           *time.Timer
	timerDue        time.Duration // 0 if the timer is not set

	window      window
	windowStart time.Duration
	latencies   [Classes][2]latency // of operations with and without bytes
	commits     commits
	admissions  int64         // counts the operations of the classes that can wait
	lastFair    time.Duration // when a fair class was last admitted
	fairWaited  time.Duration // when a fair class last had to wait
	prepaid     int64         // see Prepay
	loading     int64         // the cost of the loads that may be in the disk's queue; see WaitLoad
	saturated   time.Duration // see Stats.Saturated
}

// bucket is a token bucket, represented by the time at which it has tokens again.
// It can be overdrawn by one window, so that waiting work resumes soon after an overload.
type bucket time.Duration

func (b *bucket) charge(now, cost time.Duration) {
	*b = bucket(min(max(time.Duration(*b), now-burstTime)+cost, now+max(windowLength, cost)))
}

// queue is the state of one class.
type queue struct {
	waiters    []waiter
	served     float64       // the cost that was admitted, for fair shares; idle time earns no credit
	behind     float64       // see SetBehind
	guaranteed time.Duration // when the guaranteed share admits the next operation
	stats      ClassStats
}

// request describes an operation, or several that are submitted together.
type request struct {
	bytes, ops int64
	access     access
}

type access uint8

const (
	write access = iota
	read
	change // of the file system's metadata; its cost is a guess
)

type waiter struct {
	request
	since    time.Duration
	admitted chan struct{}
}

// New returns a Scheduler. Until Start is called, it delays only idle work.
func New(stated Limits) *Scheduler {
	s := &Scheduler{opBytes: opBytesDefault, epoch: time.Now().Add(-time.Hour)}
	rate := float64(stated.BytesPerSecond)
	if rate > 0 && stated.OpsPerSecond > 0 {
		s.opBytes = min(rate/float64(stated.OpsPerSecond), pieceBytesMax)
	}
	s.limit = newLimit(rate)
	s.windowStart = s.now()
	s.timer = time.AfterFunc(time.Hour, s.onTimer)
	s.timer.Stop()
	return s
}

// NewUnpaced returns a Scheduler that only counts. It admits every operation at once, and learns no limit.
func NewUnpaced() *Scheduler {
	s := New(Limits{})
	s.unpaced = true
	return s
}

// Paces reports whether the scheduler may delay any work.
func (s *Scheduler) Paces() bool { return s != nil && !s.unpaced }

func (s *Scheduler) now() time.Duration { return time.Since(s.epoch) }

// Start makes the fair classes wait for their turns. A node calls it when it begins to serve clients.
func (s *Scheduler) Start() { s.update(func() { s.started = true }) }

// Close admits all waiting and future operations at once, so that the work of a node can end.
func (s *Scheduler) Close() { s.update(func() { s.closed = true }) }

// SetBehind tells how far the work of a class is behind, from 0 to 1. The classes that are behind get a further
// guaranteed share together, which grows in proportion up to half of the disk. See also compactionShare.
func (s *Scheduler) SetBehind(c Class, behind float64) {
	s.update(func() { s.queues[c].behind = min(max(behind, 0), 1) })
}

// SetDeadSpace tells how close the space of deleted records is to its bound while the node frees that space, from 0 to
// 1. The class Reclaim is fully behind from one half on, and the WAL slows its writes; see DeadSpace.
func (s *Scheduler) SetDeadSpace(pressure float64) {
	if s.DeadSpace() == pressure {
		return
	}
	s.update(func() { s.deadSpace.Store(math.Float64bits(pressure)) })
}

// DeadSpace returns the argument of the last SetDeadSpace. It takes no lock.
func (s *Scheduler) DeadSpace() float64 {
	if s == nil {
		return 0
	}
	return math.Float64frombits(s.deadSpace.Load())
}

func (s *Scheduler) update(update func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	update()
	s.dispatch(s.now())
}

// Wait blocks until the class may write the given bytes in the given number of operations.
func (s *Scheduler) Wait(c Class, bytes, ops int64) { s.wait(c, request{bytes, ops, write}) }

// WaitRead is Wait for reading.
func (s *Scheduler) WaitRead(c Class, bytes, ops int64) { s.wait(c, request{bytes, ops, read}) }

// WaitChange is Wait for a change of the file system's metadata, which may cost the disk less or nothing. Such changes
// therefore cannot disprove a known limit.
func (s *Scheduler) WaitChange(c Class, bytes, ops int64) { s.wait(c, request{bytes, ops, change}) }

func (s *Scheduler) wait(c Class, r request) {
	if s == nil {
		return
	}
	s.mu.Lock()
	now := s.now()
	s.advance(now)
	if s.tryAdmit(c, r, now) {
		s.mu.Unlock()
		return
	}
	q := &s.queues[c]
	admitted := make(chan struct{})
	q.waiters = append(q.waiters, waiter{r, now, admitted})
	s.waiting++
	s.dispatch(now)
	s.mu.Unlock()
	<-admitted
}

// Prepay is Wait for bytes that the caller is about to append to the WAL. They count for the caller's class, and the
// following commits cost that much less.
func (s *Scheduler) Prepay(c Class, bytes int64) {
	s.Wait(c, bytes, 0)
	s.update(func() {
		s.prepaid = min(s.prepaid+bytes, prepaidMax)
		if s.commits.inWrite { // One large entry makes a long frame on a disk that keeps up, too.
			s.commits.gathered += float64(min(bytes, s.pieceBytes(c, write)))
		}
	})
}

// tryAdmit admits an operation that need not wait.
func (s *Scheduler) tryAdmit(c Class, r request, now time.Duration) bool {
	if !s.exempt(c, now) && !s.hasTurn(c, now) {
		return false
	}
	s.admit(c, r, now)
	return true
}

// hasTurn reports whether a new operation may use spare time of the disk, or the guaranteed share of its class. It
// never overtakes a waiter of its class, and it gets spare time only if no class has a waiter.
func (s *Scheduler) hasTurn(c Class, now time.Duration) bool {
	if len(s.queues[c].waiters) > 0 {
		return false
	}
	spare := s.waiting == 0 && s.hasSpare(now) && !s.yields(c, now)
	return spare || now >= s.guaranteed(c)
}

// exempt reports whether a class needs no tokens at present.
func (s *Scheduler) exempt(c Class, now time.Duration) bool {
	if s.unpaced || s.closed || mutant.NoPacing.On() {
		return true
	}
	quiet := !s.started || now-s.commits.last >= quietAfter
	return c.immediate() || quiet && !c.Idle()
}

// hasSpare reports whether the disk has time for an operation beyond the guaranteed shares.
func (s *Scheduler) hasSpare(now time.Duration) bool {
	return now >= time.Duration(s.bucket) && now >= s.commits.whole && !s.commits.overdue(now)
}

// behind returns how far a class is behind. Reclaiming also has to wait for the class Checkpoint: an erasure for
// checkpoints, and the freeing of dead space for the rewrites of indexes.
func (s *Scheduler) behind(c Class) float64 {
	switch c {
	case Checkpoint:
		return max(s.queues[c].behind, s.behind(Reclaim))
	case Reclaim:
		return max(s.queues[c].behind, min(2*s.DeadSpace(), 1))
	}
	return s.queues[c].behind
}

func (s *Scheduler) mostBehind() (most float64) {
	for c := range Classes {
		most = max(most, s.behind(c))
	}
	return most
}

// guaranteed returns when a class is admitted without tokens.
func (s *Scheduler) guaranteed(c Class) time.Duration {
	if s.behind(c) > 0 {
		return min(s.queues[c].guaranteed, s.urgent)
	}
	return s.queues[c].guaranteed
}

// share returns the share of the limit that is guaranteed to a class at present.
func (s *Scheduler) share(c Class) float64 {
	share := s.neighbor.share(c, s.limit.rate)
	if c == Compaction {
		behind := s.queues[c].behind
		return max(share, behind*behind*compactionShare)
	}
	return share
}

// yields reports whether a class is limited to its guaranteed share even if there are tokens:
//
//   - Idle work yields while a fair class uses the disk without waiting, or has just had to wait. A class that reads
//     one piece after another leaves gaps, in which idle work would take its tokens.
//   - Checkpoints yield if the limit is known and they are not well behind.
//   - If commits take most of a known limit, idle work yields.
func (s *Scheduler) yields(c Class, now time.Duration) bool {
	switch {
	case now-s.commits.last >= quietAfter:
		return c.Idle() && now-s.lastFair < windowLength
	case c == Checkpoint:
		return s.limit.known() && s.behind(c) < wellBehind
	}
	return c.Idle() && (s.limit.isBusy() || now-s.fairWaited < windowLength)
}

func (s *Scheduler) cost(bytes, ops int64) float64 {
	return max(float64(bytes), float64(ops)*s.opBytes)
}

// diskTime returns how long the given share of the disk needs for a cost.
func (s *Scheduler) diskTime(cost, share float64) time.Duration {
	return time.Duration(cost / (share * s.limit.rate) * float64(time.Second))
}

func (s *Scheduler) admit(c Class, r request, now time.Duration) {
	bytes, ops := r.bytes, r.ops
	if c == Commit && r.access != read {
		paid := min(s.prepaid, bytes)
		s.prepaid -= paid
		bytes -= paid
	}
	q := &s.queues[c]
	cost := s.cost(bytes, ops)
	if c == Commit {
		s.window.commits += cost
		s.commits.unspaced += cost
		s.commits.bucket.charge(now, s.diskTime(cost, crowded))
	}
	if r.access == read && !c.immediate() {
		s.window.reads += cost
		cost *= s.limit.readPrice
	} else if r.access == change {
		s.window.changes += cost
	} else {
		s.window.writes += cost
	}
	s.bucket.charge(now, s.diskTime(cost, usable))
	after := func(due time.Duration, share float64) time.Duration {
		return min(max(due, now-burstTime), now) + s.diskTime(cost, share)
	}
	q.guaranteed = after(q.guaranteed, s.share(c))
	if s.behind(c) > 0 {
		share := classes[c].share
		s.urgent = after(s.urgent, share+s.mostBehind()*(behindShare-share))
	}
	q.served = max(q.served, s.turn)
	if !c.immediate() {
		s.turn = q.served
		q.served += cost
		s.admissions++
		if !c.Idle() {
			s.lastFair = now
		}
	}
	q.stats.Bytes += bytes
	q.stats.Ops += ops
}

// dispatch admits the waiters whose turn has come, and sets the timer for the next waiter.
func (s *Scheduler) dispatch(now time.Duration) {
	for s.waiting > 0 {
		c, ok := s.next(now)
		if !ok {
			s.noteWaiters(now)
			break
		}
		q := &s.queues[c]
		w := q.waiters[0]
		q.waiters[0] = waiter{}
		q.waiters = q.waiters[1:]
		s.waiting--
		q.stats.Waited += now - w.since
		s.admit(c, w.request, now)
		close(w.admitted)
	}
	if s.waiting > 0 {
		s.setTimer(now)
	}
}

// noteWaiters records which classes wait although they do not yield.
func (s *Scheduler) noteWaiters(now time.Duration) {
	for c := range Classes {
		if len(s.queues[c].waiters) > 0 && !s.yields(c, now) {
			s.noteWait(c, now)
		}
	}
}

// noteWait records that a class has to wait. A wait for the end of a commit says nothing about the rate. It still
// counts for a fair class, which would otherwise get only one piece after each commit, and leave the rest to idle work.
func (s *Scheduler) noteWait(c Class, now time.Duration) {
	if !c.Idle() {
		s.fairWaited = now
	}
	if now >= s.commits.whole {
		s.window.waited = true
		s.window.wantsProbe = s.window.wantsProbe || c.probes()
	}
}

// next returns the class whose first waiter is to be admitted now.
func (s *Scheduler) next(now time.Duration) (best Class, ok bool) {
	spare := s.hasSpare(now)
	for c := range Classes {
		switch q := &s.queues[c]; {
		case len(q.waiters) == 0:
		case s.exempt(c, now) || now >= q.guaranteed:
			return c, true
		case spare && !s.yields(c, now):
			if !ok || s.isLessServed(c, best) {
				best, ok = c, true
			}
		}
	}
	if c, due := s.mostUrgent(); due && now >= s.urgent {
		return c, true
	}
	return best, ok
}

// isLessServed reports whether class c has received less than the other class. Idle work competes only with idle work.
// The fair classes have the lower numbers, so next finds them first.
func (s *Scheduler) isLessServed(c, other Class) bool {
	return c.Idle() == other.Idle() && s.queues[c].served < s.queues[other].served
}

// mostUrgent returns the waiting class that is furthest behind. Classes that are equally far behind take turns.
func (s *Scheduler) mostUrgent() (best Class, ok bool) {
	for c := range Classes {
		urgent := len(s.queues[c].waiters) > 0 && s.behind(c) > 0
		if urgent && (!ok || s.isMoreUrgent(c, best)) {
			best, ok = c, true
		}
	}
	return best, ok
}

// isMoreUrgent reports whether class c is further behind than the other class, or equally far behind and less served.
func (s *Scheduler) isMoreUrgent(c, other Class) bool {
	behind, otherBehind := s.behind(c), s.behind(other)
	if behind == otherBehind {
		return s.queues[c].served < s.queues[other].served
	}
	return behind > otherBehind
}

// setTimer makes the timer fire when the next waiter can be admitted. The end of an overdue commit calls dispatch.
func (s *Scheduler) setTimer(now time.Duration) {
	due := now + windowLength
	if at := max(time.Duration(s.bucket), s.commits.whole); at > now {
		due = min(due, at)
	}
	for c := range Classes {
		if len(s.queues[c].waiters) > 0 {
			due = min(due, s.guaranteed(c))
		}
	}
	if s.timerDue == 0 || due < s.timerDue {
		s.timerDue = due
		s.timer.Reset(due - now)
	}
}

func (s *Scheduler) onTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.timerDue = 0
	s.advance(now)
	s.dispatch(now)
}

// advance ends the current window if it is long enough. A window includes the whole of a commit's operation.
func (s *Scheduler) advance(now time.Duration) {
	w := &s.window
	w.length = now - s.windowStart
	if s.unpaced || w.length < windowLength || s.commits.deadline > 0 {
		return
	}
	s.limit.judge(*w)
	heldBack := max(s.fairWaited, s.commits.limited) >= s.windowStart
	w.squeezed = s.isSqueezed()
	s.neighbor.judge(*w, s.limit.rate, heldBack)
	commitsStalled := w.stall >= stallMin && w.commits > 0
	commitsSpaced := s.commits.spaced >= s.windowStart
	delayed := commitsStalled || commitsSpaced || s.fairWaiting()
	if s.limit.known() && delayed && !w.mostlyIdle() {
		s.saturated += w.length
	}
	*w = window{}
	s.windowStart = now
}

// isSqueezed reports whether a fair class has waited in the current window while the limit left it less than the
// commits take. Commits with a backlog do not count, because their own load explains their stalls.
func (s *Scheduler) isSqueezed() bool {
	leavesLittle := s.limit.committed > squeezingShare*s.limit.rate
	keepsUp := s.commits.limited < s.windowStart
	return leavesLittle && keepsUp && s.fairWaited >= s.windowStart
}

func (s *Scheduler) fairWaiting() bool {
	for c := range Classes {
		if !c.Idle() && len(s.queues[c].waiters) > 0 {
			return true
		}
	}
	return false
}
