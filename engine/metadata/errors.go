package metadata

import "errors"

// Apply rejects records with these errors. Snapshots and other nodes identify each error by its Code, not by its text.
var (
	ErrTopicExists     = errors.New("topic already exists")
	ErrUnknownTopic    = errors.New("unknown topic")
	ErrNameCollision   = errors.New("topic name differs from an existing one only in '.' and '_'")
	ErrStalePartitions = errors.New("the topic's partition count has changed")
	ErrTooMany         = errors.New("cluster limit reached")
	ErrUnknownBroker   = errors.New("unknown broker")
	ErrStaleBroker     = errors.New("the broker has registered again with a new incarnation")
	ErrNoCluster       = errors.New("the cluster has not been created yet")
	ErrForeignCluster  = errors.New("the log belongs to another cluster")
	ErrIDTaken         = errors.New("topic id already exists")
	ErrNoReassignment  = errors.New("the partition has no reassignment in progress")
	ErrNoPartition     = errors.New("the topic has no such partition")
	ErrOtherDirectory  = errors.New("the node id belongs to another data directory")
	ErrBrokerAlive     = errors.New("the node is not fenced, so another process with its id may still be running")
	ErrLastCopy        = errors.New("the other replicas do not form a majority without the node")
	ErrNodeExists      = errors.New("the node id is in use")
	ErrHolds           = errors.New("the node still holds replicas")
	ErrMoving          = errors.New("replicas are being moved: wait for the move to finish, or cancel it")
)

// State.Stamp returns these errors when it rejects a proposed record that some node might be unable to read.
var (
	ErrLevel = errors.New("the cluster's level is too low for this feature")
	ErrRaise = errors.New("the cluster's level cannot be raised")
)

// State.Prepare and State.Stamp return these errors for an invalid record, before the record enters the log.
var (
	ErrInvalidTopic    = errors.New("invalid topic name")
	ErrInvalidCount    = errors.New("invalid number of partitions")
	ErrInvalidReplicas = errors.New("invalid replica assignment")
	ErrInvalidConfig   = errors.New("invalid config")
	ErrInvalidOps      = errors.New("invalid config operation")
	ErrInvalidRecord   = errors.New("invalid metadata record")
	ErrTooLarge        = errors.New("metadata record too large")
)

// ErrNewer and ErrCorrupt are returned by Apply and Restore, and stop the group. ErrForgotten is returned by
// Pending.Wait.
var (
	// ErrNewer means that a newer dyno wrote the record or snapshot.
	ErrNewer = errors.New("written by a newer dyno: start that version or a later one")
	// ErrCorrupt means that the record or snapshot cannot be decoded.
	ErrCorrupt = errors.New("corrupt metadata")
	// ErrForgotten means that a record was applied but its result is unknown. So many records were applied in one batch
	// that the result was evicted from the cache of recent requests before it could be returned.
	ErrForgotten = errors.New("the outcome of the request is no longer available")
)

// Code is the numeric result of applying a record, as stored in snapshots and sent to other nodes. Numbers are never
// reused.
type Code uint8

// codes maps each Code to its error. Code 0 means success.
var codes = [...]error{
	1: ErrTopicExists, 2: ErrUnknownTopic, 3: ErrNameCollision, 4: ErrStalePartitions, 5: ErrTooMany,
	6: ErrUnknownBroker, 7: ErrStaleBroker, 8: ErrNoCluster, 9: ErrForeignCluster, 10: ErrIDTaken,
	11: ErrOtherDirectory, 12: ErrNoReassignment, 13: ErrNoPartition, 14: ErrBrokerAlive, 15: ErrLastCopy,
	16: ErrMoving, 17: ErrLevel, 18: ErrRaise, 19: ErrNodeExists, 20: ErrHolds,
}

// Err returns the sentinel error of c, or nil for success.
func (c Code) Err() error {
	if int(c) < len(codes) {
		return codes[c]
	}
	return ErrInvalidRecord
}

// CodeOf returns the code of the sentinel error that err is or wraps, or 0 if there is none.
func CodeOf(err error) Code {
	for c, e := range codes {
		if c > 0 && errors.Is(err, e) {
			return Code(c)
		}
	}
	return 0
}

func codeOf(err error) Code {
	c := CodeOf(err)
	if c == 0 {
		panic("BUG: no code for outcome: " + err.Error())
	}
	return c
}
