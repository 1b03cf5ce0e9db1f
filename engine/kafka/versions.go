package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// These are the Kafka API keys that the code refers to by name. The apis table lists all supported keys.
const (
	keyProduce          = 0
	keyFetch            = 1
	keyJoinGroup        = 11
	keySyncGroup        = 14
	keySASLHandshake    = 17
	keyApiVersions      = 18
	keySASLAuthenticate = 36
	keyAlterUsers       = 51

	apiKeyMax = 75
)

// api describes one supported API.
type api struct {
	name     string
	min, max int16
	// flexible is the first version of the API that uses compact lengths and tagged fields.
	flexible int16
	// shape describes the request's field layout, so that the request can be checked before kmsg decodes it. handle
	// answers the request on the connection's writer goroutine. Both fields are nil for Produce and Fetch, which have
	// their own decoders and encoders. The SASL requests have no handle, because the reader goroutine answers them.
	shape  []field
	handle func(c *conn, req kmsg.Request) kmsg.Response
}

// apis lists the supported APIs by key. Rows without a name are unsupported. Each version range runs from Kafka 4.0's
// minimum (KIP-896) to the newest version whose fields are all implemented. Source: the request schemas of Kafka 4.0.
//
// As in Kafka 4.0, Produce is advertised from version 0 but served only from version 3, for compatibility with
// librdkafka before 2.8 (KAFKA-18659).
var apis [apiKeyMax + 1]api

func init() {
	apis = [apiKeyMax + 1]api{
		keyProduce:     {name: "Produce", min: 3, max: 13, flexible: 9},
		keyFetch:       {name: "Fetch", min: 4, max: 18, flexible: 12},
		2:              {"ListOffsets", 1, 10, 6, shapeListOffsets, handleListOffsets},
		3:              {"Metadata", 0, 13, 9, shapeMetadata, handleMetadata},
		keyApiVersions: {"ApiVersions", 0, 4, 3, shapeApiVersions, handleApiVersions},
		8:              {"OffsetCommit", 2, 9, 8, shapeOffsetCommit, handleOffsetCommit},
		9:              {"OffsetFetch", 1, 9, 6, shapeOffsetFetch, handleOffsetFetch},
		10:             {"FindCoordinator", 0, 6, 3, shapeFindCoordinator, handleFindCoordinator},
		keyJoinGroup:   {"JoinGroup", 0, 9, 6, shapeJoinGroup, handleJoinGroup},
		12:             {"Heartbeat", 0, 4, 4, shapeHeartbeat, handleHeartbeat},
		13:             {"LeaveGroup", 0, 5, 4, shapeLeaveGroup, handleLeaveGroup},
		keySyncGroup:   {"SyncGroup", 0, 5, 4, shapeSyncGroup, handleSyncGroup},
		15:             {"DescribeGroups", 0, 6, 5, shapeDescribeGroups, handleDescribeGroups},
		16:             {"ListGroups", 0, 5, 3, shapeListGroups, handleListGroups},
		19:             {"CreateTopics", 2, 7, 5, shapeCreateTopics, handleCreateTopics},
		20:             {"DeleteTopics", 1, 6, 4, shapeDeleteTopics, handleDeleteTopics},
		21:             {"DeleteRecords", 0, 2, 2, shapeDeleteRecords, handleDeleteRecords},
		22:             {"InitProducerId", 0, 5, 2, shapeInitProducerID, handleInitProducerID},
		23:             {"OffsetForLeaderEpoch", 2, 4, 4, shapeEpochEnd, handleEpochEnd},
		32:             {"DescribeConfigs", 1, 4, 4, shapeDescribeConfigs, handleDescribeConfigs},
		33:             {"AlterConfigs", 0, 2, 2, shapeAlterConfigs, handleAlterConfigs},
		34:             {"AlterReplicaLogDirs", 1, 2, 2, shapeAlterReplicaLogDirs, handleAlterReplicaLogDirs},
		35:             {"DescribeLogDirs", 1, 4, 2, shapeDescribeLogDirs, handleDescribeLogDirs},
		37:             {"CreatePartitions", 0, 3, 2, shapeCreatePartitions, handleCreatePartitions},
		42:             {"DeleteGroups", 0, 2, 2, shapeDeleteGroups, handleDeleteGroups},
		43:             {"ElectLeaders", 0, 2, 2, shapeElectLeaders, handleElectLeaders},

		44: {"IncrementalAlterConfigs", 0, 1, 1, shapeIncrementalAlterConfigs, handleIncrementalAlterConfigs},
		45: {"AlterPartitionReassignments", 0, 1, 0, shapeAlterReassignments, handleAlterReassignments},
		46: {"ListPartitionReassignments", 0, 0, 0, shapeListReassignments, handleListReassignments},
		47: {"OffsetDelete", 0, 0, 1, shapeOffsetDelete, handleOffsetDelete},
		60: {"DescribeCluster", 0, 2, 0, shapeDescribeCluster, handleDescribeCluster},
		68: {"ConsumerGroupHeartbeat", 0, 1, 0, shapeConsumerGroupHeartbeat, handleConsumerGroupHeartbeat},
		69: {"ConsumerGroupDescribe", 0, 1, 0, shapeConsumerGroupDescribe, handleConsumerGroupDescribe},
		75: {"DescribeTopicPartitions", 0, 0, 0, shapeDescribeTopicPartitions, handleDescribeTopicPartitions},

		17: {"SaslHandshake", 0, 1, 2, shapeHandshake, nil},
		29: {"DescribeAcls", 1, 3, 2, aclFilter, handleDescribeACLs},
		30: {"CreateAcls", 1, 3, 2, shapeCreateACLs, handleCreateACLs},
		31: {"DeleteAcls", 1, 3, 2, shapeDeleteACLs, handleDeleteACLs},
		36: {"SaslAuthenticate", 0, 2, 2, shapeLogin, nil},
		48: {"DescribeClientQuotas", 0, 1, 1, shapeDescribeQuotas, handleDescribeQuotas},
		49: {"AlterClientQuotas", 0, 1, 1, shapeAlterQuotas, handleAlterQuotas},
		50: {"DescribeUserScramCredentials", 0, 0, 0, shapeDescribeUsers, handleDescribeUsers},
		51: {"AlterUserScramCredentials", 0, 0, 0, shapeAlterUsers, handleAlterUsers},

		24: {"AddPartitionsToTxn", 0, 3, 3, shapeAddPartitions, handleAddPartitions},
		25: {"AddOffsetsToTxn", 0, 4, 3, shapeAddOffsets, handleAddOffsets},
		26: {"EndTxn", 0, 5, 3, shapeEndTxn, handleEndTxn},
		27: {"WriteTxnMarkers", 1, 1, 1, shapeWriteMarkers, handleWriteMarkers},
		28: {"TxnOffsetCommit", 0, 5, 3, shapeTxnOffsetCommit, handleTxnOffsetCommit},
		61: {"DescribeProducers", 0, 0, 0, shapeDescribeProducers, handleDescribeProducers},
		65: {"DescribeTransactions", 0, 0, 0, shapeDescribeTransactions, handleDescribeTransactions},
		66: {"ListTransactions", 0, 2, 0, shapeListTransactions, handleListTransactions},

		// APIs of disabled features; see 38_delegation_tokens.go.
		38: {"CreateDelegationToken", 1, 3, 2, shapeCreateToken, handleTokens},
		39: {"RenewDelegationToken", 1, 2, 2, shapeRenewToken, handleTokens},
		40: {"ExpireDelegationToken", 1, 2, 2, shapeExpireToken, handleTokens},
		41: {"DescribeDelegationToken", 1, 3, 2, shapeListTokens, handleTokens},
	}
}

// served reports whether the server answers a request with this key and version. ApiVersions is answered in every
// non-negative version (see handleApiVersions). A negative version is indistinguishable from garbage.
//
// Any other request closes the connection, including the advertised Produce versions 0 to 2. Kafka does the same:
// SocketServer's parseRequestHeader throws InvalidRequestException, and processException closes the channel.
func served(key, version int16) bool {
	if key < 0 || key > apiKeyMax || apis[key].name == "" {
		return false
	}
	if key == keyApiVersions {
		return version >= 0
	}
	return version >= apis[key].min && version <= apis[key].max
}
