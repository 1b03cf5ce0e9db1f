package kafka

import (
	"errors"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// permission lists, for each type of resource, the operation that a request needs on each such resource that it names.
type permission map[access.Resource]access.Operation

// unrestricted is the permission of an API that every client may call. Its response shows nothing that an ACL protects.
var unrestricted = permission{}

// permissions names the permission of every API. Handlers take their operations from this table, by calling
// grant.allows. The comments name the permissions that suffice instead, or that reveal more. Source: KafkaApis and
// ControllerApis of Kafka 4.1.
var permissions = [apiKeyMax + 1]permission{
	kmsg.Produce:              {access.Topic: access.Write, access.TransactionalID: access.Write},
	kmsg.Fetch:                {access.Topic: access.Read},
	kmsg.ListOffsets:          {access.Topic: access.Describe},
	kmsg.OffsetForLeaderEpoch: {access.Topic: access.Describe},
	kmsg.DeleteRecords:        {access.Topic: access.Delete},
	// Without a transactional id, Write on any topic also suffices.
	kmsg.InitProducerID: {access.Cluster: access.IdempotentWrite, access.TransactionalID: access.Write},

	kmsg.Metadata:                {access.Topic: access.Describe}, // Creating a topic needs what CreateTopics needs.
	kmsg.DescribeTopicPartitions: {access.Topic: access.Describe},
	kmsg.CreateTopics:            {access.Topic: access.Create}, // or on the cluster; DescribeConfigs shows the configs
	kmsg.DeleteTopics:            {access.Topic: access.Delete}, // or on the cluster
	kmsg.CreatePartitions:        {access.Topic: access.Alter},
	kmsg.DescribeConfigs:         onConfigs(access.DescribeConfigs),
	kmsg.AlterConfigs:            onConfigs(access.AlterConfigs),
	kmsg.IncrementalAlterConfigs: onConfigs(access.AlterConfigs),

	kmsg.FindCoordinator:        {access.Group: access.Describe, access.TransactionalID: access.Describe},
	kmsg.JoinGroup:              {access.Group: access.Read},
	kmsg.SyncGroup:              {access.Group: access.Read},
	kmsg.Heartbeat:              {access.Group: access.Read},
	kmsg.LeaveGroup:             {access.Group: access.Read},
	kmsg.ConsumerGroupHeartbeat: {access.Group: access.Read, access.Topic: access.Describe},
	kmsg.OffsetCommit:           {access.Group: access.Read, access.Topic: access.Read},
	kmsg.OffsetFetch:            {access.Group: access.Describe, access.Topic: access.Describe},
	kmsg.OffsetDelete:           {access.Group: access.Delete, access.Topic: access.Read},
	kmsg.ListGroups:             {access.Group: access.Describe}, // or on the cluster
	kmsg.DescribeGroups:         {access.Group: access.Describe},
	kmsg.ConsumerGroupDescribe:  {access.Group: access.Describe, access.Topic: access.Describe},
	kmsg.DeleteGroups:           {access.Group: access.Delete},

	kmsg.AddPartitionsToTxn: {access.TransactionalID: access.Write, access.Topic: access.Write},
	kmsg.AddOffsetsToTxn:    {access.TransactionalID: access.Write, access.Group: access.Read},
	kmsg.EndTxn:             {access.TransactionalID: access.Write},
	kmsg.TxnOffsetCommit: {
		access.TransactionalID: access.Write, access.Group: access.Read, access.Topic: access.Read,
	},
	kmsg.WriteTxnMarkers:      {access.Cluster: access.Alter},
	kmsg.DescribeProducers:    {access.Topic: access.Read},
	kmsg.DescribeTransactions: {access.TransactionalID: access.Describe, access.Topic: access.Describe},
	kmsg.ListTransactions:     {access.TransactionalID: access.Describe},

	kmsg.AlterReplicaLogDirs:          {access.Cluster: access.Alter},
	kmsg.DescribeLogDirs:              {access.Cluster: access.Describe},
	kmsg.ElectLeaders:                 {access.Cluster: access.Alter},
	kmsg.AlterPartitionAssignments:    {access.Cluster: access.Alter},
	kmsg.ListPartitionReassignments:   {access.Cluster: access.Describe},
	kmsg.DescribeACLs:                 {access.Cluster: access.Describe},
	kmsg.CreateACLs:                   {access.Cluster: access.Alter},
	kmsg.DeleteACLs:                   {access.Cluster: access.Alter},
	kmsg.DescribeClientQuotas:         {access.Cluster: access.DescribeConfigs},
	kmsg.AlterClientQuotas:            {access.Cluster: access.AlterConfigs},
	kmsg.DescribeUserSCRAMCredentials: {access.Cluster: access.Describe},
	kmsg.AlterUserSCRAMCredentials:    {access.Cluster: access.Alter},

	kmsg.ApiVersions:             unrestricted,
	kmsg.SASLHandshake:           unrestricted,
	kmsg.SASLAuthenticate:        unrestricted,
	kmsg.DescribeCluster:         unrestricted, // Describe on the cluster shows the authorized operations.
	kmsg.CreateDelegationToken:   unrestricted, // The four token APIs are always refused.
	kmsg.RenewDelegationToken:    unrestricted,
	kmsg.ExpireDelegationToken:   unrestricted,
	kmsg.DescribeDelegationToken: unrestricted,
}

func onConfigs(op access.Operation) permission {
	return permission{access.Topic: op, access.Group: op, access.Cluster: op}
}

// These errors report a missing permission. They do not reveal whether the resource exists.
var (
	errTopicDenied   = errors.New("no ACL allows this operation on the topic")
	errGroupDenied   = errors.New("no ACL allows this operation on the group")
	errClusterDenied = errors.New("no ACL allows this operation on the cluster")
)

// grant combines the rights of a client with the permission that its request needs. All checks of one request use one
// grant, and thus one version of the ACLs. A grant is safe for concurrent use.
type grant struct {
	access.Rights
	needs permission
}

// grant returns the client's current rights for a request of an API.
func (c *conn) grant(key int16) grant {
	return grant{c.srv.cfg.Guard.Rights(c.who.Load()), permissions[key]}
}

// allows reports whether the request may use a resource. It counts and logs a denial.
func (g *grant) allows(kind access.Resource, name string) bool {
	return g.Unlimited() || g.Check(g.operation(kind), kind, name)
}

// shows is like allows, for a resource that the request has not named. It logs nothing.
func (g *grant) shows(kind access.Resource, name string) bool {
	return g.Unlimited() || g.Operations(kind, name).Has(g.operation(kind))
}

func (g *grant) operation(kind access.Resource) access.Operation {
	op, ok := g.needs[kind]
	if !ok {
		panic("BUG: the table of permissions has no operation for the resource type " + kind.String())
	}
	return op
}

// onCluster returns errClusterDenied unless the request may use the cluster.
func (g *grant) onCluster() error {
	if !g.allows(access.Cluster, access.ClusterName) {
		return errClusterDenied
	}
	return nil
}

// mayCreate reports whether the client may create a topic.
func (g *grant) mayCreate(topic string) bool {
	return g.Granted(access.Create, access.Cluster, access.ClusterName) || g.Check(access.Create, access.Topic, topic)
}

// operations returns the client's authorized operations on a resource, out of the operations that Kafka reports.
func (g *grant) operations(kind access.Resource, name string) int32 {
	allowed := int32(g.Operations(kind, name))
	switch {
	case kind == access.Topic:
		return allowed & topicOperations
	case kind == access.Group:
		return allowed & groupOperations
	case access.Operations(allowed).Has(access.Describe):
		return allowed & clusterOperations
	}
	return 0
}

// checkTopic checks a topic of a Produce or Fetch request, which is given by id if byID is set. It does not allocate.
// As in Kafka, an unknown id is reported as such, because ids cannot be guessed.
func (c *conn) checkTopic(g *grant, byID bool, name []byte, id ids.TopicID) error {
	if g.Unlimited() {
		return nil
	}
	topic, known := unsafe.String(unsafe.SliceData(name), len(name)), true
	if byID {
		topic, known = c.srv.policies.TopicName(id)
	}
	switch {
	case !known:
		return ErrUnknownTopic
	case !g.allows(access.Topic, topic):
		return errTopicDenied
	}
	return nil
}

// authorizeFetch sets the error code of each active partition that the client may not read.
func (c *conn) authorizeFetch(f *fetch) {
	grant := c.grant(keyFetch)
	if grant.Unlimited() {
		return
	}
	var checked *fetchTopic
	var err error
	for _, p := range f.active {
		if p.topic != checked {
			checked, err = p.topic, c.checkTopic(&grant, f.byID, p.topic.name, p.topic.id)
		}
		if err != nil {
			p.code, p.delayError = codeOfTopic(err, f.byID), false
		}
	}
}

// splitTopics separates the topics of a request into those that the request may use and those that it may not use.
func splitTopics[T any](g *grant, topics []T, name func(*T) string) (allowed, denied []T) {
	if g.Unlimited() {
		return topics, nil
	}
	allowed = topics[:0] // A null list stays null, and an empty list stays empty.
	for _, t := range topics {
		if g.allows(access.Topic, name(&t)) {
			allowed = append(allowed, t)
		} else {
			denied = append(denied, t)
		}
	}
	return allowed, denied
}
