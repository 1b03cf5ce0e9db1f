package simdisk

import (
	"container/list"
	"maps"
	"slices"
	"time"
)

const pageBytes = 4 << 10

// File is the state of one file, which all its descriptors share. Pages are identified by their numbers.
type File struct {
	disk    *Disk
	cached  map[int64]*list.Element
	dirty   map[int64]bool // the pages of buffered writes since the last sync
	written []bool         // whether a page has its place on the disk
	changed bool           // the extents have changed since the last WriteBack
	// writtenBack is when the pages of the last WriteBack are written. If unjournaled is not zero, the file's extents
	// need a commit of the journal that begins after that time.
	writtenBack, unjournaled time.Time
}

// page is a page in the cache.
type page struct {
	file   *File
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

// Open returns the file with the given name. A file that the disk does not know counts as written up to its size.
func (d *Disk) Open(name string, size int64) *File {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files[name] == nil {
		d.files[name] = &File{disk: d, cached: map[int64]*list.Element{}, dirty: map[int64]bool{},
			written: slices.Repeat([]bool{true}, int(size/pageBytes))}
	}
	return d.files[name]
}

// Rename gives a file a new name.
func (d *Disk) Rename(oldname, newname string) {
	d.Remove(newname)
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[oldname]; f != nil {
		delete(d.files, oldname)
		d.files[newname] = f
	}
}

// Remove forgets a file, and frees its part of the cache.
func (d *Disk) Remove(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[name]; f != nil {
		delete(d.files, name)
		f.uncache(0, int64(len(f.written))+1)
	}
}

func (d *Disk) evict() {
	for int64(d.cache.Len())*pageBytes > d.limits.CacheBytes {
		p := d.cache.Remove(d.cache.Front()).(*page)
		delete(p.file.cached, p.number)
	}
}

func (f *File) uncache(from, to int64) {
	for i := from; i < to && len(f.cached) > 0; i++ {
		if e := f.cached[i]; e != nil {
			f.disk.cache.Remove(e)
			delete(f.cached, i)
		}
	}
}

// Missing returns the size of the pages of a range that are neither cached nor being loaded.
func (f *File) Missing(off, n int64) (bytes int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for i, to := pages(off, n); i < to; i++ {
		if f.cached[i] == nil {
			bytes += pageBytes
		}
	}
	return bytes
}

// Load reads a range through the cache. Adjacent missing pages are one request.
func (f *File) Load(off, n int64) (done time.Time) {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.evict()
	for i, to := pages(off, n); i < to; {
		if e := f.cached[i]; e != nil {
			d.cache.MoveToBack(e)
			done, i = later(done, e.Value.(*page).loaded), i+1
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

// ReadDirect reads the given number of bytes past the cache.
func (f *File) ReadDirect(n int64) time.Time {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.disk.read(n)
}

// WriteDirect writes a range past the cache, and drops the range from the cache.
func (f *File) WriteDirect(off, n int64) time.Time {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	f.uncache(pages(off, n))
	f.place(pages(off, n))
	return f.disk.write(n)
}

// Write writes a range into the cache.
func (f *File) Write(off, n int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	from, to := pages(off, n)
	f.uncache(from, to)
	f.place(from, to)
	for i := from; i < to; i++ {
		f.cached[i], f.dirty[i] = f.disk.cache.PushBack(&page{file: f, number: i}), true
	}
	f.disk.evict()
}

func (f *File) place(from, to int64) {
	f.written = append(f.written, make([]bool, max(0, to-int64(len(f.written))))...)
	for i := from; i < to; i++ {
		f.changed, f.written[i] = f.changed || !f.written[i], true
	}
}

// Free discards the whole pages of a range.
func (f *File) Free(off, n int64) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	from, to := (off+pageBytes-1)/pageBytes, min((off+n)/pageBytes, int64(len(f.written)))
	f.uncache(from, to)
	for i := from; i < to; i++ {
		f.changed, f.written[i] = true, false
		delete(f.dirty, i)
	}
}

// WriteBack writes the pages of buffered writes. It returns when these and all earlier pages are written.
func (f *File) WriteBack() time.Time {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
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

// Journal is the second step of a sync, after the pages of WriteBack are written. It commits the journal if the file's
// extents have changed, unless a commit has begun since the pages were written.
func (f *File) Journal() time.Time {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	since := f.unjournaled
	if f.unjournaled = (time.Time{}); since.IsZero() {
		return since
	}
	if d.journalBegins.After(since) {
		return d.journalEnds
	}
	return d.journal()
}
