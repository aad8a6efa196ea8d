//! The name of a pool's `StatefulSet`. The names of its pods and volumes follow from it.
//!
//! **Invariant:** the name for a pool never changes. With another name, the pool would start on empty volumes.

/// Each pod has a label of at most 63 characters: the name of its set, a dash, and a hash of up to 10 characters.
pub const SET_NAME_LEN_MAX: usize = 52;
const SUFFIX: &str = "-shards";
/// Pools with up to three characters too many can have volumes: their pods are created if the hash is short.
const UNCHANGED_LEN_MAX: usize = SET_NAME_LEN_MAX - SUFFIX.len() + 3;
/// Leaves room for a dash and eight digits.
const PREFIX_LEN_MAX: usize = SET_NAME_LEN_MAX - SUFFIX.len() - 9;

/// `POOL-shards`. If no Service or pod can have that name: a shortened one that starts with a letter, has no dots, and
/// ends in a hash.
pub fn set_name(pool: &str) -> String {
    let starts_with_letter = pool.starts_with(|first: char| first.is_ascii_lowercase());
    if starts_with_letter && pool.len() <= UNCHANGED_LEN_MAX && !pool.contains('.') {
        return format!("{pool}{SUFFIX}");
    }
    let letter = if starts_with_letter { "" } else { "p-" };
    let shortened: String = letter
        .chars()
        .chain(pool.chars())
        .take(PREFIX_LEN_MAX)
        .collect();
    let prefix = shortened.replace('.', "-");
    // FNV-1a. The hashers of the standard library can change between versions of Rust.
    let hash = pool.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    format!("{}-{hash:08x}{SUFFIX}", prefix.trim_end_matches('-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_that_can_have_volumes_keeps_its_name() {
        for pool in ["shared", "orders-v1", &"a".repeat(48)] {
            assert_eq!(set_name(pool), format!("{pool}-shards"));
        }
    }

    #[test]
    fn other_pools_get_distinct_names_that_fit() {
        assert_eq!(set_name("orders.v1"), "orders-v1-5f966793-shards");
        assert!(set_name("2024").starts_with("p-2024-"));
        assert_ne!(set_name("a.b-c"), set_name("a-b.c"));
        let one = set_name(&"a".repeat(49));
        let other = set_name(&"a".repeat(63));
        assert_ne!(one, other);
        assert_eq!(other.len(), SET_NAME_LEN_MAX);
    }
}
