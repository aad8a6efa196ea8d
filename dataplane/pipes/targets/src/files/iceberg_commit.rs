//! Adds files to an Iceberg table exactly once.
//!
//! Each commit notes the name of its files in the summary of the snapshot, and in a property of the table, which outlasts the
//! snapshot. A worker that repeats a commit finds it there.
//! Source: <https://iceberg.apache.org/spec/#snapshots>

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use iceberg::spec::{DataFile, SnapshotRef, TableMetadata};
use iceberg::table::Table;
use iceberg::transaction::{ApplyTransactionAction as _, Transaction};
use iceberg::{
    Catalog, Error, ErrorKind, Namespace, NamespaceIdent, TableCommit, TableCreation, TableIdent,
};
use iceberg_catalog_rest::RestCatalog;
use jiff::Timestamp;

/// The property of a snapshot with the pipe and the name of the files.
const FILES: &str = "anabranch.files";
/// The values of the table's property `anabranch.files.PIPE/NAME`. Only a user writes the second one.
const COMMITTED: &str = "committed";
const MISSING: &str = "missing";
/// How many properties a pipe keeps. Only its last batch can be repeated, but a replay commits beside it.
const PROPERTIES_MAX: usize = 10;
/// How far the clocks of the table's writers may differ, in milliseconds.
const CLOCK_MARGIN: i64 = 300_000;

/// The catalog for one commit. A commit reads the table again each time before it replaces it, and fails here if the table has
/// these files already.
#[derive(Debug)]
pub(super) struct CommitOnce<'a> {
    catalog: &'a RestCatalog,
    pipe: &'a str,
    name: &'a str,
    is_done: AtomicBool,
    /// The table for which the files were written.
    written_for: OnceLock<TableVersion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TableVersion {
    uuid: u128,
    schema_id: i32,
}

impl<'a> CommitOnce<'a> {
    pub(super) fn new(catalog: &'a RestCatalog, pipe: &'a str, name: &'a str) -> Self {
        Self {
            catalog,
            pipe,
            name,
            is_done: AtomicBool::new(false),
            written_for: OnceLock::new(),
        }
    }

    /// Whether the table was found to have the files.
    pub(super) fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Relaxed)
    }

    pub(super) async fn append(&self, table: &Table, files: Vec<DataFile>) -> iceberg::Result<()> {
        let transaction = Transaction::new(table);
        let summary = HashMap::from([(FILES.to_owned(), self.files())]);
        let append = transaction
            .fast_append()
            .with_check_duplicate(false)
            .set_snapshot_properties(summary);
        let transaction = append.add_data_files(files).apply(transaction)?;
        let mut properties = transaction
            .update_table_properties()
            .set(self.property(), COMMITTED.to_owned());
        for outdated in self.outdated_properties(table.metadata()) {
            properties = properties.remove(outdated);
        }
        let transaction = properties.apply(transaction)?;
        transaction.commit(self).await.map(drop)
    }

    /// The start of the name of each data file.
    pub(super) fn file_prefix(&self) -> String {
        format!("{}-{}-", self.pipe, self.name)
    }

    /// Whether a snapshot has expired that could have had the files. Those of an unversioned plan are noted only there.
    pub(super) fn may_have_expired(&self, metadata: &TableMetadata) -> bool {
        let follows_gap = |snapshot: &&SnapshotRef| match snapshot.parent_snapshot_id() {
            Some(parent) => metadata.snapshot_by_id(parent).is_none(),
            None => snapshot.sequence_number() > 1,
        };
        // The name of the files starts with the time of their plan.
        let is_after_plan = |snapshot: &SnapshotRef| {
            Timestamp::from_millisecond(snapshot.timestamp_ms().saturating_add(CLOCK_MARGIN))
                .is_ok_and(|time| time.strftime("%Y%m%dT%H%M%SZ").to_string().as_str() > self.name)
        };
        self.noted(metadata) != Some(MISSING)
            && metadata.snapshots().filter(follows_gap).any(is_after_plan)
    }

    /// Whether the current snapshot lists one of the files. After a compaction, it does not.
    pub(super) async fn has_data_file(&self, table: &Table) -> iceberg::Result<bool> {
        let Some(snapshot) = table.metadata().current_snapshot() else {
            return Ok(false);
        };
        let prefix = format!("/{}", self.file_prefix());
        let manifests = table.manifest_list_reader(snapshot).load().await?;
        for manifest in manifests.entries() {
            let manifest = table.manifest_reader().read(manifest).await?;
            if manifest
                .entries()
                .iter()
                .any(|entry| entry.file_path().contains(&prefix))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The error that asks the user to decide, if nothing in the table says whether it has the files.
    pub(super) fn question(&self) -> String {
        format!(
            "snapshots have expired, so the table may have the last batch of the pipe already: \
             set its property {} to {COMMITTED} or to {MISSING}",
            self.property()
        )
    }

    fn files(&self) -> String {
        format!("{}/{}", self.pipe, self.name)
    }

    fn property(&self) -> String {
        format!("{FILES}.{}", self.files())
    }

    fn noted<'m>(&self, metadata: &'m TableMetadata) -> Option<&'m str> {
        metadata
            .properties()
            .get(&self.property())
            .map(String::as_str)
    }

    fn outdated_properties(&self, metadata: &TableMetadata) -> Vec<String> {
        let prefix = format!("{FILES}.{}/", self.pipe);
        let own = self.property();
        let mut keys: Vec<_> = metadata
            .properties()
            .keys()
            .filter(|key| key.starts_with(&prefix) && **key != own)
            .cloned()
            .collect();
        keys.sort_unstable();
        keys.truncate(keys.len().saturating_sub(PROPERTIES_MAX - 1));
        keys
    }

    fn contains_files(&self, metadata: &TableMetadata) -> bool {
        let files = self.files();
        let mut summaries = metadata.snapshots().map(|snapshot| snapshot.summary());
        self.noted(metadata) == Some(COMMITTED)
            || summaries.any(|summary| summary.additional_properties.get(FILES) == Some(&files))
    }
}

#[async_trait]
impl Catalog for CommitOnce<'_> {
    async fn load_table(&self, table: &TableIdent) -> iceberg::Result<Table> {
        let table = self.catalog.load_table(table).await?;
        if self.contains_files(table.metadata()) {
            self.is_done.store(true, Ordering::Relaxed);
            return Err(Error::new(
                ErrorKind::PreconditionFailed,
                "the table has these files already",
            ));
        }
        let metadata = table.metadata();
        let found = TableVersion {
            uuid: metadata.uuid().as_u128(),
            schema_id: metadata.current_schema_id(),
        };
        if *self.written_for.get_or_init(|| found) != found {
            let message = "the table or its schema was replaced, so the batch is written again";
            return Err(Error::new(ErrorKind::PreconditionFailed, message));
        }
        Ok(table)
    }

    async fn update_table(&self, commit: TableCommit) -> iceberg::Result<Table> {
        self.catalog.update_table(commit).await
    }

    async fn list_namespaces(
        &self,
        parent: Option<&NamespaceIdent>,
    ) -> iceberg::Result<Vec<NamespaceIdent>> {
        self.catalog.list_namespaces(parent).await
    }

    async fn create_namespace(
        &self,
        namespace: &NamespaceIdent,
        properties: HashMap<String, String>,
    ) -> iceberg::Result<Namespace> {
        self.catalog.create_namespace(namespace, properties).await
    }

    async fn get_namespace(&self, namespace: &NamespaceIdent) -> iceberg::Result<Namespace> {
        self.catalog.get_namespace(namespace).await
    }

    async fn namespace_exists(&self, namespace: &NamespaceIdent) -> iceberg::Result<bool> {
        self.catalog.namespace_exists(namespace).await
    }

    async fn update_namespace(
        &self,
        namespace: &NamespaceIdent,
        properties: HashMap<String, String>,
    ) -> iceberg::Result<()> {
        self.catalog.update_namespace(namespace, properties).await
    }

    async fn drop_namespace(&self, namespace: &NamespaceIdent) -> iceberg::Result<()> {
        self.catalog.drop_namespace(namespace).await
    }

    async fn list_tables(&self, namespace: &NamespaceIdent) -> iceberg::Result<Vec<TableIdent>> {
        self.catalog.list_tables(namespace).await
    }

    async fn create_table(
        &self,
        namespace: &NamespaceIdent,
        creation: TableCreation,
    ) -> iceberg::Result<Table> {
        self.catalog.create_table(namespace, creation).await
    }

    async fn drop_table(&self, table: &TableIdent) -> iceberg::Result<()> {
        self.catalog.drop_table(table).await
    }

    async fn purge_table(&self, table: &TableIdent) -> iceberg::Result<()> {
        self.catalog.purge_table(table).await
    }

    async fn table_exists(&self, table: &TableIdent) -> iceberg::Result<bool> {
        self.catalog.table_exists(table).await
    }

    async fn rename_table(&self, from: &TableIdent, to: &TableIdent) -> iceberg::Result<()> {
        self.catalog.rename_table(from, to).await
    }

    async fn register_table(&self, table: &TableIdent, location: String) -> iceberg::Result<Table> {
        self.catalog.register_table(table, location).await
    }
}
