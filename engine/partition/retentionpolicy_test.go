package partition

import (
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

func TestRetain(t *testing.T) {
	files := []LogFile{
		{Base: 0, End: 10, MaxTimestampMS: 100, Bytes: 1000},
		{Base: 10, End: 20, MaxTimestampMS: 300, Bytes: 1000},
		{Base: 20, End: 30, MaxTimestampMS: 200, Bytes: 1000},
		{Base: 30, End: 40, MaxTimestampMS: 400, Bytes: 500},
	}
	for name, tc := range map[string]struct {
		ms, bytes int64
		now       int64
		start     ids.Offset
		files     []LogFile
		want      ids.Offset
	}{
		"for ever":                  {-1, -1, 1 << 40, 0, files, 0},
		"nothing old":               {1000, -1, 500, 0, files, 0},
		"one old":                   {100, -1, 300, 0, files, 10},
		"exactly as old is kept":    {100, -1, 200, 0, files, 0},
		"a newer one shields":       {100, -1, 350, 0, files, 10},
		"all but the last":          {100, -1, 450, 0, files, 30},
		"all":                       {100, -1, 501, 0, files, 40},
		"zero time":                 {0, -1, 401, 0, files, 40},
		"bytes not reached":         {-1, 3500, 0, 0, files, 0},
		"bytes not without a file":  {-1, 2501, 0, 0, files, 0},
		"bytes exactly":             {-1, 2500, 0, 0, files, 10},
		"few bytes":                 {-1, 600, 0, 0, files, 20},
		"no bytes":                  {-1, 0, 0, 0, files, 40},
		"both":                      {100, 1500, 300, 0, files, 20},
		"start inside":              {-1, 2500, 0, 5, files, 10},
		"start counts what is left": {-1, 2500, 0, 10, files, 10},
		"start beyond all":          {0, 0, 1 << 40, 40, files, 40},
		"no files":                  {0, 0, 1 << 40, 7, nil, 7},
		"without timestamps time ends": {0, -1, 1 << 40, 0,
			[]LogFile{{Base: 0, End: 5, MaxTimestampMS: -1, Bytes: 9}}, 0},
		"without timestamps by bytes": {-1, 0, 1 << 40, 0,
			[]LogFile{{Base: 0, End: 5, MaxTimestampMS: -1, Bytes: 9}}, 5},
	} {
		s := &Settings{RetentionMS: tc.ms, RetentionBytes: tc.bytes}
		if got := Retain(s, tc.start, tc.files, tc.now); got != tc.want {
			t.Errorf("%s: %d, want %d", name, got, tc.want)
		}
	}
}

// TestUntimedFilesExpire checks that the age of a file without a timestamp counts from when the leader first saw it.
func TestUntimedFilesExpire(t *testing.T) {
	p := newFakeLog(t, Config{Settings: Settings{RetentionMS: 1600, RetentionBytes: -1}}).p
	for _, step := range []struct {
		nowMS int64
		files int
		want  ids.Offset
	}{
		{5000, 1, 0}, {5050, 2, 0}, {6000, 2, 0}, {6600, 3, 0},
		{6601, 3, 10}, {7600, 3, 10}, {7601, 3, 20}, {8201, 3, 30},
	} {
		var files []LogFile
		for i := range ids.Offset(step.files) {
			files = append(files, LogFile{Base: 10 * i, End: 10*i + 10, MaxTimestampMS: -1, Bytes: 9})
		}
		p.dateUntimed(files, 0, step.nowMS)
		if got := Retain(p.Settings(), 0, files, step.nowMS); got != step.want {
			t.Errorf("at %d the log starts at %d, want %d", step.nowMS, got, step.want)
		}
	}
}

// TestHousekeep applies the commands that Housekeep returns to the log.
func TestHousekeep(t *testing.T) {
	l := newFakeLog(t, Config{Settings: Settings{RetentionMS: -1, RetentionBytes: -1}, ProducerExpiryMS: 2400})
	l.lead()
	for i := range int32(2 * chunkBatches) {
		s := idem(7, 0, 2*i, 2)
		s.recs[1].value = string(make([]byte, 2000)) // makes each chunk a hot file of its own
		l.put(s)
	}
	run := func(nowMS int64, want ...[]byte) {
		t.Helper()
		got := l.p.Housekeep(nowMS, nil)
		if len(got) != len(want) {
			t.Fatalf("at %d: %x, want %x", nowMS, got, want)
		}
		for i, c := range got {
			if string(c) != string(want[i]) {
				t.Fatalf("at %d: %x, want %x", nowMS, got, want)
			}
			if err := l.command(c); err != nil {
				t.Fatal(err)
			}
		}
	}
	run(5000, ClockCommand(5000))
	run(5050) // not yet
	run(5100, ClockCommand(5100))
	if n := len(l.p.producers.slots); n != 1 {
		t.Fatalf("%d producers", n)
	}
	run(7400, ClockCommand(7400)) // the producer wrote before 5000: 2400 ms ago
	if n := len(l.p.producers.slots); n != 0 {
		t.Fatalf("%d producers remain after their expiry", n)
	}
	run(90000)
	l.p.SetSettings(Settings{RetentionMS: -1, RetentionBytes: 1 << 20})
	run(90000, LogStartCommand(2*chunkBatches))
	if o := l.p.Offsets(); o.LogStart != 2*chunkBatches {
		t.Fatalf("%+v", o)
	}
	run(90000)
	l.p.SetSettings(Settings{RetentionMS: 1000, RetentionBytes: -1})
	run(90000, LogStartCommand(4*chunkBatches))
	run(90000)
}

// TestFileMS checks that a file's time span is never shorter than the interval at which retention runs.
func TestFileMS(t *testing.T) {
	for ms, want := range map[int64]int64{0: 0, 1: fileMSMin, 100: fileMSMin, fileMSMin + 1: fileMSMin + 1} {
		if got := (&Settings{SegmentMS: ms}).FileMS(); got != want {
			t.Errorf("segment.ms=%d: files of %d ms, want %d", ms, got, want)
		}
	}
}

// TestRetainSlow checks that the newest record of a slow partition delays the deletion of older records by at most
// SegmentMS, however few they are.
func TestRetainSlow(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	l := newFakeLog(t, Config{Settings: Settings{RetentionMS: day, RetentionBytes: -1}})
	l.lead()
	for i := range int64(10) {
		s := plain(1)
		s.recs[0].ms = (1 + i) * day
		l.put(s)
	}
	for _, x := range []struct {
		segmentMS int64
		want      ids.Offset
	}{{0, 0}, {100 * day, 0}, {4 * day, 5}, {2 * day, 8}, {1, 9}} {
		l.p.SetSettings(Settings{RetentionMS: day, RetentionBytes: -1, SegmentMS: x.segmentMS})
		start := ids.Offset(0)
		if got := l.p.Housekeep(10*day+1, nil); len(got) > 0 {
			if err := l.command(got[0]); err != nil {
				t.Fatal(err)
			}
			start = l.p.Offsets().LogStart
		}
		if start != x.want {
			t.Errorf("files of %d ms: the log begins at %d, want %d", x.segmentMS, start, x.want)
		}
	}
}

// TestAppendTimeCounts checks that with log append time, the producer's clock affects neither retention nor the largest
// timestamp.
func TestAppendTimeCounts(t *testing.T) {
	l := newFakeLog(t, Config{Settings: Settings{RetentionMS: 1000, RetentionBytes: -1}})
	for i, ahead := range []int64{1 << 50, 1 << 40} {
		s := plain(1)
		s.recs[0].ms = ahead
		b := s.encode()
		SetAppendTime(b, 5000+int64(i))
		stamp(b, ids.Offset(i), 1)
		l.apply(replica.Entry{Term: 1, Data: b})
	}
	if got, err := l.p.MaxTime(); err != nil || got.Offset != 1 || got.TimestampMS != 5001 {
		t.Errorf("largest timestamp: %+v, %v", got, err)
	}
	for now, want := range map[int64]int{6001: 0, 6002: 1} {
		if got := l.p.Housekeep(now, nil); len(got) != want {
			t.Errorf("at %d: %x, want %d commands", now, got, want)
		}
	}
}
