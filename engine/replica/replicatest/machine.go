// Package replicatest provides helpers for replica tests: a state machine that checks how it is called, a waiter that
// checks that it is notified only once, and a contract test for replica.Log.
package replicatest

import (
	"encoding/json"
	"fmt"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Machine is a state machine that records the data it applies. It panics if its caller violates the contract of
// replica.StateMachine. It is safe for concurrent use.
type Machine struct {
	// If the Refuse callback is set, Stamp rejects every proposal for which the callback returns an error. If the
	// Broken field is set, Apply returns that error. Set both fields before the machine is used, or inside Do.
	Refuse func(p *replica.Proposal) error
	Broken error
	// The Seen function, if set, is called for every applied entry.
	Seen func(e replica.Entry)
	// If HeadBytes is set, the machine reads only this many bytes of each entry.
	HeadBytes int

	mu      sync.Mutex // guards all fields
	applied ids.LogIndex
	data    []string
	stamped []string // proposals that Stamp has accepted but that are not yet applied
	term    ids.Term // term passed to Lead; 0 when not leading
	calls   []string
}

// NewMachine returns an empty machine.
func NewMachine() *Machine { return &Machine{} }

// Do runs f while holding the machine's lock.
func (s *Machine) Do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Data returns the applied data in order, without Raft's internal entries.
func (s *Machine) Data() (list []string) {
	s.Do(func() { list = append(list, s.data...) })
	return list
}

// Calls returns a list of the calls of Lead, Follow and Unstamp that the machine has received.
func (s *Machine) Calls() (list []string) {
	s.Do(func() { list = append(list, s.calls...) })
	return list
}

// Stamped returns the number of proposals that Stamp has accepted and that are not yet applied.
func (s *Machine) Stamped() (n int) {
	s.Do(func() { n = len(s.stamped) })
	return n
}

// Restart returns a copy of the machine as if it had been restarted from a checkpoint at its applied index.
func (s *Machine) Restart() *Machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Machine{Seen: s.Seen, applied: s.applied, data: append([]string(nil), s.data...)}
}

// Stamp implements replica.StateMachine.
func (s *Machine) Stamp(term ids.Term, _ int64, p *replica.Proposal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == 0 || s.term != term {
		panic(fmt.Sprintf("BUG: Stamp was called for term %d, but the machine leads term %d", term, s.term))
	}
	if s.Refuse != nil {
		if err := s.Refuse(p); err != nil {
			return err
		}
	}
	s.stamped = append(s.stamped, string(s.head(p.Data)))
	return nil
}

func (s *Machine) head(data []byte) []byte {
	if s.HeadBytes == 0 {
		return data
	}
	return data[:min(len(data), s.HeadBytes)]
}

// Unstamp implements replica.StateMachine.
func (s *Machine) Unstamp(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stamped = s.stamped[:len(s.stamped)-n]
	s.calls = append(s.calls, fmt.Sprint("unstamp ", n))
}

// Lead implements replica.StateMachine.
func (s *Machine) Lead(term ids.Term) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != 0 {
		panic(fmt.Sprintf("BUG: Lead was called for term %d, but the machine still leads term %d", term, s.term))
	}
	s.term = term
	s.calls = append(s.calls, fmt.Sprint("lead ", term))
}

// Follow implements replica.StateMachine.
func (s *Machine) Follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term, s.stamped = 0, nil
	s.calls = append(s.calls, "follow")
}

// Apply implements replica.StateMachine.
func (s *Machine) Apply(entries []replica.Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Broken != nil {
		return s.Broken
	}
	for _, e := range entries {
		if e.Index != s.applied+1 {
			panic(fmt.Sprintf("BUG: Apply got entry %d, but the applied index is %d", e.Index, s.applied))
		}
		s.applied, e.Data = e.Index, s.head(e.Data)
		if s.Seen != nil {
			s.Seen(e)
		}
		if len(e.Data) == 0 {
			continue
		}
		s.data = append(s.data, string(e.Data))
		if s.term != 0 {
			if len(s.stamped) == 0 || s.stamped[0] != string(e.Data) {
				panic(fmt.Sprintf("BUG: the leader applied %q, but the stamped proposals are %q", e.Data, s.stamped))
			}
			s.stamped = s.stamped[1:]
		}
	}
	return nil
}

// State returns the machine's state, encoded for Restore.
func (s *Machine) State() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, err := json.Marshal(state{s.applied, s.data})
	if err != nil {
		panic(err)
	}
	return b
}

type state struct {
	Applied ids.LogIndex
	Data    []string
}

// Restore implements replica.StateMachine.
func (s *Machine) Restore(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var st state
	if err := json.Unmarshal(b, &st); err != nil {
		return err
	}
	if s.term != 0 {
		panic("BUG: Restore was called on a leader")
	}
	s.applied, s.data = st.Applied, st.Data
	s.calls = append(s.calls, fmt.Sprint("restore ", st.Applied))
	return nil
}

// Applied implements replica.StateMachine.
func (s *Machine) Applied() ids.LogIndex {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied
}

// Waiter is a replica.Waiter for one proposal. It panics if it is notified twice.
type Waiter struct {
	done chan struct{} // closed by Proposed
	err  error         // valid once done is closed
	p    *replica.Proposal
}

// NewWaiter returns a waiter that has not been notified.
func NewWaiter() *Waiter { return &Waiter{done: make(chan struct{})} }

// Proposed implements replica.Waiter.
func (w *Waiter) Proposed(p *replica.Proposal, err error) {
	w.p, w.err = p, err
	close(w.done) // panics on a second call
}

// Done returns a channel that is closed when the waiter is notified.
func (w *Waiter) Done() <-chan struct{} { return w.done }

// Answered reports whether the waiter has been notified.
func (w *Waiter) Answered() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// Err waits until the proposal has completed and returns the proposal's error.
func (w *Waiter) Err() error {
	<-w.done
	return w.err
}

// Index waits until the proposal has completed and returns its log index, or 0 if none was assigned.
func (w *Waiter) Index() ids.LogIndex {
	<-w.done
	return w.p.Index
}
