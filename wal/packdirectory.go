package wal

import (
	"slices"
	"sort"
	"unsafe"

	"dyno/internal/indexcache"
	"dyno/internal/mutant"
)

// A sorted table begins with a block for each owner, and a reader needs the sizes of all earlier blocks to find its own
// rows. With thousands of owners, reading all blocks would cost much more than reading the extents. The index cache
// therefore keeps a directory of such a table, with which a reader needs only the blocks near its own.
//
// A directory is never invalidated. If the file was replaced or is damaged, the blocks fail the directory's checksums,
// and the reader uses the whole table.

const (
	// groupBlocks is the number of blocks for each entry of a directory.
	groupBlocks = 64
	// indexesBytesDefault is the budget of an index cache that serves only one log.
	indexesBytesDefault = 4 << 20
)

// blockGroup describes consecutive blocks of a sorted table.
type blockGroup struct {
	owner  uint64 // of the first block
	rowsAt int64  // the position of the first block's rows
	blocks uint32
	sum    uint32 // of the encoded blocks
}

// directory returns the slot for the directory of a segment, or nil if the segment is not shared. It returns an
// existing slot only, unless create is true.
func (s *sharedSet) directory(seq uint64, create bool) *indexcache.Slot[[]blockGroup] {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, shared := s.files[seq]; shared && create && s.directories[seq] == nil {
		if s.directories == nil {
			s.directories = map[uint64]*indexcache.Slot[[]blockGroup]{}
		}
		s.directories[seq] = new(indexcache.Slot[[]blockGroup])
	}
	return s.directories[seq]
}

// cacheDirectory stores the directory of a sorted table whose header and blocks exceed one page.
func (p *packedFile) cacheDirectory(head []byte) {
	if len(head) <= pageBytes || mutant.NoDirectory.On() {
		return
	}
	slot := p.log.shared.directory(p.seq, true)
	if slot == nil {
		return
	}
	groups := make([]blockGroup, 0, (len(p.blocks)+groupBlocks-1)/groupBlocks)
	for encoded := range slices.Chunk(head[packHeaderBytes:], groupBlocks*sortBlockBytes) {
		first := &p.blocks[len(groups)*groupBlocks]
		groups = append(groups,
			blockGroup{first.owner, first.rows.Pos, uint32(len(encoded) / sortBlockBytes), p.key.sum(encoded)})
	}
	slot.Put(p.log.opts.Indexes, groups, int64(cap(groups))*int64(unsafe.Sizeof(blockGroup{})))
}

// ownTable returns a table with only the blocks near those of the reader's owner. It returns nil if the cache has no
// valid directory for the file.
func (r *sharedReader) ownTable() *packedFile {
	slot := r.log.shared.directory(r.seq, false)
	if slot == nil {
		return nil
	}
	groups, _ := slot.Get(r.log.opts.Indexes)
	from := max(sort.Search(len(groups), func(i int) bool { return groups[i].owner >= r.owner })-1, 0)
	to := sort.Search(len(groups), func(i int) bool { return groups[i].owner > r.owner })
	if from >= to {
		return nil
	}
	blocks := int64(to-1-from)*groupBlocks + int64(groups[to-1].blocks)
	encoded, err := r.readRange(packHeaderBytes+int64(from)*groupBlocks*sortBlockBytes, blocks*sortBlockBytes)
	if err != nil {
		return nil
	}
	p, next := &packedFile{sharedReader: r, key: newSegKey(r.log.id, r.seq)}, from
	for group := range slices.Chunk(encoded, groupBlocks*sortBlockBytes) {
		if p.key.sum(group) != groups[next].sum {
			return nil
		}
		next++
	}
	p.blocks = decodeBlocks(encoded, groups[from].rowsAt)
	return p
}

// translateOwn is like translate for two lists, but reads only the owner's part of a large sorted table. It returns
// false if that part does not have all extents of the first list.
func (r *sharedReader) translateOwn(extents, ahead []Extent) (_, _ []Extent, ok bool) {
	p := r.ownTable()
	if p == nil {
		return nil, nil, false
	}
	if extents, ok = p.translateOwn(r.owner, extents); !ok {
		return nil, nil, false
	}
	ahead, _ = p.translateOwn(r.owner, ahead) // a later read reports the error
	return extents, ahead, true
}
