//! Encodes the points of one process. Most shards of a long history are closed, and the same in each point.
//!
//! The JSON of a point is compressed as two zstd frames, which a reader sees as one text. The first has those shards, and is reused.

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_domain::backup::Point;
use anabranch_domain::tiering::ShardEnd;
use anabranch_domain::{ShardUid, Timestamp};
use bytes::Bytes;
use serde_json::json;

use crate::objects::{compress, point_name, with_header};

#[derive(Debug, Default)]
pub(crate) struct PointEncoder {
    /// The last point, and its first frame.
    last: Option<(Arc<Point>, Bytes)>,
}

/// Closed, and expiry has not reached it.
fn is_constant(span: &ShardEnd) -> bool {
    span.is_closed && span.start_index == 0 && span.expired_before == Timestamp::EPOCH
}

fn constant(point: &Point) -> impl Iterator<Item = (&ShardUid, &ShardEnd)> {
    point.shards.iter().filter(|(_, span)| is_constant(span))
}

/// The members of a JSON object, without its braces.
fn members(object: &impl serde::Serialize) -> String {
    let text = serde_json::to_string(object).expect("only text keys");
    text[1..text.len() - 1].to_owned()
}

impl PointEncoder {
    pub(crate) fn encode(&mut self, point: &Arc<Point>) -> Bytes {
        let same = (self.last.take()).filter(|(last, _)| constant(last).eq(constant(point)));
        let first = same.map_or_else(|| first_frame(point), |(_, frame)| frame);
        let body = [&first[..], &second_frame(point)].concat();
        self.last = Some((Arc::clone(point), first));
        with_header(&point_name(point.name), &body)
    }
}

fn first_frame(point: &Point) -> Bytes {
    let shards = members(&constant(point).collect::<BTreeMap<_, _>>());
    compress(format!(r#"{{"shards":{{{shards}"#).as_bytes()).into()
}

fn second_frame(point: &Point) -> Vec<u8> {
    let others = point.shards.iter().filter(|(_, span)| !is_constant(span));
    let others: BTreeMap<_, _> = others.collect();
    let has_both = !others.is_empty() && others.len() < point.shards.len();
    let mut fields = json!(Point {
        catalog: point.catalog.clone(),
        shards: BTreeMap::new(),
        behind: point.behind.clone(),
        ..*point
    });
    (fields.as_object_mut()).map(|it| it.remove("shards"));
    let (comma, shards, fields) = (
        if has_both { "," } else { "" },
        members(&others),
        members(&fields),
    );
    compress(format!("{comma}{shards}}},{fields}}}").as_bytes())
}

#[cfg(test)]
mod tests {
    use anabranch_domain::backup::PointName;

    use super::*;
    use crate::Claim;
    use crate::objects::decode;

    #[test]
    fn each_point_is_read_back_and_unchanged_closed_shards_are_compressed_once() {
        let span = |is_closed, start_index| ShardEnd {
            is_closed,
            start_index,
            end_index: 9,
            ..ShardEnd::default()
        };
        let (open, closed, expiring) = (span(false, 0), span(true, 0), span(true, 3));
        let cases = [
            (vec![], false),
            (vec![&open], true),
            (vec![&closed], false),
            (vec![&closed, &open], true),
            (vec![&closed, &expiring, &open], true),
            (vec![&closed, &expiring, &closed], false),
            (vec![&expiring, &expiring, &closed], false),
        ];
        let (mut encoder, mut frame) = (PointEncoder::default(), Bytes::new());
        for (round, (spans, is_reused)) in (1..).zip(cases) {
            let (claim, time) = (Claim::first(1), Timestamp::from_secs(round));
            let point = Arc::new(Point {
                name: PointName { claim, round, time },
                catalog: "catalogs/x".to_owned(),
                shards: ((0..)
                    .map(ShardUid::from_bits)
                    .zip(spans.into_iter().cloned()))
                .collect(),
                behind: [ShardUid::from_bits(0)].into(),
                complete_at: Some(time),
                earliest: Some(time),
            });
            let bytes = encoder.encode(&point);
            assert_eq!(
                decode::<Point>(&point_name(point.name), &bytes).unwrap(),
                *point
            );
            let used = encoder.last.clone().unwrap().1;
            assert_eq!(used.as_ptr() == frame.as_ptr(), is_reused, "{round}");
            frame = used;
        }
    }
}
