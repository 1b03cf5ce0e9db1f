package loadgen

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"sync"

	"dyno/loadgen/internal/proof"
)

// With agents, the process that verifies a partition is not the only process that wrote to it. After the load, each
// agent therefore sends every other agent the outcomes of the records that it wrote to that agent's partitions. The
// coordinator relays these ledgers in small pieces, so its memory does not depend on their size.

// ledgerKey identifies the records that one producer wrote to one partition.
type ledgerKey struct {
	Producer int
	Index    int32
}

// importedLedgers holds the state of the transfer on an agent.
type importedLedgers struct {
	outgoing []byte // the rest of the ledgers for one other agent; only one exportStep runs at a time

	mu       sync.Mutex
	incoming map[int][]byte                 // guarded by mu; the pieces received so far, by agent
	all      map[ledgerKey]*proof.Partition // guarded by mu until the transfer has finished
}

// relayLedgers copies the ledgers between all agents.
func (s *session) relayLedgers(ctx context.Context) error {
	return s.crew.each(ctx, func(ctx context.Context, from *member) error {
		for _, to := range s.crew.members {
			for first, more := true, to != from; more; first = false {
				reply, err := from.apply(ctx, exportStep{For: to.part.Index, First: first})
				if err != nil {
					return err
				}
				piece := reply.([]byte)
				more = len(piece) == pieceBytes
				if _, err := to.apply(ctx, importStep{From: from.part.Index, Piece: piece, More: more}); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// exportStep returns the next piece of the ledgers that another agent needs, as a []byte. The last piece is shorter
// than pieceBytes.
type exportStep struct {
	For   int
	First bool
}

func (e exportStep) apply(_ context.Context, l *load) (any, error) {
	if e.First {
		needed := map[ledgerKey]*proof.Partition{}
		for _, p := range l.producers {
			for i := range p.partitions {
				if ledger := &p.ledger.Parts[i]; ledger.Sent() > 0 && l.verifierOf(p.first+i) == e.For {
					needed[ledgerKey{int(p.id), p.first + i}] = ledger
				}
			}
		}
		var b bytes.Buffer
		if err := gob.NewEncoder(&b).Encode(needed); err != nil {
			return nil, fmt.Errorf("failed to encode the ledgers: %w", err)
		}
		l.ledgers.outgoing = b.Bytes()
	}
	piece := l.ledgers.outgoing[:min(len(l.ledgers.outgoing), pieceBytes)]
	l.ledgers.outgoing = l.ledgers.outgoing[len(piece):]
	return piece, nil
}

// importStep delivers a piece of another agent's ledgers.
type importStep struct {
	From  int
	Piece []byte
	More  bool
}

func (i importStep) apply(_ context.Context, l *load) (any, error) {
	in := &l.ledgers
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.incoming == nil {
		in.incoming, in.all = map[int][]byte{}, map[ledgerKey]*proof.Partition{}
	}
	in.incoming[i.From] = append(in.incoming[i.From], i.Piece...)
	if i.More {
		return nil, nil
	}
	defer delete(in.incoming, i.From)
	if err := gob.NewDecoder(bytes.NewReader(in.incoming[i.From])).Decode(&in.all); err != nil { // adds to the map
		return nil, fmt.Errorf("failed to decode the ledgers: %w", err)
	}
	return nil, nil
}
