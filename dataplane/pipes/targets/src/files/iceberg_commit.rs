//! Adds files to an Iceberg table exactly once.
//!
//! Each commit notes the name of its files in the summary of the snapshot, and in a property of the table, which outlasts the
//! snapshot. A worker that repeats a commit finds it there.
//! Source: <https://iceberg.apache.org/spec/#snapshots>

use std::collections::HashMap;
use std::fmt::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use iceberg::spec::{DataFile, MAIN_BRANCH, SnapshotRef, SnapshotReference, TableMetadata};
use iceberg::table::Table;
use iceberg::transaction::{ApplyTransactionAction as _, Transaction};
use iceberg::{
    Catalog, Error, ErrorKind, Namespace, NamespaceIdent, Result, TableCommit, TableCreation,
    TableIdent, TableUpdate,
};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;

use super::iceberg_storage::open_table;
use crate::connection::{CatalogTable, LoadedTable};

/// The property of a snapshot with the pipe and the name of the files.
const FILES: &str = "anabranch.files";
/// The values of the table's property `anabranch.files.PIPE/NAME`. Only a user writes the second one.
const COMMITTED: &str = "committed";
const MISSING: &str = "missing";
/// How many properties a pipe keeps. Only its last batch can be repeated, but a replay commits beside it.
const PROPERTIES_MAX: usize = 10;
/// How far the clocks of the table's writers may differ, in milliseconds.
const CLOCK_MARGIN: i64 = 300_000;

type Properties = HashMap<String, String>;

/// The catalog for one commit. A commit reads the table again each time before it replaces it, and fails here if the table has
/// these files already.
#[derive(Debug)]
pub(super) struct CommitOnce<'a> {
    catalog: &'a CatalogTable,
    pipe: &'a str,
    name: &'a str,
    is_done: AtomicBool,
    /// The table for which the files were written.
    written_for: OnceLock<TableVersion>,
    /// The branch `main` of the table on which the commit is based.
    main: Mutex<Option<SnapshotReference>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TableVersion {
    uuid: u128,
    schema_id: i32,
}

impl<'a> CommitOnce<'a> {
    pub(super) fn new(catalog: &'a CatalogTable, pipe: &'a str, name: &'a str) -> Self {
        Self {
            catalog,
            pipe,
            name,
            is_done: AtomicBool::new(false),
            written_for: OnceLock::new(),
            main: Mutex::new(None),
        }
    }

    /// Whether the table was found to have the files.
    pub(super) fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Relaxed)
    }

    pub(super) async fn load(&self) -> Result<Table> {
        self.open(&self.catalog.load().await?)
    }

    pub(super) async fn append(&self, table: &Table, files: Vec<DataFile>) -> Result<()> {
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
    pub(super) async fn has_data_file(&self, table: &Table) -> Result<bool> {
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

    /// Opens a loaded table. Fails if it has the files, or if they were written for another one.
    fn open(&self, loaded: &LoadedTable) -> Result<Table> {
        let table = open_table(self.catalog, loaded)?;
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
}

/// A transaction of the library calls only the first two methods.
#[async_trait]
impl Catalog for CommitOnce<'_> {
    async fn load_table(&self, _: &TableIdent) -> Result<Table> {
        let mut loaded = self.catalog.load().await?;
        *self.main.lock() = Option::deserialize(&loaded.metadata["refs"][MAIN_BRANCH])?;
        escape_partition_names(&mut loaded.metadata);
        self.open(&loaded)
    }

    async fn update_table(&self, mut commit: TableCommit) -> Result<Table> {
        // The library replaces the branch with one that has no retention. The Go library had the same fault:
        // https://github.com/apache/iceberg-go/issues/1600
        let main = self.main.lock().clone();
        let mut updates = commit.take_updates();
        for update in &mut updates {
            if let (TableUpdate::SetSnapshotRef { reference, .. }, Some(main)) = (update, &main) {
                reference.retention = main.retention.clone();
            }
        }
        let requirements = commit.take_requirements();
        let committed = self.catalog.commit(&requirements, &updates).await?;
        open_table(self.catalog, &committed)
    }

    async fn list_namespaces(&self, _: Option<&NamespaceIdent>) -> Result<Vec<NamespaceIdent>> {
        not_for_commits()
    }

    async fn create_namespace(&self, _: &NamespaceIdent, _: Properties) -> Result<Namespace> {
        not_for_commits()
    }

    async fn get_namespace(&self, _: &NamespaceIdent) -> Result<Namespace> {
        not_for_commits()
    }

    async fn namespace_exists(&self, _: &NamespaceIdent) -> Result<bool> {
        not_for_commits()
    }

    async fn update_namespace(&self, _: &NamespaceIdent, _: Properties) -> Result<()> {
        not_for_commits()
    }

    async fn drop_namespace(&self, _: &NamespaceIdent) -> Result<()> {
        not_for_commits()
    }

    async fn list_tables(&self, _: &NamespaceIdent) -> Result<Vec<TableIdent>> {
        not_for_commits()
    }

    async fn create_table(&self, _: &NamespaceIdent, _: TableCreation) -> Result<Table> {
        not_for_commits()
    }

    async fn drop_table(&self, _: &TableIdent) -> Result<()> {
        not_for_commits()
    }

    async fn purge_table(&self, _: &TableIdent) -> Result<()> {
        not_for_commits()
    }

    async fn table_exists(&self, _: &TableIdent) -> Result<bool> {
        not_for_commits()
    }

    async fn rename_table(&self, _: &TableIdent, _: &TableIdent) -> Result<()> {
        not_for_commits()
    }

    async fn register_table(&self, _: &TableIdent, _: String) -> Result<Table> {
        not_for_commits()
    }
}

fn not_for_commits<T>() -> Result<T> {
    let message = "a commit only loads and updates its table";
    Err(Error::new(ErrorKind::FeatureUnsupported, message))
}

/// Gives the partition fields names that Avro allows, because the library copies them into its manifests:
/// <https://github.com/apache/iceberg-rust/issues/2535>. The catalog keeps the real names, and readers find a field by its ID.
fn escape_partition_names(metadata: &mut Value) {
    let specs = metadata.get_mut("partition-specs");
    let specs = specs.and_then(Value::as_array_mut).into_iter().flatten();
    let fields = specs.filter_map(|spec| spec.get_mut("fields")?.as_array_mut());
    for field in fields.flatten() {
        if let Some(Value::String(name)) = field.get_mut("name") {
            *name = avro_name(name);
        }
    }
}

/// Escapes a name in the notation of the writers for Java and Python. Unlike those, it keeps only the letters of ASCII, as Avro demands.
fn avro_name(name: &str) -> String {
    let mut escaped = String::new();
    if name.starts_with(|letter: char| letter.is_ascii_digit()) {
        escaped.push('_');
    }
    for letter in name.chars() {
        if letter.is_ascii_alphanumeric() || letter == '_' {
            escaped.push(letter);
        } else {
            write!(escaped, "_x{:X}", u32::from(letter)).expect("a string takes everything");
        }
    }
    escaped
}
