package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/multiraft"
	"dyno/internal/problem"
	"dyno/internal/sleep"
	"dyno/wal"
)

// An older copy of a data directory looks intact, so only other nodes can tell that a node was rolled back:
//
//  1. Each heartbeat carries a mark: the position up to which the sender has synced its WAL. The receiver stores the
//     last mark of each node.
//  2. A starting node asks all nodes for its last mark, before it opens a Raft group. Until it has registered, it also
//     ignores the Raft messages of each node that has not answered yet.
//  3. If the WAL lacks a position that it had synced, the node was rolled back; see rollback.go.
//
// No crash loses a synced position, and a delayed or lost mark is only weaker evidence. A node sends marks only to the
// nodes that have answered, so each answer refers to an earlier run. An older dyno neither sends nor stores marks.

const (
	// marksFile holds the last mark of each node. It includes this node's mark, which exposes an older copy of the WAL
	// in a current directory. If the file is missing or old, only evidence is lost.
	marksFile = "marks.json"
	// marksEvery is how often marksFile is saved while the marks change.
	marksEvery = 5 * time.Second
)

// ErrRolledBack means that the WAL lacks data that it had synced.
var ErrRolledBack = errors.New("the data directory was rolled back to an older state")

// witness implements multiraft.Witness.
type witness struct {
	ask     lifecycle.Signal // notified when a node is added to unasked
	settled atomic.Bool      // the node has registered; written under mu

	mu      sync.Mutex // guards the fields below; each map has at most one element for each node
	log     *wal.Log   // nil while the node has no usable WAL
	logID   uint64
	marks   map[ids.NodeID]admin.Mark
	cleared map[ids.NodeID]bool // the nodes whose testimony has been checked
	unasked map[ids.NodeID]bool // the other nodes that have sent a message
	found   *datadir.Loss       // the evidence that was found before the node registered
}

// Witness returns the value for multiraft.Config.Witness.
func (m *Manager) Witness() multiraft.Witness { return &m.witness }

// MarkFor implements multiraft.Witness.
func (w *witness) MarkFor(node ids.NodeID) multiraft.Mark {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.cleared[node] {
		return multiraft.Mark{}
	}
	return multiraft.Mark{Log: w.logID, Position: w.log.Durable()}
}

// Saw implements multiraft.Witness.
func (w *witness) Saw(node ids.NodeID, mark multiraft.Mark) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if mark.Position != 0 {
		w.marks[node] = admin.Mark{Log: mark.Log, Position: uint64(mark.Position)}
	}
	w.requestTestimony(node)
}

// Admits implements multiraft.Witness.
func (w *witness) Admits(node ids.NodeID) bool {
	if w.settled.Load() {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requestTestimony(node)
	return w.cleared[node] && w.found == nil
}

// requestTestimony has a node asked unless the node has testified; w.mu is held.
func (w *witness) requestTestimony(node ids.NodeID) {
	if !w.cleared[node] {
		w.unasked[node] = true
		w.ask.Notify()
	}
}

// LoadMarks reads the stored marks. Call it before AttachLog, and before the peer port opens.
func (m *Manager) LoadMarks() {
	var marks map[ids.NodeID]admin.Mark
	var file storedMarks
	b, err := datadir.ReadFile(m.Dir.FS, path.Join(m.Dir.Path, marksFile))
	if err != nil || json.Unmarshal(b, &file) != nil {
		return
	}
	intact := file.Format == marksFormat && file.Sum == hash(file.Marks)
	if intact && json.Unmarshal(file.Marks, &marks) == nil {
		maps.Copy(m.witness.marks, marks)
	}
}

// storedMarks is the content of marksFile. The checksum keeps a damaged file from accusing an intact node.
type storedMarks struct {
	Format int             `json:"format"`
	Marks  json.RawMessage `json:"marks"`
	Sum    uint64          `json:"crc64"`
}

const marksFormat = 1

func hash(b []byte) uint64 { return crc64.Checksum(b, crc64.MakeTable(crc64.ECMA)) }

// AttachLog is called whenever the node has a new WAL or a new directory id.
func (m *Manager) AttachLog(log *wal.Log) {
	w := &m.witness
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log, w.logID = log, hash([]byte(m.Dir.Meta().Directory))
}

// testimony returns what this node can tell another node about that node's WAL.
func (m *Manager) testimony(node ids.NodeID) *admin.Testimony {
	w := &m.witness
	w.mu.Lock()
	defer w.mu.Unlock()
	return &admin.Testimony{Seen: w.marks[node], Recovery: m.lastRecovery(),
		RolledBack: w.found != nil || m.Dir.Meta().RolledBack()}
}

// isCurrentLog reports whether logID identifies the attached WAL, and that WAL belongs to the given directory id. The
// caller holds w.mu.
func (w *witness) isCurrentLog(logID uint64, directory string) bool {
	return w.log != nil && logID == w.logID && w.logID == hash([]byte(directory))
}

// checkTestimony compares the WAL with the first testimony of a node. The testimony of an older dyno is nil.
func (m *Manager) checkTestimony(node ids.NodeID, t *admin.Testimony) {
	w, meta := &m.witness, m.Dir.Meta()
	var err error
	w.mu.Lock()
	known := meta.RolledBack() || m.floors.Load() != nil
	unchecked := t != nil && !known && !w.cleared[node]
	if unchecked && w.isCurrentLog(t.Seen.Log, meta.Directory) && w.log.Lacked(wal.Position(t.Seen.Position)) {
		err = fmt.Errorf("%w: node %d has seen the WAL synced up to %v, which the WAL lacks", ErrRolledBack, node,
			wal.Position(t.Seen.Position))
	}
	late := w.settled.Load()
	if err != nil && !late {
		w.found = &datadir.Loss{Directory: meta.Directory, Cause: err.Error(), Witness: node}
	} else {
		w.cleared[node] = true
	}
	w.mu.Unlock()
	if err != nil && late { // the replicas have voted, and may hold new records that a rejoin would put at risk
		problem.Raise(m.Log, problem.FilesLost, rolledBackSubject, fmt.Errorf("%w; this node has voted since, so "+
			"replicas may conflict: run dyno cluster verify", err))
	} else if err != nil {
		m.Life.Fail(err)
	}
}

// exchangeTestimony asks the nodes concurrently, and checks their answers.
func (m *Manager) exchangeTestimony(ctx context.Context, nodes []ids.NodeID) []answer {
	return askAll(ctx, nodes, func(ctx context.Context, node ids.NodeID) (admin.Welcome, error) {
		w, err := m.hello(ctx, node, m.testimony(node))
		if err == nil && w.Testimony != nil && w.Testimony.GivenUp {
			m.Life.Fail(givenUpError(node))
		} else if err == nil {
			m.checkTestimony(node, w.Testimony)
		}
		return w, err
	})
}

// CheckRollback fails with ErrRolledBack if this node, or a node that answers, knows that the WAL was longer.
func (m *Manager) CheckRollback() error {
	m.checkTestimony(m.Dir.Node, m.testimony(m.Dir.Node))
	if m.Peers != nil {
		m.exchangeTestimony(m.Life.Context(), m.Meta.OtherNodes())
	}
	return m.Life.Err()
}

// StartAsking starts the goroutine that asks the nodes that CheckRollback has not reached, once they send a message.
func (m *Manager) StartAsking() *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		for w := &m.witness; ; sleep.For(ctx, admissionInterval) {
			select {
			case <-ctx.Done():
				return
			case <-w.ask:
			}
			w.mu.Lock()
			nodes := slices.Collect(maps.Keys(w.unasked))
			clear(w.unasked)
			w.mu.Unlock()
			m.exchangeTestimony(ctx, nodes)
		}
	})
}

// settle ends the time in which evidence of a rollback makes the start fail.
func (w *witness) settle() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.found != nil {
		return ErrRolledBack
	}
	w.settled.Store(true)
	return nil
}

// StartSavingMarks starts the goroutine that saves the marks periodically, and once more when it is closed.
func (m *Manager) StartSavingMarks() *lifecycle.Loop {
	return lifecycle.Go(func(ctx context.Context) {
		var saved map[ids.NodeID]admin.Mark
		for w, running := &m.witness, true; running; {
			running = sleep.For(ctx, marksEvery)
			img := m.Meta.Image()
			w.mu.Lock()
			maps.DeleteFunc(w.marks, func(node ids.NodeID, _ admin.Mark) bool { return img.Stranger(node) })
			w.marks[m.Dir.Node] = admin.Mark{Log: w.logID, Position: uint64(w.log.Durable())}
			marks, log := maps.Clone(w.marks), w.log
			w.mu.Unlock()
			// A failed write is retried. The WAL reports a disk that is full or broken.
			if maps.Equal(marks, saved) || m.saveMarks(marks) == nil {
				saved = marks
				m.finishCatchUp(log)
			}
		}
	})
}

func (m *Manager) saveMarks(marks map[ids.NodeID]admin.Mark) error {
	b, err := json.Marshal(marks)
	if err == nil {
		b, err = json.Marshal(storedMarks{marksFormat, b, hash(b)})
	}
	if err != nil {
		return err
	}
	return datadir.WriteFile(m.Dir.FS, m.Dir.Path, marksFile, b)
}
