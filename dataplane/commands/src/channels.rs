//! `anabranch channels`: lists the channels, which deliver streams to buckets and tables.

use anabranch_client::command::{
    ClientArgs, Failure, Outcome, Output, OutputArgs, print_json, print_line,
};
use anabranch_client::{CallError, Kinesis, rfc3339};
use anabranch_wire::Action;
use anabranch_wire::shapes::{ChannelSummary, ListChannelsInput, ListChannelsOutput};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::table::table;

/// List the channels, which deliver streams to buckets and tables
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ChannelsArgs {
    #[command(subcommand)]
    command: Option<ChannelsCommand>,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, Subcommand)]
enum ChannelsCommand {
    /// List all channels (the default)
    List(ListArgs),
}

#[derive(Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub async fn run(args: ChannelsArgs) -> Result<Outcome, Failure> {
    match args.command {
        None => list(&args.list).await,
        Some(ChannelsCommand::List(args)) => list(&args).await,
    }
}

async fn list(args: &ListArgs) -> Result<Outcome, Failure> {
    let mut channels = list_channels(&args.client.connect()?).await?;
    channels.sort_by(|one, other| one.channel_name.cmp(&other.channel_name));
    match args.output.output {
        Output::Json => print_json(&channels.iter().map(as_json).collect())?,
        Output::Text if channels.is_empty() => args.output.print_status("no channels"),
        Output::Text => {
            let header = ["CHANNEL", "STREAM", "TO", "STATUS", "ARN"];
            print_line(&table(&header, channels.iter().map(row)))?;
            for channel in &channels {
                if let Some(reason) = &channel.channel_status_reason {
                    let name = &channel.channel_name;
                    args.output.print_status(&format!("{name}: {reason}"));
                }
            }
        }
    }
    Ok(Outcome::Done)
}

/// Calls `ListChannels` for every page.
async fn list_channels(kinesis: &Kinesis) -> Result<Vec<ChannelSummary>, CallError> {
    let mut channels = Vec::new();
    let mut input = ListChannelsInput::default();
    loop {
        let page: ListChannelsOutput = kinesis.call(Action::ListChannels, &input).await?;
        channels.extend(page.channel_summaries);
        if page.next_token.is_none() {
            return Ok(channels);
        }
        input.next_token = page.next_token;
    }
}

fn stream_names(channel: &ChannelSummary) -> Vec<&str> {
    let arns = channel.streams.iter().map(|stream| &stream.stream_arn);
    arns.filter_map(|arn| arn.rsplit('/').next()).collect()
}

fn row(channel: &ChannelSummary) -> Vec<String> {
    vec![
        channel.channel_name.clone(),
        stream_names(channel).join(","),
        channel.channel_destination_type.to_lowercase(),
        channel.channel_status.to_lowercase(),
        channel.channel_arn.clone(),
    ]
}

fn as_json(channel: &ChannelSummary) -> Value {
    json!({
        "name": channel.channel_name,
        "arn": channel.channel_arn,
        "streams": stream_names(channel),
        "destination": channel.channel_destination_type,
        "status": channel.channel_status,
        "statusReason": channel.channel_status_reason,
        "created": rfc3339(channel.channel_creation_timestamp),
    })
}
