package partition

import (
	"slices"

	"dyno/engine/ids"
)

// LogFile is a range of the log that retention keeps or drops as a whole: a
// file of the cold tier, or a range that is not moved there yet.
type LogFile struct {
	Base, End      ids.Offset // End is exclusive
	MaxTimestampMS int64      // negative: none known
	Bytes          int64
}

func (f *LogFile) old(s *Settings, nowMS int64) bool {
	return s.RetentionMS >= 0 && f.MaxTimestampMS >= 0 && nowMS-f.MaxTimestampMS > s.RetentionMS
}

// Retain gives the log start that retention asks for: files holds the whole
// log in order, oldest first, and start is the log start now. Files go while
// their newest record is older than RetentionMS, and while the log without
// them still has RetentionBytes. It is a pure function; the result is never
// below start. Source: Kafka's UnifiedLog.deleteRetentionMsBreachedSegments and
// deleteRetentionSizeBreachedSegments.
//
// Files without timestamps stay as far as time goes; Housekeep gives them one.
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

// hotFileBytesMin is the least size of a hot file, except for the last one and those that end
// by time.
const hotFileBytesMin = 1 << 20

// fileMSMin is how often retention runs: shorter files would only add to their number.
const fileMSMin = 30_000

// FileMS is the time that a file spans, or a range that is not in files yet; 0 for no limit.
func (s *Settings) FileMS() int64 {
	if s.SegmentMS <= 0 {
		return 0
	}
	return max(s.SegmentMS, fileMSMin)
}

// hotFiles cuts the hot range as files are cut: by bytes, and by the time from the first record
// to the last. A hot file is whole chunks of the index, except where one chunk spans too much
// time.
func (p *Partition) hotFiles() []LogFile {
	most := p.Settings().FileMS()
	p.mu.Lock()
	defer p.mu.Unlock()
	cut := fileGrouper{mostMS: most}
	for i, c := range p.index.chunks {
		end := p.index.end
		if i+1 < len(p.index.chunks) {
			end = p.index.chunks[i+1].offset
		}
		if first := c.batches[0].maxMS; most <= 0 || first <= 0 || c.maxMS-first <= most {
			cut.add(LogFile{c.offset, end, c.maxMS, int64(c.batches[len(c.batches)-1].end)}, first)
			continue
		}
		before := int64(0)
		for j, b := range c.batches {
			next := end
			if j+1 < len(c.batches) {
				next = c.offset + ids.Offset(c.batches[j+1].offset)
			}
			cut.add(LogFile{c.offset + ids.Offset(b.offset), next, b.maxMS, int64(b.end) - before}, b.maxMS)
			before = int64(b.end)
		}
	}
	return cut.files
}

// HotBytes is the size of the batches that are not in files yet.
func (p *Partition) HotBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.index.chunks) == 0 {
		return 0
	}
	return p.index.bytes - p.index.chunks[0].before
}

// fileGrouper joins consecutive ranges into hot files.
type fileGrouper struct {
	mostMS  int64 // 0: no limit
	files   []LogFile
	begunMS int64 // first timestamp of the last file; 0 without
}

func (c *fileGrouper) add(next LogFile, firstMS int64) {
	last := len(c.files) - 1
	if last < 0 || c.files[last].Bytes >= hotFileBytesMin || c.mostMS > 0 && c.begunMS > 0 && next.MaxTimestampMS-c.begunMS > c.mostMS {
		next.MaxTimestampMS = max(next.MaxTimestampMS, -1)
		c.files, c.begunMS = append(c.files, next), max(firstMS, 0)
		return
	}
	f := &c.files[last]
	f.End, f.Bytes, f.MaxTimestampMS = next.End, f.Bytes+next.Bytes, max(f.MaxTimestampMS, next.MaxTimestampMS)
	if c.begunMS == 0 {
		c.begunMS = max(firstMS, 0)
	}
}

// fixTimestamps makes sure that no file counts as older than the beginning of its last batch,
// or as one without timestamps although its batches have some: files know the times that
// headers claim, and stored headers may claim none. It reads the last batch of the files that
// would be deleted.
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

// fixFileTimestamp reads from the first batch on where the last one lacks its largest time: producers may
// send times in any order, so an old batch may follow a young one.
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
			f.MaxTimestampMS = -1 // not known: the file stays
			return
		}
		for _, b := range res.Batches {
			if at = endOffset(b); at <= f.End {
				f.MaxTimestampMS = max(f.MaxTimestampMS, latestKnown(b))
			}
		}
	}
}

// sighting says that the log had reached an offset at a time.
type sighting struct {
	end ids.Offset
	ms  int64
}

// sightingsPerRetention bounds the sightings of a partition. Records without a timestamp may stay longer by that part
// of the retention time.
const sightingsPerRetention = 16

// dateUntimed gives each file without a timestamp the time at which this replica first saw all of it.
//
// Differs from Kafka, which takes the file's modification time: replicas do not agree on that. The sightings are kept
// in memory, so the time starts again with a restart or another leader.
func (p *Partition) dateUntimed(files []LogFile, start ids.Offset, nowMS int64) (dated bool) {
	keepMS := p.Settings().RetentionMS
	untimed := func(f LogFile) bool { return f.MaxTimestampMS < 0 && f.Bytes > 0 }
	if nowMS <= 0 || keepMS < 0 || !slices.ContainsFunc(files, untimed) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sightings = slices.DeleteFunc(p.sightings, func(s sighting) bool { return s.end <= start })
	last, end := len(p.sightings)-1, files[len(files)-1].End
	if last < 0 || p.sightings[last].end < end && nowMS-p.sightings[last].ms >= keepMS/sightingsPerRetention {
		p.sightings = append(p.sightings, sighting{end, nowMS})
	}
	for i, f := range files {
		if k := slices.IndexFunc(p.sightings, func(s sighting) bool { return s.end >= f.End }); untimed(f) && k >= 0 {
			files[i].MaxTimestampMS, dated = p.sightings[k].ms, true
		}
	}
	return dated
}

// clockShare is the part of the producers' expiry after which the leader states
// its clock again, so that expiry is exact to this part.
const clockShare = 24

// Housekeep gives the commands a leader should propose now, none most of the
// time: a new log start as retention asks for, given the files of the cold tier in order,
// and its clock while there are producers to forget. A partition without producers gets no
// clock commands. nowMS is a time that has certainly passed, 0 where none is known: then only
// bytes count. Call it every few minutes at least; it may read the disk, and any goroutine may
// call.
func (p *Partition) Housekeep(nowMS int64, cold []LogFile) [][]byte {
	var out [][]byte
	o := p.Offsets()
	start := o.LogStart
	cold = slices.Clone(cold)
	p.fixTimestamps(cold, nowMS)
	files := append(cold, p.hotFiles()...)
	if p.dateUntimed(files, start, nowMS) { // Retention may now reach files behind those that were checked.
		p.fixTimestamps(files[:len(cold)], nowMS)
	}
	if to := Retain(p.Settings(), start, files, nowMS); min(to, o.HighWatermark) > start {
		out = append(out, LogStartCommand(min(to, o.HighWatermark))) // what nobody has seen stays
	}
	p.applying.Lock()
	defer p.applying.Unlock()
	t := &p.producers
	if len(t.slots) > 0 && nowMS-t.clockMS >= max(t.expiryMS/clockShare, 1) {
		out = append(out, ClockCommand(nowMS))
	}
	return out
}
