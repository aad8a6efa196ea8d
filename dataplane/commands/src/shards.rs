//! `anabranch shards`: shows the shards of a stream with their parents and children.

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, group_digits, print_json, print_line,
};
use anabranch_client::{is_open, lineage_tree, list_shards};
use anabranch_wire::shapes::Shard;
use clap::Args;
use serde_json::{Value, json};

use crate::table::table;

/// Show the shards of a stream as a tree
///
/// Shows each shard with its state and hash key range, and below it the child shards of its split or merge. A merged
/// shard appears under both parents, with details only under the first.
#[derive(Debug, Args)]
pub struct ShardsArgs {
    /// Name of the stream
    stream: String,

    /// Show only open shards
    #[arg(long)]
    open: bool,

    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: ShardsArgs) -> Result<Outcome, Failure> {
    let kinesis = args.client.connect()?;
    let mut shards = list_shards(&kinesis, &args.stream).await?;
    if args.open {
        shards.retain(is_open);
    }
    match args.output.output {
        Output::Json => print_json(&Value::Array(shards.iter().map(as_json).collect()))?,
        Output::Text => {
            print_line(&lineage_table(&shards))?;
            let open = shards.iter().filter(|shard| is_open(shard)).count() as u64;
            let closed = shards.len() as u64 - open;
            args.output.print_status(&format!(
                "{} open, {} closed",
                group_digits(open),
                group_digits(closed)
            ));
        }
    }
    Ok(Outcome::Done)
}

fn lineage_table(shards: &[Shard]) -> String {
    let header = ["SHARD", "STATE", "SHARE", "FIRST HASH KEY", "LAST HASH KEY"];
    let rows = lineage_tree(shards).into_iter().map(|line| {
        let name = format!("{}{}", line.branch, line.shard.shard_id);
        if line.repeated {
            return vec![name, "(merged, see above)".to_owned()];
        }
        let state = if is_open(line.shard) {
            "open"
        } else {
            "closed"
        };
        let range = &line.shard.hash_key_range;
        let first = range.starting_hash_key.clone();
        let last = range.ending_hash_key.clone();
        vec![name, state.to_owned(), share(line.shard), first, last]
    });
    table(&header, rows)
}

/// The percentage of all hash keys in the range of a shard.
#[allow(clippy::cast_precision_loss, reason = "a percentage of three digits")]
fn share(shard: &Shard) -> String {
    let range = &shard.hash_key_range;
    match (
        range.starting_hash_key.parse::<u128>(),
        range.ending_hash_key.parse::<u128>(),
    ) {
        (Ok(first), Ok(last)) if first <= last => {
            format!(
                "{:.1} %",
                ((last - first) as f64 + 1.0) / (u128::MAX as f64) * 100.0
            )
        }
        _ => "?".to_owned(),
    }
}

fn as_json(shard: &Shard) -> Value {
    json!({
        "shardId": shard.shard_id,
        "open": is_open(shard),
        "parent": shard.parent_shard_id,
        "adjacentParent": shard.adjacent_parent_shard_id,
        "startingHashKey": shard.hash_key_range.starting_hash_key,
        "endingHashKey": shard.hash_key_range.ending_hash_key,
        "startingSequenceNumber": shard.sequence_number_range.starting_sequence_number,
        "endingSequenceNumber": shard.sequence_number_range.ending_sequence_number,
    })
}

#[cfg(test)]
mod tests {
    use anabranch_wire::shapes::HashKeyRange;

    use super::*;

    #[test]
    fn the_share_of_a_shard_is_a_percentage_of_all_hash_keys() {
        let of = |first: u128, last: u128| {
            let hash_key_range = HashKeyRange {
                starting_hash_key: first.to_string(),
                ending_hash_key: last.to_string(),
            };
            share(&Shard {
                hash_key_range,
                ..Shard::default()
            })
        };
        assert_eq!(of(0, u128::MAX), "100.0 %");
        assert_eq!(of(0, u128::MAX / 4), "25.0 %");
        assert_eq!(of(1, 0), "?");
    }
}
