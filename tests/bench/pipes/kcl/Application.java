import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.metrics.MetricsLevel;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.RetrievalSpecificConfig;
import software.amazon.kinesis.retrieval.fanout.FanOutConfig;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/** Reads a stream from its start: Application STREAM polling|fan-out postgres|parquet|avro|stream|function URL. */
public final class Application implements ShardRecordProcessor {
    private final String target;
    private final String url;
    private Sink sink;
    /** Records that are processed and not stored. */
    private int pending;

    private Application(String target, String url) {
        this.target = target;
        this.url = url;
    }

    public static void main(String[] arguments) {
        String stream = arguments[0];
        String name = stream + "-" + arguments[2];
        KinesisAsyncClient kinesis = KinesisClientUtil.createKinesisAsyncClient(KinesisAsyncClient.builder());
        var horizon = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        ConfigsBuilder configs = new ConfigsBuilder(
                new SingleStreamTracker(stream, horizon),
                name,
                kinesis,
                DynamoDbAsyncClient.create(),
                CloudWatchAsyncClient.create(),
                "worker",
                () -> new Application(arguments[2], arguments[3]));
        RetrievalSpecificConfig retrieval = arguments[1].equals("fan-out")
                ? new FanOutConfig(kinesis).streamName(stream).applicationName(name)
                // On a busy machine, the first responses take longer than the default of 30 seconds.
                : new PollingConfig(stream, kinesis)
                        .maxRecords(10_000)
                        .idleTimeBetweenReadsInMillis(200)
                        .kinesisRequestTimeout(Duration.ofMinutes(5));
        LeaseManagementConfig leases = configs.leaseManagementConfig();
        // Otherwise the KCL asks the EC2 metadata address where it runs, whatever AWS_EC2_METADATA_DISABLED says.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        new Scheduler(
                        configs.checkpointConfig(),
                        configs.coordinatorConfig(),
                        // A busy machine renews its leases late.
                        leases.failoverTimeMillis(20_000),
                        configs.lifecycleConfig(),
                        configs.metricsConfig().metricsLevel(MetricsLevel.NONE),
                        // The last file is written when no more records come.
                        configs.processorConfig().callProcessRecordsEvenForEmptyRecordList(true),
                        configs.retrievalConfig().retrievalSpecificConfig(retrieval))
                .run();
    }

    @Override
    public void initialize(InitializationInput input) {
        attempt(() -> sink = switch (target) {
            case "postgres" -> new PostgresSink(url);
            case "parquet" -> new ParquetSink(url, new ObjectMapper().readerFor(Row.class)::readValue);
            case "avro" -> new ParquetSink(url, new AvroRows()::read);
            case "stream" -> new StreamSink(url);
            default -> new FunctionSink(url, input.shardId());
        });
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        int count = input.records().size();
        if (count + pending == 0) {
            return;
        }
        attempt(() -> {
            pending += count;
            boolean isStored = sink.write(input.records(), input.millisBehindLatest() == 0);
            if (isStored) {
                input.checkpointer().checkpoint();
                pending = 0;
            }
        });
    }

    @Override
    public void leaseLost(LeaseLostInput input) {
        attempt(() -> {
            throw new IllegalStateException("another worker has the shard");
        });
    }

    @Override
    public void shardEnded(ShardEndedInput input) {}

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {}

    private interface Step {
        void run() throws Exception;
    }

    /** The KCL would continue after an exception, without the records. */
    private static void attempt(Step step) {
        try {
            step.run();
        } catch (Throwable failure) {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
