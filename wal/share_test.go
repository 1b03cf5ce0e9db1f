package wal_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dyno/wal"
	"dyno/wal/vfs"
)

const sharedEntryBytes = 9000 // seven entries fill a segment

// sharer uses a log as the engine does. kept stands for the indexes of the partitions, which are durable elsewhere.
type sharer struct {
	l    *wal.Log
	last uint64      // last acknowledged entry of stream 1
	kept []wal.Place // entries that must be readable from shared segments
}

func (s *sharer) append(n uint64) error {
	err := do(s.l, entries(1, s.last+1, s.last+n+1, 1, sharedEntryBytes)...)
	if err == nil {
		s.last += n
	}
	return err
}

// shareSealed shares and releases all sealed segments.
func (s *sharer) shareSealed() error {
	var seqs []uint64
	var first, last uint64
	for seg, ok := s.l.Oldest(); ok; seg, ok = s.l.Next(seg.Seq) {
		seqs = append(seqs, seg.Seq)
		for _, run := range seg.Runs {
			last = run.Last
			if first == 0 {
				first = run.First
			}
		}
	}
	if err := s.l.Share(seqs...); err != nil {
		return err
	}
	places, err := s.l.Places(1, first, last+1)
	if err != nil {
		return err
	}
	s.kept = append(s.kept, places...)
	if err := do(s.l, wal.Record{Stream: 1, Kind: wal.KindTruncateBefore, Index: last + 1, Term: 1}); err != nil {
		return err
	}
	_, err = s.l.ReleaseThrough(seqs[len(seqs)-1])
	return err
}

// keep drops the entries of a segment, except those whose index is a multiple of every, and returns the remaining
// extents.
func (s *sharer) keep(seq, every uint64) (live []wal.Extent) {
	s.kept = slices.DeleteFunc(s.kept, func(p wal.Place) bool { return p.Segment == seq && p.Index%every != 0 })
	for _, p := range s.kept {
		if p.Segment == seq {
			live = append(live, p.Extent)
		}
	}
	return live
}

func (s *sharer) trim(how func(uint64, []wal.Extent) (int64, error), seq, every uint64) error {
	_, err := how(seq, s.keep(seq, every))
	return err
}

func (s *sharer) discard(seq uint64) error {
	s.keep(seq, 1<<62)
	return s.l.Discard(seq)
}

// play takes segments through every state that a shared segment can have.
func (s *sharer) play() error {
	for _, step := range []func() error{
		func() error { return s.append(30) },
		s.shareSealed,
		func() error { return s.trim(s.l.Punch, 1, 2) },
		func() error { return s.trim(s.l.Pack, 2, 2) },
		func() error { return s.trim(s.l.Punch, 2, 4) },
		func() error { return s.trim(s.l.Pack, 2, 12) },
		func() error { return s.trim(s.l.Pack, 1, 4) },
		func() error { return s.discard(3) },
		func() error { return s.discard(2) },
		func() error { return s.append(30) },
		s.shareSealed,
		func() error { return s.discard(5) },
		func() error { return s.l.FreeReusable(0) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// check reads every entry that is kept, and every entry that the log must still have.
func (s *sharer) check() error {
	for _, p := range s.kept {
		got, err := s.l.ReadShared(p.Segment, []wal.Extent{p.Extent})
		if err != nil {
			return fmt.Errorf("entry %d: %w", p.Index, err)
		}
		if !bytes.Equal(got[0].Data, payload(1, p.Index, 1, sharedEntryBytes)) {
			return fmt.Errorf("entry %d in %s has the wrong content", p.Index, got[0].File)
		}
	}
	info, _ := s.l.Info(1)
	if info.Last < s.last {
		return fmt.Errorf("the log ends at entry %d, but %d was acknowledged", info.Last, s.last)
	}
	s.last = info.Last
	_, err := s.l.Read(1, info.First, info.Last+min(1, info.Last), 1<<30)
	return err
}

// cutSharing cuts the power, or kills the process, at one disk call of play. It then checks the log, writes enough to
// reuse every free segment, cuts the power and checks again. done is true if play finished before that call.
func cutSharing(at int64, seed uint64, kill bool) (done bool, err error) {
	c := &powerCutter{m: vfs.NewMem(seed), at: at, seed: seed, kill: kill}
	s := &sharer{}
	options := func(disk vfs.FS) wal.Options {
		o := small(disk, "/wal")
		o.Space = wal.SpaceAllocated
		return o
	}
	if s.l, err = wal.Open(options(vfs.NewFaulty(c.m, c.plan))); err == nil {
		err = s.play()
		done = err == nil
		c.remains()
		s.l.Close()
	}
	if err != nil && !errors.Is(err, vfs.ErrPowerCut) {
		return false, err
	}
	disk := c.remains()
	for range 2 {
		if s.l, err = wal.Open(options(disk)); err != nil {
			return false, err
		}
		err = errors.Join(s.check(), s.append(22), s.check())
		disk = disk.PowerCut(seed)
		s.l.Close()
		if err != nil {
			return false, err
		}
	}
	return done, nil
}

// callsBeforeSharing is less than the number of calls that play makes before it shares a segment.
const callsBeforeSharing = 40

// cutSharingEverywhere returns the first failure of a cut at any call.
func cutSharingEverywhere(seeds uint64) error {
	for seed := range seeds {
		for at, done := int64(callsBeforeSharing), false; !done; at++ {
			var err error
			if done, err = cutSharing(at, seed<<16+uint64(at), seed%3 == 2); err != nil {
				return fmt.Errorf("seed %d, call %d: %w", seed, at, err)
			}
		}
	}
	return nil
}

// TestSharedPowerCut cuts the power at every call of sharing, releasing, punching, packing, discarding and reusing.
func TestSharedPowerCut(t *testing.T) {
	seeds := uint64(3)
	if n, err := strconv.ParseUint(os.Getenv("DYNO_CRASH_SEEDS"), 10, 64); err == nil {
		seeds = n
	}
	must(t, cutSharingEverywhere(seeds))
}

// sharing returns a log whose segments 1 to 4 are shared and released.
func sharing(t *testing.T, o wal.Options) *sharer {
	t.Helper()
	s := &sharer{l: mustOpen(t, o)}
	must(t, s.append(30))
	must(t, s.shareSealed())
	return s
}

func TestTrimFreesSpace(t *testing.T) {
	eachFS(t, func(t *testing.T, fsys vfs.FS, dir string) {
		s := sharing(t, small(fsys, dir))
		for seq, how := range map[uint64]func(uint64, []wal.Extent) (int64, error){1: s.l.Punch, 2: s.l.Pack} {
			space, err := how(seq, s.keep(seq, 7))
			if errors.Is(err, errors.ErrUnsupported) && seq == 1 {
				continue
			}
			must(t, err)
			if listed := s.l.Shared()[seq-1]; space > sharedEntryBytes+4*4096 || listed.Space != space {
				t.Errorf("segment %d takes %d bytes for one entry, and is listed as %+v", seq, space, listed)
			}
		}
		must(t, s.check())
	})
}

// TestDiscardedIsReused checks that a whole segment is reused without zero-filling, and that a segment with holes is
// deleted.
func TestDiscardedIsReused(t *testing.T) {
	disk := vfs.NewMem(1)
	s := sharing(t, small(disk, "/wal"))
	must(t, s.append(7*6))
	must(t, s.shareSealed())
	must(t, s.trim(s.l.Punch, 1, 2))
	for seq := range uint64(10) {
		must(t, s.discard(seq+1))
	}
	if strings.Contains(disk.Tree(), "01.shared") || s.l.Reusable() < 7*64<<10 {
		t.Fatalf("%d bytes are reusable, of:\n%s", s.l.Reusable(), disk.Tree())
	}
	must(t, s.append(7*2)) // uses up the spares that were made before
	before := s.l.Stats()
	must(t, s.append(7*4))
	if after := s.l.Stats(); after.ZeroBytes != before.ZeroBytes || after.SegmentsReused < before.SegmentsReused+3 {
		t.Errorf("before %+v\nafter %+v", before, after)
	}
}

// inLogIsKept checks that a segment cannot be trimmed or discarded before its release, even after a restart.
func inLogIsKept(t *testing.T) error {
	o := small(vfs.NewMem(1), "/wal")
	s := &sharer{l: mustOpen(t, o)}
	must(t, s.append(10))
	if err := s.l.Share(2); !errors.Is(err, wal.ErrInvalid) {
		t.Errorf("sharing the segment that is written to: %v", err)
	}
	must(t, s.l.Share(1))
	must(t, s.l.Close())
	l := mustOpen(t, o)
	_, punchErr := l.Punch(1, nil)
	_, packErr := l.Pack(1, nil)
	for _, err := range []error{punchErr, packErr, l.Discard(1)} {
		if !errors.Is(err, wal.ErrLive) {
			return fmt.Errorf("got %v, want ErrLive", err)
		}
	}
	wantEntries(t, l, 1, 1, 11, 1, sharedEntryBytes)
	return nil
}

// tailIsNotShared checks that the log opens after Share and a power cut, even if no caller synced the newest segment.
func tailIsNotShared(t *testing.T) error {
	disk := vfs.NewMem(1)
	s := &sharer{l: mustOpen(t, small(disk, "/wal"))}
	must(t, s.append(7))
	written := make(chan error, 1)
	records := entries(1, 8, 9, 1, sharedEntryBytes)
	must(t, s.l.Submit(&wal.Append{Records: records, Done: func(err error) { written <- err }}))
	must(t, errors.Join(<-written, s.l.Share(1)))
	for seed := range uint64(20) {
		l, err := wal.Open(small(disk.Crash(seed), "/wal"))
		if err != nil {
			return err
		}
		wantEntries(t, l, 1, 1, 8, 1, sharedEntryBytes)
		must(t, l.Close())
	}
	return nil
}

// sharedGuarantees are scenarios, by the name of the mutant that must make them fail.
var sharedGuarantees = map[string]func(*testing.T) error{"trim-in-log": inLogIsKept, "share-tail": tailIsNotShared}

func TestSharedGuarantees(t *testing.T) {
	for name, scenario := range sharedGuarantees {
		t.Run(name, func(t *testing.T) { must(t, scenario(t)) })
	}
}

// TestFormatRisesWithSharing checks that a log stays readable by older programs until it shares a segment.
func TestFormatRisesWithSharing(t *testing.T) {
	disk := vfs.NewMem(1)
	s := &sharer{l: mustOpen(t, small(disk, "/wal"))}
	must(t, s.append(10))
	for _, want := range []string{"format 1:", "format 2:"} {
		var out strings.Builder
		must(t, wal.Dump(&out, disk.Crash(1), "/wal", wal.DumpOptions{}))
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, out.String())
		}
		must(t, s.l.Share(1))
	}
}

// TestOpenSkipsReleased: the work of Open does not grow with the number of shared segments.
func TestOpenSkipsReleased(t *testing.T) {
	disk := vfs.NewMem(1)
	must(t, sharing(t, small(disk, "/wal")).l.Close())
	mustOpen(t, small(vfs.NewFaulty(disk, func(c vfs.Call) vfs.Fault {
		if strings.HasSuffix(c.Name, ".shared") {
			t.Errorf("call %d on %s", c.Op, c.Name)
		}
		return vfs.Fault{}
	}), "/wal"))
}

func TestSharedDamage(t *testing.T) {
	disk := vfs.NewMem(1)
	s := sharing(t, small(disk, "/wal"))
	must(t, s.trim(s.l.Pack, 2, 1))
	must(t, s.trim(s.l.Pack, 4, 1))
	must(t, disk.Remove("/wal/0000000000000001.shared"))
	flip(disk, "/wal/0000000000000002.packed", 17, 1)
	short, err := disk.Open("/wal/0000000000000003.shared")
	must(t, err)
	must(t, errors.Join(short.Truncate(100), short.Close()))
	must(t, disk.Rename("/wal/0000000000000004.packed", "/wal/0000000000000009.packed"))
	for seq, want := range map[uint64]string{1: "missing", 2: "checksum", 3: "too short", 9: "checksum"} {
		_, err := s.l.ReadShared(seq, []wal.Extent{{Pos: 128, Bytes: sharedEntryBytes}})
		if !errors.Is(err, wal.ErrCorrupt) || !strings.Contains(err.Error(), want) {
			t.Errorf("segment %d: got %v, want ErrCorrupt containing %q", seq, err, want)
		}
	}
}

// TestSharedWithoutLog checks that a directory with only shared segments is not opened as an empty log: they prove that
// a log existed.
func TestSharedWithoutLog(t *testing.T) {
	disk := vfs.NewMem(1)
	must(t, sharing(t, small(disk, "/wal")).l.Close())
	must(t, disk.Remove("/wal/0000000000000005.wal"))
	if l, err := wal.Open(small(disk, "/wal")); !errors.Is(err, wal.ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
		if err == nil {
			l.Close()
		}
	}
}

// TestTrimOnFullDisk checks that punching needs no free space, and that packing fails without it and leaves the segment
// unchanged.
func TestTrimOnFullDisk(t *testing.T) {
	disk := vfs.NewMem(1)
	s := sharing(t, small(disk, "/wal"))
	disk.SetRoom(0)
	if err := s.trim(s.l.Pack, 1, 2); !errors.Is(err, syscall.ENOSPC) || strings.Contains(disk.Tree(), ".packed") {
		t.Errorf("got %v, and:\n%s", err, disk.Tree())
	}
	must(t, s.trim(s.l.Punch, 1, 2))
	must(t, s.check())
}

// TestNextListsStreamOnce checks that Next lists the runs of a stream only once if the stream was removed and recreated
// in one segment.
func TestNextListsStreamOnce(t *testing.T) {
	l := mustOpen(t, small(vfs.NewMem(1), "/wal"))
	must(t, do(l, entry(1, 1, 1, 10), entry(2, 1, 1, 10), wal.Record{Stream: 1, Kind: wal.KindRemove}))
	must(t, do(l, entries(1, 1, 10, 1, sharedEntryBytes)...))
	if seg, _ := l.Oldest(); len(seg.Runs) != 2 {
		t.Errorf("%+v", seg)
	}
}
