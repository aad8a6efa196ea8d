import com.jerolba.carpet.CarpetWriter;
import com.jerolba.carpet.io.FileSystemOutputFile;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.UUID;
import org.apache.parquet.hadoop.metadata.CompressionCodecName;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.kinesis.retrieval.KinesisClientRecord;

/** Collects records in a file until it is large enough for S3. */
final class ParquetSink implements Sink {
    /** Of records, as in a pipe. */
    private static final long FILE_BYTES = 64 << 20;

    interface Decoder {
        Row read(byte[] data) throws IOException;
    }

    private final Decoder decoder;
    private final S3Client s3;
    private CarpetWriter<Row> writer;
    private Path file;
    private long bytes;

    ParquetSink(String endpoint, Decoder decoder) {
        this.decoder = decoder;
        s3 = S3Client.builder().endpointOverride(URI.create(endpoint)).forcePathStyle(true).build();
    }

    @Override
    public boolean write(List<KinesisClientRecord> records, boolean isCaughtUp) throws Exception {
        if (writer == null) {
            open();
        }
        for (KinesisClientRecord record : records) {
            byte[] data = Sink.data(record);
            writer.write(decoder.read(data));
            bytes += data.length;
        }
        if (bytes < FILE_BYTES && !isCaughtUp) {
            return false;
        }
        writer.close();
        writer = null;
        s3.putObject(request -> request.bucket("records").key(UUID.randomUUID() + ".parquet"), file);
        Files.delete(file);
        return true;
    }

    private void open() throws IOException {
        file = Files.createTempFile("rows", ".parquet");
        bytes = 0;
        writer = new CarpetWriter.Builder<>(new FileSystemOutputFile(file.toFile()), Row.class)
                .withCompressionCodec(CompressionCodecName.ZSTD)
                // That of a pipe.
                .config("parquet.compression.codec.zstd.level", "1")
                .build();
    }
}
