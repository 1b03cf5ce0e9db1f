// Package upgrade_test performs rolling upgrades and downgrades of a running cluster, under a load
// that reads every record back. It builds the earlier versions from git, and needs a clone that has
// their commits:
//
//	make test-slow SLOW=./check/compat/upgrade
package upgrade_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/transport/transporttest"
	"dyno/internal/gittest"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kgo"
)

// window is the duration of one load. Three nodes are replaced during that time.
const window = 50 * time.Second

// smallWAL makes each node reclaim a WAL segment about once a second under the load.
const smallWAL = "wal: {segment_bytes: 2097152, budget_bytes: 4194304, tail_bytes: 1048576}\n"

// TestLongUpgrade checks that no record is lost or rejected while the nodes are upgraded, rolled back and upgraded
// again, and while the cluster's level is raised. The nodes reclaim their WAL throughout. A consumer group must resume
// at its committed offsets. The level can be raised only when all nodes run the new version, and afterwards the old
// version must refuse to start, unless it has the newest level too.
func TestLongUpgrade(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("takes minutes: make test-slow runs it")
	}
	today := gittest.BuildDyno(t, "")
	t.Run("c5677a4", func(t *testing.T) { upgrade(t, gittest.BuildDyno(t, "c5677a4"), 1, today) })
	t.Run("f48b346", func(t *testing.T) { upgrade(t, gittest.BuildDyno(t, "f48b346"), 4, today) })
	t.Run("b6b370f", func(t *testing.T) { upgrade(t, gittest.BuildDyno(t, "b6b370f"), 8, today) })
	t.Run("c7d9b05", func(t *testing.T) { upgrade(t, gittest.BuildDyno(t, "c7d9b05"), 10, today) })
	t.Run("12a275a", func(t *testing.T) { upgrade(t, gittest.BuildDyno(t, "12a275a"), 12, today) })
}

// upgrade runs the test from the old binary then, whose newest level is oldLevel, to the current binary today.
func upgrade(t *testing.T, then string, oldLevel int, today string) {
	c := newCluster(t, then)
	wrote := map[string]int64{}
	wrote["up"] = c.load("up", today, func() { c.replace("up", today, 1, 2, 3) })
	read := c.read("up", wrote["up"]/2)
	wrote["down"] = c.load("down", then, func() { c.replace("down", then, 1, 2, 3) })
	c.holds(then, wrote)

	wrote["again"] = c.load("again", today, func() {
		c.replace("again", today, 1, 2)
		refusal := fmt.Sprintf("node 3 can read level %d, not %d", oldLevel, metadata.LevelNewest)
		out, err := c.raise(today)
		if oldLevel < metadata.LevelNewest && (err == nil || !strings.Contains(out, refusal)) {
			t.Errorf("raise the level with one old node: %v, %s", err, out)
		}
		c.replace("again", today, 3)
	})
	wrote["raised"] = c.load("raised", today, func() {
		if out, err := c.raise(today); err != nil {
			t.Fatalf("raise the level with all nodes new: %v, %s", err, out)
		}
		for _, n := range c.nodes {
			c.await(n, "/cluster", func(b []byte) bool { return level(b) == metadata.LevelNewest })
		}
		for _, n := range c.nodes {
			c.awaitRise(n, "dyno_shared_bytes_total")
		}
		c.replace("raised", today, 1, 2, 3)
	})
	if oldLevel < metadata.LevelNewest {
		c.refuses(c.nodes[2], then, today)
	}
	if read += c.read("up", wrote["up"]-read); read != wrote["up"] {
		t.Errorf("a group has read %d of %d records", read, wrote["up"])
	}
	c.holds(today, wrote)
	run(t, exec.Command(today, "cluster", "verify", "--admin", c.nodes[0].admin))
}

// tooNew matches the errors with which an old node rejects a directory, because of its WAL format or its metadata
// level.
var tooNew = regexp.MustCompile(`FORMAT says version \d+, this program knows 1 only|written by a newer dyno`)

// refuses checks that the old binary rejects a node's directory, and that the current binary still opens it afterwards.
func (c *cluster) refuses(n *node, then, today string) {
	c.t.Helper()
	c.stop(n)
	n.log.Reset()
	c.start(n, then)
	// If the old binary accepts the directory, it runs until it is killed.
	kill := time.AfterFunc(window, func() { _ = n.cmd.Process.Kill() })
	err := n.cmd.Wait()
	if !kill.Stop() || err == nil || !tooNew.Match(n.log.Bytes()) {
		c.t.Errorf("the old binary did not reject the upgraded directory: %v\n%s", err, &n.log)
	}
	c.start(n, today)
	c.await(n, "/readyz", func([]byte) bool { return true })
}

// holds reads the topics from the start, and checks that they have exactly the acknowledged records, uncorrupted.
func (c *cluster) holds(dyno string, wrote map[string]int64) {
	c.t.Helper()
	for topic, want := range wrote {
		raw, err := exec.Command(dyno, "load", "--brokers", c.brokers(), "--topic", topic, "--read", "--json").Output()
		var r loadgen.Report
		if err != nil || json.Unmarshal(raw, &r) != nil || r.Consumed == nil || *r.Consumed != want {
			c.t.Errorf("topic %s: want %d records, dyno load --read reported: %s (%v)", topic, want, raw, err)
		}
	}
}

// raise runs dyno cluster upgrade and returns its output.
func (c *cluster) raise(dyno string) (said string, err error) {
	out, err := exec.Command(dyno, "cluster", "upgrade", "--admin", c.nodes[0].admin).CombinedOutput()
	return string(out), err
}

// read consumes at least atLeast records of a topic in a consumer group, commits them, and returns their number.
func (c *cluster) read(topic string, atLeast int64) (n int64) {
	c.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(c.brokers(), ",")...), kgo.ConsumerGroup("readers"),
		kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), window)
	defer cancel()
	for n < atLeast {
		n += int64(cl.PollFetches(ctx).NumRecords())
		if ctx.Err() != nil {
			c.t.Fatalf("a group has read %d records of %s, want %d", n, topic, atLeast)
		}
	}
	if err := cl.CommitUncommittedOffsets(ctx); err != nil {
		c.t.Fatal(err)
	}
	return n
}

func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// cluster is three dyno processes, which may run different versions.
type cluster struct {
	t      *testing.T
	nodes  []*node
	peers  string
	config string // the file that all nodes share
}

type node struct {
	data, kafka, raft, admin string
	cmd                      *exec.Cmd
	log                      bytes.Buffer
}

func newCluster(t *testing.T, dyno string) *cluster {
	t.Helper()
	c := &cluster{t: t, config: filepath.Join(t.TempDir(), "node.yaml")}
	if err := os.WriteFile(c.config, []byte(smallWAL), 0o644); err != nil {
		t.Fatal(err)
	}
	var peers []string
	for i := range 3 {
		n := &node{data: filepath.Join(t.TempDir(), "data")}
		n.kafka, n.raft, n.admin = transporttest.FreeAddr(t), transporttest.FreeAddr(t), transporttest.FreeAddr(t)
		run(t, exec.Command(dyno, "format", "--data", n.data, "--cluster-id", "upgrade", "--node-id", fmt.Sprint(i+1)))
		c.nodes, peers = append(c.nodes, n), append(peers, fmt.Sprintf("%d@%s", i+1, n.raft))
	}
	c.peers = strings.Join(peers, ",")
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.cmd != nil {
				_ = n.cmd.Process.Kill()
				_ = n.cmd.Wait() // the error only reports the kill
			}
			if t.Failed() {
				t.Logf("%s:\n%s", n.data, &n.log)
			}
		}
	})
	for _, n := range c.nodes {
		c.start(n, dyno)
	}
	for _, n := range c.nodes {
		c.await(n, "/readyz", func([]byte) bool { return true })
	}
	return c
}

func (c *cluster) start(n *node, dyno string) {
	c.t.Helper()
	n.cmd = exec.Command(dyno, "serve", "--config", c.config, "--data", n.data,
		"--kafka", n.kafka, "--raft", n.raft, "--admin", n.admin, "--peers", c.peers)
	n.cmd.Stderr = &n.log
	if err := n.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) stop(n *node) {
	c.t.Helper()
	if err := n.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		c.t.Fatal(err)
	}
	if err := n.cmd.Wait(); err != nil {
		c.t.Errorf("%s ended with %v", n.data, err)
	}
}

func (c *cluster) brokers() string {
	return c.nodes[0].kafka + "," + c.nodes[1].kafka + "," + c.nodes[2].kafka
}

// await polls an admin route of a node until wanted accepts the response.
func (c *cluster) await(n *node, page string, wanted func(body []byte) bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), window)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if body, ok := get(ctx, "http://"+n.admin+page); ok && wanted(body) {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			c.t.Fatalf("timed out waiting for the expected response from %s%s", n.admin, page)
		}
	}
}

func get(ctx context.Context, url string) ([]byte, bool) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, false
	}
	defer resp.Body.Close()
	var body bytes.Buffer
	_, err = body.ReadFrom(resp.Body)
	return body.Bytes(), err == nil && resp.StatusCode == http.StatusOK
}

// reclaimed counts the WAL segments that a node has reclaimed.
const reclaimed = "dyno_moved_segments_total"

// awaitRise waits until a counter of a node has risen.
func (c *cluster) awaitRise(n *node, counter string) {
	c.t.Helper()
	sample := regexp.MustCompile(`(?m)^` + counter + ` (\S+)$`)
	first := -1.0
	c.await(n, "/metrics", func(page []byte) bool {
		m := sample.FindSubmatch(page)
		if m == nil {
			return false
		}
		value, err := strconv.ParseFloat(string(m[1]), 64)
		if err == nil && first < 0 {
			first = value
		}
		return err == nil && value > first
	})
}

// replace restarts the nodes with another binary, one at a time. It waits for each node to reclaim a WAL segment both
// before and after its restart.
func (c *cluster) replace(topic, dyno string, nodes ...ids.NodeID) {
	c.t.Helper()
	for _, id := range nodes {
		n := c.nodes[id-1]
		c.await(n, "/cluster", func(b []byte) bool { return inSync(b, topic) })
		c.awaitRise(n, reclaimed)
		began := time.Now()
		c.stop(n)
		c.start(n, dyno)
		c.await(n, "/readyz", func([]byte) bool { return true })
		c.awaitRise(n, reclaimed)
		c.await(n, "/cluster", func(b []byte) bool { return inSync(b, topic) && leads(b, topic, id) })
		c.t.Logf("%s: node %d leads again after %v", topic, id, time.Since(began).Round(time.Millisecond))
	}
}

// load writes and verifies a new topic while during runs, and returns the number of its records.
func (c *cluster) load(topic, dyno string, during func()) int64 {
	c.t.Helper()
	var out, said bytes.Buffer
	load := exec.CommandContext(c.t.Context(), dyno, "load", "--brokers", c.brokers(),
		"--topic", topic, "--create", "--partitions", "8", "--rf", "3",
		"--rate", "2000", "--linger", "200ms", // batches that are large enough for shared segments
		"--duration", window.String(), "--verify", "--json")
	load.Stdout, load.Stderr = &out, &said
	if err := load.Start(); err != nil {
		c.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- load.Wait() }()
	c.await(c.nodes[0], "/status", func(b []byte) bool { return written(b, topic) })
	during()
	select {
	case err := <-ended:
		c.t.Fatalf("the load ended before the last node was replaced: %v\n%s", err, &said)
	default:
	}
	if err := <-ended; err != nil {
		c.t.Fatalf("%s: %v\n%s%s", topic, err, &said, &out)
	}
	var r loadgen.Report
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		c.t.Fatal(err)
	}
	if r.Acked == 0 || r.Failed+r.Unknown > 0 || r.Lost == nil || *r.Lost+*r.Duplicated+*r.Reordered+*r.Corrupted > 0 {
		c.t.Errorf("%s: %s", topic, &out)
	}
	slowest := time.Duration(r.Response.Max).Round(time.Millisecond)
	c.t.Logf("%s: %d records, none lost or refused; the slowest response took %v", topic, r.Acked, slowest)
	return r.Acked
}

// written reports whether a /status response shows records of the topic.
func written(page []byte, topic string) bool {
	var s engine.Status
	return json.Unmarshal(page, &s) == nil &&
		slices.ContainsFunc(s.Replicas, func(p engine.PartitionStatus) bool { return p.Topic == topic && p.LogEnd > 0 })
}

// layout returns the partitions of a topic from a /cluster response.
func layout(page []byte, topic string) []engine.PartitionLayout {
	var s engine.ClusterStatus
	if json.Unmarshal(page, &s) != nil {
		return nil
	}
	return slices.DeleteFunc(s.Partitions, func(p engine.PartitionLayout) bool { return p.Topic != topic })
}

// level returns the cluster's level from a /cluster response.
func level(page []byte) int {
	var s engine.ClusterStatus
	_ = json.Unmarshal(page, &s) // an invalid response yields level 0
	return s.Level
}

// inSync reports whether all replicas of a topic are in sync.
func inSync(page []byte, topic string) bool {
	of := layout(page, topic)
	return len(of) > 0 && !slices.ContainsFunc(of, func(p engine.PartitionLayout) bool { return len(p.ISR) != 3 })
}

// leads reports whether a node leads all partitions of a topic for which it is the preferred leader.
func leads(page []byte, topic string, node ids.NodeID) bool {
	return !slices.ContainsFunc(layout(page, topic), func(p engine.PartitionLayout) bool {
		return p.Replicas[0] == node && p.Leader != node
	})
}
