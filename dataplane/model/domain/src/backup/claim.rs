//! Which installation may write to a prefix. Each has a claim there, and a restore adds one of the next generation.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Identifies an installation. Its text sorts by generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Claim {
    pub generation: u32,
    /// Random.
    pub id: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a claim must be 10 digits, a hyphen and 16 hexadecimal digits")]
pub struct InvalidClaim;

/// What the claims on a prefix mean for one installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Owner,
    /// The prefix has no claim.
    Unclaimed,
    /// The prefix has claims, and the installation's is not among them.
    Foreign(Claim),
    /// Another claim has the same generation.
    Contested(Claim),
    /// A restore has replaced the installation.
    Superseded(Claim),
}

impl Claim {
    /// For an installation that was not restored.
    pub const fn first(id: u64) -> Self {
        Self { generation: 1, id }
    }

    /// For a restore from a prefix with `claims`.
    pub fn after(claims: &[Self], id: u64) -> Self {
        let newest = claims.iter().map(|claim| claim.generation).max();
        Self {
            generation: newest.unwrap_or(0).saturating_add(1),
            id,
        }
    }

    pub fn standing(self, claims: &[Self]) -> Standing {
        let is_listed = claims.contains(&self);
        match claims.iter().copied().filter(|it| *it != self).max() {
            None if !is_listed => Standing::Unclaimed,
            Some(other) if !is_listed => Standing::Foreign(other),
            Some(other) if other.generation > self.generation => Standing::Superseded(other),
            Some(other) if other.generation == self.generation => Standing::Contested(other),
            _ => Standing::Owner,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:016x}", self.generation, self.id)
    }
}

impl FromStr for Claim {
    type Err = InvalidClaim;

    fn from_str(text: &str) -> Result<Self, InvalidClaim> {
        let (generation, id) = text.split_once('-').ok_or(InvalidClaim)?;
        let claim = Self {
            generation: generation.parse().map_err(|_| InvalidClaim)?,
            id: u64::from_str_radix(id, 16).map_err(|_| InvalidClaim)?,
        };
        (claim.to_string() == text)
            .then_some(claim)
            .ok_or(InvalidClaim)
    }
}

impl TryFrom<String> for Claim {
    type Error = InvalidClaim;

    fn try_from(text: String) -> Result<Self, InvalidClaim> {
        text.parse()
    }
}

impl From<Claim> for String {
    fn from(claim: Claim) -> Self {
        claim.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_one_newest_claim_owns_a_prefix() {
        let own = Claim::first(5);
        let rival = Claim::first(3);
        let restored = Claim::after(&[own], 1);
        assert_eq!(own.standing(&[]), Standing::Unclaimed);
        assert_eq!(own.standing(&[own]), Standing::Owner);
        assert_eq!(own.standing(&[rival]), Standing::Foreign(rival));
        assert_eq!(own.standing(&[restored]), Standing::Foreign(restored));
        assert_eq!(own.standing(&[rival, own]), Standing::Contested(rival));
        let all = [own, restored];
        assert_eq!(own.standing(&all), Standing::Superseded(restored));
        assert_eq!(restored.standing(&all), Standing::Owner);
    }

    #[test]
    fn a_claim_has_one_text() {
        assert_eq!("0000000001-00000000000000ff".parse(), Ok(Claim::first(255)));
        assert_eq!("1-ff".parse::<Claim>(), Err(InvalidClaim));
    }
}
