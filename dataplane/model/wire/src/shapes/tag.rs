//! A tag of a stream or consumer.

use crate::structure::structure;

structure! {
    Tag {
        key: String = "Key": TAG_KEY,
        value: Option<String> = "Value": TAG_VALUE,
    }
}
