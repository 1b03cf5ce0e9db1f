package main

import (
	"runtime"
	"strings"

	"dyno/bench/internal/simtime/probe/wire"
)

// tracer finds the critical path of an operation. Simulated time passes only in timers, and each timer is set by code
// that an earlier timer has woken. The chain of these causes, followed back from the end of an operation to its start,
// therefore accounts for all of its latency. Waits that delay no operation, such as those of idle goroutines, are on no
// chain. A wait for a mutex replaces the waits of the mutex's holder.
type tracer struct {
	waits []wait // by number; empty unless the job asks for an explanation
	last  *int   // the number of the wait that has caused the running code
	names map[site]string
}

// wait is a timer or a wait for a mutex. It ends where the next wait of a chain begins.
type wait struct {
	site
	since int64
	cause int
}

type site struct {
	stack [24]uintptr
	lock  bool
}

func newTracer(job wire.Job) *tracer {
	t := &tracer{names: map[site]string{}}
	var hook func(int64, int, bool) int
	if job.Explain {
		t.waits, hook = make([]wait, 1), t.add
	}
	t.last = startRuntime(job.Seed+1, wire.Cores, hook)
	return t
}

func (t *tracer) add(since int64, cause int, lock bool) int {
	t.waits = append(t.waits, wait{site{lock: lock}, since, cause})
	runtime.Callers(3, t.waits[len(t.waits)-1].stack[:])
	return len(t.waits) - 1
}

// explain returns the mean time that the samples have spent in each wait, in milliseconds.
func (t *tracer) explain(samples []sample) map[string]float64 {
	if len(t.waits) == 0 {
		return nil
	}
	spent := map[string]float64{}
	for _, s := range samples {
		for w, end := &t.waits[s.cause], s.end; end > s.start; w = &t.waits[w.cause] {
			if t.names[w.site] == "" {
				t.names[w.site] = w.name()
			}
			since := max(w.since, s.start)
			spent[t.names[w.site]] += float64(end-since) / 1e6 / float64(len(samples))
			end = since
		}
	}
	return spent
}

// onTheLink is the wait of a message for its bandwidth, or for a broken link. It has no caller.
const onTheLink = "the transfer of a message"

// modelWaits names the waits of the model by their functions.
var modelWaits = map[string]string{
	"simdisk.awaitSync": "a sync", "simdisk.awaitRead": "a disk read", "simdisk.awaitWrite": "a disk write",
	"simdisk.awaitFree": "a discard", "memnet.wire.send": "a message", "memnet.Host.Dial": "a dial",
	"memnet.wire.queueAtSlowLinks": onTheLink, "memnet.wire.schedule": onTheLink,
}

// name describes a wait, as in "a sync in wal.flusher.sync, from wal.flusher.run".
func (s *site) name() string {
	kind, other := "a timer", "a client"
	if s.lock {
		kind = "a lock"
	}
	var callers []string
	frames := runtime.CallersFrames(s.stack[:])
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		short := receiverMarks.Replace(f.Function[strings.LastIndex(f.Function, "/")+1:])
		switch name := f.Function; {
		case modelWaits[short] != "":
			kind = modelWaits[short]
		case strings.HasPrefix(name, "dyno/bench/"):
		case name == "dyno/internal/sleep.For", name == "dyno/engine/internal/lifecycle.Sleep":
			// These helpers stand in for time.Sleep, in newer and in older commits.
		case strings.HasPrefix(name, "dyno/"):
			callers = append(callers, short)
		case strings.Contains(name, "grpc") || strings.Contains(name, "memberlist"):
			other = "the control plane"
		}
	}
	if kind == onTheLink {
		return kind
	}
	if len(callers) == 0 {
		return kind + " in " + other
	}
	return kind + " in " + strings.Join(callers, wire.From)
}

var receiverMarks = strings.NewReplacer("(*", "", ")", "")
