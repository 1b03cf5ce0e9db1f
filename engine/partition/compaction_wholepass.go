package partition

import (
	"encoding/binary"
	"errors"
	"math"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// Below cluster level 10, compaction replaces the whole generation in one pass. Its pieces are numbered, and the last
// piece makes the new generation current.

// Cleaning holds the arguments of Clean.
type Cleaning struct {
	// PastMS is not ahead of the true time, and decides what has expired. NowMS is the time at which this pass counts
	// as having cleaned a tombstone.
	PastMS, NowMS int64
	// KeyBytesMax bounds the memory for keys. If the keys do not fit, the pass cleans only a part of the log.
	KeyBytesMax int64
	// PieceBytes is the size of a piece, unless a single batch is larger.
	PieceBytes int
	// InflatedBytesMax limits the decompressed size of a batch. It is kept between 64 and 256 MiB; 0 means 256 MiB.
	InflatedBytesMax int64
	// Pace is told the size of each read. It may wait, and ends the pass by returning an error.
	Pace func(bytes int) error
	// Plan is called before anything is appended, and ends the pass by returning an error. It is told the size of the
	// input. It may call the rehearse function, which passes all carriers to a callback instead of appending them.
	Plan func(inputBytes int64, rehearse func(check func(carrier []byte) error) error) error
	// Append appends a carrier, but only after the previous carrier has been committed. The append must fail if the
	// leadership has changed since Clean began. After any wait, Append must call Settings.CheckPass.
	Append func(carrier []byte) error
}

// Clean runs one pass of log compaction on the leader, unless CleansInSteps. It keeps the last record of each key, and
// removes aborted records, markers, records without a key, and tombstones that have outlived delete.retention.ms. It
// always keeps the last record below the new horizon, so that a consumer reaches the horizon.
//
// After an error the current generation stays as it is, and the pieces that were appended are garbage. Only one call of
// Clean may run at a time for a partition.
func (p *Partition) Clean(c Cleaning) error {
	p.mu.Lock()
	g := p.generation
	o := p.offsets()
	stepped := p.stepped
	p.mu.Unlock()
	if stepped {
		return errors.New("the partition is cleaned in steps")
	}
	c.InflatedBytesMax = inflatedLimit(c.InflatedBytesMax)
	from, end, _ := p.uncleaned()
	s := &pass{Cleaning: c, p: p, old: g, settings: p.Settings(), start: o.LogStart, horizon: from,
		keys: newKeyMap(from, int64(max(end-from, 0)), c.KeyBytesMax)}
	if err := p.eachLive(from, end, unlimited(c.Pace, 0), s.note); err != nil {
		return err
	}
	tombstoneMS := g.tombstoneMS()
	expired := g.horizon > o.LogStart && tombstoneMS > 0 && c.PastMS-tombstoneMS >= s.settings.DeleteRetentionMS
	if p.current() != g {
		return errMoved
	} else if s.horizon == from && !expired {
		return nil
	}
	s.bytesPerOffset = max(s.liveBytes/int64(max(s.horizon-from, 1)), p.sampleBytesPerOffset(s.horizon))
	if err := c.Plan(g.bytesFrom(o.LogStart)+s.liveBytes, func(check func([]byte) error) error {
		trial := *s
		trial.Append = check
		return trial.write(from)
	}); err != nil {
		return err
	}
	return s.write(from)
}

// write appends the new generation. The uncleaned batches begin at the given offset.
func (s *pass) write(from ids.Offset) error {
	s.piece = carrier{kind: carriesFirst, low: noTime, bytesPerOffset: uint32(min(s.bytesPerOffset+1, math.MaxUint32))}
	for _, old := range s.old.from(s.start) {
		var copyErr error
		err := s.p.eachCleaned(s.old, old, s.start, func(b []byte, cleanedMS int64) bool {
			copyErr = s.copy(b, cleanedMS, s.PastMS-cleanedMS >= s.settings.DeleteRetentionMS)
			return copyErr == nil
		})
		if err = errors.Join(err, copyErr); err == nil {
			err = s.Pace(int(old.bytes))
		}
		if err != nil {
			return err
		}
	}
	err := s.p.eachLive(from, s.horizon, unlimited(s.Pace, 0), func(b []byte, aborted bool) (bool, error) {
		if aborted {
			return true, nil
		}
		return true, s.copy(b, tombstoneDate(b, s.NowMS), mutant.DropTombstones.On())
	})
	if err != nil {
		return err
	}
	if s.piece.end != s.horizon { // retention has deleted the end of the old generation meanwhile
		return errMoved
	}
	s.piece.kind |= carriesLast
	return s.flush()
}

// pass is the state of one call of Clean.
type pass struct {
	Cleaning
	p        *Partition
	old      *generation
	settings *Settings
	keys     *keyMap

	start, horizon ids.Offset
	liveBytes      int64 // the size of the uncleaned batches that were examined
	bytesPerOffset int64 // an estimate for the batches above the new horizon

	piece  carrier // the header of the piece that is being filled
	body   []byte  // that piece, with room for its header
	filter filter
	span   timeSpan
}

// note adds the keys of an uncleaned batch to the map, and advances the horizon past the batch. It returns false if the
// pass must end before the batch. The horizon follows only a batch that leaves a record.
func (s *pass) note(b []byte, aborted bool) (bool, error) {
	if s.p.tooYoung(s.settings, b, s.PastMS) {
		return false, nil
	}
	s.liveBytes += int64(len(b))
	if aborted || readInfo(b).Records == 0 {
		return true, nil
	}
	if !s.keys.reserve(b) {
		return false, nil
	}
	s.horizon = endOffset(b)
	return true, s.keys.putAll(b, s.InflatedBytesMax, nil)
}

// copy adds the remaining records of a batch to the new generation. If expired is true, its tombstones are removed.
func (s *pass) copy(b []byte, cleanedMS int64, expired bool) error {
	left := readInfo(b).Records
	last := endOffset(b) == s.horizon
	tombstones := false
	out, err := s.filter.apply(b, last, s.InflatedBytesMax, func(r *Record) bool {
		left--
		if last && left == 0 {
			return true
		}
		superseded, _ := s.keys.supersedes(r.Key, r.Offset)
		obsolete := r.Key == nil || r.Offset < s.start
		expiredTombstone := r.Value == nil && expired
		keep := !obsolete && !expiredTombstone && !superseded
		tombstones = tombstones || keep && r.Value == nil
		return keep
	})
	if err != nil || out == nil {
		return err
	}
	if second := uint32(cleanedMS/1000 + 1); tombstones && (s.piece.tombstoneS == 0 || second < s.piece.tombstoneS) {
		s.piece.tombstoneS = second
	}
	return s.add(out, cleanedMS)
}

// add appends a cleaned batch to the current piece. If the batch does not fit, add first appends that piece to the log.
func (s *pass) add(b []byte, cleanedMS int64) error {
	ms := readInfo(b).MaxTimestampMS
	if s.body != nil && (s.span.ends(s.settings, ms) || len(s.body)+cleanedAtBytes+len(b) > s.PieceBytes) {
		if err := s.flush(); err != nil {
			return err
		}
	}
	if s.body == nil {
		s.body, s.span.firstMS = make([]byte, headerBytes, s.PieceBytes+headerBytes), ms
	}
	s.body = append(binary.BigEndian.AppendUint64(s.body, uint64(cleanedMS)), b...)
	s.piece.end, s.piece.low = endOffset(b), max(s.piece.low, ms)
	return nil
}

// flush appends the current piece to the log, which takes ownership of its memory.
func (s *pass) flush() error {
	if s.p.current() != s.old { // a pass that was given up has been committed after all
		return errMoved
	}
	if err := s.p.Settings().CheckPass(s.settings); err != nil {
		return err
	}
	data := s.body
	if len(data) < cap(data)/2 { // the log may cache the entry
		data = append([]byte(nil), data...)
	}
	err := s.Append(s.piece.seal(data))
	s.body = nil
	s.piece.kind = 0
	s.piece.number++
	s.piece.low = noTime
	return err
}
