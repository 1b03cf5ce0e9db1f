package adminhttp

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// collector exports the counters of a node to Prometheus. It reads snapshots of the counters during a scrape, so it
// costs the hot path nothing.
type collector struct{ *Parts }

// Describe implements prometheus.Collector. It sends no descriptors, so each metric is declared only in Collect.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	c.collectWAL(ch)
	c.collectRaft(ch)
	c.collectKafka(ch)
	c.collectStages(ch)
	c.collectNode(ch)
	c.collectPeers(ch)
	c.collectLag(ch)
	c.collectGossip(ch)
	c.collectVariant(ch)
	c.collectGroups(ch)
	c.collectProducers(ch)
	c.collectUsage(ch)
}

func (c *collector) collectGroups(ch chan<- prometheus.Metric) {
	s := c.Groups.Stats()
	gauge(ch, "dyno_groups", "Consumer groups that this node coordinates.", s.Groups)
	gauge(ch, "dyno_group_members", "Members of the groups that this node coordinates.", s.Members)
	gauge(ch, "dyno_group_offsets", "Committed offsets that this node stores, one per group and partition.", s.Offsets)
	count(ch, "dyno_group_commits_total", "Requests to commit offsets that were answered without an error.", s.Commits)
	count(ch, "dyno_group_rebalances_total", "Completed rebalances of consumer groups.", s.Rebalances)
	count(ch, "dyno_group_expired_members_total", "Members whose session timed out.", s.Expired)
}

// metric sends one sample. The labels are given as alternating names and values.
func metric(ch chan<- prometheus.Metric, kind prometheus.ValueType, name, help string, v float64, labels ...string) {
	var names, values []string
	for i := 0; i+1 < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	ch <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, names, nil), kind, v, values...)
}

type number interface {
	~int | ~int64 | ~uint64 | ~float64
}

func count[T number](ch chan<- prometheus.Metric, name, help string, v T, labels ...string) {
	metric(ch, prometheus.CounterValue, name, help, float64(v), labels...)
}

func gauge[T number](ch chan<- prometheus.Metric, name, help string, v T, labels ...string) {
	metric(ch, prometheus.GaugeValue, name, help, float64(v), labels...)
}

func (c *collector) collectWAL(ch chan<- prometheus.Metric) {
	s := c.Storage.WAL.Stats()
	count(ch, "dyno_wal_appends_total", "Submissions that the WAL accepted.", s.Submissions)
	count(ch, "dyno_wal_records_total", "Records written to the log.", s.Records)
	count(ch, "dyno_wal_submitted_bytes_total", "Payload bytes submitted to the log.", s.PayloadBytes)
	count(ch, "dyno_wal_frame_bytes_total",
		"Bytes by which the WAL grew, including framing. A rewritten page counts once.", s.FrameBytes)
	count(ch, "dyno_wal_written_bytes_total", "Bytes written to segments, framing and padding included.",
		s.WrittenBytes)
	count(ch, "dyno_wal_zero_bytes_total", "Bytes of zeros written to prepare segments.", s.ZeroBytes)
	count(ch, "dyno_wal_allocated_bytes_total",
		"Bytes that the WAL wrote to space that was allocated but not zero-filled.", s.AllocatedBytes)
	count(ch, "dyno_wal_writes_total", "Frames that the log wrote.", s.Writes)
	count(ch, "dyno_wal_fdatasyncs_total", "fdatasync calls of the log.", s.Syncs)
	count(ch, "dyno_wal_fdatasync_seconds_total", "Time spent in fdatasync.", s.SyncTime.Seconds())
	gauge(ch, "dyno_wal_fdatasync_max_seconds", "Longest fdatasync since the start.", s.SyncMax.Seconds())
	count(ch, "dyno_wal_segments_made_total", "Segments created and zero-filled.", s.SegmentsMade)
	count(ch, "dyno_wal_segments_reused_total", "Segments recycled.", s.SegmentsReused)
	count(ch, "dyno_wal_rewritten_entries_total",
		"Entries rewritten to the end of the WAL so that a segment could be released.", s.Moved)
	count(ch, "dyno_wal_refused_total", "Submissions refused because the disk is full.", s.Refused)
	count(ch, "dyno_wal_rest_seconds_total", "Time for which the WAL delayed records because it exceeded its budget.",
		s.RestTime.Seconds())
	count(ch, "dyno_wal_queue_full_total", "Times a submitter had to wait for room in the queue.", s.QueueFull)
	gauge(ch, "dyno_wal_queue_high_bytes", "Largest size that the queue has had, in bytes.", s.QueueBytesHigh)
	gauge(ch, "dyno_wal_bytes", "Bytes of the segments that are in use.", s.SegmentBytes)
	gauge(ch, "dyno_wal_streams", "Streams in the log.", s.Streams)
	gauge(ch, "dyno_wal_full", "1 while no new segment can be created and produce is refused.",
		oneIf(c.Storage.WAL.Full()))
}

const leaderlessHelp = "Local replicas that know no leader of their partition."

func (c *collector) collectRaft(ch chan<- prometheus.Metric) {
	s := c.Raft.Stats()
	count(ch, "dyno_raft_drains_total", "Times a Raft worker emptied its mailbox.", s.Drains)
	count(ch, "dyno_raft_polls_total", "Times a worker polled its mailbox on a timer. Only experiments poll.", s.Polls)
	count(ch, "dyno_raft_appends_total", "Appends the workers submitted to the log.", s.Appends)
	count(ch, "dyno_raft_records_total", "Records that the Raft workers submitted to the log.", s.Records)
	count(ch, "dyno_raft_messages_total", "Messages sent to peers.", s.Messages)
	count(ch, "dyno_raft_proposals_total", "Proposals passed to Raft. Each carries a batch of entries.", s.Proposals)
	count(ch, "dyno_raft_proposed_entries_total", "Entries in the proposals passed to Raft.", s.Proposed)
	count(ch, "dyno_raft_reads_total", "ReadIndex attempts.", s.Reads)
	count(ch, "dyno_raft_reads_refused_total", "ReadIndex calls refused because too many are pending.", s.ReadsFull)
	count(ch, "dyno_raft_lease_reads_total", "Reads that a leader answered under its lease, without ReadIndex.",
		s.LeaseReads)
	count(ch, "dyno_raft_refused_total", "Proposals refused because a queue was full.", s.Refused+s.Overload)
	count(ch, "dyno_raft_dropped_total", "Proposals that Raft dropped.", s.Dropped)
	count(ch, "dyno_raft_snapshots_sent_total",
		"Snapshots sent to replicas that need entries which this node has deleted.", s.SentSnaps)
	count(ch, "dyno_raft_snapshots_total", "Snapshots installed on this node.", s.Snapshots)
	count(ch, "dyno_raft_no_room_total",
		"Appends from peers dropped because the disk is full. The leaders resend them.", s.NoRoom)
	count(ch, "dyno_raft_elected_total", "Elections that this node won.", s.Elected)
	count(ch, "dyno_raft_abandoned_total", "Leaderships given up because no majority of the replicas answered.",
		s.Abandoned)
	count(ch, "dyno_raft_lost_messages_total", "Messages from peers dropped because a mailbox was full.", s.Lost)
	count(ch, "dyno_raft_rejected_appends_total",
		"Appends from leaders that did not continue this node's log, so that entries were sent again.", s.Rejected)
	count(ch, "dyno_raft_send_window_waits_total", "Times a leader waited for room in a peer's send window.", s.Held)
	count(ch, "dyno_raft_unpaced_appends_total",
		"Appends of old entries that did not wait for their share of the disk, because their queue was full.",
		s.Unpaced)
	count(ch, "dyno_raft_worker_disk_reads_total",
		"Reads of entries from the disk for which all groups of a Raft worker had to wait.", s.DiskReads)
	count(ch, "dyno_raft_stray_messages_total",
		"Messages from peers dropped because their group or replica is not on this node.", s.Strays)
	gauge(ch, "dyno_raft_leaderless", leaderlessHelp, c.Raft.Health().NoLeader)
	behind := c.Raft.CatchUp()
	count(ch, "dyno_raft_catch_up_bytes_total", "Bytes of snapshots and entries sent to replicas that are further "+
		"behind than the in-memory cache.", behind.Bytes)
	count(ch, "dyno_raft_catch_up_waits_total", "Times limits.catch_up_bytes_per_second delayed a send.", behind.Waits)
	count(ch, "dyno_raft_catch_up_wait_seconds_total", "Time for which limits.catch_up_bytes_per_second delayed sends.",
		behind.Waited.Seconds())
	h := c.Raft.Health()
	gauge(ch, "dyno_raft_groups", "Raft groups on this node by role.", h.Leaders, "role", "leader")
	gauge(ch, "dyno_raft_groups", "Raft groups on this node by role.", h.Followers, "role", "follower")
	gauge(ch, "dyno_raft_groups", "Raft groups on this node by role.", h.Candidates, "role", "candidate")
	gauge(ch, "dyno_raft_groups", "Raft groups on this node by role.", h.Damaged+int(c.Replicas.DamagedCount()),
		"role", "damaged")
	c.collectRepair(ch)
	c.collectMetadataBudget(ch)
	c.collectTransactions(ch)
}

func (c *collector) collectKafka(ch chan<- prometheus.Metric) {
	s := c.Kafka.Snapshot()
	for api, n := range s.Requests {
		count(ch, "dyno_kafka_requests_total", "Requests by API.", n, "api", api)
	}
	for code, n := range s.Errors {
		count(ch, "dyno_kafka_errors_total", "Error codes returned to clients.", n, "code", strconv.Itoa(int(code)))
	}
	for why, n := range s.Closed {
		count(ch, "dyno_kafka_connections_closed_total", "Connections closed by reason.", n, "reason", why)
	}
	count(ch, "dyno_kafka_received_bytes_total", "Bytes read from clients.", s.BytesIn)
	count(ch, "dyno_kafka_sent_bytes_total", "Bytes written to clients.", s.BytesOut)
	count(ch, "dyno_kafka_socket_reads_total", "Reads of client sockets.", s.Reads)
	count(ch, "dyno_kafka_socket_writes_total", "Writes of client sockets.", s.Writes)
	count(ch, "dyno_kafka_moved_bytes_total",
		"Bytes of frames copied because they did not fit into the rest of a read buffer.", s.BytesMoved)
	count(ch, "dyno_kafka_batches_total", "Record batches handed to the log.", s.Batches)
	count(ch, "dyno_kafka_produce_timeouts_total", "Partitions answered with REQUEST_TIMED_OUT.", s.ProduceTimeouts)
	count(ch, "dyno_kafka_accepted_total", "Connections accepted.", s.Accepted)
	for limit, n := range map[string]int64{
		"connection": s.ConnectionLimitWaits, "broker": s.BrokerBytesLimitWaits, "partition": s.PartitionBytesWaits,
		"acks0": s.Acks0BytesLimitWaits, "partial_bytes": s.PartialBytesLimitWaits, "fetch": s.FetchBytesLimitWaits,
	} {
		count(ch, "dyno_kafka_limit_waits_total", "Times a limit paused a client.", n, "limit", limit)
	}
	gauge(ch, "dyno_kafka_partial_inflight_bytes", "Bytes of large requests that are only partly received.",
		s.PartialBytesInFlight)
	gauge(ch, "dyno_kafka_acks0_inflight_bytes",
		"Bytes of Produce requests with acks=0 that the log has not completed.", s.Acks0BytesInFlight)
	gauge(ch, "dyno_kafka_fetch_inflight_bytes", "Bytes of fetch replies being built or sent.", s.FetchBytesInFlight)
	count(ch, "dyno_kafka_fetch_partition_visits_total", "Partitions that fetches have checked for records.",
		s.FetchVisits)
	gauge(ch, "dyno_kafka_fetch_sessions", "Open fetch sessions.", s.FetchSessions)
	count(ch, "dyno_kafka_fetch_sessions_declined_total", "Fetch sessions declined or closed for lack of memory.",
		s.FetchSessionsDeclined)
	count(ch, "dyno_kafka_recompress_waits_total", "Compressed batches that waited to be decompressed.",
		s.RecompressWaits)
	count(ch, "dyno_kafka_refusals_forgotten_total", "Refused batches that a partition dropped from its full "+
		"history. Unknown producers may then need one more retry.", s.RefusalsForgotten)
	gauge(ch, "dyno_kafka_connections", "Open connections.", s.Connections)
	gauge(ch, "dyno_kafka_inflight_bytes", "Bytes of requests that are not answered yet.", s.BytesInFlight)
}

func (c *collector) collectNode(ch chan<- prometheus.Metric) {
	gauge(ch, "dyno_partitions", "Partition replicas on this node.", len(c.Replicas.List()))
	count(ch, "dyno_partition_duplicates_refused_total",
		"Duplicate batches refused because too many duplicates of the partition were waiting for their originals.",
		c.Replicas.ParkedFull())
	c.collectReclaim(ch)
	c.collectDisk(ch)
	count(ch, "dyno_clock_jumps_total",
		"Times the wall clock jumped by a second or more relative to the monotonic clock.", c.ClockJumps.Load())
	gauge(ch, "dyno_clock_ahead_seconds", "How far the wall clock is ahead of the median clock of all nodes.",
		c.Raft.Clock().Off.Seconds())
	count(ch, "dyno_disk_handovers_total", "Leaderships transferred because the disk is full.",
		c.Leadership.Disk.Transfers.Load())
	cache := c.Storage.Cache.Stats()
	count(ch, "dyno_store_opens_total", "Partition files opened.", cache.Opens)
	count(ch, "dyno_store_over_max_total", "Times more files were open than the limit allows.", cache.OverMax)
	gauge(ch, "dyno_store_open_files", "Partition files open now.", cache.Open)
	count(ch, "dyno_events_dropped_total", "Events lost because the listener was slow.", c.Events.Dropped())
}

func (c *collector) collectReclaim(ch chan<- prometheus.Metric) {
	moved := c.Offloader.Stats()
	retention := c.Retention.Stats()
	shared := c.Storage.Shared.Stats()
	count(ch, "dyno_moved_entries_total", "Entries copied from the log to partition files.", moved.Entries)
	count(ch, "dyno_moved_bytes_total", "Bytes copied from the log to partition files.", moved.Bytes)
	count(ch, "dyno_moved_segments_total", "Log segments emptied and released.", moved.Segments)
	count(ch, "dyno_mover_failures_total", "Rounds of the offloader that failed and will be retried.",
		c.OffloadLoop.Failures())
	count(ch, "dyno_retention_commands_total", "Retention commands replicated through Raft.", retention.Commands)
	count(ch, "dyno_retention_freed_bytes_total", "Bytes of batches deleted below the log start.", retention.FreedBytes)
	count(ch, "dyno_retention_skipped_entries_total", "Entries that expired in the log.", moved.ExpiredEntries)
	count(ch, "dyno_shared_bytes_total", "Bytes of batches offloaded from the WAL without being copied.",
		moved.SharedBytes)
	gauge(ch, "dyno_shared_segments", "Shared segments that have left the log.", shared.Segments)
	gauge(ch, "dyno_shared_space_bytes", "Disk space of shared segments.", shared.SpaceBytes)
	gauge(ch, "dyno_shared_live_bytes", "Bytes of batches in shared segments that are retained.", shared.LiveBytes)
	gauge(ch, "dyno_shared_held_bytes", "Space of shared segments that a damaged replica holds.", shared.HeldBytes)
	gauge(ch, "dyno_shared_reusable_bytes", "Space of empty segments that wait to be reused.", c.Storage.WAL.Reusable())
	const freed, help = "dyno_shared_freed_segments_total", "Shared segments that were discarded or trimmed."
	count(ch, freed, help, shared.Discarded, "how", "discarded")
	count(ch, freed, help, shared.Punched, "how", "punched")
	count(ch, freed, help, shared.Packed, "how", "packed")
	count(ch, "dyno_shared_packed_bytes_total", "Bytes copied to pack shared segments.",
		c.Storage.WAL.Stats().PackedBytes)
}

// collectVariant reports the counters of the experimental produce path, if the node runs an experiment.
func (c *collector) collectVariant(ch chan<- prometheus.Metric) {
	if !c.Experiment {
		return
	}
	s := c.Variant.Stats()
	count(ch, "dyno_experiment_requests_total", "Batches that went through the variant of an experiment.", s.Requests)
	count(ch, "dyno_experiment_nested_commits_total", "Commits in the metadata group made before a response.", s.Nested)
	count(ch, "dyno_experiment_lock_writes_total", "Times the variant's lock was taken for writing.", s.Writes)
	count(ch, "dyno_experiment_gathered_total", "Batches of requests, by the limit that completed the batch.",
		s.ByTime, "by", "time")
	count(ch, "dyno_experiment_gathered_total", "Batches of requests, by the limit that completed the batch.",
		s.ByNumber, "by", "number")
}
