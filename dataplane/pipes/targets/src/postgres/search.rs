//! Writes the rows that the database accepts, and finds the others, in one pass.
//!
//! The error of a statement does not name its row, and bisecting from here would cost several transactions for each bad row. So a
//! block of PL/pgSQL, `search.sql`, writes small groups of rows in subtransactions. It notes the rows that are at fault beyond doubt,
//! and raises any other error again.

use std::fmt::Write as _;

use anabranch_pipes_records::{RecordError, RejectedRecord};
use serde::Deserialize;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};

use super::errors::OUTAGES;
use super::table::{Row, Table};
use super::text;

/// The most different statements in one block, which chooses among them one by one.
const STATEMENTS_MAX: usize = 256;
/// A block takes no parameters, so it gets settings of the transaction.
const SET_INPUT: &str = "SELECT num_nulls(set_config('anabranch.rows', $1, true), set_config('anabranch.starts', $2::text, true), \
    set_config('anabranch.statements', $3::text, true), set_config('anabranch.run_ends', $4::text, true))";
const GET_FAILURES: &str = "SELECT current_setting('anabranch.failures')";
const CHUNK: &str = "anabranch_search.chunk";
/// The declarations of variables that get the defaults of all columns except `$2`.
const DEFAULTS: &str = "SELECT coalesce(string_agg( \
        format('anabranch_%s %s := %s;', attnum, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid)), ' '), '') \
    FROM pg_attrdef JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) \
    WHERE adrelid = $1::regclass AND attgenerated = '' AND attname <> ALL($2)";
/// The unique indexes of a single column that a sequence fills, with that column.
const SERIAL_KEYS: &str = "SELECT relname::text, attname::text FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid \
    JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0] LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum) \
    WHERE indrelid = $1::regclass AND indisunique AND indnkeyatts = 1 \
    AND (attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE 'nextval(%')";

/// The input of the block for one batch.
pub(super) struct Search<'a> {
    table: &'a Table,
    rows: &'a [&'a Row],
    /// For each different statement, its text in the block, and the first run of rows that it writes.
    statements: Vec<BlockStatement<'a>>,
    /// For each run, the index in `statements`.
    run_statements: Vec<i32>,
    run_ends: Vec<i32>,
}

struct BlockStatement<'a> {
    sql: String,
    run: &'a [&'a Row],
}

/// A row that has failed alone. The block writes the fields in this order.
#[derive(Debug, Deserialize)]
struct Failure {
    offset: usize,
    code: String,
    message: String,
    detail: String,
    constraint: String,
}

pub(super) enum Outcome {
    /// The transaction has all rows but these.
    Rejected(Vec<RejectedRecord>),
    /// The table is at fault: this error does not depend on the values of the rows.
    NoRoom(String),
}

impl<'a> Search<'a> {
    /// `None` if the rows need too many different statements, or if a record needs two.
    pub(super) fn new(table: &'a Table, rows: &'a [&'a Row]) -> Option<Self> {
        if rows.iter().any(|row| row.changes_key()) {
            return None;
        }
        let mut search = Self {
            table,
            rows,
            statements: Vec::new(),
            run_statements: Vec::new(),
            run_ends: Vec::new(),
        };
        let mut end = 0;
        for run in table.runs(rows) {
            let sql = in_block(table, run);
            let known = search.statements.iter().position(|known| known.sql == sql);
            let index = known.unwrap_or(search.statements.len());
            if index == STATEMENTS_MAX {
                return None;
            }
            if known.is_none() {
                search.statements.push(BlockStatement { sql, run });
            }
            end += run.len();
            search.run_statements.push(int(index));
            search.run_ends.push(int(end));
        }
        Some(search)
    }

    /// Runs in the open transaction.
    pub(super) async fn run(&self, client: &Client) -> Result<Outcome, Error> {
        let mut data = String::new();
        let mut starts = vec![1];
        for row in self.rows {
            data.push_str(row.json());
            data.push(',');
            starts.push(int(data.len() + 1));
        }
        let input = [
            text(&data),
            (&starts, Type::INT4_ARRAY),
            (&self.run_statements, Type::INT4_ARRAY),
            (&self.run_ends, Type::INT4_ARRAY),
        ];
        client.execute_typed(SET_INPUT, &input).await?;
        let statements = format!("{}; {}", self.lock(), self.block());
        client.batch_execute(&statements).await?;
        let found = client.query_typed_one(GET_FAILURES, &[]).await?;
        let failures: Vec<Failure> =
            serde_json::from_str(found.try_get(0)?).expect("the block has written this list");

        if let Some(failure) = self.fault_of_table(client, &failures).await? {
            return Ok(Outcome::NoRoom(failure.reason()));
        }
        let rejected = failures.iter().map(|failure| RejectedRecord {
            offset: failure.offset,
            reason: failure.reason(),
        });
        Ok(Outcome::Rejected(rejected.collect()))
    }

    /// Keeps the definition of the table until the transaction ends. A failed subtransaction releases its locks, so the table could be
    /// repaired before [`Self::fault_of_table`] looks, and its rows would get the blame. `LOCK` needs more permissions than a write.
    fn lock(&self) -> String {
        let write = self.table.sql(&self.rows[..1], "'[]'");
        format!("PREPARE anabranch_lock AS {write}; DEALLOCATE anabranch_lock")
    }

    fn block(&self) -> String {
        let mut write = String::new();
        let mut read = String::new();
        for (index, BlockStatement { sql, run }) in self.statements.iter().enumerate() {
            let columns = self.table.base_types(run);
            write!(write, "WHEN {index} THEN {sql} ").expect("a string takes everything");
            write!(
                read,
                "WHEN {index} THEN PERFORM FROM json_to_recordset({CHUNK}) AS given ({columns}); "
            )
            .expect("a string takes everything");
        }
        // The names of columns can contain placeholders, so the template is split before they are in it.
        let template = include_str!("search.sql").replace("{outages}", &OUTAGES.join("|"));
        let (start, rest) = template.split_once("{write}").expect("a placeholder");
        let (middle, end) = rest.split_once("{read}").expect("a placeholder");
        format!(
            "DO {}",
            literal(&[start, &write, middle, &read, end].concat())
        )
    }

    /// A failure that has the code of a bad row, but that any row would get: a sequence is behind the keys in the table, a default
    /// does not fit its column, or the statement also fails without rows.
    async fn fault_of_table<'f>(
        &self,
        client: &Client,
        failures: &'f [Failure],
    ) -> Result<Option<&'f Failure>, Error> {
        if failures.is_empty() {
            return Ok(None);
        }
        let has_class = |class: &str| failures.iter().any(|it| it.code.starts_with(class));
        let failed: Vec<&Row> = failures.iter().map(|it| self.rows[it.offset]).collect();
        let table = text(&self.table.name);

        if has_class("23505") {
            for key in client
                .query_typed(SERIAL_KEYS, std::slice::from_ref(&table))
                .await?
            {
                let index: &str = key.try_get(0)?;
                let column: &str = key.try_get(1)?;
                let is_serial = |failure: &&Failure| {
                    let row = &self.rows[failure.offset..=failure.offset];
                    failure.constraint == index && !self.table.given_by_all(row).contains(&column)
                };
                if let Some(failure) = failures.iter().find(is_serial) {
                    return Ok(Some(failure));
                }
            }
        }

        let mut tests = vec![self.table.sql(&failed[..1], "'[]'")];
        if has_class("22") {
            let given = self.table.given_by_all(&failed);
            let parameters = [table, (&given, Type::TEXT_ARRAY)];
            let defaults = client.query_typed_one(DEFAULTS, &parameters).await?;
            let declarations: &str = defaults.try_get(0)?;
            let block = format!("DECLARE {declarations} BEGIN END");
            tests.push(format!("DO {}", literal(&block)));
        }
        for test in tests {
            let tried = client
                .batch_execute(&format!("SAVEPOINT test; {test}"))
                .await;
            client
                .batch_execute("ROLLBACK TO test; RELEASE test")
                .await?;
            let error = tried.as_ref().err().and_then(Error::as_db_error);
            let is_same =
                |failure: &&Failure| error.is_some_and(|error| error.message() == failure.message);
            if let Some(failure) = failures.iter().find(is_same) {
                return Ok(Some(failure));
            }
        }
        Ok(None)
    }
}

impl Failure {
    fn reason(&self) -> String {
        match self.detail.as_str() {
            "" => self.message.clone(),
            detail => format!("{}: {detail}", self.message),
        }
    }
}

/// The statement for a run of rows, in PL/pgSQL.
fn in_block(table: &Table, run: &[&Row]) -> String {
    let sql = table.sql(run, CHUNK);
    let mut statement = match sql.strip_prefix("SELECT") {
        Some(query) => format!("PERFORM{query};"),
        None => format!("{sql};"),
    };
    if let Some(error) = &run[0].if_missing {
        let message = literal(&RecordError::from(error.clone()).to_string());
        write!(statement, " GET DIAGNOSTICS written = ROW_COUNT; IF written < size THEN RAISE USING MESSAGE = {message}; END IF;")
            .expect("a string takes everything");
    }
    statement
}

/// A string constant that does not depend on `standard_conforming_strings`.
fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''"))
}

/// PostgreSQL takes no parameter above 1 GB, so it rejects the rows before it uses a wrong offset.
fn int(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}
