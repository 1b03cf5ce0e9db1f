package repair

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/metadata"
	"dyno/engine/store"
	"dyno/wal"
)

// testGroup is the group of the tests that need no node.
const testGroup = ids.MetadataGroup + 1

// newQueued returns a Repairer without a node, and the entry of testGroup in its queue.
func newQueued() (*Repairer, *queued) {
	r := New(Config{Log: slog.New(slog.DiscardHandler)})
	r.update(testGroup, func(*queued) bool { return true })
	return r, r.entry(testGroup)
}

func flawAt(index ids.LogIndex, state string) flaw {
	return flaw{span: span{index, index + 1}, from: -1, to: -1, state: state}
}

func TestWhatAReportStarts(t *testing.T) {
	entry := []span{{7, 8}}
	for name, tt := range map[string]struct {
		report, closedBy    error
		verifies            []span
		checkIndex, rebuild bool
	}{
		"an entry in the WAL":   {report: fmt.Errorf("read: %w", &wal.DamageError{Index: 7}), verifies: entry},
		"a batch in the files":  {report: fmt.Errorf("read: %w", &store.CorruptError{Entry: 7}), verifies: entry},
		"no particular entry":   {report: &store.CorruptError{}, checkIndex: true},
		"closed by the WAL":     {closedBy: wal.ErrCorrupt},
		"closed by the files":   {closedBy: store.ErrCorrupt, rebuild: true},
		"closed by a sector":    {closedBy: syscall.EIO, rebuild: true},
		"closed without damage": {closedBy: errHollowCopy},
	} {
		r, q := newQueued()
		replica := &target{group: testGroup}
		if tt.closedBy != nil {
			replica.closed = &hosting.Damaged{Cause: tt.closedBy}
		} else {
			r.Report(testGroup, tt.report)
		}
		r.begin(q, replica)
		if !slices.Equal(q.todo, tt.verifies) || q.checkIndex != tt.checkIndex || (q.rebuild != nil) != tt.rebuild {
			t.Errorf("%s: the job verifies %v, checks the index: %t, rebuilds: %t",
				name, q.todo, q.checkIndex, q.rebuild != nil)
		}
		q.rebuild = nil // the rebuild has finished
		r.begin(q, replica)
		if q.rebuild != nil {
			t.Errorf("%s: the same cause starts a second rebuild", name)
		}
	}
}

func TestPausesBetweenTurns(t *testing.T) {
	for name, tt := range map[string]struct {
		job   job
		err   error
		limit time.Duration
	}{
		"all damage is lost": {job: job{left: []flaw{flawAt(3, Lost)}}, limit: lostPauseMax},
		"a node does not answer": {
			job: job{left: []flaw{flawAt(3, Lost), flawAt(5, Waiting)}}, limit: pauseMax},
		"the turn has failed":                   {err: syscall.ENOSPC, limit: pauseMax},
		"the replica is not open":               {job: job{later: []span{{3, 4}}}, limit: pauseMax},
		"a rebuild lacks an entry that is lost": {job: job{rebuild: &flaw{state: Lost}}, limit: lostPauseMax},
		"a rebuild is running": {
			job: job{left: []flaw{flawAt(3, Lost)}, rebuild: &flaw{state: Repairing}}, limit: pauseMax},
	} {
		simulate(t, name, func(t *testing.T) {
			r, q := newQueued()
			q.job = tt.job
			replica := &target{group: testGroup, stable: true}
			for turn := range 12 {
				want := min(pauseMin<<turn, tt.limit)
				if got := r.end(q, replica, false, tt.err); got != want || r.entry(testGroup) != q {
					t.Fatalf("the pause after turn %d is %v, want %v", turn, got, want)
				}
				if got := r.begin(q, replica); got != want {
					t.Fatalf("after turn %d, the job is due in %v, want %v", turn, got, want)
				}
			}
		})
	}
}

func TestWhatEndsAPause(t *testing.T) {
	listed := []Damage{{State: Lost}}
	for name, tt := range map[string]struct {
		pause     time.Duration
		damage    []Damage
		report    ids.LogIndex
		move, due bool
	}{
		"a report of new damage":      {pause: lostPauseMax, damage: listed, report: 9, due: true},
		"a report of known damage":    {pause: lostPauseMax, damage: listed, report: 3},
		"a move and obsolete damage":  {pause: lostPauseMax, move: true, due: true},
		"a move and listed damage":    {pause: lostPauseMax, move: true, damage: listed},
		"a move during a short pause": {pause: pauseMax, move: true},
		"no move and obsolete damage": {pause: lostPauseMax},
	} {
		simulate(t, name, func(t *testing.T) {
			r, q := newQueued()
			q.due = time.Now().Add(tt.pause)
			q.damage = tt.damage
			q.known = []span{{3, 4}}
			if tt.report > 0 {
				r.Report(testGroup, &store.CorruptError{Entry: tt.report})
			}
			if wait := r.begin(q, &target{group: testGroup, stable: !tt.move}); (wait == 0) != tt.due {
				t.Errorf("the job is due in %v", wait)
			}
		})
	}
}

// A report that arrives during a turn must not disappear with the finished job.
func TestReportDuringTheLastTurn(t *testing.T) {
	for name, tt := range map[string]struct {
		report func(*Repairer)
		kept   bool
	}{
		"no report": {func(*Repairer) {}, false},
		"an entry":  {func(r *Repairer) { r.Report(testGroup, &wal.DamageError{Index: 7}) }, true},
		"no entry":  {func(r *Repairer) { r.Report(testGroup, syscall.EIO) }, true},
		"the files": {func(r *Repairer) { r.rebuildFiles(testGroup, store.ErrCorrupt) }, true},
	} {
		r, q := newQueued()
		replica := &target{group: testGroup}
		r.begin(q, replica)
		tt.report(r)
		r.end(q, replica, false, nil)
		if kept := r.entry(testGroup) != nil; kept != tt.kept {
			t.Errorf("%s: the job is kept: %t", name, kept)
		}
	}
}

func TestWhatTheOperatorIsTold(t *testing.T) {
	failure := errors.New("the disk is full")
	reopening := &hosting.Damaged{}
	reopening.Reopen(nil)
	for name, tt := range map[string]struct {
		state                    string
		target                   target
		stopped, advice, failure bool
	}{
		"a repair has failed": {
			state: Repairing, target: target{stopped: true}, stopped: true, failure: true},
		"a stopped replica has no copy":  {state: Lost, target: target{stopped: true}, stopped: true, advice: true},
		"a running replica has no copy":  {state: Lost},
		"the replica is about to reopen": {state: Lost, target: target{stopped: true, closed: reopening}},
	} {
		j := job{left: []flaw{flawAt(3, tt.state)}}
		d := j.describe(&tt.target, time.Time{}, failure)[0]
		advice, failed := strings.Contains(d.Reason, stoppedAdvice), strings.Contains(d.Reason, failure.Error())
		if d.Stopped != tt.stopped || advice != tt.advice || failed != tt.failure {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}

func TestTargetFollowsTheMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		if got := n.target(); !got.stable || !slices.Equal(got.others, []ids.NodeID{2, 3}) {
			t.Errorf("the target is stable: %t, and its other nodes are %v", got.stable, got.others)
		}
		n.Change(&metadata.Reassign{Partitions: []metadata.PartitionNodes{
			{Topic: n.spec.Topic, Nodes: []ids.NodeID{1, 2}}}})
		if n.target().stable {
			t.Error("the target is stable during a move")
		}
		n.open.RequestClose(wal.ErrCorrupt)
		n.repair(4)
		if q := n.r.entry(n.group); q == nil || !q.hasReports() {
			t.Error("the job does not wait until the replica is closed")
		}
		n.must(n.CloseReplica(n.open))
		n.repair(4)
		if n.r.entry(n.group) != nil {
			t.Error("the job outlives its replica")
		}
	})
}

// A move may delete other replicas only if none of them can have a copy that this replica needs.
func TestCheckupBeforeAMove(t *testing.T) {
	for name, tt := range map[string]struct {
		peers [2]peer
		want  bool
	}{
		"the entry was repaired":           {[2]peer{down, healthy}, true},
		"no replica has the entry":         {[2]peer{lacking, lacking}, true},
		"a silent node may have the entry": {[2]peer{lacking, down}, false},
	} {
		simulate(t, name, func(t *testing.T) {
			const move = 7
			n := startNode(t)
			n.peers = tt.peers
			n.damage(hostingtest.WALDir, 4)
			if n.r.Complete(n.open, move) {
				t.Error("the replica is complete before the checkup has started")
			}
			n.must(n.r.startCheckups(t.Context()))
			if n.r.Complete(n.open, move) {
				t.Error("the replica is complete before it was read")
			}
			n.r.serve(t.Context(), n.group)
			time.Sleep(pauseMin) // a second turn verifies what the job's own requests have reported
			n.r.serve(t.Context(), n.group)
			if got := n.r.Complete(n.open, move); got != tt.want || len(n.asked) == 0 {
				t.Errorf("the replica is complete: %t; the nodes %v were asked", got, n.asked)
			}
		})
	}
}

func TestWhatInvalidatesACheckup(t *testing.T) {
	for name, tt := range map[string]struct {
		event func(*testNode)
		want  bool
	}{
		"nothing":                    {func(*testNode) { time.Sleep(checkupExpiry) }, true},
		"its age":                    {func(*testNode) { time.Sleep(checkupExpiry + 1) }, false},
		"another move":               {func(n *testNode) { n.r.Complete(n.open, 8) }, false},
		"new damage":                 {func(n *testNode) { n.r.Report(n.group, syscall.EIO) }, false},
		"the closing of the replica": {func(n *testNode) { n.open.RequestClose(wal.ErrCorrupt) }, false},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.damage(hostingtest.WALDir, 4) // the lost entry keeps the job in the queue
			n.r.Complete(n.open, 7)
			n.must(n.r.startCheckups(t.Context()))
			n.r.serve(t.Context(), n.group)
			tt.event(n)
			n.must(n.r.startCheckups(t.Context()))
			if got := n.r.Complete(n.open, 7); got != tt.want {
				t.Errorf("the replica is complete: %t", got)
			}
		})
	}
}
