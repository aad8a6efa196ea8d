//! The settings of a stream that the Kinesis API lacks. The catalog stores them in [`Stream::manifest_settings`].

use anabranch_crds::data_stream::{Autoscaling, Durability, RecordFormat, ShardLimits, SizeLimit};
use anabranch_crds::{DataStream, DesiredStream, quantity};
use anabranch_domain::catalog::Stream;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The names of the fields are stored, and never change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StreamSettings {
    pub autoscaling: Option<Autoscaling>,
    pub is_autoscaling_paused: bool,
    pub shard_limits: ShardLimits,
    pub durability: Durability,
    pub local_retention_secs: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size_limit: Option<SizeLimit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<RecordFormat>,
    /// Whether a manifest has set `deletionPolicy: Retain` on a single server. A cluster has that in the stream's placement.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_retained: bool,
}

impl StreamSettings {
    pub fn desired(desired: &DesiredStream) -> Self {
        Self {
            autoscaling: desired.autoscaling.clone(),
            is_autoscaling_paused: desired.is_autoscaling_paused,
            shard_limits: desired.shard_limits,
            durability: desired.durability,
            local_retention_secs: desired.local_retention.map(|it| it.as_secs()),
            size_limit: desired.size_limit,
            format: desired.format.clone(),
            is_retained: false,
        }
    }

    /// The settings of `object`, even if another field of its spec is invalid.
    pub fn of_object(object: &DataStream) -> Self {
        let spec = &object.spec;
        let local_retention = spec.local_retention.as_deref().and_then(quantity::duration);
        Self {
            autoscaling: spec.autoscaling.clone(),
            is_autoscaling_paused: object.is_autoscaling_paused(),
            shard_limits: spec.shard_limits,
            durability: spec.durability,
            local_retention_secs: local_retention.map(|it| it.as_secs()),
            size_limit: spec.size_limit(),
            format: spec.format.clone(),
            is_retained: false,
        }
    }

    /// The defaults if this release cannot read the stored settings.
    pub fn stored(stream: &Stream) -> Self {
        Self::decode(stream.manifest_settings.as_ref())
    }

    /// Like [`Self::stored`], but decodes no other setting.
    pub fn size_limit_of(stream: &Stream) -> Option<SizeLimit> {
        SizeLimit::deserialize(stream.manifest_settings.as_ref()?.get("sizeLimit")?).ok()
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

    /// Whether the number of shards is within the bounds of the autoscaler, as the API server requires of `spec.shards`.
    pub fn allows_shards(&self, shards: u32) -> bool {
        self.autoscaling
            .as_ref()
            .is_none_or(|bounds| (bounds.min_shards..=bounds.max_shards).contains(&shards))
    }

    /// A field of the spec in which `wanted` differs, and which no permission of the Kinesis API allows to change.
    pub(super) fn privileged_change(&self, wanted: &Self) -> Option<&'static str> {
        let Self {
            // The permission for `UpdateShardCount` is enough for these two.
            autoscaling: _,
            is_autoscaling_paused: _,
            // `DeleteStream` ignores the policy, so lifting it allows nothing new.
            is_retained: _,
            // A size needs the permissions for the retention.
            size_limit: _,
            shard_limits,
            durability,
            local_retention_secs,
            ref format,
        } = *self;
        let changed = [
            (shard_limits != wanted.shard_limits).then_some("shardLimits"),
            (durability != wanted.durability).then_some("durability"),
            (local_retention_secs != wanted.local_retention_secs).then_some("localRetention"),
            // A format makes the server read Secrets, and connect to a registry.
            (*format != wanted.format).then_some("format"),
        ];
        changed.into_iter().flatten().next()
    }
}

/// A size in the largest unit that divides it.
pub fn size(bytes: u64) -> String {
    let binary = [("Ti", 1 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20)];
    let decimal = [
        ("TB", 10_u64.pow(12)),
        ("GB", 10_u64.pow(9)),
        ("MB", 10_u64.pow(6)),
    ];
    let mut units = binary
        .into_iter()
        .chain(decimal)
        .chain([("Ki", 1 << 10), ("kB", 1_000)]);
    let (unit, factor) = units
        .find(|it| bytes.is_multiple_of(it.1))
        .unwrap_or(("", 1));
    format!("{}{unit}", bytes / factor)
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
