package hosting

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/txn"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/engine/variants"
	"dyno/internal/mutant"
)

// Replica is one partition replica on this node: its state machine, its Raft group, and the files
// that hold its oldest entries. Manager.Open sets the exported fields, and they do not change.
type Replica struct {
	*partition.Partition
	Name        string // the topic's name
	Topic       ids.TopicID
	Number      ids.Partition
	Group       *multiraft.Group
	Files       *store.Log
	Interceptor *variants.Interceptor // hook for a benchmark experiment; nil by default

	// FileLock must be held for every write to Files. The offloader, retention and the installation of a snapshot all
	// take it.
	FileLock sync.Mutex
	// Only the goroutine that tracks the in-sync replicas may use Leadership.
	Leadership Leadership
	// Loading counts the coordinators that are loading the partition. Compaction would make them start over.
	Loading atomic.Int32

	manager *Manager
	nodes   atomic.Pointer[map[ids.ReplicaID]ids.NodeID] // the node of each replica, including joining and leaving ones
	inSync  atomic.Pointer[[]ids.NodeID]                 // the nodes that are in sync; nil before SetInSync
	sites   atomic.Pointer[replica.Sites]
	removed atomic.Bool // set before any data is deleted, and before the replica is closed for a repair

	group      ids.GroupID           // the id of Group, which may report damage before the field Group is set
	closeCause atomic.Pointer[error] // see RequestClose

	// The goroutine that calls Manager.Open and Manager.Remove owns the fields below.
	replayed     bool // the replica is the only voter and has replayed its log
	groupRemoved bool // the Raft group is removed; the files may still exist
}

var (
	_ kafka.Notifier         = (*Replica)(nil)
	_ partition.BufferedHot  = (*multiraft.Group)(nil)
	_ partition.BufferedCold = (*store.Log)(nil)
)

// GroupsReplicas is the replication factor of the internal topics, if the cluster has enough nodes.
const GroupsReplicas = 3

// IsInternal reports whether a topic stores consumer groups or transactions. Only coordinators write to such a topic.
func IsInternal(topic string) bool { return topic == coordinator.Topic || topic == txn.Topic }

// TopicOf returns the name and the id of the replica's topic.
func (r *Replica) TopicOf() (string, ids.TopicID) { return r.Name, r.Topic }

// Removed reports whether the replica is being removed, or closed for a repair. From then on any operation on the
// replica may fail.
func (r *Replica) Removed() bool { return r.removed.Load() }

// Append implements kafka.Partition. If too few replicas are in sync, it rejects the batch without appending anything.
func (r *Replica) Append(a *partition.Append) error {
	if mutant.AppendAllocate.On() {
		mutant.Waste()
	}
	if IsInternal(r.Name) {
		return fmt.Errorf("%w: only coordinators may write to %s", kafka.ErrInvalidTopic, r.Name)
	}
	if err := r.checkSites(); err != nil {
		return err
	}
	if draining := r.manager.draining.Load(); draining != nil && r.dependsOn(draining.all) {
		return errMajorityDraining
	}
	if a.Wait == replica.WaitCommit {
		least := r.Settings().MinInsyncReplicas
		if least > r.inSyncCount() && r.leads() { // a follower returns a not-leader error instead
			return fmt.Errorf("%w: %d replicas are in sync, but min.insync.replicas is %d",
				partition.ErrNotEnoughReplicas, r.inSyncCount(), least)
		}
		if voters := len(r.Group.Members().Voters); least > ids.Majority(voters) {
			a.Copies = least
		}
		a.Shown = r.sites.Load().Min > 1
	}
	r.proposeKeep()
	var err error
	if r.Interceptor != nil {
		err = r.Interceptor.Append(a)
	} else {
		err = r.Group.Propose(a.Bind())
	}
	if errors.Is(err, multiraft.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", partition.ErrBatchTooLarge, err)
	}
	return err
}

func (r *Replica) leads() bool { return r.Group.Role().State == replica.Leader }

// CheckpointState returns the state to store with a checkpoint of the partition's files. It consists of the partition's
// state and the Raft group's membership. The membership is omitted if it has never changed. The membership can reflect
// a later log entry than the partition's state does, which is safe because both entries are committed.
func (r *Replica) CheckpointState() []byte {
	state := r.State()
	return r.Group.Members().Pack(state)
}

// Read implements kafka.Partition.
func (r *Replica) Read(args partition.ReadArgs) (partition.ReadResult, error) {
	res, err := r.Partition.Read(args)
	if IsDamage(err) && !r.Removed() {
		r.ReportDamage(err)
		// The damage may be in a later batch, so try the first batch alone. Consumers then get every intact batch.
		first := args
		first.MaxBytes, first.One = 0, true
		if res, err = r.Partition.Read(first); res.Bytes > args.MaxBytes && !args.One {
			res.Batches, res.Bytes = nil, 0
		}
	}
	return res, r.readError(err)
}

// ByTime implements kafka.Partition.
func (r *Replica) ByTime(timestampMS int64) (partition.TimedOffset, error) {
	o, err := r.Partition.ByTime(timestampMS)
	return o, r.readError(err)
}

// MaxTime implements kafka.Partition.
func (r *Replica) MaxTime() (partition.TimedOffset, error) {
	o, err := r.Partition.MaxTime()
	return o, r.readError(err)
}

// readError distinguishes a read that failed because the replica was being removed from a read that found damaged data.
// The state machine cannot tell the two apart, because it does not know the error types of the store or the WAL.
func (r *Replica) readError(err error) error {
	if err != nil && r.Removed() {
		// Format err with %v rather than %w, so that it does not determine the Kafka error code.
		return fmt.Errorf("%w: partition was deleted during the read: %v", kafka.ErrUnknownTopic, err)
	}
	if IsDamage(err) {
		r.ReportDamage(err)
		return fmt.Errorf("%w: %w", replica.ErrDamaged, err)
	}
	return err
}

// Bytes implements kafka.Partition.
func (r *Replica) Bytes() int64 {
	all := r.HotBytes()
	for _, f := range r.LogFiles() {
		all += f.Bytes
	}
	return all
}

// Leader implements kafka.Partition.
func (r *Replica) Leader() (ids.NodeID, ids.LeaderEpoch) {
	role := r.Group.Role()
	return r.NodeOf(role.Leader), role.Term.Epoch()
}

// Latest implements kafka.Partition. It returns the offsets after every entry that was committed before the call.
func (r *Replica) Latest(ctx context.Context) (partition.Offsets, error) {
	if err := r.catchUp(ctx); err != nil {
		return partition.Offsets{}, err
	}
	r.awaitVisible(ctx)
	return r.Offsets(), nil
}

// DeleteRecords implements kafka.Partition.
func (r *Replica) DeleteRecords(ctx context.Context, offset ids.Offset) (ids.Offset, error) {
	if IsInternal(r.Name) { // deleting records would make the next coordinator lose its state
		return 0, fmt.Errorf("%w: cannot delete records of the internal topic %s", kafka.ErrInvalidTopic, r.Name)
	}
	if r.Settings().CompactOnly {
		return 0, fmt.Errorf("%w: the cleanup.policy of %s does not include delete", kafka.ErrPolicy, r.Name)
	}
	o, err := r.Latest(ctx)
	if err != nil {
		return 0, err
	}
	if offset == -1 {
		offset = o.HighWatermark
	}
	if offset < 0 || offset > o.HighWatermark {
		return 0, fmt.Errorf("%w: cannot delete records before offset %d: the high watermark is %d",
			partition.ErrOffsetOutOfRange, offset, o.HighWatermark)
	}
	if err := r.Command(ctx, partition.LogStartCommand(offset)); err != nil {
		return 0, err
	}
	return r.Offsets().LogStart, nil
}

// Command replicates a partition command, such as advancing the log start, and waits until this replica has applied it.
// Commands help to free disk space, so on a full disk they are allowed to use the WAL's reserved segment.
func (r *Replica) Command(ctx context.Context, data []byte) error {
	c := &command{done: make(chan error, 1)}
	c.Proposal = replica.Proposal{Data: data, Wait: replica.WaitCommit, Waiter: c, Reserve: true}
	if err := r.Group.Propose(&c.Proposal); err != nil {
		return err
	}
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replica.ErrTimeout, context.Cause(ctx))
	}
}

// command is the Raft proposal of a partition command, with a channel for its result.
type command struct {
	replica.Proposal
	done chan error // capacity 1
}

// Proposed implements replica.Waiter.
func (c *command) Proposed(_ *replica.Proposal, err error) { c.done <- err }
