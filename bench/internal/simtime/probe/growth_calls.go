package main

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the calls that each growth measures. The calls whose names contain "-all"
// concern every partition, or every added topic.

func (g *grown) dataCalls() []call {
	write := func(cl *kgo.Client) error { return produce(cl, g.topic.record(0, smallBytes))() }
	return []call{
		{"produce", failing(func(string) error { return write(g.producer) })},
		{"new-producer", failing(func(string) error {
			cl := g.newClient()
			defer cl.Close()
			return write(cl)
		})},
		{"end-to-end", failing(g.deliver)},
		{"produce-to-all", failing(func(key string) error { return g.produceToAll(g.producer, key) })},
		{"transaction-on-all", failing(g.beginOnAll)},
		{"produce-in-transaction", failing(func(string) error { return write(g.transactional) })},
		{"commit-transaction", failing(func(string) error {
			defer time.Sleep(10 * ms) // the markers follow the response
			return g.commit("")
		})},
		{"fetch-all", g.fetchAll(-1, "", false)}, {"fetch-all-for-rack", g.fetchAll(-1, rack(nodeCount), false)},
		{"fetch-all-with-old-epoch", func(string) response { return response{err: g.fetchAll(0, "", false)("").err} }},
		{"metadata-of-one", g.metadata}, {"new-connection", g.connect()}, {"node-status", g.get("/status")},
		{"list-recent-offsets", func(string) response {
			return reply(g.adm.ListOffsetsAfterMilli(g.ctx, time.Now().Add(-time.Second).UnixMilli(), g.topic.name))
		}},
		{"list-ends-of-all", func(string) response {
			var err error
			g.ends, err = g.adm.ListEndOffsets(g.ctx, g.topics...)
			return reply(g.ends, err)
		}},
		{"await-all", g.fetchAll(-1, "", true)},
	}
}

func (g *grown) memberCalls() []call {
	heartbeat := func(group string, epoch func() int32) func(string) response {
		return func(member string) response { return g.consumerHeartbeat(group, member, epoch()) }
	}
	join := func() int32 { return 0 }
	stay := func() int32 { return g.generation }
	leave := func() int32 { return -1 }
	return []call{
		{"offset-commit-again", func(string) response { return g.commitOffset(mixedName) }},
		{"offset-commit-of-member", g.commitAsMember},
		{"heartbeat-of-member", func(string) response {
			return request(g.caller, kmsg.NewPtrHeartbeatRequest(), func(req *kmsg.HeartbeatRequest) {
				req.Group = classicGroup
				req.MemberID, req.Generation = g.classicMember.GroupMetadata()
			})
		}},
		{"offset-fetch-again", func(string) response { return reply(g.adm.FetchOffsets(g.ctx, mixedName)) }},
		{"offset-commit-of-all", g.commitAll},
		{"offset-fetch-of-all", func(string) response { return reply(g.adm.FetchOffsets(g.ctx, mixedName+"-all")) }},
		{"crowd-join", heartbeat(crowdedGroup, join)},
		{"crowd-reconcile", heartbeat(crowdedGroup, stay)},
		{"crowd-heartbeat", heartbeat(crowdedGroup, stay)},
		{"crowd-describe", func(string) response { return reply(g.adm.DescribeConsumerGroups(g.ctx, crowdedGroup)) }},
		{"crowd-leave", heartbeat(crowdedGroup, leave)},
		{"pattern-join", heartbeat(patternGroup, join)}, {"pattern-heartbeat", heartbeat(patternGroup, stay)},
		{"pattern-leave", heartbeat(patternGroup, leave)},
		{"join-all", heartbeat(wideGroup, join)}, {"heartbeat-all", heartbeat(wideGroup, stay)},
		{"leave-all", heartbeat(wideGroup, leave)},
	}
}

// deliver sends several records one by one, so that what a broker does only now and then counts little.
func (g *grown) deliver(string) error {
	for range 12 {
		if err := produce(g.producer, &kgo.Record{Topic: g.topic.name, Key: []byte(awaited)})(); err != nil {
			return err
		}
		<-g.delivered
	}
	return nil
}

func (g *grown) produceToAll(cl *kgo.Client, key string) error {
	var records []*kgo.Record
	g.all.EachPartition(func(p kadm.PartitionDetail) {
		records = append(records,
			&kgo.Record{Topic: p.Topic, Partition: p.Partition, Key: []byte(key), Value: []byte{}})
	})
	return produce(cl, records...)()
}

// beginOnAll commits a transaction on all partitions, and begins another, which must wait for the markers.
func (g *grown) beginOnAll(key string) error {
	cl := g.transactional
	return errors.Join(cl.BeginTransaction(), g.produceToAll(cl, key), g.commit(""), cl.BeginTransaction(),
		produce(cl, g.topic.record(0, smallBytes))())
}

func (g *grown) commit(string) error { return g.transactional.EndTransaction(g.ctx, kgo.TryCommit) }

func (g *grown) joinClassicGroup() *kgo.Client {
	return g.newClient(kgo.ConsumerGroup(classicGroup), kgo.ConsumeTopics(g.topic.name),
		kgo.Balancers(kgo.RangeBalancer()), kgo.HeartbeatInterval(time.Second), kgo.DisableAutoCommit())
}

func (g *grown) commitAsMember(string) (r response) {
	g.classicMember.CommitOffsetsSync(g.ctx, map[string]map[int32]kgo.EpochOffset{g.topic.name: {0: {Epoch: -1}}},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			r = reply(resp, err)
		})
	return r
}

// fetchAll returns a call that asks the first node, without a session, for one batch of any partition that it leads.
// At the ends of the partitions, the call waits for a moment.
func (g *grown) fetchAll(epoch int32, rack string, atEnds bool) func(string) response {
	return func(string) response {
		req := kmsg.NewPtrFetchRequest()
		req.Rack, req.MaxBytes = rack, 1
		if atEnds {
			req.MinBytes, req.MaxWaitMillis = 1, 1
		}
		for _, t := range g.all.Sorted() {
			wanted := kmsg.FetchRequestTopic{Topic: t.Topic, TopicID: t.ID}
			for _, p := range t.Partitions.Sorted() {
				part := kmsg.NewFetchRequestTopicPartition()
				if p.Leader == 1 {
					part.Partition = p.Partition
					part.PartitionMaxBytes = 1
					part.CurrentLeaderEpoch = epoch
					if atEnds {
						part.FetchOffset = g.ends[t.Topic][p.Partition].Offset
					}
					wanted.Partitions = append(wanted.Partitions, part)
				}
			}
			if wanted.Partitions != nil {
				req.Topics = append(req.Topics, wanted)
			}
		}
		return reply(g.admin.Broker(1).RetriableRequest(g.ctx, req))
	}
}

func (g *grown) commitAll(string) response {
	var offsets kadm.Offsets
	g.all.EachPartition(func(p kadm.PartitionDetail) { offsets.AddOffset(p.Topic, p.Partition, 1, -1) })
	return reply(g.adm.CommitOffsets(g.ctx, mixedName+"-all", offsets))
}

// awaitAssignments lets two members join the crowded group, and waits until each has the partition of its own topic.
func (g *grown) awaitAssignments() error {
	for _, name := range names(mixedName+"-own", 0, 2) {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Group = crowdedGroup
		req.MemberID = name
		req.RebalanceTimeoutMillis = 10_000
		req.SubscribedTopicNames, req.Topics = []string{name}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		reply(g.adm.CreateTopic(g.ctx, 1, nodeCount, nil, name)).must()
		for {
			resp, err := req.RequestWith(g.ctx, g.admin)
			if err := reply(resp, err).failure(); err != nil {
				return err
			}
			if resp.Assignment != nil && len(resp.Assignment.Topics) > 0 {
				break
			}
			req.MemberEpoch = resp.MemberEpoch
			time.Sleep(50 * ms)
		}
	}
	return nil
}

// rebalance returns when the classic group has a new generation.
func (g *grown) rebalance() error {
	generation := func() int32 {
		_, n := g.classicMember.GroupMetadata()
		return n
	}
	before := generation()
	g.classicMember.ForceRebalance()
	await(func() bool { return generation() > before })
	time.Sleep(time.Second)
	return nil
}
