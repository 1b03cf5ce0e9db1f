package backup

import (
	"sync/atomic"
	"time"
)

// Progress reports how much of a backup, a verification or a restore is done.
type Progress struct {
	Records int64 `json:"records"` // records copied so far, as computed from their offsets
	Of      int64 `json:"of"`
	Bytes   int64 `json:"bytes"` // stored size of the copied records
	// Checked is the size of the existing objects that a backup or a verification has read.
	Checked int64 `json:"checked_bytes,omitempty"`
}

// meter counts the copied records and bytes, and the checked bytes.
type meter struct{ records, bytes, checked atomic.Int64 }

// run starts a goroutine that reports the progress once a second. The returned function stops that goroutine, and waits
// for the last report to finish.
func (m *meter) run(of int64, report func(Progress)) (stop func()) {
	if report == nil {
		return func() {}
	}
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			report(Progress{m.records.Load(), of, m.bytes.Load(), m.checked.Load()})
			select {
			case <-tick.C:
			case <-end:
				return
			}
		}
	}()
	return func() { close(end); <-ended }
}
