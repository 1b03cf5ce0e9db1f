package store

import (
	"cmp"
	"container/list"
	"path"
	"sync"
	"sync/atomic"

	"dyno/internal/indexcache"
	"dyno/wal/vfs"
)

// Cache bounds the number of open files of all logs that share it. Each slot holds a data file and its index file. The
// least recently used slot is closed first. Files in use are never closed, so concurrent readers can exceed the bound.
// CacheStats.OverMax counts how often that happens. A Cache is safe for concurrent use and is empty again once all its
// logs are closed.
type Cache struct {
	mu    sync.Mutex
	max   int
	byKey map[*fileKey]*list.Element
	lru   list.List // elements are *handle, most recently used first
	stats CacheStats
}

// CacheStats holds the counters of a Cache. Open is the number of slots currently occupied.
type CacheStats struct{ Opens, Hits, Evictions, OverMax, Open uint64 }

// NewCache returns a cache with the given number of slots. If max is 0, the cache has 256 slots.
func NewCache(max int) *Cache {
	if max <= 0 {
		max = 256
	}
	return &Cache{max: max, byKey: map[*fileKey]*list.Element{}}
}

// Stats returns a snapshot of the counters.
func (c *Cache) Stats() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Open = uint64(c.lru.Len())
	return s
}

// fileKey identifies a data file and its index file in the Cache.
type fileKey struct {
	fs   vfs.FS
	path string // without suffix
	gone bool   // the files were removed or closed and must not be cached; guarded by Cache.mu
	// replaced is set before a rewrite changes the files. Nothing that was read through this key is valid afterwards.
	replaced  atomic.Bool
	unpunched atomic.Bool              // see Log.Repunch
	rimBytes  atomic.Int64             // see Log.measureRims
	blocks    indexcache.Slot[[]block] // of a sealed file; see loadBlocks
}

// handle holds an open data file and its open index file. Cache.mu guards the fields refs and cached.
type handle struct {
	key      *fileKey
	log, idx vfs.File
	refs     int
	cached   bool
}

// acquire returns the cached handle for key. On a cache miss, it opens the files without holding c.mu. The caller must
// release the handle.
func (c *Cache) acquire(key *fileKey) (*handle, error) {
	if h := c.get(key); h != nil {
		return h, nil
	}
	log, idx, err := key.open()
	if vfs.NoDescriptor(err) && c.closeIdle() {
		log, idx, err = key.open()
	}
	if err != nil {
		return nil, err
	}
	if c.gone(key) { // vfs.RemoveLarge may be truncating the files
		if _, err := key.fs.Stat(key.path + idxSuffix); err != nil {
			return nil, cmp.Or(err, log.Close(), idx.Close())
		}
	}
	h := c.put(&handle{key: key, log: log, idx: idx})
	if h.log != log { // another reader opened the files first
		if err := cmp.Or(log.Close(), idx.Close()); err != nil {
			c.release(h)
			return nil, err
		}
	}
	return h, nil
}

func (k *fileKey) open() (log, idx vfs.File, err error) {
	if log, err = k.fs.Open(k.path + logSuffix); err != nil {
		return nil, nil, err
	}
	if idx, err = k.fs.Open(k.path + idxSuffix); err != nil {
		return nil, nil, cmp.Or(err, log.Close())
	}
	return log, idx, nil
}

// closeIdle closes all handles that are not in use and reports whether there were any.
func (c *Cache) closeIdle() bool {
	c.mu.Lock()
	most := c.max
	c.max = 0
	victims := c.evict()
	c.max = most
	c.mu.Unlock()
	closeAll(victims)
	return len(victims) > 0
}

func (c *Cache) get(key *fileKey) *handle {
	c.mu.Lock()
	defer c.mu.Unlock()
	el, ok := c.byKey[key]
	if !ok {
		return nil
	}
	c.stats.Hits++
	c.lru.MoveToFront(el)
	h := el.Value.(*handle)
	h.refs++
	return h
}

// put adds h to the cache and returns it. If the key already has a handle, put returns that handle instead. It evicts
// other handles as needed.
func (c *Cache) put(h *handle) *handle {
	c.mu.Lock()
	c.stats.Opens++
	if el, ok := c.byKey[h.key]; ok {
		h = el.Value.(*handle)
	} else if !h.key.gone {
		h.cached = true
		c.byKey[h.key] = c.lru.PushFront(h)
	}
	h.refs++
	victims := c.evict()
	c.mu.Unlock()
	closeAll(victims)
	return h
}

// evict removes unused handles until at most c.max remain, and returns the removed handles for closing; c.mu is held.
func (c *Cache) evict() (victims []*handle) {
	for el := c.lru.Back(); el != nil && c.lru.Len() > c.max; {
		prev := el.Prev()
		if h := el.Value.(*handle); h.refs == 0 {
			c.remove(el)
			c.stats.Evictions++
			victims = append(victims, h)
		}
		el = prev
	}
	if c.lru.Len() > c.max {
		c.stats.OverMax++
	}
	return victims
}

func (c *Cache) remove(el *list.Element) {
	h := el.Value.(*handle)
	c.lru.Remove(el)
	delete(c.byKey, h.key)
	h.cached = false
}

func (c *Cache) release(h *handle) {
	c.mu.Lock()
	h.refs--
	last := h.refs == 0 && !h.cached
	var victims []*handle
	if !last && h.refs == 0 {
		victims = c.evict()
	}
	c.mu.Unlock()
	if last {
		h.close()
	}
	closeAll(victims)
}

// drop evicts the handle of files that were removed or whose log was closed.
func (c *Cache) drop(key *fileKey) {
	c.mu.Lock()
	key.gone = true
	c.mu.Unlock()
	c.evictKey(key)
}

// evictKey makes the next reader open the files again.
func (c *Cache) evictKey(key *fileKey) {
	c.mu.Lock()
	var h *handle
	if el, ok := c.byKey[key]; ok {
		h = el.Value.(*handle)
		c.remove(el)
		if h.refs > 0 {
			h = nil // the last call of release closes the handle
		}
	}
	c.mu.Unlock()
	if h != nil {
		h.close()
	}
}

// dropDir evicts the handles of all files in a directory whose log could not be opened.
func (c *Cache) dropDir(dir string) {
	c.mu.Lock()
	var keys []*fileKey
	for k := range c.byKey {
		if path.Dir(k.path) == dir {
			keys = append(keys, k)
		}
	}
	c.mu.Unlock()
	for _, k := range keys {
		c.drop(k)
	}
}

func (c *Cache) gone(key *fileKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return key.gone
}

// close closes both files. They were only read, so errors can be ignored.
func (h *handle) close() {
	_ = h.log.Close()
	_ = h.idx.Close()
}

func closeAll(hs []*handle) {
	for _, h := range hs {
		h.close()
	}
}
