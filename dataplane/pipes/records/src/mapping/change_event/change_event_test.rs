use anabranch_crds::pipe::{ColumnSource, EpochUnit, Metadata};
use anabranch_fuzz::fuzz;
use base64_simd::STANDARD;
use proptest::prelude::*;

use super::*;
use crate::mapping::Source;
use crate::record_error::ValueProblem;

const DECIMAL: &str = r#""type":"bytes","name":"org.apache.kafka.connect.data.Decimal""#;

/// An update of the field `f`. `schema` has the members of the field's schema, and is empty for an event without one.
fn update(schema: &str, value: &str) -> String {
    let payload = format!(r#"{{"op":"u","before":null,"after":{{"f":{value}}}}}"#);
    if schema.is_empty() {
        return payload;
    }
    let row = format!(r#"{{"field":"after","fields":[{{"field":"f",{schema}}}]}}"#);
    format!(r#"{{"schema":{{"fields":[{row}]}},"payload":{payload}}}"#)
}

fn column(usage: FieldUse, epoch_unit: Option<EpochUnit>) -> FieldUses {
    let entry = ColumnSource {
        epoch_unit,
        ..ColumnSource::default()
    };
    let mut uses = FieldUses::default();
    uses.add(&Source::new("F", &entry), usage);
    uses
}

fn row(event: impl AsRef<[u8]>, uses: &FieldUses) -> Result<ChangedRow, RecordError> {
    ChangeEvent::parse(&UserRecord::of(event))?.row(uses)
}

/// The JSON text of `f` in the plain document.
fn field(event: &str, uses: &FieldUses) -> Result<String, RecordError> {
    let record = row(event, uses)?.record;
    let value = record.object()?.get("f").expect("the row has it");
    Ok(value.raw().to_owned())
}

fn read(schema: &str, value: &str, usage: FieldUse) -> Result<String, RecordError> {
    field(&update(schema, value), &column(usage, None))
}

fn rejected(problem: ValueProblem) -> RecordError {
    let field = "f".to_owned();
    ChangeError::Value { field, problem }.into()
}

#[test]
fn a_filler_is_no_key() {
    let key = column(FieldUse::Other, None);
    for (before, schema_of_g, is_accepted) in [
        (r#"{"f":"","g":2}"#, "", false),
        (r#"{"f":0,"g":"a"}"#, r#","optional":false"#, false),
        (r#"{"f":"AA==","g":2}"#, "", false),
        (r#"{"f":0}"#, "", true),
        (r#"{"f":"","g":0.0,"h":null,"i":false,"j":[]}"#, "", false),
        (r#"{"f":"","g":0}"#, r#","optional":false"#, false),
        (r#"{"f":0,"g":"new"}"#, r#","default":"new""#, false),
        (
            r#"{"f":0,"g":"new"}"#,
            r#","default":"new","optional":true"#,
            true,
        ),
        (r#"{"f":0,"g":null}"#, "", true),
        (r#"{"f":1,"g":0}"#, "", true),
        (r#"{"f":0,"g":"a"}"#, r#","optional":true"#, true),
        (r#"{"f":1,"g":2}"#, "", true),
    ] {
        let row = format!(r#"{{"field":"before","fields":[{{"field":"g"{schema_of_g}}}]}}"#);
        let payload = format!(r#"{{"op":"d","before":{before}}}"#);
        let record = UserRecord::of(format!(
            r#"{{"schema":{{"fields":[{row}]}},"payload":{payload}}}"#
        ));
        let event = ChangeEvent::parse(&record).expect("an event");
        assert_eq!(event.check_old_key(&key).is_ok(), is_accepted, "{before}");
    }
}

#[test]
fn a_filler_is_no_part_of_a_composite_key() {
    let mut key = column(FieldUse::Other, None);
    key.add(&Source::new("g", &ColumnSource::default()), FieldUse::Other);
    for (before, expected) in [
        (r#"{"f":1,"g":"","h":0}"#, Some("g")),
        (r#"{"f":1,"g":""}"#, Some("g")),
        (r#"{"f":0,"g":"a","h":null}"#, Some("f")),
        (r#"{"f":1,"g":"a","h":0}"#, None),
    ] {
        let record = UserRecord::of(format!(r#"{{"op":"d","before":{before}}}"#));
        let event = ChangeEvent::parse(&record).expect("an event");
        let field = event.check_old_key(&key).err().map(|doubt| doubt.field);
        assert_eq!(field.as_deref(), expected, "{before}");
    }
}

/// Debezium sends these with `REPLICA IDENTITY USING INDEX` on `g`, and with `f` in `message.key.columns`.
#[test]
fn the_key_of_the_event_proves_nothing_if_another_field_was_logged() {
    let key = column(FieldUse::Other, None);
    for (partition_key, before) in [
        (r#"{"f":0}"#, r#"{"f":0,"g":"five"}"#),
        (r#"{"f":""}"#, r#"{"g":5,"f":""}"#),
    ] {
        let mut record = UserRecord::of(format!(r#"{{"op":"d","before":{before}}}"#));
        record.partition_key = Some(partition_key.into());
        let event = ChangeEvent::parse(&record).expect("an event");
        assert!(event.check_old_key(&key).is_err(), "{before}");
    }
}

#[test]
fn a_zero_in_the_key_of_the_event_is_real() {
    let mut key = column(FieldUse::Other, None);
    key.add(&Source::new("g", &ColumnSource::default()), FieldUse::Other);
    for (partition_key, is_accepted) in [
        (r#"{"f":0,"g":5}"#, true),
        (r#"{"schema":{},"payload":{"f":0,"g":5}}"#, true),
        (r#"{"f":1,"g":5}"#, false),
        (r#"{"g":5}"#, false),
        ("0", false),
    ] {
        let mut record = UserRecord::of(r#"{"op":"d","before":{"f":0,"g":5,"h":""}}"#);
        record.partition_key = Some(partition_key.into());
        let event = ChangeEvent::parse(&record).expect("an event");
        assert_eq!(
            event.check_old_key(&key).is_ok(),
            is_accepted,
            "{partition_key}"
        );
    }
}

#[test]
fn the_key_must_have_each_field_of_the_key_of_the_event() {
    let key = column(FieldUse::Other, None);
    let mut with_partition_key = FieldUses::default();
    with_partition_key.add(&Source::Metadata(Metadata::PartitionKey), FieldUse::Text);
    for (partition_key, is_accepted) in [
        (r#"{"f":1,"g":2}"#, false),
        (r#"{"schema":{},"payload":{"g":2}}"#, false),
        (r#"{"f":1}"#, true),
        (r#"{"f":1,"table":"t"}"#, true),
        (r#"{"g":"#, true),
        ("g", true),
        ("1", true),
    ] {
        let mut record = UserRecord::of(r#"{"op":"u","after":{"f":1,"g":2}}"#);
        record.partition_key = Some(partition_key.into());
        let event = ChangeEvent::parse(&record).expect("an event");
        let error = (!is_accepted).then(|| ChangeError::OtherKey("g".to_owned()));
        assert_eq!(event.check_key(&key).err(), error, "{partition_key}");
        assert_eq!(event.check_key(&with_partition_key), Ok(()));
    }
}

#[test]
fn the_operation_selects_the_row() {
    let uses = column(FieldUse::Other, None);
    let event = |op| format!(r#"{{"op":"{op}","before":{{"f":1}},"after":{{"f":2}}}}"#);
    for (op, expected) in [("r", "2"), ("c", "2"), ("u", "2"), ("d", "1")] {
        assert_eq!(field(&event(op), &uses).expect("read"), expected);
    }
    for (event, expected) in [
        (r#"{"op":"t"}"#, ChangeError::Truncate),
        (r#"{"f":1}"#, ChangeError::NoEnvelope),
        (r#"{"op":"d","before":null}"#, ChangeError::NoRow("before")),
    ] {
        assert_eq!(field(event, &uses), Err(expected.into()));
    }
}

#[test]
fn decimals_keep_their_digits() {
    let scaled = |scale| format!(r#"{DECIMAL},"parameters":{{"scale":"{scale}"}}"#);
    let variable = r#""name":"io.debezium.data.VariableScaleDecimal""#;
    let long = r#"{"scale":3,"value":"FZ/+byL9XMQsUk32/V4o0N44804="}"#;
    let digits = "123456789012345678901234567890123456789012345.678";
    let cases: [(&str, &str, &str); 10] = [
        (&scaled(2), r#""+x4=""#, "-12.50"),
        (&scaled(2), r#""AA==""#, "0.00"),
        (&scaled(0), r#""1234""#, "-2658824"),
        (&scaled(-2), r#""AQ==""#, "1e2"),
        (&scaled(9000), r#""AQ==""#, "1e-9000"),
        (&scaled(2), "12.5", "12.5"),
        (variable, long, digits),
        ("", long, digits),
        ("", r#""12.50""#, r#""12.50""#),
        (r#""type":"string""#, r#""1234""#, r#""1234""#),
    ];
    for (schema, value, expected) in cases {
        assert_eq!(
            read(schema, value, FieldUse::Number).expect("read"),
            expected
        );
    }
}

proptest! {
    #[test]
    fn every_integer_has_its_digits(number: i128, shift in 0..128_u32) {
        let expected = number >> shift;
        let value = format!(r#"{{"scale":0,"value":"{}"}}"#, STANDARD.encode_to_string(expected.to_be_bytes()));
        prop_assert_eq!(read("", &value, FieldUse::Number), Ok(expected.to_string()));
    }
}

#[test]
fn infinite_decimals_and_hstores_get_the_syntax_of_their_column() {
    for (usage, value, expected) in [
        (FieldUse::Number, r#""POSITIVE_INFINITY""#, r#""Infinity""#),
        (FieldUse::Number, r#""NEGATIVE_INFINITY""#, r#""-Infinity""#),
        (
            FieldUse::Text,
            r#""POSITIVE_INFINITY""#,
            r#""POSITIVE_INFINITY""#,
        ),
        (FieldUse::Hstore, r#""{\"a\":null}""#, r#""\"a\"=>NULL""#),
        (
            FieldUse::Hstore,
            r#"{"a":"\"","b":""}"#,
            r#""\"a\"=>\"\\\"\",\"b\"=>\"\"""#,
        ),
        (FieldUse::Hstore, r#""a=>b""#, r#""a=>b""#),
    ] {
        for schema in ["", r#""type":"string""#] {
            assert_eq!(read(schema, value, usage), Ok(expected.to_owned()));
        }
    }
}

#[test]
fn times_have_the_unit_of_their_schema() {
    for (name, value, expected) in [
        ("Date", "-1", "1969-12-31"),
        ("Date", "2146033979", "infinity"),
        ("Date", "-625821272", "-infinity"),
        ("Date", "-622191234", "infinity"),
        ("Timestamp", "9223372036825200", "infinity"),
        ("Timestamp", "-9223372036832400", "-infinity"),
        (
            "MicroTimestamp",
            "9223372036825200",
            "2262-04-11T23:47:16.8252Z",
        ),
        ("Time", "3723450", "01:02:03.45"),
        ("MicroTime", "86400000000", "24:00:00"),
        ("MicroTime", "-10000000", "-00:00:10"),
        ("NanoTime", "1", "00:00:00.000000001"),
        ("Timestamp", "86400123", "1970-01-02T00:00:00.123Z"),
        ("MicroTimestamp", "-1", "1969-12-31T23:59:59.999999Z"),
        ("MicroTimestamp", "-9223372036854775808", "-infinity"),
        ("NanoTimestamp", "1", "1970-01-01T00:00:00.000000001Z"),
    ] {
        let schema = format!(r#""name":"io.debezium.time.{name}""#);
        let text = read(&schema, value, FieldUse::Other).expect("read");
        assert_eq!(text.trim_matches('"'), expected);
    }

    let uses = column(FieldUse::Timestamp, Some(EpochUnit::Microseconds));
    let list = field(&update("", "[2678400000000,null]"), &uses).expect("read");
    assert_eq!(list, r#"["1970-02-01T00:00:00Z",null]"#);
}

#[test]
fn bytes_and_json_get_the_form_of_their_column() {
    let bytes = r#""type":"bytes""#;
    let json = r#""type":"string","name":"io.debezium.data.Json""#;
    for (schema, value, usage, expected) in [
        (bytes, r#""abcd""#, FieldUse::Binary, r#""\\x69b71d""#),
        ("", r#""AQ==""#, FieldUse::Binary, r#""\\x01""#),
        (bytes, r#""AQ==""#, FieldUse::Document, r#""AQ==""#),
        (json, r#""[1]""#, FieldUse::Document, "[1]"),
        (json, r#""[1]""#, FieldUse::Other, r#""[1]""#),
    ] {
        assert_eq!(read(schema, value, usage).expect("read"), expected);
    }
}

#[test]
fn a_value_with_two_meanings_is_rejected() {
    let bits = r#""type":"bytes","name":"io.debezium.data.Bits""#;
    let zoned = r#""name":"io.debezium.time.ZonedTimestamp""#;
    for (schema, value, usage, problem) in [
        ("", r#""+x4=""#, FieldUse::Number, ValueProblem::NoScale),
        ("", r#""1234""#, FieldUse::Number, ValueProblem::NoScale),
        (
            "",
            "2678400000000",
            FieldUse::Timestamp,
            ValueProblem::NoUnit,
        ),
        ("", "123456", FieldUse::TimeOfDay, ValueProblem::NoUnit),
        ("", "1000000", FieldUse::Interval, ValueProblem::Interval),
        ("", r#""abcd""#, FieldUse::Binary, ValueProblem::NoEncoding),
        ("", "1", FieldUse::Document, ValueProblem::NoSchema),
        ("", "-735160", FieldUse::Date, ValueProblem::Year),
        (
            zoned,
            r#""-0043-03-15T00:00:00Z""#,
            FieldUse::Timestamp,
            ValueProblem::Year,
        ),
        (bits, r#""1010""#, FieldUse::Other, ValueProblem::Binary),
        (
            DECIMAL,
            r#""AQ==""#,
            FieldUse::Number,
            ValueProblem::Malformed,
        ),
    ] {
        assert_eq!(
            read(schema, value, usage),
            Err(rejected(problem)),
            "{value}"
        );
    }
}

#[test]
fn a_placeholder_is_never_a_value() {
    let text = "__debezium_unavailable_value";
    let base64 = STANDARD.encode_to_string(text);
    for placeholder in [
        format!("{text:?}"),
        format!("{base64:?}"),
        format!("[{text:?}]"),
        format!("[{base64:?}]"),
        format!("{:?}", text.as_bytes()),
        format!("{{{text:?}:{text:?}}}"),
        format!("{:?}", format!("{{{text:?}:{text:?}}}")),
        r#"["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]"#.to_owned(),
    ] {
        let event = update("", &placeholder);
        let changed = row(&event, &column(FieldUse::Other, None)).expect("read");
        assert_eq!(changed.unchanged.as_deref(), Some("f"), "{placeholder}");
        assert_eq!(changed.record.line().expect("an object").len(), 2);

        let without_column = row(&event, &FieldUses::default()).expect("read");
        assert_eq!(without_column.unchanged, None);
        let expected = ChangeError::UnchangedInDocument("f".to_owned());
        assert_eq!(field(&event, &FieldUses::whole_row()), Err(expected.into()));
    }
    let longer = format!("[{text:?},{text:?}]");
    assert_eq!(read("", &longer, FieldUse::Text), Ok(longer));
}

#[test]
fn fuzz_change_events() {
    let decimal = update(
        &format!(r#"{DECIMAL},"parameters":{{"scale":"2"}}"#),
        r#""+x4=""#,
    );
    let times = update(
        r#""items":{"name":"io.debezium.time.Timestamp"}"#,
        "[1,null]",
    );
    let words = ["-", "9223372036854775807", "[", "Date", "null"];
    let uses = FieldUses::whole_row();
    fuzz([decimal.as_str(), times.as_str()], &words, |input| {
        row(input, &uses).map(|changed| changed.record.object().expect("an object").raw().len())
    });
}
