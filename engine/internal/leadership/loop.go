package leadership

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

const (
	roundInterval  = time.Second
	wakeDelay      = 20 * time.Millisecond  // lets one round handle several elections won in quick succession
	movingInterval = 100 * time.Millisecond // time between rounds while replicas are moving
	roundTimeout   = 5 * time.Second
	// wakeDelayPerGroup lengthens wakeDelay on a node that leads many groups. Each record of new leaders copies the
	// partitions of their topics, so the elections of a large topic must share few records.
	wakeDelayPerGroup = 50 * time.Microsecond
	// An early round visits all groups if more than one in fullRoundShare of them have changed, because that is cheaper
	// than asking for each group.
	fullRoundShare = 4
	// readsMax limits the groups whose state an early round reads at the same time.
	readsMax = 64
	// oversize is the factor by which the reused memory of the rounds may exceed their need.
	oversize = 4
)

// Config holds the node components that this package uses.
type Config struct {
	Life     *lifecycle.State
	Meta     *metastore.Store
	Health   *health.View
	Raft     *multiraft.Manager
	Replicas *hosting.Manager
	Tick     time.Duration // duration of one Raft tick
	DiskFull func() bool
	// Complete reports whether a replica has been read and repaired since the given move began. It does not block.
	Complete func(r *hosting.Replica, move ids.LogIndex) bool
	Events   events.Listener
	Log      *slog.Logger
}

// Loop does the periodic leader work of one node in rounds. A periodic round visits all groups that the node
// leads. An early round visits only the pending groups, the moving groups and the metadata group, so an election or a
// reassignment does not cost more on a node with more partitions. The Loop's goroutine owns the unexported fields.
type Loop struct {
	Lags     Lags
	Disk     DiskWatcher
	HandOver HandOver
	Stalls   Stalls

	cfg       *Config
	isr       isrTracker
	moves     moveWatch
	groups    *ledGroups // reused by the next round, unless a Raft worker may still write to it
	led       []ledReplica
	ledCount  int           // number of groups in the last full round
	moving    []ids.GroupID // the partitions that were being reassigned in the last round
	abandoned uint64        // number of leaderships lost for lack of a majority, as last logged
}

// NewLoop returns a Loop that is not running yet.
func NewLoop(cfg *Config, registration Registration) *Loop {
	l := &Loop{cfg: cfg}
	l.Disk.cfg = cfg
	l.Disk.registration = registration
	l.HandOver.cfg = cfg
	l.isr = isrTracker{cfg: cfg, lags: &l.Lags}
	l.Stalls.health, l.Stalls.waits = cfg.Health, map[ids.GroupID]wait{}
	return l
}

// Start starts the goroutine that runs the rounds.
func (l *Loop) Start(pending *Pending) *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		timer := time.NewTimer(roundInterval)
		defer timer.Stop()
		due := time.Now().Add(roundInterval)
		fullDue := due
		runIn := func(d time.Duration) { // never postpones a round
			d = min(d, time.Until(due))
			due = time.Now().Add(d)
			timer.Reset(d)
		}
		for {
			select {
			case <-timer.C:
				groups, full := pending.take(l.moving)
				full = full || !time.Now().Before(fullDue) || len(groups) > l.ledCount/fullRoundShare
				moving := l.round(ctx, groups, full)
				if full {
					fullDue = time.Now().Add(roundInterval)
				}
				due = fullDue
				if moving {
					runIn(movingInterval)
				} else {
					runIn(roundInterval)
				}
			case <-pending.wake:
				runIn(wakeDelay + time.Duration(l.ledCount)*wakeDelayPerGroup)
			case <-ctx.Done():
				return
			}
		}
	})
}

// round does the leader's work once for the given groups, or for all groups if the round is full. It reports whether a
// reassignment is in progress.
func (l *Loop) round(ctx context.Context, groups []ids.GroupID, full bool) (moving bool) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := l.readGroups(ctx, groups, full); err != nil {
		l.groups = nil
		if errors.Is(err, context.DeadlineExceeded) {
			l.Stalls.missRound(l.cfg)
		}
		return false // the node is closing or busy
	}
	l.led = findReplicas(l.cfg.Replicas, l.groups.views, l.led)
	l.moving = movingGroups(l.cfg.Meta.Image(), l.led)
	if now := l.cfg.Raft.Stats().Abandoned; now != l.abandoned {
		l.cfg.Log.Warn("gave up leading: no majority of the replicas answers", "groups", now-l.abandoned)
		l.abandoned = now
	}
	if full {
		l.Stalls.round(l.cfg, l.groups.find(ids.MetadataGroup), l.led)
	}
	l.Disk.check(ctx)
	changes := l.isr.update(l.cfg.Meta.Image(), l.led)
	l.Lags.end(l.cfg.Log, full)
	l.HandOver.round(l.groups.find(ids.MetadataGroup), l.led) // before a wait for the controller outdates the views
	l.isr.publish(ctx, changes)
	transferToPreferred(l.cfg, l.led)
	return reassigner{l.cfg, &l.moves}.advance(ctx, l.groups.find(ids.MetadataGroup), l.led)
}

// readGroups fills l.groups with the groups of a round that this node leads.
func (l *Loop) readGroups(ctx context.Context, groups []ids.GroupID, full bool) error {
	if l.groups == nil || cap(l.groups.views) > oversize*(l.ledCount+len(groups)+1) {
		l.groups, l.led = &ledGroups{}, nil
	}
	l.groups.reset()
	if full {
		err := l.cfg.Raft.Led(ctx, l.groups.add)
		if err == nil {
			l.ledCount = len(l.groups.views)
		}
		return err
	}
	list := []*multiraft.Group{l.cfg.Meta.Group}
	for _, g := range groups {
		if r := l.cfg.Replicas.Get(g); r != nil && r.Group.Status().State == replica.Leader {
			list = append(list, r.Group)
		}
	}
	for chunk := range slices.Chunk(list, readsMax) {
		var reads sync.WaitGroup
		for _, g := range chunk {
			reads.Go(func() {
				if lead, _ := g.Lead(ctx); len(lead.Members) > 0 { // a group that was just removed has no members
					l.groups.add(g, lead)
				}
			})
		}
		reads.Wait()
	}
	return ctx.Err()
}

// movingGroups returns the partitions that are being reassigned.
func movingGroups(img *metadata.Image, led []ledReplica) (groups []ids.GroupID) {
	for _, r := range led {
		if p := r.Placement(img); p != nil && p.Target != nil {
			groups = append(groups, p.Group)
		}
	}
	return groups
}

// groupView is a snapshot of what a leader knows about its Raft group.
type groupView struct {
	group ids.GroupID
	multiraft.Lead
}

// ledGroups holds a snapshot (groupView) of each Raft group that the node leads. The memory is reused in each round of
// the leadership loop, because garbage would otherwise fill the heap of an idle node with many partitions.
type ledGroups struct {
	mu      sync.Mutex // guards the fields while Raft workers call the add method
	views   []groupView
	members []replica.Progress // backing array for the Members slices of all views
}

func (s *ledGroups) reset() { s.views, s.members = s.views[:0], s.members[:0] }

// find returns the snapshot of a Raft group, or nil if this node does not lead the group.
func (s *ledGroups) find(g ids.GroupID) *groupView {
	if i := slices.IndexFunc(s.views, func(v groupView) bool { return v.group == g }); i >= 0 {
		return &s.views[i]
	}
	return nil
}

// add stores a snapshot of the leader's state of one Raft group. Raft workers call add concurrently.
func (s *ledGroups) add(g *multiraft.Group, lead multiraft.Lead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := len(s.members)
	s.members = append(s.members, lead.Members...) // if this reallocates, earlier views keep the old array
	lead.Members = slices.Clip(s.members[from:])
	s.views = append(s.views, groupView{g.ID(), lead})
}

// ledReplica is a partition replica that this node leads, together with a snapshot of its Raft state.
type ledReplica struct {
	*hosting.Replica
	view *groupView
}

// findReplicas pairs each Raft group snapshot with its local replica. It reuses the memory of its last argument.
func findReplicas(replicas *hosting.Manager, views []groupView, earlier []ledReplica) []ledReplica {
	clear(earlier)
	list := earlier[:0]
	for i := range views {
		if r := replicas.Get(views[i].group); r != nil && !r.Removed() {
			list = append(list, ledReplica{r, &views[i]})
		}
	}
	return list
}
