//! Mutual TLS between the processes of a cluster: gateways, shard pods and the operator.
//!
//! A process belongs to the cluster if its certificate is signed by the cluster's certificate authority (CA) and has
//! the configured DNS name. All processes use the same name and may share one Secret, because pod addresses change.
//! **Invariants:** both ends verify each other's certificate on every connection. Unless plain text is allowed, no data
//! is exchanged without that. A renewed certificate applies to new connections.

mod args;
mod certificates;
mod connect;
pub mod incoming;
mod plain_text;

#[cfg(test)]
mod internal_tls_test;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
pub use args::InternalTlsArgs;
pub use incoming::incoming;
use rustls::pki_types::ServerName;
use strum::Display;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::server::Connected;

use crate::CertificateMetrics;
use crate::connector::{Connector, Tcp};
use crate::internal_tls::certificates::CertificateFiles;
use crate::internal_tls::plain_text::{PlainConnection, PlainText};
use crate::watched_file::{RELOAD_INTERVAL, WatchedFile};

/// Whether connections without TLS are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Display)]
#[strum(serialize_all = "lowercase")]
pub enum InternalTlsMode {
    /// Every connection uses TLS.
    Strict,
    /// For enabling TLS in a running cluster: processes without TLS can still connect, in both directions. An invalid
    /// certificate is refused in this mode too.
    Permissive,
    /// As the file `mode` beside the certificate says. The operator writes it.
    Auto,
}

/// Settings of TLS between pods.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InternalTlsOptions {
    /// Holds `tls.crt`, `tls.key` and `ca.crt`.
    pub directory: PathBuf,
    pub mode: InternalTlsMode,
    /// DNS name that every certificate must have.
    pub name: ServerName<'static>,
}

/// The certificate of this process and the rules for those of others.
#[derive(Clone)]
pub struct InternalTls {
    certificates: Arc<WatchedFile<CertificateFiles>>,
    plain_text: PlainText,
    name: ServerName<'static>,
}

impl InternalTls {
    /// Loads the files. Fails if other processes would reject the certificate.
    pub fn open(options: &InternalTlsOptions) -> anyhow::Result<Self> {
        Self::open_with(options, None)
    }

    /// Like `open`, and reports the validity of each certificate that is loaded.
    pub fn open_with(
        options: &InternalTlsOptions,
        metrics: Option<CertificateMetrics>,
    ) -> anyhow::Result<Self> {
        let mut files = CertificateFiles::new(&options.directory, options.name.clone());
        files.metrics = metrics;
        let certificates = WatchedFile::open(files).with_context(|| {
            let directory = options.directory.display();
            format!("TLS between pods: {directory} must hold tls.crt, tls.key and ca.crt")
        })?;
        Ok(Self {
            certificates: Arc::new(certificates),
            plain_text: PlainText::open(options)?,
            name: options.name.clone(),
        })
    }

    /// Like `open`, or `None` without options.
    pub fn open_optional(options: Option<&InternalTlsOptions>) -> anyhow::Result<Option<Self>> {
        options.map(Self::open).transpose()
    }

    /// Reloads the files when they change. Never returns.
    pub fn follow(&self) -> impl Future<Output = ()> + Send + use<> {
        let certificates = Arc::clone(&self.certificates).follow(RELOAD_INTERVAL);
        let mode = self.plain_text.clone().follow();
        async move {
            tokio::join!(certificates, mode);
        }
    }

    /// In the mode `Auto`, allows plain text while the installation is on its way to a Helm release without TLS.
    pub fn set_removed(&self, is_removed: bool) {
        self.plain_text.set_tls_removed(is_removed);
    }

    fn plain(&self, socket: tokio::net::TcpStream) -> Box<dyn Io> {
        let plain_text = self.plain_text.clone();
        Box::new(PlainConnection { socket, plain_text })
    }
}

/// Returns the connector for other processes: over `tls` if given, else without TLS.
pub fn connector_for(tls: Option<&InternalTls>) -> Arc<dyn Connector> {
    match tls {
        Some(tls) => Arc::new(tls.clone()),
        None => Arc::new(Tcp),
    }
}

/// The most that a TLS connection encrypts for one system call. rustls holds this memory only until the socket has taken it.
const SEND_BYTES_MAX: usize = 256 << 10;

/// The socket under a TLS connection. By itself, rustls makes a system call for every 4 to 16 KiB that it reads.
fn buffered(socket: tokio::net::TcpStream) -> impl Io {
    const BUFFER_BYTES: usize = 64 << 10;
    tokio::io::BufReader::with_capacity(BUFFER_BYTES, socket)
}

/// A connection with or without TLS.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

impl Connected for Box<dyn Io> {
    type ConnectInfo = ();

    fn connect_info(&self) -> Self::ConnectInfo {}
}
