//! Reads the manifests of a directory like `kubectl apply -f DIR`: every `.yaml`, `.yml` and `.json` file in alphabetical order,
//! with any number of documents and lists in a file.
//!
//! Parses `DataStream`s, `Queue`s and `Pipe`s into their desired state, with the Secrets that pipes use. Errors name
//! the file, the document, the field and the correction. Documents of other kinds are returned as [`SkippedDocument`], so a file
//! may contain a whole installation.
//!
//! In a directory, an invalid `.yaml` or `.yml` document is an error, but an invalid item of a list or any other invalid file is not. So
//! those items and then the other files are read last, and their errors become [`Manifests::invalid`].

mod object;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io, mem};

use anabranch_user_files::{
    Document, Yaml, YamlError, first_ambiguous_line, in_plain_words, read_text,
};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{CustomResourceExt, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::object::ObjectParser;
use crate::data_stream::RecordFormat;
use crate::schedule::InvalidWindow;
use crate::spelling::ambiguous_sizes;
use crate::unknown_field::{self, UnknownField};
use crate::validation::InvalidSpec;
use crate::{DataStream, DesiredPipe, DesiredQueue, DesiredStream, Pipe, Queue, Secrets};

/// The bundle of a large operator has about 5 MiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// What the manifests of a directory define.
#[derive(Debug, Default, PartialEq)]
pub struct Manifests {
    /// The streams, in the order of the documents.
    pub streams: Vec<DesiredStream>,
    /// The queues, in the order of the documents. Their `stream` is the name in the Kinesis API: that of the `DataStream` object,
    /// if the manifests have one.
    pub queues: Vec<DesiredQueue>,
    /// The pipes, in the order of the documents.
    pub pipes: Vec<DesiredPipe>,
    /// The same pipes as they were written.
    pub pipe_objects: Vec<Pipe>,
    /// The entries of each Secret, by its name, and of each `ConfigMap` that a stream names, by [`RecordFormat::config_map_key`].
    pub secrets: Secrets,
    /// The documents of all kinds as JSON, in their order. The items of a list count as documents.
    pub documents: Vec<Value>,
    /// Documents of other kinds, for the caller to report.
    pub skipped: Vec<SkippedDocument>,
    /// Entries of the directory that are not read and not hidden, for the caller to report.
    pub skipped_files: Vec<PathBuf>,
    /// Errors that leave out a file, a document or an item of a list, for the caller to report.
    pub invalid: Vec<String>,
    /// Values that are valid, but may not mean what their author thinks, for the caller to report.
    pub warnings: Vec<String>,
}

/// A document of a kind that is not read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedDocument {
    /// Location of the document.
    pub location: DocumentLocation,
    /// `kind` of the document.
    pub kind: String,
}

/// File and position of a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DocumentLocation {
    /// Path of the file.
    pub file: PathBuf,
    /// Position in the file, counted from 1.
    pub document: usize,
    /// Position in the `items` of a list, counted from 1.
    pub item: Option<usize>,
}

impl std::fmt::Display for DocumentLocation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "{}, document {}",
            self.file.display(),
            self.document
        )?;
        self.item
            .map_or(Ok(()), |item| write!(formatter, ", item {item}"))
    }
}

/// Why the manifests cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The directory or a file cannot be read.
    #[error("read manifests: {}", path.display())]
    Read {
        /// Path of the directory or file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// A document is not valid YAML or too large, or a field has the wrong type.
    #[error("{location}: {reason}")]
    Document {
        /// Location of the document.
        location: DocumentLocation,
        /// Error of the parser, with field, line and column.
        reason: YamlError,
    },
    /// A document is a text or a list.
    #[error("{location}: expected an object with apiVersion, kind, metadata and spec")]
    NoObject {
        /// Location of the document.
        location: DocumentLocation,
    },
    /// The kind has no such field.
    #[error("{location}: {path}: unknown field: {instead}")]
    UnknownField {
        /// Location of the document.
        location: DocumentLocation,
        /// Path of the field.
        path: String,
        /// Correction.
        instead: String,
    },
    /// This release does not support the `apiVersion`.
    #[error("{location}: apiVersion: {} is not supported: use {}", if found.is_empty() { "an empty value" } else { found.as_str() }, DataStream::api_version(&()))]
    ApiVersion {
        /// Location of the document.
        location: DocumentLocation,
        /// The `apiVersion` of the document.
        found: String,
    },
    /// A value breaks a rule of the kind.
    #[error("{location}: {reason}")]
    Spec {
        /// Location of the document.
        location: DocumentLocation,
        /// The field and the correction.
        reason: InvalidSpec,
    },
    /// A window of the autoscaler's schedule is invalid.
    #[error("{location}: {reason}")]
    Schedule {
        /// Location of the document.
        location: DocumentLocation,
        /// The window, its field and the correction.
        reason: Box<InvalidWindow>,
    },
    /// Two documents define the same stream, queue, pipe or Secret.
    #[error(
        "{location}: {path}: {name} is also the name of the {what} in {first}: remove one of them"
    )]
    Duplicate {
        /// Location of the second document.
        location: DocumentLocation,
        /// The field with the name.
        path: &'static str,
        /// The name.
        name: String,
        /// `stream`, `queue`, `pipe` or `Secret`.
        what: &'static str,
        /// Location of the first document.
        first: Box<DocumentLocation>,
    },
}

impl Manifests {
    /// Reads one file, or all manifests of a directory without its subdirectories.
    pub fn read(path: &Path) -> Result<Self, ManifestError> {
        if path.is_file() {
            return Self::read_files(&[path.to_owned()]);
        }
        let entries = entries(path).map_err(|source| ManifestError::Read {
            path: path.to_owned(),
            source,
        })?;
        let (files, mut skipped_files): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|path| is_manifest(path));
        // A mounted ConfigMap has entries such as `..data`.
        skipped_files.retain(|path| !is_hidden(path));
        let mut reader = Reader::default();
        reader.read_directory(&files)?;
        Ok(Self {
            skipped_files,
            ..reader.finish()
        })
    }

    /// Reads the manifests of these files, and of the files in these directories. Every error ends the reading.
    pub fn read_files(paths: &[PathBuf]) -> Result<Self, ManifestError> {
        let mut reader = Reader::default();
        for path in paths {
            if !path.is_dir() {
                reader.read_file(path)?;
                continue;
            }
            let entries = entries(path).map_err(|source| ManifestError::Read {
                path: path.clone(),
                source,
            })?;
            for file in entries.iter().filter(|entry| is_manifest(entry)) {
                reader.read_file(file)?;
            }
        }
        Ok(reader.finish())
    }
}

/// In alphabetical order, without the `._` files in which macOS keeps the attributes of other files.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b"._") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn is_manifest(path: &Path) -> bool {
    has_extension(path, &["yaml", "yml", "json"]) && path.is_file()
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let found = path.extension().unwrap_or_default();
    extensions.iter().any(|it| found.eq_ignore_ascii_case(it))
}

fn is_hidden(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(b".")
}

/// How the reader treats errors.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// The first error ends the reading.
    #[default]
    Strict,
    /// As `Strict`, but the items of lists are left for later.
    DeferItems,
    /// A file, a document or an item with an error is reported and left out.
    Lenient,
}

/// A stream, queue, pipe or Secret, which only one document may define.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Definition {
    /// `stream`, `queue`, `pipe` or `Secret`.
    what: &'static str,
    name: String,
}

/// An item of a list that is read after all YAML files.
struct DeferredItem {
    item: Value,
    location: DocumentLocation,
}

/// Collects the documents of all files.
#[derive(Default)]
struct Reader {
    manifests: Manifests,
    /// Location of the document that defines each stream, pipe and Secret.
    defined_in: BTreeMap<Definition, DocumentLocation>,
    /// The stream name of each `DataStream` object.
    stream_names: BTreeMap<String, String>,
    schemas: Schemas,
    mode: Mode,
    deferred: Vec<DeferredItem>,
    /// The files of each valid `ConfigMap`, by its name. They count only if a stream names it.
    config_maps: BTreeMap<String, (DocumentLocation, BTreeMap<String, String>)>,
}

impl Reader {
    fn finish(mut self) -> Manifests {
        for queue in &mut self.manifests.queues {
            if let Some(name) = self.stream_names.get(&queue.stream) {
                queue.stream.clone_from(name);
            }
        }
        let manifests = &mut self.manifests;
        let formats = manifests.streams.iter().filter_map(|it| it.format.as_ref());
        for name in formats.filter_map(|format| format.schemas.as_ref()) {
            if let Some((location, files)) = self.config_maps.remove(name) {
                manifests.skipped.retain(|it| it.location != location);
                manifests
                    .secrets
                    .insert(RecordFormat::config_map_key(name), files);
            }
        }
        self.manifests
    }

    fn read_directory(&mut self, files: &[PathBuf]) -> Result<(), ManifestError> {
        let is_yaml = |file: &&PathBuf| {
            file.extension()
                .is_some_and(|extension| extension == "yaml" || extension == "yml")
        };
        let (yaml, others): (Vec<_>, Vec<_>) = files.iter().partition(is_yaml);
        self.mode = Mode::DeferItems;
        for file in yaml {
            self.read_file(file)?;
        }
        self.mode = Mode::Lenient;
        for DeferredItem { item, location } in mem::take(&mut self.deferred) {
            self.read_item(item, location)?;
        }
        for file in others {
            let read = self.read_file(file);
            read.or_else(|error| self.tolerate(error))?;
        }
        Ok(())
    }

    /// Reports `error` and goes on if the mode is lenient. Otherwise returns the error.
    fn tolerate(&mut self, error: ManifestError) -> Result<(), ManifestError> {
        if self.mode != Mode::Lenient {
            return Err(error);
        }
        self.manifests.invalid.push(match error.source() {
            Some(source) => format!("{error}: {source}"),
            None => error.to_string(),
        });
        Ok(())
    }

    fn read_file(&mut self, file: &Path) -> Result<(), ManifestError> {
        let text = read_text(file, FILE_BYTES_MAX).map_err(|source| ManifestError::Read {
            path: file.to_owned(),
            source,
        })?;
        self.read(file, &text)
    }

    fn read_item(&mut self, item: Value, location: DocumentLocation) -> Result<(), ManifestError> {
        if self.mode == Mode::DeferItems {
            self.deferred.push(DeferredItem { item, location });
            return Ok(());
        }
        let read = self.read_document(&Document::part(item), location);
        read.or_else(|error| self.tolerate(error))
    }

    fn read(&mut self, file: &Path, text: &str) -> Result<(), ManifestError> {
        let location = |document| DocumentLocation {
            file: file.to_owned(),
            document,
            item: None,
        };
        let documents = (1..).zip(Yaml::documents(text)).map(|(number, document)| {
            document.map_err(|error| ManifestError::Document {
                location: location(number),
                // The kind is not known yet, so the document may be a Secret.
                reason: error.redacted(),
            })
        });
        let documents = documents.collect::<Result<Vec<_>, _>>()?;
        if let Some(line) = first_ambiguous_line(text) {
            self.manifests.warnings.push(format!(
                "{}: line {line} has a word that is text here, but a boolean or a number for kubectl: put it in quotes",
                file.display()
            ));
        }
        // A failed export leaves an empty file.
        if text.trim().is_empty() {
            self.manifests.skipped.push(SkippedDocument {
                location: location(1),
                kind: String::new(),
            });
        }
        for (number, document) in (1..).zip(&documents) {
            let read = self.read_document(document, location(number));
            read.or_else(|error| self.tolerate(error))?;
        }
        Ok(())
    }

    fn read_document(
        &mut self,
        document: &Document<'_>,
        location: DocumentLocation,
    ) -> Result<(), ManifestError> {
        if document.is_empty() {
            return Ok(());
        }
        // A `.json` file, and a list of another kind, may contain any data.
        let may_be_data = location.item.is_some() || has_extension(&location.file, &["json"]);
        if !document.value().is_object() && !may_be_data {
            return Err(ManifestError::NoObject { location });
        }
        let kind = text_of(document, "kind");
        let items = document.value()["items"].as_array();
        if let Some(items) = items.filter(|_| kind.ends_with("List")) {
            for (number, item) in (1..).zip(items) {
                let location = DocumentLocation {
                    item: location.item.or(Some(number)),
                    ..location.clone()
                };
                self.read_item(item.clone(), location)?;
            }
            return Ok(());
        }

        if kind == DataStream::kind(&()) || kind == Pipe::kind(&()) {
            let sizes = ambiguous_sizes(document.value()).into_iter();
            let warnings = sizes.map(|size| format!("{location}: {size}"));
            self.manifests.warnings.extend(warnings);
        }
        let parsed = self.read_object(document, kind, location)?;
        let json = parsed.unwrap_or_else(|| document.value().clone());
        self.manifests.documents.push(json);
        Ok(())
    }

    /// Returns the parsed object as JSON, if that takes the place of the written one in [`Manifests::documents`].
    fn read_object(
        &mut self,
        document: &Document<'_>,
        kind: String,
        location: DocumentLocation,
    ) -> Result<Option<Value>, ManifestError> {
        let invalid = |reason| ManifestError::Spec {
            location: location.clone(),
            reason,
        };
        if kind == DataStream::kind(&()) {
            let has_encryption = document.value()["spec"].get("encryption").is_some();
            let object: DataStream = parse(document, location.clone(), &mut self.schemas)?;
            let mut stream = DesiredStream::of(&object).map_err(invalid)?;
            stream.states_encryption |= has_encryption;
            if let Err(reason) = stream.check_schedule() {
                let reason = Box::new(reason);
                return Err(ManifestError::Schedule { location, reason });
            }
            self.define("stream", "spec.streamName", &stream.stream_name, location)?;
            if let Some(object_name) = object.metadata.name {
                self.stream_names
                    .insert(object_name, stream.stream_name.clone());
            }
            self.manifests.streams.push(stream);
            // In a cluster, a default that is written out asks for more than one that is left out.
            Ok(None)
        } else if kind == Queue::kind(&()) && !is_foreign(document) {
            let object: Queue = parse(document, location.clone(), &mut self.schemas)?;
            object.check_policy().map_err(invalid)?;
            let queue = DesiredQueue::of(&object).map_err(invalid)?;
            self.define("queue", "spec.queueName", &queue.queue_name, location)?;
            self.manifests.queues.push(queue);
            Ok(to_json(&object))
        } else if kind == Pipe::kind(&()) {
            let object: Pipe = parse(document, location.clone(), &mut self.schemas)?;
            let pipe = DesiredPipe::of(&object).map_err(invalid)?;
            self.define("pipe", "metadata.name", &pipe.name, location)?;
            self.manifests.pipes.push(pipe);
            let parsed = to_json(&object);
            self.manifests.pipe_objects.push(object);
            Ok(parsed)
        } else if kind == "Secret" {
            let secret = document
                .parse::<Secret>()
                .map_err(YamlError::redacted)
                .map_err(|reason| ManifestError::Document {
                    location: location.clone(),
                    reason,
                })?;
            let parsed = to_json(&secret);
            self.add_secret(secret, location)?;
            Ok(parsed)
        } else {
            if kind == "ConfigMap"
                && let Ok(object) = document.parse::<ConfigMap>()
            {
                let name = object.metadata.name.clone().unwrap_or_default();
                let files = config_map_files(object);
                self.config_maps.insert(name, (location.clone(), files));
            }
            self.manifests
                .skipped
                .push(SkippedDocument { location, kind });
            Ok(None)
        }
    }

    /// Notes that the document at `location` defines `name`. Fails if an earlier document has defined it.
    fn define(
        &mut self,
        what: &'static str,
        path: &'static str,
        name: &str,
        location: DocumentLocation,
    ) -> Result<(), ManifestError> {
        let key = Definition {
            what,
            name: name.to_owned(),
        };
        if let Some(first) = self.defined_in.get(&key) {
            return Err(ManifestError::Duplicate {
                location,
                path,
                name: name.to_owned(),
                what,
                first: Box::new(first.clone()),
            });
        }
        self.defined_in.insert(key, location);
        Ok(())
    }

    fn add_secret(
        &mut self,
        secret: Secret,
        location: DocumentLocation,
    ) -> Result<(), ManifestError> {
        let name = secret.metadata.name.unwrap_or_default();
        let defined = self.define("Secret", "metadata.name", &name, location);
        // In the other modes, a later Secret replaces an earlier one of the same name.
        if self.mode == Mode::Lenient {
            defined?;
        }
        let encoded = secret.data.into_iter().flatten();
        let decoded =
            encoded.filter_map(|(key, value)| Some((key, String::from_utf8(value.0).ok()?)));
        let plain = secret.string_data.into_iter().flatten();
        let entries = decoded.chain(plain).collect();
        self.manifests.secrets.insert(name, entries);
        Ok(())
    }
}

/// The text of each file in a `ConfigMap`. A binary file is in Base64.
pub fn config_map_files(object: ConfigMap) -> BTreeMap<String, String> {
    let binary = object.binary_data.into_iter().flatten();
    let encoded =
        binary.filter_map(|(key, bytes)| Some((key, to_json(&bytes)?.as_str()?.to_owned())));
    encoded.chain(object.data.into_iter().flatten()).collect()
}

/// A field at the top of a document. Empty if it is missing or no text.
fn text_of(document: &Document<'_>, field: &str) -> String {
    let text = document.value()[field].as_str();
    text.unwrap_or_default().to_owned()
}

/// Whether the document belongs to another API group. Several projects have a kind `Queue`.
fn is_foreign(document: &Document<'_>) -> bool {
    let version = text_of(document, "apiVersion");
    let group = version.split_once('/');
    group.is_some_and(|(group, _)| group != Queue::group(&()))
}

/// Parses an object of a kind of Anabranch.
fn parse<K>(
    document: &Document<'_>,
    location: DocumentLocation,
    schemas: &mut Schemas,
) -> Result<K, ManifestError>
where
    K: Resource<DynamicType = ()> + CustomResourceExt + DeserializeOwned,
{
    let found = text_of(document, "apiVersion");
    if found != K::api_version(&()) {
        return Err(ManifestError::ApiVersion { location, found });
    }
    if let Some(UnknownField { path, instead }) = unknown_field_of::<K>(document.value(), schemas) {
        return Err(ManifestError::UnknownField {
            location,
            path,
            instead,
        });
    }
    let object = document.parse();
    object.map_err(|reason| ManifestError::Document { location, reason })
}

/// A manifest that its author must change. The text names the field and the correction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidManifest(pub String);

impl InvalidManifest {
    pub fn new(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

/// Parses a `Pipe` that no API server has validated. A field of a later release is an error, because the pipe would deliver
/// other records without it.
pub fn parse_pipe(object: &Value) -> Result<Pipe, InvalidManifest> {
    static SCHEMA: LazyLock<Option<Value>> = LazyLock::new(schema_of::<Pipe>);
    let schema = (SCHEMA.as_ref()).and_then(|it| it.pointer("/properties/spec"));
    let unknown = schema.and_then(|schema| unknown_field::find(schema, &object["spec"], "spec"));
    match unknown {
        Some(UnknownField { path, instead }) => {
            Err(InvalidManifest(format!("{path}: unknown field: {instead}")))
        }
        None => serde::Deserialize::deserialize(object).map_err(|error: serde_json::Error| {
            InvalidManifest(in_plain_words(&error.to_string()))
        }),
    }
}

/// The schema of each kind that was read. It takes milliseconds to generate.
type Schemas = BTreeMap<String, Option<Value>>;

fn schema_of<K: CustomResourceExt>() -> Option<Value> {
    let versions = K::crd().spec.versions;
    let schema = versions.into_iter().next()?.schema?.open_api_v3_schema;
    to_json(&schema)
}

fn unknown_field_of<K>(value: &Value, schemas: &mut Schemas) -> Option<UnknownField>
where
    K: Resource<DynamicType = ()> + CustomResourceExt,
{
    let schema = schemas
        .entry(K::kind(&()).into_owned())
        .or_insert_with(schema_of::<K>)
        .as_ref()?;
    let Value::Object(fields) = value else {
        return None;
    };
    let of_spec = fields
        .get("spec")
        .and_then(|spec| unknown_field::find(schema.pointer("/properties/spec")?, spec, "spec"));
    of_spec.or_else(|| {
        const FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];
        let path = fields
            .keys()
            .find(|name| !FIELDS.contains(&name.as_str()))?
            .clone();
        Some(UnknownField {
            path,
            instead: format!("a {} has apiVersion, kind, metadata and spec", K::kind(&())),
        })
    })
}

fn to_json(value: &impl Serialize) -> Option<Value> {
    serde_json::to_value(value).ok()
}

#[cfg(test)]
#[path = "manifest_test.rs"]
mod tests;
