//! The documents of one `ApplyManifests`: validates them, and plans the changes of each.

use anabranch_crds::manifest::InvalidManifest;
use std::collections::{BTreeMap, BTreeSet};

use anabranch_access::ResourcePolicy;
use anabranch_crds::data_stream::{DeletionPolicy, RecordFormat};
use anabranch_crds::manifest::ObjectParser;
use anabranch_crds::{
    DataStream, DesiredPipe, DesiredQueue, DesiredStream, Pipe, Queue, Secrets, StreamConsumer,
    StreamConsumerSpec, labels,
};
use anabranch_domain::catalog::{Change, Snapshot, Stream, StreamStatus};
use anabranch_domain::names::INTERNAL_PREFIX;
use anabranch_domain::{ConsumerName, QueueUid, Timestamp};
use anabranch_process::Entropy;
use anabranch_shard_api::KeyFile;
use serde_json::{Map, Value, json};

use super::api::{Kind, ObjectName};
use super::apply::{check_stream, check_tags_and_policy};
use super::origin::{DELETION_POLICY, Origin, PLACEMENT_FIELDS};
use super::settings::StreamSettings;
use super::{consequences, consumers, plan, queues};
use crate::StatusSource;

/// Valid documents. Has no `Debug`, because it contains passwords.
#[derive(Default)]
pub struct Documents {
    /// The names of all documents, in their order.
    pub names: Vec<ObjectName>,
    /// The streams, and then their consumers and queues.
    pub resources: Vec<Document>,
    pub pipes: Vec<Pipe>,
    pub secrets: Secrets,
}

/// The manifest of a stream, a consumer or a queue.
#[derive(Debug)]
pub struct Document {
    pub name: ObjectName,
    /// The name in the Kinesis API of the stream, or of the stream that the object reads.
    pub stream: String,
    /// The manifest as its author has written it.
    written: Value,
    /// The [`PLACEMENT_FIELDS`] that the author has written.
    placement: Map<String, Value>,
    spec: Spec,
}

#[derive(Debug)]
enum Spec {
    Stream(Box<DesiredStream>),
    Consumer {
        name: ConsumerName,
        spec: Box<StreamConsumerSpec>,
    },
    Queue(Box<DesiredQueue>),
}

impl Documents {
    /// The error names the document, the field and the correction.
    pub fn parse(manifests: &[Value], status: &dyn StatusSource) -> Result<Self, InvalidManifest> {
        let streams = stream_names(manifests);
        // `spec.stream` names a `DataStream` object. Without such an object, it is the name in the Kinesis API.
        let resolve = |object: &str| {
            let known = streams.get(object).cloned();
            known
                .or_else(|| status.stream_of_object(object).map(|name| name.to_string()))
                .unwrap_or_else(|| object.to_owned())
        };
        let mut parser = ObjectParser::default();
        let mut documents = Self::default();
        let mut seen = BTreeSet::new();
        for (number, manifest) in (1..).zip(manifests) {
            let written = ObjectName::of(manifest)
                .map_err(|error| InvalidManifest(format!("document {number}: {error}")))?;
            let name = documents
                .add(manifest, &written, &mut parser, &resolve)
                .map_err(|error| InvalidManifest(format!("{written}: {error}")))?;
            if !seen.insert(name.clone()) {
                return Err(InvalidManifest(format!(
                    "{name}: two documents define it: remove one"
                )));
            }
            documents.names.push(name);
        }
        documents.resources.sort_by_key(|it| it.name.kind);
        documents.secrets = parser.into_secrets();
        Ok(documents)
    }

    fn add(
        &mut self,
        manifest: &Value,
        written: &ObjectName,
        parser: &mut ObjectParser,
        resolve: &dyn Fn(&str) -> String,
    ) -> Result<ObjectName, InvalidManifest> {
        let mut name = written.clone();
        let mut placement = Map::new();
        let stream = match name.kind {
            Kind::DataStream => name.name.clone(),
            _ => resolve(manifest["spec"]["stream"].as_str().unwrap_or_default()),
        };
        let spec = match name.kind {
            Kind::ConfigMap => return parser.add_config_map(manifest).map(|()| name),
            Kind::Secret => return parser.add_secret(manifest).map(|()| name),
            Kind::Pipe => {
                let pipe: Pipe = parser.parse(manifest)?;
                DesiredPipe::of(&pipe).map_err(InvalidManifest::new)?;
                self.pipes.push(pipe);
                return Ok(name);
            }
            Kind::DataStream => {
                let object: DataStream = parser.parse(manifest)?;
                let mut desired = DesiredStream::of(&object).map_err(InvalidManifest::new)?;
                desired.states_encryption |= manifest["spec"].get("encryption").is_some();
                desired.check_schedule().map_err(InvalidManifest::new)?;
                let normalized = json!(object.spec);
                for field in PLACEMENT_FIELDS {
                    if !manifest["spec"][field].is_null() {
                        placement.insert(field.to_owned(), normalized[field].clone());
                    }
                }
                Spec::Stream(Box::new(desired))
            }
            Kind::Queue => {
                let desired = desired_queue(&parser.parse(manifest)?)?;
                let stream = stream.clone();
                Spec::Queue(Box::new(DesiredQueue { stream, ..desired }))
            }
            Kind::StreamConsumer => {
                let object: StreamConsumer = parser.parse(manifest)?;
                let consumer = consumer_name(&object)?;
                name.name = format!("{stream}/{consumer}");
                Spec::Consumer {
                    name: consumer,
                    spec: Box::new(object.spec),
                }
            }
        };
        if stream.starts_with(INTERNAL_PREFIX) {
            return Err(InvalidManifest(format!(
                "stream names that begin with {INTERNAL_PREFIX} are reserved for Anabranch"
            )));
        }
        self.resources.push(Document {
            name: name.clone(),
            stream,
            written: manifest.clone(),
            placement,
            spec,
        });
        Ok(name)
    }
}

impl Document {
    /// The format that the manifest of a stream has.
    pub fn format(&self) -> Option<&RecordFormat> {
        match &self.spec {
            Spec::Stream(desired) => desired.format.as_ref(),
            Spec::Consumer { .. } | Spec::Queue(_) => None,
        }
    }

    /// Validates the tags, the policy and the encryption key of a stream.
    pub fn check(&self, keys: &KeyFile) -> Result<(), InvalidManifest> {
        match &self.spec {
            Spec::Stream(desired) => check_stream(desired, keys).map_err(InvalidManifest),
            Spec::Consumer { .. } | Spec::Queue(_) => Ok(()),
        }
    }

    /// The changes that `snapshot` needs at `now`. The catalog may still refuse them.
    pub fn changes(
        &self,
        entropy: &dyn Entropy,
        snapshot: &Snapshot,
        origin: &Origin,
        now: Timestamp,
    ) -> Result<Vec<Change>, InvalidManifest> {
        let name = &self.stream;
        let stream = snapshot.stream(name);
        if stream.is_some_and(|it| it.status == StreamStatus::Deleting) {
            return Err(InvalidManifest(format!(
                "the stream {name} is being deleted: apply the manifest when it is gone"
            )));
        }
        match &self.spec {
            Spec::Stream(desired) => {
                let complete = stream.map(|it| origin.complete(it));
                let settings = StreamSettings {
                    is_retained: self.is_retained(desired, complete.as_ref(), origin),
                    ..StreamSettings::desired(desired)
                };
                plan::stream_changes(desired, &settings, complete.as_ref(), entropy)
                    .map_err(InvalidManifest::new)
            }
            Spec::Queue(desired) => {
                let uid = QueueUid::from_bits(entropy.random_u128());
                queues::changes(desired, snapshot, uid).map_err(InvalidManifest)
            }
            Spec::Consumer {
                name: consumer,
                spec,
            } => {
                let stream = stream.ok_or_else(|| {
                    InvalidManifest(format!("spec.stream: there is no stream {name}: add its DataStream to the manifests"))
                })?;
                Ok(consumers::changes(spec, consumer, stream, now))
            }
        }
    }

    /// Whether a single server is to store `deletionPolicy: Retain`. As in a cluster, an omitted policy keeps the present one.
    fn is_retained(
        &self,
        desired: &DesiredStream,
        stream: Option<&Stream>,
        origin: &Origin,
    ) -> bool {
        // A file in the manifest directory stores its policy when the server starts.
        if origin.is_in_cluster() || origin.file.is_some() {
            false
        } else if self.placement.contains_key(DELETION_POLICY) {
            desired.deletion_policy == DeletionPolicy::Retain
        } else {
            stream.is_some_and(|stream| StreamSettings::stored(stream).is_retained)
        }
    }

    /// A field that the manifest changes, although no operation of the Kinesis API could.
    pub fn privileged_field(&self, snapshot: &Snapshot, origin: &Origin) -> Option<&'static str> {
        match &self.spec {
            Spec::Stream(desired) => {
                let wanted = StreamSettings::desired(desired);
                let current = snapshot
                    .stream(&self.stream)
                    .map(|stream| StreamSettings::stored(&origin.complete(stream)))
                    .unwrap_or_default();
                let is_moved = |field: &&str| {
                    let written = self.placement.get(*field);
                    origin.is_in_cluster()
                        && written.is_some()
                        && written != origin.placement.get(*field)
                };
                let setting = current.privileged_change(&wanted);
                setting.or_else(|| PLACEMENT_FIELDS.into_iter().find(is_moved))
            }
            // An ID of one's choice could match the rules and policies that were written for another queue.
            Spec::Queue(desired) => {
                let mut queues = snapshot.queues();
                let is_new = !queues.any(|(_, queue)| queue.name.as_str() == desired.queue_name);
                (is_new && desired.queue_id.is_some()).then_some("queueId")
            }
            Spec::Consumer { .. } => None,
        }
    }

    /// Fails if a field that is merely left out would delete records, or store them unencrypted.
    pub fn check_omissions(&self, changes: &[Change]) -> Result<(), InvalidManifest> {
        let Spec::Stream(desired) = &self.spec else {
            return Ok(());
        };
        let omission = changes
            .iter()
            .find_map(|change| consequences::omission(desired, change));
        omission.map_or(Ok(()), |advice| Err(InvalidManifest::new(advice)))
    }

    /// The change that records the manifest of a stream as applied. It follows all other changes.
    pub fn completion(&self, snapshot: &Snapshot) -> Option<Change> {
        match &self.spec {
            Spec::Stream(desired) => plan::completion(desired, snapshot.stream(&self.stream)?),
            Spec::Consumer { .. } | Spec::Queue(_) => None,
        }
    }

    /// The fields whose live values stay although the manifest has others, as the author has written them.
    pub fn not_applied(&self, snapshot: &Snapshot) -> BTreeMap<String, Value> {
        let (Spec::Stream(desired), Some(stream)) = (&self.spec, snapshot.stream(&self.stream))
        else {
            return BTreeMap::new();
        };
        let fields = [
            plan::keeps_other_shards(desired, stream).then_some("shards"),
            plan::keeps_longer_retention(desired, stream).then_some("retention"),
        ];
        let written = |field: &str| (field.to_owned(), self.written["spec"][field].clone());
        fields.into_iter().flatten().map(written).collect()
    }

    /// What the author should know before `changes` are applied to `snapshot`.
    pub fn warnings(
        &self,
        changes: &[Change],
        snapshot: &Snapshot,
        origin: &Origin,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(stream) = snapshot.stream(&self.stream) {
            warnings.extend(
                changes
                    .iter()
                    .filter_map(|change| consequences::loss(change, stream)),
            );
            if let Spec::Stream(desired) = &self.spec {
                warnings.extend(consequences::kept_values(desired, stream));
            }
        }
        if changes.is_empty() {
            return warnings;
        }
        let mut marks = ["labels", "annotations"]
            .into_iter()
            .filter_map(|field| self.written["metadata"][field].as_object())
            .flat_map(Map::keys);
        if marks.any(|key| key != labels::AUTOSCALING_PAUSED) {
            warnings.push("Labels and annotations are not stored. Use spec.tags.".to_owned());
        }
        if !origin.is_in_cluster() {
            let unused = |field: &String| format!("spec.{field} has no effect on a single server.");
            let fields = self.placement.keys();
            warnings.extend(fields.filter(|field| *field != DELETION_POLICY).map(unused));
        }
        if self.name.kind == Kind::DataStream
            && let Some(object) = &origin.object_name
            && self.written["metadata"]["name"] != *object
        {
            warnings.push(format!("In Kubernetes, its name is {object}."));
        }
        warnings
    }
}

/// The name in the Kinesis API of each `DataStream` object among `manifests`.
fn stream_names(manifests: &[Value]) -> BTreeMap<&str, String> {
    let mut names = BTreeMap::new();
    for manifest in manifests {
        if let Ok(stream) = ObjectName::of(manifest)
            && stream.kind == Kind::DataStream
            && let Some(object) = manifest["metadata"]["name"].as_str()
        {
            names.insert(object, stream.name);
        }
    }
    names
}

fn desired_queue(object: &Queue) -> Result<DesiredQueue, InvalidManifest> {
    object.check_policy().map_err(InvalidManifest::new)?;
    let desired = DesiredQueue::of(object).map_err(InvalidManifest::new)?;
    if let Some(policy) = &desired.resource_policy {
        ResourcePolicy::parse(policy)
            .and_then(|it| it.check_for_queue())
            .map_err(|error| InvalidManifest(format!("spec.resourcePolicy: {error}")))?;
    }
    Ok(desired)
}

/// Validates the spec too.
fn consumer_name(object: &StreamConsumer) -> Result<ConsumerName, InvalidManifest> {
    let spec = &object.spec;
    let policy = spec.resource_policy.as_ref().map(ToString::to_string);
    check_tags_and_policy(&spec.tags, policy.as_deref()).map_err(InvalidManifest)?;
    let name = spec
        .consumer_name
        .as_ref()
        .or(object.metadata.name.as_ref());
    name.and_then(|text| text.parse().ok()).ok_or_else(|| {
        InvalidManifest::new(
            "spec.consumerName must have 1 to 128 of the characters a-z A-Z 0-9 _ . -",
        )
    })
}
