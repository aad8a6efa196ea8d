use anabranch_crds::pipe::Mapping;
use anabranch_fuzz::fuzz;
use serde_json::json;

use super::*;
use crate::record::UserRecord;

fn columns(types: &str) -> Vec<Column> {
    match DataType::parse(&format!("struct<{types}>")) {
        Some(DataType::Struct(columns)) => columns.list().to_vec(),
        other => panic!("{types}: {other:?}"),
    }
}

fn mapping(entries: serde_json::Value) -> Mapping {
    serde_json::from_value(entries).expect("a mapping")
}

/// The row as JSON, with its fields that have no column.
fn row(mapper: &Mapper, data: &str) -> Result<(String, Vec<String>), String> {
    let record = UserRecord::of(data);
    let mut text = Vec::new();
    let row = mapper.row(&record)?;
    row.write_json(mapper.columns(), &mut text);
    let unmapped = row.unmapped.iter().map(ToString::to_string).collect();
    Ok((String::from_utf8(text).expect("UTF-8"), unmapped))
}

/// What the column `v` makes of a value. `None` if it is rejected.
fn converted(mapper: &Mapper, value: &str) -> Option<String> {
    let (text, _) = row(mapper, &format!("{{\"v\":{value}}}")).ok()?;
    Some(text["{\"v\":".len()..text.len() - 1].to_owned())
}

/// Each line has a type, a value, and what arrives or `-`.
fn assert_table(table: &str, mapper: impl Fn(&str) -> Mapper) {
    for line in table.trim().lines() {
        let [kind, value, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let found = converted(&mapper(kind), value);
        assert_eq!(found.as_deref().unwrap_or("-"), expected, "{line}");
    }
}

fn for_files(kind: &str, source: &serde_json::Value) -> Mapper {
    let mapping = mapping(json!({ "v": source }));
    Mapper::for_files(columns(&format!("v:{kind}")), &mapping).expect("valid")
}

#[test]
fn a_value_arrives_unchanged_or_is_rejected() {
    let table = r#"
        bigint | 19.99 | -
        bigint | 19.0 | 19
        bigint | "-7" | -7
        bigint | true | -
        int | 2147483648 | -
        double | 9007199254740993 | -
        double | "NaN" | "NaN"
        double | 1e999 | -
        float | 0.1 | 0.1
        float | 0.33333333333 | 0.33333334
        float | 1234567.89 | -
        decimal(4,2) | -0.5 | -0.50
        decimal(4,2) | 100 | -
        decimal(4,2) | 0.001 | -
        boolean | 1 | -
        string | 1.10 | "1.10"
        string | {"a": 1} | "{\"a\": 1}"
        string | "\ud842\udfb7" | "𠮷"
        string | "\ud83d" | -
        binary | "/wA=" | "\\xff00"
        binary | "ff" | "\\xff"
        binary | "abcd" | -
        list<int> | [1,null] | [1,null]
        list<int> | [1.5] | -
        list<int> | 1 | -
        map<string,int> | {"a":1,"b":2,"a":3} | {"b":2,"a":3}
        struct<a:int,b:date> | {"A":1} | {"a":1}
    "#;
    assert_table(table, |kind| for_files(kind, &json!({})));
}

#[test]
fn times_are_read_in_each_spelling_and_unit() {
    let table = r#"
        timestamp | 1518033528 | "2018-02-07T19:58:48.000000Z"
        timestamp | 1518033528.123 | "2018-02-07T19:58:48.123000Z"
        timestamp | "1518033528123" | "2018-02-07T19:58:48.123000Z"
        timestamp | 1518033528123456 | "2018-02-07T19:58:48.123456Z"
        timestamp | 1518033528123456789 | "2018-02-07T19:58:48.123456Z"
        timestamp | 0 | "1970-01-01T00:00:00.000000Z"
        timestamp | 86400 | -
        timestamp | 20260131120000 | -
        timestamp | "2026-01-31 12:00" | "2026-01-31T12:00:00.000000Z"
        timestamp | "2026-01-31t12:00:00,5z" | "2026-01-31T12:00:00.500000Z"
        timestamp | "20260131T120000+0130" | "2026-01-31T10:30:00.000000Z"
        timestamp | "2026-1-5 12:00:00 -01:00" | "2026-01-05T13:00:00.000000Z"
        timestamp | "2026-01-31 12:00:00 +0000 UTC" | "2026-01-31T12:00:00.000000Z"
        timestamp | "2026-01-31T12:00+01:00[Europe/Berlin]" | "2026-01-31T11:00:00.000000Z"
        timestamp | "9999-12-31T23:59:59Z" | "9999-12-31T23:59:59.000000Z"
        timestamp | "2026-01-31T12:00[Europe/Berlin]" | -
        timestamp | "2026-01-31 12:00:00 CET" | -
        timestamp | "2026-02-30T00:00:00Z" | -
        timestamp | "Sat, 31 Jan 2026 12:00:00 +0500" | "2026-01-31T07:00:00.000000Z"
        timestamp | "Sat, 31 Jan 2026 12:00:00 GMT" | "2026-01-31T12:00:00.000000Z"
        date | "202601" | -
        date | 20260131 | "2026-01-31"
        date | 20484 | "2026-01-31"
        date | 1769817600000 | "2026-01-31"
        date | "2026-01-31T00:00:00+02:00" | "2026-01-31"
        date | "2026-01-31T12:00:00Z" | -
    "#;
    assert_table(table, |kind| for_files(kind, &json!({})));
}

#[test]
fn the_manifest_settles_what_is_ambiguous() {
    let table = r#"
        timestamp | -1500 | "1969-12-31T23:59:58.500000Z"
        binary | "abcd" | "\\xabcd"
        decimal(4,2) | 0.30000000000000004 | 0.30
        decimal(4,2) | 99.995 | -
        bigint | 19.99 | 20
        float | 1234567.89 | 1234567.9
        date | "2026-01-31T23:00:00-02:00" | "2026-02-01"
    "#;
    let source = json!({ "epochUnit": "Milliseconds", "encoding": "Hex", "round": true });
    assert_table(table, |kind| for_files(kind, &source));
}

#[test]
fn a_database_judges_only_what_it_would_not_round() {
    let table = r#"
        integer | "one" | "one"
        numeric(4,2) | "0.001" | -
        numeric | 1e-400 | 1e-400
        character varying(2) | "äö" | "äö"
        character varying(2) | "abc" | -
        timestamp(3) with time zone | 1760101012 | "2025-10-10T12:56:52.000000Z"
        timestamp with time zone | "2026-01-31 12:00" | "2026-01-31 12:00"
        timestamp without time zone | "infinity" | "infinity"
        timestamp without time zone | "2026-01-31T12:00+01" | "2026-01-31T11:00:00.000000Z"
        timestamp with time zone[] | ["epoch"] | ["epoch"]
        timestamp with time zone | "now" | -
        date | "Today" | -
        timestamp with time zone | "2026-01-31 12:00:00 UTC+02:00" | -
        timestamp with time zone | "Sat Jan 31 2026 12:00:00 GMT-0500" | -
        timestamp with time zone | "31-Jan-2026 12:00:00 -05" | "31-Jan-2026 12:00:00 -05"
        numeric(78,0) | 1e60 | "1e60"
        numeric(78,0) | 19.99 | -
        numeric(5,-2) | 1200 | "1200"
        numeric(5,-2) | 1234 | -
        numeric(4,2)[] | "{0.001}" | -
        "char" | "abc" | -
        timestamp with time zone[] | [[1760101012],[null]] | [["2025-10-10T12:56:52.000000Z"],[null]]
        numeric(4,2)[] | [0.001] | -
        integer[] | "{1,2}" | "{1,2}"
        uuid[] | [1] | [1]
        timestamp without time zone | "31/Jan/2026:12:00:00 +0500" | "2026-01-31T07:00:00.000000Z"
        timestamp without time zone | "2026-01-31 12:00:00 PST" | -
        timestamp without time zone | "January 31 2026 11:30 PM" | "January 31 2026 11:30 PM"
        timestamp with time zone | "2026-01-31 12:00:00 PST" | "2026-01-31 12:00:00 PST"
        date | "Jan 31 2026 23:30" | -
        date | "Jan 31 2026 00:00" | "Jan 31 2026 00:00"
        time without time zone | "12:00:00+05:00" | -
        time without time zone | "4:05 PM" | "4:05 PM"
        boolean | "yes" | "yes"
        bytea | "AQID+g==" | "\\x010203fa"
        bytea | "0102fa" | "\\x0102fa"
        bytea | "\\x0102" | "\\x0102"
        bytea | "abcd" | -
        bytea | "not base64!" | -
        bytea[] | [["AQ=="],[null]] | [["\\x01"],[null]]
        bytea[] | "{AQ==}" | -
    "#;
    assert_table(table, |kind| {
        let columns = vec![Column::optional("v", DataType::of_sql(kind))];
        Mapper::for_database(columns, &Mapping::new()).expect("valid")
    });
}

#[test]
fn fields_find_their_columns_and_the_others_are_named() {
    let columns = columns("userid:string,country:string,key:string,at:timestamp,s:struct<a:int>");
    let sources = json!({
        "country": { "field": "User.places.1.country" },
        "KEY": { "metadata": "PartitionKey" },
        "at": { "metadata": "ArrivalTime" },
    });
    let mapper = Mapper::for_files(columns.clone(), &mapping(sources)).expect("valid");
    let data =
        r#"{"USERID":"a","userid":"b","key":1,"user":{"places":[0,{"Country":"de"}]},"s":{"b":1}}"#;
    let (text, unmapped) = row(&mapper, data).expect("a row");
    let expected =
        r#"{"userid":"b","country":"de","key":"key","at":"2026-01-02T00:00:00.000000Z","s":{}}"#;
    assert_eq!(text, expected);
    assert_eq!(unmapped, ["USERID", "key", "s.b"]);
    assert!(
        row(&mapper, r#"{"other":1}"#)
            .expect_err("empty")
            .contains("no column")
    );
    let error = row(&mapper, r#"{"s":{"a":"x"}}"#).expect_err("misfit");
    assert_eq!(
        error,
        r#""x" does not fit the column s.a: expected an integer of 32 bits"#
    );
    assert!(Mapper::for_files(columns, &mapping(json!({ "nothing": {} }))).is_err());
}

#[test]
fn a_field_fills_the_column_that_differs_in_separators() {
    let sources =
        mapping(json!({ "unit_price": { "round": true }, "key_id": { "field": "keyId" } }));
    let columns = columns("id:int,user_id:int,unit_price:int,key_id:int");
    let mapper = Mapper::for_files(columns, &sources).expect("valid");
    for (data, expected, unmapped) in [
        (r#"{"userId":1,"_id":2}"#, r#"{"user_id":1}"#, &["_id"][..]),
        (
            r#"{"user-id":1,"USER_ID":2}"#,
            r#"{"user_id":2}"#,
            &["user-id"],
        ),
        (
            r#"{"unitPrice":1.6,"keyId":3}"#,
            r#"{"unit_price":2,"key_id":3}"#,
            &[],
        ),
    ] {
        let found = row(&mapper, data).expect("a row");
        assert_eq!(found.0, expected);
        assert_eq!(found.1, unmapped);
    }
}

#[test]
fn an_update_clears_the_columns_below_a_replaced_parent() {
    let sources =
        json!({ "city": { "field": "user.address.city" }, "sku": { "field": "items.1.sku" } });
    let new = || {
        Mapper::for_database(
            columns("id:int,city:string,sku:int"),
            &mapping(sources.clone()),
        )
    };
    let inserts = new().expect("valid");
    let updates = new().expect("valid").for_updates();
    for (fields, expected) in [
        (r#""user":null"#, r#"{"id":1,"city":null}"#),
        (r#""user":{"address":null}"#, r#"{"id":1,"city":null}"#),
        (r#""user.address":"unknown""#, r#"{"id":1,"city":null}"#),
        (r#""user":{"address":{}}"#, r#"{"id":1}"#),
        (r#""items":[{"sku":1}]"#, r#"{"id":1,"sku":null}"#),
        (r#""other":null"#, r#"{"id":1}"#),
    ] {
        let data = format!(r#"{{"id":1,{fields}}}"#);
        assert_eq!(row(&updates, &data).expect("a row").0, expected);
        assert_eq!(row(&inserts, &data).expect("a row").0, r#"{"id":1}"#);
    }
}

#[test]
fn the_summary_names_what_stops_arriving_at_any_depth() {
    let sources =
        json!({ "country": { "field": "customer.country" }, "zip": { "field": "cutsomer.zip" } });
    let columns =
        columns("serial:int,coupon:int,country:string,zip:int,items:list<struct<sku:int>>");
    let mapper = Mapper::for_files(columns, &mapping(sources)).expect("valid");
    let unmapped = UnmappedFields::default();
    let sentence_after = |data: &str, rows: usize| {
        let record = UserRecord::of(data);
        for _ in 0..rows {
            let row = mapper.row(&record).expect("a row");
            unmapped.count(&row.unmapped);
            unmapped.count_values(&mapper, &row.values);
        }
        unmapped.summary().expect("a summary").sentence
    };
    sentence_after(r#"{"customer":{"country":"de"},"items":[{"sku":1}]}"#, 5);
    assert_eq!(
        sentence_after(r#"{"coupon":1,"customer":{"country":"de"}}"#, 1),
        "the latest rows had no value for: zip (6 rows)"
    );
    assert_eq!(
        sentence_after(r#"{"customer":{"land":"de"},"items":[{}]}"#, 20),
        "20 values had no column: customer.land; \
         the latest rows had no value for: country (20 rows), zip (26 rows), items.sku (20 rows)"
    );
}

#[test]
fn a_column_for_the_data_takes_any_record() {
    let sources = mapping(json!({ "all": { "metadata": "Data" } }));
    let mapper = Mapper::for_files(columns("id:int,all:string"), &sources).expect("valid");
    assert_eq!(
        row(&mapper, "text"),
        Ok((r#"{"all":"text"}"#.to_owned(), vec![]))
    );
    let expected = r#"{"id":1,"all":"{\"id\":1,\"b\":2}"}"#.to_owned();
    assert_eq!(row(&mapper, r#"{"id":1,"b":2}"#), Ok((expected, vec![])));
}

#[test]
fn a_document_gets_the_mapped_fields() {
    let sources = json!({ "at": { "epochUnit": "Seconds" }, "key": { "metadata": "PartitionKey" }, "no": {} });
    let record = UserRecord::of("{\"at\": 60,\n\"n\": 1.10}");
    let line = AddedFields::new(&mapping(sources))
        .line(&record)
        .expect("a line");
    let expected = r#"{"n":1.10,"at":"1970-01-01T00:01:00.000000Z","key":"key"}"#;
    assert_eq!(String::from_utf8_lossy(&line), expected);
}

#[test]
fn a_wrong_type_is_not_parsed() {
    for text in [
        "decimal(39,0)",
        "decimal(2,3)",
        "list<>",
        "list<int,int>",
        "struct<a:int,a:int>",
        "struct<>",
        "map<int>",
    ] {
        assert_eq!(DataType::parse(text), None, "{text}");
    }
}

#[test]
fn fuzz_mapped_records() {
    let types =
        "a:timestamp,b:date,c:decimal(38,9),d:float,e:list<struct<f:binary>>,g:map<int,double>";
    let mapper = Mapper::for_files(columns(types), &Mapping::new()).expect("valid");
    let seeds = [
        r#"{"a":"2026-1-31 12:00:00.5 +01:00","b":20484,"c":-1.5e3,"d":"NaN"}"#,
        r#"{"a":1518033528.1,"b":"9999-12-31","e":[{"f":"/wA="}],"g":{"1":0.5}}"#,
    ];
    fuzz(
        seeds,
        &["e99", "-", "9999999999", "é", "T", "[UTC]"],
        |input| row(&mapper, &String::from_utf8_lossy(input)),
    );
}
