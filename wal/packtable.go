package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"

	"dyno/internal/crc32c"
	"dyno/wal/vfs"
)

// This file encodes and reads the table of a packed segment, which translates the positions at which the log wrote its
// extents into positions in the packed file. doc.go describes both formats: the plain table and the sorted table.

const (
	packMagic, sortMagic = "dyno-pak", "dyno-srt"
	packHeaderBytes      = 16
	packRowBytes         = 8
	sortBlockBytes       = 24
	sortTrailerBytes     = 4
	// blockRowsMax bounds the rows that a reader decodes in order to find one extent.
	blockRowsMax = 512
)

// packRow is an extent and its position in the packed file.
type packRow struct {
	Extent
	at int64
}

// packTable holds rows in the ascending order of their original positions.
type packTable []packRow

// translate converts extents to their positions in the file. It returns the first extent that the table lacks.
func (t packTable) translate(extents []Extent) (out []Extent, lacks *Extent) {
	out = make([]Extent, len(extents))
	k := 0
	for i, e := range extents {
		if k >= len(t) || t[k].Pos != e.Pos {
			k = sort.Search(len(t), func(k int) bool { return t[k].Pos >= e.Pos })
		}
		if k == len(t) || t[k].Extent != e {
			return nil, &extents[i]
		}
		out[i], k = Extent{t[k].at, e.Bytes}, k+1
	}
	return out, nil
}

func appendRows(b []byte, extents []Extent) []byte {
	for _, e := range extents {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, uint32(e.Pos)), uint32(e.Bytes))
	}
	return b
}

// decodeRows appends the rows in b, whose extents lie back to back from the given position of the file on.
func (t packTable) decodeRows(b []byte, at int64) packTable {
	for row := range slices.Chunk(b, packRowBytes) {
		e := Extent{int64(binary.LittleEndian.Uint32(row)), int64(binary.LittleEndian.Uint32(row[4:]))}
		t, at = append(t, packRow{e, at}), at+e.Bytes
	}
	return t
}

func (k segKey) sum(b []byte) uint32 { return crc32c.Update(k.seed, b) }

// packTableBytes is the size of a plain table with n extents, padding included.
func packTableBytes(n int) int64 { return pageCeil(packHeaderBytes + int64(n)*packRowBytes) }

func encodePackTable(key segKey, extents []Extent) []byte {
	b := make([]byte, packTableBytes(len(extents)))
	copy(b, packMagic)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(extents)))
	appendRows(b[:packHeaderBytes], extents)
	binary.LittleEndian.PutUint32(b[8:], key.sum(b[12:]))
	return b
}

// sortBlock describes consecutive rows of one owner in a sorted table.
type sortBlock struct {
	owner    uint64
	firstPos int64 // the original position of the first extent
	at       int64 // the position of the first extent in the file
	rows     Extent
	sum      uint32
}

// encodeSortTable returns the table for groups that are in the ascending order of their owners.
func encodeSortTable(key segKey, groups []Owned) []byte {
	blocks, rows := 0, 0
	for _, g := range groups {
		blocks += (len(g.Extents) + blockRowsMax - 1) / blockRowsMax
		rows += len(g.Extents)
	}
	rowsAt := packHeaderBytes + blocks*sortBlockBytes
	b := make([]byte, pageCeil(int64(rowsAt+rows*packRowBytes+sortTrailerBytes)))
	head := binary.LittleEndian.AppendUint32(append(append(b[:0], sortMagic...), 0, 0, 0, 0), uint32(blocks))
	at := int64(len(b))
	for _, g := range groups {
		for block := range slices.Chunk(g.Extents, blockRowsMax) {
			encoded := appendRows(b[rowsAt:rowsAt], block)
			head = binary.LittleEndian.AppendUint64(head, g.Owner)
			for _, v := range []uint32{uint32(block[0].Pos), uint32(at), uint32(len(block)), key.sum(encoded)} {
				head = binary.LittleEndian.AppendUint32(head, v)
			}
			rowsAt, at = rowsAt+len(encoded), at+totalBytes(block)
		}
	}
	binary.LittleEndian.PutUint32(b[8:], key.sum(head[12:]))
	binary.LittleEndian.PutUint32(b[len(b)-sortTrailerBytes:], uint32(len(b)))
	return b
}

// packedFile reads the table of an open packed file.
type packedFile struct {
	*sharedReader
	key    segKey
	data   Extent      // the part of the file that lies between the tables
	all    packTable   // all rows; for a sorted file, nil until they are needed
	blocks []sortBlock // nil unless the file is sorted
	lost   error       // why the field all lacks the rows of some blocks, or nil
	copyAt int64       // the position of the second copy of a sorted table
}

func (p *packedFile) badTable() error {
	return &DamageError{File: p.name, Reason: "the table of the packed segment fails its checksum"}
}

// openPacked reads a plain table, or the list of blocks of a sorted table.
func openPacked(r *sharedReader, key segKey) (*packedFile, error) {
	size, err := r.file.Size()
	if err != nil {
		return nil, err
	}
	p := &packedFile{sharedReader: r, key: key}
	first, err := r.readRange(0, pageBytes)
	if err == nil && string(first[:len(packMagic)]) == packMagic {
		return p, p.readPlain(first, size)
	}
	head, err := p.readHead(0, first, err, size)
	if errors.Is(err, ErrCorrupt) && size >= 2*pageBytes {
		if second, secondErr := p.readSecondHead(size); !errors.Is(secondErr, ErrCorrupt) {
			head, err = second, secondErr
		}
	}
	if err != nil {
		return nil, err
	}
	p.blocks = decodeBlocks(head[packHeaderBytes:], int64(len(head)))
	tableEnd := int64(len(head))
	if len(p.blocks) > 0 {
		tableEnd = p.blocks[len(p.blocks)-1].rows.end()
	}
	table := pageCeil(tableEnd + sortTrailerBytes)
	p.copyAt, p.data = max(0, size-table), Extent{table, max(0, size-2*table)}
	p.cacheDirectory(head)
	return p, nil
}

func (p *packedFile) readPlain(b []byte, size int64) (err error) {
	n := int(binary.LittleEndian.Uint32(b[12:]))
	pos := packTableBytes(n)
	if pos > size {
		return p.badTable()
	}
	if pos > pageBytes {
		if b, err = p.readRange(0, pos); err != nil {
			return err
		}
	}
	if binary.LittleEndian.Uint32(b[8:]) != p.key.sum(b[12:]) {
		return p.badTable()
	}
	p.data = Extent{pos, size - pos}
	p.all = make(packTable, 0, n).decodeRows(b[packHeaderBytes:][:n*packRowBytes], pos)
	return nil
}

// readHead returns the header and the blocks of the sorted table at pos. It takes the result of reading the first page.
func (p *packedFile) readHead(pos int64, b []byte, err error, size int64) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	n := packHeaderBytes + int64(binary.LittleEndian.Uint32(b[12:]))*sortBlockBytes
	if string(b[:len(sortMagic)]) != sortMagic || pos+n > size {
		return nil, p.badTable()
	}
	if n > pageBytes {
		if b, err = p.readRange(pos, n); err != nil {
			return nil, err
		}
	}
	if binary.LittleEndian.Uint32(b[8:]) != p.key.sum(b[12:n]) {
		return nil, p.badTable()
	}
	return b[:n], nil
}

// readSecondHead is readHead for the copy at the end of the file.
func (p *packedFile) readSecondHead(size int64) ([]byte, error) {
	trailer, err := p.readRange(size-sortTrailerBytes, sortTrailerBytes)
	if err != nil {
		return nil, err
	}
	pos := max(0, size-int64(binary.LittleEndian.Uint32(trailer)))
	first, err := p.readRange(pos, pageBytes)
	return p.readHead(pos, first, err, size)
}

// decodeBlocks decodes consecutive blocks, the first of which has its rows at the given position. The result is not
// nil.
func decodeBlocks(encoded []byte, rowsAt int64) []sortBlock {
	blocks := make([]sortBlock, 0, len(encoded)/sortBlockBytes)
	for b := range slices.Chunk(encoded, sortBlockBytes) {
		field := func(at int) int64 { return int64(binary.LittleEndian.Uint32(b[at:])) }
		rows := Extent{rowsAt, field(16) * packRowBytes}
		owner := binary.LittleEndian.Uint64(b)
		blocks = append(blocks, sortBlock{owner, field(8), field(12), rows, uint32(field(20))})
		rowsAt = rows.end()
	}
	return blocks
}

// readBlocks returns the rows of consecutive blocks, in the order of the file. If the first copy of a block is damaged,
// it reads the second copy. If both copies are damaged, it returns ErrCorrupt and the rows of the other blocks.
func (p *packedFile) readBlocks(blocks []sortBlock) (t packTable, lost error) {
	if len(blocks) == 0 {
		return packTable{}, nil
	}
	from := blocks[0].rows.Pos
	all, err := p.readRange(from, blocks[len(blocks)-1].rows.end()-from)
	if err != nil && !errors.Is(err, ErrCorrupt) {
		return nil, err
	}
	t = make(packTable, 0, len(all)/packRowBytes)
	for _, block := range blocks {
		var b []byte
		if err == nil {
			b = all[block.rows.Pos-from:][:block.rows.Bytes]
		}
		for _, at := range []int64{0, p.copyAt} {
			if b == nil || p.key.sum(b) != block.sum {
				var copyErr error
				b, copyErr = p.readRange(at+block.rows.Pos, block.rows.Bytes)
				if copyErr != nil && !errors.Is(copyErr, ErrCorrupt) {
					return nil, copyErr
				}
			}
		}
		if b == nil || p.key.sum(b) != block.sum {
			lost = cmp.Or(err, p.badTable())
		} else {
			t = t.decodeRows(b, block.at)
		}
	}
	return t, lost
}

// rowsOf returns rows that include an owner's extents, which are in ascending order.
func (p *packedFile) rowsOf(owner uint64, extents []Extent) (packTable, error) {
	after := func(pos int64) int {
		return sort.Search(len(p.blocks), func(i int) bool {
			return cmp.Or(cmp.Compare(p.blocks[i].owner, owner), cmp.Compare(p.blocks[i].firstPos, pos)) > 0
		})
	}
	from, to := after(extents[0].Pos)-1, after(extents[len(extents)-1].Pos)
	if from < 0 || from > to || p.blocks[from].owner != owner {
		return nil, nil
	}
	return p.readBlocks(p.blocks[from:to])
}

// translateOwn is like translate, but returns false unless the owner's rows can be read and have all extents.
func (p *packedFile) translateOwn(owner uint64, extents []Extent) ([]Extent, bool) {
	if len(extents) == 0 {
		return nil, true
	}
	own, _ := p.rowsOf(owner, extents)
	out, lacks := own.translate(extents)
	return out, lacks == nil
}

// translate converts extents from their original positions to their positions in the file. It reads only the owner's
// part of a sorted table, if that part has the extents.
func (p *packedFile) translate(owner uint64, extents []Extent) ([]Extent, error) {
	if len(extents) == 0 {
		return nil, nil
	}
	if p.all == nil {
		if out, ok := p.translateOwn(owner, extents); ok {
			return out, nil
		}
		var err error
		if p.all, err = p.readBlocks(p.blocks); p.all == nil {
			return nil, err
		}
		p.lost = err
		slices.SortFunc(p.all, func(a, b packRow) int { return cmp.Compare(a.Pos, b.Pos) })
	}
	out, lacks := p.all.translate(extents)
	if lacks != nil && p.lost != nil {
		return nil, p.lost
	} else if lacks != nil {
		return nil, &DamageError{File: p.name,
			Reason: fmt.Sprintf("bytes %d to %d are missing from the packed segment", lacks.Pos, lacks.end())}
	}
	return out, nil
}

// mendTable reads both copies of a sorted table from the disk. If they differ, it encodes the table again from the
// intact parts, and overwrites both copies. A power cut is harmless, because the intact bytes keep their values.
func (p *packedFile) mendTable() (mended bool, err error) {
	vfs.Advise(p.file, vfs.DontNeed, 0, p.data.Pos)
	vfs.Advise(p.file, vfs.DontNeed, p.copyAt, p.data.Pos)
	first, firstErr := p.readRange(0, p.data.Pos)
	second, secondErr := p.readRange(p.copyAt, p.data.Pos)
	if firstErr == nil && secondErr == nil && slices.Equal(first, second) {
		return false, nil
	}
	var groups []Owned
	for i, block := range p.blocks {
		rows, err := p.readBlocks(p.blocks[i : i+1])
		if err != nil {
			return false, err
		}
		if i == 0 || block.owner != p.blocks[i-1].owner {
			groups = append(groups, Owned{Owner: block.owner})
		}
		for g := &groups[len(groups)-1]; len(rows) > 0; rows = rows[1:] {
			g.Extents = append(g.Extents, rows[0].Extent)
		}
	}
	table, end := encodeSortTable(p.key, groups), p.data.Pos
	for _, g := range groups {
		end += totalBytes(g.Extents)
	}
	for _, at := range []int64{0, pageCeil(end)} { // a truncated file gets its size back
		if _, err := p.file.WriteAt(table, at); err != nil {
			return false, err
		}
	}
	p.copyAt, p.data.Bytes = pageCeil(end), pageCeil(end)-p.data.Pos
	return true, p.file.Datasync()
}

// mendEnd restores the second table of a sorted file that was truncated, because only that table shows where the
// extents end.
func (p *packedFile) mendEnd() error {
	size, err := p.file.Size()
	if err != nil || p.blocks == nil {
		return err
	}
	if _, err = p.readSecondHead(size); errors.Is(err, ErrCorrupt) {
		_, err = p.mendTable()
	}
	return err
}
