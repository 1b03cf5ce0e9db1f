package hosting

import (
	"math"
	"slices"

	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/store"
)

// Retention usually deletes whole files, as Kafka deletes whole segments. A file can be much larger than what its
// partition retains, so from cluster level 13 on retention also expires and frees the first part of a file.

const (
	// A partition may exceed retention.bytes by that value divided by excessDivisor, and at least by excessBytesMin,
	// before retention looks inside a file.
	excessDivisor, excessBytesMin = 4, 256 << 10
	// Retention then divides the file into ranges of the tolerated excess divided by rangesPerExcess, or into
	// urgentRanges ranges if a disk is nearly full. No file has more than about rangesMax ranges.
	rangesPerExcess, urgentRanges, rangesMax = 4, 16, 256
)

// splitsFiles reports whether the cluster level allows a file without its first entries.
func (s *Storage) splitsFiles() bool { return s.Level == nil || s.Level() >= metadata.LevelMerged }

// LogFiles lists the replica's files, in the form that partition.Retain takes.
func (r *Replica) LogFiles() []partition.LogFile { return logFiles(r.Files.Files()) }

func logFiles(files []store.FileInfo) []partition.LogFile {
	out := make([]partition.LogFile, len(files))
	for i, f := range files {
		out[i] = partition.LogFile{Base: f.Base, End: f.End, MaxTimestampMS: f.MaxTimestampMS, Bytes: f.Bytes}
	}
	return out
}

// RetentionFiles is like LogFiles, but divides the oldest file that retention would keep into ranges if the partition
// far exceeds retention.bytes, or if urgent returns true. It may read the disk.
func (r *Replica) RetentionFiles(nowMS int64, urgent func() bool) []partition.LogFile {
	files := r.Files.Files()
	list, s := logFiles(files), r.Settings()
	mayExpire := s.RetentionBytes >= 0 || s.RetentionMS >= 0
	if !mayExpire || r.Generation().Horizon > 0 || !r.manager.cfg.Storage.splitsFiles() {
		return list
	}
	hot := partition.LogFile{End: math.MaxInt64, MaxTimestampMS: -1, Bytes: r.HotBytes()}
	start := partition.Retain(s, r.Offsets().LogStart, append(list, hot), nowMS)
	i := slices.IndexFunc(files, func(f store.FileInfo) bool { return f.End > start })
	if i < 0 || files[i].Bytes <= excessBytesMin {
		return list
	}
	kept := hot.Bytes
	for _, f := range files[i:] {
		kept += f.Bytes
	}
	rangeBytes := files[i].Bytes / urgentRanges
	tolerated := max(s.RetentionBytes/excessDivisor, excessBytesMin)
	if s.RetentionBytes >= 0 && kept-s.RetentionBytes >= tolerated {
		rangeBytes = max(tolerated/rangesPerExcess, files[i].Bytes/rangesMax)
	} else if s.RetentionMS < 0 || !urgent() {
		return list
	}
	ranges, err := r.Files.Split(files[i].First, rangeBytes)
	unchanged := err == nil && ranges[0].Base == files[i].Base && ranges[len(ranges)-1].End == files[i].End
	if !unchanged { // the next round tries again, and the scrub reports any damage
		return list
	}
	return slices.Replace(list, i, i+1, logFiles(ranges)...)
}

// FreeExpired frees the records below the log start and the replaced checkpoints in the replica's files, and returns
// the size of the freed batches. If urgent returns true, it frees even a small part of a file. The caller holds
// FileLock.
func (r *Replica) FreeExpired(urgent func() bool) (freed int64, err error) {
	start := r.Offsets().LogStart
	if freed, err = r.Files.TruncateBefore(start); err != nil {
		return 0, err
	}
	if !r.manager.cfg.Storage.splitsFiles() {
		start = 0
	}
	dropped, err := r.Files.Shrink(start, start > r.Files.Start() && urgent())
	return freed + dropped, err
}
