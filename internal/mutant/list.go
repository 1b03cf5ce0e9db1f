package mutant

// part is the name of a package that has hooks.
type part string

const (
	wal         part = "wal"
	store       part = "store"
	replica     part = "replica"
	multiraft   part = "multiraft"
	partition   part = "partition"
	metadata    part = "metadata"
	coordinator part = "coordinator"
	kafka       part = "kafka"
	repair      part = "repair"
	hosting     part = "hosting"
	reclaim     part = "reclaim"
	txn         part = "txn"
	access      part = "access"
	iosched     part = "iosched"
	health      part = "health"
	leadership  part = "leadership"
	membership  part = "membership"
	peers       part = "peers"
	diagnosis   part = "diagnosis"
	datadir     part = "datadir"
)

// bug declares a mutant without a size.
func (p part) bug(name string) *Mutant { return p.sized(name, unsized) }

// Bugs in package wal.
var (
	NoSync         = wal.bug("no-sync")          // the flusher does not fdatasync
	NoWatermark    = wal.bug("no-watermark")     // recovery treats corruption below the watermark as a torn write
	NoDirSync      = wal.bug("no-dirsync")       // a segment's directory entry is not synced
	NoSeq          = wal.bug("no-seq")           // recovery accepts stale records in a recycled file
	FreshNoSync    = wal.bug("fresh-no-sync")    // no fdatasync after writes to unwritten space
	ZerosBehind    = wal.bug("zeros-behind")     // zero-filling overwrites records
	ShareNoDirSync = wal.bug("share-no-dirsync") // the rename of a shared segment is not synced
	ReuseShared    = wal.bug("reuse-shared")     // a shared segment is reused when it is released
	PunchTooMuch   = wal.bug("punch-too-much")   // Punch also frees the first page of a live extent
	PackNoSync     = wal.bug("pack-no-sync")     // a packed segment is not synced
	ShareTail      = wal.bug("share-tail")       // a segment is shared although no later segment has a durable frame
	OpenReuses     = wal.bug("open-reuses")      // Open recycles the files of released shared segments
	TrimInLog      = wal.bug("trim-in-log")      // a shared segment may be trimmed or discarded before its release
	PackMoves      = wal.bug("pack-moves")       // positions are not translated in a packed segment
	NoDirectory    = wal.bug("no-directory")     // each read of a sorted segment reads the blocks of all owners
	PackNoDirSync  = wal.bug("pack-no-dirsync")  // Pack removes the original before the packed file has a durable name
	KeepPacking    = wal.bug("keep-packing")     // a copy in progress survives a change of its segment
	ReuseOpen      = wal.bug("reuse-open")       // the original of a packed segment is reused while it has readers
	SkipUncovered  = wal.bug("skip-uncovered")   // a salvage skips damaged records that no catalog describes
	AnyCopy        = wal.bug("any-copy")         // Restore accepts any data as the copy of an entry
	IgnoreCatalog  = wal.bug("ignore-catalog")   // recovery accepts a log that ends before the catalog's position
	IgnoreNewest   = wal.bug("ignore-newest")    // recovery accepts a log whose newest segment is missing
)

// Bugs in package store.
var (
	NoRecheck       = store.bug("no-recheck")       // reads of shared segments do not recheck that the file exists
	ForgetUnopened  = store.bug("forget-unopened")  // Collect frees segments that an unopened log may use
	ForgetMissing   = store.bug("forget-missing")   // Collect frees segments although a log's directory is missing
	TrimIncomplete  = store.bug("trim-incomplete")  // a segment is trimmed although an index could not be read
	ForgetFailed    = store.bug("forget-failed")    // the references of a checkpoint whose sync failed are ignored
	ForgetClosed    = store.bug("forget-closed")    // the references of a closed log are ignored
	CollectInLog    = store.bug("collect-in-log")   // Collect does not wait until the WAL has released a segment
	EarlyView       = store.bug("early-view")       // references are dropped before the checkpoint is durable
	NoBound         = store.bug("no-bound")         // only Collect(true) frees the space of deleted batches
	RepairAnyCopy   = store.bug("repair-any-copy")  // Repair accepts any data as the copy of a batch
	RepairNoSync    = store.bug("repair-no-sync")   // Repair does not sync the data file
	ReplaceUnmarked = store.bug("replace-unmarked") // Replace swaps the files without its markers
	HollowNoSync    = store.bug("hollow-no-sync")   // Hollow frees batches before its new index is durable

	RewriteNoDirSync = store.bug("rewrite-no-dir-sync") // the name of a new index is not synced
	OpenNoDirSync    = store.bug("open-no-dir-sync")    // Open trusts the name of a new index without a sync
	KeepCheckpoints  = store.bug("keep-checkpoints")    // an index keeps all replaced checkpoints
	KeepExpired      = store.bug("keep-expired")        // only whole files expire
	NeverMerge       = store.bug("never-merge")         // the remains of old segments are never merged
	NoBackPressure   = store.bug("no-back-pressure")    // dead space never slows the producers
)

// Bugs in package replica.
var (
	EarlyAck        = replica.bug("early-ack")         // WaitCommit succeeds once the leader alone has stored the entry
	NoVote          = replica.bug("no-vote")           // the vote is not persisted
	IndexOnly       = replica.bug("index-only")        // waiters stay queued after the term of their entry has ended
	ReuseRead       = replica.bug("reuse-read")        // all ReadIndex attempts use the same context
	EarlyLead       = replica.bug("early-lead")        // Lead is called before the term's first entry is applied
	SnapHigh        = replica.bug("snap-high")         // a snapshot's index is one too high
	LearnerVotes    = replica.bug("learner-votes")     // a new learner is added as a voter
	QuietLag        = replica.bug("quiet-lag")         // a group stops its heartbeats while a member lacks entries
	CopiesSent      = replica.bug("copies-sent")       // an entry counts as durable on a peer as soon as it is sent
	FewCopies       = replica.bug("few-copies")        // Proposal.Copies is ignored
	OneSite         = replica.bug("one-site")          // committed entries are visible regardless of Sites.Min
	NoRemovalNotice = replica.bug("no-removal-notice") // a removed member does not report that its removal is committed
	LongLease       = replica.bug("long-lease")        // a lease lasts longer than the voters' promises not to vote
	LeaseKept       = replica.bug("lease-kept")        // a leader keeps its lease during a leadership transfer
	VoteInLease     = replica.bug("vote-in-lease")     // voters vote although they promised not to
	KeepSuffix      = replica.bug("keep-suffix")       // the disk keeps entries that conflict with the leader's log
)

// Bugs in package multiraft.
var (
	KeepBuffers  = multiraft.bug("keep-buffers")  // cached entries keep any number of read buffers alive
	EarlyPromote = multiraft.bug("early-promote") // a learner is promoted before it has caught up
)

// Bugs in package partition.
var (
	KeepProducers   = partition.bug("keep-producers")   // rolled-back batches stay in the producer state
	EmptyRestore    = partition.bug("empty-restore")    // a snapshot is restored without its state
	RestoreAnywhere = partition.bug("restore-anywhere") // a restored batch is accepted regardless of its base offset
	ZombieWrites    = partition.bug("zombie-writes")    // a batch of an older producer epoch is accepted
	Unverified      = partition.bug("unverified")       // a batch is accepted although its transaction has ended
	LateMarker      = partition.bug("late-marker")      // a repeated marker ends the producer's next transaction
	ShowAborted     = partition.bug("show-aborted")     // aborted transactions are not listed
	ShowOpen        = partition.bug("show-open")        // the last stable offset ignores open transactions
	CleanOpen       = partition.bug("clean-open")       // compaction passes the last stable offset
	CleanAborted    = partition.bug("clean-aborted")    // compaction keeps aborted records
	DropTombstones  = partition.bug("drop-tombstones")  // compaction removes tombstones at once
	KeepDeleted     = partition.bug("keep-deleted")     // a deleted key keeps a value in a piece with little garbage
	ForgetGarbage   = partition.bug("forget-garbage")   // a step writes no mask
	WidenRound      = partition.bug("widen-round")      // a resumed round maps keys beyond its target
	RestartRound    = partition.bug("restart-round")    // a resumed round begins at the log start again
	NoRest          = partition.bug("no-rest")          // old timestamps make a round due at any time
	ServeHollow     = partition.bug("serve-hollow")     // a lagging replica serves a hollow entry as an empty entry
	FreeOriginals   = partition.bug("free-originals")   // original batches count as obsolete below the horizon
	LazyAborted     = partition.bug("lazy-aborted")     // transactional batches stay original batches
	SketchForgets   = partition.bug("sketch-forgets")   // a unit that is not read again has no garbage
	SketchDeleted   = partition.bug("sketch-deleted")   // a unit is not read again although it may hold deleted keys
)

// Bugs in package metadata.
var (
	ForgetLevel = metadata.bug("forget-level") // snapshots lack the cluster level
	RemoveFull  = metadata.bug("remove-full")  // a node is removed although it holds replicas
	FirstMove   = metadata.bug("first-move")   // only the first move of a Reassign record is applied
	RestoreOpen = metadata.bug("restore-open") // a topic that is being restored serves all clients
)

// Bugs in package coordinator.
var (
	EarlyCommit     = coordinator.bug("early-commit")     // an offset commit is acknowledged before it is in the log
	Unread          = coordinator.bug("unread")           // a new coordinator does not load the log
	Zombies         = coordinator.bug("zombies")          // offset commits from an old generation are accepted
	EarlyGrant      = coordinator.bug("early-grant")      // a member gets a partition before its owner has released it
	LeftOut         = coordinator.bug("left-out")         // the last partition is not assigned to any member
	AbortedOffsets  = coordinator.bug("aborted-offsets")  // the offsets of an aborted transaction are committed
	UnstableOffsets = coordinator.bug("unstable-offsets") // an offset fetch does not wait for open transactions
)

// Bugs in package health.
var (
	DropRelayed      = health.bug("drop-relayed")      // a node does not relay for two nodes whose link is broken
	NeverOutdated    = health.bug("never-outdated")    // a node that is cut off believes that it is current
	NoDamping        = health.bug("no-damping")        // a node that was unreachable is trusted at once
	AbsoluteSlowness = health.bug("absolute-slowness") // node 1 does not compare its disk with the other disks
	NeverRecovers    = health.bug("never-recovers")    // a slow node stays slow
	BlindReturn      = health.bug("blind-return")      // leaderships return to a node that loses large messages
)

// Bugs in package leadership.
var (
	NoHandOver  = leadership.bug("no-hand-over") // a slow node keeps its leaderships
	KeepStalled = leadership.bug("keep-stalled") // a leader that cannot commit keeps leading
)

// Bugs in how a node meets other nodes, and in what it says of them.
var (
	TrustNodeID   = membership.bug("trust-node-id") // a new directory may take the id of any node that stops
	SilentWait    = peers.bug("silent-wait")        // a waiting node does not say why it reaches no other node
	SilentRefusal = peers.bug("silent-refusal")     // a node does not log why it refuses a connection
	InlineLookup  = peers.bug("inline-lookup")      // a name lookup ends with its attempt to connect
	HideNotReady  = diagnosis.bug("hide-not-ready") // the status ignores /readyz
)

// Bugs in package repair.
var (
	DropUnproven    = repair.bug("drop-unproven")    // a damaged entry is dropped although it may be committed
	NoScrub         = repair.bug("no-scrub")         // the scrub reads nothing
	UncheckedShrink = repair.bug("unchecked-shrink") // a move deletes replicas before the leader's is read and repaired
)

// Bugs in package hosting.
var (
	OpenUnrepaired = hosting.bug("open-unrepaired") // a replica opens although it has lost entries
	StaleEnd       = hosting.bug("stale-end")       // a new leader reports an unconfirmed end offset
)

// Bugs in package reclaim.
var (
	EarlyCut          = reclaim.bug("early-cut")           // entries are cut from the WAL before their checkpoint
	NotShared         = reclaim.bug("not-shared")          // references point into a segment that was not shared
	SkipLive          = reclaim.bug("skip-live")           // records are skipped although they have not expired
	StaleGeneration   = reclaim.bug("stale-generation")    // compaction deletes files without saving the state
	NoCleaningReserve = reclaim.bug("no-cleaning-reserve") // the WAL holds nothing back for compaction
	NeverMove         = reclaim.bug("never-move")          // records stay, however many hollow entries follow them
	NeverThrottle     = reclaim.bug("never-throttle")      // compaction never slows the producers
	UnboundedPeak     = reclaim.bug("unbounded-peak")      // only the disk's size limits what compaction leaves
	NoAdoption        = reclaim.bug("no-adoption")         // a full follower frees only what it knows to be obsolete
	NoIndexBudget     = reclaim.bug("no-index-budget")     // only the WAL's size makes the offloader work
	NoIndexThrottle   = reclaim.bug("no-index-throttle")   // producers add entries however far the offloader is behind
	NoReplayOffload   = reclaim.bug("no-replay-offload")   // a start holds all entries of the WAL in memory at once
	KeepShared        = reclaim.bug("keep-shared")         // shared segments are not erased
	ForgetErasure     = reclaim.bug("forget-erasure")      // a restart forgets that an erasure is due
)

// Bugs in package txn.
var (
	NoFencing     = txn.bug("no-fencing")     // a producer with an old epoch is accepted
	EarlyAnswer   = txn.bug("early-answer")   // a request succeeds although its record was not committed
	EarlyMarkers  = txn.bug("early-markers")  // markers are written before the decision is committed
	ForgetMarkers = txn.bug("forget-markers") // a new coordinator does not write the markers of an earlier decision
	NoTimeout     = txn.bug("no-timeout")     // a transaction never times out
)

// Bugs in package access.
var (
	IgnoreDeny   = access.bug("ignore-deny")   // an ACL that allows overrides an ACL that denies
	AnyHost      = access.bug("any-host")      // an ACL for one host applies to all hosts
	KeepRemoved  = access.bug("keep-removed")  // a removed ACL still applies
	OnlyAudit    = access.bug("only-audit")    // a denied request is logged, but served
	KeepSession  = access.bug("keep-session")  // the session of a deleted user stays valid
	AnyPassword  = access.bug("any-password")  // PLAIN and the admin port accept a wrong password
	AnyProof     = access.bug("any-proof")     // SCRAM accepts a wrong proof
	FirstReturns = access.bug("first-returns") // the user from dyno format comes back after its deletion
	GoSubject    = access.bug("go-subject")    // a certificate lacks the name that Kafka gives it
	LaterRule    = access.bug("later-rule")    // a certificate also gets the name from a later principal rule
	SilentChange = access.bug("silent-change") // changes of users, ACLs and quotas are not logged
	NoThrottle   = access.bug("no-throttle")   // bytes do not count against a quota
)

// These mutants make a node's resources follow its history. The check of age must detect them.
var (
	KeepEnded     = txn.bug("keep-ended")       // an ended transaction stays in the list of open transactions
	KeepGoroutine = kafka.bug("keep-goroutine") // each connection leaves a goroutine behind
	KeepOpen      = datadir.bug("keep-open")    // WriteFile does not close its file
	KeepFiles     = store.bug("keep-files")     // the files of a deleted replica stay
	NoBudget      = reclaim.bug("no-budget")    // the offloader ignores the WAL's budget
)

// These mutants only waste time or resources. The performance gate must detect them.
var (
	TwoSyncs       = wal.bug("two-syncs")                 // each fdatasync is called twice
	TwoWrites      = wal.bug("two-writes")                // a frame takes two writes, unless writing overlaps encoding
	LockedSync     = wal.bug("locked-sync")               // Submit blocks while a sync is running
	NoPacing       = iosched.bug("no-pacing")             // all disk I/O is admitted at once
	OneByOne       = replica.bug("one-by-one")            // each proposal gets its own message
	MoreState      = replica.bug("more-state")            // redundant hard state records add 3% to the bytes per entry
	Linger         = multiraft.sized("linger", nanos)     // the worker sleeps to collect more proposals into a batch
	Allocate       = partition.bug("allocate")            // Stamp makes one extra allocation per batch
	Leak           = partition.bug("leak")                // every batch that Stamp accepts is leaked
	Drip           = partition.bug("drip")                // 1 KiB is leaked per 1,000 records
	CopyReads      = partition.sized("copy-reads", times) // every batch that is read is copied, once by default
	SpinBatch      = kafka.sized("spin-batch", cpuNanos)  // each produced batch takes extra CPU time
	SpinRecord     = kafka.sized("spin-record", cpuNanos) // each produced record takes extra CPU time
	Delay          = kafka.sized("delay", nanos)          // one Produce request in a hundred is delayed
	AppendAllocate = hosting.bug("append-allocate")       // Replica.Append makes one more allocation
	ThreeReads     = reclaim.bug("three-reads")           // each segment is read two more times
)
