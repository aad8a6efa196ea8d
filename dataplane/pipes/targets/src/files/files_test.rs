use std::collections::BTreeMap;

use anabranch_crds::pipe::{Mapping, S3Target};
use anabranch_fuzz::fuzz;
use anabranch_pipes_records::UserRecord;
use anabranch_pipes_records::mapping::{AddedFields, DataType, UnmappedFields};
use serde_json::json;

use super::encoding::line;
use super::inference::{Inference, InferredColumns};
use super::partition::Partitioner;
use super::prepared::{is_prepared, prepare_values};
use super::rows::Table;

fn partitioner(mut settings: serde_json::Value, guards_fields: bool) -> Partitioner {
    settings["bucket"] = json!("files");
    let settings: S3Target = serde_json::from_value(settings).expect("valid");
    Partitioner::new(&settings, &Mapping::new(), 900, guards_fields)
}

fn folder_of(partitioner: &Partitioner, record: &UserRecord) -> Result<String, String> {
    partitioner.check(record, |_| true)?;
    Ok(partitioner.folder(&partitioner.partition(record)?))
}

fn folder(settings: serde_json::Value, data: &str) -> Result<String, String> {
    folder_of(&partitioner(settings, true), &UserRecord::of(data))
}

fn admit(inference: &mut Inference, data: impl AsRef<[u8]>) -> Result<(), String> {
    let record = UserRecord::of(data);
    Ok(inference.admit(&record.object()?.fields().collect::<Vec<_>>())?)
}

#[test]
fn a_line_has_all_bytes_of_its_record() {
    let added = AddedFields::new(&Mapping::new());
    let cases: [(&[u8], Option<&[u8]>); 7] = [
        (b"{\"a\": 1}\n", Some(b"{\"a\": 1}")),
        (b"{\n  \"b\": 2.50\n}", Some(b"{\"b\":2.50}")),
        (b" two\nlines\r\n", Some(b" two\nlines\r")),
        (b"caf\xe9\n", Some(b"caf\xe9")),
        (b"\x08\x01 ", Some(b"\x08\x01 ")),
        (b"\n\x03abc", None),
        (b"\x08\n", None),
    ];
    for (data, expected) in cases {
        let record = UserRecord::of(data);
        assert_eq!(line(&added, &record).ok().as_deref(), expected, "{data:?}");
    }
}

#[test]
fn folders_follow_the_fields_and_the_time() {
    let data = r#"{"user": {"Country": "de"}, "path": "a/b=ü", "size": 3, "at": 1518033528123}"#;
    for (settings, expected) in [
        (
            json!({}),
            "arrival_year=2026/arrival_month=01/arrival_day=02/arrival_hour=00/",
        ),
        (
            json!({ "partitionBy": ["user.country", "size"] }),
            "user.country=de/size=3/",
        ),
        (json!({ "partitionBy": ["path"] }), "path=a%2Fb%3Dü/"),
        (
            json!({ "partitionBy": ["other"] }),
            "other=__HIVE_DEFAULT_PARTITION__/",
        ),
        (
            json!({ "partitionBy": ["size"], "partitionByTime": { "field": "at", "period": "Day" } }),
            "size=3/year=2018/month=02/day=07/",
        ),
        (
            json!({ "partitionByTime": { "field": "other", "period": "Year" } }),
            "year=__HIVE_DEFAULT_PARTITION__/",
        ),
    ] {
        assert_eq!(folder(settings, data).as_deref(), Ok(expected));
    }
    for (at, year) in [("0001-01-01", "0001"), ("9999-12-31T23:59:59Z", "9999")] {
        let settings = json!({ "partitionByTime": { "field": "at", "period": "Year" } });
        let found = folder(settings, &json!({ "at": at }).to_string());
        assert_eq!(found, Ok(format!("year={year}/")));
    }
    let long = json!({ "a": "/".repeat(90) }).to_string();
    assert!(folder(json!({ "partitionBy": ["a"] }), &long).is_err());
    assert!(folder(json!({ "partitionByTime": { "field": "path" } }), data).is_err());
}

#[test]
fn no_folder_hides_a_field_unless_the_pipe_keeps_its_layout() {
    let by_month = || json!({ "partitionByTime": { "period": "Month" } });
    for (settings, data, is_hidden) in [
        (json!({}), r#"{"year": 1927}"#, false),
        (json!({}), r#"{"arrival_day": 7}"#, true),
        (json!({ "partitionBy": ["a"] }), r#"{"a": ""}"#, true),
        (json!({ "partitionBy": ["a"] }), r#"{"a": null}"#, false),
        (by_month(), r#"{"Year": 1927}"#, true),
        (by_month(), r#"{"month": "January"}"#, true),
        (by_month(), r#"{"year": 2026, "month": "01"}"#, false),
        (by_month(), r#"{"year": null, "day": 7}"#, false),
    ] {
        assert_eq!(folder(settings, data).is_err(), is_hidden, "{data}");
    }
    let film = UserRecord::of(r#"{"year": 1927}"#);
    let kept = folder_of(&partitioner(json!({}), false), &film);
    assert_eq!(kept.as_deref(), Ok("year=2026/month=01/day=02/hour=00/"));
}

#[test]
fn a_transformation_can_choose_the_folder() {
    let returned = BTreeMap::from([("airport".to_owned(), "EWR".to_owned())]);
    for (data, guards_fields, expected) in [
        ("no JSON", true, Some("airport=EWR/")),
        ("{}", false, Some("airport=EWR/")),
        (r#"{"airport": "EWR"}"#, true, Some("airport=EWR/")),
        (r#"{"airport": "JFK"}"#, true, None),
        (r#"{"airport": "JFK"}"#, false, Some("airport=JFK/")),
    ] {
        let record = UserRecord {
            folder_values: Some(returned.clone().into()),
            ..UserRecord::of(data)
        };
        let partitioner = partitioner(json!({ "partitionBy": ["airport"] }), guards_fields);
        assert_eq!(folder_of(&partitioner, &record).ok().as_deref(), expected);
    }
}

/// Later releases read this entry of the pipe's state.
#[test]
fn inferred_columns_keep_their_stored_form() {
    let mut inference = Inference::default();
    for data in [
        r#"{"id":1,"price":10,"big":1,"mixed":"a","empty":{},"none":null,"items":[null,{"ok":true}],"exact":1}"#,
        r#"{"price":10.49,"big":18446744073709551615,"mixed":{"a":1},"exact":12345678901234567.89}"#,
    ] {
        admit(&mut inference, data).expect("admitted");
    }
    let golden = r#"{"columns":[["id","bigint"],["price","double"],["big","decimal"],["mixed","string"],["empty","string"],["items",{"list":{"struct":[["ok","boolean"]]}}],["exact","string"]]}"#;
    let stored: InferredColumns = serde_json::from_str(golden).expect("readable");
    assert_eq!(inference.fix(true), stored);
    assert_eq!(json!(stored).to_string(), golden);
}

#[test]
fn a_type_stays_while_it_holds_the_values() {
    let mut first = Inference::default();
    admit(&mut first, r#"{"n":1,"s":{"a":1}}"#).expect("admitted");
    let stored = first.fix(true);
    for mut inference in [first, Inference::new(&stored)] {
        assert!(admit(&mut inference, r#"{"n":1.5,"new":"\ud83d"}"#).is_err());
        for data in [r#"{"n":"1"}"#, r#"{"n":2.0}"#, r#"{"n":9007199254740993}"#] {
            admit(&mut inference, data).expect("admitted");
        }
        assert_eq!(inference.fix(true), stored);
        admit(&mut inference, r#"{"n":2.0,"s":{"b":"new"}}"#).expect("admitted");
        assert_ne!(inference.fix(true), stored);
    }
}

#[test]
fn a_fixed_type_rejects_what_it_cannot_hold_exactly() {
    for (first, later) in [
        ("10", "10.49"),
        ("10", "18446744073709551615"),
        ("10", r#""007""#),
        ("0.5", "9007199254740993"),
        ("true", "1"),
        (r#"{"a":1}"#, "[]"),
        (r#"[{"a":1}]"#, r#"[{"a":1.5}]"#),
    ] {
        let record = |value: &str| format!("{{\"v\":{value}}}");
        let mut own = Inference::default();
        admit(&mut own, record(first)).expect("admitted");
        let stored = own.fix(true);
        // This worker has admitted the value before the other one has stored its type.
        let mut overtaken = Inference::default();
        admit(&mut overtaken, record(later)).expect("admitted");
        overtaken.merge(&stored);

        for mut inference in [own, Inference::new(&stored), overtaken] {
            let reason = admit(&mut inference, record(later)).expect_err(later);
            assert!(reason.contains("as in the earlier files"), "{reason}");
            assert_eq!(inference.fix(true), stored);
        }
    }
}

#[test]
fn a_prepared_row_is_encoded_as_one_that_is_mapped_again() {
    let kinds = "struct<a:int,b:int,c:int,t:string,e:string,l:list<string>,m:map<string,date>,\
        s:struct<x:int,y:binary>,key:string,all:binary,z:int>";
    let Some(DataType::Struct(columns)) = DataType::parse(kinds) else {
        panic!("a struct");
    };
    let mapping = json!({ "key": { "metadata": "PartitionKey" }, "all": { "metadata": "Data" } });
    let mapping: Mapping = serde_json::from_value(mapping).expect("valid");
    let table = || Table::of_columns(columns.list().to_vec(), &mapping).expect("valid");
    let (table, other) = (table(), table());
    let mut records = [
        r#" {"c":1,"t":"ä","e":"\n","l":["",null,2],"m":{"k":"2026-01-31"},"s":{"y":"ff"}}"#,
        r#"{"a":null,"m":{},"l":[],"z":3}"#,
        "no JSON",
    ]
    .map(UserRecord::of);
    for record in &mut records {
        prepare_values(&table.mapper, record, &UnmappedFields::default()).expect("a row");
        assert!(is_prepared(&table.mapper, record) && !is_prepared(&other.mapper, record));
    }
    let rows = |table: &Table| table.rows(&records).expect("encoded");
    assert_eq!(rows(&table), rows(&other));
}

#[test]
fn the_columns_have_a_bound() {
    let mut inference = Inference::default();
    let results = (0..1_001).map(|n| admit(&mut inference, format!("{{\"k{n}\":1}}")));
    assert_eq!(results.flatten().count(), 1_000);
}

#[test]
fn fuzz_admitted_records_fit_their_file() {
    let seeds = [
        "{\"a\":1,\"b\":{\"c\":[1.5]}}\n{\"a\":2.5,\"d\":[[]]}\n{\"b\":{\"e\":null},\"A\":\"x\"}",
        "{\"a\":null}\n{\"a\":[{}]}\n{\"a\":[{\"b\":true}],\"c\":99999999999999999999}",
    ];
    fuzz(
        seeds,
        &["{}", "[]", "null", "\"a\":", "1e400", "\\ud83d"],
        |input| {
            let mut inference = Inference::default();
            let lines: Vec<_> = input.split(|byte| *byte == b'\n').collect();
            for file in lines.chunks(2) {
                let admitted = file
                    .iter()
                    .filter(|data| admit(&mut inference, data).is_ok());
                let records: Vec<_> = admitted.map(UserRecord::of).collect();
                let columns = inference.fix(true).columns;
                let columns: Vec<_> = columns
                    .iter()
                    .map(|(name, kind)| super::inference::column_of(kind, name))
                    .collect();
                if !columns.is_empty() {
                    let table = Table::of_columns(columns, &Mapping::new()).expect("valid");
                    assert_eq!(
                        table.rows(&records).expect("encoded").num_rows(),
                        records.len()
                    );
                }
            }
            inference.fix(true)
        },
    );
}
