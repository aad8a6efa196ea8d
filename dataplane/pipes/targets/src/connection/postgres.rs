//! A bounded pool of connections to PostgreSQL, or to a database with its protocol.
//!
//! Users of a connection prepare no named statement and set nothing outside a transaction, so `pgbouncer` in transaction mode
//! can be in between.

use std::fmt;
use std::time::Duration;

use anabranch_aws::cause;
use anabranch_client::link_local::{self, LinkLocalError};
use anabranch_crds::pipe::{SecretKey, TargetTls};
use anabranch_domain::with_causes;
use anabranch_pipes_records::DeliveryError;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use tokio_postgres::config::{Config, Host, SslMode as Negotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use super::postgres_url::{PostgresUrl, SslMode};
use super::tls::TlsMaterial;
use super::{Connector, connection_failure, misconfigured};

/// For the handshake and the authentication, on top of `connect_timeout` for each host.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection that was not needed for so long is closed when the next one is taken.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The routines of PostgreSQL that reject a value or a row as too large.
const SIZE_CHECKS: [&str; 10] = [
    "GinFormTuple",
    "RelationGetBufferForTuple",
    "_bt_check_third_page",
    "_hash_doinsert",
    "gistSplit",
    "index_form_tuple",
    "index_form_tuple_context",
    "make_tsvector",
    "spgdoinsert",
    "tsvectorin",
];

/// The source files of PostgreSQL that parse `hstore`, `ltree`, `jsonpath` and the types of text search.
const VALUE_PARSERS: [&str; 6] = [
    "hstore_io.c",
    "jsonpath_scan.l",
    "ltree_io.c",
    "ltxtquery_io.c",
    "tsquery.c",
    "tsvector_parser.c",
];

pub(crate) struct PostgresPool {
    url: PostgresUrl,
    tls: TlsMaterial,
    /// Whether `prefer` continues in plain text after a failed handshake.
    ignores_failed_handshake: bool,
    /// One permit for each connection that may be in use. A connection is opened only if none is idle.
    permits: Semaphore,
    /// The most recently used connection is the last one.
    idle: Mutex<Vec<IdleConnection>>,
}

struct IdleConnection {
    connection: Connection,
    since: Instant,
}

struct Connection {
    client: Client,
    /// Closes the socket even if a response is outstanding.
    _task: AbortOnDropHandle<Result<(), Error>>,
}

impl Connector<'_> {
    pub(crate) fn postgres(
        &self,
        url: &str,
        password: Option<&SecretKey>,
        tls: Option<&TargetTls>,
    ) -> Result<PostgresPool, DeliveryError> {
        let mut url = PostgresUrl::parse(url)?;
        if url.names_files() && !self.connections.reads_files {
            return Err(misconfigured(
                "url: sslrootcert, sslcert and sslkey cannot name files of a worker: set tls.ca and tls.clientCertificate",
            ));
        }
        if let Some(key) = password {
            url.config.password(self.secret(key)?);
        }

        // A user who sets `tls` does not expect plain text.
        if tls.is_some() && matches!(url.ssl_mode, SslMode::Allow | SslMode::Prefer) {
            url.ssl_mode = SslMode::VerifyFull;
        }
        let tls = self.tls_material(tls)?;
        // For a pipe with a zero-based lease, `require` checks the chain and the name. Its stored URL relies on that.
        let has_ca = tls.ca.is_some() || url.names_ca();
        if self.has_zero_based_lease && url.ssl_mode == SslMode::Require && !has_ca {
            url.ssl_mode = SslMode::VerifyFull;
        }
        url.tls(&tls)?;

        Ok(PostgresPool {
            permits: Semaphore::new(url.connections_max),
            ignores_failed_handshake: self.has_zero_based_lease
                && url.ssl_mode == SslMode::Prefer
                && !has_ca,
            url,
            tls,
            idle: Mutex::default(),
        })
    }
}

impl PostgresPool {
    /// Runs `work` on a connection. `limit` starts when one is free. After an error, no transaction stays open.
    pub(crate) async fn with<T>(
        &self,
        limit: Duration,
        work: impl AsyncFnOnce(&mut Client) -> Result<T, DeliveryError>,
    ) -> Result<T, DeliveryError> {
        // Each holder of a permit has a deadline.
        let _permit = self.permits.acquire().await.expect("it is never closed");
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.open().await?,
        };

        let result = timeout(limit, work(&mut connection.client))
            .await
            .map_err(|_| DeliveryError::Timeout(no_response(limit)))?;

        let is_reusable = match &result {
            Ok(_) => true,
            Err(
                DeliveryError::Record(_)
                | DeliveryError::Unexplained { .. }
                | DeliveryError::Superseded,
            ) => {
                let undone = connection.client.batch_execute("ROLLBACK");
                matches!(timeout(HANDSHAKE_TIMEOUT, undone).await, Ok(Ok(())))
            }
            // The server may be a standby now, and a new connection finds the primary.
            Err(_) => false,
        };
        if is_reusable {
            self.idle.lock().push(IdleConnection {
                connection,
                since: Instant::now(),
            });
        }
        result
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| !idle.connection.client.is_closed() && idle.since.elapsed() < IDLE_MAX);
        idle.pop().map(|idle| idle.connection)
    }

    /// Opens a connection. Unlike libpq, `prefer` does not continue in plain text after a failed handshake, which libpq might
    /// have completed.
    async fn open(&self) -> Result<Connection, DeliveryError> {
        let (first, second) = match self.url.ssl_mode {
            SslMode::Disable => (Negotiation::Disable, None),
            SslMode::Allow => (Negotiation::Disable, Some(Negotiation::Require)),
            SslMode::Prefer => (Negotiation::Prefer, Some(Negotiation::Disable)),
            _ => (Negotiation::Require, None),
        };
        let tls = MakeRustlsConnect::new(self.url.tls(&self.tls)?);
        let attempts = async {
            match (self.connect(first, tls.clone()).await, second) {
                // pg_hba.conf may have a line for the other kind of connection.
                (Err(error), Some(second))
                    if error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
                        || (self.ignores_failed_handshake && error.code().is_none()) =>
                {
                    self.connect(second, tls).await.map_err(|_| error)
                }
                (result, _) => result,
            }
        };

        let config = &self.url.config;
        let hosts = u32::try_from(config.get_hosts().len().max(1)).unwrap_or(u32::MAX);
        let each = config.get_connect_timeout().copied().unwrap_or_default();
        let limit = each.saturating_mul(hosts).saturating_add(HANDSHAKE_TIMEOUT);
        timeout(limit, check_hosts(config))
            .await
            .map_err(|_| DeliveryError::Target(no_response(limit)))??;
        timeout(limit, attempts)
            .await
            .map_err(|_| DeliveryError::Target(no_response(limit)))?
            .map_err(|error| postgres_failure(&error))
    }

    async fn connect(
        &self,
        negotiation: Negotiation,
        tls: MakeRustlsConnect,
    ) -> Result<Connection, Error> {
        let mut config = self.url.config.clone();
        let (client, connection) = config.ssl_mode(negotiation).connect(tls).await?;
        Ok(Connection {
            client,
            _task: AbortOnDropHandle::new(tokio::spawn(connection)),
        })
    }
}

/// Fails if a host has a link-local address. The library reports a name that has no address.
async fn check_hosts(config: &Config) -> Result<(), DeliveryError> {
    for address in config.get_hostaddrs() {
        link_local::check_address(*address).map_err(|error| misconfigured(error.to_string()))?;
    }
    for host in config.get_hosts() {
        if let Host::Tcp(name) = host
            && let Err(error) = link_local::resolve(name, 0).await
            && cause::<LinkLocalError>(&error).is_some()
        {
            return Err(misconfigured(error.to_string()));
        }
    }
    Ok(())
}

impl fmt::Debug for PostgresPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresPool").finish_non_exhaustive()
    }
}

fn no_response(limit: Duration) -> String {
    format!("no response from the database within {} s", limit.as_secs())
}

/// Whether an error of a statement with rows is about one of them.
/// Source: <https://www.postgresql.org/docs/current/errcodes-appendix.html>
pub(crate) fn is_row_error(error: &Error) -> bool {
    let Some(reason) = error.as_db_error() else {
        return false;
    };
    let is_about_value = match reason.code().code() {
        // One code serves for all limits, also for a full queue of notifications.
        "54000" => reason.routine().is_some_and(|it| SIZE_CHECKS.contains(&it)),
        // These types report a bad value with the codes of a bad statement, also if a trigger casts it.
        "42601" | "42622" | "XX000" => reason.file().is_some_and(|it| VALUE_PARSERS.contains(&it)),
        // 22: a value does not fit. 23: a constraint. 44 and P0: a view or a trigger. 54001: a value is nested too deeply.
        code => ["22", "23", "44", "P0", "54001"]
            .iter()
            .any(|class| code.starts_with(class)),
    };
    is_about_value && !has_no_room(error)
}

/// Whether the database cannot take a valid row, although the code is among those for invalid ones. Other rows may fit.
pub(crate) fn has_no_room(error: &Error) -> bool {
    let Some(reason) = error.as_db_error() else {
        return false;
    };
    // Unlike the message, the name of the routine is the same in all languages.
    matches!(
        (reason.code().code(), reason.routine().unwrap_or_default()),
        // A partition is missing.
        ("23514", "ExecFindPartition")
        // A sequence is used up, or a trigger changes the row that fires it.
        | ("2200H" | "27000", _)
        // The transaction IDs or the blocks of the table are used up.
        | (
            "54000",
            "GetNewTransactionId" | "GetNewMultiXactId" | "mdextend" | "mdzeroextend" | "ExtendBufferedRelShared",
        )
    )
}

/// Classifies an error that is not about a row.
pub(crate) fn postgres_failure(error: &Error) -> DeliveryError {
    let Some(reason) = error.as_db_error() else {
        let message = with_causes(error);
        // The kinds of tokio-postgres are private.
        if message.contains("does not support TLS") || message.contains("invalid configuration") {
            return misconfigured(format!("{message}: check the URL and the password"));
        }
        return connection_failure(error, message);
    };
    let message = match reason.detail() {
        Some(detail) => format!("{}: {detail}", reason.message()),
        None => reason.message().to_owned(),
    };
    let hint = match reason.code().code() {
        "42P01" => "create it, with a column for each field",
        "42P10" => "create a primary key or a unique index on the columns of upsert.key",
        "428C9" => "declare the column GENERATED BY DEFAULT, or leave its field out of the mapping",
        "42501" => "grant the permission",
        "3D000" | "3F000" => "create it, or correct the name",
        "28000" | "28P01" => "check the user, the password and sslmode",
        // `statement_timeout` and `transaction_timeout`.
        "57014" | "25P04" => return DeliveryError::Timeout(message),
        code if code.starts_with("42") || code.starts_with("0A") => "check the table",
        _ => return DeliveryError::Target(message),
    };
    misconfigured(format!("{message}: {hint}"))
}

pub(crate) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a table, which may have a schema. A part in double quotes may contain periods.
pub(crate) fn quote_table(name: &str) -> String {
    let in_quotes = name
        .strip_prefix('"')
        .and_then(|rest| match rest.split_once("\".") {
            Some((part, rest)) => Some((part, Some(rest))),
            None => Some((rest.strip_suffix('"')?, None)),
        });
    let plain = || name.split_once('.').map(|(part, rest)| (part, Some(rest)));
    match in_quotes.or_else(plain) {
        Some((part, Some(rest))) => format!("{}.{}", quote(part), quote_table(rest)),
        Some((part, None)) => quote(part),
        None => quote(name),
    }
}

#[cfg(test)]
mod tests {
    use anabranch_crds::Secrets;

    use super::*;
    use crate::connection::Connections;

    #[test]
    fn a_table_can_have_any_name() {
        for (name, quoted) in [
            ("Clicks", r#""Clicks""#),
            (r#"app.a"b"#, r#""app"."a""b""#),
            (r#""v1.2"."a.b""#, r#""v1.2"."a.b""#),
            (r#""a"#, r#""""a""#),
        ] {
            assert_eq!(quote_table(name), quoted);
        }
    }

    #[test]
    fn a_url_names_no_file_of_a_worker() {
        let secrets = Secrets::new();
        let connections = Connections::from_process().without_files();
        let connector = Connector::new(&secrets, &connections);
        let error = |query: &str| {
            let pool = connector.postgres(&format!("postgresql://db/app?{query}"), None, None);
            pool.err().map(|it| it.to_string())
        };
        for query in ["sslrootcert=ca.crt", "sslcert=tls.crt&sslkey=tls.key"] {
            assert!(
                error(query).is_some_and(|it| it.contains("set tls.ca")),
                "{query}"
            );
        }
        assert_eq!(error("sslrootcert=system"), None);
    }
}
