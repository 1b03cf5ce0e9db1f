package floor

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

// Config describes a cluster.
type Config struct {
	Dir       string // node n keeps its log in the directory node-n, where n counts from 1
	Nodes     int
	RingBytes int // the size of each node's log; a multiple of 4 KiB
}

const (
	replicasMax   = 3
	partitionsMax = 1 << 20 // of one topic
)

// Cluster holds the nodes, and the topics that they share.
type Cluster struct {
	nodes     []*node
	stop      int // an eventfd that ends the steps of all nodes
	producers atomic.Int64

	mu     sync.RWMutex
	topics map[string][]partition
}

// Open creates the logs and connects the nodes. The nodes serve clients only during Run.
func Open(cfg Config) (*Cluster, error) {
	if cfg.Nodes < 1 || cfg.RingBytes < 1 || cfg.RingBytes%pageBytes != 0 {
		return nil, fmt.Errorf("the floor cannot have %d nodes with logs of %d bytes", cfg.Nodes, cfg.RingBytes)
	}
	stop, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an eventfd: %w", err)
	}
	c := &Cluster{stop: stop, topics: map[string][]partition{}}
	if err := c.addNodes(cfg); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) addNodes(cfg Config) error {
	for i := range cfg.Nodes {
		log, err := createRing(filepath.Join(cfg.Dir, fmt.Sprint("node-", i+1)), cfg.RingBytes)
		if err != nil {
			return err
		}
		listener, port, err := listen()
		if err != nil {
			return errors.Join(err, log.close())
		}
		c.nodes = append(c.nodes, &node{cluster: c, id: int32(i), log: log, listener: listener, port: port})
	}
	for _, n := range c.nodes {
		for _, id := range c.replicas(n.id)[1:] {
			sending, receiving, err := connect()
			if err != nil {
				return err
			}
			n.followers = append(n.followers, &follower{socket: sending})
			c.nodes[id].leaders = append(c.nodes[id].leaders, &leader{socket: receiving, id: n.id})
		}
	}
	return nil
}

// replicas returns a leader and its followers.
func (c *Cluster) replicas(leader int32) (ids []int32) {
	for i := range min(len(c.nodes), replicasMax) {
		ids = append(ids, (leader+int32(i))%int32(len(c.nodes)))
	}
	return ids
}

// Brokers returns the Kafka addresses of the nodes.
func (c *Cluster) Brokers() (addresses []string) {
	for _, n := range c.nodes {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", n.port))
	}
	return addresses
}

// Run serves clients until Stop is called or a node fails. Each node keeps one of the Go runtime's processors, even
// while it waits, so GOMAXPROCS should exceed the number of nodes.
func (c *Cluster) Run() error {
	var running sync.WaitGroup
	failures := make([]error, len(c.nodes))
	for i, n := range c.nodes {
		running.Go(func() {
			defer c.Stop()
			var err error
			for err == nil {
				err = n.step()
			}
			if err != errStopped {
				failures[i] = err
			}
		})
	}
	running.Wait()
	return errors.Join(failures...)
}

// Stop makes Run return.
func (c *Cluster) Stop() {
	_, _ = unix.Write(c.stop, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // The counter cannot overflow.
}

// Close frees the cluster, which must not be running. The files remain.
func (c *Cluster) Close() error {
	err := unix.Close(c.stop)
	for _, n := range c.nodes {
		err = errors.Join(err, n.close())
	}
	return err
}

func (c *Cluster) topic(name string) []partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.topics[name]
}

func (c *Cluster) createTopics(q *kmsg.CreateTopicsRequest) kmsg.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	response := &kmsg.CreateTopicsResponse{Version: q.Version}
	for _, asked := range q.Topics {
		answered := kmsg.CreateTopicsResponseTopic{Topic: asked.Topic}
		switch {
		case c.topics[asked.Topic] != nil:
			answered.ErrorCode = kerr.TopicAlreadyExists.Code
		case asked.NumPartitions < 1 || asked.NumPartitions > partitionsMax:
			answered.ErrorCode = kerr.InvalidPartitions.Code
		case int(asked.ReplicationFactor) != len(c.replicas(0)):
			answered.ErrorCode = kerr.InvalidReplicationFactor.Code
		default:
			partitions := make([]partition, asked.NumPartitions)
			for i := range partitions {
				partitions[i].leader = int32(i % len(c.nodes))
			}
			c.topics[asked.Topic] = partitions
		}
		response.Topics = append(response.Topics, answered)
	}
	return response
}

func (c *Cluster) metadata(q *kmsg.MetadataRequest) kmsg.Response {
	response := &kmsg.MetadataResponse{Version: q.Version}
	for _, n := range c.nodes {
		response.Brokers = append(response.Brokers,
			kmsg.MetadataResponseBroker{NodeID: n.id, Host: "127.0.0.1", Port: int32(n.port)})
	}
	for _, asked := range q.Topics {
		answered, partitions := kmsg.MetadataResponseTopic{Topic: asked.Topic}, c.topic(*asked.Topic)
		if partitions == nil {
			answered.ErrorCode = kerr.UnknownTopicOrPartition.Code
		}
		for i := range partitions {
			replicas := c.replicas(partitions[i].leader)
			answered.Partitions = append(answered.Partitions, kmsg.MetadataResponseTopicPartition{
				Partition: int32(i), Leader: replicas[0], Replicas: replicas, ISR: replicas})
		}
		response.Topics = append(response.Topics, answered)
	}
	return response
}
