package multiraft

import (
	"math"
	"time"

	"dyno/engine/ids"
)

// Each entry in the log takes memory, however small it is. If that memory runs low, the workers accept entries only at
// the rate that Config.EntryRate allows. A worker that is ahead of its share rests like a worker whose log is behind;
// see logqueue.go. The log's queue stays short meanwhile, so the truncations that free the memory do not wait.

// restInterval is how often a resting worker checks the rate. A worker also saves up credit for that long.
const restInterval = 10 * time.Millisecond

// entryPace is the state of one worker's pacing.
type entryPace struct {
	counted uint64    // the worker's count of records at the last check
	ahead   float64   // the records that the worker has appended beyond its share of the rate
	at      time.Time // the time of the last check; zero if there was no limit
	timer   *time.Timer
}

// mustRest reports whether the worker is ahead of Config.EntryRate. If so, it schedules the next check.
func (w *worker) mustRest() bool {
	p := &w.pace
	rate := w.m.cfg.EntryRate() / float64(w.m.cfg.Workers)
	records := w.counts.records.Load()
	added := float64(records - p.counted)
	p.counted = records
	if math.IsInf(rate, 1) || w.closing || !w.canDeferEntries() {
		p.ahead, p.at = 0, time.Time{}
		return false
	}
	now := time.Now()
	if !p.at.IsZero() {
		p.ahead = max(p.ahead-rate*now.Sub(p.at).Seconds(), -rate*restInterval.Seconds())
	}
	p.ahead, p.at = p.ahead+added, now
	if p.ahead < 0 {
		return false
	}
	if p.timer == nil {
		p.timer = time.AfterFunc(restInterval, w.box.wakeUp)
	} else {
		p.timer.Reset(restInterval)
	}
	return true
}

// close stops the timer.
func (p *entryPace) close() {
	if p.timer != nil {
		p.timer.Stop()
	}
}

// refusesEntries reports whether the group may add no entries, because of Config.RefusesEntries.
func (w *worker) refusesEntries(g *Group) bool {
	return w.refusing && g.spec.Group != ids.MetadataGroup
}
