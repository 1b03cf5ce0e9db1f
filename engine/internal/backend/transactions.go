package backend

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"
	"unicode/utf8"

	"dyno/engine/admin"
	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/sleep"
)

// Transactions implements kafka.Transactions. A node coordinates the transactional ids that are stored in the
// partitions of txn.Topic that it leads. Transactions also carries the requests between nodes: a partition's leader
// joins, verifies or vetoes a transaction with its coordinator, and a coordinator sends markers to the partitions'
// leaders.
type Transactions struct {
	shardSet[*txn.Shard]
	txn.Counters
	groups *Groups
	client *admin.Client // nil for a single node
	loop   *lifecycle.Loop
}

var _ kafka.Transactions = (*Transactions)(nil)

// StartTransactions starts the goroutine that opens and closes shards. The caller must notify the wake signal whenever
// the node becomes the leader of a partition.
func StartTransactions(groups *Groups, client *admin.Client, wake lifecycle.Signal, log *slog.Logger) *Transactions {
	b := groups.backend
	t := &Transactions{groups: groups, client: client}
	t.backend = b
	t.topic = txn.Topic
	t.wake = wake
	t.stopped = (*txn.Shard).Stopped
	t.shards = map[ids.Partition]termShard[*txn.Shard]{}
	t.open = func(h *hosting.Replica, term ids.Term, barrier bool) *txn.Shard {
		return txn.Open(txn.Config{
			Log: groupLog{h: h, term: term}, Epoch: term.Epoch(), Barrier: barrier, Settings: t.settings,
			NewProducerID: b.NewProducerID, Mark: t.mark, Sites: transactionSites{t, h}, Counters: &t.Counters,
			IDMemory: t.share(groups.memory.ids), OpenMemory: t.share(groups.memory.transactions),
			Partition: h.Number, Logger: log.With("partition", h.Number),
			NowMS: func() int64 { return groups.raft.Clock().Now },
			PastMS: func() int64 {
				if c := groups.raft.Clock(); c.Sure {
					return c.Past
				}
				return 0
			},
		})
	}
	t.loop = lifecycle.Go(t.run)
	return t
}

// Close stops the goroutine that manages the shards, and closes all shards. It is idempotent.
func (t *Transactions) Close() error { return t.loop.Close() }

func (t *Transactions) settings() txn.Settings {
	v := t.backend.Meta.Configs()
	ms := func(key string) time.Duration { return time.Duration(v.Broker(key).Int()) * time.Millisecond }
	return txn.Settings{TimeoutMax: ms("transaction.max.timeout.ms"), Expiry: ms("transactional.id.expiration.ms")}
}

// Unavailable implements kafka.Transactions.
func (t *Transactions) Unavailable() error {
	if img := t.backend.Meta.Image(); img.Level() < metadata.LevelTransactions {
		return fmt.Errorf("transactions need cluster level %d, and the cluster has level %d: %s",
			metadata.LevelTransactions, img.Level(), img.Upgrade())
	}
	return nil
}

// Shard implements kafka.Transactions.
func (t *Transactions) Shard(id string) (*txn.Shard, error) { return t.of(id) }

// Shards implements kafka.Transactions.
func (t *Transactions) Shards() ([]*txn.Shard, error) { return t.all() }

// OpenStates returns the open transactions that this node coordinates, by transactional id.
func (t *Transactions) OpenStates() map[string]txn.State {
	all := map[string]txn.State{}
	for _, s := range t.opened() {
		list, _ := s.List(true) // a shard that is loading has no transactions yet
		maps.Copy(all, list)
	}
	return all
}

// IDs returns the number of transactional ids that this node coordinates.
func (t *Transactions) IDs() (n int) {
	for _, s := range t.opened() {
		n += s.Len()
	}
	return n
}

// Resolve implements kafka.Transactions.
func (t *Transactions) Resolve(topic string) (id ids.TopicID, partitions int) {
	if found, ok := t.backend.Meta.Image().Topic(topic); ok {
		return found.ID, len(found.Partitions)
	}
	return id, 0
}

// transactRequest is a request to another node. It holds a Join, a veto, a wait for sites, or a marker and its
// partitions.
type transactRequest struct {
	Cluster string           `json:"cluster"`
	Join    *txn.Join        `json:"join,omitempty"`
	Veto    *vetoRequest     `json:"veto,omitempty"`
	Sites   *sitesRequest    `json:"sites,omitempty"`
	Marker  partition.Marker `json:"marker,omitzero"`
	Topics  []txn.Partitions `json:"topics,omitempty"`
}

// vetoRequest calls txn.Shard.Veto on one partition of txn.Topic. An older dyno does nothing, and reports success.
type vetoRequest struct {
	Producer  txn.Producer  `json:"producer"`
	Partition ids.Partition `json:"partition"`
}

type transactResponse struct {
	Code    txn.Code         `json:"code,omitempty"`
	StartMS int64            `json:"start_ms,omitempty"`
	Left    []txn.Partitions `json:"left,omitempty"` // the partitions that may still lack the marker
}

// Transact implements admin.Transactor.
func (t *Transactions) Transact(ctx context.Context, body json.RawMessage) (any, error) {
	var req transactRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	if req.Cluster != t.backend.Dir.ClusterName() {
		return nil, &admin.Error{Kind: admin.Foreign, Text: "the node belongs to another cluster"}
	}
	return t.serve(ctx, &req), nil
}

func (t *Transactions) serve(ctx context.Context, req *transactRequest) (resp transactResponse) {
	if req.Sites != nil {
		return transactResponse{Code: t.serveSites(ctx, req.Sites)}
	}
	if req.Veto != nil {
		s, err := t.at(t.backend.Replicas.Directory.ByName(txn.Topic, req.Veto.Partition))
		resp.Code = txn.Code(coordinator.CodeOf(err))
		if err == nil {
			resp.Code = s.Veto(ctx, req.Veto.Producer)
		}
		return resp
	}
	if req.Join == nil {
		return transactResponse{Left: t.markLocally(ctx, req.Marker, req.Topics)}
	}
	s, err := t.of(req.Join.ID)
	resp.Code = txn.Code(coordinator.CodeOf(err))
	if err == nil {
		resp.StartMS, resp.Code = s.Join(ctx, *req.Join)
	}
	return resp
}

// sendTimeout bounds one request to another node, so that a node that hangs does not delay the retry at its successor.
const sendTimeout = 3 * time.Second

// send passes a request to a node, which may be this node. If no response arrives, the request counts as failed.
func (t *Transactions) send(ctx context.Context, to ids.NodeID, req transactRequest) (resp transactResponse) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if to == t.backend.Meta.Node {
		return t.serve(ctx, &req)
	}
	req.Cluster = t.backend.Dir.ClusterName()
	if to == 0 || t.client == nil || t.client.Transact(ctx, to, req, &resp) != nil {
		return transactResponse{Code: txn.NotAvailable, Left: req.Topics}
	}
	return resp
}

// joinPause is the pause before a Join is sent again.
const joinPause = 20 * time.Millisecond

// Join implements kafka.Transactions.
func (t *Transactions) Join(ctx context.Context, j txn.Join) (startMS int64, code txn.Code) {
	if !utf8.ValidString(j.ID) { // no such id exists, and JSON would turn it into another id
		return 0, txn.InvalidMapping
	}
	for refreshed := false; ; {
		topic, ok := t.backend.Meta.Image().Topic(txn.Topic)
		if !ok && refreshed {
			return 0, txn.InvalidMapping
		}
		resp := transactResponse{Code: txn.NotAvailable}
		if ok {
			leader, _ := t.backend.electedLeader(topic, int(coordinator.PartitionOf(j.ID, len(topic.Partitions))))
			resp = t.send(ctx, leader, transactRequest{Join: &j})
		} else {
			refreshed = t.backend.Meta.CatchUp(ctx) == nil
		}
		if !resp.Code.Retriable() || !sleep.For(ctx, joinPause) {
			return resp.StartMS, resp.Code
		}
	}
}

// mark implements txn.Config.Mark. It sends one request to each leader. A deleted topic needs no marker.
func (t *Transactions) mark(ctx context.Context, m partition.Marker, topics []txn.Partitions) (left []txn.Partitions) {
	byLeader := map[ids.NodeID][]txn.Partitions{}
	for _, want := range topics {
		topic, err := t.findTopic(ctx, want)
		if err != nil {
			left = append(left, want)
		}
		for i := 0; topic != nil && i < len(want.Numbers); i++ {
			leader, _ := t.backend.electedLeader(topic, int(want.Numbers[i]))
			byLeader[leader] = addPartition(byLeader[leader], want, want.Numbers[i])
		}
	}
	var mu sync.Mutex
	var sends sync.WaitGroup
	for leader, list := range byLeader {
		sends.Go(func() {
			resp := t.send(ctx, leader, transactRequest{Marker: m, Topics: list})
			mu.Lock()
			defer mu.Unlock()
			left = append(left, resp.Left...)
		})
	}
	sends.Wait()
	return left
}

// findTopic returns the topic that has the wanted partitions, or nil if the topic has been deleted. The partitions may
// be newer than this node's metadata.
func (t *Transactions) findTopic(ctx context.Context, want txn.Partitions) (*metadata.Topic, error) {
	for refreshed := false; ; refreshed = true {
		topic, ok := t.backend.Meta.Image().TopicByID(want.ID)
		for _, n := range want.Numbers {
			ok = ok && int(n) < len(topic.Partitions)
		}
		if ok {
			return topic, nil
		} else if refreshed {
			return nil, nil
		}
		limited, cancel := context.WithTimeout(ctx, sendTimeout)
		err := t.backend.Meta.CatchUp(limited)
		cancel()
		if err != nil {
			return nil, err
		}
	}
}

// addPartition appends a partition of a topic to a list, in which each topic's partitions are consecutive.
func addPartition(list []txn.Partitions, of txn.Partitions, n ids.Partition) []txn.Partitions {
	if len(list) == 0 || list[len(list)-1].ID != of.ID {
		list = append(list, txn.Partitions{Topic: of.Topic, ID: of.ID})
	}
	last := &list[len(list)-1]
	last.Numbers = append(last.Numbers, n)
	return list
}

// markLocally appends a marker to partitions that this node leads. It submits all appends before it waits, so that they
// share one sync.
func (t *Transactions) markLocally(ctx context.Context, m partition.Marker,
	topics []txn.Partitions) (left []txn.Partitions) {
	var waits []func() error
	for _, topic := range topics {
		for _, n := range topic.Numbers {
			waits = append(waits, t.submitMarker(ctx, m, t.backend.Replicas.Directory.ByID(topic.ID, n)))
		}
	}
	for _, topic := range topics {
		for _, n := range topic.Numbers {
			if !hosting.MarkerDone(waits[0]()) {
				left = addPartition(left, topic, n)
			}
			waits = waits[1:]
		}
	}
	return left
}

// submitMarker starts to append a marker to a replica, which may be nil. The returned function waits for the result.
func (t *Transactions) submitMarker(ctx context.Context, m partition.Marker, h *hosting.Replica) func() error {
	if h != nil && h.Settings().Restoring {
		return func() error { return h.MarkRestoring(ctx, m) }
	}
	if h != nil && h.Name != coordinator.Topic {
		submitted := h.SubmitMarker(m)
		return func() error { return submitted.Wait(ctx) }
	}
	s, err := t.groups.at(h) // the group coordinator must see the markers in its log
	if err != nil {
		return func() error { return err }
	}
	wait := s.EndTransaction(m)
	return func() error { return wait(ctx) }
}

// Abort implements kafka.Transactions.
func (t *Transactions) Abort(ctx context.Context, topic string, n ids.Partition, p txn.Producer) error {
	h := t.backend.Replicas.Directory.ByName(topic, n)
	if h == nil {
		found, ok := t.backend.Meta.Image().Topic(topic)
		return notHosted(found, ok, n)
	}
	m := partition.Marker{Producer: p.ID, Epoch: p.Epoch, CoordinatorEpoch: -1, DecidedMS: t.groups.raft.Clock().Now}
	if err := h.CatchUp(ctx); err != nil {
		return err
	} else if !h.InTransaction(p.ID, p.Epoch) {
		return fmt.Errorf("%w: producer %d has no open transaction in epoch %d", partition.ErrProducerFenced, p.ID,
			p.Epoch)
	}
	if err := t.veto(ctx, p); err != nil {
		return err
	}
	return t.submitMarker(ctx, m, h)()
}

// veto makes sure that no coordinator commits a producer's transaction. It asks every coordinator, because a partition
// does not know the transactional id.
func (t *Transactions) veto(ctx context.Context, p txn.Producer) error {
	if err := t.backend.Meta.CatchUp(ctx); err != nil {
		return err
	}
	for n := 0; ; {
		topic, ok := t.backend.Meta.Image().Topic(txn.Topic)
		if !ok || n >= len(topic.Partitions) {
			return nil
		}
		leader, _ := t.backend.electedLeader(topic, n)
		switch code := t.send(ctx, leader, transactRequest{Veto: &vetoRequest{p, ids.Partition(n)}}).Code; {
		case code == txn.OK:
			n++
		case !code.Retriable():
			return fmt.Errorf("%w: the transaction of producer %d has committed", partition.ErrTransactionState, p.ID)
		case !sleep.For(ctx, joinPause):
			return fmt.Errorf("%w: the coordinator of %s/%d does not answer", replica.ErrTimeout, txn.Topic, n)
		}
	}
}
