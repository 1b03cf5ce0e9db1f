// Package client provides the Kafka operations that the load generator needs apart from producing: creating and
// deleting a topic, waiting for its leaders, and listing its offsets. It also captures the errors that franz-go retries
// silently.
package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ID is the Kafka client id of the load generator.
const ID = "dyno-load"

const (
	// pollInterval is the pause between two requests for leaders or offsets.
	pollInterval = 50 * time.Millisecond
	// permanentErrorsMax is the number of consecutive permanent failures after which the wait for partition leaders is
	// abandoned. Only failures without a Kafka error code count, such as a certificate mismatch or missing credentials.
	permanentErrorsMax = 3
	// topicRequestMax is the broker-side timeout for creating or deleting a topic.
	topicRequestMax = 15 * time.Second
	// throttledWaitMin is the minimum pause before a throttled request is retried.
	throttledWaitMin = 100 * time.Millisecond
	// removeMax limits the total time to delete a topic while a quota delays the deletion.
	removeMax = 5 * time.Minute

	cleanupPolicy = "cleanup.policy"
)

// DialAny checks that at least one broker accepts a TCP connection, so that a wrong address fails quickly and clearly.
func DialAny(ctx context.Context, brokers []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	errs := make(chan error, len(brokers))
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, b := range brokers {
		wg.Go(func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", b)
			if err == nil {
				err = conn.Close()
			}
			errs <- err
		})
	}
	var all []string
	for range brokers {
		err := <-errs
		if err == nil {
			cancel()
			return nil
		}
		all = append(all, err.Error())
	}
	return fmt.Errorf("%w: %s", ErrUnreachable, strings.Join(all, "; "))
}

// Topic creates, inspects and deletes the topic that the load generator writes to.
type Topic struct {
	Leaders  []int32 // leader of each partition in the latest metadata
	Replicas int     // smallest replica count of any partition
	Made     bool    // true if this run created the topic, which then has no earlier records

	name        string
	cl          *kgo.Client
	adm         *kadm.Client
	witness     *Witness
	unconfirmed bool // CreateTopics had an unknown outcome, so Made is only assumed
}

// NewTopic returns a Topic with its own client. The options must install the given Witness as a hook. The topic need
// not exist.
func NewTopic(name string, opts []kgo.Opt, witness *Witness) (*Topic, error) {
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
	return &Topic{name: name, cl: cl, adm: kadm.NewClient(cl), witness: witness}, nil
}

// Close closes the client.
func (t *Topic) Close() { t.cl.Close() }

// Create creates the topic if it is missing, and then sets t.Made. A request whose outcome is unknown might have taken
// effect, or might take effect later. After such a request, Create sets both t.Made and t.unconfirmed if the topic did
// not exist before.
func (t *Topic) Create(ctx context.Context, partitions, rf int) error {
	what := fmt.Sprintf("create topic %s (%d partitions, rf %d)", t.name, partitions, rf)
	reached := false
	err := t.await(ctx, func(err error) bool {
		var answered *kerr.Error
		reached = errors.As(err, &answered)
		return reached
	})
	if err != nil && !reached {
		return err
	}
	absent := errors.Is(err, kerr.UnknownTopicOrPartition)
	for {
		before := t.witness.creations.Load()
		words, wait, err := t.createOnce(ctx, partitions, rf)
		again := t.witness.creations.Load() > before+1
		var answered *kerr.Error
		switch {
		case err == nil:
			t.Made = true
			return nil
		case errors.Is(err, kerr.TopicAlreadyExists):
			t.Made = t.Made || absent && again
			return nil
		case errors.Is(err, kerr.RequestTimedOut): // the broker is still creating the topic; Await waits for it
			t.Made, t.unconfirmed = absent, absent
			return nil
		case errors.As(err, &answered) && answered.Retriable: // a quota, or a controller that has moved
			if !pause(ctx, wait) {
				return topicError(what, err,
					fmt.Sprintf("the broker asks to wait for %v, which exceeds the rest of --connect-timeout", wait))
			}
		case answered != nil:
			return topicError(what, err, words)
		default:
			t.Made, t.unconfirmed = absent, absent
			return topicError(what, t.witness.Explain(err))
		}
	}
}

// errNoAnswer means that a broker omitted a topic or partition from its response.
var errNoAnswer = errors.New("missing from the broker's response")

// createOnce sends one CreateTopics request, and returns the broker's error message and throttle time.
func (t *Topic) createOnce(ctx context.Context, partitions, rf int) (words string, wait time.Duration, err error) {
	topic, keep := kmsg.NewCreateTopicsRequestTopic(), kmsg.NewCreateTopicsRequestTopicConfig()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = t.name, int32(partitions), int16(rf)
	// A cluster may compact topics by default, and records removed by compaction would be counted as lost.
	keep.Name, keep.Value = cleanupPolicy, kmsg.StringPtr("delete")
	topic.Configs = append(topic.Configs, keep)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = int32(topicRequestMax.Milliseconds()), append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, t.cl)
	if err != nil {
		return "", 0, err
	}
	if len(resp.Topics) != 1 {
		return "", 0, errNoAnswer
	}
	if said := resp.Topics[0].ErrorMessage; said != nil {
		words = *said
	}
	return words, time.Duration(resp.ThrottleMillis) * time.Millisecond, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// Remove deletes the topic. It retries while a quota delays the deletion. It also retries if the topic is missing but
// an earlier create request may still take effect.
func (t *Topic) Remove(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, removeMax)
	defer cancel()
	for last := time.Now().Add(timeout); ; {
		once, cancel := context.WithTimeout(ctx, timeout)
		wait, err := t.deleteOnce(once)
		cancel()
		over := time.Now().After(last)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			if over || !t.unconfirmed {
				return nil
			}
		case errors.Is(err, kerr.ThrottlingQuotaExceeded):
			over, last = false, time.Now().Add(wait+timeout)
		case !isTransient(err):
			over = true
		}
		if over || !pause(ctx, wait) {
			return topicError("delete topic "+t.name+", which is left behind", t.witness.Explain(err))
		}
	}
}

// deleteOnce sends one DeleteTopics request and returns the broker's throttle time.
func (t *Topic) deleteOnce(ctx context.Context) (wait time.Duration, err error) {
	topic, req := kmsg.NewDeleteTopicsRequestTopic(), kmsg.NewPtrDeleteTopicsRequest()
	topic.Topic = kmsg.StringPtr(t.name)
	req.TimeoutMillis, req.TopicNames = int32(topicRequestMax.Milliseconds()), []string{t.name}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, t.cl)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 {
		return 0, errNoAnswer
	}
	return time.Duration(resp.ThrottleMillis) * time.Millisecond, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// pause sleeps for a broker's throttle time. It returns false if ctx ends first or would expire during the sleep.
func pause(ctx context.Context, wait time.Duration) bool {
	wait = max(wait, throttledWaitMin)
	end, limited := ctx.Deadline()
	return (!limited || time.Until(end) >= wait) && Sleep(ctx, wait)
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Await waits until every partition has a leader. The boolean argument says that the topic is still being created, so
// Await waits for it to appear. Otherwise a missing topic is an error.
func (t *Topic) Await(ctx context.Context, coming bool) error {
	absent := func(err error) bool { return !coming && errors.Is(err, kerr.UnknownTopicOrPartition) }
	err := t.await(ctx, absent)
	if absent(err) {
		return fmt.Errorf("%w: create it, or give --create", refusal{fmt.Errorf("topic %s does not exist", t.name)})
	}
	return err
}

// await polls the topic's metadata until every partition has a leader. It passes each error to the callback, and
// returns the error unchanged if the callback returns true. Permanent errors also end the wait early.
func (t *Topic) await(ctx context.Context, enough func(error) bool) error {
	var last error // the most informative error so far; a timeout does not replace it
	for failures := 0; ; {
		err := t.fetchLeaders(ctx)
		if err == nil || enough(err) {
			return err
		}
		if last == nil || !isTimeout(err) {
			last = err
		}
		var answered *kerr.Error
		switch {
		case isTransient(err):
			failures = 0
		case errors.As(err, &answered), failures == permanentErrorsMax-1:
			if err == io.EOF { // io.EOF is the only client error that needs an explanation
				err = errors.New("a broker closed the connection during authentication: are the user, the password " +
					"and the TLS settings right?")
			}
			return topicError("topic "+t.name, HandshakeError{err})
		default:
			failures++
		}
		if Sleep(ctx, pollInterval) {
			continue
		}
		// DialAny succeeded, so a timeout means that the broker is running but does not respond.
		last = t.witness.Explain(last)
		if isTimeout(last) {
			last = fmt.Errorf("a broker accepts connections but does not respond; do the TLS and SASL settings match "+
				"the broker's? (%w)", last)
		}
		return topicError("topic "+t.name, last)
	}
}

// fetchLeaders sets Leaders and Replicas. It returns an error unless every partition has a leader.
func (t *Topic) fetchLeaders(ctx context.Context) error {
	md, err := t.adm.Metadata(ctx, t.name)
	if err != nil {
		return err
	}
	topic := md.Topics[t.name]
	if topic.Err != nil {
		return topic.Err
	}
	if len(topic.Partitions) == 0 {
		return kerr.UnknownTopicOrPartition
	}
	leaders, rf := make([]int32, len(topic.Partitions)), 0
	for i := range leaders {
		p, ok := topic.Partitions[int32(i)]
		if !ok || p.Leader < 0 {
			return fmt.Errorf("partition %d: %w", i, kerr.LeaderNotAvailable)
		}
		leaders[i] = p.Leader
		if i == 0 || len(p.Replicas) < rf {
			rf = len(p.Replicas)
		}
	}
	t.Leaders, t.Replicas = leaders, rf
	return nil
}

// Compacts reports whether the topic is compacted. It returns false if the topic's config cannot be read.
func (t *Topic) Compacts(ctx context.Context) bool {
	all, _ := t.adm.DescribeTopicConfigs(ctx, t.name)
	for _, topic := range all {
		for _, kv := range topic.Configs {
			if kv.Key == cleanupPolicy && strings.Contains(kv.MaybeValue(), "compact") {
				return true
			}
		}
	}
	return false
}

// These special timestamps make ListOffsets return the start or end offset of a partition (KIP-79).
const (
	endOffset      = -1 // the offset after the last record
	earliestOffset = -2
)

// Ends lists the end offset (exclusive) of every partition.
func (t *Topic) Ends(ctx context.Context) ([]int64, error) { return t.offsets(ctx, endOffset) }

// Begins lists the log start offset of every partition.
func (t *Topic) Begins(ctx context.Context) ([]int64, error) { return t.offsets(ctx, earliestOffset) }

// offsets lists the start or end offset of every partition. With thousands of partitions, some leader may be changing
// at any time, so it retries only the partitions that failed, until ctx ends.
func (t *Topic) offsets(ctx context.Context, which int64) ([]int64, error) {
	list, ask := make([]int64, len(t.Leaders)), make([]int32, len(t.Leaders))
	for i := range list {
		list[i], ask[i] = -1, int32(i)
	}
	var last error
	for {
		err := t.listOffsets(ctx, which, list, ask)
		ask = slices.DeleteFunc(ask, func(p int32) bool { return list[p] >= 0 })
		switch {
		case len(ask) == 0:
			return list, nil
		case ctx.Err() != nil && last != nil: // the earlier error is more informative than the timeout
			return nil, last
		}
		last = fmt.Errorf("failed to list offsets of %s: %d of %d partitions failed, starting with partition %d: %w",
			t.name, len(ask), len(list), ask[0], err)
		var answered *kerr.Error
		if errors.As(err, &answered) && !answered.Retriable || !Sleep(ctx, pollInterval) {
			return nil, last
		}
	}
}

// listOffsets sends one ListOffsets request for the given partitions, and stores the received offsets in the slice
// named list. The returned error is never nil. It explains why offsets are missing, and must be ignored if none are.
func (t *Topic) listOffsets(ctx context.Context, which int64, list []int64, ask []int32) error {
	topic, req := kmsg.NewListOffsetsRequestTopic(), kmsg.NewPtrListOffsetsRequest()
	topic.Topic = t.name
	for _, i := range ask {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, which
		topic.Partitions = append(topic.Partitions, p)
	}
	req.ReplicaID, req.Topics = -1, append(req.Topics, topic)
	err := errNoAnswer
	for _, shard := range t.cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			err = shard.Err
			continue
		}
		for _, topic := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				switch failed := kerr.ErrorForCode(p.ErrorCode); {
				case failed != nil:
					err = failed
				case 0 <= p.Partition && int(p.Partition) < len(list):
					list[p.Partition] = p.Offset
				}
			}
		}
	}
	return err
}
