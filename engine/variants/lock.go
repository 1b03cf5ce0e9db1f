package variants

import (
	"sync"
	"sync/atomic"
	"time"
)

// lock is a locking strategy. Its methods are called for each request, in this order:
//
//	enter     before the request is proposed; may block
//	proposed  after it was proposed or rejected
//	answered  once its outcome is known; on any goroutine
type lock interface {
	enter(s *Interceptor)
	proposed(s *Interceptor)
	answered(s *Interceptor)
	close()
}

func newLock(kind Lock) lock {
	switch kind {
	case LockRead:
		return &readLock{}
	case LockReadWriter:
		return newReadWriterLock()
	case LockMutex:
		return &mutexLock{}
	case LockExclusive:
		return &exclusiveLock{}
	case LockPartition:
		return partitionLock{}
	}
	return noLock{}
}

type noLock struct{}

func (noLock) enter(*Interceptor)    {}
func (noLock) proposed(*Interceptor) {}
func (noLock) answered(*Interceptor) {}
func (noLock) close()                {}

type readLock struct {
	noLock
	mu sync.RWMutex
}

func (l *readLock) enter(*Interceptor)    { l.mu.RLock() }
func (l *readLock) proposed(*Interceptor) { l.mu.RUnlock() }

// readWriterLock is a readLock with a goroutine that periodically takes the write lock to replace the protected value.
// It models a lock that guards an optional server component that can be replaced at run time.
type readWriterLock struct {
	readLock
	value  uint64 // the value that mu protects
	writes atomic.Uint64
	stop   chan struct{} // closed to make the writer goroutine exit
	done   chan struct{} // closed when the writer goroutine has exited
}

func newReadWriterLock() *readWriterLock {
	l := &readWriterLock{stop: make(chan struct{}), done: make(chan struct{})}
	go l.write()
	return l
}

func (l *readWriterLock) write() {
	defer close(l.done)
	tick := time.NewTicker(WriterEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			l.mu.Lock()
			l.value++
			l.mu.Unlock()
			l.writes.Add(1)
		case <-l.stop:
			return
		}
	}
}

func (l *readWriterLock) close() {
	close(l.stop)
	<-l.done
}

type mutexLock struct {
	noLock
	mu sync.Mutex
}

func (l *mutexLock) enter(*Interceptor)    { l.mu.Lock() }
func (l *mutexLock) proposed(*Interceptor) { l.mu.Unlock() }

// exclusiveLock is unlocked by the goroutine that delivers the response, not by the goroutine that locked it. This is
// allowed because a Mutex is not tied to a goroutine.
type exclusiveLock struct {
	noLock
	mu sync.Mutex
}

func (l *exclusiveLock) enter(*Interceptor)    { l.mu.Lock() }
func (l *exclusiveLock) answered(*Interceptor) { l.mu.Unlock() }

type partitionLock struct{ noLock }

func (partitionLock) enter(s *Interceptor)    { s.mu.Lock() }
func (partitionLock) answered(s *Interceptor) { s.mu.Unlock() }
