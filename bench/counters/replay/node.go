package replay

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing/synctest"
	"time"

	"dyno/engine/enginetest"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/wal"
)

// node is a broker without sockets, timers or randomness. It consists of a Kafka server on an in-memory connection, a
// Raft group manager with one worker, and a log and partition files on an in-memory disk.
type node struct {
	id     ids.NodeID
	disk   *disk
	log    *enginetest.HeldLog
	end    *endpoint
	mgr    *multiraft.Manager
	host   *enginetest.Host
	paced  *pacer
	front  *kafka.Server
	client *conn

	// These fields let withWorkerPaused pause the Raft worker, by making the worker run a function that blocks.
	ask, held, free chan struct{} // unbuffered
	block           func()
	holder          chan struct{} // closed when the pauseLoop goroutine has exited
}

// The sizes are small so that a short replay exercises the same paths as a long run: WAL segments fill up and are
// reclaimed, and some of the fetched data is no longer in memory.
const (
	segmentBytes = 1 << 20
	tailBytes    = 768 << 10
	// quietTicks is the value of replica.Config.QuietTicks that the engine also uses.
	quietTicks = 10
	// neverTick is a tick interval that is longer than any replay, so that the manager's own ticker never fires.
	neverTick = 10 * 365 * 24 * time.Hour
)

const topic = "replayed"

var topicID = ids.TopicID{0x72, 0x65, 0x70, 0x6c, 0x61, 0x79}

// shape is the configuration of a simulated cluster. Each node has a replica of every partition.
type shape struct {
	name              string
	nodes, partitions int
	fileBytes         int64 // segment.bytes of the topic
	retentionBytes    int64 // retention.bytes of the topic; -1 for no limit
	mailboxBytes      int64 // 0 for the default, without send windows
}

// openNode starts a node with a replica of every partition. It does not clean up after an error, so the process must
// then exit.
func openNode(id ids.NodeID, s *shape) (*node, error) {
	n := &node{
		id: id, disk: newDisk(), end: newEndpoint(s.nodes), client: newConn(),
		ask: make(chan struct{}), held: make(chan struct{}), free: make(chan struct{}), holder: make(chan struct{}),
	}
	log, err := wal.Open(wal.Options{FS: n.disk, Dir: "wal", SegmentBytes: segmentBytes})
	if err != nil {
		return nil, err
	}
	synctest.Wait() // wait until the spare segments are ready
	n.log = &enginetest.HeldLog{Log: log}
	cfg := multiraft.Config{
		Node: id, Log: n.log, Workers: 1, Tick: neverTick, TailBytes: tailBytes,
		Replica: replica.Config{QuietTicks: quietTicks}, NowMS: func() int64 { return time.Now().UnixMilli() },
		EntryBytesMax: int(log.RecordBytesMax()), MailboxBytesMax: s.mailboxBytes, SendBytesMax: s.mailboxBytes / 2,
	}
	if s.nodes > 1 {
		cfg.Transport = n.end
	}
	if n.mgr, err = multiraft.New(cfg); err != nil {
		return nil, err
	}
	n.paced = &pacer{wake: make(chan struct{})}
	n.host, err = enginetest.OpenHost(enginetest.HostConfig{
		Node: id, Nodes: s.nodes, Partitions: s.partitions, Cluster: "replay", Topic: topic, TopicID: topicID,
		FileBytes: s.fileBytes, RetentionBytes: s.retentionBytes, FS: n.disk, WAL: log, SegmentBytes: segmentBytes,
		Raft: n.mgr, Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), BeforeLookup: n.paced.wait,
	})
	if err != nil {
		return nil, err
	}
	n.front, err = kafka.Serve(kafka.Config{Listener: newListener(n.client), Backend: n.host.Backend()})
	if err != nil {
		return nil, err
	}
	n.block = func() { n.held <- struct{}{}; <-n.free }
	go n.pauseLoop()
	return n, nil
}

// pauseLoop runs in its own goroutine and pauses the worker each time it receives from n.ask.
func (n *node) pauseLoop() {
	defer close(n.holder)
	for range n.ask {
		// The call cannot fail, because the manager is closed only after this goroutine has exited.
		_ = n.host.Group(0).Call(context.Background(), n.block)
	}
}

// withWorkerPaused runs f while the Raft worker is paused, and then waits until all goroutines are idle. The worker
// therefore handles all the work that f queued in a single pass over its mailbox, regardless of scheduling.
func (n *node) withWorkerPaused(f func()) {
	n.ask <- struct{}{}
	<-n.held
	synctest.Wait() // if the worker was asleep, the clock has advanced and may have woken other goroutines
	f()
	synctest.Wait()
	n.free <- struct{}{}
	synctest.Wait()
}

// close shuts the node down.
func (n *node) close() error {
	close(n.ask)
	<-n.holder
	err := n.front.Close()
	ended := make(chan error, 1)
	go func() { ended <- n.mgr.Close() }()
	for synctest.Wait(); len(ended) == 0; synctest.Wait() {
		if !n.log.Pass() {
			time.Sleep(tick) // the worker or the log is waiting for a timer
		}
	}
	return errors.Join(err, <-ended, n.log.Close(), n.host.Close())
}
