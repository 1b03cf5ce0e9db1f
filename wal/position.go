package wal

import "fmt"

// Position is a byte position in the whole history of a log. Later positions are greater.
type Position uint64

const positionOffsetBits = 32

func (p point) position() Position { return Position(p.seq<<positionOffsetBits | uint64(p.off)) }

func (p Position) point() point {
	return point{uint64(p >> positionOffsetBits), int64(p & (1<<positionOffsetBits - 1))}
}

func (p Position) String() string {
	return fmt.Sprintf("byte %d of segment %d", p.point().off, p.point().seq)
}

// Durable returns the position up to which the log is synced. No crash makes that position go back.
func (l *Log) Durable() Position { return Position(l.durable.Load()) }

// Lacked reports whether Open found the log without the bytes that precede p, where p is a result of Durable from
// before Open. The directory is then an older copy, or the disk has lost synced writes.
func (l *Log) Lacked(p Position) bool {
	for _, end := range l.endsAtOpen {
		if at := p.point(); end.seq >= at.seq { // an older copy may have continued in a new segment since
			return end.seq == at.seq && end.off < at.off
		}
	}
	return p != 0
}
