package hosting

import (
	"cmp"
	"context"
	"fmt"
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
	"dyno/internal/sleep"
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
	FileLock sleep.Mutex
	// Only the goroutine that tracks the in-sync replicas may use Leadership.
	Leadership Leadership
	// Loading counts the coordinators that are loading the partition. Compaction would make them start over.
	Loading atomic.Int32

	throttle atomic.Pointer[Throttle] // nil unless the producers are limited

	visibleTimeoutTerm atomic.Uint64 // the last term in which awaitVisible has timed out

	manager *Manager
	nodes   atomic.Pointer[map[ids.ReplicaID]ids.NodeID] // the node of each replica, including joining and leaving ones
	inSync  atomic.Pointer[[]ids.NodeID]                 // the nodes that are in sync; nil before SetInSync
	sites   atomic.Pointer[replica.Sites]
	removed atomic.Bool // set before any data is deleted, and before the replica is closed for a repair

	group      ids.GroupID           // the id of Group, which may report damage before the field Group is set
	replayConf *replica.Members      // the membership until Group is set; nil for the initial membership
	closeCause atomic.Pointer[error] // see RequestClose

	pendingStart   atomic.Pointer[command] // the command with the highest log start, until it is applied or has failed
	confirmedStart atomic.Int64            // the highest log start that this replica has replicated since it was opened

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

// CheckpointState returns the state to store with a checkpoint of the partition's files. It consists of the partition's
// state and the Raft group's membership. The membership is omitted if it has never changed. The membership can reflect
// a later log entry than the partition's state does, which is safe because both entries are committed.
func (r *Replica) CheckpointState() []byte {
	state := r.State()
	if r.Group == nil { // the replay stops before a membership change
		return cmp.Or(r.replayConf, &replica.Members{}).Pack(state)
	}
	return r.Group.Members().Pack(state)
}

// Stream returns the id of the replica's WAL stream.
func (r *Replica) Stream() uint64 { return uint64(r.group) }

// AppliedIndex returns the last applied entry. Unlike the Group's status, it also works in Config.OnReplay.
func (r *Replica) AppliedIndex() ids.LogIndex {
	if r.Group == nil {
		return r.Applied()
	}
	return r.Group.Status().Applied
}

// Read implements kafka.Partition.
func (r *Replica) Read(args partition.ReadArgs) (partition.ReadResult, error) {
	if !r.leads() && !r.manager.followerRead.Load() {
		r.manager.followerRead.Store(true)
	}
	if _, end := r.Files.End(); args.Offset < end {
		r.manager.cfg.Storage.beginRead()
		defer r.manager.cfg.Storage.endRead()
	}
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
	r.manager.cfg.Storage.beginRead()
	defer r.manager.cfg.Storage.endRead()
	showsAll, stable := r.ShowsAllBefore(), r.Offsets().LastStable
	o, err := r.Partition.ByTime(timestampMS)
	final := o.Offset >= 0 && o.Offset < stable // no hidden record or marker can change the result
	if err == nil && !showsAll && !final {
		err = ErrEndUnknown
	}
	return o, r.readError(err)
}

// MaxTime implements kafka.Partition.
func (r *Replica) MaxTime() (partition.TimedOffset, error) {
	if !r.ShowsAllBefore() {
		return partition.TimedOffset{}, ErrEndUnknown
	}
	r.manager.cfg.Storage.beginRead()
	defer r.manager.cfg.Storage.endRead()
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
	files := r.Files.Usage()
	return r.HotBytes() + files.DataBytes + files.SharedBytes
}

// Leader implements kafka.Partition.
func (r *Replica) Leader() (ids.NodeID, ids.LeaderEpoch) {
	role := r.Group.Role()
	return r.NodeOf(role.Leader), role.Term.Epoch()
}

// Latest implements kafka.Partition. Its high watermark includes every record that was acknowledged with acks=all, or
// shown to a consumer, before the call. With ErrEndUnknown, it returns offsets that may omit such records.
func (r *Replica) Latest(ctx context.Context) (partition.Offsets, error) {
	if err := r.CatchUp(ctx); err != nil {
		return partition.Offsets{}, err
	}
	err := r.awaitVisible(ctx)
	return r.Offsets(), err
}
