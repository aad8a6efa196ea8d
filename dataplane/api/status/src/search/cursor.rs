//! The place of a search in each shard, as text: `3:1200,4:x,5:70+12`.

use std::collections::BTreeMap;

use anabranch_domain::ShardId;

/// Where a search continues in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// At the record with this ordinal.
    Next(u64),
    /// In the aggregated record with this ordinal, after this many of its user records.
    Within(u64, usize),
    /// The whole shard is searched, and closed.
    Finished,
}

pub(super) fn encode(places: impl Iterator<Item = (ShardId, Place)>) -> String {
    let places = places.map(|(shard, place)| match place {
        Place::Next(ordinal) => format!("{}:{ordinal}", shard.index()),
        Place::Within(ordinal, parts) => format!("{}:{ordinal}+{parts}", shard.index()),
        Place::Finished => format!("{}:x", shard.index()),
    });
    places.collect::<Vec<_>>().join(",")
}

pub(super) fn decode(text: &str) -> Option<BTreeMap<ShardId, Place>> {
    let places = text.split(',').map(|part| {
        let (shard, place) = part.split_once(':')?;
        let place = match place.split_once('+') {
            Some((ordinal, parts)) => Place::Within(ordinal.parse().ok()?, parts.parse().ok()?),
            None if place == "x" => Place::Finished,
            None => Place::Next(place.parse().ok()?),
        };
        Some((ShardId::new(shard.parse().ok()?).ok()?, place))
    });
    places.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_back() {
        let shard = |index| ShardId::new(index).expect("valid");
        let places = BTreeMap::from([
            (shard(3), Place::Next(1_200)),
            (shard(4), Place::Finished),
            (shard(5), Place::Within(70, 12)),
        ]);
        let text = encode(places.clone().into_iter());
        assert_eq!(text, "3:1200,4:x,5:70+12");
        assert_eq!(decode(&text), Some(places));
        assert_eq!(decode("3"), None);
    }
}
