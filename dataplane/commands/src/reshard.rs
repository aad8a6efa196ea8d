//! `anabranch reshard`: splits, merges or scales shards and waits for completion.

use std::time::{Duration, Instant};

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, parse_duration, print_json, print_line,
};
use anabranch_client::{Kinesis, is_open, list_shards, stream_summary, wait_until_active};
use anabranch_wire::Action;
use anabranch_wire::shapes::{
    MergeShardsInput, Shard, SplitShardInput, UpdateShardCountInput, UpdateShardCountOutput,
};
use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use serde_json::json;

use crate::get::full_shard_id;

/// How often to poll the number of open shards during a change.
const SHARD_COUNT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Split, merge or scale the shards of a stream and wait for completion
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, group = ArgGroup::new("what").required(true).args(["to", "split", "merge"]))]
pub struct ReshardArgs {
    /// Name of the stream
    stream: String,

    /// Scale to this number of equally sized open shards; larger changes than double or half take several steps
    #[arg(long, value_name = "COUNT")]
    to: Option<i32>,

    /// Split this shard into two
    #[arg(long, value_name = "SHARD")]
    split: Option<String>,

    /// First hash key of the second child shard [default: the middle]
    #[arg(long, value_name = "HASH KEY", requires = "split")]
    at: Option<String>,

    /// Merge this shard with the next one in hash key order
    #[arg(long, value_name = "SHARD")]
    merge: Option<String>,

    /// Merge with this adjacent shard instead
    #[arg(long, value_name = "SHARD", requires = "merge")]
    with: Option<String>,

    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

const EXAMPLES: &str = "\
Examples:
  anabranch reshard orders --to 8
  anabranch reshard orders --split 0
  anabranch reshard orders --merge 4 --with 5

^C stops waiting but does not cancel the change. `anabranch shards STREAM` shows its progress.";

pub async fn run(args: ReshardArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let started = Instant::now();
    let change = async {
        if let Some(target) = args.to {
            scale(&kinesis, &args.stream, target, args.wait, &args.output).await
        } else if let Some(shard) = &args.split {
            split(&kinesis, &args, &full_shard_id(shard)).await
        } else {
            let shard = args
                .merge
                .as_deref()
                .expect("clap requires --to, --split or --merge");
            merge(&kinesis, &args, &full_shard_id(shard)).await
        }
    };
    tokio::select! {
        changed = change => changed?,
        _ = tokio::signal::ctrl_c() => return Ok(Outcome::Interrupted),
    }
    let open = stream_summary(&kinesis, &args.stream)
        .await?
        .open_shard_count;
    let seconds = started.elapsed().as_secs_f64();
    match args.output.output {
        Output::Json => {
            print_json(&json!({ "stream": args.stream, "openShards": open, "seconds": seconds }))?;
        }
        Output::Text => print_line(&format!(
            "{} has {open} open shards (after {seconds:.1} s)",
            args.stream
        ))?,
    }
    Ok(Outcome::Done)
}

/// Changes the number of open shards. `wait` bounds each step.
pub(crate) async fn scale(
    kinesis: &Kinesis,
    stream: &str,
    target: i32,
    wait: Duration,
    output: &OutputArgs,
) -> Result<(), Failure> {
    let mut current = wait_until_active(kinesis, stream, wait)
        .await?
        .open_shard_count;
    let progress = output.progress(None, "open shards");
    for step in steps(current, target) {
        output.print_status(&format!("{current} → {step} shards"));
        let input = UpdateShardCountInput {
            stream_name: Some(stream.to_owned()),
            target_shard_count: step,
            scaling_type: "UNIFORM_SCALING".to_owned(),
            ..UpdateShardCountInput::default()
        };
        let _: UpdateShardCountOutput = kinesis.call(Action::UpdateShardCount, &input).await?;
        wait_with_progress(kinesis, stream, wait, &progress).await?;
        current = step;
    }
    progress.finish_and_clear();
    Ok(())
}

/// Waits until the stream is ACTIVE again, and shows the number of open shards.
async fn wait_with_progress(
    kinesis: &Kinesis,
    name: &str,
    wait: Duration,
    progress: &ProgressBar,
) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        let stream = stream_summary(kinesis, name).await?;
        progress.set_position(u64::try_from(stream.open_shard_count).unwrap_or(0));
        if stream.stream_status == "ACTIVE" {
            return Ok(());
        }
        if started.elapsed() > wait {
            let seconds = wait.as_secs();
            return Err(Failure::Other(anyhow::anyhow!(
                "{name} is still {} after {seconds} s",
                stream.stream_status
            )));
        }
        tokio::time::sleep(SHARD_COUNT_POLL_INTERVAL).await;
    }
}

async fn split(kinesis: &Kinesis, args: &ReshardArgs, id: &str) -> Result<(), Failure> {
    let middle = match &args.at {
        Some(hash_key) => hash_key.clone(),
        None => middle(&find(kinesis, args, id).await?)
            .ok_or_else(|| Failure::usage(format!("{id} has too few hash keys to be split")))?
            .to_string(),
    };
    let input = SplitShardInput {
        stream_name: Some(args.stream.clone()),
        shard_to_split: id.to_owned(),
        new_starting_hash_key: middle,
        ..SplitShardInput::default()
    };
    kinesis
        .call_without_output(Action::SplitShard, &input)
        .await?;
    wait_with_progress(kinesis, &args.stream, args.wait, &ProgressBar::hidden()).await
}

async fn merge(kinesis: &Kinesis, args: &ReshardArgs, id: &str) -> Result<(), Failure> {
    let adjacent = if let Some(shard) = &args.with {
        full_shard_id(shard)
    } else {
        let shard = find(kinesis, args, id).await?;
        let shards = list_shards(kinesis, &args.stream).await?;
        let next = next_adjacent(&shard, &shards);
        next.ok_or_else(|| {
            Failure::usage(format!(
                "{id} is the last shard in hash key order: choose an adjacent shard with --with"
            ))
        })?
        .shard_id
        .clone()
    };
    let input = MergeShardsInput {
        stream_name: Some(args.stream.clone()),
        shard_to_merge: id.to_owned(),
        adjacent_shard_to_merge: adjacent,
        ..MergeShardsInput::default()
    };
    kinesis
        .call_without_output(Action::MergeShards, &input)
        .await?;
    wait_with_progress(kinesis, &args.stream, args.wait, &ProgressBar::hidden()).await
}

async fn find(kinesis: &Kinesis, args: &ReshardArgs, id: &str) -> Result<Shard, Failure> {
    let shards = list_shards(kinesis, &args.stream).await?;
    let found = shards.into_iter().find(|shard| shard.shard_id == id);
    found.ok_or_else(|| {
        Failure::usage(format!(
            "shard {id} not found: `anabranch shards {}` lists all shards",
            args.stream
        ))
    })
}

/// Shard counts between `current` and `target`. One AWS call can at most double or halve the number of shards.
fn steps(current: i32, target: i32) -> Vec<i32> {
    let mut steps = Vec::new();
    let mut count = current;
    while count != target {
        let lowest = count / 2 + count % 2;
        let next = target.clamp(lowest.max(1), count.saturating_mul(2).max(1));
        if next == count {
            // An invalid target, such as 0. The service returns the error.
            steps.push(target);
            break;
        }
        steps.push(next);
        count = next;
    }
    if steps.is_empty() {
        // The number stays the same, but the call makes all shards equally large.
        steps.push(target);
    }
    steps
}

/// The hash key in the middle of a shard's range. `None` if the range is too small for a split.
fn middle(shard: &Shard) -> Option<u128> {
    let first: u128 = shard.hash_key_range.starting_hash_key.parse().ok()?;
    let last: u128 = shard.hash_key_range.ending_hash_key.parse().ok()?;
    let middle = first + (last.checked_sub(first)? / 2) + 1;
    (middle > first + 1 && middle < last).then_some(middle)
}

/// The open shard whose hash key range follows that of `shard`.
fn next_adjacent<'a>(shard: &Shard, shards: &'a [Shard]) -> Option<&'a Shard> {
    let last: u128 = shard.hash_key_range.ending_hash_key.parse().ok()?;
    let next = last.checked_add(1)?.to_string();
    shards
        .iter()
        .find(|other| is_open(other) && other.hash_key_range.starting_hash_key == next)
}

#[cfg(test)]
mod tests {
    use anabranch_wire::shapes::HashKeyRange;

    use super::*;

    fn shard(id: &str, first: u128, last: u128) -> Shard {
        let hash_key_range = HashKeyRange {
            starting_hash_key: first.to_string(),
            ending_hash_key: last.to_string(),
        };
        Shard {
            shard_id: id.to_owned(),
            hash_key_range,
            ..Shard::default()
        }
    }

    #[test]
    fn a_large_change_takes_several_steps() {
        assert_eq!(steps(4, 7), [7]);
        assert_eq!(steps(4, 20), [8, 16, 20]);
        assert_eq!(steps(7, 3), [4, 3]);
        assert_eq!(steps(3, 3), [3]);
        assert_eq!(steps(1, 0), [0]);
    }

    #[test]
    fn a_shard_is_split_in_the_middle_unless_it_is_too_small() {
        assert_eq!(middle(&shard("0", 0, u128::MAX)), Some(1 << 127));
        assert_eq!(middle(&shard("0", 5, 6)), None);
    }

    #[test]
    fn a_shard_is_merged_with_the_next_adjacent_shard() {
        let shards = [shard("0", 0, 9), shard("1", 10, 19)];
        assert_eq!(
            next_adjacent(&shards[0], &shards).map(|next| next.shard_id.as_str()),
            Some("1")
        );
        assert_eq!(next_adjacent(&shards[1], &shards), None);
    }
}
