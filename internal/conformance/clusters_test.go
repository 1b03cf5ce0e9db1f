package conformance

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/transport/transporttest"
	"dyno/wal/vfs"
)

// startDyno starts a cluster in this process, on memory disks.
func startDyno(t *testing.T, nodes int) *cluster {
	c, running, errs := &cluster{}, make([]*engine.Node, nodes), make([]error, nodes)
	var peers []engine.Peer
	for i := range nodes {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: transporttest.FreeAddr(t)})
		c.brokers = append(c.brokers, transporttest.FreeAddr(t))
	}
	broker := maps.Clone(settings) // Package kafkapeer adds the same two settings for Kafka.
	broker["default.replication.factor"], broker["min.insync.replicas"] = strconv.Itoa(nodes), strconv.Itoa(nodes/2+1)
	var starting sync.WaitGroup
	for i, peer := range peers {
		starting.Go(func() {
			cfg := engine.Config{
				DataDir: "data", FS: vfs.NewMem(1), Peers: peers, Broker: broker, Log: slog.New(slog.DiscardHandler),
				KafkaAddr: c.brokers[i], RaftAddr: peer.Raft, AdminAddr: "127.0.0.1:0",
				WAL:      engine.WALConfig{SegmentBytes: 8 << 20, BudgetBytes: 1 << 30},
				Gossip:   engine.GossipConfig{NewsInterval: 20 * time.Millisecond},
				Timeouts: engine.TimeoutsWAN, // A busy machine must not cause elections.
			}
			if errs[i] = engine.Format(cfg.FS, cfg.DataDir, "conformance", peer.Node); errs[i] == nil {
				running[i], errs[i] = engine.Open(cfg)
			}
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		var closing sync.WaitGroup
		for _, n := range running {
			if n != nil {
				closing.Go(func() { must(t, n.Close()) })
			}
		}
		closing.Wait()
	})
	must(t, errors.Join(errs...))
	must(t, poll(t.Context(), func() error {
		_, err := running[0].Upgrade(t.Context())
		for _, n := range running {
			if level := n.ClusterStatus().Level; level != metadata.LevelNewest {
				err = errors.Join(err, fmt.Errorf("the cluster has level %d", level))
			}
		}
		return err
	}))
	return c
}

// startKafka starts a cluster with dyno-peers, which takes Kafka from KAFKA_HOME.
func startKafka(t *testing.T, nodes int) *cluster {
	args := []string{"kafka", "up", "--nodes", strconv.Itoa(nodes), "--data", t.TempDir(), "--json",
		"--kafka-port", strconv.Itoa(freePorts(t, nodes))}
	for key, value := range settings {
		args = append(args, "--set", key+"="+value)
	}
	log, err := os.Create(t.TempDir() + "/kafka.log")
	must(t, err)
	cmd := exec.Command(*peersProgram, args...)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_, _ = cmd.Wait(), log.Close()
	})
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err != nil {
		text, _ := os.ReadFile(log.Name())
		t.Fatalf("Kafka did not start: %s", text[max(0, len(text)-2000):])
	}
	var up struct{ Bootstrap string }
	must(t, json.Unmarshal(line, &up))
	return &cluster{brokers: strings.Split(up.Bootstrap, ",")}
}

// freePorts returns the first port of a Kafka cluster, whose controllers listen 100 ports higher.
func freePorts(t *testing.T, nodes int) int {
	for first := 21000; first < 21100; first += nodes {
		var err error
		for i := 0; i < 2*nodes && err == nil; i++ {
			var l net.Listener
			if l, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first+i%nodes+i/nodes*100)); err == nil {
				err = l.Close()
			}
		}
		if err == nil {
			return first
		}
	}
	t.Fatal("no ports are free for Kafka")
	return 0
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
