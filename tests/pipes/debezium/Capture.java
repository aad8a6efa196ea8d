import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import java.io.FileReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.Properties;

/**
 * Runs Debezium's embedded engine with the properties in the first file, and writes the key and the value of each event as a line
 * of the second, with a tab between them. As from Debezium Server, a missing key is "default", and a tombstone has an empty value.
 */
public class Capture {
    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        try (FileReader file = new FileReader(arguments[0])) {
            properties.load(file);
        }
        try (PrintStream events = new PrintStream(arguments[1], StandardCharsets.UTF_8)) {
            DebeziumEngine.create(Json.class).using(properties).notifying(event -> {
                events.println(Objects.toString(event.key(), "default") + "\t" + Objects.toString(event.value(), ""));
                events.flush();
            }).build().run();
        }
    }
}
