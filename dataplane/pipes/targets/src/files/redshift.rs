//! Loads files into a table of Amazon Redshift, each exactly once.
//!
//! One transaction loads a file, and notes its name in the table `anabranch_files`. A lock on that table keeps two workers from
//! loading the same file at the same time. The file has the values of the columns, so `COPY` has nothing to match or to round.
//! Source: <https://docs.aws.amazon.com/redshift/latest/dg/r_COPY.html>

use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{Compression, FileFormat, Mapping, RedshiftTarget};
use anabranch_pipes_records::mapping::{Column, DataType, Mapper, UnmappedFields, UnmappedSummary};
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, RecordError, Target, UserRecord,
};
use async_trait::async_trait;
use parking_lot::RwLock;
use tokio_postgres::{Client, Error, SimpleQueryMessage, SimpleQueryRow};

use super::CAPABILITIES;
use super::bucket::Bucket;
use super::earlier::EarlierFiles;
use super::encoding::Content;
use super::prepared::prepare_line;
use super::rows::rejections;
use crate::connection::{Connector, PostgresPool, is_row_error, postgres_failure, quote_table};

const CREATE_FILES: &str = "CREATE TABLE IF NOT EXISTS anabranch_files \
    (pipe varchar(64) NOT NULL, file varchar(1024) NOT NULL)";
/// The timeout of a look-up, which may have to wake a serverless workgroup.
const QUERY_TIMEOUT: Duration = Duration::from_mins(2);
/// The timeout of each statement of a load. Redshift then cancels the statement, which releases the lock.
const LOAD_TIMEOUT: Duration = Duration::from_mins(15);

#[derive(Debug)]
pub struct RedshiftTable {
    staging: Bucket,
    pool: PostgresPool,
    settings: RedshiftTarget,
    pipe: String,
    mapping: Mapping,
    /// Has the columns as they were last read.
    mapper: RwLock<Arc<Mapper>>,
    earlier: EarlierFiles,
    unmapped: UnmappedFields,
}

impl RedshiftTable {
    /// Opens a table that exists.
    pub async fn open(
        pipe: &DesiredPipe,
        settings: &RedshiftTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let staging = Bucket::new(
            &pipe.name,
            &settings.staging,
            FileFormat::JsonLines,
            Compression::Gzip,
            connector,
        )?;
        let password = settings.password.as_ref();
        let tls = settings.tls.as_ref();
        let pool = connector.postgres(&settings.url, password, tls)?;
        Ok(Self {
            mapper: RwLock::new(read_columns(&pool, &settings.table, &pipe.mapping).await?),
            staging,
            pool,
            settings: settings.clone(),
            pipe: pipe.name.clone(),
            mapping: pipe.mapping.clone(),
            earlier: EarlierFiles::default(),
            unmapped: UnmappedFields::default(),
        })
    }

    /// Reads the columns again, and takes the new and changed ones.
    async fn update(&self) -> Result<Arc<Mapper>, DeliveryError> {
        let mapper = read_columns(&self.pool, &self.settings.table, &self.mapping).await?;
        let mut known = self.mapper.write();
        // The lines of checked records belong to the known columns.
        if known.columns() != mapper.columns() {
            *known = mapper;
        }
        Ok(Arc::clone(&known))
    }

    /// Whether a file is loaded. Compares only its name, because the prefix may have changed since the load.
    async fn is_loaded(&self, client: &Client, path: &str) -> Result<bool, DeliveryError> {
        let name = &path[path.rfind(&format!("{}-", self.pipe)).unwrap_or(0)..];
        let [pipe, file] = [&self.pipe, name].map(quote_text);
        let length = name.chars().count();
        let known = format!(
            "SELECT 1 FROM anabranch_files WHERE pipe = {pipe} AND RIGHT(file, {length}) = {file}"
        );
        Ok(!query(client, &known).await?.is_empty())
    }

    async fn has_loaded(&self, path: &str) -> Result<bool, DeliveryError> {
        let is_loaded = self.pool.with(QUERY_TIMEOUT, async |client| {
            query(client, CREATE_FILES).await?;
            self.is_loaded(client, path).await
        });
        is_loaded.await
    }

    async fn load(&self, path: &str) -> Result<(), DeliveryError> {
        let load = async |client: &mut Client| self.load_with(client, path).await;
        self.pool.with(LOAD_TIMEOUT + QUERY_TIMEOUT, load).await
    }

    async fn load_with(&self, client: &Client, path: &str) -> Result<(), DeliveryError> {
        let limit = LOAD_TIMEOUT.as_millis();
        let begin =
            format!("BEGIN; SET LOCAL statement_timeout TO {limit}; LOCK TABLE anabranch_files");
        query(client, &begin).await?;
        if !self.is_loaded(client, path).await? {
            client
                .batch_execute(&self.copy(path))
                .await
                .map_err(|error| copy_failure(&error))?;
            let [pipe, file] = [&self.pipe, path].map(quote_text);
            let note = format!("INSERT INTO anabranch_files (pipe, file) VALUES ({pipe}, {file})");
            query(client, &note).await?;
        }
        query(client, "COMMIT").await.map(drop)
    }

    fn copy(&self, path: &str) -> String {
        let RedshiftTarget {
            table,
            iam_role,
            staging,
            ..
        } = &self.settings;
        let role = iam_role.as_deref();
        format!(
            "COPY {} FROM {} IAM_ROLE {} REGION {} FORMAT JSON 'auto ignorecase' GZIP DATEFORMAT 'auto' TIMEFORMAT 'auto'",
            quote_table(table),
            quote_text(&format!("s3://{}/{path}", staging.bucket)),
            role.map_or_else(|| "default".to_owned(), quote_text),
            quote_text(&staging.region),
        )
    }
}

#[async_trait]
impl Target for RedshiftTable {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        let mapper = self.mapper.read();
        prepare_line(&mapper, record, &self.unmapped)
    }

    async fn refresh(&self) -> Result<(), DeliveryError> {
        self.update().await.map(drop)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let path = self.staging.path("", batch.name);
        let file: &str = path.as_ref();
        // This check comes first, because a rejection promises that the table has nothing of this name.
        if self.has_loaded(file).await? {
            return Ok(());
        }
        let mapper = self.update().await?;
        rejections(&mapper, batch.records)?;
        let records: Vec<_> = batch.records.iter().collect();
        self.staging
            .put(&path, &Content::Rows(mapper), &records, batch.origin)
            .await?;
        self.load(file).await
    }

    /// Loads a file that is only staged, because [`Self::send`] would keep it with the record in it.
    async fn has_file(&self, batch: &Batch<'_>) -> Result<bool, DeliveryError> {
        let path = self.staging.path("", batch.name);
        let file: &str = path.as_ref();
        let look_up = async {
            if self.has_loaded(file).await? {
                return Ok(true);
            }
            if self.staging.has(&path).await? != Some(true) {
                return Ok(false);
            }
            match self.load(file).await {
                Err(DeliveryError::Record(_)) => Ok(false),
                loaded => loaded.map(|()| true),
            }
        };
        self.earlier.has(file, look_up).await
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("write it to a row of {}", self.settings.table))
    }

    fn unmapped(&self) -> Option<UnmappedSummary> {
        self.unmapped.summary()
    }
}

async fn read_columns(
    pool: &PostgresPool,
    table: &str,
    mapping: &Mapping,
) -> Result<Arc<Mapper>, DeliveryError> {
    let statement = format!(
        "SELECT attname, format_type(atttypid, atttypmod), attnotnull AND NOT atthasdef FROM pg_attribute \
         WHERE attrelid = {}::regclass AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
        quote_text(&quote_table(table)),
    );
    let rows = pool
        .with(QUERY_TIMEOUT, async |client| {
            query(client, &statement).await
        })
        .await?;
    let columns = rows.iter().map(|row| {
        let [name, kind, is_required] = [0, 1, 2].map(|index| row.try_get(index).ok().flatten());
        Column {
            name: name.unwrap_or_default().to_owned(),
            kind: match DataType::of_sql(kind.unwrap_or_default()) {
                // Redshift counts bytes.
                DataType::VarChar(length) => DataType::VarBytes(length),
                kind => kind,
            },
            is_required: is_required == Some("t"),
        }
    });
    Ok(Arc::new(Mapper::for_redshift(columns.collect(), mapping)?))
}

/// Runs a statement with the simple protocol, which Redshift supports for all statements here.
async fn query(client: &Client, statement: &str) -> Result<Vec<SimpleQueryRow>, DeliveryError> {
    let messages = client
        .simple_query(statement)
        .await
        .map_err(|error| postgres_failure(&error))?;
    let rows = messages.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    Ok(rows.collect())
}

/// Classifies an error of `COPY`. Redshift has no code for a row that it rejects, but its message names the system table with the details.
fn copy_failure(error: &Error) -> DeliveryError {
    let message = error.as_db_error().map_or("", |reason| reason.message());
    let tables = ["stl_load_errors", "sys_load_error_detail"];
    if is_row_error(error) || tables.iter().any(|table| message.contains(table)) {
        return DeliveryError::rejected(message);
    }
    postgres_failure(error)
}

fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
