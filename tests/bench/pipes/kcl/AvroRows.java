import java.io.IOException;
import org.apache.avro.Schema;
import org.apache.avro.SchemaBuilder;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DecoderFactory;

/** Decodes rows with Avro's own library, and reuses its objects. */
final class AvroRows {
    private static final Schema SCHEMA = SchemaBuilder.record("Row")
            .fields()
            .requiredInt("id")
            .requiredString("user")
            .requiredString("country")
            .requiredDouble("price")
            .requiredString("at")
            .requiredString("text")
            .endRecord();

    private final GenericDatumReader<GenericRecord> reader = new GenericDatumReader<>(SCHEMA);
    private BinaryDecoder decoder;
    private GenericRecord record;

    Row read(byte[] data) throws IOException {
        decoder = DecoderFactory.get().binaryDecoder(data, decoder);
        record = reader.read(record, decoder);
        return new Row((Integer) record.get(0), text(1), text(2), (Double) record.get(3), text(4), text(5));
    }

    private String text(int field) {
        return record.get(field).toString();
    }
}
