//! The format of one stream: finds the schema of each record, and keeps the schemas that it has fetched.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use anabranch_crds::data_stream::{FormatType, Framing, RecordFormat};
use anabranch_json::Tape;
use anabranch_wire::Aggregate;
use anabranch_wire::content::{Compression, EXPANDED_BYTES_MAX, ExpandError, expand};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tokio::time::Instant;
use twox_hash::XxHash3_128;

use crate::api::{Description, Files, SchemaFiles};
use crate::avro::container::Container;
use crate::error::Decoding;
use crate::framing::no_header;
use crate::protobuf::is_protobuf_file;
use crate::schema::{Body, Decoded, Schema};
use crate::writer::Writer;
use crate::{DecodeError, EncodeError, SchemaError, SchemaId};

/// The most schemas of a registry. None is dropped, because a caller may be about to decode with it.
const SCHEMAS_MAX: usize = 10_000;
/// The most failures, and the most schemas of container files, that are remembered.
const RECENT_MAX: usize = 256;
/// For this time after a failure, the source is not asked for the same schema again.
const FAILURE_TIME: Duration = Duration::from_secs(2);

/// Where the schemas of a registry come from.
#[async_trait]
pub trait SchemaSource: Debug + Send + Sync {
    /// Each call has a deadline.
    async fn schema(&self, id: SchemaId) -> Result<SchemaFiles, SchemaError>;
}

#[derive(Debug)]
pub struct Format {
    description: Description,
    version: String,
    source: Box<dyn SchemaSource>,
    /// The schema and the message of records that name none.
    default: Option<(Arc<Schema>, usize)>,
    by_id: RwLock<BTreeMap<SchemaId, Arc<Schema>>>,
    failures: Mutex<BTreeMap<SchemaId, (Instant, SchemaError)>>,
    of_containers: Mutex<HashMap<Vec<u8>, Arc<Schema>>>,
}

impl Format {
    /// Compiles the files that records can name. `source` is asked only if the format has a registry.
    pub fn new(
        description: Description,
        source: Box<dyn SchemaSource>,
    ) -> Result<Self, SchemaError> {
        let Description { spec, files } = &description;
        let mut by_id = BTreeMap::new();
        for name in schema_names(spec, files) {
            let stem = name.rsplit_once('.').unwrap_or_default().0;
            let id = SchemaId::parse(spec.framing, stem);
            if id.is_none() && spec.framing != Framing::SingleObject {
                continue;
            }
            let schema = Schema::compile(spec.kind, name, files)?;
            by_id.extend(
                id.or_else(|| fingerprint(&schema))
                    .map(|id| (id, Arc::new(schema))),
            );
        }
        let has_default = spec.framing == Framing::None && spec.kind != FormatType::Json;
        let text = serde_json::to_vec(&description).expect("its keys are strings");
        Ok(Self {
            default: has_default
                .then(|| default_schema(spec, files))
                .transpose()?,
            version: format!("{:032x}", XxHash3_128::oneshot(&text)),
            description,
            source,
            by_id: RwLock::new(by_id),
            failures: Mutex::default(),
            of_containers: Mutex::default(),
        })
    }

    pub fn description(&self) -> &Description {
        &self.description
    }

    /// Changes with the description.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// What a list of encodings calls the format.
    pub fn name(&self) -> &'static str {
        match (self.spec().kind, self.spec().framing) {
            (FormatType::Avro, _) => "Avro",
            (FormatType::Protobuf, _) => "Protobuf",
            (FormatType::Json, Framing::Glue) => "Glue",
            (FormatType::Json, _) => "Confluent",
        }
    }

    /// Whether records are decoded with a schema. JSON only loses its header.
    pub fn has_schemas(&self) -> bool {
        self.spec().kind != FormatType::Json
    }

    pub fn source(&self) -> &dyn SchemaSource {
        &*self.source
    }

    fn spec(&self) -> &RecordFormat {
        &self.description.spec
    }

    /// Fetches the schemas that a record or its members name, unless they are known. Returns the first failure.
    pub async fn fetch_for(&self, data: &Bytes) -> Result<(), SchemaError> {
        if self.default.is_some() || self.spec().kind == FormatType::Json {
            return Ok(());
        }
        let missing = |data: &Bytes| {
            let id = SchemaId::of(self.spec().framing, &decompressed(data).ok()?)?;
            (!self.by_id.read().contains_key(&id)).then_some(id)
        };
        let mut ids: Vec<_> = match Aggregate::parse(&anabranch_wire::Blob(data.clone())) {
            None => missing(data).into_iter().collect(),
            Some(members) => members.records().filter_map(|it| missing(&it.0)).collect(),
        };
        ids.dedup();
        for id in ids {
            self.fetch(id).await?;
        }
        Ok(())
    }

    async fn fetch(&self, id: SchemaId) -> Result<Arc<Schema>, SchemaError> {
        let known = self.known(id);
        let failed_at = self.failures.lock().get(&id).map(|(time, _)| *time);
        let has_just_failed = failed_at.is_some_and(|time| time.elapsed() < FAILURE_TIME);
        if known.is_ok() || has_just_failed || self.spec().registry.is_none() {
            return known;
        }
        let fetched = self.source.schema(id).await;
        let schema = fetched.and_then(|files| self.add(id, files));
        if let Err(error) = &schema {
            let mut failures = self.failures.lock();
            if failures.len() >= RECENT_MAX {
                failures.pop_first();
            }
            failures.insert(id, (Instant::now(), error.clone()));
        }
        schema
    }

    fn add(&self, id: SchemaId, schema: SchemaFiles) -> Result<Arc<Schema>, SchemaError> {
        let name = self.file_name(id);
        // A registry does not list the imports that it has built in, so the ConfigMap can supply them.
        let mut files = self.description.files.clone();
        if self.spec().kind == FormatType::Avro {
            files.clear();
        }
        files.extend(schema.references);
        files.insert(name.clone(), schema.text);
        let schema = Arc::new(Schema::compile(self.spec().kind, &name, &files)?);
        let mut by_id = self.by_id.write();
        if by_id.len() >= SCHEMAS_MAX {
            let reason = format!("the records have more than {SCHEMAS_MAX} schemas");
            return Err(SchemaError::Unavailable { id, reason });
        }
        Ok(Arc::clone(by_id.entry(id).or_insert(schema)))
    }

    fn file_name(&self, id: SchemaId) -> String {
        match (id, self.spec().kind) {
            (SchemaId::Fingerprint(_), _) => "its file".to_owned(),
            (_, FormatType::Avro) => format!("{id}.avsc"),
            _ => format!("{id}.proto"),
        }
    }

    fn known(&self, id: SchemaId) -> Result<Arc<Schema>, SchemaError> {
        if let Some(schema) = self.by_id.read().get(&id) {
            return Ok(Arc::clone(schema));
        }
        if let Some((_, error)) = self.failures.lock().get(&id) {
            return Err(error.clone());
        }
        let reason = match (&self.spec().registry, &self.spec().schemas) {
            (None, Some(name)) => format!("add {} to the ConfigMap {name}", self.file_name(id)),
            _ => "the registry has not been asked for it yet".to_owned(),
        };
        Err(SchemaError::Unavailable { id, reason })
    }

    /// Decodes a record, or a member of an aggregate. [`Self::fetch_for`] comes first.
    pub fn decode(&self, data: &Bytes) -> Result<Decoded, DecodeError> {
        self.decode_fields(data, None)
    }

    /// Like [`Self::decode`], but may leave out the outermost fields that are not `wanted`, and may miss errors in them.
    pub fn decode_fields(
        &self,
        data: &Bytes,
        wanted: Option<&[String]>,
    ) -> Result<Decoded, DecodeError> {
        let data = decompressed(data)?;
        let framing = self.spec().framing;
        let decoded = if let Some((schema, message)) = &self.default {
            schema.decode(&data, framing, *message, wanted)
        } else if framing == Framing::Container {
            self.decode_container(&data, wanted)
        } else {
            let id = SchemaId::of(framing, &data).ok_or_else(|| no_header(framing))?;
            let body = id.body(&data)?;
            if self.spec().kind == FormatType::Json {
                return Ok(Decoded {
                    documents: vec![body],
                    kind: None,
                });
            }
            let schema = self.known(id).map_err(DecodeError::UnknownSchema)?;
            schema.decode(&body, framing, 0, wanted)
        };
        decoded.map_err(|error| *error)
    }

    fn decode_container(&self, data: &[u8], wanted: Option<&[String]>) -> Decoding<Decoded> {
        let container = Container::open(data)?;
        let known = self.of_containers.lock().get(container.schema).cloned();
        let schema = if let Some(schema) = known {
            schema
        } else {
            let name = "in its header";
            let text = String::from_utf8_lossy(container.schema).into_owned();
            let schema = Schema::compile(FormatType::Avro, name, &[(name.to_owned(), text)].into());
            let schema =
                Arc::new(schema.map_err(|error| DecodeError::Container(error.to_string()))?);
            let mut all = self.of_containers.lock();
            if all.len() >= RECENT_MAX
                || all.keys().map(Vec::len).sum::<usize>() > EXPANDED_BYTES_MAX
            {
                all.clear();
            }
            all.insert(container.schema.to_vec(), Arc::clone(&schema));
            schema
        };
        let Body::Avro(avro) = &schema.body else {
            unreachable!("it was compiled as Avro");
        };
        Ok(schema.decoded(container.decode(avro, wanted)?, 0))
    }

    /// `id` is that of the schema in a registry's framing. It may be left out if the `ConfigMap` has only one.
    pub async fn encoder(&self, id: Option<&str>) -> Result<Encoder, SchemaError> {
        let Description { spec, files } = &self.description;
        let wrong = |text: &str| SchemaError::Reported(text.to_owned());
        if matches!(spec.framing, Framing::None | Framing::SingleObject) && id.is_none() {
            let (schema, message) = default_schema(spec, files)?;
            let id = fingerprint(&schema).filter(|_| spec.framing == Framing::SingleObject);
            return Ok(Encoder {
                header: id.map(SchemaId::header).unwrap_or_default(),
                schema: Some(schema),
                message,
            });
        }
        let known: Vec<_> = self.by_id.read().keys().copied().collect();
        let id = match (spec.framing, id, &known[..]) {
            (Framing::Container, ..) => Err(wrong(
                "container files are not encoded: put each file with --whole",
            )),
            (Framing::None | Framing::SingleObject, ..) => {
                Err(wrong("the framing has no IDs: remove --schema"))
            }
            (_, None, [only]) => Ok(*only),
            (framing, id, _) => SchemaId::parse(framing, id.unwrap_or_default()).ok_or_else(|| {
                wrong("set --schema to the ID of a schema: a number for Confluent, a UUID for Glue")
            }),
        }?;
        let mut encoder = Encoder {
            header: id.header(),
            schema: None,
            message: 0,
        };
        if spec.kind != FormatType::Json {
            let schema = self.fetch(id).await?;
            if let Body::Protobuf(file) = &schema.body {
                let message = file.message(spec.message.as_deref());
                let found = message.and_then(|it| Some((it, file.index_bytes(spec.framing, it)?)));
                let (message, index) = found.ok_or_else(|| no_message(spec))?;
                encoder.message = message;
                encoder.header.extend(index);
            }
            encoder.schema = Some(schema);
        }
        Ok(encoder)
    }
}

/// Turns JSON documents into records of one schema.
#[derive(Debug)]
pub struct Encoder {
    header: Vec<u8>,
    /// `None` for JSON.
    schema: Option<Arc<Schema>>,
    message: usize,
}

impl Encoder {
    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, EncodeError> {
        let tape = Tape::parse(json).map_err(|error| EncodeError::new(error.to_string()))?;
        let mut record = self.header.clone();
        match self.schema.as_ref().map(|schema| &schema.body) {
            None => record.extend_from_slice(json),
            Some(Body::Avro(schema)) => schema.encode(tape.root(json), &mut record)?,
            Some(Body::Protobuf(schema)) => {
                schema.encode(self.message, tape.root(json), 0, &mut record)?;
                let body = &record[self.header.len()..];
                let decoded = schema.decode(self.message, body, None, &mut Writer::for_data(body));
                decoded.map_err(|error| EncodeError::new(error.to_string()))?;
            }
        }
        Ok(record)
    }
}

/// Removes gzip and zstd. The magic number of zlib is too short: many messages begin like it.
fn decompressed(data: &Bytes) -> Result<Bytes, DecodeError> {
    let Some(compression) = Compression::of(data).filter(|it| it.is_distinctive()) else {
        return Ok(data.clone());
    };
    let mut plain = Vec::new();
    match expand(compression.reader(data), EXPANDED_BYTES_MAX, &mut plain) {
        Ok(()) => Ok(plain.into()),
        Err(ExpandError::TooLarge) => Err(DecodeError::TooLarge),
        Err(ExpandError::Damaged(_)) => Ok(data.clone()),
    }
}

fn fingerprint(schema: &Schema) -> Option<SchemaId> {
    match &schema.body {
        Body::Avro(schema) => Some(SchemaId::Fingerprint(schema.fingerprint())),
        Body::Protobuf(_) => None,
    }
}

fn schema_names<'a>(spec: &RecordFormat, files: &'a Files) -> Vec<&'a str> {
    let is_schema = |name: &&str| match spec.kind {
        FormatType::Avro => matches!(name.rsplit_once('.'), Some((_, "avsc" | "json"))),
        FormatType::Protobuf => is_protobuf_file(name),
        FormatType::Json => false,
    };
    files.keys().map(String::as_str).filter(is_schema).collect()
}

/// The schema and the message that `file` and `message` select.
fn default_schema(spec: &RecordFormat, files: &Files) -> Result<(Arc<Schema>, usize), SchemaError> {
    let mut names = schema_names(spec, files);
    let all = names.join(", ");
    names.retain(|name| spec.file.as_deref().is_none_or(|file| file == *name));
    if names.is_empty() || names.len() > 1 && spec.message.is_none() {
        return Err(SchemaError::Settings(match (all.as_str(), spec.kind) {
            ("", FormatType::Avro) => "the ConfigMap has no .avsc file".to_owned(),
            ("", _) => "the ConfigMap has no .proto or .desc file".to_owned(),
            (_, FormatType::Protobuf) if spec.file.is_none() => return Err(no_message(spec)),
            _ => format!("set file to the schema of the records, which is one of {all}"),
        }));
    }
    // An imported file may not compile alone, so an error counts only if no file has the message.
    let mut error = None;
    for name in names {
        match Schema::compile(spec.kind, name, files) {
            Err(failure) => error = error.or(Some(failure)),
            Ok(schema) => {
                let message = match &schema.body {
                    Body::Avro(_) => Some(0),
                    Body::Protobuf(file) => file.message(spec.message.as_deref()),
                };
                if let Some(message) = message {
                    return Ok((Arc::new(schema), message));
                }
            }
        }
    }
    Err(error.unwrap_or_else(|| no_message(spec)))
}

fn no_message(spec: &RecordFormat) -> SchemaError {
    let advice = "set message to the full name of a message, such as shop.Order";
    SchemaError::Settings(match &spec.message {
        Some(name) => format!("the schema has no message {name}: {advice}"),
        None => advice.to_owned(),
    })
}
