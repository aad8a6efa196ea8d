//! Computes ranks and quantiles. Combines the buckets with the exact positions of heavy keys.

use super::ShareBounds;
use super::buckets::{BUCKETS, Buckets, keys};
use super::heavy_keys::HeavyKeys;
use crate::{HashKey, HashKeyRange};

/// The fraction of the load below `key`. Clamps a key outside of the range.
pub(super) fn rank(
    buckets: &Buckets,
    heavy: &HeavyKeys,
    range: HashKeyRange,
    key: HashKey,
) -> ShareBounds {
    let total = buckets.total();
    if total <= 0.0 || key <= range.start() {
        return ShareBounds {
            low: 0.0,
            estimate: 0.0,
            high: 0.0,
        };
    }
    if key > range.end() {
        return ShareBounds {
            low: 1.0,
            estimate: 1.0,
            high: 1.0,
        };
    }
    let index = buckets.index_of(key);
    let weight = buckets.weights()[index];
    let below: f64 = buckets.weights()[..index].iter().sum();
    let bucket = buckets.range_of(index).unwrap_or(range);
    let certain = |is_counted: &dyn Fn(HashKey) -> bool| -> f64 {
        heavy
            .counters()
            .iter()
            .filter(|counter| bucket.contains(counter.key) && is_counted(counter.key))
            .map(|counter| counter.guaranteed())
            .sum()
    };
    let left = certain(&|heavy| heavy < key).min(weight);
    let right = certain(&|heavy| heavy >= key).min(weight - left);
    let rest = weight - left - right;
    let part = HashKeyRange::new(bucket.start(), key).map_or(0.0, keys) - 1.0;
    ShareBounds {
        low: (below + left) / total,
        estimate: (below + left + rest * (part / keys(bucket)).clamp(0.0, 1.0)) / total,
        high: (below + left + rest) / total,
    }
}

/// A range with evenly distributed weight, or a single heavy key.
struct Piece {
    range: HashKeyRange,
    weight: f64,
}

/// The keys at the requested fractions of the load, as precisely as keys can be separated.
pub(super) fn cuts(
    buckets: &Buckets,
    heavy: &HeavyKeys,
    range: HashKeyRange,
    fractions: impl IntoIterator<Item = f64>,
) -> Vec<HashKey> {
    let total = buckets.total();
    let mut cuts: Vec<HashKey> = Vec::new();
    if total <= 0.0 {
        return cuts;
    }
    let pieces = pieces(buckets, heavy);
    let mut index = 0;
    let mut below = 0.0;
    for fraction in fractions {
        let wanted = fraction.clamp(0.0, 1.0) * total;
        while index + 1 < pieces.len() && below + pieces[index].weight < wanted {
            below += pieces[index].weight;
            index += 1;
        }
        let Some(cut) = pieces.get(index).and_then(|piece| {
            cut_in(
                piece,
                (wanted - below) / piece.weight.max(f64::MIN_POSITIVE),
            )
        }) else {
            continue;
        };
        let after_last = cuts.last().copied().unwrap_or(range.start());
        if cut > after_last && cut <= range.end() {
            cuts.push(cut);
        }
    }
    cuts
}

/// The key at fraction `part` of a piece.
fn cut_in(piece: &Piece, part: f64) -> Option<HashKey> {
    let start = piece.range.start();
    let span = piece.range.span();
    if span == 0 {
        // A single key: split before or after it.
        return if part < 0.5 {
            Some(start)
        } else {
            start.successor()
        };
    }
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a part of the span: not negative, and `as` keeps what is too large at the greatest"
    )]
    let offset = (part.clamp(0.0, 1.0) * keys(piece.range)) as u128;
    Some(HashKey::new(start.value() + offset.min(span)))
}

/// The range as an ordered list of evenly weighted parts and heavy keys, without empty parts.
fn pieces(buckets: &Buckets, heavy: &HeavyKeys) -> Vec<Piece> {
    let mut heavy: Vec<_> = heavy
        .counters()
        .iter()
        .filter(|counter| counter.guaranteed() > 0.0)
        .collect();
    heavy.sort_by_key(|counter| counter.key);
    let mut pieces = Vec::with_capacity(BUCKETS + 2 * heavy.len());
    for (index, &weight) in buckets.weights().iter().enumerate() {
        let Some(bucket) = buckets.range_of(index).filter(|_| weight > 0.0) else {
            continue;
        };
        let first = heavy.partition_point(|counter| counter.key < bucket.start());
        let after = heavy.partition_point(|counter| counter.key <= bucket.end());
        let inside = &heavy[first..after];
        let certain: f64 = inside.iter().map(|counter| counter.guaranteed()).sum();
        let rest = (weight - certain).max(0.0);
        let mut start = Some(bucket.start());
        let even = |from: Option<HashKey>, to: Option<HashKey>, pieces: &mut Vec<Piece>| {
            if let Some(run) = from
                .zip(to)
                .and_then(|(from, to)| HashKeyRange::new(from, to).ok())
            {
                pieces.push(Piece {
                    range: run,
                    weight: rest * keys(run) / keys(bucket),
                });
            }
        };
        for counter in inside {
            even(start, counter.key.predecessor(), &mut pieces);
            if let Ok(range) = HashKeyRange::new(counter.key, counter.key) {
                let weight = counter.guaranteed() + rest / keys(bucket);
                pieces.push(Piece { range, weight });
            }
            start = counter.key.successor();
        }
        even(start, Some(bucket.end()), &mut pieces);
    }
    pieces.retain(|piece| piece.weight > 0.0);
    pieces
}
