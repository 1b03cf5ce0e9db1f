package kafka

import (
	"context"
	"errors"
	"os"
	"strings"

	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/access"
)

// Errors that a Backend returns. It may also return errors of the packages replica and partition.
var (
	ErrUnknownTopic     = errors.New("unknown topic")
	ErrUnknownPartition = errors.New("unknown partition")
	ErrTopicExists      = errors.New("topic already exists")
	ErrInvalidTopic     = errors.New("invalid topic name")
	ErrInvalidCount     = errors.New("invalid number of partitions")
	ErrInvalidRF        = errors.New("invalid replication factor")
	ErrInvalidReplicas  = errors.New("invalid replica assignment")
	ErrInvalidConfig    = errors.New("invalid config")
	ErrInvalidRequest   = errors.New("invalid request")
	ErrPolicy           = errors.New("policy violation")
	ErrUnknownBroker    = errors.New("unknown broker")

	ErrNoReassignment        = errors.New("no reassignment is in progress")
	ErrElectionNotNeeded     = errors.New("no election is needed: the partition already has the requested leader")
	ErrPreferredNotAvailable = errors.New("the preferred replica cannot lead now")
	ErrEligibleNotAvailable  = errors.New("no replica can lead now")
)

// codeOf maps an error to the Kafka code for the response. It uses the first entry of errorCodes that matches by
// errors.Is. Only nil maps to codeNone. An unknown error maps to codeUnknownServer, so a failure is never reported as a
// success.
//
// Differs from Kafka: ErrOverloaded maps to NOT_ENOUGH_REPLICAS, which every client treats as "nothing was written,
// back off and retry". Kafka signals overload with a throttle time instead, but throttling requires the broker to
// accept the request.
func codeOf(err error) code {
	if err == nil {
		return codeNone
	}
	for i := range errorCodes {
		if errors.Is(err, errorCodes[i].err) {
			return errorCodes[i].code
		}
	}
	return codeUnknownServer
}

var errorCodes = []struct {
	err  error
	code code
}{
	{replica.ErrNotLeader, codeNotLeader},
	{replica.ErrOverloaded, codeNotEnoughReplicas},
	{replica.ErrDropped, codeNotLeader},
	{replica.ErrStopped, codeNotLeader},
	{replica.ErrTimeout, codeRequestTimedOut},
	{replica.ErrDiskFull, codeKafkaStorage},
	{replica.ErrConflict, codeKafkaStorage},
	{replica.ErrDamaged, codeKafkaStorage},
	{replica.ErrCompacted, codeOffsetOutOfRange},
	{replica.ErrUnavailable, codeOffsetNotAvailable},

	{partition.ErrOffsetOutOfRange, codeOffsetOutOfRange},
	{partition.ErrBatchTooLarge, codeMessageTooLarge}, // includes a batch that is too large to decompress
	{partition.ErrCorruptBatch, codeCorruptMessage},
	{partition.ErrOldMagic, codeInvalidRecord},
	{partition.ErrInvalidBatch, codeInvalidRecord},
	{partition.ErrTimestamp, codeInvalidTimestamp},
	{partition.ErrOutOfOrderSequence, codeOutOfOrderSequence},
	{partition.ErrProducerFenced, codeInvalidProdEpoch},
	{partition.ErrUnverified, codeNotEnoughReplicas}, // all clients retry this code
	{partition.ErrTransactionState, codeInvalidTxnState},
	{errAbortable, codeAbortable},
	{errProducerID, codeProducerIDMapping},
	{errTransactionDenied, codeTransactionDenied},
	{partition.ErrFencedEpoch, codeFencedEpoch},
	{partition.ErrUnknownEpoch, codeUnknownEpoch},
	{partition.ErrNotEnoughReplicas, codeNotEnoughReplicas},
	{partition.ErrDamaged, codeKafkaStorage},
	{partition.ErrRestoring, codeKafkaStorage}, // all clients retry this code
	{partition.ErrCheckpoint, codeKafkaStorage},

	{ErrUnknownTopic, codeUnknownPartition},
	{ErrUnknownPartition, codeUnknownPartition},
	{ErrTopicExists, codeTopicExists},
	{ErrInvalidTopic, codeInvalidTopic},
	{ErrInvalidCount, codeInvalidPartitions},
	{ErrInvalidRF, codeInvalidRF},
	{ErrInvalidReplicas, codeInvalidReplicas},
	{ErrInvalidConfig, codeInvalidConfig},
	{ErrInvalidRequest, codeInvalidRequest},
	{ErrPolicy, codePolicyViolation},
	{ErrUnknownBroker, codeBrokerNotRegistered},
	{ErrNoReassignment, codeNoReassignment},
	{ErrElectionNotNeeded, codeElectionNotNeeded},
	{ErrPreferredNotAvailable, codePreferredUnavailable},
	{ErrEligibleNotAvailable, codeEligibleUnavailable},

	{errTopicDenied, codeTopicDenied},
	{errGroupDenied, codeGroupDenied},
	{errClusterDenied, codeClusterDenied},
	{errAuthorizationOff, codeSecurityDisabled},
	{errNoCredential, codeResourceNotFound},
	{errUserRepeated, codeDuplicateResource},
	{errBadCredential, codeBadCredential},
	{errBadMechanism, codeUnsupportedMechanism},
	{errEntityType, codeUnsupportedVersion},
	{access.ErrInvalid, codeInvalidRequest},

	{context.DeadlineExceeded, codeRequestTimedOut},
	{context.Canceled, codeRequestTimedOut},
	{os.ErrDeadlineExceeded, codeRequestTimedOut},
}

// codeOfRead is like codeOf, but for errors from reading the log. It reports an unknown error as a storage error,
// because this package does not know the storage layer's errors.
func codeOfRead(err error) code {
	if c := codeOf(err); c != codeUnknownServer {
		return c
	}
	return codeKafkaStorage
}

// codeOfTopic is like codeOf, but returns UNKNOWN_TOPIC_ID for an unknown topic that was requested by id.
func codeOfTopic(err error, byID bool) code {
	if byID && errors.Is(err, ErrUnknownTopic) {
		return codeUnknownTopicID
	}
	return codeOf(err)
}

// failure counts an error, which may be nil, and returns its code and message for a response.
func (c *conn) failure(err error) (int16, *string) { return c.fail(codeOf(err)), message(err) }

// message returns the text for a response's error message field, or nil if err is nil.
func message(err error) *string {
	if err == nil {
		return nil
	}
	s := err.Error()
	if len(s) > stringBytesMax { // the error repeats a long string of the request
		s = strings.ToValidUTF8(s[:stringBytesMax], "")
	}
	return &s
}
