package health

import "time"

// damper delays the trust in something that has recovered. The delay doubles whenever a failure follows soon after the
// trust has returned, so a fault that comes and goes is soon treated as lasting. The zero value has no history, and
// trusts at once.
type damper struct {
	works     bool
	hold      time.Duration
	trustedAt time.Time
}

// holds are the shortest and the longest delay of a damper. A failure is forgotten after the longest delay.
type holds struct{ least, most time.Duration }

// observe records the current state.
func (d *damper) observe(works bool, now time.Time, h holds) {
	switch {
	case works == d.works:
	case works:
		d.trustedAt = now.Add(d.hold)
	case d.hold == 0 || now.Sub(d.trustedAt) > h.most:
		d.hold = h.least
	case !now.Before(d.trustedAt):
		d.hold = min(2*d.hold, h.most)
	}
	d.works = works
}

func (d *damper) trusted(now time.Time) bool { return d.works && !now.Before(d.trustedAt) }
