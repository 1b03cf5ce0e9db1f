package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/internal/diskreserve"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// diskFullRetry is the interval between attempts to create a segment while the disk is full and no segment is released.
const diskFullRetry = time.Second

// pool creates segments before they are needed. Its goroutine allocates files, zero-fills them if time permits
// (zerofill.go), and recycles released segments. It keeps one segment ready: the file is open and has its final name,
// and that name is durable. The flusher can switch to that segment without a system call, even if its zero-filling is
// incomplete.
//
// Invariant: the pool hands out its last segment only for an Append that sets Reserve, and only if the disk is known to
// be full. One segment therefore remains available on a full disk, and Log.Full returns true before that segment is
// first written.
type pool struct {
	l    *Log
	wake chan struct{} // wakes the pool's goroutine; capacity 1
	stop chan struct{} // closed to make the pool's goroutine exit
	done chan struct{} // closed when the pool's goroutine has exited

	mu      sync.Mutex
	changed sync.Cond // signals the flusher, which waits for a segment in pool.get
	// guarded by mu
	ready      *segment
	spares     []*spare
	released   []string // files of released segments that are not yet renamed to spares
	reusable   []string // names of discarded shared segments; Log.FreeReusable limits their number
	nextSeq    uint64
	nextNum    uint64        // number in the next spare's name
	full       bool          // the last attempt to create a file found the disk full
	noFD       bool          // the last step found no free file descriptor
	filling    bool          // zeros are being written to the ready segment
	wanted     bool          // the flusher is waiting for a segment
	zeroedOnly bool          // only fully zeroed files are handed out
	err        error         // once set, the get method always returns this error
	running    bool          // the pool's goroutine has started
	zerosRetry time.Duration // when to try again to write zeros
	bursts     bursts
	heldBack   int // see Log.HoldBack
	erasing    erasing
}

// spare is a prepared file that will become a segment.
type spare struct {
	name string   // base name; ends in tmpSuffix until the file is zeroed
	file vfs.File // nil if the file is not open
	zeros
	stale contents
}

func newPool(l *Log) *pool {
	p := &pool{l: l, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}), nextSeq: 1,
		nextNum: 1}
	p.changed.L, p.erasing.released = &p.mu, map[string]contents{}
	p.zeroedOnly = l.opts.Space == SpaceWritten
	return p
}

func (p *pool) kick() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// usable reports whether a file can become a segment without further zero-filling; p.mu is held.
func (p *pool) usable(z *zeros) bool { return !p.zeroedOnly || z.missing(p.l.opts.SegmentBytes) == 0 }

// segments describes the segments that the pool could give to the flusher. The caller holds p.mu.
func (p *pool) segments() diskreserve.Segments {
	return diskreserve.Segments{Usable: p.count(), HeldBack: p.heldBack, NoSpace: p.full}
}

// sparesWanted returns the number of spare files that the pool creates. The caller holds p.mu.
func (p *pool) sparesWanted() int { return p.l.opts.SpareSegments + p.heldBack }

// count returns the number of segments that the pool could give to the flusher. The caller holds p.mu.
func (p *pool) count() int { return p.available(p.zeroedOnly) }

// available counts the pool's files, or only the fully zeroed ones if zeroedOnly is set; p.mu is held.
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

// get returns the ready segment, waiting for the pool to prepare one if necessary. It fails with ErrDiskFull if no
// segment can be created, or if only the reserved segment is left and the argument reserve is false.
func (p *pool) get(reserve bool) (*segment, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer func() { p.wanted = false }()
	for waits := false; ; waits = true {
		if p.err != nil {
			return nil, p.err
		}
		left := p.segments()
		prepared := p.ready != nil && !p.filling && p.usable(&p.ready.zeros)
		if prepared && left.Grants(reserve) {
			s := p.ready
			p.ready = nil
			p.kick()
			return s, nil
		} else if left.Refuses(reserve) {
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

// awaitAllocation waits while the pool has only the reserved segment, and has not yet tried to allocate another file.
func (p *pool) awaitAllocation() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.full && !p.noFD && p.err == nil {
		allocated := diskreserve.Segments{Usable: p.available(false), HeldBack: p.heldBack}
		if allocated.Unreserved() > 0 {
			return
		}
		p.changed.Wait()
	}
}

// isFull reports whether the disk has no space for a new file and the pool has at most the reserved segment left.
func (p *pool) isFull() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.full && p.segments().Full() // each pass of a Raft worker asks, so count only on a full disk
}

// exhausted reports whether the flusher has taken the pool's last segment and the disk has no space for a new file.
func (p *pool) exhausted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.segments().Exhausted()
}

// empty reports whether the pool has no usable segment.
func (p *pool) empty() bool { return p.bytes() == 0 }

// bytes returns the total size of the pool's usable segments.
func (p *pool) bytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(p.count()) * p.l.opts.SegmentBytes
}

// addReleased adds the file of a released segment to the pool, by base name.
func (p *pool) addReleased(name string, stale contents) {
	p.mu.Lock()
	p.released = append(p.released, name)
	if stale.known {
		p.erasing.released[name] = stale
	}
	p.mu.Unlock()
	p.kick()
}

// addReusable adds the file of a discarded shared segment to the pool.
func (p *pool) addReusable(name string) {
	p.mu.Lock()
	p.reusable = append(p.reusable, name)
	p.refill()
	p.mu.Unlock()
	p.kick()
}

// takeReusable removes the file of one discarded shared segment from the pool and returns its name. It returns false if
// the number of such files does not exceed the argument keep.
func (p *pool) takeReusable(keep int) (name string, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reusable) <= keep {
		return "", false
	}
	name, p.reusable = p.reusable[0], p.reusable[1:]
	return name, true
}

// refill queues discarded shared segments for recycling while the pool has too few fully zeroed files. Recycling is
// cheaper than creating and zero-filling new files. The caller holds p.mu.
func (p *pool) refill() {
	for len(p.reusable) > 0 && p.available(true) <= p.sparesWanted() {
		p.released, p.reusable = append(p.released, p.reusable[0]), p.reusable[1:]
	}
}

// fail wakes all waiters with err. Only the first error is kept.
func (p *pool) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = err
	}
	p.changed.Broadcast()
}

// run is the pool's main loop. It prepares segments until the log is closed or fails.
func (p *pool) run() {
	defer close(p.done)
	vfs.WriteInPlace(p.l.opts.FS, p.l.opts.Dir)
	p.mu.Lock()
	p.running = true
	p.mu.Unlock()
	var retry, quiet <-chan time.Time
	for noFD := false; ; {
		worked, err := p.step()
		if err != nil && !vfs.NoDescriptor(err) {
			p.l.fail("create segment", err)
			return
		}
		if err != nil && !noFD {
			p.l.opts.Notice(Notice{Kind: "no_descriptor", Text: "cannot create a segment: too many open files",
				Err: err})
		}
		noFD = err != nil
		worked = worked && !noFD
		p.mu.Lock()
		p.noFD = noFD
		if noFD {
			p.changed.Broadcast()
		}
		if (p.full || noFD) && retry == nil {
			retry = time.After(diskFullRetry)
		}
		if !worked && !noFD {
			if p.erasing.retry > 0 {
				quiet = time.After(p.erasing.retry)
			} else if quiet == nil && p.err == nil && p.needsZeros() {
				quiet = time.After(p.zerosRetry)
			}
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
			if noFD || p.l.Err() != nil {
				continue // skip p.add, which would take the file descriptor that p.step needs
			}
			if err := p.add(); err != nil && !vfs.NoDescriptor(err) {
				p.l.fail("create segment", err)
				return
			}
		}
	}
}

// step performs the pool's most urgent task. From most to least urgent, the tasks are preparing the next segment,
// recycling a released file, creating a spare, erasing a file, and writing zeros.
func (p *pool) step() (worked bool, err error) {
	p.mu.Lock()
	p.refill()
	next := p.next()
	var back string
	if len(p.released) > 0 {
		back = p.released[0]
	}
	onlyStale := p.erasing.on && p.ready == nil && !p.zeroedOnly // if p.next has found no file
	needSpare := (len(p.spares)+len(p.released) < p.sparesWanted() || onlyStale) && !p.full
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
	case p.eraseOne():
		return true, nil
	}
	return p.fill()
}

// next returns the spare file that should become the next segment, or nil. It prefers a fully zeroed file. A file that
// p.prepare has renamed but failed to open is chosen again. The caller holds p.mu.
func (p *pool) next() (next *spare) {
	if p.ready != nil {
		return nil
	}
	renamed := segmentName(p.nextSeq)
	if i := slices.IndexFunc(p.spares, func(s *spare) bool { return s.name == renamed }); i >= 0 {
		return p.spares[i]
	}
	for _, s := range p.spares {
		switch {
		case p.awaitsErasure(s):
		case s.missing(p.l.opts.SegmentBytes) == 0:
			return s
		case next == nil && p.usable(&s.zeros):
			next = s
		}
	}
	return next
}

// prepare turns a spare file into the next segment. It syncs the rename before any record is written. Otherwise a power
// cut could undo the rename and lose all acknowledged records in the file.
func (p *pool) prepare(sp *spare) error {
	o := &p.l.opts
	p.mu.Lock()
	name, seq := path.Join(o.Dir, sp.name), p.nextSeq
	p.mu.Unlock()
	s := p.l.newSegment(seq, nil, o.SegmentBytes)
	if name != s.name { // the names are equal if an earlier attempt failed after the rename
		if err := o.FS.Rename(name, s.name); errors.Is(err, fs.ErrNotExist) { // Someone has deleted the spare.
			p.mu.Lock()
			p.remove(sp)
			p.mu.Unlock()
			return p.discard(sp.file, sp.name, nil)
		} else if err != nil {
			return err
		}
		p.mu.Lock()
		sp.name = path.Base(s.name)
		p.mu.Unlock()
	}
	// Sync the allocation, because this segment may become the one that is reserved for use on a full disk.
	if sp.file != nil && sp.missing(o.SegmentBytes) > 0 {
		if err := sp.file.Datasync(); err != nil {
			return err
		}
	}
	if !mutant.NoDirSync.On() {
		if err := p.l.disk(iosched.Metadata).SyncDir(o.Dir); err != nil {
			return err
		}
	}
	if err := p.l.listPrepared(s); err != nil {
		return err
	}
	f, err := o.FS.Open(s.name)
	if err != nil {
		return err
	}
	vfs.Advise(f, vfs.DontNeed, 0, 0) // otherwise each direct write would have to evict old pages
	if sp.file != nil {
		sp.file.Close() // the file was synced above, so an error does not matter
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.file = f
	s.zeros = sp.zeros
	s.stale = sp.stale
	p.remove(sp)
	p.nextSeq++
	p.ready = s
	p.changed.Broadcast()
	return nil
}

// remove deletes sp from the list of spares, or drops the ready segment if sp is nil; p.mu is held.
func (p *pool) remove(sp *spare) {
	if sp == nil {
		p.ready, p.filling = nil, false
		return
	}
	p.spares = slices.DeleteFunc(p.spares, func(s *spare) bool { return s == sp })
}

// recycle renames a released segment to a spare file, or deletes it if there are enough spares. The rename need not be
// durable, because the log has already durably recorded the release. If no file is named after a later segment yet, the
// rename is left to p.prepare. Recovery learns from the file names which sequence numbers were used, so keeping the old
// name prevents a file with stale records from getting its old number again.
func (p *pool) recycle(name string) error {
	o := &p.l.opts
	full := path.Join(o.Dir, name)
	size, err := o.FS.Stat(full)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Many segments may be released at once. Keep enough of them for the log to grow back to its size limit.
	room := (p.l.limit.Load() - p.l.Size()) / o.SegmentBytes
	// A file from before vfs.WriteInPlace reserves no space, unlike the file that replaces it.
	outdated := vfs.CopiesOnWrite(o.FS, full) && !vfs.CopiesOnWrite(o.FS, o.Dir)
	p.mu.Lock()
	most := max(int64(p.sparesWanted()+o.RecycleMax), room-1)
	if p.full || p.erasing.on { // the caller needs the space for its own files, or each kept file must be erased
		most = int64(p.sparesWanted()) + 1
	}
	keep := size == o.SegmentBytes && !outdated && int64(len(p.spares)) < most
	kept := name
	if p.ready != nil {
		kept = spareName(p.nextNum)
		p.nextNum++
	}
	p.mu.Unlock()
	var stale contents
	if keep {
		stale, keep = p.keepsReleased(name)
	}
	switch {
	case !keep:
		err = vfs.RemoveLarge(p.l.disk(iosched.Metadata), full) // the pool must not wait
	case kept != name:
		err = o.FS.Rename(full, path.Join(o.Dir, kept))
	}
	if errors.Is(err, fs.ErrNotExist) { // A missing file is harmless, because its records are not needed.
		keep = false
	} else if err != nil {
		return err
	}
	p.mu.Lock()
	p.released = p.released[1:]
	delete(p.erasing.released, name)
	if keep {
		p.spares = append(p.spares, &spare{name: kept, zeros: zeros{size, size}, stale: stale})
		p.l.counters.segmentsReused.Add(1)
	}
	p.changed.Broadcast()
	p.mu.Unlock()
	return nil
}

// setFull records whether the disk is full and sends a notice if that changed; p.mu is held.
func (p *pool) setFull(full bool) {
	if full != p.full {
		p.full = full
		if full {
			p.l.opts.Notice(Notice{Kind: "disk_full", Text: "no space for a new segment", Err: ErrDiskFull})
		} else {
			p.l.opts.Notice(Notice{Kind: "disk_room", Text: "space for segments is available again"})
		}
	}
	p.changed.Broadcast()
}

// close stops the pool's goroutine, closes the open files, and deletes the spares that are not fully prepared.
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
		return fmt.Errorf("wal: cannot close spare segments: %w", err)
	}
	return nil
}
