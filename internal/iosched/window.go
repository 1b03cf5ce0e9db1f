package iosched

import "time"

const (
	windowLength = 100 * time.Millisecond
	// stallMin is the delay within one window from which the window counts as stalled.
	stallMin = 5 * time.Millisecond
)

// window sums up what happened during a stretch of time.
type window struct {
	length time.Duration
	// These are the costs of the admitted operations, at full price. Reads count only for the classes that can wait.
	writes, reads float64
	commits       float64       // the part of writes that belongs to commits
	changes       float64       // not part of writes; see Scheduler.WaitChange
	stall         time.Duration // how much longer than usual the timed operations took
	committing    time.Duration // how long the operations of commits took, apart from their usual latency
	waited        bool          // work has waited for tokens
	wantsProbe    bool          // such work is worth a probe; see Class.probes
	squeezed      bool          // see Scheduler.isSqueezed
}

func (w *window) add(o window) {
	w.length += o.length
	w.writes += o.writes
	w.reads += o.reads
	w.commits += o.commits
	w.stall += o.stall
	w.waited = w.waited || o.waited
}

// mostlyIdle reports whether the window includes a pause in the work. Only an operation ends a window, so the last
// window before a pause lasts until the work resumes.
func (w *window) mostlyIdle() bool { return w.length >= quietAfter+2*w.stall }

// showsStall reports whether the disk has delayed the window's work, so that the window's rate measures the disk.
func (w *window) showsStall() bool { return w.stall >= stallMin && !w.mostlyIdle() }

// mostlyStalled reports whether stalls took the share stalledShare of the window.
func (w *window) mostlyStalled() bool { return float64(w.stall) >= stalledShare*float64(w.length) }

// hasOtherWork reports whether work other than commits had a noticeable part in the window.
func (w *window) hasOtherWork() bool { return w.commits < (1-plateauRate)*(w.writes+w.reads) }

// rate returns the cost per second of all operations, with reads at the given price.
func (w *window) rate(readPrice float64) float64 {
	return (w.writes + readPrice*w.reads) / w.length.Seconds()
}

func (w *window) commitRate() float64 { return w.commits / w.length.Seconds() }
