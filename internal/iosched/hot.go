package iosched

// hotReads is the number of consecutive reads from the page cache after which a class is hot.
const hotReads = 64

// Hot reports whether the class has lately read only from the page cache. It may then try a small read before it asks
// for a turn. It takes no lock.
func (s *Scheduler) Hot(c Class) bool { return s != nil && s.cachedReads[c].Load() >= hotReads }

// NoteRead tells Hot whether a read has found all its pages in the page cache.
func (s *Scheduler) NoteRead(c Class, cached bool) {
	switch {
	case s == nil:
	case !cached:
		s.cachedReads[c].Store(0)
	case !s.Hot(c):
		s.cachedReads[c].Add(1)
	}
}
