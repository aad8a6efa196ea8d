//! `anabranch restore URL`: its flags and its report.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anabranch_bucket::ConnectionArgs;
use anabranch_client::Position;
use anabranch_client::command::{
    Failure, Outcome, Output, OutputArgs, align_columns, group_digits, print_json, print_line,
};
use anabranch_crds::DesiredPipe;
use anabranch_crds::manifest::parse_pipe;
use anabranch_domain::Timestamp;
use anabranch_domain::backup::Point;
use anabranch_domain::catalog::Stream;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use crate::data_dir::CREDENTIALS_FILE;
use crate::options::read_recovery_key;
use crate::restore::{BucketRestore, Prepared};
use crate::time_text::{describe_time, time_text};

#[derive(Debug, Args)]
#[command(next_help_heading = "From a bucket")]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub(super) struct BucketRestoreArgs {
    /// Take the last restore point up to this time (2026-01-31T12:00:00Z), or this long ago (10m) [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<Timestamp>,

    /// Restore only this stream; can be repeated. Implies --read-only, because the others would lose their backup
    #[arg(long, value_name = "NAME")]
    stream: Vec<String>,

    /// A drill: change nothing in the bucket. The server then runs no pipes, and is not backed up
    #[arg(long)]
    read_only: bool,

    /// Do not check whether the old installation still writes to the bucket. If it does, it stops for good, and its newest records are lost
    #[arg(long)]
    take_over: bool,

    /// Check the restore point and print the report, but write nothing
    #[arg(long)]
    dry_run: bool,

    /// Continue if objects or keys are missing. Reads of their records then fail
    #[arg(long)]
    allow_missing: bool,

    /// File with the recovery key, which decrypts the key file, the access keys and the Secrets of pipes
    #[arg(long, value_name = "FILE", env = "ANABRANCH_RECOVERY_KEY")]
    recovery_key: Option<PathBuf>,

    /// A copy of the file with the keys for encryption at rest, if the backup has none
    #[arg(long, value_name = "FILE")]
    encryption_keys: Option<PathBuf>,

    #[command(flatten)]
    connection: ConnectionArgs,
}

impl BucketRestoreArgs {
    /// Whether a flag is set that a restore from a directory would have to ignore.
    pub(super) fn is_used(&self) -> bool {
        let has_choice =
            self.to.is_some() || !self.stream.is_empty() || self.encryption_keys.is_some();
        has_choice || self.read_only || self.take_over || self.dry_run || self.allow_missing
    }
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    match text
        .parse()
        .map(|position: Position| position.resolve(SystemTime::now()))
    {
        Ok(Position::Time(time)) => Ok(Timestamp::from_millis(time.0.try_into().unwrap_or(0))),
        _ => Err("expected a time (2026-01-31T12:00:00Z), or how long ago (10m)".to_owned()),
    }
}

pub(super) fn run(
    url: &str,
    target: &Path,
    args: &BucketRestoreArgs,
    output: &OutputArgs,
) -> Result<Outcome, Failure> {
    anabranch_store::failpoints::arm_from_environment().map_err(anyhow::Error::new)?;
    let restore = BucketRestore {
        bucket: args
            .connection
            .open_for_command(url)
            .map_err(anyhow::Error::new)?,
        target: target.to_owned(),
        to: args.to,
        streams: args.stream.clone(),
        is_drill: args.read_only || !args.stream.is_empty(),
        allows_missing: args.allow_missing,
        recovery_key: args
            .recovery_key
            .as_deref()
            .map(read_recovery_key)
            .transpose()?,
        key_file: args.encryption_keys.clone(),
    };

    // This runtime must outlive both steps, because it drives the connections that the second one uses again.
    let runtime = crate::runtime::build(Some(2))?;
    let mut prepared = if restore.is_drill || args.dry_run || args.take_over {
        runtime.block_on(restore.prepare())?
    } else {
        output.print_status("checking that the old installation has stopped");
        runtime.block_on(restore.prepare_if_stopped())?
    };
    let total = prepared.inventory.tails.iter().map(|tail| tail.bytes).sum();
    let bar = output.progress(Some(total), "bytes");
    let progress = |bytes| bar.inc(bytes);
    let done = if args.dry_run {
        runtime.block_on(restore.rehearse(&mut prepared, &progress))
    } else {
        restore.perform(&mut prepared, &progress)
    };
    bar.finish_and_clear();
    done?;

    let report = Report::of(&prepared);
    match output.output {
        Output::Json => print_json(&json!(report))?,
        Output::Text => print_line(&report.text())?,
    }
    let status = if args.dry_run {
        "dry run: nothing was written".to_owned()
    } else {
        let result = if restore.is_drill {
            "restored as a drill"
        } else {
            "restored"
        };
        format!(
            "{result}: start `{}`",
            start_command(url, target, args, &prepared)
        )
    };
    output.print_status(&status);
    Ok(if report.missing.is_empty() {
        Outcome::Done
    } else {
        Outcome::Partly
    })
}

/// The command line of a server on the restored directory.
fn start_command(
    url: &str,
    target: &Path,
    args: &BucketRestoreArgs,
    prepared: &Prepared,
) -> String {
    let shown = |path: &Path| path.display().to_string();
    let account = &prepared.found.snapshot.account;
    let credentials_file = target.join(CREDENTIALS_FILE);
    let credentials = if credentials_file.exists() {
        shown(&credentials_file)
    } else {
        "FILE".to_owned()
    };
    // A single server always uploads its key file with its secrets.
    let was_anonymous = prepared.found.secrets.as_ref().is_some_and(|secrets| {
        secrets.key_file.is_some() && secrets.credentials.is_none() && secrets.of_cluster.is_empty()
    });
    // Without a recovery key, the server must be told of the user's copy of the keys.
    let key_file = args
        .encryption_keys
        .as_deref()
        .filter(|_| args.recovery_key.is_none());
    let flags = [
        ("data-dir", Some(shown(target))),
        ("credentials", (!was_anonymous).then_some(credentials)),
        ("account-id", Some(account.id.to_string())),
        ("region", Some(account.region.to_string())),
        ("object-store", Some(url.to_owned())),
        (
            "object-store-endpoint",
            args.connection.object_store_endpoint.clone(),
        ),
        (
            "object-store-region",
            args.connection.object_store_region.clone(),
        ),
        (
            "object-store-ca",
            args.connection.object_store_ca.as_deref().map(shown),
        ),
        ("recovery-key", args.recovery_key.as_deref().map(shown)),
        ("encryption-keys", key_file.map(shown)),
    ];
    let flags_text: String = flags
        .into_iter()
        .filter_map(|(name, value)| Some(format!(" --{name} {}", value?)))
        .chain(was_anonymous.then(|| " --allow-anonymous".to_owned()))
        .collect();
    format!("anabranch standalone{flags_text}")
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    time: String,
    #[serde(skip)]
    point_time: Timestamp,
    streams: Vec<RestoredStream>,
    queues: Vec<String>,
    pipes: Vec<String>,
    missing: Vec<String>,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct RestoredStream {
    name: String,
    shards: usize,
    records: u64,
}

impl RestoredStream {
    fn of(stream: &Stream, point: &Point) -> Self {
        let records = stream
            .shards
            .values()
            .filter_map(|shard| point.shards.get(&shard.uid))
            .map(|span| span.next_ordinal.saturating_sub(span.start_ordinal))
            .sum();
        Self {
            name: stream.name.to_string(),
            shards: stream.open_shards.ids().len(),
            records,
        }
    }
}

impl Report {
    fn of(prepared: &Prepared) -> Self {
        let found = &prepared.found;
        let streams = found
            .snapshot
            .streams
            .values()
            .filter(|stream| !stream.name.is_internal())
            .map(|stream| RestoredStream::of(stream, &found.point));
        let queues = found
            .snapshot
            .streams
            .values()
            .flat_map(|stream| stream.queues.keys());
        let (pipe_manifests, other_manifests): (Vec<_>, Vec<_>) = found
            .manifests
            .iter()
            .partition(|manifest| manifest["kind"] == "Pipe");
        let pipes: Vec<_> = pipe_manifests
            .into_iter()
            .filter_map(|manifest| DesiredPipe::of(&parse_pipe(manifest).ok()?).ok())
            .collect();

        let needed_secrets: BTreeSet<_> =
            pipes.iter().flat_map(DesiredPipe::secret_names).collect();
        let is_restored = |name: &str| {
            found
                .secrets
                .as_ref()
                .is_some_and(|secrets| secrets.of_pipes.contains_key(name))
        };
        let missing_secrets = needed_secrets.into_iter().filter(|name| !is_restored(name));
        let mut missing = prepared.missing.clone();
        missing
            .extend(missing_secrets.map(|name| format!("the Secret {name}, which a pipe needs")));
        missing.extend(found.missing(time_text));

        // A stored catalog may lack the settings of manifests altogether.
        let has_settings = found
            .snapshot
            .streams
            .values()
            .any(|it| it.manifest_settings.is_some());
        let notes = [
            (
                !pipes.is_empty(),
                "Pipes repeat their work since the point. Those to S3, Iceberg and Redshift can write duplicates",
            ),
            (
                found.has_secrets && found.secrets.is_none(),
                "The backup has secrets, which --recovery-key restores",
            ),
            (
                prepared.lacks_keys(),
                "Keys for encryption at rest are missing. Only records that were encrypted need them",
            ),
            (
                !other_manifests.is_empty() && !has_settings,
                "Settings that only manifests have, such as autoscaling, need --manifests",
            ),
        ];
        Self {
            time: time_text(found.point.name.time),
            point_time: found.point.name.time,
            streams: streams.collect(),
            queues: queues.map(ToString::to_string).collect(),
            pipes: pipes.iter().map(|pipe| pipe.name.clone()).collect(),
            missing,
            notes: notes
                .into_iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, note)| note.to_owned())
                .collect(),
        }
    }

    fn text(&self) -> String {
        let mut rows = vec![["STREAM", "SHARDS", "RECORDS"].map(str::to_owned).to_vec()];
        let row = |stream: &RestoredStream| {
            vec![
                stream.name.clone(),
                stream.shards.to_string(),
                group_digits(stream.records),
            ]
        };
        rows.extend(self.streams.iter().map(row));
        let mut lines = vec![
            format!("restore point: {}", describe_time(self.point_time)),
            align_columns(&rows).trim_end().to_owned(),
        ];
        for (kind, names) in [("queues", &self.queues), ("pipes", &self.pipes)] {
            lines.extend((!names.is_empty()).then(|| format!("{kind}: {}", names.join(", "))));
        }
        lines.extend(self.missing.iter().map(|what| format!("missing: {what}")));
        lines.extend(self.notes.iter().map(|note| format!("note: {note}")));
        lines.join("\n")
    }
}
