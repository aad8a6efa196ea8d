//! Runs the controllers of another namespace for as long as the installation there names this operator as its manager.
//!
//! The operator takes the namespace's Lease, which an operator in the namespace itself would hold too. When a namespace
//! moves to another operator, the next one starts after the previous one has stopped. **Invariant:** the controllers
//! run only while this operator holds the Lease.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anabranch_process::{TaskFailure, Tasks, abort_on_panic};
use futures_util::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::settings::Settings;
use super::{certificates, start_failure};
use crate::failures::Failures;
use crate::leader_election::{LEASE_NAME, LeaderElector, LeaseThread};
use crate::namespace::{Namespace, Process};

/// Delay before a restart after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(super) struct ManagedNamespace {
    pub(super) settings: Settings,
    pub(super) failures: Arc<Failures>,
    shutdown: CancellationToken,
    task: JoinHandle<()>,
}

impl ManagedNamespace {
    /// Starts the controllers, after the task `previous` for the same namespace has finished.
    pub(super) fn start(
        process: Arc<Process>,
        leases: LeaseThread,
        name: String,
        settings: Settings,
        previous: Option<JoinHandle<()>>,
        shutdown: CancellationToken,
    ) -> Self {
        let task_settings = settings.clone();
        let task_shutdown = shutdown.clone();
        let failures = Arc::<Failures>::default();
        let task_failures = Arc::clone(&failures);
        let managing = async move {
            if let Some(previous) = previous {
                let _ = previous.await;
            }
            manage(
                process,
                leases,
                name,
                task_settings,
                task_failures,
                task_shutdown,
            )
            .await;
        };
        let task = tokio::spawn(abort_on_panic("lease of a namespace", managing));
        Self {
            settings,
            failures,
            shutdown,
            task,
        }
    }

    /// Stops the controllers. The returned task finishes when they have stopped.
    pub(super) fn stop(self) -> JoinHandle<()> {
        self.shutdown.cancel();
        self.task
    }
}

/// Acquires the Lease and runs the controllers, and starts again after a failure, until `shutdown`.
async fn manage(
    process: Arc<Process>,
    leases: LeaseThread,
    name: String,
    settings: Settings,
    failures: Arc<Failures>,
    shutdown: CancellationToken,
) {
    // All replicas of this operator use the same identity, so a new leader does not wait until the Lease expires. Only
    // the leader gets here.
    let identity = format!("{}/{LEASE_NAME}", process.options.namespace);
    let own_leases = leases.adding(&settings.pod_defaults.common_metadata());
    let elector = LeaderElector::new(&own_leases, &name, identity);
    while !shutdown.is_cancelled() {
        if shutdown
            .run_until_cancelled(elector.acquire())
            .await
            .is_none()
        {
            return;
        }

        info!(namespace = name, "reconciling namespace");
        let running = run_while_leader(&process, &name, &settings, &failures, &elector, &shutdown);
        // The next attempt builds all controllers again.
        let ended = AssertUnwindSafe(Box::pin(running)).catch_unwind().await;
        match ended.unwrap_or_else(|_| Err(TaskFailure::Panicked("controllers").into())) {
            Ok(StopReason::LeaseLost) => warn!(
                namespace = name,
                "lost the lease: another operator holds it"
            ),
            Ok(StopReason::Requested) => info!(namespace = name, "released namespace"),
            Err(failure) => {
                let failure = format!("{failure:#}");
                warn!(
                    namespace = name,
                    failure, "reconcile of namespace failed, retrying"
                );
                let reporting = start_failure::report(&process.client, &name, &failure);
                shutdown.run_until_cancelled(reporting).await;
            }
        }
        elector.release().await;
        let _ = shutdown
            .run_until_cancelled(tokio::time::sleep(RETRY_DELAY))
            .await;
    }
}

enum StopReason {
    Requested,
    LeaseLost,
}

/// Runs the controllers until `shutdown`, a failure, or the loss of the Lease.
async fn run_while_leader(
    process: &Arc<Process>,
    name: &str,
    settings: &Settings,
    failures: &Arc<Failures>,
    elector: &LeaderElector,
    shutdown: &CancellationToken,
) -> anyhow::Result<StopReason> {
    let shutdown = shutdown.child_token();
    let _cancel_on_return = shutdown.clone().drop_guard();
    let tasks = Tasks::until(shutdown.clone());
    let renewal = elector.hold(&shutdown);
    let loading = certificates::from_secret(process, name, settings, failures, &tasks);
    let tls = tokio::select! {
        biased;
        () = renewal.until_lost() => return Ok(StopReason::LeaseLost),
        tls = loading => tls?,
    };
    let namespace = Namespace {
        process: Arc::clone(process),
        name: name.to_owned(),
        settings: settings.clone(),
        tls,
        failures: Arc::clone(failures),
    };

    let mut controllers = std::pin::pin!(namespace.run(&shutdown));
    tokio::select! {
        result = &mut controllers => result?,
        failure = tasks.failure() => {
            shutdown.cancel();
            controllers.await?;
            return Err(failure.into());
        }
    }
    Ok(if renewal.is_lost() {
        StopReason::LeaseLost
    } else {
        StopReason::Requested
    })
}
