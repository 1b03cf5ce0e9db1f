package simdisk

import (
	"container/list"
	"maps"
	"slices"
	"time"
)

// The caller of each function in this file holds Disk.mu. A returned time says when the disk is done.

const pageBytes = 4 << 10

// inode is the state of one file, which all its descriptors share. Pages are identified by their numbers.
type inode struct {
	disk        *Disk
	descriptors int
	removed     bool
	cached      map[int64]*list.Element
	dirty       map[int64]bool // the pages of buffered writes since the last sync
	written     []bool         // whether a page has its place on the disk
	changed     bool           // the extents have changed since the last writeBack
	// writtenBack is when the pages of the last writeBack are written. If unjournaled is not zero, the file's extents
	// need a commit of the journal that begins after that time.
	writtenBack, unjournaled time.Time
}

// page is a page in the cache.
type page struct {
	file   *inode
	number int64
	loaded time.Time
}

// pages returns the pages [from, to) that hold a range of bytes.
func pages(off, n int64) (from, to int64) {
	if n <= 0 {
		return 0, 0
	}
	return off / pageBytes, (off + n + pageBytes - 1) / pageBytes
}

// lookup returns the file with the given name. A file that the disk does not know counts as written up to its size.
func (d *Disk) lookup(name string, size int64) *inode {
	if d.files[name] == nil {
		d.files[name] = &inode{disk: d, cached: map[int64]*list.Element{}, dirty: map[int64]bool{},
			written: slices.Repeat([]bool{true}, int(size/pageBytes))}
	}
	return d.files[name]
}

// unlink removes a name, and returns the bytes that this frees.
func (d *Disk) unlink(name string) (freed int64) {
	f := d.files[name]
	if f == nil {
		return 0
	}
	delete(d.files, name)
	f.removed = true
	return f.freeIfUnused()
}

// freeIfUnused frees a file that has neither a name nor a descriptor.
func (f *inode) freeIfUnused() (freed int64) {
	if !f.removed || f.descriptors > 0 {
		return 0
	}
	f.uncache(0, int64(len(f.written))+1)
	return f.free(0, int64(len(f.written))*pageBytes)
}

// free frees the whole pages of a range, and returns the bytes that had a place on the disk.
func (f *inode) free(off, n int64) (freed int64) {
	from := (off + pageBytes - 1) / pageBytes
	to := min((off+n)/pageBytes, int64(len(f.written)))
	f.uncache(from, to)
	for i := from; i < to; i++ {
		if f.written[i] && !f.dirty[i] {
			freed += pageBytes
		}
		f.changed, f.written[i] = true, false
		delete(f.dirty, i)
	}
	return freed
}

func (d *Disk) evict() {
	for int64(d.cache.Len())*pageBytes > d.limits.CacheBytes {
		p := d.cache.Remove(d.cache.Front()).(*page)
		delete(p.file.cached, p.number)
	}
}

func (f *inode) uncache(from, to int64) {
	for i := from; i < to && len(f.cached) > 0; i++ {
		if e := f.cached[i]; e != nil {
			f.disk.cache.Remove(e)
			delete(f.cached, i)
		}
	}
}

// missing returns the size of the pages of a range that are neither cached nor being loaded.
func (f *inode) missing(off, n int64) (bytes int64) {
	for i, to := pages(off, n); i < to; i++ {
		if f.cached[i] == nil {
			bytes += pageBytes
		}
	}
	return bytes
}

// load reads a range through the cache. Adjacent missing pages are one request.
func (f *inode) load(off, n int64) (done time.Time) {
	d := f.disk
	defer d.evict()
	for i, to := pages(off, n); i < to; {
		if e := f.cached[i]; e != nil {
			d.cache.MoveToBack(e)
			done = later(done, e.Value.(*page).loaded)
			i++
			continue
		}
		end := i + 1
		for end < to && f.cached[end] == nil {
			end++
		}
		loaded := d.read((end - i) * pageBytes)
		for done = later(done, loaded); i < end; i++ {
			f.cached[i] = d.cache.PushBack(&page{f, i, loaded})
		}
	}
	return done
}

// writeDirect writes a range past the cache, and drops the range from the cache.
func (f *inode) writeDirect(off, n int64) time.Time {
	f.uncache(pages(off, n))
	f.place(pages(off, n))
	return f.disk.write(n)
}

// write writes a range into the cache.
func (f *inode) write(off, n int64) {
	from, to := pages(off, n)
	f.uncache(from, to)
	f.place(from, to)
	for i := from; i < to; i++ {
		f.cached[i], f.dirty[i] = f.disk.cache.PushBack(&page{file: f, number: i}), true
	}
	f.disk.evict()
}

func (f *inode) place(from, to int64) {
	f.written = append(f.written, make([]bool, max(0, to-int64(len(f.written))))...)
	for i := from; i < to; i++ {
		f.changed, f.written[i] = f.changed || !f.written[i], true
	}
}

// writeBack writes the pages of buffered writes. It returns when these and all earlier pages are written.
func (f *inode) writeBack() time.Time {
	for dirty := slices.Sorted(maps.Keys(f.dirty)); len(dirty) > 0; {
		n := 1
		for n < len(dirty) && dirty[n] == dirty[n-1]+1 {
			n++
		}
		f.writtenBack, dirty = f.disk.write(int64(n)*pageBytes), dirty[n:]
	}
	clear(f.dirty)
	if f.changed {
		f.changed, f.unjournaled = false, later(f.writtenBack, time.Now())
	}
	return f.writtenBack
}

// journal is the second step of a sync, after the pages of writeBack are written. It commits the journal if the file's
// extents have changed, unless a commit has begun since the pages were written.
func (f *inode) journal() time.Time {
	since := f.unjournaled
	f.unjournaled = time.Time{}
	switch {
	case since.IsZero():
		return since
	case f.disk.journalBegins.After(since):
		return f.disk.journalEnds
	}
	return f.disk.journal()
}
