import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.exceptions.KinesisClientLibException;
import software.amazon.kinesis.exceptions.KinesisClientLibRetryableException;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.metrics.MetricsLevel;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.KinesisClientRecord;
import software.amazon.kinesis.retrieval.RetrievalSpecificConfig;
import software.amazon.kinesis.retrieval.fanout.FanOutConfig;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/**
 * Its arguments are a stream, and "poll" or "subscribe". Prints "checkpointed NUMBER" or "processed NUMBER" for each record, and
 * "leased SHARD" whenever it begins to read a shard at its checkpoint. -DmanyShards=true suits hundreds of shards on few cores.
 */
public final class Consumer implements ShardRecordProcessor {
    public static void main(String[] arguments) {
        String stream = arguments[0];
        boolean subscribes = arguments[1].equals("subscribe");
        String application = stream + (subscribes ? "-subscriber" : "-consumer");
        KinesisAsyncClient kinesis = KinesisClientUtil.createKinesisAsyncClient(KinesisAsyncClient.builder());
        var horizon = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        ConfigsBuilder configs = new ConfigsBuilder(
                new SingleStreamTracker(stream, horizon),
                application,
                kinesis,
                DynamoDbAsyncClient.create(),
                CloudWatchAsyncClient.create(),
                "worker",
                Consumer::new);
        LeaseManagementConfig leases = configs.leaseManagementConfig();
        // Otherwise the KCL asks the EC2 metadata address where it runs.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        PollingConfig polling = new PollingConfig(stream, kinesis);
        if (Boolean.getBoolean("manyShards")) {
            // A lease outlasts a stall of the machine. By default, new leases would then wait four minutes for their worker.
            leases.failoverTimeMillis(120_000).leaseAssignmentIntervalMillis(5_000L);
            // The KCL sleeps this long after it has created the first leases.
            leases.shardSyncIntervalMillis(1_000);
            polling.idleTimeBetweenReadsInMillis(5_000);
        }
        RetrievalSpecificConfig retrieval = subscribes
                ? new FanOutConfig(kinesis).streamName(stream).applicationName(application)
                : polling;
        new Scheduler(
                        configs.checkpointConfig(),
                        configs.coordinatorConfig(),
                        leases,
                        configs.lifecycleConfig(),
                        configs.metricsConfig().metricsLevel(MetricsLevel.NONE),
                        configs.processorConfig(),
                        configs.retrievalConfig().retrievalSpecificConfig(retrieval))
                .run();
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        String outcome = "checkpointed";
        try {
            input.checkpointer().checkpoint();
        } catch (KinesisClientLibException | RuntimeException failure) {
            // The tables can be unavailable, or the SDK out of connections, while a node is lost. The KCL skips a batch whose processor throws.
            failure.printStackTrace();
            outcome = "processed";
        }
        for (KinesisClientRecord record : input.records()) {
            System.out.println(outcome + " " + record.sequenceNumber());
        }
    }

    @Override
    public void initialize(InitializationInput input) {
        System.out.println("leased " + input.shardId());
    }

    @Override
    public void leaseLost(LeaseLostInput input) {}

    @Override
    public void shardEnded(ShardEndedInput input) {
        try {
            input.checkpointer().checkpoint();
        } catch (KinesisClientLibException | KinesisClientLibRetryableException failure) {
            // The KCL calls again. It reads the children only after this checkpoint.
            throw new IllegalStateException(failure);
        }
    }

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {}
}
