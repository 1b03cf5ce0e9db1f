package kafka

// code is a Kafka error code. The values are those of Kafka's Errors enum.
type code int16

// The error codes that this package returns.
const (
	codeUnknownServer           code = -1
	codeNone                    code = 0
	codeOffsetOutOfRange        code = 1
	codeCorruptMessage          code = 2
	codeUnknownPartition        code = 3
	codeLeaderNotAvailable      code = 5
	codeNotLeader               code = 6
	codeRequestTimedOut         code = 7
	codeReplicaNotAvailable     code = 9
	codeMessageTooLarge         code = 10
	codeCoordinatorLoading      code = 14
	codeCoordinatorNotAvailable code = 15
	codeNotCoordinator          code = 16
	codeInvalidTopic            code = 17
	codeNotEnoughReplicas       code = 19
	codeInvalidRequiredAcks     code = 21
	codeInconsistentProtocol    code = 23
	codeInvalidGroup            code = 24
	codeRebalancing             code = 27
	codeTopicDenied             code = 29
	codeGroupDenied             code = 30
	codeClusterDenied           code = 31
	codeInvalidTimestamp        code = 32
	codeUnsupportedMechanism    code = 33
	codeIllegalSASLState        code = 34
	codeUnsupportedVersion      code = 35
	codeTopicExists             code = 36
	codeInvalidPartitions       code = 37
	codeInvalidRF               code = 38
	codeInvalidReplicas         code = 39
	codeInvalidConfig           code = 40
	codeInvalidRequest          code = 42
	codePolicyViolation         code = 44
	codeOutOfOrderSequence      code = 45
	codeInvalidProdEpoch        code = 47
	codeInvalidTxnState         code = 48
	codeProducerIDMapping       code = 49
	codeTransactionDenied       code = 53
	codeSecurityDisabled        code = 54
	codeNotAttempted            code = 55
	codeKafkaStorage            code = 56
	codeLogDirNotFound          code = 57
	codeLoginFailed             code = 58
	codeTokensDisabled          code = 61
	codeTokenNotAllowed         code = 64
	codeSessionNotFound         code = 70
	codeSessionEpoch            code = 71
	codeListenerNotFound        code = 72
	codeFencedEpoch             code = 74
	codeUnknownEpoch            code = 75
	codeUnsupportedCodec        code = 76
	codeOffsetNotAvailable      code = 78
	codePreferredUnavailable    code = 80
	codeEligibleUnavailable     code = 83
	codeElectionNotNeeded       code = 84
	codeNoReassignment          code = 85
	codeInvalidRecord           code = 87
	codeResourceNotFound        code = 91
	codeDuplicateResource       code = 92
	codeBadCredential           code = 93
	codeUnknownTopicID          code = 100
	codeBrokerNotRegistered     code = 102
	codeSessionTopicID          code = 106
	codeEndpointMismatch        code = 114
	codeEndpointUnsupported     code = 115
	codeAbortable               code = 120
	codeInvalidRegex            code = 128

	codeMin, codeMax = codeUnknownServer, 133
)
