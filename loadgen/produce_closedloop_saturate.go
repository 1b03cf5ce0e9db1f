package loadgen

import "context"

// next sends the next record of a closed-loop client, or stops the client. The previous record's callback calls this
// method directly on the client's goroutine, which avoids a wake-up between a response and the next request. Only one
// record is in flight, so no other callback of the client is waiting.
func (p *producer) next(s *slot, now int64) {
	if p.finished(now) {
		p.free.push(s)
		close(p.done)
		return
	}
	p.emit(s, now, now)
}

// finished reports whether a closed-loop or saturating sender must stop. If Config.Records limits the run, the call
// also takes one record from the remaining budget.
func (p *producer) finished(now int64) bool {
	l := p.load
	if l.stopped.Load() {
		return true
	}
	if end := l.win.end.Load(); end > 0 {
		return now >= end
	}
	return (now >= l.win.warmEnd || l.cfg.Warmup == 0) && l.budget.Add(-1) < 0
}

// saturate sends a record whenever a record buffer is free.
func (p *producer) saturate(ctx context.Context) {
	for {
		now := p.load.clk.now()
		if p.finished(now) {
			return
		}
		s := p.free.pop()
		if s == nil {
			if s = p.waitSlot(ctx); s == nil {
				return
			}
			now = p.load.clk.now()
		}
		p.emit(s, now, now)
	}
}
