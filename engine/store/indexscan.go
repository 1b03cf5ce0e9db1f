package store

import (
	"fmt"
	"io"
	"slices"
)

// indexScan reads a whole index, checks that its frames agree with each other, and describes the file.
type indexScan struct {
	// The summary of the file has no runs, because only checkpoints and the seal store them.
	file       file
	uses       segmentUses
	checkpoint *checkpoint // the last checkpoint, without the caller's state
	seal       *seal       // nil unless the last frame is a seal
	end        int64       // the position after the last valid frame
}

// scanIndex reads the valid frames among the first bytes of the index of f.
func scanIndex(f *file, index io.ReaderAt, bytes int64) (*indexScan, error) {
	s := &indexScan{file: file{id: f.id, name: f.name, key: f.key}}
	var err error
	s.end, err = scanFrames(index, bytes, s.visit)
	return s, err
}

// scanSealed reads the index of a sealed file, and checks it against the file's summary and its seal.
func scanSealed(f *file, h reader) (*indexScan, error) {
	size, err := h.idx.Size()
	if err != nil {
		return nil, err
	}
	s, err := scanIndex(f, h.idx, size)
	if err != nil {
		return nil, err
	}
	sealed := s.end == size && s.seal != nil && slices.Equal(s.uses, s.seal.uses)
	if !sealed || !s.file.sum.same(&f.sum) {
		return nil, &CorruptError{File: f.indexName(), Pos: s.end,
			What: "index file does not match the summary in its seal frame"}
	}
	s.file.staleBytes += s.file.kLen // the checkpoint of a later file has replaced the last checkpoint too
	return s, nil
}

func (s *indexScan) visit(fr frame) error {
	f := &s.file
	bad := func(what string) error { return &CorruptError{File: f.indexName(), Pos: fr.pos, What: what} }
	s.seal = nil
	switch {
	case fr.pos == 0 && fr.kind == kindHead:
		h, ok := parseHead(fr.body, f.name)
		if !ok {
			return bad("head frame does not match the file name")
		}
		f.begin(h)
	case fr.pos == 0:
		return bad("file has no head frame")
	case fr.listsEntries():
		sp, last, ok := parseSpan(&fr)
		if !ok || !f.continuesWith(&sp) {
			return bad("entries frame does not continue the previous frame")
		}
		f.add(&sp, last)
		s.uses.add(sp.segment, sp.bytes)
	case fr.kind == kindCheckpoint:
		c, ok := parseCheckpoint(fr.body)
		if !ok || !c.sum.same(&f.sum) || c.first > f.id.first {
			return bad("checkpoint does not match the preceding entries")
		}
		s.checkpoint = &checkpoint{first: c.first, sum: c.sum}
		f.noteCheckpoint(fr.pos, fr.end()-fr.pos)
		f.idxBytes = fr.end()
	case fr.kind == kindSeal: // takes effect only once a later file has a checkpoint
		if parsed, ok := parseSeal(fr.body); ok {
			s.seal = &parsed
		}
	default:
		return bad(fmt.Sprintf("frame of unknown kind %d", fr.kind))
	}
	return nil
}

// continuesWith reports whether sp directly follows the entries of f.
func (f *file) continuesWith(sp *span) bool {
	s := &f.sum
	if sp.first != s.last+1 || sp.term != s.lastTerm || sp.base != s.end {
		return false
	}
	return sp.logPos == s.logBytes || f.format == formatPlaced && sp.logPos < s.logBytes
}
