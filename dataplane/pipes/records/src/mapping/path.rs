//! Finds a nested field by its path.

use std::fmt;

use anabranch_formats::FieldType;

use crate::json::{Kind, Node};
use crate::record::Parsed;

/// Names and list indexes with dots between them, such as `items.0.price`. A name that contains dots is found too.
///
/// `tags[key=team]` is the first element of `tags` whose `key` is `team`. A path continues in a string that is JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath(String);

impl FieldPath {
    pub fn new(path: &str) -> Self {
        Self(path.to_owned())
    }

    /// Finds the field. A field with exactly the name takes precedence over one that differs in case. `parsed` keeps the
    /// strings that the path enters.
    pub fn find<'a>(&self, root: Node<'a>, parsed: &'a Parsed) -> Option<Node<'a>> {
        find(root, &self.0, parsed)
    }

    /// Whether a document that lacks the field has erased it. As in a JSON merge patch (RFC 7396), an object changes only the fields
    /// that it has, and any other value replaces all that was below it.
    pub(super) fn is_erased(&self, root: Node<'_>) -> bool {
        is_erased(root, &self.0)
    }

    /// The type of the field, if the path leads through structs, lists and maps of `root`.
    pub fn find_type<'a>(&self, root: &'a FieldType) -> Option<&'a FieldType> {
        find_type(root, &self.0)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn find<'a>(node: Node<'a>, path: &str, parsed: &'a Parsed) -> Option<Node<'a>> {
    if node.kind() == Kind::String {
        return find(parsed.within(node)?, path, parsed);
    }
    let further =
        |child, rest: Option<&str>| rest.map_or(Some(child), |rest| find(child, rest, parsed));
    if node.kind() == Kind::List
        && let Some((key, wanted, rest)) = selection(path)
    {
        let is_wanted = |field: Node<'_>| field.text().as_deref().unwrap_or(field.raw()) == wanted;
        let mut elements = node.elements();
        return further(
            elements.find(|it| child(*it, key).is_some_and(is_wanted))?,
            rest,
        );
    }
    ends(path).find_map(|end| further(child(node, &path[..end])?, after(path, end)))
}

fn find_type<'a>(kind: &'a FieldType, path: &str) -> Option<&'a FieldType> {
    let further =
        |child, rest: Option<&str>| rest.map_or(Some(child), |rest| find_type(child, rest));
    match (kind, selection(path)) {
        (FieldType::List(element), Some((_, _, rest))) => further(element, rest),
        (FieldType::List(inner) | FieldType::Map(inner), _) => ends(path)
            .rev()
            .find_map(|end| further(inner, after(path, end))),
        (FieldType::Struct(fields), _) => ends(path).find_map(|end| {
            let (_, field) = fields
                .iter()
                .find(|(name, _)| is_same_name(name, &path[..end]))?;
            further(field, after(path, end))
        }),
        _ => None,
    }
}

/// The key, the value and the rest of a path that begins with `[key=value]`.
fn selection(path: &str) -> Option<(&str, &str, Option<&str>)> {
    let end = path.find(']')?;
    let (key, wanted) = path[..end].strip_prefix('[')?.split_once('=')?;
    Some((key, wanted, after(path, end + 1)))
}

/// What follows the step that ends at `end`. `None` if it is the last one.
fn after(path: &str, end: usize) -> Option<&str> {
    let rest = Some(&path[end..]).filter(|rest| !rest.is_empty())?;
    Some(rest.strip_prefix('.').unwrap_or(rest))
}

fn is_erased(node: Node<'_>, path: &str) -> bool {
    node.kind() != Kind::Object
        || ends(path).skip(1).any(|end| {
            child(node, &path[..end]).is_some_and(|child| is_erased(child, &path[end + 1..]))
        })
}

/// The rest of `path` after the field `name`, if the path leads to that field or through it.
pub(super) fn rest_after<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let end = ends(path).find(|end| is_same_name(&path[..*end], name))?;
    Some(path.get(end + 1..).unwrap_or_default())
}

/// Where the first name of a path can end, from the longest name to the shortest.
fn ends(path: &str) -> impl DoubleEndedIterator<Item = usize> {
    let marks = path.rmatch_indices(['.', '[']).map(|(at, _)| at);
    std::iter::once(path.len()).chain(marks.filter(|at| *at > 0 || path.starts_with('.')))
}

fn child<'a>(node: Node<'a>, name: &str) -> Option<Node<'a>> {
    if node.kind() == Kind::List {
        return node.elements().nth(name.parse().ok()?);
    }
    node.get(name).or_else(|| {
        let found = node.fields().find(|(field, _)| is_same_name(field, name));
        found.map(|(_, value)| value)
    })
}

/// The letters that `userId`, `user_id` and `User-ID` have in common. A leading underscore stays, because `_id` is not `id`.
pub(super) fn plain_letters(name: &str) -> impl Iterator<Item = char> {
    let (prefix, rest) = name.split_at(name.len() - name.trim_start_matches('_').len());
    let letters = rest.chars().filter(|letter| !matches!(letter, '_' | '-'));
    prefix.chars().chain(letters.flat_map(char::to_lowercase))
}

pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    let other = other.chars().flat_map(char::to_lowercase);
    one.chars().flat_map(char::to_lowercase).eq(other)
}
