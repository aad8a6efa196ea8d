//! Writes records into a table of PostgreSQL, each exactly once.
//!
//! One transaction writes the rows of a batch and the position of its shard, in the table `anabranch_positions`. The
//! position that the transaction replaces must be the one that this worker knows. So two workers cannot write the same
//! records, and a database that has lost transactions is noticed. A database loses its last transactions first, so a shard
//! whose row is there has all that came before. The first transaction of a shard has no such row, and checks all others.

mod change_times;
mod columns;
mod errors;
mod event_fields;
mod search;
mod table;

use std::borrow::Cow;
use std::collections::HashMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{self, Mapping};
use anabranch_domain::with_causes;
use anabranch_pipes_records::mapping::{UnmappedFields, UnmappedSummary};
use anabranch_pipes_records::{
    Batch, Capabilities, Checkpoint, CommitGate, Confirmation, DeliveryError, GateAnswer, Origin,
    Prepared, RecordError, RejectedRecord, Rejection, Target, UserRecord,
};
use anabranch_wire::versioned_json::Unreadable;
use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use self::columns::columns;
use self::errors::{Circumstances, no_room};
use self::search::{Outcome, Search};
use self::table::{Row, Statement, Table};
use crate::connection::{Connector, PostgresPool, postgres_failure, quote_table};
use crate::upsert::Upsert;

const WRITE_TIMEOUT: Duration = Duration::from_mins(2);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a transaction holds its locks while the pipe stores its own state. After that, it starts again when the state is stored.
const GATE_WAIT_MAX: Duration = Duration::from_secs(1);
const RECORDS_MAX: usize = 10_000;
/// How long the columns are used without reading them again, while every field has one.
const COLUMNS_AGE_MAX: Duration = Duration::from_secs(1);
/// Statements that are sent without waiting for a response. Up to 30, `join_all` starts them in their order.
const PIPELINE_MAX: usize = 30;

/// A server does not notice a closed connection while it waits for a lock, and a worker that hangs holds its locks. So the
/// server needs deadlines of its own, unless it has some.
const BEGIN: &str = "BEGIN; SELECT set_config(name, '100s', true) \
    FROM (VALUES ('statement_timeout'), ('idle_in_transaction_session_timeout')) AS limits (name) WHERE current_setting(name) = '0'";
/// Without the lock, one of two sessions that create the table together fails.
const CREATE_POSITIONS: &str = "SELECT pg_advisory_xact_lock(hashtext('anabranch_positions')); \
    CREATE TABLE IF NOT EXISTS anabranch_positions \
    (pipe text NOT NULL, shard text NOT NULL, position text NOT NULL, PRIMARY KEY (pipe, shard))";
const GET_POSITION: &str =
    "SELECT position FROM anabranch_positions WHERE pipe = $1 AND shard = $2";
const GET_POSITIONS: &str =
    "SELECT shard, position FROM anabranch_positions WHERE pipe = $1 AND shard = ANY($2)";
const FIRST_POSITION: &str = "INSERT INTO anabranch_positions (pipe, shard, position) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
const NEXT_POSITION: &str =
    "UPDATE anabranch_positions SET position = $3 WHERE pipe = $1 AND shard = $2 AND position = $4";

#[derive(Debug)]
pub struct PostgresTarget {
    pool: PostgresPool,
    pipe: String,
    /// The quoted name of the table.
    table_name: String,
    mapping: Mapping,
    upsert: Option<Upsert>,
    has_on_failure: bool,
    known: Mutex<KnownTable>,
    /// The last position that was written or read, by shard.
    positions: Mutex<HashMap<String, String>>,
    unmapped: UnmappedFields,
    /// Whether the last batch had a bad row. The next one then begins with the [`Search`].
    expects_bad_rows: AtomicBool,
}

/// The table as it was last read.
#[derive(Clone, Debug)]
struct KnownTable {
    table: Arc<Table>,
    /// When the query for its columns was sent.
    asked: Instant,
}

/// What one transaction writes.
#[derive(Clone, Copy)]
struct Transaction<'a> {
    table: &'a Table,
    rows: &'a [&'a Row],
    shard_key: &'a str,
    /// The new position of the shard. A preview has none.
    end: Option<&'a str>,
    circumstances: Circumstances,
}

impl Transaction<'_> {
    fn classify(&self, error: &Error) -> DeliveryError {
        self.circumstances.classify(error, self.rows)
    }
}

impl PostgresTarget {
    /// Reads the columns of the table.
    pub async fn open(
        pipe: &DesiredPipe,
        settings: &pipe::PostgresTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let pool = connector.postgres(
            &settings.url,
            settings.password.as_ref(),
            settings.tls.as_ref(),
        )?;
        let upsert = settings
            .upsert
            .as_ref()
            .map(|upsert| Upsert::new(upsert, pipe.decode))
            .transpose()?;
        let table_name = quote_table(&settings.table);

        let asked = Instant::now();
        let read = async |client: &mut Client| columns(client, &table_name).await;
        let columns = pool.with(READ_TIMEOUT, read).await?;
        let table = Table::new(&table_name, columns, &pipe.mapping, upsert.as_ref())?;
        Ok(Self {
            pool,
            pipe: pipe.name.clone(),
            table_name,
            mapping: pipe.mapping.clone(),
            upsert,
            has_on_failure: pipe.failure_stream.is_some() || pipe.failure_bucket.is_some(),
            known: Mutex::new(KnownTable {
                table: Arc::new(table),
                asked,
            }),
            positions: Mutex::default(),
            unmapped: UnmappedFields::default(),
            expects_bad_rows: AtomicBool::new(false),
        })
    }

    async fn read_table(&self, client: &Client) -> Result<Arc<Table>, DeliveryError> {
        let asked = Instant::now();
        let columns = columns(client, &self.table_name).await?;
        let mut known = self.known.lock();
        if known.table.columns != columns {
            let table = Table::new(
                &self.table_name,
                columns,
                &self.mapping,
                self.upsert.as_ref(),
            );
            known.table = Arc::new(table?);
        }
        known.asked = asked;
        Ok(Arc::clone(&known.table))
    }

    /// A field without a column may have got one just now, so the columns are read again before such a field is left out.
    async fn table_for(
        &self,
        client: &Client,
        batch: &Batch<'_>,
    ) -> Result<Arc<Table>, DeliveryError> {
        let KnownTable { table, asked } = self.known.lock().clone();
        let is_complete = |row: &Row| row.version == table.version && row.unmapped.is_empty();
        let mut rows = batch.records.iter().map(UserRecord::prepared::<Row>);
        if asked.elapsed() < COLUMNS_AGE_MAX && rows.all(|row| row.is_some_and(is_complete)) {
            return Ok(table);
        }
        self.read_table(client).await
    }

    /// The rows of a batch. A record that was checked with other columns is mapped again.
    fn rows<'a>(
        &self,
        table: &Table,
        batch: &Batch<'a>,
    ) -> Result<Vec<Cow<'a, Row>>, DeliveryError> {
        let mut rows = Vec::with_capacity(batch.records.len());
        let mut rejected = Vec::new();
        for (offset, record) in batch.records.iter().enumerate() {
            match record.prepared::<Row>() {
                Some(row) if row.version == table.version => rows.push(Cow::Borrowed(row)),
                _ => match table.row(record, self.upsert.as_ref()) {
                    Ok(row) => rows.push(Cow::Owned(row)),
                    Err(reason) => rejected.push(RejectedRecord {
                        offset,
                        reason: reason.to_string(),
                    }),
                },
            }
        }
        if !rejected.is_empty() {
            return Err(DeliveryError::Record(Rejection::Found(rejected)));
        }
        Ok(rows)
    }

    /// Writes a batch in one transaction, which commits after `gate`. Without a gate, rolls it back, and returns a sentence about
    /// what would have happened.
    async fn write(
        &self,
        client: &Client,
        batch: &Batch<'_>,
        gate: Option<CommitGate>,
    ) -> Result<String, DeliveryError> {
        let table = self.table_for(client, batch).await?;
        let owned = self.rows(&table, batch)?;
        let rows: Vec<&Row> = owned.iter().map(AsRef::as_ref).collect();
        let batch_end = batch.end().map(|end| end.to_string());
        let whole = Transaction {
            table: &table,
            rows: &rows,
            shard_key: batch.shard_key,
            end: batch_end.as_deref().filter(|_| gate.is_some()),
            circumstances: Circumstances {
                has_on_failure: self.has_on_failure,
                is_repeated: batch.origin == Origin::Resumed,
            },
        };
        let rejected = self.write_valid_rows(client, whole).await?;
        let is_kept = |offset: &usize| {
            rejected
                .binary_search_by_key(offset, |it| it.offset)
                .is_err()
        };
        let offsets: Vec<usize> = (0..rows.len()).filter(is_kept).collect();
        let (Some(gate), Some(&last)) = (gate, offsets.last()) else {
            if !rejected.is_empty() {
                return Err(DeliveryError::Record(Rejection::Found(rejected)));
            }
            let undone = client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK");
            undone.await.map_err(|error| whole.classify(&error))?;
            return Ok(table.describe(&rows));
        };

        let end = batch.records[last].checkpoint().to_string();
        let kept_rows: Vec<&Row> = offsets.iter().map(|offset| rows[*offset]).collect();
        let kept = Transaction {
            rows: &kept_rows,
            end: Some(&end),
            ..whole
        };
        if kept.end != whole.end {
            let parameters = [
                text(&self.pipe),
                text(&batch.shard_key),
                text(&end),
                text(&batch_end),
            ];
            let moved = client.execute_typed(NEXT_POSITION, &parameters).await;
            moved.map_err(|error| positions_failure(&error))?;
        }
        if !self.pass(client, kept, gate(rejected.clone())).await? {
            return Err(DeliveryError::Record(Rejection::Found(rejected)));
        }
        // If the response is lost, the next attempt finds another position than it expects.
        if let Err(error) = client.batch_execute("COMMIT").await {
            // Deferred constraints fail here. The search checks them at once.
            let failure = kept.classify(&error);
            let is_rejection = matches!(failure, DeliveryError::Record(_));
            self.expects_bad_rows.store(is_rejection, Relaxed);
            return Err(failure);
        }

        for row in &kept_rows {
            table.count(row, &self.unmapped);
        }
        self.positions
            .lock()
            .insert(batch.shard_key.to_owned(), end);
        Ok(String::new())
    }

    /// Waits for the answer of the gate. If that is true, the transaction is open and has its rows.
    async fn pass(
        &self,
        client: &Client,
        transaction: Transaction<'_>,
        mut answer: GateAnswer,
    ) -> Result<bool, DeliveryError> {
        if let Ok(may_commit) = timeout(GATE_WAIT_MAX, &mut answer).await {
            return Ok(may_commit);
        }
        roll_back(client).await?;
        if !answer.await {
            return Ok(false);
        }
        self.begin(client, transaction).await?;
        execute(client, transaction).await.map(|()| true)
    }

    /// Begins the transaction, and writes its rows. Returns those that the database has rejected, if the search can tell.
    async fn write_valid_rows(
        &self,
        client: &Client,
        transaction: Transaction<'_>,
    ) -> Result<Vec<RejectedRecord>, DeliveryError> {
        let new_search = || Search::new(transaction.table, transaction.rows);
        self.begin(client, transaction).await?;
        let mut first_failure = None;
        let expected = self.expects_bad_rows.load(Relaxed).then(new_search);
        let search = if let Some(search) = expected.flatten() {
            search
        } else {
            let Err(failure) = execute(client, transaction).await else {
                return Ok(Vec::new());
            };
            // A value that its type cannot parse can have any code.
            let may_be_row = matches!(
                failure,
                DeliveryError::Record(Rejection::Unknown(_) | Rejection::Found(_))
                    | DeliveryError::Unexplained { .. }
                    | DeliveryError::Configuration(_)
            );
            let Some(search) = may_be_row.then(new_search).flatten() else {
                return Err(failure);
            };
            first_failure = Some(failure);
            roll_back(client).await?;
            self.begin(client, transaction).await?;
            search
        };

        let outcome = search.run(client).await;
        let has_found = matches!(&outcome, Ok(Outcome::Rejected(rows)) if !rows.is_empty());
        self.expects_bad_rows
            .store(has_found && transaction.end.is_some(), Relaxed);
        match outcome {
            Ok(Outcome::Rejected(rejected)) => Ok(rejected),
            Ok(Outcome::NoRoom(reason)) => Err(no_room(reason, transaction.rows)),
            Err(error) => {
                // An error without a context is not from within the block: the role may not use PL/pgSQL.
                let has_not_run = error.as_db_error().is_some_and(|it| it.where_().is_none());
                let failure = first_failure.filter(|_| has_not_run);
                Err(failure.unwrap_or_else(|| transaction.classify(&error)))
            }
        }
    }

    /// Begins a transaction, and moves the position.
    async fn begin(
        &self,
        client: &Client,
        transaction: Transaction<'_>,
    ) -> Result<(), DeliveryError> {
        let begun = client.batch_execute(BEGIN).await;
        begun.map_err(|error| postgres_failure(&error))?;
        if transaction.table.takes_items {
            // Within the transaction, so that a preview leaves no table behind.
            let found = client.query_typed(change_times::EXISTS, &[]).await;
            if found.map_err(|error| postgres_failure(&error))?.is_empty() {
                let created = client.batch_execute(change_times::CREATE).await;
                created.map_err(|error| postgres_failure(&error))?;
            }
        }
        match transaction.end {
            Some(end) => self.move_position(client, transaction.shard_key, end).await,
            None => Ok(()),
        }
    }

    /// Moves the position of a shard to `end`, if the database still has the position that this worker knows.
    async fn move_position(
        &self,
        client: &Client,
        shard_key: &str,
        end: &str,
    ) -> Result<(), DeliveryError> {
        let before = self.positions.lock().get(shard_key).cloned();
        // Otherwise lost rows of a parent would be written again after those of its child.
        if before.is_none() && self.is_behind(client).await? {
            return Err(DeliveryError::Superseded);
        }

        let mut parameters = vec![text(&self.pipe), text(&shard_key), text(&end)];
        parameters.extend(before.as_ref().map(text));
        let statement = if before.is_some() {
            NEXT_POSITION
        } else {
            FIRST_POSITION
        };
        match client.execute_typed(statement, &parameters).await {
            Ok(0) => Err(DeliveryError::Superseded),
            Ok(_) => Ok(()),
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {
                Err(DeliveryError::Superseded)
            }
            Err(error) => Err(positions_failure(&error)),
        }
    }

    /// Reads the position of a shard. Creates the table of positions only if it is missing, because that needs a permission even with
    /// `IF NOT EXISTS`.
    async fn read_position(
        &self,
        client: &Client,
        shard_key: &str,
    ) -> Result<Option<Checkpoint>, DeliveryError> {
        let parameters = [text(&self.pipe), text(&shard_key)];
        let mut found = client.query_typed(GET_POSITION, &parameters).await;
        if found
            .as_ref()
            .is_err_and(|error| error.code() == Some(&SqlState::UNDEFINED_TABLE))
        {
            client
                .batch_execute(CREATE_POSITIONS)
                .await
                .map_err(|error| positions_failure(&error))?;
            found = client.query_typed(GET_POSITION, &parameters).await;
        }

        let Some(row) = found.map_err(|error| positions_failure(&error))?.pop() else {
            self.positions.lock().remove(shard_key);
            return Ok(None);
        };

        let unreadable = |error: &dyn std::error::Error| {
            let name = format!("the row {shard_key} of anabranch_positions");
            DeliveryError::Configuration(
                Unreadable::content(&name, &with_causes(error)).to_string(),
            )
        };
        let position: String = row.try_get(0).map_err(|error| unreadable(&error))?;
        let checkpoint = position
            .parse::<Checkpoint>()
            .map_err(|error| unreadable(&error))?;
        self.positions.lock().insert(shard_key.to_owned(), position);
        Ok(Some(checkpoint))
    }

    /// Whether the database lacks a position that it has had, also one of a replay.
    async fn is_behind(&self, client: &Client) -> Result<bool, DeliveryError> {
        // The positions are copied before the query, so the database has committed them all.
        let known = self.positions.lock().clone();
        if known.is_empty() {
            return Ok(false);
        }

        let shards: Vec<&str> = known.keys().map(String::as_str).collect();
        let parameters = [text(&self.pipe), (&shards, Type::TEXT_ARRAY)];
        let rows = match client.query_typed(GET_POSITIONS, &parameters).await {
            Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => return Ok(true),
            rows => rows.map_err(|error| positions_failure(&error))?,
        };

        let parse = |position: &str| position.parse::<Checkpoint>().ok();
        let kept = rows.iter().filter(|row| {
            let [shard_key, position] =
                [0, 1].map(|index| row.try_get::<_, &str>(index).unwrap_or_default());
            known
                .get(shard_key)
                .is_some_and(|had| parse(position) >= parse(had))
        });
        Ok(kept.count() < known.len())
    }
}

#[async_trait]
impl Target for PostgresTarget {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            confirmation: Confirmation::Checkpoint,
            records_max: RECORDS_MAX,
            ..Capabilities::DEFAULT
        }
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        let table = Arc::clone(&self.known.lock().table);
        let row = table.row(record, self.upsert.as_ref())?;
        record.prepared = Some(Prepared {
            bytes: row.memory_bytes(),
            value: Arc::new(row),
        });
        Ok(())
    }

    async fn refresh(&self) -> Result<(), DeliveryError> {
        let read = async |client: &mut Client| self.read_table(client).await;
        self.pool.with(READ_TIMEOUT, read).await.map(drop)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let open: CommitGate = Box::new(|rejected| Box::pin(ready(rejected.is_empty())));
        self.send_gated(batch, open).await
    }

    async fn send_gated(&self, batch: &Batch<'_>, gate: CommitGate) -> Result<(), DeliveryError> {
        if batch.records.is_empty() {
            return Ok(());
        }
        let write = async move |client: &mut Client| self.write(client, batch, Some(gate)).await;
        self.pool.with(WRITE_TIMEOUT, write).await.map(drop)
    }

    async fn preview(&self, batch: &Batch<'_>) -> Result<String, DeliveryError> {
        let write = async |client: &mut Client| self.write(client, batch, None).await;
        self.pool.with(WRITE_TIMEOUT, write).await
    }

    async fn checkpoint(&self, shard_key: &str) -> Result<Option<Checkpoint>, DeliveryError> {
        let read = async |client: &mut Client| self.read_position(client, shard_key).await;
        self.pool.with(READ_TIMEOUT, read).await
    }

    async fn has_lost(&self) -> Result<bool, DeliveryError> {
        let read = async |client: &mut Client| self.is_behind(client).await;
        self.pool.with(READ_TIMEOUT, read).await
    }

    fn unmapped(&self) -> Option<UnmappedSummary> {
        self.unmapped.summary()
    }
}

async fn roll_back(client: &Client) -> Result<(), DeliveryError> {
    let undone = client.batch_execute("ROLLBACK").await;
    undone.map_err(|error| postgres_failure(&error))
}

/// Writes the rows in as few statements as possible.
async fn execute(client: &Client, transaction: Transaction<'_>) -> Result<(), DeliveryError> {
    let statements = transaction.table.statements(transaction.rows);
    for statements in statements.chunks(PIPELINE_MAX) {
        let running: Vec<_> = statements
            .iter()
            .map(|statement| execute_one(client, statement))
            .collect();
        // After the first error, the others only say that the transaction is aborted.
        for (statement, result) in statements.iter().zip(join_all(running).await) {
            let found = result.map_err(|error| transaction.classify(&error))?;
            if found < statement.row_count as u64
                && let Some(error) = &statement.if_missing
            {
                return Err(DeliveryError::rejected(RecordError::from(error.clone())));
            }
        }
    }
    Ok(())
}

async fn execute_one(client: &Client, statement: &Statement) -> Result<u64, Error> {
    client
        .execute_typed(&statement.sql, &[text(&statement.rows)])
        .await
}

fn text<T: ToSql + Sync>(value: &T) -> (&(dyn ToSql + Sync), Type) {
    (value, Type::TEXT)
}

fn positions_failure(error: &Error) -> DeliveryError {
    match error.as_db_error() {
        Some(reason) if *reason.code() == SqlState::INSUFFICIENT_PRIVILEGE => {
            DeliveryError::Configuration(format!(
                "{}: the user needs SELECT, INSERT and UPDATE on the table anabranch_positions, or CREATE on its schema",
                reason.message()
            ))
        }
        _ => postgres_failure(error),
    }
}
