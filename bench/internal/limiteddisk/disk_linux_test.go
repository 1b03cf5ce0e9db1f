package limiteddisk

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"dyno/internal/proc"

	"golang.org/x/sys/unix"
)

// ownerVariable makes the test binary create a disk with the limits in this variable, and wait to be killed.
const ownerVariable = "DYNO_TEST_DISK_OWNER"

func TestMain(m *testing.M) {
	switch limits, err := Parse(os.Getenv(ownerVariable)); {
	case IsKeeper():
		if Keep(os.Stdin, os.Stdout) != nil {
			os.Exit(1)
		}
	case err == nil:
		d, err := Create(os.Args[:1], os.Args[1], limits)
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(d.device, d.KeeperPID(), os.WriteFile(filepath.Join(d.Dir, "dirty"), make([]byte, 1<<20), 0o600))
		_, _ = os.Stdin.Read(make([]byte, 1))
		_ = d.Close()
	default:
		m.Run()
	}
}

func usable(t *testing.T, text string) Limits {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	l, err := Parse(text)
	must(t, err)
	if err := l.Check(); err != nil {
		t.Skip(err)
	}
	return l
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, limits string) *Disk {
	d, err := Create(os.Args[:1], filepath.Join(t.TempDir(), "a disk"), usable(t, limits))
	must(t, err)
	t.Cleanup(func() {
		must(t, d.Close())
		if len(MountsBelow(d.Dir)) > 0 {
			t.Error("the disk is still mounted")
		}
	})
	return d
}

// atLeast fails if the work is faster than the limits allow. A busy machine only makes the work slower.
func atLeast(t *testing.T, what string, least time.Duration, work func() error) time.Duration {
	t.Helper()
	begun := time.Now()
	must(t, work())
	took := time.Since(begun)
	if t.Logf("%s took %v", what, took); took < least {
		t.Errorf("%s took %v, want at least %v", what, took, least)
	}
	return took
}

func TestLongLimitsHoldForThePageCache(t *testing.T) {
	for _, limits := range []string{"8MB/s", "8MB/s,queue"} {
		t.Run(limits, func(t *testing.T) {
			d := create(t, limits)
			if entries, err := os.ReadDir(d.Dir); err != nil || len(entries) > 0 || len(MountsBelow(d.Dir)) != 1 {
				t.Fatalf("want an empty, mounted disk; got %v, %v", entries, err)
			}
			file := filepath.Join(d.Dir, "file")
			read := func() error { _, err := os.ReadFile(file); return err }
			before, err := d.Counters()
			must(t, err)
			must(t, os.WriteFile(file, make([]byte, 8e6), 0o600))
			atLeast(t, "the writeback", 700*time.Millisecond, d.DropCache)
			atLeast(t, "a cold read", 700*time.Millisecond, read)
			must(t, d.SetLimits(Limits{BytesPerSecond: 4e6}))
			must(t, d.DropCache())
			atLeast(t, "a cold read at half of the limit", 1600*time.Millisecond, read)
			after, err := d.Counters()
			if err != nil || after.WrittenBytes-before.WrittenBytes < 8e6 || after.ReadBytes-before.ReadBytes < 16e6 {
				t.Errorf("the counters went from %+v to %+v, %v", before, after, err)
			}
		})
	}
}

// directWrites writes pages of a new file from several goroutines.
func directWrites(t *testing.T, d *Disk, writers, each int) func() error {
	file := filepath.Join(d.Dir, "direct")
	must(t, os.WriteFile(file, make([]byte, 8192*writers*each), 0o600))
	must(t, d.DropCache())
	f, err := os.OpenFile(file, os.O_RDWR|unix.O_DIRECT, 0)
	must(t, err)
	page, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	must(t, err)
	return func() error {
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each { // The gaps keep the kernel from merging writes.
					if _, err := f.WriteAt(page, int64(8192*(w*each+i))); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		return f.Close()
	}
}

func TestLongOperations(t *testing.T) {
	for _, limits := range []string{"200iops", "200iops,queue"} {
		t.Run(limits, func(t *testing.T) {
			atLeast(t, "200 writes", 700*time.Millisecond, directWrites(t, create(t, limits), 4, 50))
		})
	}
	t.Run("latencies overlap", func(t *testing.T) {
		const writers, latency = 64, 300 * time.Millisecond
		d := create(t, "1ms")
		write := directWrites(t, d, writers, 2)
		must(t, d.SetLimits(Limits{Latency: latency}))
		if took := atLeast(t, "two writes of each writer", 2*latency, write); took > writers*latency/2 {
			t.Errorf("the writes took %v, as if they had waited for each other", took)
		}
	})
}

func TestLongKill(t *testing.T) {
	for _, limits := range []string{"1MB/s", "1MB/s,2ms"} {
		for _, keeperToo := range []bool{false, true} {
			t.Run(fmt.Sprint(limits, " keeper too ", keeperToo), func(t *testing.T) {
				usable(t, limits)
				dir := t.TempDir()
				owner := exec.Command(os.Args[0], dir)
				owner.Env = append(os.Environ(), ownerVariable+"="+limits)
				_, err := owner.StdinPipe()
				must(t, err)
				out, err := owner.StdoutPipe()
				must(t, err)
				must(t, owner.Start())
				line, _ := bufio.NewReader(out).ReadString('\n')
				var device, keeper int
				if _, err := fmt.Sscanf(line, "%d %d <nil>", &device, &keeper); err != nil {
					t.Fatal(line)
				}
				claim, err := os.Open(claimPath(device)) // Another lab may reuse the number at once.
				must(t, err)
				defer claim.Close()
				if keeperToo {
					must(t, syscall.Kill(keeper, syscall.SIGKILL))
				}
				must(t, owner.Process.Kill())
				_ = owner.Wait()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				must(t, proc.Poll(ctx, 10*time.Millisecond, func() (_ bool, err error) {
					if keeperToo {
						err = Sweep()
					}
					return isUnlinked(claim), err
				}))
				if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 || len(MountsBelow(dir)) > 0 {
					t.Errorf("the disk has left %v, %v, %v", entries, MountsBelow(dir), err)
				}
			})
		}
	}
}

func isUnlinked(f *os.File) bool { return (&claim{file: f}).released() }
