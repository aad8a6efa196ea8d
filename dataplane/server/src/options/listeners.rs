//! The addresses at which a single server or a gateway listens, and its console.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anabranch_wire::protocol::Hosts;
use clap::Args;

use super::InvalidOptions;
use super::values::{OptionalListen, parse_listen, parse_optional_listen};

#[derive(Debug, Args)]
#[command(next_help_heading = "Listeners")]
pub struct ListenerOptions {
    /// Address of the Kinesis API over plain text: HTTP/1.1, and HTTP/2 with prior knowledge
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_LISTEN", default_value = "127.0.0.1:4567", value_parser = parse_listen)]
    pub listen: SocketAddr,

    /// Address of the Kinesis API over TLS, which the KPL requires; needs --tls-cert and --tls-key
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_TLS_LISTEN", value_parser = parse_listen)]
    pub tls_listen: Option<SocketAddr>,

    /// PEM file with the TLS certificate chain, leaf first; reloaded when it changes
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TLS_CERT")]
    pub tls_cert: Option<PathBuf>,

    /// PEM file with the private key of the certificate
    #[arg(long, value_name = "FILE", env = "ANABRANCH_TLS_KEY")]
    pub tls_key: Option<PathBuf>,

    /// Address of /healthz, /readyz and /metrics, or `off`
    #[arg(long, value_name = "HOST:PORT", env = "ANABRANCH_ADMIN_LISTEN", default_value = "127.0.0.1:9567", value_parser = parse_optional_listen)]
    pub admin_listen: OptionalListen,

    /// The console at the admin address, under /console/, over TLS if there is a certificate: users sign in with an access key, and can do what it allows
    #[arg(
        long,
        value_name = "on|read-only|off",
        env = "ANABRANCH_CONSOLE",
        default_value = "on",
        hide_possible_values = true
    )]
    pub console: ConsoleMode,

    /// Public DNS names of the console, and of web pages that may call an anonymous server, separated by commas; *.example.com and * match several
    #[arg(long, value_name = "NAMES", env = "ANABRANCH_CONSOLE_HOSTS")]
    pub console_hosts: Option<Hosts>,
}

/// What users can do in the console.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ConsoleMode {
    /// Everything that their permissions allow.
    #[default]
    On,
    /// Look, but change nothing.
    ReadOnly,
    /// There is no console.
    Off,
}

/// The three settings of the TLS listener, when all are present.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsOptions<'a> {
    pub listen: SocketAddr,
    pub certificate: &'a Path,
    pub key: &'a Path,
}

impl ListenerOptions {
    pub(crate) fn validate(&self) -> Result<(), InvalidOptions> {
        let wants_tls =
            self.tls_listen.is_some() || self.tls_cert.is_some() || self.tls_key.is_some();
        if wants_tls && self.tls().is_none() {
            let message = "TLS needs all three of --tls-listen, --tls-cert and --tls-key";
            return Err(InvalidOptions(message.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn hosts(&self) -> Hosts {
        self.console_hosts.clone().unwrap_or_default()
    }

    /// `None` if there is no TLS listener.
    pub fn tls(&self) -> Option<TlsOptions<'_>> {
        Some(TlsOptions {
            listen: self.tls_listen?,
            certificate: self.tls_cert.as_deref()?,
            key: self.tls_key.as_deref()?,
        })
    }
}
