package reclaim

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestPassIsParallelOnlyNearTheBudget(t *testing.T) {
	const workers = 4
	f := newFixture(t, testSegment)
	f.fillTurns(40, largeBatch, largeBatch)
	for _, want := range []int32{1, workers} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int32
			resume := make(chan struct{})
			go f.offloader.newPass(nil).each(workers, 10, func(int) {
				calls.Add(1)
				<-resume
			})
			synctest.Wait()
			running := calls.Load()
			close(resume)
			if synctest.Wait(); running != want || calls.Load() != 10 {
				t.Errorf("%d of %d calls ran at once, want %d of 10", running, calls.Load(), want)
			}
		})
		f.exceedBudget()
	}
}
