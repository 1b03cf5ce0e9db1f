package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
)

// addTopics puts topics with one replica on the first node, which is the cheapest way to many partitions per node.
func (g *grown) addTopics(from, to int) {
	g.topics = append(g.topics, names("topic", from, to)...)
	request(g.caller, kmsg.NewPtrCreateTopicsRequest(), func(req *kmsg.CreateTopicsRequest) {
		for _, name := range names("topic", from, to) {
			req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1,
				ReplicationFactor: -1,
				ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}})
		}
	}).must()
	g.awaitLeaders()
}

// addUsers adds users, and a quota for a client id of the same name.
func (g *grown) addUsers(from, to int) {
	var users []kadm.UpsertSCRAM
	var quotas []kadm.AlterClientQuotaEntry
	for _, name := range names("user", from, to) {
		users, quotas = append(users, credentialOf(name)), append(quotas, quotasOf(&name)...)
	}
	reply(g.adm.AlterUserSCRAMs(g.ctx, nil, users)).must()
	reply(g.adm.AlterClientQuotas(g.ctx, quotas)).must()
}

// produceAsNewProducer writes one record with a new producer id. A client for each id would cost far more.
func (c *caller) produceAsNewProducer(string) {
	id, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(c.ctx, c.admin)
	reply(id, err).must()
	record, now := kmsg.Record{Length: 6}, time.Now().UnixMilli()
	batch := (&kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: id.ProducerID,
		ProducerEpoch: id.ProducerEpoch, NumRecords: 1, Records: record.AppendTo(nil)}).AppendTo(nil)
	const lengthAt, checksumAt = 8, 17
	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthAt-4))
	binary.BigEndian.PutUint32(batch[checksumAt:],
		crc32.Checksum(batch[checksumAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: c.topic.name, TopicID: c.topic.id,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	reply(c.admin.Broker(1).RetriableRequest(c.ctx, req)).must()
}

func (c *caller) abortAsNewProducer(id string) {
	cl := c.newClient(kgo.TransactionalID(id))
	defer cl.Close()
	for range 3 {
		must(errors.Join(cl.BeginTransaction(), produce(cl, c.topic.record(0, 1<<10))(),
			cl.EndTransaction(c.ctx, kgo.TryAbort)))
	}
}

// joinAtOnce measures the first rebalance of a classic group whose members send nothing else.
func (g *grown) joinAtOnce(members int) {
	name := fmt.Sprint("join-of-", members)
	requests := make([]*kmsg.JoinGroupRequest, members)
	clients := make([]*kgo.Client, members)
	for i := range members { // the group waits for each member that has an id
		requests[i], clients[i] = g.newJoinRequest(name), g.newClient()
		defer clients[i].Close()
		resp, err := requests[i].RequestWith(g.ctx, clients[i])
		must(err)
		requests[i].MemberID = resp.MemberID
	}
	g.count(name, wire.Irregular, func() int {
		for i, cl := range clients {
			g.loads.Go(func() { reply(requests[i].RequestWith(g.ctx, cl)).must() })
		}
		g.loads.Wait()
		return 1
	})
}

// write sends the records with the given numbers at once, and deals them out to the partitions.
func (g *grown) write(from, to int, partitions []int32, bytes int, opts ...kgo.Opt) {
	cl := g.newClient(opts...)
	defer cl.Close()
	var records []*kgo.Record
	for n := from; n < to; n++ {
		records = append(records, g.topic.record(n, bytes))
		records[n-from].Partition = partitions[n%len(partitions)]
	}
	must(produce(cl, records...)())
}

// addConnections adds idle clients. A third of them have once sent a large request and received a large response, and
// another third fetch from a topic without records.
func (g *grown) addConnections(from, to int) {
	large := kmsg.NewPtrMetadataRequest()
	for _, name := range names(strings.Repeat("x", 240), 0, 400) {
		large.Topics = append(large.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	quiet := g.createTopic(fmt.Sprint("quiet-", to), []int32{1, 1, 1})
	for n := from; n < to; n++ {
		if n%3 == 1 {
			g.newClient(kgo.ConsumeTopics(quiet.name))
			time.Sleep(ms) // the listeners have a short backlog
			continue
		}
		cl := g.newClient(kgo.ConnIdleTimeout(scenarioMax))
		must(cl.Ping(g.ctx))
		if n%3 == 0 {
			_, err := cl.SeedBrokers()[0].Request(g.ctx, large) // the topics are unknown
			must(err)
		}
	}
}

// passTime reveals what an operation leaves behind. Each second has the calls for records and topics, and fetches
// without a session that a record ends or that wait in vain. The fetches include a topic that no record ever wakes.
func (g *grown) passTime(from, to int) {
	cl := g.follow(kgo.FetchMaxWait(50*ms), kgo.DisableFetchSessions())
	defer cl.Close()
	cl.AddConsumeTopics(g.createTopic(fmt.Sprint("quiet-", to), spread(4)).name)
	for _, fresh := range names(mixedName, from, to) {
		end := time.Now().Add(time.Second)
		for _, c := range slices.Concat(g.dataCalls(), g.topicCalls()) {
			c.do(fresh).must()
		}
		time.Sleep(time.Until(end))
	}
}

// costly matches the calls that repeatCalls omits. Most of them need a new topic.
var costly = regexp.MustCompile(`-topics$|-partitions$|-configs$|first-produce|delete-records|end-to-end|` +
	`new-producer|status|health|-users`)

// repeatCalls reveals even a small leak, because the calls delete what they create.
func (g *grown) repeatCalls(from, to int) {
	calls := slices.DeleteFunc(slices.Clone(g.calls), func(c call) bool { return costly.MatchString(c.name) })
	for range to - from {
		for _, c := range calls {
			c.do(mixedName + "-again").must()
		}
	}
}
