import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.AppInfoParser;

/** Apache Kafka's own client as main.go calls it: Client JOB ARGUMENTS. */
public class Client {
	public static void main(String[] a) throws Exception {
		switch (a[0]) {
			case "version" -> System.out.println("Java client " + AppInfoParser.getVersion());
			case "produce" -> produce(a[1], a[2], a[3]);
			case "consume" -> consume(Arrays.asList(a).subList(4, a.length), Map.of(
				"bootstrap.servers", a[1], "group.id", a[2], "group.protocol", a[3], "auto.offset.reset", "earliest"));
			case "quick-consume" -> consume(List.of(a[2]), Map.of("bootstrap.servers", a[1], "group.id", a[2]));
			case "strict-consume" -> consumeStrictly(a[1], a[2], a[3], a[4]);
			case "admin" -> admin(a[1], a[2], a[3]);
			case "login" -> {
				for (int i = 1; i < a.length; i += 3)
					System.out.println(login(a[i], Integer.parseInt(a[i + 1]), Path.of(a[i + 2])));
			}
			default -> throw new IllegalArgumentException(a[0]);
		}
	}

	static void produce(String brokers, String topic, String codec) throws Exception {
		var config = new HashMap<String, Object>(Map.of("bootstrap.servers", brokers));
		if (!codec.equals("default"))
			config.putAll(Map.of("compression.type", codec, "enable.idempotence", true));
		try (var p = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
			var in = new BufferedReader(new InputStreamReader(System.in));
			for (String line; (line = in.readLine()) != null; ) {
				String[] record = line.split(" ", 2);
				p.send(new ProducerRecord<>(topic, record[0], record[1]), (sent, e) -> {
					if (e == null) {
						System.out.println(record[0]);
						return;
					}
					e.printStackTrace();
					Runtime.getRuntime().halt(1);
				});
			}
		}
	}

	/** A member of the group for as long as the standard input goes on. */
	static void consume(List<String> topics, Map<String, Object> config) {
		try (var c = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
			c.subscribe(topics);
			new Thread(() -> {
				try {
					System.in.transferTo(OutputStream.nullOutputStream());
				} catch (IOException e) {
					e.printStackTrace();
				}
				c.wakeup();
			}).start();
			while (true)
				for (var r : c.poll(Duration.ofSeconds(1)))
					print(r);
		} catch (WakeupException e) {
			// asked to leave
		}
	}

	static void print(ConsumerRecord<String, String> r) {
		System.out.println(r.topic() + " " + r.partition() + " " + r.offset() + " " + r.key() + " " + r.value());
	}

	static volatile String lastInputLine = "pause"; // null after the end of the input

	static void consumeStrictly(String brokers, String group, String protocol, String topic) {
		var config = Map.<String, Object>of("bootstrap.servers", brokers, "group.id", group, "group.protocol", protocol,
			"auto.offset.reset", "earliest", "enable.auto.commit", false);
		var reader = new Thread(() -> {
			new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> lastInputLine = line);
			lastInputLine = null;
		});
		reader.setDaemon(true);
		reader.start();
		try (var c = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
			var processed = new HashMap<TopicPartition, OffsetAndMetadata>();
			c.subscribe(List.of(topic), new ConsumerRebalanceListener() {
				public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

				public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
					c.commitSync(processed);
					processed.keySet().removeAll(partitions);
				}

				public void onPartitionsLost(Collection<TopicPartition> partitions) {
					System.err.println("lost " + partitions);
					Runtime.getRuntime().halt(1);
				}
			});
			while (lastInputLine != null) {
				var records = c.poll(Duration.ofMillis(100));
				for (var r : records)
					print(r);
				processed.putAll(records.nextOffsets());
				if ("commit".equals(lastInputLine))
					c.commitSync(processed);
			}
			c.commitSync(processed);
			processed.clear();
		}
	}

	static String login(String topic, int records, Path file) {
		try {
			var config = translate(file);
			try (var p = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
				for (int i = 0; i < records; i++, Thread.sleep(100))
					p.send(new ProducerRecord<>(topic, "value")).get();
			}
			config.put("auto.offset.reset", "earliest");
			try (var c = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
				c.subscribe(List.of(topic));
				while (c.poll(Duration.ofSeconds(1)).isEmpty()) {}
				c.commitSync();
			}
			return "ok";
		} catch (Exception e) {
			return e.toString().replace('\n', ' ');
		}
	}

	/** Reads librdkafka's properties, and adds their equivalents for Java. */
	static Properties translate(Path file) throws IOException {
		var p = new Properties();
		p.load(new StringReader(Files.readString(file)));
		if (p.get("ssl.ca.location") instanceof String ca)
			p.putAll(Map.of("ssl.truststore.type", "PEM", "ssl.truststore.location", ca));
		if (p.get("ssl.key.location") instanceof String key)
			p.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.key", Files.readString(Path.of(key)),
				"ssl.keystore.certificate.chain",
				Files.readString(Path.of(p.getProperty("ssl.certificate.location")))));
		if (p.get("sasl.mechanism") instanceof String mechanism)
			p.put("sasl.jaas.config", String.format(
				"org.apache.kafka.common.security.%sLoginModule required username=\"%s\" password=\"%s\";",
				mechanism.equals("PLAIN") ? "plain.Plain" : "scram.Scram",
				p.get("sasl.username"), p.get("sasl.password")));
		return p;
	}

	static void admin(String brokers, String group, String topic) throws Exception {
		try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", brokers))) {
			admin.createTopics(List.of(new NewTopic(topic, Optional.of(3), Optional.empty()))).all().get();
			int nodes = admin.describeCluster().nodes().get().size();
			var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().values();
			admin.deleteConsumerGroups(List.of(group)).all().get();
			admin.deleteTopics(List.of(topic)).all().get();
			System.out.println(nodes + " " + offsets.stream().mapToLong(OffsetAndMetadata::offset).sum());
		}
	}
}
