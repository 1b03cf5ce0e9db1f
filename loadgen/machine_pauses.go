package loadgen

import (
	"context"
	"fmt"
	"sync"
	"time"

	"dyno/internal/sleep"
)

// MachinePauses says how late the generator's machine woke a goroutine that only slept. A record that is due at such a
// moment is delayed as much, whatever the cluster does. With agents, the figures cover all their machines.
type MachinePauses struct {
	P99 time.Duration `json:"p99_ns"`
	Max time.Duration `json:"max_ns"`
	// Explain is true if the p99 of the pauses is at least half of the p99 of the response time.
	Explain bool `json:"explain_p99"`
}

const (
	pauseProbeEvery = 5 * time.Millisecond
	// pauseMin exceeds the usual lateness of a timer.
	pauseMin = 3 * time.Millisecond
)

// pauseMeter measures the pauses of this process. It owns one goroutine, for which the close method waits. The methods
// of a nil *pauseMeter do nothing.
type pauseMeter struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex
	late ages // guarded by mu
}

// measurePauses measures from the given time on.
func measurePauses(clk *clock, from int64) *pauseMeter {
	ctx, cancel := context.WithCancel(context.Background())
	m := &pauseMeter{cancel: cancel, late: ages{}}
	m.wg.Go(func() {
		sleep.For(ctx, time.Duration(from-clk.now()))
		for begun := time.Now(); sleep.For(ctx, pauseProbeEvery); begun = time.Now() {
			m.note(time.Since(begun) - pauseProbeEvery)
		}
	})
	return m
}

// note counts a late wake-up, and also the wake-ups that would have been due meanwhile.
func (m *pauseMeter) note(late time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for late = min(max(late, 0), histHigh); late >= 0; late -= pauseProbeEvery {
		m.late.note(int64(late))
	}
}

// take returns the measurements since the previous call.
func (m *pauseMeter) take() (late ages) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		late, m.late = m.late, ages{}
	}
	return late
}

func (m *pauseMeter) close() {
	if m != nil {
		m.cancel()
		m.wg.Wait()
	}
}

// machinePauses sums up the pauses of a run. It returns nil if none were measured.
func machinePauses(late ages, response *Quantiles) *MachinePauses {
	if len(late) == 0 {
		return nil
	}
	p := &MachinePauses{P99: late.percentile(99), Max: late.percentile(100)}
	p.Explain = response != nil && p.P99 >= pauseMin && 2*int64(p.P99) >= response.P99
	return p
}

// String describes the pauses if they explain the p99, and returns "" otherwise. p may be nil.
func (p *MachinePauses) String() string {
	if p == nil || !p.Explain {
		return ""
	}
	return fmt.Sprintf("the generator's machine paused the load (p99 %d ms, max %d ms), which explains much of the "+
		"p99 of the response time", p.P99.Milliseconds(), p.Max.Milliseconds())
}
