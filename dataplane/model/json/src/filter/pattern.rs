//! The structure of a pattern, and which values of a record its fields stand for.
//!
//! As in Amazon `EventBridge`, a dot in a name is the same as nesting, in the pattern and in the record.

use std::borrow::Cow;

use serde_json::Value;

use super::operator::Operator;
use crate::{Kind, Node};

/// Matching recurses once for each level of a pattern.
const DEPTH_MAX: usize = 128;

/// What one place in a record must satisfy: all operators, all fields and all alternatives.
#[derive(Debug, Default)]
pub(super) struct Pattern {
    /// From each list, one operator must match the value or one of its elements.
    operators: Vec<Vec<Operator>>,
    /// The patterns of the nested fields. No name here has a dot.
    fields: Vec<(String, Pattern)>,
    /// The lists of `$or`. From each list, one pattern must match.
    alternatives: Vec<Vec<Pattern>>,
}

/// A value at a place in the record, or below it.
#[derive(Clone)]
struct Found<'a> {
    /// The rest of a dotted name, which leads from the place to the value.
    path: Option<Cow<'a, str>>,
    value: Node<'a>,
}

impl Pattern {
    pub(super) fn parse(pattern: &Value) -> Result<Self, String> {
        let mut parsed = Self::default();
        parsed.add(pattern, 0)?;
        Ok(parsed)
    }

    fn add(&mut self, pattern: &Value, depth: usize) -> Result<(), String> {
        match pattern {
            Value::Object(fields) if fields.is_empty() => {
                Err("{} tests nothing: name a field, such as {type: [card]}".to_owned())
            }
            Value::Object(fields) => fields.iter().try_for_each(|(name, value)| {
                let depth = depth + name.split('.').count();
                if depth > DEPTH_MAX {
                    return Err(format!("a pattern has at most {DEPTH_MAX} levels"));
                }
                if name == "$or" {
                    return self.add_alternatives(value, depth);
                }
                let field = name.split('.').fold(&mut *self, Self::field);
                field.add(value, depth)
            }),
            Value::Array(values) if values.is_empty() => {
                Err("[] matches nothing: list at least one value".to_owned())
            }
            Value::Array(values) => {
                let operators = values.iter().map(Operator::parse);
                self.operators.push(operators.collect::<Result<_, _>>()?);
                Ok(())
            }
            value => Err(format!("{value} must be in a list: [{value}]")),
        }
    }

    fn add_alternatives(&mut self, list: &Value, depth: usize) -> Result<(), String> {
        let alternatives = list
            .as_array()
            .filter(|patterns| !patterns.is_empty() && patterns.iter().all(Value::is_object))
            .ok_or("$or needs a list of patterns")?;

        let mut parsed = Vec::with_capacity(alternatives.len());
        for alternative in alternatives {
            let mut pattern = Self::default();
            pattern.add(alternative, depth)?;
            parsed.push(pattern);
        }
        self.alternatives.push(parsed);
        Ok(())
    }

    /// The pattern of the field `name`, which is added if it is new.
    fn field(&mut self, name: &str) -> &mut Self {
        let known = self.fields.iter().position(|(known, _)| known == name);
        let index = known.unwrap_or_else(|| {
            self.fields.push((name.to_owned(), Self::default()));
            self.fields.len() - 1
        });
        let (_, pattern) = &mut self.fields[index];
        pattern
    }

    /// Adds the names of the fields that are `depth` levels below those of this pattern.
    pub(super) fn add_names(&self, depth: usize, names: &mut Vec<String>) {
        for (name, pattern) in &self.fields {
            match depth.checked_sub(1) {
                None => names.push(name.clone()),
                Some(rest) => pattern.add_names(rest, names),
            }
        }
        for alternative in self.alternatives.iter().flatten() {
            alternative.add_names(depth, names);
        }
    }

    /// Whether an object with only this field matches.
    pub(super) fn matches_field(&self, name: &str, value: Node<'_>) -> bool {
        let path = Some(Cow::Borrowed(name));
        self.matches(&[Found { path, value }])
    }

    fn matches(&self, found: &[Found<'_>]) -> bool {
        if !self
            .operators
            .iter()
            .all(|operators| matches_any(operators, found))
        {
            return false;
        }
        if self.fields.is_empty() && self.alternatives.is_empty() {
            return true;
        }

        // All fields must match within the same element of a list.
        let is_list = |found: &&Found<'_>| found.path.is_none() && found.value.kind() == Kind::List;
        let mut has_elements = false;
        let matches_element = found.iter().filter(is_list).any(|list| {
            any_item(list.value, |value| {
                has_elements = true;
                self.matches_fields(&[Found { path: None, value }])
            })
        });
        let others: Vec<_> = found
            .iter()
            .filter(|other| !is_list(other))
            .cloned()
            .collect();
        let is_all_seen = has_elements && others.is_empty();
        matches_element || (!is_all_seen && self.matches_fields(&others))
    }

    fn matches_fields(&self, found: &[Found<'_>]) -> bool {
        let mut fields = self.fields.iter();
        let mut alternatives = self.alternatives.iter();
        fields.all(|(name, pattern)| pattern.matches(&below(found, name)))
            && alternatives.all(|list| list.iter().any(|pattern| pattern.matches_fields(found)))
    }
}

/// Whether one of `operators` matches a value at this place, or accepts that the place has no value.
fn matches_any(operators: &[Operator], found: &[Found<'_>]) -> bool {
    let mut is_missing = true;
    let mut values_here = found.iter().filter(|found| found.path.is_none());
    let has_match = values_here.any(|found| {
        any_item(found.value, |item| {
            let is_value = item.kind() != Kind::Object;
            is_missing &= !is_value;
            is_value && operators.iter().any(|operator| operator.matches(item))
        })
    });
    has_match || (is_missing && operators.iter().any(Operator::matches_missing))
}

/// The values at and below the field `name`.
fn below<'a>(found: &[Found<'a>], name: &str) -> Vec<Found<'a>> {
    let step = |path: &Cow<'a, str>, value| {
        let path = match path.strip_prefix(name)? {
            "" => None,
            rest => Some(Cow::Owned(rest.strip_prefix('.')?.to_owned())),
        };
        Some(Found { path, value })
    };
    let mut below = Vec::new();
    for Found { path, value } in found {
        if let Some(path) = path {
            below.extend(step(path, *value));
            continue;
        }
        // Of fields with the same name, the last one counts, as in most parsers.
        let mut last = None;
        for next in value
            .fields()
            .filter_map(|(path, field)| step(&path, field))
        {
            match next.path {
                Some(_) => below.push(next),
                None => last = Some(next),
            }
        }
        below.extend(last);
    }
    below
}

/// Tests a value, or the elements of a list and of the lists in it. Does not recurse, because a record can have any depth.
fn any_item<'a>(value: Node<'a>, mut test: impl FnMut(Node<'a>) -> bool) -> bool {
    if value.kind() != Kind::List {
        return test(value);
    }
    let mut lists = vec![value];
    while let Some(list) = lists.pop() {
        for element in list.elements() {
            if element.kind() == Kind::List {
                lists.push(element);
            } else if test(element) {
                return true;
            }
        }
    }
    false
}
