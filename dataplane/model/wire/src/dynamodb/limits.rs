//! Checks the limits of a request in one pass over its JSON, without building it in memory.
//!
//! Decoding an attribute value takes about 700 bytes, and as much again for each list or map around it. So nothing decodes a
//! request before it has passed this check. Members of a wrong type pass: the decoder names them.

use std::collections::{BTreeSet, HashMap};
use std::{fmt, mem};

use bytes::Bytes;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::{TableOperation, expression, table_name};

/// DynamoDB's limits (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Constraints.html>).
pub const ITEM_BYTES_MAX: usize = 400 << 10;
const LEVELS_MAX: usize = 32;
const SUBSTITUTED_BYTES_MAX: usize = 2 << 20;
const TRANSACTION_BYTES_MAX: usize = 4 << 20;
const BATCH_WRITES_MAX: usize = 25;
const ACTIONS_MAX: usize = 100;
const PLACEHOLDER_BYTES_MAX: usize = 255;

/// The [weight](Size::weight) of an item, or of the operands of one action. A list of 400 KB has at most 200,000 numbers or flags.
pub const ITEM_WEIGHT_MAX: usize = 250_000;
/// The weight of a request that writes several items. Any other request has [`ITEM_WEIGHT_MAX`].
const WRITES_WEIGHT_MAX: usize = 1_000_000;
/// A key has a few scalar values.
const KEY_WEIGHT_MAX: usize = 100;
/// A number with all its zeros has at most 170 characters.
const NUMBER_BYTES_MAX: usize = 1024;
/// Everything except attribute values: names, expressions and settings.
const OTHER_MAX: Size = Size {
    bytes: 2 << 20,
    weight: 20_000,
};

/// The size of attribute values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// As DynamoDB counts them.
    pub bytes: usize,
    /// The number of values and members of sets. Each counts once for every list or map around it, and at least once.
    pub weight: usize,
}

impl Size {
    /// One value without its elements. An attribute of an item has level 1.
    pub fn of_value(bytes: usize, level: usize) -> Self {
        let weight = level.saturating_sub(1).max(1);
        Self { bytes, weight }
    }

    pub fn of_bytes(bytes: usize) -> Self {
        Self { bytes, weight: 0 }
    }
}

impl std::ops::AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.weight += other.weight;
    }
}

/// The bytes of a binary value in Base64.
pub fn binary_bytes(base64: &str) -> usize {
    base64.trim_end_matches('=').len() * 3 / 4
}

/// The bytes of a number: one, one for a minus, and one for two significant digits on each side of the point.
pub fn number_bytes(number: &str) -> usize {
    let (coefficient, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let unsigned = coefficient.trim_start_matches(['+', '-']);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = whole.bytes().chain(fraction.bytes());
    let leading = digits.clone().take_while(|&digit| digit == b'0').count();
    let trailing = digits.rev().take_while(|&digit| digit == b'0').count();
    let significant = (whole.len() + fraction.len()).saturating_sub(leading + trailing);
    let point = whole
        .len()
        .saturating_add_signed(exponent.parse().unwrap_or(0));
    let before = point.saturating_sub(leading).min(significant);
    let minus = usize::from(significant > 0 && number.starts_with('-'));
    1 + minus + before.div_ceil(2) + (significant - before).div_ceil(2)
}

/// What the check has seen in a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedRequest {
    /// The tables that the request names. Empty for `ListTables`.
    pub tables: BTreeSet<String>,
    /// The operators and parentheses of all expressions and conditions.
    pub operators: usize,
    /// The names and values in all expressions and conditions, each as often as it is used.
    pub operands: Size,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequest {
    #[error("{0}")]
    Limit(String),
    #[error("{0}")]
    Malformed(String),
}

impl InvalidRequest {
    pub fn item_size() -> Self {
        Self::Limit("Item size has exceeded the maximum allowed size".to_owned())
    }

    pub fn item_weight() -> Self {
        Self::Limit(format!(
            "An item, or the operands of an action, may have {ITEM_WEIGHT_MAX} values, where a nested value counts once for \
             each list or map around it: store a large document as a string"
        ))
    }

    /// The body of the response, whose status is 400.
    pub fn body(&self) -> Bytes {
        let body = match self {
            Self::Limit(text) => {
                serde_json::json!({ "__type": "com.amazon.coral.validate#ValidationException", "message": text })
            }
            Self::Malformed(text) => {
                serde_json::json!({ "__type": "com.amazon.coral.service#SerializationException", "Message": text })
            }
        };
        body.to_string().into()
    }
}

/// Checks all limits that do not depend on stored items.
pub fn check(operation: TableOperation, body: &[u8]) -> Result<CheckedRequest, InvalidRequest> {
    let mut counts = Counts {
        is_transaction: operation == TableOperation::TransactWriteItems,
        weight_max: match operation {
            TableOperation::BatchWriteItem | TableOperation::TransactWriteItems => {
                WRITES_WEIGHT_MAX
            }
            _ => ITEM_WEIGHT_MAX,
        },
        ..Counts::default()
    };
    let mut json = serde_json::Deserializer::from_slice(body);
    let read = counts.expect(Shape::Action).deserialize(&mut json);
    if let Err(error) = read.and_then(|()| json.end()) {
        let malformed = || InvalidRequest::Malformed(error.to_string());
        return Err(counts.invalid.unwrap_or_else(malformed));
    }
    if operation == TableOperation::ListTables {
        counts.checked.tables.clear();
    }
    Ok(counts.checked)
}

/// What a JSON value stands for. The numbers are levels of attribute values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// A request, or a structure in it that may contain attribute values.
    Action,
    Transaction,
    /// Maps the names of tables to a [`Self::Batch`].
    Batches,
    /// A list of writes, or a structure with keys.
    Batch,
    TableName,
    Expression(&'static str),
    Item,
    Key,
    Keys,
    /// `ExpressionAttributeValues`.
    Values,
    /// `ExpressionAttributeNames`.
    Names,
    /// Maps attributes to conditions or updates, as in `Expected`.
    Conditions,
    Operand,
    Operands,
    Attribute(usize),
    Elements(usize),
    Set(Scalar, usize),
    SetMember(Scalar, usize),
    Scalar(Scalar),
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scalar {
    Text,
    Number,
    Binary,
    Flag,
}

const EXPRESSIONS: [&str; 5] = [
    "ConditionExpression",
    "FilterExpression",
    "KeyConditionExpression",
    "ProjectionExpression",
    "UpdateExpression",
];

impl Shape {
    fn of_action_member(name: &str) -> Self {
        match name {
            "Put" | "Update" | "Delete" | "ConditionCheck" | "Get" | "PutRequest"
            | "DeleteRequest" => Self::Action,
            "TransactItems" => Self::Transaction,
            "RequestItems" => Self::Batches,
            "TableName" | "ResourceArn" => Self::TableName,
            "Item" => Self::Item,
            "Key" | "ExclusiveStartKey" => Self::Key,
            "Keys" => Self::Keys,
            "ExpressionAttributeValues" => Self::Values,
            "ExpressionAttributeNames" => Self::Names,
            "Expected" | "AttributeUpdates" | "KeyConditions" | "QueryFilter" | "ScanFilter" => {
                Self::Conditions
            }
            "Value" => Self::Operand,
            "AttributeValueList" => Self::Operands,
            _ => {
                let known = EXPRESSIONS.into_iter().find(|it| *it == name);
                known.map_or(Self::Other, Self::Expression)
            }
        }
    }

    fn of_attribute_member(name: &str, level: usize) -> Self {
        match name {
            "S" => Self::Scalar(Scalar::Text),
            "N" => Self::Scalar(Scalar::Number),
            "B" => Self::Scalar(Scalar::Binary),
            "BOOL" | "NULL" => Self::Scalar(Scalar::Flag),
            "SS" => Self::Set(Scalar::Text, level),
            "NS" => Self::Set(Scalar::Number, level),
            "BS" => Self::Set(Scalar::Binary, level),
            "L" | "M" => Self::Elements(level + 1),
            _ => Self::Other,
        }
    }
}

/// The placeholders of one action.
#[derive(Default)]
struct Placeholders {
    sizes: HashMap<String, Size>,
    uses: Vec<String>,
}

/// The state of the pass over one request.
#[derive(Default)]
struct Counts {
    checked: CheckedRequest,
    invalid: Option<InvalidRequest>,
    is_transaction: bool,
    weight_max: usize,
    is_in_key: bool,
    /// The item, key or operand that is being read, and the level of its innermost value that is being read.
    item: Size,
    level: usize,
    /// All operands of the member that is being read.
    operands: Size,
    attributes: Size,
    other: Size,
    placeholders: Placeholders,
    batch_writes: usize,
    actions: usize,
}

impl Counts {
    fn expect(&mut self, shape: Shape) -> Expected<'_> {
        Expected {
            counts: self,
            shape,
        }
    }

    /// Ends the pass.
    fn reject<E: Error>(&mut self, invalid: InvalidRequest) -> Result<(), E> {
        self.invalid = Some(invalid);
        Err(E::custom("rejected"))
    }

    fn limit<E: Error>(&mut self, message: String) -> Result<(), E> {
        self.reject(InvalidRequest::Limit(message))
    }

    fn add_attribute<E: Error>(&mut self, size: Size) -> Result<(), E> {
        self.item += size;
        self.operands += size;
        self.attributes += size;
        if self.item.bytes > ITEM_BYTES_MAX {
            self.reject(InvalidRequest::item_size())
        } else if self.operands.weight > ITEM_WEIGHT_MAX {
            self.reject(InvalidRequest::item_weight())
        } else if self.is_in_key && self.item.weight > KEY_WEIGHT_MAX {
            self.limit("The provided key element does not match the schema".to_owned())
        } else if self.attributes.weight > self.weight_max {
            self.limit(format!(
                "This request may have {} attribute values, where a nested value counts once for each list or map around it",
                self.weight_max
            ))
        } else if self.is_transaction && self.attributes.bytes > TRANSACTION_BYTES_MAX {
            self.limit("Transaction request cannot be larger than 4 MB".to_owned())
        } else {
            self.check_substituted(self.operands)
        }
    }

    fn check_substituted<E: Error>(&mut self, size: Size) -> Result<(), E> {
        if size.bytes > SUBSTITUTED_BYTES_MAX {
            self.limit(
                "The names and values in expressions may have 2 MB, each as often as it is used"
                    .to_owned(),
            )
        } else if size.weight > ITEM_WEIGHT_MAX {
            self.reject(InvalidRequest::item_weight())
        } else {
            Ok(())
        }
    }

    fn add_other<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.other += Size::of_value(bytes, self.level);
        if self.other.bytes <= OTHER_MAX.bytes && self.other.weight <= OTHER_MAX.weight {
            return Ok(());
        }
        self.limit(format!(
            "Besides attribute values, a request may have {} members and 2 MB",
            OTHER_MAX.weight
        ))
    }

    fn add_scalar<E: Error>(&mut self, kind: Scalar, text: &str, weight: usize) -> Result<(), E> {
        let bytes = match kind {
            Scalar::Number if text.len() > NUMBER_BYTES_MAX => {
                return self.limit(format!("A number may have {NUMBER_BYTES_MAX} characters"));
            }
            Scalar::Number => number_bytes(text),
            Scalar::Binary => binary_bytes(text),
            Scalar::Text | Scalar::Flag => text.len(),
        };
        self.add_attribute(Size { bytes, weight })
    }

    fn add_expression<E: Error>(&mut self, member: &str, text: &str) -> Result<(), E> {
        match expression::check(text, member == "UpdateExpression") {
            Ok(operators) => self.checked.operators += operators,
            Err(message) => return self.limit(format!("Invalid {member}: {message}")),
        }
        let uses = expression::tokens(text).filter(|token| token.starts_with(['#', ':']));
        self.placeholders.uses.extend(uses.map(str::to_owned));
        self.add_other(text.len())
    }

    /// Counts an element of a batch or transaction.
    fn add_element<E: Error>(&mut self, list: Shape) -> Result<(), E> {
        let (count, most, member) = match list {
            Shape::Batch => (&mut self.batch_writes, BATCH_WRITES_MAX, "requestItems"),
            Shape::Keys => (&mut self.actions, ACTIONS_MAX, "requestItems"),
            Shape::Transaction => (&mut self.actions, ACTIONS_MAX, "transactItems"),
            _ => return Ok(()),
        };
        *count += 1;
        if *count <= most {
            return Ok(());
        }
        self.limit(format!(
            "1 validation error detected: Value at '{member}' failed to satisfy constraint: Member must have length less than \
             or equal to {most}"
        ))
    }

    fn action<'de, A: MapAccess<'de>>(&mut self, mut members: A) -> Result<(), A::Error> {
        let outer = mem::take(&mut self.placeholders);
        while let Some(name) = members.next_key::<String>()? {
            self.add_other(name.len())?;
            members.next_value_seed(self.expect(Shape::of_action_member(&name)))?;
        }
        let Placeholders { sizes, uses } = mem::replace(&mut self.placeholders, outer);
        let mut substituted = Size::default();
        for size in uses.iter().filter_map(|name| sizes.get(name)) {
            substituted += *size;
        }
        self.checked.operands += substituted;
        self.check_substituted(substituted)
    }

    fn attribute<'de, A: MapAccess<'de>>(
        &mut self,
        mut members: A,
        level: usize,
    ) -> Result<(), A::Error> {
        if level > LEVELS_MAX {
            return self.limit(
                "Nesting Levels have exceeded supported limits: Attributes in the item have nested levels beyond supported limit"
                    .to_owned(),
            );
        }
        let outer = mem::replace(&mut self.level, level);
        self.add_attribute(Size::of_value(usize::from(level > 1), level))?;
        let mut is_first = true;
        while let Some(name) = members.next_key::<String>()? {
            if !mem::take(&mut is_first) || name.len() > "BOOL".len() {
                self.add_other(name.len())?;
            }
            members.next_value_seed(self.expect(Shape::of_attribute_member(&name, level)))?;
        }
        self.level = outer;
        Ok(())
    }

    /// Reads a map whose values all have the same shape.
    fn entries<'de, A: MapAccess<'de>>(
        &mut self,
        mut entries: A,
        shape: Shape,
    ) -> Result<(), A::Error> {
        while let Some(name) = entries.next_key::<String>()? {
            let value = match shape {
                Shape::Item | Shape::Key => Shape::Attribute(1),
                Shape::Elements(level) => Shape::Attribute(level),
                Shape::Batches => Shape::Batch,
                Shape::Conditions => Shape::Action,
                Shape::Values => Shape::Operand,
                _ => Shape::Other,
            };
            if let Shape::Attribute(_) = value {
                self.add_attribute(Size::of_bytes(name.len()))?;
            } else {
                self.add_other(name.len())?;
            }
            let other_bytes = self.other.bytes;
            entries.next_value_seed(self.expect(value))?;
            match shape {
                Shape::Batches => drop(self.checked.tables.insert(table_name(&name))),
                Shape::Conditions => self.checked.operators += 1,
                Shape::Values | Shape::Names if name.len() > PLACEHOLDER_BYTES_MAX => {
                    return self.limit(format!(
                        "The key of an expression attribute name or value may have {PLACEHOLDER_BYTES_MAX} bytes"
                    ));
                }
                Shape::Values => drop(self.placeholders.sizes.insert(name, self.item)),
                Shape::Names => {
                    let size = Size::of_bytes(self.other.bytes - other_bytes);
                    self.placeholders.sizes.insert(name, size);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The next JSON value.
struct Expected<'a> {
    counts: &'a mut Counts,
    shape: Shape,
}

impl<'de> DeserializeSeed<'de> for Expected<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Expected<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        self.counts.add_other(0)
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        self.visit_unit()
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        self.visit_unit()
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        self.visit_unit()
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        match self.shape {
            Shape::Scalar(Scalar::Flag) => self.counts.add_attribute(Size::of_bytes(1)),
            _ => self.visit_unit(),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let Self { counts, shape } = self;
        match shape {
            Shape::Scalar(kind) => counts.add_scalar(kind, text, 0),
            Shape::SetMember(kind, level) => {
                counts.add_scalar(kind, text, Size::of_value(0, level).weight)
            }
            Shape::Expression(member) => counts.add_expression(member, text),
            Shape::TableName => {
                counts.add_other(text.len())?;
                counts.checked.tables.insert(table_name(text));
                Ok(())
            }
            _ => counts.add_other(text.len()),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let Self { counts, shape } = self;
        let element = match shape {
            // The decoder would take the elements for the members, which neither this check nor the permissions have seen.
            Shape::Action => {
                let message = "Start of list found where not expected".to_owned();
                return counts.reject(InvalidRequest::Malformed(message));
            }
            Shape::Transaction | Shape::Batch => Shape::Action,
            Shape::Keys => Shape::Key,
            Shape::Operands => Shape::Operand,
            Shape::Elements(level) => Shape::Attribute(level),
            Shape::Set(kind, level) => Shape::SetMember(kind, level),
            _ => Shape::Other,
        };
        match shape {
            Shape::Elements(_) => counts.add_attribute(Size::of_bytes(3))?,
            Shape::Set(..) => {}
            _ => counts.add_other(0)?,
        }
        while elements
            .next_element_seed(counts.expect(element))?
            .is_some()
        {
            counts.add_element(shape)?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<(), A::Error> {
        let Self { counts, shape } = self;
        match shape {
            Shape::Attribute(level) => return counts.attribute(members, level),
            Shape::Operand => {
                counts.item = Size::default();
                return counts.attribute(members, 1);
            }
            Shape::Elements(_) => counts.add_attribute(Size::of_bytes(3))?,
            _ => counts.add_other(0)?,
        }
        match shape {
            Shape::Action | Shape::Batch => return counts.action(members),
            Shape::Item | Shape::Key | Shape::Values | Shape::Conditions => {
                counts.is_in_key = shape == Shape::Key;
                counts.item = Size::default();
                counts.operands = Size::default();
            }
            _ => {}
        }
        counts.entries(members, shape)?;
        if shape == Shape::Conditions {
            counts.checked.operands += counts.operands;
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "limits_test.rs"]
mod limits_test;
