//! Counts the writes of a reshard, with those of the reports about its shards.

use std::collections::HashMap;

use anabranch_domain::ShardUid;
use anabranch_domain::Timestamp;
use anabranch_domain::catalog::{
    BeginOperations, FinishOperations, FinishedOperation, NewOperation, StreamBecameActive,
};
use anabranch_domain::reshard::{next_batch, next_operations};
use anabranch_process::Entropy as _;

use super::*;

/// What the operator writes for the stream `clicks`.
struct Operator {
    server: Server,
    catalog: OperatorCatalog,
}

fn pods() -> Vec<PodName> {
    let names = ["p-0", "p-1", "p-2"];
    names.map(|it| it.parse().expect("a pod")).to_vec()
}

impl Operator {
    async fn with_shards(count: u32) -> Self {
        let server = Server::default();
        create_data_stream(&server, &json!({}));
        let spec = json!({ "spec": { "shards": count } });
        server.handle(&Method::PATCH, &format!("{STREAMS}/clicks"), spec);
        let catalog = initialized(&server).await;
        let operator = Self { server, catalog };
        let stream = operator.stream();
        let pods = pods();
        let assignments = stream.shards.keys().map(|shard| Assignment {
            stream: &stream.name,
            shard: *shard,
            from: &[],
            to: &pods,
        });
        let assignments: Vec<_> = assignments.collect();
        let assigned = operator
            .catalog
            .replicas()
            .assign_replicas(&assignments)
            .await;
        assigned.expect("written");
        let active = StreamBecameActive {
            name: stream.name.clone(),
            uid: stream.uid,
        };
        operator.commit(active).await;
        operator.report().await;
        operator
    }

    fn stream(&self) -> Arc<Stream> {
        Arc::clone(&self.catalog.snapshot().streams["clicks"])
    }

    fn status(&self, shard: ShardId) -> Value {
        let path = format!("{SHARDS}/clicks-{}", shard.index());
        self.server.object(&path)["status"].clone()
    }

    fn writes(&self) -> u64 {
        self.server.0.lock().expect("not poisoned").version
    }

    async fn commit(&self, change: impl Into<Change>) {
        self.catalog.commit(change.into()).await.expect("written");
    }

    async fn scale(&self, target: u32) {
        let stream = self.stream().name.clone();
        let reason = "a test".to_owned();
        self.commit(ScaleStream {
            stream,
            target,
            reason,
        })
        .await;
    }

    /// The voters first: either controller can be the first to see a shard.
    async fn report(&self) {
        let stream = self.stream();
        let voters = stream.open_shards.ids().iter().map(|shard| VoterReport {
            stream: stream.name.clone(),
            shard: *shard,
            leader: pods().pop(),
            voters: pods(),
        });
        let voters: Vec<_> = voters.collect();
        self.catalog
            .replicas()
            .report_voters(&voters)
            .await
            .expect("written");
        let ready = ConditionUpdate::holds(ConditionType::Ready, Reason::AsExpected, "");
        let health = voters.into_iter().map(|it| ShardHealthUpdate {
            stream: it.stream,
            shard: it.shard,
            leader: it.leader,
            voters: it.voters,
            conditions: vec![ready.clone()],
        });
        let now = anabranch_crds::Time::from_millis(1_000).expect("a time");
        let written = self
            .catalog
            .health()
            .report_shard_health(|| health.collect(), now);
        written.await.expect("written");
    }

    /// The commits of one round of the executor.
    async fn round(&self) {
        let stream = self.stream();
        let reshard = stream.running_reshard().expect("a reshard");
        let entropy = SystemEntropy::new();
        let new = |operation: anabranch_domain::reshard::Operation| NewOperation {
            child_uids: (0..operation.child_count())
                .map(|_| ShardUid::from_bits(entropy.random_u128()))
                .collect(),
            operation,
        };
        let operations = next_operations(&stream, reshard).into_iter().map(new);
        let operations: Vec<_> = operations.collect();
        if !operations.is_empty() {
            let children = operations.iter().flat_map(|it| &it.child_uids);
            let placements: HashMap<_, _> = children.map(|uid| (*uid, pods())).collect();
            let begin = BeginOperations {
                stream: stream.name.clone(),
                uid: stream.uid,
                reshard: reshard.id,
                operations,
            };
            let committed = self.catalog.commit_placed(begin.into(), placements);
            committed.await.expect("written");
        }
        let finished = next_batch(reshard).iter().map(|it| FinishedOperation {
            epoch: it.epoch,
            last_arrival: Timestamp::EPOCH,
        });
        let finish = FinishOperations {
            stream: stream.name.clone(),
            uid: stream.uid,
            reshard: reshard.id,
            finished: finished.collect(),
        };
        if !finish.finished.is_empty() {
            self.commit(finish).await;
        }
    }
}

#[tokio::test]
async fn doubling_a_stream_takes_at_most_three_writes_for_each_new_shard() {
    let operator = Operator::with_shards(128).await;
    let before = operator.writes();
    operator.scale(256).await;
    while operator.stream().running_reshard().is_some() {
        operator.report().await;
        operator.round().await;
    }
    let stream = operator.stream();
    assert_eq!(stream.open_shard_count(), 256);
    for shard in stream.shards.values() {
        let status = operator.status(shard.id);
        let is_closed = shard.status.is_closed();
        assert_eq!(status["phase"], if is_closed { "Closed" } else { "Open" });
        assert!(status["share"].is_string() && status["openedAt"].is_string());
        assert_eq!(shard.replicas, pods());
    }
    operator.report().await;
    for shard in stream.shards.keys() {
        let status = operator.status(*shard);
        assert_eq!(status["voters"], json!(pods()));
        assert_eq!(status["leader"], "p-2");
        assert_eq!(status["conditions"][0]["type"], "Ready");
    }
    let writes = operator.writes() - before;
    assert!(writes <= 3 * 256, "{writes} writes");
}

#[tokio::test]
async fn a_reshard_begins_once_although_another_client_changes_its_stream() {
    // A reshard to the current count is complete at once.
    for target in [4, 2] {
        let operator = Operator::with_shards(2).await;
        let stream = format!("{STREAMS}/clicks");
        operator.server.0.lock().expect("not poisoned").contended = Some(stream);
        operator.scale(target).await;
        assert_eq!(operator.stream().reshards.len(), 1);
    }
}

#[tokio::test]
async fn a_parent_shows_that_it_is_sealing_once_its_split_lasts() {
    let operator = Operator::with_shards(1).await;
    operator.scale(2).await;
    operator.round().await;
    let stream = operator.stream();
    let parent = stream.open_shards.ids()[0];
    let begun = stream.shards.values().map(|it| it.created).max();
    let begun = begun.expect("a child");
    for (seconds, phase) in [(1, "Open"), (10, "Sealing")] {
        let now = begun.plus(Duration::from_secs(seconds));
        let written = operator.catalog.health().report_sealing_shards(now).await;
        written.expect("written");
        assert_eq!(operator.status(parent)["phase"], phase);
    }
}

#[tokio::test]
async fn a_refused_report_does_not_skip_the_others_of_its_batch() {
    let count = u32::try_from(HEALTH_WRITES_MAX).expect("small");
    let operator = Operator::with_shards(count).await;
    operator.server.0.lock().expect("not poisoned").forbidden = Some(format!("{SHARDS}/clicks-0"));
    let stream = operator.stream();
    let reports = stream.shards.keys().map(|shard| VoterReport {
        stream: stream.name.clone(),
        shard: *shard,
        leader: None,
        voters: pods()[..1].to_vec(),
    });
    let reports: Vec<_> = reports.collect();
    let written = operator.catalog.replicas().report_voters(&reports).await;
    written.expect_err("the first write is refused");
    for shard in stream.shards.keys().skip(1) {
        assert_eq!(operator.status(*shard)["voters"], json!(["p-0"]));
    }
}
