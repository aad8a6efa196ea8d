//! Parses the URL of a PostgreSQL database, with the TLS parameters of libpq.
//!
//! Source: <https://www.postgresql.org/docs/current/libpq-ssl.html>

use std::time::Duration;

use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

use super::misconfigured;
use super::tls::{ClientCertificate, TlsMaterial, Verification};

const CONNECTIONS_DEFAULT: usize = 4;
const CONNECTIONS_MAX: usize = 64;
const PEM_BYTES_MAX: u64 = 4 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// TCP gives up a connection whose data or keepalive probes stay unacknowledged for this long.
const SILENCE_MAX: Duration = Duration::from_secs(40);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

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
    /// Removes the parameters that tokio-postgres does not know, and lets it parse the others.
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
            last.map(|value| percent_decode_str(&value).decode_utf8_lossy().into_owned())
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
                return Err(misconfigured(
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
                return Err(misconfigured(
                    "url: sslmode must be disable, allow, prefer, require, verify-ca or verify-full",
                ));
            }
        };

        if certificate_file.is_some() != key_file.is_some() {
            return Err(misconfigured(
                "url: set both sslcert and sslkey, or neither",
            ));
        }
        let connections_max = connections
            .map_or(Some(CONNECTIONS_DEFAULT), |text| text.parse().ok())
            .filter(|count| (1..=CONNECTIONS_MAX).contains(count));
        Ok(Self {
            config: with_defaults(&format!("{base}?{}", rest.join("&")))?,
            ssl_mode,
            connections_max: connections_max
                .ok_or_else(|| misconfigured("url: pool_max_conns must be between 1 and 64"))?,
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

    /// Builds the TLS settings. It reads the files again, because they can be renewed. What `secrets` has replaces the files.
    pub(super) fn tls(&self, secrets: &TlsMaterial) -> Result<ClientConfig, DeliveryError> {
        let mut material = secrets.clone();
        if let (None, Some(path)) = (&material.ca, &self.ca_file) {
            material.ca = Some(read_pem(path)?);
        }
        if let (None, Some(chain), Some(key)) =
            (&material.client, &self.certificate_file, &self.key_file)
        {
            material.client = Some(ClientCertificate {
                chain: read_pem(chain)?,
                key: read_pem(key)?,
            });
        }

        let verification = match (self.ssl_mode, &material.ca) {
            (SslMode::VerifyFull, _) => Verification::ChainAndName,
            (_, Some(_)) => Verification::Chain,
            (SslMode::VerifyCa, None) => {
                return Err(misconfigured(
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
    let mut config = url
        .trim_end_matches('?')
        .parse::<Config>()
        .map_err(|error| misconfigured(format!("url: {}", with_causes(&error))))?;
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_TIMEOUT);
    }
    if config.get_application_name().is_none() {
        config.application_name("anabranch");
    }
    if config.get_tcp_user_timeout().is_none() {
        config.tcp_user_timeout(SILENCE_MAX);
    }
    if config.get_keepalives_interval().is_none() {
        config.keepalives_interval(KEEPALIVE_INTERVAL);
    }
    config.keepalives_idle(config.get_keepalives_idle().min(KEEPALIVE_INTERVAL));
    Ok(config)
}

/// Reads a regular file. The path comes from a manifest, so it could name a device or a FIFO.
fn read_pem(path: &str) -> Result<String, DeliveryError> {
    let unreadable = |error: std::io::Error| misconfigured(format!("cannot read {path}: {error}"));
    let file = std::fs::metadata(path).map_err(unreadable)?;
    if !file.is_file() || !(1..=PEM_BYTES_MAX).contains(&file.len()) {
        return Err(misconfigured(format!(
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
