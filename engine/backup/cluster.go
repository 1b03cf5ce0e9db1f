package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/paging"
	"dyno/internal/sleep"
)

const (
	defaultRetryTimeout = time.Minute // default of Source.RetryTimeout
	retryInterval       = 100 * time.Millisecond
	connectTimeout      = 10 * time.Second
	// copyWorkers is the number of partitions that are copied concurrently.
	copyWorkers = 4
)

// cluster is a client of a Kafka cluster, with a cache of its partition leaders.
type cluster struct {
	cl           *kgo.Client
	adm          *kadm.Client
	retryTimeout time.Duration
	versions     *kmsg.ApiVersionsResponse // the APIs and the features of the cluster

	mu     sync.Mutex
	topics kadm.TopicDetails // guarded by mu; the most recently fetched metadata
}

// connect creates a client and fetches the metadata of all topics.
func connect(ctx context.Context, opts []kgo.Opt, retryTimeout time.Duration) (*cluster, kadm.Metadata, error) {
	cl, err := kgo.NewClient(append(slices.Clip(opts), kgo.ClientID("dyno-backup"), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.MetadataMinAge(retryInterval), kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF())...)
	if err != nil {
		return nil, kadm.Metadata{}, usage("%w", err)
	}
	c := &cluster{cl: cl, adm: kadm.NewClient(cl), retryTimeout: retryTimeout, topics: kadm.TopicDetails{}}
	soon, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	err = cl.Ping(soon)
	var all kadm.Metadata
	if err == nil {
		all, err = c.adm.Metadata(ctx)
	}
	if err == nil {
		req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "dyno-backup", ClientSoftwareVersion: "1"}
		c.versions, err = req.RequestWith(ctx, cl)
	}
	if err == nil {
		err = kerr.ErrorForCode(c.versions.ErrorCode)
	}
	if err != nil {
		cl.Close()
		return nil, all, fmt.Errorf("cannot reach the cluster: %w", err)
	}
	maps.Copy(c.topics, all.Topics)
	return c, all, nil
}

// leader returns a partition's cached leader and the topic's id. The leader is -1 if it is unknown.
func (c *cluster) leader(topic string, part int32) (int32, kadm.TopicID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.topics[topic]
	if p, ok := t.Partitions[part]; ok {
		return p.Leader, t.ID
	}
	return -1, t.ID
}

func (c *cluster) refresh(ctx context.Context, topic string) error {
	now, err := c.adm.Metadata(ctx, topic)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[topic] = now.Topics[topic]
	return now.Topics[topic].Err
}

// requestLeader sends a request to a partition's leader, and retries if the leader has moved or is unavailable. The
// request callback builds the request, given the topic's id. The read callback handles the response and returns any
// error that the response contains. The result is the broker that has answered.
func (c *cluster) requestLeader(ctx context.Context, topic string, part int32, request func(kadm.TopicID) kmsg.Request,
	read func(kmsg.Response) error) (node int32, err error) {
	first := true
	err = c.retry(ctx, func() error {
		if !first {
			if err := c.refresh(ctx, topic); err != nil {
				return err
			}
		}
		first = false
		var id kadm.TopicID
		if node, id = c.leader(topic, part); node < 0 {
			return kerr.LeaderNotAvailable
		}
		resp, err := c.cl.Broker(int(node)).Request(ctx, request(id))
		if err == nil {
			err = read(resp)
		}
		return err
	})
	return node, err
}

// retry calls the work function until it succeeds or fails permanently, or until the retry timeout expires.
func (c *cluster) retry(ctx context.Context, work func() error) error {
	for begun := time.Now(); ; {
		err := work()
		if err == nil || !isRetriable(err) {
			return err
		}
		if time.Since(begun) > c.retryTimeout || !sleep.For(ctx, retryInterval) {
			return err
		}
	}
}

// isRetriable reports whether err may be transient.
func isRetriable(err error) bool {
	if answered, ok := errors.AsType[*kerr.Error](err); ok {
		return answered.Retriable
	}
	return !errors.Is(err, context.Canceled)
}

// These special timestamps make ListOffsets return the start or end offset of a partition.
const (
	endOffset   = -1
	startOffset = -2
)

// offset returns the start or end offset of a partition. The last argument must be startOffset or endOffset.
func (c *cluster) offset(ctx context.Context, topic string, part int32, which int64) (int64, error) {
	at, _, err := c.leaderOffset(ctx, topic, part, which)
	return at, err
}

// leaderOffset is like offset, and also returns the broker that has answered as the leader.
func (c *cluster) leaderOffset(ctx context.Context, topic string, part int32, which int64) (at int64, node int32,
	err error) {
	node, err = c.requestLeader(ctx, topic, part, func(kadm.TopicID) kmsg.Request {
		req := kmsg.NewPtrListOffsetsRequest()
		rt := kmsg.NewListOffsetsRequestTopic()
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition = part
		rp.Timestamp = which
		rt.Topic = topic
		rt.Partitions = append(rt.Partitions, rp)
		req.ReplicaID = -1
		req.Topics = append(req.Topics, rt)
		return req
	}, func(r kmsg.Response) error {
		resp := r.(*kmsg.ListOffsetsResponse)
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errNoAnswer
		}
		at = resp.Topics[0].Partitions[0].Offset
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	if err != nil {
		err = fmt.Errorf("failed to list the offsets of %s-%d: %w", topic, part, err)
	}
	return at, node, err
}

// config is the value of one topic config.
type config struct {
	value    string
	explicit bool // the value was set on the topic and is not sensitive; see cluster.describe
}

// describe returns the configs of topics, by topic and key. A cluster-wide retention config is treated as if it were
// set on the topic. Otherwise the restored topic would use the new cluster's retention, which might delete the restored
// records. describe retries, because the broker that answers might not know a new topic yet.
func (c *cluster) describe(ctx context.Context, topics ...string) (all map[string]map[string]config, err error) {
	err = c.retry(ctx, func() (err error) {
		all, err = c.describeOnce(ctx, topics)
		return err
	})
	return all, err
}

func (c *cluster) describeOnce(ctx context.Context, topics []string) (map[string]map[string]config, error) {
	var all kadm.ResourceConfigs
	for page := range paging.Names(topics) {
		some, err := c.adm.DescribeTopicConfigs(ctx, page...)
		if err != nil {
			return nil, fmt.Errorf("failed to describe topic configs: %w", err)
		}
		all = append(all, some...)
	}
	out := map[string]map[string]config{}
	for _, t := range all {
		if t.Err != nil {
			return nil, fmt.Errorf("failed to describe the configs of topic %s: %w", t.Name, t.Err)
		}
		out[t.Name] = map[string]config{}
		for _, c := range t.Configs {
			own := c.Source == kmsg.ConfigSourceDynamicTopicConfig ||
				strings.HasPrefix(c.Key, "retention.") && c.Source != kmsg.ConfigSourceDefaultConfig
			out[t.Name][c.Key] = config{c.MaybeValue(), own && !c.Sensitive}
		}
	}
	return out, nil
}

var errNoAnswer = errors.New("the broker's response omits the partition")

// selectTopics returns the sorted names that match a pattern such as orders-*, or all names if there are no patterns.
// It returns ErrUsage if a pattern matches nothing.
func selectTopics(names, patterns []string) (chosen []string, err error) {
	if len(patterns) == 0 {
		chosen = slices.Clone(names)
	}
	for _, pattern := range patterns {
		found, err := matching(names, pattern)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, usage("no topic is named %s", pattern)
		}
		chosen = append(chosen, found...)
	}
	return distinct(chosen), nil
}

// matching returns the names that a pattern matches. It returns ErrUsage for a malformed pattern.
func matching(names []string, pattern string) (found []string, err error) {
	for _, name := range names {
		ok, err := path.Match(pattern, name)
		if err != nil {
			return nil, usage("topic %q: %w", pattern, err)
		}
		if ok {
			found = append(found, name)
		}
	}
	return found, nil
}

// partRef refers to a partition in a manifest.
type partRef struct {
	topic *Topic
	index int
}

func (p partRef) partition() *Partition { return &p.topic.Partitions[p.index] }
func (p partRef) String() string        { return fmt.Sprintf("%s-%d", p.topic.Name, p.index) }

// forEachPartition calls forEach for all partitions, with copyWorkers goroutines.
func forEachPartition(ctx context.Context, topics []Topic, work func(context.Context, partRef) error) error {
	var all []partRef
	for i := range topics {
		for j := range topics[i].Partitions {
			all = append(all, partRef{&topics[i], j})
		}
	}
	return forEach(ctx, copyWorkers, all, work)
}

// forEach calls the work function for every item, on several goroutines. It stops at the first error and returns that
// error.
func forEach[T any](ctx context.Context, goroutines int, items []T, work func(context.Context, T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan T)
	var workers sync.WaitGroup
	for range goroutines {
		workers.Go(func() {
			for item := range queue {
				if err := work(ctx, item); err != nil {
					cancel(err)
				}
			}
		})
	}
	for _, item := range items {
		select {
		case queue <- item:
		case <-ctx.Done():
		}
	}
	close(queue)
	workers.Wait()
	return context.Cause(ctx)
}
