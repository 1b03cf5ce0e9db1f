package kafka

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteTopics (20): versions 1-6.
//
// Behaviour follows ControllerApis.deleteTopics of Kafka 4.0. Topics are identified by name. From version 6, they can
// be identified by id instead. An unknown topic is UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID. A topic gets
// INVALID_REQUEST if it is listed twice, has both a name and an id, or has neither. The response waits until the
// deletion is committed.
var shapeDeleteTopics = []field{
	array(is(kindNullString), is(kindUUID)).from(6),
	list(kindString).until(6),
	is(kindI32),
}

func handleDeleteTopics(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteTopicsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	for i := range req.TopicNames {
		t := kmsg.NewDeleteTopicsRequestTopic()
		t.Topic = &req.TopicNames[i]
		req.Topics = append(req.Topics, t)
	}
	ctx, cancel := c.deadline(req.TimeoutMillis)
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
	// A name and an id may refer to the same topic.
	topics = slices.DeleteFunc(topics, func(t kmsg.DeleteTopicsRequestTopic) bool {
		found, ok := c.srv.cfg.Backend.TopicByID(t.TopicID)
		byName := key{name: found.Name, named: true}
		_, twice := repeated[byName]
		if twice = twice && ok && t.Topic == nil; twice {
			repeated[byName] = true
		}
		return twice
	})
	for _, t := range topics {
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.Topic, rt.TopicID = t.Topic, t.TopicID
		k, withID := keyOf(t), t.TopicID != [16]byte{}
		var res TopicResult
		if k.named == withID || repeated[k] {
			res.Err = fmt.Errorf("%w: each topic must be listed once, either by name or by id", ErrInvalidRequest)
		} else {
			res = c.srv.cfg.Backend.DeleteTopic(ctx, k.name, t.TopicID)
		}
		if res.Err == nil {
			rt.Topic, rt.TopicID = &res.Name, res.ID
		}
		rt.ErrorCode = c.fail(codeOfTopic(res.Err, withID))
		rt.ErrorMessage = message(res.Err)
		if rt.Topic == nil && req.Version < 6 {
			rt.Topic = kmsg.StringPtr("")
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}
