package dev.anabranch.flink;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.math.BigInteger;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.GetRecordsResponse;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;
import software.amazon.awssdk.services.kinesis.model.ShardIteratorType;

/** A job counts every record once, through a split in two, splits into many and the death of the whole Flink cluster. */
class FlinkTest {
    private static final int KEYS = 20;
    private static final int ROUNDS = 90;
    private static final Duration PATIENCE = Duration.ofMinutes(10);

    private final KinesisClient kinesis =
            KinesisClient.builder().endpointOverride(URI.create(System.getenv("ANABRANCH_ENDPOINT"))).build();

    @TempDir
    private Path scratch;

    static List<Arguments> readers() {
        return List.of(
                Arguments.of("polling", Map.of()),
                Arguments.of(
                        "fan-out", Map.of("flink.stream.recordpublisher", "EFO", "flink.stream.efo.consumername", "totals")));
    }

    @ParameterizedTest(name = "{0}")
    @MethodSource("readers")
    void everyRecordIsCountedOnce(String kind, Map<String, String> reader) throws Exception {
        String input = "flink-" + kind;
        String output = stream("flink-" + kind + "-totals", 1);
        Path checkpoints = Files.createDirectory(scratch.resolve("checkpoints"));
        Totals totals = new Totals(output);

        Path checkpoint;
        try (Cluster cluster = new Cluster(scratch)) {
            TotalsJob.start(cluster, input, output, reader, checkpoints, null);
            putRounds(input, 0, 30);
            eventually(cluster, "the totals of the first records", () -> totals.reach(30));
            kinesis.splitShard(request -> request.streamName(input)
                    .shardToSplit("shardId-000000000000")
                    .newStartingHashKey(BigInteger.TWO.pow(126).toString()));
            putRounds(input, 30, 50);
            eventually(cluster, "the totals of the records around the split", () -> totals.reach(50));
            eventually(cluster, "a checkpoint", () -> newest(checkpoints).isPresent());
            checkpoint = newest(checkpoints).get();
            putRounds(input, 50, 60);
            splitIntoMany(input);
            putRounds(input, 60, 70);
            eventually(cluster, "totals that are newer than the checkpoint", () -> totals.reach(70));
        }

        putRounds(input, 70, ROUNDS);
        try (Cluster cluster = new Cluster(scratch)) {
            JobClient job = TotalsJob.start(cluster, input, output, reader, checkpoints, checkpoint);
            eventually(cluster, "the totals of all records", () -> totals.reach(ROUNDS));
            job.stopWithSavepoint(false, scratch.toUri().toString(), SavepointFormatType.CANONICAL).get();
        }
        totals.read();
        totals.check();
    }

    /** What the job has written: the sum after each number of records, by key. */
    private final class Totals {
        private final Map<String, Map<Integer, Integer>> sums = new HashMap<>();
        private String iterator;

        Totals(String stream) {
            iterator = kinesis.getShardIterator(request -> request.streamName(stream)
                            .shardId("shardId-000000000000")
                            .shardIteratorType(ShardIteratorType.TRIM_HORIZON))
                    .shardIterator();
        }

        void read() {
            GetRecordsResponse answer;
            do {
                answer = kinesis.getRecords(request -> request.shardIterator(iterator));
                iterator = answer.nextShardIterator();
                answer.records().forEach(record -> {
                    String[] fields = record.data().asUtf8String().split(" ");
                    sums.computeIfAbsent(fields[0], key -> new HashMap<>())
                            .put(Integer.valueOf(fields[1]), Integer.valueOf(fields[2]));
                });
            } while (!answer.records().isEmpty());
        }

        boolean reach(int count) {
            read();
            return sums.size() == KEYS && sums.values().stream().allMatch(key -> key.containsKey(count));
        }

        void check() {
            sums.forEach((key, sum) -> {
                assertEquals(IntStream.rangeClosed(1, ROUNDS).boxed().toList(), sum.keySet().stream().sorted().toList(), key);
                assertEquals(ROUNDS * (ROUNDS - 1) / 2, sum.get(ROUNDS), key);
            });
        }
    }

    private String stream(String name, int shards) {
        kinesis.createStream(request -> request.streamName(name).shardCount(shards));
        kinesis.waiter().waitUntilStreamExists(request -> request.streamName(name));
        return name;
    }

    /** Lets the autoscaler split the three shards of a stream of streams.yaml, and waits for the children. */
    private void splitIntoMany(String stream) throws InterruptedException {
        String arn = kinesis.describeStreamSummary(request -> request.streamName(stream)).streamDescriptionSummary().streamARN();
        kinesis.updateAccountSettings(request -> request.minimumThroughputBillingCommitment(it -> it.status("ENABLED")));
        kinesis.updateStreamMode(request -> request.streamARN(arn)
                .streamModeDetails(details -> details.streamMode("ON_DEMAND"))
                .warmThroughputMiBps(8));
        Instant deadline = Instant.now().plus(PATIENCE);
        while (kinesis.listShards(request -> request.streamName(stream)).shards().stream()
                        .filter(shard -> "shardId-000000000001".equals(shard.parentShardId()))
                        .count()
                <= 2) {
            assertTrue(Instant.now().isBefore(deadline), "the second shard has more than two children");
            Thread.sleep(200);
        }
    }

    private void putRounds(String stream, int from, int to) {
        for (int round = from; round < to; round++) {
            int number = round;
            List<PutRecordsRequestEntry> entries = IntStream.range(0, KEYS)
                    .mapToObj(key -> PutRecordsRequestEntry.builder()
                            .partitionKey("key-" + key)
                            .data(SdkBytes.fromUtf8String("key-" + key + " " + number))
                            .build())
                    .toList();
            assertEquals(0, kinesis.putRecords(request -> request.streamName(stream).records(entries)).failedRecordCount());
        }
    }

    private static Optional<Path> newest(Path checkpoints) throws IOException {
        try (Stream<Path> files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata"))
                    .map(Path::getParent)
                    .max(Comparator.comparing(folder -> Integer.valueOf(folder.getFileName().toString().substring(4))));
        }
    }

    private static void eventually(Cluster cluster, String what, Callable<Boolean> condition) throws Exception {
        Instant deadline = Instant.now().plus(PATIENCE);
        while (!condition.call()) {
            assertTrue(cluster.runs(), "a process of Flink has ended");
            if (Instant.now().isAfter(deadline)) {
                throw new AssertionError("not within " + PATIENCE.toSeconds() + " s: " + what);
            }
            Thread.sleep(50);
        }
    }
}
