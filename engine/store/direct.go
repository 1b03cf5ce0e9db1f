package store

import (
	"sync"

	"dyno/wal/vfs"
)

// directBytesMin is the smallest write that uses direct I/O. A smaller write gains little, because the partial pages at
// its two ends must go through the page cache anyway.
const directBytesMin = 64 << 10

// staging pools the aligned buffers for direct writes.
var staging = sync.Pool{New: func() any {
	b := vfs.Aligned(writeBytesMax)
	return &b
}}

// writeLog writes the buffered batches. The whole pages of a large write use direct I/O, for three reasons. The pages
// will not be read soon, because the tail of a partition is served from memory. Adding a page to the page cache costs
// more than writing it to disk. Syncing many dirty pages at once delays the WAL's syncs. The partial pages at both ends
// go through the page cache, where the next write completes them.
func (w *writer) writeLog() error {
	if w.bufBytes < directBytesMin {
		_, err := w.log.Writev(w.bufs, w.logPos)
		return err
	}
	room := staging.Get().(*[]byte)
	defer staging.Put(room)
	g := gatherer{bufs: w.bufs}
	for pos, end := w.logPos, w.logPos+w.bufBytes; pos < end; {
		n := min(end-pos, int64(len(*room)))
		write := w.log.WriteDirect
		if over := pos % vfs.DirectAlign; over > 0 {
			n, write = min(n, vfs.DirectAlign-over), w.log.WriteAt
		} else if n < vfs.DirectAlign {
			write = w.log.WriteAt
		} else {
			n -= n % vfs.DirectAlign
		}
		if _, err := write(g.next((*room)[:n]), pos); err != nil {
			return err
		}
		pos += n
	}
	return nil
}

// gatherer copies consecutive bytes out of a list of buffers without modifying the list.
type gatherer struct {
	bufs [][]byte
	skip int // bytes of bufs[0] already copied
}

// next fills p with the next bytes. At least len(p) bytes must remain.
func (g *gatherer) next(p []byte) []byte {
	for at := 0; at < len(p); {
		c := copy(p[at:], g.bufs[0][g.skip:])
		at, g.skip = at+c, g.skip+c
		if g.skip == len(g.bufs[0]) {
			g.bufs, g.skip = g.bufs[1:], 0
		}
	}
	return p
}
