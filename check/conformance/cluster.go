package conformance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/dialer"
)

// settings are the broker configs that both Kafka and dyno must run with. Each internal topic has one partition, so
// that all groups have the same coordinator, and so do all transactions.
var settings = map[string]string{
	"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
	"group.initial.rebalance.delay.ms": "0",
}

const (
	// timeout limits every wait for an event that is expected to happen.
	timeout   = 40 * time.Second
	pollEvery = 5 * time.Millisecond
	// briefWait limits the wait for a request that may get no answer, for example while it waits for other members.
	briefWait = 5 * time.Second

	// Each topic and group name begins with runPrefix and a number.
	runPrefix = "run"
)

// cluster is a running Kafka or dyno cluster.
type cluster struct {
	brokers []string // Node n listens at brokers[n-1].
	sasl    string   // the address of the SASL listener; empty unless the cluster is secured
	network dialer.Func
	runs    atomic.Int64
	falsify func(kmsg.Response) // if set, changes the responses to steps, to show that the suite notices
}

// conn is a connection with at most one request in flight.
type conn struct {
	net.Conn
	clientID string
	pending  kmsg.Request
}

func (c *cluster) dial(addr, clientID string) (*conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	nc, err := c.network(ctx, "tcp", addr)
	return &conn{Conn: nc, clientID: clientID}, err
}

func (c *conn) send(req kmsg.Request) error {
	c.pending = req
	_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.clientID)).AppendRequest(nil, req, 1))
	return err
}

// errDecode reports a response that clients could not read.
var errDecode = errors.New("failed to decode the response")

func (c *conn) receive(wait time.Duration) (kmsg.Response, error) {
	var size [4]byte
	if err := c.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, frame); err != nil {
		return nil, err
	}
	resp, header := c.pending.ResponseKind(), 4
	if resp.Key() != kmsg.ApiVersions.Int16() && resp.IsFlexible() {
		header++ // Skip the header's empty list of tagged fields.
	}
	if len(frame) < header+2 {
		return nil, fmt.Errorf("%w: the response has only %d bytes", errDecode, len(frame))
	}
	body := frame[header:]
	if resp.Key() == kmsg.ApiVersions.Int16() && int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code {
		resp.SetVersion(0)
	}
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("%w: %w", errDecode, err)
	}
	return resp, nil
}

// poll calls the try function repeatedly until it returns nil or the timeout expires.
func poll(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		}
	}
}

// worker runs scenarios one after the other. It has a connection to each node for setup requests, whose responses are
// not compared.
type worker struct {
	cluster  *cluster
	conns    []*conn
	marker   string // the topic whose config the barrier method changes
	barriers int
}

func (c *cluster) newWorker(ctx context.Context) (*worker, error) {
	w := &worker{cluster: c, marker: fmt.Sprintf("%s%d-marker", runPrefix, c.runs.Add(1))}
	for _, addr := range c.brokers {
		nc, err := c.dial(addr, "setup")
		if err != nil {
			return nil, errors.Join(err, w.Close())
		}
		w.conns = append(w.conns, nc)
	}
	if _, err := w.createTopic(ctx, w.marker, 1, nil); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// Close closes the worker's connections.
func (w *worker) Close() (err error) {
	for _, c := range w.conns {
		err = errors.Join(err, c.Close())
	}
	return err
}

func ask[R kmsg.Response](w *worker, node int32, req kmsg.Request) (resp R, err error) {
	return roundTrip[R](w.conns[node-1], req)
}

func roundTrip[R kmsg.Response](c *conn, req kmsg.Request) (resp R, err error) {
	if err := c.send(req); err != nil {
		return resp, err
	}
	r, err := c.receive(timeout)
	if err != nil {
		_ = c.Close() // A late response must not be taken for the response to the next request.
		return resp, fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), err)
	}
	return r.(R), nil
}

// barrier waits until every node has applied all earlier metadata changes, which both Kafka and dyno propagate
// asynchronously. It changes a topic config and waits until each node reports the new value. It does this twice,
// because Kafka reports a change before it has fully applied the change.
func (w *worker) barrier(ctx context.Context) error {
	const key = "retention.bytes"
	for range 2 {
		w.barriers++
		value := strconv.Itoa(w.barriers)
		alter := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: w.marker,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
		}}}
		if _, err := ask[*kmsg.AlterConfigsResponse](w, 1, alter); err != nil {
			return err
		}
		describe := &kmsg.DescribeConfigsRequest{Version: 1, Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: w.marker, ConfigNames: []string{key},
		}}}
		for i := range w.conns {
			err := poll(ctx, func() error {
				r, err := ask[*kmsg.DescribeConfigsResponse](w, int32(i+1), describe)
				if err == nil && (len(r.Resources[0].Configs) == 0 || *r.Resources[0].Configs[0].Value != value) {
					err = fmt.Errorf("node %d does not show %s=%s of topic %s", i+1, key, value, w.marker)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// groupBarrier commits an offset to make new groups visible. After JoinGroup has created a classic group, Kafka lists
// and describes the group only once the coordinator has written another record.
func (w *worker) groupBarrier(coordinator int32) error {
	_, err := ask[*kmsg.OffsetCommitResponse](w, coordinator, &kmsg.OffsetCommitRequest{
		Version: 5, Group: w.marker, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: w.marker, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}},
		},
	})
	return err
}

// createTopic creates a topic on all nodes and waits until node 1 leads its partitions.
func (w *worker) createTopic(ctx context.Context, name string, partitions int, configs tree) (
	*kmsg.MetadataResponseTopic, error,
) {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	offsets := kmsg.ListOffsetsRequestTopic{Topic: name}
	for p := range int32(partitions) {
		t.ReplicaAssignment = append(t.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1, 2, 3}[:len(w.conns)]})
		offsets.Partitions = append(offsets.Partitions,
			kmsg.ListOffsetsRequestTopicPartition{Partition: p, Timestamp: -1})
	}
	for key, value := range configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(fmt.Sprint(value))})
	}
	err := poll(ctx, func() error { // The nodes of a new cluster register one after the other.
		r, err := ask[*kmsg.CreateTopicsResponse](w, 1, &kmsg.CreateTopicsRequest{
			Version: 4, TimeoutMillis: int32(timeout.Milliseconds()), Topics: []kmsg.CreateTopicsRequestTopic{t}})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.Topics[0].ErrorCode)
	})
	if err == nil {
		err = poll(ctx, func() error { return w.leads(offsets) })
	}
	if err == nil {
		err = w.barrier(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to create topic %s: %w", name, err)
	}
	return w.describeTopic(name)
}

// leads returns nil if node 1 leads the topic's partitions. If another node won the first election, it requests a new
// election and returns an error.
func (w *worker) leads(t kmsg.ListOffsetsRequestTopic) error {
	r, err := ask[*kmsg.ListOffsetsResponse](w, 1,
		&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{t}})
	if err != nil {
		return err
	}
	for _, p := range r.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			_, err := ask[*kmsg.ElectLeadersResponse](w, 1, &kmsg.ElectLeadersRequest{TimeoutMillis: 1000,
				Topics: []kmsg.ElectLeadersRequestTopic{{Topic: t.Topic, Partitions: []int32{p.Partition}}}})
			return errors.Join(kerr.ErrorForCode(p.ErrorCode), err)
		}
	}
	return nil
}

// awaitOffset waits until a consumer can read an offset from node 1.
func (w *worker) awaitOffset(ctx context.Context, topic string, partition int32, offset int64) error {
	req := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: -1}}},
	}}
	return poll(ctx, func() error {
		r, err := ask[*kmsg.ListOffsetsResponse](w, 1, req)
		if err == nil && r.Topics[0].Partitions[0].Offset <= offset {
			err = fmt.Errorf("offset %d of %s/%d is not readable", offset, topic, partition)
		}
		return err
	})
}

func (w *worker) describeTopic(name string) (*kmsg.MetadataResponseTopic, error) {
	r, err := ask[*kmsg.MetadataResponse](w, 1,
		&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	if err != nil {
		return nil, err
	}
	return &r.Topics[0], nil
}

// coordinator returns the node that coordinates all groups, once that node has loaded the groups.
func (w *worker) coordinator(ctx context.Context) (node int32, err error) {
	err = poll(ctx, func() error {
		found, err := ask[*kmsg.FindCoordinatorResponse](w, 1, &kmsg.FindCoordinatorRequest{CoordinatorKey: w.marker})
		if err != nil || found.ErrorCode != 0 {
			return errors.Join(errors.New("failed to find the group coordinator"), err)
		}
		node = found.NodeID
		r, err := ask[*kmsg.OffsetFetchResponse](w, node, &kmsg.OffsetFetchRequest{Version: 2, Group: w.marker})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(r.ErrorCode)
	})
	return node, err
}

// transactionCoordinator returns the node that coordinates all transactions, once that node has loaded their states.
func (w *worker) transactionCoordinator(ctx context.Context) (node int32, err error) {
	err = poll(ctx, func() error {
		found, err := ask[*kmsg.FindCoordinatorResponse](w, 1,
			&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: 1, CoordinatorKey: w.marker})
		if err != nil || found.ErrorCode != 0 {
			return errors.Join(errors.New("failed to find the transaction coordinator"), err)
		}
		node = found.NodeID
		return nil
	})
	if err != nil {
		return 0, err
	}
	return node, w.awaitMarkers(ctx, node, w.marker)
}

// awaitMarkers waits until a coordinator serves a transactional id and has no markers left to write for it. Both Kafka
// and dyno write the markers after they have answered EndTxn.
func (w *worker) awaitMarkers(ctx context.Context, coordinator int32, id string) error {
	return poll(ctx, func() error {
		r, err := ask[*kmsg.DescribeTransactionsResponse](w, coordinator,
			&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}})
		if err != nil {
			return err
		}
		switch t := r.TransactionStates[0]; {
		case strings.HasPrefix(t.State, "Prepare"):
			return fmt.Errorf("transactional id %s is still in the state %s", id, t.State)
		case t.ErrorCode != kerr.TransactionalIDNotFound.Code:
			return kerr.ErrorForCode(t.ErrorCode)
		}
		return nil
	})
}

// versions returns the APIs that the cluster advertises, by name.
func (w *worker) versions() (map[string]kmsg.ApiVersionsResponseApiKey, error) {
	r, err := ask[*kmsg.ApiVersionsResponse](w, 1, &kmsg.ApiVersionsRequest{})
	if err != nil {
		return nil, err
	}
	m := map[string]kmsg.ApiVersionsResponseApiKey{}
	for _, k := range r.ApiKeys {
		m[kmsg.NameForKey(k.ApiKey)] = k
	}
	return m, nil
}
