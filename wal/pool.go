package wal

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/wal/vfs"
)

// roomRetry is how often a full disk is asked again when nothing was freed
// through the log itself.
const roomRetry = time.Second

// pool makes segments before they are needed. Its one goroutine allocates files,
// writes zeros into them as far as there is time (zeros.go), takes back released
// ones, and keeps one segment named, its name durable, and open: the flusher changes
// over to it without a system call, however many zeros are still missing.
//
// Invariant: a segment is handed out only if another one is left, or,
// with Reserve, once the disk is known to be full; so a full disk still leaves
// one, and Full says so before the first byte goes into it.
type pool struct {
	l    *Log
	wake chan struct{} // capacity 1; sender: kick
	stop chan struct{} // closed by Close
	done chan struct{} // closed by run

	mu      sync.Mutex
	changed sync.Cond // waiter: the flusher in get
	// guarded by mu
	ready      *segment
	spares     []*spare
	released   []string // names of released segments, still under their old name
	reusable   []string // names of discarded shared segments; the caller of FreeReusable bounds their number
	nextSeq    uint64
	nextNum    uint64 // of the next spare's name
	full       bool   // the last attempt to make a file found the disk full
	filling    bool   // zeros are being written to ready
	wanted     bool   // the flusher waits in get
	zeroedOnly bool   // only files that are zeroed to their end are handed out
	err        error  // sticky
	zeroPolicy zeroPolicy
}

// spare is a file that waits for its turn to be a segment.
type spare struct {
	name string   // in the directory; ends in tmpSuffix until it is zeroed
	file vfs.File // nil: not open
	zeros
}

func newPool(l *Log) *pool {
	p := &pool{l: l, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), nextSeq: 1, nextNum: 1}
	p.changed.L = &p.mu
	p.zeroedOnly = l.opts.Space == SpaceWritten
	return p
}

func (p *pool) kick() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// usable says whether the log may go on in a file as it is; p.mu is held.
func (p *pool) usable(z *zeros) bool { return !p.zeroedOnly || z.missing(p.l.opts.SegmentBytes) == 0 }

// count is how many segments could be handed out; p.mu is held.
func (p *pool) count() int { return p.available(p.zeroedOnly) }

// available counts the files, or only those that are zeroed to their end; p.mu is held.
func (p *pool) available(zeroedOnly bool) int {
	n, size := len(p.released), p.l.opts.SegmentBytes
	for _, s := range p.spares {
		if !zeroedOnly || s.missing(size) == 0 {
			n++
		}
	}
	if p.ready != nil && (!zeroedOnly || p.ready.missing(size) == 0) {
		n++
	}
	return n
}

// get hands out the ready segment. It waits while the pool makes one and fails
// with ErrDiskFull if it cannot, or if only the reserve is left and the caller
// may not use it. The last one is not handed out before the disk is known to be full: otherwise
// submissions with Reserve would fill it while Full still says no.
func (p *pool) get(reserve bool) (*segment, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	need := 2
	if reserve {
		need = 1
	}
	defer func() { p.wanted = false }()
	for waits := false; ; waits = true {
		if p.err != nil {
			return nil, p.err
		}
		n := p.count()
		if p.ready != nil && !p.filling && p.usable(&p.ready.zeros) && (n > 1 || reserve && p.full) {
			s := p.ready
			p.ready = nil
			p.zeroPolicy.segmentTaken(p.l.sample(), s.missing(s.size) > 0 || p.needsZeros())
			p.kick()
			return s, nil
		} else if n < need && p.full {
			return nil, ErrDiskFull
		}
		if !waits {
			p.wanted = true
			p.l.ioStarted()
			defer p.l.ioDone()
		}
		p.changed.Wait()
	}
}

// isFull says that only the reserve is left and no file can be made.
func (p *pool) isFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.full && p.count() < 2
}

// exhausted says that the last segment is handed out and no file can be made.
func (p *pool) exhausted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.full && p.count() == 0
}

// empty says that there is no segment at all.
func (p *pool) empty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count() == 0
}

// addReleased takes the file of a released segment, by its name in the directory.
func (p *pool) addReleased(name string) {
	p.mu.Lock()
	p.released = append(p.released, name)
	p.mu.Unlock()
	p.kick()
}

// addReusable takes the file of a discarded shared segment.
func (p *pool) addReusable(name string) {
	p.mu.Lock()
	p.reusable = append(p.reusable, name)
	p.refill()
	p.mu.Unlock()
	p.kick()
}

// takeReusable removes a name from the reusable files if there are more than keep.
func (p *pool) takeReusable(keep int) (name string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reusable) <= keep {
		return "", false
	}
	name, p.reusable = p.reusable[0], p.reusable[1:]
	return name, true
}

// refill takes reusable files instead of new spares, and instead of spares that still lack zeros; p.mu is held.
func (p *pool) refill() {
	for len(p.reusable) > 0 && p.available(true) <= p.l.opts.SpareSegments {
		p.released, p.reusable = append(p.released, p.reusable[0]), p.reusable[1:]
	}
}

// fail ends all waiting; the first error stays.
func (p *pool) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
	p.changed.Broadcast()
}

// run is the pool's goroutine.
func (p *pool) run() {
	defer close(p.done)
	var retry, quiet <-chan time.Time
	for late := false; ; {
		worked, err := p.step()
		if err != nil && !vfs.NoDescriptor(err) {
			p.l.fail("making a segment", err)
			return
		}
		if err != nil && !late {
			p.l.opts.Notice(Notice{Kind: "no_descriptor", Text: "too many open files for a new segment", Err: err})
		}
		late = err != nil
		worked = worked && !late
		p.mu.Lock()
		if (p.full || late) && retry == nil {
			retry = time.After(roomRetry)
		}
		if !worked && !late && quiet == nil && p.needsZeros() {
			quiet = time.After(loadInterval)
		}
		p.mu.Unlock()
		if worked {
			select {
			case <-p.stop:
				return
			default:
				continue
			}
		}
		select {
		case <-p.stop:
			return
		case <-p.wake:
		case <-quiet:
			quiet = nil
		case <-retry:
			retry = nil
			if late || p.l.Err() != nil {
				continue // step is tried again and needs the free descriptor
			}
			if err := p.add(); err != nil && !vfs.NoDescriptor(err) {
				p.l.fail("making a segment", err)
				return
			}
		}
	}
}

// step does the piece of work with the highest priority: name the next segment, take a file
// back, make a spare, write zeros.
func (p *pool) step() (worked bool, err error) {
	p.mu.Lock()
	p.refill()
	next := p.next()
	var back string
	if len(p.released) > 0 {
		back = p.released[0]
	}
	needSpare := len(p.spares)+len(p.released) < p.l.opts.SpareSegments && !p.full
	dead := p.err != nil
	p.mu.Unlock()
	switch {
	case dead:
		return false, nil
	case next != nil:
		return true, p.prepare(next)
	case back != "":
		return true, p.recycle(back)
	case needSpare:
		return true, p.add()
	}
	return p.fill()
}

// next is the spare that could be the next segment now, a zeroed one if there is any.
// While there is one, step does nothing else, so a spare that prepare has renamed and could not
// open is next again. p.mu is held.
func (p *pool) next() (next *spare) {
	if p.ready != nil {
		return nil
	}
	for _, s := range p.spares {
		switch {
		case s.missing(p.l.opts.SegmentBytes) == 0:
			return s
		case next == nil && p.usable(&s.zeros):
			next = s
		}
	}
	return next
}

// prepare gives a spare its place in the log. The name is durable
// before the first record is: else a power cut could take the file, and all
// that was acknowledged in it, back to being a spare.
func (p *pool) prepare(sp *spare) error {
	o := &p.l.opts
	p.mu.Lock()
	name, seq := path.Join(o.Dir, sp.name), p.nextSeq
	p.mu.Unlock()
	s := p.l.newSegment(seq, nil, o.SegmentBytes)
	if name != s.name { // equal: it was renamed before, and no descriptor was free
		if err := o.FS.Rename(name, s.name); err != nil {
			return err
		}
		p.mu.Lock()
		sp.name = path.Base(s.name)
		p.mu.Unlock()
	}
	if sp.file != nil && sp.missing(o.SegmentBytes) > 0 { // its allocation must be durable: it may be the reserve
		if err := sp.file.Datasync(); err != nil {
			return err
		}
	}
	if !o.mut.has(mutNoDirSync) {
		if err := o.FS.SyncDir(o.Dir); err != nil {
			return err
		}
	}
	f, err := o.FS.Open(s.name)
	if err != nil {
		return err
	}
	if sp.file != nil {
		sp.file.Close() // all that counts of it was synced
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.file, s.zeros = f, sp.zeros
	p.forget(sp)
	p.nextSeq++
	p.ready = s
	p.changed.Broadcast()
	return nil
}

// forget takes a spare off the list, or with nil the ready segment; p.mu is held.
func (p *pool) forget(sp *spare) {
	if sp == nil {
		p.ready, p.filling = nil, false
		return
	}
	p.spares = slices.DeleteFunc(p.spares, func(s *spare) bool { return s == sp })
}

// recycle makes a released segment a spare, or removes it when there are enough. The name need
// not be durable: the log has said durably, before, that nothing in the file counts any more.
// While no later segment has a name, the file keeps its own until prepare renames it: after a
// power cut the names tell which numbers were used, and stale bytes in the file must never get
// their own number again.
func (p *pool) recycle(name string) error {
	o := &p.l.opts
	full := path.Join(o.Dir, name)
	size, err := o.FS.Stat(full)
	if err != nil {
		return err
	}
	// Many segments may be released at once. The log needs them again as far as it may grow.
	room := (p.l.limit.Load() - p.l.Size()) / o.SegmentBytes
	p.mu.Lock()
	keep := size == o.SegmentBytes && int64(len(p.spares)) < max(int64(o.SpareSegments+o.RecycleMax), room-1)
	kept := name
	if p.ready != nil {
		kept = spareName(p.nextNum)
		p.nextNum++
	}
	p.mu.Unlock()
	switch {
	case !keep:
		err = o.FS.Remove(full)
	case kept != name:
		err = o.FS.Rename(full, path.Join(o.Dir, kept))
	}
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.released = p.released[1:]
	if keep {
		p.spares = append(p.spares, &spare{name: kept, zeros: zeros{size, size}})
		p.l.counters.segmentsReused.Add(1)
	}
	p.changed.Broadcast()
	p.mu.Unlock()
	return nil
}

// setFull notes whether the disk had room; p.mu is held.
func (p *pool) setFull(full bool) {
	if full != p.full {
		p.full = full
		if full {
			p.l.opts.Notice(Notice{Kind: "disk_full", Text: "no room for a new segment", Err: ErrDiskFull})
		} else {
			p.l.opts.Notice(Notice{Kind: "disk_room", Text: "room for segments again"})
		}
	}
	p.changed.Broadcast()
}

// close stops the goroutine, closes open files, and removes unfinished ones.
func (p *pool) close() error {
	close(p.stop)
	<-p.done
	p.fail(ErrClosed)
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	for _, s := range p.spares {
		if s.file != nil {
			errs = append(errs, s.file.Close())
		}
		if strings.HasSuffix(s.name, tmpSuffix) {
			errs = append(errs, p.l.opts.FS.Remove(path.Join(p.l.opts.Dir, s.name)))
		}
	}
	if p.ready != nil {
		errs = append(errs, p.ready.file.Close())
		p.ready = nil
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("wal: close what was kept ready: %w", err)
	}
	return nil
}
