package lab

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"dyno/loadgen"
)

// progress prints the progress of a lab. On a terminal it redraws a single line. Otherwise it prints one JSON object
// per line, or a few lines of text if plain is set. Say and Clear are safe for concurrent use, because loads may run
// concurrently. The other methods must be called from one goroutine.
type progress struct {
	mu       sync.Mutex
	w        io.Writer
	terminal bool
	plain    bool
	started  time.Time
	Total    int           // total number of steps, or 0 if it is unknown
	Done     int           // finished steps
	timed    int           // finished steps that were not restored from an earlier invocation
	spent    time.Duration // total duration of the steps counted in the field timed
	width    int           // width of the current terminal line
	last     time.Time     // time of the last line, unless on a terminal
	where    string        // step name and phase that the last JSON line reported

	earliestEnd, latestEnd time.Time // see Forecast; zero without a forecast
}

// progressEvent is one JSON line of progress.
type progressEvent struct {
	Step    int     `json:"step"` // starts at 1
	Of      int     `json:"of"`
	Name    string  `json:"name"`
	Phase   string  `json:"phase"`
	Text    string  `json:"text,omitempty"`
	Elapsed float64 `json:"elapsed_s"`
	Left    float64 `json:"left_s,omitempty"` // estimated time left in the run; omitted until a step is done
	// LeftMin is set if the run may end early. Left is then the time until the latest end.
	LeftMin float64 `json:"left_min_s,omitempty"`

	open bool // the times come from a forecast
}

const (
	// repeatInterval is the minimum time between two JSON lines of the same phase.
	repeatInterval = 5 * time.Second
	// The time between two lines of text is a quarter of the elapsed time, within these limits. The upper limit suits
	// CI systems that cancel a job after ten silent minutes.
	plainIntervalMin, plainIntervalMax = 30 * time.Second, 4 * time.Minute
)

// NewProgress returns a progress that prints to opt.Err.
func NewProgress(opt *Options, total int) *progress {
	return &progress{w: opt.Err, terminal: opt.Terminal, plain: opt.PlainProgress, started: time.Now(), Total: total}
}

// Say reports the current step and phase. JSON lines are rate-limited within a phase.
func (r *progress) Say(name, phase, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	elapsed := now.Sub(r.started)
	n := progressEvent{Step: r.Done + 1, Of: r.Total, Name: name, Phase: phase, Text: text,
		Elapsed: math.Round(elapsed.Seconds()), Left: math.Round(r.left().Seconds())}
	if !r.latestEnd.IsZero() {
		n.open = true
		n.LeftMin = max(0, math.Floor(r.earliestEnd.Sub(now).Seconds()))
		n.Left = max(0, math.Ceil(r.latestEnd.Sub(now).Seconds()))
	}
	if r.terminal {
		r.draw(n.line())
		return
	}
	if r.plain {
		if now.Sub(r.last) >= min(max(elapsed/4, plainIntervalMin), plainIntervalMax) {
			r.last = now
			fmt.Fprintf(r.w, "%6v  %s\n", elapsed.Round(time.Second), n.line())
		}
		return
	}
	where := name + "\x00" + phase
	if where == r.where && now.Sub(r.last) < repeatInterval {
		return
	}
	r.last, r.where = now, where
	raw, err := json.Marshal(n)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode progress: %v", err))
	}
	fmt.Fprintf(r.w, "%s\n", raw)
}

// line formats the event as one line of limited width.
func (n *progressEvent) line() string {
	line := n.Name + ": " + n.Phase
	if n.Step <= n.Of { // A comparison does not know its steps while it builds, or when it begins further blocks.
		line = fmt.Sprintf("[%d/%d] %s", n.Step, n.Of, line)
	}
	if n.Text != "" {
		line += ", " + n.Text
	}
	switch left := time.Duration(n.Left) * time.Second; {
	case left == 0:
	case !n.open:
		line += fmt.Sprintf(", about %s left", left)
	case n.LeftMin == 0:
		line += fmt.Sprintf(", up to %s left", left)
	default:
		line += fmt.Sprintf(", %s to %s left", time.Duration(n.LeftMin)*time.Second, left)
	}
	const widest = 110
	if runes := []rune(line); len(runes) > widest {
		return string(runes[:widest-1]) + "…"
	}
	return line
}

// Step records a finished step and its duration.
func (r *progress) Step(took time.Duration) {
	r.Done++
	r.timed++
	r.spent += took
}

// Skip records a step that an earlier invocation finished.
func (r *progress) Skip() { r.Done++ }

// Forecast states the least and the most time that remains from now, for a run whose number of steps is open. The
// forecast replaces the estimate from the finished steps. If most is 0, the forecast is removed.
func (r *progress) Forecast(least, most time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if most == 0 {
		r.earliestEnd, r.latestEnd = time.Time{}, time.Time{}
		return
	}
	now := time.Now()
	r.earliestEnd, r.latestEnd = now.Add(least), now.Add(most)
}

// left estimates the remaining time from the mean duration of the finished steps.
func (r *progress) left() time.Duration {
	if r.timed == 0 || r.Total < r.Done {
		return 0
	}
	return r.spent / time.Duration(r.timed) * time.Duration(r.Total-r.Done)
}

// Clear erases the progress line from the terminal, so that other output can follow.
func (r *progress) Clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.terminal && r.width > 0 {
		r.draw("")
		fmt.Fprint(r.w, "\r")
	}
}

// draw replaces the line on the terminal. The escape sequence CSI K erases the rest of the line (ECMA-48).
func (r *progress) draw(line string) {
	fmt.Fprintf(r.w, "\r\x1b[K%s", line)
	r.width = len(line)
}

// Live returns a callback that prints a load generator's progress under the given name.
func (l *Lab) Live(name string) func(loadgen.Progress) {
	return func(p loadgen.Progress) {
		text := ""
		switch {
		case p.Phase == "verify":
			text = fmt.Sprintf("%d of %d records read back", p.Acked, p.Sent)
		case p.Rate > 0 && p.P99 == 0:
			text = fmt.Sprintf("%.0f records/s", p.Rate)
		case p.Rate > 0:
			text = fmt.Sprintf("%.0f records/s, p99 %.1f ms", p.Rate, float64(p.P99)/1e6)
		}
		l.Progress.Say(name, p.Phase, text)
	}
}

// Warn prints a caution without storing it in the result, so the text may contain local paths. It is safe for
// concurrent use.
func (l *Lab) Warn(text string) {
	l.Progress.Clear()
	l.Progress.mu.Lock()
	defer l.Progress.mu.Unlock()
	fmt.Fprintln(l.Opt.Err, "caution:", text)
}
