package iosched

import (
	"math"
	"time"
)

// This file times operations, so that the scheduler notices stalls, and tells the WAL how to shape its commits.

const (
	// frameTime is the disk time of the largest frame, beyond the disk's latency. That frame has at least
	// frameBytesMin. Every other operation can have to wait for a whole frame.
	frameTime, frameBytesMin = 100 * time.Millisecond, 512 << 10
	// queueFrames is how many of the largest frames keep the disk busy: one is written, and the next one waits.
	queueFrames = 2
	// syncGap is how soon after a write its sync begins, if it has one.
	syncGap = 500 * time.Microsecond
	// Commits crowd the disk if they take more than the share crowded. They are then spaced, so that their fixed cost
	// fills what their records and a waiting class leave of the share spacedShare. That cost gets between the shares
	// fixedShareMin and fixedShareMax, and a commit waits at most spacingMax. The journal of a real file system costs
	// more than its price, so a spacedShare of 0.9 has filled a throttled disk at a load of three quarters. If the
	// spacing is long, a client with five requests in flight has a median latency of about twice the spacing.
	crowded, spacedShare         = 0.72, 0.84
	fixedShareMin, fixedShareMax = 1.0 / 32, 1.0 / 5
	spacingMax                   = 16 * time.Millisecond
	// sparseInterval is the spacing from which Scheduler.Sparse is true.
	sparseInterval = 4 * time.Millisecond
	// A commit that is largeCommit times its fixed cost need not wait.
	largeCommit = 24
	// yieldMax limits the pause that commits leave to other work. It is well below Raft's election timeout.
	yieldMax = 250 * time.Millisecond
)

// commits describes the recent commits.
type commits struct {
	// whole is the time until which a commit may continue, if its transfer matters more than its latency. Other work
	// then begins only between two commits, so that a commit waits for that work once and not before each operation.
	whole      time.Duration
	last       time.Duration // when the last commit began or ended
	deadline   time.Duration // when the commit in progress is overdue; 0 if there is none
	queued     time.Duration // see Scheduler.drain
	bucket     bucket        // is charged only for commits
	recordRate float64       // the moving average of the commits' rate without their fixed cost
	averaged   time.Duration // when recordRate was updated
	admissions int64         // the value of Scheduler.admissions when the last commit began
	spaced     time.Duration // when Spacing last delayed a commit
	limited    time.Duration // when a backlog last exceeded the largest frame
	next       time.Duration // when Spacing lets the next commit begin; an earlier time is credit
	unspaced   float64       // the cost of the commits since the last call of Spacing
	writing    time.Duration // how long the writes of those commits took
	inWrite    bool          // the write of a commit is in progress
	gathered   float64       // the bytes that were prepaid during the last write
}

func (c *commits) overdue(now time.Duration) bool { return c.deadline > 0 && now > c.deadline }

// Op is a timed operation in progress.
type Op struct {
	s               *Scheduler
	latency         *latency
	commit, sync    bool
	admissions      int64 // the value of Scheduler.admissions when the previous commit began
	began, transfer time.Duration
}

// Begin is Wait for an operation whose duration shows whether the disk keeps up. The caller must call End when the
// operation is complete. Only one commit may be in progress at a time.
func (s *Scheduler) Begin(c Class, bytes, ops int64) Op {
	return s.begin(c, request{bytes, ops, write}, 0)
}

// BeginRead is Begin for a read.
func (s *Scheduler) BeginRead(c Class, bytes, ops int64) Op {
	return s.begin(c, request{bytes, ops, read}, 0)
}

// BeginSync is Begin for a sync. The arguments describe what the sync writes.
func (s *Scheduler) BeginSync(c Class, bytes, ops int64) Op {
	return s.begin(c, request{bytes, ops, write}, 1)
}

func (s *Scheduler) begin(c Class, r request, kind int) Op {
	if s == nil {
		return Op{}
	}
	s.wait(c, r)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startOp(c, s.cost(r.bytes, r.ops), kind)
}

// TryBegin is Begin for a caller that must not block. If the operation is not admitted, TryBegin returns the time after
// which to try again.
func (s *Scheduler) TryBegin(c Class, bytes, ops int64) (op Op, retry time.Duration) {
	if s == nil {
		return Op{}, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	s.advance(now)
	if s.tryAdmit(c, request{bytes, ops, write}, now) {
		return s.startOp(c, s.cost(bytes, ops), 0), 0
	}
	if s.yields(c, now) {
		return Op{}, windowLength
	}
	s.noteWait(c, now)
	return Op{}, max(min(time.Duration(s.bucket), s.guaranteed(c))-now, time.Millisecond)
}

func (s *Scheduler) startOp(c Class, cost float64, kind int) Op {
	op := Op{s: s, latency: &s.latencies[c][kind], commit: c == Commit, sync: kind == 1,
		began: s.now(), transfer: s.diskTime(cost, 1)}
	gathered := 0.0
	if op.commit && !op.sync {
		gathered, s.commits.gathered = s.commits.gathered, 0
		s.commits.inWrite = true
	}
	// Long transfers must not hide an unknown limit. The rate may be a false alarm. Or the rate is too high, and each
	// write gathers more prepaid bytes than the write before it. A slow sync gathers bytes too, but they do not grow.
	if l := &s.limit; !l.known() {
		op.transfer = s.diskTime(max(cost-gathered, 0), l.withReads()/l.rate)
	}
	if op.commit {
		if s.keepsCommitWhole(&op) {
			s.commits.whole = math.MaxInt64
		}
		op.admissions = s.commits.admissions
		s.commits.admissions = s.admissions
		s.commits.last = op.began
		s.commits.deadline = op.began + op.latency.allowed(op.transfer)
	}
	return op
}

// keepsCommitWhole reports whether other work must wait for the end of a commit's operation; see commits.whole. A write
// decides that by its transfer time, and a sync continues what its write has begun.
func (s *Scheduler) keepsCommitWhole(op *Op) bool {
	if op.sync {
		return s.commits.whole > op.began
	}
	return s.limit.known() && op.transfer > s.usualCommit()
}

// End reports that the operation is complete.
func (op Op) End() {
	s := op.s
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	took := now - op.began
	quiet := now-s.commits.last >= quietAfter
	if op.commit || quiet { // otherwise idle work has also waited behind commits
		s.window.stall += max(0, took-op.latency.allowed(op.transfer))
	}
	if op.commit {
		op.latency.note(took-op.transfer, op.admissions == s.admissions)
		s.commits.last = now
		s.commits.deadline = 0
		s.window.committing += max(took-op.latency.usual, 0)
		if op.sync {
			s.commits.whole = 0
		} else {
			s.commits.whole = min(s.commits.whole, now+syncGap)
			s.commits.writing += took
			s.commits.inWrite = false
		}
		s.drain(now, took-op.transfer-op.latency.usual, op.sync)
	} else {
		op.latency.note(took-op.transfer, quiet && now-s.lastFair >= quietAfter)
	}
	s.advance(now)
	s.dispatch(now)
}

// drain notes how long an operation of a commit has waited in the disk's queue. If the whole commit has waited for more
// than one burst, some work costs more than its price, or the rate is too high. Other work then pauses for the excess.
func (s *Scheduler) drain(now, queued time.Duration, last bool) {
	c := &s.commits
	c.queued += queued
	if !last {
		return
	}
	if excess := c.queued - burstTime - s.usualCommit(); excess > 0 && s.limit.known() {
		s.bucket.charge(now, min(excess, windowLength))
	}
	c.queued = 0
}

// usualCommit returns the time that a commit takes on an idle disk, apart from the transfer of its bytes.
func (s *Scheduler) usualCommit() time.Duration {
	return s.latencies[Commit][0].usual + s.latencies[Commit][1].usual
}

// Spacing returns how long the next commit should wait, unless it has enough bytes sooner. The arguments are the cost
// that a commit has regardless of its records. The time is 0 with two exceptions:
//
//   - If commits crowd the disk or a fair class has to wait, fewer and larger commits leave more room. Only the
//     average interval counts, because a client with few requests in flight could not end a backlog if a pause followed
//     each commit.
//   - If reclaiming is behind on a crowded disk, commits leave its share free. Otherwise each of its operations, which
//     follow one another, would wait for a whole frame.
func (s *Scheduler) Spacing(fixedBytes, fixedOps int64) (wait time.Duration, enough int64) {
	if s == nil {
		return 0, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.commits
	cost, fixed := c.unspaced, s.cost(fixedBytes, fixedOps)
	isCrowded := time.Duration(c.bucket)-c.last > 2*burstTime // one large frame is no crowd
	records := max(cost-fixed, 0)
	if isCrowded { // The limit can be too high, and would then show room on a disk that writes all the time.
		records = max(records, c.writing.Seconds()*s.limit.rate)
	}
	c.noteRecords(records)
	c.unspaced, c.writing = 0, 0
	if isCrowded && s.limit.known() {
		wait, enough = s.yieldToReclaim(cost)
	}
	// Crowded commits are not spaced while the limit is in question, because they would then never exceed it.
	crowds := isCrowded && (s.limit.state == holding || s.limit.isBusy())
	fairWaits := s.limit.known() && c.last-s.fairWaited < windowLength
	if !crowds && !fairWaits {
		s.sparse.Store(false)
		return wait, enough
	}
	room := spacedShare - c.recordRate/s.limit.rate
	if fairWaits {
		room -= classes[Consumer].share
	}
	share := min(max(room, fixedShareMin), fixedShareMax)
	interval := min(s.diskTime(fixed, share), spacingMax)
	if fixed > 0 { // The frames of one backlog have no fixed cost, and say nothing about the spacing.
		s.sparse.Store(interval >= sparseInterval)
	}
	c.next = min(max(c.next, c.last-2*spacingMax), c.last) + interval
	c.spaced = c.last
	return max(wait, c.next-c.last), max(enough, int64(largeCommit*fixed))
}

// noteRecords adds the records of the last commit to recordRate.
func (c *commits) noteRecords(cost float64) {
	c.recordRate *= math.Exp(-float64(c.last-c.averaged) / float64(averageTime))
	c.recordRate += cost / averageTime.Seconds()
	c.averaged = c.last
}

// yieldToReclaim returns the pause that a commit of the given cost leaves to the class Reclaim, as Spacing does.
func (s *Scheduler) yieldToReclaim(cost float64) (wait time.Duration, enough int64) {
	q := &s.queues[Reclaim]
	if q.behind == 0 || s.commits.last-q.guaranteed >= quietAfter {
		return 0, 0
	}
	return min(s.diskTime(cost, 1-q.behind*behindShare)-s.diskTime(cost, 1), yieldMax), math.MaxInt64
}

// Sparse reports whether commits are spaced far apart at present. The WAL then collects appends itself, and a caller
// that held its records until the end of a commit would make them miss the next commit. Sparse takes no lock.
func (s *Scheduler) Sparse() bool { return s != nil && s.sparse.Load() }

// Limit returns the bytes per second that the disk is known to deliver at most, or infinity.
func (s *Scheduler) Limit() float64 {
	if s == nil {
		return math.Inf(1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.limit.known() {
		return math.Inf(1)
	}
	return s.limit.rate
}

// Pace returns the bytes per second at which the scheduler admits work. It is a guess unless the limit is known,
// and infinite if the scheduler does not pace.
func (s *Scheduler) Pace() float64 {
	if !s.Paces() {
		return math.Inf(1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit.rate
}

// FrameBytes returns the most bytes that one commit should write, given the size of the backlog.
func (s *Scheduler) FrameBytes(backlog int64) int64 {
	if s == nil {
		return math.MaxInt32
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	most := max(s.limit.rate*(frameTime+s.usualCommit()).Seconds(), frameBytesMin)
	queue := 0.0
	if s.limit.known() && s.limit.nearCut() && !s.neighbor.trial {
		queue = max(queueFrames*most, s.limit.rate*largeCommit*s.usualCommit().Seconds())
	}
	s.queueBytes.Store(int64(queue))
	if !s.limit.nearCut() {
		return math.MaxInt32
	}
	if s.neighbor.trial {
		return int64(min(trialFrames*most, math.MaxInt32))
	}
	if float64(backlog) > most {
		s.commits.limited = s.now()
	}
	return int64(min(most, math.MaxInt32))
}

// HadBacklog reports whether a backlog has exceeded the largest frame within the given time.
func (s *Scheduler) HadBacklog(within time.Duration) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.commits.limited > 0 && s.now()-s.commits.limited < within
}

// QueueBytes returns the backlog of commits that keeps the disk busy, or 0 if the disk's limit is not known. A longer
// backlog only adds latency. QueueBytes takes no lock.
func (s *Scheduler) QueueBytes() int64 {
	if s == nil {
		return 0
	}
	return s.queueBytes.Load()
}
