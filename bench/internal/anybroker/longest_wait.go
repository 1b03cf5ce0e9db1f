package anybroker

import (
	"sync/atomic"
	"time"

	"dyno/loadgen"
)

// waitWatch finds the longest wait for the brokers in one run. A stall that begins between two short runs delays the
// connection or the warm-up of the next run, and would never reach the histogram of its window.
type waitWatch struct {
	began     time.Time
	firstSent atomic.Int64 // time from the start until the first acknowledged record was sent
	longest   atomic.Int64 // longest response time
	marked    time.Time    // the latest call of Config.Marked, which is finally the end of the window
}

// watchWaits installs the callbacks of a waitWatch. Call it right before the run. Agents do not report each
// acknowledgement, so the start of the window then stands for the first record.
func watchWaits(cfg *loadgen.Config, agents bool, marked func()) *waitWatch {
	w := &waitWatch{began: time.Now()}
	cfg.Marked = func() {
		w.marked = time.Now()
		if agents {
			w.firstSent.CompareAndSwap(0, int64(w.marked.Sub(w.began)))
		}
		marked()
	}
	if agents {
		return w
	}
	cfg.Acked = func(_ int32, service time.Duration) {
		if w.firstSent.Load() == 0 {
			w.firstSent.Store(int64(time.Since(w.began) - service))
		}
		for old := w.longest.Load(); int64(service) > old && !w.longest.CompareAndSwap(old, int64(service)); {
			old = w.longest.Load()
		}
	}
	return w
}

// overhead returns the time that the run, which must just have ended, spent before and after its records.
func (w *waitWatch) overhead() time.Duration {
	return time.Duration(w.firstSent.Load()) + time.Since(w.marked)
}

// longestWait returns the longest wait of a run that has just ended. A cluster may always be slow to connect to, so
// only the excess over its fastest run counts. Joining a group takes too irregular a time to count at all.
func (l *Load) longestWait(w *waitWatch, cfg *loadgen.Config, r *loadgen.Result) time.Duration {
	overhead, longest := w.overhead(), time.Duration(w.longest.Load())
	if r.Service != nil && l.Agents > 0 {
		longest = time.Duration(r.Service.Max)
	}
	if cfg.Groups > 0 {
		return longest
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fastest == nil {
		l.fastest = map[string]time.Duration{}
	}
	if fastest, ok := l.fastest[cfg.Brokers[0]]; !ok || overhead < fastest {
		l.fastest[cfg.Brokers[0]] = overhead
	}
	return max(longest, overhead-l.fastest[cfg.Brokers[0]])
}
