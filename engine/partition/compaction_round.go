package partition

import (
	"cmp"
	"errors"
	"math"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// A round of compaction maps the keys of the uncleaned records up to an offset, its target. It then checks the log from
// its start to the target against those keys, in steps of bounded size. The generation records the target and how far
// the steps have come, so a new leader maps the keys again and resumes at the same place.
//
// The steps go from old to new offsets, and a step rewrites every piece with a value of a deleted key. When a step
// first dates a tombstone, all older values of its key are therefore gone.

// Round is the leader's state of one round. Only one Round of a partition may be used at a time, by one goroutine.
type Round struct {
	p        *Partition
	settings *Settings
	inflated int64
	keys     *keyMap
	sketches sketches

	// The keys are mapped from begin to limit at most, and the next batch to map begins at mapped.
	begin, mapped, limit ids.Offset
	mappedBytes          int64
	target               ids.Offset
	mapping, partial     bool  // partial: the keys did not fit
	beganMS, sinceMS     int64 // sinceMS is the time of the oldest uncleaned record

	cursor         ids.Offset // where the next step begins
	resumed        bool
	bytesPerOffset uint32
}

// Stepping holds the arguments of Round.Step.
type Stepping struct {
	Situation
	// StepBytes is about how many bytes a step reads. PieceBytes is the size of a piece, unless one batch is larger.
	StepBytes  int64
	PieceBytes int
	// Pace is told the size of each read. It may wait, and ends the step by returning an error.
	Pace func(bytes int) error
	// Append appends an entry and takes ownership of its memory. The entry must follow the first entry of the step in
	// the log. The append must fail if the leadership has changed since the round began.
	Append func(entry []byte) error
	// Commit waits until all appended entries are committed, and then calls Round.Check. It appends its argument like
	// Append, and waits until that entry is applied.
	Commit func(entry []byte) error
}

// KeyBytes returns the most memory that the keys of a round could need now. It is safe for concurrent use.
func (p *Partition) KeyBytes() int64 {
	from, limit, _ := p.uncleaned()
	return slotsFor(int64(limit-from)) * keySlotBytes
}

// uncleaned returns the offsets whose keys a round maps, and whether that round has already begun.
func (p *Partition) uncleaned() (from, limit ids.Offset, resumed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	g, o := p.generation, p.offsets()
	from, limit = max(g.horizon, o.LogStart), min(o.LastStable, p.arrivals.spared)
	if mutant.CleanOpen.On() {
		limit = o.HighWatermark
	}
	if resumed = g.target > max(g.cursor, o.LogStart); resumed && !mutant.WidenRound.On() {
		limit = min(o.LastStable, g.target) // the earlier steps have not looked for later keys
	}
	return from, max(from, limit), resumed
}

// BeginRound begins or resumes a round on the leader, which must have applied the entries of all earlier terms. If the
// keys do not fit into keyBytesMax, the round ends early and the next round continues. inflatedBytesMax is like
// Cleaning.InflatedBytesMax.
func (p *Partition) BeginRound(c *Situation, keyBytesMax, inflatedBytesMax int64) *Round {
	from, limit, resumed := p.uncleaned()
	r := &Round{p: p, settings: p.Settings(), inflated: inflatedLimit(inflatedBytesMax), begin: from, mapped: from,
		limit: limit, target: from, mapping: true, beganMS: c.PastMS, sinceMS: max(c.PastMS, 1), resumed: resumed,
		keys: newKeyMap(from, int64(limit-from), keyBytesMax)}
	if resumed && !mutant.RestartRound.On() {
		r.cursor = p.current().cursor
	}
	return r
}

func inflatedLimit(wanted int64) int64 {
	return min(max(cmp.Or(wanted, inflatedBytesMax), recompressBytesMax), inflatedBytesMax)
}

// Check returns an error if the topic's configs now protect more records than when the round began.
func (r *Round) Check() error { return r.p.Settings().CheckPass(r.settings) }

// Progress returns about how much of the round is done, from 0 to 1.
func (r *Round) Progress() float64 {
	start := r.p.Offsets().LogStart
	done, end := r.mapped-r.begin+max(r.cursor-start, 0), r.target
	if r.mapping {
		end = r.limit
	}
	return min(float64(done)/float64(max(end-r.begin+end-start, 1)), 1)
}

// Step maps the keys of the next uncleaned batches, or cleans the next range. It reports whether the round has ended.
// After an error the generation stays as it is, and the Round must not be used again.
func (r *Round) Step(c *Stepping) (done bool, err error) {
	if err := r.Check(); err != nil {
		return false, err
	}
	if r.mapping {
		if err := r.mapKeys(c); err != nil || r.mapping {
			return false, err
		}
		idle := r.target == r.begin && !r.p.current().needsRewrite(r.settings, &c.Situation, r.p.Offsets().LogStart)
		return idle && !r.resumed, nil
	}
	start := r.p.Offsets().LogStart
	w := newWindow(r, c, min(max(r.cursor, start), r.target))
	if w.from == start {
		w.flags = atLogStart
	}
	if err := w.clean(); err != nil && r.p.Offsets().LogStart > max(start, w.from) {
		return false, nil // retention has deleted a part of the range, so the next step begins later
	} else if err != nil {
		return false, err
	}
	if r.cursor = w.end; r.cursor < r.target {
		return false, nil
	}
	if !r.partial {
		r.p.noteCleaned(r.beganMS)
	}
	return true, nil
}

func (p *Partition) noteCleaned(ms int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.arrivals.cleanedMS = ms
}

// mapKeys maps the keys of about one step's bytes, and advances the target.
func (r *Round) mapKeys(c *Stepping) error {
	reads := scan{pace: c.Pace, budget: c.StepBytes}
	err := r.p.eachLive(r.mapped, r.limit, &reads, func(b []byte, aborted bool) (bool, error) {
		if r.p.tooYoung(r.settings, b, c.PastMS) {
			return false, nil
		}
		if r.mappedBytes == 0 {
			r.sinceMS = max(min(r.sinceMS, r.p.writtenMS(b)), 1)
		}
		leavesRecord := !aborted && readInfo(b).Records > 0
		if r.partial = leavesRecord && !r.keys.reserve(b); r.partial {
			return false, nil
		}
		r.sketches.begin(b, aborted, c.PieceBytes, len(r.keys.slots))
		r.mapped = endOffset(b)
		r.mappedBytes += int64(len(b))
		if !leavesRecord {
			return true, nil
		}
		r.target = r.mapped
		return true, r.keys.putAll(b, r.inflated, &r.sketches)
	})
	if r.mapping = reads.paused; err == nil && !r.mapping {
		perOffset := max(r.mappedBytes/int64(max(r.mapped-r.begin, 1)), r.p.sampleBytesPerOffset(r.target))
		r.bytesPerOffset = uint32(min(perOffset+1, math.MaxUint32))
	}
	return err
}

const (
	// readBytes is the size of the cleaner's reads. The batches of one read are fetched from the disk in parallel.
	readBytes   = 1 << 20
	sampleBytes = 1 << 20
)

// sampleBytesPerOffset measures the batches that follow an offset. It returns 0 if it cannot read any.
func (p *Partition) sampleBytesPerOffset(from ids.Offset) int64 {
	res, _ := p.Read(ReadArgs{Offset: from, MaxBytes: sampleBytes, One: true})
	if len(res.Batches) == 0 {
		return 0
	}
	return int64(res.Bytes) / int64(max(endOffset(res.Batches[len(res.Batches)-1])-from, 1))
}

// scan limits the reads of eachLive.
type scan struct {
	pace   func(bytes int) error // may be nil
	budget int64                 // about how many bytes may still be read
	paused bool                  // eachLive has returned because the budget was used up
	left   int64                 // if positive, the size of the batches that remain, so that no read goes beyond them
}

// unlimited returns a scan without a budget. The size of the batches is 0 if it is unknown.
func unlimited(pace func(int) error, bytes int64) *scan {
	return &scan{pace: pace, budget: math.MaxInt64, left: bytes}
}

// eachLive calls the callback for each batch in the offsets [from, to), until the callback returns false. The offsets
// must be served by original batches, and be below the last stable offset.
func (p *Partition) eachLive(from, to ids.Offset, s *scan, each func(b []byte, aborted bool) (bool, error)) error {
	for from < to {
		if s.paused = s.budget <= 0; s.paused {
			return nil
		}
		committed := !mutant.CleanOpen.On()
		most := min(readBytes, s.budget, cmp.Or(max(s.left, 0), readBytes))
		res, err := p.Read(ReadArgs{Offset: from, MaxBytes: int(most), One: true, Committed: committed})
		if errors.Is(err, ErrOffsetOutOfRange) && res.LogStart > from { // retention has passed the offset
			from = res.LogStart
			continue
		}
		if err == nil && len(res.Batches) == 0 {
			err = errNoCarrier // the replica has installed a snapshot meanwhile
		}
		s.budget -= int64(res.Bytes)
		s.left -= int64(res.Bytes)
		if err == nil && s.pace != nil {
			err = s.pace(res.Bytes)
		}
		if err != nil {
			return err
		}
		for i := 0; i < len(res.Batches) && from < to; i++ {
			b := res.Batches[i]
			if more, err := each(b, IsAborted(b, res.Aborted) && !mutant.CleanAborted.On()); !more || err != nil {
				return err
			}
			from = endOffset(b)
		}
	}
	return nil
}

var errReconfigured = errors.New("the topic's configs have changed during the pass, and now protect more records")

// CheckPass returns an error if these settings protect more records than the settings with which a pass began.
func (s *Settings) CheckPass(began *Settings) error {
	if !s.Compact || !began.Compact {
		return errReconfigured
	}
	if s.MinCompactionLagMS > began.MinCompactionLagMS || s.DeleteRetentionMS > began.DeleteRetentionMS {
		return errReconfigured
	}
	return nil
}
