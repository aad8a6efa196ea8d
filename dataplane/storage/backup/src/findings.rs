//! What the checks and the collector have found. The next round repairs what it can, and reports the rest.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::backup::{BackupStatus, FullCheck};
use anabranch_domain::{ShardUid, StreamUid};

use crate::key_check::KeyCheckResult;
use crate::key_removal::KeyRemoval;
use crate::key_use::KeyUse;

/// For each shard, the first index that the bucket has lost. The leader uploads its log again from there.
pub(crate) type ResendFrom = BTreeMap<ShardUid, u64>;

/// The rounds and the tasks beside them share this. Each text is shown in the status.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub resend_from: ResendFrom,
    /// Whether the bucket has lost the newest catalog object, so that the next round must upload another.
    pub lacks_catalog: bool,
    /// Describes objects of the newest point that the bucket has lost.
    pub loss: Option<String>,
    /// The last check of the objects of all shards.
    pub full_check: Option<FullCheck>,
    /// Why the checks of objects fail.
    pub check_error: Option<String>,
    /// Why the last run of the collector has failed.
    pub collection_error: Option<String>,
    /// Describes a key that records in the bucket need, and that the installation lacks.
    pub missing_key: Option<String>,
    /// An entry that needs the missing key.
    pub missing_key_use: Option<KeyUse>,
    /// Why the last key check could not read some records.
    pub unread_records: Option<String>,
    pub key_removal: KeyRemoval,
    /// The streams whose logs have lost entries that the backup has.
    pub rolled_back: BTreeSet<StreamUid>,
}

impl Findings {
    pub(crate) fn note_key_check(&mut self, result: KeyCheckResult) {
        self.missing_key = None;
        self.missing_key_use = None;
        self.unread_records = None;
        match result {
            KeyCheckResult::Passed => {}
            KeyCheckResult::Missing(missing) => {
                self.missing_key = Some(missing.text);
                self.missing_key_use = Some(missing.needed_by);
            }
            KeyCheckResult::Unreadable(reason) => {
                self.missing_key = self.key_removal.describe_blocked(&reason);
                self.unread_records =
                    Some(format!("the keys of some records are unknown: {reason}"));
            }
        }
    }

    /// Why a check of objects or of keys has no result.
    pub(crate) fn check_problem(&self) -> Option<String> {
        let problem = self.check_error.as_ref().or(self.unread_records.as_ref());
        problem.cloned()
    }

    /// The findings of the earlier process that had `status`. Its full check counts only if it was for the same `generation`.
    pub(crate) fn inherited(status: &BackupStatus, generation: u32) -> Self {
        let is_same = status.generation == Some(generation);
        Self {
            loss: status.loss.clone(),
            full_check: status.full_check.filter(|_| is_same),
            check_error: status.check_error.clone(),
            collection_error: status.collection_error.clone(),
            missing_key: status.missing_key.clone(),
            rolled_back: status.rolled_back.clone(),
            ..Self::default()
        }
    }
}
