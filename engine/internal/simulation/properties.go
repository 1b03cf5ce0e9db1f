package simulation

import (
	"errors"
	"fmt"
)

// property names a guarantee that the simulation checks. A run counts how often it has checked each property.
type property string

// Every run checks these properties.
const (
	// After the last fault, every node serves requests, every move completes, and every replica is in sync. Any failed
	// operation that belongs to no other property also violates this property.
	available property = "available"
	// Every acknowledged record is stored at the acknowledged offset, and an offset never holds two records.
	durable property = "durable"
	// The offsets of a plain topic have no gaps, and the records of each producer are stored once and in order.
	ordered property = "ordered"
	// ListOffsets never returns an end offset that omits an acknowledged record, or that is below an earlier result.
	endKept property = "end-kept"
	// A node finds that it has lost synced data only if its disk was rolled back, and then it does find that.
	syncedKept property = "synced-kept"
	// All replicas of a partition hold the same bytes.
	identical property = "identical"
	// Without an operator, the nodes find and repair all damage. damage.go has the limits of that damage.
	repaired property = "repaired"
	// The cluster level never decreases.
	levelKept property = "level-kept"
	// One rebalance plan evens out replicas and leaders, even if a node loses power while the plan runs.
	balanced property = "balanced"
	// A node that holds replicas cannot be removed.
	holderKept property = "holder-kept"
	// A move that leaves only a damaged replica loses no record.
	shrinkSafe property = "shrink-safe"

	// Once the coordinator has accepted an offset commit, no client fetches a lower committed offset.
	offsetsKept property = "offsets-kept"
	// Only the owner of a partition commits offsets for it: each generation has one such member, and accepted offsets
	// do not decrease. See facts.commit for the exception.
	oneOwner property = "one-owner"
	// Each group processes every acknowledged record at least once.
	allProcessed property = "all-processed"

	// With read_committed, no replica serves a record of an open or aborted transaction.
	isolated property = "isolated"
	// Every replica serves all records of a committed transaction. A transaction with an unknown outcome is wholly
	// visible or not at all.
	atomicCommit property = "atomic-commit"
	// A fenced producer commits nothing.
	fencing property = "fencing"
	// After the last fault, a consumer with read_committed reaches the high watermark of every replica.
	endReached property = "end-reached"
	// A group that commits its offsets in transactions copies each record exactly once.
	exactlyOnce property = "exactly-once"

	// Every replica of a compacted partition serves the last record of each key at its original offset.
	keysKept property = "keys-kept"
	// A tombstone stays for delete.retention.ms.
	tombstonesKept property = "tombstones-kept"
	// A key does not come back when its tombstone is removed.
	keysStayDeleted property = "keys-stay-deleted"
	// Only retention advances the log start.
	logStartKept property = "log-start-kept"
	// A record does not expire before retention.ms.
	retained property = "retained"
	// After the last fault, compaction removes every superseded record and every tombstone.
	compactionCompletes property = "compaction-completes"

	// While a fault lasts, new and running clients produce, consume and commit wherever a connected majority is left.
	serving property = "serving"
	// While a fault lasts, each node's status and /readyz agree with what the clients experience.
	statusTrue property = "status-true"
	// Partitions that a fault spares keep their latency, and those of a slow leader regain it.
	latencyKept property = "latency-kept"
	// No leadership moves without a fault, in a cluster that is slow everywhere, or back and forth.
	leadersSteady property = "leaders-steady"
	// After a lasting fault, the preferred replicas lead again, and the status is healthy.
	leadersReturn property = "leaders-return"

	// A node that waits or gives up names the real cause: in its log, /readyz and status, or in the error of its start.
	causeNamed property = "cause-named"
	// A node with a wrong id, cluster, address or certificate evicts no intact node, and no record is lost.
	mistakeHarmless property = "mistake-harmless"
)

// The seed decides which of these properties a run checks.
const (
	// If /readyz fails, the node's log and status give the same reason.
	reasonsAgree property = "reasons-agree"
	// A node logs why it refuses another node.
	refusalLogged property = "refusal-logged"
	// A node that has lost its WAL rejoins, and all its replicas are rebuilt.
	walLossSurvived property = "wal-loss-survived"
	// A node that restarts from an older copy of its disk serves again, and all its replicas catch up.
	rollbackSurvived property = "rollback-survived"
	// A restore puts all records that were acknowledged before the backup began at their original offsets, and restores
	// the offsets that were committed by then.
	restored property = "restored"
	// Clients cannot use a topic until it is restored, and the first new record follows the restored records.
	restoreExclusive property = "restore-exclusive"
	// Restored transactional and compacted topics have the same properties as their originals.
	historyRestored property = "history-restored"
	// After a forced recovery, every partition accepts records, and has lost none unless the dry run warned of that.
	recovered property = "recovered"
	// After a forced recovery, the surviving transactional and compacted partitions keep their properties, an open
	// transaction ends, and a new transaction commits.
	historyRecovered property = "history-recovered"
)

// propertiesOf returns the properties that the run of a seed must check. The seeds 0 and 1 cover all properties.
func propertiesOf(seed uint64) []property {
	list := []property{available, durable, ordered, identical, repaired, levelKept, balanced, holderKept, offsetsKept,
		oneOwner, allProcessed, isolated, atomicCommit, fencing, endReached, exactlyOnce, keysKept, tombstonesKept,
		keysStayDeleted, logStartKept, retained, compactionCompletes, shrinkSafe, syncedKept, leadersSteady,
		leadersReturn, causeNamed, mistakeHarmless, endKept}
	if rollsBack(seed) {
		list = append(list, rollbackSurvived)
	} else {
		list = append(list, walLossSurvived)
	}
	if restores(seed) {
		return append(list, restored, restoreExclusive, historyRestored)
	}
	return append(list, recovered, historyRecovered)
}

// propertyError is an error that violates a property.
type propertyError struct {
	error
	property property
}

func (t *trace) count(p property) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.checks[p]++
}

// check counts one check of a property, whose result is err. It attributes the error to the property, unless an inner
// check has attributed the error already. The caller must pass the returned error on to trace.fail.
func (t *trace) check(p property, err error) error {
	t.count(p)
	if _, attributed := errors.AsType[propertyError](err); err == nil || attributed {
		return err
	}
	return propertyError{err, p}
}

// expect counts one check of a property, and records a violation unless ok is true.
func (t *trace) expect(p property, ok bool, format string, args ...any) {
	t.count(p)
	if !ok {
		t.fail(propertyError{fmt.Errorf(format, args...), p})
	}
}

// violation records that an operation has failed although it must succeed.
func (t *trace) violation(format string, args ...any) { t.fail(fmt.Errorf(format, args...)) }

// requireChecked records a violation for each of the properties that was never checked.
func (t *trace) requireChecked(properties ...property) {
	for _, p := range properties {
		if t.checks[p] == 0 {
			t.fail(propertyError{errors.New("the check never ran"), p})
		}
	}
}
