package engine

import (
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"dyno/wal/vfs"
)

// slowLog counts the bytes that are read from the WAL. After stop is set, it blocks the first read at a nonzero offset
// of a segment.
type slowLog struct {
	vfs.FS
	read    atomic.Int64
	stop    atomic.Bool
	blocked chan struct{} // closed when a read is blocked
	release chan struct{} // closing it releases the blocked read
}

type slowFile struct {
	vfs.File
	fs *slowLog
}

func (l *slowLog) Open(name string) (vfs.File, error) {
	f, err := l.FS.Open(name)
	if err != nil || !strings.HasSuffix(name, ".wal") {
		return f, err
	}
	return slowFile{f, l}, nil
}

func (f slowFile) ReadAt(b []byte, at int64) (int, error) {
	if at > 0 && f.fs.stop.CompareAndSwap(true, false) {
		close(f.fs.blocked)
		<-f.fs.release
	}
	f.fs.read.Add(int64(len(b)))
	return f.File.ReadAt(b, at)
}

func (f slowFile) ReadDirect(b []byte, at int64) (int, error) {
	f.fs.read.Add(int64(len(b)))
	return f.File.ReadDirect(b, at)
}

// TestHTTPWhileLogIsRead checks that a starting node reports that it is alive, and that its other pages report the
// startup progress instead of partial data.
func TestHTTPWhileLogIsRead(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := &slowLog{blocked: make(chan struct{}), release: make(chan struct{})}
		b := newTestNode(t, largeLog, func(c *Config) { l.FS, c.FS = c.FS, l })
		b.topic("s", 1)
		for range 3 {
			b.produce("s", 0, strings.Repeat("x", 900_000)) // two segments
		}
		b.cfg.AdminAddr = b.node.AdminAddr()
		b.close()
		l.stop.Store(true)
		opened := make(chan struct{})
		go func() {
			defer close(opened)
			b.open()
		}()
		<-l.blocked
		ask := func(page string) (int, string) { return fetchPage(t, http.MethodGet, b.cfg.AdminAddr, page) }
		if code, body := ask("/healthz"); code != http.StatusOK || body != "ok\n" {
			t.Errorf("/healthz: %d %q", code, body)
		}
		for _, page := range []string{"/readyz", "/status", "/cluster"} {
			if code, body := ask(page); code != http.StatusServiceUnavailable ||
				!regexp.MustCompile(`not ready: reading the log: \d+ of \d+ MB`).MatchString(body) {
				t.Errorf("%s: %d %q", page, code, body)
			}
		}
		for page, want := range map[string]string{"/": "reading the log", "/metrics": "\ndyno_raft_leaderless 0\n"} {
			if code, body := ask(page); code != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d %q", page, code, body)
			}
		}
		close(l.release)
		<-opened
		if code, body := ask("/readyz"); code != http.StatusOK {
			t.Errorf("/readyz after startup: %d %q", code, body)
		}
	})
}

// TestStartReadsLogOnce checks that startup reads each byte of a multi-segment WAL once and recovers all records.
func TestStartReadsLogOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := &slowLog{}
		b := newTestNode(t, func(c *Config) {
			l.FS, c.FS = c.FS, l
			c.WAL = WALConfig{SegmentBytes: 1 << 20, BudgetBytes: 1 << 30}
		})
		b.topic("s", 2)
		for range 4 {
			b.produce("s", 0, strings.Repeat("x", 900_000))
			b.produce("s", 1, strings.Repeat("y", 900_000), "z")
		}
		size := b.node.log.Size()
		b.close()
		l.read.Store(0)
		b.open()
		if read := l.read.Load(); size < 7<<20 || read > size+size/4 {
			t.Errorf("startup read %d bytes of a %d-byte WAL", read, size)
		}
		for p, want := range []int64{4, 8} {
			if start, end := b.offsets("s", int32(p)); start != 0 || end != want {
				t.Errorf("partition %d holds [%d, %d), want [0, %d)", p, start, end, want)
			}
		}
	})
}
