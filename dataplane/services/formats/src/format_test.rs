use anabranch_json::Tape;
use async_trait::async_trait;
use bytes::Bytes;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::api::{Description, SchemaFiles};
use crate::{FieldType, Format, SchemaError, SchemaId, SchemaSource};

#[derive(Debug)]
struct NoRegistry;

#[async_trait]
impl SchemaSource for NoRegistry {
    async fn schema(&self, _: SchemaId) -> Result<SchemaFiles, SchemaError> {
        panic!("the format has no registry")
    }
}

fn compile(spec: Value, files: &[(&str, &str)]) -> Result<Format, SchemaError> {
    let files = files.iter().map(|&(name, text)| (name.into(), text.into()));
    let description = Description {
        spec: serde_json::from_value(spec).expect("a format"),
        files: files.collect(),
    };
    Format::new(description, Box::new(NoRegistry))
}

fn avro(schema: &str) -> Format {
    compile(json!({ "type": "Avro" }), &[("a.avsc", schema)]).expect("valid")
}

fn protobuf(text: &str) -> Format {
    let spec = json!({ "type": "Protobuf", "message": "M" });
    compile(spec, &[("m.proto", text)]).expect("valid")
}

/// The document, or the reason why there is none.
fn decode(format: &Format, data: &[u8]) -> String {
    match format.decode(&Bytes::copy_from_slice(data)) {
        Ok(decoded) => {
            Tape::parse(&decoded.documents[0]).expect("JSON");
            String::from_utf8_lossy(&decoded.documents[0]).into_owned()
        }
        Err(error) => format!("error: {error}"),
    }
}

async fn encode(format: &Format, json: &str) -> Result<Vec<u8>, String> {
    let encoder = format.encoder(None).await.expect("one schema");
    encoder.encode(json.as_bytes()).map_err(|it| it.to_string())
}

const TREE: &str = r#"{"type": "record", "name": "Tree", "fields": [
    {"name": "n", "type": ["null", "int", "string", {"type": "bytes", "logicalType": "big-decimal"}]},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "below", "type": {"type": "map", "values": "Tree"}}]}"#;

const MESSAGE: &str = r#"syntax = "proto3";
    import "google/protobuf/any.proto";
    import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto";
    message M {
      int32 n = 1; repeated sint32 list = 2; M inner = 3;
      oneof choice { string text = 4; bool flag = 5; }
      map<int32, M> map = 6;
      google.protobuf.Any any = 7; google.protobuf.Value value = 8; google.protobuf.Timestamp at = 9;
    }"#;

#[tokio::test]
async fn each_type_of_avro_has_one_spelling_in_both_directions() {
    let logical = |base: &str, name: &str| json!({ "type": base, "logicalType": name });
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 3 });
    let fixed = |name: &str, size: u8| json!({ "type": "fixed", "name": "F", "size": size, "logicalType": name, "precision": 4 });
    for (schema, data, text) in [
        (
            json!("long"),
            &b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"[..],
            "-9223372036854775808",
        ),
        (json!("float"), b"\xcd\xcc\x8c\x3f", "1.1"),
        (json!("double"), b"\0\0\0\0\0\0\xf0\xff", r#""-Infinity""#),
        (json!("bytes"), b"\x04\x00\xff", r#""AP8=""#),
        (decimal.clone(), b"\x02\xfb", "-0.005"),
        (
            decimal,
            b"\x12\x01\0\0\0\0\0\0\0\0",
            "18446744073709551.616",
        ),
        (fixed("decimal", 3), b"\xff\xff\xfe", "-2"),
        (
            fixed("uuid", 16),
            &[0x11; 16],
            r#""11111111-1111-1111-1111-111111111111""#,
        ),
        (
            fixed("duration", 12),
            b"\x01\0\0\0\x02\0\0\0\x03\0\0\0",
            r#"{"months":1,"days":2,"milliseconds":3}"#,
        ),
        (logical("bytes", "big-decimal"), b"\x06\x02\x05\x03", "5e2"),
        (logical("int", "date"), b"\x01", r#""1969-12-31""#),
        (logical("int", "time-millis"), b"\x02", r#""00:00:00.001""#),
        (
            logical("long", "timestamp-micros"),
            b"\x01",
            r#""1969-12-31T23:59:59.999999Z""#,
        ),
        (
            logical("long", "local-timestamp-nanos"),
            b"\x02",
            r#""1970-01-01T00:00:00.000000001""#,
        ),
        (
            logical("long", "timestamp-millis"),
            b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            r#""9223372036854775807000000 ns""#,
        ),
        (logical("int", "unknown"), b"\x02", "1"),
        (json!(["null", "int"]), b"\x02\x02", "1"),
        (json!(["null", "int", "long"]), b"\x04\x02", r#"{"long":1}"#),
        (
            json!({ "type": "enum", "name": "E", "symbols": ["A", "B"] }),
            b"\x02",
            r#""B""#,
        ),
        (
            json!({ "type": "map", "values": "null" }),
            b"\x02\x02\"\0",
            r#"{"\"":null}"#,
        ),
    ] {
        let format = avro(&schema.to_string());
        assert_eq!(decode(&format, data), text, "{schema}");
        assert_eq!(encode(&format, text).await.as_deref(), Ok(data), "{schema}");
    }
}

#[tokio::test]
async fn a_document_that_would_change_is_not_encoded() {
    let format = avro(TREE);
    for (json, reason) in [
        (
            r#"{"at":0,"below":{},"other":1}"#,
            "at other: the schema has no such field",
        ),
        (r#"{"below":{}}"#, "at at: the field is missing"),
        (
            r#"{"at":"2026-01-01T00:00:00.0001Z","below":{}}"#,
            "a time of this precision",
        ),
        (
            r#"{"n":1,"at":0,"below":{}}"#,
            "one of the fields int, string, bytes",
        ),
        (
            r#"{"n":{"int":2147483648},"at":0,"below":{}}"#,
            "the type int",
        ),
    ] {
        let error = encode(&format, json).await.expect_err(json);
        assert!(error.contains(reason), "{error}");
    }
}

const TYPES: &str = r#"syntax = "proto2";
    import "google/protobuf/any.proto";
    import "google/protobuf/duration.proto";
    import "google/protobuf/field_mask.proto";
    import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto";
    import "google/protobuf/wrappers.proto";
    message M {
      required int64 id = 1;
      optional float ratio = 2;
      repeated sint32 packed = 3 [packed = true];
      map<int32, Colour> colours = 4;
      oneof choice { google.protobuf.NullValue nothing = 5; string some_text = 6; }
      optional google.protobuf.Value value = 7;
      optional google.protobuf.FieldMask mask = 8;
      repeated google.protobuf.Any any = 9;
      optional google.protobuf.Duration took = 10;
      optional google.protobuf.Timestamp at = 11;
      optional google.protobuf.UInt64Value count = 12;
      optional group Part = 13 { optional bytes data = 1; }
      enum Colour { RED = 0; BLUE = -1; }
    }"#;

#[tokio::test]
async fn a_message_is_encoded_as_it_is_decoded() {
    let format = protobuf(TYPES);
    for member in [
        r#""ratio":-0.0"#,
        r#""ratio":"NaN""#,
        r#""packed":[0,-1,2147483647]"#,
        r#""colours":{"0":"RED","-5":"BLUE","1":7}"#,
        r#""some_text":"""#,
        r#""value":{"a":[null,1.5,"x",false,{}]}"#,
        r#""mask":{"paths":["a.b"]}"#,
        r#""any":[{"@type":"x/Other","value":"AA=="},{"@type":"x/google.protobuf.Duration","value":"1s"}]"#,
        r#""took":"-0.000001s""#,
        r#""at":"1969-12-31T23:59:59.5Z""#,
        r#""count":18446744073709551615"#,
        r#""count":0"#,
        r#""part":{"data":"AAE="}"#,
        r#""__unknown":"eAE=""#,
    ] {
        let json = format!(r#"{{"id":9007199254740993.0,{member}}}"#);
        let data = encode(&format, &json).await.expect(member);
        let text = decode(&format, &data);
        assert!(
            text.contains(member) && text.contains("9007199254740993,"),
            "{text}"
        );
        assert_eq!(encode(&format, &text).await, Ok(data), "{text}");
    }
    let in_camel_case = encode(&format, r#"{"id":"1","someText":"a"}"#).await;
    assert_eq!(in_camel_case.as_deref(), Ok(&b"\x08\x01\x32\x01a"[..]));
}

#[tokio::test]
async fn a_message_that_would_change_is_not_encoded() {
    let format = protobuf(TYPES);
    for (json, reason) in [
        ("{}", "the required field is missing"),
        (r#"{"id":-9223372036854775809}"#, "the type int64"),
        (r#"{"id":1,"id":2}"#, "already has a value"),
        (r#"{"id":1,"ratio":16777217}"#, "the type float"),
        (r#"{"id":1,"ratio":1e-60}"#, "the type float"),
        (
            r#"{"id":1,"value":{"n":9007199254740993}}"#,
            "the type double",
        ),
        (r#"{"id":1,"colours":{"1":"GREEN"}}"#, "at colours.1:"),
        (r#"{"id":1,"took":"0.0000000001s"}"#, "not a Duration"),
        (r#"{"id":1,"__unknown":"/w=="}"#, "ends too early"),
    ] {
        let error = encode(&format, json).await.expect_err(json);
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_key_with_half_of_a_surrogate_pair_is_not_encoded() {
    for (format, template) in [
        (avro(r#"{"type": "map", "values": "int"}"#), r#"{"KEY":1}"#),
        (protobuf(TYPES), r#"{"id":1,"value":{"KEY":1}}"#),
    ] {
        let half = template.replace("KEY", r"\ud800");
        encode(&format, &half).await.expect_err(&half);
        let backslash = template.replace("KEY", r"\\ud800");
        let data = encode(&format, &backslash).await.expect(&backslash);
        assert!(decode(&format, &data).contains(r#""\\ud800":1"#));
    }
}

#[tokio::test]
async fn a_time_without_a_zone_takes_no_offset() {
    for (kind, logical_type, time) in [
        ("long", "local-timestamp-millis", "2026-01-01T00:00:00"),
        ("int", "date", "2026-01-01T00:00:00"),
        ("int", "time-millis", "12:00:00"),
    ] {
        let format = avro(&json!({ "type": kind, "logicalType": logical_type }).to_string());
        encode(&format, &format!("\"{time}\"")).await.expect(time);
        for offset in ["+02:00", "Z", "[Europe/Berlin]"] {
            let json = format!("\"{time}{offset}\"");
            encode(&format, &json).await.expect_err(&json);
        }
    }
}

#[test]
fn claimed_lengths_and_depths_end_at_a_limit() {
    let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f";
    let endless = r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R"}]}"#;
    for (format, data, reason) in [
        (avro(r#""string""#), &huge[..], "ends too early"),
        (
            avro(r#"{"type": "array", "items": "null"}"#),
            huge,
            "larger than 32 MiB",
        ),
        (avro(endless), b"", "more than 100 levels"),
        (avro(r#""int""#), b"\x02\x02", "bytes remain"),
        (
            avro(TREE),
            b"\0\0\x02\0\x08",
            "at below.n: the union has no such branch",
        ),
        (
            protobuf(MESSAGE),
            b"\x22\xff\xff\xff\xff\x0f",
            "ends too early",
        ),
        (protobuf(MESSAGE), &[0x7b; 500], "more than 100 levels"),
        (
            protobuf(MESSAGE),
            b"\x1a\x02\x0a\0",
            "at inner.n: the value has another type",
        ),
    ] {
        let decoded = decode(&format, data);
        assert!(decoded.contains(reason), "{decoded}");
    }
    let nested = "message M { /* } */ ".repeat(100_000);
    let error =
        compile(json!({ "type": "Protobuf" }), &[("m.proto", &nested)]).expect_err("too deep");
    assert!(
        error.to_string().contains("more than 100 levels"),
        "{error}"
    );
}

#[test]
fn fields_of_protobuf_come_in_any_order_and_repeatedly() {
    let format = protobuf(MESSAGE);
    for (data, pointer, expected) in [
        (&b""[..], "/n", json!(0)),
        (b"", "/inner", json!(null)),
        (b"\x08\x01\x10\x01\x08\x02", "/n", json!(2)),
        (
            b"\x10\x01\x08\x01\x12\x02\x02\x03\x12\0",
            "/list",
            json!([-1, 1, -2]),
        ),
        (b"\x1a\x02\x08\x07\x1a\x02\x28\x01", "/inner/n", json!(7)),
        (b"\x22\x01a\x28\0", "/text", json!(null)),
        (b"\x22\x01a\x28\0", "/flag", json!(false)),
        (b"\x32\0", "/map/0/n", json!(0)),
        (b"\x78\x01", "/__unknown", json!("eAE=")),
        (b"\x3a\x09\x0a\x03x/M\x12\x02\x08\x05", "/any/n", json!(5)),
        (
            b"\x3a\x08\x0a\x03x/N\x12\x01\0",
            "/any",
            json!({ "@type": "x/N", "value": "AA==" }),
        ),
        (b"\x42\x06\x32\x04\x0a\x02\x20\x01", "/value", json!([true])),
        (
            b"\x4a\x02\x10\x01",
            "/at",
            json!("1970-01-01T00:00:00.000000001Z"),
        ),
    ] {
        let text = decode(&format, data);
        let document: Value = serde_json::from_str(&text).expect(&text);
        assert_eq!(document.pointer(pointer), Some(&expected), "{text}");
    }
}

/// The schema and the records are what the Java serializer of AWS has written, in version 1.1.24.
#[test]
fn glue_numbers_all_messages_by_their_names() {
    let schema = "syntax = \"proto3\"; package zoo;
        message Zebra {
          int32 legs = 1;
          repeated .zoo.Zebra.CountsEntry counts = 2;
          message CountsEntry { option map_entry = true; string key = 1; int32 value = 2; }
          message Stripe { int32 width = 1; }
        }
        message Ant { int32 size = 1; }";
    let id = "b7b4a7f0-9c96-4e4a-a687-fb5de9ef0c63";
    let spec = json!({ "type": "Protobuf", "framing": "Glue" });
    let format = compile(spec, &[(&format!("{id}.proto"), schema)]).expect("valid");
    let id = id.parse::<uuid::Uuid>().expect("a UUID");
    for (compression, body, expected) in [
        (0, &b"\x01\x08\x05"[..], r#"{"legs":5,"counts":{}}"#),
        (0, b"\x00\x08\x05", r#"{"size":5}"#),
        (
            5,
            b"\x78\x9c\x63\xe6\x60\x05\x00\x00\x21\x00\x11",
            r#"{"width":5}"#,
        ),
    ] {
        let data = [&[3, compression][..], id.as_bytes(), body].concat();
        assert_eq!(decode(&format, &data), expected);
    }
}

#[test]
fn files_find_each_other_and_may_have_a_byte_order_mark() {
    let order = "\u{feff}{\"type\": \"record\", \"name\": \"shop.Order\",\r\n\"fields\": [{\"name\": \"state\", \"type\": \"State\"}]}";
    let state = r#"{"type": "enum", "name": "State", "namespace": "shop", "symbols": ["OPEN"]}"#;
    let files = [("order.avsc", order), ("state.avsc", state)];
    let format = compile(json!({ "type": "Avro", "file": "order.avsc" }), &files).expect("valid");
    assert_eq!(decode(&format, b"\0"), r#"{"state":"OPEN"}"#);
    let unclear = compile(json!({ "type": "Avro" }), &files).expect_err("two files");
    assert!(unclear.to_string().contains("set file"), "{unclear}");

    let order = "\u{feff}syntax = \"proto3\";\r\nimport \"shop/item.proto\"; message Order { Item item = 1; }";
    let item = "syntax = \"proto3\"; message Item { bool gift = 1; }";
    let spec = json!({ "type": "Protobuf", "message": "Order" });
    let format = compile(
        spec.clone(),
        &[("item.proto", item), ("order.proto", order)],
    );
    assert_eq!(
        decode(&format.expect("valid"), b"\x0a\0"),
        r#"{"item":{"gift":false}}"#
    );
    let missing = compile(spec, &[("order.proto", order)]).expect_err("no import");
    assert!(missing.to_string().contains("shop/item.proto"), "{missing}");
}

#[test]
fn a_recursive_field_is_text() {
    let decoded = avro(TREE).decode(&Bytes::from_static(b"\0\0\0"));
    let FieldType::Struct(fields) = &*decoded.expect("valid").kind.expect("a type") else {
        panic!("a record is a struct");
    };
    assert_eq!(fields[1].1, FieldType::Timestamp);
    assert_eq!(fields[2].1, FieldType::Map(FieldType::String.into()));
}

proptest! {
    /// Small bytes are valid tags, lengths and indexes, so many of these records get far.
    #[test]
    fn any_data_is_json_or_an_error(records in prop::collection::vec(prop::collection::vec(prop_oneof![0..12_u8, 0..80_u8, any::<u8>()], 0..14), 50)) {
        let formats = [avro(TREE), protobuf(MESSAGE)];
        for format in &formats {
            for data in &records {
                prop_assert!(!decode(format, data).is_empty());
            }
        }
    }
}
