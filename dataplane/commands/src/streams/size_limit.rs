//! The flags for the maximum size of a stream. They change its manifest, because the Kinesis API has no such setting.

use anabranch_catalog::manifests::api::{ApplyManifestsInput, Kind};
use anabranch_catalog::manifests::{SizeLimit, size_text};
use anabranch_client::Kinesis;
use anabranch_client::command::{Failure, OutputArgs, parse_bytes};
use anabranch_crds::DataStreamSpec;
use anabranch_crds::data_stream::WhenFull;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::confirmation::Confirmation;
use crate::objects;

#[derive(Debug, Args)]
pub(super) struct SizeLimitArgs {
    /// Maximum size of all records, counted once, such as 50GiB. Not for AWS
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub max_size: Option<u64>,
    /// At the maximum size, throttle puts or delete the oldest records [default: reject, or the current setting]
    #[arg(long, value_name = "reject|drop-oldest", hide_possible_values = true)]
    pub when_full: Option<Policy>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Policy {
    Reject,
    DropOldest,
}

fn parse_size(text: &str) -> Result<u64, String> {
    let bytes = Some(parse_bytes(text).map_err(|error| error.to_string())?)
        .filter(|bytes| *bytes >= 1 << 20);
    bytes.ok_or_else(|| "use at least 1MiB".to_owned())
}

impl SizeLimitArgs {
    pub(super) const fn is_set(&self) -> bool {
        self.max_size.is_some() || self.when_full.is_some()
    }

    /// The limit with these flags. `None` without any flag.
    pub(super) fn over(&self, current: Option<SizeLimit>) -> Result<Option<SizeLimit>, Failure> {
        if !self.is_set() {
            return Ok(None);
        }
        let bytes = self.max_size.or(current.map(|it| it.bytes));
        Ok(Some(SizeLimit {
            bytes: bytes.ok_or_else(|| Failure::usage("--when-full needs --max-size"))?,
            when_full: match self.when_full {
                Some(Policy::Reject) => WhenFull::Reject,
                Some(Policy::DropOldest) => WhenFull::DropOldest,
                None => current.map(|it| it.when_full).unwrap_or_default(),
            },
        }))
    }
}

/// The limit in the manifest of a stream.
pub(crate) fn limit_of(manifest: &Value) -> Option<SizeLimit> {
    let spec = serde_json::from_value::<DataStreamSpec>(manifest["spec"].clone());
    spec.ok()?.size_limit()
}

/// Asks if the limit `after` can delete records that the limit `before` keeps.
pub(crate) fn confirm(
    stream: &str,
    before: Option<SizeLimit>,
    after: Option<SizeLimit>,
    confirmation: &Confirmation,
) -> Result<(), Failure> {
    let Some(limit) = after.filter(|it| it.drops_more_than(before)) else {
        return Ok(());
    };
    let size = size_text(limit.bytes);
    confirmation.require(&format!(
        "delete the oldest records of {stream} whenever it has more than {size}, for good?"
    ))
}

/// Sets the limit of `flags`, or removes the limit if there is no flag. A new stream needs no `confirmation`.
pub(super) async fn set(
    kinesis: &Kinesis,
    name: &str,
    flags: &SizeLimitArgs,
    confirmation: Option<&Confirmation>,
    output: &OutputArgs,
) -> Result<(), Failure> {
    let mut manifest = objects::manifest_of(kinesis, Kind::DataStream, name).await?;
    let current = limit_of(&manifest);
    let limit = flags.over(current)?;
    if let Some(confirmation) = confirmation {
        confirm(name, current, limit, confirmation)?;
    }
    let mut spec = manifest["spec"].as_object().cloned().unwrap_or_default();
    // Without `shards`, the stream keeps its shards, also if they have changed meanwhile.
    spec.retain(|field, _| !["shards", "maxSize", "whenFull"].contains(&field.as_str()));
    if let Some(limit) = limit {
        spec.insert("maxSize".to_owned(), json!(size_text(limit.bytes)));
        spec.insert("whenFull".to_owned(), json!(limit.when_full));
    }
    manifest["spec"] = Value::Object(spec);
    let input = ApplyManifestsInput {
        manifests: vec![manifest],
        ..ApplyManifestsInput::default()
    };
    objects::apply(kinesis, &input).await?;
    output.print_status(&format!("maximum size of {name}: {}", describe(limit)));
    Ok(())
}

pub(super) fn describe(limit: Option<SizeLimit>) -> String {
    let Some(SizeLimit { bytes, when_full }) = limit else {
        return "none".to_owned();
    };
    let effect = match when_full {
        WhenFull::Reject => "puts are throttled",
        WhenFull::DropOldest => "the oldest records are dropped",
    };
    format!("{}, then {effect}", size_text(bytes))
}
