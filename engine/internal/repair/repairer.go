package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/store"
	"dyno/internal/problem"
	"dyno/wal"
)

// Config holds the node components that a Repairer uses.
type Config struct {
	Dir       *datadir.Dir
	Life      *lifecycle.State
	Meta      *metastore.Store
	Replicas  *hosting.Manager
	Client    Client           // may be nil for a single node
	Reconcile lifecycle.Signal // wakes the goroutine that closes and opens replicas
	Log       *slog.Logger

	ScrubBytesPerSecond int64         // 0 turns the scrub off
	ScrubEvery          time.Duration // the shortest time between the starts of two passes of the scrub
}

// Client fetches copies from other nodes. admin.Client implements it.
type Client interface {
	Copy(ctx context.Context, to ids.NodeID, r admin.Copy) (admin.Copied, error)
}

// The states of damaged data.
const (
	Repairing = "repairing"
	Waiting   = "waiting" // a node that may have a good copy does not answer
	Lost      = "lost"    // no replica has a good copy
)

// Damage describes damaged data of one replica on this node.
type Damage = admin.Damage

// Repairer repairs the replicas of one node. It is safe for concurrent use.
type Repairer struct {
	Config
	storage   atomic.Pointer[hosting.Storage] // nil until the WAL is open
	wake      lifecycle.Signal                // wakes the goroutine that carries out the jobs
	wakeWatch lifecycle.Signal                // wakes the goroutine that looks for deleted files
	loops     []*lifecycle.Loop

	timedOut map[ids.NodeID]time.Time // only the goroutine that carries out the jobs uses it

	repairedEntries, fetchedBytes, rebuilds, wrongCopies, scrubbedBytes, scrubPasses atomic.Int64

	mu       sync.Mutex // guards the fields below, and the fields of each entry
	queue    map[ids.GroupID]*queued
	checkups map[ids.GroupID]*checkup
	cursor   cursor
}

// queued is a job with its schedule and its published state. A group has at most one, which bounds Repairer.queue.
type queued struct {
	job
	reported   []span // damage that the job has not seen yet
	unlocated  bool   // damage was reported that names no entry
	filesCause error  // why the files must be rebuilt, if that was reported

	since, due time.Time
	pause      time.Duration
	known      []span // the entries that the job has to verify or has left damaged
	damage     []Damage
	obstacle   flaw // see Repairer.Obstacle
	onlyLost   bool // the job rests, and has left only entries of which no replica has a good copy
}

// knows reports whether the job already has to verify the entries, or has left them damaged.
func (q *queued) knows(s span) bool {
	return slices.ContainsFunc(q.known, func(k span) bool { return k.Lo <= s.Lo && s.Hi <= k.Hi })
}

// hasReports reports whether damage was reported that the job has not seen yet.
func (q *queued) hasReports() bool {
	return len(q.reported) > 0 || q.unlocated || q.filesCause != nil
}

// New returns a Repairer that collects reports, but does nothing until Start is called.
func New(cfg Config) *Repairer {
	return &Repairer{
		Config: cfg, wake: lifecycle.NewSignal(), timedOut: map[ids.NodeID]time.Time{},
		queue: map[ids.GroupID]*queued{}, wakeWatch: lifecycle.NewSignal(), checkups: map[ids.GroupID]*checkup{},
	}
}

// Attach gives the Repairer the node's storage, as soon as the WAL is open. From then on it serves copies.
func (r *Repairer) Attach(s *hosting.Storage) { r.storage.Store(s) }

// Start starts the goroutines. Call it once the replicas have been opened.
func (r *Repairer) Start() {
	r.loadProgress()
	for _, run := range r.storage.Load().WAL.Damaged() {
		r.suspect(ids.GroupID(run.Stream), span{ids.LogIndex(run.First), ids.LogIndex(run.Last) + 1})
	}
	r.loops = []*lifecycle.Loop{lifecycle.Go(r.run), lifecycle.Go(r.watchFiles)}
	if r.ScrubBytesPerSecond > 0 {
		r.loops = append(r.loops, lifecycle.Go(r.scrub))
	}
}

// Close stops the goroutines and waits for them.
func (r *Repairer) Close() error {
	for _, l := range r.loops {
		_ = l.Close() // always nil
	}
	for _, g := range r.groups() {
		r.entry(g).abandonRebuild()
	}
	r.saveProgress(nil)
	return nil
}

// Report tells the Repairer that reading or writing a group's data has failed with the given error. It does not block.
func (r *Repairer) Report(g ids.GroupID, err error) {
	var index ids.LogIndex
	if e, ok := errors.AsType[*wal.DamageError](err); ok {
		index = ids.LogIndex(e.Index)
	} else if e, ok := errors.AsType[*store.CorruptError](err); ok {
		index = e.Entry
	}
	if index > 0 {
		r.suspect(g, span{index, index + 1})
	} else {
		r.update(g, func(q *queued) bool { q.unlocated = true; return false })
	}
}

// suspect schedules the verification and repair of entries.
func (r *Repairer) suspect(g ids.GroupID, s span) {
	r.update(g, func(q *queued) bool {
		if q.knows(s) {
			return false
		}
		q.reported = addSpan(q.reported, s)
		return true
	})
}

// rebuildFiles schedules the rebuild of a partition's files.
func (r *Repairer) rebuildFiles(g ids.GroupID, cause error) {
	r.update(g, func(q *queued) bool { q.filesCause = cause; return false })
}

// update calls the callback with the group's entry in the queue, which it creates if necessary. If the entry is new or
// the callback returns true, the job is due at once.
func (r *Repairer) update(g ids.GroupID, change func(*queued) (urgent bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queue[g]
	if q == nil {
		q = &queued{since: time.Now(), pause: pauseMin}
		r.queue[g] = q
	}
	if change(q) {
		q.due = time.Time{}
	}
	r.wake.Notify()
}

func (r *Repairer) groups() []ids.GroupID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.queue))
}

func (r *Repairer) entry(g ids.GroupID) *queued {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.queue[g]
}

// run gives each job that is due a turn, until ctx is done.
func (r *Repairer) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := time.Hour
		for _, g := range r.groups() {
			if ctx.Err() == nil {
				wait = min(wait, r.serve(ctx, g))
			}
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-r.wake:
		case <-ctx.Done():
			return
		}
	}
}

// serve gives a group's job a turn if the job is due. It returns the time until the job's next turn.
func (r *Repairer) serve(ctx context.Context, g ids.GroupID) time.Duration {
	q := r.entry(g)
	t, assigned := r.find(g, &q.job)
	if t == nil {
		if !assigned {
			q.abandonRebuild()
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.queue, g)
		}
		return pauseMin // the replica is being opened, closed or removed
	}
	if wait := r.begin(q, t); wait > 0 {
		return wait
	}
	if g == ids.MetadataGroup && len(q.todo) > 0 { // the snapshot replaces all applied entries
		_ = r.Meta.Compact() // if this fails, the entries are fetched
	}
	more, err := r.turn(ctx, &q.job, t)
	failed := err != nil && ctx.Err() == nil
	expected := errors.Is(err, errStaged) || errors.Is(err, hosting.ErrRemoved)
	if failed && !expected && q.pause == pauseMax {
		r.Log.Warn("a repair has failed and is retried", "topic", t.name, "partition", t.number, "err", err)
		problem.Note(r.Log, problem.TaskFailing, fmt.Sprintf("repair %s/%d", t.name, t.number), err)
	} else if err == nil {
		problem.Clear(r.Log, problem.TaskFailing, fmt.Sprintf("repair %s/%d", t.name, t.number))
	}
	return r.end(q, t, more, err)
}

// find returns the local replica of a group. It returns nil if the replica cannot be repaired now, and then reports
// whether the metadata still assigns the replica to this node.
func (r *Repairer) find(g ids.GroupID, j *job) (t *target, assigned bool) {
	if g == ids.MetadataGroup {
		return r.metadataTarget(), true
	}
	view := r.Meta.Configs()
	t = &target{group: g, open: r.openReplica(g)}
	if t.open != nil {
		t.name = t.open.Name
		t.topic = t.open.Topic
		t.number = t.open.Number
	} else if t.closed = r.Replicas.Damaged(g); t.closed != nil {
		t.name = t.closed.Name
		t.topic = t.closed.Topic
		t.number = t.closed.Number
		t.stopped = true
	} else {
		return nil, r.Replicas.Get(g) != nil
	}
	topic, ok := view.Image.TopicByID(t.topic)
	if !ok || t.aboutToOpenOrClose() {
		return nil, true
	}
	p := &topic.Partitions[t.number]
	for _, m := range p.Replicas {
		if m.Node != r.Dir.Node && r.Client != nil {
			t.others = append(t.others, m.Node)
		}
	}
	t.id, t.stable = p.On(r.Dir.Node), len(p.Target)+len(p.Lost) == 0
	if j.id != t.id {
		j.id = t.id
		j.abandonRebuild()
	}
	if t.open != nil {
		j.settings = *t.open.Settings()
	} else {
		j.settings = t.closed.Settings
	}
	return t, true
}

// aboutToOpenOrClose reports whether a partition's replica waits for the reconciler to open it or to close it.
func (t *target) aboutToOpenOrClose() bool {
	if t.open != nil {
		return t.open.CloseCause() != nil
	}
	return t.closed.MayReopen()
}

// begin passes the new reports to a job that is due, and starts a pass if none is running. It returns the time until
// the job is due.
func (r *Repairer) begin(q *queued, t *target) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := time.Until(q.due)
	endsEarly := wait > pauseMax && q.moveMayWait(t) // the move has begun during a long pause
	if wait > 0 && !endsEarly {
		return wait
	}
	if len(q.todo) == 0 && (q.files == nil || q.rebuild.state != Repairing) {
		for _, f := range q.left {
			q.reported = addSpan(q.reported, f.span)
		}
	}
	if t.open != nil && q.rebuild == nil {
		q.reported, q.later = append(q.reported, q.later...), nil
	}
	for _, s := range q.reported {
		q.todo = addSpan(q.todo, s)
	}
	if len(q.reported) > 0 && len(q.found) == 0 {
		for _, f := range q.left {
			q.todo = addSpan(q.todo, f.span)
		}
	}
	if q.filesCause != nil {
		q.needsRebuild(q.filesCause)
	}
	newlyClosed := t.closed != nil && t.closed != q.closed
	if newlyClosed && isDamageOutsideWAL(t.closed.Cause) {
		q.needsRebuild(t.closed.Cause)
	}
	q.closed = t.closed
	q.checkIndex = q.checkIndex || q.unlocated
	q.reported = nil
	q.unlocated = false
	q.filesCause = nil
	q.due = time.Now()
	q.onlyLost = false
	return 0
}

func isDamageOutsideWAL(err error) bool {
	return hosting.IsDamage(err) && !errors.Is(err, wal.ErrCorrupt)
}

// end publishes the state of a job after a turn, and schedules the next turn. It removes a job that is finished.
func (r *Repairer) end(q *queued, t *target, more bool, err error) time.Duration {
	damage, obstacle := q.describe(t, q.since, err), q.lastObstacle(t)
	r.logChanges(q, t, damage)
	r.mu.Lock()
	defer r.mu.Unlock()
	q.damage = damage
	q.obstacle = obstacle
	q.known = slices.Concat(q.todo, q.later)
	for _, f := range slices.Concat(q.left, q.found) {
		q.known = append(q.known, f.span)
	}
	q.reported = slices.DeleteFunc(q.reported, q.knows) // the job's own requests report the damage again
	resting := err == nil && len(q.todo)+len(q.later) == 0 && q.rebuild == nil
	q.onlyLost = resting && allLost(damage)
	intact := err == nil && len(damage) == 0 && len(q.known) == 0
	switch {
	case more:
		return 0
	case len(q.reported) > 0:
		q.due = time.Now().Add(pauseMin)
		return pauseMin
	case intact && !q.hasReports():
		delete(r.queue, t.group)
		return time.Hour
	}
	limit := q.pauseLimit(t)
	wait := min(q.pause, limit)
	q.due, q.pause = time.Now().Add(wait), min(2*wait, limit)
	return wait
}

// pauseLimit returns the longest pause before the job's next turn. The pause may be long only if all damage is lost and
// nothing waits for its removal.
func (q *queued) pauseLimit(t *target) time.Duration {
	hasDamage := len(q.damage)+len(q.left) > 0
	mayHaveCopy := !allLost(q.damage) || slices.ContainsFunc(q.left, func(f flaw) bool { return f.state != Lost })
	awaited := q.obstacle.unwanted || q.moveMayWait(t)
	if !hasDamage || mayHaveCopy || awaited {
		return pauseMax
	}
	return lostPauseMax
}

// moveMayWait reports whether a move may be waiting for damage that is not listed because it is obsolete.
func (q *queued) moveMayWait(t *target) bool { return !t.stable && len(q.damage) == 0 }

func allLost(damage []Damage) bool {
	return !slices.ContainsFunc(damage, func(d Damage) bool { return d.State != Lost })
}

// stoppedAdvice is added to the description of a replica that cannot be repaired and cannot run.
const stoppedAdvice = "; the replica has stopped: restore its files from a copy, or, if other nodes are permanently " +
	"lost, run: dyno cluster recover"

// describe lists the damage that the job knows of. The last argument is the error of the job's last turn.
func (j *job) describe(t *target, since time.Time, err error) (list []Damage) {
	flaws := slices.DeleteFunc(slices.Clone(j.left), t.expired)
	if j.rebuild != nil {
		flaws = append(flaws, *j.rebuild)
	}
	if len(flaws) == 0 && t.closed != nil {
		flaws = append(flaws, flaw{from: -1, to: -1, state: Repairing, reason: t.closed.Cause.Error()})
	}
	stopped := t.stopped && (t.closed == nil || !t.closed.MayReopen())
	for _, f := range flaws {
		if f.state == Repairing && err != nil {
			f.reason += "; the last attempt to repair it failed: " + err.Error()
		} else if f.state != Repairing && stopped {
			f.reason += stoppedAdvice
		}
		list = append(list, Damage{
			Topic: t.name, Partition: t.number, From: f.from, To: f.to, State: f.state, Stopped: stopped,
			Reason: f.reason, Since: since,
		})
	}
	return list
}

var errEntriesReplaced = errors.New("entries were damaged or missing")

// noteRepair shows a finished repair in the status, because most repairs end before an operator can see the damage.
func (r *Repairer) noteRepair(t *target, cause error) {
	problem.Note(r.Log, problem.DataRepaired, fmt.Sprintf("%s/%d", t.name, t.number), cause)
}

// logChanges logs the entries that were repaired, and the damage that is new or has a new state.
func (r *Repairer) logChanges(q *queued, t *target, damage []Damage) {
	log := r.Log.With("topic", t.name, "partition", t.number)
	if q.repaired > 0 && len(q.todo) == 0 {
		log.Warn("replaced damaged entries with good copies; check the disk", "entries", q.repaired)
		r.noteRepair(t, errEntriesReplaced)
		q.repaired = 0
	}
	for _, d := range damage {
		if slices.ContainsFunc(q.damage, func(old Damage) bool { return old.From == d.From && old.State == d.State }) {
			continue
		}
		level := slog.LevelWarn
		if d.State == Lost {
			level = slog.LevelError
		}
		log.Log(context.Background(), level, "a replica is damaged", "state", d.State, "from", d.From, "to", d.To,
			"stopped", d.Stopped, "reason", d.Reason)
	}
}

// Damage lists the damaged data that has not been repaired yet. It is the source of the log messages, the metrics and
// the status pages about damage.
func (r *Repairer) Damage() (list []Damage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range slices.Sorted(maps.Keys(r.queue)) {
		list = append(list, r.queue[g].damage...)
	}
	return list
}

// Stalled reports whether a replica has damage for which no node that answers has a good copy.
func (r *Repairer) Stalled(g ids.GroupID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queue[g]
	return q != nil && slices.ContainsFunc(q.damage, func(d Damage) bool { return d.State != Repairing })
}

// Stats counts the work of a Repairer since the node started.
type Stats struct {
	RepairedEntries int64 // entries that were replaced with good copies
	FetchedBytes    int64 // data that other nodes have sent for repairs
	Rebuilds        int64 // partitions whose files were rebuilt
	WrongCopies     int64 // copies that were rejected
	ScrubbedBytes   int64
	ScrubPasses     int64 // completed passes over all replicas
}

// Stats returns the counters.
func (r *Repairer) Stats() Stats {
	return Stats{
		r.repairedEntries.Load(), r.fetchedBytes.Load(), r.rebuilds.Load(), r.wrongCopies.Load(),
		r.scrubbedBytes.Load(), r.scrubPasses.Load(),
	}
}
