//! The statuses that are reported about an installation: by its operator, its autoscaler and its backup.
//!
//! A status is observed state. It is no part of a snapshot, and no change of the [`Catalog`](crate::Catalog) depends on it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::data_stream::{RecordFormat, SizeLimit};
use anabranch_domain::catalog::{Snapshot, Stream};
use anabranch_domain::quota::ShardLimits;
use anabranch_domain::{StreamName, StreamUid};
use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

use crate::BackupReport;
use crate::autoscaler::ScalingReport;
use crate::manifests::api::ObjectName;
use crate::manifests::{FileObjects, Origin, StreamSettings};

/// What `anabranch status` and the console show beyond the snapshot. Gateways also read it before they accept a put or
/// complete a handover.
pub trait StatusSource: Send + Sync + 'static {
    /// Whether the operator's Lease has expired, as far as this process sees.
    fn is_operator_down(&self) -> bool;

    /// For how long this process has been unable to update the catalog, the addresses of pods or the access keys. `None` while all
    /// are current.
    fn stale_for(&self) -> Option<Duration> {
        None
    }

    /// The pods of the gateways that have not been ready for some seconds, so that their Service sends them no requests.
    fn unready_gateways(&self) -> Vec<String> {
        Vec::new()
    }

    /// The number of ready gateways in each zone that has one. Empty unless the Service keeps clients in their zone.
    fn gateways_by_zone(&self) -> BTreeMap<String, usize> {
        BTreeMap::new()
    }

    /// What the operator reports about deleted claims in the pool of `stream`, while their volumes have records.
    fn deleted_claims(&self, _stream: &Stream) -> Option<String> {
        None
    }

    /// The limits of each shard of `stream`. `defaults` apply where its manifest sets none.
    fn limits_of(&self, stream: &Stream, defaults: ShardLimits) -> ShardLimits;

    /// The maximum size of `stream`. Every put calls this.
    fn size_limit(&self, stream: &Stream) -> Option<SizeLimit>;

    /// What the records of `stream` are, if its manifest says so.
    fn format(&self, stream: &Stream) -> Option<RecordFormat> {
        StreamSettings::stored(stream).format
    }

    /// Why the manifest of the stream is not applied, if the operator has rejected it.
    fn rejection(&self, stream: &Stream) -> Option<String>;

    /// Where the manifest of a stream, a consumer or a queue comes from.
    fn origin(&self, object: &ObjectName) -> Origin;

    /// The stream of the `DataStream` object with this name.
    fn stream_of_object(&self, object: &str) -> Option<StreamName>;

    /// What the operator reports about records on the volumes that the stream does not serve.
    fn recovery_needed(&self, stream: &Stream) -> Option<RecoveryNeeded>;

    /// What the autoscaler last reported. `None` if it does not scale the stream.
    fn scaling(&self, stream: &Stream) -> Option<ScalingReport>;

    /// The last report of the backup. `None` without a bucket.
    fn backup(&self) -> Option<Arc<BackupReport>>;

    /// Whether the backup was restored elsewhere, so that puts must fail. Every put calls this, so it must be cheap.
    fn is_superseded(&self) -> bool;
}

/// The condition `RecoveryNeeded` of a stream, unless it is false.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryNeeded {
    pub message: String,
    /// Whether the stream serves no requests until it is recovered.
    pub is_stopped: bool,
}

/// The statuses of a single server, in memory. Its autoscaler and its backup report to it, and it has no operator.
#[derive(Debug, Default)]
pub struct LocalStatus {
    scaling: Mutex<HashMap<StreamUid, ScalingReport>>,
    backup: ArcSwapOption<BackupReport>,
    files: ArcSwap<FileObjects>,
}

impl LocalStatus {
    /// Notes the objects of the manifest directory, before the server answers requests.
    pub fn set_files(&self, files: FileObjects) {
        self.files.store(Arc::new(files));
    }

    pub fn files(&self) -> Arc<FileObjects> {
        self.files.load_full()
    }

    pub fn report_backup(&self, report: BackupReport) {
        self.backup.store(Some(Arc::new(report)));
    }

    /// Stores the report about `stream`, and forgets those about streams that `snapshot` no longer has.
    pub(crate) fn report_scaling(
        &self,
        snapshot: &Snapshot,
        stream: &Stream,
        report: ScalingReport,
    ) {
        let mut reports = self.scaling.lock();
        reports.insert(stream.uid, report);

        // Reports arrive every 5 s and streams are seldom deleted, so the search runs only if it must find something.
        if reports.len() > snapshot.streams.len() {
            reports.retain(|uid, _| snapshot.streams.values().any(|known| known.uid == *uid));
        }
    }

    /// Forgets the report about a stream that is no longer autoscaled.
    pub(crate) fn clear_scaling(&self, stream: &Stream) {
        self.scaling.lock().remove(&stream.uid);
    }
}

impl StatusSource for LocalStatus {
    fn is_operator_down(&self) -> bool {
        false
    }

    /// The shards of a single server know the limits of their manifests themselves.
    fn limits_of(&self, _stream: &Stream, defaults: ShardLimits) -> ShardLimits {
        defaults
    }

    fn size_limit(&self, stream: &Stream) -> Option<SizeLimit> {
        self.files.load().size_limit(stream)
    }

    fn format(&self, stream: &Stream) -> Option<RecordFormat> {
        self.files.load().settings(stream).format
    }

    /// A single server does not start with an invalid manifest.
    fn rejection(&self, _stream: &Stream) -> Option<String> {
        None
    }

    fn origin(&self, object: &ObjectName) -> Origin {
        self.files().origin(object)
    }

    /// A single server knows its streams only by their names in the Kinesis API.
    fn stream_of_object(&self, _object: &str) -> Option<StreamName> {
        None
    }

    /// A single server stores its catalog with its records.
    fn recovery_needed(&self, _stream: &Stream) -> Option<RecoveryNeeded> {
        None
    }

    fn scaling(&self, stream: &Stream) -> Option<ScalingReport> {
        self.scaling.lock().get(&stream.uid).cloned()
    }

    fn backup(&self) -> Option<Arc<BackupReport>> {
        self.backup.load_full()
    }

    /// A single server exits when its backup is restored elsewhere.
    fn is_superseded(&self) -> bool {
        false
    }
}
