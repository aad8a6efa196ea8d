//! What a pipe that upserts knows about the other sites of a failover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_pipe_api::failover::{CarriedPositions, SOURCE_CONSUMERS};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::state::pipe_state::PipeState;
use crate::tasks::Stop;

/// How long the shards of a run rely on the entries that one of them has read.
const KNOWN_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct OtherSites {
    state: PipeState,
    last: Mutex<Option<Arc<Known>>>,
}

#[derive(Debug)]
pub(crate) struct Known {
    read_at: Instant,
    /// What each mirror of this site has carried, by its name.
    pub(crate) sources: BTreeMap<String, CarriedPositions>,
}

impl OtherSites {
    pub(crate) fn new(state: PipeState) -> Self {
        Self {
            state,
            last: Mutex::default(),
        }
    }

    pub(crate) async fn known(&self) -> Result<Arc<Known>, Stop> {
        let mut last = self.last.lock().await;
        if let Some(known) = last.as_ref().filter(|it| it.read_at.elapsed() < KNOWN_FOR) {
            return Ok(Arc::clone(known));
        }
        let prefixes = vec![SOURCE_CONSUMERS.to_owned()];
        let entries = self.state.store.list(prefixes).await?;
        let mirrors = entries
            .keys()
            .filter_map(|key| key.strip_prefix(SOURCE_CONSUMERS));
        let carried = |mirror: &str| {
            Some((
                mirror.to_owned(),
                CarriedPositions::stored(&entries, mirror)?,
            ))
        };
        let known = Known {
            read_at: Instant::now(),
            sources: mirrors.filter_map(carried).collect(),
        };
        Ok(Arc::clone(last.insert(Arc::new(known))))
    }
}
