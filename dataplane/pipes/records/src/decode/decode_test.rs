use std::io::Write as _;

use anabranch_fuzz::fuzz;
use flate2::write::{GzEncoder, ZlibEncoder};

use super::*;

const ENVELOPE: &str = r#"{"messageType":"DATA_MESSAGE","logGroup":"g","logEvents":[
    {"id":"1","timestamp":5,"message":"a\nb"}, {"id":"2","timestamp":6,"message":"{\"n\":1}"}]}"#;

fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(data).expect("written");
    encoder.finish().expect("written")
}

fn decode(decoding: Decoding, data: impl AsRef<[u8]>) -> Result<Vec<String>, String> {
    let mut documents = Vec::new();
    Decoder::of(decoding).decode(data.as_ref().to_vec().into(), &mut documents)?;
    let texts = documents
        .iter()
        .map(|it| String::from_utf8_lossy(it.as_ref()));
    Ok(texts.map(String::from).collect())
}

#[test]
fn objects_that_follow_each_other_are_documents() {
    for (data, expected) in [
        ("{\"a\":1}\n{\"a\":2}\n", &["{\"a\":1}", "{\"a\":2}"][..]),
        ("{}{\n} {}", &["{}", "{\n}", "{}"]),
        ("\u{feff}{}", &["{}"]),
        ("\u{feff}{}\r\n\u{feff}{}", &["{}", "{}"]),
        ("{}\n{broken\n\n{}", &["{}", "{broken", "{}"]),
    ] {
        assert_eq!(decode(Decoding::Json, data).expect("decoded"), expected);
        assert_eq!(
            decode(Decoding::Json, gzip(data.as_bytes())).expect("decoded"),
            expected
        );
    }
}

#[test]
fn other_data_stays_as_it_is() {
    for data in [
        "",
        " a,b\n1,2\n",
        "\u{feff}a,b",
        "1 2",
        r#"{"text":"}{"}"#,
        "{} {} and text",
        "{\"cut\":[\n{\"a\":1},\n{\"a\":2}",
    ] {
        assert_eq!(decode(Decoding::Json, data).expect("decoded"), [data]);
    }
    assert_eq!(decode(Decoding::None, "{}{}").expect("decoded"), ["{}{}"]);
}

#[test]
fn all_members_of_gzip_are_read_within_a_bound() {
    let members = [gzip(b"{}"), gzip(b"{}")].concat();
    assert_eq!(decode(Decoding::Json, &members).expect("decoded").len(), 2);
    let cut = decode(Decoding::Json, &members[..members.len() - 3]);
    assert!(cut.expect_err("cut").contains("cannot be decompressed"));
    let large = gzip(&vec![b' '; 1 << 20]).repeat(DECODED_MIB_MAX + 1);
    assert!(
        decode(Decoding::Json, large)
            .expect_err("large")
            .contains("32 MiB")
    );
    let many = "{}".repeat(DOCUMENTS_MAX + 1);
    assert!(
        decode(Decoding::Json, many)
            .expect_err("many")
            .contains("documents")
    );
}

#[test]
fn only_whole_zlib_is_decompressed() {
    let mut encoder = ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(b"{}{}").expect("written");
    let zlib = encoder.finish().expect("written");
    assert_eq!(
        decode(Decoding::Json, &zlib).expect("decoded"),
        ["{}", "{}"]
    );
    for data in [
        &zlib[..zlib.len() - 1],
        &zlib.repeat(2)[..],
        &b"x^2 + y^2"[..],
    ] {
        let decoded = decode(Decoding::Json, data).expect("decoded");
        assert_eq!(decoded, [String::from_utf8_lossy(data)]);
    }
}

#[test]
fn only_whole_zstd_is_decompressed() {
    // A frame of four bytes in one block without compression. Source: RFC 8878, section 3.1.1.
    let zstd = b"\x28\xb5\x2f\xfd\x20\x04\x21\x00\x00{}{}";
    assert_eq!(decode(Decoding::Json, zstd).expect("decoded"), ["{}", "{}"]);
    let cut = &zstd[..zstd.len() - 1];
    let decoded = decode(Decoding::Json, cut).expect("decoded");
    assert_eq!(decoded, [String::from_utf8_lossy(cut)]);
}

#[test]
fn each_log_event_is_a_document() {
    let data = gzip(ENVELOPE.as_bytes());
    let events = decode(Decoding::CloudWatchLogs, &data).expect("decoded");
    let first =
        r#"{"messageType":"DATA_MESSAGE","logGroup":"g","id":"1","timestamp":5,"message":"a\nb"}"#;
    assert_eq!((events.len(), events[0].as_str()), (2, first));
    let messages = decode(Decoding::CloudWatchLogsMessages, &data);
    assert_eq!(messages.expect("decoded"), ["a\nb", "{\"n\":1}"]);
    let control = ENVELOPE.replace("DATA_", "CONTROL_");
    assert_eq!(decode(Decoding::CloudWatchLogs, control), Ok(Vec::new()));
    assert!(decode(Decoding::CloudWatchLogs, "{}").is_err());
}

fn elements(path: &str, data: &str) -> Result<Vec<String>, RecordError> {
    let documents = list::elements(&[Bytes::from(data.to_owned())], path)?;
    let text = |document: &Blob| String::from_utf8_lossy(document.as_ref()).into_owned();
    Ok(documents.iter().map(text).collect())
}

#[test]
fn each_element_of_a_list_is_a_document() {
    let cases: [(&str, &str, &[&str]); 7] = [
        (
            "",
            "[{\"a\":1.10},\n{}, 2]",
            &[r#"{"a":1.10}"#, "{}", r#"{"value":2}"#],
        ),
        ("a.b", r#"{"a":{"b":[{"c":1}]}}"#, &[r#"{"c":1}"#]),
        (
            "items",
            r#"{"id":7,"items":[{"id":1},{}]}"#,
            &[
                r#"{"id":1,"__parent":{"id":7}}"#,
                r#"{"__parent":{"id":7}}"#,
            ],
        ),
        (
            "a.b",
            r#"{"top":1,"a":[{"b":[1]},{"n":2},{"b":[3],"n":4}]}"#,
            &[
                r#"{"value":1,"__parent":{"__parent":{"top":1}}}"#,
                r#"{"value":3,"__parent":{"n":4,"__parent":{"top":1}}}"#,
            ],
        ),
        ("a.b", r#"{"a":[]}"#, &[]),
        ("a", r#"{"a":[]}"#, &[]),
        ("a", r#"{"a":null}"#, &[]),
    ];
    for (path, data, expected) in cases {
        assert_eq!(elements(path, data).expect("decoded"), expected, "{data}");
    }
}

#[test]
fn no_object_gets_two_parents() {
    for (path, data) in [
        ("a", r#"{"id":7,"a":[{},{"__parent":1}]}"#),
        ("a.b", r#"{"id":7,"a":[{"__parent":1,"b":[2]}]}"#),
    ] {
        assert_eq!(elements(path, data), Err(RecordError::OwnParent), "{data}");
    }
    let alone = elements("", r#"[{"__parent":1}]"#);
    assert_eq!(alone.expect("decoded"), [r#"{"__parent":1}"#]);
}

#[test]
fn a_record_without_its_list_is_rejected() {
    for data in [
        "{}",
        r#"{"a":[{"c":[1]}]}"#,
        r#"{"a":[{"b":[1]},2]}"#,
        r#"{"a":{"b":{}}}"#,
    ] {
        let expected = RecordError::NoList("a.b".to_owned());
        assert_eq!(elements("a.b", data), Err(expected), "{data}");
    }
    assert_eq!(elements("", "{}"), Err(RecordError::NotList));
    assert_eq!(elements("", "[1"), Err(RecordError::InvalidJson));

    let large_parent = format!(
        r#"{{"p":"{}","a":[{}1]}}"#,
        "x".repeat(1 << 20),
        "1,".repeat(40)
    );
    let expected = RecordError::TooLarge(DECODED_MIB_MAX);
    assert_eq!(elements("a", &large_parent), Err(expected));
}

#[test]
fn messages_of_debezium_about_no_row_are_skipped() {
    let skips = |decoding, data: &str| Decoder::of(decoding).skips(&UserRecord::of(data));
    for notice in [
        r#"{"schema":null,"payload":null}"#,
        r#"{"schema":{},"payload":{"ts_ms":1}}"#,
        r#"{"status":"BEGIN","id":"5","event_count":null}"#,
        r#"{"source":{},"ddl":"CREATE TABLE t ()"}"#,
        r#"{"op":"m","source":{},"message":{}}"#,
    ] {
        assert!(skips(Decoding::Debezium, notice) && !skips(Decoding::Json, notice));
    }
    for other in [
        r#"{"op":"t","source":{}}"#,
        r#"{"id":1,"ts_ms":1}"#,
        r#"{"id":1,"payload":null}"#,
        r#"{"id":1,"schema":"a","payload":null}"#,
        r#"{"id":1,"payload":{"ts_ms":1}}"#,
        r#"{"id":1,"status":"open","event_count":2}"#,
        r#"{"id":1,"source":"web","ddl":null}"#,
        r#"{"id":1,"source":"web","op":"m"}"#,
        "text",
    ] {
        assert!(!skips(Decoding::Debezium, other));
    }
}

#[test]
fn fuzz_decoded_records() {
    let words = ["{", "}", "\n", "\u{feff}", "\"message\"", "[]"];
    fuzz([ENVELOPE, "{\"a\":1}\n{}{\"b\":[{}]}"], &words, |input| {
        [
            Decoding::Json,
            Decoding::JsonList,
            Decoding::Debezium,
            Decoding::CloudWatchLogs,
            Decoding::CloudWatchLogsMessages,
        ]
        .map(|it| decode(it, input))
    });
}
