package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/internal/problem"
	"dyno/wal"
)

// A node that was rolled back (rollbackdetection.go) records that fact in meta.json and starts again. It has forgotten
// votes and acknowledgements, so it rejoins like a node that has lost its WAL (rejoin.go). It keeps its replicas
// instead if the cluster cannot do without them:
//
//   - A partition has no majority without the node, for example because it has one replica.
//   - All nodes answer, but one of them was rolled back too, or they do not readmit the node. That happens if a whole
//     cluster is restored from snapshots.
//
// Each kept replica gets a floor from the logs of the other nodes. It starts above their terms, so that it cannot vote
// twice in one term, and it votes as if it had the most up-to-date of their logs (replica.Config.Floor).

const (
	// readmissionTimeout is how long a rolled-back node waits for its readmission while all nodes answer.
	readmissionTimeout = 10 * time.Second
	rolledBackSubject  = "data directory"
)

// errKeepReplicas ends the wait for a readmission.
var errKeepReplicas = errors.New("the node keeps its replicas")

type floors = map[ids.GroupID]multiraft.Floor

// RecordRollback is called after a failed start. If the start has found a rollback, RecordRollback records the rollback
// and returns true, and the caller starts the node again. A single node cannot get the missing data back, so it
// continues only if acceptLoss is set.
func (m *Manager) RecordRollback(acceptLoss bool) (again bool, err error) {
	m.witness.mu.Lock()
	found := m.witness.found
	m.witness.mu.Unlock()
	if found == nil {
		return false, nil
	}
	if m.Peers == nil && !acceptLoss {
		return false, fmt.Errorf("%w: restore the whole directory from one copy, or delete %s to start without the "+
			"newest records", datadir.ErrWiped, path.Join(m.Dir.Path, marksFile))
	}
	err = m.Dir.Update(func(meta *datadir.Meta) { meta.Loss = found })
	return err == nil, err
}

// serveTestimony answers a Hello request that carries a testimony.
func (m *Manager) serveTestimony(h admin.Hello) *admin.Testimony {
	m.checkTestimony(h.Node, h.Testimony)
	t := m.testimony(h.Node)
	t.GivenUp = m.hasGivenUp(h)
	m.witness.mu.Lock()
	log := m.witness.log
	m.witness.mu.Unlock()
	if !h.Testimony.RolledBack || log == nil {
		return t
	}
	for _, b := range m.Meta.Image().Brokers() {
		if !b.Awaited() {
			t.Nodes = append(t.Nodes, b.Node)
		}
	}
	for _, stream := range log.Streams() {
		info, _ := log.Info(stream)
		t.Logs = append(t.Logs, admin.LogState{Group: ids.GroupID(stream), Term: ids.Term(info.State.Term),
			Last: ids.LogIndex(info.Last), LastTerm: ids.Term(info.LastTerm)})
	}
	return t
}

// survey is what a rolled-back node has learned from the other nodes while it waits for its readmission.
type survey struct {
	*Manager
	nodes         []ids.NodeID // the nodes of the cluster, once another node has listed them
	floors        floors
	silent        []ids.NodeID // the nodes that have not answered
	others        bool         // another node was rolled back too
	completeSince time.Time    // since when all nodes answer; zero if a node does not answer
}

// update asks all nodes for their logs. It returns true if the node must keep its replicas.
func (s *survey) update(ctx context.Context) (keep bool) {
	answered, others := []ids.NodeID{s.Dir.Node}, false
	s.floors = floors{}
	s.witness.mu.Lock()
	seen := slices.Collect(maps.Keys(s.witness.marks))
	s.witness.mu.Unlock()
	asked := s.contacts(slices.Concat(s.nodes, seen, []ids.NodeID{s.Dir.Meta().Loss.Witness})...)
	for _, a := range s.exchangeTestimony(ctx, asked) {
		if a.err != nil || a.Testimony == nil {
			continue
		}
		answered, others = append(answered, a.node), others || a.Testimony.RolledBack
		s.nodes = slices.Compact(slices.Sorted(slices.Values(append(s.nodes, a.Testimony.Nodes...))))
		for _, l := range a.Testimony.Logs {
			f := s.floors[l.Group]
			if end := (replica.LogEnd{Term: l.LastTerm, Index: l.Last}); f.End.Before(end) {
				f.End = end
			}
			f.Term = max(f.Term, l.Term, l.LastTerm)
			s.floors[l.Group] = f
		}
	}
	if len(s.nodes) > 0 {
		asked = s.nodes
	}
	s.others = others
	s.silent = slices.DeleteFunc(slices.Clone(asked), func(id ids.NodeID) bool { return slices.Contains(answered, id) })
	if len(s.silent) > 0 {
		s.completeSince = time.Time{}
		return false
	}
	if s.completeSince.IsZero() {
		s.completeSince = time.Now()
	}
	return others || len(answered) == 1 || time.Since(s.completeSince) >= readmissionTimeout
}

// rejoinRolledBack is Rejoin for a node that was rolled back.
func (m *Manager) rejoinRolledBack() (reopen bool, err error) {
	cause, s := errors.New(m.Dir.Meta().Loss.Cause), &survey{Manager: m}
	problem.Raise(m.Log, problem.FilesLost, rolledBackSubject, cause)
	outcome := "the node keeps its replicas, and has lost the newest records that no other node has"
	if m.Peers != nil {
		reopen, err = m.rejoin(false, cause, s.update)
		if refusal, ok := errors.AsType[*lastCopyError](err); ok {
			s.update(m.Life.Context()) // the first survey may have listed further nodes
			outcome += fmt.Sprintf(" (%v)", refusal.cause)
		} else if !errors.Is(err, errKeepReplicas) {
			problem.Clear(m.Log, problem.FilesLost, rolledBackSubject)
			return reopen, err
		}
	}
	m.floors.Store(&s.floors)
	if !s.others { // two replicas that abstain would block each other
		m.unsurveyed = s.silent
	}
	problem.Raise(m.Log, problem.FilesLost, rolledBackSubject, fmt.Errorf("%w; %s", cause, outcome))
	return false, nil
}

// raiseFloors covers the logs of the nodes that have not answered the survey. A replica that shares a partition with
// such a node abstains until the other replicas have elected a leader in a new term. With only two replicas, the other
// replica has all committed entries and must agree to each leader anyway. The metadata must be up to date.
func (m *Manager) raiseFloors() {
	if len(m.unsurveyed) == 0 {
		return
	}
	raised := maps.Clone(*m.floors.Load())
	for _, t := range m.Meta.Image().Topics() {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			unknown := slices.ContainsFunc(m.unsurveyed, func(n ids.NodeID) bool { return p.On(n) != 0 })
			if unknown && len(p.Lost) == 0 && len(p.Replicas)-max(len(p.Adding), len(p.Removing)) > 2 {
				term := raised[p.Group].Term
				raised[p.Group] = multiraft.Floor{Term: term, End: replica.LogEnd{Term: term + 1}}
			}
		}
	}
	m.floors.Store(&raised)
}

// Floor is the value for multiraft.Config.Floor.
func (m *Manager) Floor(g ids.GroupID) (floor multiraft.Floor, ok bool) {
	if all := m.floors.Load(); all != nil && m.Dir.Meta().RolledBack() {
		floor, ok = (*all)[g]
	}
	return floor, ok
}

// finishCatchUp removes the record of a rollback once all kept replicas have reached their floors.
func (m *Manager) finishCatchUp(log *wal.Log) {
	if !m.Dir.Meta().RolledBack() {
		return
	}
	for g, floor := range *m.floors.Load() {
		info, _ := log.Info(uint64(g))
		end := replica.LogEnd{Term: ids.Term(info.LastTerm), Index: ids.LogIndex(info.Last)}
		if end.Before(floor.End) && m.Hosts(g) {
			return
		}
	}
	problem.Attempt(m.Log, problem.TaskFailing, "record the end of a rollback",
		m.Dir.Update(func(meta *datadir.Meta) { meta.Loss = nil }))
}
