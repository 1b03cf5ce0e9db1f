package wal

import "slices"

// heads caches the first bytes of each entry during Open. A caller that needs only those bytes to replay the log gets
// them without disk I/O, so startup reads the log only once.
//
// For each stream, one contiguous range of entries is cached. Once the memory budget is used up, further entries are
// not cached; see LoadHeads.
type heads struct {
	each    int   // maximum bytes cached per entry
	left    int64 // remaining memory budget in bytes; it never grows, so no entry is cached after a skipped one
	partial bool  // some entries did not fit
	runs    map[uint64]*headRun
}

// headRun holds the cached prefixes of the entries [first, next) of one stream. Each entry has a fixed-size slot with
// its type, the length of the prefix, and the prefix padded to heads.each bytes.
type headRun struct {
	first, next uint64
	blocks      [][]byte // of blockSlots slots each, so that a run grows without copying
}

const (
	headsMeta  = 2 // bytes at the start of a cache slot for the entry type and the prefix length
	blockSlots = 16
)

func newHeads(o *Options) *heads {
	return &heads{each: o.HeadBytes, left: o.HeadsBytesMax, runs: map[uint64]*headRun{}}
}

func (h *heads) stride() int { return headsMeta + h.each }

func (h *heads) slot(r *headRun, index uint64) []byte {
	k := int(index - r.first)
	return r.blocks[k/blockSlots][k%blockSlots*h.stride():][:h.stride()]
}

// grow adds a slot to the end of r, and reports whether the budget had room for it.
func (h *heads) grow(r *headRun) bool {
	if int(r.next-r.first) == len(r.blocks)*blockSlots {
		bytes := blockSlots * h.stride()
		if h.left < int64(bytes) {
			h.partial = true
			return false
		}
		h.left -= int64(bytes)
		r.blocks = append(r.blocks, make([]byte, bytes))
	}
	r.next++
	return true
}

func (h *heads) put(r *headRun, index uint64, typ uint8, b []byte) {
	slot := h.slot(r, index)
	slot[0], slot[1] = typ, uint8(len(b))
	copy(slot[headsMeta:], b)
}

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
		h.add(r, id, c.index, typ, b)
	case kindMoved: // a copy of an existing entry
		if r == nil || c.index == r.next {
			h.add(r, id, c.index, typ, b)
		}
	}
}

// cut drops the cached entries at and above index.
func (h *heads) cut(r *headRun, index uint64) {
	if r != nil && index < r.next {
		r.next = max(index, r.first)
	}
}

// add caches an entry of the stream whose run is r, or nil.
func (h *heads) add(r *headRun, id, index uint64, typ uint8, b []byte) {
	if r == nil || index != r.next {
		if h.partial {
			return
		}
		r = &headRun{first: index, next: index}
		h.runs[id] = r
	}
	if h.grow(r) {
		h.put(r, index, typ, b)
	}
}

// headsPerCall bounds the number of records that one call of Heads returns.
const headsPerCall = 1024

// Heads is like Read, but truncates each entry's Data to Options.HeadBytes and does no I/O. It returns only entries
// that Open or LoadHeads has cached. If entry lo is not cached, the result is empty. If the result has fewer entries
// than requested, call Heads again for the rest. The returned Data is shared with the cache.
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
	hi = min(hi, r.next, st.last+1, lo+headsPerCall)
	out := slices.Grow([]Record(nil), int(max(hi, lo)-lo))
	for ; lo < hi; lo++ {
		term, ok := st.term(lo)
		if !ok {
			break
		}
		b := h.slot(r, lo)
		end := headsMeta + int(b[1])
		out = append(out,
			Record{Stream: id, Kind: KindEntry, Type: b[0], Index: lo, Term: term, Data: b[headsMeta:end:end]})
	}
	return out
}

// DropHeads frees the cache that Heads reads from.
func (l *Log) DropHeads() { l.heads.Store(nil) }

// LoadHeads replaces the cache of Heads, if Options.HeadsBytesMax was too small for all entries. The new cache begins
// with entry lo of the first stream, and continues with the other streams in order, as far as they fit. One sequential
// pass thus serves many streams, whereas Read would load nearly the whole log for each stream of small entries.
//
// The streams must not change during the call, and only one goroutine may call LoadHeads and DropHeads. If a read
// fails, LoadHeads drops the cache, and leaves it to Read to report the damage.
func (l *Log) LoadHeads(lo uint64, streams []uint64) {
	if old := l.heads.Load(); old == nil || !old.partial {
		return
	}
	l.DropHeads()
	h := newHeads(&l.opts)
	segments, missing := l.planHeads(h, lo, streams)
	defer l.unpin(segments)
	var win window
	for _, at := range segments {
		fill := func(sc *scanned) error {
			missing -= l.fillHeads(h, at.seg, sc)
			return nil
		}
		sc := scanned{spillAt: spillRecords, spill: fill}
		if sc.extend(at.seg, &win, at.at.pos(), keepRecords, h.each) != nil {
			return
		}
		missing -= l.fillHeads(h, at.seg, &sc)
	}
	if len(segments) > 0 && missing == 0 {
		h.partial = true // the cache lacks all other streams
		l.heads.Store(h)
	}
}

// planHeads creates the empty slots for LoadHeads, and counts them. It returns the ends of the segments to read, and
// pins these segments.
func (l *Log) planHeads(h *heads, lo uint64, streams []uint64) (ends []loc, slots int) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	needed := map[*segment]bool{}
	for i, id := range streams {
		st := l.streams[id]
		if st == nil || h.partial || h.runs[id] != nil {
			continue
		}
		r := &headRun{first: st.first}
		if i == 0 {
			r.first = max(lo, st.first)
		}
		for r.next = r.first; r.next <= st.last && h.grow(r); {
			slots++
		}
		h.runs[id] = r
		for k, _ := st.find(r.first); k < len(st.runs) && st.runs[k].first < r.next; k++ {
			needed[st.runs[k].seg] = true
		}
	}
	for _, s := range l.segs {
		if needed[s] {
			ends = append(ends, loc{seg: s, at: entryPos{at: uint32(s.end / alignBytes)}})
		}
	}
	return l.pin(ends), slots
}

// fillHeads moves the scanned prefixes of live entries from sc to their slots, and returns how many slots it filled.
func (l *Log) fillHeads(h *heads, s *segment, sc *scanned) (filled int) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	sc.each(h.each, func(c *scannedRecord, head []byte) {
		r := h.runs[c.stream]
		wanted := r != nil && c.index >= r.first && c.index < r.next
		if wanted && l.streams[c.stream].isAt(&loc{seg: s, index: c.index, at: c.at}) {
			h.put(r, c.index, c.typ, head)
			filled++
		}
	})
	sc.forget()
	return filled
}
