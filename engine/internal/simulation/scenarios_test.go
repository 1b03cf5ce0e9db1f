//go:build seeded && mutants

package simulation

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/internal/sleep"
)

// scene is a cluster of three nodes without random faults, on which a scenario runs. A scenario only causes events. The
// checks are those of the random runs.
type scene struct{ *run }

// playScenario runs a scenario. If the scenario has taken a backup, that backup is then restored.
func playScenario(r *run, scenario func(scene)) error {
	configs := brokerConfigs(r.newRand(10))
	configs["offsets.topic.num.partitions"], configs["log.cleaner.io.max.bytes.per.second"] = "1", "100000000"
	err := r.withCluster(3, 3, configs, func() error {
		r.upgrade(r.timeout(), 1)
		var wg sync.WaitGroup
		wg.Go(func() { scenario(scene{r}) })
		wg.Wait()
		return nil
	})
	if err != nil || r.lastBackup == nil {
		return err
	}
	return r.t.check(restored, r.restore(0))
}

// must ends the scenario if err is not nil.
func (s scene) must(err error) {
	if err != nil {
		s.t.fail(err)
		runtime.Goexit()
	}
}

func (s scene) wait(d time.Duration) { sleep.For(context.Background(), d) }

func (s scene) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := s.newClient(s.newHost(), opts...)
	s.must(err)
	return cl
}

func (s scene) leader(p part) *node {
	placed, err := s.placement(s.timeout(), p)
	s.must(err)
	return s.c.nodes[placed.Leader-1]
}

// during runs a client for the given time.
func during(d time.Duration, client func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	client(ctx)
}

// produceRecords runs a producer for a second, which writes about 25 records to each plain partition.
func (s scene) produceRecords(id int) {
	during(time.Second, func(ctx context.Context) { s.produce(ctx, id) })
}

func (s scene) restart(nodes ...*node) {
	for _, n := range nodes {
		n.cutPower()
	}
	s.c.net.Heal()
	s.must(s.settle(s.timeout()))
}

// cutOffLeader sends a record to a leader that is cut off from its followers, and waits for the next leader. It returns
// the old leader.
func (s scene) cutOffLeader() *node {
	s.wait(time.Second)
	p := s.parts[0]
	old, cl := s.leader(p), s.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
	defer cl.Close()
	s.c.isolate(old.id)
	rec := &kgo.Record{Topic: p.topic, Partition: p.partition, Value: []byte("1/0/")}
	if cl.ProduceSync(s.timeout(), rec).FirstErr() == nil {
		s.facts.ack(position{p, rec.Offset}, string(rec.Value))
	}
	s.wait(3 * time.Second)
	return old
}

// replaceLeader lets the next leader assign the offset of the old leader's last record to another record.
func (s scene) replaceLeader() {
	s.cutOffLeader().cutPower()
	during(time.Second, func(ctx context.Context) { s.write(ctx, 2) })
}

// rejoinOldLeader lets the old leader catch up, and then makes it read its log from the disk.
func (s scene) rejoinOldLeader() {
	old := s.cutOffLeader()
	s.c.net.Heal()
	s.wait(time.Second)
	s.must(old.stop())
	s.produceRecords(2) // the leader then sends an append first, which shows the conflict
	s.restart()
	s.must(s.verifyRecords(s.timeout()))
}

// cutAllPower cuts the power of all nodes directly after an acknowledgement. The disks keep only synced data.
func (s scene) cutAllPower() {
	s.wait(2 * time.Second)
	for _, n := range s.c.founders { // the metadata survives in any case
		for _, name := range filesOf(n.currentDisk(), ".wal") {
			s.must(syncFile(n.currentDisk(), name))
		}
	}
	s.produceRecords(0)
	for _, n := range s.c.founders {
		for _, name := range filesOf(n.currentDisk(), ".wal") {
			s.must(n.currentDisk().Lose(name))
		}
	}
	s.restart(s.c.founders...)
	s.must(s.verifyRecords(s.timeout()))
}

// restartOneSite cuts the power of the larger site, which then cannot ask the other site about its newest records.
func (s scene) restartOneSite() {
	twoSites := []kadm.AlterConfig{{Name: "min.insync.sites", Value: new("2")}}
	_, err := s.admin.AlterTopicConfigs(s.timeout(), twoSites, "b")
	s.must(err)
	s.wait(time.Second)
	s.produceRecords(1)
	s.c.isolate(2)
	for _, n := range []*node{s.c.nodes[0], s.c.nodes[2]} {
		n.cutPower()
		n.start()
	}
	during(15*time.Second, s.watchEnds)
	s.c.net.Heal()
}

// storeLevel adds a node, which stores a snapshot of the metadata when it learns the cluster level.
func (s scene) storeLevel() { s.must(s.t.check(levelKept, s.checkStoredLevel(s.addNode()))) }

func (s scene) removeHolder() { s.must(s.verifyHolderKept(s.timeout())) }

func (s scene) addNode() *node {
	_, err := s.request(s.timeout(), http.MethodPost, 1, "/cluster/add-node?node=4")
	s.must(errors.Join(err, s.c.nodes[3].join()))
	s.must(s.settle(s.timeout()))
	return s.c.nodes[3]
}

// fillNewNode adds a node, which needs several moves to get its share of the replicas.
func (s scene) fillNewNode() {
	s.addNode()
	s.must(s.t.check(balanced, s.verifyRebalance(s.timeout())))
}

// backUpRecords takes a backup with several objects for each partition.
func (s scene) backUpRecords() {
	during(5*time.Second, func(ctx context.Context) { s.produce(ctx, 0) })
	s.must(s.ensureBackup())
}

// resendRestoredBatch sends an accepted batch again, as a restore does if the response is lost. It checks the outcome
// itself, because the responses that a random run drops may all belong to refused requests.
func (s scene) resendRestoredBatch() {
	ctx, p := s.timeout(), part{"restoring", 0}
	_, err := s.admin.CreateTopic(ctx, 1, 3, map[string]*string{metadata.RestoreKey: new("backup")}, p.topic)
	s.must(err)
	s.wait(time.Second)
	cl := s.client(kgo.MaxVersions(kversion.V3_0_0()))
	defer cl.Close()
	batch, _ := partition.Gap(0, 10)
	send := func() error {
		req := kmsg.NewPtrProduceRequest()
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: p.topic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
		resp, err := req.RequestWith(ctx, cl.SeedBrokers()[s.leader(p).id-1])
		s.must(err)
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	s.must(eventually(ctx, send))
	err = send()
	s.t.expect(restoreExclusive, errors.Is(err, kerr.OffsetOutOfRange), "a repeated restored batch got %v", err)
}

// commitOffset sends one offset commit to the group's coordinator, and records it if it is accepted.
func (s scene) commitOffset(to *node, g generation, member string, offset int64) {
	cl := s.client(kgo.MaxVersions(kversion.V3_0_0()))
	defer cl.Close()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation, req.MemberID = g.group, g.number, member
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: g.topic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: g.partition, Offset: offset}}}}
	resp, err := req.RequestWith(s.timeout(), cl.SeedBrokers()[to.id-1])
	if err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0 {
		s.facts.commit(g.groupPart, offset, g.number, member, false)
	}
}

// groupCoordinator returns the coordinator of all groups, once that node answers.
func (s scene) groupCoordinator() *node {
	ctx := s.timeout()
	s.must(eventually(ctx, func() error { _, err := s.offsets(ctx, "range"); return err }))
	return s.c.nodes[s.admin.FindGroupCoordinators(ctx, "range")["range"].NodeID-1]
}

// replaceGroupCoordinator commits one offset, and a second offset while the coordinator is cut off from its followers.
// It then fetches the offset from the next coordinator.
func (s scene) replaceGroupCoordinator() {
	old, g := s.groupCoordinator(), generation{groupPart{"range", s.parts[0]}, -1}
	s.commitOffset(old, g, "", 1)
	s.c.isolate(old.id)
	s.commitOffset(old, g, "", 2)
	old.cutPower()
	s.groupCoordinator()
}

// commitAfterLeaving delivers old offset commits of members that other members have replaced.
func (s scene) commitAfterLeaving() {
	s.produceRecords(0)
	s.must(s.verifyRecords(s.timeout(), "range"))
	g := generation{groupPart: groupPart{"range", s.parts[0]}}
	g.number = s.facts.newest[g.groupPart]
	offset := s.facts.commits[g.groupPart]
	s.produceRecords(1)
	s.must(s.verifyRecords(s.timeout(), "range"))
	s.commitOffset(s.groupCoordinator(), g, s.facts.owners[g], offset)
}

// joinSlowMember adds a member to a group whose only member has not yet committed the records that it has polled.
func (s scene) joinSlowMember() {
	s.produceRecords(0)
	slow := s.client(kgo.ConsumerGroup("consumer"), kgo.ConsumeTopics("a", "b"), protocol("consumer"),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	defer slow.CloseAllowingRebalance()
	var fetched kgo.Fetches
	for ctx := s.timeout(); fetched.NumRecords() < s.facts.counts.Acked; s.must(ctx.Err()) {
		fetched = append(fetched, slow.PollFetches(ctx)...)
	}
	s.produceRecords(1)
	during(2*time.Second, func(ctx context.Context) { s.runMember(ctx, s.newHost(), "consumer", s.newRand(1)) })
	s.commit(s.timeout(), slow, "consumer", fetched, s.newHost())
}

func (s scene) consume() {
	s.produceRecords(0)
	s.must(s.verifyRecords(s.timeout(), "consumer"))
}

func (s scene) followScript() {
	s.must(s.createHistory(s.timeout()))
	s.must(s.runScript(s.timeout()))
	s.must(s.verifyHistory(s.timeout()))
}

// abandonTransaction reads a transaction while it is open, and after it has timed out.
func (s scene) abandonTransaction() {
	ctx := s.timeout()
	s.must(s.createHistory(ctx))
	s.must(s.commitKeys(ctx, ledgerParts))
	s.must(s.abandonKeys(ctx, ledgerParts))
	s.must(s.readAll(ctx, ledgerParts))
}

// interruptMarkers cuts the power of a coordinator that has decided a transaction, but cannot reach a partition.
func (s scene) interruptMarkers() {
	ctx := s.timeout()
	s.must(s.createHistory(ctx))
	s.must(s.inTransaction(ctx, "interrupted", func(p *producer) error {
		s.must(p.sendKeys(ctx, ledgerParts))
		s.wait(time.Second) // the metadata names the leaders
		coordinator := s.c.nodes[s.admin.FindTxnCoordinators(ctx, p.id)[p.id].NodeID-1]
		leader := s.leader(ledgerParts[0])
		if leader == coordinator {
			leader = s.leader(ledgerParts[1])
		}
		s.c.net.Cut(coordinator.id, leader.id, true)
		s.must(p.commitTransaction(ctx))
		s.restart(coordinator)
		return s.verifyViews(ctx, ledgerParts)
	}))
}

// cleaningTime is long enough for several rounds of the cleaner.
const cleaningTime = 12 * time.Second

// awaitCleaned waits until compaction has removed the first record of a partition.
func (s scene) awaitCleaned(p part) {
	s.must(s.awaitViews(s.timeout(), []part{p}, compactionCompletes, func(v *view) error {
		if len(v.records) == 0 || v.records[0].offset == 0 {
			return fmt.Errorf("%v: the partition is not cleaned", v)
		}
		return nil
	}))
}

// cleanAroundTransaction cleans a partition while a transaction is open, and again after the transaction is aborted.
// The transaction's key is not written again.
func (s scene) cleanAroundTransaction() {
	ctx, parts := s.timeout(), compactedParts[:1]
	s.must(s.createHistory(ctx))
	s.must(s.commitKeys(ctx, parts))
	s.must(s.inTransaction(ctx, "aborting", func(p *producer) error {
		w := &write{position: position{part: parts[0]}, txn: p.txn, key: []byte("aborted"), value: []byte("x")}
		s.must(p.send(ctx, []*write{w}))
		s.wait(cleaningTime)
		return p.end(ctx, false)
	}))
	s.must(s.commitKeys(ctx, parts))
	s.must(s.verifyViews(ctx, parts))
}

// cleanYoungTombstone cleans a partition long before its tombstone expires.
func (s scene) cleanYoungTombstone() {
	ctx := s.timeout()
	s.must(s.createHistory(ctx))
	s.history.deleteRetention = time.Hour
	_, err := s.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "delete.retention.ms", Value: new("3600000")}},
		compactedTopic)
	s.must(err)
	s.must(s.commitKeys(ctx, compactedParts[:1]))
	s.awaitCleaned(compactedParts[0])
	s.history.checkViews()
}

// restartAfterCleaning restarts a node after compaction has deleted files, while the new generation is still in the
// WAL. The transaction postpones compaction until other records have pushed its keys out of the WAL.
func (s scene) restartAfterCleaning() {
	ctx, parts := s.timeout(), compactedParts[:1]
	s.must(s.createHistory(ctx))
	var files []string
	n := s.c.nodes[0]
	s.must(s.inTransaction(ctx, "large", func(p *producer) error {
		s.must(p.sendKeys(ctx, parts))
		for range 40 {
			w := &write{position: position{part: ledgerParts[0]}, txn: p.txn, value: make([]byte, 30_000)}
			s.must(p.send(ctx, []*write{w}))
		}
		s.wait(2 * time.Second)
		files = filesOf(n.currentDisk(), ".idx")
		return p.commitTransaction(ctx)
	}))
	s.must(eventually(ctx, func() error {
		for _, name := range files {
			if contentOf(n.currentDisk(), name) == nil {
				return nil
			}
		}
		return fmt.Errorf("compaction has deleted none of the files %q", files)
	}))
	s.restart(n)
	s.must(s.verifyViews(ctx, parts))
}
