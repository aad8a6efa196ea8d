//! The constraint check: required members, lengths, ranges, patterns and enums.
//!
//! This module owns AWS's message for each violation, their order and their maximum number. One `ValidationException`
//! reports up to ten violations. Later stages know more constraints, such as a stream's own record size, and report
//! them in the same format through [`Violations`].

mod display;
mod path;

use display::DisplayValue;
use path::Path;

use crate::action::Action;
use crate::error::{ApiError, ErrorKind};
use crate::schema::{Length, ListRules, MapRules, Range, Shape, StringRules, Structure, kinesis};
use crate::shapes::PUT_RECORDS_REQUEST_ENTRY_LIST;
use crate::typed_decode::WireValue;

/// AWS reports at most this many violations.
const VIOLATIONS_MAX: usize = 10;

/// Bounds of AWS's model that the server's configuration can change. `None` removes the bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// Maximum number of records in one `PutRecords`.
    pub put_records_count: Option<usize>,
    /// Maximum `Limit` of one `GetRecords`.
    pub get_records_limit: Option<i64>,
}

impl Bounds {
    pub const AWS: Self = Self {
        put_records_count: Some(500),
        get_records_limit: Some(10_000),
    };

    fn adjust_length(&self, shape: &Shape, length: Length) -> Length {
        if std::ptr::eq(shape, &raw const PUT_RECORDS_REQUEST_ENTRY_LIST) {
            let max = self.put_records_count;
            return Length { max, ..length };
        }
        length
    }

    fn adjust_range(&self, shape: &Shape, range: Range) -> Range {
        if std::ptr::eq(shape, &raw const kinesis::GET_RECORDS_INPUT_LIMIT) {
            let max = self.get_records_limit;
            return Range { max, ..range };
        }
        range
    }
}

/// The violations of one request, in the order found.
#[derive(Debug)]
pub struct Violations {
    texts: Vec<String>,
    bounds: Bounds,
    /// AWS does not repeat the values of its newer operations.
    omits_values: bool,
}

impl Default for Violations {
    fn default() -> Self {
        Self {
            texts: Vec::new(),
            bounds: Bounds::AWS,
            omits_values: false,
        }
    }
}

impl Violations {
    pub fn new() -> Self {
        Violations::default()
    }

    /// Reports that the member at `path` (`records.1.member.partitionKey`) is missing.
    pub fn missing(&mut self, path: &str) {
        self.push("null", path, "Member must not be null");
    }

    /// Reports that the blob at `path` is too long. AWS omits the value, since it may be a secret.
    pub fn too_long_blob(&mut self, path: &str, bytes_max: usize) {
        self.push(
            "",
            path,
            format_args!("Member must have length less than or equal to {bytes_max}"),
        );
    }

    /// One error for all violations; `Ok` if there are none.
    pub fn into_result(self) -> Result<(), ApiError> {
        if self.texts.is_empty() {
            return Ok(());
        }
        let plural = if self.texts.len() == 1 { "" } else { "s" };
        let message = format!(
            "{} validation error{plural} detected: {}",
            self.texts.len(),
            self.texts.join("; ")
        );
        Err(ApiError::new(ErrorKind::ValidationException, message))
    }

    fn is_full(&self) -> bool {
        self.texts.len() >= VIOLATIONS_MAX
    }

    fn push(
        &mut self,
        value: impl std::fmt::Display,
        path: impl std::fmt::Display,
        constraint: impl std::fmt::Display,
    ) {
        if !self.is_full() {
            let value = value.to_string();
            let blank = if value.is_empty() { "" } else { " " };
            self.texts.push(format!(
                "Value{blank}{value} at '{path}' failed to satisfy constraint: {constraint}"
            ));
        }
    }

    fn violated(
        &mut self,
        path: &Path<'_>,
        value: &WireValue<'_>,
        constraint: impl std::fmt::Display,
    ) {
        if self.omits_values && !matches!(value, WireValue::Absent) {
            self.push("", path, constraint);
        } else {
            self.push(DisplayValue(value), path, constraint);
        }
    }
}

/// Checks the members of a request against its table.
pub(crate) fn check(
    action: Action,
    members: &WireValue<'_>,
    bounds: Bounds,
) -> Result<(), ApiError> {
    let mut violations = Violations {
        bounds,
        omits_values: action.is_channel()
            || action == Action::UpdateStreamRecordDistributionStrategy,
        ..Violations::new()
    };
    check_structure(action.input_structure(), members, None, &mut violations);
    violations.into_result()
}

fn check_structure(
    table: &Structure,
    value: &WireValue<'_>,
    parent: Option<&Path<'_>>,
    violations: &mut Violations,
) {
    let WireValue::Structure(slots) = value else {
        return;
    };
    for (member, slot) in table.members.iter().zip(slots) {
        let path = Path::member(parent, member.name);
        if matches!(slot, WireValue::Absent) {
            if member.required {
                violations.violated(&path, slot, "Member must not be null");
            }
        } else {
            check_value(member.shape, slot, &path, violations);
        }
        if violations.is_full() {
            return;
        }
    }
}

fn check_value(shape: &Shape, value: &WireValue<'_>, path: &Path<'_>, violations: &mut Violations) {
    match (shape, value) {
        (Shape::String(rules), WireValue::Text(text)) => {
            check_text(rules, text, value, path, violations);
        }
        (Shape::Integer(range) | Shape::Long(range), WireValue::Number(number)) => {
            let range = violations.bounds.adjust_range(shape, *range);
            check_range(range, *number, value, path, violations);
        }
        (Shape::Blob(length), WireValue::Blob(bytes)) => {
            check_length(*length, bytes.len(), value, path, violations);
        }
        (Shape::List(rules), WireValue::List(elements)) => {
            let length = violations.bounds.adjust_length(shape, rules.length);
            check_length(length, elements.len(), value, path, violations);
            check_list(rules, elements, value, path, violations);
        }
        (Shape::Map(rules), WireValue::Map(entries)) => {
            check_length(rules.length, entries.len(), value, path, violations);
            check_entries(rules, entries, value, path, violations);
        }
        (Shape::Structure(table), members) => {
            check_structure(table(), members, Some(path), violations);
        }
        _ => {}
    }
}

fn check_text(
    rules: &StringRules,
    text: &str,
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    if let Some(pattern) = &rules.pattern
        && !pattern.matches(text)
    {
        let constraint = format_args!(
            "Member must satisfy regular expression pattern: {}",
            pattern.display
        );
        violations.violated(path, value, constraint);
    }
    if !has_allowed_length(rules.length, text) {
        check_length(rules.length, text.chars().count(), value, path, violations);
    }
    if !rules.values.is_empty() && !rules.values.contains(&text) {
        violations.violated(path, value, enum_constraint(rules.values));
    }
}

fn check_range(
    range: Range,
    number: i64,
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    if let Some(min) = range.min.filter(|&min| number < min) {
        violations.violated(
            path,
            value,
            format_args!("Member must have value greater than or equal to {min}"),
        );
    }
    if let Some(max) = range.max.filter(|&max| number > max) {
        violations.violated(
            path,
            value,
            format_args!("Member must have value less than or equal to {max}"),
        );
    }
}

fn check_length(
    length: Length,
    actual: usize,
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    if let Some(min) = length.min.filter(|&min| actual < min) {
        violations.violated(
            path,
            value,
            format_args!("Member must have length greater than or equal to {min}"),
        );
    }
    if let Some(max) = length.max.filter(|&max| actual > max) {
        violations.violated(
            path,
            value,
            format_args!("Member must have length less than or equal to {max}"),
        );
    }
}

fn check_list(
    rules: &ListRules,
    elements: &[WireValue<'_>],
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    if !elements
        .iter()
        .all(|element| is_allowed(rules.element, element))
    {
        let constraint = format_args!(
            "Member must satisfy constraint: [{}]",
            constraints_of(rules.element)
        );
        violations.violated(path, value, constraint);
    }
    for (index, element) in elements.iter().enumerate() {
        if violations.is_full() {
            return;
        }
        check_member(
            rules.element,
            element,
            &Path::element(path, index),
            violations,
        );
    }
}

fn check_entries(
    rules: &MapRules,
    entries: &[(std::borrow::Cow<'_, str>, WireValue<'_>)],
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    if !entries
        .iter()
        .all(|(key, _)| is_allowed_text(rules.key, key))
    {
        let constraint = format_args!(
            "Map keys must satisfy constraint: [{}]",
            constraints_of(rules.key)
        );
        violations.violated(path, value, constraint);
    }
    if !entries
        .iter()
        .all(|(_, entry)| is_allowed(rules.value, entry))
    {
        let constraint = format_args!(
            "Map value must satisfy constraint: [{}]",
            constraints_of(rules.value)
        );
        violations.violated(path, value, constraint);
    }
    for (key, entry) in entries {
        if violations.is_full() {
            return;
        }
        check_member(rules.value, entry, &Path::entry(path, key), violations);
    }
}

/// AWS reports null children and violations inside child structures at the child's own path. It reports violations of
/// plain children at their list or map.
fn check_member(
    shape: &Shape,
    value: &WireValue<'_>,
    path: &Path<'_>,
    violations: &mut Violations,
) {
    match (shape, value) {
        (_, WireValue::Absent) => violations.violated(path, value, "Member must not be null"),
        (Shape::Structure(table), members) => {
            check_structure(table(), members, Some(path), violations);
        }
        _ => {}
    }
}

fn is_allowed(shape: &Shape, value: &WireValue<'_>) -> bool {
    match value {
        WireValue::Text(text) => is_allowed_text(shape, text),
        _ => true,
    }
}

fn is_allowed_text(shape: &Shape, text: &str) -> bool {
    let Shape::String(rules) = shape else {
        return true;
    };
    has_allowed_length(rules.length, text)
        && rules
            .pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(text))
        && (rules.values.is_empty() || rules.values.contains(&text))
}

/// Whether the number of characters is allowed. A text never has more characters than bytes, so most texts need no
/// counting.
fn has_allowed_length(length: Length, text: &str) -> bool {
    let long_enough = length
        .min
        .is_none_or(|min| min == 0 || text.chars().nth(min - 1).is_some());
    long_enough
        && length
            .max
            .is_none_or(|max| text.len() <= max || text.chars().count() <= max)
}

/// All constraints of a child, in AWS's order.
fn constraints_of(shape: &Shape) -> String {
    let Shape::String(rules) = shape else {
        return String::new();
    };
    let mut constraints = Vec::new();
    if let Some(max) = rules.length.max {
        constraints.push(format!(
            "Member must have length less than or equal to {max}"
        ));
    }
    if let Some(min) = rules.length.min {
        constraints.push(format!(
            "Member must have length greater than or equal to {min}"
        ));
    }
    if let Some(pattern) = &rules.pattern {
        constraints.push(format!(
            "Member must satisfy regular expression pattern: {}",
            pattern.display
        ));
    }
    if !rules.values.is_empty() {
        constraints.push(enum_constraint(rules.values));
    }
    constraints.join(", ")
}

fn enum_constraint(values: &[&str]) -> String {
    format!(
        "Member must satisfy enum value set: [{}]",
        values.join(", ")
    )
}
