package health

import (
	"slices"
	"sync/atomic"
	"time"
)

// A leader that cannot commit cannot transfer its leadership either, because no follower has its whole log. Its node
// withdraws instead: it sends nothing for a short time, and the other nodes elect new leaders as after a crash. To
// Raft, that is only a network fault. The node then counts as slow, so that the leaderships return only after the delay
// in slowHolds. Package leadership decides when a node withdraws.

const (
	// silenceTimeouts is the length of the silence, in election timeouts.
	silenceTimeouts = 3
	// withdrawalPause is the least time between the end of a silence and the next one. A silence also stops the groups
	// that have no majority without this node.
	withdrawalPause = 5 * time.Second
	// overloadMemory is how long the cluster counts as overloaded after a late commit.
	overloadMemory = time.Minute
)

// withdrawal is the state of a node that has withdrawn. View.mu guards all fields but silentUntil.
type withdrawal struct {
	silentUntil atomic.Int64 // since View.started; 0 if the node has never withdrawn
	cause       error        // nil once the node is trusted again
	recovery    damper
}

// NoteLateCommit records that a group which this node leads has waited for a second or more, and has then committed.
func (v *View) NoteLateCommit() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lateCommitAt = time.Now()
}

// Overloaded reports whether any node has had a late commit lately. The load of one leader also delays other leaders,
// because they share their followers.
func (v *View) Overloaded() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.overloaded()
}

// overloaded implements Overloaded. The caller holds mu.
func (v *View) overloaded() bool {
	late := func(n *neighbor) bool { return n.reach.works && n.report.has(commitsLate) }
	return time.Since(v.lateCommitAt) < overloadMemory || slices.ContainsFunc(v.list(), late)
}

// Withdraw makes the other nodes take over this node's leaderships. It returns false, and does nothing, if the node has
// just withdrawn.
func (v *View) Withdraw(cause error) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	w, now := &v.withdrawal, time.Now()
	age, silentUntil := now.Sub(v.started), time.Duration(w.silentUntil.Load())
	if silentUntil != 0 && age < silentUntil+withdrawalPause {
		return false
	}
	w.silentUntil.Store(int64(age + silenceTimeouts*v.timeout))
	w.cause = cause
	w.recovery.observe(false, now, slowHolds)
	return true
}

// silent reports whether this node must send nothing. It takes no lock.
func (v *View) silent() bool {
	until := time.Duration(v.withdrawal.silentUntil.Load())
	return until != 0 && time.Since(v.started) < until
}

// checkRecovery ends a withdrawal once the node is trusted again. The caller holds mu.
func (v *View) checkRecovery(now time.Time) {
	w := &v.withdrawal
	w.recovery.observe(!v.silent(), now, slowHolds)
	if w.recovery.trusted(now) {
		w.cause = nil
	}
}
