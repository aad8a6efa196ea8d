//! AWS's model as data: the members of each structure, their shapes and their constraints.
//!
//! The decoder reads these tables, and a test compares them with AWS's published model. `structure!` generates each
//! table together with its struct, so the two cannot differ. AWS reports violations in the order of the members.

pub(crate) mod kinesis;
mod pattern;
mod rules;

pub use pattern::Pattern;
pub use rules::{Length, ListRules, MapRules, Range, Shape, StringRules};

use crate::action::Action;

#[derive(Debug)]
pub struct Structure {
    pub name: &'static str,
    /// In the order in which AWS checks them.
    pub members: &'static [Member],
}

/// One member of a structure; `name` is its name on the wire.
#[derive(Debug)]
pub struct Member {
    pub name: &'static str,
    pub shape: &'static Shape,
    /// Whether a request without the member is refused.
    pub required: bool,
}

impl Structure {
    pub fn member(&self, name: &str) -> Option<&'static Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

/// A Rust struct that has a schema table.
pub trait Structured {
    fn structure() -> &'static Structure;
}

/// Connects the struct of a request to its operation and its response.
pub trait Operation: Structured {
    const ACTION: Action;
    /// The response; `()` where AWS sends an empty body.
    type Output;
}
