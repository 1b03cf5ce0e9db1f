package enginetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"dyno/engine/ids"
)

// Clients see a partition as an append-only list of batches:
//
//   - A produce appends a batch. If it is acknowledged, the batch is at the acknowledged offset. Otherwise it was
//     appended at some unknown time, at the offset where the final full read found it, or never if that read did not
//     find it.
//   - A latest request returns the end of the list.
//   - A fetch returns batches at their offsets. It may stop before the end of the list, because a follower may lag.
//
// A state is the newest batch with a pointer to its predecessor, so that states share their common prefix.
type logState struct {
	before *logState
	number int64
	base   ids.Offset
	end    ids.Offset
	hash   uint64
}

var partitionModel = porcupine.Model{
	Init: func() any { return &logState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, e := state.(*logState), input.(*Event)
		switch e.Kind {
		case Produced:
			if e.Offset != s.end {
				return false, s
			}
			return true, &logState{
				before: s, number: e.Value, base: s.end, end: s.end + ids.Offset(e.Records),
				hash: (s.hash ^ uint64(e.Value)) * 0x100000001b3,
			}
		case Told:
			return e.Offset == s.end, s
		default:
			return s.shows(e), s
		}
	},
	Equal: func(a, b any) bool {
		x, y := a.(*logState), b.(*logState)
		return x == y || x.end == y.end && x.number == y.number && x.hash == y.hash
	},
	Hash:              func(state any) uint64 { return state.(*logState).hash },
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", *input.(*Event)) },
}

// shows reports whether the log contains the batches that a fetch returned, at the same offsets.
func (s *logState) shows(e *Event) bool {
	if len(e.Values) == 0 {
		return true
	}
	for s.before != nil && s.end > e.Next {
		s = s.before
	}
	if s.end != e.Next {
		return false
	}
	for i := len(e.Values) - 1; i >= 0; i-- {
		if s.before == nil || s.number != e.Values[i] {
			return false
		}
		if i == 0 && s.base != e.Offset {
			return false
		}
		s = s.before
	}
	return true
}

// operations returns the history of one partition. Its last event reads the whole partition, so the outcome of each
// unacknowledged produce is known, although its time is not. Otherwise each such batch would double the checker's
// search space.
func operations(history []Event, p int) (list []porcupine.Operation) {
	records, found := map[int64]int32{}, map[int64]ids.Offset{}
	var last *Event
	for i := range history {
		if e := &history[i]; e.Partition == p {
			last = e
			if e.Kind == Produced {
				records[e.Value] = e.Records
			}
		}
	}
	if last == nil {
		return nil
	}
	end := ids.Offset(0)
	for _, v := range last.Values {
		found[v] = end
		end += ids.Offset(records[v])
	}
	for i := range history {
		e := history[i]
		if e.Partition != p {
			continue
		}
		returns := int64(2*e.End + 1)
		if e.End == 0 {
			base, ok := found[e.Value]
			if !ok {
				continue
			}
			e.Offset, returns = base, int64(2*last.End+1)
		}
		list = append(list,
			porcupine.Operation{ClientId: e.Client, Input: &e, Call: int64(2 * e.Start), Return: returns})
	}
	return list
}

// allAcksAll reports whether all producers of a partition use acks=all. Writes with acks=1 are not linearizable.
func allAcksAll(p int) bool { return p%4 != 3 }

// linearizable checks the clients' history of a run against the model, and returns the number of operations checked.
func linearizable(t *testing.T, r *SimResult, partitions int) (n int) {
	t.Helper()
	for p := range partitions {
		if !allAcksAll(p) {
			continue
		}
		ops := operations(r.History, p)
		n += len(ops)
		if res := porcupine.CheckOperationsTimeout(partitionModel, ops, time.Minute); res != porcupine.Ok {
			t.Errorf("p%d: a history of %d operations is not linearizable: %s", p, len(ops), res)
		}
	}
	return n
}

// TestModelNotices checks that the model rejects a history in which one response was altered.
func TestModelNotices(t *testing.T) {
	r := play(t, SimConfig{Seed: 100, Operations: 600})
	check := func() porcupine.CheckResult {
		return porcupine.CheckOperationsTimeout(partitionModel, operations(r.History, 0), time.Minute)
	}
	if res := check(); res != porcupine.Ok {
		t.Fatalf("unaltered history: %s", res)
	}
	for kind, what := range map[EventKind]string{Produced: "an offset", Fetched: "a batch", Told: "an end"} {
		i := len(r.History) - 1
		for ; r.History[i].Partition != 0 || r.History[i].Kind != kind || r.History[i].End == 0 ||
			kind == Fetched && len(r.History[i].Values) == 0; i-- {
		}
		was := r.History[i]
		switch kind {
		case Fetched:
			r.History[i].Values = append([]int64{-1}, was.Values[1:]...)
		case Told: // make it very stale; one batch earlier could still be valid
			r.History[i].Offset = 0
		default:
			r.History[i].Offset--
		}
		if res := check(); res != porcupine.Illegal {
			t.Errorf("%s changed in %+v: %s", what, was, res)
		}
		r.History[i] = was
	}
}
