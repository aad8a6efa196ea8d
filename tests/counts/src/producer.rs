//! Puts the same records again and again, as calls of an SDK that reach all shards.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::shard_state::{AppendToken, CallId};
use anabranch_domain::{HashKey, Record};
use anabranch_process::Clock as _;
use anabranch_shard_api::{
    Attempt, CallAttempt, KeyedRecord, Put, PutPart, ReceivedAttempt, ShardClient as _,
};
use anyhow::ensure;
use bytes::Bytes;
use tokio::time::sleep;

use crate::cluster::Cluster;

const CALL_INTERVAL: Duration = Duration::from_millis(25);

/// The size of a call.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Shape {
    #[arg(long, default_value_t = 300)]
    pub(crate) shards: u32,
    /// For each shard.
    #[arg(long, default_value_t = 1)]
    records: u16,
    #[arg(long, default_value_t = 1024)]
    record_bytes: usize,
}

pub(crate) struct Producer<'a> {
    cluster: &'a Cluster,
    records: Vec<KeyedRecord>,
    parts: Vec<PutPart>,
    random: fastrand::Rng,
}

impl<'a> Producer<'a> {
    pub(crate) fn new(cluster: &'a Cluster, shape: Shape) -> Self {
        let mut records = Vec::new();
        let mut parts = Vec::new();
        for shard in cluster.stream.shards.values() {
            parts.push(PutPart {
                shard: Arc::clone(shard),
                places: (records.len()..).take(shape.records.into()).collect(),
                indexes: (0..shape.records).collect(),
                token: AppendToken::from_bits(0),
                attempt: Attempt::First,
            });
            for _ in 0..shape.records {
                let key = format!("customer-{}", records.len());
                records.push(KeyedRecord {
                    hash_key: HashKey::of_partition_key(&key),
                    record: Record {
                        partition_key: Some(key.into()),
                        explicit_hash_key: None,
                        data: Bytes::from(vec![b'x'; shape.record_bytes]),
                    },
                });
            }
        }
        Self {
            cluster,
            records,
            parts,
            random: fastrand::Rng::with_seed(2),
        }
    }

    pub(crate) async fn put(&mut self, calls: u32) -> anyhow::Result<()> {
        for _ in 0..calls {
            for part in &mut self.parts {
                part.token = AppendToken::from_bits(self.random.u128(..));
            }
            let attempt = CallAttempt {
                call: CallId(self.random.u128(..).to_be_bytes()),
                number: 1,
            };
            let received = self.cluster.clock.now();
            let put = Put {
                stream: &self.cluster.stream,
                records: &self.records,
                call: Some(ReceivedAttempt { attempt, received }),
                encryption_key: None,
            };
            for result in self.cluster.client.append_many(put, &self.parts).await {
                let is_stored = matches!(result.outcome, Some(Ok(_)));
                ensure!(is_stored && result.throttled.is_empty(), "{result:?}");
            }
            sleep(CALL_INTERVAL).await;
        }
        Ok(())
    }
}
