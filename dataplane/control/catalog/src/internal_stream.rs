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
    /// Returns the stream once it serves. Creates it if it does not exist.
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
            if let Some(stream) = stream.filter(|it| it.is_serving()) {
                return Ok(Arc::clone(stream));
            }
            if stream.is_none() && catalog.is_current() {
                self.create(catalog, entropy).await?;
            }
            if Instant::now() >= deadline {
                return Err(unavailable("their stream is still being created"));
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
