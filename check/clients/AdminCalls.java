import static java.util.stream.Collectors.toSet;

import java.lang.reflect.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.errors.OffsetOutOfRangeException;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

/** Checks the calls of Java's Admin: AdminCalls BROKERS NODES. admin.go describes the output. */
public class AdminCalls {
	interface Body { void run() throws Exception; }

	static final String TOPIC = "java-calls", CLASSIC = "java-calls-classic", CONSUMER = "java-calls-consumer";
	static final String TRANSACTION = "java-calls-transaction";
	static final TopicPartition P0 = new TopicPartition(TOPIC, 0), P1 = new TopicPartition(TOPIC, 1);
	static final ConfigResource TOPIC_CONFIG = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
	static final long FIRST_TIMESTAMP = System.currentTimeMillis() - 60_000;
	static final Set<String> invoked = new HashSet<>();
	static String brokers;
	static int nodes;
	static Admin admin;
	static Uuid topicId;

	public static void main(String[] a) throws Exception {
		brokers = a[0];
		nodes = Integer.parseInt(a[1]);
		Arrays.stream(Admin.class.getMethods()).filter(m -> !Modifier.isStatic(m.getModifiers())).map(Method::getName)
			.distinct().forEach(name -> System.out.println("call " + name));
		var real = Admin.create(Map.<String, Object>of("bootstrap.servers", brokers, "default.api.timeout.ms", 30_000));
		// The proxy records the calls, so that a check cannot pass without the call that it is named after.
		admin = (Admin) Proxy.newProxyInstance(Admin.class.getClassLoader(), new Class<?>[] {Admin.class},
			(proxy, method, arguments) -> {
				invoked.add(method.getName());
				return method.invoke(real, arguments);
			});
		cluster();
		topics();
		configs();
		records();
		replicas();
		liveGroups();
		emptyGroups();
		emptyListings();
		transactions();
		access();
		refusals();
		check("deleteTopics", () -> {
			var other = admin.createTopics(List.of(new NewTopic(TOPIC + "-by-id", 1, (short) 1)));
			admin.deleteTopics(TopicCollection.ofTopicIds(List.of(other.topicId(TOPIC + "-by-id").get()))).all().get();
			admin.deleteTopics(List.of(TOPIC)).all().get();
			eventually(false, () -> admin.listTopics().names().get().stream().anyMatch(n -> n.startsWith(TOPIC)));
			fails(UnknownTopicOrPartitionException.class, admin.deleteTopics(List.of(TOPIC)).all());
			fails(UnknownTopicIdException.class,
				admin.deleteTopics(TopicCollection.ofTopicIds(List.of(topicId))).all());
		});
		check("metrics", () -> equal(true, admin.metrics().entrySet().stream().anyMatch(
			m -> m.getKey().name().equals("response-total") && (double) m.getValue().metricValue() > 0)));
		check("close", () -> {
			var pending = admin.describeCluster().nodes();
			admin.close(Duration.ofSeconds(30));
			equal(nodes, pending.get().size());
		});
	}

	static void cluster() {
		check("describeCluster", () -> {
			var cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true));
			equal(Set.of(brokers.split(",")), setOf(cluster.nodes().get(), n -> n.host() + ":" + n.port()));
			equal(true, cluster.nodes().get().contains(cluster.controller().get()));
			equal(false, cluster.clusterId().get().isEmpty());
			equal(true, cluster.authorizedOperations().get().contains(AclOperation.DESCRIBE));
		});
		check("describeFeatures", () -> {
			var features = admin.describeFeatures().featureMetadata().get();
			equal(true, features.supportedFeatures().keySet().containsAll(features.finalizedFeatures().keySet()));
		});
	}

	static void topics() {
		check("createTopics", () -> {
			var topic = List.of(new NewTopic(TOPIC, 2, (short) nodes).configs(Map.of("retention.ms", "3600000")));
			admin.createTopics(topic, new CreateTopicsOptions().validateOnly(true)).all().get();
			var created = admin.createTopics(topic);
			topicId = created.topicId(TOPIC).get();
			equal(2, created.numPartitions(TOPIC).get());
			equal(nodes, created.replicationFactor(TOPIC).get());
			equal("3600000", created.config(TOPIC).get().get("retention.ms").value());
			fails(TopicExistsException.class, admin.createTopics(topic).all());
			fails(InvalidReplicationFactorException.class,
				admin.createTopics(List.of(new NewTopic(TOPIC + "-wide", 1, (short) (nodes + 1)))).all());
			fails(InvalidTopicException.class, admin.createTopics(List.of(new NewTopic("a b", 1, (short) 1))).all());
		});
		check("listTopics", () ->
			eventually(topicId, () -> admin.listTopics().namesToListings().get().get(TOPIC).topicId()));
		check("createPartitions", () -> {
			admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(5)),
				new CreatePartitionsOptions().validateOnly(true)).all().get();
			admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(3))).all().get();
			eventually(3, () -> describe(TOPIC).partitions().size());
			fails(InvalidPartitionsException.class,
				admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(2))).all());
		});
		check("describeTopics", () -> {
			eventually(Set.of(nodes), () -> setOf(describe(TOPIC).partitions(), p -> p.isr().size()));
			equal(Set.of(true), setOf(describe(TOPIC).partitions(), p -> p.replicas().contains(p.leader())));
			var byId = admin.describeTopics(TopicCollection.ofTopicIds(List.of(topicId))).allTopicIds().get();
			equal(TOPIC, byId.get(topicId).name());
			var paged = admin.describeTopics(List.of(TOPIC),
				new DescribeTopicsOptions().partitionSizeLimitPerResponse(1));
			equal(Set.of(0, 1, 2), setOf(paged.allTopicNames().get().get(TOPIC).partitions(), p -> p.partition()));
			fails(UnknownTopicOrPartitionException.class, admin.describeTopics(List.of("absent")).allTopicNames());
		});
	}

	static void configs() {
		check("describeConfigs", () -> {
			equal("3600000 DYNAMIC_TOPIC_CONFIG", config(TOPIC_CONFIG, "retention.ms"));
			equal("delete DEFAULT_CONFIG", config(TOPIC_CONFIG, "cleanup.policy"));
			for (var node : admin.describeCluster().nodes().get())
				equal(node.idString() + " STATIC_BROKER_CONFIG",
					config(new ConfigResource(ConfigResource.Type.BROKER, node.idString()), "broker.id"));
			var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
			var entry = admin.describeConfigs(List.of(TOPIC_CONFIG), options).all().get().get(TOPIC_CONFIG)
				.get("retention.ms");
			equal(ConfigEntry.ConfigType.LONG, entry.type());
			equal("3600000", entry.synonyms().get(0).value());
			equal(false, entry.documentation().isEmpty());
			fails(UnknownTopicOrPartitionException.class,
				admin.describeConfigs(List.of(new ConfigResource(ConfigResource.Type.TOPIC, "absent"))).all());
		});
		check("incrementalAlterConfigs", () -> {
			alter(TOPIC_CONFIG, AlterConfigOp.OpType.SET, "max.message.bytes", "500000").get();
			eventually("500000 DYNAMIC_TOPIC_CONFIG", () -> config(TOPIC_CONFIG, "max.message.bytes"));
			equal("3600000 DYNAMIC_TOPIC_CONFIG", config(TOPIC_CONFIG, "retention.ms"));
			alter(TOPIC_CONFIG, AlterConfigOp.OpType.DELETE, "max.message.bytes", null).get();
			eventually("1048588 DEFAULT_CONFIG", () -> config(TOPIC_CONFIG, "max.message.bytes"));
			fails(InvalidConfigurationException.class,
				alter(TOPIC_CONFIG, AlterConfigOp.OpType.SET, "retention.ms", "x"));
			var allBrokers = new ConfigResource(ConfigResource.Type.BROKER, "");
			alter(allBrokers, AlterConfigOp.OpType.SET, "message.max.bytes", "600000").get();
			eventually("600000 DYNAMIC_DEFAULT_BROKER_CONFIG", () -> config(TOPIC_CONFIG, "max.message.bytes"));
			alter(allBrokers, AlterConfigOp.OpType.DELETE, "message.max.bytes", null).get();
			var group = new ConfigResource(ConfigResource.Type.GROUP, CONSUMER);
			alter(group, AlterConfigOp.OpType.SET, "consumer.session.timeout.ms", "50000").get();
			eventually("50000 DYNAMIC_GROUP_CONFIG", () -> config(group, "consumer.session.timeout.ms"));
		});
	}

	static void records() {
		check("listOffsets", () -> {
			try (var p = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", brokers),
					new StringSerializer(), new StringSerializer())) {
				for (int i = 0; i < 10; i++) // offset 7 has the largest timestamp
					p.send(new ProducerRecord<>(TOPIC, 0, FIRST_TIMESTAMP + (i == 7 ? 100 : i), "key", "value")).get();
			}
			equal(0L, offset(OffsetSpec.earliest()));
			equal(0L, offset(OffsetSpec.earliestLocal()));
			equal(10L, offset(OffsetSpec.latest()));
			equal(-1L, offset(OffsetSpec.latestTiered()));
			equal(7L, offset(OffsetSpec.maxTimestamp()));
			equal(4L, offset(OffsetSpec.forTimestamp(FIRST_TIMESTAMP + 4)));
			equal(-1L, offset(OffsetSpec.forTimestamp(FIRST_TIMESTAMP + 101)));
		});
		check("deleteRecords", () -> {
			var deleted = admin.deleteRecords(Map.of(P0, RecordsToDelete.beforeOffset(3)));
			equal(3L, deleted.lowWatermarks().get(P0).get().lowWatermark());
			equal(3L, offset(OffsetSpec.earliest()));
			fails(OffsetOutOfRangeException.class,
				admin.deleteRecords(Map.of(P0, RecordsToDelete.beforeOffset(11))).all());
		});
		check("describeLogDirs", () -> {
			for (int node : replicaIds(TOPIC))
				eventually(true, () -> admin.describeLogDirs(List.of(node)).allDescriptions().get().get(node).values()
					.stream().anyMatch(d -> d.error() == null && d.replicaInfos().get(P0).size() > 0
						&& d.totalBytes().getAsLong() >= d.usableBytes().getAsLong()));
		});
		check("describeReplicaLogDirs", () -> {
			for (int node : replicaIds(TOPIC)) {
				var replica = new TopicPartitionReplica(TOPIC, 0, node);
				var info = admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica);
				equal(admin.describeLogDirs(List.of(node)).allDescriptions().get().get(node).keySet(),
					Set.of(info.getCurrentReplicaLogDir()));
				equal(null, info.getFutureReplicaLogDir());
			}
		});
		check("alterReplicaLogDirs", () -> {
			for (int node : replicaIds(TOPIC)) {
				var replica = new TopicPartitionReplica(TOPIC, 0, node);
				var info = admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica);
				admin.alterReplicaLogDirs(Map.of(replica, info.getCurrentReplicaLogDir())).all().get();
			}
		});
	}

	/** On one node, every reassignment keeps the replica where it is, and no election is needed. */
	static void replicas() {
		var moved = new TopicPartition(TOPIC + "-moved", 0);
		var target = nodes == 1 ? List.of(1) : List.of(2, 3);
		var reversed = nodes == 1 ? List.of(1) : List.of(3, 2);
		check("alterPartitionReassignments", () -> {
			admin.createTopics(List.of(new NewTopic(moved.topic(), Map.of(0, List.of(1))))).all().get();
			reassign(moved, target).get();
			eventually(target, () -> replicaIds(moved.topic()));
			fails(InvalidReplicaAssignmentException.class, reassign(moved, List.of(99)));
		});
		check("listPartitionReassignments", () -> {
			eventually(Map.of(), () -> admin.listPartitionReassignments().reassignments().get());
			equal(Map.of(), admin.listPartitionReassignments(Set.of(moved)).reassignments().get());
			fails(NoReassignmentInProgressException.class,
				admin.alterPartitionReassignments(Map.of(moved, Optional.empty())).all());
		});
		check("electLeaders", () -> {
			reassign(moved, reversed).get();
			eventually(reversed, () -> replicaIds(moved.topic()));
			Callable<Optional<Class<?>>> elect = () -> admin.electLeaders(ElectionType.PREFERRED, Set.of(moved))
				.partitions().get().get(moved).map(Object::getClass);
			// The cluster may have elected the preferred leader by itself.
			equal(ElectionNotNeededException.class, elect.call().orElse(ElectionNotNeededException.class));
			eventually(reversed.get(0), () -> describe(moved.topic()).partitions().get(0).leader().id());
			equal(Optional.of(ElectionNotNeededException.class), elect.call());
			admin.deleteTopics(List.of(moved.topic())).all().get();
		});
	}

	/** A static member that has all partitions of the topic, has committed offset 5, and polls until it is closed. */
	static class Member implements AutoCloseable {
		final AtomicBoolean closing = new AtomicBoolean();
		final FutureTask<Void> task;

		Member(String group, String protocol) throws Exception {
			var committed = new CountDownLatch(1);
			var config = Map.<String, Object>of("bootstrap.servers", brokers, "group.id", group, "client.id", "member",
				"group.protocol", protocol, "group.instance.id", "instance", "enable.auto.commit", false);
			task = new FutureTask<>(() -> {
				try (var c = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
					c.subscribe(List.of(TOPIC));
					while (c.assignment().size() < 3)
						c.poll(Duration.ofMillis(100));
					c.commitSync(Map.of(P0, new OffsetAndMetadata(5, "note"), P1, new OffsetAndMetadata(0)));
					committed.countDown();
					while (!closing.get())
						c.poll(Duration.ofMillis(100));
				} finally {
					committed.countDown();
				}
				return null;
			});
			new Thread(task).start();
			committed.await();
		}

		public void close() throws ExecutionException, InterruptedException {
			closing.set(true);
			task.get();
		}
	}

	@SuppressWarnings("removal") // listConsumerGroups
	static void liveGroups() throws Exception {
		try (var classic = new Member(CLASSIC, "classic"); var consumer = new Member(CONSUMER, "consumer")) {
			check("describeConsumerGroups", () -> {
				for (var type : Map.of(CLASSIC, GroupType.CLASSIC, CONSUMER, GroupType.CONSUMER).entrySet()) {
					eventually(GroupState.STABLE, () -> group(type.getKey()).groupState());
					var group = group(type.getKey());
					equal(type.getValue(), group.type());
					equal(type.getValue() == GroupType.CLASSIC ? "range" : "uniform", group.partitionAssignor());
					equal(Set.of("member instance /127.0.0.1 3"), setOf(group.members(), AdminCalls::summary));
				}
				fails(GroupIdNotFoundException.class, admin.describeConsumerGroups(List.of("absent")).all());
			});
			check("describeClassicGroups", () -> {
				var group = admin.describeClassicGroups(List.of(CLASSIC)).all().get().get(CLASSIC);
				equal("consumer range Stable", group.protocol() + " " + group.protocolData() + " " + group.state());
				equal(Set.of("member instance /127.0.0.1 3"), setOf(group.members(), AdminCalls::summary));
			});
			check("listGroups", () -> {
				equal(Set.of(CLASSIC, CONSUMER), groups(new ListGroupsOptions()));
				equal(Set.of(CONSUMER), groups(new ListGroupsOptions().withTypes(Set.of(GroupType.CONSUMER))));
				equal(Set.of(), groups(new ListGroupsOptions().inGroupStates(Set.of(GroupState.EMPTY))));
			});
			check("listConsumerGroups", () -> equal(Set.of(CLASSIC + " Classic Stable", CONSUMER + " Consumer Stable"),
				setOf(admin.listConsumerGroups().all().get(),
					g -> g.groupId() + " " + g.type().get() + " " + g.groupState().get())));
			check("listConsumerGroupOffsets", () -> {
				var both = admin.listConsumerGroupOffsets(Map.of(CLASSIC, new ListConsumerGroupOffsetsSpec(),
					CONSUMER, new ListConsumerGroupOffsetsSpec().topicPartitions(List.of(P0)))).all().get();
				equal(Map.of(P0, new OffsetAndMetadata(5, "note"), P1, new OffsetAndMetadata(0)), both.get(CLASSIC));
				equal(Map.of(P0, new OffsetAndMetadata(5, "note")), both.get(CONSUMER));
				equal(Map.of(), offsets("absent"));
			});
			for (var group : List.of(CLASSIC, CONSUMER)) {
				check("deleteConsumerGroups", () ->
					fails(GroupNotEmptyException.class, admin.deleteConsumerGroups(List.of(group)).all()));
				check("deleteConsumerGroupOffsets", () -> fails(GroupSubscribedToTopicException.class,
					admin.deleteConsumerGroupOffsets(group, Set.of(P0)).all()));
				check("alterConsumerGroupOffsets", () -> fails(UnknownMemberIdException.class,
					admin.alterConsumerGroupOffsets(group, Map.of(P0, new OffsetAndMetadata(6))).all()));
			}
		}
	}

	/** The static members have been closed, and they stay in their groups until they are removed. */
	static void emptyGroups() {
		for (var group : List.of(CLASSIC, CONSUMER)) {
			check("removeMembersFromConsumerGroup", () -> {
				equal(1, group(group).members().size());
				var options = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("instance")));
				admin.removeMembersFromConsumerGroup(group, options).all().get();
				eventually(GroupState.EMPTY, () -> group(group).groupState());
				fails(UnknownMemberIdException.class, admin.removeMembersFromConsumerGroup(group, options).all());
			});
			check("alterConsumerGroupOffsets", () -> {
				admin.alterConsumerGroupOffsets(group, Map.of(P0, new OffsetAndMetadata(8))).all().get();
				equal(8L, offsets(group).get(P0).offset());
			});
			check("deleteConsumerGroupOffsets", () -> {
				admin.deleteConsumerGroupOffsets(group, Set.of(P0)).all().get();
				equal(Set.of(P1), offsets(group).keySet());
			});
			check("deleteConsumerGroups", () -> {
				admin.deleteConsumerGroups(List.of(group)).all().get();
				equal(false, groups(new ListGroupsOptions()).contains(group));
				equal(Map.of(), offsets(group));
				fails(GroupIdNotFoundException.class, admin.deleteConsumerGroups(List.of(group)).all());
			});
		}
	}

	/** These calls answer as on a Kafka cluster that has no quotas, no users and no transactions. */
	static void emptyListings() {
		check("describeClientQuotas", () ->
			equal(Map.of(), admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get()));
		check("describeUserScramCredentials", () -> {
			equal(Map.of(), admin.describeUserScramCredentials().all().get());
			fails(ResourceNotFoundException.class, admin.describeUserScramCredentials(List.of("a")).description("a"));
		});
		check("listTransactions", () -> equal(0, admin.listTransactions().all().get().size()));
	}

	/** Each call that ends a transaction gets a new open transaction with one record in partition 1. */
	static void transactions() throws Exception {
		try (var producer = openTransaction()) {
			check("listTransactions", () -> equal(Set.of(TRANSACTION + " Ongoing"),
				setOf(admin.listTransactions().all().get(), t -> t.transactionalId() + " " + t.state())));
			check("describeTransactions", () -> {
				equal(TransactionState.ONGOING, transaction().state());
				equal(Set.of(P1), transaction().topicPartitions());
				fails(TransactionalIdNotFoundException.class, admin.describeTransactions(List.of("absent")).all());
			});
			check("describeProducers", () -> {
				var producers = admin.describeProducers(List.of(P1)).partitionResult(P1).get().activeProducers();
				equal(Set.of(transaction().producerId() + " 0"),
					setOf(producers, p -> p.producerId() + " " + p.currentTransactionStartOffset().getAsLong()));
			});
			check("abortTransaction", () -> {
				var open = transaction();
				equal(0L, lastStableOffset());
				admin.abortTransaction(new AbortTransactionSpec(P1, open.producerId(), (short) open.producerEpoch(), 0))
					.all().get();
				equal(2L, lastStableOffset());
			});
			producer.abortTransaction();
		}
		Map<String, Callable<Future<?>>> fences = Map.of(
			"fenceProducers", () -> admin.fenceProducers(List.of(TRANSACTION)).all(),
			"forceTerminateTransaction", () -> admin.forceTerminateTransaction(TRANSACTION).result());
		fences.forEach((call, fence) -> check(call, () -> {
			try (var producer = openTransaction()) {
				long start = lastStableOffset();
				fence.call().get();
				eventually(start + 2, AdminCalls::lastStableOffset);
				fails(ProducerFencedException.class, CompletableFuture.runAsync(producer::commitTransaction));
			}
		}));
	}

	static Producer<String, String> openTransaction() throws Exception {
		var config = Map.<String, Object>of("bootstrap.servers", brokers, "transactional.id", TRANSACTION);
		var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
		producer.initTransactions();
		producer.beginTransaction();
		producer.send(new ProducerRecord<>(TOPIC, 1, "key", "value")).get();
		return producer;
	}

	static TransactionDescription transaction() throws Exception {
		return admin.describeTransactions(List.of(TRANSACTION)).description(TRANSACTION).get();
	}

	static long lastStableOffset() throws Exception {
		var committed = new ListOffsetsOptions(IsolationLevel.READ_COMMITTED);
		return admin.listOffsets(Map.of(P1, OffsetSpec.latest()), committed).partitionResult(P1).get().offset();
	}

	/** The cluster stores ACLs, but does not enforce them. */
	static void access() {
		var acl = new AclBinding(new ResourcePattern(ResourceType.TOPIC, "java-", PatternType.PREFIXED),
			new AccessControlEntry("User:a", "*", AclOperation.READ, AclPermissionType.ALLOW));
		Function<PatternType, Callable<Object>> acls = type -> () -> List.copyOf(admin.describeAcls(
			new AclBindingFilter(new ResourcePatternFilter(ResourceType.TOPIC, TOPIC, type),
				AccessControlEntryFilter.ANY)).values().get());
		check("createAcls", () -> admin.createAcls(List.of(acl, acl)).all().get());
		check("describeAcls", () -> {
			eventually(List.of(acl), acls.apply(PatternType.MATCH));
			equal(List.of(), acls.apply(PatternType.LITERAL).call());
		});
		check("deleteAcls", () -> {
			equal(List.of(acl), List.copyOf(admin.deleteAcls(List.of(AclBindingFilter.ANY)).all().get()));
			eventually(List.of(), acls.apply(PatternType.MATCH));
		});
		check("alterUserScramCredentials", () -> {
			var info = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8192);
			admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("a", info, "secret"))).all().get();
			eventually(List.of(info),
				() -> admin.describeUserScramCredentials().description("a").get().credentialInfos());
			List<UserScramCredentialAlteration> delete =
				List.of(new UserScramCredentialDeletion("a", info.mechanism()));
			admin.alterUserScramCredentials(delete).all().get();
			fails(ResourceNotFoundException.class, admin.alterUserScramCredentials(delete).all());
		});
		check("alterClientQuotas", () -> {
			var user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, "a"));
			Function<Double, Future<Void>> set = rate -> admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user,
				List.of(new ClientQuotaAlteration.Op("producer_byte_rate", rate))))).all();
			Callable<Object> quotas = () -> admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get();
			set.apply(1000.0).get();
			eventually(Map.of(user, Map.of("producer_byte_rate", 1000.0)), quotas);
			fails(InvalidRequestException.class, set.apply(-1.0));
			set.apply(null).get();
			eventually(Map.of(), quotas);
		});
	}

	/** A call that needs a missing feature fails with an exception that says so, and does not time out. */
	static void refusals() {
		var plaintext = UnsupportedByAuthenticationException.class;
		refused("createDelegationToken", plaintext, () -> admin.createDelegationToken().delegationToken());
		refused("renewDelegationToken", plaintext, () -> admin.renewDelegationToken(new byte[1]).expiryTimestamp());
		refused("expireDelegationToken", plaintext, () -> admin.expireDelegationToken(new byte[1]).expiryTimestamp());
		refused("describeDelegationToken", plaintext, () -> admin.describeDelegationToken().delegationTokens());
		var missing = UnsupportedVersionException.class;
		refused("describeMetadataQuorum", missing, () -> admin.describeMetadataQuorum().quorumInfo());
		refused("listConfigResources", missing, () -> admin.listConfigResources().all());
	}

	static TopicDescription describe(String topic) throws Exception {
		return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
	}

	static List<Integer> replicaIds(String topic) throws Exception {
		return describe(topic).partitions().get(0).replicas().stream().map(Node::id).toList();
	}

	static KafkaFuture<Void> reassign(TopicPartition partition, List<Integer> replicas) {
		return admin.alterPartitionReassignments(Map.of(partition, Optional.of(new NewPartitionReassignment(replicas))))
			.all();
	}

	static String config(ConfigResource resource, String name) throws Exception {
		var entry = admin.describeConfigs(List.of(resource)).all().get().get(resource).get(name);
		return entry.value() + " " + entry.source();
	}

	static KafkaFuture<Void> alter(ConfigResource resource, AlterConfigOp.OpType type, String name, String value) {
		var operation = new AlterConfigOp(new ConfigEntry(name, value), type);
		return admin.incrementalAlterConfigs(Map.of(resource, List.of(operation))).all();
	}

	static long offset(OffsetSpec spec) throws Exception {
		return admin.listOffsets(Map.of(P0, spec)).partitionResult(P0).get().offset();
	}

	static ConsumerGroupDescription group(String id) throws Exception {
		return admin.describeConsumerGroups(List.of(id)).all().get().get(id);
	}

	static String summary(MemberDescription m) {
		return m.clientId() + " " + m.groupInstanceId().get() + " " + m.host() + " "
			+ m.assignment().topicPartitions().size();
	}

	static Set<String> groups(ListGroupsOptions options) throws Exception {
		return setOf(admin.listGroups(options).all().get(), GroupListing::groupId);
	}

	static Map<TopicPartition, OffsetAndMetadata> offsets(String group) throws Exception {
		return admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
	}

	static <T, R> Set<R> setOf(Collection<T> items, Function<T, R> f) {
		return items.stream().map(f).collect(toSet());
	}

	static void check(String call, Body body) {
		report("ok", call, body);
	}

	static void refused(String call, Class<?> want, Callable<Future<?>> request) {
		report("refused", call, () -> fails(want, request.call()));
	}

	static void report(String verdict, String call, Body body) {
		invoked.clear();
		try {
			body.run();
			equal(true, invoked.contains(call));
			System.out.println(verdict + " " + call);
		} catch (Exception | AssertionError e) {
			var lines = Arrays.stream(e.getStackTrace()).filter(f -> f.getClassName().equals("AdminCalls"))
				.limit(3).map(StackTraceElement::getLineNumber).toList();
			System.out.println("fail " + call + " AdminCalls.java" + lines + ": " + e.toString().replace('\n', ' '));
		}
	}

	static void equal(Object want, Object got) {
		if (!Objects.equals(want, got))
			throw new AssertionError("got " + got + ", want " + want);
	}

	static void fails(Class<?> want, Future<?> result) throws InterruptedException {
		try {
			throw new AssertionError("got " + result.get() + ", want " + want.getSimpleName());
		} catch (ExecutionException e) {
			if (!want.isInstance(e.getCause()))
				throw new AssertionError("got " + e.getCause() + ", want " + want.getSimpleName());
		}
	}

	/** Repeats a read until it has the wanted result. As in Kafka, a node may learn of a change a moment later. */
	static void eventually(Object want, Callable<Object> read) throws Exception {
		for (long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(30); System.nanoTime() < deadline; ) {
			try {
				if (want.equals(read.call()))
					return;
			} catch (ExecutionException | NullPointerException e) {
				// The node does not know the resource yet. The last read reports an error that persists.
			}
		}
		equal(want, read.call());
	}
}
