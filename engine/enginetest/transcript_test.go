package enginetest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"

	"github.com/cockroachdb/datadriven"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// TestTranscripts runs testdata/*.txt. The text below each command is the expected trace. Regenerate it with
//
//	go test ./engine/enginetest -run TestTranscripts -rewrite
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		cryptotest.SetGlobalRandom(t, 1)
		synctest.Test(t, func(t *testing.T) {
			s := &transcript{}
			defer func() {
				if s.c != nil {
					s.c.Close()
				}
			}()
			datadriven.RunTest(t, path, s.run)
		})
	})
}

// transcript is the state of one running transcript.
type transcript struct {
	t *testing.T
	d *datadriven.TestData
	c *Cluster

	reads   []*Latest
	unaware map[ids.NodeID]bool // nodes that do not receive metadata updates
}

// commands lists the commands of a transcript. Unless noted otherwise, the cluster is stabilized after each command.
var commands = map[string]func(s *transcript) string{
	"cluster":  (*transcript).cluster,  // nodes=3 partitions=1 replicas=3 files=off lag=16 min-insync=0
	"show":     (*transcript).show,     // messages=on|off
	"elect":    (*transcript).elect,    // node=1 partition=0
	"transfer": (*transcript).transfer, // from=1 to=2 partition=0
	// node=1 partition=0 acks=all|1 producer=7 seq=0 values=a,b fill=0 (bytes of padding)
	"propose":    (*transcript).propose,
	"read":       (*transcript).read,      // node=1 partition=0 offset=0
	"read-index": (*transcript).readIndex, // node=1 partition=0
	"partition":  (*transcript).partition, // a=1 b=2,3: cut both directions
	"cut":        (*transcript).cut,       // from=1 to=2: cut one direction
	"heal":       (*transcript).heal,      //
	"hold":       (*transcript).hold,      // node=2: hold its appends
	"pass":       (*transcript).pass,      // node=2: write one held append
	"release":    (*transcript).release,   // node=2: write all held appends and stop holding
	"crash":      (*transcript).crash,     // node=1|all: kill -9
	"power-cut":  (*transcript).powerCut,  // node=1|all seed=1
	"tear":       (*transcript).tear,      // node=1 seed=1: power cut in the middle of a held append
	"stop":       (*transcript).stop,      // node=1|all: clean shutdown
	"restart":    (*transcript).restart,   // node=1|all
	"to-files":   (*transcript).toFiles,   // node=1|all: offload the applied entries to files
	"move":       (*transcript).move,      // nodes=1,2,4 unaware=3: set the target; node 3 does not see it
	"cancel":     (*transcript).cancel,    // cancel the move in progress
	"step":       (*transcript).step,      // n=1: the leader takes the next step of the move
	"see":        (*transcript).see,       // node=3: it receives metadata updates again
	"learner":    (*transcript).learner,   // node=4: start a move that adds it, and take the first step
	"promote":    (*transcript).finish,    // take all remaining steps
	"remove":     (*transcript).remove,    // node=3: run a whole move that removes it
	"wipe":       (*transcript).wipe,      // node=3: erase its disks and readmit it
	"delete":     (*transcript).delete,    // node=1 offset=4: advance the log start on the leader
	"retain":     (*transcript).retain,    // node=1|all: files below the log start are deleted
	"suspect":    (*transcript).suspect,   // node=2 of=1: it gets a hint that node 1 is down
	"tick":       (*transcript).tick,      // n=1 node=all
	"stabilize":  func(*transcript) string { return "" },
	"status":     func(s *transcript) string { return s.c.StatusText() },
	"log":        func(s *transcript) string { return s.c.LogText(s.number("partition", 0)) },
}

// hidden lists the prefixes of the trace lines that transcripts omit.
var hidden = []string{"put ", "ask ", "read "}

func (s *transcript) run(t *testing.T, d *datadriven.TestData) string {
	s.t, s.d = t, d
	f := commands[d.Cmd]
	if f == nil {
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	out := f(s)
	s.seeAll()
	s.c.Stabilize()
	if d.Cmd == "status" || d.Cmd == "log" || d.Cmd == "cluster" {
		s.c.Lines()
		return out
	}
	for _, line := range s.c.Lines() {
		if !startsWith(line, hidden) {
			out += line + "\n"
		}
	}
	for _, v := range s.c.Violations() {
		t.Errorf("%s: %s", d.Pos, v)
	}
	if out == "" {
		return "ok"
	}
	return out
}

func startsWith(line string, list []string) bool {
	for _, l := range list {
		if strings.HasPrefix(line, l) {
			return true
		}
	}
	return false
}

// arg returns the value of an argument, or other if it is missing.
func (s *transcript) arg(key, other string) string {
	for _, a := range s.d.CmdArgs {
		if a.Key == key {
			return strings.Join(a.Vals, ",")
		}
	}
	return other
}

func (s *transcript) number(key string, other int) int {
	n, err := strconv.Atoi(s.arg(key, strconv.Itoa(other)))
	if err != nil {
		s.d.Fatalf(s.t, "%s: %v", key, err)
	}
	return n
}

// list parses an argument such as "1,2" or "all" into nodes.
func (s *transcript) list(key string) (nodes []*Node) {
	text := s.arg(key, "all")
	if text == "all" {
		return s.c.Nodes()
	}
	for part := range strings.SplitSeq(text, ",") {
		n, err := strconv.Atoi(part)
		if err != nil || n < 1 || n > len(s.c.Nodes()) {
			s.d.Fatalf(s.t, "%s=%s: no such node", key, text)
		}
		nodes = append(nodes, s.c.Node(ids.NodeID(n)))
	}
	return nodes
}

func (s *transcript) node() *Node { return s.list("node")[0] }

func (s *transcript) cluster() string {
	if s.c != nil {
		s.c.Close()
	}
	s.c = New(Config{
		Nodes: s.number("nodes", 3), Partitions: s.number("partitions", 1), Replicas: s.number("replicas", 0),
		Seed: uint64(s.number("seed", 1)), Files: s.arg("files", "off") == "on",
		Lag: ids.LogIndex(s.number("lag", 0)), MinInsync: s.number("min-insync", 0),
	})
	s.unaware = map[ids.NodeID]bool{}
	s.c.SetLinks(transport.Link{})
	s.c.Stabilize()
	return s.c.StatusText()
}

func (s *transcript) show() string {
	s.c.ShowMessages(s.arg("messages", "on") == "on")
	return ""
}

func (s *transcript) elect() string {
	s.node().Campaign(s.number("partition", 0))
	return ""
}

func (s *transcript) transfer() string {
	if err := s.list("from")[0].Transfer(s.number("partition", 0), s.list("to")[0].ID()); err != nil {
		return err.Error() + "\n"
	}
	return ""
}

func (s *transcript) propose() string {
	b := Batch{Producer: ids.ProducerID(s.number("producer", int(ids.NoProducer))), Sequence: -1, Epoch: -1,
		TimeMS: 1000}
	if b.Producer != ids.NoProducer {
		b.Epoch, b.Sequence = 0, int32(s.number("seq", 0))
	}
	b.Values = strings.Split(s.arg("values", s.arg("value", "")), ",")
	b.Values[0] += strings.Repeat(".", s.number("fill", 0))
	wait := replica.WaitCommit
	if s.arg("acks", "all") == "1" {
		wait = replica.WaitDurable
	}
	if _, err := s.node().Propose(s.number("partition", 0), b.Encode(), wait); err != nil {
		return err.Error() + "\n"
	}
	return ""
}

func (s *transcript) read() string {
	p, o := s.number("partition", 0), ids.Offset(s.number("offset", 0))
	next, hw, err := s.node().Read(p, o, 1<<20)
	if err != nil {
		return err.Error() + "\n"
	}
	out := fmt.Sprintf("offsets [%d, %d), high watermark %d\n", o, next, hw)
	for o < next {
		place, e, _ := s.c.logs[p].at(o)
		out += fmt.Sprintf("  %d %s\n", place.base, text(e.Data))
		o = place.end
	}
	return out
}

func (s *transcript) readIndex() string {
	r, err := s.node().Latest(s.number("partition", 0))
	if err != nil {
		return err.Error() + "\n"
	}
	s.reads = append(s.reads, r)
	s.c.Stabilize()
	if !r.Done() {
		return "no answer yet\n"
	}
	return ""
}

func (s *transcript) partition() string {
	for _, a := range s.list("a") {
		for _, b := range s.list("b") {
			s.c.Cut(a.ID(), b.ID())
			s.c.Cut(b.ID(), a.ID())
		}
	}
	return ""
}

func (s *transcript) cut() string {
	s.c.Cut(s.list("from")[0].ID(), s.list("to")[0].ID())
	return ""
}

func (s *transcript) heal() string {
	s.c.Heal()
	return ""
}

// each runs f for the named nodes that are up, or for those that are down if up is false.
func (s *transcript) each(up bool, f func(n *Node)) string {
	for _, n := range s.list("node") {
		if n.Up() == up {
			f(n)
		}
	}
	return ""
}

func (s *transcript) hold() string    { return s.each(true, (*Node).Hold) }
func (s *transcript) pass() string    { return s.each(true, func(n *Node) { n.Pass() }) }
func (s *transcript) release() string { return s.each(true, (*Node).Release) }
func (s *transcript) crash() string   { return s.each(true, (*Node).Crash) }
func (s *transcript) restart() string { return s.each(false, (*Node).Start) }

func (s *transcript) powerCut() string {
	return s.each(true, func(n *Node) { n.PowerCut(uint64(s.number("seed", 1))) })
}

func (s *transcript) tear() string {
	return s.each(true, func(n *Node) {
		if !n.Tear(uint64(s.number("seed", 1))) {
			s.d.Fatalf(s.t, "node %d holds no append", n.ID())
		}
	})
}

func (s *transcript) stop() string {
	return s.each(true, func(n *Node) {
		if err := n.Stop(); err != nil {
			s.t.Errorf("%s: stop node %d: %v", s.d.Pos, n.ID(), err)
		}
	})
}

func (s *transcript) toFiles() string {
	return s.each(true, func(n *Node) {
		n.ToFiles(s.number("partition", 0))
		s.c.Stabilize()
	})
}

func (s *transcript) seeAll() {
	for _, n := range s.c.Nodes() {
		if !s.unaware[n.ID()] {
			n.See()
		}
	}
	s.c.Stabilize()
}

func (s *transcript) see() string {
	for _, n := range s.list("node") {
		delete(s.unaware, n.ID())
	}
	return ""
}

func (s *transcript) reassign(nodes []ids.NodeID) string {
	if err := s.c.Reassign(s.number("partition", 0), nodes); err != nil {
		return err.Error() + "\n"
	}
	s.seeAll()
	return ""
}

func (s *transcript) move() string {
	if s.arg("unaware", "") != "" {
		for _, n := range s.list("unaware") {
			s.unaware[n.ID()] = true
		}
	}
	var nodes []ids.NodeID
	for _, n := range s.list("nodes") {
		nodes = append(nodes, n.ID())
	}
	return s.reassign(nodes)
}

func (s *transcript) cancel() string { return s.reassign(nil) }

// advance takes one step of the move and lets the cluster stabilize.
func (s *transcript) advance() bool {
	leader, did := s.c.Leader(s.number("partition", 0)), false
	if leader != nil {
		did = leader.Step(s.number("partition", 0))
	}
	s.c.Stabilize()
	s.seeAll()
	return did
}

func (s *transcript) step() string {
	for range s.number("n", 1) {
		s.advance()
	}
	return ""
}

func (s *transcript) learner() string {
	p := s.number("partition", 0)
	if out := s.reassign(append(slices.Clone(s.c.targetNodes(p)), s.node().ID())); out != "" {
		return out
	}
	s.advance()
	return ""
}

func (s *transcript) remove() string {
	p, gone := s.number("partition", 0), s.node().ID()
	remaining := slices.DeleteFunc(slices.Clone(s.c.targetNodes(p)), func(n ids.NodeID) bool { return n == gone })
	if out := s.reassign(remaining); out != "" {
		return out
	}
	return s.finish()
}

// finish takes all remaining steps of the move.
func (s *transcript) finish() string {
	for range 20 {
		if s.c.Placed(s.number("partition", 0)).Target == nil {
			return ""
		}
		s.advance()
	}
	return "the move is not complete\n"
}

func (s *transcript) wipe() string {
	return s.each(true, func(n *Node) {
		if err := n.Wipe(uint64(s.number("seed", 1))); err != nil {
			s.t.Errorf("%s: wipe node %d: %v", s.d.Pos, n.ID(), err)
		}
	})
}

func (s *transcript) delete() string {
	if err := s.node().DeleteRecords(s.number("partition", 0), ids.Offset(s.number("offset", 0))); err != nil {
		return err.Error() + "\n"
	}
	return ""
}

func (s *transcript) retain() string {
	return s.each(true, func(n *Node) { n.Retain(s.number("partition", 0)) })
}

func (s *transcript) suspect() string {
	return s.each(true, func(n *Node) { n.Suspect(s.list("of")[0].ID()) })
}

func (s *transcript) tick() string {
	for range s.number("n", 1) {
		s.each(true, (*Node).Tick)
		s.c.Stabilize()
	}
	return ""
}
