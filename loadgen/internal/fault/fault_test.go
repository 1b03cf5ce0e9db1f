package fault_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"go.uber.org/goleak"

	"dyno/loadgen/internal/fault"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const ms, second = int64(time.Millisecond), int64(time.Second)

// measure plays 40 s of a partition that gets a record every 10 ms. The callback returns when a record completes.
func measure(commands fault.Times, completes func(sent int64) int64) []fault.Result {
	m, results := fault.NewMeter(len(commands), func(int32) int64 { return 0 }), make([]fault.Result, len(commands))
	var p fault.Partition
	next, done := 10*ms, int64(0)
	for from := int64(0); from < 40*second; from += second {
		sec := &fault.Second{Span: fault.Span{From: from, To: from + second}, Sending: true, Commands: commands,
			Response: hdr.New(1000, 600*second, 3), E2E: hdr.New(1000, 600*second, 3),
			Busy: make([]bool, len(commands))}
		for ; max(done, completes(next)) < sec.To; next += 10 * ms {
			done = max(done, completes(next))
			outcome := fault.Outcome{Intended: next, Ready: next, At: done, Acked: true}
			p.Note(&sec.Signs, commands, outcome, func() fault.Attempt { return fault.Attempt{} })
			_ = sec.Response.RecordValue(done - next)
		}
		sec.Waiting = time.Duration(max(0, sec.To-next))
		m.Add(sec)
	}
	for i := range results {
		results[i].Ran = true
	}
	m.Fill(results, true)
	return results
}

// stalls returns a callback for measure that holds the records during the given spans, in ms.
func stalls(spans ...fault.Span) func(int64) int64 {
	return func(sent int64) int64 {
		for _, s := range spans {
			if sent >= s.From*ms && sent < s.To*ms {
				return s.To * ms
			}
		}
		return sent + 2*ms
	}
}

func TestEffects(t *testing.T) {
	for name, c := range map[string]struct {
		commands fault.Times
		stalls   []fault.Span
		want     string // the outage and the recovery of each command
	}{
		"no effect":      {fault.Times{10 * second}, nil, "0s 0s;"},
		"a short outage": {fault.Times{10 * second}, []fault.Span{{10_000, 10_200}}, "200ms 200ms;"},
		"a late effect":  {fault.Times{10 * second}, []fault.Span{{25_000, 28_000}}, "3s 18s;"},
		"a late hiccup": {fault.Times{10 * second}, []fault.Span{{10_000, 11_000}, {30_000, 30_200}},
			"1s 1s;"},
		"a late, short outage": {fault.Times{10 * second}, []fault.Span{{30_000, 30_400}}, "400ms 0s;"},
		"an earlier outage":    {fault.Times{10 * second}, []fault.Span{{3000, 3020}}, "0s 0s;"},
		"no recovery":          {fault.Times{10 * second}, []fault.Span{{38_000, 39_500}}, "1.5s never;"},
		"the same time":        {fault.Times{10 * second, 10 * second}, []fault.Span{{10_000, 12_000}}, "2s 2s;2s 2s;"},
		"a repair meanwhile":   {fault.Times{10 * second, 12 * second}, []fault.Span{{10_000, 15_000}}, "5s 5s;0s 3s;"},
		"two faults": {fault.Times{10 * second, 13 * second}, []fault.Span{{10_000, 10_300}, {13_000, 15_000}},
			"300ms 300ms;2s 2s;"},
	} {
		got := ""
		for _, r := range measure(c.commands, stalls(c.stalls...)) {
			recovery := "never"
			if r.Recovery != nil {
				recovery = r.Recovery.Round(100 * time.Millisecond).String()
			}
			got += fmt.Sprintf("%v %s;", r.Outage.Round(100*time.Millisecond), recovery)
			if *r.Before > 3*time.Millisecond || *r.Outage > time.Second && *r.During < time.Second {
				t.Errorf("%s: the p99 is %v before and %v during the fault", name, *r.Before, *r.During)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A failed command keeps its output, the end of the load stops a command, and each undo command runs once.
func TestRunner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, undone := time.Now(), 0
		fails := func(context.Context) (string, error) { return "no such pod", errors.New("exit status 1") }
		hangs := func(ctx context.Context) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		}
		undo := func(context.Context) (string, error) {
			undone++
			return "", nil
		}
		r := fault.NewRunner([]fault.Command{{At: time.Second, Run: fails}, {At: 2 * time.Second, Run: hangs},
			{At: time.Hour, Run: fails}}, []fault.Command{{Run: undo}})
		r.Start(&load{begun: begun})
		<-time.After(5 * time.Second)
		r.Finish()
		got := r.Finish()
		if got[0].Failure != "exit status 1" || got[0].Output != "no such pod" || !got[1].Stopped ||
			got[1].Took != 3*time.Second || got[2].Ran || got[3].At != 5*time.Second || undone != 1 {
			t.Errorf("%+v, undone %d times", got, undone)
		}
	})
}

// After a failed command, the next step of a rolling restart could take down a second replica.
func TestFailureEndsARollingRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		succeeds := func(context.Context) (string, error) { return "", nil }
		fails := func(context.Context) (string, error) { return "", errors.New("exit status 1") }
		r := fault.NewRunner([]fault.Command{{At: time.Second, Run: succeeds}, {AfterSync: true, Run: fails},
			{AfterSync: true, Run: succeeds}}, nil)
		r.Start(&load{begun: time.Now()})
		<-time.After(time.Minute)
		if results := r.Finish(); !results[1].Ran || results[2].Ran {
			t.Errorf("%+v", results)
		}
	})
}

// A command that uses an unknown role could hit another broker.
func TestUnknownRole(t *testing.T) {
	roles := fault.Roles{{Name: "LEADER", Unknown: errors.New("no leader")}, {Name: "LEADER_ADDRESS", Value: "a:1"}}
	if _, err := roles.Environment("kill kafka-$LEADER"); err == nil {
		t.Error("a command may use an unknown role")
	}
	if got, err := roles.Environment("ssh ${LEADER_ADDRESS}"); err != nil || fmt.Sprint(got) != "[LEADER_ADDRESS=a:1]" {
		t.Errorf("%q, %v", got, err)
	}
}

// load is a fault.Load whose replicas are always in sync.
type load struct{ begun time.Time }

func (l *load) Elapsed() time.Duration            { return time.Since(l.begun) }
func (l *load) Roles(context.Context) fault.Roles { return nil }
func (l *load) Schedule(int, time.Duration)       {}

func (l *load) AwaitSync(context.Context, time.Duration) bool { return true }
