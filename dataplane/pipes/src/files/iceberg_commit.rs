//! Adds files to an Iceberg table exactly once.
//!
//! Each commit notes the name of its files in the summary of the snapshot. A worker that repeats a commit finds it there.
//! Source: <https://iceberg.apache.org/spec/#snapshots>

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use iceberg::spec::{DataFile, TableMetadata};
use iceberg::table::Table;
use iceberg::transaction::{ApplyTransactionAction as _, Transaction};
use iceberg::{
    Catalog, Error, ErrorKind, Namespace, NamespaceIdent, TableCommit, TableCreation, TableIdent,
};
use iceberg_catalog_rest::RestCatalog;

/// The property of a snapshot with the pipe and the name of the files.
const FILES: &str = "anabranch.files";

/// The catalog for one commit. A commit reads the table again each time before it replaces it, and fails here if the table has
/// these files already.
#[derive(Debug)]
pub(super) struct CommitOnce<'a> {
    catalog: &'a RestCatalog,
    files: String,
    is_done: AtomicBool,
}

impl<'a> CommitOnce<'a> {
    pub(super) fn new(catalog: &'a RestCatalog, pipe: &str, name: &str) -> Self {
        Self {
            catalog,
            files: format!("{pipe}/{name}"),
            is_done: AtomicBool::new(false),
        }
    }

    /// Whether the table was found to have the files.
    pub(super) fn is_done(&self) -> bool {
        self.is_done.load(Ordering::Relaxed)
    }

    pub(super) async fn append(&self, table: &Table, files: Vec<DataFile>) -> iceberg::Result<()> {
        let transaction = Transaction::new(table);
        let summary = HashMap::from([(FILES.to_owned(), self.files.clone())]);
        let append = transaction.fast_append().with_check_duplicate(false);
        let append = append.set_snapshot_properties(summary);
        let transaction = append.add_data_files(files).apply(transaction)?;
        transaction.commit(self).await.map(drop)
    }

    fn contains_files(&self, metadata: &TableMetadata) -> bool {
        let mut summaries = metadata.snapshots().map(|snapshot| snapshot.summary());
        summaries.any(|summary| summary.additional_properties.get(FILES) == Some(&self.files))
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
