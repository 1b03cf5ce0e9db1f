package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
	"dyno/internal/waits"
)

// DeleteTopics (20): versions 1-6.
//
// Behaviour follows ControllerApis.deleteTopics of Kafka 4.0. Topics are identified by name. From version 6, they can
// be identified by id instead. An unknown topic is UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID. A topic gets
// INVALID_REQUEST if it is listed twice, has both a name and an id, or has neither. The response waits until the
// deletion is committed.
var shapeDeleteTopics = []field{
	list("TopicNames", kindString).until(6), array("Topics", nullText("Topic"), uuid("TopicID")).from(6),
	i32("TimeoutMillis"),
}

// deletionsMax limits the topics of one request that are deleted at the same time, and thus share commits.
const deletionsMax = 64

func handleDeleteTopics(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteTopicsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	for i := range req.TopicNames {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = &req.TopicNames[i]
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := c.controllerDeadline(req.TimeoutMillis)
	defer cancel()
	type key struct {
		name  string
		named bool
		id    [16]byte
	}
	keyOf := func(t kmsg.DeleteTopicsRequestTopic) key {
		return key{*cmp.Or(t.Topic, new("")), t.Topic != nil, t.TopicID}
	}
	topics, repeated := distinct(req.Topics, keyOf)
	onCluster := c.wr.grant.Granted(access.Delete, access.Cluster, access.ClusterName)
	// A name and an id may refer to the same topic.
	topics = slices.DeleteFunc(topics, func(t kmsg.DeleteTopicsRequestTopic) bool {
		found, ok := c.srv.cfg.Backend.TopicByID(t.TopicID)
		ok = ok && (onCluster || c.wr.grant.shows(access.Topic, found.Name))
		byName := key{name: found.Name, named: true}
		_, twice := repeated[byName]
		if twice = twice && ok && t.Topic == nil; twice {
			repeated[byName] = true
		}
		return twice
	})
	results := make([]TopicResult, len(topics))
	var deletions sync.WaitGroup
	for i, t := range topics {
		k, withID := keyOf(t), t.TopicID != [16]byte{}
		res := &results[i]
		if k.named == withID || repeated[k] {
			res.Err = fmt.Errorf("%w: each topic must be listed once, either by name or by id", ErrInvalidRequest)
		} else if ctx.Err() != nil {
			res.Err = ctx.Err()
		} else if !onCluster {
			*res = c.authorizeDeletion(k.name, t.TopicID)
		}
		if res.Err == nil {
			deletions.Go(func() { *res = c.deleteTopic(ctx, k.name, t.TopicID) })
		}
		if (i+1)%deletionsMax == 0 {
			deletions.Wait()
		}
	}
	deletions.Wait()
	for i, t := range topics {
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		res, withID := results[i], t.TopicID != [16]byte{}
		if res.Err == nil {
			rt.Topic, rt.TopicID = &res.Name, res.ID
		} else if res.Err == errTopicDenied && res.Name != "" {
			rt.Topic = &res.Name
		}
		rt.ErrorCode = c.fail(codeOfTopic(res.Err, withID))
		rt.ErrorMessage = message(res.Err)
		if rt.Topic == nil && req.Version < 6 {
			rt.Topic = new("")
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// deleteTopic runs on a goroutine of its own.
func (c *conn) deleteTopic(ctx context.Context, name string, id [16]byte) TopicResult {
	waits.Take(waits.Role(kmsg.DeleteTopics))
	return c.srv.cfg.Backend.DeleteTopic(ctx, name, id)
}

// authorizeDeletion returns a result with an error unless the client may delete a topic, which is given by id if the
// name is empty. A denial shows the topic's name, or that it does not exist, only to a client that may describe the
// topic.
func (c *conn) authorizeDeletion(name string, id [16]byte) TopicResult {
	b, g := c.srv.cfg.Backend, &c.wr.grant
	t, exists := b.TopicByID(id)
	if name != "" {
		_, exists = b.Topic(name)
		t.Name = name
	}
	switch {
	case t.Name == "":
		return TopicResult{Err: ErrUnknownTopic}
	case name == "" && g.Granted(access.Delete, access.Topic, t.Name): // As in Kafka, an id needs no Describe.
	case !g.Check(access.Describe, access.Topic, t.Name):
		return TopicResult{Err: errTopicDenied}
	case exists && !g.allows(access.Topic, t.Name):
		return TopicResult{Name: t.Name, Err: errTopicDenied}
	case !exists:
		return TopicResult{Err: ErrUnknownTopic}
	}
	return TopicResult{}
}
