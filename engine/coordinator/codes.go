package coordinator

import (
	"errors"

	"dyno/engine/partition"
	"dyno/engine/replica"
)

// The Kafka error codes that the coordinator returns.
const (
	codeNone                 = 0
	codeUnknownTopic         = 3
	codeOffsetMetadataLarge  = 12
	codeLoading              = 14
	codeNotAvailable         = 15
	codeNotCoordinator       = 16
	codeIllegalGeneration    = 22
	codeInconsistentProtocol = 23
	codeInvalidGroup         = 24
	codeUnknownMember        = 25
	codeInvalidSession       = 26
	codeRebalancing          = 27
	codeInvalidCommitSize    = 28
	codeUnsupportedVersion   = 35
	codeNonEmptyGroup        = 68
	codeGroupNotFound        = 69
	codeMemberIDRequired     = 79
	codeGroupFull            = 81
	codeFencedInstance       = 82
	codeInvalidRequest       = 42
	codeInvalidEpoch         = 47
	codeInvalidTransaction   = 48
	codeUnstableOffset       = 88
	codeSubscribed           = 86
	codeFencedMemberEpoch    = 110
	codeUnreleasedInstance   = 111
	codeUnsupportedAssignor  = 112
	codeStaleMemberEpoch     = 113
	codeInvalidRegex         = 128
)

// CodeOf maps an error from the log or from this package to a Kafka error code. Most codes make the client either retry
// on this node or look up the coordinator again.
func CodeOf(err error) int16 {
	switch {
	case err == nil:
		return codeNone
	case errors.Is(err, ErrLoading):
		return codeLoading
	case errors.Is(err, ErrLost), errors.Is(err, replica.ErrNotLeader), errors.Is(err, replica.ErrStopped),
		errors.Is(err, replica.ErrDropped):
		return codeNotCoordinator
	case errors.Is(err, partition.ErrProducerFenced):
		return codeInvalidEpoch
	case errors.Is(err, partition.ErrTransactionState):
		return codeInvalidTransaction
	case errors.Is(err, errNoMemory):
		return codeGroupFull
	case errors.Is(err, partition.ErrBatchTooLarge):
		return codeInvalidCommitSize
	}
	return codeNotAvailable
}
