package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"dyno/bench/internal/simtime/probe/wire"
)

// caller makes the calls of an administrator, and holds what one call passes to the next.
type caller struct {
	*run
	ctx        context.Context
	admin      *kgo.Client
	adm        *kadm.Client
	topic      topic
	partitions kadm.TopicsSet
	member     string
	generation int32
	producer   *kmsg.InitProducerIDResponse
}

func (r *run) newCaller(t topic) *caller {
	c := &caller{run: r, ctx: context.Background(), topic: t}
	c.partitions.Add(t.name, 0, 1, 2)
	return c.using(r.admin)
}

func (c *caller) using(cl *kgo.Client) *caller {
	c.admin, c.adm = cl, kadm.NewClient(cl)
	return c
}

// callAPIs measures the APIs of the mix.
func (r *run) callAPIs(t topic) {
	c := r.newCaller(t)
	for _, v := range r.mix {
		if apiCalls[v] != nil {
			r.measureCalls(string(v), apiCalls[v](c), true)
		}
	}
}

var apiCalls = map[wire.Value]func(*caller) []call{wire.TopicAPIs: (*caller).topicCalls,
	wire.GroupAPIs: (*caller).groupCalls, wire.TransactionAPIs: (*caller).transactionCalls,
	wire.SecurityAPIs: (*caller).securityCalls, wire.ClusterAPIs: (*caller).clusterCalls}

// request fills in a request that has its default values, and sends it.
func request[T kmsg.Request](c *caller, req T, fill func(T)) response {
	if fill != nil {
		fill(req)
	}
	return reply(c.admin.Request(c.ctx, req))
}

func newVersionsRequest() *kmsg.ApiVersionsRequest {
	return &kmsg.ApiVersionsRequest{ClientSoftwareName: "probe", ClientSoftwareVersion: wire.Version}
}

func (c *caller) metadata(string) response {
	return request(c, kmsg.NewPtrMetadataRequest(), func(req *kmsg.MetadataRequest) {
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &c.topic.name}}
	})
}

func (c *caller) metadataOfAll(string) response { return request(c, kmsg.NewPtrMetadataRequest(), nil) }

func (c *caller) createTopics(name string) response {
	return reply(c.adm.CreateTopic(c.ctx, 2, nodeCount, nil, name))
}

func (c *caller) deleteTopics(name string) response {
	c.admin.PurgeTopicsFromClient(name) // the client would ask for the topic's metadata without end
	return reply(c.adm.DeleteTopic(c.ctx, name))
}

func (c *caller) listOffsets(string) response {
	return reply(c.adm.ListOffsetsAfterMilli(c.ctx, time.Now().Add(-time.Minute).UnixMilli(), c.topic.name))
}

func offsetOf(topic string, offset int64) (offsets kadm.Offsets) {
	offsets.AddOffset(topic, 0, offset, -1)
	return offsets
}

func (c *caller) topicCalls() []call {
	configs := []kadm.AlterConfig{{Name: "retention.ms", Value: new("60000")}}
	return []call{
		{"create-topics", c.createTopics},
		{"create-partitions", func(t string) response { return reply(c.adm.UpdatePartitions(c.ctx, 3, t)) }},
		{"describe-configs", func(t string) response { return reply(c.adm.DescribeTopicConfigs(c.ctx, t)) }},
		{"alter-configs", func(t string) response { return reply(c.adm.AlterTopicConfigsState(c.ctx, configs, t)) }},
		{"incremental-alter-configs", func(t string) response {
			return reply(c.adm.AlterTopicConfigs(c.ctx, []kadm.AlterConfig{{Name: "segment.ms", Value: new("900")}}, t))
		}},
		{"metadata", c.metadata},
		{"metadata-of-all", c.metadataOfAll},
		{"describe-topic-partitions", func(string) response {
			return request(c, kmsg.NewPtrDescribeTopicPartitionsRequest(), nil)
		}},
		{"list-offsets", c.listOffsets},
		{"offset-for-leader-epoch", func(string) response {
			var req kadm.OffsetForLeaderEpochRequest
			req.Add(c.topic.name, 0, 1)
			return reply(c.adm.OffsetForLeaderEpoch(c.ctx, req))
		}},
		{"first-produce", func(t string) response {
			return response{err: produce(c.admin, &kgo.Record{Topic: t, Value: make([]byte, smallBytes)})()}
		}},
		{"delete-records", func(t string) response { return reply(c.adm.DeleteRecords(c.ctx, offsetOf(t, -1))) }},
		{"delete-topics", c.deleteTopics},
	}
}

func (c *caller) commitOffset(group string) response {
	return reply(c.adm.CommitOffsets(c.ctx, group, offsetOf(c.topic.name, 1)))
}

// consumerHeartbeat joins a group of the consumer protocol with epoch 0, and leaves it with epoch -1. It keeps the new
// epoch in c.generation.
func (c *caller) consumerHeartbeat(group, member string, epoch int32) response {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group = group
	req.MemberID = member
	req.MemberEpoch = epoch
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 10_000, []string{c.topic.name}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if group == patternGroup {
			req.SubscribedTopicNames, req.SubscribedTopicRegex = []string{}, new("("+c.topic.name+")+")
		} else if group == wideGroup {
			req.SubscribedTopicNames, req.SubscribedTopicRegex = []string{}, new("(wide|topic)-.*")
		}
	}
	resp, err := req.RequestWith(c.ctx, c.admin)
	if err == nil {
		c.generation = resp.MemberEpoch
	}
	return reply(resp, err)
}

func (c *caller) newJoinRequest(group string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{c.topic.name}}
	req.Group, req.ProtocolType = group, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 10_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	return req
}

func (c *caller) joinGroup(group string) response {
	req := c.newJoinRequest(group)
	resp, err := req.RequestWith(c.ctx, c.admin)
	if err == nil { // the first response only assigns the member's id
		req.MemberID = resp.MemberID
		resp, err = req.RequestWith(c.ctx, c.admin)
	}
	if err == nil {
		c.member, c.generation = resp.MemberID, resp.Generation
	}
	return reply(resp, err)
}

func (c *caller) groupCalls() []call {
	return []call{
		{"find-coordinator", func(g string) response {
			return request(c, kmsg.NewPtrFindCoordinatorRequest(), func(req *kmsg.FindCoordinatorRequest) {
				req.CoordinatorKeys = []string{g}
			})
		}},
		{"join-group", c.joinGroup},
		{"sync-group", func(g string) response {
			return request(c, kmsg.NewPtrSyncGroupRequest(), func(req *kmsg.SyncGroupRequest) {
				req.Group = g
				req.MemberID = c.member
				req.Generation = c.generation
				req.ProtocolType, req.Protocol = new("consumer"), new("range")
				req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{
					{MemberID: c.member, MemberAssignment: new(kmsg.ConsumerMemberAssignment).AppendTo(nil)}}
			})
		}},
		{"heartbeat", func(g string) response {
			return request(c, kmsg.NewPtrHeartbeatRequest(), func(req *kmsg.HeartbeatRequest) {
				req.Group = g
				req.MemberID = c.member
				req.Generation = c.generation
			})
		}},
		{"describe-groups", func(g string) response { return reply(c.adm.DescribeGroups(c.ctx, g)) }},
		{"leave-group", func(g string) response {
			return request(c, kmsg.NewPtrLeaveGroupRequest(), func(req *kmsg.LeaveGroupRequest) {
				req.Group, req.Members = g, []kmsg.LeaveGroupRequestMember{{MemberID: c.member}}
			})
		}},
		{"offset-commit", c.commitOffset},
		{"offset-fetch", func(g string) response { return reply(c.adm.FetchOffsets(c.ctx, g)) }},
		{"list-groups", func(string) response { return reply(c.adm.ListGroups(c.ctx)) }},
		{"offset-delete", func(g string) response { return reply(c.adm.DeleteOffsets(c.ctx, g, c.partitions)) }},
		{"consumer-group-join", func(g string) response { return c.consumerHeartbeat(g, "member", 0) }},
		{"consumer-group-describe", func(g string) response { return reply(c.adm.DescribeConsumerGroups(c.ctx, g)) }},
		{"consumer-group-leave", func(g string) response { return c.consumerHeartbeat(g, "member", -1) }},
		{"delete-groups", func(g string) response { return reply(c.adm.DeleteGroup(c.ctx, g)) }},
	}
}

func (c *caller) transactionCalls() []call {
	const id, partition = "administrator", 0
	identity := func() (string, int64, int16) { return id, c.producer.ProducerID, c.producer.ProducerEpoch }
	return []call{
		{"init-producer-id", func(string) response {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = new(id), 60_000
			var err error
			c.producer, err = req.RequestWith(c.ctx, c.admin)
			return reply(c.producer, err)
		}},
		{"add-partitions-to-txn", func(string) response {
			return request(c, kmsg.NewPtrAddPartitionsToTxnRequest(), func(req *kmsg.AddPartitionsToTxnRequest) {
				req.TransactionalID, req.ProducerID, req.ProducerEpoch = identity()
				req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: c.topic.name, Partitions: []int32{0, 1}}}
			})
		}},
		{"add-offsets-to-txn", func(string) response {
			return request(c, kmsg.NewPtrAddOffsetsToTxnRequest(), func(req *kmsg.AddOffsetsToTxnRequest) {
				req.TransactionalID, req.ProducerID, req.ProducerEpoch = identity()
				req.Group = id
			})
		}},
		{"txn-offset-commit", func(string) response {
			return request(c, kmsg.NewPtrTxnOffsetCommitRequest(), func(req *kmsg.TxnOffsetCommitRequest) {
				req.TransactionalID, req.ProducerID, req.ProducerEpoch = identity()
				req.Group = id
				req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: c.topic.name,
					Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, LeaderEpoch: -1}}}}
			})
		}},
		{"describe-transactions", func(string) response { return reply(c.adm.DescribeTransactions(c.ctx, id)) }},
		{"list-transactions", func(string) response { return reply(c.adm.ListTransactions(c.ctx, nil, nil)) }},
		{"describe-producers", func(string) response { return reply(c.adm.DescribeProducers(c.ctx, c.partitions)) }},
		{"end-txn", func(string) response {
			return request(c, kmsg.NewPtrEndTxnRequest(), func(req *kmsg.EndTxnRequest) {
				req.TransactionalID, req.ProducerID, req.ProducerEpoch = identity()
				req.Commit = true
			})
		}},
		{"write-txn-markers", func(string) response { // the broker may refuse, because no transaction is open
			resp := request(c, kmsg.NewPtrWriteTxnMarkersRequest(), func(req *kmsg.WriteTxnMarkersRequest) {
				req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: c.producer.ProducerID,
					Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: c.topic.name, Partitions: []int32{0}}}}}
			})
			return response{err: resp.err}
		}},
	}
}

func (c *caller) connect(opts ...kgo.Opt) func(string) response {
	return func(string) response {
		cl := c.newClient(opts...)
		defer cl.Close()
		return response{err: cl.Ping(c.ctx)}
	}
}

func credentialOf(user string) kadm.UpsertSCRAM {
	return kadm.UpsertSCRAM{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Salt: make([]byte, 24),
		SaltedPassword: make([]byte, 32)}
}

func (c *caller) securityCalls() []call {
	acls := func(name string) *kadm.ACLBuilder { return aclsOf(name).Topics(name) }
	calls := []call{
		{"connect", c.connect()},
		{"create-acls", func(name string) response { return reply(c.adm.CreateACLs(c.ctx, acls(name))) }},
		{"describe-acls", func(name string) response { return reply(c.adm.DescribeACLs(c.ctx, acls(name))) }},
		{"delete-acls", func(name string) response { return reply(c.adm.DeleteACLs(c.ctx, acls(name))) }},
		{"alter-quotas", func(id string) response { return reply(c.adm.AlterClientQuotas(c.ctx, quotasOf(&id))) }},
		{"describe-quotas", func(string) response { return reply(c.adm.DescribeClientQuotas(c.ctx, false, nil)) }},
		{"alter-users", func(user string) response {
			return reply(c.adm.AlterUserSCRAMs(c.ctx, nil, []kadm.UpsertSCRAM{credentialOf(user)}))
		}},
		{"describe-users", func(user string) response { return reply(c.adm.DescribeUserSCRAMs(c.ctx, user)) }},
		{"describe-tokens", func(string) response {
			return request(c, kmsg.NewPtrDescribeDelegationTokenRequest(), nil)
		}},
	}
	if c.mix.Has(wire.SASL, wire.ACLs) {
		calls = append(calls, call{"connect-with-scram",
			c.connect(kgo.SASL(scram.Auth{User: applicationUser, Pass: password}.AsSha256Mechanism()))})
	}
	return calls
}

func (c *caller) clusterCalls() []call {
	var unchanged kadm.AlterPartitionAssignmentsReq
	unchanged.Assign(c.topic.name, 0, []int32{1, 2, 3})
	return []call{
		{"api-versions", func(string) response { return request(c, newVersionsRequest(), nil) }},
		{"describe-cluster", func(string) response { return request(c, kmsg.NewPtrDescribeClusterRequest(), nil) }},
		{"describe-broker-configs", func(string) response { return reply(c.adm.DescribeBrokerConfigs(c.ctx, 1)) }},
		{"describe-log-dirs", func(string) response { return reply(c.adm.DescribeAllLogDirs(c.ctx, nil)) }},
		{"elect-leaders", func(string) response {
			return reply(c.adm.ElectLeaders(c.ctx, kadm.ElectPreferredReplica, c.partitions))
		}},
		{"alter-reassignments", func(string) response {
			return reply(c.adm.AlterPartitionAssignments(c.ctx, unchanged))
		}},
		{"list-reassignments", func(string) response {
			return reply(c.adm.ListPartitionReassignments(c.ctx, c.partitions))
		}},
		{"readyz", c.get("/readyz")}, {"status", c.get("/status")}, {"status-page", c.get("/")},
		{"cluster-status", c.get("/cluster")}, {"cluster-health", c.get("/cluster/health")},
	}
}

// httpClient returns a client for the admin ports.
func (r *run) httpClient() *http.Client {
	h := r.newClientHost()
	return &http.Client{Transport: &http.Transport{DialContext: r.dialer(h, r.mix.Has(wire.TLS, wire.ACLs))}}
}

func (r *run) get(path string) func(string) response { return r.route(http.MethodGet, path) }

// post makes a request of an operator.
func (r *run) post(path string) error { return r.route(http.MethodPost, path)("").err }

// route returns a call of the first node's admin port.
func (r *run) route(method, path string) func(string) response {
	client := r.httpClient()
	return func(string) response {
		req, err := http.NewRequest(method, "http://"+address(1, 9292)+path, nil)
		must(err)
		if r.mix.Has(wire.ACLs) {
			req.SetBasicAuth(adminUser, password)
		}
		resp, err := client.Do(req)
		if err != nil {
			return response{err: err}
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s answers %s: %.200s", path, resp.Status, body)
		}
		return response{err: err}
	}
}
