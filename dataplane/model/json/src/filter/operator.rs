//! The operators of a pattern. Each tests one value: a string, a number, a boolean or null.

use std::cmp::Ordering;
use std::net::IpAddr;

use serde_json::Value;

use crate::{Kind, Node, Number};

/// A 64-bit float keeps this many digits of any number.
const FLOAT_DIGITS: usize = 15;
/// Beyond it, Kubernetes reads an integer in a manifest as a float.
const INTEGER_MAX: f64 = 9_223_372_036_854_775_808.0;

#[derive(Debug)]
pub(super) enum Operator {
    /// Null or a boolean.
    Is(Kind),
    /// The text has these parts, with any characters between them. Equality, a prefix and a suffix are special cases.
    Text(Vec<String>),
    /// Like `Text`, but the parts and the value are compared in lower case.
    TextIgnoreCase(Vec<String>),
    /// The number satisfies all comparisons.
    Numeric(Vec<Comparison>),
    /// The address is in the network whose prefix has this many bits.
    Cidr {
        network: IpAddr,
        bits: u32,
    },
    Exists(bool),
    AnythingBut(Vec<Operator>),
}

/// One comparison of `numeric`, such as `<= 5`.
#[derive(Debug)]
pub(super) struct Comparison {
    /// How a matching number may compare with the limit.
    allowed: &'static [Ordering],
    limit: Limit,
}

/// A number of a pattern.
#[derive(Debug)]
enum Limit {
    Exact(String),
    /// The parser of the manifest may have rounded it, so a record's number is rounded as well.
    Rounded(f64),
}

impl Operator {
    pub(super) fn parse(pattern: &Value) -> Result<Self, String> {
        let (name, argument) = match pattern {
            Value::Null => return Ok(Self::Is(Kind::Null)),
            Value::Bool(true) => return Ok(Self::Is(Kind::True)),
            Value::Bool(false) => return Ok(Self::Is(Kind::False)),
            Value::String(text) => return Ok(Self::Text(vec![text.clone()])),
            Value::Number(number) => return Ok(Self::Numeric(vec![comparison("=", number)?])),
            Value::Array(_) => return Err(format!("{pattern} is in a list: remove its brackets")),
            Value::Object(_) => only_field(pattern).ok_or(ONE_OPERATOR)?,
        };
        match name {
            "prefix" | "suffix" => match only_field(argument) {
                Some(("equals-ignore-case", inner)) => {
                    let text = lower_case(text(name, inner)?);
                    Ok(Self::TextIgnoreCase(affix(name, text)))
                }
                _ => Self::of_text(name, argument),
            },
            "equals-ignore-case" | "wildcard" => Self::of_text(name, argument),
            "exists" => Ok(Self::Exists(
                argument.as_bool().ok_or("exists needs true or false")?,
            )),
            "numeric" => numeric(argument),
            "cidr" => {
                Ok(cidr(text(name, argument)?).ok_or("cidr needs a range such as 10.0.0.0/24")?)
            }
            "anything-but" => anything_but(argument).map(Self::AnythingBut),
            _ => Err(format!(
                "{name} is no comparison: use one of prefix, suffix, equals-ignore-case, wildcard, exists, numeric, cidr and \
                 anything-but"
            )),
        }
    }

    fn of_text(name: &str, argument: &Value) -> Result<Self, String> {
        let text = text(name, argument)?;
        Ok(match name {
            "equals-ignore-case" => Self::TextIgnoreCase(vec![lower_case(text)]),
            "wildcard" => Self::Text(wildcard(text)?),
            _ => Self::Text(affix(name, text.to_owned())),
        })
    }

    /// `value` is neither a list nor an object.
    pub(super) fn matches(&self, value: Node<'_>) -> bool {
        match self {
            Self::Is(kind) => value.kind() == *kind,
            Self::Text(parts) => value.text().is_some_and(|text| has_parts(&text, parts)),
            Self::TextIgnoreCase(parts) => {
                let text = value.text();
                text.is_some_and(|text| has_parts(&lower_case(&text), parts))
            }
            Self::Numeric(comparisons) => {
                value.kind() == Kind::Number
                    && comparisons.iter().all(|Comparison { allowed, limit }| {
                        let order = limit.order_of(value.raw());
                        order.is_some_and(|order| allowed.contains(&order))
                    })
            }
            Self::Cidr { network, bits } => {
                let address = value.text().and_then(|text| text.parse().ok());
                address.is_some_and(|address| is_in(address, *network, *bits))
            }
            Self::Exists(expected) => *expected,
            Self::AnythingBut(operators) => {
                !operators.iter().any(|operator| operator.matches(value))
            }
        }
    }

    pub(super) fn matches_missing(&self) -> bool {
        matches!(self, Self::Exists(false))
    }
}

impl Limit {
    fn of(number: &serde_json::Number) -> Self {
        let is_long = |float: &f64| {
            let text = format!("{float:e}");
            let digits = text.bytes().take_while(|byte| *byte != b'e');
            number.is_f64() && digits.filter(u8::is_ascii_digit).count() > FLOAT_DIGITS
        };
        let rounded = number.as_f64().filter(is_long);
        rounded.map_or_else(|| Self::Exact(number.to_string()), Self::Rounded)
    }

    /// How a number of a record compares with the limit.
    fn order_of(&self, number: &str) -> Option<Ordering> {
        match self {
            Self::Exact(limit) => Some(Number::parse(number)?.cmp(&Number::parse(limit)?)),
            Self::Rounded(limit) => number.parse::<f64>().ok()?.partial_cmp(limit),
        }
    }
}

const ONE_OPERATOR: &str = "a comparison has one operator, such as {prefix: a}";

fn only_field(value: &Value) -> Option<(&str, &Value)> {
    let fields = value.as_object().filter(|fields| fields.len() == 1)?;
    let (name, value) = fields.iter().next()?;
    Some((name, value))
}

fn text<'a>(name: &str, argument: &'a Value) -> Result<&'a str, String> {
    let text = argument.as_str();
    text.ok_or_else(|| format!("{name} needs a text"))
}

/// Converts letter by letter, and uses one form of sigma. Otherwise the result for a letter would depend on its place in the word.
pub fn lower_case(text: &str) -> String {
    let letters = text.chars().flat_map(char::to_lowercase);
    letters
        .map(|letter| if letter == 'ς' { 'σ' } else { letter })
        .collect()
}

fn affix(name: &str, text: String) -> Vec<String> {
    match name {
        "prefix" => vec![text, String::new()],
        _ => vec![String::new(), text],
    }
}

/// Splits a wildcard pattern into the parts between its stars.
fn wildcard(pattern: &str) -> Result<Vec<String>, String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '*' if part.is_empty() && !parts.is_empty() => {
                return Err("wildcard has two stars in a row: write one".to_owned());
            }
            '*' => parts.push(std::mem::take(&mut part)),
            '\\' => {
                let escaped = letters.next().filter(|next| matches!(next, '*' | '\\'));
                part.push(
                    escaped.ok_or(r"in a wildcard, write \\ for a backslash and \* for a star")?,
                );
            }
            letter => part.push(letter),
        }
    }
    parts.push(part);
    Ok(parts)
}

fn anything_but(argument: &Value) -> Result<Vec<Operator>, String> {
    let each = |argument: &Value, parse: &dyn Fn(&Value) -> Result<Operator, String>| match argument
    {
        Value::Array(values) if values.is_empty() => Err("anything-but needs a value".to_owned()),
        Value::Array(values) => values.iter().map(parse).collect(),
        value => Ok(vec![parse(value)?]),
    };
    match only_field(argument) {
        Some((name @ ("prefix" | "suffix" | "wildcard" | "equals-ignore-case"), texts)) => {
            each(texts, &|text| {
                if text == "" && matches!(name, "prefix" | "suffix") {
                    return Err(format!("anything-but needs a {name} that is not empty"));
                }
                Operator::of_text(name, text)
            })
        }
        _ => each(argument, &|value| match value {
            Value::Null => Err(NOT_NULL.to_owned()),
            value => Operator::parse(value),
        }),
    }
}

const NOT_NULL: &str = "anything-but does not take null: match any text with {prefix: \"\"}, and any number with \
                        {numeric: [\"<\", 0]}, {numeric: [\">=\", 0]}";

fn comparison(operator: &str, number: &serde_json::Number) -> Result<Comparison, String> {
    let limit = Limit::of(number);
    let allowed: &[Ordering] = match (operator, &limit) {
        ("=", Limit::Rounded(float)) if float.abs() >= INTEGER_MAX => {
            return Err(format!(
                "{number} has lost digits, because an integer in a manifest has 64 bits: put such an ID into records as a string"
            ));
        }
        ("=", _) => &[Ordering::Equal],
        ("<", _) => &[Ordering::Less],
        ("<=", _) => &[Ordering::Less, Ordering::Equal],
        (">", _) => &[Ordering::Greater],
        (">=", _) => &[Ordering::Greater, Ordering::Equal],
        _ => return Err(NUMERIC.to_owned()),
    };
    Ok(Comparison { allowed, limit })
}

const NUMERIC: &str = "numeric needs comparisons and numbers: one, or a lower and an upper limit, such as [\">\", 0, \"<=\", 5]";

fn numeric(argument: &Value) -> Result<Operator, String> {
    use Value::{Number as Limit, String as Sign};
    let comparisons = match argument.as_array().map(Vec::as_slice) {
        Some([Sign(sign), Limit(limit)]) => vec![comparison(sign, limit)?],
        Some([Sign(a), Limit(first), Sign(b), Limit(second)])
            if matches!(
                (a.get(..1), b.get(..1)),
                (Some(">"), Some("<")) | (Some("<"), Some(">"))
            ) =>
        {
            vec![comparison(a, first)?, comparison(b, second)?]
        }
        _ => return Err(NUMERIC.to_owned()),
    };
    Ok(Operator::Numeric(comparisons))
}

fn cidr(text: &str) -> Option<Operator> {
    let (address, bits) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let bits = bits.parse().ok()?;
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    (bits <= bits_max).then_some(Operator::Cidr {
        network: address,
        bits,
    })
}

/// Whether `text` begins with the first part, ends with the last, and has the others between them.
fn has_parts(text: &str, parts: &[String]) -> bool {
    let [first, middle @ .., last] = parts else {
        return parts.first().is_some_and(|only| text == only);
    };
    let rest = text
        .strip_prefix(first.as_str())
        .and_then(|rest| rest.strip_suffix(last.as_str()));
    let after = |rest, part: &String| str::split_once(rest, part.as_str()).map(|(_, after)| after);
    rest.is_some_and(|rest| middle.iter().try_fold(rest, after).is_some())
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
