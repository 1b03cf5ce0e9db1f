package vfs_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// cachedFile returns a scheduled view of a real file whose pages are clean and cached, and the file's content.
func cachedFile(t testing.TB, turns *iosched.Scheduler) (vfs.File, []byte) {
	content := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	f, err := vfs.OS().Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if _, err := f.WriteAt(content, 0); errors.Join(err, f.Datasync()) != nil {
		t.Fatal("cannot write the file:", err)
	}
	return vfs.ScheduledFile(f, turns, iosched.Consumer), content
}

// A hot class gets whole ranges after their pages were evicted. A large read, and any read after a miss, pays
// for the disk. A small read need not, if the disk completes it at once.
func TestHotClassTurnsCold(t *testing.T) {
	const small, large, cold = 64 << 10, 1 << 20, 4 << 20
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	f, content := cachedFile(t, turns)
	read := func(off, size int) (paid int) {
		t.Helper()
		p, before := make([]byte, size), turns.Stats().Classes[iosched.Consumer].Bytes
		n, err := f.ReadAt(p, int64(off))
		if !bytes.Equal(p[:n], content[off:min(off+size, len(content))]) || (err == nil) != (n == size) {
			t.Fatalf("the read of %d bytes at %d returned %d bytes, or the wrong ones: %v", size, off, n, err)
		}
		return int(turns.Stats().Classes[iosched.Consumer].Bytes - before)
	}
	heatAndEvict := func() {
		for range 200 {
			read(0, small)
		}
		if vfs.Advise(f, vfs.DontNeed, cold, 0); !vfs.Uncached(f, cold) {
			t.Skip("the file system keeps its files in memory")
		}
	}
	heatAndEvict()
	read(cold-small/2, small)
	heatAndEvict()
	read(cold, small)
	heatAndEvict()
	if read(cold, large) == 0 {
		t.Error("a large read from the disk paid nothing")
	}
	heatAndEvict()
	if !turns.Hot(iosched.Consumer) || turns.Hot(iosched.CatchUp) {
		t.Error("the consumers are not the only hot class")
	}
	if vfs.Load(f, cold, small); read(cold+large, small) == 0 {
		t.Error("the read from the disk that followed a load paid nothing")
	}
	heatAndEvict()
	if read(len(content)-1, small); turns.Hot(iosched.Consumer) {
		t.Error("the class is still hot after a short read")
	}
}

// heat makes the consumers a hot class.
func heat(turns *iosched.Scheduler) {
	for !turns.Hot(iosched.Consumer) {
		turns.NoteRead(iosched.Consumer, true)
	}
}

// A hot read that comes back short pays for the rest. Only the end of the file makes a read short every time.
func TestShortHotReadPays(t *testing.T) {
	probe, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	if err != nil {
		t.Fatal(err)
	}
	defer probe.Close()
	if _, err := unix.Preadv2(int(probe.Fd()), [][]byte{{0}}, 0, unix.RWF_NOWAIT); err != nil {
		t.Skip("the file system refuses RWF_NOWAIT:", err)
	}
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	f, content := cachedFile(t, turns)
	p := make([]byte, vfs.DirectAlign)
	pay := func() int64 {
		before := turns.Stats().Classes[iosched.Consumer].Bytes
		if _, err := f.ReadAt(p, int64(len(content))); !errors.Is(err, io.EOF) {
			t.Fatal("a read at the end of the file returned", err)
		}
		return turns.Stats().Classes[iosched.Consumer].Bytes - before
	}
	cold := pay()
	heat(turns)
	if hot := pay(); hot < cold+int64(len(p)) {
		t.Errorf("the short read paid for %d bytes, and for %d without the attempt", hot, cold)
	}
}

// A hot read of a closed file does not return the bytes of the file that has reused its descriptor.
func TestHotReadOfClosedFile(t *testing.T) {
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	f, _ := cachedFile(t, turns)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	cachedFile(t, turns)
	heat(turns)
	if n, err := f.ReadAt(make([]byte, 100), 0); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the read returned %d bytes and %v", n, err)
	}
}

func BenchmarkCachedRead(b *testing.B) {
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	f, _ := cachedFile(b, turns)
	p := make([]byte, 4<<10)
	for off := int64(0); b.Loop(); off = (off + 20<<10) % (4 << 20) {
		if _, err := f.ReadAt(p, off); err != nil {
			b.Fatal(err)
		}
	}
}
