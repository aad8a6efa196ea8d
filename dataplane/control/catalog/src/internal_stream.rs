//! Creates the streams that replicate internal state, when they are first needed.

use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::catalog::{CreateStream, Stream};
use anabranch_domain::{ShardUid, StreamUid};
use anabranch_process::Entropy;
use anabranch_shard_api::StateError;
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use crate::{Catalog, CatalogError};

/// Time between attempts to create a stream.
const CREATE_INTERVAL: Duration = Duration::from_millis(500);

/// A stream that replicates state of Anabranch itself, such as the lease tables. Clients do not see it.
#[derive(Clone, Copy, Debug)]
pub struct InternalStream {
    pub name: &'static str,
    pub shard_count: usize,
}

impl InternalStream {
    /// Returns the stream once it serves with all its shards. Creates it if it does not exist.
    ///
    /// In a cluster, a stream lacks the shards whose objects were deleted, until the operator has recovered them.
    pub async fn wait_or_create(
        self,
        catalog: &dyn Catalog,
        entropy: &dyn Entropy,
        deadline: Instant,
    ) -> Result<Arc<Stream>, StateError> {
        let unavailable = |text: &str| StateError::Unavailable(text.to_owned());
        let mut versions = catalog.subscribe();
        loop {
            let snapshot = catalog.snapshot();
            let stream = snapshot.streams.get(self.name);
            let is_whole =
                |it: &&Arc<Stream>| it.is_serving() && it.shards.len() >= self.shard_count;
            if let Some(stream) = stream.filter(is_whole) {
                return Ok(Arc::clone(stream));
            }
            if stream.is_none() && catalog.is_current() {
                self.create(catalog, entropy).await?;
            }
            if Instant::now() >= deadline {
                return Err(unavailable(
                    "their stream is still being created or recovered",
                ));
            }
            let next_attempt = deadline.min(Instant::now() + CREATE_INTERVAL);
            // A change of the catalog may be the creation.
            if let Ok(Err(_)) = timeout_at(next_attempt, versions.changed()).await {
                return Err(unavailable("the server is stopping"));
            }
        }
    }

    /// Fails only if another attempt would not help.
    async fn create(self, catalog: &dyn Catalog, entropy: &dyn Entropy) -> Result<(), StateError> {
        let shard_uid = |_| ShardUid::from_bits(entropy.random_u128());
        let change = CreateStream::new(
            self.name.parse().expect("a valid name"),
            StreamUid::from_bits(entropy.random_u128()),
            (0..self.shard_count).map(shard_uid).collect(),
        );
        match catalog.commit(change.into()).await {
            Ok(_) => info!(stream = self.name, "internal stream created"),
            // Another request or gateway has created it.
            Err(_) if catalog.snapshot().streams.contains_key(self.name) => {}
            Err(CatalogError::Denied(reason)) => {
                let text = format!("their stream cannot be created: {reason}");
                return Err(StateError::Unavailable(text));
            }
            Err(error) => warn!(stream = self.name, %error, "internal stream not created"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anabranch_domain::Timestamp;
    use anabranch_domain::catalog::{Account, Change, Snapshot, StreamBecameActive};
    use anabranch_domain::names::TABLES_STREAM;
    use anabranch_domain::quota::Limits;
    use anabranch_process::SystemEntropy;
    use futures_util::future::BoxFuture;
    use tokio::sync::watch;
    use tokio::time::sleep;

    use super::*;

    /// Has the first snapshot until `recovered_at`, and then the second.
    struct Recovering {
        snapshots: [Arc<Snapshot>; 2],
        recovered_at: Instant,
        versions: watch::Sender<u64>,
    }

    impl Catalog for Recovering {
        fn snapshot(&self) -> Arc<Snapshot> {
            Arc::clone(&self.snapshots[usize::from(Instant::now() >= self.recovered_at)])
        }

        fn commit(&self, _: Change) -> BoxFuture<'_, Result<Arc<Snapshot>, CatalogError>> {
            unreachable!("the stream exists")
        }

        fn subscribe(&self) -> watch::Receiver<u64> {
            self.versions.subscribe()
        }
    }

    fn with_tables() -> Snapshot {
        let account = Account::new(
            "000000000000".parse().expect("an account"),
            "us-east-1".parse().expect("a region"),
        );
        let name = || TABLES_STREAM.parse().expect("a name");
        let uid = StreamUid::from_bits(1);
        let changes: [Change; 2] = [
            CreateStream::new(name(), uid, vec![ShardUid::from_bits(2)]).into(),
            StreamBecameActive { name: name(), uid }.into(),
        ];
        let empty = Snapshot::new(account, Limits::unlimited());
        changes.iter().fold(empty, |snapshot, change| {
            let applied = snapshot.apply(change, Timestamp::from_secs(1_700_000_000));
            applied.expect("a valid change").0
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_the_recovery_of_a_deleted_shard() {
        let whole = with_tables();
        let mut stream = Stream::clone(&whole.streams[TABLES_STREAM]);
        stream.shards.clear();
        let mut without_shard = whole.clone();
        (without_shard.streams).insert(stream.name.clone(), Arc::new(stream));
        let catalog = Recovering {
            snapshots: [without_shard, whole].map(Arc::new),
            recovered_at: Instant::now() + Duration::from_secs(5),
            versions: watch::Sender::new(0),
        };
        let tables = InternalStream {
            name: TABLES_STREAM,
            shard_count: 1,
        };
        let entropy = SystemEntropy::new();
        let wait = || {
            let deadline = Instant::now() + Duration::from_secs(2);
            tables.wait_or_create(&catalog, &entropy, deadline)
        };

        assert!(matches!(wait().await, Err(StateError::Unavailable(_))));
        sleep(Duration::from_secs(2)).await;
        assert_eq!(wait().await.expect("recovered").shards.len(), 1);
    }
}
