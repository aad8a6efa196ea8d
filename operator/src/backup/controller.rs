//! The state of the backup controller. It starts before all other controllers, so it has no [`Context`].
//!
//! [`Context`]: crate::context::Context

use std::sync::Arc;

use anabranch_backup::owners::Owner;
use anabranch_backup::{BackupMetrics, BackupOptions};
use anabranch_bucket::Bucket;
use anabranch_catalog_kube::OperatorCatalog;
use anabranch_domain::backup::RestorePlan;
use anabranch_process::{Clock as _, SystemClock};

use super::state::SharedState;

pub(crate) struct BackupController {
    pub(super) client: kube::Client,
    pub(super) namespace: String,
    pub(super) catalog: Arc<OperatorCatalog>,
    pub(super) bucket: Bucket,
    pub(super) options: BackupOptions,
    /// The Secret with the keys for encryption at rest.
    pub(super) keys_secret: Option<String>,
    pub(super) state: SharedState,
    pub(super) metrics: BackupMetrics,
    /// The plan of the restore that this operator has begun or continued.
    pub(super) restored: Option<Arc<RestorePlan>>,
}

impl BackupController {
    /// Describes this installation as an owner that claims the prefix now.
    pub(super) fn owner(&self) -> Owner {
        Owner {
            name: self.options.name.clone(),
            claimed_at: SystemClock.now(),
        }
    }
}
