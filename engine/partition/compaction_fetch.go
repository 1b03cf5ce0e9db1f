package partition

import (
	"fmt"
	"slices"
	"sync"
	"weak"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// A carrier can only be read whole, but a consumer's size limits may leave room for only a part of it. Such a piece is
// split over several responses. Two rules keep the node from reading much more than it sends:
//
//   - A response loads at most one piece that does not fit. Its other partitions wait for a later response. Refusing
//     all such pieces would starve a consumer whose limit per partition is smaller than a piece.
//   - A split piece stays in a cache until the consumer has received the rest of it.

// readPiece adds the batches of a piece without original batches to res, and reports whether it has reached the end of
// the piece.
func (p *Partition) readPiece(g *generation, at piece, args ReadArgs, limit ids.Offset, res *ReadResult) (bool, error) {
	if at.empty() {
		return true, nil
	}
	var body []byte
	var err error
	response := args.Buffers // nil unless a consumer reads
	if response != nil {
		body = splitPieces.take(g, at.index)
	}
	if body == nil {
		if response != nil && int64(args.MaxBytes-res.Bytes) < at.bytes {
			if response.split && !args.One {
				return false, nil
			}
			response.split = true
		}
		if body, err = p.readLiveBody(g, at.index, at.end); err != nil {
			return false, err
		}
	}
	full, before := false, len(res.Batches)
	err = eachInBody(body, at, args.Offset, func(b []byte, _ int64) bool {
		tooLarge := res.Bytes+len(b) > args.MaxBytes && (!args.One || res.Bytes > 0)
		full = baseOffset(b) >= limit || tooLarge
		if !full {
			res.Batches, res.Bytes = append(res.Batches, b), res.Bytes+len(b)
		}
		return !full
	})
	if int64(res.Bytes) < at.bytes/2 { // A small response must not keep the whole piece in memory.
		for i := before; i < len(res.Batches); i++ {
			res.Batches[i] = slices.Clone(res.Batches[i])
		}
	}
	if full && response != nil {
		splitPieces.put(g, at.index, body)
	}
	return !full, err
}

// splitPieces is shared by all partitions, so that its size does not depend on the number of partitions or consumers.
var splitPieces pieceCache

const (
	cachedPiecesMax     = 256
	cachedPieceBytesMax = 8 << 20
)

// pieceCache holds the bodies of carriers, and evicts the oldest body first. It is safe for concurrent use.
type pieceCache struct {
	mu    sync.Mutex
	list  []cachedPiece
	bytes int
}

type cachedPiece struct {
	of    weak.Pointer[generation] // identifies the replica too; the cache must not keep a generation alive
	index ids.LogIndex
	body  []byte
}

// PieceCacheBytes returns the size and the budget of the process's cache for partly fetched compacted records.
func PieceCacheBytes() (bytes, budgetBytes int64) {
	splitPieces.mu.Lock()
	defer splitPieces.mu.Unlock()
	return int64(splitPieces.bytes), cachedPieceBytesMax
}

// take removes a body from the cache and returns it. It returns nil if the body is not cached.
func (c *pieceCache) take(g *generation, index ids.LogIndex) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, cached := range c.list {
		if cached.index == index && cached.of.Value() == g {
			c.remove(i)
			return cached.body
		}
	}
	return nil
}

func (c *pieceCache) put(g *generation, index ids.LogIndex, body []byte) {
	if len(body) > cachedPieceBytesMax/2 { // such a piece is a single batch, which is never split
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.list) - 1; i >= 0; i-- {
		if c.list[i].of.Value() == nil { // the consumer has left, and nobody can ask for the body any more
			c.remove(i)
		}
	}
	for len(c.list) == cachedPiecesMax || c.bytes+len(body) > cachedPieceBytesMax {
		c.remove(0)
	}
	c.list = append(c.list, cachedPiece{weak.Make(g), index, body})
	c.bytes += len(body)
}

func (c *pieceCache) remove(i int) {
	c.bytes -= len(c.list[i].body)
	c.list = slices.Delete(c.list, i, i+1)
}

// readBelowHorizon reads compacted offsets. passed means that the read must continue at the horizon.
func (p *Partition) readBelowHorizon(g *generation, args ReadArgs, limit ids.Offset, res *ReadResult) (passed bool,
	err error) {
	passed, err = p.readCleaned(g, args, limit, res)
	if passed && err == nil && g.horizon >= limit { // a forced recovery has lost the end
		b, _ := Gap(args.Offset, limit)
		res.Batches, res.Bytes = [][]byte{b}, len(b)
		return false, nil
	}
	return passed, err
}

// errMoved means that retention or compaction has passed the offsets of a read.
var errMoved = fmt.Errorf("%w: the offsets were cleaned or deleted during the read", replica.ErrUnavailable)
