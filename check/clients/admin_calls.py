"""Checks the calls of confluent-kafka's AdminClient: admin_calls.py BROKERS NODES. admin.go describes the output."""
import json
import sys
import threading
import time
import traceback
import warnings

from confluent_kafka import (Consumer, ConsumerGroupState, ConsumerGroupTopicPartitions, ConsumerGroupType,
                             ElectionType, KafkaError, KafkaException, Producer, TopicCollection, TopicPartition)
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, AdminClient,
                                   AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewPartitions,
                                   NewTopic, OffsetSpec, ResourcePatternType, ResourceType, ScramCredentialInfo,
                                   ScramMechanism, UserScramCredentialDeletion, UserScramCredentialUpsertion)

warnings.simplefilter("ignore", DeprecationWarning)  # alter_configs and list_groups
BROKERS, NODES = sys.argv[1], int(sys.argv[2])
TOPIC = "confluent-calls"
CLASSIC, CONSUMER = TOPIC + "-classic", TOPIC + "-consumer"
FIRST_TIMESTAMP = int(time.time() * 1000) - 60_000
admin = AdminClient({"bootstrap.servers": BROKERS})


def check(body):
    """Runs the decorated function at once. Its argument is the method of AdminClient that has the function's name."""
    try:
        body(getattr(admin, body.__name__))
        print("ok", body.__name__, flush=True)
    except Exception as error:
        line = traceback.extract_tb(error.__traceback__)[1].lineno
        print("fail", body.__name__, f"admin_calls.py:{line}: {error!r}", flush=True)


def equal(want, got):
    if want != got:
        raise AssertionError(f"got {got}, want {want}")


def result(futures):
    """Returns the result of a future, or of the only future in a dictionary."""
    (future,) = futures.values() if isinstance(futures, dict) else [futures]
    return future.result(60)


def fails(code, futures):
    try:
        got = result(futures)
    except KafkaException as error:
        got = error.args[0]
        if got.code() == code:
            return
    raise AssertionError(f"got {got}, want {KafkaError(code).name()}")


def eventually(want, read):
    """Repeats a read until it has the wanted result. As in Kafka, a node may learn of a change a moment later."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            if read() == want:
                return
        except (KafkaException, KeyError):
            pass  # The node does not know the topic yet. The last read reports an error that persists.
    equal(want, read())


def describe():
    return result(admin.describe_topics(TopicCollection([TOPIC])))


def config(name, kind=ResourceType.TOPIC, resource=TOPIC):
    entry = result(admin.describe_configs([ConfigResource(kind, resource)]))[name]
    return entry.value, ConfigSource(entry.source).name


def offset(spec):
    return result(admin.list_offsets({TopicPartition(TOPIC, 0): spec})).offset


def offsets(group):
    answer = result(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
    return {p.partition: p.offset for p in answer.topic_partitions}


def groups(**filters):
    answer = result(admin.list_consumer_groups(**filters))
    equal([], answer.errors)
    return {g.group_id: (g.type, g.state) for g in answer.valid}


class Member(threading.Thread):
    """A member that has all partitions of the topic, has committed offset 5, and polls until it is closed."""

    def __init__(self, group, protocol):
        super().__init__(daemon=True)
        self.closing = threading.Event()
        self.consumer = Consumer({"bootstrap.servers": BROKERS, "group.id": group, "group.protocol": protocol,
                                  "client.id": "member", "enable.auto.commit": False})
        self.consumer.subscribe([TOPIC])
        while len(self.consumer.assignment()) < 3:
            self.consumer.poll(0.1)
        self.consumer.commit(offsets=[TopicPartition(TOPIC, 0, 5, "note")], asynchronous=False)
        self.start()

    def run(self):
        while not self.closing.is_set():
            self.consumer.poll(0.1)
        self.consumer.close()

    def close(self):
        self.closing.set()
        self.join()


for method in dir(AdminClient):
    if not method.startswith("_") and callable(getattr(AdminClient, method)):
        print("call", method)


@check
def describe_cluster(call):
    cluster = result(call(include_authorized_operations=True))
    equal(set(BROKERS.split(",")), {f"{n.host}:{n.port}" for n in cluster.nodes})
    equal(True, cluster.controller.id in [n.id for n in cluster.nodes])
    equal(True, bool(cluster.cluster_id))


@check
def cluster_id(call):
    equal(result(admin.describe_cluster()).cluster_id, call(timeout=30))


@check
def poll(_):
    statistics = []
    client = AdminClient({"bootstrap.servers": BROKERS, "statistics.interval.ms": 100, "stats_cb": statistics.append})
    client.list_topics(timeout=30)
    eventually(True, lambda: client.poll(0.1) > 0 and json.loads(statistics[-1])["rx"] > 0)


@check
def create_topics(call):
    topic = [NewTopic(TOPIC, 2, NODES, config={"retention.ms": "3600000"})]
    result(call(topic, validate_only=True))
    result(call(topic))
    eventually(2, lambda: len(describe().partitions))
    fails(KafkaError.TOPIC_ALREADY_EXISTS, call(topic))
    fails(KafkaError.INVALID_REPLICATION_FACTOR, call([NewTopic(TOPIC + "-wide", 1, NODES + 1)]))
    fails(KafkaError.INVALID_CONFIG, call([NewTopic(TOPIC + "-odd", 1, 1, config={"no.such.config": "1"})]))


@check
def create_partitions(call):
    result(call([NewPartitions(TOPIC, 5)], validate_only=True))
    result(call([NewPartitions(TOPIC, 3)]))
    eventually(3, lambda: len(describe().partitions))
    fails(KafkaError.INVALID_PARTITIONS, call([NewPartitions(TOPIC, 2)]))


@check
def list_topics(call):
    for arguments in [(), (TOPIC,)]:  # all topics, and one topic
        eventually({0: NODES, 1: NODES, 2: NODES}, lambda: {
            p.id: len(p.replicas) for p in call(*arguments, timeout=10).topics[TOPIC].partitions.values()})
        equal(NODES, len(call(*arguments, timeout=10).brokers))


@check
def describe_topics(call):
    eventually([NODES] * 3, lambda: [len(p.isr) for p in describe().partitions])
    topic = result(call(TopicCollection([TOPIC]), include_authorized_operations=True))
    equal((TOPIC, False), (topic.name, topic.is_internal))
    equal([True] * 3, [p.leader.id in [n.id for n in p.replicas] for p in topic.partitions])
    equal(True, AclOperation.READ in topic.authorized_operations)
    fails(KafkaError.UNKNOWN_TOPIC_OR_PART, call(TopicCollection(["absent"])))


@check
def describe_configs(call):
    equal(("3600000", "DYNAMIC_TOPIC_CONFIG"), config("retention.ms"))
    equal(("delete", "DEFAULT_CONFIG"), config("cleanup.policy"))
    for node in range(1, NODES + 1):
        equal((str(node), "STATIC_BROKER_CONFIG"), config("broker.id", ResourceType.BROKER, str(node)))
    fails(KafkaError.UNKNOWN_TOPIC_OR_PART, call([ConfigResource(ResourceType.TOPIC, "absent")]))


@check
def incremental_alter_configs(call):
    def alter(operation, name, value, kind=ResourceType.TOPIC, resource=TOPIC):
        entry = ConfigEntry(name, value, incremental_operation=operation)
        return call([ConfigResource(kind, resource, incremental_configs=[entry])])

    result(alter(AlterConfigOpType.SET, "max.message.bytes", "500000"))
    eventually(("500000", "DYNAMIC_TOPIC_CONFIG"), lambda: config("max.message.bytes"))
    equal(("3600000", "DYNAMIC_TOPIC_CONFIG"), config("retention.ms"))
    result(alter(AlterConfigOpType.DELETE, "max.message.bytes", None))
    eventually(("1048588", "DEFAULT_CONFIG"), lambda: config("max.message.bytes"))
    fails(KafkaError.INVALID_CONFIG, alter(AlterConfigOpType.SET, "retention.ms", "x"))
    result(alter(AlterConfigOpType.SET, "consumer.session.timeout.ms", "50000", ResourceType.GROUP, CONSUMER))
    eventually(("50000", "GROUP_CONFIG"), lambda: config("consumer.session.timeout.ms", ResourceType.GROUP, CONSUMER))


@check
def alter_configs(call):
    result(call([ConfigResource(ResourceType.TOPIC, TOPIC, set_config={"max.message.bytes": "400000"})]))
    eventually(("400000", "DYNAMIC_TOPIC_CONFIG"), lambda: config("max.message.bytes"))
    eventually("604800000", lambda: config("retention.ms")[0])  # this call replaces all configs of the topic


@check
def list_offsets(_):
    producer = Producer({"bootstrap.servers": BROKERS, "enable.idempotence": True})
    for i in range(10):  # offset 7 has the largest timestamp
        producer.produce(TOPIC, "value", partition=0, timestamp=FIRST_TIMESTAMP + (100 if i == 7 else i))
    equal(0, producer.flush(30))
    equal(0, offset(OffsetSpec.earliest()))
    equal(10, offset(OffsetSpec.latest()))
    equal(7, offset(OffsetSpec.max_timestamp()))
    equal(4, offset(OffsetSpec.for_timestamp(FIRST_TIMESTAMP + 4)))
    equal(-1, offset(OffsetSpec.for_timestamp(FIRST_TIMESTAMP + 101)))


@check
def delete_records(call):
    equal(3, result(call([TopicPartition(TOPIC, 0, 3)])).low_watermark)
    equal(3, offset(OffsetSpec.earliest()))
    fails(KafkaError.OFFSET_OUT_OF_RANGE, call([TopicPartition(TOPIC, 0, 11)]))


@check
def elect_leaders(call):
    def elect(topic):
        (error,) = result(call(ElectionType.PREFERRED, [TopicPartition(topic, 0)])).values()
        return error and error.code()

    eventually(KafkaError.ELECTION_NOT_NEEDED, lambda: elect(TOPIC))
    eventually([True], lambda: [p.leader.id == p.replicas[0].id for p in describe().partitions if p.id == 0])
    equal(KafkaError.UNKNOWN_TOPIC_OR_PART, elect("absent"))


members = [Member(CLASSIC, "classic"), Member(CONSUMER, "consumer")]
TYPES = {CLASSIC: ConsumerGroupType.CLASSIC, CONSUMER: ConsumerGroupType.CONSUMER}


@check
def describe_consumer_groups(call):
    for name, assignor in [(CLASSIC, "range"), (CONSUMER, "uniform")]:
        eventually(ConsumerGroupState.STABLE, lambda: result(call([name])).state)
        group = result(call([name]))
        equal((TYPES[name], assignor), (group.type, group.partition_assignor))
        equal([("member", "/127.0.0.1", 3)],
              [(m.client_id, m.host, len(m.assignment.topic_partitions)) for m in group.members])
    equal(ConsumerGroupState.DEAD, result(call(["absent"])).state)


@check
def list_consumer_groups(_):
    equal({name: (kind, ConsumerGroupState.STABLE) for name, kind in TYPES.items()}, groups())
    equal([CONSUMER], list(groups(types={ConsumerGroupType.CONSUMER})))
    equal({}, groups(states={ConsumerGroupState.EMPTY}))


@check
def list_groups(call):
    equal([("Stable", "consumer", "range", ["member"])],
          [(g.state, g.protocol_type, g.protocol, [m.client_id for m in g.members]) for g in call(CLASSIC, timeout=30)])


@check
def list_consumer_group_offsets(call):
    for name in TYPES:
        equal({0: 5}, offsets(name))
        asked = ConsumerGroupTopicPartitions(name, [TopicPartition(TOPIC, 0), TopicPartition(TOPIC, 1)])
        equal({0: 5, 1: -1001}, {p.partition: p.offset for p in result(call([asked])).topic_partitions})
    equal({}, offsets("absent"))


@check
def delete_consumer_groups(call):
    for name in TYPES:
        fails(KafkaError.NON_EMPTY_GROUP, call([name]))


for member in members:
    member.close()


@check
def alter_consumer_group_offsets(call):
    eventually(set(TYPES), lambda: set(groups(states={ConsumerGroupState.EMPTY})))
    for name in TYPES:
        answer = result(call([ConsumerGroupTopicPartitions(name, [TopicPartition(TOPIC, 0, 8)])]))
        equal([None], [p.error for p in answer.topic_partitions])
        equal({0: 8}, offsets(name))


@check
def delete_consumer_groups(call):
    for name in TYPES:
        result(call([name]))
        equal({}, offsets(name))
        fails(KafkaError.GROUP_ID_NOT_FOUND, call([name]))
    equal({}, groups())


@check
def delete_topics(call):
    result(call([TOPIC]))
    eventually(False, lambda: TOPIC in admin.list_topics(timeout=10).topics)
    fails(KafkaError.UNKNOWN_TOPIC_OR_PART, call([TOPIC]))


ACL = (ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL, "User:a", "*", AclOperation.READ,
       AclPermissionType.ALLOW)


@check
def create_acls(call):
    result(call([AclBinding(*ACL)]))


@check
def describe_acls(call):
    eventually([AclBinding(*ACL)], lambda: result(call(AclBindingFilter(*ACL))))


@check
def delete_acls(call):
    equal([AclBinding(*ACL)], result(call([AclBindingFilter(*ACL)])))
    eventually([], lambda: result(admin.describe_acls(AclBindingFilter(*ACL))))


@check
def describe_user_scram_credentials(call):
    equal({}, result(call()))
    fails(KafkaError.RESOURCE_NOT_FOUND, call(["a"]))


@check
def alter_user_scram_credentials(call):
    mechanism = ScramMechanism.SCRAM_SHA_256
    result(call([UserScramCredentialUpsertion("a", ScramCredentialInfo(mechanism, 8192), b"secret")]))
    eventually([(mechanism, 8192)], lambda: [
        (i.mechanism, i.iterations)
        for i in result(admin.describe_user_scram_credentials(["a"])).scram_credential_infos])
    result(call([UserScramCredentialDeletion("a", mechanism)]))
    fails(KafkaError.RESOURCE_NOT_FOUND, call([UserScramCredentialDeletion("a", mechanism)]))
