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

    /// Whether the path leads through this top-level field.
    pub(super) fn starts_with(&self, name: &str) -> bool {
        ends(&self.0).any(|end| is_same_name(&self.0[..end], name))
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

fn is_same_name(one: &str, other: &str) -> bool {
    let other = other.chars().flat_map(char::to_lowercase);
    one.chars().flat_map(char::to_lowercase).eq(other)
}
