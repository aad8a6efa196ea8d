//! Feature levels: numbers for the formats and messages that the release of a shard pod understands (ADR 12).
//!
//! A release works beside pods of the previous release only. Volumes of any release open.

/// The level of this release.
pub const CURRENT: u32 = 4;
/// The level of [`PREVIOUS_RELEASE`].
const MIN: u32 = 4;
const PREVIOUS_RELEASE: &str = "0.6.0";

/// A shard pod is older than the previous release. The text follows the name of the pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "runs a release before {PREVIOUS_RELEASE}: install {PREVIOUS_RELEASE} first, or delete all shard pods at once so that they \
     start with the new image"
)]
pub struct UnsupportedRelease;

pub(crate) const fn check(level: u32) -> Result<(), UnsupportedRelease> {
    if level < MIN {
        Err(UnsupportedRelease)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_before_the_previous_release_are_rejected() {
        for level in 0..MIN {
            assert_eq!(check(level), Err(UnsupportedRelease));
        }
        for level in [MIN, CURRENT, CURRENT + 1] {
            assert_eq!(check(level), Ok(()));
        }
    }
}
