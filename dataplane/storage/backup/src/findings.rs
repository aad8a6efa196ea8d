//! What checks and collections have found. The next round repairs what it can, and reports the rest.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::backup::{BackupStatus, FullCheck};
use anabranch_domain::{ShardUid, StreamUid};

use crate::key_check::{KeyUse, Verdict};
use crate::key_removal::KeyRemoval;

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// For each shard, the first index that the bucket has lost.
    pub resend_from: BTreeMap<ShardUid, u64>,
    pub lacks_catalog: bool,
    pub loss: Option<String>,
    pub full_check: Option<FullCheck>,
    pub check_error: Option<String>,
    pub collection_error: Option<String>,
    pub missing_key: Option<String>,
    /// An entry that needs the missing key.
    pub missing_key_use: Option<KeyUse>,
    /// Why the last key check could not read some records.
    pub unread_records: Option<String>,
    pub key_removal: KeyRemoval,
    pub rolled_back: BTreeSet<StreamUid>,
}

impl Findings {
    pub(crate) fn note_key_check(&mut self, verdict: Verdict) {
        self.missing_key = None;
        self.missing_key_use = None;
        self.unread_records = None;
        match verdict {
            Verdict::Passed => {}
            Verdict::Missing(missing) => {
                self.missing_key = Some(missing.text);
                self.missing_key_use = Some(missing.needed_by);
            }
            Verdict::Unreadable(reason) => {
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

    /// Those of the process that had `status`. A check counts only for its generation.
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
