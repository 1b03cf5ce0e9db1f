package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"syscall"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Background is a kind of work that competes with producers for a disk.
type Background struct {
	Name     string
	Nodes    int  // the least number of nodes
	ReadOnly bool // the work writes nothing
	// Metered says that the work's own progress is measured. Otherwise only the traffic of the disks is known.
	Metered bool
	// Frees says that the work only frees space, so the less bandwidth it needs, the better.
	Frees bool

	settings string                                // for dyno's nodes
	prepare  func(*diskbed, context.Context) error // runs before the quiet load
	arm      func(*diskbed, context.Context) error // if set, runs between the quiet load and the second load
	begin    func(*diskbed, context.Context) error // if set, runs during the second load, before the work is timed
	// run performs the work during the second load, for a few windows at most. It returns the bytes of progress on
	// one disk.
	run func(*diskbed, context.Context) (float64, error)
}

const (
	besideShare = 0.25 // the producers' share of the bandwidth
	// The scrub would start in the middle of a measurement, so it is off unless it is the measured work.
	noScrub       = "scrub: {off: true}\n"
	progressEvery = 500 * time.Millisecond
)

// ColdConsumer is the only Background that Kafka runs too.
var ColdConsumer = Background{Name: "consumer", Nodes: 1, ReadOnly: true, Metered: true, settings: noScrub,
	prepare: (*diskbed).writeBacklog, run: (*diskbed).consume}

// Backgrounds lists the kinds of background work.
var Backgrounds = []Background{
	ColdConsumer,
	{Name: "compaction", Nodes: 1, settings: noScrub, prepare: (*diskbed).writeUpdates,
		begin: (*diskbed).beginCompaction, run: (*diskbed).compact},
	// The default cap on the scrub's rate would hide how the broker shares the disk.
	{Name: "scrub", Nodes: 1, ReadOnly: true, Metered: true,
		settings: "scrub: {off: true, every: 3s, bytes_per_second: 1000000000}\n",
		prepare:  (*diskbed).writeBacklog, arm: (*diskbed).restartWithScrub, run: (*diskbed).scrub},
	{Name: "deletion", Nodes: 1, Frees: true, settings: noScrub,
		prepare: (*diskbed).writeInterleaved, run: (*diskbed).deleteBacklog},
	// By default, a broker frees most of a deleted topic at once, but may wait for a day before it erases the rest.
	{Name: "erasure", Nodes: 1, Frees: true, settings: noScrub + "limits: {erase_within: 10s}\n",
		prepare: (*diskbed).writeInterleaved, run: (*diskbed).deleteBacklog},
	{Name: "catch-up", Nodes: 3, Metered: true, settings: noScrub, prepare: (*diskbed).createBacklog,
		arm: (*diskbed).writeWithoutFollower, begin: (*diskbed).restartFollower, run: (*diskbed).catchUp},
	{Name: "move", Nodes: 3, Metered: true, settings: noScrub, prepare: (*diskbed).writeOnOneNode,
		begin: (*diskbed).beginMove, run: (*diskbed).move},
}

// Beside produces at a quarter of the bandwidth, first alone and then beside background work that starts with a cold
// page cache. It measures both p99s, and the work's share of the bandwidth that the producers leave.
func (d LimitedDisk) Beside(ctx context.Context, b *lab.CellEnv, w Background) error {
	d.Settings += w.settings
	return markInvalid(ctx, b, d.with(ctx, b, func(ctx context.Context, t *diskbed) error {
		if err := w.prepare(t, ctx); err != nil {
			return err
		}
		if err := t.passBudget(ctx); err != nil {
			return err
		}
		own, err := t.quiet(ctx)
		if err == nil && w.arm != nil {
			err = w.arm(t, ctx)
		}
		if err == nil {
			err = t.dropCache()
		}
		if err != nil {
			return err
		}
		return t.beside(ctx, w, own)
	}))
}

// quiet measures the p99 without background work. It returns the bytes/s that a disk writes for the producers, which
// includes the file system's journal.
func (t *diskbed) quiet(ctx context.Context) (own float64, err error) {
	p, err := t.paced(ctx, "produce alone", diskClient, t.rate(besideShare), t.load.Window, nil)
	if err != nil {
		return 0, err
	}
	t.env.Rep.Values["quiet_p99"] = p.p99()
	payload := besideShare * t.bandwidth
	if t.Kafka { // It writes a record many seconds later.
		return payload, nil
	}
	written, _, _ := p.window.Traffic(t.RecordBytes * t.Nodes)
	return payload * max(1, written), nil
}

// beside runs the second load. own is the result of quiet.
func (t *diskbed) beside(ctx context.Context, w Background, own float64) error {
	var progress, seconds float64
	disks, use := &t.env.Lab.Disks, map[string]float64{}
	p, err := t.paced(ctx, "produce beside the "+w.Name, diskClient, t.rate(besideShare), 0, func() (err error) {
		if w.begin != nil {
			if err := w.begin(t, ctx); err != nil {
				return err
			}
		}
		begun, before := time.Now(), disks.Counters(t.trial.Dir)
		progress, err = w.run(t, ctx)
		seconds = time.Since(begun).Seconds()
		disks.Counters(t.trial.Dir).AddSince(before, use)
		return err
	})
	if err != nil {
		return err
	}
	t.note(p, t.rate(besideShare))
	v := t.env.Rep.Values
	spare := t.bandwidth - own
	queue := t.env.Lab.Opt.Disk.Queue
	v["p99_of_quiet"], v["work_time"] = p.p99()/v["quiet_p99"], seconds*1e9
	if spare <= 0 {
		return fmt.Errorf("%w: the producers alone need the whole disk", process.ErrInvalid)
	}
	for _, u := range conclusion.DiskUses(use) {
		read, written := u.ReadBytes/u.Seconds, u.WrittenBytes/u.Seconds-own
		share := (read + written) / spare
		if !queue {
			share = max(read/t.bandwidth, written/spare)
		}
		v["traffic_of_spare"] = max(v["traffic_of_spare"], share)
	}
	if w.ReadOnly && !queue { // The producers take nothing from the limit on reads.
		spare = t.bandwidth
	}
	if w.Metered {
		v["work_rate"], v["work_of_spare"] = progress/seconds/1e6, progress/seconds/spare
	}
	return nil
}

// during waits until a metric of the brokers has grown by the given amount, but at most for one window. It returns the
// growth.
func (t *diskbed) during(ctx context.Context, metric string, amount float64) (float64, error) {
	before, err := t.metrics(ctx)
	if err == nil {
		err = before.Need(metric)
	}
	grown := 0.0
	for begun := time.Now(); err == nil && grown < amount && time.Since(begun) < t.load.Window; {
		if err = proc.Sleep(ctx, progressEvery); err == nil {
			var now process.Counters
			now, err = t.metrics(ctx)
			grown = now[metric] - before[metric]
		}
	}
	return grown, err
}

func (t *diskbed) consume(ctx context.Context) (float64, error) {
	spec := t.spec(backlogTopic, Client{}, 0)
	spec.Readers = 1
	g := t.start(ctx, "", spec)
	defer g.Close()
	// The first fetches load the chunks of all partitions, so only a complete read shows the rate.
	_, _ = g.After(3 * t.load.Window) // If the reader ends sooner, g.Finish returns its outcome.
	res, err := g.Finish()
	if err != nil {
		return 0, err
	}
	return float64(res.Detail.Verification.Read) * float64(t.RecordBytes) / float64(t.Nodes), noteRead(t.env, res)
}

// writeUpdates writes a backlog with about three values for each key, so that compaction rewrites every part of it.
func (t *diskbed) writeUpdates(ctx context.Context) error {
	defer func(keys int) { t.Keys = keys }(t.Keys)
	t.Keys = int(t.backlogBytes()) / t.RecordBytes / 3
	return t.writeBacklog(ctx)
}

// beginCompaction returns when the cleaner, which looks for work only every few seconds, has begun.
func (t *diskbed) beginCompaction(ctx context.Context) error {
	res, err := t.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")},
		{Name: "segment.ms", Value: new("1000")}}, backlogTopic)
	if err == nil {
		err = res[0].Err
	}
	if err != nil {
		return fmt.Errorf("turn on compaction: %w", err)
	}
	_, err = t.during(ctx, "dyno_compaction_read_bytes_total", 1)
	return err
}

func (t *diskbed) compact(ctx context.Context) (float64, error) {
	return t.during(ctx, "dyno_compaction_passes_total", float64(t.Partitions))
}

var scrubOff = regexp.MustCompile(`(\boff"?: )true`)

// restartWithScrub turns on the scrub. It then produces for a while, because the brokers have forgotten the disks'
// limits, which the other kinds of work find already known.
func (t *diskbed) restartWithScrub(ctx context.Context) error {
	c := t.cluster
	t.say("restart with the scrub", "")
	err := c.Each(func(i int) error {
		if _, err := c.End(i, syscall.SIGTERM); err != nil {
			return err
		}
		config, err := os.ReadFile(c.Nodes[i].Config)
		if err != nil {
			return err
		}
		return os.WriteFile(c.Nodes[i].Config, scrubOff.ReplaceAll(config, []byte("${1}false")), 0o600)
	})
	if err == nil {
		err = startAll(c)
	}
	if err != nil {
		return err
	}
	if err := c.Each(func(i int) error { return c.AwaitReady(ctx, t.env.Http, i) }); err != nil {
		return err
	}
	_, err = t.paced(ctx, "produce after the restart", diskClient, t.rate(besideShare), t.load.Window/2, nil)
	return err
}

func (t *diskbed) scrub(ctx context.Context) (float64, error) {
	const endless = 1e18 // Each pass follows the previous pass at once.
	read, err := t.during(ctx, "dyno_scrub_bytes_total", endless)
	return read / float64(t.Nodes), err
}

func (t *diskbed) createBacklog(ctx context.Context) error {
	return t.createTopic(ctx, backlogTopic, -1)
}

// writeInterleaved writes the backlog and the producers' topic at once, so that their batches alternate on the disk.
func (t *diskbed) writeInterleaved(ctx context.Context) error {
	if err := t.createBacklog(ctx); err != nil {
		return err
	}
	return process.Parallel(2, func(i int) error {
		return t.write(ctx, []string{backlogTopic, process.LoadTopic}[i], fillShare/2, t.backlogBytes()/2)
	})
}

func (t *diskbed) deleteBacklog(ctx context.Context) (float64, error) {
	if _, err := t.admin.DeleteTopic(ctx, backlogTopic); err != nil {
		return 0, fmt.Errorf("delete topic %s: %w", backlogTopic, err)
	}
	return 0, proc.Sleep(ctx, t.load.Window)
}

// writeWithoutFollower stops the last node, and writes the backlog to the other nodes.
func (t *diskbed) writeWithoutFollower(ctx context.Context) error {
	last := t.Nodes - 1
	t.survivors = t.cluster.Part(0, last)
	if _, err := t.cluster.End(last, syscall.SIGTERM); err != nil {
		return err
	}
	return t.write(ctx, backlogTopic, fillShare, t.backlogBytes())
}

// restartFollower returns when the stopped node has read its WAL, which is not part of the catch-up.
func (t *diskbed) restartFollower(ctx context.Context) error {
	if err := t.cluster.Start(t.Nodes - 1); err != nil {
		return err
	}
	return process.PollUntil(ctx, "the follower has opened its WAL", func() (bool, error) {
		_, err := t.appended(ctx, t.Nodes-1)
		return err == nil, errors.Join(t.cluster.Died(), proc.Sleep(ctx, progressEvery/5))
	})
}

func (t *diskbed) catchUp(ctx context.Context) (float64, error) { return t.receive(ctx, t.Nodes-1) }

// appended returns the bytes that the node with the given index has appended to its WAL.
func (t *diskbed) appended(ctx context.Context, node int) (float64, error) {
	total, err := t.cluster.Part(node, node+1).Sample(ctx, t.env.Http)
	if err = cmp.Or(err, total.Seen.Need(lab.MetricSubmitted)); err != nil {
		return 0, fmt.Errorf("%w: read the metrics of node %d: %w", process.ErrInvalid, node+1, err)
	}
	return total.Seen[lab.MetricSubmitted], nil
}

// receive waits until the node with the given index has received the backlog, but at most for one window. It returns
// the bytes that the node has appended beyond the producers' records. The senders' counters would include the bytes
// that are in transit or sent twice.
func (t *diskbed) receive(ctx context.Context, node int) (received float64, err error) {
	before, err := t.appended(ctx, node)
	for begun := time.Now(); err == nil && received < float64(t.backlogBytes()) && time.Since(begun) < t.load.Window; {
		if err = proc.Sleep(ctx, progressEvery); err == nil {
			var now float64
			now, err = t.appended(ctx, node)
			received = max(0, now-before-besideShare*t.bandwidth*time.Since(begun).Seconds())
		}
	}
	return received, err
}

// writeOnOneNode writes a backlog whose partitions have their only replica on the first node.
func (t *diskbed) writeOnOneNode(ctx context.Context) error {
	if _, err := t.admin.CreateTopic(ctx, int32(t.Partitions), 1, nil, backlogTopic); err != nil {
		return fmt.Errorf("create topic %s: %w", backlogTopic, err)
	}
	t.backlogOnOneNode = true
	if err := t.assignBacklog(ctx, 1); err != nil {
		return err
	}
	err := process.PollUntil(ctx, "the empty backlog is on node 1", func() (bool, error) {
		topics, err := t.admin.ListTopics(ctx, backlogTopic)
		moved := 0
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if p.Leader == 1 && len(p.Replicas) == 1 {
				moved++
			}
		})
		return moved == t.Partitions, err
	})
	if err != nil {
		return err
	}
	return t.write(ctx, backlogTopic, fillShare, t.backlogBytes())
}

func (t *diskbed) assignBacklog(ctx context.Context, node int32) error {
	var req kadm.AlterPartitionAssignmentsReq
	for p := range int32(t.Partitions) {
		req.Assign(backlogTopic, p, []int32{node})
	}
	res, err := t.admin.AlterPartitionAssignments(ctx, req)
	if err == nil {
		err = res.Error()
	}
	if err != nil {
		return fmt.Errorf("move topic %s to node %d: %w", backlogTopic, node, err)
	}
	return nil
}

func (t *diskbed) beginMove(ctx context.Context) error { return t.assignBacklog(ctx, 2) }

func (t *diskbed) move(ctx context.Context) (float64, error) { return t.receive(ctx, 1) }
