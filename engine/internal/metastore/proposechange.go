package metastore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

const (
	// The pause between two attempts to submit a change starts at retryMin and doubles up to retryMax.
	retryMin = 10 * time.Millisecond
	retryMax = 250 * time.Millisecond
	// forwardTimeout bounds one attempt to forward a change, because a machine that is switched off never answers.
	forwardTimeout = 2 * time.Second
	// attemptsBeforeSearch is the number of failed attempts (about two seconds) after which every second attempt goes
	// to one of the other nodes in turn. The search is needed because a removed replica never learns of a new leader.
	attemptsBeforeSearch = 12
)

// ErrDeposed means that a change was restricted to one term, and this node is no longer the controller in that term.
var ErrDeposed = errors.New("this node is no longer the controller")

// Change submits a metadata record to the controller and waits until this node has applied the record. It retries until
// ctx ends.
func (s *Store) Change(ctx context.Context, r metadata.Record) (metadata.Result, error) {
	return s.submit(ctx, r, s.sendToLeader, s.Await)
}

// ChangeNoWait is like Change, but returns as soon as the controller has applied the record.
func (s *Store) ChangeNoWait(ctx context.Context, r metadata.Record) (metadata.Result, error) {
	return s.submit(ctx, r, s.sendToLeader, func(context.Context, ids.LogIndex) error { return nil })
}

// ChangeInTerm is like Change, for a decision that this node made as the controller of a term. A later controller may
// decide differently, so the record is appended in that term or not at all. Error: ErrDeposed.
func (s *Store) ChangeInTerm(ctx context.Context, term ids.Term, r metadata.Record) error {
	_, err := s.submit(ctx, r, func(ctx context.Context, c admin.Change, _ int) (metadata.Result, error) {
		res, err := s.propose(ctx, c, term)
		if errors.Is(err, replica.ErrNotLeader) {
			err = ErrDeposed
		}
		return res, err
	}, s.Await)
	return err
}

// submit retries the send callback until it succeeds or fails permanently. After each success it calls the await
// callback.
func (s *Store) submit(
	ctx context.Context, r metadata.Record,
	send func(ctx context.Context, c admin.Change, attempt int) (metadata.Result, error),
	await func(context.Context, ids.LogIndex) error,
) (metadata.Result, error) {
	var id metadata.RequestID
	_, _ = rand.Read(id[:]) // never fails; see crypto/rand
	p, err := s.Prepare(id, s.cfg.Now().UnixMilli(), r)
	if err != nil {
		return metadata.Result{}, err
	}
	c := admin.Change{Record: p.Data, Reserve: usesReserve(r)}
	for attempt, pause := 0, retryMin; ; attempt, pause = attempt+1, min(2*pause, retryMax) {
		res, err := send(ctx, c, attempt)
		if err == nil {
			err = await(ctx, res.Index)
		}
		s.NoteLimit(err)
		if err == nil || !s.retryable(err) {
			return res, err
		}
		if err := s.CheckMember(s.Image()); err != nil { // the node may have been removed while it was the leader
			return res, err
		}
		select {
		case <-time.After(pause):
		case <-s.closed:
			return res, replica.ErrStopped
		case <-ctx.Done():
			// err is not wrapped, because it describes only the last attempt. The outcome of the change is unknown.
			return res, fmt.Errorf("%w: metadata change failed: %v", replica.ErrTimeout, err)
		}
	}
}

// NoteLimit reports a problem if err says that a change has reached a limit. The client of an automatic creation of a
// topic gets only the error code, so the operator needs the message.
func (s *Store) NoteLimit(err error) {
	if errors.Is(err, metadata.ErrTooMany) {
		problem.Note(s.cfg.Log, problem.LimitReached, "metadata", err)
	}
}

// usesReserve reports whether r may use the space that the WAL reserves for a full disk. This is allowed for records
// that free space, records that a node needs in order to start, records that take load off a node or revoke a right,
// and the creation of an internal topic.
func usesReserve(r metadata.Record) bool {
	switch r := r.(type) {
	case *metadata.CreateTopic:
		return hosting.IsInternal(r.Name)
	case *metadata.DeleteTopic, *metadata.SetTopicConfigs, *metadata.SetBrokerConfigs, *metadata.ClusterCreated,
		*metadata.RegisterBroker, *metadata.FenceBroker, *metadata.Reassign, *metadata.ChangeAccess,
		*metadata.SetListeners:
		return true
	}
	return false
}

// sendToLeader makes one attempt to submit a change to the node that is believed to be the controller.
func (s *Store) sendToLeader(ctx context.Context, c admin.Change, attempt int) (metadata.Result, error) {
	leader := s.Controller()
	if leader == s.Node || s.cfg.Forwarder == nil {
		return s.propose(ctx, c, 0)
	}
	if attempt >= attemptsBeforeSearch && attempt%2 == 0 {
		if others := s.OtherNodes(); len(others) > 0 {
			leader = others[attempt/2%len(others)]
		}
	}
	if leader == 0 {
		return metadata.Result{}, &replica.NotLeaderError{}
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	res, err := s.cfg.Forwarder.Change(ctx, leader, c)
	return metadata.Result{Index: res.Index, FirstProducer: ids.ProducerID(res.First)}, DecodeError(err)
}

// propose proposes a record to the local metadata replica. If term is not 0, this node must be the leader in that term.
func (s *Store) propose(ctx context.Context, c admin.Change, term ids.Term) (metadata.Result, error) {
	p, err := s.PrepareEncoded(c.Record)
	if err != nil {
		return metadata.Result{}, err
	}
	release, err := s.reserveRoom(c.Record, term != 0)
	if err != nil {
		return metadata.Result{}, err
	}
	defer release()
	p.Reserve, p.OnlyTerm = c.Reserve, term
	if err := s.Group.Propose(&p.Proposal); err != nil {
		return metadata.Result{}, err
	}
	res, err := p.Wait(ctx)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", replica.ErrTimeout, err)
	}
	return res, err
}

// retryable reports whether the same request may succeed later. A single node has no other leader to try, so its
// errors are final.
func (s *Store) retryable(err error) bool {
	return s.cfg.Forwarder != nil && slices.ContainsFunc([]error{
		replica.ErrNotLeader, replica.ErrOverloaded, replica.ErrDropped, admin.ErrUnreachable, errPeerStopped,
	}, func(e error) bool { return errors.Is(err, e) })
}

// ServeChange handles a metadata change that another node has forwarded to the controller.
func (s *Store) ServeChange(ctx context.Context, c admin.Change) (admin.Changed, error) {
	if !s.IsOpen() {
		return admin.Changed{}, s.StartingError()
	}
	res, err := s.propose(ctx, c, 0)
	if err != nil {
		return admin.Changed{}, s.EncodeError(err)
	}
	return admin.Changed{Index: res.Index, First: int64(res.FirstProducer)}, nil
}
