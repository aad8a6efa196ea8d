import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

/**
 * Writes with the KPL: Producer STREAM TLS_PORT CA_FILE.
 *
 * <p>Each line of the input is "KEY DATA". At an empty line, it prints "acknowledged" when all records are.
 */
public final class Producer {
    public static void main(String[] arguments) throws Exception {
        int port = Integer.parseInt(arguments[1]);
        var credentials = EnvironmentVariableCredentialsProvider.create();
        KinesisProducer producer = new KinesisProducer(new KinesisProducerConfiguration()
                .setRegion(System.getenv("AWS_REGION"))
                .setCredentialsProvider(credentials)
                .setMetricsCredentialsProvider(credentials)
                .setKinesisEndpoint("127.0.0.1")
                .setKinesisPort(port)
                .setCloudwatchEndpoint("127.0.0.1")
                .setCloudwatchPort(port)
                .setStsEndpoint("127.0.0.1")
                .setStsPort(port)
                .setMetricsLevel("none")
                .setCaCertFile(arguments[2])
                .setRecordMaxBufferedTime(200)
                .setLogLevel("warning"));
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            List<Future<UserRecordResult>> puts = new ArrayList<>();
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                if (line.isEmpty()) {
                    for (var put : puts) {
                        put.get(60, TimeUnit.SECONDS);
                    }
                    puts.clear();
                    System.out.println("acknowledged");
                } else {
                    String[] fields = line.split(" ", 2);
                    ByteBuffer data = ByteBuffer.wrap(fields[1].getBytes(StandardCharsets.UTF_8));
                    puts.add(producer.addUserRecord(arguments[0], fields[0], data));
                }
            }
        } finally {
            producer.destroy();
        }
        System.exit(0);
    }
}
