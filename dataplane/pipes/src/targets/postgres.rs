//! Writes records into a table of PostgreSQL, each exactly once.
//!
//! One transaction writes the rows of a batch and the position of its shard, in the table `anabranch_positions`. The
//! position that the transaction replaces must be the one that this worker knows, so two workers cannot write the same
//! records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anabranch_crds::desired_pipe::DesiredPipe;
use anabranch_crds::{Secrets, pipe};
use anabranch_wire::versioned_json::Unreadable;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row, Transaction};

use super::{DeliveryError, describe};
use crate::batch::{Batch, unpack};
use crate::json::field_names;
use crate::postgres::{PostgresClient, quote, quote_table};
use crate::retry::Refused;
use crate::state::{ReadError, check_sequence_number};

const TIMEOUT: Duration = Duration::from_mins(2);
const CREATE_POSITIONS: &str = "CREATE TABLE IF NOT EXISTS anabranch_positions \
    (pipe text NOT NULL, shard text NOT NULL, position text NOT NULL, PRIMARY KEY (pipe, shard))";
/// Changes no row if another worker has changed the position.
const SET_POSITION: &str = "INSERT INTO anabranch_positions (pipe, shard, position) VALUES ($1, $2, $3) \
    ON CONFLICT (pipe, shard) DO UPDATE SET position = $3 WHERE anabranch_positions.position = $4";

pub(crate) struct PostgresTarget {
    client: PostgresClient,
    pipe: String,
    /// The name of the table, quoted.
    table: String,
    /// Connections that no shard uses.
    idle: Mutex<Vec<Client>>,
    /// The names of the table's columns.
    columns: Mutex<Option<Arc<BTreeSet<String>>>>,
    /// The last position that was written or read, by shard.
    positions: Mutex<HashMap<String, Option<String>>>,
}

impl fmt::Debug for PostgresTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = f.debug_struct("PostgresTarget");
        { target }
            .field("table", &self.table)
            .finish_non_exhaustive()
    }
}

impl PostgresTarget {
    pub(crate) fn new(
        pipe: &DesiredPipe,
        postgres: &pipe::PostgresTarget,
        secrets: &Secrets,
    ) -> Result<Self, String> {
        let password = postgres.password.as_ref();
        Ok(Self {
            client: PostgresClient::new(&postgres.url, password, secrets)?,
            pipe: pipe.name.clone(),
            table: quote_table(&postgres.table),
            idle: Mutex::default(),
            columns: Mutex::default(),
            positions: Mutex::default(),
        })
    }

    /// The last record of a shard that is in the table.
    pub(crate) async fn position(&self, shard_key: &str) -> Result<Option<String>, DeliveryError> {
        let client = self.connect().await?;
        let query = "SELECT position FROM anabranch_positions WHERE pipe = $1 AND shard = $2";
        let row = client.query_opt(query, &[&self.pipe, &shard_key]).await;
        let row = row.map_err(|error| delivery_error(&error))?;
        let position = row.map(|row| stored_position(shard_key, &row)).transpose();
        let position = position.map_err(|error| DeliveryError::Unavailable(error.to_string()))?;
        lock(&self.positions).insert(shard_key.to_owned(), position.clone());
        lock(&self.idle).push(client);
        Ok(position)
    }

    pub(crate) async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let mut client = self.connect().await?;
        let sent = timeout(TIMEOUT, self.write(&mut client, batch)).await;
        let sent = sent.unwrap_or_else(|_| {
            let message = format!("no response within {} s", TIMEOUT.as_secs());
            Err(DeliveryError::Unavailable(message))
        });
        match &sent {
            // A connection may be broken.
            Err(DeliveryError::Unavailable(_)) => {}
            _ => lock(&self.idle).push(client),
        }
        if sent.is_err() {
            // The table may be changed now.
            lock(&self.columns).take();
        }
        sent
    }

    /// Writes the records, and takes that back.
    pub(crate) async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        // Without the table for positions, which `connect` creates.
        let client = self.client.open().await;
        let mut client = client.map_err(|error| DeliveryError::Unavailable(describe(&error)))?;
        let columns = self.columns(&client).await?;
        let rows = rows(batch, &columns)?;
        let columns: Vec<String> = rows.keys().flatten().cloned().collect();
        let transaction = client.transaction().await;
        let transaction = transaction.map_err(|error| delivery_error(&error))?;
        self.insert(&transaction, rows).await?;
        let undone = transaction.rollback().await;
        undone.map_err(|error| delivery_error(&error))?;
        let columns = columns.join(", ");
        Ok(format!("insert it into {} ({columns})", self.table))
    }

    async fn write(&self, client: &mut Client, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let failed = |error: tokio_postgres::Error| delivery_error(&error);
        let columns = self.columns(client).await?;
        let rows = rows(batch, &columns)?;
        let transaction = client.transaction().await.map_err(failed)?;
        self.insert(&transaction, rows).await?;
        let key = batch.shard_key;
        let before = lock(&self.positions).get(key).cloned().flatten();
        let after = batch.last_sequence_number();
        let parameters: [&(dyn ToSql + Sync); 4] = [&self.pipe, &key, &after, &before];
        let set = transaction.execute(SET_POSITION, &parameters).await;
        if set.map_err(failed)? == 0 {
            return Err(DeliveryError::Superseded);
        }
        // If the connection breaks now, the next attempt finds another position than expected, and the shard is read again
        // from there.
        transaction.commit().await.map_err(failed)?;
        lock(&self.positions).insert(key.to_owned(), Some(after.to_owned()));
        Ok(())
    }

    async fn insert(
        &self,
        transaction: &Transaction<'_>,
        rows: BTreeMap<Vec<String>, String>,
    ) -> Result<(), DeliveryError> {
        let failed = |error: tokio_postgres::Error| delivery_error(&error);
        let table = &self.table;
        for (columns, rows) in rows {
            let quoted: Vec<_> = columns.iter().map(|column| quote(column)).collect();
            let names = quoted.join(", ");
            let insert = format!(
                "INSERT INTO {table} ({names}) SELECT {names} FROM json_populate_recordset(NULL::{table}, $1::text::json)"
            );
            let insert = transaction.prepare(&insert).await.map_err(failed)?;
            transaction
                .execute(&insert, &[&rows])
                .await
                .map_err(failed)?;
        }
        Ok(())
    }

    async fn columns(&self, client: &Client) -> Result<Arc<BTreeSet<String>>, DeliveryError> {
        if let Some(columns) = &*lock(&self.columns) {
            return Ok(Arc::clone(columns));
        }
        let query = "SELECT attname::text FROM pg_attribute \
            WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped AND attgenerated = ''";
        let rows = client.query(query, &[&self.table]).await;
        let rows = rows.map_err(|error| delivery_error(&error))?;
        let columns: Arc<BTreeSet<String>> = Arc::new(rows.iter().map(|row| row.get(0)).collect());
        *lock(&self.columns) = Some(Arc::clone(&columns));
        Ok(columns)
    }

    /// An idle connection, or a new one.
    async fn connect(&self) -> Result<Client, DeliveryError> {
        while let Some(client) = lock(&self.idle).pop() {
            if !client.is_closed() {
                return Ok(client);
            }
        }
        let client = self.client.open().await;
        let client = client.map_err(|error| DeliveryError::Unavailable(describe(&error)))?;
        let created = client.batch_execute(CREATE_POSITIONS).await;
        created.map_err(|error| delivery_error(&error))?;
        Ok(client)
    }
}

/// The position in a row of `anabranch_positions`.
fn stored_position(shard_key: &str, row: &Row) -> Result<String, ReadError> {
    let name = format!("the row {shard_key} of anabranch_positions");
    let position: String = row
        .try_get(0)
        .map_err(|error| Unreadable::content(&name, &describe(&error)))?;
    check_sequence_number(&name, &position)?;
    Ok(position)
}

/// The records as JSON lists, by the columns that they have. So columns that a record leaves out get their defaults.
fn rows(
    batch: &Batch<'_>,
    columns: &BTreeSet<String>,
) -> Result<BTreeMap<Vec<String>, String>, DeliveryError> {
    let mut groups = BTreeMap::<Vec<String>, String>::new();
    for (offset, record) in batch.records.iter().enumerate() {
        let refused = |message: &str| DeliveryError::Refused {
            refused: Refused::Found(offset),
            message: message.to_owned(),
        };
        for data in unpack(&record.data) {
            let data = std::str::from_utf8(data.as_ref());
            let fields = data.ok().and_then(field_names);
            let (Ok(data), Some(fields)) = (data, fields) else {
                return Err(refused(crate::json::NO_OBJECT));
            };
            let known = fields.into_iter().filter(|field| columns.contains(field));
            let known: BTreeSet<_> = known.collect();
            if known.is_empty() {
                return Err(refused(crate::json::NO_COLUMN));
            }
            let rows = groups.entry(known.into_iter().collect()).or_default();
            rows.push(if rows.is_empty() { '[' } else { ',' });
            rows.push_str(data);
        }
    }
    for rows in groups.values_mut() {
        rows.push(']');
    }
    Ok(groups)
}

/// Tells an error of the data from one of the database.
fn delivery_error(error: &tokio_postgres::Error) -> DeliveryError {
    let Some(reason) = error.as_db_error() else {
        return DeliveryError::Unavailable(describe(error));
    };
    let mut message = reason.message().to_owned();
    if let Some(detail) = reason.detail() {
        message = format!("{message}: {detail}");
    }
    let hint = match *reason.code() {
        SqlState::UNDEFINED_TABLE => ": create it, with a column for each field",
        SqlState::INSUFFICIENT_PRIVILEGE => {
            ": the user needs INSERT on the table and CREATE on its schema, for the table anabranch_positions"
        }
        _ => "",
    };
    let class = &reason.code().code()[..2];
    // 22 and 23: the values do not fit the columns, or break a constraint. Everything else is not about one record.
    if matches!(class, "22" | "23") {
        DeliveryError::refused(message)
    } else {
        DeliveryError::Unavailable(format!("{message}{hint}"))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
