//! A tag of a stream or consumer.

use crate::schema::kinesis::{TAG_KEY, TAG_VALUE};
use crate::schema::{Length, Shape, Structured as _};
use crate::structure::structure;

structure! {
    Tag {
        key: String = "Key": TAG_KEY,
        value: Option<String> = "Value": TAG_VALUE,
    }
}

static TAG: Shape = Shape::Structure(Tag::structure);
pub(super) static TAG_LIST: Shape = Shape::list(Length::between(0, 200), &TAG);
