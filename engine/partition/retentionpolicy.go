package partition

import (
	"slices"

	"dyno/engine/ids"
)

// LogFile is a range of the log that retention keeps or drops as a whole. It is either a file of the cold tier, or a
// "hot file": a range of batches that have not been moved to the cold tier yet.
type LogFile struct {
	Base, End      ids.Offset // the file covers the offsets [Base, End)
	MaxTimestampMS int64      // largest record timestamp in the file; negative if unknown
	Bytes          int64
}

func (f *LogFile) old(s *Settings, nowMS int64) bool {
	return s.RetentionMS >= 0 && f.MaxTimestampMS >= 0 && nowMS-f.MaxTimestampMS > s.RetentionMS
}

// Retain returns the new log start that retention requires. The result is never below start, the current log start. The
// files must cover the whole log, oldest first. Retain first drops the leading files whose newest record is older than
// RetentionMS. It then drops further files as long as the remaining files still total at least RetentionBytes. Retain
// is a pure function. Source: Kafka's UnifiedLog.deleteRetentionMsBreachedSegments and
// deleteRetentionSizeBreachedSegments.
//
// A file without a timestamp would never expire by time, so Housekeep assigns a timestamp to such files.
func Retain(s *Settings, start ids.Offset, files []LogFile, nowMS int64) ids.Offset {
	for len(files) > 0 && files[0].End <= start {
		files = files[1:]
	}
	var total int64
	for _, f := range files {
		total += f.Bytes
	}
	for _, f := range files {
		if !f.old(s, nowMS) {
			break
		}
		start, total = f.End, total-f.Bytes
	}
	for _, f := range files {
		if f.End <= start {
			continue
		}
		if s.RetentionBytes < 0 || total-f.Bytes < s.RetentionBytes {
			break
		}
		start, total = f.End, total-f.Bytes
	}
	return start
}

// Retention divides the batches that are still in the WAL into ranges and treats each range as a file. hotFileBytesMin
// is the minimum size of such a range. The last range and ranges that are split by time may be smaller.
const hotFileBytesMin = 1 << 20

// fileMSMin is the smallest nonzero result of Settings.FileMS, the maximum time span of a file. It equals the interval
// at which retention runs, because files with a shorter span would not be deleted any sooner.
const fileMSMin = 30_000

// FileMS returns the maximum time span of a LogFile, or 0 for no limit.
func (s *Settings) FileMS() int64 {
	if s.SegmentMS <= 0 {
		return 0
	}
	return max(s.SegmentMS, fileMSMin)
}

// hotFiles splits the batches that are not in the cold tier into ranges, by size and by time span. Retention treats
// each range as a file. A range consists of whole index chunks, unless a single chunk spans too much time.
func (p *Partition) hotFiles() []LogFile {
	most := p.Settings().FileMS()
	p.mu.Lock()
	defer p.mu.Unlock()
	cut := fileGrouper{maxSpanMS: most}
	for i, c := range p.index.chunks {
		end := p.index.end
		if i+1 < len(p.index.chunks) {
			end = p.index.chunks[i+1].offset
		}
		// A chunk may begin with carriers, which have no time.
		if first := c.firstMS(); most <= 0 || first <= 0 || c.maxMS-first <= most {
			cut.add(LogFile{c.offset, end, c.maxMS, int64(c.batches[len(c.batches)-1].end)}, first)
			continue
		}
		before := int64(0)
		for j, b := range c.batches {
			next := end
			if j+1 < len(c.batches) {
				next = c.offset + ids.Offset(c.batches[j+1].offset)
			}
			ms := c.batchMS(j)
			cut.add(LogFile{c.offset + ids.Offset(b.offset), next, ms, int64(b.end) - before}, ms)
			before = int64(b.end)
		}
	}
	return cut.files
}

// HotBytes returns the total size of the batches that are not in the cold tier yet.
func (p *Partition) HotBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.index.chunks) == 0 {
		return 0
	}
	return p.index.bytes - p.index.chunks[0].before
}

// fileGrouper merges consecutive ranges of batches into the larger ranges that retention treats as files.
type fileGrouper struct {
	maxSpanMS int64 // maximum time span of one file; 0 for no limit
	files     []LogFile
	startMS   int64 // first timestamp of the last file; 0 if none
}

func (c *fileGrouper) add(next LogFile, firstMS int64) {
	last := len(c.files) - 1
	spanExceeded := c.maxSpanMS > 0 && c.startMS > 0 && next.MaxTimestampMS-c.startMS > c.maxSpanMS
	if last < 0 || c.files[last].Bytes >= hotFileBytesMin || spanExceeded {
		next.MaxTimestampMS = max(next.MaxTimestampMS, -1)
		c.files, c.startMS = append(c.files, next), max(firstMS, 0)
		return
	}
	f := &c.files[last]
	f.End = next.End
	f.Bytes += next.Bytes
	f.MaxTimestampMS = max(f.MaxTimestampMS, next.MaxTimestampMS)
	if c.startMS == 0 {
		c.startMS = max(firstMS, 0)
	}
}

// fixTimestamps corrects the timestamps of the files that retention would delete or that have no timestamp. A file's
// timestamp comes from its batch headers, and a stored header may lack the largest timestamp. fixTimestamps therefore
// reads the last batch of each such file. Afterwards, the file's timestamp is at least that of the first record of its
// last batch, and the file has a timestamp if its batches have one.
func (p *Partition) fixTimestamps(files []LogFile, nowMS int64) {
	s := p.Settings()
	if nowMS <= 0 || s.RetentionMS < 0 {
		return
	}
	for i := range files {
		f := &files[i]
		if f.MaxTimestampMS < 0 || f.old(s, nowMS) {
			p.fixFileTimestamp(f, s, nowMS)
		}
		if !f.old(s, nowMS) {
			return
		}
	}
}

// fixFileTimestamp corrects the timestamp of one file from its last batch. If that batch lacks a largest timestamp, it
// also scans the earlier batches, because producers may send timestamps in any order and an earlier batch may be newer.
func (p *Partition) fixFileTimestamp(f *LogFile, s *Settings, nowMS int64) {
	b, err := p.batchAt(f.End - 1)
	if err != nil {
		return
	}
	f.MaxTimestampMS = max(f.MaxTimestampMS, latestKnown(b))
	if in := readInfo(b); !in.lacksMaxTime() {
		return
	}
	for at := max(f.Base, p.Offsets().LogStart); at < f.End && f.old(s, nowMS); {
		res, err := p.Read(ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
		if err != nil {
			f.MaxTimestampMS = -1 // the timestamp is unknown, so time-based retention keeps the file
			return
		}
		for _, b := range res.Batches {
			if at = endOffset(b); at <= f.End {
				f.MaxTimestampMS = max(f.MaxTimestampMS, latestKnown(b))
			}
		}
	}
}

// observation records the log's end offset at one point in time. It is used to date records without a timestamp.
type observation struct {
	end ids.Offset
	ms  int64
}

// observationsPerRetention limits how often per retention period the log's end offset is sampled. The samples date
// records without a timestamp, so such records may outlive their retention by one sampling interval.
const observationsPerRetention = 16

// dateUntimed gives a timestamp to each file that has none: the time at which this replica first saw the whole file.
//
// Kafka uses the file's modification time instead, but that time differs between replicas. The observed times are kept
// only in memory, so the retention period starts over after a restart or a leader change.
func (p *Partition) dateUntimed(files []LogFile, start ids.Offset, nowMS int64) (dated bool) {
	keepMS := p.Settings().RetentionMS
	untimed := func(f LogFile) bool { return f.MaxTimestampMS < 0 && f.Bytes > 0 }
	if nowMS <= 0 || keepMS < 0 || !slices.ContainsFunc(files, untimed) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observations = slices.DeleteFunc(p.observations, func(s observation) bool { return s.end <= start })
	last, end := len(p.observations)-1, files[len(files)-1].End
	if last < 0 || p.observations[last].end < end && nowMS-p.observations[last].ms >= keepMS/observationsPerRetention {
		p.observations = append(p.observations, observation{end, nowMS})
	}
	for i, f := range files {
		k := slices.IndexFunc(p.observations, func(s observation) bool { return s.end >= f.End })
		if untimed(f) && k >= 0 {
			files[i].MaxTimestampMS, dated = p.observations[k].ms, true
		}
	}
	return dated
}

// Housekeep returns the commands that a leader should propose now. Usually there are none. One command advances the log
// start if retention requires that. The other commands replicate the leader's clock, so that idle producers
// expire. The cold argument lists the files of the cold tier in order. nowMS must not be ahead of the true time. If the
// caller cannot guarantee that, pass 0, and only size-based retention applies. Call Housekeep at least every few
// minutes. It may read the disk and is safe for concurrent use.
func (p *Partition) Housekeep(nowMS int64, cold []LogFile) [][]byte {
	var out [][]byte
	o := p.Offsets()
	start := o.LogStart
	files := slices.Concat(cold, p.hotFiles())
	cold = files[:len(cold)]
	if !p.Plain() {
		p.subtractCarriers(files)
		hasNoBatch := func(f LogFile) bool { return f.Base == f.End }
		n := len(slices.DeleteFunc(slices.Clone(cold), hasNoBatch))
		files = slices.DeleteFunc(files, hasNoBatch)
		cold = files[:n]
	}
	p.fixTimestamps(cold, nowMS)
	if p.dateUntimed(files, start, nowMS) { // More files may now expire, so check their timestamps too.
		p.fixTimestamps(cold, nowMS)
	}
	if p.current().horizon > start {
		files = p.withGeneration(files)
		p.dateUntimed(files, start, nowMS)
	}
	if to := Retain(p.Settings(), start, files, nowMS); min(to, o.HighWatermark) > start {
		out = append(out, LogStartCommand(min(to, o.HighWatermark))) // never delete records that are not visible yet
	}
	return append(out, p.producerCommands(nowMS)...)
}
