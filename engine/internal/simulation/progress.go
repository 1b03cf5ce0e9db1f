package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine"
	"dyno/engine/coordinator"
	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/diagnosis"
	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// The times that docs/guarantees.md promises.
const (
	serveWithin    = 10 * time.Second // after a fault has begun, clients are served again
	statusWithin   = 15 * time.Second // the status and /readyz show the fault
	handOverWithin = 30 * time.Second // a slow node leads nothing that a faster replica can lead
	// returnWithin is the time in which the preferred replicas lead again after a fault that did not recur.
	returnWithin = time.Minute
)

const (
	quietTime       = 5 * time.Second
	observationTime = 5 * time.Second
	offsetsParts    = 3
	// periodicWrites is how long a commit may wait for the disk work that each node does every 30 s, with or without a
	// fault. The quiet time is too short to include that work.
	periodicWrites = 10 * syncTime
	// intermittentTime is how long an intermittent fault lasts, and movesMax how often a group may change its leader.
	intermittentTime, movesMax = time.Minute, 2
)

// progressRun checks that a new cluster keeps serving while faults last.
type progressRun struct {
	*run
	faults   lasting
	replicas [][]int // of each probed partition, with the preferred leader first

	producers  []*probe   // by partition
	consumers  [][]*probe // by the node whose rack the consumer is in, and by partition
	committers []*probe   // by partition of the offsets topic

	quiet, began time.Time // the starts of the period without faults, and of the faults

	mu        sync.Mutex // guards elections
	elections []election
}

type election struct {
	group ids.GroupID
	at    time.Time
}

// rackOf puts all nodes into one site.
func rackOf(node int) string { return fmt.Sprint("site/", node) }

// Event implements events.Listener.
func (p *progressRun) Event(e events.Event) {
	if e, ok := e.(events.BecameLeader); ok {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.elections = append(p.elections, election{e.Group, time.Now()})
	}
}

// checkProgress runs a new cluster through the given faults.
func (r *run) checkProgress(faults lasting) (err error) {
	r.facts.forget()
	r.facts.fault("lasting")
	r.t.note("the lasting faults are %v", &faults)
	p := &progressRun{run: r, faults: faults}
	if r.c, err = newCluster(r.cfg.Seed, faults.Nodes, r.t); err != nil {
		return err
	}
	defer r.c.close()
	r.level.Store(0)
	if len(faults.LosesLarge) > 0 {
		r.probePadding = 2 * memnet.SmallPacketBytes
	}
	r.c.diskLimits = &quietDisk
	r.c.configs = map[string]string{"offsets.topic.num.partitions": fmt.Sprint(offsetsParts)}
	r.c.configure = func(cfg *engine.Config) {
		node := hostOf(cfg.RaftAddr)
		cfg.Rack = rackOf(node)
		cfg.Listener = p
		cfg.Scrub = engine.ScrubConfig{}
		if faults.Full == 0 { // with large segments, no background work affects the latencies
			cfg.WAL = engine.WALConfig{SegmentBytes: 8 << 20, BudgetBytes: 32 << 20, SpareSegments: 1}
		}
	}
	if err := r.c.serve(r.timeout(), r.c.founders); err != nil {
		return err
	}
	cl, err := r.newClient(r.newHost())
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)
	if err = p.createTopics(cl); err == nil {
		err = p.withProbes(p.observe)
	}
	for i := 0; err == nil && i < len(p.replicas); i++ {
		err = p.checkStored(int32(i))
	}
	return err
}

// createTopics creates a partition with three replicas and one with a single replica for each node.
func (p *progressRun) createTopics(cl kmsg.Requestor) error {
	for i := range 2 * p.faults.Nodes {
		var nodes []int
		for k := range 3 - 2*(i/p.faults.Nodes) {
			nodes = append(nodes, (i+k)%p.faults.Nodes+1)
		}
		p.replicas = append(p.replicas, nodes)
	}
	return p.createProbeTopics(cl, p.replicas...)
}

// createProbeTopics creates a topic for each list of replicas.
func (r *run) createProbeTopics(cl kmsg.Requestor, replicas ...[]int) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	for i, nodes := range replicas {
		var assigned kmsg.CreateTopicsRequestTopicReplicaAssignment
		for _, node := range nodes {
			assigned.Replicas = append(assigned.Replicas, int32(node))
		}
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: probeTopic(int32(i)), NumPartitions: -1,
			ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{assigned}})
	}
	resp, err := req.RequestWith(r.timeout(), cl)
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		err = kerr.ErrorForCode(resp.Topics[i].ErrorCode)
	}
	return err
}

// groupOn returns the name of a group that the given partition of the offsets topic stores.
func groupOn(partition int, prefix string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, i); int(coordinator.PartitionOf(name, offsetsParts)) == partition {
			return name
		}
	}
}

// withProbes calls f while the probing clients run.
func (p *progressRun) withProbes(f func() error) error {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	for i := range p.replicas {
		producer := &probe{name: fmt.Sprint("the producer of partition ", i)}
		p.producers = append(p.producers, producer)
		clients.Go(func() { p.t.fail(p.probeProduce(ctx, producer, int32(i))) })
	}
	for _, node := range p.faults.all() {
		var probes []*probe
		for i := range p.replicas {
			probes = append(probes, &probe{name: fmt.Sprintf("the consumer of partition %d in rack %d", i, node)})
		}
		p.consumers = append(p.consumers, probes)
		clients.Go(func() { p.t.fail(p.probeConsume(ctx, probes, node)) })
	}
	for i := range offsetsParts {
		committer := &probe{name: fmt.Sprint("the group on offsets partition ", i)}
		p.committers = append(p.committers, committer)
		clients.Go(func() { p.t.fail(p.probeCommit(ctx, committer, groupOn(i, "running"))) })
	}
	return f()
}

func (p *progressRun) sleepUntil(at time.Time) { sleep.For(context.Background(), time.Until(at)) }

// observe checks the cluster before, during and after the faults.
func (p *progressRun) observe() error {
	p.sleepUntil(time.Now().Add(2 * time.Second))
	if err := eventually(p.timeout(), p.checkRestored); err != nil {
		return err
	}
	p.quiet = time.Now().Add(time.Second)
	p.began = p.quiet.Add(quietTime)
	p.sleepUntil(p.began)
	p.checkElections(p.quiet, 0)

	ctx, cancel := context.WithCancel(context.Background())
	var holder sync.WaitGroup
	holder.Go(func() { p.faults.hold(ctx, p.c, p.newRand(21)) })
	if p.faults.Intermittent {
		p.observeIntermittent()
	} else {
		p.observeLasting()
	}
	cancel()
	holder.Wait()

	limit := returnWithin
	if p.faults.Intermittent {
		limit *= 3
	}
	ctx, cancel = context.WithTimeout(context.Background(), limit)
	defer cancel()
	return p.t.check(leadersReturn, eventually(ctx, p.checkRestored))
}

func (p *progressRun) observeIntermittent() {
	p.sleepUntil(p.began.Add(intermittentTime))
	p.checkRunning()
	p.checkLatencies(p.began)
	p.checkElections(p.began, movesMax)
}

func (p *progressRun) observeLasting() {
	f := &p.faults
	if f.Full != 0 { // the fault begins when the node has used up its segments
		err := eventually(p.timeout(), func() error { return p.fill(f.Full) })
		p.t.fail(err)
		p.began = time.Now()
	}
	p.sleepUntil(p.began.Add(serveWithin - observationTime))
	p.checkNewcomers()
	settled := p.began.Add(statusWithin)
	if len(f.SlowDisk)+len(f.SlowLink) > 0 {
		settled = p.began.Add(handOverWithin)
	}
	p.sleepUntil(settled)
	p.checkNewcomers() // by now, the controller has fenced the nodes that it takes for dead
	p.checkStatus()
	p.sleepUntil(time.Now().Add(observationTime / 2))
	p.checkRunning()
	p.checkLatencies(settled)
	if len(f.SlowDisk) == f.Nodes || len(f.SlowLink) == f.Nodes {
		settled = p.began
	}
	p.checkElections(settled, 0)
	if len(f.Cuts) > 0 && len(f.SlowDisk)+len(f.SlowLink)+f.Full == 0 {
		p.checkBridged()
	}
}

// checkBridged checks that broken links have moved no leader that kept a majority, and have left no connected replica
// out of sync.
func (p *progressRun) checkBridged() {
	f := &p.faults
	at := slices.IndexFunc(f.all(), f.connected)
	if at < 0 {
		return
	}
	for _, l := range p.c.nodes[at].running().ClusterStatus().Partitions {
		replicas := replicasOf(l)
		if f.spares(replicas[0], replicas) {
			p.t.expect(leadersSteady, l.Leader == l.Replicas[0], "node %d leads %s", l.Leader, l.Topic)
		}
		for _, n := range l.Replicas {
			p.t.expect(serving, !f.mustServe(replicas) || !f.connected(int(n)) || slices.Contains(l.ISR, n),
				"node %d is not in sync in %s", n, l.Topic)
		}
	}
}

func replicasOf(l engine.PartitionLayout) (nodes []int) {
	for _, n := range l.Replicas {
		nodes = append(nodes, int(n))
	}
	return nodes
}

// fill writes to the partition that only the given node holds. It returns nil once the node's disk is full.
func (p *progressRun) fill(node int) error {
	if p.c.nodes[node-1].running().Status().DiskFull {
		return nil
	}
	cl, err := p.newFiller()
	if err != nil {
		return err
	}
	defer cl.Close()
	rec := p.probeRecord(int32(p.faults.Nodes + node - 1))
	rec.Value = make([]byte, 60<<10)
	return errors.Join(errors.New("the disk is not full"), cl.ProduceSync(p.timeout(), rec).FirstErr())
}

// offsetsReplicas returns the replicas of each partition of the offsets topic.
func (p *progressRun) offsetsReplicas() (all [][]int) {
	for _, layout := range p.c.founders[0].running().ClusterStatus().Partitions {
		if layout.Topic == coordinator.Topic {
			all = append(all, replicasOf(layout))
		}
	}
	return all
}

// checkNewcomers starts a new client at each node that answers.
func (p *progressRun) checkNewcomers() {
	var partitions []int32
	for i, replicas := range p.replicas {
		if p.faults.mustServe(replicas) {
			partitions = append(partitions, int32(i))
		}
	}
	limit := observationTime
	if p.faults.Paused != 0 { // until the node is fenced, a client may ask it and wait
		limit += 3 * clientTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	offsets := p.offsetsReplicas()
	var clients sync.WaitGroup
	for _, node := range p.faults.all() {
		group := ""
		if at := node % offsetsParts; p.faults.mustServe(offsets[at]) {
			group = groupOn(at, fmt.Sprintf("new%d-%d-", node, time.Now().Unix()))
		}
		if node != p.faults.Paused && len(partitions) > 0 {
			clients.Go(func() {
				err := p.newcomer(ctx, node, partitions, group)
				p.t.expect(serving, err == nil, "a new client that starts at node %d: %v", node, err)
			})
		}
	}
	clients.Wait()
}

// checkRunning checks the outages of the clients that were running when the faults began.
func (p *progressRun) checkRunning() {
	var probes []*probe
	for i, replicas := range p.replicas {
		if p.faults.mustServe(replicas) {
			probes = append(probes, p.producers[i])
			for rack, consumers := range p.consumers {
				if rack+1 != p.faults.Paused { // unlike Java's client, franz-go waits for a follower that is gone
					probes = append(probes, consumers[i])
				}
			}
		}
	}
	for i, replicas := range p.offsetsReplicas() {
		if p.faults.mustServe(replicas) {
			probes = append(probes, p.committers[i])
		}
	}
	limit := serveWithin
	if p.faults.Paused != 0 {
		limit += 2 * clientTimeout
	}
	for _, client := range probes {
		outage := client.longestOutage(p.began)
		p.t.expect(serving, outage <= limit, "%s was not served for %v", client.name, outage)
	}
}

// checkLatencies checks the partitions that the faults spare for the whole time. It also checks the partitions of a
// slow leader, from the given time on.
func (p *progressRun) checkLatencies(settled time.Time) {
	f, end := &p.faults, time.Now().Add(-time.Second)
	for i, replicas := range p.replicas {
		from := p.began
		others := replicas[1:]
		leaderStaysSlow := replicas[0] == f.slowNode() && !f.Intermittent
		switch {
		case f.spares(replicas[0], replicas):
		case leaderStaysSlow && len(others) > 0 && f.spares(others[0], replicas):
			from = settled
		default:
			continue
		}
		quietMedian, quietMost := p.producers[i].latencies(p.quiet, p.began)
		median, most := p.producers[i].latencies(from, end)
		p.t.expect(latencyKept, median <= quietMedian*3/2 && (most <= 2*quietMost+periodicWrites || f.Full != 0),
			"%s waited %v in the median and at most %v, but %v and %v without the fault",
			p.producers[i].name, median, most, quietMedian, quietMost)
	}
}

// checkElections checks how often each group has elected a leader since the given time.
func (p *progressRun) checkElections(since time.Time, most int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := map[ids.GroupID]int{}
	p.t.count(leadersSteady)
	for _, e := range p.elections {
		if e.at.After(since) {
			counts[e.group]++
			p.t.expect(leadersSteady, counts[e.group] != most+1, "group %d had election number %d at %s", e.group,
				most+1, e.at.Format("04:05.000"))
		}
	}
}

func (r *run) ready(node int) error {
	_, err := r.request(r.timeout(), http.MethodGet, node, "/readyz")
	return err
}

func (r *run) health(node int) (h diagnosis.Health, err error) {
	text, err := r.request(r.timeout(), http.MethodGet, node, "/cluster/health")
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	return h, err
}

// checkStatus compares what each node says with what the producers experience.
func (p *progressRun) checkStatus() {
	f := &p.faults
	refused := slices.ContainsFunc(p.producers, func(c *probe) bool {
		return c.longestOutage(time.Now().Add(-clientTimeout)) >= clientTimeout
	})
	for _, replicas := range p.replicas { // a node that is cut off serves only its running producers
		refused = refused || !f.mustServe(replicas)
	}
	visible := !f.disturbsAllLinks() && len(f.SlowDisk) < f.Nodes && len(f.SlowLink) < f.Nodes
	var askers sync.WaitGroup
	for _, node := range slices.DeleteFunc(f.all(), func(n int) bool { return n == f.Paused }) {
		askers.Go(func() {
			if len(f.LosesLarge) > 0 {
				p.checkLossNamed(node)
				return
			}
			current := f.connected(node)
			err := p.ready(node)
			p.t.expect(statusTrue, (err == nil) == current, "node %d reaches a majority: %t; /readyz: %v",
				node, current, err)
			h, err := p.health(node)
			agrees := (h.State == "critical") == refused && (h.State != "healthy") == visible
			if !current {
				agrees = h.State != "healthy"
			}
			p.t.expect(statusTrue, err == nil && agrees && h.Stale != current,
				"node %d (current: %t) says %q (stale: %t), and producers are refused: %t; %v",
				node, current, h.Summary, h.Stale, refused, errors.Join(err, problemsOf(&h)))
			if !current {
				p.checkReasons(node, " connect to ")
			}
		})
	}
	askers.Wait()
}

// checkLossNamed checks a node's status while links lose large messages. The large reports of other nodes may be lost
// too, so only a node whose own messages are lost must name the cause.
func (p *progressRun) checkLossNamed(node int) {
	h, err := p.health(node)
	problems := fmt.Sprint(problemsOf(&h))
	p.t.expect(statusTrue, err == nil && h.State != "healthy", "node %d says %q: %v", node, h.Summary, err)
	if slices.ContainsFunc(p.faults.LosesLarge, func(l [2]int) bool { return l[0] == node }) {
		logged := p.t.hasLogged(node, "MTU")
		p.t.expect(causeNamed, logged && strings.Contains(problems, "MTU"), "node %d says %q (logged: %t)", node,
			problems, logged)
	}
	if p.ready(node) != nil {
		p.checkReasons(node, "") // a node whose own messages arrive cannot know the cause
	}
}

func problemsOf(h *diagnosis.Health) (err error) {
	for _, p := range h.Problems {
		err = errors.Join(err, fmt.Errorf("%s: %q", p.Kind, p.Details))
	}
	return err
}

// checkRestored returns an error unless the preferred replicas lead, and the cluster calls itself healthy.
func (p *progressRun) checkRestored() error {
	layouts := p.c.founders[0].running().ClusterStatus().Partitions
	if len(layouts) < len(p.replicas)+offsetsParts {
		return errors.New("a topic is missing")
	}
	for _, l := range layouts {
		if l.Leader != l.Replicas[0] {
			return fmt.Errorf("node %d leads %s-%d instead of node %d", l.Leader, l.Topic, l.Partition, l.Replicas[0])
		}
	}
	for _, node := range p.faults.all() {
		if err := p.ready(node); err != nil {
			return fmt.Errorf("node %d: %w", node, err)
		}
	}
	h, err := p.health(1)
	return errors.Join(err, problemsOf(&h))
}

// checkStored checks that a partition holds every acknowledged record.
func (r *run) checkStored(partition int32) error {
	ctx, at := r.timeout(), part{probeTopic(partition), 0}
	ends, err := r.admin.ListEndOffsets(ctx, at.topic)
	if err = errors.Join(err, ends.Error()); err != nil {
		return err
	}
	end, _ := ends.Lookup(at.topic, 0)
	stored, err := r.readValues(ctx, at, end.Offset)
	if err == nil {
		r.facts.compare(at, stored, math.MaxInt64)
	}
	return err
}
