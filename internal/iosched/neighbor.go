package iosched

import "time"

const (
	// A condition lasts if it holds for the share stalledShare of the time, as a moving average over futileTime.
	futileTime = 2 * time.Second
	// Another program is suspected if stalls last although the rate has fallen by the factor steepFall. A much lower
	// limit excuses slow commits, so from the factor heldFall it suffices that work is held back.
	heldFall = 12
	// A disk is noisy if the share noisyShare of the windows has stalls. These stalls end most probes, and so keep the
	// limit near the rate of the commits.
	noisyShare = 0.15
	// Work is squeezed if commits take more than the share squeezingShare of the limit. It may then never catch up.
	squeezingShare = 0.5
	// A trial begins if work is squeezed on a noisy disk for the share squeezedShare of squeezedSpans times futileTime.
	// That takes at least 10 s, which outlasts the stalls of the search for a real limit.
	squeezedShare, squeezedSpans = 0.4, 10
	// The pause after a failed trial begins at holdMax, and grows by the factor holdGrowth up to trialPauseMax.
	trialPauseMax = 5 * time.Minute
	// A trial continues for as long as each averageTime delivers trialGain times the paced rate, and leaves commits the
	// share trialCommits of their rate. It ends after holdMax in any case.
	trialGain, trialCommits = 1.5, 0.6
	// During a trial, each fair class may use trialShare times the rate that the disk has just delivered. That rate can
	// grow quickly, but a full disk collects only a short queue.
	trialShare = 2
	// Every operation of a trial may wait for the other program, so frames are trialFrames times larger. Pieces are
	// larger too; see Scheduler.pieceBytes.
	trialFrames = 4
)

// neighbor detects stalls that another user of the disk causes. See "Other users of the disk" in doc.go.
type neighbor struct {
	// These are moving averages over the time outside of trials.
	stalled, held  float64 // the shares of the time with stalls, and with work that was held back
	squeezed       float64 // the share of the time in which work was squeezed on a noisy disk
	paced, commits float64 // the rates of all operations, and of commits
	peak           float64 // the highest value of paced

	trial   bool
	reached float64       // the rate of the trial's last averageTime
	elapsed time.Duration // the length of the trial
	recent  window        // the sum of the trial's windows that have not been judged
	ranOut  bool          // in one of those windows, no work has wanted more than it got
	pause   time.Duration // the time until the next trial may begin
	backoff time.Duration // the length of the last pause
}

// share returns the share of the limit that is guaranteed to a class at present.
func (n *neighbor) share(c Class, limit float64) float64 {
	if n.trial && !c.Idle() {
		return trialShare * max(1, n.reached/limit)
	}
	return classes[c].share
}

// judge begins or ends a trial after a window has ended. The argument held tells whether pacing has delayed a fair
// class or limited a frame.
func (n *neighbor) judge(w window, limit float64, held bool) {
	if n.trial {
		n.judgeTrial(w, held)
		return
	}
	weight := min(float64(w.length)/float64(futileTime), stalledShare/2) // one long stall proves nothing
	n.stalled = averageShare(n.stalled, weight, w.showsStall())
	n.held = averageShare(n.held, weight, held)
	n.squeezed = averageShare(n.squeezed, weight/squeezedSpans, w.squeezed && n.isNoisy())
	n.paced += 2 * weight * (w.rate(1) - n.paced)
	n.commits += 2 * weight * (w.commitRate() - n.commits)
	n.peak = max(n.peak, n.paced)
	n.pause -= w.length
	if held && n.pause <= 0 && n.suspected(max(n.paced, limit)) {
		n.trial = true
		n.reached, n.elapsed = 0, 0
	}
}

// averageShare adds a window to the share of the time in which a condition holds.
func averageShare(share, weight float64, holds bool) float64 {
	if holds {
		return share + weight*(1-share)
	}
	return share - weight*share
}

func (n *neighbor) isNoisy() bool { return n.stalled >= noisyShare }

// suspected reports whether another program may have pushed the node down to the given rate.
func (n *neighbor) suspected(rate float64) bool {
	stalls := n.stalled >= stalledShare && steepFall*rate <= max(n.peak, rateInitial)
	starves := n.held >= stalledShare && heldFall*rate <= n.peak
	squeezed := n.isNoisy() && n.squeezed >= squeezedShare
	return stalls || starves || squeezed
}

// postpone delays the next trial after a trial that has ended early. It resets the average of squeezed work. A
// pause is added unless the disk had time to spare, because a lack of work says nothing about the limit.
func (n *neighbor) postpone() {
	n.squeezed = 0
	if n.ranOut && !n.recent.mostlyStalled() {
		return
	}
	n.backoff = min(max(holdGrowth*n.backoff, holdMax), trialPauseMax)
	n.pause = n.backoff
}

func (n *neighbor) judgeTrial(w window, held bool) {
	r := &n.recent
	r.add(w)
	wantsMore := held || w.hasOtherWork() || w.mostlyStalled()
	n.ranOut = n.ranOut || !wantsMore
	if r.length < averageTime {
		return
	}
	n.reached = r.rate(1)
	gained := n.reached >= trialGain*n.paced && r.commitRate() >= trialCommits*n.commits
	if n.elapsed >= futileTime { // a shorter gain may only have filled the disk's queue
		n.backoff = 0
	} else if !gained {
		n.postpone()
	}
	n.elapsed += r.length
	*r, n.ranOut = window{}, false
	if !gained || n.elapsed >= holdMax {
		n.trial = false
		n.stalled, n.held = 0, 0
	}
}
