//! Selects the hash keys at which to split a shard, so that no part exceeds the target load.

use anabranch_domain::load_sketch::LoadSketch;
use anabranch_domain::{HashKey, HashKeyRange, Timestamp};

use crate::hot_key;
use crate::loads::shards_for;

/// A part below this fraction of a shard's limit does not get its own shard.
const NEGLIGIBLE: f64 = 0.03;
/// Without a sketch, narrower ranges are not split: 2^88 keys, a 10^−12 part of all hash keys. The load of such a
/// narrow range may come from a single key.
const UNKNOWN_LOAD_SPAN_MIN: u128 = 1 << 88;

/// The load to distribute, and the rules for it.
pub struct SplitRequest {
    /// The load to plan for, as a fraction of the shard's limit.
    pub demand: f64,
    /// The load that each part should have, as a fraction of a shard's limit.
    pub target: f64,
    /// Maximum number of parts.
    pub parts_max: u32,
    /// Whether a hot key gets its own shard.
    pub isolates: bool,
}

impl SplitRequest {
    /// The number of parts that `load` needs.
    fn parts(&self, load: f64) -> u32 {
        shards_for(load / self.target).min(self.parts_max)
    }
}

/// Where to split `range`. Empty if one key has all the load, or if the sketch has too few samples to tell yet.
pub fn split_points(
    range: HashKeyRange,
    sketch: Option<&LoadSketch>,
    request: &SplitRequest,
    now: Timestamp,
) -> Vec<HashKey> {
    match sketch {
        _ if request.parts_max < 2 => Vec::new(),
        Some(sketch) if hot_key::is_informative(sketch, now) => by_sketch(sketch, request, now),
        Some(sketch) if sketch.samples(now) < hot_key::SAMPLES_MIN => Vec::new(),
        _ => without_sketch(range, request),
    }
}

/// Selects split points by the measured load distribution. Empty if a single key has all the load.
fn by_sketch(sketch: &LoadSketch, request: &SplitRequest, now: Timestamp) -> Vec<HashKey> {
    let mut hot = if request.isolates {
        hot_key::hot_keys(sketch, request.demand, now)
    } else {
        Vec::new()
    };
    if hot.is_empty() {
        return by_quantiles(sketch, request);
    }

    // Cuts before and behind each hot key, unless the keys on that side have too little load for a shard.
    hot.sort_unstable();
    let mut cuts = Vec::new();
    let mut gap_start = Some(sketch.range().start());
    for key in hot {
        let before = gap(sketch, gap_start, key.predecessor(), request);
        let leaves_no_capacity = hot_key::leaves_no_capacity(sketch, key, request.demand);
        let needs_own_shard =
            |gap: &Gap| gap.load > 0.0 && leaves_no_capacity || !gap.is_negligible();
        if needs_own_shard(&before) {
            cuts.extend(before.cuts);
            cuts.push(key);
        }
        gap_start = key.successor();
        let after = gap(sketch, gap_start, Some(sketch.range().end()), request);
        if let Some(next) = gap_start.filter(|_| needs_own_shard(&after)) {
            cuts.push(next);
        }
    }
    let last = gap(sketch, gap_start, Some(sketch.range().end()), request);
    if !last.is_negligible() {
        cuts.extend(last.cuts);
    }

    let range = sketch.range();
    cuts.retain(|cut| *cut > range.start() && *cut <= range.end());
    cuts.sort_unstable();
    cuts.dedup();
    if cuts.len() >= request.parts_max as usize {
        return by_quantiles(sketch, request);
    }
    cuts
}

/// Split points for parts of equal load. A cut that would only add an idle shard, as beside a heavy key, is left out.
fn by_quantiles(sketch: &LoadSketch, request: &SplitRequest) -> Vec<HashKey> {
    let mut cuts = sketch.cuts(request.parts(request.demand).max(2));
    let mut below = 0.0;
    cuts.retain(|cut| {
        let rank = sketch.rank(*cut).estimate;
        let is_useful = (rank - below).min(1.0 - rank) * request.demand >= NEGLIGIBLE;
        if is_useful {
            below = rank;
        }
        is_useful
    });
    cuts
}

/// The keys between two hot keys.
struct Gap {
    /// As a fraction of the shard's limit.
    load: f64,
    cuts: Vec<HashKey>,
}

impl Gap {
    fn is_negligible(&self) -> bool {
        self.load < NEGLIGIBLE
    }
}

/// The load and the split points of the keys from `start` to `end`. Without one of the two, the gap is empty.
fn gap(
    sketch: &LoadSketch,
    start: Option<HashKey>,
    end: Option<HashKey>,
    request: &SplitRequest,
) -> Gap {
    let Some(range) = start
        .zip(end)
        .and_then(|(start, end)| HashKeyRange::new(start, end).ok())
    else {
        return Gap {
            load: 0.0,
            cuts: Vec::new(),
        };
    };
    let low = sketch.rank(range.start()).estimate;
    let high = match range.end().successor() {
        Some(next) => sketch.rank(next).estimate,
        None => 1.0,
    };
    let load = (high - low).max(0.0) * request.demand;
    let parts = request.parts(load);
    let fractions = (1..parts).map(|part| low + (high - low) * f64::from(part) / f64::from(parts));
    let cuts = sketch.cuts_at(fractions).into_iter();
    Gap {
        load,
        cuts: cuts
            .filter(|cut| *cut > range.start() && range.contains(*cut))
            .collect(),
    }
}

/// Even split points, for an unknown load distribution.
fn without_sketch(range: HashKeyRange, request: &SplitRequest) -> Vec<HashKey> {
    if range.span() < UNKNOWN_LOAD_SPAN_MIN {
        return Vec::new();
    }
    evenly(
        range,
        request.parts(request.demand).max(2).min(request.parts_max),
    )
}

/// Split points for parts of the same width.
pub(crate) fn evenly(range: HashKeyRange, parts: u32) -> Vec<HashKey> {
    let ranges = std::num::NonZeroU32::new(parts).and_then(|parts| range.even_split(parts));
    ranges
        .into_iter()
        .flatten()
        .skip(1)
        .map(HashKeyRange::start)
        .collect()
}
