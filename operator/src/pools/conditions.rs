//! The conditions of all pools, which the stream controller reads.

use std::collections::BTreeMap;

use anabranch_crds::condition::Condition;

/// Conditions by pool name.
pub type Conditions = BTreeMap<String, Vec<Condition>>;
