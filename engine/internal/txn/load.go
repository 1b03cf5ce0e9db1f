package txn

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/partition"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/sleep"
)

// loadUntilDone retries the load until it succeeds. It returns false if the shard stops first.
func (s *Shard) loadUntilDone() bool {
	task := s.task("load the transactions")
	defer problem.Clear(s.cfg.Logger, problem.CoordinatorFailing, task)
	for err := s.load(); err != nil; err = s.load() {
		if s.Stopped() || coordinator.CodeOf(err) == int16(NotCoordinator) {
			s.cancel()
			return false
		}
		s.cfg.Logger.Error("failed to load transactions; will retry", "err", err)
		problem.Attempt(s.cfg.Logger, problem.CoordinatorFailing, task, err)
		if !sleep.For(s.ctx, timeoutInterval) {
			return false
		}
	}
	return true
}

// load reads the states from the log, and resumes the open transactions.
func (s *Shard) load() error {
	if s.cfg.Barrier && s.await(s.ctx, s.append("", nil)) != OK { // no client can use the empty id
		return coordinator.ErrLost
	}
	values := map[string][]byte{}
	err := coordinator.Replay(s.ctx, s.cfg.Log, func(b []byte) error {
		if _, isMarker := partition.ParseMarker(b); isMarker {
			return nil
		}
		return partition.EachRecord(b, func(r *partition.Record) {
			if r.Value == nil {
				delete(values, string(r.Key))
			} else {
				values[string(r.Key)] = slices.Clone(r.Value)
			}
		})
	})
	if err != nil {
		return err
	}
	entries := make(map[string]*entry, len(values))
	for id, value := range values {
		e := new(entry)
		err := json.Unmarshal(value, &e.State)
		incomplete := e.Phase == "" || e.ending() && e.Marker == nil
		if err != nil || incomplete {
			return fmt.Errorf("the record with the key %.100q is not the state of a transaction; if the topic holds "+
				"your own data, copy the topic and delete it", id)
		}
		entries[id], values[id] = e, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries, s.loaded = entries, true
	for id, e := range entries {
		s.cfg.IDMemory.Charge(idBytes + len(id))
		s.cfg.OpenMemory.Charge(topicsSize(e.Topics))
		if !e.Open() || s.Stopped() {
			continue
		}
		if e.ending() && mutant.ForgetMarkers.On() {
			e.Topics = nil
		}
		s.open[id] = e
		if e.ending() {
			s.startEnding(id, e)
			continue
		}
		left := min(e.StartMS+int64(e.TimeoutMS)-s.cfg.NowMS(), int64(e.TimeoutMS))
		e.deadline = time.Now().Add(time.Duration(left) * time.Millisecond)
	}
	s.cfg.IDMemory.Activate()
	s.cfg.OpenMemory.Activate()
	return nil
}
