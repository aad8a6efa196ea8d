//! Says what a pipe would do with the first records of its stream. Writes no record: a function that transforms records is called,
//! and everything else is only checked.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anabranch_client::{
    CallError, Kinesis, Position, ReadOptions, ShardEvent, ShardReader, StreamStart, list_shards,
    select_shards, stream_summary,
};
use anabranch_crds::DesiredPipe;
use anabranch_crds::desired_pipe::Target as Spec;
use anabranch_pipe_api::pipe_state::{COLUMNS, LEASES, single_line};
use anabranch_pipes_records::{
    Batch, Checkpoint, DeliveryError, FilterVerdict, Origin, Source, Target, Transform,
    Transformed, UserRecord,
};
use anabranch_pipes_targets::{
    Environment, ShardStates, SourceClient, StoredEntry, source_problem,
};
use anabranch_wire::content::{EXCERPT_BYTES_MAX, Excerpt, Members};
use anabranch_wire::shapes::{Record, StreamDescriptionSummary};
use anabranch_wire::{Blob, ErrorKind, Text};
use async_trait::async_trait;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::configured::ConfiguredPipe;
use crate::mirror::creation::stated_creation;
use crate::mirror::own_stream::check_elsewhere;
use crate::mirror::settings::{Settings, differences};
use crate::model::assignment::parse_start;
use crate::model::intake::{Decoded, Intake};
use crate::run::format::format_for;
use crate::state::pipe_state::PipeState;
use crate::state::stored::{StoredPosition, input_key};
use crate::wiring::outputs::{open_target, open_transform};
use crate::wiring::services::RealServices;

/// How long the function of a transformation may take to start.
const FUNCTION_START_TIMEOUT: Duration = Duration::from_mins(15);
/// The pause before a function that does not run yet is called again.
const BACKOFF: Duration = Duration::from_millis(500);
/// How long the stores of the buckets, and then the target, may take to respond.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// What a pipe would do with one document of a record.
#[derive(Debug, PartialEq, Eq)]
pub struct PreviewedRecord {
    pub shard: String,
    /// The sequence number. From the second document of a record on, `.1`, `.2` and so on follow.
    pub id: String,
    /// The document before the transformation. It has encodings if the pipe does not decode them.
    pub content: Excerpt,
    pub preview: Preview,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preview {
    /// No pattern of the filter matches.
    Skipped,
    /// The filter of a function cannot read the record.
    Unreadable,
    /// The record is empty, and the target takes no such record.
    Blank,
    /// The record decodes to nothing, as a control message of CloudWatch Logs does.
    NoDocument,
    /// The function drops the record.
    Dropped,
    /// The text says what the target would do, as in `insert it into clicks`.
    Sent(String),
    /// The target would reject the record, for this reason.
    Refused(String),
    /// The pipe will not read the record again, and the target has a row with its key.
    Passed,
}

impl fmt::Display for Preview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Skipped => f.write_str("skipped: no pattern of the filter matches"),
            Self::Unreadable => f.write_str("skipped: the filter cannot read it as JSON"),
            Self::NoDocument => f.write_str("skipped: it has no document"),
            Self::Blank => f.write_str("skipped: it is empty"),
            Self::Dropped => f.write_str("dropped by the function"),
            Self::Sent(effect) => write!(f, "would {effect}"),
            Self::Passed => {
                f.write_str("skipped: the pipe has already passed it, and the target has its key")
            }
            Self::Refused(reason) => write!(f, "rejected: {reason}"),
        }
    }
}

/// Why a pipe could not be tried. It is one line, without the value of any Secret.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PreviewError(String);

/// Passes the documents of up to `count` records to `show`. Returns warnings. The error says why the pipe could not run.
/// `declared_streams` are applied together with the pipe, so they need not exist yet.
pub async fn preview(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
    declared_streams: &[String],
    count: usize,
    mut show: impl FnMut(PreviewedRecord),
) -> Result<Vec<String>, PreviewError> {
    let secrets = configured.secret_mask();
    let shown = |text: String| single_line(&secrets.hide(&text));
    let previewing = preview_with_secrets(
        configured,
        environment,
        declared_streams,
        count,
        |mut record| {
            if let Preview::Refused(reason) = &mut record.preview {
                *reason = shown(std::mem::take(reason));
            }
            show(record);
        },
    );
    let warnings = previewing.await.map_err(|text| PreviewError(shown(text)))?;
    Ok(warnings.into_iter().map(shown).collect())
}

/// Like [`preview`], but with the errors as the target has worded them.
async fn preview_with_secrets(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
    declared_streams: &[String],
    count: usize,
    mut show: impl FnMut(PreviewedRecord),
) -> Result<Vec<String>, String> {
    if let Some(problem) = &configured.problem {
        return Err(problem.clone());
    }
    let pipe = &configured.pipe;
    let states = Arc::new(ReadOnlyStates {
        state: PipeState::new(Arc::clone(&environment.kinesis)),
        columns: format!("{COLUMNS}{}", pipe.name),
        is_denied: AtomicBool::new(false),
    });
    let format = format_for(&RealServices::new(Arc::clone(environment)), pipe).await;
    let known = format.clone().unwrap_or_default();
    let target = open_target(configured, environment, states.clone(), known.as_deref())
        .await
        .map_err(|error| error.to_string())?;
    let mut warnings = check_destinations(configured, environment, declared_streams).await?;

    let StreamServer { control, data } = &server_of_stream(configured, environment).await?;
    let problem = |error: CallError| match pipe.source {
        Some(_) => source_problem(&pipe.stream, &error),
        None => error.to_string(),
    };
    let summary = stream_summary(control, &pipe.stream)
        .await
        .map_err(problem)?;
    if pipe.source.is_some() {
        check_elsewhere(data, &summary, &environment.kinesis).await?;
        warnings.extend(compare_target(pipe, environment, declared_streams, &summary).await);
    }

    let preview = PipePreview {
        intake: Intake::new(pipe, target.capabilities().unit, format?)?,
        target,
        transform: open_transform(configured, environment),
        calls_function: matches!(pipe.target, Spec::Function(_)),
        source: Source::new(pipe, &summary),
        positions: stored_positions(&states.state, pipe, &summary).await,
    };

    // New records are not waited for.
    let start = match pipe.from.as_deref() {
        None | Some("Latest") => Position::TrimHorizon,
        Some(from) => parse_start(from)?,
    };
    let known = list_shards(control, &pipe.stream).await.map_err(problem)?;
    let mut left = count;
    let start = StreamStart::new(&pipe.stream, start);
    for shard in select_shards(start.position(), &known) {
        let from = start.in_shard(data, &shard.shard_id).await;
        let options = ReadOptions {
            stream: pipe.stream.clone(),
            from: from.map_err(problem)?,
            follow: false,
            poll_interval: Duration::ZERO,
            consumer_arn: None,
        };
        let mut reader = ShardReader::start(Arc::clone(data), options, &shard.shard_id);
        while left > 0
            && let ShardEvent::Records(records) = reader.next().await.map_err(problem)?
        {
            for record in records.into_iter().take(left) {
                left -= 1;
                preview.show(&shard.shard_id, record, &mut show).await?;
            }
        }
    }

    // This comes last, so that a user who cannot reach the target still sees what the filter does.
    let probe = preview.target.probe(&preview.source);
    warnings.extend(within_timeout("the target", probe).await?);

    let warning = "a pipe that has run keeps its inferred columns, which were not checked: that needs anabranch:ListPipeState";
    warnings.extend(states.is_denied.load(Relaxed).then(|| warning.to_owned()));
    Ok(warnings)
}

/// Where the pipe of this name would continue with the manifest, by shard. It is empty if the user may not read the state.
async fn stored_positions(
    state: &PipeState,
    pipe: &DesiredPipe,
    summary: &StreamDescriptionSummary,
) -> BTreeMap<String, StoredPosition> {
    let lease = state.entry(&format!("{LEASES}{}", pipe.name)).await;
    // Another `from` moves the pipe.
    if !matches!(lease, Ok(Some(lease)) if pipe.from.as_ref().is_none_or(|from| lease["from"] == *from))
    {
        return BTreeMap::new();
    }
    let prefix = format!("{}:", input_key(pipe, summary));
    let stored = state.progress(&pipe.name).await.unwrap_or_default();
    let positions = stored.positions.into_iter().filter_map(|stored| {
        let shard = stored.position.key.strip_prefix(&prefix)?;
        Some((shard.to_owned(), stored))
    });
    positions.collect()
}

/// The clients of the server with the stream that the pipe reads. See [`SourceClient`].
struct StreamServer {
    control: Arc<Kinesis>,
    data: Arc<Kinesis>,
}

async fn server_of_stream(
    configured: &ConfiguredPipe,
    environment: &Environment,
) -> Result<StreamServer, String> {
    let Some(source) = &configured.pipe.source else {
        return Ok(StreamServer {
            control: Arc::clone(&environment.kinesis),
            data: Arc::clone(&environment.kinesis),
        });
    };
    let client = SourceClient::new(source, &configured.secrets, &environment.connections)
        .map_err(|error| error.to_string())?;
    Ok(StreamServer {
        data: client.kinesis().await.map_err(|error| error.to_string())?,
        control: Arc::clone(client.control()),
    })
}

/// Warnings about the target of a mirror: where it does not fit the source, or how the mirror would create it.
async fn compare_target(
    pipe: &DesiredPipe,
    environment: &Environment,
    declared_streams: &[String],
    source: &StreamDescriptionSummary,
) -> Vec<String> {
    let name = pipe.local_stream();
    let is_declared = declared_streams.iter().any(|declared| declared == name);
    match stream_summary(&environment.kinesis, name).await {
        Ok(target) => {
            let found = differences(source, &target).into_iter();
            found.map(|difference| difference.message).collect()
        }
        Err(error) if error.is(ErrorKind::ResourceNotFoundException) && !is_declared => {
            let spec = Settings::of(source).spec();
            let condition = match stated_creation(pipe) {
                Some(_) => "",
                None => ", but in a cluster only with to.stream.create",
            };
            vec![format!(
                "the stream {name} does not exist: a new mirror creates it with {spec}{condition}"
            )]
        }
        // The check of the destinations has reported it.
        Err(_) => Vec::new(),
    }
}

/// Fails if the pipe would write to a bucket, or to a stream of this server, that does not exist. Returns warnings.
async fn check_destinations(
    configured: &ConfiguredPipe,
    environment: &Environment,
    declared_streams: &[String],
) -> Result<Vec<String>, String> {
    let target = match &configured.pipe.target {
        Spec::Stream(stream) if stream.endpoint.is_none() => Some(&stream.name),
        _ => None,
    };
    let pipe = &configured.pipe;
    let created = target.filter(|_| pipe.source.is_some() && stated_creation(pipe) != Some(false));
    let mut warnings = Vec::new();
    for name in target.into_iter().chain(&configured.pipe.failure_stream) {
        let Err(error) = stream_summary(&environment.kinesis, name).await else {
            continue;
        };
        match error.kind() {
            Some(ErrorKind::AccessDeniedException) => warnings.push(format!(
                "the stream {name} was not checked: that needs kinesis:DescribeStreamSummary"
            )),
            Some(ErrorKind::ResourceNotFoundException) if declared_streams.contains(name) => {
                warnings.push(format!("the stream {name} does not exist yet"));
            }
            Some(ErrorKind::ResourceNotFoundException) if created == Some(name) => {}
            Some(ErrorKind::ResourceNotFoundException) => {
                return Err(format!("the stream {name} does not exist: create it"));
            }
            _ => return Err(error.to_string()),
        }
    }

    within_timeout("a bucket", configured.check_buckets(environment)).await?;
    if let Spec::Redshift(settings) = &configured.pipe.target {
        let connector = configured.connector(environment);
        within_timeout("a bucket", connector.check_bucket(&settings.staging)).await?;
    }
    Ok(warnings)
}

async fn within_timeout<T>(
    what: &str,
    check: impl Future<Output = Result<T, DeliveryError>>,
) -> Result<T, String> {
    match timeout(CHECK_TIMEOUT, check).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!(
            "no response from {what} within {} s",
            CHECK_TIMEOUT.as_secs()
        )),
    }
}

/// Gives a target the stored columns of a pipe that does not run, and stores nothing.
#[derive(Debug)]
struct ReadOnlyStates {
    state: PipeState,
    /// The key of the entry with the inferred columns.
    columns: String,
    /// Whether the user may not read the columns.
    is_denied: AtomicBool,
}

#[async_trait]
impl ShardStates for ReadOnlyStates {
    async fn load(&self, _: &str) -> Result<Option<StoredEntry>, DeliveryError> {
        Ok(None)
    }

    async fn store(&self, _: &str, _: Value) -> Result<(), DeliveryError> {
        Ok(())
    }

    async fn load_columns(&self) -> Result<Option<StoredEntry>, DeliveryError> {
        let stored = match self.state.entry(&self.columns).await {
            // A user who may only read the stream sees what a new pipe would do, and is told so.
            Err(error) if error.is(ErrorKind::AccessDeniedException) => {
                self.is_denied.store(true, Relaxed);
                None
            }
            // Another server than Anabranch runs no pipes.
            Err(error) if error.is(ErrorKind::UnknownOperationException) => None,
            stored => stored.map_err(|error| {
                DeliveryError::Target(format!("read the inferred columns: {error}"))
            })?,
        };
        Ok(stored.map(|value| StoredEntry {
            key: self.columns.clone(),
            value,
        }))
    }

    async fn store_columns(&self, _: Value) -> Result<(), DeliveryError> {
        Ok(())
    }
}

struct PipePreview {
    intake: Intake,
    target: Arc<dyn Target>,
    transform: Option<Arc<dyn Transform>>,
    calls_function: bool,
    source: Source,
    positions: BTreeMap<String, StoredPosition>,
}

impl PipePreview {
    fn has_passed(&self, record: &UserRecord) -> bool {
        self.positions
            .get(record.shard.as_str())
            .is_some_and(|stored| {
                let position = stored.sequence_number().map(Checkpoint::after);
                stored.is_ended() || position.is_some_and(|position| position.covers(record))
            })
    }

    /// Passes each document of `record` to `show`, with what would happen to it.
    async fn show(
        &self,
        shard: &str,
        record: Record,
        show: &mut impl FnMut(PreviewedRecord),
    ) -> Result<(), String> {
        let number = record.sequence_number.clone();
        let mut count = 0;
        let mut show_next = |data: &Blob, preview: Preview| {
            show(PreviewedRecord {
                shard: shard.to_owned(),
                id: match count {
                    0 => number.to_string(),
                    index => format!("{number}.{index}"),
                },
                content: Excerpt::of(&data.0, data.len().max(EXCERPT_BYTES_MAX)),
                preview,
            });
            count += 1;
        };

        let data = record.data.clone();
        if let Err(error) = self.intake.fetch_schemas(&data).await {
            return Err(format!("the pipe would wait at record {number}: {error}"));
        }
        let mut found = Vec::new();
        let mut skipped = Vec::new();
        let note = |document, verdict| skipped.push((document, verdict));
        self.intake
            .split(&Text::from(shard), record, &mut found, note);
        if self.intake.keeps_whole() {
            return self.show_whole(&data, found.pop(), show_next).await;
        }
        if found.is_empty() && skipped.is_empty() {
            show_next(&data, Preview::NoDocument);
        }

        let passing = found
            .into_iter()
            .map(|decoded| (decoded, FilterVerdict::Match));
        let others = skipped
            .into_iter()
            .map(|(document, verdict)| (Decoded::from(document), verdict));
        let mut documents: Vec<_> = passing.chain(others).collect();
        documents.sort_by_key(|(decoded, _)| decoded.record.part);
        for (decoded, verdict) in documents {
            let document = decoded.record.data.clone();
            let preview = match verdict {
                FilterVerdict::Match => self.of(decoded).await?,
                FilterVerdict::NoMatch => Preview::Skipped,
                FilterVerdict::Unreadable => Preview::Unreadable,
            };
            show_next(&document, preview);
        }
        Ok(())
    }

    /// Shows the documents in `data`, of which the target gets `passing` as one record.
    async fn show_whole(
        &self,
        data: &Blob,
        passing: Option<Decoded>,
        mut show_next: impl FnMut(&Blob, Preview),
    ) -> Result<(), String> {
        let mut effect = match passing {
            Some(decoded) => self.of(decoded).await?,
            None => Preview::Skipped,
        };
        let members = Members::of(&data.0);
        for member in members.all() {
            for document in &self.intake.documents_of_whole(Blob(member.data)) {
                let preview = match self.intake.judge_data(document) {
                    FilterVerdict::NoMatch => Preview::Skipped,
                    FilterVerdict::Unreadable if self.calls_function => Preview::Unreadable,
                    FilterVerdict::Match | FilterVerdict::Unreadable => effect.clone(),
                };
                // The event of a function has the whole record, so it is shown only once.
                if self.calls_function && matches!(preview, Preview::Sent(_)) {
                    effect = Preview::Sent("pass it in the same event".to_owned());
                }
                show_next(document, preview);
            }
        }
        Ok(())
    }

    /// What would happen to a user record that passes the filter. If a transformation splits it, the first rejection counts.
    async fn of(&self, decoded: Decoded) -> Result<Preview, String> {
        if decoded.error.is_some() && decoded.record.is_blank() {
            return Ok(Preview::Blank);
        }
        let mut found = vec![decoded];
        if let Some(transform) = &self.transform {
            found = match self.transform(&**transform, found).await {
                Ok(found) => found,
                Err(DeliveryError::Record(rejection)) => {
                    return Ok(Preview::Refused(rejection.reason().into()));
                }
                Err(error) => return Err(error.to_string()),
            };
        }

        let count = found.len();
        let mut checked = Vec::new();
        for Decoded { mut record, error } in found {
            if let Err(reason) = error.map_or_else(|| self.target.check(&mut record), Err) {
                if record.is_blank() {
                    continue;
                }
                let number = checked.len() + 1;
                return Ok(Preview::Refused(match count {
                    1 => reason.into(),
                    _ => format!("user record {number} of {count}: {reason}"),
                }));
            }
            checked.push(record);
        }
        if checked.is_empty() {
            return Ok(match count {
                0 => Preview::Dropped,
                _ => Preview::Blank,
            });
        }

        let mut batch = Batch::of(&self.source, &checked);
        if self.has_passed(&checked[0]) {
            batch.origin = Origin::Resumed;
        }
        let limit = self.target.capabilities().timeout;
        match timeout(limit, self.target.preview(&batch)).await {
            Ok(Ok(effect)) => Ok(Preview::Sent(effect)),
            Ok(Err(DeliveryError::Superseded)) => Ok(Preview::Passed),
            Ok(Err(DeliveryError::Record(rejection))) => {
                Ok(Preview::Refused(rejection.reason().into()))
            }
            Ok(Err(DeliveryError::Held { reason, .. })) => Ok(Preview::Refused(reason)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no response within {} s", limit.as_secs())),
        }
    }

    async fn transform(
        &self,
        transform: &dyn Transform,
        found: Vec<Decoded>,
    ) -> Result<Vec<Decoded>, DeliveryError> {
        let records = found
            .into_iter()
            .map(|decoded| match decoded.error {
                Some(reason) => Err(DeliveryError::rejected(reason)),
                None => Ok(decoded.record),
            })
            .collect::<Result<Vec<_>, _>>()?;
        let batch = Batch::of(&self.source, &records);
        let deadline = Instant::now() + FUNCTION_START_TIMEOUT;
        let results = loop {
            match transform.transform(&batch).await {
                // The user may start it now.
                Err(DeliveryError::Target(_)) if Instant::now() < deadline => sleep(BACKOFF).await,
                results => break results?,
            }
        };

        let mut changed = Vec::new();
        for (record, result) in records.iter().zip(results) {
            match result {
                Transformed::Data {
                    data,
                    folder_values,
                } => {
                    changed.extend(self.intake.split_transformed(
                        record,
                        data,
                        folder_values.as_ref(),
                    ));
                }
                Transformed::Dropped => {}
                Transformed::Failed(reason) => return Err(DeliveryError::rejected(reason)),
            }
        }
        Ok(changed)
    }
}
