package dev.anabranch.kinesis;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.AccessDeniedException;

/** The SDK's default configuration finds the role, the token and the endpoints in the environment, as in a pod. */
@EnabledIfEnvironmentVariable(named = "AWS_WEB_IDENTITY_TOKEN_FILE", matches = ".+")
@EnabledIfEnvironmentVariable(named = "AWS_ENDPOINT_URL_STS", matches = "http://127\\.0\\.0\\.1:\\d+")
class WebIdentityTest {
    @Test
    void aClientWithoutKeysHasThePermissionsOfItsRole() {
        try (KinesisClient kinesis = KinesisClient.create()) {
            String stream = Node.stream(kinesis, "orders", 1);
            var put = kinesis.putRecord(it -> it.streamName(stream).partitionKey("a").data(SdkBytes.fromUtf8String("one")));
            assertEquals("shardId-000000000000", put.shardId());
            var denied = assertThrows(
                    AccessDeniedException.class, () -> kinesis.createStream(it -> it.streamName("payments").shardCount(1)));
            assertTrue(denied.getMessage().contains(":assumed-role/producer/"), denied.getMessage());
        }
    }
}
