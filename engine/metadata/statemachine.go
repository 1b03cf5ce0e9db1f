package metadata

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// RememberedMax is the number of recent request ids that are kept for deduplication.
const RememberedMax = 4096

// appliedRequest is the id and the outcome of an applied request.
type appliedRequest struct {
	ID     RequestID      `json:"id"`
	Code   Code           `json:"code,omitempty"`
	First  ids.ProducerID `json:"first,omitempty"`
	detail string         // extra error text for the proposer; not stored in snapshots
}

// Config configures a State.
type Config struct {
	// OnChange receives all changes in order, once for each batch of applied entries, after they are visible through
	// State.Image. It is called on the group's worker goroutine and must not block. During a replay it receives the
	// whole history, including deletions. It may be nil.
	OnChange func(*Image, []Change)
	// BytesMax limits the growth of Image.Bytes while this replica leads. 0 means no limit.
	BytesMax int64
}

// State is the metadata state machine of one node. It implements replica.StateMachine. Any goroutine may call Image,
// Applied, Await and Prepare. Only the group's worker may call the other methods.
type State struct {
	onChange func(*Image, []Change)
	image    atomic.Pointer[Image]

	// Only the Raft group's worker goroutine uses these fields.
	ring   [RememberedMax]appliedRequest // ring[n%RememberedMax] is the n-th request applied
	count  uint64                        // requests ever added to ring; only the last RememberedMax are kept
	byID   map[RequestID]uint64          // maps the id of each request in ring to its number n
	counts Counts
	budget budget

	mu      sync.Mutex // guards waiters
	waiters []waiter
}

// waiter represents a goroutine that waits until the log entry at some index has been applied.
type waiter struct {
	index ids.LogIndex
	done  chan struct{} // closed by State.publish
}

// Counts holds how many records a State has processed since it was created, by outcome.
type Counts struct {
	Applied  uint64 // records that succeeded, whether or not they changed anything
	Refused  uint64 // records that were rejected with an error
	Repeated uint64 // duplicates of records that were already applied
}

var _ replica.StateMachine = (*State)(nil)

// New returns an empty State, to which no entry has been applied.
func New(c Config) *State {
	s := &State{onChange: c.OnChange, byID: make(map[RequestID]uint64)}
	s.budget = budget{max: c.BytesMax, inFlight: map[RequestID]int64{}}
	s.image.Store(emptyImage())
	return s
}

// Image returns the image as of the last applied entry.
func (s *State) Image() *Image { return s.image.Load() }

// Applied returns the index of the last applied entry.
func (s *State) Applied() ids.LogIndex { return s.Image().Index }

// publish makes m the current image and wakes the waiters whose index it has reached.
func (s *State) publish(m *Image) {
	s.image.Store(m)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiters = slices.DeleteFunc(s.waiters, func(w waiter) bool {
		if w.index > m.Index {
			return false
		}
		close(w.done)
		return true
	})
}

// Await blocks until this node has applied the entry at index, or until ctx is done.
func (s *State) Await(ctx context.Context, index ids.LogIndex) error {
	w := waiter{index, make(chan struct{})}
	s.mu.Lock()
	if s.Applied() >= index { // checked under mu, so that a later publish sees the waiter
		s.mu.Unlock()
		return nil
	}
	s.waiters = append(s.waiters, w)
	s.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waiters = slices.DeleteFunc(s.waiters, func(o waiter) bool { return o.done == w.done })
		return fmt.Errorf("stopped waiting for metadata entry %d: %w", index, context.Cause(ctx))
	}
}

// Counts returns the counters. Only the group's worker may call it.
func (s *State) Counts() Counts { return s.counts }

// Stamp rejects a Raft proposal if its record is invalid, if some node of the cluster would be unable to read the
// record, if the record exceeds the budget, or if the proposal is restricted to another term. Stamp does not modify
// p. It leaves all other checks that depend on the state to Apply.
func (s *State) Stamp(term ids.Term, _ int64, p *replica.Proposal) error {
	w, pending := p.Waiter.(*Pending)
	if pending && w.OnlyTerm != 0 && w.OnlyTerm != term {
		return replica.ErrNotLeader
	}
	_, _, r, err := Decode(p.Data)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidRecord, err)
	}
	if err := validate(r); err != nil {
		return err
	}
	if err := s.Image().Allows(r); err != nil || !pending {
		return err
	}
	return s.admit(w, r)
}

// Unstamp does nothing, because Pending.Proposed releases the room that Stamp has reserved.
func (s *State) Unstamp(int) {}

// Lead does nothing, because Apply is the same on leaders and followers.
func (s *State) Lead(ids.Term) {}

// Follow does nothing, for the same reason as Unstamp.
func (s *State) Follow() {}

// Apply applies entries and publishes one new image for all of them. If an entry cannot be decoded, Apply fails with
// ErrNewer or ErrCorrupt and the group stops, because skipping the entry would make this replica diverge. The entries
// before the failed one are still published.
func (s *State) Apply(entries []replica.Entry) error {
	d := newDraft(s.Image())
	err := s.applyAll(d, entries)
	s.publish(d.Image)
	if len(d.changes) > 0 && s.onChange != nil {
		s.onChange(d.Image, d.changes)
	}
	return err
}

func (s *State) applyAll(d *draft, entries []replica.Entry) error {
	for _, e := range entries {
		if e.Index != d.Index+1 {
			panic(fmt.Sprintf("BUG: metadata entry %d applied after %d", e.Index, d.Index))
		}
		if len(e.Data) > 0 {
			id, atMS, r, err := Decode(e.Data)
			if err != nil {
				return fmt.Errorf("apply metadata entry %d: %w", e.Index, err)
			}
			d.Index = e.Index
			s.applyOne(d, id, atMS, r)
		}
		d.Index = e.Index
	}
	return nil
}

func (s *State) applyOne(d *draft, id RequestID, atMS int64, r Record) {
	if _, done := s.byID[id]; done {
		s.counts.Repeated++
		return
	}
	out := refuse(ErrNoCluster, "%s", r.kind())
	if _, first := r.(*ClusterCreated); first || d.Cluster.ID != "" {
		out = r.apply(d, atMS)
	}
	if out.code == 0 {
		s.counts.Applied++
	} else {
		s.counts.Refused++
	}
	s.remember(appliedRequest{ID: id, Code: out.code, First: out.first, detail: out.detail})
}

// remember adds m to the ring buffer of recent requests, and evicts the oldest request if the buffer is full.
func (s *State) remember(m appliedRequest) {
	slot := &s.ring[s.count%RememberedMax]
	if s.count >= RememberedMax {
		delete(s.byID, slot.ID)
	}
	*slot = m
	s.byID[m.ID] = s.count
	s.count++
}

// recall returns the outcome of a recently applied request. The boolean is false if the request id is not cached.
func (s *State) recall(id RequestID) (appliedRequest, bool) {
	n, ok := s.byID[id]
	if !ok {
		return appliedRequest{}, false
	}
	return s.ring[n%RememberedMax], true
}

// Snapshot encodes the whole state as of the last applied entry. Equal states encode to equal bytes. Only the Raft
// group's worker goroutine may call Snapshot.
func (s *State) Snapshot() ([]byte, error) { return s.Freeze()() }

// Freeze is like Snapshot, but leaves the slow encoding to a function that any goroutine may call later.
func (s *State) Freeze() (encode func() ([]byte, error)) {
	m := s.Image()
	var kept []appliedRequest
	for n := s.count - min(s.count, RememberedMax); n < s.count; n++ {
		kept = append(kept, s.ring[n%RememberedMax])
	}
	return func() ([]byte, error) { return m.encode(kept) }
}

// Restore replaces the whole state with a snapshot and reports one ImageRestored to OnChange. It does not retain b. It
// fails with ErrNewer or ErrCorrupt, and then leaves the state unchanged. Once the group has started, only the group's
// worker may call Restore.
func (s *State) Restore(b []byte) error {
	m, kept, err := decodeImage(b)
	if err != nil {
		return err
	}
	s.count, s.byID = 0, make(map[RequestID]uint64, len(kept))
	for _, k := range kept {
		s.remember(k)
	}
	s.publish(m)
	if s.onChange != nil {
		s.onChange(m, []Change{{Kind: ImageRestored, Index: m.Index}})
	}
	return nil
}
