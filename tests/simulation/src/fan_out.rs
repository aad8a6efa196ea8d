//! A consumer with enhanced fan-out. It subscribes to every shard in lineage order. It subscribes again when a
//! subscription ends, and sometimes at random.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{SequenceNumber, ShardId};
use anabranch_gateway::EventStream;
use anabranch_wire::event_stream::{FrameDecoder, Message};
use anabranch_wire::shapes::SubscribeToShardEvent;
use anabranch_wire::{Codec, decode_response};
use bytes::BytesMut;
use futures_util::StreamExt as _;

use crate::clients::{readable, wait_for};
use crate::gateway::Gateway;
use crate::history::{Read, unpadded};
use crate::seeded_random::SeededRandom;
use crate::shared_state::{Phase, SharedState};
use crate::trace;

/// Larger than any event in a simulation.
const FRAME_BYTES_MAX: u32 = 64 << 20;

/// An open subscription.
pub(crate) struct Subscription {
    frames: EventStream,
    buffer: BytesMut,
    decoder: FrameDecoder,
}

impl Subscription {
    pub(crate) fn new(frames: EventStream) -> Self {
        Self {
            frames,
            buffer: BytesMut::new(),
            decoder: FrameDecoder::new(FRAME_BYTES_MAX),
        }
    }

    /// Waits for the next event. Cancel-safe.
    async fn next(&mut self) -> Result<SubscribeToShardEvent, String> {
        loop {
            let message = self.decoder.decode(&mut self.buffer);
            if let Some(message) = message.map_err(|error| error.to_string())? {
                if let Some(event) = parse_event(&message)? {
                    return Ok(event);
                }
                continue;
            }
            match self.frames.next().await {
                Some(Ok(frame)) => self.buffer.extend_from_slice(&frame),
                Some(Err(error)) => return Err(error.to_string()),
                None => return Err("the subscription ended".to_owned()),
            }
        }
    }
}

/// Returns the event in a message, or `None` for the initial response.
fn parse_event(message: &Message) -> Result<Option<SubscribeToShardEvent>, String> {
    if let Some(kind) = message.exception_type() {
        return Err(kind.to_owned());
    }
    if message.event_type() != Some("SubscribeToShardEvent") {
        return Ok(None);
    }
    let event = decode_response(Codec::Cbor, message.payload());
    event.map(Some).map_err(|error| error.to_string())
}

/// Progress in one shard.
#[derive(Default)]
struct Progress {
    subscription: Option<Subscription>,
    /// Start of the next subscription.
    continuation: Option<SequenceNumber>,
    /// Ordinal of the next record. `None` after a start at `LATEST`.
    expected: Option<u64>,
    is_done: bool,
}

/// Reads all shards in lineage order through subscriptions.
pub(crate) async fn follow(
    state: Arc<SharedState>,
    gateway: Arc<Gateway>,
    name: String,
    random: Arc<SeededRandom>,
) {
    wait_for(&state, Phase::Load).await;
    // A restarted gateway uses the registration of its predecessor.
    let consumer = name.split('.').next().unwrap_or_default();
    let arn = loop {
        match gateway.register(consumer).await {
            Ok(arn) => break arn,
            Err(why) => trace::note(|| format!("{name} is not registered: {why}")),
        }
        tokio::time::sleep(random.millis(100..=500)).await;
    };
    let mut progress_by_shard: BTreeMap<ShardId, Progress> = BTreeMap::new();
    while state.phase() == Phase::Load {
        let is_done = |shard| {
            progress_by_shard
                .get(&shard)
                .is_some_and(|progress| progress.is_done)
        };
        for shard in readable(&state, is_done) {
            let progress = progress_by_shard.entry(shard).or_default();
            if let Err(why) = step(&state, &gateway, &name, (&arn, shard), progress, &random).await
            {
                trace::note(|| format!("{name} receives no events of {}: {why}", shard.index()));
            }
        }
        tokio::time::sleep(random.millis(1..=100)).await;
    }
}

async fn step(
    state: &SharedState,
    gateway: &Gateway,
    name: &str,
    (arn, shard): (&str, ShardId),
    progress: &mut Progress,
    random: &SeededRandom,
) -> Result<(), String> {
    let mut subscription = match progress.subscription.take() {
        Some(open) if !random.chance_per_mille(20) => open,
        _ => subscribe(gateway, (arn, shard), progress, random).await?,
    };
    // If no event arrives soon, continues with another shard.
    let time_limit: Duration = random.millis(1..=200);
    let Ok(event) = tokio::time::timeout(time_limit, subscription.next()).await else {
        progress.subscription = Some(subscription);
        return Ok(());
    };
    let event = event?;
    let returned = trace::moment();
    let records = event.records.iter().map(|record| {
        let number: SequenceNumber = record
            .sequence_number
            .parse()
            .map_err(|_| "invalid sequence number")?;
        let data = unpadded(record.data.as_ref());
        Ok((number.ordinal(), data))
    });
    let records: Vec<_> = records.collect::<Result<_, &str>>()?;
    if let Some((last, _)) = records.last() {
        let last = *last;
        trace::note(|| format!("{name} received {} up to {last}", shard.index()));
        state.recorder.lock().reads.push(Read {
            reader: name.to_owned(),
            shard: shard.index(),
            expected: progress.expected.replace(last + 1),
            returned,
            records,
        });
    }
    match event.continuation_sequence_number {
        Some(number) => {
            let number = number.parse().map_err(|_| "invalid sequence number")?;
            progress.continuation = Some(number);
            progress.subscription = Some(subscription);
        }
        None => progress.is_done = true,
    }
    Ok(())
}

/// Subscribes from the current position.
async fn subscribe(
    gateway: &Gateway,
    (arn, shard): (&str, ShardId),
    progress: &mut Progress,
    random: &SeededRandom,
) -> Result<Subscription, String> {
    let (kind, number) = match progress.continuation {
        Some(number) => ("AFTER_SEQUENCE_NUMBER", Some(number)),
        None if random.below(8) == 0 => ("LATEST", None),
        None => ("TRIM_HORIZON", None),
    };
    let subscription = gateway.subscribe(arn, shard, kind, number).await?;
    if number.is_none() {
        progress.expected = (kind == "TRIM_HORIZON").then_some(0);
    }
    Ok(subscription)
}
