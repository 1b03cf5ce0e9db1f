package enginetest

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// SimConfig configures one simulation run. A zero value selects the default given in the field's comment.
type SimConfig struct {
	Seed       uint64
	Nodes      int // default 3, or 3 to 5 if replicas are reassigned
	Partitions int // default 4
	Replicas   int // default 3, or Nodes if that is lower
	// Operations and Faults are the minimum numbers of client operations and faults. The defaults are 2,000 and 20.
	Operations, Faults int
	SegmentBytes       int64          // default 64 KiB, the minimum
	TailBytes          int64          // default 32 KiB
	Replica            replica.Config // see Config.Replica
	// Files makes the nodes offload entries to files and delete the oldest entries, so that lagging replicas need
	// snapshots.
	Files bool
	// Sharing selects when the nodes start to keep batches in shared WAL segments. It applies only if Files is set. By
	// default the choice depends on the seed.
	Sharing Sharing
	// Moves enables replica reassignments and disk wipes. A third of the seeds enable both even if Moves is false.
	Moves bool
	// MinInsync is passed on as Config.MinInsync.
	MinInsync int
	// MinSites is passed on as Config.MinSites. If it is set, clients do not read the latest offset, because a follower
	// may expose a lower offset than the leader.
	MinSites int
	// Leases enables leader leases, with leasePromise as the duration of a vote promise. Clients then make more
	// linearizable reads than usual, and send half of these reads to nodes that consider themselves the leader.
	Leases bool
	// Messages adds every network message to the trace. If the field Only is set, the trace keeps only matching lines.
	Messages bool
	Only     *regexp.Regexp
}

// Sharing selects when the nodes of a simulation start to keep batches in shared WAL segments.
type Sharing int

// The values of Sharing.
const (
	ShareBySeed Sharing = iota // the seed picks one of the other values
	ShareAlways
	ShareMidway // sharing starts after a third of the client operations
	ShareNever
)

// SimResult holds the counters and outcome of a simulation run.
type SimResult struct {
	Operations  int // client operations: new batches, fetches and linearizable reads
	Acked       int // batches acknowledged with acks=all
	Retries     int // batches resent
	Unknown     int // batches whose outcome their client never learned
	NoRoom      int // attempts rejected because of a full disk
	Entries     int // committed entries in all partitions
	Quiets      int // delivered heartbeats that tell a follower of an idle group to stop ticking
	LeaseReads  int // linearizable reads served under a leader lease
	Filed       int // times that a node started copying entries to partition files
	Released    int // log segments that were emptied and released
	SharedBytes int // bytes of batches that were kept in shared WAL segments
	Discarded   int // shared segments discarded because all their records were deleted
	Trimmed     int // shared WAL segments from which the bytes of deleted records were freed
	Snapshots   int // snapshots installed
	MovesBegun  int // replica reassignments started
	MovesDone   int // replica reassignments completed; excludes changed and cancelled ones
	Faults      map[string]int
	Steps       int
	Hash        uint64 // hash of the whole trace
	Violations  []string
	Trace       []string // the last lines of the trace
	History     []Event  // client operations, for the linearizability check
}

// Event is one operation as seen by its client. Start and End are times, counted in simulation steps. End is 0 if the
// client never learned the outcome. The meaning of the other fields depends on the EventKind.
type Event struct {
	Partition  int
	Client     int
	Start, End int
	Kind       EventKind
	Value      int64 // for Produced, the batch's number, which is unique in the partition
	// Offset is the batch's base offset for Produced (-1 if unknown), the first offset read for Fetched, and the
	// partition's end offset for Told.
	Offset  ids.Offset
	Records int32      // for Produced, the number of records
	Next    ids.Offset // for Fetched, the offset after the last batch read
	Values  []int64    // for Fetched, the numbers that identify the batches read
}

// EventKind is the type of a client operation.
type EventKind uint8

// The kinds of Event.
const (
	Produced EventKind = iota // an idempotent produce with acks=all
	Fetched
	Told // a linearizable read of the latest offset
)

// Sim drives a cluster whose network, disks, clocks, clients and faults are all controlled by one random source.
type Sim struct {
	cfg       SimConfig
	rng       *rand.Rand
	c         *Cluster
	step      int
	moves     bool
	wiping    *Node // the node whose disks are about to be erased, or nil
	idle      int   // clients are paused until this simulation step
	faultRate int   // faults per thousand steps; varies by seed
	res       SimResult
	later     []repair // scheduled actions that end faults

	producers []*producer
	readers   []*reader
	latest    []*pendingRead
	numbers   []int64 // for each partition, the number given to the last batch created
}

// repair is a scheduled action that ends a fault.
type repair struct {
	due int
	f   func()
}

// stepsMax limits the number of steps, so that a run that makes no progress ends.
const stepsMax = 400_000

// Simulate runs one simulation with cfg.Seed. The caller must be in a synctest bubble and must have seeded crypto/rand.
func Simulate(cfg SimConfig) *SimResult {
	rng := rand.New(rand.NewPCG(cfg.Seed, 0x73696d))
	cfg.Moves = (rng.IntN(3) == 0 || cfg.Moves) && cfg.MinSites == 0 // a move could leave a site without a replica
	if cfg.Moves && cfg.Nodes == 0 {
		cfg.Nodes = 3 + rng.IntN(3)
	}
	noHoles := cfg.Files && rng.IntN(2) == 0
	if cfg.Files && cfg.Sharing == ShareBySeed {
		cfg.Sharing = ShareAlways + Sharing(rng.IntN(3))
	}
	cfg.Nodes = cmp.Or(cfg.Nodes, 3)
	cfg.Partitions = cmp.Or(cfg.Partitions, 4)
	cfg.SegmentBytes = cmp.Or(cfg.SegmentBytes, 64<<10)
	cfg.Operations = cmp.Or(cfg.Operations, 2000)
	cfg.Faults = cmp.Or(cfg.Faults, 20)
	s := &Sim{cfg: cfg, rng: rng, moves: cfg.Moves && cfg.Nodes > 1}
	s.res.Faults = map[string]int{}
	s.faultRate = 2 + s.rng.IntN(7)
	if s.cfg.Replica.QuietTicks == 0 && s.rng.IntN(2) == 0 {
		s.cfg.Replica.QuietTicks = 1 + s.rng.IntN(5)
	}
	s.c = New(Config{
		Nodes: cfg.Nodes, Partitions: cfg.Partitions, Replicas: cfg.Replicas, Seed: s.rng.Uint64() >> 8,
		ByHand: true, SegmentBytes: cfg.SegmentBytes, TailBytes: cfg.TailBytes, Replica: s.cfg.Replica,
		SendBytesMax: s.cfg.Replica.InflightBytesMax, // narrow queues also get narrow send windows
		Files:        cfg.Files, MinInsync: cfg.MinInsync, MinSites: cfg.MinSites, VotePromise: cfg.promise(),
		NoHoles: noHoles,
	})
	defer func() {
		s.c.Close()
		s.res.LeaseReads = int(s.c.leaseReads)
	}()
	s.c.ShowMessages(cfg.Messages)
	s.c.ShowOnly(cfg.Only)
	s.numbers = make([]int64, cfg.Partitions)
	s.c.SetLinks(healthyLink)
	s.createClients()
	s.play()
	s.finish()
	s.res.Steps = s.step
	s.res.Hash = s.c.Hash()
	s.res.Snapshots = s.c.snapshots
	s.res.Quiets, s.res.MovesDone = s.c.trace.quiets, s.c.moved
	r := s.c.reclaimed
	s.res.Released, s.res.SharedBytes = int(r.released), int(r.sharedBytes)
	s.res.Discarded, s.res.Trimmed = int(r.discarded), int(r.trimmed)
	s.res.Violations, s.res.Trace = s.c.Violations(), s.c.Lines()
	return &s.res
}

// leasePromise is how long a voter refuses to vote after granting the leader a lease. Several elections fit into this
// time, so a bug that lets voters vote early could elect a new leader while the old leader still has its lease.
const leasePromise = 80 * time.Millisecond

func (c *SimConfig) promise() time.Duration {
	if c.Leases {
		return leasePromise
	}
	return 0
}

// createClients creates two producers per partition, and a reader on each node that may host the partition. Every
// fourth partition uses acks=1, and the others use acks=all.
func (s *Sim) createClients() {
	for i := range 2 * s.cfg.Partitions {
		p := &producer{s: s, id: ids.ProducerID(1000 + i), part: i % s.cfg.Partitions, wait: replica.WaitCommit,
			timeout: 100 + s.rng.IntN(900)}
		if p.part%4 == 3 {
			p.wait = replica.WaitDurable
		}
		p.target = s.anyReplica(p.part)
		s.producers = append(s.producers, p)
	}
	for p := range s.cfg.Partitions {
		nodes := s.c.Replicas(p)
		if s.moves {
			nodes = s.c.nodes
		}
		for _, n := range nodes {
			s.readers = append(s.readers, &reader{n: n, p: p})
		}
	}
}

// play runs the simulation until it has done enough operations and faults, or until an invariant is violated.
func (s *Sim) play() {
	for s.res.Operations < s.cfg.Operations || s.faults() < s.cfg.Faults {
		s.step++
		if s.step > stepsMax {
			s.c.Violation("the simulation is stuck: only %d operations and %d faults after %d steps", s.res.Operations,
				s.faults(), s.step)
		}
		s.repair()
		s.stimulate()
		if s.step%64 == 0 && len(s.c.Violations()) > 0 {
			return
		}
	}
}

func (s *Sim) faults() (n int) {
	for _, k := range s.res.Faults {
		n += k
	}
	return n
}

// stimulate triggers one random event, such as a tick, a message delivery or a disk write.
func (s *Sim) stimulate() {
	n := s.c.nodes[s.rng.IntN(s.cfg.Nodes)]
	if s.cfg.Files && s.rng.IntN(12) == 0 {
		s.reclaimStep(n)
		return
	}
	if s.moves && s.rng.IntN(16) == 0 {
		s.moveReplicas(n)
		return
	}
	switch r := s.rng.IntN(1000); {
	case r < 300:
		s.c.Advance(time.Duration(s.rng.IntN(2000)) * time.Microsecond)
	case r < 460:
		if n.up {
			n.Tick()
		}
	case r < 720:
		hasAppend := n.up && n.Waiting() > 0
		if hasAppend && (!n.slow || s.rng.IntN(20) == 0) {
			n.Pass()
		}
	case r < 1000-s.faultRate:
		s.operate()
	default:
		s.fault()
	}
}

// reclaimStep performs one random step of offloading, retention or record deletion on a node.
func (s *Sim) reclaimStep(n *Node) {
	due := s.cfg.Sharing == ShareAlways || s.cfg.Sharing == ShareMidway && 3*s.res.Operations >= s.cfg.Operations
	if due && !s.c.sharing.Load() {
		s.c.ShareSegments()
	}
	p, r := s.rng.IntN(s.cfg.Partitions), s.rng.IntN(20)
	// Skip most steps that copy or delete records, because a WAL segment becomes a shared segment only if its
	// partitions still need at least half of its bytes.
	if copiesOrDeletes := r >= 10 && r < 13 || r >= 18; due && copiesOrDeletes && s.rng.IntN(16) != 0 {
		return
	}
	switch {
	case r < 10:
		n.Grant()
	case r < 13:
		if n.ToFiles(p) {
			s.res.Filed++
		}
	case r < 15:
		n.Reclaim()
	case r < 18:
		n.Retain(p)
	default:
		leader := s.c.Leader(p)
		if leader == nil {
			return
		}
		o := leader.parts[p].Offsets()
		offset := o.HighWatermark
		if s.rng.IntN(2) == 0 {
			offset = o.LogStart + ids.Offset(s.rng.Int64N(int64(o.HighWatermark-o.LogStart)+1))
		}
		_ = leader.DeleteRecords(p, offset) // a rejected deletion simply has no effect
	}
}

// operate lets a random client perform one action.
func (s *Sim) operate() {
	if s.step < s.idle {
		return
	}
	switch r := s.rng.IntN(100); {
	case s.cfg.Leases && r%4 == 0:
		s.startRead()
	case r < 70:
		s.producers[s.rng.IntN(len(s.producers))].act()
	case r < 88:
		if s.readers[s.rng.IntN(len(s.readers))].act(s) {
			s.res.Operations++
		}
	default:
		s.startRead()
	}
}

// after schedules f to run when the given number of steps have passed.
func (s *Sim) after(steps int, f func()) {
	s.later = append(s.later, repair{s.step + steps, f})
}

func (s *Sim) repair() {
	for i := 0; i < len(s.later); {
		if r := s.later[i]; r.due <= s.step {
			s.later = append(s.later[:i], s.later[i+1:]...)
			r.f()
		} else {
			i++
		}
	}
}

// anyReplica picks a random node that hosts partition p.
func (s *Sim) anyReplica(p int) *Node {
	list := s.c.Replicas(p)
	return list[s.rng.IntN(len(list))]
}

// finish repairs all faults, lets all clients finish, and runs the checks that need a converged cluster.
func (s *Sim) finish() {
	if len(s.c.Violations()) > 0 {
		return
	}
	s.later = nil
	err := s.c.Rest(400, func() bool {
		content := true
		for _, p := range s.producers {
			s.step++
			content = p.drain() && content
		}
		return s.collectReads() && content
	})
	if err != nil {
		s.c.Violation("%v", err)
		return
	}
	s.verify()
}

// reader simulates a consumer that reads a partition from one node.
type reader struct {
	n    *Node
	p    int
	next ids.Offset
	hw   ids.Offset
	m    *machine // replica that served the last read
}

// act reads from the reader's position or from a random offset. It reports whether it made a request.
func (r *reader) act(s *Sim) bool {
	if !r.n.up || r.n.parts[r.p] == nil {
		return false
	}
	from := r.next
	if s.rng.IntN(3) == 0 {
		from = ids.Offset(s.rng.Int64N(int64(r.next) + 20))
	}
	s.step++
	next, hw, err := r.n.Read(r.p, from, 1+s.rng.IntN(8<<10))
	if r.m == r.n.parts[r.p] && hw < r.hw {
		s.c.Violation("node %d p%d: a reader saw the high watermark decrease to %d from %d", r.n.id, r.p, hw, r.hw)
	}
	r.m, r.hw = r.n.parts[r.p], hw
	if err == nil && from == r.next {
		r.next = next
	}
	if err == nil {
		s.recordFetch(r, from, next)
	}
	return true
}

// recordFetch adds a fetch to the history of client operations.
func (s *Sim) recordFetch(r *reader, from, next ids.Offset) {
	e := Event{Partition: r.p, Client: 100 + int(r.n.id), Start: s.step, End: s.step, Kind: Fetched, Offset: from,
		Next: next}
	for o := from; o < next; {
		place, entry, _ := s.c.logs[r.p].at(o)
		if o == from {
			e.Offset = place.base
		}
		e.Values = append(e.Values, number(entry.Data))
		o = place.end
	}
	s.res.History = append(s.res.History, e)
}

// pendingRead is a linearizable read in progress.
type pendingRead struct {
	*Latest
	client, since int
}

// pendingReadsMax limits the number of linearizable reads in progress.
const pendingReadsMax = 12

// startRead starts a linearizable read on a random replica.
func (s *Sim) startRead() {
	s.collectReads()
	if len(s.latest) >= pendingReadsMax {
		s.latest[0].Cancel()
		return
	}
	p := s.rng.IntN(s.cfg.Partitions)
	n := s.anyReplica(p)
	if s.cfg.Leases && s.rng.IntN(2) == 0 {
		n = s.oldestLeader(p, n)
	}
	if !n.up || n.parts[p] == nil || s.cfg.MinSites > 0 {
		return
	}
	s.step++
	r, err := n.Latest(p)
	if err != nil {
		s.c.Violation("cannot start a linearizable read on node %d: %v", n.id, err)
		return
	}
	s.res.Operations++
	s.latest = append(s.latest, &pendingRead{r, 200 + s.res.Operations, s.step})
}

// oldestLeader returns the node with the lowest term among those that consider themselves the leader of p. If there is
// no such node, it returns the given node.
func (s *Sim) oldestLeader(p int, other *Node) *Node {
	lowest := ids.Term(math.MaxUint64)
	for _, n := range s.c.nodes {
		if st, ok := n.Status(p); ok && st.State == replica.Leader && st.Term < lowest {
			other, lowest = n, st.Term
		}
	}
	return other
}

// collectReads adds the completed linearizable reads to the history and reports whether none is pending.
func (s *Sim) collectReads() bool {
	left := s.latest[:0]
	for _, a := range s.latest {
		switch {
		case !a.Done():
			left = append(left, a)
		case a.Err == nil:
			s.step++
			s.res.History = append(s.res.History, Event{
				Partition: a.p, Client: a.client, Start: a.since, End: s.step, Kind: Told, Offset: a.HW,
			})
		}
	}
	s.latest = left
	return len(left) == 0
}

// verify checks the converged cluster. All replicas must have the same contents. Every acknowledged batch must be
// readable, and must appear in the log exactly once and in order.
func (s *Sim) verify() {
	s.verifyLogs()
	for _, p := range s.producers {
		p.verify()
	}
}

func (s *Sim) verifyLogs() {
	for p := range s.cfg.Partitions {
		l := &s.c.logs[p]
		s.res.Entries += len(l.entries)
		for _, n := range s.c.Replicas(p) {
			if m := n.parts[p]; m.sum != l.sums[len(l.sums)-1] {
				s.c.Violation("node %d p%d: checksum %08x, want %08x", n.id, p, m.sum, l.sums[len(l.sums)-1])
			}
			if first := s.c.Replicas(p)[0]; !bytes.Equal(n.parts[p].State(), first.parts[p].State()) {
				s.c.Violation("p%d: nodes %d and %d have different state:\n%x\n%x", p, first.id, n.id,
					first.parts[p].State(), n.parts[p].State())
			}
			s.readAll(n, p)
		}
		s.checkSequences(p)
		s.checkFinalMembers(p)
		s.step++
		s.recordFetch(&reader{n: s.c.Replicas(p)[0], p: p}, 0, l.ends[len(l.ends)-1])
	}
}

// readAll reads a whole partition from one node. Node.Read compares the result with the committed log.
func (s *Sim) readAll(n *Node, p int) {
	end := s.c.logs[p].ends[len(s.c.logs[p].ends)-1]
	for o := n.parts[p].Offsets().LogStart; o < end; {
		next, _, err := n.Read(p, o, 1+s.rng.IntN(64<<10))
		if err != nil || next == o {
			s.c.Violation("node %d p%d: the read at offset %d failed (the log ends at offset %d): %v", n.id, p, o, end,
				err)
			return
		}
		o = next
	}
}

// checkSequences checks that no idempotent batch is duplicated or out of order in the log. For producers with acks=all,
// it also checks that an epoch starts at sequence 0.
func (s *Sim) checkSequences(p int) {
	type seen struct {
		epoch int16
		next  int32
	}
	of := map[ids.ProducerID]seen{}
	for _, place := range s.c.logs[p].batches {
		_, in := header(s.c.logs[p].entries[place.index-1].Data)
		if in.ProducerID == ids.NoProducer {
			continue
		}
		was, known := of[in.ProducerID]
		follows := known && in.ProducerEpoch == was.epoch && in.BaseSequence == was.next
		begins := (!known || in.ProducerEpoch > was.epoch) && in.BaseSequence == 0
		if s.producer(in.ProducerID).wait != replica.WaitCommit {
			begins = !known || in.ProducerEpoch > was.epoch // the first batches of the epoch may have been lost
		}
		if !follows && !begins {
			s.c.Violation(
				"p%d offset %d: the batch of producer %d has epoch %d and sequence %d, want epoch %d and sequence %d",
				p, place.base, in.ProducerID, in.ProducerEpoch, in.BaseSequence, was.epoch, was.next)
		}
		of[in.ProducerID] = seen{in.ProducerEpoch, in.BaseSequence + in.Records}
	}
}

func (s *Sim) producer(id ids.ProducerID) *producer { return s.producers[id-1000] }

// String summarizes the result in one line.
func (r *SimResult) String() string {
	return fmt.Sprintf("%d operations, %d batches acknowledged, %d sent again, %d unknown, %d refused by a full disk, "+
		"%d entries, %d quiet, %d read by lease, %d to files, %d segments released, %d bytes shared, "+
		"%d shared segments discarded, %d trimmed, %d snapshots, %d of %d moves done, %d steps, faults %v, hash %016x",
		r.Operations, r.Acked, r.Retries, r.Unknown, r.NoRoom, r.Entries, r.Quiets, r.LeaseReads, r.Filed, r.Released,
		r.SharedBytes, r.Discarded, r.Trimmed, r.Snapshots, r.MovesDone, r.MovesBegun, r.Steps, r.Faults, r.Hash)
}
