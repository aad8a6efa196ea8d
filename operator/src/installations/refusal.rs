//! Reports that an installation's settings are rejected, in the condition `Reconciled` of its streams.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_process::Tasks;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{CONFIG_MAP_NAME, start_failure};
use crate::failures::Failures;

/// Names the work in the text of a failure.
const WORK: &str = "applying the settings";
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps reporting that the settings of an installation are rejected, until it is dropped.
pub(super) struct Refusal {
    pub(super) reason: String,
    _reporting: DropGuard,
}

impl Refusal {
    /// `running` has the failures of the namespace's controllers, if they run with earlier settings.
    pub(super) fn report(
        client: kube::Client,
        namespace: String,
        reason: String,
        running: Option<Arc<Failures>>,
        tasks: &Tasks,
    ) -> Self {
        let text = format!("ConfigMap {CONFIG_MAP_NAME} is rejected: {reason}");
        let ended = CancellationToken::new();
        let reporting = ended.clone().drop_guard();
        tasks.spawn_finite("report of a refusal", async move {
            let repeating = async {
                loop {
                    match &running {
                        Some(failures) => failures.record(None, WORK, &text, Instant::now()),
                        None => start_failure::report(&client, &namespace, &text).await,
                    }
                    sleep(REPORT_INTERVAL).await;
                }
            };
            ended.run_until_cancelled(repeating).await;
            if let Some(failures) = running {
                failures.end(None, WORK);
            }
        });
        Self {
            reason,
            _reporting: reporting,
        }
    }
}
