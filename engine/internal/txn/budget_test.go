package txn

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"
)

// transact commits one transaction with each of n transactional ids.
func (b *bed) transact(n int) {
	for i := range n {
		ctx, id := context.Background(), fmt.Sprint("id-", i)
		p, _ := b.Init(ctx, id, testTimeoutMS, nil)
		b.Join(ctx, Join{ID: id, Producer: p, Topics: somePartitions, Add: true})
		_, code := b.End(ctx, id, p, commit, bump)
		b.want("End", code, OK)
	}
}

func wantOnBed(t *testing.T, scenario func(*bed)) {
	t.Helper()
	if err := onBed(t, scenario); err != nil {
		t.Error(err)
	}
}

func TestIDBudget(t *testing.T) {
	wantOnBed(t, func(b *bed) {
		b.transact(1500)
		pass(0)
		used := b.idMemory.Used()
		b.idMemory.Bytes = used / 10
		b.reopen()
		b.want("the ids that load beyond the limit", b.Len(), 1500)
		b.want("their bytes", b.idMemory.Used(), used)
		b.init(nil, NoMemory)
		b.transact(10)
		pass(time.Hour + expiryInterval)
		b.want("the bytes after the expiry", b.idMemory.Used()+b.openMemory.Used(), int64(0))
		b.init(nil, OK)
	})
}

func TestOpenBudget(t *testing.T) {
	wantOnBed(t, func(b *bed) {
		b.openMemory.Bytes = int64(topicsSize(somePartitions))
		b.reopen()
		other, _ := b.Init(context.Background(), "other", testTimeoutMS, nil)
		b.Join(context.Background(), Join{ID: "other", Producer: other, Topics: somePartitions, Add: true})
		b.reopen()
		p := b.init(nil, OK)
		b.join(p, true, NotAvailable)
		pass(testTimeoutMS*time.Millisecond + 2*timeoutInterval)
		b.join(p, true, OK)
	})
}

func TestBudgetMatchesTheHeap(t *testing.T) {
	liveHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	wantOnBed(t, func(b *bed) {
		b.transact(2000)
		pass(0)
		charged := b.idMemory.Used()
		b.Close()
		before := liveHeap()
		b.entries = nil
		heap := before - liveHeap()
		b.want(fmt.Sprintf("%d bytes match a heap of %d", charged, heap), heap < charged*5/4 && heap > charged/3, true)
	})
}

// BenchmarkScaling creates transactional ids and loads them again. Ten times the ids should cost at most 15 times as
// much.
func BenchmarkScaling(b *testing.B) {
	for _, n := range []int{2000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				bed := newBed()
				open := func() {
					bed.start()
					for code := Loading; code == Loading; _, code = bed.List(true) {
						runtime.Gosched()
					}
				}
				open()
				bed.transact(n)
				open()
				bed.Close()
				if bed.err != nil {
					b.Fatal(bed.err)
				}
			}
		})
	}
}
