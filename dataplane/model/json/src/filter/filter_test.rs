use serde_json::{Number, json};

use super::*;

fn matches(pattern: &Value, data: &Value) -> bool {
    let filter = Filter::parse(&[json!({ "data": pattern })]).expect("a pattern");
    filter.matches(data.to_string().as_bytes())
}

#[test]
fn each_comparison_matches_as_in_eventbridge() {
    let payment = json!({
        "type": "card", "amount": 12.5, "currency": "EUR", "from": "10.1.2.3", "tags": ["new", "web"],
        "shop": { "name": "Lamp & Co", "country": null }, "file": "a/lib/b.png", "empty": "",
    });
    for (pattern, expected) in [
        (json!({ "type": ["card"] }), true),
        (
            json!({ "type": ["cash", "card"], "currency": ["USD"] }),
            false,
        ),
        (json!({ "type": ["cash"] }), false),
        (json!({ "amount": [12.5] }), true),
        (
            json!({ "amount": [{ "numeric": [">", 10, "<=", 12.5] }] }),
            true,
        ),
        (json!({ "amount": [{ "numeric": ["<", 10] }] }), false),
        (json!({ "type": [{ "prefix": "ca" }] }), true),
        (json!({ "file": [{ "suffix": ".png" }] }), true),
        (json!({ "file": [{ "wildcard": "*/lib/*" }] }), true),
        (json!({ "file": [{ "wildcard": "a*.jpg" }] }), false),
        (
            json!({ "currency": [{ "equals-ignore-case": "eur" }] }),
            true,
        ),
        (json!({ "from": [{ "cidr": "10.1.0.0/16" }] }), true),
        (json!({ "from": [{ "cidr": "10.2.0.0/16" }] }), false),
        (json!({ "refund": [{ "exists": false }] }), true),
        (json!({ "type": [{ "exists": false }] }), false),
        (
            json!({ "type": [{ "anything-but": ["cash", "cheque"] }] }),
            true,
        ),
        (
            json!({ "type": [{ "anything-but": { "prefix": "ca" } }] }),
            false,
        ),
        (json!({ "tags": ["web"] }), true),
        (json!({ "shop": { "country": [null] } }), true),
        (json!({ "shop": { "name": ["Other"] } }), false),
        (json!({ "empty": [""] }), true),
        (
            json!({ "$or": [{ "type": ["cash"] }, { "amount": [12.5] }] }),
            true,
        ),
        (
            json!({ "$or": [{ "type": ["cash"] }, { "amount": [1] }] }),
            false,
        ),
    ] {
        assert_eq!(matches(&pattern, &payment), expected, "{pattern}");
    }
}

#[test]
fn neighbouring_64_bit_integers_differ() {
    for id in [json!(i64::MIN + 1), json!(1_u64 << 53), json!(u64::MAX - 1)] {
        let exact = id.as_number().and_then(Number::as_i128).expect("whole");
        for step in [-1, 0, 1] {
            let data = json!({ "id": Number::from_i128(exact + step) });
            let passes = |test: Value| matches(&json!({ "id": [test] }), &data);
            assert_eq!(passes(id.clone()), step == 0);
            assert_eq!(passes(json!({ "anything-but": id })), step != 0);
            assert_eq!(passes(json!({ "numeric": [">", id] })), step > 0);
            assert_eq!(passes(json!({ "numeric": ["<=", id] })), step <= 0);
        }
    }
    assert!(matches(&json!({ "n": [300] }), &json!({ "n": 3.0e2 })));
}

#[test]
fn what_a_pattern_does_not_test_hides_no_record() {
    let filter = Filter::parse(&[json!({ "data": { "a": [1] } })]).expect("a pattern");
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    for data in [
        "\u{feff}{\"a\": 1}".to_owned(),
        format!(r#"{{"b": {deep}, "a": 1}}"#),
        format!(r#"{{"a": [{deep}, 1]}}"#),
        r#"{"b": [1e999, "\ud83c"], "a": 1}"#.to_owned(),
    ] {
        assert!(filter.matches(data.as_bytes()));
    }
    assert!(!filter.matches(br#"{"a": 1, "b": [}"#));
}

#[test]
fn data_that_is_not_json_matches_only_without_patterns() {
    assert!(Filter::default().matches(b"\xff"));
    let filter = Filter::parse(&[json!({ "data": { "a": [1] } })]).expect("a pattern");
    assert!(!filter.matches(b"\xff"));
}

#[test]
fn a_wrong_pattern_says_what_to_write() {
    for (pattern, reason) in [
        (json!({ "type": ["card"] }), "the key data"),
        (
            json!({ "data": { "type": "card" } }),
            "must be in a list: [\"card\"]",
        ),
        (
            json!({ "data": { "type": [{ "starts": "c" }] } }),
            "use one of prefix",
        ),
        (
            json!({ "data": { "a": [{ "numeric": [">"] }] } }),
            "comparisons and numbers",
        ),
        (json!({ "data": { "a": [] } }), "at least one value"),
        (json!({ "data": { "a": {} } }), "name a field"),
        (json!({ "data": { "a": [[1]] } }), "remove its brackets"),
        (json!({ "data": { "$or": [] } }), "a list of patterns"),
        (
            json!({ "$or": [{ "data": [1] }, { "a": [1] }] }),
            "the key data",
        ),
        (
            json!({ "data.a": [{ "numeric": [">", 0, ">", 1] }] }),
            "an upper limit",
        ),
        (json!({ "data.a": [{ "wildcard": "a**" }] }), "two stars"),
        (
            json!({ "data.a": [{ "wildcard": r"C:\a" }] }),
            "for a backslash",
        ),
        (json!({ "data.a": [{ "prefix": ["a"] }] }), "needs a text"),
        (
            json!({ "data.a": [{ "anything-but": [] }] }),
            "needs a value",
        ),
        (
            json!({ "data.a": [{ "anything-but": ["a", null] }] }),
            "not take null",
        ),
        (
            json!({ "data.a": [{ "anything-but": { "suffix": "" } }] }),
            "not empty",
        ),
        (
            json!({ "data.a": [{ "anything-but": { "prefix": [1] } }] }),
            "needs a text",
        ),
        (
            json!({ "data.a": [1.234_567_890_123_456_7e25] }),
            "has lost digits",
        ),
        (
            json!({ format!("data{}", ".a".repeat(200)): [1] }),
            "128 levels",
        ),
    ] {
        let error = Filter::parse(&[pattern]).expect_err("wrong").to_string();
        assert!(error.contains(reason), "{error}");
    }
}

/// Each case is a pattern below `data`, data that matches, and data that does not.
fn assert_cases(cases: &[[&str; 3]]) {
    for [pattern, matching, other] in cases {
        let pattern: Value = serde_json::from_str(pattern).expect("JSON");
        let filter = Filter::parse(&[json!({ "data": pattern })]).expect("a pattern");
        assert!(filter.matches(matching.as_bytes()), "{pattern} {matching}");
        assert!(!filter.matches(other.as_bytes()), "{pattern} {other}");
    }
}

#[test]
fn operators_take_lists_and_other_operators() {
    assert_cases(&[
        [
            r#"[{"prefix":{"equals-ignore-case":"ΟΔΟΣ"}}]"#,
            r#""οδοσα""#,
            r#""αοδος""#,
        ],
        [
            r#"[{"suffix":{"equals-ignore-case":".PDF"}}]"#,
            r#""a.pdf""#,
            r#""a.pdf.gz""#,
        ],
        [
            r#"[{"anything-but":{"prefix":["a","b"]}}]"#,
            "12",
            r#""bc""#,
        ],
        [
            r#"[{"anything-but":{"suffix":["a","b"]}}]"#,
            "null",
            r#""cb""#,
        ],
        [
            r#"[{"anything-but":{"wildcard":["*a*","*b*"]}}]"#,
            r#""c""#,
            r#""cbc""#,
        ],
        [
            r#"[{"anything-but":{"equals-ignore-case":["a","b"]}}]"#,
            r#""ab""#,
            r#""B""#,
        ],
        [r#"[{"anything-but":"a"}]"#, r#"["a","b"]"#, r#"{"b":1}"#],
        [r#"[{"wildcard":"a\\**\\\\"}]"#, r#""a*b\\""#, r#""ab\\""#],
        [r#"[{"wildcard":"ab*ba"}]"#, r#""abba""#, r#""aba""#],
        [r#"[{"exists":false}]"#, "[]", "[[null]]"],
    ]);
}

#[test]
fn a_dot_in_a_name_is_the_same_as_nesting() {
    assert_cases(&[
        [
            r#"{"a.b":[1]}"#,
            r#"{"a":{"b":1}}"#,
            r#"{"a":{"c":1},"ab":1}"#,
        ],
        [r#"{"a.b":[1]}"#, r#"{"a.b":1}"#, r#"{"a.b.c":1}"#],
        [
            r#"{"a":{"b.c":[1]}}"#,
            r#"{"a.b":[{"c":1}]}"#,
            r#"{"a.b":1}"#,
        ],
        [
            r#"{"a":[1],"a.b":[2]}"#,
            r#"{"a":1,"a.b":2}"#,
            r#"{"a.b":2}"#,
        ],
        [
            r#"{"a":{"b":[1],"c":[2]}}"#,
            r#"{"a.b":1,"a":{"c":2}}"#,
            r#"{"a":[{"b":1},{"c":2}]}"#,
        ],
        [
            r#"{"a.b":[{"exists":false}]}"#,
            r#"{"a":[]}"#,
            r#"{"a":[{"b":1}]}"#,
        ],
        [r#"{"a":[1]}"#, r#"{"a":2,"a":1}"#, r#"{"a":1,"a":2}"#],
    ]);
    let either = json!({ "$or": [{ "data.a": [1] }, { "data": { "b": [1] } }] });
    let filter = Filter::parse(&[either]).expect("a pattern");
    let results = [r#"{"a":1}"#, r#"{"b":1}"#, "{}"].map(|it| filter.matches(it.as_bytes()));
    assert_eq!(results, [true, true, false]);
}

#[test]
fn the_numbers_of_records_are_not_rounded() {
    assert_cases(&[
        ["[0.1]", "1.00e-1", "0.10000000000000000001"],
        ["[1e20]", "100000000000000000000", "100000000000000000001"],
        ["[0]", "-0.0", "1e-999"],
        [
            r#"[{"numeric":[">",5]}]"#,
            "5.00000000000000000001",
            r#""6""#,
        ],
        [r#"[{"numeric":["<",5,">=",1]}]"#, "1", "1e999"],
        [
            "[0.12345678901234568]",
            "0.123456789012345678901",
            "0.1234567890123456",
        ],
    ]);
}
