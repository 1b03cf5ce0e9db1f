// Package client provides the Kafka operations that the load generator needs apart from producing: creating and
// deleting topics, waiting for their leaders, and listing their offsets. It also captures the errors that franz-go
// retries silently.
package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"dyno/internal/paging"
	"dyno/internal/sleep"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ID is the default Kafka client id of the load generator.
const ID = "dyno-load"

const (
	// pollInterval is the pause between two requests for leaders or offsets.
	pollInterval = 50 * time.Millisecond
	// permanentErrorsMax is the number of consecutive permanent failures after which the wait for partition leaders is
	// abandoned. Only failures without a Kafka error code count, such as a certificate mismatch or missing credentials.
	permanentErrorsMax = 3
)

// Topics creates, inspects and deletes the topics of a load.
type Topics struct {
	// Layout and Leaders are set by Await. Leaders holds the leader of each partition, by index.
	Layout  *Layout
	Leaders []int32
	// Brokers holds the address of each live broker by its id, as of the last call of Create or Await.
	Brokers map[int32]string
	// List describes each topic, as of the last call of Create or Await.
	List []Topic
	// Cluster is the id of the cluster, as of the last call of Create or Await.
	Cluster string

	cl      *kgo.Client
	adm     *kadm.Client
	witness *Witness
}

// Topic describes one topic of a load.
type Topic struct {
	Name string
	Made bool // true if this run created the topic, which then has no earlier records
	State

	unconfirmed bool // CreateTopics had an unknown outcome, so Made is only assumed
}

// State is a topic's metadata.
type State struct {
	ID       [16]byte  // zero before Kafka 2.8
	Copies   [][]int32 // the brokers that have a replica of each partition
	InSync   [][]int32 // the brokers that have an in-sync replica of each partition
	Leaders  []int32   // the leader of each partition; -1 if it has none
	Epochs   []int32   // the leader epoch of each partition
	Replicas int       // the smallest replica count of any partition
	Holders  []int32   // the brokers that have a replica, in ascending order
	// Unreadable is true if the broker said that this user may not read the topic.
	Unreadable bool

	err error // why the topic cannot be used yet
}

// Refusal returns the error with which the broker has refused to describe the topic, or nil.
func (s *State) Refusal() error {
	if len(s.Leaders) > 0 {
		return nil
	}
	return s.err
}

// Usable reports whether the topic exists and all its partitions have leaders.
func (s *State) Usable() bool { return s.err == nil }

// Missing reports whether the cluster does not know the topic.
func (s *State) Missing() bool { return errors.Is(s.err, kerr.UnknownTopicOrPartition) }

// NewTopics returns a Topics with its own client. The options must install the given Witness as a hook. The topics need
// not exist.
func NewTopics(names []string, opts []kgo.Opt, witness *Witness) (*Topics, error) {
	// The client normally retries a request for 30 s. Disable that for ListOffsets, because we retry only the missing
	// partitions, and for Metadata, because the wait for leaders needs to see each error.
	timeout := func(key int16) time.Duration {
		if key == int16(kmsg.ListOffsets) || key == int16(kmsg.Metadata) {
			return time.Nanosecond
		}
		return 30 * time.Second
	}
	cl, err := kgo.NewClient(append(slices.Clip(opts), kgo.ClientID(ID+"-admin"), kgo.MetadataMinAge(pollInterval),
		kgo.RetryTimeoutFn(timeout))...)
	if err != nil {
		return nil, err
	}
	t := &Topics{cl: cl, adm: kadm.NewClient(cl), witness: witness}
	for _, name := range names {
		t.List = append(t.List, Topic{Name: name})
	}
	return t, nil
}

// Close closes the client.
func (t *Topics) Close() { t.cl.Close() }

// Made returns the names of the topics that this run created.
func (t *Topics) Made() (names []string) {
	for i := range t.List {
		if t.List[i].Made {
			names = append(names, t.List[i].Name)
		}
	}
	return names
}

// States returns the state of each topic, as of the last call of Create or Await.
func (t *Topics) States() (states []State) {
	for _, topic := range t.List {
		states = append(states, topic.State)
	}
	return states
}

// HolderAddresses returns the addresses of the live brokers that have replicas of the topics.
func (t *Topics) HolderAddresses() (addresses []string) {
	for _, broker := range liveHolders(t.Brokers, t.States()) {
		addresses = append(addresses, t.Brokers[broker])
	}
	return addresses
}

// ErrNoTopic is wrapped by the error of Await for a missing topic.
var ErrNoTopic = errors.New("does not exist")

// Await waits until every partition has a leader. The boolean argument says that the topics are still being created, so
// Await waits for them to appear. Otherwise a missing topic is an error.
func (t *Topics) Await(ctx context.Context, coming bool) error {
	absent := func(err error) bool { return !coming && errors.Is(err, kerr.UnknownTopicOrPartition) }
	name, err := t.await(ctx, absent)
	if absent(err) {
		return fmt.Errorf("%w: create it, or give --create", refusal{fmt.Errorf("topic %s %w", name, ErrNoTopic)})
	}
	if err != nil {
		return err
	}
	var names []string
	var counts []int
	t.Leaders = nil
	for i := range t.List {
		topic := &t.List[i]
		names, counts = append(names, topic.Name), append(counts, len(topic.Leaders))
		t.Leaders = append(t.Leaders, topic.Leaders...)
	}
	t.Layout = NewLayout(names, counts)
	return nil
}

// await polls the metadata until every partition has a leader. It passes each error to the callback, and returns the
// error unchanged if the callback returns true. Permanent errors also end the wait early. The name is that of the topic
// which the error concerns.
func (t *Topics) await(ctx context.Context, enough func(error) bool) (name string, err error) {
	var last error // the most informative error so far; a timeout does not replace it
	for failures := 0; ; {
		failing, err := t.refresh(ctx)
		if err == nil || enough(err) {
			return failing, err
		}
		if last == nil || !isTimeout(err) {
			name, last = failing, err
		}
		switch {
		case isTransient(err):
			failures = 0
		case errors.As(err, new(*kerr.Error)), failures == permanentErrorsMax-1:
			return name, topicError("topic "+name, handshakeError(err))
		default:
			failures++
		}
		if sleep.For(ctx, pollInterval) {
			continue
		}
		// DialAny succeeded, so a timeout means that the broker is running but does not respond.
		last = t.witness.Explain(last)
		if isTimeout(last) {
			last = silenceError(last)
		}
		return name, topicError("topic "+name, last)
	}
}

// refresh updates the states in t.List. It returns the first topic that cannot be used yet, and the reason.
func (t *Topics) refresh(ctx context.Context) (name string, err error) {
	brokers, states, err := t.describe(ctx, t.cl, &t.Cluster)
	if err != nil {
		return t.List[0].Name, err
	}
	t.Brokers = brokers
	for i, state := range slices.Backward(states) {
		if was := t.List[i].ID; was != [16]byte{} && state.Usable() && state.ID != was {
			t.List[i].Made = false // someone else has created the topic again
		} else if was != [16]byte{} && !state.Usable() {
			state.ID = was
		}
		t.List[i].State = state
		if state.err != nil {
			name, err = t.List[i].Name, state.err
		}
	}
	return name, err
}

// describe returns the cluster's brokers, and the current state of each topic. Unless cluster is nil, it stores the id
// of the cluster there, and also asks for the user's rights on each topic.
func (t *Topics) describe(ctx context.Context, to kmsg.Requestor, cluster *string) (brokers map[int32]string,
	states []State, err error) {
	for page := range paging.Split(t.List, func(topic Topic) int { return len(topic.Name) }) {
		var some []State
		if brokers, some, err = describePage(ctx, to, page, cluster); err != nil {
			return nil, nil, err
		}
		states = append(states, some...)
	}
	return brokers, states, nil
}

// describePage describes some topics with one request.
func describePage(ctx context.Context, to kmsg.Requestor, page []Topic, cluster *string) (brokers map[int32]string,
	states []State, err error) {
	req, position := kmsg.NewPtrMetadataRequest(), map[string]int{}
	req.AllowAutoTopicCreation, req.IncludeTopicAuthorizedOperations = false, cluster != nil
	for i := range page {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic, position[page[i].Name] = &page[i].Name, i
		req.Topics = append(req.Topics, topic)
		states = append(states, State{err: kerr.UnknownTopicOrPartition})
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, nil, err
	}
	brokers = map[int32]string{}
	if cluster != nil && resp.ClusterID != nil {
		*cluster = *resp.ClusterID
	}
	for _, b := range resp.Brokers {
		brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	for _, topic := range resp.Topics {
		if topic.Topic == nil {
			continue
		}
		if i, ours := position[*topic.Topic]; ours {
			states[i] = stateOf(&topic)
		}
	}
	return brokers, states, nil
}

func stateOf(topic *kmsg.MetadataResponseTopic) State {
	n := len(topic.Partitions)
	s := State{ID: topic.TopicID, Leaders: slices.Repeat([]int32{-1}, n), Epochs: make([]int32, n),
		Copies: make([][]int32, n), InSync: make([][]int32, n)}
	// A broker that reports rights includes Describe, or it would have refused the request.
	may := func(op kmsg.ACLOperation) bool { return topic.AuthorizedOperations>>op&1 == 1 }
	s.Unreadable = may(kmsg.ACLOperationDescribe) && !may(kmsg.ACLOperationRead)
	for i, p := range topic.Partitions {
		if p.Partition >= 0 && int(p.Partition) < n {
			s.Leaders[p.Partition], s.Epochs[p.Partition] = max(p.Leader, -1), p.LeaderEpoch
			s.Copies[p.Partition], s.InSync[p.Partition] = p.Replicas, p.ISR
		}
		if i == 0 || len(p.Replicas) < s.Replicas {
			s.Replicas = len(p.Replicas)
		}
		s.Holders = append(s.Holders, p.Replicas...)
	}
	s.Holders = slices.Clone(slices.Compact(slices.Sorted(slices.Values(s.Holders))))
	switch leaderless := slices.Index(s.Leaders, -1); {
	case topic.ErrorCode != 0:
		s.err = kerr.ErrorForCode(topic.ErrorCode)
	case n == 0:
		s.err = kerr.UnknownTopicOrPartition
	case leaderless >= 0:
		s.err = fmt.Errorf("partition %d: %w", leaderless, kerr.LeaderNotAvailable)
	}
	return s
}

// Configs returns the configs of each topic by the topic's name. A topic is missing if its configs cannot be read, for
// example without the right DescribeConfigs.
func (t *Topics) Configs(ctx context.Context) map[string]map[string]string {
	var all kadm.ResourceConfigs
	for page := range paging.Names(t.Layout.Names) {
		some, _ := t.adm.DescribeTopicConfigs(ctx, page...)
		all = append(all, some...)
	}
	configs := map[string]map[string]string{}
	for _, topic := range all {
		if topic.Err != nil {
			continue
		}
		configs[topic.Name] = map[string]string{}
		for _, kv := range topic.Configs {
			configs[topic.Name][kv.Key] = kv.MaybeValue()
		}
	}
	return configs
}

// DeleteGroups deletes consumer groups that have no members. It ignores failures, because a cluster also deletes an
// unused group by itself once the group's offsets expire.
func (t *Topics) DeleteGroups(ctx context.Context, groups []string) {
	for page := range paging.Names(groups) {
		_, _ = t.adm.DeleteGroups(ctx, page...)
	}
}
