//! The shard-level metrics of enhanced monitoring.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A shard-level metric, in AWS's order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ShardLevelMetric {
    IncomingBytes,
    IncomingRecords,
    OutgoingBytes,
    OutgoingRecords,
    WriteProvisionedThroughputExceeded,
    ReadProvisionedThroughputExceeded,
    IteratorAgeMilliseconds,
}

/// The text is not the name of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("unknown shard-level metric")]
pub struct UnknownMetric;

impl ShardLevelMetric {
    /// All metrics; requests call them `ALL`.
    pub const EVERY: [Self; 7] = [
        Self::IncomingBytes,
        Self::IncomingRecords,
        Self::OutgoingBytes,
        Self::OutgoingRecords,
        Self::WriteProvisionedThroughputExceeded,
        Self::ReadProvisionedThroughputExceeded,
        Self::IteratorAgeMilliseconds,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::IncomingBytes => "IncomingBytes",
            Self::IncomingRecords => "IncomingRecords",
            Self::OutgoingBytes => "OutgoingBytes",
            Self::OutgoingRecords => "OutgoingRecords",
            Self::WriteProvisionedThroughputExceeded => "WriteProvisionedThroughputExceeded",
            Self::ReadProvisionedThroughputExceeded => "ReadProvisionedThroughputExceeded",
            Self::IteratorAgeMilliseconds => "IteratorAgeMilliseconds",
        }
    }

    /// Parses the metric names of a request and expands `ALL`.
    pub fn expand<'a>(
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<BTreeSet<Self>, UnknownMetric> {
        let mut metrics = BTreeSet::new();
        for name in names {
            if name == "ALL" {
                metrics.extend(Self::EVERY);
            } else {
                metrics.insert(name.parse()?);
            }
        }
        Ok(metrics)
    }
}

impl FromStr for ShardLevelMetric {
    type Err = UnknownMetric;

    fn from_str(text: &str) -> Result<Self, UnknownMetric> {
        Self::EVERY
            .into_iter()
            .find(|metric| metric.as_str() == text)
            .ok_or(UnknownMetric)
    }
}
