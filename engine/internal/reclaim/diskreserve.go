package reclaim

import (
	"errors"
	"io/fs"
	"sync/atomic"

	"dyno/engine/internal/hosting"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// Reserve is a file without content that holds back disk space for the writes that must precede a deletion: the
// checkpoint of a partition, and a snapshot from a leader. These writes would fail on a completely full disk. The file
// is deleted to make room for them, and is created again before the Offloader copies any record, so copies cannot take
// the space. A nil Reserve holds back nothing.
type Reserve struct {
	FS    vfs.FS
	Dir   string // on the disk of the partitions' files
	Bytes int64

	turn   sleep.Mutex  // held during a round of the Offloader, and while Lend uses the space
	held   int64        // the size of the file; guarded by turn
	wanted atomic.Bool  // retention has failed for lack of space
	freed  atomic.Int64 // bytes of batches that the Offloader has deleted in place of retention
}

// NewReserve returns a Reserve of the given size. The first round of the Offloader creates the file.
func NewReserve(disk vfs.FS, dir string, bytes int64) *Reserve {
	return &Reserve{FS: disk, Dir: dir, Bytes: bytes, turn: sleep.NewMutex()}
}

const reserveFile = "/reserve"

// restore grows the file to its full size, or as far as the free space allows. It ignores errors, because a node works
// without the file, and because the next round tries again.
func (r *Reserve) restore() {
	if r == nil || r.held == r.Bytes {
		return
	}
	free, err := r.FS.Free(r.Dir)
	if err != nil || free == 0 {
		return
	}
	f, err := r.FS.Open(r.Dir + reserveFile)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = r.FS.Create(r.Dir + reserveFile)
	}
	if err != nil {
		return
	}
	if size := min(r.Bytes, r.held+free); f.Allocate(0, size) == nil {
		r.held = size
	}
	_ = f.Close()
}

// Held returns the size of the file.
func (r *Reserve) Held() int64 {
	size, _ := r.FS.Stat(r.Dir + reserveFile) // a missing file takes no space
	return size
}

// Release deletes the file, and reports whether it has done so. No Offloader may be running on another goroutine.
func (r *Reserve) Release() bool {
	r.held = 0
	return r.FS.Remove(r.Dir+reserveFile) == nil
}

// use calls work. If the disk is too full for it, use calls work again with the reserved space.
func (r *Reserve) use(work func() error) error {
	err := work()
	if r == nil || !hosting.IsDiskFull(err) || !r.Release() {
		return err
	}
	defer r.restore()
	return work()
}

// Lend calls write. If the disk is too full for it, Lend waits for the end of the Offloader's round, and calls write
// again with the reserved space. The caller must hold no lock that the Offloader takes.
func (r *Reserve) Lend(write func() error) error {
	if err := write(); !hosting.IsDiskFull(err) {
		return err
	}
	r.turn.Lock()
	defer r.turn.Unlock()
	return r.use(write)
}

// freeExpired deletes the expired and obsolete records of all replicas, from their files and from the WAL's index. It
// does so only if a lack of disk space has stopped the WAL, the Offloader, the Sweeper or retention.
func (o *Offloader) freeExpired() error {
	reserve := o.cfg.Reserve
	if reserve == nil {
		return nil
	}
	lacksSpace := reserve.wanted.Swap(false) || o.failed || o.cfg.WAL.Full()
	if !lacksSpace {
		return nil
	}
	list := o.cfg.Replicas.List()
	return reserve.use(func() error {
		var failure atomic.Pointer[error]
		inParallel(o.cfg.Workers, len(list), func(i int) {
			r := list[i]
			before := r.Files.Last()
			err := withFiles(r, func() error {
				freed, err := r.FreeExpired(func() bool { return true })
				reserve.freed.Add(freed)
				return errors.Join(err, o.skipExpired(r))
			})
			err = errors.Join(err, o.cfg.Sweeper.free(r, func() need { return needsAll }))
			if r.Files.Last() != before {
				err = errors.Join(err, beginCut(r)())
			}
			if hosting.NeedsRebuild(err) {
				r.ReportDamage(err)
			} else if hosting.IsDiskFull(err) { // retention and offloading report all other errors
				failure.Store(&err)
			}
		})
		if err := failure.Load(); err != nil {
			return *err
		}
		return nil
	})
}
