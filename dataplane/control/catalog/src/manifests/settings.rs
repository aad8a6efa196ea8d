//! The settings of a stream that the Kinesis API lacks. The catalog stores them in [`Stream::manifest_settings`].

use std::time::Duration;

use anabranch_crds::DesiredStream;
use anabranch_crds::data_stream::{Autoscaling, Durability, ShardLimits};
use anabranch_domain::catalog::Stream;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The names of the fields are stored, and never change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StreamSettings {
    pub autoscaling: Option<Autoscaling>,
    pub is_autoscaling_paused: bool,
    pub shard_limits: ShardLimits,
    pub durability: Durability,
    pub local_retention_secs: Option<u64>,
}

impl StreamSettings {
    pub fn desired(desired: &DesiredStream) -> Self {
        Self {
            autoscaling: desired.autoscaling.clone(),
            is_autoscaling_paused: desired.is_autoscaling_paused,
            shard_limits: desired.shard_limits,
            durability: desired.durability,
            local_retention_secs: desired.local_retention.map(|it| it.as_secs()),
        }
    }

    /// The defaults if this release cannot read the stored settings.
    pub fn stored(stream: &Stream) -> Self {
        Self::decode(stream.manifest_settings.as_ref())
    }

    pub fn decode(stored: Option<&Value>) -> Self {
        stored
            .and_then(|settings| Self::deserialize(settings).ok())
            .unwrap_or_default()
    }

    /// `None` for the defaults.
    pub fn encode(&self) -> Option<Value> {
        (*self != Self::default()).then(|| json!(self))
    }

    pub fn local_retention(&self) -> Option<Duration> {
        self.local_retention_secs.map(Duration::from_secs)
    }

    /// Whether the number of shards is within the bounds of the autoscaler, as the API server requires of `spec.shards`.
    pub fn allows_shards(&self, shards: u32) -> bool {
        self.autoscaling
            .as_ref()
            .is_none_or(|bounds| (bounds.min_shards..=bounds.max_shards).contains(&shards))
    }

    /// The fields of `DataStream.spec` that differ from their defaults.
    pub fn spec_fields(&self) -> Map<String, Value> {
        let has_own_limits = self.shard_limits != ShardLimits::default();
        let has_own_durability = self.durability != Durability::default();
        let local_retention = self.local_retention_secs.map(duration);
        [
            ("autoscaling", self.autoscaling.as_ref().map(|it| json!(it))),
            (
                "shardLimits",
                has_own_limits.then(|| json!(self.shard_limits)),
            ),
            (
                "durability",
                has_own_durability.then(|| json!(self.durability)),
            ),
            ("localRetention", local_retention.map(Value::from)),
        ]
        .into_iter()
        .filter_map(|(field, value)| Some((field.to_owned(), value?)))
        .collect()
    }
}

/// A duration in the largest unit that divides it.
pub(super) fn duration(secs: u64) -> String {
    match secs {
        0 => "0s".to_owned(),
        _ if secs.is_multiple_of(86_400) => format!("{}d", secs / 86_400),
        _ if secs.is_multiple_of(3600) => format!("{}h", secs / 3600),
        _ if secs.is_multiple_of(60) => format!("{}m", secs / 60),
        _ => format!("{secs}s"),
    }
}
