package report

import (
	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
)

// disks shows the use of each broker's disk against its limits.
func (p *page) disks() (section, error) {
	limits := conclusion.DiskLimitsOf(p.Run)
	if limits.IsZero() {
		return section{}, nil
	}
	s := section{ID: "disks", Title: "The brokers' disks", Words: []string{conclusion.DiskText(limits)}}
	rows := conclusion.DiskRows(p.Run)
	s.table(draw.Table{Head: rows[0], Rows: rows[1:]})
	return s, nil
}
