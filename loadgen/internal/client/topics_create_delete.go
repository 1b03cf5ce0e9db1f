package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
)

const (
	// topicRequestMax is the broker-side timeout for creating or deleting a topic.
	topicRequestMax = 15 * time.Second
	// throttledWaitMin is the minimum pause before a throttled request is retried.
	throttledWaitMin = 100 * time.Millisecond
	// removeMax limits the total time to delete a topic while a quota delays the deletion.
	removeMax = 5 * time.Minute
)

// Create creates the topics that are missing, and sets their field Made. A topic that exists needs no right to create
// it.
// The callback returns the number of partitions and the configs of a topic.
func (t *Topics) Create(ctx context.Context, rf int, describe func(topic int) (int, map[string]string)) error {
	reached := false
	_, err := t.await(ctx, func(err error) bool {
		var answered *kerr.Error
		reached = errors.As(err, &answered) && slices.ContainsFunc(t.List, func(o Topic) bool { return o.err != nil })
		return reached
	})
	if !reached {
		return err
	}
	for i := range t.List {
		topic := &t.List[i]
		if topic.err == nil || errors.Is(topic.err, kerr.LeaderNotAvailable) {
			continue
		}
		partitions, configs := describe(i)
		// A cluster may compact topics by default, and would then refuse records without a key.
		all := map[string]string{"cleanup.policy": "delete"}
		maps.Copy(all, configs)
		want := kmsg.NewCreateTopicsRequestTopic()
		want.Topic = topic.Name
		want.NumPartitions = int32(partitions)
		want.ReplicationFactor = int16(rf)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			c := kmsg.NewCreateTopicsRequestTopicConfig()
			c.Name, c.Value = name, new(all[name])
			want.Configs = append(want.Configs, c)
		}
		if err := t.create(ctx, topic, want); err != nil {
			return err
		}
	}
	return nil
}

// create creates one topic. A request whose outcome is unknown might have taken effect, or might take effect later.
// After such a request, create sets both topic.Made and topic.unconfirmed if the topic did not exist before.
func (t *Topics) create(ctx context.Context, topic *Topic, want kmsg.CreateTopicsRequestTopic) error {
	what := fmt.Sprintf("create topic %s (%d partitions, rf %d)", topic.Name, want.NumPartitions,
		want.ReplicationFactor)
	absent := errors.Is(topic.err, kerr.UnknownTopicOrPartition)
	for {
		before := t.witness.creations.Load()
		words, wait, err := t.createOnce(ctx, want)
		again := t.witness.creations.Load() > before+1
		var answered *kerr.Error
		switch {
		case err == nil:
			topic.Made = true
			return nil
		case errors.Is(err, kerr.TopicAlreadyExists):
			topic.Made = topic.Made || absent && again
			return nil
		case errors.Is(err, kerr.RequestTimedOut): // the broker is still creating the topic; Await waits for it
			topic.Made, topic.unconfirmed = absent, absent
			return nil
		case errors.As(err, &answered) && answered.Retriable: // a quota, or a controller that has moved
			if !pause(ctx, wait) {
				return topicError(what, err,
					fmt.Sprintf("the broker asks to wait for %v, which exceeds the rest of --connect-timeout", wait))
			}
		case answered != nil:
			return topicError(what, err, words)
		default:
			topic.Made, topic.unconfirmed = absent, absent
			return topicError(what, t.witness.Explain(err))
		}
	}
}

// errNoAnswer means that a broker omitted a topic or partition from its response.
var errNoAnswer = errors.New("missing from the broker's response")

// createOnce sends one CreateTopics request, and returns the broker's error message and throttle time.
func (t *Topics) createOnce(ctx context.Context, topic kmsg.CreateTopicsRequestTopic) (words string,
	wait time.Duration, err error) {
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

// Remove deletes the topics that this run created. It gives up at the first topic that cannot be deleted.
func (t *Topics) Remove(ctx context.Context, timeout time.Duration) error {
	left := len(t.Made())
	for i := range t.List {
		topic := &t.List[i]
		if !topic.Made {
			continue
		}
		left--
		if err := t.remove(ctx, topic, timeout); err != nil {
			what := "delete topic " + topic.Name + ", which is left behind"
			if left > 0 {
				what += fmt.Sprintf(" with %d more", left)
			}
			return topicError(what, t.witness.Explain(err))
		}
	}
	return nil
}

// remove deletes one topic. It retries while a quota delays the deletion. It also retries if the topic is missing but
// an earlier create request may still take effect.
func (t *Topics) remove(ctx context.Context, topic *Topic, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, removeMax)
	defer cancel()
	for last := time.Now().Add(timeout); ; {
		once, cancel := context.WithTimeout(ctx, timeout)
		wait, err := t.deleteOnce(once, topic.Name)
		cancel()
		over := time.Now().After(last)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			if over || !topic.unconfirmed {
				return nil
			}
		case errors.Is(err, kerr.ThrottlingQuotaExceeded):
			over, last = false, time.Now().Add(wait+timeout)
		case !isTransient(err):
			over = true
		}
		if over || !pause(ctx, wait) {
			return err
		}
	}
}

// deleteOnce sends one DeleteTopics request and returns the broker's throttle time.
func (t *Topics) deleteOnce(ctx context.Context, name string) (wait time.Duration, err error) {
	topic, req := kmsg.NewDeleteTopicsRequestTopic(), kmsg.NewPtrDeleteTopicsRequest()
	topic.Topic = new(name)
	req.TimeoutMillis, req.TopicNames = int32(topicRequestMax.Milliseconds()), []string{name}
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
	return (!limited || time.Until(end) >= wait) && sleep.For(ctx, wait)
}
