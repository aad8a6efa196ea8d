package dev.anabranch.kinesis;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

/** KPL 1: its native daemon aggregates user records over TLS, and the KCL takes them apart again. */
@Execution(ExecutionMode.CONCURRENT)
class KplTest {
    private static final int RECORDS = 3_000;
    private static final Duration PATIENCE = Duration.ofSeconds(180);

    @Test
    void aggregatedRecordsArriveOverTlsAndAreTakenApart() throws Exception {
        try (KinesisClient kinesis = Node.sync()) {
            String stream = Node.stream(kinesis, "kpl", 2);
            Map<String, UserRecordResult> acknowledged = put(stream);
            Set<String> kinesisRecords = new HashSet<>();
            acknowledged.values().forEach(result -> kinesisRecords.add(result.getShardId() + " " + result.getSequenceNumber()));
            // How much fewer is the KPL's affair: it aggregates from when it has learnt the shards, on a thread of its own.
            assertTrue(kinesisRecords.size() < RECORDS, RECORDS + " user records lie in " + kinesisRecords.size());

            try (Worker worker = Worker.polling(stream)) {
                Eventually.holds("all user records have come", PATIENCE, () -> worker.records.size() >= RECORDS);
                Thread.sleep(1_000);
                assertEquals(List.of(), worker.failures);
                assertEquals(RECORDS, worker.records.size());
                Set<String> places = new HashSet<>();
                for (Worker.Seen seen : worker.records) {
                    UserRecordResult result = acknowledged.remove(seen.data());
                    assertTrue(result != null, seen + " was not put, or came twice");
                    assertEquals(result.getSequenceNumber(), seen.sequenceNumber());
                    assertEquals(result.getShardId(), seen.shard());
                    assertTrue(places.add(seen.sequenceNumber() + " " + seen.subSequenceNumber()), "a sub-sequence number twice");
                }
                assertTrue(worker.records.stream().anyMatch(Worker.Seen::aggregated));
            }
            kinesis.deleteStream(request -> request.streamName(stream).enforceConsumerDeletion(true));
        }
    }

    /** The KPL aggregates for the parent until it learns of the children, and sends again what lands in the wrong one. */
    @Test
    @EnabledIfEnvironmentVariable(named = "ANABRANCH_NIGHTLY", matches = ".+")
    void everyRecordArrivesOnceThroughASplitIntoSixteen() throws Exception {
        String stream = "wide-kpl";
        KinesisProducer producer = new KinesisProducer(configuration());
        try (KinesisClient kinesis = Node.sync(); Worker worker = Worker.polling(stream)) {
            Map<String, String> shards = putThroughASplit(kinesis, producer, stream);
            assertEquals(17, Set.copyOf(shards.values()).size());
            Eventually.holds("all user records have come", PATIENCE, () -> worker.records.size() >= shards.size());
            assertEquals(List.of(), worker.failures);
            // The collector fails for a record that has come twice.
            assertEquals(shards, worker.records.stream().collect(Collectors.toMap(Worker.Seen::data, Worker.Seen::shard)));
        } finally {
            producer.destroy();
        }
    }

    /**
     * The KPL learns of the children while further aggregates for the parent are on their way. A pipe of streams.yaml copies the stream
     * into three shards. The KCL gets a record twice if its first aggregate happens to fit a child, and so does the copy.
     */
    @Test
    @EnabledIfEnvironmentVariable(named = "ANABRANCH_NIGHTLY", matches = ".+")
    void aCopyWithOtherShardsHasWhatTheKclReadsThroughABusySplit() throws Exception {
        KinesisProducer producer = new KinesisProducer(configuration().setAggregationMaxCount(50).setCollectionMaxCount(1));
        try (KinesisClient kinesis = Node.sync(); Worker source = Worker.polling("copied-kpl"); Worker copy = Worker.polling("copy-of-kpl")) {
            Set<String> put = new HashSet<>(putRound(producer, "copied-kpl", 0, 200).keySet());
            Node.splitIntoSixteen(kinesis, "copied-kpl");
            put.addAll(putRound(producer, "copied-kpl", 1, RECORDS).keySet());
            Eventually.holds("the KCL has all user records", PATIENCE, () -> counts(source).keySet().equals(put));
            Eventually.holds("the copy has each as often", PATIENCE, () -> counts(copy).equals(counts(source)));
            assertEquals(List.of(), source.failures);
            assertEquals(List.of(), copy.failures);
        } finally {
            producer.destroy();
        }
    }

    private static Map<String, Long> counts(Worker worker) {
        return worker.records.stream().collect(Collectors.groupingBy(Worker.Seen::data, Collectors.counting()));
    }

    /** Returns the shard of each record, by its data. */
    private static Map<String, String> putThroughASplit(KinesisClient kinesis, KinesisProducer producer, String stream) throws Exception {
        Map<String, String> shards = new HashMap<>();
        for (int round = 0; round < 4; round++) {
            if (round == 2) {
                Node.splitIntoSixteen(kinesis, stream);
            }
            shards.putAll(putRound(producer, stream, round, 200));
        }
        return shards;
    }

    private static Map<String, String> putRound(KinesisProducer producer, String stream, int round, int keys) throws Exception {
        Map<String, Future<UserRecordResult>> puts = new HashMap<>();
        for (int key = 0; key < keys; key++) {
            String data = key + " " + round;
            puts.put(data, producer.addUserRecord(stream, "key-" + key, ByteBuffer.wrap(data.getBytes(StandardCharsets.UTF_8))));
        }
        Map<String, String> shards = new HashMap<>();
        for (var put : puts.entrySet()) {
            shards.put(put.getKey(), put.getValue().get(60, TimeUnit.SECONDS).getShardId());
        }
        return shards;
    }

    private static KinesisProducerConfiguration configuration() {
        return new KinesisProducerConfiguration()
                .setRegion(Node.REGION.id())
                .setCredentialsProvider(Node.CREDENTIALS)
                .setMetricsCredentialsProvider(Node.CREDENTIALS)
                .setKinesisEndpoint(Node.TLS.getHost())
                .setKinesisPort(Node.TLS.getPort())
                // Not there: metrics and the caller's account are nothing that the producer needs.
                .setCloudwatchEndpoint(Node.TLS.getHost())
                .setCloudwatchPort(Node.TLS.getPort())
                .setStsEndpoint(Node.TLS.getHost())
                .setStsPort(Node.TLS.getPort())
                .setMetricsLevel("none")
                .setCaCertFile(Node.AUTHORITY.toString())
                .setAggregationEnabled(true)
                .setRecordMaxBufferedTime(200)
                .setLogLevel("warning");
    }

    private static Map<String, UserRecordResult> put(String stream) throws Exception {
        KinesisProducer producer = new KinesisProducer(configuration());
        try {
            List<Future<UserRecordResult>> puts = new ArrayList<>();
            for (int number = 0; number < RECORDS; number++) {
                ByteBuffer data = ByteBuffer.wrap(("data-" + number).getBytes(StandardCharsets.UTF_8));
                puts.add(producer.addUserRecord(stream, "key-" + number % 50, data));
                if (number == 0) {
                    // By its answer the KPL has most likely learnt the shards: what it sends before, it cannot aggregate.
                    puts.get(0).get(60, TimeUnit.SECONDS);
                }
            }
            producer.flush();
            Map<String, UserRecordResult> acknowledged = new HashMap<>();
            for (int number = 0; number < RECORDS; number++) {
                UserRecordResult result = puts.get(number).get(60, TimeUnit.SECONDS);
                assertTrue(result.isSuccessful());
                acknowledged.put("data-" + number, result);
            }
            return acknowledged;
        } finally {
            producer.destroy();
        }
    }
}
