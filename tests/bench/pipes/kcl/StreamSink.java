import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;
import software.amazon.kinesis.retrieval.KinesisClientRecord;

/** Puts the records into the stream that the path of the URL names, as a mirror does. */
final class StreamSink implements Sink {
    private static final int PUT_MAX = 500;
    /** A mirror stores its positions as often. */
    private static final long CHECKPOINT_NANOS = 1_000_000_000;

    private static KinesisAsyncClient kinesis;

    private final String stream;
    private long checkpointed = System.nanoTime();

    StreamSink(String url) {
        stream = URI.create(url).getPath().substring(1);
        connect(URI.create(url).resolve("/"));
    }

    /** All shards share the connections. */
    private static synchronized void connect(URI endpoint) {
        if (kinesis == null) {
            kinesis = KinesisAsyncClient.builder().endpointOverride(endpoint).build();
        }
    }

    @Override
    public boolean write(List<KinesisClientRecord> records, boolean isCaughtUp) throws Exception {
        for (int start = 0; start < records.size(); start += PUT_MAX) {
            List<PutRecordsRequestEntry> entries = new ArrayList<>();
            for (KinesisClientRecord record : records.subList(start, Math.min(start + PUT_MAX, records.size()))) {
                entries.add(PutRecordsRequestEntry.builder()
                        .partitionKey(record.partitionKey())
                        .data(SdkBytes.fromByteArrayUnsafe(Sink.data(record)))
                        .build());
            }
            var response = kinesis.putRecords(request -> request.streamName(stream).records(entries)).get();
            if (response.failedRecordCount() > 0) {
                throw new IllegalStateException("the target has no limits, but has not stored all records");
            }
        }
        long now = System.nanoTime();
        if (now - checkpointed < CHECKPOINT_NANOS) {
            return false;
        }
        checkpointed = now;
        return true;
    }
}
