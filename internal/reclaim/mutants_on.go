//go:build mutants

package reclaim

import (
	"fmt"
	"slices"
	"sync/atomic"

	"dyno/wal"
)

// linked names the deliberate bug (mutant) that is active from process start. The linker sets it:
//
//	go build -tags mutants -ldflags "-X dyno/internal/reclaim.linked=three-reads"
var linked string

var mutant atomic.Value // the name of the active mutant

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

// SetMutant injects the named bug into every Offloader of the process, to show that the performance gate or the tests
// detect the bug. An empty name removes the bug.
//
//	three-reads  each segment is read two more times
//	early-cut    entries are cut from the WAL before their checkpoint
//	not-shared   references point into a segment that was not shared
//	skip-live    records are skipped although they have not expired
//	stale-generation  compaction deletes files without saving the partition's state
//	no-cleaning-reserve  the WAL holds nothing back for compaction
//	never-move   records stay where they are, however many hollow entries follow them
//	no-adoption  a follower with a full disk frees only what it knows to be obsolete
//	keep-shared  shared segments are not erased
//	forget-erasure  a restart forgets that an erasure is due
func SetMutant(name string) error {
	if !slices.Contains([]string{"", "three-reads", "early-cut", "not-shared", "skip-live", "stale-generation",
		"no-cleaning-reserve", "never-move", "no-adoption", "keep-shared", "forget-erasure"}, name) {
		return fmt.Errorf("reclaim: unknown mutant %q", name)
	}
	mutant.Store(name)
	return nil
}

func mutated(name string) bool { return mutant.Load() == name }

// reread reads the live entries of a segment twice and discards them. It ignores errors, because the
// offloader's own read reports them.
func reread(log *wal.Log, seg *wal.SegmentInfo) {
	if !mutated("three-reads") {
		return
	}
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
