//! Finds a nested field by its path.

use std::fmt;

use crate::json::{Kind, Node};

/// Names and list indexes with dots between them, such as `items.0.price`. A name that contains dots is found too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldPath(String);

impl FieldPath {
    pub fn new(path: &str) -> Self {
        Self(path.to_owned())
    }

    /// Finds the field. A field with exactly the name takes precedence over one that differs in case.
    pub fn find<'a>(&self, root: Node<'a>) -> Option<Node<'a>> {
        find(root, &self.0)
    }

    /// Whether a document that lacks the field has erased it. As in a JSON merge patch (RFC 7396), an object changes only the fields
    /// that it has, and any other value replaces all that was below it.
    pub(super) fn is_erased(&self, root: Node<'_>) -> bool {
        is_erased(root, &self.0)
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

fn find<'a>(node: Node<'a>, path: &str) -> Option<Node<'a>> {
    ends(path).find_map(|end| {
        let child = child(node, &path[..end])?;
        path.get(end + 1..)
            .map_or(Some(child), |rest| find(child, rest))
    })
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
fn ends(path: &str) -> impl Iterator<Item = usize> {
    std::iter::once(path.len()).chain(path.rmatch_indices('.').map(|(at, _)| at))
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
