package reclaim

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/problem"
	"dyno/wal/vfs"
)

// The success of one partition does not hide the lasting failure of another partition.
func TestFailingRetentionIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, testSegment)
		board, log := problem.NewBoard(slog.New(slog.DiscardHandler))
		retention := NewRetention(f.Manager, f.Raft, log)
		r := f.fillTurns(40, largeBatch, largeBatch)[0]
		must(t, f.emptyAll(t))
		_, err := r.DeleteRecords(t.Context(), 20)
		must(t, err)
		stop := f.inject(func(c vfs.Call) vfs.Fault {
			if inWAL(c) {
				return vfs.Fault{}
			}
			return vfs.Fault{Err: syscall.EMFILE}
		})
		retention.Round(t.Context())
		<-time.After(problem.Lasting)
		retention.Round(t.Context())
		if list := board.List(); len(list) != 1 || !strings.Contains(list[0].Details[0], r.Name+"/0") {
			t.Errorf("while retention fails, the problems are %+v", list)
		}
		stop()
		retention.Round(t.Context())
		if list := board.List(); len(list) > 0 {
			t.Errorf("after retention has succeeded, the problems are %+v", list)
		}
	})
}
