package partition

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"

	"dyno/engine/ids"
)

// CompactedFileBytes limits the size of a compacted partition's files, because only whole files are deleted. It also
// limits how many uncleaned bytes the cleaner waits for.
const CompactedFileBytes = 32 << 20

// NeedsCleaning reports whether the leader should run Clean now. storedBytes is the size of all
// stored batches. nowMS must not be ahead of the true time, and is 0 if the time is
// unknown. NeedsCleaning may read the disk and is safe for concurrent use. A pass is due in three cases:
//
//   - The uncleaned share of the log has reached min.cleanable.dirty.ratio, and Kafka would have closed a segment: the
//     uncleaned records have reached segment.bytes (at most CompactedFileBytes) or segment.ms.
//   - The oldest uncleaned record is older than max.compaction.lag.ms.
//   - A tombstone has outlived delete.retention.ms by half. Without that margin, each pass would cause another pass
//     when its tombstones expire, and the rate of passes could never fall.
//
// The records that SpareRecent protects do not count as uncleaned.
func (p *Partition) NeedsCleaning(nowMS, storedBytes int64) bool {
	s := p.Settings()
	if !s.Compact {
		return false
	}
	p.mu.Lock()
	g, o, dirty, spared := p.generation, p.offsets(), p.dirtyBytes, p.arrivals.spared
	p.mu.Unlock()
	clean, from := g.bytesFrom(o.LogStart), max(g.horizon, o.LogStart)
	if g.horizon == 0 {
		dirty = storedBytes
	}
	if clean > 0 && g.tombstoneMS > 0 && nowMS-g.tombstoneMS-s.DeleteRetentionMS/2 >= s.DeleteRetentionMS {
		return true
	}
	end := min(spared, o.HighWatermark)
	if from >= min(end, o.LastStable) {
		return false
	}
	dirty = int64(float64(dirty) * (float64(end-from) / float64(o.HighWatermark-from)))
	ripe := float64(dirty) >= s.MinDirtyRatio*float64(clean+dirty)
	if !ripe && s.MaxCompactionLagMS == math.MaxInt64 {
		return false
	}
	b, err := p.batchAt(from)
	if err != nil {
		return !errors.Is(err, ErrOffsetOutOfRange) // the pass reports the error
	}
	age := nowMS - latestKnown(b)
	full := dirty >= min(s.SegmentBytes, CompactedFileBytes) || s.SegmentMS > 0 && age >= s.SegmentMS
	if s.MinCompactionLagMS > 0 && ripe && age < s.MaxCompactionLagMS { // only old records count toward the ratio
		young, err := p.liveByTime(nowMS-s.MinCompactionLagMS+1, from)
		if err == nil && young.Offset >= 0 && young.Offset < end {
			old := float64(dirty) * float64(young.Offset-from) / float64(end-from)
			ripe = old >= s.MinDirtyRatio*(float64(clean)+old)
		}
	}
	return (ripe && full || age >= s.MaxCompactionLagMS) && !s.tooYoung(b, nowMS)
}

// tooYoung reports whether min.compaction.lag.ms protects a batch.
func (s *Settings) tooYoung(b []byte, nowMS int64) bool {
	return s.MinCompactionLagMS > 0 && nowMS-latestKnown(b) < s.MinCompactionLagMS
}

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

// Clean runs one pass of log compaction on the leader. It keeps the last record of each key, and removes aborted
// records, markers, records without a key, and tombstones that have outlived delete.retention.ms. It always keeps the
// last record below the new horizon, so that a consumer reaches the horizon.
//
// After an error the current generation stays as it is, and the pieces that were appended are garbage. Only one call of
// Clean may run at a time for a partition.
func (p *Partition) Clean(c Cleaning) error {
	p.mu.Lock()
	g, o, spared := p.generation, p.offsets(), p.arrivals.spared
	p.mu.Unlock()
	c.InflatedBytesMax = min(max(cmp.Or(c.InflatedBytesMax, inflatedBytesMax), recompressBytesMax), inflatedBytesMax)
	from, end := max(g.horizon, o.LogStart), min(o.LastStable, spared)
	if forced().has(mutCleanOpen) {
		end = o.HighWatermark
	}
	s := &pass{Cleaning: c, p: p, old: g, settings: p.Settings(), start: o.LogStart, horizon: from,
		keys: newKeyMap(from, int64(max(end-from, 0)), c.KeyBytesMax)}
	if err := p.eachLive(from, end, c.Pace, s.note); err != nil {
		return err
	}
	expired := g.horizon > o.LogStart && g.tombstoneMS > 0 && c.PastMS-g.tombstoneMS >= s.settings.DeleteRetentionMS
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

const (
	// readBytes is the size of the cleaner's reads. The batches of one read are fetched from the disk in parallel.
	readBytes   = 4 << 20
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

// write appends the new generation. The uncleaned batches begin at the given offset.
func (s *pass) write(from ids.Offset) error {
	s.piece = carrier{kind: carriesFirst, low: noTime, bytesPerOffset: uint32(min(s.bytesPerOffset+1, math.MaxUint32))}
	for _, old := range s.old.from(s.start) {
		var copyErr error
		err := s.p.eachCleaned(old, s.start, func(b []byte, cleanedMS int64) bool {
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
	err := s.p.eachLive(from, s.horizon, s.Pace, func(b []byte, aborted bool) (bool, error) {
		if aborted {
			return true, nil
		}
		return true, s.copy(b, s.NowMS, forced().has(mutDropTombstones))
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

// eachLive calls the callback for each batch in the offsets [from, to), until the callback returns false. The offsets
// must be at or above the horizon, and below the last stable offset.
func (p *Partition) eachLive(from, to ids.Offset, pace func(int) error,
	each func(b []byte, aborted bool) (bool, error)) error {
	for from < to {
		committed := !forced().has(mutCleanOpen)
		res, err := p.Read(ReadArgs{Offset: from, MaxBytes: readBytes, One: true, Committed: committed})
		if errors.Is(err, ErrOffsetOutOfRange) && res.LogStart > from { // retention has passed the offset
			from = res.LogStart
			continue
		}
		if err == nil && len(res.Batches) == 0 {
			err = errNoCarrier // the replica has installed a snapshot meanwhile
		}
		if err == nil {
			err = pace(res.Bytes)
		}
		if err != nil {
			return err
		}
		for i := 0; i < len(res.Batches) && from < to; i++ {
			b := res.Batches[i]
			if more, err := each(b, IsAborted(b, res.Aborted) && !forced().has(mutCleanAborted)); !more || err != nil {
				return err
			}
			from = endOffset(b)
		}
	}
	return nil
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

	piece   carrier // the header of the piece that is being filled
	body    []byte  // that piece, with room for its header
	records []byte  // the remaining records of one batch
	firstMS int64   // the largest timestamp of the piece's first batch
	splits  int     // how many pieces were ended because of their time span
}

// note adds the keys of an uncleaned batch to the map, and advances the horizon past the batch. It returns false if the
// pass must end before the batch. The horizon follows only a batch that leaves a record.
func (s *pass) note(b []byte, aborted bool) (bool, error) {
	in := readInfo(b)
	if s.settings.tooYoung(b, s.PastMS) {
		return false, nil
	}
	if s.liveBytes += int64(len(b)); aborted || in.Records == 0 {
		return true, nil
	}
	if s.keys.used == 0 { // A long run of offsets without keys must not use up the map's range of offsets.
		s.keys.base = baseOffset(b)
	}
	if !s.keys.reserve(in.Records, endOffset(b)) {
		return false, nil
	}
	s.horizon = endOffset(b)
	if in.Attributes&attrControl != 0 {
		return true, nil
	}
	return true, eachRecord(b, s.InflatedBytesMax, func(r *Record) {
		if r.Key != nil && r.Offset >= s.start {
			s.keys.put(r.Key, r.Offset)
		}
	})
}

// copy adds the remaining records of a batch to the new generation. If expired is true, its tombstones are removed.
func (s *pass) copy(b []byte, cleanedMS int64, expired bool) error {
	old, base, last := readInfo(b), baseOffset(b), endOffset(b) == s.horizon
	if old.Attributes&attrControl != 0 {
		if last {
			return s.add(b, cleanedMS)
		}
		return nil
	}
	in, left, tombstones := old, old.Records, false
	in.Attributes &^= attrTransactional
	in.ProducerID, in.ProducerEpoch, in.BaseSequence, in.Records, in.MaxTimestampMS = ids.NoProducer, -1, -1, 0, noTime
	s.records = s.records[:0]
	err := eachRecord(b, s.InflatedBytesMax, func(r *Record) {
		if left--; !last || left > 0 {
			if r.Key == nil || r.Value == nil && expired || r.Offset < s.start || s.keys.supersedes(r.Key, r.Offset) {
				return
			}
			tombstones = tombstones || r.Value == nil
		}
		s.records = r.appendTo(s.records, base)
		in.Records, in.LastOffsetDelta = in.Records+1, int32(r.Offset-base)
		in.MaxTimestampMS = max(in.MaxTimestampMS, r.TimestampMS)
	})
	if err != nil || in.Records == 0 {
		return err
	}
	if last {
		in.LastOffsetDelta = old.LastOffsetDelta
	}
	if second := uint32(cleanedMS/1000 + 1); tombstones && (s.piece.tombstoneS == 0 || second < s.piece.tombstoneS) {
		s.piece.tombstoneS = second
	}
	out := append(make([]byte, 0, len(b)), b[:headerBytes]...)
	if in.Records == old.Records {
		out = append(out, b[headerBytes:]...)
	} else if out, err = compress(out, Codec(in.Attributes&attrCodec), 0, s.records); err != nil {
		return err
	}
	return s.add(in.seal(out), cleanedMS)
}

// splitsMax limits how many pieces of a generation end early because of their time span. These are the oldest pieces,
// which retention deletes next.
const splitsMax = 256

// add appends a cleaned batch to the current piece. If the batch does not fit, add first appends that piece to the log.
// Retention deletes only whole pieces, so a piece spans no more time than a file.
func (s *pass) add(b []byte, cleanedMS int64) error {
	ms, spanMS := readInfo(b).MaxTimestampMS, s.settings.FileMS()
	late := s.body != nil && s.settings.RetentionMS >= 0 && spanMS > 0 && ms-s.firstMS > spanMS && s.splits < splitsMax
	if late {
		s.splits++
	}
	if late || s.body != nil && len(s.body)+cleanedAtBytes+len(b) > s.PieceBytes {
		if err := s.flush(); err != nil {
			return err
		}
	}
	if s.body == nil {
		s.body, s.firstMS = make([]byte, headerBytes, s.PieceBytes+headerBytes), ms
	}
	s.body = append(binary.BigEndian.AppendUint64(s.body, uint64(cleanedMS)), b...)
	s.piece.end, s.piece.low = endOffset(b), max(s.piece.low, ms)
	return nil
}

var errReconfigured = errors.New("the topic's configs have changed during the pass, and now protect more records")

// CheckPass returns an error if these settings protect more records than the settings with which a pass began.
func (s *Settings) CheckPass(began *Settings) error {
	if !s.Compact || !began.Compact ||
		s.MinCompactionLagMS > began.MinCompactionLagMS || s.DeleteRetentionMS > began.DeleteRetentionMS {
		return errReconfigured
	}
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
	s.body, s.piece.kind, s.piece.number, s.piece.low = nil, 0, s.piece.number+1, noTime
	return err
}
