use anabranch_fuzz::fuzz;
use proptest::prelude::*;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Kind, Node, Number, Tape};

/// Rebuilds a value from the tape alone.
fn value(node: Node<'_>) -> Option<Value> {
    Some(match node.kind() {
        Kind::String => Value::String(node.text()?.into_owned()),
        Kind::List => Value::Array(node.elements().map(value).collect::<Option<_>>()?),
        Kind::Object => {
            let fields = node
                .fields()
                .map(|(name, it)| Some((name.into_owned(), value(it)?)));
            Value::Object(fields.collect::<Option<_>>()?)
        }
        _ => serde_json::from_str(node.raw()).ok()?,
    })
}

fn number(text: &str) -> Number<'_> {
    Number::parse(text).expect("a number")
}

#[test]
fn fuzz_json_against_serde() {
    let seeds = [
        r#"{"a":[1,-2.5e+3,true,false,null,{}],"b\n":{"c":"a long text with \"\\ and é \ud842\udfb7"}}"#,
        " [ [ ] ,\n { \"a\" : \" \\\\\" } , 0 ] ",
    ];
    fuzz(
        seeds,
        &[
            "\"", "\\", "\\u", "{", "}", "[", "]", ",", ":", "\n", "0", "e",
        ],
        |input| {
            let text = std::str::from_utf8(input).ok();
            let is_json = text.is_some_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
            let tape = Tape::parse(input);
            assert_eq!(tape.is_ok(), is_json);
            if let (Ok(tape), Ok(expected)) = (&tape, serde_json::from_slice::<Value>(input)) {
                let root = tape.root(input);
                assert_eq!(value(root).as_ref(), Some(&expected));
                assert!(!root.line().contains(['\n', '\r']));
                assert_eq!(serde_json::from_str(&root.line()).ok(), Some(expected));
            }
            tape.map(drop)
        },
    );
}

#[test]
fn depth_has_no_limit() {
    let text = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let tape = Tape::parse(text.as_bytes()).expect("JSON");
    assert_eq!(tape.root(text.as_bytes()).elements().count(), 1);
}

#[test]
fn a_line_keeps_numbers_and_strings() {
    let text = b"{\n  \"n\": 12345678901234567.890,\r\n  \"s\": \"a \\\" \\ud83d\\\\\"\n}\n";
    let tape = Tape::parse(text).expect("JSON");
    let root = tape.root(text);
    assert_eq!(
        root.line(),
        r#"{"n":12345678901234567.890,"s":"a \" \ud83d\\"}"#
    );
    assert_eq!(root.get("s").expect("a field").text(), None);
}

#[test]
fn numbers_are_ordered_exactly() {
    let ascending = "-1e400 -10 -9.99 -0.001 0 1e-400 0.1 1 9007199254740992 9007199254740993 1e99999999999999999999";
    let numbers: Vec<_> = ascending.split(' ').map(number).collect();
    assert!(numbers.is_sorted_by(|a, b| a < b));
    for (one, other) in [("-0.0", "0e5"), ("100", "1e2"), ("10.50", "0.0105E+3")] {
        assert_eq!(number(one), number(other));
    }
    for text in ["", "-", ".", "1e", "1e+", "1 ", "0x1", "NaN", "1.2.3"] {
        assert!(Number::parse(text).is_none(), "{text}");
    }
}

#[test]
fn a_conversion_keeps_all_digits_or_fails() {
    assert_eq!(number("19.99").scaled(2), Some(1999));
    assert_eq!(number("19.99").scaled(1), None);
    assert_eq!(number("1.5e3").to_i64(), Some(1500));
    assert_eq!(number("9223372036854775808").to_i64(), None);
    assert_eq!(number("1e999999999999").scaled(0), None);
    let rounded = ["1.005", "-1.005", "1.0049", "0.005", "0.0009"].map(|it| number(it).rounded(2));
    assert_eq!(rounded, [101, -101, 100, 1, 0].map(Some));
    for text in [
        "0",
        "-0.0",
        "0.1",
        "0.10000000000000001",
        "9007199254740992",
        "1e23",
        "5e-324",
    ] {
        assert!(number(text).to_f64().is_some(), "{text}");
    }
    for text in [
        "9007199254740993",
        "12345678901234567.89",
        "1e400",
        "1e-400",
    ] {
        assert_eq!(number(text).to_f64(), None, "{text}");
    }
    assert!(number("0.30000001192092896").to_f32().is_some());
    assert_eq!(number("16777217").to_f32(), None);
}

proptest! {
    #[test]
    fn every_double_that_a_program_prints_is_taken(value in prop::num::f64::NORMAL | prop::num::f64::SUBNORMAL) {
        for text in [format!("{value}"), format!("{value:e}"), format!("{value:.16e}")] {
            prop_assert_eq!(number(&text).to_f64().map(f64::to_bits), Some(value.to_bits()));
        }
    }

    #[test]
    fn integers_keep_their_value_and_order(one: i64, other: i64) {
        let (text, other_text) = (one.to_string(), format!("{other}.00"));
        prop_assert_eq!(number(&other_text).to_i64(), Some(other));
        prop_assert_eq!(number(&text).cmp(&number(&other_text)), one.cmp(&other));
    }
}
