//! Claims the bucket prefix, or restores from it, before any controller runs. Only a restore waits for the bucket.

use std::sync::Arc;
use std::time::Duration;

use anabranch_backup::{BackupOptions, Claim};
use anabranch_catalog_kube::{BucketState, BucketStateError, BucketStates, OperatorCatalog};
use anyhow::ensure;
use tokio::time::sleep;
use tracing::warn;

use super::controller::BackupController;
use super::options::BackupArgs;
use super::state::SharedState;
use crate::installations::start_failure;
use crate::metrics::NamespaceMetrics;

const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Claims the prefix or restores from it, and retries until that works. Returns `None` without a bucket. Fails if some
/// records exist only in another bucket than the flags name.
pub(crate) async fn start(
    client: &kube::Client,
    namespace: &str,
    args: &BackupArgs,
    keys_secret: Option<String>,
    catalog: &Arc<OperatorCatalog>,
    metrics: &NamespaceMetrics,
) -> anyhow::Result<Option<BackupController>> {
    let bucket = args.bucket.open()?;
    let api = BucketStates::new(client.clone(), namespace);
    let stored = loop {
        match api.read().await {
            Ok(stored) => break stored,
            // The chart grants the permission with the first bucket, and keeps it.
            Err(BucketStateError::Forbidden) if bucket.is_none() => return Ok(None),
            Err(failure) => warn!(%failure, "state of the bucket not read, retrying"),
        }
        sleep(RETRY_DELAY).await;
    };

    let mut state = stored.state.clone();
    // The endpoint is not compared. The pods check that a server at another address has their records.
    let url = args
        .bucket
        .object_store
        .as_deref()
        .unwrap_or_default()
        .trim_end_matches('/');
    ensure!(
        !state.has_sole_copies || state.url == url,
        "some records exist only in {}: keep objectStore.url until they have expired or their streams are deleted",
        state.url
    );
    if state.url != url && bucket.is_some() {
        state = BucketState {
            url: url.to_owned(),
            ..BucketState::default()
        };
    }

    let Some(bucket) = bucket else {
        if std::mem::take(&mut state.is_on_all_pods) {
            api.write(&stored, &state).await?;
        }
        return Ok(None);
    };
    state.report.interval_seconds = args.backup_interval.as_secs();
    let mut controller = BackupController {
        client: client.clone(),
        namespace: namespace.to_owned(),
        catalog: Arc::clone(catalog),
        bucket,
        options: BackupOptions {
            interval: args.backup_interval,
            window: args.restore_window,
            recovery_key: args.read_recovery_key()?,
            name: format!("Kubernetes namespace {namespace}"),
        },
        keys_secret,
        state: SharedState::new(api, Arc::clone(catalog), state),
        metrics: metrics.register_backup()?,
        restored: None,
    };
    loop {
        let starting = async {
            controller.answer_request(args).await?;
            let restored = controller.continue_restore(args).await?;
            let first = Claim::first(fastrand::u64(..));
            let claim = |state: &mut BucketState| state.claim = state.claim.or(Some(first));
            controller.state.update(claim).await?;
            anyhow::Ok(restored)
        };
        match Box::pin(starting).await {
            Ok(restored) => {
                controller.restored =
                    restored.map(|plan| Arc::new(controller.without_archives(plan)));
                return Ok(Some(controller));
            }
            Err(failure) => {
                let text = format!("{failure:#}");
                warn!(error = text, "backup or restore not started, retrying");
                controller.report_error(Some(text.clone())).await;
                start_failure::report(client, namespace, &text).await;
            }
        }
        sleep(RETRY_DELAY).await;
    }
}
