package wal

import "dyno/internal/mutant"

// mutantWriteHalves writes at least two pages with two system calls.
func (w *flusher) mutantWriteHalves(p []byte, off int64) (int64, error) {
	half := len(p) / 2 / pageBytes * pageBytes
	if n, err := w.seg.file.WriteDirect(p[:half], off); err != nil {
		return int64(n), err
	}
	n, err := w.seg.file.WriteDirect(p[half:], off+int64(half))
	return int64(half + n), err
}

// mutantDatasync omits the sync, repeats it, or blocks submissions during it.
func (w *flusher) mutantDatasync() (err error) {
	if mutant.LockedSync.On() {
		w.l.queue.mu.Lock()
		defer w.l.queue.mu.Unlock()
	}
	if !mutant.NoSync.On() && (!w.intoAllocated || !mutant.FreshNoSync.On()) {
		err = w.seg.file.Datasync()
	}
	if err == nil && mutant.TwoSyncs.On() {
		err = w.seg.file.Datasync()
	}
	return err
}
