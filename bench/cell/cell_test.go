package cell

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"dyno/wal"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// talk acts as the parent: it sends one request and GoLine, and returns the result.
func talk(t *testing.T, work string, spec any, works map[string]Work) (*Result, error) {
	t.Helper()
	raw, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	line, err := json.Marshal(Request{Work: work, Spec: raw})
	if err != nil {
		t.Fatal(err)
	}
	inR, inW := io.Pipe()
	outR, outW := io.Pipe()
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = Serve(context.Background(), inR, outW, works) // the error is also sent as an event
		outW.Close()
	}()
	defer func() { inW.Close(); outR.Close(); <-served }()
	if _, err := inW.Write(append(line, '\n')); err != nil {
		t.Fatal(err)
	}
	events := bufio.NewScanner(outR)
	for events.Scan() {
		var e Event
		if err := json.Unmarshal(events.Bytes(), &e); err != nil {
			t.Fatal(err)
		}
		switch e.Kind {
		case Ready:
			if _, err := io.WriteString(inW, GoLine+"\n"); err != nil {
				t.Fatal(err)
			}
		case Error:
			return nil, errors.New(e.Code + ": " + e.Error)
		case Done:
			res := new(Result)
			return res, json.Unmarshal(e.Result, res)
		}
	}
	return nil, errors.New("the child ended without a result")
}

func TestRawModes(t *testing.T) {
	for _, mode := range []string{Grow, Fallocate, Zero, Recycled, Direct, DirectSync} {
		t.Run(mode, func(t *testing.T) {
			spec := RawSpec{Dir: t.TempDir(), Mode: mode, WriteBytes: 8 << 10, TotalBytes: 20 * 8 << 10, Seed: 3}
			res, err := talk(t, "raw", spec, map[string]Work{"raw": Raw})
			if (mode == Direct || mode == DirectSync) && err != nil &&
				strings.Contains(err.Error(), unix.EINVAL.Error()) {
				t.Skip("the file system has no O_DIRECT")
			}
			if err != nil {
				t.Fatal(err)
			}
			if res.Ops != 20 || res.Verified != 20 || res.Syncs != 20 || res.Bytes != spec.TotalBytes {
				t.Errorf("%+v", res)
			}
			if res.Seconds <= 0 || res.P99Ns < res.P50Ns || res.P50Ns <= 0 || res.Phase != mode {
				t.Errorf("%+v", res)
			}
		})
	}
}

func TestRawRefusesNonsense(t *testing.T) {
	for _, spec := range []RawSpec{
		{Mode: "other", WriteBytes: 4096, TotalBytes: 4096},
		{Mode: Grow, WriteBytes: 100, TotalBytes: 4096},
		{Mode: Grow, WriteBytes: 4096, TotalBytes: 0},
	} {
		spec.Dir = t.TempDir()
		if _, err := talk(t, "raw", spec, map[string]Work{"raw": Raw}); err == nil {
			t.Errorf("%+v was accepted", spec)
		}
	}
}

// A byte that changed on the disk must fail the cell.
func TestRawVerifyFindsDamage(t *testing.T) {
	spec := RawSpec{Dir: t.TempDir(), Mode: Grow, WriteBytes: 8 << 10, TotalBytes: 64 << 10, Seed: 3}
	f, err := spec.prepare()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	res, err := spec.loop(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{0xff, 0xee}, 3*8<<10+5000); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := spec.verify(t.Context(), res); err == nil || !strings.Contains(err.Error(), "record 3") {
		t.Errorf("damage in write 3: %v", err)
	}
}

func TestLogsUnderAppenders(t *testing.T) {
	works := map[string]Work{"append": Appending(map[string]System{"files": Files, "dyno": WAL, "shipped": WALShipped})}
	for _, c := range []struct {
		system, mode string
		streams      int
		perSync      int64 // minimum number of records per sync
	}{
		{"files", Usual, 1, 2}, {"files", Usual, 5, 1}, {"files", Usual, 64, 1}, {"files", Batched, 1, 2},
		{"dyno", Usual, 1, 2}, {"dyno", Usual, 40, 2}, {"dyno", Batched, 1, 2}, {"shipped", Usual, 1, 2},
	} {
		if c.system == "shipped" && testing.Short() {
			continue // fills 128 MiB with zeros
		}
		spec := AppendSpec{Dir: t.TempDir(), System: c.system, Mode: c.mode, Appenders: 16,
			Streams: c.streams, RecordBytes: 1024, Records: 16 * 20, Seed: 9}
		res, err := talk(t, "append", spec, works)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if res.Ops != 320 || res.Verified != 320 || res.Syncs < 1 || res.Ops/res.Syncs < c.perSync {
			t.Errorf("%+v: %+v", c, res)
		}
	}
}

// memoryLog keeps records in memory, so that a test can corrupt them before they are read back.
type memoryLog struct {
	mu      sync.Mutex
	records [][]byte
}

func (l *memoryLog) Append(_ int, records [][]byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		l.records = append(l.records, bytes.Clone(r))
	}
	return nil
}
func (l *memoryLog) Syncs() int64  { return 0 }
func (l *memoryLog) Phase() string { return "memory" }
func (l *memoryLog) Close() error  { return nil }

// A log whose space is not prepared in time must fail instead of being measured.
func TestUnreadySpaceIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock makes the timeout instant
		log, err := wal.Open(wal.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, SpareSegments: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		l := &walLog{log: log, streams: make([]walStream, 1)}
		if err := l.warmUp(t.Context(), 7); err == nil || !strings.Contains(err.Error(), "made no progress") {
			t.Errorf("got %v", err)
		}
	})
}

func TestVerifyCatchesEveryKindOfLie(t *testing.T) {
	for name, fault := range map[string]func([][]byte) [][]byte{
		"":               func(r [][]byte) [][]byte { return r },
		"only":           func(r [][]byte) [][]byte { return r[:len(r)-1] },
		"twice":          func(r [][]byte) [][]byte { return append(r, r[5]) },
		"never":          func(r [][]byte) [][]byte { return append(r, newPattern(9, 1024).record(nil, 1<<40)) },
		"after":          func(r [][]byte) [][]byte { slices.Reverse(r); return r },
		"corrupt":        func(r [][]byte) [][]byte { r[7][999] ^= 1; return r },
		"another record": func(r [][]byte) [][]byte { r[7][9] ^= 1; return r },
		"record length":  func(r [][]byte) [][]byte { r[7] = r[7][:500]; return r },
		"wrong stream 1": func(r [][]byte) [][]byte { return r },
	} {
		log := &memoryLog{}
		sys := System{
			Open: func(context.Context, string, int, int64) (Log, error) { return log, nil },
			ReadBack: func(_ string, streams int, yield func(int, []byte) error) error {
				for _, r := range fault(log.records) {
					if err := yield(streams-1, r); err != nil {
						return err
					}
				}
				return nil
			},
		}
		spec := AppendSpec{Dir: t.TempDir(), System: "memory", Mode: Usual, Appenders: 4, Streams: 1,
			RecordBytes: 1024, Records: 40, Seed: 9}
		if name == "wrong stream 1" {
			spec.Streams = 2
		}
		_, err := talk(t, "append", spec, map[string]Work{"append": Appending(map[string]System{"memory": sys})})
		switch {
		case name == "" && err != nil:
			t.Errorf("a correct log: %v", err)
		case name != "" && (err == nil || !strings.Contains(err.Error(), name)):
			t.Errorf("%s: got %v", name, err)
		case name != "" && !strings.HasPrefix(err.Error(), Broken):
			t.Errorf("%s: not reported as Broken: %v", name, err)
		}
	}
}

func TestServeEndsWithItsParent(t *testing.T) {
	stuck := func(ctx context.Context, _ json.RawMessage, s *Session) (any, error) {
		if err := s.Await(ctx); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, said := range []string{"", GoLine + "\n", "stop\n"} {
		in := io.NopCloser(strings.NewReader(`{"work":"stuck","spec":{}}` + "\n" + said))
		var out bytes.Buffer
		err := Serve(t.Context(), in, &out, map[string]Work{"stuck": stuck})
		if err == nil || !strings.Contains(err.Error(), "parent process is gone") {
			t.Errorf("after %q: %v", said, err)
		}
	}
}

// Open-ended work returns its result when the parent sends StopLine. StopLine is valid only after GoLine.
func TestServeIsToldToStop(t *testing.T) {
	endless := func(ctx context.Context, _ json.RawMessage, s *Session) (any, error) {
		if err := s.Await(ctx); err != nil {
			return nil, err
		}
		select {
		case <-s.Stopped():
			return "the result", nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for said, good := range map[string]bool{
		GoLine + "\n" + StopLine + "\n": true, StopLine + "\n" + GoLine + "\n": false, GoLine + "\nelse\n": false,
	} {
		in, parent := io.Pipe()
		go func() { // ends when Serve closes its input
			_, _ = io.WriteString(parent, `{"work":"endless","spec":{}}`+"\n"+said)
			if !good {
				parent.Close()
			}
		}()
		var out bytes.Buffer
		err := Serve(t.Context(), in, &out, map[string]Work{"endless": endless})
		if told := strings.Contains(out.String(), "the result"); told != good || (err == nil) != good {
			t.Errorf("after %q: %v, %q", said, err, out.String())
		}
	}
}

func TestServeTellsAFullDisk(t *testing.T) {
	full := func(ctx context.Context, _ json.RawMessage, s *Session) (any, error) {
		return nil, &os.PathError{Op: "write", Path: "x", Err: unix.ENOSPC}
	}
	_, err := talk(t, "full", nil, map[string]Work{"full": full})
	if err == nil || !strings.HasPrefix(err.Error(), NoSpace) {
		t.Errorf("got %v", err)
	}
	if _, err := talk(t, "missing", nil, nil); err == nil || !strings.Contains(err.Error(), "unknown work") {
		t.Errorf("got %v", err)
	}
}
