package loadgen

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/schollz/progressbar/v3"
)

// Progress describes the current phase and counts of a running load generator.
type Progress struct {
	Phase   string        `json:"phase"` // create, failover, probe, join, warmup, measure, drain, verify, delete, read
	Elapsed time.Duration `json:"elapsed_ns"`
	Of      time.Duration `json:"of_ns"` // planned duration; 0 if the run does not end at a fixed time
	Sent    int64         `json:"sent"`
	Acked   int64         `json:"acked"`
	Rate    float64       `json:"acked_per_s"` // acknowledged records/s in the last interval
	// P99 is the p99 response time of the last interval, in which waiting records count by their age. It is 0 if none
	// was measured, as in the warm-up. The progress output then shows null.
	P99 int64 `json:"response_p99_ns"`
	Lag int64 `json:"lag,omitempty"` // acknowledged records that the live consumers have yet to read
}

// NewProgress returns a function for Config.Progress that writes to w. On a terminal, the function updates one line in
// place. Otherwise it writes one JSON line per second. The second returned function clears the terminal line. The two
// functions must not be called concurrently.
func NewProgress(w io.Writer, terminal bool) (report func(Progress), done func()) {
	if !terminal {
		enc := json.NewEncoder(w)
		// A failure to write progress must not end the measurement.
		return func(p Progress) {
			line := struct {
				*Progress
				P99 *int64 `json:"response_p99_ns"`
			}{Progress: &p}
			if p.P99 > 0 {
				line.P99 = &p.P99
			}
			_ = enc.Encode(&line)
		}, func() {}
	}
	bar := progressbar.NewOptions64(1000,
		progressbar.OptionSetWriter(w),
		progressbar.OptionSetWidth(20),
		progressbar.OptionSetPredictTime(false),
		progressbar.OptionSetElapsedTime(false),
		progressbar.OptionClearOnFinish(),
		progressbar.OptionThrottle(0),
	)
	report = func(p Progress) {
		bar.Describe(p.line())
		_ = bar.Set64(p.permille())
	}
	return report, func() { _ = bar.Clear() }
}

func (p *Progress) permille() int64 {
	switch {
	case (p.Phase == "verify" || p.Phase == modeRead) && p.Sent > 0:
		return min(999, p.Acked*1000/p.Sent)
	case p.Of > 0:
		return min(999, int64(p.Elapsed*1000/p.Of))
	}
	return 0
}

func (p *Progress) line() string {
	switch p.Phase {
	case "probe":
		return "probe the generator"
	case "create", "delete":
		return p.Phase + " the topics"
	case "failover":
		return "wait for new leaders, because a broker is down"
	case "join":
		return "wait for the consumer groups"
	case "verify":
		return fmt.Sprintf("verify %d of %d", p.Acked, p.Sent)
	case modeRead:
		return fmt.Sprintf("read %d of %d  %9s records/s", p.Acked, p.Sent, formatRate(p.Rate, 0))
	}
	line := fmt.Sprintf("%-7s %5.0fs  %9s records/s", p.Phase, p.Elapsed.Round(time.Second).Seconds(),
		formatRate(p.Rate, 0))
	if p.P99 > 0 {
		line += "  p99 " + ms(p.P99)
	}
	if p.Lag > 0 {
		line += fmt.Sprintf("  lag %d", p.Lag)
	}
	return fmt.Sprintf("%s  %d acked", line, p.Acked)
}
