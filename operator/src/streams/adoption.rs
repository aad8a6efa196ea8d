//! Decides whether a stream can adopt the retained records of a deleted stream. It does no I/O.

use anabranch_catalog_kube::RetainedShard;
use anabranch_crds::labels;

/// Whether the log of a retained shard exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LogPresence {
    Present,
    /// The pod answers, and has no such log.
    Missing,
    /// The pod does not answer.
    Unknown,
}

/// A retained shard, and what its pods have answered about its log.
pub(super) struct CheckedShard {
    pub(super) retained: RetainedShard,
    pub(super) log: LogPresence,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Adoption {
    /// The stream can adopt the shards.
    Ready,
    /// Some pods have not answered yet. The text is for the status.
    Waiting(String),
    /// The shards do not match the stream. The text says what to do.
    Refused(String),
}

/// Checks the retained shards for the `DataStream` object `object`, which describes the stream `stream`. They may be in
/// any pool.
pub(super) fn check_adoption(object: &str, stream: &str, retained: &[CheckedShard]) -> Adoption {
    let Some(first) = retained.first() else {
        return Adoption::Ready;
    };

    let discard = format!(
        "or discard the records: kubectl delete shards -l {}={}",
        labels::STREAM,
        first.retained.object
    );
    for CheckedShard {
        retained: shard, ..
    } in retained
    {
        let problem = if shard.object != object {
            format!(
                "the records of stream {stream} belong to a deleted DataStream with the name {}: use that name",
                shard.object
            )
        } else if shard.stream.as_str() != stream {
            format!(
                "the records of a deleted DataStream with this name belong to stream {}: set streamName to {}",
                shard.stream, shard.stream
            )
        } else {
            continue;
        };
        return Adoption::Refused(format!("{problem}, {discard}"));
    }

    let missing: Vec<_> = describe_shards(retained, LogPresence::Missing);
    if !missing.is_empty() {
        return Adoption::Refused(format!(
            "records of the deleted stream are missing on the volumes of their pods: {}. Restore the volumes, {discard}",
            missing.join(", ")
        ));
    }

    let unknown = describe_shards(retained, LogPresence::Unknown);
    if unknown.is_empty() {
        Adoption::Ready
    } else {
        Adoption::Waiting(format!(
            "adopting the records of the deleted stream: waiting for the pods of {}. Let them start, {discard}",
            unknown.join(", ")
        ))
    }
}

/// The ID, hash key range and first pod of each shard whose log has this `presence`.
fn describe_shards(retained: &[CheckedShard], presence: LogPresence) -> Vec<String> {
    let matching = retained.iter().filter(|checked| checked.log == presence);
    matching
        .map(|checked| {
            let shard = &checked.retained.shard;
            let pod = shard.replicas.first().map_or("no pod", |pod| pod.as_str());
            format!(
                "{} ({}…{}, {pod})",
                shard.id,
                shard.range.start(),
                shard.range.end()
            )
        })
        .collect()
}

/// Text of the event after an adoption.
pub(super) fn adoption_message(retained: &[CheckedShard]) -> String {
    let mut pods: Vec<_> = retained
        .iter()
        .flat_map(|checked| {
            checked
                .retained
                .shard
                .replicas
                .iter()
                .map(ToString::to_string)
        })
        .collect();
    pods.sort();
    pods.dedup();
    format!(
        "adopted {} shards of the deleted stream with their records, on {}",
        retained.len(),
        pods.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use anabranch_domain::catalog::{Shard, ShardStatus};
    use anabranch_domain::{HashKeyRange, ShardId, ShardUid, Timestamp};

    use super::*;

    fn retained(object: &str, stream: &str, presence: LogPresence) -> CheckedShard {
        let shard = Shard {
            id: ShardId::new(0).expect("small"),
            uid: ShardUid::from_bits(1),
            created: Timestamp::from_secs(1),
            opened_at: None,
            range: HashKeyRange::ALL,
            parent: None,
            adjacent_parent: None,
            status: ShardStatus::Open,
            epoch: 0,
            replicas: vec!["clicks-shards-0".parse().expect("a pod's name")],
            archive: None,
        };
        let retained = RetainedShard {
            object: object.to_owned(),
            stream: stream.parse().expect("a name"),
            shard,
        };
        CheckedShard {
            retained,
            log: presence,
        }
    }

    #[test]
    fn only_matching_records_are_adopted() {
        for (object, stream, presence, expected) in [
            ("clicks", "clicks", LogPresence::Present, None),
            (
                "clicks",
                "clicks",
                LogPresence::Unknown,
                Some("waiting for the pods of shardId-000000000000"),
            ),
            (
                "clicks",
                "clicks",
                LogPresence::Missing,
                Some("missing on the volumes of their pods"),
            ),
            (
                "old",
                "clicks",
                LogPresence::Present,
                Some("a deleted DataStream with the name old: use that name"),
            ),
            (
                "clicks",
                "Clicks",
                LogPresence::Present,
                Some("set streamName to Clicks"),
            ),
        ] {
            let shards = [retained(object, stream, presence)];
            match (check_adoption("clicks", "clicks", &shards), expected) {
                (Adoption::Ready, None) => {}
                (Adoption::Waiting(text) | Adoption::Refused(text), Some(expected)) => {
                    assert!(text.contains(expected), "{text}");
                }
                (adoption, expected) => panic!("{adoption:?} instead of {expected:?}"),
            }
        }
        let other = [retained("old", "clicks", LogPresence::Present)];
        let Adoption::Refused(text) = check_adoption("clicks", "clicks", &other) else {
            panic!("another name does not fit");
        };
        assert!(text.contains("kubectl delete shards -l"));
    }
}
