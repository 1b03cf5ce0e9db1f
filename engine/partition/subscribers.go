package partition

import (
	"slices"
	"sync"
)

// Subscriber is a reader that waits for a partition to change. Its values must be comparable.
type Subscriber interface {
	// Notify must neither block nor call the partition.
	Notify()
}

// watchers holds the subscribers of a partition.
type watchers struct {
	mu   sync.Mutex
	list []Subscriber
}

// Subscribe makes the partition notify s whenever the high watermark or the log start advances, and when this replica
// stops leading. Call Subscribe before reading the offsets, so that no advance between the two calls is missed.
// Subscribe is safe for concurrent use.
func (p *Partition) Subscribe(s Subscriber) {
	p.watch.mu.Lock()
	defer p.watch.mu.Unlock()
	p.watch.list = append(p.watch.list, s)
}

// Unsubscribe undoes one call of Subscribe(s).
func (p *Partition) Unsubscribe(s Subscriber) {
	w := &p.watch
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.list, s); i >= 0 {
		last := len(w.list) - 1
		w.list[i], w.list[last] = w.list[last], nil
		w.list = w.list[:last]
	}
}

// Watch is like Subscribe, but notifies with a non-blocking send on ch. ch needs a capacity of 1 so that no wakeup is
// lost. The partition never closes ch.
func (p *Partition) Watch(ch chan<- struct{}) { p.Subscribe(wakeChannel(ch)) }

// Unwatch undoes one call of Watch(ch). A wakeup may still be buffered in ch.
func (p *Partition) Unwatch(ch chan<- struct{}) { p.Unsubscribe(wakeChannel(ch)) }

type wakeChannel chan<- struct{}

func (ch wakeChannel) Notify() {
	select {
	case ch <- struct{}{}:
	default:
	}
}

func (w *watchers) wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.list {
		s.Notify()
	}
}
