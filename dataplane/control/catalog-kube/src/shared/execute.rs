//! Sends planned writes to the API server, and applies the responses to this process's cached view of the objects.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use anabranch_catalog::CatalogError;
use futures_util::stream::{self, StreamExt as _};
use tracing::warn;

use crate::client::{Planned, Versions, WriteError, ignore_conflict};
use crate::config::Role;
use crate::kind::Kind;
use crate::objects::Event;
use crate::shared::Shared;
use crate::writes::{Verb, Write};

/// Writes of one stage that are in flight. etcd commits them with one fsync.
const CONCURRENT_WRITES_MAX: usize = 16;
/// The same limit for writes whose order does not matter.
const UNORDERED_WRITES_MAX: usize = 48;

/// The writes to one object, in order.
type Chain = Vec<Write>;

/// What the writes of one chain have achieved.
struct ChainResult {
    /// The responses of the API server.
    events: Vec<Event>,
    /// The version of the object after the last write.
    versions: Versions,
    outcome: Result<(), WriteError>,
}

/// Groups consecutive writes to the same object.
fn chains(writes: Vec<Write>) -> Vec<Chain> {
    let mut chains = Vec::<Chain>::new();
    for write in writes {
        match chains.last_mut() {
            Some(last) if last[0].kind == write.kind && last[0].name == write.name => {
                last.push(write);
            }
            _ => chains.push(vec![write]),
        }
    }
    chains
}

/// Groups `writes` into stages. The chains of a stage may run in any order: they are neighbours that write `Shard` objects, and
/// either all or none of them close their shard. It does no I/O.
///
/// The first creation runs alone. Of two processes that plan the same shards, one then stops before it has written any.
pub(crate) fn stages(writes: Vec<Write>) -> Vec<Vec<Chain>> {
    let chains = chains(writes);
    let is_closing = |write: &Write| match &write.verb {
        Verb::PatchStatus(body) => !body["status"]["closedAt"].is_null(),
        _ => false,
    };
    let is_creation = |chain: &Chain| matches!(chain[0].verb, Verb::Create(_));
    let first_creation = chains.iter().position(is_creation);
    let mut stages = Vec::<Vec<Chain>>::new();
    let mut previous = None;
    for (index, chain) in chains.into_iter().enumerate() {
        let is_alone = chain[0].kind != Kind::Shard || Some(index) == first_creation;
        let class = (!is_alone).then(|| chain.iter().any(is_closing));
        match stages.last_mut() {
            Some(stage) if class.is_some() && class == previous => stage.push(chain),
            _ => stages.push(vec![chain]),
        }
        previous = class;
    }
    stages
}

impl Shared {
    /// Executes writes one after the other.
    pub(crate) async fn execute(&self, mut planned: Planned) -> Result<(), WriteError> {
        for write in planned.writes {
            self.execute_stage(vec![vec![write]], &mut planned.versions, 1)
                .await?;
        }
        Ok(())
    }

    /// Executes writes in their [`stages`]. Returns the new versions of their objects.
    pub(crate) async fn execute_in_stages(
        &self,
        mut planned: Planned,
    ) -> Result<Versions, WriteError> {
        for stage in stages(planned.writes) {
            self.execute_stage(stage, &mut planned.versions, CONCURRENT_WRITES_MAX)
                .await?;
        }
        Ok(planned.versions)
    }

    /// Executes the [follow-ups](crate::writes::ChangeWrites::follow_ups) of a change. `versions` are those that its deciding
    /// writes have returned.
    pub(crate) async fn execute_follow_ups(&self, writes: Vec<Write>, mut versions: Versions) {
        // A delayed first status must not undo the progress of a reshard. A `DataStream` has many writers, so a version would
        // often lose its follow-up.
        versions.retain(|object, _| object.kind == Kind::Reshard);
        for write in writes {
            let object = write.name.clone();
            let kind = write.kind.name();
            let planned = Planned {
                writes: vec![write],
                versions: versions.clone(),
            };
            if let Err(WriteError::Failed(failure)) = self.execute(planned).await {
                warn!(kind, object, %failure, "object not updated after a change");
            }
        }
    }

    /// Executes the writes to different objects concurrently. This suits reports, assignments, and the shards of a stream that no process
    /// sees yet.
    pub(crate) async fn execute_in_any_order(
        &self,
        mut planned: Planned,
    ) -> Result<(), WriteError> {
        let chains = chains(planned.writes);
        self.execute_stage(chains, &mut planned.versions, UNORDERED_WRITES_MAX)
            .await
    }

    /// Makes writes to different shards at the same time. Their responses make one snapshot. Up to
    /// [`UNORDERED_WRITES_MAX`] writes all start before the first can fail, so a rejected one skips no other.
    pub(crate) async fn execute_all(&self, planned: Vec<Planned>) -> Result<(), CatalogError> {
        let mut all = Planned {
            writes: Vec::new(),
            versions: Versions::new(),
        };
        for part in planned {
            all.writes.extend(part.writes);
            all.versions.extend(part.versions);
        }
        ignore_conflict(self.execute_in_any_order(all).await)
    }

    /// A conflict ends only its chain. After a failure no further chain starts, because each may wait for a deadline. The
    /// responses make one snapshot.
    async fn execute_stage(
        &self,
        chains: Vec<Chain>,
        versions: &mut Versions,
        concurrent_max: usize,
    ) -> Result<(), WriteError> {
        let has_failed = AtomicBool::new(false);
        let mut pending = Vec::new();
        for chain in chains {
            let key = chain[0].object();
            let own = versions.get(&key).map(|version| (key, version.clone()));
            pending.push(self.execute_chain(chain, HashMap::from_iter(own), &has_failed));
        }
        let mut running = stream::iter(pending).buffer_unordered(concurrent_max);
        let mut events = Vec::new();
        let mut result = Ok(());
        while let Some(ended) = running.next().await {
            events.extend(ended.events);
            versions.extend(ended.versions);
            // A failure takes precedence over a conflict.
            if result.is_ok() || matches!(ended.outcome, Err(WriteError::Failed(_))) {
                result = ended.outcome;
            }
        }
        self.apply(events);
        result
    }

    async fn execute_chain(
        &self,
        chain: Chain,
        mut versions: Versions,
        has_failed: &AtomicBool,
    ) -> ChainResult {
        let mut events = Vec::new();
        if has_failed.load(Ordering::Relaxed) {
            return ChainResult {
                events,
                versions,
                outcome: Ok(()),
            };
        }
        let owner = self.view().objects.streams.get(&chain[0].stream).cloned();
        for write in &chain {
            match self.api.write(write, owner.as_ref(), &mut versions).await {
                Ok(event) => events.extend(event),
                Err(error) => {
                    let is_failure = matches!(error, WriteError::Failed(_));
                    has_failed.fetch_or(is_failure, Ordering::Relaxed);
                    // The operator does not wait for its watch, because a pause would hold up its other streams.
                    // But it must not plan again at once beside another process that creates the same shards.
                    let creates_shard =
                        write.kind == Kind::Shard && matches!(write.verb, Verb::Create(_));
                    if !is_failure && !creates_shard && self.config.role == Role::Operator {
                        events.extend(self.api.read(write).await);
                    }
                    return ChainResult {
                        events,
                        versions,
                        outcome: Err(error),
                    };
                }
            }
        }
        ChainResult {
            events,
            versions,
            outcome: Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn shards_are_written_together_but_parents_close_after_their_children_are_written() {
        let write = |kind, name: &str, verb| Write {
            kind,
            name: name.to_owned(),
            stream: "s".to_owned(),
            verb,
        };
        let create = |name| write(Kind::Shard, name, Verb::Create(json!({})));
        let status = |kind, name, it| write(kind, name, Verb::PatchStatus(json!({ "status": it })));
        let open = |name| status(Kind::Shard, name, json!({ "phase": "Open" }));
        let close = |name| status(Kind::Shard, name, json!({ "closedAt": "now" }));
        let writes = vec![
            create("2"),
            create("3"),
            open("3"),
            create("4"),
            open("5"),
            close("0"),
            close("1"),
            status(Kind::Reshard, "r", json!({})),
            status(Kind::Stream, "s", json!({})),
        ];
        let names = |chain: &Chain| chain.iter().map(|it| it.name.as_str()).collect::<String>();
        let stages = stages(writes);
        let stages = stages
            .iter()
            .map(|it| it.iter().map(names).collect::<Vec<_>>().join(" "));
        assert_eq!(stages.collect::<Vec<_>>(), ["2", "33 4 5", "0 1", "r", "s"]);
    }
}
