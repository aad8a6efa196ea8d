import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.kafka.tools.ConsumerPerformance;

/** Runs Kafka's own ConsumerPerformance with the arguments in each line of the input, so that all runs share one warm JVM. */
public final class Reread {
    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            ConsumerPerformance.main(line.split(" "));
            System.out.println("done");
        }
    }
}
