package backend

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/placement"
	"dyno/engine/replica"
	"dyno/internal/sleep"
)

// CreateTopics implements kafka.Backend. When it returns, this node hosts its replicas of the new topics, and the
// partitions have leaders unless their election is slow.
func (b *Backend) CreateTopics(ctx context.Context, topics []kafka.NewTopic, validate bool) []kafka.TopicResult {
	out := make([]kafka.TopicResult, len(topics))
	for done := 0; done < len(topics); {
		done += b.createBatch(ctx, topics[done:], out[done:], validate)
	}
	// Wait only after all topics have been created, so that each node can open the replicas of many topics together.
	for i, at := 0, b.Meta.Applied(); i < len(out) && !validate; i++ {
		if out[i].Err == nil {
			out[i].Err = b.Reconciler.Await(ctx, at, out[i].ID)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionTimeout)
	defer cancel()
	for _, res := range out {
		if res.Err == nil && !validate {
			b.awaitLeaders(ctx, res.ID, 0)
		}
	}
	return out
}

const (
	// firstElectionTimeout bounds the wait for the leaders of new partitions. A timeout is not an error.
	firstElectionTimeout = time.Second
	firstElectionPoll    = 2 * time.Millisecond
)

// awaitLeaders waits until a topic's new partitions have elected leaders, or until ctx ends. The last argument is the
// number of the first new partition. After the wait, a client's first request to a new partition needs no retry.
func (b *Backend) awaitLeaders(ctx context.Context, topic ids.TopicID, from int) {
	for {
		t, ok := b.Meta.Image().TopicByID(topic)
		for ; ok && from < len(t.Partitions); from++ {
			if leader, _ := b.electedLeader(t, from); leader == 0 {
				break
			}
		}
		if !ok || from >= len(t.Partitions) || !sleep.For(ctx, firstElectionPoll) {
			return
		}
	}
}

// topicsPerBatch limits the topics whose records are proposed at the same time, and thus share commits.
const topicsPerBatch = 128

// createBatch creates the first topics of a list together, stores their results, and returns their number. The batch
// ends before a name that collides with an earlier name, so the earlier topic always wins.
func (b *Backend) createBatch(ctx context.Context, topics []kafka.NewTopic, out []kafka.TopicResult,
	validate bool) int {
	var records []*metadata.CreateTopic
	view, names := b.placementView(), map[string]bool{}
	for i, t := range topics[:min(len(topics), topicsPerBatch)] {
		name := strings.ReplaceAll(t.Name, ".", "_")
		if names[name] {
			break
		}
		var rec *metadata.CreateTopic
		rec, out[i] = b.planTopic(ctx, t, view)
		b.Meta.NoteLimit(out[i].Err)
		records = append(records, rec)
		names[name] = true
		if rec != nil {
			countPlanned(view, rec.Partitions)
		}
	}
	var commits sync.WaitGroup
	for i, rec := range records {
		commit := func() {
			if _, err := b.change(ctx, rec); err != nil {
				out[i].ID, out[i].Err = ids.TopicID{}, explainRemoteRefusal(err)
			}
		}
		switch {
		case rec == nil || validate:
		case i == len(records)-1:
			commit()
		default:
			commits.Go(commit)
		}
	}
	commits.Wait()
	return len(records)
}

// countPlanned adds the replicas of partitions that do not exist yet to a view.
func countPlanned(v placement.View, partitions [][]ids.NodeID) {
	for _, replicas := range partitions {
		for i := range v.Nodes {
			if at := slices.Index(replicas, v.Nodes[i].ID); at >= 0 {
				v.Nodes[i].Replicas++
				v.Nodes[i].Leaders += 1 - min(at, 1) // The first replica is the preferred leader.
			}
		}
	}
}

// planTopic returns the record that creates a topic, and the result if that record is committed. If the topic cannot be
// created, the record is nil.
func (b *Backend) planTopic(ctx context.Context, t kafka.NewTopic, view placement.View) (*metadata.CreateTopic,
	kafka.TopicResult) {
	if err := context.Cause(ctx); err != nil {
		return nil, kafka.TopicResult{Name: t.Name, Err: fmt.Errorf("%w: %w", replica.ErrTimeout, err)}
	}
	if err := b.Meta.Image().CheckNewTopic(t.Name); err != nil {
		return nil, kafka.TopicResult{Name: t.Name, Err: kafkaError(err)}
	}
	rec, err := b.newTopic(t, view)
	if err != nil {
		return nil, kafka.TopicResult{Name: t.Name, Err: err}
	}
	rf := len(rec.Partitions[0])
	created := metadata.Topic{Configs: rec.Configs,
		Partitions: []metadata.Partition{{Replicas: make([]metadata.Replica, rf)}}}
	return rec, kafka.TopicResult{Name: t.Name, ID: rec.ID, Partitions: int32(len(rec.Partitions)), RF: int16(rf),
		Configs: entries(b.Meta.Configs(), b.Meta.Configs().TopicConfigs(&created), &created)}
}

// newTopic builds the metadata record that creates a topic. It places the partitions, and makes every check that is
// possible before the record is proposed.
func (b *Backend) newTopic(t kafka.NewTopic, nodes placement.View) (*metadata.CreateTopic, error) {
	if hosting.IsInternal(t.Name) {
		return b.internalTopic(t.Name)
	}
	rec := &metadata.CreateTopic{Name: t.Name, Partitions: t.Assignment, Configs: map[string]string{}}
	if err := metadata.CheckTopicName(t.Name); err != nil {
		return nil, kafkaError(err)
	}
	var ops []kafka.ConfigOp
	for _, k := range slices.Sorted(maps.Keys(t.Configs)) {
		if t.Configs[k] == nil {
			return nil, fmt.Errorf("%w: %q has no value", kafka.ErrInvalidConfig, k)
		}
		rec.Configs[k] = *t.Configs[k]
		ops = append(ops, kafka.ConfigOp{Name: k, Value: t.Configs[k]})
	}
	if _, _, err := b.resolveOps(metadata.TopicKeys(), nil, ops); err != nil {
		return nil, err
	}
	if metadata.IsCopiedRestoreSource(rec.Configs[metadata.RestoreKey], b.Dir.ClusterID, t.Name) {
		delete(rec.Configs, metadata.RestoreKey)
	}
	if _, err := rand.Read(rec.ID[:]); err != nil {
		return nil, fmt.Errorf("generate a topic id: %w", err)
	}
	view := b.Meta.Configs()
	count, rf := t.Partitions, int32(t.RF)
	if count == -1 {
		count = int32(view.Broker("num.partitions").Int())
	}
	if rf == -1 {
		rf = int32(view.Broker("default.replication.factor").Int())
	}
	if len(t.Assignment) == 0 {
		parts, err := b.place(nodes, count, rf)
		if err != nil {
			return nil, err
		}
		rec.Partitions = parts
	} else if err := b.checkNodes(t.Assignment); err != nil {
		return nil, err
	} else if _, err := b.findFullNode(nodes, t.Assignment); err != nil {
		return nil, err
	}
	if _, err := b.Meta.Prepare(metadata.RequestID{1}, 0, rec); err != nil { // validates the record
		return rec, kafkaError(err)
	}
	created := &metadata.Topic{Name: rec.Name, Configs: rec.Configs,
		Partitions: []metadata.Partition{{Replicas: make([]metadata.Replica, len(rec.Partitions[0]))}}}
	return rec, checkSites(view, created, rec.Partitions)
}

// checkNodes refuses an assignment that names a node that is unknown or has never started. It also refuses a partition
// if none of its nodes accepts replicas now.
func (b *Backend) checkNodes(assignment [][]ids.NodeID) error {
	img := b.Meta.Image()
	for p, nodes := range assignment {
		taking := false
		for _, n := range nodes {
			br, ok := img.Broker(n)
			if !ok {
				return fmt.Errorf("%w: partition %d names node %d, which is not in the cluster",
					kafka.ErrInvalidReplicas, p, n)
			}
			if br.Awaited() {
				return fmt.Errorf("%w: partition %d names node %d, which has not started yet", kafka.ErrInvalidReplicas,
					p, n)
			}
			taking = taking || br.Taking()
		}
		if !taking {
			return fmt.Errorf("%w: partition %d: all of its nodes %v are fenced, leaving or emptied",
				kafka.ErrInvalidReplicas, p, nodes)
		}
	}
	return nil
}

// place assigns count new partitions to the live brokers. It leaves out the brokers whose memory is too small for their
// share, as long as enough other brokers remain.
func (b *Backend) place(nodes placement.View, count, rf int32) ([][]ids.NodeID, error) {
	if count < 1 || count > metadata.PartitionsMax {
		return nil, fmt.Errorf("%w: got %d, want 1 to %d", kafka.ErrInvalidCount, count, metadata.PartitionsMax)
	}
	nodes.Nodes = slices.Clone(nodes.Nodes)
	var firstRefusal error
	for {
		parts, err := placement.Assign(nodes, placement.Request{Partitions: int(count), RF: int(rf)})
		if err != nil {
			return nil, cmp.Or(firstRefusal, fmt.Errorf("%w: %w", kafka.ErrInvalidRF, err))
		}
		full, refusal := b.findFullNode(nodes, parts)
		if refusal == nil {
			return parts, nil
		}
		nodes.Nodes[full].Fenced = true
		firstRefusal = cmp.Or(firstRefusal, refusal)
	}
}

// DeleteTopic implements kafka.Backend. It finds the topic by name, or by id if the name is empty.
func (b *Backend) DeleteTopic(ctx context.Context, name string, id ids.TopicID) kafka.TopicResult {
	img := b.Meta.Image()
	t, ok := img.Topic(name)
	if name == "" {
		t, ok = img.TopicByID(id)
	}
	if !ok {
		return kafka.TopicResult{Name: name, ID: id, Err: kafka.ErrUnknownTopic}
	}
	res := kafka.TopicResult{Name: t.Name, ID: t.ID}
	if _, err := b.change(ctx, &metadata.DeleteTopic{ID: t.ID}); err != nil {
		res.Err = err
		return res
	}
	res.Err = b.Reconciler.Await(ctx, b.Meta.Applied(), t.ID)
	return res
}

// CreatePartitions implements kafka.Backend. The count argument is the total number of partitions after the change.
func (b *Backend) CreatePartitions(ctx context.Context, topic string, count int32, assignment [][]ids.NodeID,
	validate bool) error {
	if hosting.IsInternal(topic) { // the partition of each group or transaction depends on the partition count
		return fmt.Errorf("%w: the number of partitions of %s cannot be changed", kafka.ErrInvalidCount, topic)
	}
	t, ok := b.Meta.Image().Topic(topic)
	if !ok {
		return kafka.ErrUnknownTopic
	}
	have := int32(len(t.Partitions))
	if count <= have {
		return fmt.Errorf("%w: topic %q already has %d partitions, and %d were requested", kafka.ErrInvalidCount, topic,
			have, count)
	}
	if count > metadata.PartitionsMax {
		return fmt.Errorf("%w: %d were requested, but the limit is %d", kafka.ErrInvalidCount, count,
			metadata.PartitionsMax)
	}
	rec := &metadata.AddPartitions{ID: t.ID, From: ids.Partition(have), Partitions: assignment}
	err := b.placeAdded(rec, t, int(count-have))
	if err == nil {
		err = checkSites(b.Meta.Configs(), t, rec.Partitions)
	}
	if err != nil || validate {
		b.Meta.NoteLimit(err)
		return err
	}
	if _, err := b.change(ctx, rec); err != nil {
		return err
	}
	if err := b.Reconciler.Await(ctx, b.Meta.Applied(), t.ID); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionTimeout)
	defer cancel()
	b.awaitLeaders(ctx, t.ID, int(have))
	return nil
}

// placeAdded assigns nodes to the new partitions of t. If rec already has an assignment, placeAdded only validates it.
func (b *Backend) placeAdded(rec *metadata.AddPartitions, t *metadata.Topic, count int) (err error) {
	want := min(t.RF(), len(b.Meta.Image().Brokers())) // lost nodes may leave fewer brokers than replicas
	if rec.Partitions == nil {
		rec.Partitions, err = b.place(b.placementView(), int32(count), int32(want))
		return err
	}
	if len(rec.Partitions) != count {
		return fmt.Errorf("%w: %d partitions are to be added, but the assignment lists %d", kafka.ErrInvalidReplicas,
			count, len(rec.Partitions))
	}
	if rf := len(rec.Partitions[0]); rf != want {
		return fmt.Errorf("%w: the assignment has %d replicas per partition, but the topic requires %d",
			kafka.ErrInvalidReplicas, rf, want)
	}
	if err := b.checkNodes(rec.Partitions); err != nil {
		return err
	}
	if _, err := b.findFullNode(b.placementView(), rec.Partitions); err != nil {
		return err
	}
	_, err = b.Meta.Prepare(metadata.RequestID{1}, 0, rec) // validates the record
	return kafkaError(err)
}

// AutoCreate implements kafka.Backend.
func (b *Backend) AutoCreate() (on bool, partitions int32, rf int16) {
	v := b.Meta.Configs()
	return v.Broker("auto.create.topics.enable").Bool(),
		int32(v.Broker("num.partitions").Int()), int16(min(v.Broker("default.replication.factor").Int(), math.MaxInt16))
}

// placementView returns the number of replicas and of preferred leaders of each broker.
func (b *Backend) placementView() (v placement.View) {
	img, holdings := b.Meta.Holdings()
	for _, br := range img.Brokers() {
		v.Nodes = append(v.Nodes, placement.Node{
			ID: br.Node, Rack: br.Rack, Fenced: !br.Taking(),
			Replicas: holdings[br.Node].Replicas, Leaders: holdings[br.Node].Leaders,
		})
	}
	return v
}

// findFullNode returns the position in v of a node that has no memory for its replicas of new partitions, and an
// error. The controller checks again, because it also knows the concurrent requests.
func (b *Backend) findFullNode(v placement.View, partitions [][]ids.NodeID) (full int, err error) {
	after := placement.View{Nodes: slices.Clone(v.Nodes)}
	countPlanned(after, partitions)
	for i, n := range v.Nodes {
		if err := b.Meta.CheckRoom(n.ID, n.Replicas, after.Nodes[i].Replicas-n.Replicas); err != nil {
			return i, kafkaError(err)
		}
	}
	return 0, nil
}

// checkSites refuses an assignment that places a partition of t on fewer sites than t requires.
func checkSites(v metadata.View, t *metadata.Topic, assignment [][]ids.NodeID) error {
	minSites := metastore.MinSites(v, t)
	for _, nodes := range assignment {
		if err := metastore.CheckSites(v.Image, t.Name, minSites, nodes, nil); err != nil {
			return fmt.Errorf("%w: %w", kafka.ErrInvalidConfig, err)
		}
	}
	return nil
}
