package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/mutant"
)

// A transaction commits offsets as a transactional batch in the shard's log. The offsets are staged until the
// transaction's marker follows. If several records have the same key, the last record in the log wins, whatever the
// order of their markers. Log compaction has the same rule, so it never changes the result.

// TransactionalLog is a Log that accepts transactional batches and markers.
type TransactionalLog interface {
	// AppendVerified is like Append. verifiedMS is the value for partition.Append.VerifiedMS.
	AppendVerified(batch []byte, verifiedMS int64, done func(base ids.Offset, err error)) error
}

var errNoTransactions = errors.New("the log of the consumer groups does not support transactions")

// stagedOffset is an offset whose transaction has not ended.
type stagedOffset struct {
	producer ids.ProducerID
	*offset
}

// stagedKey identifies the staged offsets of a group for one partition.
type stagedKey struct {
	group *group
	at    topicPartition
}

// CommitInTransaction answers a TxnOffsetCommit request, whose fields are passed in an OffsetCommit request. verifiedMS
// is the start of the transaction, which the transaction coordinator has confirmed.
func (s *Shard) CommitInTransaction(ctx context.Context, req *kmsg.OffsetCommitRequest, producer ids.ProducerID,
	epoch int16, verifiedMS int64) *kmsg.OffsetCommitResponse {
	w := newBatch(s.cfg.NowMS())
	w.producer = producer
	w.epoch = epoch
	w.verifiedMS = verifiedMS
	return s.answerCommit(ctx, req, w)
}

// transactionCommitter is like committer, for a commit in a transaction. A producer that does not name a member may
// always commit. Source: KIP-447, and Kafka's OffsetMetadataManager.validateTransactionalOffsetCommit.
func (s *Shard) transactionCommitter(req *kmsg.OffsetCommitRequest) (*group, int16) {
	g := s.groups[req.Group]
	noMembers := g == nil || g.vacant()
	anonymous := req.MemberID == "" && req.InstanceID == nil
	switch {
	case len(req.Group) > stringBytesMax:
		return nil, codeInvalidGroup
	case s.state != nil:
		return nil, CodeOf(s.state)
	case req.Generation < 0 && (noMembers || anonymous), mutant.Zombies.On():
		return g, codeNone
	case g == nil:
		return nil, codeIllegalGeneration
	case len(g.consumers) > 0:
		_, code := g.checkMember(req.MemberID, req.Generation)
		if code == codeStaleMemberEpoch {
			code = codeIllegalGeneration
		}
		return g, code
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if code == codeNone {
		m.lastSeen = time.Now()
	}
	return g, code
}

// appendStaged submits the offsets of a transaction. mu must be held.
func (s *Shard) appendStaged(g *group, w *batch, list map[topicPartition]*offset, done func(error)) error {
	s.transactional = true
	err := s.append(w, func(_ ids.Offset, err error) {
		for at, o := range list {
			if err == nil {
				s.stage(g, at, stagedOffset{w.producer, o})
			}
		}
		g.staging--
		s.schedule(g)
		done(err)
	})
	if err == nil {
		g.staging++
	}
	return err
}

// stage adds an offset that is in the log to its transaction.
func (s *Shard) stage(g *group, at topicPartition, o stagedOffset) {
	own := func(old stagedOffset) bool { return old.producer == o.producer }
	s.setStaged(g, at, append(slices.DeleteFunc(slices.Clone(g.staged[at]), own), o))
	if s.stagedIn[o.producer] == nil {
		put(&s.stagedIn, o.producer, map[stagedKey]bool{})
	}
	s.stagedIn[o.producer][stagedKey{g, at}] = true
}

// setStaged replaces the staged offsets of a partition.
func (s *Shard) setStaged(g *group, at topicPartition, list []stagedOffset) {
	for _, o := range g.staged[at] {
		s.cfg.OffsetMemory.Charge(-stagedBytes - o.size())
	}
	for _, o := range list {
		s.cfg.OffsetMemory.Charge(stagedBytes + o.size())
	}
	if len(list) > 0 {
		put(&g.staged, at, list)
		return
	}
	delete(g.staged, at)
	release(&g.staged)
}

// EndTransaction submits a marker to the shard's log, and applies it to the staged offsets once it is committed. The
// returned function waits for the result.
func (s *Shard) EndTransaction(m partition.Marker) (wait func(context.Context) error) {
	done := make(chan error, 1)
	s.mu.Lock()
	s.transactional = true
	err := s.submit(m.Batch(), 0, func(base ids.Offset, err error) {
		if err == nil && base >= 0 { // a repeated marker is not stored, and ends nothing
			s.applyMarker(m)
		}
		done <- err
	})
	s.mu.Unlock()
	if err != nil {
		done <- err
	}
	return func(ctx context.Context) error {
		select {
		case err := <-done:
			return err
		case <-s.ctx.Done():
			return ErrLost
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// applyMarker commits or drops the staged offsets of a producer.
func (s *Shard) applyMarker(m partition.Marker) {
	for key := range s.stagedIn[m.Producer] {
		g, list := key.group, key.group.staged[key.at]
		switch i := slices.IndexFunc(list, func(o stagedOffset) bool { return o.producer == m.Producer }); {
		case i < 0:
		case m.Commit || mutant.AbortedOffsets.On():
			s.keep(g, list[i].offset)
			s.setStaged(g, key.at, list[i+1:])
		default:
			s.setStaged(g, key.at, slices.Concat(list[:i], list[i+1:]))
			s.prune(g)
		}
	}
	delete(s.stagedIn, m.Producer)
}

// StableOffsets is like Offsets, but answers UNSTABLE_OFFSET_COMMIT for each partition that has an offset in an open
// transaction. The new owner of the partition then waits for the outcome of that transaction.
func (s *Shard) StableOffsets(ctx context.Context, req *kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	return s.offsets(ctx, req, !mutant.UnstableOffsets.On())
}

// Batch returns a record batch with one record, for a Log. A nil value is a tombstone.
func Batch(nowMS int64, key, value []byte) []byte {
	w := newBatch(nowMS)
	w.add(key, value)
	return w.bytes()
}
