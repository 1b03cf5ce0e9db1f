package partition

import (
	"slices"
	"sync"
)

// watchers holds the channels of the readers that wait for the high watermark to advance.
type watchers struct {
	mu  sync.Mutex
	chs []chan<- struct{}
}

// Watch registers ch until Unwatch is called. The partition does a non-blocking send on ch whenever the high watermark
// advances and when this replica stops leading. ch needs a capacity of 1 so that no wakeup is lost. The partition never
// closes ch. Call Watch before reading the offsets, so that no advance between the two calls is missed. Watch is safe
// for concurrent use.
func (p *Partition) Watch(ch chan<- struct{}) {
	p.watch.mu.Lock()
	defer p.watch.mu.Unlock()
	p.watch.chs = append(p.watch.chs, ch)
}

// Unwatch undoes one call of Watch(ch). A wakeup may still be buffered in ch.
func (p *Partition) Unwatch(ch chan<- struct{}) {
	w := &p.watch
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.chs, ch); i >= 0 {
		last := len(w.chs) - 1
		w.chs[i], w.chs[last] = w.chs[last], nil
		w.chs = w.chs[:last]
	}
}

func (w *watchers) wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ch := range w.chs {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
