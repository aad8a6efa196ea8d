//! The validated spec of a `Pipe`.
//!
//! Enforces the validation rules of the CRD, for manifests that no API server has validated. What differs between targets is
//! decided by a `match` without a default, so that a new target does not compile until each question has an answer.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::pipe::{
    AlertmanagerTarget, ColumnType, Decoding, FileFormat, FunctionScale, FunctionTarget,
    HttpHeader, HttpTarget, IcebergTarget, KeyTemplate, Mapping, OpenSearchTarget, Pipe,
    PipeSource, PipeSpec, PipeTarget, PostgresTarget, RedshiftTarget, S3Location, S3Target,
    SnsTarget, StreamTarget, TargetTls, Upsert, WebhookTarget,
};
use crate::validation::{InvalidSpec, check, invalid, is_api_name};
use crate::{labels, quantity, refusal};

/// The maximum size of an event for a function, as in AWS Lambda.
const FUNCTION_BYTES_MAX: usize = 6 << 20;

/// The desired state of a pipe.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredPipe {
    /// Name of the object.
    pub name: String,
    /// `SCOPE/ID` from the catalog, or `ID` if the scope is not known. `None` for the pipe of a file. See [`Self::replaces`].
    pub uid: Option<String>,
    /// `ID/NUMBER` if the pipe is that of a channel. See [`channel_revision`].
    pub channel_revision: Option<String>,
    /// The stream that the pipe reads: its name in the Kinesis API, or the ARN of `source`.
    pub stream: String,
    /// Set if the pipe is a mirror.
    pub source: Option<PipeSource>,
    /// `TrimHorizon`, `Latest`, an RFC 3339 time or a sequence number. `None` keeps the position of a pipe that has run.
    pub from: Option<String>,
    /// When the object was created, in milliseconds since 1970, if its catalog knows that.
    pub created_at: Option<i64>,
    /// When `from` became `Latest`, in milliseconds since 1970, if the catalog knows that.
    pub latest_at: Option<i64>,
    /// Replaces `latest_at` if the catalog does not know it: when the field manager that set `from: Latest` last changed the object.
    pub applied_at: Option<i64>,
    /// Whether the pipe is stopped.
    pub is_paused: bool,
    /// Whether the pipe waits for its first failover.
    pub has_standby: bool,
    /// `None`: the default of the target.
    pub decode: Option<Decoding>,
    /// The path of the list for [`Decoding::JsonList`]. `None`: the record is the list.
    pub list: Option<String>,
    /// Event patterns. The worker parses them.
    pub filter: Vec<serde_json::Value>,
    /// How many records are sent together.
    pub batch: BatchLimits,
    /// Number of batches of one shard that are processed at the same time.
    pub parallelism: usize,
    /// What happens if the target rejects records.
    pub retry: RetryPolicy,
    /// The stream for dead letters.
    pub failure_stream: Option<String>,
    /// The bucket for dead letters, in place of a stream.
    pub failure_bucket: Option<S3Location>,
    /// Whether the dead letters have the records.
    pub has_failure_payload: bool,
    /// The function that changes the records before they are sent.
    pub transform: Option<FunctionTarget>,
    /// The columns that do not take the field with their name.
    pub mapping: Mapping,
    /// Where the records go.
    pub target: Target,
}

/// When a batch is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchLimits {
    /// Maximum number of records.
    pub records_max: usize,
    /// Maximum size of their data.
    pub bytes_max: usize,
    /// How long to wait for more records.
    pub window: Duration,
}

/// What happens if the target rejects records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    /// How often a batch is sent again. `None`: no limit.
    pub attempts_max: Option<u32>,
    /// Age at which a record is dead-lettered or discarded. `None`: no limit.
    pub age_max: Option<Duration>,
    /// Whether a rejected batch is bisected.
    pub bisect: bool,
}

/// The target of a pipe.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the names are those of `PipeTarget`")]
pub enum Target {
    Function(FunctionTarget),
    Http(HttpTarget),
    Webhook(WebhookTarget),
    Sns(SnsTarget),
    Alertmanager(AlertmanagerTarget),
    Stream(StreamTarget),
    S3(S3Target),
    Postgres(PostgresTarget),
    OpenSearch(OpenSearchTarget),
    Iceberg(IcebergTarget),
    Redshift(RedshiftTarget),
}

/// What a target takes from its pipe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetInput {
    /// Whole records, so the pipe cannot have `decode`.
    Records,
    /// The data of records as it is, unless the pipe has `decode`.
    Bytes,
    /// JSON documents.
    Documents,
    /// JSON documents whose fields `mapping` can choose.
    Rows,
    /// Rows, each of which replaces the one with its key.
    Upserts,
}

impl DesiredPipe {
    /// Validates the spec of `object`.
    pub fn of(object: &Pipe) -> Result<Self, InvalidSpec> {
        let spec = &object.spec;
        let name = object.metadata.name.clone().unwrap_or_default();
        check(!name.is_empty(), "metadata.name", "the object needs a name")?;
        check(name.len() <= 52, "metadata.name", refusal::PIPE_NAME)?;
        let stream = stream(spec)?;
        check(
            spec.from.as_deref().is_none_or(is_position),
            "spec.from",
            refusal::PIPE_FROM,
        )?;
        check_on_failure(spec)?;
        let on_failure = spec.on_failure.as_ref();
        let target = target(spec.to.clone())?;
        check_target(&target)?;
        check_parallelism(spec.parallelism, &target)?;
        check_decoding(spec, &target)?;
        check_mapping(spec, &target)?;
        if let Some(function) = &spec.transform {
            check_function(function)?;
            let is_stateless = function.tumbling_window.is_none();
            let path = "spec.transform.tumblingWindow";
            check(is_stateless, path, refusal::WINDOW_NEEDS_ORDER)?;
            let is_function = matches!(target, Target::Function(_));
            let refusal = refusal::TRANSFORM_AND_FUNCTION;
            check(!is_function, "spec.transform", refusal)?;
        }
        Ok(Self {
            name,
            uid: None,
            channel_revision: channel_revision(object),
            stream: stream.to_owned(),
            source: spec.source.clone(),
            from: spec.from.clone(),
            created_at: None,
            latest_at: None,
            applied_at: None,
            is_paused: spec.paused,
            has_standby: spec.standby,
            decode: spec.decode,
            list: spec.list.clone(),
            filter: spec.filter.clone(),
            batch: batch_limits(spec, &target)?,
            parallelism: spec.parallelism as usize,
            retry: retry_policy(spec)?,
            failure_stream: on_failure.and_then(|it| it.stream.clone()),
            failure_bucket: on_failure.and_then(|it| it.s3.clone()),
            has_failure_payload: on_failure.and_then(|it| it.payload).unwrap_or(true),
            transform: spec.transform.clone(),
            mapping: spec.mapping.clone(),
            target,
        })
    }
}

/// The ID of the channel that `object` belongs to and the number of its last update, as `ID/NUMBER`.
pub fn channel_revision(object: &Pipe) -> Option<String> {
    let metadata = &object.metadata;
    let id = metadata.labels.as_ref()?.get(labels::CHANNEL)?;
    let number = metadata
        .annotations
        .as_ref()?
        .get(labels::CHANNEL_REVISION)?;
    Some(format!("{id}/{number}"))
}

/// The scope of a UID, within which objects keep their IDs. A restore of a namespace gives all objects new IDs in a new scope.
pub fn uid_scope(uid: &str) -> &str {
    uid.split_once('/').map_or("", |(scope, _)| scope)
}

/// Precedes the UID of a pipe that a deployment tool manages. UIDs are compared without it, so a pipe keeps its position
/// when the mark appears or disappears.
pub const MANAGED_MARK: &str = "managed:";

impl DesiredPipe {
    /// Whether the pipe that had `stored_uid` was deleted, so that this one must not continue at its position. A pipe that a
    /// deployment tool manages always continues, because the tool may have pruned it.
    pub fn replaces(&self, stored_uid: Option<&str>) -> bool {
        let uids = self.uid.as_deref().zip(stored_uid);
        uids.is_some_and(|(own, stored)| {
            let unmarked = stored.strip_prefix(MANAGED_MARK).unwrap_or(stored);
            !own.starts_with(MANAGED_MARK)
                && own != unmarked
                && own.contains('/')
                && uid_scope(own) == uid_scope(unmarked)
        })
    }

    /// Whether the pipe may have been deleted and created again since it had `stored_uid`. Its ID has changed, and its scope, which
    /// would tell whether a restore has changed the ID, is not known.
    pub fn may_replace(&self, stored_uid: Option<&str>) -> bool {
        let uids = self.uid.as_deref().zip(stored_uid);
        uids.is_some_and(|(own, stored)| {
            !own.contains('/') && stored.rsplit('/').next() != Some(own)
        })
    }

    /// The stream of this server whose permissions and encryption apply to the pipe: the one that it reads, or the target of a mirror.
    pub fn local_stream(&self) -> &str {
        match &self.target {
            Target::Stream(target) if self.source.is_some() => &target.name,
            _ => &self.stream,
        }
    }

    /// The function that the pipe calls: its target, or its transformation.
    pub fn function(&self) -> Option<&FunctionTarget> {
        match &self.target {
            Target::Function(function) => Some(function),
            _ => self.transform.as_ref(),
        }
    }
}

/// The entries of each Secret, by its name.
pub type Secrets = BTreeMap<String, BTreeMap<String, String>>;

/// The name of the Service and the other objects that run the function of a pipe in a cluster.
pub fn function_object_name(pipe: &str) -> String {
    format!("{pipe}-function")
}

impl DesiredPipe {
    /// The names of the Secrets that a worker reads for the pipe. The admission policy of the chart checks the same fields.
    pub fn secret_names(&self) -> Vec<&str> {
        let mut names = self.target.secret_names();
        names.extend(self.source.iter().flat_map(PipeSource::secret_names));
        names.extend(
            self.failure_bucket
                .iter()
                .flat_map(S3Location::secret_names),
        );
        names
    }
}

impl Target {
    /// The member of `to` in the manifest.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Function(_) => "function",
            Self::Http(_) => "http",
            Self::Webhook(_) => "webhook",
            Self::Sns(_) => "sns",
            Self::Alertmanager(_) => "alertmanager",
            Self::Stream(_) => "stream",
            Self::S3(_) => "s3",
            Self::Postgres(_) => "postgresql",
            Self::OpenSearch(_) => "opensearch",
            Self::Iceberg(_) => "iceberg",
            Self::Redshift(_) => "redshift",
        }
    }

    /// What the target takes from its pipe.
    pub fn input(&self) -> TargetInput {
        match self {
            Self::S3(s3) if !s3.format.keeps_bytes() => TargetInput::Rows,
            Self::Postgres(postgres) if postgres.upsert.is_some() => TargetInput::Upserts,
            Self::OpenSearch(search) if search.upsert.is_some() => TargetInput::Upserts,
            Self::Function(_) | Self::Stream(_) => TargetInput::Records,
            Self::Http(_) | Self::S3(_) => TargetInput::Bytes,
            Self::Webhook(_) | Self::Sns(_) | Self::Alertmanager(_) => TargetInput::Documents,
            Self::Postgres(_) | Self::OpenSearch(_) | Self::Iceberg(_) | Self::Redshift(_) => {
                TargetInput::Rows
            }
        }
    }

    /// Whether a record replaces the row or document with its key.
    pub fn upserts(&self) -> bool {
        self.input() == TargetInput::Upserts
    }

    /// The names of the Secrets that a worker reads for the target. A test compares them with the schema.
    fn secret_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        let tls = match self {
            // Kubernetes gives a function its Secrets.
            Self::Function(_) => return names,
            Self::S3(s3) => return s3.location.secret_names().collect(),
            Self::Http(http) => {
                names.extend(http.access_key.iter().map(|it| it.name.as_str()));
                names.extend(HttpHeader::secret_names(&http.headers));
                &http.tls
            }
            Self::Webhook(webhook) => {
                names.extend(webhook.url_from.iter().map(|it| it.name.as_str()));
                names.extend(HttpHeader::secret_names(&webhook.headers));
                &webhook.tls
            }
            Self::Sns(sns) => {
                names.extend(sns.credentials.as_deref());
                &sns.tls
            }
            Self::Alertmanager(alerts) => {
                names.extend(HttpHeader::secret_names(&alerts.headers));
                &alerts.tls
            }
            Self::Stream(stream) => {
                names.extend(stream.credentials.as_deref());
                &stream.tls
            }
            Self::Postgres(postgres) => {
                names.extend(postgres.password.iter().map(|it| it.name.as_str()));
                &postgres.tls
            }
            Self::OpenSearch(search) => {
                names.extend(search.password.iter().map(|it| it.name.as_str()));
                names.extend(search.api_key.iter().map(|it| it.name.as_str()));
                names.extend(search.aws.iter().filter_map(|it| it.credentials.as_deref()));
                names.extend(HttpHeader::secret_names(&search.headers));
                &search.tls
            }
            Self::Iceberg(iceberg) => {
                names.extend(iceberg.credentials.as_deref());
                names.extend(iceberg.aws_credentials.as_deref());
                &iceberg.tls
            }
            Self::Redshift(redshift) => {
                names.extend(redshift.password.iter().map(|it| it.name.as_str()));
                names.extend(redshift.staging.secret_names());
                &redshift.tls
            }
        };
        names.extend(TargetTls::secret_names(tls.as_ref()));
        names
    }
}

impl FunctionTarget {
    /// How long one call may take.
    pub fn call_timeout(&self) -> Duration {
        quantity::duration(&self.timeout).unwrap_or(Duration::from_mins(1))
    }

    /// The length of a tumbling window.
    pub fn window(&self) -> Option<Duration> {
        quantity::duration(self.tumbling_window.as_deref()?)
    }
}

/// The value of [`DesiredPipe::stream`].
fn stream(spec: &PipeSpec) -> Result<&str, InvalidSpec> {
    let has_one = spec.stream.is_empty() == spec.source.is_some();
    check(has_one, "spec.stream", refusal::STREAM_OR_SOURCE)?;
    let target = spec.to.stream.as_ref();
    let Some(source) = &spec.source else {
        let omits_create = target.is_none_or(|target| target.create.is_none());
        check(
            omits_create,
            "spec.to.stream.create",
            refusal::CREATE_NEEDS_SOURCE,
        )?;
        let is_stream = is_api_name(&spec.stream);
        check(is_stream, "spec.stream", refusal::PIPE_STREAM)?;
        return Ok(&spec.stream);
    };
    source.check()?;
    let is_local = target.is_some_and(|target| target.endpoint.is_none());
    check(is_local, "spec.to", refusal::MIRROR_TARGET)?;
    Ok(&source.arn)
}

fn is_position(text: &str) -> bool {
    let is_number =
        (21..=60).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    matches!(text, "TrimHorizon" | "Latest") || is_number || text.parse::<jiff::Timestamp>().is_ok()
}

/// Whether a reset to `position` would pass records that have yet to arrive. `now` is in milliseconds since 1970.
pub fn is_in_future(position: &str, now: i64) -> bool {
    let time = position.parse::<jiff::Timestamp>();
    time.is_ok_and(|time| is_future_time(time.as_millisecond(), now))
}

/// Like [`is_in_future`], for a time in milliseconds since 1970.
pub fn is_future_time(time: i64, now: i64) -> bool {
    // A user who writes the present time has it from another clock.
    const TOLERANCE_MILLIS: i64 = 2_000;
    time > now.saturating_add(TOLERANCE_MILLIS)
}

fn target(to: PipeTarget) -> Result<Target, InvalidSpec> {
    let PipeTarget {
        function,
        http,
        webhook,
        sns,
        alertmanager,
        stream,
        s3,
        postgresql,
        opensearch,
        iceberg,
        redshift,
    } = to;
    let members = [
        function.map(Target::Function),
        http.map(Target::Http),
        webhook.map(Target::Webhook),
        sns.map(Target::Sns),
        alertmanager.map(Target::Alertmanager),
        stream.map(Target::Stream),
        s3.map(Target::S3),
        postgresql.map(Target::Postgres),
        opensearch.map(Target::OpenSearch),
        iceberg.map(Target::Iceberg),
        redshift.map(Target::Redshift),
    ];
    let mut targets = members.into_iter().flatten();
    let only = targets.next().filter(|_| targets.next().is_none());
    only.ok_or(invalid("spec.to", refusal::PIPE_TARGET))
}

fn check_target(target: &Target) -> Result<(), InvalidSpec> {
    let is_postgres =
        |url: &str| url.starts_with("postgres://") || url.starts_with("postgresql://");
    match target {
        Target::Function(function) => check_function(function)?,
        Target::Http(http) => {
            check(is_http(&http.url), "spec.to", refusal::TARGET_URL)?;
            HttpHeader::check_all(&http.headers)?;
        }
        Target::Webhook(webhook) => {
            let path = "spec.to.webhook";
            let has_one_url = webhook.url.is_some() != webhook.url_from.is_some();
            check(has_one_url, path, refusal::WEBHOOK_URL)?;
            let is_url = webhook.url.as_deref().is_none_or(is_http);
            check(is_url, path, refusal::TARGET_URL)?;
            HttpHeader::check_all(&webhook.headers)?;
        }
        Target::Sns(sns) => {
            let path = "spec.to.sns";
            check(sns.region().is_some(), path, refusal::TOPIC_ARN)?;
            let is_url = sns.endpoint.as_deref().is_none_or(is_http);
            check(is_url, path, refusal::TARGET_URL)?;
        }
        Target::Alertmanager(alerts) => {
            check(is_http(&alerts.url), "spec.to", refusal::TARGET_URL)?;
            let is_time = alerts.resolve_after.is_some() == alerts.firing_time().is_some();
            check(is_time, "spec.to.alertmanager", refusal::RESOLVE_AFTER)?;
            HttpHeader::check_all(&alerts.headers)?;
        }
        Target::OpenSearch(opensearch) => {
            check(is_http(&opensearch.url), "spec.to", refusal::TARGET_URL)?;
            opensearch.check()?;
        }
        Target::Stream(stream) => {
            let path = "spec.to.stream";
            check(is_api_name(&stream.name), path, refusal::PIPE_STREAM)?;
            let is_url = stream.endpoint.as_deref().is_none_or(is_http);
            check(is_url, path, refusal::TARGET_URL)?;
        }
        Target::S3(s3) => check_s3(s3)?,
        Target::Postgres(postgres) => {
            let is_url = is_postgres(&postgres.url);
            check(is_url, "spec.to.postgresql.url", refusal::POSTGRES_URL)?;
            postgres.upsert.as_ref().map_or(Ok(()), Upsert::check)?;
        }
        Target::Redshift(RedshiftTarget { url, staging, .. }) => {
            let path = "spec.to.redshift";
            check(is_postgres(url), path, refusal::POSTGRES_URL)?;
            let is_url = staging.endpoint.as_deref().is_none_or(is_http);
            check(is_url, path, refusal::TARGET_URL)?;
        }
        Target::Iceberg(iceberg) => {
            let path = "spec.to.iceberg";
            check(is_http(&iceberg.catalog), path, refusal::TARGET_URL)?;
            let parts = iceberg.table.split('.');
            let is_name = parts.clone().count() > 1 && parts.clone().all(|part| !part.is_empty());
            check(is_name, path, refusal::ICEBERG_TABLE)?;
        }
    }
    Ok(())
}

fn check_s3(s3: &S3Target) -> Result<(), InvalidSpec> {
    let path = "spec.to.s3.columns";
    let has_columns = s3.columns.is_empty() || s3.format == FileFormat::Parquet;
    check(has_columns, path, refusal::COLUMNS_NEED_PARQUET)?;
    let has_types = s3.columns.values().all(ColumnType::is_well_formed);
    check(has_types, path, refusal::COLUMN_TYPE)?;
    let is_url = s3.location.endpoint.as_deref().is_none_or(is_http);
    check(is_url, "spec.to.s3.endpoint", refusal::TARGET_URL)?;
    let is_letter = |byte: u8| byte.is_ascii_uppercase() || byte == b'_';
    let is_class = |name: &str| !name.is_empty() && name.bytes().all(is_letter);
    let is_class = s3.storage_class.as_deref().is_none_or(is_class);
    check(is_class, "spec.to.s3.storageClass", refusal::STORAGE_CLASS)?;
    let Some(template) = &s3.key_template else {
        return Ok(());
    };
    let path = "spec.to.s3.keyTemplate";
    let has_folders = !s3.partition_by.is_empty() || s3.partition_by_time.is_some();
    let is_alone = s3.location.prefix.is_empty() && !has_folders;
    check(is_alone, path, refusal::KEY_TEMPLATE_ALONE)?;
    let parsed = KeyTemplate::parse(template);
    parsed
        .map(drop)
        .map_err(|refusal| InvalidSpec { path, refusal })
}

fn is_http(url: &str) -> bool {
    url.starts_with("http://") || url.starts_with("https://")
}

fn check_on_failure(spec: &PipeSpec) -> Result<(), InvalidSpec> {
    let Some(destination) = &spec.on_failure else {
        return Ok(());
    };
    let is_one = destination.stream.is_some() != destination.s3.is_some();
    check(is_one, "spec.onFailure", refusal::FAILURE_DESTINATION)?;
    let stream = destination.stream.as_deref();
    let path = "spec.onFailure.stream";
    let is_stream = stream.is_none_or(is_api_name);
    check(is_stream, path, refusal::PIPE_STREAM)?;
    let is_other = stream != Some(&spec.stream);
    check(is_other, path, refusal::FAILURES_INTO_SOURCE)?;
    let has_bucket = destination.payload.is_none() || destination.s3.is_some();
    check(
        has_bucket,
        "spec.onFailure.payload",
        refusal::PAYLOAD_NEEDS_BUCKET,
    )?;
    let endpoint = destination
        .s3
        .as_ref()
        .and_then(|bucket| bucket.endpoint.as_deref());
    let is_url = endpoint.is_none_or(is_http);
    check(is_url, "spec.onFailure.s3.endpoint", refusal::TARGET_URL)
}

fn check_function(function: &FunctionTarget) -> Result<(), InvalidSpec> {
    let FunctionScale { min, max } = function.scale;
    let is_scale = min <= max && (1..=1000).contains(&max);
    let path = "spec.to.function.scale";
    check(is_scale, path, refusal::FUNCTION_SCALE)?;
    let range = Duration::from_millis(100)..=Duration::from_mins(15);
    let timeout = quantity::duration(&function.timeout);
    let is_timeout = timeout.is_some_and(|timeout| range.contains(&timeout));
    check(
        is_timeout,
        "spec.to.function.timeout",
        refusal::FUNCTION_TIMEOUT,
    )?;
    let range = Duration::from_secs(1)..=Duration::from_mins(15);
    let is_window = match &function.tumbling_window {
        Some(_) => function
            .window()
            .is_some_and(|window| range.contains(&window)),
        None => true,
    };
    let path = "spec.to.function.tumblingWindow";
    check(is_window, path, refusal::TUMBLING_WINDOW)
}

fn check_decoding(spec: &PipeSpec, target: &Target) -> Result<(), InvalidSpec> {
    let can_decode = spec.decode.is_none() || target.input() != TargetInput::Records;
    check(can_decode, "spec.decode", refusal::DECODE_TARGET)?;

    let can_apply = spec.decode != Some(Decoding::Debezium) || target.upserts();
    check(can_apply, "spec.decode", refusal::DEBEZIUM_NEEDS_UPSERT)?;

    let lacks_order = target.upserts() && matches!(target, Target::OpenSearch(_));
    let can_order = spec.decode != Some(Decoding::DynamoDb) || !lacks_order;
    check(can_order, "spec.decode", refusal::DYNAMODB_TARGET)?;

    let Some(path) = &spec.list else {
        return Ok(());
    };
    let is_path = path.chars().count() <= 255 && !path.split('.').any(str::is_empty);
    check(is_path, "spec.list", refusal::LIST_PATH)?;
    let is_read = spec.decode == Some(Decoding::JsonList);
    check(is_read, "spec.list", refusal::LIST_NEEDS_DECODE)
}

fn check_mapping(spec: &PipeSpec, target: &Target) -> Result<(), InvalidSpec> {
    let has_fields = matches!(target.input(), TargetInput::Rows | TargetInput::Upserts);
    let can_map = spec.mapping.is_empty() || has_fields;
    check(can_map, "spec.mapping", refusal::MAPPING_TARGET)?;
    spec.mapping.values().try_for_each(|source| {
        let is_field =
            source.field.is_some() || source.epoch_unit.is_some() || source.encoding.is_some();
        let is_one = source.metadata.is_none() || !is_field;
        check(is_one, "spec.mapping", refusal::COLUMN_SOURCE)
    })
}

fn check_parallelism(parallelism: u32, target: &Target) -> Result<(), InvalidSpec> {
    let path = "spec.parallelism";
    let is_possible = (1..=10).contains(&parallelism);
    check(is_possible, path, refusal::PIPE_PARALLELISM)?;
    let is_allowed = match target {
        Target::Function(_) | Target::Http(_) | Target::Webhook(_) => true,
        Target::Sns(_)
        | Target::Alertmanager(_)
        | Target::Stream(_)
        | Target::S3(_)
        | Target::Postgres(_)
        | Target::OpenSearch(_)
        | Target::Iceberg(_)
        | Target::Redshift(_) => parallelism == 1,
    };
    check(is_allowed, path, refusal::PARALLELISM_NEEDS_FUNCTION)?;
    let has_window = matches!(target, Target::Function(function) if function.window().is_some());
    let refusal = refusal::WINDOW_NEEDS_ORDER;
    check(parallelism == 1 || !has_window, path, refusal)
}

fn default_batch_limits(target: &Target) -> BatchLimits {
    match target {
        // These are the defaults of AWS Lambda.
        Target::Function(_) => BatchLimits {
            records_max: 100,
            bytes_max: FUNCTION_BYTES_MAX,
            window: Duration::ZERO,
        },
        // Each record is a request.
        Target::Webhook(_) | Target::Sns(_) => BatchLimits {
            records_max: 100,
            bytes_max: 4 << 20,
            window: Duration::ZERO,
        },
        // A batch fits one `PutRecords`, in which the partition keys count as well.
        Target::Stream(_) => BatchLimits {
            records_max: 500,
            bytes_max: 4 << 20,
            window: Duration::ZERO,
        },
        Target::S3(_) | Target::Iceberg(_) | Target::Redshift(_) => BatchLimits {
            records_max: usize::MAX,
            bytes_max: 64 << 20,
            window: Duration::from_mins(5),
        },
        Target::Http(_) | Target::Alertmanager(_) | Target::Postgres(_) | Target::OpenSearch(_) => {
            BatchLimits {
                records_max: 5_000,
                bytes_max: 4 << 20,
                window: Duration::ZERO,
            }
        }
    }
}

fn batch_limits(spec: &PipeSpec, target: &Target) -> Result<BatchLimits, InvalidSpec> {
    let default = default_batch_limits(target);
    let batch = &spec.batch;
    let records = batch.records.map(|records| records as usize);
    let is_count = records.is_none_or(|records| (1..=10_000).contains(&records));
    check(is_count, "spec.batch.records", refusal::BATCH_RECORDS)?;

    let bytes_max = match &batch.size {
        Some(text) => quantity::parse(text)
            .and_then(|bytes| usize::try_from(bytes).ok())
            .filter(|bytes| (1..=512 << 20).contains(bytes))
            .ok_or(invalid("spec.batch.size", refusal::BATCH_SIZE))?,
        None => default.bytes_max,
    };
    let window = match &batch.window {
        Some(text) => quantity::duration(text)
            .filter(|window| *window <= Duration::from_mins(15))
            .ok_or(invalid("spec.batch.window", refusal::BATCH_WINDOW))?,
        None => default.window,
    };

    // A request stays within the size of an event. Only a target that writes files has a greater default.
    let writes_files = default.bytes_max > FUNCTION_BYTES_MAX;
    Ok(BatchLimits {
        records_max: records.unwrap_or(default.records_max),
        bytes_max: if writes_files {
            bytes_max
        } else {
            bytes_max.min(FUNCTION_BYTES_MAX)
        },
        window,
    })
}

fn retry_policy(spec: &PipeSpec) -> Result<RetryPolicy, InvalidSpec> {
    let retry = &spec.retry;
    let is_count = retry.attempts.is_none_or(|attempts| attempts <= 10_000);
    check(is_count, "spec.retry.attempts", refusal::RETRY_ATTEMPTS)?;
    let range = Duration::from_mins(1)..=Duration::from_hours(8760);
    let age_max = retry.max_age.as_deref().map(quantity::duration);
    let is_age = age_max.is_none_or(|age| age.is_some_and(|age| range.contains(&age)));
    check(is_age, "spec.retry.maxAge", refusal::RETRY_MAX_AGE)?;
    Ok(RetryPolicy {
        attempts_max: retry.attempts,
        age_max: age_max.flatten(),
        bisect: retry.bisect,
    })
}

#[cfg(test)]
mod tests {
    use kube::CustomResourceExt as _;
    use serde_json::{Value, json};

    use super::*;

    fn parse(spec: &Value) -> Result<DesiredPipe, String> {
        let object = json!({
            "apiVersion": "anabranch.dev/v1alpha1",
            "kind": "Pipe",
            "metadata": { "name": "p" },
            "spec": spec,
        });
        let object: Pipe = serde_json::from_value(object).map_err(|error| error.to_string())?;
        DesiredPipe::of(&object).map_err(|error| error.to_string())
    }

    #[test]
    fn the_defaults_are_those_of_aws_lambda() {
        let spec = json!({ "stream": "s", "to": { "function": {} } });
        let pipe = parse(&spec).expect("valid");
        assert_eq!(pipe.from, None);
        assert_eq!(
            (pipe.batch.records_max, pipe.batch.bytes_max),
            (100, 6 << 20)
        );
        assert_eq!(pipe.batch.window, Duration::ZERO);
        let endless = RetryPolicy {
            attempts_max: None,
            age_max: None,
            bisect: true,
        };
        assert_eq!((pipe.parallelism, pipe.retry), (1, endless));
    }

    #[test]
    fn only_a_pipe_with_another_id_in_the_same_scope_is_replaced() {
        let spec = json!({ "stream": "s", "to": { "function": {} } });
        let mut pipe = parse(&spec).expect("valid");
        assert!(!pipe.replaces(Some("a/1")));
        pipe.uid = Some("a/2".to_owned());
        let stored = [None, Some("a/1"), Some("a/2"), Some("b/1")];
        let replaced = stored.map(|uid| pipe.replaces(uid));
        assert_eq!(replaced, [false, true, false, false]);
        pipe.uid = Some("2".to_owned());
        let stored = [None, Some("a/1"), Some("a/2"), Some("1"), Some("2")];
        assert!(!stored.iter().any(|uid| pipe.replaces(*uid)));
        let doubtful = stored.map(|uid| pipe.may_replace(uid));
        assert_eq!(doubtful, [false, true, false, true, false]);
    }

    #[test]
    fn a_pipe_that_a_tool_manages_replaces_none() {
        let spec = json!({ "stream": "s", "to": { "function": {} } });
        let mut pipe = parse(&spec).expect("valid");
        let stored = ["a/1", "a/2", "managed:a/1", "managed:a/2", "managed:b/1"];
        pipe.uid = Some("managed:a/2".to_owned());
        assert_eq!(stored.map(|uid| pipe.replaces(Some(uid))), [false; 5]);
        pipe.uid = Some("a/2".to_owned());
        let replaced = stored.map(|uid| pipe.replaces(Some(uid)));
        assert_eq!(replaced, [true, false, true, false, false]);
    }

    #[test]
    fn a_mirror_reads_its_source_and_belongs_to_its_target() {
        let arn = "arn:aws:kinesis:eu-central-1:123456789012:stream/orders";
        let source =
            json!({ "arn": arn, "credentials": "keys", "tls": { "clientCertificate": "client" } });
        let spec = json!({ "source": source, "to": { "stream": { "name": "copy" } } });
        let pipe = parse(&spec).expect("valid");
        assert_eq!([&pipe.stream, pipe.local_stream()], [arn, "copy"]);
        assert_eq!(pipe.secret_names(), ["keys", "client"]);
        let stored = json!(serde_json::from_value::<PipeSpec>(spec).expect("a spec"));
        assert_eq!(stored.get("stream"), None);

        let local = json!({ "stream": { "name": "copy" } });
        let remote = json!({ "stream": { "name": "copy", "endpoint": "https://a" } });
        let other = json!({ "arn": arn, "consumerArn": format!("{arn}2/consumer/a:1") });
        for (spec, refusal) in [
            (json!({ "to": local }), refusal::STREAM_OR_SOURCE),
            (
                json!({ "stream": "s", "source": source, "to": local }),
                refusal::STREAM_OR_SOURCE,
            ),
            (
                json!({ "source": source, "to": remote }),
                refusal::MIRROR_TARGET,
            ),
            (
                json!({ "source": { "arn": "orders" }, "to": local }),
                refusal::SOURCE_ARN,
            ),
            (
                json!({ "source": other, "to": local }),
                refusal::SOURCE_CONSUMER,
            ),
        ] {
            let error = parse(&spec).expect_err("refused");
            assert!(error.ends_with(refusal), "{spec}: {error}");
        }
    }

    /// A value of `schema` with its required fields and all names of Secrets. Each name is its own path, and is added to `names`.
    fn with_secrets(schema: &Value, path: &str, names: &mut Vec<String>) -> Value {
        if let Some(items) = schema.get("items") {
            return json!([with_secrets(items, path, names)]);
        }
        let Some(fields) = schema["properties"].as_object() else {
            if schema["description"].to_string().contains("Secret") {
                names.push(path.to_owned());
            }
            return json!(path);
        };
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        let mut value = json!({});
        for (name, field) in fields {
            let names_before = names.len();
            let member = with_secrets(field, &format!("{path}.{name}"), names);
            if names.len() > names_before || required.contains(&json!(name)) {
                value[name] = member;
            }
        }
        value
    }

    #[test]
    fn a_worker_reads_every_secret_that_the_schema_names() {
        let definition = json!(Pipe::crd());
        let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        let spec = &schema["properties"]["spec"]["properties"];
        let mut pipe = parse(&json!({ "stream": "s", "to": { "function": {} } })).expect("valid");
        let mut common = Vec::new();
        let source = with_secrets(&spec["source"], "source", &mut common);
        let on_failure = with_secrets(&spec["onFailure"], "onFailure", &mut common);
        pipe.source = serde_json::from_value(source).expect("a source");
        pipe.failure_bucket = serde_json::from_value(on_failure["s3"].clone()).expect("a bucket");

        let targets = spec["to"]["properties"].as_object().expect("targets");
        for (name, settings) in targets.iter().filter(|(name, _)| *name != "function") {
            let mut expected = common.clone();
            let to = json!({ name: with_secrets(settings, name, &mut expected) });
            pipe.target = target(serde_json::from_value(to).expect(name)).expect(name);
            let mut names = pipe.secret_names();
            names.sort_unstable();
            expected.sort_unstable();
            assert_eq!(names, expected);
            assert_eq!(pipe.target.name(), name);
        }
    }

    #[test]
    fn a_wrong_setting_says_what_to_write() {
        let http = json!({ "http": { "url": "http://a" } });
        for (spec, refusal) in [
            (json!({ "stream": "a b", "to": http }), refusal::PIPE_STREAM),
            (json!({ "stream": "s", "to": {} }), refusal::PIPE_TARGET),
            (
                json!({ "stream": "s", "to": http, "from": "1h" }),
                refusal::PIPE_FROM,
            ),
            (
                json!({ "stream": "s", "to": http, "parallelism": 0 }),
                refusal::PIPE_PARALLELISM,
            ),
            (
                json!({ "stream": "s", "to": http, "batch": { "size": "1Gi" } }),
                refusal::BATCH_SIZE,
            ),
            (
                json!({ "stream": "s", "to": http, "batch": { "window": "1h" } }),
                refusal::BATCH_WINDOW,
            ),
            (
                json!({ "stream": "s", "to": http, "retry": { "maxAge": "1s" } }),
                refusal::RETRY_MAX_AGE,
            ),
            (
                json!({ "stream": "s", "to": { "http": { "url": "a" } } }),
                refusal::TARGET_URL,
            ),
            (
                json!({ "stream": "s", "to": { "postgresql": { "url": "mysql://", "table": "t" } } }),
                refusal::POSTGRES_URL,
            ),
            (
                json!({ "stream": "s", "parallelism": 2, "to": { "alertmanager": { "url": "http://a" } } }),
                refusal::PARALLELISM_NEEDS_FUNCTION,
            ),
            (
                json!({ "stream": "s", "parallelism": 2, "to": { "function": { "tumblingWindow": "1m" } } }),
                refusal::WINDOW_NEEDS_ORDER,
            ),
            (
                json!({ "stream": "s", "to": { "function": { "tumblingWindow": "1h" } } }),
                refusal::TUMBLING_WINDOW,
            ),
            (
                json!({ "stream": "s", "to": { "iceberg": { "catalog": "http://a", "table": "clicks" } } }),
                refusal::ICEBERG_TABLE,
            ),
        ] {
            let error = parse(&spec).expect_err("refused");
            assert!(error.ends_with(refusal), "{spec}: {error}");
        }
    }
}
