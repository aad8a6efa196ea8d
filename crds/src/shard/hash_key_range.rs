//! A range of hash keys. They are strings, because JSON numbers cannot represent 128 bits.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::refusal;

/// The hash keys from `start` to `end`, inclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "self.start.size() < self.end.size() || (self.start.size() == self.end.size() && self.start <= self.end)"
)
.message(refusal::HASH_KEY_RANGE))]
pub struct HashKeyRange {
    /// First hash key: a decimal number between 0 and 2^128 - 1.
    #[schemars(length(max = 39))]
    #[x_kube(validation = Rule::new(
        "self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')"
    )
    .message(refusal::HASH_KEY))]
    pub start: String,
    /// Last hash key: a decimal number between 0 and 2^128 - 1.
    #[schemars(length(max = 39))]
    #[x_kube(validation = Rule::new(
        "self.matches('^(0|[1-9][0-9]{0,38})$') && (self.size() < 39 || self <= '340282366920938463463374607431768211455')"
    )
    .message(refusal::HASH_KEY))]
    pub end: String,
}

impl HashKeyRange {
    /// The share of all hash keys, such as `25%` or `0.4%`. `None` if the fields are not a valid range.
    pub fn share(&self) -> Option<String> {
        let start: u128 = self.start.parse().ok()?;
        let end: u128 = self.end.parse().ok()?;
        let width = end.checked_sub(start)?;
        // In units of 2^-32, rounded up: exact for every shard of a uniformly split stream.
        let parts = (width >> 96) + 1;
        let tenths = (parts * 1000 + (1 << 31)) >> 32;
        Some(match tenths {
            0 => "<0.1%".to_owned(),
            _ if tenths % 10 == 0 => format!("{}%", tenths / 10),
            _ => format!("{}.{}%", tenths / 10, tenths % 10),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_a_short_percentage() {
        let quarter = u128::MAX / 4;
        for (start, end, share) in [
            (0, u128::MAX, "100%"),
            (0, u128::MAX / 2, "50%"),
            (quarter + 1, 2 * quarter + 1, "25%"),
            (0, u128::MAX / 3, "33.3%"),
            (0, u128::MAX / 256, "0.4%"),
            (7, 7, "<0.1%"),
        ] {
            let range = HashKeyRange {
                start: start.to_string(),
                end: end.to_string(),
            };
            assert_eq!(range.share().as_deref(), Some(share));
        }
        let wrong = HashKeyRange {
            start: "2".to_owned(),
            end: "1".to_owned(),
        };
        assert_eq!(wrong.share(), None);
    }
}
