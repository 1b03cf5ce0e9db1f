package vfs

import (
	"sync"
	"time"
)

const (
	// loadTimeout is how long a page counts as loading. After that time, a page that is not cached has been evicted.
	loadTimeout   = 5 * time.Second
	pagesPerGroup = 64
	// loadingGroupsMax covers a segment of the default size. Beyond it, a file forgets all its loads.
	loadingGroupsMax = 256
)

// loadingPages remembers the pages of a file whose loads have started. Unlike cachestat(2), mincore(2) omits such
// pages, so a read that follows its own read-ahead would pay for them a second time.
type loadingPages struct {
	mu     sync.Mutex
	groups map[int64]loadingGroup // guarded by mu
}

type loadingGroup struct {
	pages   uint64 // one bit for each page
	expires time.Time
}

// add records a load of the range [off, off+n).
func (l *loadingPages) add(off, n int64) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for page := off / systemPage; page*systemPage < off+n; page++ {
		g, known := l.groups[page/pagesPerGroup]
		if l.groups == nil || !known && len(l.groups) == loadingGroupsMax {
			l.groups = map[int64]loadingGroup{}
		}
		if now.After(g.expires) {
			g.pages = 0
		}
		l.groups[page/pagesPerGroup] = loadingGroup{g.pages | 1<<(page%pagesPerGroup), now.Add(loadTimeout)}
	}
}

// count returns the number of pages that are cached or loading, given the answer of mincore from the page first on.
func (l *loadingPages) count(first int64, resident []byte) (pages int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, state := range resident {
		page := first + int64(i)
		g, bit := l.groups[page/pagesPerGroup], uint64(1)<<(page%pagesPerGroup)
		cached, loading := state&1 != 0, g.pages&bit != 0
		if cached || loading && time.Now().Before(g.expires) {
			pages++
		}
		if cached && loading { // a later eviction must be visible at once
			l.groups[page/pagesPerGroup] = loadingGroup{g.pages &^ bit, g.expires}
		}
	}
	return pages
}

func (l *loadingPages) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.groups = nil
}
