//! The entries in which a pipe stores its progress. `docs/internals/formats.md` lists them.

use std::collections::BTreeMap;
use std::ops::Range;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::PipeSource;
use anabranch_domain::ShardId;
pub(crate) use anabranch_pipe_api::dead_letters::{ReplayOrder, ReplayResult};
use anabranch_pipe_api::pipe_state::{PIPE_POSITIONS, PipeCounts, PipeLease, RecordId};
use anabranch_pipes_records::{Checkpoint, Origin, PlannedFiles};
use anabranch_wire::Text;
use anabranch_wire::lease::Lease as ShardPosition;
use anabranch_wire::shapes::StreamDescriptionSummary;
use anabranch_wire::versioned_json::{Unreadable, decode};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::model::health::PipePhase;

/// The checkpoint of a shard before its first record, if the pipe starts at the oldest record.
pub(crate) const TRIM_HORIZON: &str = "TRIM_HORIZON";
/// The checkpoint of a shard before its first record, for every other start.
pub(crate) const AT_TIMESTAMP: &str = "AT_TIMESTAMP";

/// How far a shard is processed. A release that knows only `position` sends some records again, and loses none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPosition {
    #[serde(flatten)]
    pub position: ShardPosition,
    /// The marks of each lane. The list is empty if no lane is ahead of the position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lanes: Vec<LaneMarks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<Confirmed>,
    /// The batches behind `confirmed` that were sent, unless the ordinals give their size. The target has at most one of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<UnconfirmedBatch>,
    /// Whether the batches behind `confirmed` have one record for each ordinal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_by_ordinals: bool,
    /// The ordinals behind the position that are counted as expired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expired: Vec<Range<u64>>,
    /// The last record of a shard that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_record: Option<Checkpoint>,
}

/// A batch whose records are not counted yet. They are delivered if the checkpoint in the target is `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnconfirmedBatch {
    pub end: Checkpoint,
    pub records: u64,
}

/// How far one lane is beyond the position of its shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LaneMarks {
    /// The lane has finished its records up to here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done: Option<Checkpoint>,
    /// The end of the batch that the target may have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sending: Option<Checkpoint>,
}

/// The last checkpoint that the target has stored itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Confirmed {
    pub at: Checkpoint,
    /// A checksum of the target's address.
    pub target: u32,
}

impl Confirmed {
    /// Whether the target with this address and checkpoint has lost what it confirmed. Another database starts where the pipe is.
    pub(crate) fn is_lost(&self, checkpoint: Option<&Checkpoint>, target: u32) -> bool {
        checkpoint.map_or(self.target == target, |checkpoint| *checkpoint < self.at)
    }
}

impl StoredPosition {
    pub(crate) fn decode(key: &str, stored: &Value) -> Result<Self, Unreadable> {
        let entry: Self = decode(key, stored)?;
        let checkpoint = entry.position.checkpoint.as_str();
        let is_word = [TRIM_HORIZON, AT_TIMESTAMP, ShardPosition::SHARD_END].contains(&checkpoint);
        if !is_word && entry.sequence_number().is_none() {
            let detail = format!("{checkpoint:?} is not a sequence number");
            return Err(Unreadable::content(key, &detail));
        }
        if !names_stream_and_shard(&entry.position.key) {
            return Err(Unreadable::content(key, &"it names no stream and shard"));
        }
        Ok(entry)
    }

    pub(crate) fn sequence_number(&self) -> Option<Text> {
        let checkpoint: Checkpoint = self.position.checkpoint.parse().ok()?;
        checkpoint
            .within
            .is_none()
            .then_some(checkpoint.sequence_number)
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.position.checkpoint == ShardPosition::SHARD_END
    }

    /// Whether the two differ at most in who wrote them.
    pub(crate) fn has_same_progress(&self, other: &Self) -> bool {
        self.position.checkpoint == other.position.checkpoint
            && self.lanes == other.lanes
            && self.confirmed == other.confirmed
            && self.unconfirmed == other.unconfirmed
    }
}

/// Whether a lease key ends with `STREAM:CREATION_TIME:SHARD`.
fn names_stream_and_shard(key: &str) -> bool {
    let mut parts = key.rsplit(':');
    let has_shard = parts
        .next()
        .is_some_and(|shard| shard.parse::<ShardId>().is_ok());
    has_shard && parts.nth(1).is_some()
}

/// Which records are in the files that are being written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(crate) struct Plan {
    /// Part of the name of each file.
    pub name: String,
    /// The last record of each shard.
    #[serde(alias = "endsInside")]
    pub ends: BTreeMap<String, Checkpoint>,
    /// How the paths follow from the records. `None` in an unversioned plan: see [`Origin::ResumedUnversioned`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paths: Option<u32>,
    /// How many user records the files have. `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<usize>,
    /// See [`anabranch_pipes_records::Batch::layouts`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub layouts: Vec<Value>,
}

/// A plan with an end inside a record has the member `endsInside` in place of `ends`.
impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut stored =
            Self::serialize(self, serde_json::value::Serializer).map_err(S::Error::custom)?;
        if self.ends.values().any(|end| end.within.is_some())
            && let Some(ends) = stored
                .as_object_mut()
                .and_then(|members| members.remove("ends"))
        {
            stored["endsInside"] = ends;
        }
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer)
    }
}

impl Plan {
    pub(crate) const PATHS: u32 = 2;

    /// The files of the plan for the next worker, which has read `records` of the planned records again.
    pub(crate) fn files(&self, records: usize) -> PlannedFiles {
        let origin = match self.paths {
            Some(_) if self.records.is_some_and(|planned| planned <= records) => Origin::Resumed,
            Some(_) => Origin::ResumedInPart,
            None => Origin::ResumedUnversioned,
        };
        PlannedFiles {
            name: self.name.clone(),
            origin,
            layouts: self.layouts.clone(),
        }
    }
}

/// What a worker other than the owner does in its shards. The owner adds it to the health of the pipe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ShareReport {
    /// The epoch of the lease under which the worker runs.
    pub epoch: u64,
    /// The server hides the errors from those who may not read this stream.
    pub stream: String,
    pub phase: PipePhase,
    pub state: String,
    /// This member and the next are those of `PipeHealth`. A stored report may lack both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    pub last_error: Option<String>,
    pub blocked: Option<RecordId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_at: Option<RecordId>,
    pub unmapped: Option<String>,
    /// Records that the target has taken in the last minute.
    pub per_minute: Option<u64>,
    /// The average number of batches that wait for the function, in percent.
    pub batches_percent: u32,
    /// See `Load::fill_percent`.
    pub fill_percent: Option<usize>,
    /// See `LetterClock::written_until`. `None` before the first replay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub letters_until: Option<i64>,
}

/// The counts of a pipe, by the index of the share. A pipe on one worker has only the share 0.
pub(crate) type TotalsByShare = BTreeMap<usize, ShareTotals>;

/// What all workers that have run a share have done in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ShareTotals {
    pub records: PipeCounts,
    /// The records that replays have delivered. `records` lacks them, because a replay has a ledger of its own.
    #[serde(default)]
    pub replayed: u64,
    /// The number of dead letters, and the time of the last one in milliseconds since 1970.
    pub letters: u64,
    pub last_letter: i64,
    /// The discarded records that were put into ranges. The others were discarded without one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub remembered: u64,
    /// The ranges of discarded records that were added, and those that were removed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub added_ranges: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub removed_ranges: u64,
}

fn is_zero<T: Default + PartialEq>(count: &T) -> bool {
    *count == T::default()
}

impl ShareTotals {
    /// The records that were dead-lettered or discarded.
    pub(crate) fn rejected(&self) -> u64 {
        self.records.dead_lettered + self.records.discarded
    }

    /// Takes the higher of each count. `other` is about the same share, at an earlier or a later time.
    pub(crate) fn raise_to(&mut self, other: &Self) {
        let records = &mut self.records;
        records.delivered = records.delivered.max(other.records.delivered);
        records.filtered = records.filtered.max(other.records.filtered);
        records.dead_lettered = records.dead_lettered.max(other.records.dead_lettered);
        records.discarded = records.discarded.max(other.records.discarded);
        records.expired = records.expired.max(other.records.expired);
        self.replayed = self.replayed.max(other.replayed);
        self.letters = self.letters.max(other.letters);
        self.last_letter = self.last_letter.max(other.last_letter);
        self.remembered = self.remembered.max(other.remembered);
        self.added_ranges = self.added_ranges.max(other.added_ranges);
        self.removed_ranges = self.removed_ranges.max(other.removed_ranges);
    }
}

/// The object that a pipe's entries belong to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub uid: String,
    /// The epoch and the generation of the lease that was taken for the object.
    pub epoch: u64,
    pub generation: u64,
}

impl Identity {
    /// False if the lease was taken since without a new identity, maybe for another object. A move raises both numbers.
    pub(crate) fn belongs_to(&self, lease: &PipeLease) -> bool {
        lease.epoch.wrapping_sub(self.epoch) == lease.generation.wrapping_sub(self.generation)
    }
}

/// Creates the positions that a worker stores for the shards of one stream.
#[derive(Clone, Debug)]
pub(crate) struct PositionBuilder {
    pub pipe: String,
    pub worker: String,
    /// `account:stream:creation time in seconds`, which names no later stream.
    pub stream: String,
}

/// The value of [`PositionBuilder::stream`] for the source of a mirror. No local stream has `@` in its name, so no server takes the
/// mirror for a consumer of one. The creation time is in milliseconds.
pub(crate) fn source_key(source: &PipeSource, summary: &StreamDescriptionSummary) -> String {
    let account = source.arn.split(':').nth(4).unwrap_or_default();
    let created = summary.stream_creation_timestamp.as_millis();
    format!(
        "{account}:{}@{}:{created}",
        source.stream_name(),
        source.region()
    )
}

/// The key under which a pipe at the source of a mirror reads the shard of the mirror's position `key`.
pub(crate) fn key_at_source(key: &str) -> Option<String> {
    let (name, rest) = key.split_once('@')?;
    let [_region, created, shard] = rest.split(':').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some(format!(
        "{name}:{}:{shard}",
        created.parse::<i64>().ok()? / 1000
    ))
}

/// The value of [`PositionBuilder::stream`] for a local stream.
pub(crate) fn stream_key(name: &str, summary: &StreamDescriptionSummary) -> String {
    let account = summary.stream_arn.split(':').nth(4).unwrap_or_default();
    let created = summary.stream_creation_timestamp.as_millis() / 1000;
    format!("{account}:{name}:{created}")
}

/// The value of [`PositionBuilder::stream`] for the stream that `pipe` reads.
pub(crate) fn input_key(pipe: &DesiredPipe, summary: &StreamDescriptionSummary) -> String {
    match &pipe.source {
        Some(source) => source_key(source, summary),
        None => stream_key(&pipe.stream, summary),
    }
}

impl PositionBuilder {
    /// The lease key of a shard.
    pub(crate) fn key(&self, shard: &str) -> String {
        format!("{}:{shard}", self.stream)
    }

    pub(crate) fn entry_name(&self, shard: &str) -> String {
        format!("{PIPE_POSITIONS}{}/{}", self.pipe, self.key(shard))
    }

    pub(crate) fn position(&self, shard: &str, checkpoint: &str) -> ShardPosition {
        ShardPosition {
            application: self.pipe.clone(),
            key: self.key(shard),
            owner: Some(self.worker.clone()),
            checkpoint: checkpoint.to_owned(),
            renewal: checkpoint.to_owned(),
            is_fan_out: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use anabranch_pipe_api::pipe_state::{PipeOrigin, StoredPipeHealth};
    use anabranch_pipes_targets::ShardWindow;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;
    use crate::model::spread::Layout;

    /// These values are on disks: they never change.
    const LEASE: &str =
        r#"{"epoch":3,"from":"Latest","generation":1,"owner":"w","start":"2026-01-31T12:00:00Z"}"#;
    const POSITION: &str = r#"{"application":"p","checkpoint":"4959","is_fan_out":false,"key":"000000000000:orders:1766000000:shardId-000000000001","owner":"w","renewal":"4959"}"#;
    const POSITION_WITH_MARKS: &str = r#"{"application":"p","checkpoint":"4959","confirmed":{"at":"4960.2.0","target":7},"expired":[{"end":9,"start":5}],"is_fan_out":false,"key":"000000000000:orders:1766000000:shardId-000000000001","lanes":[{"done":"4960.2.0","sending":"4961"},{}],"owner":"w","renewal":"4959","unconfirmed":[{"end":"4961","records":2}]}"#;
    const PLAN: &str =
        r#"{"ends":{"shardId-000000000001":"4959"},"name":"20260131T120000Z-0000abcd"}"#;
    const PLAN_WITH_PATHS: &str = r#"{"ends":{"shardId-000000000001":"4959.2.0"},"name":"20260131T120000Z-0000abcd","paths":2,"records":7}"#;
    const PLAN_INSIDE: &str = r#"{"endsInside":{"shardId-000000000001":"4959.2.0"},"layouts":[{"prefix":""}],"name":"20260131T120000Z-0000abcd","paths":2,"records":7}"#;
    const WINDOW: &str = r#"{"position":"4959","start":1766000000000,"state":{"sum":3}}"#;
    const HEALTH: &str = r#"{"blocked":{"SequenceNumber":"4959","ShardId":"shardId-000000000001"},"isReady":false,"lastError":"e","rate":"1/s","state":"stuck","stream":"orders","target":"s3"}"#;
    const MIRROR_HEALTH: &str = r#"{"blocked":null,"isReady":true,"lastError":null,"mirror":{"copiedSince":0,"copiedUntil":1766000009000,"generation":1,"importableSince":null,"lostAt":null,"source":"arn:aws:kinesis:eu-central-1:123456789012:stream/orders","sourceCreated":1766000000000,"startedAt":1766000005000},"rate":null,"state":"running","stream":"orders","target":"stream"}"#;
    const LAYOUT: &str = r#"{"epoch":3,"generation":1,"manifest":7,"shares":[{"shards":[0,2],"worker":"w"},{"shards":[1],"worker":"x"}],"stream":"000000000000:orders:1766000000"}"#;
    const SHARE: &str = r#"{"batchesPercent":150,"blocked":null,"epoch":3,"fillPercent":null,"lastError":null,"perMinute":60,"phase":"Running","state":"running","stream":"orders","unmapped":null}"#;
    const TOTALS: &str = r#"{"lastLetter":7,"letters":1,"records":{"DeadLettered":3,"Delivered":5,"Discarded":0,"Expired":4,"Filtered":2},"replayed":1}"#;
    const ORIGIN: &str = r#"{"generation":1,"newest":"shardId-000000000001","ordinals":{"shardId-000000000001":7},"stream":"000000000000:orders:1766000000"}"#;
    const IDENTITY: &str = r#"{"epoch":3,"generation":1,"uid":"a/b"}"#;
    const REPLAY: &str = r#"{"attempt":0,"from":0,"id":7,"overwrites":false,"result":{"canContinue":false,"delivered":3,"error":null,"incomplete":0,"rejected":1,"wasInterrupted":false},"until":1766000000000}"#;

    fn parsed(text: &str) -> Value {
        serde_json::from_str(text).expect("JSON")
    }

    fn assert_versioned<T: DeserializeOwned + Serialize>(golden: &str) {
        let mut stored = parsed(golden);
        let read: T = decode("entry", &stored).expect("version 1");
        assert_eq!(json!(read).to_string(), golden);
        stored["added"] = json!([1]);
        stored["version"] = json!(1);
        assert!(decode::<T>("entry", &stored).is_ok(), "{stored}");
        stored["version"] = json!(2);
        let newer = Unreadable::Version {
            name: "entry".to_owned(),
            found: "2".to_owned(),
        };
        assert_eq!(decode::<T>("entry", &stored).err(), Some(newer));
        for other in [json!({}), json!([]), json!("text")] {
            assert!(decode::<T>("entry", &other).is_err(), "{other}");
        }
    }

    #[test]
    fn entries_have_golden_bytes_and_a_version() {
        assert_versioned::<PipeLease>(LEASE);
        assert_versioned::<StoredPosition>(POSITION);
        assert_versioned::<StoredPosition>(POSITION_WITH_MARKS);
        assert_versioned::<StoredPosition>(&POSITION.replace(
            r#""is_fan_out""#,
            r#""counts_by_ordinals":true,"is_fan_out""#,
        ));
        assert_versioned::<Plan>(PLAN);
        assert_versioned::<Plan>(PLAN_INSIDE);
        let ends = |golden| {
            decode::<Plan>("entry", &parsed(golden))
                .expect("version 1")
                .ends
        };
        assert_eq!(ends(PLAN_WITH_PATHS), ends(PLAN_INSIDE));
        assert_versioned::<ShardWindow>(WINDOW);
        assert_versioned::<StoredPipeHealth>(HEALTH);
        assert_versioned::<StoredPipeHealth>(MIRROR_HEALTH);
        assert_versioned::<ReplayOrder>(REPLAY);
        assert_versioned::<Layout>(LAYOUT);
        assert_versioned::<ShareReport>(SHARE);
        assert_versioned::<ShareReport>(
            &SHARE.replace(r#""perMinute""#, r#""lettersUntil":7,"perMinute""#),
        );
        assert_versioned::<ShareTotals>(TOTALS);
        assert_versioned::<PipeOrigin>(ORIGIN);
        assert_versioned::<Identity>(IDENTITY);
        let builder = PositionBuilder {
            pipe: "p".to_owned(),
            worker: "w".to_owned(),
            stream: "000000000000:orders:1766000000".to_owned(),
        };
        let position = builder.position("shardId-000000000001", "4959");
        assert_eq!(json!(position), parsed(POSITION));
        // As the server reads it.
        assert_eq!(decode("entry", &parsed(POSITION_WITH_MARKS)), Ok(position));
    }

    #[test]
    fn a_position_of_an_unknown_form_is_rejected() {
        let unknown = |golden: &str| parsed(&golden.replace("4959", "49:1"));
        let expected = Unreadable::content("entry", &"\"49:1\" is not a sequence number");
        assert!(StoredPosition::decode("entry", &parsed(POSITION)).is_ok());
        for error in [
            StoredPosition::decode("entry", &unknown(POSITION)).err(),
            decode::<Plan>("entry", &unknown(PLAN)).err(),
            decode::<ShardWindow>("entry", &unknown(WINDOW)).err(),
        ] {
            assert_eq!(error.as_ref(), Some(&expected));
        }
    }
}
