package leadership

import (
	"context"
	"errors"
	"slices"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// A voter is in sync if its node is not down, it has answered within isrSilence, and it lacks at most ISRLagMax
// committed entries, none of them for longer than replica.lag.time.max.ms. A voter that has left the in-sync set
// returns when it has the entries that were committed a round ago, and lacks at most CaughtUpLag entries.
const (
	ISRLagMax   = 10_000
	CaughtUpLag = ISRLagMax / 10
	isrSilence  = 10 * time.Second
	// graceRounds is for how many rounds of the leadership loop a new leader assumes that a responsive follower is
	// still in sync if it was in sync before. A new leader does not yet know how far its followers' logs reach.
	graceRounds = 10
)

// isrTracker keeps the in-sync set of each partition that the node leads, and publishes leaders and in-sync sets in the
// metadata.
type isrTracker struct {
	cfg     *Config
	lags    *Lags
	scratch []ids.NodeID
}

// update recomputes the in-sync set of each partition in led. It returns the sets that differ from the metadata image.
// The caller must end the lag report.
func (t *isrTracker) update(img *metadata.Image, led []ledReplica) (changes []metadata.PartitionISR) {
	self, silence := t.cfg.Meta.Node, int(isrSilence/t.cfg.Tick)
	rule := isrRule{now: time.Now(), silence: silence,
		lagTimeMax: t.cfg.Meta.Configs().Broker("replica.lag.time.max.ms").Duration(time.Millisecond),
		down:       func(node ids.NodeID) bool { return node != self && t.cfg.Health.Of(node).Down() }}
	t.lags.begin(img)
	for _, r := range led {
		r.Leadership.Count(r.view.Term)
		p := r.Placement(img)
		if p == nil {
			continue
		}
		in := rule.inSync(t.scratch[:0], r, p.ISR)
		t.scratch = in
		t.lags.record(r, r.WasInSync(p.ISR), in, silence)
		r.SetInSync(in)
		if p.Leader != self || p.Term != r.view.Term || !slices.Equal(p.ISR, in) {
			changes = append(changes, metadata.PartitionISR{
				Topic: r.Topic, Partition: r.Number, Term: r.view.Term, ISR: slices.Clone(in),
			})
		}
	}
	return changes
}

// isrRule holds what the in-sync sets of one round depend on.
type isrRule struct {
	now        time.Time
	silence    int // isrSilence in ticks
	lagTimeMax time.Duration
	down       func(ids.NodeID) bool
}

// inSync returns the in-sync nodes in ascending order, using the given empty slice as its buffer. The "before" slice is
// the previous in-sync set. It must be called once in each round.
func (rule *isrRule) inSync(in []ids.NodeID, r ledReplica, before []ids.NodeID) []ids.NodeID {
	v := r.view
	times := &r.Leadership.Commits
	stored := v.Commit
	for _, m := range v.Members {
		stored = min(stored, m.Match)
	}
	times.Record(rule.now, v.Commit, stored, rule.lagTimeMax)
	for _, m := range v.Members {
		node := r.NodeOf(m.ID)
		knownVoter := !m.Learner && node != 0
		if !knownVoter || rule.down(node) || m.Silent > rule.silence {
			continue
		}
		current := m.Match+CaughtUpLag >= v.Commit && (times.CaughtUp(m.Match) || len(before) == 0)
		if slices.Contains(before, node) {
			grace := m.Match == 0 && m.Silent <= responsiveTicks && r.Leadership.Rounds() <= graceRounds
			current = grace || m.Match+ISRLagMax >= v.Commit && times.Lag(rule.now, m.Match) <= rule.lagTimeMax
		}
		if current || m.ID == r.Group.Replica() && m.Match+ISRLagMax >= v.Commit {
			in = append(in, node)
		}
	}
	slices.Sort(in)
	return in
}

// publish writes ISR changes to the metadata, with many partitions in each record. After a failure, the next round of
// the leadership loop retries.
func (t *isrTracker) publish(ctx context.Context, changes []metadata.PartitionISR) {
	var failed error
	defer func() { problem.Attempt(t.cfg.Log, problem.TaskFailing, "publish the in-sync replicas", failed) }()
	for chunk := range slices.Chunk(changes, metadata.ISRChangesMax) {
		if _, err := t.cfg.Meta.Change(ctx, &metadata.SetISR{Node: t.cfg.Meta.Node, Partitions: chunk}); err != nil {
			failed = err
			if !errors.Is(err, replica.ErrStopped) && ctx.Err() == nil {
				t.cfg.Log.Warn("could not publish in-sync replicas; retrying", "partitions", len(chunk), "err", err)
			}
			return
		}
		for _, p := range chunk {
			t.cfg.Events.Event(events.ISRChanged{Topic: p.Topic, Partition: p.Partition, Term: p.Term, ISR: p.ISR})
		}
	}
}
