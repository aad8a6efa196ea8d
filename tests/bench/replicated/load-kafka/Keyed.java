import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The load of `anabranch-bench put-records` on Kafka: records with random keys, acknowledged by all replicas in sync.
 * Arguments: servers, bytes of a record, records of a batch.
 *
 * Each line of the input is one measurement: partitions, records a second (0: as many as are taken), seconds of warm-up, seconds.
 * Each result is a line of JSON.
 */
public final class Keyed {
    private static final int PRODUCERS = 4;
    private static final long SECOND = 1_000_000_000L;

    private final String servers;
    private final int partitions;
    private final byte[] data;
    private final List<Long> latencies = Collections.synchronizedList(new ArrayList<>());
    private final LongAdder acknowledged = new LongAdder();
    private final LongAdder failed = new LongAdder();
    private long from;
    private long to;

    private Keyed(String servers, int partitions, int recordBytes) {
        this.servers = servers;
        this.partitions = partitions;
        data = new byte[recordBytes];
        ThreadLocalRandom.current().nextBytes(data);
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        var created = new HashSet<Integer>();
        for (String line; (line = input.readLine()) != null; ) {
            var words = line.split(" ");
            var load = new Keyed(arguments[0], Integer.parseInt(words[3]), Integer.parseInt(arguments[1]));
            if (created.add(load.partitions)) {
                load.createTopic();
            }
            int rate = Integer.parseInt(words[1]);
            long seconds = Long.parseLong(words[5]);
            load.from = System.nanoTime() + Long.parseLong(words[4]) * SECOND;
            load.to = load.from + seconds * SECOND;
            if (rate == 0) {
                load.sendBatches(Integer.parseInt(arguments[2]));
            } else {
                load.sendAtRate(rate);
            }
            load.print(seconds);
        }
    }

    private String topic() {
        return "keyed-" + partitions;
    }

    /** Returns when every partition has taken a record. */
    private void createTopic() throws Exception {
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", servers))) {
            admin.createTopics(List.of(new NewTopic(topic(), partitions, (short) 3))).all().get();
        }
        try (var client = client(5, 16 << 10)) {
            for (int partition = 0; partition < partitions; partition++) {
                client.send(new ProducerRecord<>(topic(), partition, null, data));
            }
        }
    }

    private KafkaProducer<byte[], byte[]> client(int lingerMs, int batchBytes) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", servers, "acks", "all", "linger.ms", lingerMs, "batch.size", batchBytes, "buffer.memory", 256 << 20);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private ProducerRecord<byte[], byte[]> record() {
        return new ProducerRecord<>(topic(), HexFormat.of().toHexDigits(ThreadLocalRandom.current().nextLong()).getBytes(), data);
    }

    /** Room for twice a partition's share of so many records. The client allocates this much for each partition. */
    private int batchBytes(int records) {
        return Math.max(16 << 10, Math.min(512 << 10, 2 * records * (data.length + 32) / partitions));
    }

    /** Each producer hands over a batch, flushes it, and waits for all of it, as a call of PutRecords does. */
    private void sendBatches(int records) throws Exception {
        Callable<Void> producer = () -> {
            try (var client = client(1000, batchBytes(records))) {
                while (System.nanoTime() < to) {
                    long begun = System.nanoTime();
                    var taken = new LongAdder();
                    for (int sent = 0; sent < records; sent++) {
                        client.send(record(), (result, failure) -> (failure == null ? taken : failed).increment());
                    }
                    client.flush();
                    count(begun, taken.sum());
                }
            }
            return null;
        };
        var threads = Executors.newFixedThreadPool(PRODUCERS);
        try {
            for (var result : threads.invokeAll(Collections.nCopies(PRODUCERS, producer))) {
                result.get();
            }
        } finally {
            threads.shutdown();
        }
    }

    /** One client with the default linger of 5 ms. A latency starts when its record is due. */
    private void sendAtRate(int rate) {
        try (var client = client(5, batchBytes(rate / 20))) {
            client.partitionsFor(topic());
            for (long next = System.nanoTime(); next < to && System.nanoTime() < to; next += SECOND / rate) {
                long due = next;
                // Once a millisecond, like the timer of anabranch-bench.
                while (System.nanoTime() < due) {
                    LockSupport.parkNanos(1_000_000);
                }
                client.send(record(), (result, failure) -> {
                    if (failure == null) {
                        count(due, 1);
                    } else {
                        failed.increment();
                    }
                });
            }
        }
    }

    private void count(long begun, long records) {
        long ended = System.nanoTime();
        if (ended >= from && ended < to) {
            latencies.add(ended - begun);
            acknowledged.add(records);
        }
    }

    private void print(long seconds) {
        Collections.sort(latencies);
        var errors = failed.sum() == 0 ? "{}" : "{\"failed\": " + failed.sum() + "}";
        System.out.println(
            "{\"recordsPerSecond\": " + acknowledged.sum() / (double) seconds + ", \"errors\": " + errors
                + ", \"latencyMs\": {\"p50\": " + quantile(0.5) + ", \"p99\": " + quantile(0.99) + "}}");
    }

    private double quantile(double of) {
        return latencies.isEmpty() ? 0 : latencies.get((int) (of * (latencies.size() - 1))) / 1e6;
    }
}
