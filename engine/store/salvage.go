package store

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// This file reads what is left of a log, whether or not the log can be opened. Each frame that lists entries has its
// own checksum and describes its own position, so a damaged frame costs only its own entries. Only committed entries
// are ever appended, so even a frame that no checkpoint covers is correct. The functions modify nothing, and may run
// while the log is open.

// Salvaged is the result of Salvage. At most one of its lists is not empty.
type Salvaged struct {
	Entries []Entry // consecutive intact entries
	Damaged []Ref   // consecutive batches that an index describes, but whose data is damaged
	// BadSector means that the disk has refused to read one of the damaged batches, which may be temporary.
	BadSector bool
}

// Salvage reads the entries [lo, hi) from the files in o.Dir. It stops at maxBytes of data, at the end of a file, and
// where intact entries give way to damaged entries or the reverse. The result is empty if no index describes entry lo.
func Salvage(o Options, lo, hi ids.LogIndex, maxBytes int64) (out Salvaged, err error) {
	l, files, err := survey(o)
	for _, f := range slices.Backward(files) {
		if f.id.first > lo || err != nil {
			continue
		}
		var items []item
		err = visitFrames(o.FS, f, func(fr *frame) {
			sp, _, ok := parseSpan(fr)
			if !ok || sp.last() < lo {
				return
			}
			list, _ := decodeItems(&sp, fr.body, nil)
			for _, it := range list {
				if it.index == lo+ids.LogIndex(len(items)) && it.index < hi && maxBytes >= 0 {
					items, maxBytes = append(items, it), maxBytes-it.bytes-int64(len(it.payload))
				}
			}
		})
		if err == nil && len(items) > 0 {
			return l.salvageItems(f, items)
		}
	}
	return out, err
}

// survey returns a Log that can only read batches, and a file for each index in o.Dir, oldest first.
func survey(o Options) (l *Log, files []*file, err error) {
	o.setDefaults()
	l = newLog(o, iosched.Repair)
	names, err := o.FS.List(o.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	for _, name := range names {
		stem, isIndex := strings.CutSuffix(name, idxSuffix)
		if id, ok := parseName(stem); ok && isIndex {
			files = append(files, l.newFile(id))
		}
	}
	l.view.Store(&view{files: files})
	return l, files, err
}

// visitFrames calls the callback for each valid frame of a file's index, skipping all damaged bytes.
func visitFrames(disk vfs.FS, f *file, visit func(*frame)) error {
	idx, err := disk.Open(f.indexName())
	if errors.Is(err, fs.ErrNotExist) { // retention has deleted the file
		return nil
	} else if err != nil {
		return err
	}
	defer idx.Close()
	size, err := idx.Size()
	if err != nil {
		return err
	}
	b := make([]byte, size)
	if _, err := idx.ReadAt(b, 0); isDamage(err) { // read around the bad sectors
		for at := int64(0); at < size; at += vfs.DirectAlign {
			_, _ = idx.ReadAt(b[at:min(at+vfs.DirectAlign, size)], at)
		}
	} else if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for pos := int64(0); pos+frameHeaderBytes <= size; {
		if fr, ok := parseFrame(b[pos:], pos); ok {
			visit(&fr)
			pos = fr.end()
		} else {
			pos += 8
		}
	}
	return nil
}

// salvageItems reads the batches of consecutive items of f.
func (l *Log) salvageItems(f *file, items []item) (out Salvaged, err error) {
	h := reader{class: iosched.Repair, onDisk: true}
	if h.log, err = l.fs.Open(f.key.path + logSuffix); err == nil {
		defer h.log.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}
	read := func(items []item) ([]Entry, error) {
		if h.log == nil && slices.ContainsFunc(items, func(it item) bool { return it.bytes > 0 && it.segment == 0 }) {
			return nil, ErrCorrupt
		}
		return l.readEntries(f, h, items)
	}
	if out.Entries, err = read(items); !isDamage(err) {
		return out, err
	}
	for i, it := range items {
		switch one, err := read(items[i : i+1]); {
		case err != nil && !isDamage(err):
			return out, err
		case err == nil && out.Damaged == nil:
			out.Entries = append(out.Entries, one[0])
		case err != nil && out.Entries == nil:
			corrupt, ok := errors.AsType[*CorruptError](err)
			badSector := ok && corrupt.BadSector || !errors.Is(err, ErrCorrupt)
			out.BadSector = out.BadSector || badSector
			at := wal.Place{Index: uint64(it.index), Term: uint64(it.term), Extent: wal.Extent{Bytes: it.bytes}}
			out.Damaged = append(out.Damaged, Ref{Place: at, Base: it.base, End: it.end(), MaxTimestampMS: it.maxMS})
		default:
			return out, nil
		}
	}
	return out, nil
}

// SalvagedCheckpoint is the newest valid checkpoint in a log's files.
type SalvagedCheckpoint struct {
	Start *Boundary    // the position before the log's first entry; nil if the first file does not tell it
	Last  ids.LogIndex // the last entry that the checkpoint covers
	State []byte       // nil if there is no valid checkpoint
}

// SalvageCheckpoint finds the newest valid checkpoint in the files in o.Dir.
func SalvageCheckpoint(o Options) (out SalvagedCheckpoint, err error) {
	_, files, err := survey(o)
	first := ids.LogIndex(0)
	for _, f := range slices.Backward(files) {
		if err != nil || first != 0 && f.id.first != first {
			continue
		}
		var start *Boundary
		newest := first == 0
		err = visitFrames(o.FS, f, func(fr *frame) {
			if h, ok := parseHead(fr.body, f.name); ok && fr.kind == kindHead {
				start = &Boundary{h.id.first - 1, h.id.prevTerm, h.id.base}
			} else if sp, _, ok := parseSpan(fr); ok && (sp.first == f.id.first || fr.pos == placedHeadBytes) {
				start = &Boundary{sp.first - 1, sp.term, sp.base}
			} else if fr.kind == kindCheckpoint && newest {
				if c, ok := parseCheckpoint(fr.body); ok {
					first = c.first
					out.Last = c.sum.last
					out.State = append([]byte{}, c.state...)
				}
			}
		})
		if f.id.first == first {
			out.Start = start
		}
	}
	return out, err
}
