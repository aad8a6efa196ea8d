//! `anabranch backup`: reads the restore points in a bucket. It needs no server, so it works alike for a cluster.

use std::time::Duration;

use anabranch_backup::{
    BackupError, Inventory, list_points, list_points_after, newest_point, owners, read_point,
    restore,
};
use anabranch_bucket::{Bucket, ConnectionArgs};
use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, align_columns, parse_duration, print_json, print_line,
};
use anabranch_domain::Timestamp;
use anabranch_domain::backup::{AHEAD_MAX, Point, PointName};
use anabranch_process::{Clock as _, SystemClock};
use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::time_text::{describe_time, time_text};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Keeps a deadline from overflowing.
const TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365);
const CHECKED: &str =
    "checked the names and sizes of its objects: `anabranch backup verify` also reads the records";

/// List and check the restore points in a bucket
///
/// Only reads the bucket. `anabranch restore` restores from it.
#[derive(Debug, Args)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the owner of the prefix, and the oldest and the newest restore point
    ///
    /// Exits with 3 if the newest point is partial, too old or in the future, if objects that it needs are missing, or if an encryption
    /// key was removed while its records still need it.
    Status {
        /// The age at which the newest point is too old
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
        age_max: Duration,
        #[command(flatten)]
        location: Location,
    },
    /// List the restore points, the newest last
    ///
    /// `anabranch restore --to TIME` restores a point. The list does not show whether a point is intact.
    List {
        #[command(flatten)]
        location: Location,
    },
    /// Wait for a restore point with everything that is acknowledged now, and look for its objects
    Now {
        /// How long to wait. A point takes up to two backup intervals
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
        timeout: Duration,
        #[command(flatten)]
        location: Location,
    },
    /// Download all objects of the newest restore point, and check them
    Verify {
        #[command(flatten)]
        location: Location,
    },
}

#[derive(Debug, Args)]
struct Location {
    /// The bucket and its prefix, as for --object-store
    #[arg(env = "ANABRANCH_OBJECT_STORE")]
    url: String,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The result of a subcommand, in both output formats.
struct Report {
    text: String,
    json: Value,
    outcome: Outcome,
}

pub async fn run(args: BackupArgs) -> Result<Outcome, Failure> {
    let (Command::Status { location, .. }
    | Command::List { location }
    | Command::Now { location, .. }
    | Command::Verify { location }) = &args.command;
    let bucket = location
        .connection
        .open_for_command(&location.url)
        .map_err(anyhow::Error::new)?;

    let report = match args.command {
        Command::Status { age_max, .. } => status(&bucket, age_max).await?,
        Command::List { .. } => list(&bucket).await?,
        Command::Now { timeout: limit, .. } => {
            let time = time_text(next_intact_point(&bucket, limit).await?.time);
            Report {
                text: format!("restore point: {time}"),
                json: json!({ "time": time }),
                outcome: Outcome::Done,
            }
        }
        Command::Verify { .. } => verify(&bucket, &location.output).await?,
    };

    match location.output.output {
        Output::Text => print_line(&report.text)?,
        Output::Json => print_json(&report.json)?,
    }
    Ok(report.outcome)
}

fn partial_line(point: &Point) -> Option<String> {
    let complete = point.complete_at.map_or("none".to_owned(), describe_time);
    let count = point.behind.len();
    (count > 0).then(|| format!("the newest point is partial: {count} shards are behind. Last complete point: {complete}"))
}

/// What a restore point lacks, as messages.
struct Gaps {
    /// Objects or keys that are missing or damaged.
    loss: Option<String>,
    /// Secrets that are not in the backup.
    secrets: Option<String>,
    /// Keys that may be missing. No later point of the same writer settles that.
    unchecked_keys: Option<String>,
}

/// Checks a point by listings and the footers of its tails. Downloads no records.
async fn gaps_of(bucket: &Bucket, point: &Point) -> Result<Gaps, BackupError> {
    let found = match restore::open(bucket, point.clone(), None).await {
        Err(error) if error.is_loss() => {
            return Ok(Gaps {
                loss: Some(error.to_string()),
                secrets: None,
                unchecked_keys: None,
            });
        }
        found => found?,
    };
    let checked = Inventory::of(bucket, point).await?.check(&found.snapshot);
    let secrets = found.unsaved_secrets();
    let unchecked_keys = found.unchecked_keys();
    let loss = checked
        .err()
        .map(|error| error.to_string())
        .or(found.missing_key);
    Ok(Gaps {
        loss,
        secrets,
        unchecked_keys,
    })
}

async fn list(bucket: &Bucket) -> anyhow::Result<Report> {
    let points = list_points(bucket).await?;
    if points.is_empty() {
        let url = bucket.url().to_owned();
        return Err(BackupError::NoPoint { url }.into());
    }
    let mut rows = vec![vec!["TIME".to_owned(), "GENERATION".to_owned()]];
    let mut listed = Vec::new();
    for point in points {
        let generation = point.claim.generation;
        rows.push(vec![describe_time(point.time), generation.to_string()]);
        listed.push(json!({ "time": time_text(point.time), "generation": generation }));
    }
    Ok(Report {
        text: align_columns(&rows).trim_end().to_owned(),
        json: Value::Array(listed),
        outcome: Outcome::Done,
    })
}

async fn status(bucket: &Bucket, age_max: Duration) -> anyhow::Result<Report> {
    let points = list_points(bucket).await?;
    let url = bucket.url().to_owned();
    // The first point may be from a clock that was ahead.
    let oldest = points.iter().min_by_key(|point| point.time);
    let Some((oldest, newest)) = oldest.zip(points.last()) else {
        return Err(BackupError::NoPoint { url }.into());
    };
    let mut point = match read_point(bucket, *newest).await {
        Err(error) if error.is_loss() => {
            bail!("{error}: `anabranch restore --to` takes an earlier point")
        }
        point => point?,
    };
    // The last complete point may have left the restore window.
    let is_kept = |time: &Timestamp| points.iter().any(|listed| listed.time == *time);
    point.complete_at = point.complete_at.filter(is_kept);

    let claim = owners::list(bucket).await?.pop().unwrap_or(newest.claim);
    let owner = match owners::read(bucket, claim).await {
        // A damaged object does no harm, because ownership follows from its name alone.
        Err(error) if error.is_loss() => format!("unknown, because {error}"),
        owner => owner?.name,
    };

    let is_old = SystemClock.now().saturating_since(newest.time) > age_max;
    let is_ahead = newest.time > SystemClock.now().plus(AHEAD_MAX);
    let mut lines = vec![
        format!("owner:         {owner} (generation {})", claim.generation),
        format!("newest point:  {}", describe_time(newest.time)),
        format!("oldest point:  {}", describe_time(oldest.time)),
    ];
    lines.extend(partial_line(&point));
    lines.extend(is_old.then(|| {
        "the backup is behind: `anabranch status` shows the cause, if its owner runs".to_owned()
    }));
    lines.extend(is_ahead.then(|| {
        "the age of the backup is unknown: the clock of this machine or of the owner is wrong"
            .to_owned()
    }));
    let Gaps {
        loss,
        secrets,
        unchecked_keys,
    } = gaps_of(bucket, &point).await?;
    lines.extend(
        loss.as_ref()
            .map(|loss| format!("the backup is damaged: {loss}")),
    );
    lines.extend(
        secrets
            .as_ref()
            .map(|secrets| format!("warning: {secrets}")),
    );
    lines.extend(unchecked_keys.clone());
    lines.push(CHECKED.to_owned());

    let is_current = !is_old
        && !is_ahead
        && point.behind.is_empty()
        && loss.is_none()
        && unchecked_keys.is_none();
    let json = json!({
        "owner": owner,
        "generation": claim.generation,
        "points": points.len(),
        "oldestPoint": time_text(oldest.time),
        "newestPoint": time_text(newest.time),
        "newestCompletePoint": point.complete_at.map(time_text),
        "isCurrent": is_current,
        "loss": loss,
        "unsavedSecrets": secrets,
        "uncheckedKeys": unchecked_keys,
    });
    let outcome = if is_current {
        Outcome::Done
    } else {
        Outcome::Partly
    };
    Ok(Report {
        text: lines.join("\n"),
        json,
        outcome,
    })
}

/// Waits for a new point without losses. The owner uploads lost objects again if it can, so a later point may be intact. `limit`
/// bounds the wait for a point, but does not interrupt its check.
async fn next_intact_point(bucket: &Bucket, limit: Duration) -> anyhow::Result<PointName> {
    let deadline = Instant::now() + limit.min(TIMEOUT_MAX);
    let mut loss = None;
    while let Ok(point) = timeout_at(deadline, next_point(bucket)).await {
        let point = point?;
        loss = gaps_of(bucket, &point).await?.loss;
        if loss.is_none() {
            return Ok(point.name);
        }
    }
    match loss {
        Some(loss) => bail!("the backup is damaged: {loss}"),
        None => {
            bail!(
                "no complete restore point arrived in time: the log of the server or operator has the cause"
            )
        }
    }
}

/// Waits for a complete point whose round began after this call. That takes two new points: the round of the first one may have
/// begun earlier, and clocks cannot tell.
async fn next_point(bucket: &Bucket) -> Result<Point, BackupError> {
    let before = newest_point(bucket).await?;
    loop {
        sleep(POLL_INTERVAL).await;
        let later = list_points_after(bucket, before).await?;
        if let [.., previous, newest] = later[..]
            && previous.claim == newest.claim
            && let point = read_point(bucket, newest).await?
            && point.behind.is_empty()
        {
            return Ok(point);
        }
    }
}

async fn verify(bucket: &Bucket, output: &OutputArgs) -> anyhow::Result<Report> {
    let found = restore::find(bucket, None, None).await?;
    let bar = output.progress(None, "bytes");
    let verified = restore::verify(bucket, &found, &|bytes| bar.inc(bytes)).await;
    bar.finish_and_clear();
    let objects = verified?;

    let point = &found.point;
    let time = describe_time(point.name.time);
    let mut lines = vec![format!(
        "the restore point of {time} is intact: {objects} objects with records"
    )];
    lines.extend(partial_line(point));
    if let Some(stream) = found.encrypted_stream() {
        let key = if found.has_secrets {
            "the recovery key"
        } else {
            "your copy of the key file"
        };
        lines.push(format!(
            "a restore needs {key}, because the stream {stream} has encrypted records"
        ));
    }
    let is_complete = point.behind.is_empty();
    let json = json!({ "time": time_text(point.name.time), "objects": objects, "isComplete": is_complete });
    let outcome = if is_complete {
        Outcome::Done
    } else {
        Outcome::Partly
    };
    Ok(Report {
        text: lines.join("\n"),
        json,
        outcome,
    })
}
