//! Appends records to a table of Apache Iceberg. A batch is one snapshot.
//!
//! Files of a failed attempt stay in the store, until the table's `remove_orphan_files` deletes them.

use std::sync::Arc;

use anabranch_crds::DesiredPipe;
use anabranch_crds::pipe::{IcebergTarget, Mapping};
use anabranch_domain::with_causes;
use anabranch_pipes_records::mapping::{UnmappedFields, UnmappedSummary};
use anabranch_pipes_records::{
    Batch, Capabilities, DeliveryError, Origin, RecordError, Source, Target, UserRecord,
};
use async_trait::async_trait;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{Schema, TableMetadata};
use iceberg::{Error, ErrorKind, TableIdent};
use parking_lot::RwLock;
use parquet::basic::Compression as Codec;

use super::earlier::EarlierFiles;
use super::iceberg_commit::CommitOnce;
use super::iceberg_creation::Creation;
use super::iceberg_partitions::check_spec;
use super::iceberg_storage::open_table;
use super::parquet_file::table_codec;
use super::prepared::prepare_values;
use super::rows::{Table, rejections};
use super::{CAPABILITIES, iceberg_files};
use crate::connection::{CatalogTable, Connector, cause};

#[derive(Debug)]
pub struct IcebergTable {
    catalog: CatalogTable,
    name: String,
    pipe: String,
    mapping: Mapping,
    codec: Codec,
    creation: Option<Creation>,
    /// The columns that the table had when it was last loaded.
    columns: RwLock<Arc<Table>>,
    earlier: EarlierFiles,
    unmapped: UnmappedFields,
}

impl IcebergTable {
    /// Opens a table that exists, or one that [`Target::prepare`] creates.
    pub async fn open(
        pipe: &DesiredPipe,
        settings: &IcebergTarget,
        connector: Connector<'_>,
    ) -> Result<Self, DeliveryError> {
        let name = &settings.table;
        let failed = |error| failure(name, &error);
        let table = TableIdent::from_strs(name.split('.')).map_err(failed)?;
        let catalog = CatalogTable::new(connector.iceberg(settings)?, table);

        let creation = settings.create.as_ref().map(Creation::new).transpose()?;
        let columns = if let Some(creation) = &creation {
            columns(&creation.schema, &pipe.mapping, Some(creation))?
        } else {
            let loaded = load(&catalog).await.map_err(failed)?;
            check_spec(loaded.metadata())?;
            columns(loaded.metadata().current_schema(), &pipe.mapping, None)?
        };

        Ok(Self {
            columns: RwLock::new(columns),
            codec: table_codec(settings.compression),
            creation,
            catalog,
            name: name.clone(),
            pipe: pipe.name.clone(),
            mapping: pipe.mapping.clone(),
            earlier: EarlierFiles::default(),
            unmapped: UnmappedFields::default(),
        })
    }

    /// Checks a loaded table, and takes its new and widened columns.
    fn update(&self, metadata: &TableMetadata) -> Result<Arc<Table>, DeliveryError> {
        if let Some(creation) = self
            .creation
            .as_ref()
            .filter(|creation| !creation.owns(metadata))
        {
            return Err(creation.gone(
                &self.name,
                "exists, but this channel or pipe has not created it",
            ));
        }
        check_spec(metadata)?;
        let columns = columns(
            metadata.current_schema(),
            &self.mapping,
            self.creation.as_ref(),
        )?;

        let mut known = self.columns.write();
        // The rows of checked records belong to the known columns.
        if known.schema != columns.schema {
            *known = columns;
        }
        Ok(Arc::clone(&known))
    }

    /// Classifies the result of a call to the catalog.
    fn of_catalog<T>(&self, result: iceberg::Result<T>) -> Result<T, DeliveryError> {
        result.map_err(|error| match &self.creation {
            Some(creation) if is_missing(&error) => creation.gone(&self.name, "has been deleted"),
            _ => failure(&self.name, &error),
        })
    }

    /// Loads the table. Returns `None` if it has the files of the batch already.
    async fn table_without(
        &self,
        commit: &CommitOnce<'_>,
        batch: &Batch<'_>,
    ) -> Result<Option<iceberg::table::Table>, DeliveryError> {
        let table = commit.load().await;
        if commit.is_done() {
            return Ok(None);
        }
        let table = self.of_catalog(table)?;

        if batch.origin != Origin::ResumedUnversioned || !commit.may_have_expired(table.metadata())
        {
            return Ok(Some(table));
        }

        let found = commit.has_data_file(&table).await;
        if found.map_err(|error| failure(&self.name, &error))? {
            return Ok(None);
        }
        Err(DeliveryError::Configuration(commit.question()))
    }

    async fn append(
        &self,
        commit: &CommitOnce<'_>,
        batch: &Batch<'_>,
    ) -> Result<(), DeliveryError> {
        let Some(table) = self.table_without(commit, batch).await? else {
            return Ok(());
        };
        let columns = self.update(table.metadata())?;

        // Each attempt has other names, so that it replaces no file of a commit that is under way.
        let prefix = format!("{}{:08x}", commit.file_prefix(), fastrand::u32(..));
        let files = iceberg_files::write(&table, &columns, &prefix, self.codec, batch.records)
            .await
            .map_err(|error| {
                // The table may have changed since the records were checked.
                let rejected = rejections(&columns.mapper, batch.records).err();
                rejected.unwrap_or_else(|| failure(&self.name, &error))
            })?;

        let appended = commit.append(&table, files).await;
        if commit.is_done() {
            return Ok(());
        }
        self.of_catalog(appended)
    }
}

#[async_trait]
impl Target for IcebergTable {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    async fn prepare(&self, _: &Source, has_started: bool) -> Result<(), DeliveryError> {
        let Some(creation) = &self.creation else {
            return Ok(());
        };
        let table = match load(&self.catalog).await {
            Err(error) if is_missing(&error) && !has_started => {
                let request = creation.request(self.catalog.identifier().name());
                let created = self.catalog.create(&request).await;
                created
                    .and_then(|created| open_table(&self.catalog, &created))
                    .map_err(|error| failure(&self.name, &error))?
            }
            loaded => self.of_catalog(loaded)?,
        };
        self.update(table.metadata()).map(drop)
    }

    fn check(&self, record: &mut UserRecord) -> Result<(), RecordError> {
        if let Some(creation) = &self.creation {
            creation.rules.check(record)?;
        }
        let columns = self.columns.read();
        prepare_values(&columns.mapper, record, &self.unmapped)
    }

    async fn refresh(&self) -> Result<(), DeliveryError> {
        let table = self.of_catalog(load(&self.catalog).await)?;
        self.update(table.metadata()).map(drop)
    }

    async fn send(&self, batch: &Batch<'_>) -> Result<(), DeliveryError> {
        let commit = CommitOnce::new(&self.catalog, &self.pipe, batch.name);
        self.append(&commit, batch).await
    }

    async fn has_file(&self, batch: &Batch<'_>) -> Result<bool, DeliveryError> {
        let commit = CommitOnce::new(&self.catalog, &self.pipe, batch.name);
        let look_up = async { Ok(self.table_without(&commit, batch).await?.is_none()) };
        self.earlier.has(batch.name, look_up).await
    }

    async fn probe(&self, _: &Source) -> Result<Option<String>, DeliveryError> {
        match load(&self.catalog).await {
            Err(error) if self.creation.is_some() && is_missing(&error) => Ok(None),
            loaded => self.of_catalog(loaded).map(|_| None),
        }
    }

    async fn preview(&self, _: &Batch<'_>) -> Result<String, DeliveryError> {
        Ok(format!("write it to a row of {}", self.name))
    }

    fn unmapped(&self) -> Option<UnmappedSummary> {
        self.unmapped.summary()
    }
}

/// The columns of a table. If the pipe creates the table, its JSON Schema checks the documents.
fn columns(
    schema: &Schema,
    mapping: &Mapping,
    creation: Option<&Creation>,
) -> Result<Arc<Table>, DeliveryError> {
    let schema = schema_to_arrow_schema(schema)
        .map_err(|error| DeliveryError::Configuration(error.message().to_owned()))?;
    let mut table = Table::of_schema(schema, mapping)?;
    if creation.is_some() {
        table.mapper = table.mapper.after_json_schema();
    }
    Ok(Arc::new(table))
}

async fn load(catalog: &CatalogTable) -> iceberg::Result<iceberg::table::Table> {
    open_table(catalog, &catalog.load().await?)
}

fn is_missing(error: &Error) -> bool {
    error.kind() == ErrorKind::TableNotFound
}

/// Classifies an error of a catalog or a store, which is never about a record. The library passes on our own errors as causes.
fn failure(table: &str, error: &Error) -> DeliveryError {
    if let Some(own) = cause::<DeliveryError>(error) {
        return own.clone();
    }
    match error.kind() {
        _ if is_missing(error) => DeliveryError::Configuration(format!(
            "the table {table} does not exist: create it, with a column for each field"
        )),
        ErrorKind::FeatureUnsupported => DeliveryError::Configuration(error.message().to_owned()),
        _ => DeliveryError::Target(with_causes(error)),
    }
}
