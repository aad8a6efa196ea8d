//! Writes the status of `Pipe` objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_catalog::pipes::PipeObject;
use anabranch_catalog_kube::Pipes;
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_crds::pipe::TargetDifference;
use anabranch_crds::{PipeStatus, Time};
use anabranch_pipe_api::pipe_state::error_without_content;
use anabranch_pipes::{FunctionScaler, PipeHealth, PipePhase, PipeReport, Reports};
use anabranch_process::{Clock as _, SystemClock};
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::warn;

/// How often the status of the pipes is compared with what they do. Only changes are written.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Writes the status of the pipes whose lease this worker has, and of those whose spec is invalid.
pub(super) struct StatusWriter {
    pipes: Pipes,
    objects: Mutex<BTreeMap<String, Arc<PipeObject>>>,
    reports: Reports,
}

impl StatusWriter {
    pub(super) fn new(pipes: Pipes, reports: Reports) -> Self {
        Self {
            pipes,
            objects: Mutex::default(),
            reports,
        }
    }

    pub(super) fn replace(&self, objects: Vec<PipeObject>) {
        let by_name = objects
            .into_iter()
            .map(|object| (object.name.clone(), Arc::new(object)))
            .collect();
        *self.objects.lock() = by_name;
    }

    /// Runs until dropped.
    pub(super) async fn run(&self) {
        let mut scalers = BTreeMap::new();
        loop {
            let objects = self.objects.lock().clone();
            scalers.retain(|pipe, _| objects.contains_key(pipe));
            for (name, object) in objects {
                let report = self
                    .reports
                    .lock()
                    .get(&name)
                    .filter(|report| report.speaks_for_pipe())
                    .cloned();
                if let Err(error) = self.write(&object, report, &mut scalers).await {
                    warn!(
                        pipe = name,
                        error, "cannot write the status of the pipe, retrying"
                    );
                }
            }
            sleep(STATUS_INTERVAL).await;
        }
    }

    async fn write(
        &self,
        object: &PipeObject,
        report: Option<Arc<PipeReport>>,
        scalers: &mut BTreeMap<String, FunctionScaler>,
    ) -> Result<(), String> {
        let (health, replicas) = match (&object.desired, report) {
            (Err(error), _) => (
                PipeHealth::new(PipePhase::NotRunning, error),
                object.status.function_replicas,
            ),
            // Another worker runs the pipe.
            (Ok(_), None) => return Ok(()),
            (Ok(pipe), Some(report)) => {
                let replicas = match pipe.function() {
                    Some(function) => {
                        let now = Instant::now();
                        let batch_time = report.batch_time();
                        let before = object.status.function_replicas;
                        let scaler = scalers.entry(object.name.clone()).or_insert_with(|| {
                            let replicas = before.unwrap_or(function.scale.min);
                            FunctionScaler::new(replicas, now, batch_time)
                        });
                        Some(scaler.replicas(now, batch_time, function.scale))
                    }
                    None => None,
                };
                (report.health_with(pipe), replicas)
            }
        };

        let now =
            Time::from_millis(SystemClock.now().as_millis()).map_err(|error| error.to_string())?;
        // Those who may read a Pipe need not have the permission to read records.
        let health = PipeHealth {
            state: health.state_without_content(),
            ..health
        };
        let last_error = health
            .last_error
            .as_ref()
            .or(object.status.last_error.as_ref())
            .map(|error| error_without_content(error));
        let conditions = conditions(&health);
        let status = PipeStatus {
            target_differences: target_differences(&health),
            state: Some(health.state),
            rate: health.rate.or_else(|| object.status.rate.clone()),
            last_error,
            function_replicas: replicas,
            ..PipeStatus::default()
        };
        let written = self.pipes.write_status(object, status, conditions, now);
        let status = written.await?;

        let mut objects = self.objects.lock();
        // The next comparison must see this status, even if the watch has not delivered it yet.
        if let Some(known) = objects.get_mut(&object.name) {
            Arc::make_mut(known).status = status;
        }
        Ok(())
    }
}

fn target_differences(health: &PipeHealth) -> Vec<TargetDifference> {
    let differences = health.target_differences.iter().cloned();
    differences
        .map(|difference| TargetDifference {
            field: difference.field,
            source: difference.source,
            target: difference.target,
            is_severe: difference.is_severe,
            message: difference.message,
        })
        .collect()
}

fn conditions(health: &PipeHealth) -> [ConditionUpdate; 2] {
    let reason = match health.phase {
        PipePhase::Running => Reason::AsExpected,
        PipePhase::Paused => Reason::Paused,
        PipePhase::Starting | PipePhase::NotRunning => Reason::NotRunning,
        PipePhase::TargetUnavailable => Reason::TargetUnavailable,
        PipePhase::Blocked => Reason::RecordRefused,
    };
    let state = health.state.as_str();
    let ready = if health.phase == PipePhase::Starting {
        ConditionUpdate::unknown(ConditionType::Ready, reason, state)
    } else if health.is_ready() {
        ConditionUpdate::holds(ConditionType::Ready, reason, state)
    } else {
        ConditionUpdate::does_not_hold(ConditionType::Ready, reason, state)
    };
    let blocked = if health.phase == PipePhase::Blocked {
        ConditionUpdate::holds(ConditionType::Blocked, reason, state)
    } else {
        let text = "the target refuses no record";
        ConditionUpdate::does_not_hold(ConditionType::Blocked, Reason::NotDetected, text)
    };
    [ready, blocked]
}
