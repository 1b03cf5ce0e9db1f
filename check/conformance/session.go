package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	groupAPIs = set(`OffsetCommit OffsetFetch OffsetDelete FindCoordinator JoinGroup SyncGroup Heartbeat LeaveGroup
		DescribeGroups ListGroups DeleteGroups ConsumerGroupHeartbeat ConsumerGroupDescribe TxnOffsetCommit`)
	transactionAPIs = set(`AddPartitionsToTxn AddOffsetsToTxn EndTxn DescribeTransactions ListTransactions`)
	// metadataAPIs lists the APIs that may change the metadata. After such a request, the session waits until all nodes
	// have applied the change.
	metadataAPIs = set(`CreateTopics DeleteTopics CreatePartitions AlterConfigs IncrementalAlterConfigs Metadata
		AlterPartitionAssignments ElectLeaders CreateACLs DeleteACLs AlterClientQuotas AlterUserSCRAMCredentials`)
)

// job describes one run of a test scenario.
type job struct {
	*scenario
	variant
	served map[string]kmsg.ApiVersionsResponseApiKey // the APIs that dyno serves
	// The field expected holds Kafka's answer to each step if the job runs on dyno, and is nil otherwise.
	expected []string
}

// wait returns how long a step waits for its answer. If Kafka has answered a brief step, the wait for dyno is long, so
// that a busy machine causes no mismatch.
func (j job) wait(st *step) time.Duration {
	if !st.brief {
		return timeout
	}
	i := slices.Index(j.steps, st)
	kafkaAnswered := i >= 0 && j.expected != nil && j.expected[i] != answerWaits
	if kafkaAnswered {
		return timeout
	}
	return briefWait
}

func (j job) String() string {
	if j.each == "" {
		return j.file + ": " + j.name
	}
	return fmt.Sprintf("%s: %s (%s v%d)", j.file, j.name, j.each, j.version)
}

// versionOf returns the API version in which the job sends a step's request.
func (j job) versionOf(st *step) int16 {
	switch {
	case st.version >= 0:
		return st.version
	case st.api == j.each && slices.Contains(j.steps, st):
		return j.version
	}
	return j.served[st.api].MaxVersion
}

// session is the state of one scenario run on one cluster.
type session struct {
	*worker
	job         job
	prefix      string // prefix of all topic and group names
	timeMS      int64  // value of the script variable $time
	coordinator int32  // of the groups
	transactor  int32  // the coordinator of the transactions
	sent        string // text of the step whose response is being normalized

	clients    map[string]*conn // the connections, by client and node
	async      map[string]*conn // each client's connection with a pending async request
	abandoned  []*conn
	variables  map[string]any
	members    map[string]string // the script variable for each member id
	producers  map[int64]string  // the script variable for each producer id
	topicIDs   map[string][16]byte
	topicNames map[[16]byte]string
}

// run runs a scenario once and returns the normalized response of each step, or "" for a step without a response.
func (w *worker) run(ctx context.Context, j job) (answers []string, err error) {
	s := &session{
		worker: w, job: j, prefix: fmt.Sprintf("%s%d-", runPrefix, w.cluster.runs.Add(1)),
		timeMS: time.Now().Add(-10 * time.Minute).UnixMilli(), clients: map[string]*conn{}, async: map[string]*conn{},
		members: map[string]string{}, topicIDs: map[string][16]byte{}, topicNames: map[[16]byte]string{},
		producers: map[int64]string{},
	}
	s.variables = map[string]any{"$time": s.timeMS, "$nodes": int64(len(w.conns)),
		"$all": []any{1, 2, 3}[:len(w.conns)]}
	defer func() { err = errors.Join(err, s.close()) }()
	for _, st := range slices.Concat(j.setup, j.steps) {
		answer, err := s.take(ctx, st)
		if err == nil && st.api == "JoinGroup" {
			err = s.groupBarrier(s.coordinator)
		}
		mayWriteMarkers := st.api == "EndTxn" || st.api == "InitProducerID"
		if err == nil && s.transactor != 0 && mayWriteMarkers {
			err = s.awaitMarkers(ctx, s.transactor, s.prefix+"x")
		}
		if err != nil {
			return nil, fmt.Errorf("%v: %s: %w", j, st.text, err)
		}
		answers = append(answers, answer)
	}
	return answers[len(j.setup):], nil
}

// close closes the session's connections and deletes its topics.
func (s *session) close() error {
	for _, c := range s.clients {
		s.abandoned = append(s.abandoned, c)
	}
	for _, c := range s.abandoned {
		_ = c.Close() // The broker may have closed the connection.
	}
	req := &kmsg.DeleteTopicsRequest{Version: 1, TimeoutMillis: int32(timeout.Milliseconds())}
	for name := range s.topicIDs {
		if strings.HasPrefix(name, s.prefix) {
			req.TopicNames = append(req.TopicNames, name)
		}
	}
	if len(req.TopicNames) == 0 {
		return nil
	}
	_, err := ask[*kmsg.DeleteTopicsResponse](s.worker, 1, req)
	return err
}

// take runs one step of the scenario.
func (s *session) take(ctx context.Context, st *step) (answer string, err error) {
	s.sent = st.text
	switch {
	case st.api == "topic":
		return "", s.topic(ctx, st)
	case st.api == "await" && s.async[st.client] == nil:
		return "", fmt.Errorf("client %s has sent no async request", st.client)
	case st.api == "await":
		return s.receive(ctx, st, s.async[st.client])
	case st.until != "":
		var last string
		// If the expected response never arrives, ignore the timeout and return the last response, which shows the
		// mismatch.
		_ = poll(ctx, func() error {
			if last, err = s.exchange(ctx, st); err == nil && !strings.Contains(last, st.until) {
				return errors.New("not yet")
			}
			return nil
		})
		return last, err
	}
	// Kafka fetches producer ids in the background, and asks clients to retry meanwhile.
	_ = poll(ctx, func() error {
		answer, err = s.exchange(ctx, st)
		if st.api == "InitProducerID" && answer == "{ErrorCode: COORDINATOR_LOAD_IN_PROGRESS}" {
			return errors.New(answer)
		}
		return nil
	})
	mayChangeMetadata := metadataAPIs[st.api] && !strings.Contains(st.body, "ValidateOnly: true")
	onlyRead := st.api == "Metadata" && !strings.Contains(answer, "ErrorCode")
	if err == nil && mayChangeMetadata && !onlyRead {
		err = s.barrier(ctx)
	}
	if st.or != "" {
		answer = strings.ReplaceAll(answer, "{ErrorCode: "+st.or+"}", "{}")
	}
	if st.quiet && !strings.Contains(answer, "ErrorCode") {
		return "", err
	}
	return answer, err
}

func (s *session) topic(ctx context.Context, st *step) error {
	partitions, err := strconv.Atoi(st.args[1])
	if err != nil {
		return err
	}
	configs, err := st.fields()
	if err != nil {
		return err
	}
	t, err := s.createTopic(ctx, s.prefix+st.args[0][1:], partitions, configs)
	if err != nil {
		return err
	}
	if len(t.Partitions) != partitions {
		return fmt.Errorf("the new topic has an unexpected number of partitions: %d", len(t.Partitions))
	}
	s.learnTopic(t.Topic, t.TopicID)
	s.variables["$epoch"] = int64(t.Partitions[0].LeaderEpoch)
	return nil
}

// exchange sends the step's request and returns the normalized response.
func (s *session) exchange(ctx context.Context, st *step) (string, error) {
	req, err := s.request(st, s.job.versionOf(st))
	if err != nil {
		return "", err
	}
	c, err := s.connect(ctx, st)
	if err != nil {
		return "", err
	}
	err = c.send(req)
	produce, _ := req.(*kmsg.ProduceRequest)
	unanswered := produce != nil && produce.Acks == 0
	if err == nil && unanswered { // Send a second request, whose response shows that the connection is still open.
		err = c.send(&kmsg.ApiVersionsRequest{})
	}
	if err != nil {
		s.abandon(c)
		return answerClosed, nil
	}
	if st.async {
		s.async[st.client] = c
		return "", nil
	}
	answer, err := s.receive(ctx, st, c)
	if unanswered && answer != answerClosed {
		answer = answerOpen
	}
	return answer, err
}

// connect returns the client's connection to the node that should receive the step's request.
func (s *session) connect(ctx context.Context, st *step) (c *conn, err error) {
	node := int32(1)
	if groupAPIs[st.api] {
		if s.coordinator == 0 {
			if s.coordinator, err = s.worker.coordinator(ctx); err != nil {
				return nil, err
			}
		}
		node = s.coordinator
	}
	initsTransactions := st.api == "InitProducerID" && strings.Contains(st.body, "TransactionalID")
	findsTransactor := st.api == "FindCoordinator" && strings.Contains(st.body, "CoordinatorType: 1")
	if transactionAPIs[st.api] || initsTransactions || findsTransactor {
		if s.transactor == 0 {
			if s.transactor, err = s.transactionCoordinator(ctx); err != nil {
				return nil, err
			}
		}
		node = s.transactor
	}
	if st.elsewhere {
		node = node%int32(len(s.conns)) + 1
	}
	key := fmt.Sprint(st.client, node)
	if s.clients[key] == nil || s.clients[key] == s.async[st.client] {
		if c, err = s.cluster.dialAs(node, st.client); err != nil {
			return nil, err
		}
		s.abandon(s.clients[key]) // The old connection stays open, so an "await" step can read its response.
		s.clients[key] = c
	}
	return s.clients[key], nil
}

// abandon makes later steps use a new connection. The old connection stays open until the session ends.
func (s *session) abandon(c *conn) {
	for key := range s.clients {
		if s.clients[key] == c {
			delete(s.clients, key)
			s.abandoned = append(s.abandoned, c)
		}
	}
}

func (s *session) receive(ctx context.Context, st *step, c *conn) (string, error) {
	if s.async[st.client] == c {
		delete(s.async, st.client)
	}
	resp, err := c.receive(s.job.wait(st))
	switch {
	case errors.Is(err, errDecode):
		return "", err
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.abandon(c)
		return answerWaits, nil
	case err != nil:
		s.abandon(c)
		return answerClosed, nil
	}
	if s.cluster.falsify != nil {
		s.cluster.falsify(resp)
	}
	s.learn("$"+st.client, resp)
	if req, ok := c.pending.(*kmsg.ProduceRequest); ok && req.Acks == 1 {
		err = s.awaitReadable(ctx, resp.(*kmsg.ProduceResponse))
	}
	return s.answer(resp), err
}

// awaitReadable waits until the high watermark has passed the batches that only the leader has acknowledged.
func (s *session) awaitReadable(ctx context.Context, resp *kmsg.ProduceResponse) (err error) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && err == nil {
				err = s.awaitOffset(ctx, cmp.Or(t.Topic, s.topicNames[t.TopicID]), p.Partition, p.BaseOffset)
			}
		}
	}
	return err
}

// learn sets a client's script variables from a response, and notes the ids of topics.
func (s *session) learn(client string, resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		if r.ErrorCode == 0 || r.ErrorCode == kerr.MemberIDRequired.Code {
			s.learnMember(client, r.MemberID, r.Generation)
		}
	case *kmsg.ConsumerGroupHeartbeatResponse:
		if r.ErrorCode == 0 && r.MemberID != nil {
			s.learnMember(client, *r.MemberID, r.MemberEpoch)
		}
		if r.Assignment != nil {
			s.learnAssignment(client, r.Assignment)
		}
	case *kmsg.InitProducerIDResponse:
		if r.ErrorCode == 0 {
			s.learnProducer(client, r.ProducerID, r.ProducerEpoch)
		}
	case *kmsg.EndTxnResponse:
		if r.ErrorCode == 0 && r.ProducerID >= 0 {
			s.learnProducer(client, r.ProducerID, r.ProducerEpoch)
		}
	case *kmsg.FetchResponse:
		if r.SessionID != 0 {
			s.variables[client+".session"] = int64(r.SessionID)
		}
	case *kmsg.DescribeLogDirsResponse:
		for _, dir := range r.Dirs {
			s.variables["$dir"] = dir.Dir
		}
	case *kmsg.MetadataResponse:
		for _, t := range r.Topics {
			s.learnTopic(t.Topic, t.TopicID)
		}
	case *kmsg.CreateTopicsResponse:
		for _, t := range r.Topics {
			s.learnTopic(&t.Topic, t.TopicID)
		}
	}
}

func (s *session) learnMember(client, id string, epoch int32) {
	s.variables[client], s.variables[client+".epoch"] = id, int64(epoch)
	s.members[id] = cmp.Or(s.members[id], client)
}

func (s *session) learnProducer(client string, id int64, epoch int16) {
	s.variables[client+".producer"], s.variables[client+".epoch"] = id, int64(epoch)
	s.producers[id] = cmp.Or(s.producers[id], client+".producer")
}

func (s *session) learnAssignment(client string, a *kmsg.ConsumerGroupHeartbeatResponseAssignment) {
	owned := []any{}
	for _, t := range a.Topics {
		var partitions []any
		for _, p := range t.Partitions {
			partitions = append(partitions, p)
		}
		owned = append(owned, tree{"TopicID": s.topicNames[t.TopicID], "Partitions": partitions})
	}
	s.variables[client+".owned"] = owned
}

func (s *session) learnTopic(name *string, id [16]byte) {
	if name != nil && id != [16]byte{} {
		s.topicIDs[*name], s.topicNames[id] = id, *name
	}
}
