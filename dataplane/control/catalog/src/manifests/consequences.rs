//! Tells the author of a manifest what its changes take away, and which of its values are not applied. Pure.

use anabranch_crds::data_stream::Durability;
use anabranch_crds::{DesiredStream, refusal};
use anabranch_domain::catalog::{Change, Stream};
use anabranch_domain::quota::RETENTION_HOURS_MIN;

use super::plan::{keeps_longer_retention, keeps_other_shards, shard_count};
use super::settings::{StreamSettings, size};

/// Advice, if `change` would delete records or store them unencrypted merely because `desired` leaves out a field.
pub(super) fn omission(desired: &DesiredStream, change: &Change) -> Option<&'static str> {
    match change {
        Change::DecreaseRetention(_) if !desired.states_retention => {
            Some(refusal::RETENTION_IS_MISSING)
        }
        Change::StopStreamEncryption(_) if !desired.states_encryption => Some(
            "spec.encryption is missing, but the stream is encrypted: write its key, or `encryption: null` to stop encrypting",
        ),
        _ => None,
    }
}

/// What `change` takes away from `stream`, or from one of its queues or consumers.
pub(super) fn loss(change: &Change, stream: &Stream) -> Option<String> {
    match change {
        Change::DecreaseRetention(decrease) => Some(format!(
            "The shorter retention deletes the records that are older than {} hour{}. They were kept for {} hours.",
            decrease.hours, if decrease.hours == 1 { "" } else { "s" }, stream.retention_hours
        )),
        Change::StopStreamEncryption(_) => Some("New records are stored unencrypted.".to_owned()),
        Change::DeleteResourcePolicy(_) => Some(
            "The manifest has no spec.resourcePolicy, so the policy is removed, with all that it allows and denies.".to_owned(),
        ),
        Change::SetManifestSettings(new) => {
            let before = StreamSettings::stored(stream);
            let after = StreamSettings::decode(new.settings.as_ref());
            let is_weaker = before.durability == Durability::Fsync && after.durability == Durability::Memory;
            let weaker = is_weaker.then(|| "With durability Memory, a power loss can delete the records of the last 200 ms.".to_owned());
            let limit = after.size_limit.filter(|it| it.drops_more_than(before.size_limit));
            let drops = limit.map(|it| format!("The oldest records are deleted whenever the stream has more than {}.", size(it.bytes)));
            drops.into_iter().chain(weaker).reduce(|first, second| format!("{first} {second}"))
        }
        _ => None,
    }
}

/// The values that `stream` keeps, although its unchanged manifest has others.
pub(super) fn kept_values(desired: &DesiredStream, stream: &Stream) -> Vec<String> {
    let note = |field: &str, value: &str, remedy: &str| {
        format!(
            "spec.{field} is as in the last manifest, so the stream keeps its {value}. To change that, {remedy}."
        )
    };
    let update = |flag: &str| format!("use `anabranch streams update {} --{flag}`", stream.name);
    let mut notes = Vec::new();
    if keeps_other_shards(desired, stream) {
        let count = format!("shard count of {}", shard_count(stream));
        notes.push(note("shards", &count, &update("shards")));
    }
    if keeps_longer_retention(desired, stream) {
        let hours = format!("{} hours", stream.retention_hours);
        // The command uses the Kinesis API, which has a higher minimum than a manifest.
        let remedy = if desired.retention_hours < RETENTION_HOURS_MIN {
            format!("apply the manifest once with {hours}, and then as it is")
        } else {
            update("retention")
        };
        notes.push(note("retention", &hours, &remedy));
    }
    notes
}
