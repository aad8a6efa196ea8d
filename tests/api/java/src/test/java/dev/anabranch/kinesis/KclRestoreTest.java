package dev.anabranch.kinesis;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

/** One run of a KCL application. tests/backup/test_kcl.py starts it before and after a restore. */
@EnabledIfEnvironmentVariable(named = "ANABRANCH_EXPECTED", matches = ".+")
class KclRestoreTest {
    @Test
    void theApplicationGetsExactlyTheExpectedRecords() throws Exception {
        List<String> expected = List.of(System.getenv("ANABRANCH_EXPECTED").split(","));
        try (Worker worker = Worker.polling("orders")) {
            Eventually.holds("all records have come", Duration.ofSeconds(240), () -> worker.records.size() >= expected.size());
            assertEquals(expected, worker.records.stream().map(Worker.Seen::data).toList());
            assertEquals(List.of(), worker.failures);
        }
    }
}
