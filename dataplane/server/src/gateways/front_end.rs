//! Builds the HTTP side of a gateway: the handler of API requests, the console and the certificate.

use std::sync::Arc;

use anabranch_console::{Console, PipeTrials, TokenReviewer, guard_metrics, redirect_to_tls};
use anabranch_gateway::{Authenticator, BodyBudget, Gateway, PutAdmission, Services};
use anabranch_net::{CertificateMetrics, Protocols, TlsFiles, WatchedFile};
use anabranch_process::{AdminPages, Tasks};
use anabranch_wire::constraint::Bounds;

use super::watch_file;
use crate::options::{ConsoleMode, ListenerOptions, ResourceOptions, TlsOptions};

/// The handler of API requests, without an admin key. `body_bytes` is the memory for request bodies.
pub(crate) fn gateway(
    services: &Arc<Services>,
    authenticator: Authenticator,
    listeners: &ListenerOptions,
    resources: &ResourceOptions,
    body_bytes: usize,
) -> Gateway {
    let limits = services.snapshot().limits.request;
    Gateway {
        admin_key: None,
        services: Arc::clone(services),
        authenticator,
        hosts: listeners.hosts(),
        bounds: Bounds {
            put_records_count: limits.put_records_count.map(|count| count as usize),
            get_records_limit: limits.get_records_count.map(i64::from),
        },
        bodies: BodyBudget::new(body_bytes),
        puts: PutAdmission::new(body_bytes),
        body_time_limit: resources.request_body_timeout,
    }
}

/// The pages of the console. There are none if the console is off.
pub(crate) fn console(
    listeners: &ListenerOptions,
    api_port: u16,
    gateway: &Arc<Gateway>,
    tokens: Option<Arc<dyn TokenReviewer>>,
    trials: Option<Arc<dyn PipeTrials>>,
) -> AdminPages {
    if listeners.console == ConsoleMode::Off {
        return AdminPages::new();
    }
    let console = Console {
        gateway: Arc::clone(gateway),
        is_read_only: listeners.console == ConsoleMode::ReadOnly,
        api_port,
        tokens,
        trials,
    };
    console.router()
}

/// What the admin port serves: `admin` with and without TLS, and the console only with TLS if there is a certificate.
pub(crate) fn admin_port(
    listeners: &ListenerOptions,
    admin: AdminPages,
    console: AdminPages,
    certificate: Option<Arc<WatchedFile<TlsFiles>>>,
) -> Protocols {
    let admin = guard_metrics(admin, listeners.hosts());
    match certificate.filter(|_| console.has_routes()) {
        None => Protocols::Plain(admin.merge(console).into()),
        Some(certificate) => Protocols::Both {
            plain: admin.clone().merge(redirect_to_tls(console.clone())).into(),
            secure: admin.merge(console).into(),
            certificate,
        },
    }
}

/// The certificate of the listeners with TLS. It is reloaded when its files change.
pub(crate) fn watch_certificate(
    tls: TlsOptions<'_>,
    metrics: CertificateMetrics,
    tasks: &Tasks,
) -> anyhow::Result<Arc<WatchedFile<TlsFiles>>> {
    let files = TlsFiles::new(tls.certificate, tls.key).with_metrics(metrics);
    watch_file(files, tasks)
}
