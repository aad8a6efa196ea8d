//! Event patterns, as in the event filters of AWS Lambda.
//!
//! A pattern repeats the structure of the record's JSON data. Each field has a list of allowed values or comparisons. All
//! fields of a pattern must match, and one pattern of a filter.
//! Source: <https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-create-pattern-operators.html>

mod data;

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::net::IpAddr;

use anabranch_crds::refusal;
use anabranch_wire::Aggregate;
use anabranch_wire::shapes::Record;
use serde_json::{Map, Number, Value};

/// The patterns of a pipe. Without patterns, all records match.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    patterns: Vec<Node>,
    /// The names of all fields in the patterns.
    names: BTreeSet<String>,
}

#[derive(Debug)]
enum Node {
    /// All of these fields match.
    Fields(Vec<(String, Node)>),
    /// One of these matches.
    Any(Vec<Node>),
    /// The value, or one element of a list, passes one of the tests.
    Leaf(Vec<Test>),
}

#[derive(Debug, PartialEq)]
enum Test {
    Equals(Value),
    EqualsIgnoreCase(String),
    Prefix(String),
    Suffix(String),
    Wildcard(String),
    Numeric(Vec<(Comparison, Number)>),
    Cidr(IpAddr, u32),
    Exists(bool),
    AnythingBut(Vec<Test>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Filter {
    /// Parses the patterns of a manifest. The error says what is wrong in which of them.
    pub(crate) fn parse(patterns: &[Value]) -> Result<Self, String> {
        let parsed = patterns.iter().map(|pattern| {
            let fields = pattern.as_object().filter(|fields| fields.len() == 1);
            let data = fields.and_then(|fields| fields.get("data"));
            let data = data.ok_or_else(|| format!("{pattern}: {}", refusal::PIPE_FILTER))?;
            node(data).map_err(|reason| format!("{pattern}: {reason}"))
        });
        let patterns: Vec<Node> = parsed.collect::<Result<_, _>>()?;
        let mut names = BTreeSet::new();
        for pattern in &patterns {
            pattern.add_names(&mut names);
        }
        Ok(Self { patterns, names })
    }

    /// The record, or those of the records packed into it that match. `None` if nothing does.
    pub(crate) fn apply(&self, record: Record) -> Option<Record> {
        if self.patterns.is_empty() {
            return Some(record);
        }
        let Some(packed) = Aggregate::parse(&record.data) else {
            return self.matches(record.data.as_ref()).then_some(record);
        };
        let matching = packed.filter_map(|data| self.matches(data.as_ref()).then_some(data));
        let data = (matching.records().len() > 0).then(|| matching.to_blob())?;
        Some(Record { data, ..record })
    }

    /// Whether the data of a record matches. Data that is not JSON matches only if there are no patterns, as in AWS.
    pub(crate) fn matches(&self, data: &[u8]) -> bool {
        if self.patterns.is_empty() {
            return true;
        }
        let data = data::parse(data, &self.names);
        data.is_some_and(|data| self.patterns.iter().any(|node| node.matches(Some(&data))))
    }
}

fn node(pattern: &Value) -> Result<Node, String> {
    match pattern {
        Value::Object(fields) => {
            let mut nodes = Vec::new();
            for (name, pattern) in fields {
                if name == "$or" {
                    let alternatives = pattern.as_array().ok_or("$or needs a list of patterns")?;
                    let alternatives = alternatives.iter().map(node).collect::<Result<_, _>>()?;
                    nodes.push((String::new(), Node::Any(alternatives)));
                } else {
                    nodes.push((name.clone(), node(pattern)?));
                }
            }
            Ok(Node::Fields(nodes))
        }
        Value::Array(tests) => tests
            .iter()
            .map(test)
            .collect::<Result<_, _>>()
            .map(Node::Leaf),
        value => Err(format!("{value} must be in a list: [{value}]")),
    }
}

fn test(pattern: &Value) -> Result<Test, String> {
    let Value::Object(fields) = pattern else {
        return Ok(Test::Equals(pattern.clone()));
    };
    let only = fields.iter().next().filter(|_| fields.len() == 1);
    let (name, argument) = only.ok_or("a comparison has one operator, such as {prefix: a}")?;
    let text = || {
        let text = argument.as_str().map(str::to_owned);
        text.ok_or_else(|| format!("{name} needs a text"))
    };
    match name.as_str() {
        "prefix" => text().map(Test::Prefix),
        "suffix" => text().map(Test::Suffix),
        "equals-ignore-case" => text().map(|text| Test::EqualsIgnoreCase(text.to_lowercase())),
        "wildcard" => text().map(Test::Wildcard),
        "exists" => argument
            .as_bool()
            .map(Test::Exists)
            .ok_or_else(|| "exists needs true or false".to_owned()),
        "numeric" => numeric(argument).ok_or_else(|| {
            "numeric needs comparisons and numbers, such as [\">\", 0, \"<=\", 5]".to_owned()
        }),
        "cidr" => cidr(&text()?).ok_or_else(|| "cidr needs a range such as 10.0.0.0/24".to_owned()),
        "anything-but" => match argument {
            Value::Array(values) => values.iter().map(test).collect::<Result<_, _>>(),
            value => test(value).map(|test| vec![test]),
        }
        .map(Test::AnythingBut),
        _ => Err(format!(
            "{name} is no comparison: use one of prefix, suffix, equals-ignore-case, wildcard, exists, numeric, cidr and \
             anything-but"
        )),
    }
}

fn numeric(argument: &Value) -> Option<Test> {
    let parts = argument.as_array().filter(|parts| !parts.is_empty())?;
    let comparisons = parts.chunks(2).map(|pair| {
        let [operator, number] = pair else {
            return None;
        };
        let comparison = match operator.as_str()? {
            "=" => Comparison::Equal,
            "<" => Comparison::Less,
            "<=" => Comparison::LessOrEqual,
            ">" => Comparison::Greater,
            ">=" => Comparison::GreaterOrEqual,
            _ => return None,
        };
        Some((comparison, number.as_number()?.clone()))
    });
    comparisons.collect::<Option<_>>().map(Test::Numeric)
}

fn cidr(text: &str) -> Option<Test> {
    let (address, bits) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let bits = bits.parse().ok()?;
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    (bits <= bits_max).then_some(Test::Cidr(address, bits))
}

impl Node {
    fn add_names(&self, names: &mut BTreeSet<String>) {
        match self {
            Self::Fields(nodes) => {
                for (name, node) in nodes {
                    names.insert(name.clone());
                    node.add_names(names);
                }
            }
            Self::Any(nodes) => {
                for node in nodes {
                    node.add_names(names);
                }
            }
            Self::Leaf(_) => {}
        }
    }

    fn matches(&self, value: Option<&Value>) -> bool {
        match self {
            Self::Fields(nodes) => {
                let empty = Map::new();
                let fields = match value {
                    Some(Value::Object(fields)) => fields,
                    // A list matches if one of its elements does.
                    Some(Value::Array(elements)) => {
                        return elements.iter().any(|element| self.matches(Some(element)));
                    }
                    _ => &empty,
                };
                nodes.iter().all(|(name, node)| match node {
                    Self::Any(_) => node.matches(value),
                    _ => node.matches(fields.get(name)),
                })
            }
            Self::Any(nodes) => nodes.iter().any(|node| node.matches(value)),
            Self::Leaf(tests) => match value {
                Some(Value::Array(elements)) => elements
                    .iter()
                    .any(|element| tests.iter().any(|test| test.passes(Some(element)))),
                value => tests.iter().any(|test| test.passes(value)),
            },
        }
    }
}

impl Test {
    fn passes(&self, value: Option<&Value>) -> bool {
        if let Self::Exists(expected) = self {
            return value.is_some_and(|value| !value.is_object()) == *expected;
        }
        let Some(value) = value else {
            return false;
        };
        let text = value.as_str();
        match self {
            Self::Equals(Value::Number(expected)) => value
                .as_number()
                .is_some_and(|number| Comparison::Equal.holds(number, expected)),
            Self::Equals(expected) => value == expected,
            Self::EqualsIgnoreCase(expected) => {
                text.is_some_and(|text| text.to_lowercase() == *expected)
            }
            Self::Prefix(prefix) => text.is_some_and(|text| text.starts_with(prefix)),
            Self::Suffix(suffix) => text.is_some_and(|text| text.ends_with(suffix)),
            Self::Wildcard(pattern) => text.is_some_and(|text| wildcard(pattern, text)),
            Self::Numeric(comparisons) => value.as_number().is_some_and(|number| {
                let mut comparisons = comparisons.iter();
                comparisons.all(|(comparison, limit)| comparison.holds(number, limit))
            }),
            Self::Cidr(network, bits) => text
                .and_then(|text| text.parse().ok())
                .is_some_and(|address| is_in(address, *network, *bits)),
            Self::AnythingBut(tests) => !tests.iter().any(|test| test.passes(Some(value))),
            Self::Exists(_) => false,
        }
    }
}

impl Comparison {
    fn holds(self, number: &Number, limit: &Number) -> bool {
        compare(number, limit).is_some_and(|order| match self {
            Self::Equal => order.is_eq(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        })
    }
}

/// Compares without rounding: a float cannot tell neighbouring integers above 2^53 apart.
fn compare(left: &Number, right: &Number) -> Option<Ordering> {
    #[allow(
        clippy::cast_possible_truncation,
        reason = "the floats decide unless both are the same whole number"
    )]
    let whole = |number: &Number| number.as_i128().or_else(|| Some(number.as_f64()? as i128));
    let rounded = left.as_f64()?.partial_cmp(&right.as_f64()?)?;
    Some(rounded.then(whole(left)?.cmp(&whole(right)?)))
}

/// Whether `text` matches a pattern in which `*` stands for any characters.
fn wildcard(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    let mut parts = parts.peekable();
    if parts.peek().is_none() {
        return rest.is_empty();
    }
    while let Some(part) = parts.next() {
        if parts.peek().is_none() {
            return rest.ends_with(part);
        }
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    true
}

fn is_in(address: IpAddr, network: IpAddr, bits: u32) -> bool {
    match (address, network) {
        (IpAddr::V4(address), IpAddr::V4(network)) => {
            let mask = u32::MAX.checked_shl(32 - bits).unwrap_or(0);
            address.to_bits() & mask == network.to_bits() & mask
        }
        (IpAddr::V6(address), IpAddr::V6(network)) => {
            let mask = u128::MAX.checked_shl(128 - bits).unwrap_or(0);
            address.to_bits() & mask == network.to_bits() & mask
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
        ] {
            let error = Filter::parse(&[pattern]).expect_err("wrong");
            assert!(error.contains(reason), "{error}");
        }
    }
}
