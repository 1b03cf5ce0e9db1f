package leadership

import (
	"context"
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
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

const (
	roundInterval  = time.Second
	wakeDelay      = 20 * time.Millisecond  // lets one round handle several elections won in quick succession
	movingInterval = 100 * time.Millisecond // time between rounds while replicas are moving
	roundTimeout   = 5 * time.Second
	// wakeDelayPerGroup lengthens wakeDelay, because a round visits every group that the node leads. Without it, each
	// new topic would cause a visit to all other topics.
	wakeDelayPerGroup = 50 * time.Microsecond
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

// Loop does the periodic leader work of one node in rounds. Only one goroutine at a time may call Round, and that
// goroutine owns the unexported fields.
type Loop struct {
	Lags     Lags
	Disk     DiskWatcher
	HandOver HandOver

	cfg       *Config
	isr       isrTracker
	moves     moveWatch
	groups    *ledGroups // reused by the next round, unless a Raft worker may still write to it
	led       []ledReplica
	abandoned uint64 // number of leaderships lost for lack of a majority, as last logged
}

// NewLoop returns a Loop that is not running yet.
func NewLoop(cfg *Config, registration Registration) *Loop {
	l := &Loop{cfg: cfg}
	l.Disk.cfg, l.Disk.registration, l.HandOver.cfg = cfg, registration, cfg
	l.isr = isrTracker{cfg: cfg, lags: &l.Lags}
	return l
}

// Start starts a goroutine that calls Round periodically. A notification on the wake signal triggers an early call.
func (l *Loop) Start(wake lifecycle.Signal) *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		timer := time.NewTimer(roundInterval)
		defer timer.Stop()
		due := time.Now().Add(roundInterval)
		runIn := func(d time.Duration) {
			due = time.Now().Add(d)
			timer.Reset(d)
		}
		for {
			select {
			case <-timer.C:
				if l.Round(ctx) {
					runIn(movingInterval)
				} else {
					runIn(roundInterval)
				}
			case <-wake: // never postpones a round
				runIn(min(wakeDelay+time.Duration(len(l.led))*wakeDelayPerGroup, time.Until(due)))
			case <-ctx.Done():
				return
			}
		}
	})
}

// Round does the leader's periodic work once, and reports whether a reassignment is in progress.
func (l *Loop) Round(ctx context.Context) (moving bool) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if l.groups == nil {
		l.groups = &ledGroups{}
	}
	l.groups.reset()
	if err := l.cfg.Raft.Led(ctx, l.groups.add); err != nil {
		l.groups = nil
		return false // the node is closing or busy
	}
	l.led = findReplicas(l.cfg.Replicas, l.groups.views, l.led)
	if now := l.cfg.Raft.Stats().Abandoned; now != l.abandoned {
		l.cfg.Log.Warn("gave up leading: no majority of the replicas answers", "groups", now-l.abandoned)
		l.abandoned = now
	}
	l.Disk.check(ctx)
	changes := l.isr.update(l.cfg.Meta.Image(), l.led)
	l.HandOver.round(l.groups.find(ids.MetadataGroup), l.led) // before a wait for the controller outdates the views
	l.isr.publish(ctx, changes)
	transferToPreferred(l.cfg, l.led)
	return reassigner{l.cfg, &l.moves}.advance(ctx, l.groups.find(ids.MetadataGroup), l.led)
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
