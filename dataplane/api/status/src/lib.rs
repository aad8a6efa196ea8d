//! What streams do and what is wrong with them, for the console and the command line.
//!
//! ```text
//! catalog, load histories, lags of consumers, state of pipes and queues ─► facts ─► problems, in sentences with advice
//! ```
//!
//! **Invariant:** this crate only reads. The console and `anabranch status` show the same sentences, because both come from
//! here.

mod backup;
mod details;
pub mod fault_rules;
#[cfg(test)]
mod faults_test;
mod gateways;
mod health;
mod history;
mod hot_keys;
mod overview;
mod pipe_objects;
mod pipes;
mod pods;
mod queues;
mod search;
mod servers;
pub mod shapes;
mod shard;
mod sites;
mod size_limit;
mod traffic;

use std::sync::Arc;

use anabranch_catalog::StatusSource;
use anabranch_consumers::{ConsumerLag, Roles};
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{Shard, Snapshot, Stream};
use anabranch_domain::quota::ShardLimits;
use anabranch_shard_api::ShardClient;
pub use backup::describe_backup;
pub use details::describe_stream;
pub use gateways::GatewayView;
pub use history::{HistoryRange, describe_history};
pub use hot_keys::KeyNames;
pub use overview::{consider_possible_consumers, consumers, list_streams};
pub use pipe_objects::with_pipe_objects;
pub use pipes::pipes;
pub use pods::{PodSelection, list_pods};
pub use queues::VisibleQueue;
pub use search::{SearchError, SearchInput, search};
pub use shard::describe_shard;

use crate::servers::Servers;

/// Where the facts come from.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub snapshot: &'a Snapshot,
    pub status: &'a dyn StatusSource,
    pub shards: &'a dyn ShardClient,
    pub queues: &'a anabranch_queues::Queues,
    pub keys: &'a anabranch_shard_api::KeyFile,
    /// The rules with which a test makes calls fail.
    pub faults: &'a [fault_rules::FaultStatus],
    pub audience: Audience,
    pub now: Timestamp,
}

/// Who reads a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// A caller who may describe all streams.
    AllStreams,
    /// Any other caller. It does not see why the backup has a problem or a volume is low, because the cause can name any stream.
    SomeStreams,
}

/// What reads the streams, as far as the caller may see it.
#[derive(Clone, Copy, Debug)]
pub struct Readers<'a> {
    pub lags: &'a [ConsumerLag],
    pub pipes: &'a [shapes::Pipe],
    pub queues: &'a [VisibleQueue<'a>],
    pub roles: &'a Roles,
    /// Why the tables, which have the lags and the pipes, cannot be read.
    pub unavailable: Option<&'a str>,
}

impl Sources<'_> {
    /// What is wrong with pods, links, gateways, shards, the internal streams and the operator.
    async fn server_problems(&self, readers: &Readers<'_>) -> Servers {
        let (health, mut problems) = tokio::join!(
            self.shards.health(self.snapshot, self.now),
            self.shards.server_problems(self.snapshot)
        );
        let view = GatewayView::of(self.status);
        let excused = view.excused_pods(&health);
        problems.retain(|problem| {
            problem
                .pod
                .as_ref()
                .is_none_or(|pod| !excused.contains(pod))
        });
        if self.audience == Audience::AllStreams {
            for problem in &mut problems {
                problem.name_volume_users();
            }
        }
        problems.extend(pods::shard_problems(self.snapshot, &health, &excused));
        problems.extend(servers::unknown_keys(self.snapshot, self.keys));
        let is_operator_down = self.status.is_operator_down();
        if is_operator_down {
            problems.extend(servers::abandoned_handovers(self.snapshot, &health.closed));
        }
        // These come last, because the others are their causes.
        problems.extend(gateways::failed_puts(&health).into_values());
        let mut shared = view.problems(&health);
        shared.extend(servers::of_tables(
            self.snapshot,
            &problems,
            readers.unavailable,
        ));
        if is_operator_down && !view.is_stale() {
            shared.push(servers::operator_down());
        }
        if let Some(report) = self.status.backup() {
            shared.extend(backup::problems(&report, self.audience, self.now));
        }
        let of_queues = servers::of_queues(self.snapshot, &problems);
        Servers {
            problems,
            shared,
            of_queues,
            broken_links: health.broken_links.clone(),
        }
    }

    /// The limits of a shard of `stream`.
    fn limits(&self, stream: &Stream) -> ShardLimits {
        let any = stream.shards.values().next_back();
        let enforced_here = any.and_then(|shard| self.shards.limits(shard));
        enforced_here.unwrap_or_else(|| self.status.limits_of(stream, self.snapshot.limits.shard))
    }
}

/// The open shards of a stream, by hash key.
fn open_shards(stream: &Stream) -> impl Iterator<Item = &Arc<Shard>> {
    let open = stream.open_shards.iter();
    open.filter_map(|(_, id)| stream.shards.get(&id))
}
