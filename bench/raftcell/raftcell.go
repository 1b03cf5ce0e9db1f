// Package raftcell measures go.etcd.io/raft in isolation: the leader's cost per Raft proposal and a follower's cost per
// entry. Three members run in one goroutine, with in-memory logs and messages passed by reference.
//
// The package never refers to the library's wire types by name, and supports their fields both as values and as
// pointers. The same source therefore measures several versions of the library. The dyno and dyno-peers binaries each
// measure the version that their go.mod requires.
//
// Disk, network and encoding costs are not included; other benchmarks measure a whole broker. Each member verifies that
// every entry equals the proposed data.
package raftcell

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"runtime"
	"runtime/debug"
	"time"

	"dyno/bench/cell"

	"go.etcd.io/raft/v3"
)

// Work is the name of the measurement in requests to a child process.
const Work = "raft"

// Spec configures one benchmark of the Raft library.
type Spec struct {
	SizeBytes int           `json:"size_bytes"` // size of an entry, at least 8
	Run       time.Duration `json:"run_ns"`
}

// Result holds the measured costs of the Raft library. Times are in nanoseconds on one core.
type Result struct {
	Version    string  `json:"version"` // version of go.etcd.io/raft
	Entries    int64   `json:"entries"`
	ProposeNs  float64 `json:"propose_ns"`  // time per call of Propose
	FollowNs   float64 `json:"follow_ns"`   // one follower's time per entry: Step, Ready, append and Advance
	AllocBytes float64 `json:"alloc_bytes"` // heap bytes per entry, for all three members together
}

const (
	members           = 3
	roundBytes        = 1 << 20 // bytes proposed per round of messages
	roundProposalsMax = 64
	inflightMax       = 256
	moduleName        = "go.etcd.io/raft/v3"
)

// Measure benchmarks the Raft library as configured by a Spec. It is a cell.Work function, run in a child process.
func Measure(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec Spec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	if spec.SizeBytes < 8 || spec.Run <= 0 {
		return nil, fmt.Errorf("raft: invalid spec: entry size %d must be at least 8, and duration %v must be positive",
			spec.SizeBytes, spec.Run)
	}
	g, err := newGroup(spec.SizeBytes)
	if err != nil {
		return nil, err
	}
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	return g.measure(ctx, spec.Run)
}

// member is one raft node with its log.
type member struct {
	node  *raft.RawNode
	store *raft.MemoryStorage
	seen  int64 // number of entries applied
}

// group is a Raft group of three members. It is not safe for concurrent use.
type group struct {
	list     []*member
	payloads [][]byte // the data proposed in a round; reused in every round
	sent     int64
	propose  time.Duration
	follow   time.Duration
}

func newGroup(size int) (*group, error) {
	g := &group{payloads: make([][]byte, max(min(roundBytes/size, roundProposalsMax), 1))}
	for i := range g.payloads {
		g.payloads[i] = bytes.Repeat([]byte{byte(i + 1)}, size)
	}
	for id := range uint64(members) {
		m := &member{store: raft.NewMemoryStorage()}
		if err := bootstrap(m.store); err != nil {
			return nil, err
		}
		var err error
		m.node, err = raft.NewRawNode(&raft.Config{ID: id + 1, ElectionTick: 10, HeartbeatTick: 1, Storage: m.store,
			Applied:       1,
			MaxSizePerMsg: 4 << 20, MaxInflightMsgs: inflightMax,
			Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}})
		if err != nil {
			return nil, fmt.Errorf("raft: %w", err)
		}
		g.list = append(g.list, m)
	}
	if err := g.list[0].node.Campaign(); err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	if err := g.runUntilIdle(); err != nil {
		return nil, err
	}
	if st := g.list[0].node.BasicStatus(); st.RaftState != raft.StateLeader {
		return nil, errors.New("raft: member 1 did not become the leader")
	}
	g.propose, g.follow = 0, 0
	return g, nil
}

// bootstrap initializes a log with a snapshot at index 1 that lists the three members.
func bootstrap(store *raft.MemoryStorage) error {
	s, err := raft.NewMemoryStorage().Snapshot() // use a separate storage, because some versions return shared data
	if err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	s.Metadata.ConfState.Voters = []uint64{1, 2, 3}
	set(&s.Metadata.Index, 1)
	set(&s.Metadata.Term, 1)
	if err := store.ApplySnapshot(s); err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	return nil
}

// The functions set and get access a numeric field that is a value in some versions of the library and a pointer in
// others.
func set(field any, v uint64) {
	switch p := field.(type) {
	case *uint64:
		*p = v
	case **uint64:
		*p = &v
	}
}

func get(field any) uint64 {
	switch p := field.(type) {
	case *uint64:
		return *p
	case **uint64:
		return **p
	}
	panic(fmt.Sprintf("BUG: unsupported field type %T", field))
}

// measure runs rounds of Raft proposals for the given duration.
func (g *group) measure(ctx context.Context, run time.Duration) (*Result, error) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for end := time.Now().Add(run); time.Now().Before(end); {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err := g.round(); err != nil {
			return nil, err
		}
	}
	runtime.ReadMemStats(&after)
	n := float64(g.sent)
	return &Result{Version: cmp.Or(Version(moduleName), "unknown"), Entries: g.sent, ProposeNs: float64(g.propose) / n,
			FollowNs:   float64(g.follow) / n / (members - 1),
			AllocBytes: float64(after.TotalAlloc-before.TotalAlloc) / n},
		nil
}

// round proposes every payload once and replicates it to all members. It returns ErrVerify if a member did not apply
// all entries.
func (g *group) round() error {
	for i, p := range g.payloads {
		binary.LittleEndian.PutUint64(p, uint64(g.sent)+uint64(i))
	}
	leader := g.list[0].node
	begun := time.Now()
	for _, p := range g.payloads {
		if err := leader.Propose(p); err != nil {
			return fmt.Errorf("raft: propose: %w", err)
		}
	}
	g.propose += time.Since(begun)
	g.sent += int64(len(g.payloads))
	if err := g.runUntilIdle(); err != nil {
		return err
	}
	for i, m := range g.list {
		if m.seen != g.sent {
			return fmt.Errorf("%w: member %d applied %d of %d entries", cell.ErrVerify, i+1, m.seen, g.sent)
		}
		last, err := m.store.LastIndex()
		if err == nil {
			err = m.store.Compact(last)
		}
		if err != nil {
			return fmt.Errorf("raft: compact: %w", err)
		}
	}
	return nil
}

// runUntilIdle processes each member's raft.Ready until no member has one pending.
func (g *group) runUntilIdle() error {
	for busy := true; busy; {
		busy = false
		for i := range g.list {
			for g.list[i].node.HasReady() {
				busy = true
				if err := g.handleReady(i); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// handleReady processes one Ready of member i. It appends the entries to the log, delivers the messages, and verifies
// the committed entries against the proposed data.
func (g *group) handleReady(i int) error {
	m := g.list[i]
	begun := time.Now()
	rd := m.node.Ready()
	if !raft.IsEmptyHardState(rd.HardState) {
		if err := m.store.SetHardState(rd.HardState); err != nil {
			return fmt.Errorf("raft: %w", err)
		}
	}
	if err := m.store.Append(rd.Entries); err != nil {
		return fmt.Errorf("raft: append: %w", err)
	}
	g.addFollowerTime(i, begun)
	for _, msg := range rd.Messages {
		to := int(get(&msg.To)) - 1
		begun := time.Now()
		if err := g.list[to].node.Step(msg); err != nil {
			return fmt.Errorf("raft: step: %w", err)
		}
		g.addFollowerTime(to, begun)
	}
	for _, e := range rd.CommittedEntries {
		if len(e.Data) == 0 { // the empty entry of a new leader
			continue
		}
		if want := g.payloads[m.seen%int64(len(g.payloads))]; binary.LittleEndian.Uint64(e.Data) != uint64(m.seen) ||
			!bytes.Equal(e.Data, want) {
			return fmt.Errorf("%w: entry %d on Raft member %d differs from the proposed data", cell.ErrVerify, m.seen,
				i+1)
		}
		m.seen++
	}
	begun = time.Now()
	m.node.Advance(rd)
	g.addFollowerTime(i, begun)
	return nil
}

// addFollowerTime adds the time elapsed since the given start to g.follow, unless member is the leader (index 0).
func (g *group) addFollowerTime(member int, since time.Time) {
	if member > 0 {
		g.follow += time.Since(since)
	}
}

// Version returns the version of a module that this binary was built with, or "" if it does not depend on the module.
func Version(module string) string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	for _, dep := range info.Deps {
		if dep.Path == module {
			return dep.Version
		}
	}
	return ""
}
