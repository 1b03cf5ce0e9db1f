package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/bench/internal/simtime/probe/wire"
)

// disturbances has an entry for each of wire.Disturbances.
var disturbances = map[string]disturbance{
	"beside-topics":  {play: (*disturbed).createAndDelete, pace: 20 * ms, slack: 3 * ms},
	"beside-restart": {prepare: (*disturbed).fillWAL, play: (*disturbed).restartAll, slack: 7 * ms},
	"beside-new-node": {prepare: (*disturbed).fillWAL, play: (*disturbed).replaceDeadNode, pace: 150 * ms,
		slack: 10 * ms,
		setUp: func(n *node, _ int) { n.cfg.Broker = map[string]string{"auto.rebalance.gone.ms": "3000"} }},
	"beside-elections": {play: (*disturbed).moveLeaders, pace: 5 * ms, slack: 4 * ms},
	"beside-crashes":   {play: (*disturbed).crashAll, slack: 15 * ms},
	"beside-hiccups":   {play: (*disturbed).hiccup, slack: 30 * ms},
	"beside-isolation": {play: (*disturbed).isolateNode, slack: 40 * ms},
	"beside-slow-disk": {play: (*disturbed).slowDownDisk, pace: 100 * ms, slack: 30 * ms},
	"beside-full-disk": {prepare: (*disturbed).fillWAL, play: (*disturbed).fillOneDisk, slack: 70 * ms},
	"beside-streams": {pace: 10 * ms, slack: 5 * ms, play: (*disturbed).saturateLinks, bypassed: true,
		prepare: func(d *disturbed) { d.addHeavy(8) }},
	"beside-commits": {pace: 3 * ms, play: (*disturbed).commitInCrowds,
		prepare: func(d *disturbed) { d.addHeavy(130) }},
	"beside-transactions": {pace: 3 * ms, prepare: (*disturbed).addTransactional, play: func(d *disturbed) {
		d.crowd(150*ms, 1, func(cl *kgo.Client, _ int) error { return transact(cl, d.topic) })
	}},
	"beside-flood": {prepare: (*disturbed).prepareFlood, play: (*disturbed).flood, setUp: littleMemory, pace: 20 * ms,
		slack: 20 * ms},
	"beside-slow-readers": {prepare: (*disturbed).fillWAL, play: (*disturbed).readSlowly, setUp: littleMemory,
		slack: 2 * ms},
	"beside-lagging-node": {play: (*disturbed).lagBehind, pace: 20 * ms, slack: 5 * ms,
		setUp: func(n *node, _ int) { n.cfg.WAL = roomyWAL }},
	"beside-background": {prepare: (*disturbed).fillWAL, play: (*disturbed).keepHouse, slack: 3 * ms,
		setUp: func(n *node, _ int) { n.cfg.Scrub.Every = scrubEvery }},
}

// fillWAL writes more than the WAL's budget, in small and in large batches.
func (d *disturbed) fillWAL() {
	d.fill(d.admin, pastWAL)
	for n := range 40 {
		must(produce(d.admin, d.topic.record(n%2*3, 100<<10))())
	}
	time.Sleep(time.Second)
}

func (d *disturbed) createAndDelete() {
	c := d.newCaller(d.topic)
	reply(c.adm.CreateTopic(c.ctx, 60, nodeCount, nil, "wide")).must()
	time.Sleep(500 * ms)
	c.deleteTopics("wide").must()
	time.Sleep(time.Second)
}

func (d *disturbed) restartAll() {
	for _, n := range d.nodes[:2] {
		must(errors.Join(n.stop(), d.rejoin(n, n.mem)))
	}
}

func (d *disturbed) replaceDeadNode() {
	must(errors.Join(d.addNode(), d.awaitReplicas(4)))
	time.Sleep(3 * time.Second)
	d.kill(d.nodes[0])
	d.timed("evacuation", 5*time.Second, func() error {
		d.awaitPartitions("the evacuation", func(p kadm.PartitionDetail) bool {
			return inSync(p) && !slices.Contains(p.Replicas, 1)
		})
		return nil
	})
}

// moveLeaders elects other leaders again and again: for the light producer, and in each third turn for the
// coordinators.
func (d *disturbed) moveLeaders() {
	c := d.newCaller(d.light)
	elected := d.newCoarseSeries("elect-leaders", wire.Irregular, wire.Mean)
	elected.slack = 20 * ms
	for turn := range int32(12) {
		var moves kadm.AlterPartitionAssignmentsReq
		var partitions kadm.TopicsSet
		prefer := func(first int32, topic string, count int) {
			for p := range int32(count) {
				moves.Assign(topic, p, []int32{first%3 + 1, (first+1)%3 + 1, (first+2)%3 + 1})
				partitions.Add(topic, p)
			}
		}
		prefer(turn+2, d.light.name, len(d.light.leaders))
		if turn%3 == 0 {
			prefer(turn/3, "__consumer_offsets", coordinatorPartitions)
			prefer(turn/3, "__transaction_state", coordinatorPartitions)
		}
		reply(c.adm.AlterPartitionAssignments(c.ctx, moves)).must()
		time.Sleep(50 * ms)
		elected.measure(func() error {
			return reply(c.adm.ElectLeaders(c.ctx, kadm.ElectPreferredReplica, partitions)).err
		})
		time.Sleep(150 * ms)
	}
}

// crashAll kills each node in turn, and so each coordinator and the controller.
func (d *disturbed) crashAll() {
	for _, n := range d.nodes {
		end := time.Now().Add(4 * time.Second)
		d.kill(n)
		time.Sleep(2 * time.Second)
		must(n.start())
		time.Sleep(time.Until(end))
	}
}

// hiccup causes faults that are too short to justify an election.
func (d *disturbed) hiccup() {
	for _, n := range d.nodes {
		d.isolate(n, 300*ms)
		time.Sleep(time.Second)
		n.disk.StallFlushes(700 * ms)
		time.Sleep(1500 * ms)
	}
	d.resetPeers(d.nodes[0])
	time.Sleep(2 * time.Second)
}

func (d *disturbed) isolateNode() {
	time.Sleep(time.Second)
	d.isolate(d.nodes[0], 8*time.Second)
	d.timed("return", 3*time.Second, func() error { d.awaitLeaders(); return nil })
}

func (d *disturbed) slowDownDisk() {
	d.nodes[0].setSyncTime(100 * wire.Sync)
	time.Sleep(25 * time.Second)
	d.nodes[0].setSyncTime(wire.Sync)
	d.nodes[1].disk.StallFlushes(8 * time.Second)
	time.Sleep(8 * time.Second)
}

func (d *disturbed) fillOneDisk() {
	n := d.nodes[0]
	n.mem.SetRoom(int64(n.usedSpace()))
	d.stageWithSlack("fill", 8*time.Second, 3*time.Second, func() (err error) {
		for range 30 {
			err = errors.Join(err, produce(d.admin, d.topic.record(1, 100<<10))())
		}
		return err
	})
	n.mem.SetRoom(1 << 40)
	d.timed("return", 5*time.Second, func() error { d.awaitLeaders(); return nil })
}

// saturateLinks lets both followers of the light partitions send more than their links carry.
func (d *disturbed) saturateLinks() {
	for _, n := range d.nodes {
		d.setLink(n.host.ID(), wire.LinkRate/10)
	}
	d.crowd(time.Second, 4, func(cl *kgo.Client, n int) error {
		return produce(cl, d.topic.record(1+n/4%2, 100<<10))()
	})
}

func (d *disturbed) commitInCrowds() {
	d.crowd(300*ms, 1, func(cl *kgo.Client, n int) error {
		return kadm.NewClient(cl).CommitAllOffsets(context.Background(), fmt.Sprint(n), offsetOf(d.topic.name, 1))
	})
}

func (d *disturbed) addTransactional() {
	for _, id := range names("heavy", 0, 36) {
		d.addHeavy(1, kgo.TransactionalID(id))
		must(transact(d.heavy[len(d.heavy)-1], d.topic))
	}
}

// prepareFlood makes the partitions of the heavy clients depend on a slow node, which the light partitions do not need.
func (d *disturbed) prepareFlood() {
	must(d.reassign(1, 3))
	d.awaitLeaders()
	d.addHeavy(6)
	d.addHeavy(2, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
}

func (d *disturbed) flood() {
	d.nodes[2].setDiskRate(2 * limitedRate)
	for _, cl := range d.heavy {
		for n := range 24 {
			cl.Produce(context.Background(), d.topic.record(n, 100<<10), mustDeliver)
		}
	}
	d.timed("flood", 300*ms, func() (err error) {
		for _, cl := range d.heavy {
			err = errors.Join(err, cl.Flush(context.Background()))
		}
		return err
	})
}

// readSlowly lets consumers on slow links fetch a backlog.
func (d *disturbed) readSlowly() {
	end := time.Now().Add(3 * time.Second)
	for range 12 {
		conn := d.sendFetches(d.topic, 0)
		must(conn.SetReadDeadline(end))
		d.repeat(50*ms, func(int) { _, _ = io.CopyN(io.Discard, conn, 16<<10) }) // the node may close the connection
	}
	time.Sleep(time.Until(end))
}

// sendFetches opens a connection to the first node, and asks several times for a megabyte of the first partition.
func (r *run) sendFetches(t topic, offset int64) net.Conn {
	req, part := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes = offset, 1<<20
	req.Version = 11
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
	conn, err := r.newClientHost().Dial(context.Background(), address(1, 9092))
	for id := int32(0); id < 4 && err == nil; id++ {
		_, err = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, id))
	}
	must(err)
	return conn
}

// lagBehind lets a follower miss thousands of small batches that the leader still has in its cache.
func (d *disturbed) lagBehind() {
	n := d.nodes[2]
	cl := d.newClient(append(slices.Clone(pipelining), kgo.ProducerBatchMaxBytes(1<<10))...)
	must(n.stop())
	d.stream("stream", cl, topic{name: d.topic.name, leaders: []int32{1}}, 8000, 600)
	d.stageWithSlack("catch-up", 3*time.Second, 2*time.Second, func() error {
		must(n.start())
		d.awaitPartitions("the catch-up", inSync)
		return nil
	})
}

// keepHouse lets the scrub, a repair and retention run on limited disks.
func (d *disturbed) keepHouse() {
	for _, n := range d.nodes {
		n.setDiskRate(limitedRate)
	}
	d.timed("repair", scrubEvery/2, func() error { d.repair(d.nodes[0]); return nil })
	c, before := d.newCaller(d.topic), d.nodes[0].usedSpace()
	expiry := []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}
	reply(c.adm.AlterTopicConfigs(c.ctx, expiry, d.topic.name)).must()
	d.timed("free-space", 3*time.Second, func() error { return d.nodes[0].awaitSpace(before - pastWAL) })
}
