//! Fuzzes filters, and the records that they read.

use anabranch_fuzz::fuzz;
use serde_json::Value;

use crate::filter::Filter;

const PATTERNS: [&str; 3] = [
    r#"{"data":{"a":{"b":[{"numeric":[">",1,"<=",9007199254740993]},null]},"c":[{"wildcard":"*a*é"},{"cidr":"10.1.0.0/16"}]}}"#,
    r#"{"data":{"c":[{"anything-but":{"prefix":"a"}},{"equals-ignore-case":"É"},{"suffix":"b"}],"d":[{"exists":false}]}}"#,
    r#"{"data":{"$or":[{"c":["a"]},{"c":[{"cidr":"::1/128"}]}]}}"#,
];
const RECORDS: [&str; 2] = [
    r#"{"a":{"b":2.5},"c":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaé"}"#,
    r#"{"a":[{"b":[null]}],"c":["10.1.2.3","::1"]}"#,
];

fn filter(pattern: &[u8]) -> Result<Filter, String> {
    let pattern: Value = serde_json::from_slice(pattern).map_err(|error| error.to_string())?;
    Filter::parse(&[pattern]).map_err(|error| error.to_string())
}

#[test]
fn fuzz_filter_patterns() {
    fuzz(PATTERNS, &["*", "*a", "\\*", "/", "$or"], |input| {
        filter(input).map(|filter| RECORDS.map(|record| filter.matches(record.as_bytes())))
    });
}

#[test]
fn fuzz_filtered_records() {
    let filters: Vec<_> = PATTERNS
        .iter()
        .filter_map(|it| filter(it.as_bytes()).ok())
        .collect();
    fuzz(RECORDS, &["a", "[", "\u{feff}"], |input| {
        filters
            .iter()
            .map(|filter| filter.matches(input))
            .collect::<Vec<_>>()
    });
}
