package reclaim

import "dyno/wal"

// mutantReread reads the live entries of a segment twice and discards them. It ignores errors, because the offloader's
// own read reports them.
func mutantReread(log *wal.Log, seg *wal.SegmentInfo) {
	image := log.NewImage()
	defer image.Free()
	for range 2 {
		image.Free()
		if !image.Turn(seg.Seq) {
			return
		}
		for _, run := range seg.Runs {
			_, _ = image.Read(run.Stream, run.First, run.Last+1, seg.Bytes)
		}
	}
}
