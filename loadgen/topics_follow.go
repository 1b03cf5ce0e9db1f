package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/timeline"
)

// A load with Config.UntilStopped outlives changes of its topics. If a topic gains partitions or is created again, the
// session ends the current round of the load, verifies that round, and starts a new round with new clients and a new
// run id. The counts, the histograms and the findings continue across rounds.

// missingMax is how long a load without an end waits for a deleted topic to return.
const missingMax = time.Minute

// topicChange says how the topics differ from the topics with which the round began.
type topicChange struct {
	what string
	gone bool // the records of the round cannot be read any more
	back bool // all topics can be used, so a new round can begin
}

// topicWatch compares the topics' metadata with their metadata at the start of a round.
type topicWatch struct {
	topics  []client.Topic
	missing time.Time // since when a topic has been missing; zero if none is
	change  topicChange
}

// see takes the topics' current states. It returns true if the round must end.
func (w *topicWatch) see(states []client.State) bool {
	var c topicChange
	usable, missing := true, false
	for i, now := range states {
		then := &w.topics[i]
		usable = usable && now.Usable()
		switch {
		case now.Missing():
			c.what = fmt.Sprintf("topic %s was deleted", then.Name)
			c.gone = true
			missing = true
		case len(now.Leaders) == 0:
		case now.ID != then.ID || now.ID == [16]byte{} && !w.missing.IsZero(): // Kafka has topic ids since 2.8
			c.what = cmp.Or(c.what, fmt.Sprintf("topic %s was deleted and created again", then.Name))
			c.gone = true
		case len(now.Leaders) > len(then.Leaders):
			c.what = cmp.Or(c.what, fmt.Sprintf("topic %s grew from %d to %d partitions", then.Name,
				len(then.Leaders), len(now.Leaders)))
		}
	}
	if missing && w.missing.IsZero() {
		w.missing = time.Now()
	} else if usable {
		w.missing = time.Time{}
	}
	c.back = usable && c.what != ""
	w.change = c
	return c.back || missing && time.Since(w.missing) > missingMax
}

// watchTopics returns the callback for events.watch.
func (s *session) watchTopics() func([]client.State) {
	w, noted := &topicWatch{topics: slices.Clone(s.topics.List)}, ""
	return func(states []client.State) {
		if s.sending.Err() != nil && s.cfg.UntilStopped {
			return
		}
		over := w.see(states)
		if what := w.change.what; what != noted && what != "" {
			s.events.note(timeline.Topic, s.clk.now(), s.clk.now(), timeline.NoBroker, what, 1)
		}
		noted = w.change.what
		s.change.Store(new(w.change))
		if over && s.cfg.UntilStopped {
			s.stop()
		}
	}
}

// topicChange returns the zero value if the topics have not changed.
func (s *session) topicChange() topicChange { return *cmp.Or(s.change.Load(), new(topicChange)) }

// gone reports whether a load without an end has lost a topic.
func (s *session) gone() bool { return s.cfg.UntilStopped && s.topicChange().gone }

// renews reports whether another round follows.
func (s *session) renews(ctx context.Context) bool {
	return s.cfg.UntilStopped && s.topicChange().back && !s.stopRequested(ctx)
}

// stopRequested reports whether ctx has ended, or Config.Watch has stopped the run.
func (s *session) stopRequested(ctx context.Context) bool {
	return ctx.Err() != nil || s.stopped.Load() != nil
}

// earlierRounds holds what the rounds before the current round have counted.
type earlierRounds struct {
	rounds           int
	acked, confirmed int64
	unreadable       int64 // records that were unread when their topic was deleted, summed over all groups
	found            *Verification
}

// renew prepares the next round. The argument holds the findings of all rounds so far.
func (s *session) renew(ctx context.Context, found *Verification) error {
	confirmed := s.confirmed()
	s.earlier = earlierRounds{s.earlier.rounds + 1, s.tally.sum.Acked, confirmed, s.earlier.unreadable, found}
	listing, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	if err := s.crew.tell(ctx, closeStep{}); err != nil {
		return err
	}
	s.topics.DeleteGroups(listing, groupIDs(s.cfg, s.run))
	if err := s.topics.Await(listing, true); err != nil {
		return err
	}
	s.layout = s.topics.Layout
	s.lead = s.topics.Leaders
	s.run = rand.Uint64()
	s.outcome = outcome{Lag: s.outcome.Lag, Last: s.outcome.Last}
	s.facts = nil
	s.behind = nil
	s.unfinished = nil
	s.pipeBusy = false
	s.change.Store(nil)
	s.draining.Store(false)
	if err := s.crew.tell(ctx, renewStep{s.layout.Counts()}); err != nil {
		return err
	}
	return s.setUp(ctx, s.preflight, s.connect, s.startConsumers)
}

// closeStep closes the clients of a round.
type closeStep struct{}

func (closeStep) apply(_ context.Context, l *load) (any, error) {
	l.close()
	return nil, nil
}

// renewStep makes a closed load ready for a round on topics with the given numbers of partitions.
type renewStep struct{ Partitions []int }

func (r renewStep) apply(_ context.Context, l *load) (any, error) {
	l.earlier.Sent, l.earlier.Full = l.sentAndFull()
	l.layout = client.NewLayout(l.layout.Names, r.Partitions)
	l.topics.Layout, l.ledgers = l.layout, importedLedgers{}
	l.producers = nil
	l.recorders = nil
	l.cons = nil
	l.groups = nil
	l.pipe = nil
	l.stopped.Store(false)
	return nil, nil
}
