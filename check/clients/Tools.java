import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.*;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.*;
import org.apache.kafka.tools.reassign.ReassignPartitionsCommand;

/**
 * Runs Kafka's command-line tools in one JVM: Tools BROKERS CLIENT.PROPERTIES. admin.go describes the output. The
 * program leaves behind the users, topics and ACLs that logins.py needs.
 */
public class Tools {
	interface Body { void run() throws Exception; }

	interface Main { void run(String[] arguments) throws Exception; }

	static class Exited extends Error {}

	static final String UNUSUAL_USER = "zo\u00eb,a=b", UNUSUAL_PASSWORD = "p\u00e4,ss=w\u00f6rd\u20ac";
	static final PrintStream verdicts = System.out;
	static String brokers, file;
	static Integer status;

	public static void main(String[] a) {
		brokers = a[0];
		file = a[1];
		Exit.setExitProcedure((code, message) -> {
			status = status == null ? code : status; // A tool may catch the error, and exit again.
			throw new Exited();
		});
		topicsAndUsers();
		reassignment();
		acls();
		quotas();
		check("prepare-logins", () -> {
			for (var user : Map.of("app", "secret", UNUSUAL_USER, UNUSUAL_PASSWORD).entrySet()) {
				for (var mechanism : List.of("SCRAM-SHA-256", "SCRAM-SHA-512"))
					configs("--alter --user " + user.getKey() + " --add-config " + mechanism + "=[password="
						+ user.getValue() + "]");
				var allow = "--add --allow-principal User:" + user.getKey();
				acls(allow + " --operation Write --operation Read --topic allowed");
				acls(allow + " --operation Read --group login- --resource-pattern-type prefixed");
			}
			eventually(() -> has(acls("--list --topic allowed"), "User:app,", "User:" + UNUSUAL_USER));
		});
		Runtime.getRuntime().halt(0); // A tool that has failed may have left threads behind.
	}

	static void topicsAndUsers() {
		check("kafka-topics", () -> {
			for (var topic : List.of("allowed", "forbidden", "orders-1", "deleted"))
				has(topics("--create --partitions 3 --topic " + topic), "Created topic " + topic);
			eventually(() -> has(topics("--describe --topic allowed"), "PartitionCount: 3", "ReplicationFactor: 3"));
			eventually(() -> topics("--delete --topic deleted"));
			eventually(() -> equal("allowed\nforbidden\norders-1", topics("--list --exclude-internal")));
		});
		check("kafka-configs/add-user", () -> {
			configs("--alter --user ann --add-config SCRAM-SHA-256=[iterations=8192,password=first]");
			configs("--alter --user ann --add-config SCRAM-SHA-512=[password=first]");
			eventually(() -> has(configs("--describe --user ann"), "SCRAM-SHA-256=iterations=8192",
				"SCRAM-SHA-512=iterations=4096"));
			eventually(() -> has(configs("--describe --entity-type users"), "'admin'", "'ann'"));
			eventually(() -> equal("[]", topicsOf("ann", "first")));
		});
		check("kafka-configs/change-password", () -> {
			configs("--alter --user ann --add-config SCRAM-SHA-512=[password=secret]");
			eventually(() -> equal("[]", topicsOf("ann", "secret")));
			eventually(() -> equal("SaslAuthenticationException", topicsOf("ann", "first")));
		});
		check("kafka-configs/delete-user", () -> {
			configs("--alter --user bob --add-config SCRAM-SHA-512=[password=secret]");
			eventually(() -> equal("[]", topicsOf("bob", "secret")));
			configs("--alter --user bob --delete-config SCRAM-SHA-512");
			eventually(() -> equal("SaslAuthenticationException", topicsOf("bob", "secret")));
			eventually(() -> equal("", configs("--describe --user bob")));
		});
	}

	/** The tool's rollback file names the log directories, so the tool also sends AlterReplicaLogDirs. */
	static void reassignment() {
		check("kafka-reassign-partitions/rollback", () -> {
			var move = "{'version':1,'partitions':[{'topic':'allowed','partition':0,'replicas':[3,2]}]}";
			var rollback = reassign(move.replace('\'', '"')).lines().filter(line -> line.startsWith("{")).findFirst();
			reassign(rollback.orElseThrow());
		});
	}

	/** Executes a plan and waits for its end. Returns what the tool has printed at the start. */
	static String reassign(String plan) throws Exception {
		var path = Files.writeString(Path.of(file).resolveSibling("reassignment.json"), plan);
		var arguments = " --reassignment-json-file " + path;
		var started = tool(ReassignPartitionsCommand::main, "--execute" + arguments);
		eventually(() -> has(tool(ReassignPartitionsCommand::main, "--verify" + arguments), "allowed-0 is completed"));
		return started;
	}

	static void acls() {
		var producer = " --allow-principal User:ann --producer --topic orders- --resource-pattern-type prefixed";
		var consumer = " --allow-principal User:ann --consumer --topic allowed --group readers";
		check("kafka-acls/add", () -> {
			acls("--add" + producer);
			acls("--add" + consumer);
			eventually(() -> equal("[allowed, orders-1]", topicsOf("ann", "secret")));
		});
		check("kafka-acls/list", () -> {
			eventually(() -> equal("CREATE DESCRIBE DESCRIBE READ READ WRITE", operations("--principal User:ann")));
			eventually(() -> equal("READ", operations("--group readers")));
			eventually(() -> equal("CREATE DESCRIBE WRITE",
				operations("--topic orders-1 --resource-pattern-type match")));
			equal("", operations("--topic orders-1"));
		});
		check("kafka-acls/remove", () -> {
			acls("--remove --force" + consumer);
			eventually(() -> equal("[orders-1]", topicsOf("ann", "secret")));
			acls("--remove --force" + producer);
			eventually(() -> equal("", operations("--principal User:ann")));
		});
	}

	static void quotas() {
		var entities = Map.of("user", "--user ann", "client", "--client batch", "user-and-client",
			"--user ann --client batch", "default-user", "--user-defaults", "default-client", "--client-defaults");
		entities.forEach((name, entity) -> check("kafka-configs/quota-of-" + name, () -> {
			configs("--alter --add-config producer_byte_rate=1000000,consumer_byte_rate=2000000 " + entity);
			eventually(() -> has(configs("--describe " + entity), "producer_byte_rate=1000000.0",
				"consumer_byte_rate=2000000.0"));
			configs("--alter --delete-config producer_byte_rate,consumer_byte_rate " + entity);
			eventually(() -> equal(false, configs("--describe " + entity).contains("byte_rate")));
		}));
		check("throttled-producer", () -> {
			int quota = 200_000, size = 10_000, warmUp = 40, measured = 100;
			configs("--alter --user ann --add-config producer_byte_rate=" + quota);
			acls("--add --allow-principal User:ann --operation Write --topic orders-1");
			eventually(() -> equal("[orders-1]", topicsOf("ann", "secret")));
			var bytes = new ByteArraySerializer();
			try (var p = new KafkaProducer<>(login("ann", "secret"), bytes, bytes)) {
				long began = 0;
				for (int i = -warmUp; i < measured; i++) { // The warm-up uses up the burst that the quota allows.
					began = i == 0 ? System.nanoTime() : began;
					p.send(new ProducerRecord<>("orders-1", 0, null, new byte[size])).get();
				}
				// A busy machine can only lower the rate, so the lower limit is loose.
				double rate = 1e9 * size * measured / (System.nanoTime() - began);
				if (rate > 1.05 * quota || rate < 0.5 * quota)
					throw new AssertionError("got " + rate + " bytes/s, want " + quota);
				equal(true, p.metrics().entrySet().stream().anyMatch(m ->
					m.getKey().name().equals("produce-throttle-time-max") && (double) m.getValue().metricValue() > 0));
			}
		});
	}

	static String topics(String arguments) throws Exception { return tool(TopicCommand::main, arguments); }

	static String acls(String arguments) throws Exception { return tool(AclCommand::main, arguments); }

	static String configs(String arguments) throws Exception { return tool(ConfigCommand::main, arguments); }

	static final ByteArrayOutputStream printed = new ByteArrayOutputStream();

	static { // A tool may keep the stream that it sees first, so all tools share one stream.
		System.setOut(new PrintStream(printed, true, java.nio.charset.StandardCharsets.UTF_8));
	}

	/** Runs a tool as the superuser, and returns what the tool has printed. */
	static String tool(Main main, String arguments) throws Exception {
		var all = new ArrayList<>(List.of("--bootstrap-server", brokers, "--command-config", file));
		all.addAll(List.of(arguments.split(" ")));
		printed.reset();
		status = null;
		try {
			main.run(all.toArray(String[]::new));
		} catch (Exited e) {
			if (status != 0)
				throw new AssertionError(arguments + ": exit status " + status + ": " + printed);
		}
		return printed.toString("UTF-8").strip();
	}

	/** Returns the sorted operations of the ACLs that kafka-acls lists. */
	static String operations(String filter) throws Exception {
		return String.join(" ", new Scanner(acls("--list " + filter)).findAll("operation=(\\w+)").map(m -> m.group(1))
			.sorted().toList());
	}

	static Properties login(String user, String password) throws IOException {
		var p = Utils.loadProps(file);
		p.put("sasl.jaas.config", p.getProperty("sasl.jaas.config")
			.replaceFirst("username=.*", "username=\"" + user + "\" password=\"" + password + "\";"));
		return p;
	}

	/** Returns the topics that a user can see, or the name of the exception. */
	static String topicsOf(String user, String password) throws Exception {
		try (var admin = Admin.create(login(user, password))) {
			return new TreeSet<>(admin.listTopics().names().get()).toString();
		} catch (ExecutionException e) {
			return e.getCause().getClass().getSimpleName();
		}
	}

	static void check(String name, Body body) {
		verdicts.println("call " + name);
		try {
			body.run();
			verdicts.println("ok " + name);
		} catch (Exception | AssertionError e) {
			verdicts.println("fail " + name + " " + e.toString().replace('\n', ' '));
		}
	}

	static void equal(Object want, Object got) {
		if (!want.equals(got))
			throw new AssertionError("got " + got + ", want " + want);
	}

	static void has(String text, String... parts) {
		if (!Arrays.stream(parts).allMatch(text::contains))
			throw new AssertionError("got " + text + ", want " + List.of(parts));
	}

	/** Repeats an assertion until it holds. As in Kafka, a node may learn of a change a moment later. */
	static void eventually(Body body) throws Exception {
		for (long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(10); ; Thread.sleep(200)) {
			try {
				body.run();
				return;
			} catch (AssertionError e) {
				if (System.nanoTime() > deadline)
					throw e;
			}
		}
	}
}
