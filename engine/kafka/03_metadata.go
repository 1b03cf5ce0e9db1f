package kafka

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// Metadata (3): versions 0-13.
//
// Behaviour follows KafkaApis.handleTopicMetadataRequest of Kafka 4.0:
//   - A null topic list, or an empty one in version 0, requests all topics. Otherwise an empty list requests none.
//   - Unknown topics are created if the broker allows auto-creation. From version 4, a request can opt out of this. The
//     response waits until the new topics exist.
//   - An invalid name is INVALID_TOPIC_EXCEPTION, an unknown name is UNKNOWN_TOPIC_OR_PARTITION, and an unknown id
//     (from version 12) is UNKNOWN_TOPIC_ID. A request of version 10 or 11 that uses topic ids gets INVALID_REQUEST.
//   - A duplicate topic is answered once.
//   - A partition without a leader has LEADER_NOT_AVAILABLE and leader -1.
//   - Fenced brokers are omitted unless all brokers are fenced, as happens when the cluster stops or starts. An empty
//     broker list would make librdkafka forget all brokers and leave it with no broker to contact for minutes.
//   - Brokers that lack the client's listener are omitted, and the partitions that they lead have LISTENER_NOT_FOUND.
//   - A forbidden topic is TOPIC_AUTHORIZATION_FAILED, whether or not it exists. The list of all topics omits it.
//
// Differs from Kafka: a topic that this request creates is returned with its partitions, not with a retriable error.
var shapeMetadata = []field{
	array("Topics", metadataTopic...).until(1), nullArray("Topics", metadataTopic...).from(1),
	boolean("AllowAutoTopicCreation").from(4), boolean("IncludeClusterAuthorizedOperations").from(8).until(11),
	boolean("IncludeTopicAuthorizedOperations").from(8),
}

var metadataTopic = []field{uuid("TopicID").from(10), text("Topic").until(10), nullText("Topic").from(10)}

func handleMetadata(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.MetadataRequest)
	resp := c.metadata(req)
	if resp.ClusterID == nil { // The whole request is invalid.
		return resp
	}
	resp.AuthorizedOperations = noOperations
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.wr.grant.operations(access.Cluster, access.ClusterName)
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if req.IncludeTopicAuthorizedOperations && t.Topic != nil && t.ErrorCode != int16(codeTopicDenied) {
			t.AuthorizedOperations = c.wr.grant.operations(access.Topic, *t.Topic)
		}
	}
	c.hideUnreachableLeaders(resp)
	return resp
}

// hideUnreachableLeaders marks the partitions whose leader lacks the listener of this connection.
func (c *conn) hideUnreachableLeaders(resp *kmsg.MetadataResponse) {
	e := codeListenerNotFound
	if resp.Version < 6 {
		e = codeLeaderNotAvailable
	}
	for _, b := range c.srv.cfg.Backend.Cluster().Brokers {
		if c.readdress(&b) {
			continue
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if p := &t.Partitions[i]; p.Leader == int32(b.ID) {
					p.Leader, p.ErrorCode = -1, int16(e)
				}
			}
		}
	}
}

func (c *conn) metadata(req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	if req.Version < 12 && slices.ContainsFunc(req.Topics, lacksName) {
		for _, t := range req.Topics {
			rt := kmsg.NewMetadataResponseTopic()
			rt.Topic = cmp.Or(t.Topic, new(""))
			rt.TopicID = t.TopicID
			rt.ErrorCode = c.fail(codeInvalidRequest)
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	}
	if slices.ContainsFunc(req.Topics, hasID) {
		// If any topic is requested by id, the topics requested by name are ignored.
		req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.MetadataRequestTopic) bool { return !hasID(t) })
	}
	b := c.srv.cfg.Backend
	cl := c.cluster()
	resp.ClusterID = new(cl.ID)
	resp.ControllerID = orNone(cl.Controller)
	some := slices.ContainsFunc(cl.Brokers, func(br Broker) bool { return !br.Fenced })
	for _, br := range cl.Brokers {
		if br.Fenced && some {
			continue
		}
		rb := kmsg.NewMetadataResponseBroker()
		rb.NodeID = int32(br.ID)
		rb.Host = br.Host
		rb.Port = br.Port
		rb.Rack = orNull(br.Rack)
		resp.Brokers = append(resp.Brokers, rb)
	}
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		for _, t := range b.Topics() {
			if c.wr.grant.shows(access.Topic, t.Name) {
				resp.Topics = append(resp.Topics, topicMetadata(t))
			}
		}
		return resp
	}
	made := c.autoCreate(req)
	named := newSeen()
	for i := range req.Topics {
		if !named.firstTopic(&req.Topics[i]) {
			continue
		}
		rt, e := c.metadataOf(&req.Topics[i])
		if (e == codeUnknownPartition || e == codeInvalidTopic) && made[*req.Topics[i].Topic] != codeNone {
			e = made[*rt.Topic]
		}
		rt.ErrorCode = c.fail(e)
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

func hasID(t kmsg.MetadataRequestTopic) bool     { return t.TopicID != [16]byte{} }
func lacksName(t kmsg.MetadataRequestTopic) bool { return hasID(t) || t.Topic == nil }

// firstTopic reports whether topic t, identified by name or by id, appears in the request for the first time.
func (s seen) firstTopic(t *kmsg.MetadataRequestTopic) bool {
	if t.TopicID != [16]byte{} || t.Topic == nil {
		return s.first(string(t.TopicID[:]), 1)
	}
	return s.first(*t.Topic, 0)
}

// metadataOf returns the metadata of one requested topic.
func (c *conn) metadataOf(t *kmsg.MetadataRequestTopic) (kmsg.MetadataResponseTopic, code) {
	b := c.srv.cfg.Backend
	none := kmsg.NewMetadataResponseTopic()
	none.Topic, none.TopicID = t.Topic, t.TopicID
	none.AuthorizedOperations = noOperations
	switch byID := hasID(*t); {
	case !byID && t.Topic == nil:
		none.Topic = new("")
		return none, codeInvalidRequest
	case byID:
		none.Topic = nil
		found, ok := b.TopicByID(t.TopicID)
		if !ok {
			return none, codeUnknownTopicID
		}
		if !c.wr.grant.allows(access.Topic, found.Name) {
			return none, codeTopicDenied
		}
		return topicMetadata(found), codeNone
	case !c.wr.grant.allows(access.Topic, *t.Topic):
		return none, codeTopicDenied
	}
	if found, ok := b.Topic(*t.Topic); ok {
		return topicMetadata(found), codeNone
	}
	if !validTopicName(*t.Topic) {
		return none, codeInvalidTopic
	}
	return none, codeUnknownPartition
}

// autoCreate creates the request's unknown topics if auto-creation is allowed. It returns the error code of each topic
// that could not be created.
func (c *conn) autoCreate(req *kmsg.MetadataRequest) map[string]code {
	on, partitions, rf := c.srv.cfg.Backend.AutoCreate()
	if !on || req.Version >= 4 && !req.AllowAutoTopicCreation {
		return nil
	}
	var missing []NewTopic
	failed := map[string]code{}
	for i := range req.Topics {
		t := &req.Topics[i]
		if t.Topic == nil || t.TopicID != [16]byte{} {
			continue
		}
		switch _, exists := c.srv.cfg.Backend.Topic(*t.Topic); {
		case exists || !c.wr.grant.shows(access.Topic, *t.Topic):
		case !c.wr.grant.mayCreate(*t.Topic):
			failed[*t.Topic] = codeTopicDenied
		case validTopicName(*t.Topic):
			missing = append(missing, NewTopic{Name: *t.Topic, Partitions: partitions, RF: rf})
		}
	}
	if missing == nil {
		return failed
	}
	slices.SortFunc(missing, func(a, b NewTopic) int { return cmp.Compare(a.Name, b.Name) })
	missing = slices.CompactFunc(missing, func(a, b NewTopic) bool { return a.Name == b.Name })
	ctx, cancel := c.deadline(-1)
	defer cancel()
	for _, r := range c.srv.cfg.Backend.CreateTopics(ctx, missing, false) {
		// A concurrent request may have created the topic. If the outcome is unknown, make the client retry.
		switch e := codeOf(r.Err); e {
		case codeNone, codeTopicExists:
		case codeRequestTimedOut, codeNotLeader:
			failed[r.Name] = codeLeaderNotAvailable
		default:
			failed[r.Name] = e
		}
	}
	return failed
}

// These constants are bit sets of authorized operations. The operations on a topic are READ, WRITE, CREATE, DELETE,
// ALTER, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS. The operations on the cluster are CREATE, ALTER, DESCRIBE,
// CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS and IDEMPOTENT_WRITE. Source: Kafka's AclOperation and AclEntry.
const (
	noOperations      = -1 << 31 // the client did not ask for its authorized operations
	topicOperations   = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	clusterOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

func topicMetadata(t Topic) kmsg.MetadataResponseTopic {
	rt := kmsg.NewMetadataResponseTopic()
	rt.Topic = new(t.Name)
	rt.TopicID = t.ID
	rt.IsInternal = t.Internal
	rt.AuthorizedOperations = noOperations
	rt.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i := range t.Partitions {
		v, rp := &t.Partitions[i], &rt.Partitions[i]
		rp.Default()
		rp.Partition = int32(i)
		rp.Leader = orNone(v.Leader)
		rp.LeaderEpoch = int32(v.Epoch)
		if v.Leader == 0 {
			rp.ErrorCode = int16(codeLeaderNotAvailable)
		}
		rp.Replicas = nodes(v.Replicas)
		rp.ISR = nodes(v.ISR)
		rp.OfflineReplicas = nodes(v.Offline)
	}
	return rt
}

func nodes(in []ids.NodeID) []int32 {
	out := make([]int32, len(in))
	for i, n := range in {
		out[i] = int32(n)
	}
	return out
}

// orNone converts a node id to a Kafka broker id. The zero id becomes -1.
func orNone(n ids.NodeID) int32 {
	if n == 0 {
		return -1
	}
	return int32(n)
}

// orNull returns a pointer to s, or nil if s is empty.
func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// validTopicName follows Kafka's Topic.validate: a name has 1 to 249 characters from [a-zA-Z0-9._-], and is neither "."
// nor "..".
func validTopicName(s string) bool {
	reserved := s == "." || s == ".."
	if s == "" || reserved || len(s) > 249 {
		return false
	}
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		case c == '.', c == '_', c == '-':
		default:
			return false
		}
	}
	return true
}
