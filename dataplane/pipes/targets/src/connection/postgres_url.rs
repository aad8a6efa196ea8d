//! The URL of a PostgreSQL database, with the TLS parameters of libpq.
//!
//! Source: <https://www.postgresql.org/docs/current/libpq-ssl.html>

use std::time::Duration;

use anabranch_domain::with_causes;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use super::tls::{TlsMaterial, Verification};
use super::wrong;
use crate::targets::DeliveryError;

const CONNECTIONS_DEFAULT: usize = 4;
const CONNECTIONS_MAX: usize = 64;
const PEM_BYTES_MAX: u64 = 4 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The silence after which TCP probes a connection, and the time for which sent data may stay unacknowledged.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

pub(super) struct PostgresUrl {
    pub config: Config,
    pub ssl_mode: SslMode,
    pub connections_max: usize,
    /// The files of `sslrootcert`, `sslcert` and `sslkey`.
    ca_file: Option<String>,
    certificate_file: Option<String>,
    key_file: Option<String>,
}

impl PostgresUrl {
    /// Takes the parameters that tokio-postgres does not know, and gives it the others.
    pub(super) fn parse(url: &str) -> Result<Self, DeliveryError> {
        // As for tokio-postgres, a password may contain a question mark.
        let host = url.find('@').unwrap_or(0);
        let end = url[host..].find('?').map_or(url.len(), |at| host + at);
        let (base, query) = url.split_at(end);
        let mut rest: Vec<&str> = query.trim_start_matches('?').split('&').collect();
        let mut take = |name: &str| {
            let value =
                |pair: &'_ str| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned());
            let last = rest.iter().rev().find_map(|pair| value(pair));
            rest.retain(|pair| !pair.is_empty() && value(pair).is_none());
            last.map(|it| percent_decode_str(&it).decode_utf8_lossy().into_owned())
        };
        let [mode, ca_file, certificate_file, key_file, connections] = [
            "sslmode",
            "sslrootcert",
            "sslcert",
            "sslkey",
            "pool_max_conns",
        ]
        .map(&mut take);
        let has_system_cas = ca_file.as_deref() == Some("system");
        let ssl_mode = match mode.as_deref() {
            None | Some("verify-full") if has_system_cas => SslMode::VerifyFull,
            _ if has_system_cas => {
                return Err(wrong(
                    "url: sslrootcert=system requires sslmode=verify-full",
                ));
            }
            Some("disable") => SslMode::Disable,
            Some("allow") => SslMode::Allow,
            None | Some("prefer") => SslMode::Prefer,
            Some("require") => SslMode::Require,
            Some("verify-ca") => SslMode::VerifyCa,
            Some("verify-full") => SslMode::VerifyFull,
            Some(_) => {
                return Err(wrong(
                    "url: sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
                ));
            }
        };
        if certificate_file.is_some() != key_file.is_some() {
            return Err(wrong("url: set both sslcert and sslkey, or neither"));
        }
        let connections_max = connections.map_or(Some(CONNECTIONS_DEFAULT), |it| it.parse().ok());
        let connections_max = connections_max.filter(|it| (1..=CONNECTIONS_MAX).contains(it));
        Ok(Self {
            config: with_defaults(&format!("{base}?{}", rest.join("&")))?,
            ssl_mode,
            connections_max: connections_max
                .ok_or_else(|| wrong("url: pool_max_conns must be between 1 and 64"))?,
            ca_file: ca_file.filter(|_| !has_system_cas),
            certificate_file,
            key_file,
        })
    }

    pub(super) fn names_files(&self) -> bool {
        self.names_ca() || self.certificate_file.is_some()
    }

    pub(super) fn names_ca(&self) -> bool {
        self.ca_file.is_some()
    }

    /// Reads the files again, because they can be renewed. What `secrets` has replaces them.
    pub(super) fn tls(&self, secrets: &TlsMaterial) -> Result<ClientConfig, DeliveryError> {
        let mut material = secrets.clone();
        if let (None, Some(path)) = (&material.ca, &self.ca_file) {
            material.ca = Some(read_pem(path)?);
        }
        if let (None, Some(chain), Some(key)) =
            (&material.client, &self.certificate_file, &self.key_file)
        {
            material.client = Some((read_pem(chain)?, read_pem(key)?));
        }
        let verification = match (self.ssl_mode, &material.ca) {
            (SslMode::VerifyFull, _) => Verification::ChainAndName,
            (_, Some(_)) => Verification::Chain,
            (SslMode::VerifyCa, None) => {
                return Err(wrong(
                    "sslmode=verify-ca needs a CA: set tls.ca, or use verify-full",
                ));
            }
            _ if self.config.get_channel_binding() == ChannelBinding::Require => Verification::Key,
            _ => Verification::Nothing,
        };
        let mut config = material.config(verification)?;
        // Required by `sslnegotiation=direct`.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(config)
    }
}

fn with_defaults(url: &str) -> Result<Config, DeliveryError> {
    let config = url.trim_end_matches('?').parse::<Config>();
    let mut config = config.map_err(|error| wrong(format!("url: {}", with_causes(&error))))?;
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIMEOUT);
    }
    if config.get_application_name().is_none() {
        config.application_name("anabranch");
    }
    if config.get_tcp_user_timeout().is_none() {
        config.tcp_user_timeout(SILENCE_MAX * 4);
    }
    config.keepalives_idle(config.get_keepalives_idle().min(SILENCE_MAX));
    Ok(config)
}

/// The path comes from a manifest, so it can name a device or a FIFO.
fn read_pem(path: &str) -> Result<String, DeliveryError> {
    let unreadable = |error: std::io::Error| wrong(format!("cannot read {path}: {error}"));
    let file = std::fs::metadata(path).map_err(unreadable)?;
    if !file.is_file() || !(1..=PEM_BYTES_MAX).contains(&file.len()) {
        return Err(wrong(format!(
            "{path} is not a file in PEM: correct the URL"
        )));
    }
    std::fs::read_to_string(path).map_err(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameters_of_libpq_are_read() {
        let url = "postgresql://app:a?b@db/app?sslrootcert=%2Fca.crt&connect_timeout=3&sslmode=verify-ca&pool_max_conns=9";
        let url = PostgresUrl::parse(url).expect("valid");
        assert_eq!((url.ssl_mode, url.connections_max), (SslMode::VerifyCa, 9));
        assert_eq!(url.ca_file.as_deref(), Some("/ca.crt"));
        assert_eq!(url.config.get_password(), Some(&b"a?b"[..]));
        assert_eq!(
            url.config.get_connect_timeout(),
            Some(&Duration::from_secs(3))
        );
        let mode = |query: &str| {
            PostgresUrl::parse(&format!("postgresql://db/app{query}")).map(|it| it.ssl_mode)
        };
        assert_eq!(mode(""), Ok(SslMode::Prefer));
        assert_eq!(mode("?sslrootcert=system"), Ok(SslMode::VerifyFull));
        for query in [
            "?sslmode=on",
            "?sslrootcert=system&sslmode=require",
            "?sslcert=a",
            "?pool_max_conns=0",
            "?a=b",
        ] {
            assert!(
                matches!(mode(query), Err(DeliveryError::Configuration(_))),
                "{query}"
            );
        }
    }
}
