//! Kubernetes object names for Kinesis names, which allow more characters. It does no I/O. The mapping must never change, because
//! objects with these names exist.

use anabranch_domain::ShardId;
use md5::{Digest, Md5};

/// Pod names of a `StatefulSet` and label values have at most 63 characters, and they add suffixes to this name.
const LEN_MAX: usize = 40;

/// Returns `name` if it is a valid object name, else its valid characters and a digest.
pub(crate) fn object_name(name: &str) -> String {
    if is_label(name) && name.len() <= LEN_MAX {
        return name.to_owned();
    }
    let mut slug: String = name
        .chars()
        .map(|letter| match letter {
            'a'..='z' | '0'..='9' => letter,
            'A'..='Z' => letter.to_ascii_lowercase(),
            _ => '-',
        })
        .take(LEN_MAX - 11)
        .collect();
    if !slug.starts_with(|first: char| first.is_ascii_lowercase()) {
        slug.insert_str(0, "s-");
    }
    let digest = hex::encode(&Md5::digest(name.as_bytes())[..4]);
    format!("{}-{digest}", slug.trim_end_matches('-'))
}

/// Whether the name is a DNS label that starts with a letter, as Kubernetes requires for Services.
fn is_label(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.ends_with(|last: char| last.is_ascii_alphanumeric())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

/// The name of a new `Shard` object.
pub(crate) fn shard_object(stream: &str, shard: ShardId) -> String {
    format!("{stream}-{}", shard.index())
}

/// The name of a new `StreamConsumer` object.
pub(crate) fn consumer_object(stream: &str, consumer: &str) -> String {
    object_name(&format!("{stream}-{consumer}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_object_name_is_unchanged() {
        for name in ["clicks", "a", "orders-2-eu"] {
            assert_eq!(object_name(name), name);
        }
    }

    #[test]
    fn other_names_become_readable_and_unique() {
        let names = [
            "Clicks", "clicks_", "clicks.", "_", "-", "1", "CLICKS", "clicks-",
        ];
        let mut objects: Vec<_> = names.iter().map(|name| object_name(name)).collect();
        let long = "x".repeat(128);
        objects.push(object_name(&long));
        for object in &objects {
            assert!(is_label(object) && object.len() <= LEN_MAX, "{object}");
        }
        objects.sort_unstable();
        objects.dedup();
        assert_eq!(objects.len(), names.len() + 1, "{objects:?}");
    }
}
