//! Makes a document of each element of a list, for `decode: JsonList`.
//!
//! ```text
//! {"id":7,"items":[{"sku":"a"},2]}  →  {"sku":"a","__parent":{"id":7}}  {"value":2,"__parent":{"id":7}}
//! ```
//!
//! The fields around the list stay apart from those of an element, so an element without an `id` never gets that of its order.

use anabranch_wire::Blob;
use bytes::Bytes;

use super::Expansion;
use crate::json::{Document, Kind, Node, write_string};
use crate::record_error::RecordError;

const PARENT: &str = "__parent";

/// The elements of the lists at `path`, in each of the documents. With an empty path, a document is the list.
pub(super) fn elements(documents: &[Bytes], path: &str) -> Result<Vec<Blob>, RecordError> {
    let names: Vec<&str> = path.split_terminator('.').collect();
    let mut walk = Walk {
        path,
        parents: Vec::new(),
        has_list: false,
        expansion: Expansion::default(),
    };
    for data in documents {
        let document = Document::parse(data.clone()).map_err(|_| RecordError::InvalidJson)?;
        walk.has_list = false;
        walk.visit(document.root(), &names)?;
        // Otherwise a mistake in the path would skip all records.
        if !walk.has_list {
            return Err(walk.no_list());
        }
    }
    Ok(walk.expansion.documents)
}

struct Walk<'a> {
    path: &'a str,
    /// The other fields of each object around the current value, from the outside in. Each field ends with a comma.
    parents: Vec<Vec<u8>>,
    /// Whether the document has a list at the path, or an empty one on the way there.
    has_list: bool,
    expansion: Expansion,
}

impl Walk<'_> {
    /// Follows the rest of the path from `node`.
    fn visit(&mut self, node: Node<'_>, names: &[&str]) -> Result<(), RecordError> {
        match (node.kind(), names.split_first()) {
            (Kind::List, None) => {
                self.has_list = true;
                node.elements().try_for_each(|element| self.add(element))
            }
            (Kind::List, Some((name, rest))) => {
                self.has_list |= node.elements().next().is_none();
                node.elements()
                    .try_for_each(|element| self.enter(element, name, rest))
            }
            (_, Some((name, rest))) => self.enter(node, name, rest),
            (_, None) => Err(self.no_list()),
        }
    }

    fn enter(&mut self, object: Node<'_>, name: &str, rest: &[&str]) -> Result<(), RecordError> {
        if object.kind() != Kind::Object {
            return Err(self.no_list());
        }
        // The JSON of Protocol Buffers leaves an empty list out, and Go writes it as null.
        let Some(inner) = object.get(name) else {
            return Ok(());
        };
        if inner.kind() == Kind::Null {
            self.has_list = true;
            return Ok(());
        }

        if name != PARENT {
            self.check_parent_is_free(object)?;
        }
        let mut others = Vec::new();
        for (field, value) in object.fields().filter(|(field, _)| field != name) {
            write_field(&field, value, &mut others);
        }
        self.parents.push(others);
        self.visit(inner, rest)?;
        self.parents.pop();
        Ok(())
    }

    fn add(&mut self, element: Node<'_>) -> Result<(), RecordError> {
        let mut document = vec![b'{'];
        if element.kind() == Kind::Object {
            self.check_parent_is_free(element)?;
            for (field, value) in element.fields() {
                write_field(&field, value, &mut document);
            }
        } else {
            write_field("value", element, &mut document);
        }

        let empty = self.parents.iter().take_while(|fields| fields.is_empty());
        let parents = &self.parents[empty.count()..];
        for fields in parents.iter().rev() {
            write_string(PARENT, &mut document);
            document.extend_from_slice(b":{");
            document.extend_from_slice(fields);
        }
        document.pop_if(|last| *last == b',');
        document.resize(document.len() + parents.len() + 1, b'}');
        self.expansion.push(document)
    }

    /// Rejects an object that would get `__parent` twice.
    fn check_parent_is_free(&self, object: Node<'_>) -> Result<(), RecordError> {
        let gets_parent = self.parents.iter().any(|fields| !fields.is_empty());
        if gets_parent && object.get(PARENT).is_some() {
            return Err(RecordError::OwnParent);
        }
        Ok(())
    }

    fn no_list(&self) -> RecordError {
        match self.path {
            "" => RecordError::NotList,
            path => RecordError::NoList(path.to_owned()),
        }
    }
}

fn write_field(name: &str, value: Node<'_>, output: &mut Vec<u8>) {
    write_string(name, output);
    output.push(b':');
    value.write_line(output);
    output.push(b',');
}
