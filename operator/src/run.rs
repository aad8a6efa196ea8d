//! The operator's process. It starts the controllers after it has acquired the Lease of its namespace.

use std::sync::Arc;
use std::time::Duration;

use anabranch_catalog_kube::{connect, register_watch_metrics};
use anabranch_net::{ClientTimeouts, Connections, InternalTls};
use anabranch_process::{Admin, LogFormat, LogOptions, Tasks, logging, stop_signal};
use anyhow::Context as _;
use prometheus::Registry;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::Options;
use crate::installations::{self, InstallationMetrics};
use crate::leader_election::{LeaderElector, LeaseThread};
use crate::lost_gateways::delete_lost_gateways;
use crate::metrics::Metrics;
use crate::namespace::{Namespace, Process};
use crate::options::Watch;

/// Work that takes longer after a shutdown signal is abandoned. The next leader repeats it.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

struct ProcessMetrics {
    installations: InstallationMetrics,
    namespaces: Metrics,
}

/// Installs or updates the custom resource definitions of this release.
pub async fn apply_definitions() -> anyhow::Result<()> {
    logging::install(&LogOptions {
        format: LogFormat::Text,
        filter: "info".to_owned(),
    })?;
    let client = client().await?;
    crate::definitions::apply(client)
        .await
        .context("apply the definitions: requires permissions on customresourcedefinitions")
}

async fn client() -> anyhow::Result<kube::Client> {
    connect()
        .await
        .map_err(|failure| anyhow::anyhow!(failure))
        .context("connect to the Kubernetes API: run in a pod, or set KUBECONFIG")
}

/// Runs until a shutdown signal arrives, the Lease is lost or a background task fails.
pub async fn run(options: Options) -> anyhow::Result<()> {
    logging::install(&LogOptions {
        format: options.settings.log_format,
        filter: options.log.clone(),
    })?;
    let registry = Registry::new();
    register_watch_metrics(&registry)?;
    let metrics = ProcessMetrics {
        installations: InstallationMetrics::register(&registry)?,
        namespaces: Metrics::register(&registry, &options.namespace)?,
    };

    let tasks = Tasks::default();
    let shutdown = tasks.stop_token();
    let tls = InternalTls::open_optional(options.settings.internal_tls.options().as_ref())?;
    if let Some(tls) = &tls {
        tasks.spawn("certificate reload", tls.follow());
    }

    let admin = serve_admin(&options, registry, &tasks).await?;
    let leases = LeaseThread::start(client()).await?;
    let client = client().await?;
    let gateway_checks = delete_lost_gateways(
        client.clone(),
        options.namespace.clone(),
        options.pod_name.clone(),
    );
    tasks.spawn("gateway checks", gateway_checks);

    let own_leases = leases.adding(&options.settings.pod_defaults.common_metadata());
    let elector = LeaderElector::new(&own_leases, &options.namespace, options.pod_name.clone());
    let mut stop_requested = std::pin::pin!(stop_signal());
    tokio::select! {
        signal = &mut stop_requested => {
            info!(signal = signal?, "stopped while waiting for the lease");
            return Ok(());
        }
        failure = tasks.failure() => return Err(failure.into()),
        () = elector.acquire() => {}
    }

    info!(holder = options.pod_name, watch = ?options.watch, "leading");
    let renewal = elector.hold(&shutdown);
    let leading = run_as_leader(options, client, leases, tls, &metrics, &tasks);
    let mut controllers = std::pin::pin!(leading);
    tokio::select! {
        biased;
        () = renewal.until_lost() => {}
        signal = &mut stop_requested => {
            info!(signal = signal?, "stopping");
            shutdown.cancel();
            if timeout(SHUTDOWN_TIMEOUT, controllers).await.is_err() {
                warn!("stopped before all work was finished");
            }
        }
        failure = tasks.failure() => return Err(failure.into()),
        finished = &mut controllers => finished?,
    }
    let is_lease_lost = renewal.is_lost();
    drop(renewal);
    shutdown.cancel();
    admin.drain(Duration::from_secs(1)).await;
    if is_lease_lost {
        anyhow::bail!(
            "lost the lease: it was not renewed in time, or another operator has taken it"
        );
    }
    elector.release().await;
    info!("stopped");
    Ok(())
}

/// Runs the controllers of all managed namespaces until `tasks` stop.
async fn run_as_leader(
    options: Options,
    client: kube::Client,
    leases: LeaseThread,
    tls: Option<InternalTls>,
    metrics: &ProcessMetrics,
    tasks: &Tasks,
) -> anyhow::Result<()> {
    let shutdown = tasks.stop_token();
    let own_namespace = options.namespace.clone();
    let settings = options.settings.clone();
    let watch = options.watch;
    let process = Arc::new(Process {
        client,
        options,
        metrics: metrics.namespaces.clone(),
    });

    let other_namespaces = async {
        match watch {
            Watch::Namespace => Ok(()),
            Watch::AllNamespaces => {
                let metrics = metrics.installations.clone();
                installations::run(Arc::clone(&process), leases, metrics, tasks).await
            }
        }
    };

    let failures = Arc::default();
    let tls = if settings.internal_tls_managed {
        let loading = installations::certificates_from_secret(
            &process,
            &own_namespace,
            &settings,
            &failures,
            tasks,
        );
        report_failure(&process, &own_namespace, Box::pin(loading)).await?
    } else {
        tls
    };
    let namespace = Namespace {
        process: Arc::clone(&process),
        name: own_namespace.clone(),
        settings,
        tls,
        failures,
    };
    let running = report_failure(&process, &own_namespace, Box::pin(namespace.run(&shutdown)));
    tokio::try_join!(running, other_namespaces)?;
    Ok(())
}

/// Runs `work`. If it fails, this writes the error to the conditions in `namespace`, because the process is about to
/// end.
async fn report_failure<T>(
    process: &Process,
    namespace: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let result = work.await;
    if let Err(failure) = &result {
        let text = format!("{failure:#}");
        installations::start_failure::report(&process.client, namespace, &text).await;
    }
    result
}

/// Starts the listener for `/healthz`, `/readyz` and `/metrics`.
async fn serve_admin(
    options: &Options,
    registry: Registry,
    tasks: &Tasks,
) -> anyhow::Result<Connections> {
    let admin = Admin {
        registry,
        // A standby replica is ready: it can take over.
        readiness: Arc::new(|| Ok(())),
        before_scrape: Arc::new(|| {}),
    };
    let timeouts = ClientTimeouts {
        request_head_max: Duration::from_secs(10),
        idle_max: Duration::from_mins(10),
    };
    let listener = anabranch_net::bind(options.admin_listen)
        .await
        .with_context(|| format!("listen on {}", options.admin_listen))?;
    let connections = Connections::new(64, timeouts, tasks.stop_token());
    let serving = connections
        .clone()
        .serve(listener, admin.router().into(), None);
    tasks.spawn_graceful("admin listener", serving);
    Ok(connections)
}
