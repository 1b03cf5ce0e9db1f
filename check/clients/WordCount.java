import java.time.Duration;
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** Counts the words of the topic "lines" exactly once, until the input ends: WordCount BROKERS STATE-DIRECTORY. */
public class WordCount {
	public static void main(String[] a) throws Exception {
		System.setProperty("org.slf4j.simpleLogger.showDateTime", "true");
		System.setProperty("org.slf4j.simpleLogger.dateTimeFormat", "HH:mm:ss.SSS");
		System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "info");
		var config = new Properties();
		config.put("bootstrap.servers", a[0]);
		config.put("state.dir", a[1]);
		config.put("application.id", "word-count");
		config.put("processing.guarantee", "exactly_once_v2");
		config.put("default.key.serde", Serdes.StringSerde.class);
		config.put("default.value.serde", Serdes.StringSerde.class);
		config.put("statestore.cache.max.bytes", 0); // The output has every count of every word.
		config.put("session.timeout.ms", 6000);
		config.put("heartbeat.interval.ms", 1000);

		// The store is in memory, so each start restores it from a changelog that is compacted every few seconds.
		var store = Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts"))
			.withLoggingEnabled(Map.of("max.compaction.lag.ms", "5000", "segment.ms", "5000"));
		var builder = new StreamsBuilder();
		builder.<String, String>stream("lines").flatMapValues(line -> List.of(line.split(" ")))
			.groupBy((key, word) -> word).count(store).toStream().mapValues(count -> count.toString()).to("counts");

		var streams = new KafkaStreams(builder.build(), config);
		streams.setUncaughtExceptionHandler(e -> {
			e.printStackTrace();
			Runtime.getRuntime().halt(1);
			return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
		});
		streams.start();
		System.in.readAllBytes();
		streams.close(Duration.ofSeconds(30));
		System.exit(0);
	}
}
