package learn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/paging"
	"dyno/internal/sleep"
	"dyno/internal/textfile"
)

const (
	// A request that fails gets attemptsMin attempts. It gets more, so that it outlasts a leader election, until the
	// pauses before such further attempts add up to patience for all requests together.
	attemptsMin = 4
	patience    = time.Minute
	retryPause  = 100 * time.Millisecond // doubles with each of the first attempts

	// These special timestamps make ListOffsets return the end or the start of a partition.
	latest, earliest = -1, -2
)

// topic is a topic of the source cluster.
type topic struct {
	name       string // printable
	wireName   string
	id         [16]byte
	partitions []*partition
	replicas   int
	configs    map[string]config // nil if they could not be read
	groups     int               // that read the topic actively
}

// partition is a partition of the source cluster.
type partition struct {
	topic  *topic
	number int32
	leader int32 // guarded by source.mu

	begin, end int64 // the offsets of the log when learning began
	// bounds holds the first offset of each step of the period, followed by end. It is nil for a partition without
	// records in the period.
	bounds []int64
	// unlisted is true if a search by timestamp has failed. Of the bounds, only the first and the last are then right.
	unlisted bool
	// unreadable is why fetching has failed permanently. It is guarded by source.mu.
	unreadable error
}

// offsets returns the number of the partition's offsets in the period.
func (p *partition) offsets() int64 {
	if p.bounds == nil {
		return 0
	}
	return p.end - p.bounds[0]
}

// source is the cluster that is read.
type source struct {
	cl      *kgo.Client
	meter   *meter
	topics  []*topic
	report  *report
	timeout time.Duration // of one request
	checks  allowance
	spans   *spans       // nil if there was no search for bursts
	waited  atomic.Int64 // the part of patience that is used up

	mu   sync.Mutex
	down map[int32]error // the brokers that do not respond; guarded by mu
}

// retry waits for the read rate, and then calls try until it succeeds, fails permanently or has used up its attempts.
// All attempts together may take twice the timeout of a request, so that a second broker can still answer.
func (s *source) retry(parent context.Context, try func(context.Context) error) error {
	if err := s.meter.pace(parent); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(parent, 2*s.timeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		err := try(ctx)
		if err == nil || isPermanent(err) || !s.backOff(ctx, attempt) {
			if errors.Is(err, context.DeadlineExceeded) {
				return fmt.Errorf("a broker did not respond within %v: %w", 2*s.timeout, err)
			}
			return err
		}
	}
}

// isPermanent reports whether a retry cannot cure err.
func isPermanent(err error) bool {
	answer, answered := errors.AsType[*kerr.Error](err)
	return answered && !answer.Retriable || errors.Is(err, errBudget)
}

// backOff pauses after a failed attempt. It returns false if the attempts are used up (see attemptsMin), or if ctx has
// ended.
func (s *source) backOff(ctx context.Context, attempt int) bool {
	pause := retryPause << min(attempt, attemptsMin-1)
	if attempt >= attemptsMin-1 && s.waited.Add(int64(pause)) > int64(patience) {
		return false
	}
	return sleep.For(ctx, pause)
}

// metadata describes topics. It never creates a topic.
func (s *source) metadata(ctx context.Context, names []string) (map[string]kmsg.MetadataResponseTopic, error) {
	found := map[string]kmsg.MetadataResponseTopic{}
	for page := range paging.Names(names) {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = false
		for _, name := range page {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		resp, err := req.RequestWith(ctx, s.cl)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			if t.Topic != nil {
				found[*t.Topic] = t
			}
		}
	}
	return found, nil
}

// describe sets s.topics to the named topics that exist and that the user may describe.
func (s *source) describe(ctx context.Context, names []string) error {
	names, err := s.expand(ctx, names)
	if err != nil {
		return fmt.Errorf("failed to list the topics: %w", err)
	}
	var found map[string]kmsg.MetadataResponseTopic
	err = s.retry(ctx, func(ctx context.Context) (err error) {
		found, err = s.metadata(ctx, names)
		return err
	})
	if err != nil {
		return fmt.Errorf("failed to describe the topics: %w", err)
	}
	for _, name := range names {
		meta := found[name]
		t := &topic{name: textfile.PrintableLine(name), wireName: name, id: meta.TopicID}
		switch err := kerr.ErrorForCode(meta.ErrorCode); {
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			s.report.failf("this user may not describe topic %s: grant the right Read", t.name)
		case errors.Is(err, kerr.UnknownTopicOrPartition) || err == nil && len(meta.Partitions) == 0:
			s.report.failf("topic %s does not exist", t.name)
		case err != nil:
			s.report.failf("failed to describe topic %s: %v", t.name, err)
		default:
			for i, p := range meta.Partitions {
				t.partitions = append(t.partitions, &partition{topic: t, number: int32(i), leader: -1})
				t.replicas = max(t.replicas, len(p.Replicas))
			}
			s.setLeaders(t, meta)
			s.topics = append(s.topics, t)
		}
	}
	return nil
}

func (s *source) setLeaders(t *topic, meta kmsg.MetadataResponseTopic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range meta.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(t.partitions) {
			t.partitions[p.Partition].leader = p.Leader
		}
	}
}

// partitions returns the partitions for which keep returns true.
func (s *source) partitions(keep func(*partition) bool) (list []*partition) {
	for _, t := range s.topics {
		for _, p := range t.partitions {
			if keep(p) {
				list = append(list, p)
			}
		}
	}
	return list
}

// position is an answer of ListOffsets. The offset is negative if no record has the timestamp or a later one.
type position struct{ offset, millis int64 }

// list returns the first record of each partition with at least the given timestamp. If some partitions fail, it
// returns the answers of the other partitions together with an error.
func (s *source) list(ctx context.Context, ask []*partition, millis int64) (map[*partition]position, error) {
	answers := map[*partition]position{}
	return answers, s.retry(ctx, func(ctx context.Context) (err error) {
		missing := slices.DeleteFunc(slices.Clone(ask), func(p *partition) bool {
			_, answered := answers[p]
			return answered
		})
		for page := range slices.Chunk(missing, 10_000) {
			err = cmp.Or(s.listPage(ctx, page, millis, answers), err)
		}
		return err
	})
}

func (s *source) listPage(ctx context.Context, ask []*partition, millis int64, answers map[*partition]position) error {
	req, topics := kmsg.NewPtrListOffsetsRequest(), map[string]*topic{}
	for _, p := range ask {
		if topics[p.topic.wireName] == nil {
			topics[p.topic.wireName] = p.topic
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic.wireName})
		}
		t := &req.Topics[len(req.Topics)-1]
		item := kmsg.NewListOffsetsRequestTopicPartition()
		item.Partition, item.Timestamp = p.number, millis
		t.Partitions = append(t.Partitions, item)
	}
	cause := errors.New("the response lacks the partition")
	for _, shard := range s.cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			cause = shard.Err
			continue
		}
		for _, answer := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			t := topics[answer.Topic]
			for _, p := range answer.Partitions {
				if p.ErrorCode != 0 {
					cause = kerr.ErrorForCode(p.ErrorCode)
				} else if t != nil && p.Partition >= 0 && int(p.Partition) < len(t.partitions) {
					answers[t.partitions[p.Partition]] = position{p.Offset, p.Timestamp}
				}
			}
		}
	}
	for _, p := range ask {
		if _, answered := answers[p]; !answered {
			return fmt.Errorf("failed to list the offsets of topic %s, partition %d: %w", p.topic.name, p.number, cause)
		}
	}
	return nil
}

// fetch returns about the given number of bytes, and at least the batch that holds the offset. The last batch may be
// cut short. A failure that retries do not cure is remembered, so that later calls fail at once.
func (s *source) fetch(ctx context.Context, p *partition, offset, bytes int64) (data []byte, err error) {
	s.mu.Lock()
	leader := p.leader
	err = cmp.Or(p.unreadable, s.down[leader])
	p.unreadable = err
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	err = s.retry(ctx, func(ctx context.Context) error {
		if err != nil { // the leader may have changed
			found, _ := s.metadata(ctx, []string{p.topic.wireName})
			s.setLeaders(p.topic, found[p.topic.wireName])
			s.mu.Lock()
			leader = p.leader
			s.mu.Unlock()
		}
		data, err = s.fetchFrom(ctx, leader, p, offset, bytes)
		return err
	})
	if err == nil || ctx.Err() != nil {
		return data, err
	}
	if errors.Is(err, errBudget) || errors.Is(err, kerr.OffsetOutOfRange) { // the partition itself is readable
		return data, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p.unreadable = err
	if !errors.As(err, new(*kerr.Error)) {
		s.down[leader] = err
	}
	return nil, err
}

func (s *source) fetchFrom(ctx context.Context, leader int32, p *partition, offset, bytes int64) ([]byte, error) {
	if leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	req, item := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	item.Partition = p.number
	item.FetchOffset = offset
	item.PartitionMaxBytes = int32(bytes)
	req.MaxBytes, req.SessionEpoch = int32(bytes), -1 // no fetch session
	req.MinBytes, req.MaxWaitMillis = 1, 500          // a broker needs the wait to read from remote storage
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic.wireName, TopicID: p.topic.id,
		Partitions: []kmsg.FetchRequestTopicPartition{item}}}
	resp, err := req.RequestWith(ctx, s.cl.Broker(int(leader)))
	switch {
	case err != nil:
		return nil, err
	case resp.ErrorCode != 0:
		return nil, kerr.ErrorForCode(resp.ErrorCode)
	case len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1:
		return nil, errors.New("the fetch response lacks the partition")
	}
	answer := &resp.Topics[0].Partitions[0]
	return answer.RecordBatches, kerr.ErrorForCode(answer.ErrorCode)
}

// reportUnreadable reports the first partition of each topic that could not be fetched.
func (s *source) reportUnreadable() {
	for _, t := range s.topics {
		i := slices.IndexFunc(t.partitions, func(p *partition) bool { return p.unreadable != nil })
		if i < 0 {
			continue
		}
		if err := t.partitions[i].unreadable; errors.Is(err, kerr.TopicAuthorizationFailed) {
			s.report.failf("this user may not read topic %s, so only its rate and its partitions' shares are known: "+
				"grant the right Read", t.name)
		} else {
			s.report.failf("failed to fetch from topic %s, partition %d: %v", t.name, i, err)
		}
	}
}
