//! `anabranch consumers import`: starts an application in the copy of a mirror, near its checkpoints at the source.
//!
//! The two streams have different shards, so no checkpoint here equals one there. But a copy arrives after its original. So an
//! application skips nothing if it starts here before its oldest unprocessed record arrived there, and before the first record
//! that a producer has put here.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
};
use anabranch_client::{Kinesis, Operation, list_shards, rfc3339, stream_summary};
use anabranch_crds::pipe::PipeSource;
use anabranch_crds::{Manifests, Secrets};
use anabranch_pipe_api::failover::{FindOriginalInput, FindOriginalOutput, LocalTime};
use anabranch_pipe_api::pipe_state::MirrorProgress;
use anabranch_pipes::{SourceClient, source_problem};
use anabranch_status::shapes::{Consumer, ConsumerKind, Pipe};
use anabranch_user_files::read_text;
use anabranch_wire::Timestamp;
use anabranch_wire::shapes::StreamDescriptionSummary;
use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use serde_json::json;

use super::leases::{Checkpoint, Leases};
use super::source_keys::connect_to_source;
use super::unprocessed::unprocessed;
use super::{WatchArgs, list, reset_stopped};
use crate::admin::status_of_pipes;
use crate::pipe::wait::{rejected_records, wait_for_mirror};
use crate::table::counted;

/// Has room for 20,000 indented leases of 1,500 characters in UTF-16.
const LEASES_BYTES_MAX: u64 = 64 << 20;
const MARGIN_MILLIS: i64 = MirrorProgress::IMPORT_MARGIN_MILLIS;
/// The largest accepted difference between the clocks of the two servers.
const SKEW_MAX_MILLIS: i64 = MARGIN_MILLIS / 2;
const HOUR_MILLIS: i64 = 3_600_000;
/// The shortest name of a table in `DynamoDB`.
const TABLE_NAME_MIN: usize = 3;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// Name of the application here, which is that of its lease table
    consumer: String,
    /// Its lease table at the source, as `aws dynamodb scan` prints it
    #[arg(long, value_name = "FILE")]
    leases: PathBuf,
    /// Name of the running mirror. It is not needed if --file has only one
    #[arg(long, value_name = "NAME", required_unless_present = "file")]
    mirror: Option<String>,
    /// YAML file with the mirror, for its role, its TLS settings or its Secret [default: ask the server for the source]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// AWS profile that reads the source [default: the Secret in --file, or else the first of your AWS credentials that it accepts]
    #[arg(long, value_name = "NAME")]
    source_profile: Option<String>,
    /// How long to wait for the mirror to catch up, and then for the source
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    watch: WatchArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: ImportArgs) -> Result<Outcome, Failure> {
    if args.consumer.len() < TABLE_NAME_MIN {
        return Err(Failure::usage(
            "the name of the application is that of its lease table, so it needs at least 3 characters",
        ));
    }
    let kinesis = args.client.connect()?;
    let name = args.mirror.as_deref();
    let mirror = match &args.file {
        Some(file) => ChosenMirror::in_file(file, name)?,
        None => ChosenMirror::on_server(&kinesis, name.unwrap_or_default()).await?,
    };
    let source = &mirror.source;
    let arn = &source.arn;
    let stream = mirror.target.as_str();
    let leases =
        read_leases(&args.leases, arn).with_context(|| args.leases.display().to_string())?;

    let consumer = &args.consumer;
    if !leases.can_be_created
        && find_application(&kinesis, consumer, stream)
            .await?
            .is_none()
    {
        let advice = "start it here once, stop it, and import it again";
        return Err(anyhow!("{consumer} reads several streams or uses the port to Go, so it must create its own leases: {advice}").into());
    }
    // Afterwards all processed records are copied, so the repeats can be counted.
    let pipe = wait_for_mirror(&kinesis, &mirror.name, args.wait).await?;
    if pipe.stream_name != stream
        || pipe
            .mirror
            .as_ref()
            .is_none_or(|mirror| mirror.source != *arn)
    {
        return Err(anyhow!(
            "the running {} has another source or target than the file",
            mirror.name
        )
        .into());
    }

    let client = mirror
        .connect(&pipe, args.source_profile.as_deref())
        .await?;
    let target = stream_summary(&kinesis, stream).await?;
    let reading = read_source(&client, source, &leases, &kinesis, &pipe);
    let Backlog {
        now,
        oldest,
        expired,
    } = tokio::time::timeout(args.wait, reading)
        .await
        .context("the source is not read in time: raise --wait")??;

    let searching = before_originals(&kinesis, &pipe, LocalTime(oldest.0 - MARGIN_MILLIS));
    let start = tokio::time::timeout(args.wait, searching)
        .await
        .context("the copy is not read in time: raise --wait")??;
    let start = Timestamp(start.0.max(0) / 1000 * 1000);
    let time = rfc3339(start).replace(".000", "");
    let checked = match expired {
        Some(shard) => Err(anyhow!(
            "unprocessed records of {shard} may have expired at the source"
        )),
        None => check_copies(&pipe, &target, oldest, now),
    };
    checked.map_err(|reason| {
        let reset =
            format!("anabranch consumers reset {consumer} --stream {stream} --to {time} --create");
        anyhow!("{consumer} could skip records, because {reason}. To accept the gap, run `{reset}`")
    })?;

    let input = json!({
        "ConsumerName": consumer,
        "StreamName": stream,
        "Position": { "Timestamp": start.0 },
        "Create": leases.can_be_created,
    });
    let mut reset = reset_stopped(&kinesis, consumer, &input, &args.watch, &args.output).await?;
    // The import has succeeded, also if the count fails.
    let imported = find_application(&kinesis, consumer, stream).await;
    let repeated = imported.ok().and_then(|found| Some(found?.lag?.records));
    if args.output.output == Output::Json {
        reset["Start"] = time.into();
        reset["RepeatedRecordsMax"] = repeated.into();
        print_json(&reset)?;
    } else {
        let repeats = repeated.map_or("the records since then".to_owned(), |count| {
            counted(count, "record")
        });
        print_line(&format!(
            "{consumer} starts in {stream} at {time}, and repeats at most {repeats}"
        ))?;
    }
    Ok(Outcome::Done)
}

/// Lowers `start` to the first record in the target of `mirror` that has not come from its source.
async fn before_originals(
    kinesis: &Kinesis,
    mirror: &Pipe,
    start: LocalTime,
) -> anyhow::Result<LocalTime> {
    let mut input = FindOriginalInput {
        mirror_name: mirror.pipe_name.clone(),
        stream_name: mirror.stream_name.clone(),
        from: LocalTime::OLDEST,
        until: Some(start),
    };
    loop {
        let found: FindOriginalOutput = kinesis.call(Operation::FIND_ORIGINAL, &input).await?;
        if found.is_complete {
            return Ok(found.only_copies_until.min(start));
        }
        input.from = found.only_copies_until;
    }
}

/// The mirror in whose target the application starts.
struct ChosenMirror {
    name: String,
    source: PipeSource,
    target: String,
    /// `None` if the mirror is not from a file.
    secrets: Option<Secrets>,
}

impl ChosenMirror {
    fn in_file(file: &Path, name: Option<&str>) -> Result<Self, Failure> {
        let manifests = Manifests::read_files(&[file.to_owned()]).map_err(anyhow::Error::new)?;
        let mirrors: Vec<_> = manifests
            .pipes
            .iter()
            .filter(|pipe| name.is_none_or(|name| pipe.name == name))
            .filter_map(|pipe| Some((pipe, pipe.source.as_ref()?)))
            .collect();
        let problem = match (mirrors.as_slice(), name) {
            (&[(pipe, source)], _) => {
                return Ok(Self {
                    name: pipe.name.clone(),
                    source: source.clone(),
                    target: pipe.local_stream().to_owned(),
                    secrets: Some(manifests.secrets.clone()),
                });
            }
            ([], Some(name)) => format!("the file has no Pipe {name} with a source"),
            ([], None) => "the file has no Pipe with a source".to_owned(),
            (several, _) => {
                let names: Vec<_> = several.iter().map(|(pipe, _)| pipe.name.as_str()).collect();
                format!(
                    "the file has the mirrors {}: choose one with --mirror",
                    names.join(", ")
                )
            }
        };
        Err(Failure::usage(problem))
    }

    /// The status has the source, and needs no access to manifests.
    async fn on_server(kinesis: &Kinesis, name: &str) -> Result<Self, Failure> {
        let mut pipes = status_of_pipes(kinesis).await?.into_iter();
        let Some(Pipe {
            mirror: Some(mirror),
            stream_name,
            ..
        }) = pipes.find(|pipe| pipe.pipe_name == name)
        else {
            return Err(anyhow!("no mirror {name}: `anabranch pipe list` lists the pipes").into());
        };
        let source = json!({ "arn": mirror.source });
        Ok(Self {
            name: name.to_owned(),
            source: serde_json::from_value(source).context("read the source of the mirror")?,
            target: stream_name,
            secrets: None,
        })
    }

    /// `caught_up` is the status after the wait. An earlier one lacks the endpoint if no worker has reported the mirror yet.
    async fn connect(
        &self,
        caught_up: &Pipe,
        profile: Option<&str>,
    ) -> anyhow::Result<SourceClient> {
        if let Some(secrets) = &self.secrets {
            return connect_to_source(&self.source, secrets, profile).await;
        }
        let source = PipeSource {
            endpoint: caught_up.mirror.as_ref().and_then(|it| it.endpoint.clone()),
            ..self.source.clone()
        };
        connect_to_source(&source, &Secrets::default(), profile).await
    }
}

/// What an application still has to process at the source.
struct Backlog {
    now: Timestamp,
    /// No unprocessed record that the source has arrived before this time.
    oldest: Timestamp,
    /// A shard whose unprocessed records may have expired.
    expired: Option<String>,
}

async fn read_source(
    client: &SourceClient,
    source: &PipeSource,
    leases: &Leases,
    local: &Kinesis,
    pipe: &Pipe,
) -> anyhow::Result<Backlog> {
    let arn = &source.arn;
    let of_source = |error| anyhow!(source_problem(arn, &error));
    let remote = client.kinesis().await.map_err(of_source)?;
    let control = client.control();
    let summary = stream_summary(control, arn).await.map_err(of_source)?;
    let time_of = |server: &Kinesis| {
        let time = server.server_time().map(|time| Timestamp(time.earliest));
        time.context("a server does not tell its time in the header Date")
    };
    // A record that the reads below miss arrives after this time.
    let now = agreed_time(time_of(control)?, time_of(local)?)?;
    let shards = list_shards(control, arn).await.map_err(of_source)?;
    let checkpoints = leases.in_shards(&shards)?;
    let found = unprocessed(&remote, arn, &checkpoints).await?;

    let is_old = summary.stream_creation_timestamp.0 <= now.0 - kept_millis(&summary);
    let has_loss = pipe.mirror.as_ref().is_some_and(|it| it.lost_at.is_some());
    let behind = leases.unfinished_outside(&shards).cloned();
    let unread = checkpoints
        .into_iter()
        .find(|(_, checkpoint)| has_loss && *checkpoint == Checkpoint::TrimHorizon);
    let expired = found
        .without_checkpoint
        .or(behind)
        .or(unread.map(|(shard, _)| shard));
    Ok(Backlog {
        now,
        oldest: found.arrival.map_or(now, |arrival| arrival.min(now)),
        expired: expired.filter(|_| is_old),
    })
}

fn read_leases(file: &Path, arn: &str) -> anyhow::Result<Leases> {
    Leases::of_scan(read_text(file, LEASES_BYTES_MAX)?, arn)
}

/// The application with its leases for a stream here, if it has any.
async fn find_application(
    kinesis: &Kinesis,
    name: &str,
    stream: &str,
) -> Result<Option<Consumer>, Failure> {
    let mut consumers = list(kinesis, Some(stream)).await?.into_iter();
    Ok(consumers.find(|consumer| {
        consumer.consumer_name == name && consumer.kind == ConsumerKind::Application
    }))
}

/// The earlier of the times of the two servers.
fn agreed_time(source: Timestamp, local: Timestamp) -> anyhow::Result<Timestamp> {
    let skew = (source.0 - local.0).abs();
    ensure!(
        skew <= SKEW_MAX_MILLIS,
        "the clocks of the source and this server differ by {} s, so their times cannot be compared: correct the wrong one",
        skew / 1000
    );
    Ok(source.min(local))
}

/// Fails unless `target` has a copy of each record that arrived at the source from `oldest` on.
fn check_copies(
    pipe: &Pipe,
    target: &StreamDescriptionSummary,
    oldest: Timestamp,
    now: Timestamp,
) -> anyhow::Result<()> {
    let name = &pipe.pipe_name;
    let copy_again = format!(
        "`anabranch pipe move {name} --to {}`, which puts them after newer records of their keys, unless you first give the mirror an empty target",
        rfc3339(oldest)
    );
    let unknown = "the mirror has not stored where it began";
    let mirror = pipe.mirror.as_ref().context(unknown)?;
    let since = Timestamp(mirror.copied_since.context(unknown)?);
    ensure!(
        since <= oldest,
        "the copy is complete only from {}: copy the earlier records with {copy_again}",
        rfc3339(since)
    );
    let first_copy = mirror
        .started_at
        .context(unknown)?
        .max(oldest.0 - MARGIN_MILLIS);
    ensure!(
        first_copy / 1000 >= target.stream_creation_timestamp.0 / 1000,
        "{} was created after the mirror began: copy the records again with {copy_again}",
        target.stream_name
    );
    ensure!(
        mirror.purged_at < Some(first_copy),
        "{} was purged: copy the records again with {copy_again}",
        target.stream_name
    );
    ensure!(
        first_copy > now.0 - kept_millis(target),
        "copies that are older than a day, or than the retention, may have expired: copy them again with {copy_again}"
    );
    ensure!(
        mirror.importable_since <= Some(oldest.0),
        "a clock was wrong while the mirror ran: copy the records again with {copy_again}"
    );
    rejected_records(pipe).map_or(Ok(()), |rejected| Err(anyhow!(rejected)))
}

/// Any older record of the stream may have expired. It is at most a day, because a longer retention can be new.
fn kept_millis(stream: &StreamDescriptionSummary) -> i64 {
    match stream.retention_period_hours {
        hours @ 1..24 => i64::from(hours) * HOUR_MILLIS,
        _ => 24 * HOUR_MILLIS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_that_differ_are_refused() {
        let agreed = |source, local| agreed_time(Timestamp(source), Timestamp(local)).ok();
        assert_eq!(agreed(100_000, 130_000), Some(Timestamp(100_000)));
        assert_eq!(agreed(130_000, 100_000), Some(Timestamp(100_000)));
        assert_eq!(agreed(100_000, 131_000), None);
        assert_eq!(agreed(131_000, 100_000), None);
    }

    #[test]
    fn a_purged_copy_is_refused_unless_the_needed_records_came_later() {
        // All times are in hours, and the purge was at 5.
        for (started, oldest, is_refused) in [(1, 4, true), (1, 6, false), (6, 4, false)] {
            let mirror = json!({ "Source": "arn", "CopiedSince": 0, "StartedAt": started * HOUR_MILLIS, "PurgedAt": 5 * HOUR_MILLIS });
            let pipe = json!({
                "PipeName": "m", "StreamName": "s", "Target": "stream", "Level": "Ok", "State": "running", "IsPaused": false,
                "Mirror": mirror,
            });
            let pipe = serde_json::from_value(pipe).expect("a pipe");
            let target = StreamDescriptionSummary::default();
            let oldest = Timestamp(oldest * HOUR_MILLIS);
            let checked = check_copies(&pipe, &target, oldest, Timestamp(7 * HOUR_MILLIS));
            let reason = checked
                .err()
                .map(|it| it.to_string().contains("was purged"));
            assert_eq!(reason, is_refused.then_some(true));
        }
    }

    #[test]
    fn a_copy_with_a_gap_is_refused() {
        // All times are in hours. The stream was created at 10 and has lately got a retention of 48, and it is now 100.
        let check = |since: i64, discarded: u64, started: i64, oldest: i64| {
            let pipe = json!({
                "PipeName": "m", "StreamName": "s", "Target": "stream", "Level": "Ok", "State": "running", "IsPaused": false,
                "Mirror": { "Source": "arn", "CopiedSince": since * HOUR_MILLIS, "StartedAt": started * HOUR_MILLIS },
                "Counts": { "Discarded": discarded },
            });
            let target = StreamDescriptionSummary {
                retention_period_hours: 48,
                stream_creation_timestamp: Timestamp(10 * HOUR_MILLIS),
                ..StreamDescriptionSummary::default()
            };
            let pipe = serde_json::from_value(pipe).expect("a pipe");
            let checked = check_copies(
                &pipe,
                &target,
                Timestamp(oldest * HOUR_MILLIS),
                Timestamp(100 * HOUR_MILLIS),
            );
            checked
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default()
        };
        assert_eq!(check(90, 0, 0, 90), "");
        assert_eq!(check(0, 0, 99, 50), "");
        assert!(check(91, 0, 0, 90).contains("complete only from"));
        assert!(check(91, 0, 0, 90).contains("after newer records of their keys"));
        assert!(check(0, 0, 0, 76).contains("may have expired"));
        assert!(check(0, 0, 5, 9).contains("created after the mirror began"));
        assert!(check(0, 2, 0, 90).contains("discarded 2 records"));
    }
}
