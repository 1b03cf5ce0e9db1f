package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
	"dyno/internal/iosched"
)

// inChild reports whether the test has a process of its own. Otherwise it runs the test in such a process, because
// filters, probes and fallbacks last as long as the process.
func inChild(t *testing.T) bool {
	const variable = "DYNO_VFS_CHILD"
	if os.Getenv(variable) != "" {
		return true
	}
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if bytes.Contains(out, []byte("--- SKIP")) {
		t.Skipf("%s", out)
	}
	return false
}

// answer makes system calls of this process return errno without running. With the errno 0, they seem to succeed.
func answer(t *testing.T, errno unix.Errno, calls ...uint32) {
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for _, call := range calls {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Skip("cannot install a filter:", errno, err)
	}
}

func mountOverlay(t *testing.T) string {
	dir := t.TempDir()
	options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", t.TempDir(), t.TempDir(), t.TempDir())
	if err := unix.Mount("overlay", dir, "overlay", 0, options); err != nil {
		t.Skip("cannot mount overlayfs:", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// coldFile returns a file that was written past the page cache, and its content.
func coldFile(t *testing.T, dir string) (*osFile, []byte) {
	if st, _ := statfs(dir); st.Type == unix.TMPFS_MAGIC || st.Type == zfsMagic {
		t.Skip("the file system keeps its files in memory")
	}
	content := Aligned(4 << 20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	f, err := OS().Create(path.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if _, err := f.WriteDirect(content, 0); errors.Join(err, f.Datasync()) != nil {
		t.Fatal("cannot write the file:", err)
	}
	Advise(f, DontNeed, 0, 0)
	return f.(*osFile), content
}

func wantFallback(t *testing.T, feature string) {
	t.Helper()
	if !slices.ContainsFunc(fallback.List(), func(f fallback.Fallback) bool { return f.Feature == feature }) {
		t.Errorf("%s is not among the fallbacks %v", feature, fallback.List())
	}
}

// Whatever the kernel answers, a read from the disk pays once, and a read from the cache is free.
func TestOnlyDiskReadsPay(t *testing.T) {
	both := []uint32{unix.SYS_CACHESTAT, unix.SYS_MINCORE}
	for name, c := range map[string]struct {
		dir   func(*testing.T) string
		errno unix.Errno
		calls []uint32
		lacks string
	}{
		"overlayfs":       {mountOverlay, 0, nil, "cachestat"},
		"old-kernel":      {(*testing.T).TempDir, unix.ENOSYS, both[:1], "cachestat"},
		"blind-cachestat": {(*testing.T).TempDir, 0, both[:1], "cachestat"},
		"strict-filter":   {(*testing.T).TempDir, unix.EPERM, both, "mincore"},
		"invisible-cache": {(*testing.T).TempDir, 0, both, "mincore"},
	} {
		t.Run(name, func(t *testing.T) {
			if !inChild(t) {
				return
			}
			o, content := coldFile(t, c.dir(t))
			answer(t, c.errno, c.calls...)
			synctest.Test(t, func(t *testing.T) { checkPayments(t, o, content) })
			wantFallback(t, c.lacks)
		})
	}
}

func checkPayments(t *testing.T, o *osFile, content []byte) {
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	f := ScheduledFile(o, turns, iosched.Consumer)
	pay := func(size int) int {
		p, before := make([]byte, size), turns.Stats().Classes[iosched.Consumer].Bytes
		Load(f, 0, int64(size))
		if _, err := f.ReadAt(p, 0); err != nil || !bytes.Equal(p, content[:size]) {
			t.Fatal("the read returned the wrong bytes:", err)
		}
		return int(turns.Stats().Classes[iosched.Consumer].Bytes - before)
	}
	if paid := pay(len(content)); paid < len(content)*95/100 || paid > len(content)*105/100 {
		t.Errorf("reading %d bytes from the disk paid for %d", len(content), paid)
	}
	least := len(content)
	for range 50 { // without a probe, a read also pays if its thread sleeps for another reason
		least = min(least, pay(DirectAlign))
	}
	if least > 0 {
		t.Errorf("each read from the cache paid for at least %d bytes", least)
	}
}

func TestChooseProbe(t *testing.T) {
	o, content := coldFile(t, t.TempDir())
	always := func(pages int64, err error) *cacheProbe {
		return &cacheProbe{new(fallback.Feature), func(*osFile, int64, int64) (int64, error) { return pages, err }}
	}
	if p, err := o.chooseProbe(0, always(1, nil), always(0, nil), always(0, unix.ENODEV)); p != noProbe {
		t.Error("a probe with a constant answer was not rejected:", err)
	}
	if _, err := o.chooseProbe(0, always(0, unix.ENOMEM)); err == nil {
		t.Error("a temporary error decided the choice")
	}
	if _, err := o.chooseProbe(int64(len(content)), always(0, nil)); err == nil {
		t.Error("a page beyond the end of the file decided the choice")
	}
}

func TestLoadingPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l loadingPages
		want := func(when string, pages int64, resident ...byte) {
			if got := l.count(pagesPerGroup-2, resident); got != pages {
				t.Errorf("%s, %d pages count, want %d", when, got, pages)
			}
		}
		l.add(pagesPerGroup*systemPage-1, 2)
		want("during the load", 2, 0, 0, 0, 0)
		want("after one page has arrived", 2, 0, 1, 0, 0)
		want("after its eviction", 1, 0, 0, 0, 0)
		time.Sleep(loadTimeout)
		want("after the timeout", 0, 0, 0, 0, 0)
		l.add(0, 3*loadingGroupsMax*pagesPerGroup*systemPage)
		if len(l.groups) > loadingGroupsMax {
			t.Errorf("%d groups are kept", len(l.groups))
		}
	})
}

// A file works without the optional system calls, and each fallback is recorded.
func TestFallbacksAreNoted(t *testing.T) {
	if !inChild(t) {
		return
	}
	o, content := coldFile(t, t.TempDir())
	answer(t, unix.ENOSYS, unix.SYS_FALLOCATE, unix.SYS_IO_SETUP, unix.SYS_SYNC_FILE_RANGE, unix.SYS_PREADV2)
	turns := iosched.New(iosched.Limits{})
	defer turns.Close()
	for !turns.Hot(iosched.Consumer) {
		turns.NoteRead(iosched.Consumer, true)
	}
	_, err := ScheduledFile(o, turns, iosched.Consumer).ReadAt(content[:1], 0)
	_, writeErr := o.writeDirect(content, 0, func(int, []byte, int64) (int, error) { return 0, unix.EINVAL })
	if err := errors.Join(err, writeErr, o.Allocate(0, DirectAlign), Zeros(o, 0, DirectAlign)); err != nil {
		t.Fatal(err)
	}
	if err := o.Punch(0, DirectAlign); !errors.Is(err, errors.ErrUnsupported) {
		t.Error("Punch returned", err)
	}
	o.WriteBack()
	for _, feature := range []string{"direct I/O", "asynchronous I/O", "preallocation", "hole punching",
		"early writeback", "reads with RWF_NOWAIT"} {
		wantFallback(t, feature)
	}
}
