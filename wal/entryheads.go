package wal

// heads caches the first bytes of each entry during Open. A caller that needs only those bytes to replay the log gets
// them without disk I/O, so startup reads the log only once.
//
// For each stream, one contiguous range of entries is cached. Once the memory budget is used up, further entries are
// not cached and must be read from disk.
type heads struct {
	each int   // maximum bytes cached per entry
	left int64 // remaining memory budget in bytes; it never grows, so no entry is cached after a skipped one
	runs map[uint64]*headRun
}

// headRun holds the cached prefixes of one stream. Each entry has a fixed-size slot with its type, the length of the
// prefix, and the prefix padded to heads.each bytes.
type headRun struct {
	first uint64
	b     []byte
}

const headsMeta = 2 // bytes at the start of a cache slot for the entry type and the prefix length

func newHeads(o *Options) *heads {
	return &heads{each: o.HeadBytes, left: o.HeadsBytesMax, runs: map[uint64]*headRun{}}
}

func (h *heads) stride() int { return headsMeta + h.each }

func (h *heads) next(r *headRun) uint64 { return r.first + uint64(len(r.b)/h.stride()) }

// apply updates the cache with a record in the same way as stream.apply updates the stream, so that both hold the same
// entries. b is the prefix of the entry's payload.
func (h *heads) apply(id uint64, c *change, typ uint8, b []byte) {
	r := h.runs[id]
	switch c.kind {
	case KindRemove:
		delete(h.runs, id)
	case KindTruncateAfter:
		h.cut(r, c.index+1)
	case KindEntry:
		h.cut(r, c.index)
		h.add(id, c.index, typ, b)
	case kindMoved: // a copy of an existing entry
		if r == nil || c.index == h.next(r) {
			h.add(id, c.index, typ, b)
		}
	}
}

// cut drops the cached entries at and above index.
func (h *heads) cut(r *headRun, index uint64) {
	if r != nil && index < h.next(r) {
		r.b = r.b[:h.stride()*int(max(index, r.first)-r.first)]
	}
}

func (h *heads) add(id, index uint64, typ uint8, b []byte) {
	if h.left < int64(h.stride()) {
		return
	}
	h.left -= int64(h.stride())
	r := h.runs[id]
	if r == nil || index != h.next(r) {
		r = &headRun{first: index}
		h.runs[id] = r
	}
	r.b = append(append(append(r.b, typ, uint8(len(b))), b...), make([]byte, h.each-len(b))...)
}

// headsPerCall bounds the number of records that one call of Heads returns.
const headsPerCall = 1024

// Heads is like Read, but truncates each entry's Data to Options.HeadBytes and does no I/O. It returns only entries
// that Open has cached. If entry lo is not cached, the result is empty. If the result has fewer entries than requested,
// call Heads again for the rest. The returned Data is shared with the cache.
func (l *Log) Heads(id, lo, hi uint64) []Record {
	h := l.heads.Load()
	if h == nil || h.runs[id] == nil {
		return nil
	}
	r := h.runs[id]
	if lo < r.first {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	st := l.streams[id]
	if st == nil || !st.live || lo < st.first {
		return nil
	}
	var out []Record
	for hi = min(hi, h.next(r), st.last+1, lo+headsPerCall); lo < hi; lo++ {
		term, ok := st.term(lo)
		if !ok {
			break
		}
		b := r.b[int(lo-r.first)*h.stride():]
		end := headsMeta + int(b[1])
		out = append(out,
			Record{Stream: id, Kind: KindEntry, Type: b[0], Index: lo, Term: term, Data: b[headsMeta:end:end]})
	}
	return out
}

// DropHeads frees the cache that Heads reads from.
func (l *Log) DropHeads() { l.heads.Store(nil) }
