//! Converts the messages of `backup.proto`.

use anabranch_domain::backup::{BackedUp, Loss, TailError, TailReport, TailRequest};
use anabranch_domain::tiering::{NewKeys, Rewind, ShardEnd};
use anabranch_domain::{ShardId, Timestamp};

use crate::messages::{Malformed, uid_from};
use crate::proto as pb;

pub fn end_to(end: &ShardEnd) -> pb::ShardEnd {
    pb::ShardEnd {
        start_index: end.start_index,
        start_ordinal: end.start_ordinal,
        expired_before_ms: end.expired_before.as_millis(),
        end_index: end.end_index,
        next_ordinal: end.next_ordinal,
        last_arrival_ms: end.last_arrival.as_millis(),
        is_closed: end.is_closed,
        epoch: end.epoch,
        children: end.children.iter().map(|child| child.index()).collect(),
        last_checksum: end.last_checksum,
        has_diverged: end.has_diverged,
        rewind: (end.rewind).map(|Rewind { round, start_index }| pb::Rewind { round, start_index }),
        new_key_fingerprints: end.new_keys.fingerprints.iter().cloned().collect(),
        are_new_keys_complete: !end.new_keys.is_incomplete,
    }
}

pub fn end_from(end: Option<pb::ShardEnd>) -> Result<ShardEnd, Malformed> {
    let end = end.ok_or(Malformed("end"))?;
    let children: Result<_, _> = end.children.into_iter().map(ShardId::new).collect();
    Ok(ShardEnd {
        start_index: end.start_index,
        start_ordinal: end.start_ordinal,
        expired_before: Timestamp::from_millis(end.expired_before_ms),
        end_index: end.end_index,
        next_ordinal: end.next_ordinal,
        last_arrival: Timestamp::from_millis(end.last_arrival_ms),
        is_closed: end.is_closed,
        epoch: end.epoch,
        children: children.map_err(|_| Malformed("end.children"))?,
        last_checksum: end.last_checksum,
        has_diverged: end.has_diverged,
        rewind: (end.rewind).map(|pb::Rewind { round, start_index }| Rewind { round, start_index }),
        new_keys: NewKeys {
            fingerprints: end.new_key_fingerprints.into_iter().collect(),
            is_incomplete: !end.are_new_keys_complete,
        },
    })
}

pub fn request_to(request: &TailRequest) -> pb::UploadTailRequest {
    let shards = request.shards.iter().map(|shard| pb::BackedUp {
        uid: shard.uid.to_bytes().to_vec().into(),
        span: Some(end_to(&shard.span)),
        is_internal: shard.is_internal,
        is_loss_accepted: shard.is_loss_accepted,
        resend_from: shard.resend_from,
        may_need_keys: shard.may_need_keys,
    });
    pb::UploadTailRequest {
        generation: request.generation,
        round: request.round,
        shards: shards.collect(),
    }
}

pub fn request_from(request: &pb::UploadTailRequest) -> Result<TailRequest, Malformed> {
    let shards = request.shards.iter().map(|shard| {
        Ok(BackedUp {
            uid: uid_from(&shard.uid)?,
            span: end_from(shard.span.clone())?,
            is_internal: shard.is_internal,
            is_loss_accepted: shard.is_loss_accepted,
            resend_from: shard.resend_from,
            may_need_keys: shard.may_need_keys,
        })
    });
    Ok(TailRequest {
        generation: request.generation,
        round: request.round,
        shards: shards.collect::<Result<_, Malformed>>()?,
    })
}

pub fn report_to(report: TailReport) -> pb::UploadTailResponse {
    let shards = report.into_iter().map(|(uid, result)| {
        let end = result.as_ref().ok().map(end_to);
        let error = result.err().unwrap_or_default();
        let loss = match error.loss {
            None => pb::Loss::None,
            Some(Loss::Broken) => pb::Loss::Broken,
            Some(Loss::NotAccepted) => pb::Loss::NotAccepted,
        };
        pb::UploadedShard {
            uid: uid.to_bytes().to_vec().into(),
            end,
            error: error.message,
            loss: loss.into(),
        }
    });
    pb::UploadTailResponse {
        shards: shards.collect(),
    }
}

pub fn report_from(response: pb::UploadTailResponse) -> Result<TailReport, Malformed> {
    let shards = response.shards.into_iter().map(|shard| {
        let loss = match shard.loss() {
            pb::Loss::None => None,
            pb::Loss::Broken => Some(Loss::Broken),
            pb::Loss::NotAccepted => Some(Loss::NotAccepted),
        };
        let end = match shard.end {
            Some(end) => Ok(end_from(Some(end))?),
            None => Err(TailError {
                message: shard.error,
                loss,
            }),
        };
        Ok((uid_from(&shard.uid)?, end))
    });
    shards.collect()
}

#[cfg(test)]
mod tests {
    use anabranch_domain::ShardUid;

    use super::*;

    #[test]
    fn a_report_keeps_the_new_keys_and_the_kind_of_each_error() {
        let new_keys = NewKeys {
            fingerprints: ["ab".to_owned()].into(),
            is_incomplete: true,
        };
        let results = [
            Ok(ShardEnd {
                new_keys,
                ..ShardEnd::default()
            }),
            Err("it does not lead".to_owned().into()),
            Err(Loss::Broken.into()),
            Err(Loss::NotAccepted.into()),
        ];
        let report: TailReport = (1..).map(ShardUid::from_bits).zip(results).collect();
        assert_eq!(report_from(report_to(report.clone())).ok(), Some(report));
    }
}
