package variants

import (
	"sync"

	"dyno/wal"
)

// Log is the subset of *wal.Log that EachSync uses.
type Log interface {
	Submit(a *wal.Append) error
}

// eachSyncQueueMax limits the number of queued appends. Submit blocks while the queue is full.
const eachSyncQueueMax = 1024

// EachSync wraps a log so that each entry gets its own disk sync. It submits an entry only after the previous entry is
// durable. A wal.Append need not be atomic, so EachSync may split it anywhere. A Raft hard state record is written
// together with the entry that precedes it.
type EachSync struct {
	log  Log
	in   chan *wal.Append // Submit sends appends on this channel, and Close closes it
	done chan struct{}    // closed when the submitting goroutine has exited
	once sync.Once
}

// NewEachSync returns an EachSync and starts the goroutine that submits the entries to the log. Close stops that
// goroutine.
func NewEachSync(log Log) *EachSync {
	e := &EachSync{log: log, in: make(chan *wal.Append, eachSyncQueueMax), done: make(chan struct{})}
	go e.run()
	return e
}

// Submit implements Log. It blocks while the queue is full and always returns nil. An error from the log is passed to
// the append's Done callback, which runs on the goroutine of EachSync, in submission order. Submit must not be called
// after Close.
func (e *EachSync) Submit(a *wal.Append) error {
	e.in <- a
	return nil
}

// Close waits until all submitted appends are durable or have failed. It is idempotent.
func (e *EachSync) Close() error {
	e.once.Do(func() { close(e.in) })
	<-e.done
	return nil
}

func (e *EachSync) run() {
	defer close(e.done)
	for a := range e.in {
		err := e.submitParts(a)
		if a.Done != nil {
			a.Done(err)
		}
	}
}

// submitParts submits an append's entries one at a time and waits for each entry to be durable. It stops at the first
// error.
func (e *EachSync) submitParts(a *wal.Append) error {
	for rest := a.Records; len(rest) > 0; {
		n := entryEnd(rest)
		done := make(chan error, 1)
		part := &wal.Append{Records: rest[:n], Sync: a.Sync, Reserve: a.Reserve, Done: func(err error) { done <- err }}
		if err := e.log.Submit(part); err != nil {
			return err
		}
		if err := <-done; err != nil {
			return err
		}
		a.LastSync = part.LastSync
		rest = rest[n:]
	}
	return nil
}

// entryEnd returns the number of records before the second entry in list, or len(list) if there is no second entry.
func entryEnd(list []wal.Record) int {
	entries := 0
	for i := range list {
		if list[i].Kind == wal.KindEntry {
			entries++
			if entries > 1 {
				return i
			}
		}
	}
	return len(list)
}
