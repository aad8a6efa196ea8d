//! Limits the size of an update's result before dynoxide builds it: `list_append(a, list_append(a, …))` copies `a` 250 times.
//!
//! This check ignores syntax errors, which dynoxide reports afterwards.

use std::collections::HashMap;

use anabranch_wire::dynamodb::expression::tokens;
use anabranch_wire::dynamodb::limits::{ITEM_BYTES_MAX, ITEM_WEIGHT_MAX, InvalidRequest, Size};
use dynoxide::{AttributeValue, Item};

use super::error::{Refusal, to_json};
use super::item::{self, Attribute, StoredItem};

/// The library compares each member that an update adds to a set, or deletes, with each member of the set.
const SET_COMPARISONS_MAX: usize = 100_000_000;

/// An update expression, and the item that it changes.
pub(crate) struct Update<'a> {
    actions: Vec<Action<'a>>,
    names: Option<&'a HashMap<String, String>>,
    values: StoredItem,
    item: &'a StoredItem,
}

/// One action of an update expression, such as `a = :b`.
struct Action<'a> {
    /// `SET`, `REMOVE`, `ADD` or `DELETE`.
    clause: &'a str,
    tokens: Vec<&'a str>,
}

/// A path, a placeholder or one other token of an action.
#[derive(Default)]
struct Operand<'a> {
    value: Option<&'a Attribute>,
    /// The number of steps in the path.
    level: usize,
}

impl<'a> Update<'a> {
    pub(crate) fn new(
        expression: &'a str,
        names: Option<&'a HashMap<String, String>>,
        values: Option<&Item>,
        item: &'a StoredItem,
    ) -> Result<Self, Refusal> {
        let mut actions: Vec<Action<'a>> = Vec::new();
        let mut open_parentheses = 0;
        for token in tokens(expression) {
            open_parentheses += i32::from(token == "(") - i32::from(token == ")");
            let mut clauses = ["SET", "REMOVE", "ADD", "DELETE"].into_iter();
            let clause = clauses.find(|clause| clause.eq_ignore_ascii_case(token));
            let next = actions
                .last()
                .filter(|_| token == "," && open_parentheses == 0);
            if let Some(clause) = clause.or(next.map(|action| action.clause)) {
                actions.push(Action {
                    clause,
                    tokens: Vec::new(),
                });
            } else if let Some(action) = actions.last_mut() {
                action.tokens.push(token);
            }
        }
        let values = values.map(|values| item::decode(&to_json(values)?));
        Ok(Self {
            actions,
            names,
            values: values.transpose()?.unwrap_or_default(),
            item,
        })
    }

    /// The attributes of the item that the update changes.
    pub(crate) fn targets(&self) -> impl Iterator<Item = &str> {
        let first = self
            .actions
            .iter()
            .filter_map(|action| action.tokens.first());
        first.map(|token| self.name(token))
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let mut written = Size::default();
        let mut comparisons = 0;
        for action in &self.actions {
            let mut rest = action.tokens.as_slice();
            let target = self.operand(&mut rest);
            if action.clause != "SET" {
                let members = self
                    .operand(&mut rest)
                    .value
                    .map_or(0, Attribute::set_members);
                comparisons += set_comparisons(target.value, members);
                continue;
            }
            while let [token, after @ ..] = rest {
                let is_default_function = token.eq_ignore_ascii_case("if_not_exists");
                if is_default_function {
                    rest = after.get(1..).unwrap_or_default();
                }
                let Some(operand) = self.operand(&mut rest).value else {
                    continue;
                };
                written += operand.size(target.level);
                // The estimate can be too high: appended lists lose their three bytes of overhead, and a sum is shorter than its
                // operands. The margin, which is the maximum length of an expression, covers both.
                if written.bytes > ITEM_BYTES_MAX + 4096 {
                    return Err(Refusal::invalid(
                        "Item size to update has exceeded the maximum allowed size",
                    ));
                }
                if written.weight > ITEM_WEIGHT_MAX {
                    return Err(InvalidRequest::item_weight().into());
                }
                if is_default_function {
                    skip_arguments(&mut rest);
                }
            }
        }
        check_set_comparisons(comparisons)
    }

    fn name(&self, token: &'a str) -> &'a str {
        let name = self.names.and_then(|names| names.get(token));
        name.map_or(token, String::as_str)
    }

    /// Removes the next operand from `rest`, and looks up its value.
    fn operand(&self, rest: &mut &[&'a str]) -> Operand<'_> {
        let Some(first) = rest.split_off_first() else {
            return Operand::default();
        };
        let mut value = match first.as_bytes() {
            _ if rest.first() == Some(&"(") => None,
            [b':', ..] => self.values.get(*first),
            [b'#' | b'_' | b'a'..=b'z' | b'A'..=b'Z', ..] => self.item.get(self.name(first)),
            _ => return Operand::default(),
        };
        let mut level = 1;
        while let [".", step, after @ ..] | ["[", step, "]", after @ ..] = *rest {
            value = value.and_then(|parent| parent.child(self.name(step)));
            level += 1;
            *rest = after;
        }
        Operand { value, level }
    }
}

/// Checks the older form of updates: the attributes to which `ADD` or `DELETE` applies, with their operands.
pub(crate) fn check_attribute_updates<'a>(
    updates: impl Iterator<Item = (&'a String, &'a AttributeValue)>,
    item: &StoredItem,
) -> Result<(), Refusal> {
    let comparisons = updates.map(|(name, operand)| match operand {
        AttributeValue::SS(set) | AttributeValue::NS(set) => {
            set_comparisons(item.get(name), set.len())
        }
        AttributeValue::BS(set) => set_comparisons(item.get(name), set.len()),
        _ => 0,
    });
    check_set_comparisons(comparisons.sum())
}

fn set_comparisons(set: Option<&Attribute>, members: usize) -> usize {
    set.map_or(0, |set| members * (set.set_members() + members))
}

fn check_set_comparisons(comparisons: usize) -> Result<(), Refusal> {
    if comparisons <= SET_COMPARISONS_MAX {
        return Ok(());
    }
    Err(Refusal::invalid(
        "ADD or DELETE has too many members for a set of this size: change at most 500 at a time, or use SET",
    ))
}

/// Skips to the end of the function call.
fn skip_arguments(rest: &mut &[&str]) {
    let mut open_parentheses = 1;
    while open_parentheses > 0
        && let Some(&token) = rest.split_off_first()
    {
        open_parentheses += i32::from(token == "(") - i32::from(token == ")");
    }
}
