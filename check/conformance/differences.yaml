# The deliberate differences between Apache Kafka and dyno. docs/kafka.md shows this list as a table.
#
# Add a difference only if no tested client notices it; otherwise fix dyno. "seen" lists the mismatches that a
# difference explains: differences.go describes the patterns. A scripted step, marked with "!", must show each pattern.
# A pattern names the request that causes the difference, and the answers of both systems. Random steps have the option
# "brief", and list their fields in alphabetical order.

- what: share groups and streams groups
  kafka: a preview, off by default
  dyno: missing, with their APIs and group configs
  reason: not built yet
  seen:
    - field: ApiVersions v\d ApiKeys/\w*Share\w*:.* dyno null
    - field: DescribeConfigs .*/Configs/(share|streams)\..* dyno null

- what: metadata
  kafka: a quorum of controllers, with feature versions
  dyno: >-
    every node takes part; the only feature is `transaction.version`, and DescribeQuorum, AddRaftVoter,
    RemoveRaftVoter, UnregisterBroker and UpdateFeatures are not advertised
  reason: '`dyno cluster` manages nodes and the cluster level'
  seen:
    - field: ApiVersions v\d ApiKeys/(DescribeQuorum|\w+RaftVoter|UnregisterBroker|UpdateFeatures):.* dyno null
    - field: ApiVersions v\d (Finalized|Supported)Features/(eligible\.leader\.replicas|group|kraft|metadata|share)\.version:.* dyno null
    - field: 'ApiVersions v3 SupportedFeatures: Kafka \{metadata\.version: \{[^}]*\}\}, dyno null'

- what: client metrics
  kafka: subscriptions to client metrics
  dyno: ListConfigResources is not advertised
  reason: a node collects no client metrics
  seen:
    - field: ApiVersions v\d ApiKeys/ListConfigResources:.* dyno null

- what: '`cleanup.policy`'
  kafka: delete, compact, both or neither
  dyno: delete, compact or both
  reason: an empty list must not turn off retention by accident; `retention.ms=-1` keeps all records
  seen:
    - step: '^config cleanup\.policy|Name: cleanup\.policy, (Op: 3|(Op: \d, )?Value: " ?")'
      field: \w+ v\d (Topics/\$t4|Resources/\$\w+)/ErrorCode. Kafka NONE, dyno INVALID_CONFIG

- what: '`acks=all`'
  kafka: all in-sync replicas have the record, perhaps only in memory
  dyno: a majority has synced the record to disk
  reason: an acknowledged record survives a power cut

- what: '`acks=1`'
  kafka: the leader has the record in memory
  dyno: the leader has synced the record to disk
  reason: one sync serves all partitions, so it is cheap

- what: '`min.insync.replicas`'
  kafka: 1 by default, and stored as a cluster-wide config
  dyno: the majority by default; a smaller value changes nothing
  reason: Raft commits on a majority
  seen:
    - field: DescribeConfigs .*/min.insync.replicas/(Source. Kafka 3, dyno 4|ConfigSynonyms/min.insync.replicas.*)

- what: unclean leader election
  kafka: can be allowed
  dyno: never happens; the value `true` is refused
  reason: a leader must have all acknowledged records
  seen:
    - step: ^config unclean\.leader\.election\.enable
      field: CreateTopics v\d Topics/\$t3/ErrorCode. Kafka NONE, dyno INVALID_CONFIG

- what: a leader that is not the preferred replica
  kafka: yields within 5 minutes
  dyno: yields within seconds, so ElectLeaders may report ELECTION_NOT_NEEDED
  reason: the load is balanced again before a rolling restart stops the next node

- what: DeleteRecords with a timeout below 30 s; JoinGroup with a rebalance timeout below 1 s
  kafka: deletes the records, but may report REQUEST_TIMED_OUT; may remove the member before its SyncGroup arrives
  dyno: waits up to 30 s for the followers; waits 1 s for SyncGroup
  reason: the request takes effect, and the client learns the outcome

- what: retention by time
  kafka: follows the leader's clock
  dyno: follows a clock that a majority of the nodes agrees on
  reason: one wrong clock must not delete records

- what: records without a timestamp
  kafka: expire by their file's modification time
  dyno: expire by when the leader first saw the last record of their file; a restart or a new leader resets that time
  reason: replicas do not agree on modification times

- what: overload
  kafka: a throttle time
  dyno: NOT_ENOUGH_REPLICAS, after which clients back off and retry
  reason: a throttle time needs an accepted request

- what: reading from the nearest replica
  kafka: needs `replica.selector.class`
  dyno: always on, for consumers that name their rack
  reason: it needs no plugin

- what: size of a request
  kafka: 100 MiB
  dyno: >-
    2 MiB and 200,000 list elements, except Produce (100 MiB), JoinGroup and SyncGroup (16 MiB); the node closes the
    connection of a larger request
  reason: a decoded request takes many times its size in memory

- what: size limits
  kafka: a batch must fit into `segment.bytes`; a request creates 10,000 partitions at most (POLICY_VIOLATION)
  dyno: a batch has 32 MiB at most, whatever `segment.bytes` is; too many partitions are INVALID_PARTITIONS
  reason: batches go through the shared log
  seen:
    - step: ^config max\.message\.bytes # The small log of the test lowers the limit.
      field: CreateTopics v\d Topics/\$t[34]/ErrorCode. Kafka NONE, dyno INVALID_CONFIG
    - step: 'ValueBytes: 2000000'
      field: Produce .*ErrorCode. Kafka RECORD_LIST_TOO_LARGE, dyno NONE
    - step: 'NumPartitions: \d{5}'
      field: CreateTopics .*ErrorCode. Kafka POLICY_VIOLATION, dyno (INVALID_\w+|TOPIC_ALREADY_EXISTS)

- what: a repeated batch of an idempotent producer
  kafka: the response has the batch's timestamp as its append time
  dyno: the response has no append time unless the topic stamps one
  reason: the first response has none either
  seen:
    - after: 'Produce.*Producer: \$'
      step: 'Producer: \$'
      field: Produce .*/LogAppendTime. Kafka (\$time\+\d+|later), dyno null

- what: a new idempotent producer begins with a sequence number above 0
  kafka: accepted; OUT_OF_ORDER_SEQUENCE_NUMBER with version 2 of the transaction protocol
  dyno: >-
    in a partition that never held a record, NOT_ENOUGH_REPLICAS, and the retry is accepted; if an earlier batch was
    refused, its retriable error or OUT_OF_ORDER_SEQUENCE_NUMBER until that batch is resent
  reason: a retry of the earlier batch must keep its place in the order
  seen:
    - step: 'Producer: \$.*Sequence: [1-9]'
      field: Produce .*ErrorCode. Kafka NONE, dyno (NOT_ENOUGH_REPLICAS|OUT_OF_ORDER_SEQUENCE_NUMBER)
    - step: 'Attributes: 16.*Producer: \$.*Sequence: [1-9]'
      field: Produce v1[2-9] .*ErrorCode. Kafka OUT_OF_ORDER_SEQUENCE_NUMBER, dyno NOT_ENOUGH_REPLICAS

- what: '`acks=1` in a transaction'
  kafka: the response waits for the leader only
  dyno: the response waits as with `acks=all`
  reason: a transaction must not commit with a batch that an election can lose

- what: a request arrives while the markers of the previous transaction are written
  kafka: CONCURRENT_TRANSACTIONS
  dyno: the request waits for up to 2 s; a retry of EndTxn succeeds at once
  reason: it saves the client a backoff
  seen:
    - after: 'Attributes: 16|Add\w+ToTxn|TxnOffsetCommit'
      field: InitProducerID v\d ErrorCode. Kafka CONCURRENT_TRANSACTIONS, dyno NONE

- what: InitProducerId names the epoch of a transaction whose end has raised the epoch
  kafka: returns the epoch of the markers
  dyno: returns the next epoch
  reason: only a repeated InitProducerId gets an epoch that was used before
  seen:
    - step: '^InitProducerID.*ProducerEpoch: '
      field: InitProducerID v\d ProducerEpoch. Kafka (1, dyno 2|3, dyno 4)

- what: EndTxn 5 commits a transaction that has timed out
  kafka: INVALID_TXN_STATE
  dyno: PRODUCER_FENCED, as in older versions
  reason: applications already handle this error, and restart their producer
  seen:
    - after: until=CompleteAbort
      field: EndTxn v5 ErrorCode. Kafka INVALID_TXN_STATE, dyno PRODUCER_FENCED

- what: EndTxn 5 names the previous epoch after a transaction of the old protocol
  kafka: treats the request as a retry, and reports the outcome of the newer producer's transaction
  dyno: PRODUCER_FENCED
  reason: a fenced producer must not be told that its transaction has committed
  seen:
    - after: EndTxn v[0-4]
      step: 'ProducerEpoch: \$\w+\.epoch-1'
      field: EndTxn v5 ErrorCode. Kafka (NONE|INVALID_TXN_STATE), dyno PRODUCER_FENCED

- what: a copy of a batch arrives after its transaction has ended
  kafka: refuses the copy, and then refuses the producer's next batch with OUT_OF_ORDER_SEQUENCE_NUMBER
  dyno: refuses only the copy
  reason: the next batch is in sequence
  seen:
    - after: 'EndTxn v4.*\nProduce.*Sequence: 0'
      field: Produce v\d+ .*ErrorCode. Kafka OUT_OF_ORDER_SEQUENCE_NUMBER, dyno NONE

- what: a plain offset commit follows the offset of an open transaction
  kafka: RequireStable gets UNSTABLE_OFFSET_COMMIT until the transaction ends
  dyno: RequireStable gets the later offset at once
  reason: the later offset wins in both systems, whatever the outcome of the transaction
  seen:
    - after: 'TxnOffsetCommit(?s:.*)\bOffsetCommit'
      field: OffsetFetch .*ErrorCode. Kafka UNSTABLE_OFFSET_COMMIT, dyno NONE

- what: a transactional batch without a producer id; TxnOffsetCommit with a wrong transactional id
  kafka: accepts the batch; checks the id only for the first offsets of a transaction (INVALID_REQUEST if it is empty)
  dyno: INVALID_RECORD for the batch; always INVALID_PRODUCER_ID_MAPPING for the id
  reason: every transactional write must belong to a transaction that a marker will end
  seen:
    - step: 'Attributes: 16.*Producer: -1'
      field: Produce .*ErrorCode. Kafka NONE, dyno INVALID_RECORD
    - step: 'TransactionalID: (""|\$xunknown)'
      field: TxnOffsetCommit .*ErrorCode. Kafka (NONE|INVALID_REQUEST), dyno INVALID_PRODUCER_ID_MAPPING

- what: the requests that brokers send for transactions
  kafka: AddPartitionsToTxn 4 and 5 verify a batch; WriteTxnMarkers writes any marker
  dyno: AddPartitionsToTxn ends at version 3; WriteTxnMarkers only aborts an open transaction, for `kafka-transactions`
  reason: nodes use the peer port, and only the coordinator may commit a transaction
  seen:
    - field: ApiVersions v\d ApiKeys/AddPartitionsToTxn/MaxVersion. Kafka 5, dyno 3
    - step: 'Committed: true'
      field: WriteTxnMarkers .*ErrorCode. Kafka \w+, dyno INVALID_REQUEST
    - after: '^topic.*\n(InitProducerID.*\n)*$'
      field: WriteTxnMarkers .*ErrorCode. Kafka NONE, dyno INVALID_PRODUCER_EPOCH

- what: a producer commits after `kafka-transactions abort` has aborted its transaction in one partition
  kafka: the transaction commits in the other partitions
  dyno: the transaction aborts in all partitions, and the producer is fenced
  reason: a transaction must not commit in part
  seen:
    - after: 'Produce.*Attributes: 16(?s:.*)WriteTxnMarkers'
      step: 'Commit: true'
      field: EndTxn (v[2-5] ErrorCode. Kafka NONE, dyno PRODUCER_FENCED|v[01] ErrorCode. Kafka NONE, dyno INVALID_PRODUCER_EPOCH)

- what: a compressed batch with gaps in its offsets
  kafka: renumbers the records if the topic has another codec
  dyno: INVALID_RECORD
  reason: no tested producer writes such a batch
  seen:
    - step: 'Gap: -?1'
      field: Produce .*ErrorCode. Kafka NONE, dyno INVALID_RECORD

- what: a topic that Metadata creates
  kafka: the first response is UNKNOWN_TOPIC_OR_PARTITION
  dyno: the first response has the partitions
  reason: it saves the client a retry; two tests of kafka-go expect the error
  seen:
    - step: 'AllowAutoTopicCreation: true'
      field: Metadata .*ErrorCode. Kafka UNKNOWN_TOPIC_OR_PARTITION, dyno NONE
    - field: Metadata v[0-3] .*ErrorCode. Kafka UNKNOWN_TOPIC_OR_PARTITION, dyno NONE

- what: the topic name `__cluster_metadata`
  kafka: reserved
  dyno: free
  reason: the metadata is not a topic
  seen:
    - field: CreateTopics v\d Topics/__cluster_metadata/ErrorCode. Kafka INVALID_REQUEST, dyno (NONE|INVALID_\w+|TOPIC_ALREADY_EXISTS)

- what: the topics `__consumer_offsets` and `__transaction_state`
  kafka: can be deleted, and accept any `cleanup.policy`
  dyno: >-
    a deletion is POLICY_VIOLATION unless [`internal.topic.delete.enable`](transactions.md#operation) is true;
    `__transaction_state` must stay compacted
  reason: a deletion loses committed offsets and tears transactions

- what: the number of groups, members, offsets and transactional ids
  kafka: limited only by the heap
  dyno: limited by [memory budgets](guarantees.md)
  reason: a node must be able to load everything that the cluster has accepted

- what: config keys
  kafka: a broker accepts unknown keys; `num.partitions`, `default.replication.factor` and `auto.create.topics.enable` are read-only
  dyno: unknown keys are refused; those three can change at run time; [configs.md](configs.md) has dyno's own keys
  reason: a misspelled key must not pass silently
  seen:
    - field: DescribeConfigs .*/(num.partitions|default.replication.factor|auto.create.topics.enable)/ReadOnly. Kafka true, dyno null
    - step: 'ResourceType: 4.*(num\.partitions|unknown\.key)'
      field: IncrementalAlterConfigs .*ErrorCode. Kafka (INVALID_REQUEST, dyno NONE|NONE, dyno INVALID_REQUEST)
    - field: DescribeConfigs .*/Configs/(min.insync.sites|restore.source). Kafka null, dyno \{.*\}
    - field: DescribeConfigs .*/((retention|segment).ms/ConfigSynonyms|ConfigSynonyms/log.(retention|roll).ms). Kafka null, dyno \{.*Source. 5, Value. 604800000\}+

- what: the synonym of a group's config that has its default value
  kafka: has the name of the group config
  dyno: has the name of the broker config, which begins with `group.`
  reason: the synonym names the config that changes the default
  seen:
    - field: 'DescribeConfigs .*/ConfigSynonyms/(consumer\.\S+ Kafka \{Source: 5, Value: \d+\}, dyno null|group\.consumer\.\S+ Kafka null, dyno \{Source: 5, Value: \d+\})'

- what: timeouts in the configs of a group
  kafka: a session from 45 to 60 s, a heartbeat from 5 to 15 s
  dyno: a session from 1 s and a heartbeat from 0.1 s, both up to 30 minutes
  reason: there are no broker configs for these bounds
  seen:
    - step: '"44999"|brief.*consumer\.(session\.timeout|heartbeat\.interval)\.ms'
      field: \w*AlterConfigs .*ErrorCode. Kafka INVALID_CONFIG, dyno NONE

- what: a committed offset, read again
  kafka: may be older for a moment after a failover
  dyno: never goes back
  reason: the coordinator confirms that it still leads

- what: the delay of an offset commit
  kafka: 5 ms, to batch commits
  dyno: none; up to 10 ms while more than 32 commits of a node are in flight
  reason: a single commit need not wait

- what: the first rebalance of an empty group
  kafka: waits 3 s for more members
  dyno: waits 1 s (`group.initial.rebalance.delay.ms`)
  reason: consumers start sooner

- what: a static classic member restarts
  kafka: the member keeps its old client id, and its old assignment even if it reads other topics
  dyno: the member has its new client id, and the group rebalances if it reads other topics
  reason: otherwise nobody reads the new topics
  seen:
    - after: 'JoinGroup.*InstanceID: [^n]'
      step: 'JoinGroup.*InstanceID: [^n].*Topics: (null|\[\]|\[\$t[^\]])'
      field: JoinGroup v\d (Generation. Kafka (1, dyno 2|2, dyno 3)|SkipAssignment. Kafka true, dyno null|LeaderID. Kafka \S+, dyno \$\w|Members. Kafka null, dyno \{.*|Connection. Kafka \{Generation.*, dyno \{Connection. waits\})
    - after: '(?s)JoinGroup.*InstanceID: [^n].*JoinGroup.*InstanceID: [^n]'
      field: DescribeGroups .*/ClientID. Kafka [a-d], dyno [a-d]

- what: the last member of the consumer protocol is static and restarts with the classic protocol
  kafka: the group continues without a leader
  dyno: the group rebalances
  reason: only a leader notices new partitions
  seen:
    - after: 'ConsumerGroupHeartbeat.*InstanceID: one(?s:.*)JoinGroup.*InstanceID: one'
      field: (SyncGroup|Heartbeat) v\d ErrorCode. Kafka NONE, dyno REBALANCE_IN_PROGRESS
    - after: 'ConsumerGroupHeartbeat.*InstanceID: one(?s:.*)JoinGroup.*InstanceID: one'
      field: (Describe|List)Groups v\d Groups/\$g/(Group)?State. Kafka Stable, dyno PreparingRebalance
    - after: 'ConsumerGroupHeartbeat.*InstanceID: one(?s:.*)JoinGroup.*InstanceID: one'
      field: DescribeGroups v\d Groups/\$g/(Protocol. Kafka range|Members/\$\w/ProtocolMetadata. Kafka \{.*\}), dyno null

- what: a consumer that was evicted, and whose group is gone or classic by now
  kafka: GROUP_ID_NOT_FOUND
  dyno: UNKNOWN_MEMBER_ID
  reason: the consumer joins again instead of failing
  seen:
    - field: ConsumerGroupHeartbeat v\d ErrorCode. Kafka GROUP_ID_NOT_FOUND, dyno UNKNOWN_MEMBER_ID

- what: a classic client asks an empty consumer group for a member id
  kafka: the group becomes classic at once
  dyno: the group becomes classic when the client has joined
  reason: a client that never joins leaves the group as it was
  seen:
    - after: 'ConsumerGroupHeartbeat(?s:.*)(MemberEpoch: -1|LeaveGroup)(?s:.*)JoinGroup (v[4-9] |\{)'
      field: ListGroups v\d Groups/\$g/(GroupType. Kafka classic|ProtocolType. Kafka null), dyno consumer
    - after: 'ConsumerGroupHeartbeat(?s:.*)(MemberEpoch: -1|LeaveGroup)(?s:.*)JoinGroup (v[4-9] |\{)'
      step: 'TypesFilter'
      field: 'ListGroups v5 Groups: Kafka null, dyno \{\$g: \{GroupState: Empty, GroupType: consumer, ProtocolType: consumer\}\}'
    - after: 'ConsumerGroupHeartbeat(?s:.*)(MemberEpoch: -1|LeaveGroup)(?s:.*)JoinGroup (v[4-9] |\{)'
      field: DescribeGroups v\d Groups/\$g/(ErrorCode. Kafka NONE, dyno GROUP_ID_NOT_FOUND|State. Kafka Empty, dyno Dead)
    - after: 'ConsumerGroupHeartbeat(?s:.*)(MemberEpoch: -1|LeaveGroup)(?s:.*)JoinGroup (v[4-9] |\{)'
      field: ConsumerGroupDescribe v\d Groups/\$g/ErrorCode. Kafka GROUP_ID_NOT_FOUND, dyno NONE
    - after: 'ConsumerGroupHeartbeat(?s:.*)(MemberEpoch: -1|LeaveGroup)(?s:.*)JoinGroup (v[4-9] |\{)'
      step: 'MemberEpoch: 0'
      field: ConsumerGroupHeartbeat v\d MemberEpoch. Kafka 1, dyno [3-5]

- what: a subscription by regular expression
  kafka: the first heartbeat gets no partitions, because the expression is resolved in the background
  dyno: the first heartbeat gets the partitions
  reason: the coordinator already knows all topics
  seen:
    - step: 'SubscribedTopicRegex: [$_]'
      field: ConsumerGroupHeartbeat v\d Assignment/Topics. Kafka null, dyno \{.*\}

- what: a fenced consumer joins again with its member id
  kafka: may be fenced again, until its session ends
  dyno: joins at once
  reason: KIP-848 tells a fenced member to do this
  seen:
    - step: 'MemberEpoch: 0'
      field: ConsumerGroupHeartbeat v\d ErrorCode. Kafka FENCED_MEMBER_EPOCH, dyno NONE

- what: a consumer may have missed its assignment
  kafka: repeats the assignment only for a heartbeat with all fields
  dyno: also repeats it for a heartbeat in the previous epoch, after an error, and after a coordinator move
  reason: otherwise a client that omits fields would not read its new partitions
  seen:
    - step: brief|epoch-1
      field: ConsumerGroupHeartbeat v\d Assignment. Kafka null, dyno \{.*\}

- what: the operation ClusterAction
  kafka: allows the requests of replicas, and a Fetch with a replica id needs it
  dyno: allows nothing; a Fetch with a replica id needs Read, as any other Fetch does
  reason: nodes replicate over the peer port
  seen:
    - after: 'allow other ClusterAction cluster'
      step: '^part: Fetch v12 \{ReplicaID: 2'
      field: Fetch .*ErrorCode. Kafka TOPIC_AUTHORIZATION_FAILED, dyno NONE
    - after: 'allow other ClusterAction cluster'
      step: '^other: (Fetch v12 \{ReplicaID: 2|OffsetForLeaderEpoch)'
      field: \w+ .*ErrorCode. Kafka (NONE|NOT_LEADER_FOR_PARTITION), dyno TOPIC_AUTHORIZATION_FAILED

- what: limits of ACLs and users
  kafka: accepts an empty host or salt, a name of any length, and the operation TwoPhaseCommit
  dyno: refuses these; a name has 1,024 bytes at most
  reason: every node keeps all ACLs and users in memory, and two-phase commit (KIP-939) is not supported
  seen:
    - step: 'Host: "".*\$long1025.*Operation: 15'
      field: CreateACLs v\d Results/\d/ErrorCode. Kafka NONE, dyno INVALID_REQUEST
    - step: 'Salt: ""'
      field: AlterUserSCRAMCredentials .*ErrorCode. Kafka NONE, dyno UNACCEPTABLE_CREDENTIAL

- what: the user names `ANONYMOUS` and `*`
  kafka: accepted
  dyno: refused
  reason: they have a special meaning in ACLs
  seen:
    - field: AlterUserSCRAMCredentials v\d Results/(ANONYMOUS|\*)/ErrorCode. Kafka NONE, dyno (UNACCEPTABLE_CREDENTIAL|RESOURCE_NOT_FOUND)

- what: a user is deleted
  kafka: the user's open connections keep working
  dyno: the user's sessions end
  reason: deleting a user must lock the user out

- what: passwords for PLAIN
  kafka: are listed in the broker's JAAS configuration
  dyno: are checked against the user's SCRAM credential
  reason: no password is stored

- what: a request out of order during a SASL login
  kafka: closes the connection; reports ILLEGAL_SASL_STATE first if the handshake is over
  dyno: >-
    always answers ApiVersions; reports ILLEGAL_SASL_STATE only for the two SASL requests, and closes the connection
  reason: a client that has not logged in reaches the code of only three APIs
  seen:
    - step: '^raw: Metadata'
      field: 'Metadata v\d+ Connection: Kafka \{ErrorCode: ILLEGAL_SASL_STATE\}, dyno \{Connection: closed\}'
    - step: '^raw: ApiVersions'
      field: ApiVersions v\d ErrorCode. Kafka ILLEGAL_SASL_STATE, dyno INVALID_REQUEST
    - after: 'SASLHandshake.*\nraw: ApiVersions'
      step: x00full.x00secret
      field: 'SASLAuthenticate v\d Connection: Kafka \{Connection: closed\}, dyno \{SessionLifetimeMillis: 3600000\}'
    - field: 'SASLAuthenticate v\d Connection: Kafka \{Connection: closed\}, dyno \{ErrorCode: ILLEGAL_SASL_STATE\}'
    - after: '^delete all ACLs\nraw: SASLHandshake.*\n$'
      field: SASLHandshake v\d SupportedMechanisms. Kafka null, dyno \[PLAIN, SCRAM-SHA-256, SCRAM-SHA-512\]

- what: a second login on a connection
  kafka: needs `connections.max.reauth.ms`; accepts a handshake in version 0 or with another mechanism
  dyno: also works if sessions never expire; refuses such a handshake
  reason: KIP-368 requires version 1 and the same mechanism
  seen:
    - step: '^(none|other|part|full): '
      field: SASLHandshake v0 ErrorCode. Kafka NONE, dyno ILLEGAL_SASL_STATE
    - after: SASLAuthenticate
      step: SCRAM-SHA-256
      field: SASLHandshake v1 ErrorCode. Kafka NONE, dyno UNSUPPORTED_SASL_MECHANISM

- what: quotas
  kafka: also `request_percentage`, `controller_mutation_rate`, and `connection_creation_rate` for an IP address
  dyno: only `producer_byte_rate` and `consumer_byte_rate`, for users and client ids
  reason: not built yet
  seen:
    - step: 'Key: (request_percentage|controller_mutation_rate|connection_creation_rate)'
      field: AlterClientQuotas .*ErrorCode. Kafka NONE, dyno INVALID_REQUEST

- what: an ambiguous change of quotas
  kafka: accepts the rate NaN and an entity with two users; refuses the second entry for one entity
  dyno: refuses the rate and the entity; applies both entries in order
  reason: no part of a request is dropped silently
  seen:
    - step: 'Value: NaN|\{Type: user, Name: \$guser\}, \{Type: user,'
      field: AlterClientQuotas .*ErrorCode. Kafka NONE, dyno INVALID_REQUEST
    - step: 'Name: \$guser.*Name: \$guser'
      field: AlterClientQuotas v\d Entries/_\+. Kafka .*INVALID_REQUEST\}\], dyno \[(\{Entity. \{\$guser. \{Type. user\}+(, )?){2}\]

- what: a request that is denied as a whole
  kafka: ListPartitionReassignments repeats the partitions; OffsetFetch 2 to 7 omits them; SCRAM users have no names
  dyno: ListPartitionReassignments omits the partitions; OffsetFetch repeats the error for each; SCRAM users have names
  reason: the error code of the response is the same, and some clients read only the codes of partitions in OffsetFetch
  seen:
    - step: '^(none|other|part): '
      field: 'ListPartitionReassignments v\d Topics: Kafka \{.*dyno null'
    - step: '^(none|other): '
      field: 'OffsetFetch v[2-7] Topics: Kafka null, dyno \{(\$\w+: \{Partitions: \{0: \{ErrorCode: GROUP_AUTHORIZATION_FAILED, Metadata: "", Offset: -1\}+(, )?)+'
    - field: 'DescribeUserSCRAMCredentials v\d Results/(_\+: Kafka .*CLUSTER_AUTH.*, dyno \[\]|\S+ Kafka null, dyno \{ErrorCode: CLUSTER_AUTHORIZATION_FAILED\})'

- what: a topic, partition, group or resource that a request names twice
  kafka: merges the entries of some APIs, and repeats those of others
  dyno: describes a group or resource once, and answers each entry of a partition; Produce appends both batches
  reason: a small request must not cause a huge response, and no batch is dropped silently
  seen:
    - twice: true
      field: '(\w*Describe\w*|AddPartitionsToTxn|Produce|Fetch|Offset\w+|ListOffsets|Delete(Records|Topics)|ElectLeaders|\w*Alter\w+) v\d+ \w+/[^/]+(/Partitions/-?\d+)?\+: Kafka \[.+\], dyno \[.+\]'

- what: a request with several faults
  kafka: checks in its own order; an unknown resource type or batch format fails the whole request
  dyno: >-
    may report another fault in Produce; only the unknown resource or batch fails; a change of configs reports a missing
    permission first
  reason: the cheap checks come first
  seen:
    - step: 'Acks: -?2'
      field: Produce .*ErrorCode. Kafka [A-Z]+_\w+, dyno INVALID_REQUIRED_ACKS
    - step: 'ValueBytes: \d{4}'
      field: Produce .*ErrorCode. Kafka [A-Z]+_\w+, dyno MESSAGE_TOO_LARGE
    - step: 'BadCRC: true|(Extra\w+|Gap|Cut|BaseOffset): -?[1-9]|Magic: [013]|Copies: [02]|\bCount: 0|Attributes: (5|32|48)|Attributes: 16[^}]*Producer: -|Epoch: -[^}]*Producer: \$|Producer: \$[^}]*Sequence: -'
      field: Produce .*ErrorCode. Kafka (INVALID_(PRODUCER_|TXN_|TIMESTAMP|TOPIC_|REQUEST)|TRANSACTION)\w*, dyno (INVALID_RECORD|CORRUPT_MESSAGE)
    - step: 'Attributes: (16|48)'
      field: Produce .*ErrorCode. Kafka TRANSACTIONAL_ID_AUTHORIZATION_FAILED, dyno UNKNOWN_TOPIC\w+
    - step: 'TransactionID: \$xunknown'
      field: Produce .*ErrorCode. Kafka INVALID_PRODUCER_EPOCH, dyno INVALID_PRODUCER_ID_MAPPING
    - step: 'Magic: 3'
      field: Produce .*ErrorCode. Kafka CORRUPT_MESSAGE, dyno (INVALID_TIMESTAMP|UNKNOWN_TOPIC\w+)
    - step: 'Magic: 3.*Records:|Records:.*Records:.*Magic: 3'
      field: Produce .*ErrorCode. Kafka CORRUPT_MESSAGE, dyno NONE
    - step: '^none: Produce .TransactionID'
      field: Produce .*ErrorCode. Kafka TRANSACTIONAL_ID_AUTHORIZATION_FAILED, dyno TOPIC_AUTHORIZATION_FAILED
    - step: 'ResourceType: (0|1|3|99)\b'
      field: DescribeConfigs .*ErrorCode. Kafka INVALID_REQUEST, dyno (NONE|INVALID_TOPIC_EXCEPTION|UNKNOWN_TOPIC_OR_PARTITION)
    - step: '^none: .*ResourceType: 99'
      field: \w*AlterConfigs .*ErrorCode. Kafka INVALID_REQUEST, dyno \w+_AUTHORIZATION_FAILED

- what: invalid requests on which Kafka fails internally
  kafka: UNKNOWN_SERVER_ERROR, no response, or a closed connection
  dyno: an ordinary response, with a specific error if there is one
  reason: the client learns what is wrong
  seen:
    - step: 'Attributes: 5|Gap:'
      field: Produce .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno INVALID_RECORD
    - step: 'MaxBytes: -|IsolationLevel: (-|2|127)'
      field: (Fetch|ListOffsets) .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno (NONE|UNKNOWN_TOPIC\w+|OFFSET_OUT_OF_RANGE)
    - step: 'Op: (4|-1)'
      field: IncrementalAlterConfigs .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno INVALID_REQUEST
    - after: 'ConsumerGroupHeartbeat'
      step: 'Metadata: [^{]|\{Name: \w+\}'
      field: JoinGroup .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno INCONSISTENT_GROUP_PROTOCOL
    - after: 'ConsumerGroupHeartbeat'
      step: 'MemberEpoch'
      field: OffsetFetch .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno UNKNOWN_MEMBER_ID
    - step: 'Metadata: [^{]'
      field: JoinGroup v\d ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno NONE
    - step: 'Topic: null|\{TopicID: '
      field: Metadata .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno NONE
    - step: 'SessionID: (-|2147483647)'
      field: Fetch v\d+ ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno (NONE|FETCH_SESSION_ID_NOT_FOUND)
    - step: 'Op: (4|-1).*Configs: |Configs: .*Configs: .*Op: (4|-1)' # Kafka also fails the other resource.
      field: IncrementalAlterConfigs .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno (NONE|UNKNOWN_TOPIC_OR_PARTITION)
    - step: 'Topic: ""'
      field: DescribeTopicPartitions .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno (NONE|UNKNOWN_TOPIC_OR_PARTITION|INVALID_TOPIC_EXCEPTION)
    - step: '(Type|Operation): 1\b|PatternType: 2'
      field: CreateACLs v\d Results/(0/ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno NONE|1/ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno INVALID_REQUEST)
    - step: 'SaltedPassword: ""'
      field: AlterUserSCRAMCredentials .*ErrorCode. Kafka UNKNOWN_SERVER_ERROR, dyno UNACCEPTABLE_CREDENTIAL
    - step: 'Records: null|Copies: 0'
      field: 'Produce v\d+ Connection: Kafka \{Connection: waits\}, dyno \{Topics: .*ErrorCode: INVALID_RE.*'
    - twice: true
      field: '(AlterConfigs|JoinGroup) v\d Connection: Kafka \{Connection: waits\}, dyno \{(Resources: .*INVALID_REQUEST|Generation|ErrorCode: MEMBER_ID_REQUIRED).*'
    - step: '^none: DescribeUserSCRAMCredentials brief \{\}'
      field: '\w+ v\d Connection: Kafka \{Connection: waits\}, dyno \{ErrorCode: CLUSTER_AUTHORIZATION_FAILED\}'
    - step: '(Type|Operation): 0\b'
      field: '(Create|Delete)ACLs v\d Connection: Kafka \{Connection: closed\}, dyno \{Results: .*\{ErrorCode: INVALID_REQUEST\}+'
    - step: '(Type|Operation): 0\b'
      field: 'DescribeACLs v\d Connection: Kafka \{Connection: closed\}, dyno \{\}'
