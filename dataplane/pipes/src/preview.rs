//! Says what a pipe would do with the first records of its stream. Changes nothing: a function that transforms records is called,
//! and everything else is only checked.

use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{
    Position, ReadOptions, ShardEvent, ShardReader, StreamStart, list_shards, select_shards,
    stream_summary,
};
use anabranch_wire::shapes::Record;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::batch::{Batch, Source, unpack};
use crate::configured::ConfiguredPipe;
use crate::engine::parse_start;
use crate::engine::record_queue::record_queue;
use crate::environment::Environment;
use crate::files::FileTarget;
use crate::filter::Filter;
use crate::targets::{BatchTarget, DeliveryError, FunctionTarget, TransformTarget};

/// The pause before a function that does not run yet is called again.
const BACKOFF: Duration = Duration::from_millis(500);

/// What a pipe would do with one record.
#[derive(Debug, PartialEq, Eq)]
pub struct PreviewedRecord {
    pub shard: String,
    pub sequence_number: String,
    /// Before the transformation.
    pub data: Vec<u8>,
    pub preview: Preview,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Preview {
    /// No pattern of the filter matches.
    Skipped,
    /// The function drops the record.
    Dropped,
    /// The text says what the target would do, as in `insert it into clicks`.
    Sent(String),
    /// The target would refuse the record, for this reason.
    Refused(String),
}

/// Passes up to `count` records to `show`. The error says why the pipe could not run.
pub async fn preview(
    configured: &ConfiguredPipe,
    environment: &Arc<Environment>,
    count: usize,
    mut show: impl FnMut(PreviewedRecord),
) -> Result<(), String> {
    let pipe = &configured.pipe;
    let kinesis = &environment.kinesis;
    let preview = PipePreview {
        filter: Filter::parse(&pipe.filter)?,
        target: match FileTarget::open(configured).await? {
            Some(files) => PreviewTarget::Files(files),
            None => PreviewTarget::Batches(BatchTarget::new(configured, environment)?),
        },
        function: pipe
            .transform
            .as_ref()
            .map(|function| FunctionTarget::new(pipe, function, environment)),
        source: {
            let summary = stream_summary(kinesis, &pipe.stream).await;
            Source::new(pipe, &summary.map_err(|error| error.to_string())?)
        },
    };
    // New records are not waited for.
    let start = match pipe.from.as_str() {
        "Latest" => Position::TrimHorizon,
        from => parse_start(from)?,
    };
    let known = list_shards(kinesis, &pipe.stream).await;
    let known = known.map_err(|error| error.to_string())?;
    let mut left = count;
    let start = StreamStart::new(&pipe.stream, start);
    for shard in select_shards(start.position(), &known) {
        let from = start.in_shard(kinesis, &shard.shard_id).await;
        let options = ReadOptions {
            stream: pipe.stream.clone(),
            from: from.map_err(|error| error.to_string())?,
            follow: false,
            poll_interval: Duration::ZERO,
            consumer_arn: None,
        };
        let mut reader = ShardReader::start(Arc::clone(kinesis), options, &shard.shard_id);
        while left > 0
            && let ShardEvent::Records(records) =
                reader.next().await.map_err(|error| error.to_string())?
        {
            for record in records.into_iter().take(left) {
                left -= 1;
                show(PreviewedRecord {
                    sequence_number: record.sequence_number.to_string(),
                    data: record.data.as_ref().to_vec(),
                    preview: preview.of(&shard.shard_id, record).await?,
                    shard: shard.shard_id.clone(),
                });
            }
        }
    }
    Ok(())
}

struct PipePreview {
    filter: Filter,
    target: PreviewTarget,
    /// The function that transforms the records.
    function: Option<FunctionTarget>,
    source: Source,
}

enum PreviewTarget {
    Files(FileTarget),
    Batches(BatchTarget),
}

impl PipePreview {
    async fn of(&self, shard: &str, record: Record) -> Result<Preview, String> {
        let Some(mut record) = self.filter.apply(record) else {
            return Ok(Preview::Skipped);
        };
        if let Some(function) = &self.function {
            match self.transform(function, shard, &record).await {
                Ok(Some(changed)) => record = changed,
                Ok(None) => return Ok(Preview::Dropped),
                Err(error) => return Ok(Preview::Refused(error)),
            }
        }
        let batch = self.batch(shard, std::slice::from_ref(&record));
        let checked = match &self.target {
            PreviewTarget::Files(files) => {
                let arrival = record.approximate_arrival_timestamp;
                let mut effects = unpack(&record.data).map(|data| {
                    files.check(data.as_ref())?;
                    Ok(files.preview(arrival, data.as_ref()))
                });
                let effects: Result<Vec<String>, String> = effects.by_ref().collect();
                effects.map(|effects| format!("write it to {}", effects.join(", ")))
            }
            PreviewTarget::Batches(target) => match target.preview(&batch).await {
                Err(DeliveryError::Unavailable(error)) => return Err(error),
                checked => checked.map_err(|error| error.to_string()),
            },
        };
        Ok(checked.map_or_else(Preview::Refused, Preview::Sent))
    }

    async fn transform(
        &self,
        function: &FunctionTarget,
        shard: &str,
        record: &Record,
    ) -> Result<Option<Record>, String> {
        let (next, mut changed) = record_queue();
        let (done, _dropped) = mpsc::unbounded_channel();
        let target = TransformTarget {
            function: function.clone(),
            next,
            done,
        };
        let batch = Batch {
            numbers: &[0],
            ..self.batch(shard, std::slice::from_ref(record))
        };
        loop {
            match target.send(&batch).await {
                Ok(()) => return Ok(changed.try_recv().ok().map(|(_, record)| record)),
                // The user may start it now.
                Err(DeliveryError::Unavailable(_)) => sleep(BACKOFF).await,
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    fn batch<'a>(&'a self, shard: &'a str, records: &'a [Record]) -> Batch<'a> {
        Batch {
            source: &self.source,
            shard,
            shard_key: shard,
            records,
            numbers: &[],
        }
    }
}
