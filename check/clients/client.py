"""kafka-python and confluent-kafka as main.go calls them: client.py LIBRARY JOB ARGUMENTS."""
import io
import json
import logging
import os
import sys
import threading
import time


def lines():
    return (line.rstrip("\n").split(" ", 1) for line in sys.stdin)


def open_input():
    """Says whether the standard input goes on: a member of a group stays as long."""
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    return reader.is_alive


def tell(topic, partition, offset, key, value):
    print(topic, partition, offset, key.decode(), value.decode(), flush=True)


class Library:
    def login(self, *cases):
        for topic, records, file in zip(cases[::3], cases[1::3], cases[2::3]):
            try:
                with open(file + ".json") as properties:
                    self.login_once(topic, int(records), json.load(properties))
                print("ok", flush=True)
            except Exception as error:
                print(repr(error), flush=True)


class Confluent(Library):
    def version(self):
        import confluent_kafka as c
        print(f"confluent-kafka {c.__version__} (librdkafka {c.libversion()[0]})")

    def produce(self, brokers, topic, codec):
        from confluent_kafka import Producer
        failed = []
        ours = {} if codec == "default" else {"compression.type": codec, "enable.idempotence": True}
        p = Producer({"bootstrap.servers": brokers, **ours})

        def heard(error, record):
            failed.append(error) if error else print(record.key().decode(), flush=True)

        for key, value in lines():
            p.produce(topic, value, key, on_delivery=heard)
            p.poll(0)
        if p.flush() or failed:
            sys.exit(f"{len(failed)} records failed: {failed[:1]}")

    def consume(self, brokers, group, protocol, *topics):
        self.read(topics, {"bootstrap.servers": brokers, "group.id": group, "group.protocol": protocol,
                           "auto.offset.reset": "earliest"})

    def quick_consume(self, brokers, topic):
        self.read([topic], {"bootstrap.servers": brokers, "group.id": topic})

    def read(self, topics, config):
        from confluent_kafka import Consumer, KafkaException
        c = Consumer(config)
        c.subscribe(list(topics))
        goes_on = open_input()
        while goes_on():
            m = c.poll(0.2)
            if m and m.error():
                raise KafkaException(m.error())
            if m:
                tell(m.topic(), m.partition(), m.offset(), m.key(), m.value())
        c.close()

    def strict_consume(self, brokers, group, protocol, topic):
        from confluent_kafka import Consumer, KafkaError, KafkaException
        c = Consumer({"bootstrap.servers": brokers, "group.id": group, "group.protocol": protocol,
                      "auto.offset.reset": "earliest", "enable.auto.commit": False})
        commands = ["pause"]
        reader = threading.Thread(target=lambda: [commands.append(line.strip()) for line in sys.stdin], daemon=True)
        reader.start()

        def commit(*_):
            try:
                errors = [p.error for p in c.commit(asynchronous=False) if p.error]
            except KafkaException as error:  # _NO_OFFSET means that nothing was read since the last commit
                errors = [e for e in error.args if e.code() != KafkaError._NO_OFFSET]
            if errors:
                raise KafkaException(errors[0])

        def lost(_, partitions):
            raise RuntimeError(f"lost {partitions}")

        c.subscribe([topic], on_revoke=commit, on_lost=lost)
        while reader.is_alive():
            m = c.poll(0.1)
            while m is not None:  # take all fetched records before the next commit
                if m.error():
                    raise KafkaException(m.error())
                tell(m.topic(), m.partition(), m.offset(), m.key(), m.value())
                m = c.poll(0)
            if commands[-1] == "commit":
                commit()
        commit()
        c.close()

    def login_once(self, topic, records, properties):
        from confluent_kafka import Consumer, KafkaException, Producer
        errors, group = [], properties.pop("group.id")
        p = Producer({**properties, "error_cb": errors.append})
        for _ in range(records):
            p.produce(topic, "value", on_delivery=lambda error, _: error and errors.append(error))
            while p.flush(0.1) and not errors:
                pass
            if errors:
                raise KafkaException(errors[0])
            time.sleep(0.1)
        with Consumer({**properties, "group.id": group, "auto.offset.reset": "earliest"}) as c:
            c.subscribe([topic])
            m = c.poll()
            if m.error():
                raise KafkaException(m.error())
            c.commit(m, asynchronous=False)

    def admin(self, brokers, group, topic):
        from confluent_kafka import ConsumerGroupTopicPartitions
        from confluent_kafka.admin import AdminClient, NewTopic
        admin = AdminClient({"bootstrap.servers": brokers})
        admin.create_topics([NewTopic(topic, 3)])[topic].result()
        nodes = admin.describe_cluster().result().nodes
        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        admin.delete_consumer_groups([group])[group].result()
        admin.delete_topics([topic])[topic].result()
        print(len(nodes), sum(p.offset for p in offsets.topic_partitions))


class KafkaPython(Library):
    def version(self):
        import kafka
        print("kafka-python", kafka.__version__)

    def produce(self, brokers, topic, codec):
        from kafka import KafkaProducer
        ours = {"enable_idempotence": True, "compression_type": None if codec == "none" else codec}
        p = KafkaProducer(bootstrap_servers=brokers, **{} if codec == "default" else ours)
        sent = [p.send(topic, value.encode(), key.encode()).add_callback(lambda _, key=key: print(key, flush=True))
                for key, value in lines()]
        p.flush()
        for s in sent:
            s.get()

    def quick_consume(self, brokers, topic):
        from kafka import KafkaConsumer
        threading.Thread(target=lambda: (sys.stdin.read(), os._exit(0)), daemon=True).start()
        for r in KafkaConsumer(topic, bootstrap_servers=brokers):
            tell(r.topic, r.partition, r.offset, r.key, r.value)

    def consume(self, brokers, group, protocol, *topics):
        from kafka import KafkaConsumer
        from kafka.errors import KafkaConnectionError
        c = KafkaConsumer(bootstrap_servers=brokers, group_id=group, auto_offset_reset="earliest")
        for topic in topics:  # one that joins before it knows the partitions may never get any
            c.partitions_for_topic(topic)
        c.subscribe(topics)
        goes_on = open_input()
        while goes_on():
            try:
                polled = c.poll(timeout_ms=200)
            except KafkaConnectionError as error:
                print(error, file=sys.stderr)  # no node answers: the next poll tries again
                continue
            for r in (r for records in polled.values() for r in records):
                tell(r.topic, r.partition, r.offset, r.key, r.value)
        c.close()

    def login_once(self, topic, records, properties):
        from contextlib import closing
        from kafka import KafkaConsumer, KafkaProducer
        from kafka.errors import KafkaTimeoutError
        names = {"sasl.username": "sasl_plain_username", "sasl.password": "sasl_plain_password",
                 "ssl.ca.location": "ssl_cafile", "ssl.certificate.location": "ssl_certfile",
                 "ssl.key.location": "ssl_keyfile"}
        config = {names.get(key, key.replace(".", "_")): value for key, value in properties.items()}
        group = config.pop("group_id")
        log = io.StringIO()
        logging.basicConfig(stream=log, force=True)
        try:
            p = KafkaProducer(**config)
        except KafkaTimeoutError as error:  # The client only logs a failed login, and retries until it times out.
            raise RuntimeError(error, [line for line in log.getvalue().splitlines() if "Bootstrap conn" in line])
        with closing(p):
            for _ in range(records):
                p.send(topic, b"value").get()
                time.sleep(0.1)
        with closing(KafkaConsumer(group_id=group, auto_offset_reset="earliest", **config)) as c:
            c.partitions_for_topic(topic)  # see consume
            c.subscribe([topic])
            next(c)
            c.commit()

    def admin(self, brokers, group, topic):
        from kafka.admin import KafkaAdminClient, NewTopic
        admin = KafkaAdminClient(bootstrap_servers=brokers)
        admin.create_topics([NewTopic(topic, 3, -1)])
        nodes = admin.describe_cluster()["brokers"]
        offsets = admin.list_group_offsets(group)
        admin.delete_groups([group])
        admin.delete_topics([topic])
        print(len(nodes), sum(o.offset for o in offsets[group].values()))


library, job, *arguments = sys.argv[1:]
getattr({"confluent-kafka": Confluent, "kafka-python": KafkaPython}[library](), job.replace("-", "_"))(*arguments)
