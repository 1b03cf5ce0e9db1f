// Package coordinatortest provides an in-memory log for tests of consumer groups.
package coordinatortest

import (
	"context"
	"encoding/binary"
	"sort"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// Log is an in-memory partition. It commits appends immediately. After Hold(true), appends wait until Release is
// called.
type Log struct {
	releasing sync.Mutex // keeps concurrent calls of Release from reordering the appends

	mu      sync.Mutex
	batches [][]byte
	start   ids.Offset
	end     ids.Offset
	waiting []func()
	held    bool
	lost    bool
	refuse  error
}

// Append implements coordinator.Log.
func (l *Log) Append(b []byte, done func(ids.Offset, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost {
		return replica.ErrNotLeader
	}
	if l.refuse != nil {
		return l.refuse
	}
	l.waiting = append(l.waiting, func() {
		l.mu.Lock()
		base := l.end
		binary.BigEndian.PutUint64(b, uint64(base))
		_, l.end = partition.BatchRange(b)
		l.batches = append(l.batches, b)
		l.mu.Unlock()
		done(base, nil)
	})
	if !l.held {
		time.AfterFunc(0, l.Release) // commit asynchronously, because the caller still holds its locks
	}
	return nil
}

// Hold sets whether later appends stay uncommitted until Release is called.
func (l *Log) Hold(held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held = held
}

// Release commits the pending appends in order.
func (l *Log) Release() {
	l.releasing.Lock()
	defer l.releasing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.waiting) > 0 {
		commit := l.waiting[0]
		l.waiting[0], l.waiting = nil, l.waiting[1:]
		l.mu.Unlock()
		commit()
		l.mu.Lock()
	}
}

// Lose simulates a loss of leadership.
func (l *Log) Lose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lost = true
}

// Refuse makes all later appends fail with err. A nil err lets them succeed again.
func (l *Log) Refuse(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuse = err
}

// Bytes returns the total size of the batches in the log.
func (l *Log) Bytes() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range l.batches {
		n += len(b)
	}
	return n
}

// Read implements coordinator.Log.
func (l *Log) Read(from ids.Offset) ([][]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.search(from)
	return l.batches[i:min(i+1, len(l.batches))], nil
}

// search returns the index of the first batch that ends after an offset.
func (l *Log) search(at ids.Offset) int {
	return sort.Search(len(l.batches), func(i int) bool {
		_, end := partition.BatchRange(l.batches[i])
		return end > at
	})
}

// Bounds implements coordinator.Log.
func (l *Log) Bounds(context.Context) (start, end ids.Offset, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost {
		return 0, 0, replica.ErrNotLeader
	}
	return l.start, l.end, nil
}

// Cut implements coordinator.Log.
func (l *Log) Cut(_ context.Context, before ids.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.start, l.batches = before, l.batches[l.search(before):]
	return nil
}
