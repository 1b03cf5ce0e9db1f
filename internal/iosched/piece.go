package iosched

import "math"

// This file bounds the work that a commit can find in the disk's queue.

// loadPieces is the number of pieces that may be loading at a time.
const loadPieces = 8

// Piece returns the most bytes that the class should write in one operation. The result is a multiple of 4 KiB.
func (s *Scheduler) Piece(c Class) int64 { return s.piece(c, write) }

// ReadPiece is Piece for reading.
func (s *Scheduler) ReadPiece(c Class) int64 { return s.piece(c, read) }

func (s *Scheduler) piece(c Class, a access) int64 {
	if s == nil {
		return math.MaxInt32 + 1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.exempt(c, s.now()) {
		return math.MaxInt32 + 1
	}
	return s.pieceBytes(c, a)
}

func (s *Scheduler) pieceBytes(c Class, a access) int64 {
	rate := s.limit.rate
	if a == read {
		rate = s.limit.withReads()
	}
	// A piece that is shorter than the disk's latency would leave work in order far below any limit.
	length := max(pieceTime, s.latencies[Commit][0].usual)
	least := float64(pieceBytesMin)
	if s.neighbor.trial && !c.Idle() {
		length = max(length, transferMax)
		least = frameBytesMin
	}
	return int64(min(max(rate*length.Seconds(), s.opBytes, least), pieceBytesMax)) / pageBytes * pageBytes
}

// WaitLoad is WaitRead for a read that the caller only starts. If it returns true, the disk's queue is long enough: the
// caller must wait for the end of this read, and then call Loaded.
//
// Without that bound, a disk that limits reads separately would queue them for seconds, because no commit stalls. A
// commit can still depend on that queue, when the file system reads its metadata while it holds its journal open.
func (s *Scheduler) WaitLoad(c Class, bytes, ops int64) (await bool) {
	if s == nil {
		return false
	}
	s.WaitRead(c, bytes, ops)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.exempt(c, s.now()) {
		return false
	}
	s.loading += int64(s.cost(bytes, ops))
	return s.loading >= loadPieces*s.pieceBytes(c, read)
}

// Loaded reports that a read from WaitLoad has ended. A disk works roughly in order, so earlier reads have ended too.
func (s *Scheduler) Loaded() { s.update(func() { s.loading = 0 }) }
