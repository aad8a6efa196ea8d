//! Tests the writes of a reshard: their number, their conflicts, and its withdrawal.

use std::collections::HashMap;

use anabranch_domain::catalog::{
    BeginOperations, ChangeError, FinishOperations, FinishedOperation, NewOperation, SplitShard,
    StreamBecameActive, StreamStatus,
};
use anabranch_domain::quota::RESHARD_HISTORY_MAX;
use anabranch_domain::reshard::{next_batch, next_operations};
use anabranch_domain::{HashKey, ShardUid, Timestamp};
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
        self.round_on(&self.stream()).await.expect("written");
    }

    async fn round_on(&self, stream: &Stream) -> Result<(), CatalogError> {
        let reshard = stream.running_reshard().expect("a reshard");
        let entropy = SystemEntropy::new();
        let new = |operation: anabranch_domain::reshard::Operation| NewOperation {
            child_uids: (0..operation.child_count())
                .map(|_| ShardUid::from_bits(entropy.random_u128()))
                .collect(),
            operation,
        };
        let operations = next_operations(stream, reshard).into_iter().map(new);
        let operations: Vec<_> = operations.collect();
        let begins = !operations.is_empty();
        if begins {
            let children = operations.iter().flat_map(|it| &it.child_uids);
            let placements: HashMap<_, _> = children.map(|uid| (*uid, pods())).collect();
            let begin = BeginOperations {
                stream: stream.name.clone(),
                uid: stream.uid,
                reshard: reshard.id,
                operations,
            };
            let committed = self.catalog.commit_placed(begin.into(), placements);
            committed.await?;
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
        if !finish.finished.is_empty() || !begins {
            self.catalog.commit(finish.into()).await?;
        }
        Ok(())
    }

    /// Like the executor, it plans again if a commit finds that its work is already done.
    async fn finish_reshard(&self) {
        for _ in 0..8 {
            let stream = self.stream();
            if stream.running_reshard().is_none() {
                return;
            }
            match self.round_on(&stream).await {
                Ok(())
                | Err(CatalogError::Refused(
                    ChangeError::StaleOperation { .. }
                    | ChangeError::ReshardNotRunning { .. }
                    | ChangeError::ShardNotOpen { .. },
                )) => {}
                Err(failure) => panic!("{failure}"),
            }
        }
        panic!("the reshard does not end: {:?}", self.stream().reshards);
    }

    async fn withdraw(&self) -> bool {
        let name = self.stream().name.clone();
        self.catalog
            .reshards()
            .withdraw(&name)
            .await
            .expect("written")
    }

    /// Another process, with AWS's limits.
    fn other(&self, role: Role) -> OperatorCatalog {
        let other = catalog_with(&self.server, role, Limits::aws());
        list(&other, &self.server);
        other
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

/// A request that gives a stream of two shards `target` shards.
fn request_for(target: u32) -> Change {
    let stream = "clicks".parse().expect("a name");
    let reason = String::new();
    let shard = ShardId::FIRST;
    let adjacent = ShardId::new(1).expect("an index");
    match target {
        1 => Change::from(MergeShards {
            stream,
            shard,
            adjacent,
            reason,
        }),
        3 => Change::from(SplitShard {
            stream,
            shard,
            new_starting_hash_key: HashKey::new(7),
            reason,
        }),
        _ => Change::from(UpdateShardCount {
            stream,
            target,
            reason,
        }),
    }
}

/// Runs a reshard from its request to its end. Returns false if it ends before the conflict.
async fn reshard_with_conflict(role: Role, target: u32, requests_before: usize) -> bool {
    let case = format!("{role:?}, {target} shards, request {requests_before}");
    let operator = Operator::with_shards(2).await;
    let server = &operator.server;
    server
        .0
        .lock()
        .expect("not poisoned")
        .requests_before_conflict = Some(requests_before);
    operator
        .other(role)
        .commit(request_for(target))
        .await
        .expect(&case);
    let object = server.object(&format!("{STREAMS}/clicks"));
    if role == Role::Gateway {
        assert_eq!(object["spec"]["shards"], 2, "as in the manifest: {case}");
    } else {
        assert_eq!(object["status"]["nextReshard"], 1, "{case}");
        let reshard = server.object(&format!("{RESHARDS}/clicks-0"));
        // The second request is the first status, which a conflict drops.
        let has_status = reshard["status"]["shardCountBefore"] == 2;
        assert_eq!(has_status, requests_before != 1, "{case}");
    }
    list(&operator.catalog, server);
    operator.finish_reshard().await;
    assert_eq!(operator.stream().open_shard_count(), target, "{case}");
    assert_eq!(operator.stream().reshards.len(), 1, "{case}");
    let state = server.0.lock().expect("not poisoned");
    state.requests_before_conflict.is_none()
}

#[tokio::test]
async fn a_reshard_succeeds_whichever_write_meets_a_conflict() {
    for role in [Role::Gateway, Role::Operator] {
        for target in 1..=4 {
            let mut requests = 0;
            while reshard_with_conflict(role, target, requests).await {
                requests += 1;
            }
            assert!(requests >= 3, "only {requests} writes were tested");
        }
    }
}

#[tokio::test]
async fn a_reshard_is_accepted_although_the_patch_of_its_stream_is_denied() {
    for role in [Role::Gateway, Role::Operator] {
        let operator = Operator::with_shards(2).await;
        let stream = format!("{STREAMS}/clicks");
        operator.server.0.lock().expect("not poisoned").forbidden = Some(stream);
        let after = operator.other(role).commit(request_for(4)).await;
        let status = after.expect("accepted").streams["clicks"].status;
        assert_eq!(status, StreamStatus::Updating);
    }
}

#[tokio::test]
async fn a_follow_up_writes_no_outdated_field() {
    let operator = Operator::with_shards(2).await;
    let path = format!("{STREAMS}/clicks");
    let newer = json!({ "status": { "epoch": 7 } });
    operator.server.handle(&Method::PATCH, &path, newer);
    operator.scale(4).await;
    assert_eq!(operator.server.object(&path)["status"]["epoch"], 7);
}

#[tokio::test]
async fn a_delayed_first_status_does_not_restart_a_finished_reshard() {
    let operator = Operator::with_shards(2).await;
    let server = &operator.server;
    let path = format!("{RESHARDS}/clicks-0");
    let done = json!({ "status": { "phase": "Done" } });
    server.0.lock().expect("not poisoned").concurrent_patch = Some((path.clone(), done));
    operator.scale(4).await;
    assert_eq!(server.object(&path)["status"]["phase"], "Done");
}

#[tokio::test]
async fn a_reshard_is_either_withdrawn_or_begun() {
    let operator = Operator::with_shards(2).await;
    assert!(!operator.withdraw().await, "there is none");
    let gateway = operator.other(Role::Gateway);
    gateway.commit(request_for(4)).await.expect("accepted");
    list(&operator.catalog, &operator.server);
    let waiting = operator.stream();
    assert!(operator.withdraw().await);
    assert_eq!(operator.stream().status, StreamStatus::Active);

    operator.scale(4).await;
    let late = operator.round_on(&waiting).await;
    assert!(matches!(
        late,
        Err(CatalogError::Refused(ChangeError::ReshardNotRunning { .. }))
    ));
    assert_eq!(operator.stream().shards.len(), 2);
    operator.round().await;
    assert!(!operator.withdraw().await, "it has children");
    operator.finish_reshard().await;
    assert_eq!(operator.stream().open_shard_count(), 4);
}

#[tokio::test]
async fn a_withdrawn_reshard_of_a_user_stays_as_failed() {
    let operator = Operator::with_shards(2).await;
    let spec = json!({ "stream": "clicks", "uniform": { "targetShardCount": 4 } });
    let object = json!({ "metadata": { "name": "grow" }, "spec": spec });
    operator.server.handle(&Method::POST, RESHARDS, object);
    list(&operator.catalog, &operator.server);
    let reshards = operator.catalog.reshards();
    reshards.accept_reshard("grow").await.expect("written");
    assert!(operator.withdraw().await);
    assert_eq!(operator.stream().status, StreamStatus::Active);
    operator.scale(3).await;
    operator.finish_reshard().await;
    let withdrawn = operator.server.object(&format!("{RESHARDS}/grow"));
    assert_eq!(withdrawn["status"]["phase"], "Failed");
}

#[tokio::test]
async fn the_reshard_of_a_user_outlasts_the_history() {
    let operator = Operator::with_shards(1).await;
    let spec = json!({ "stream": "clicks", "uniform": { "targetShardCount": 2 } });
    let object = json!({ "metadata": { "name": "grow" }, "spec": spec });
    operator.server.handle(&Method::POST, RESHARDS, object);
    list(&operator.catalog, &operator.server);
    let reshards = operator.catalog.reshards();
    reshards.accept_reshard("grow").await.expect("written");
    operator.finish_reshard().await;
    for target in [1, 2].into_iter().cycle().take(RESHARD_HISTORY_MAX + 1) {
        operator.scale(target).await;
        operator.finish_reshard().await;
    }
    let stored = |name: &str| operator.server.object(&format!("{RESHARDS}/{name}"));
    assert_eq!(stored("grow")["status"]["phase"], "Done");
    assert_eq!(stored("clicks-1"), Value::Null);
    assert_eq!(operator.stream().reshards.len(), RESHARD_HISTORY_MAX);
}

#[tokio::test]
async fn deleting_a_waiting_reshard_withdraws_it() {
    let operator = Operator::with_shards(2).await;
    operator.scale(4).await;
    let waiting = operator.stream();
    let path = format!("{RESHARDS}/clicks-0");
    operator.server.handle(&Method::DELETE, &path, Value::Null);
    list(&operator.catalog, &operator.server);
    assert_eq!(operator.stream().status, StreamStatus::Active);
    operator.round_on(&waiting).await.expect_err("too late");
    assert_eq!(operator.stream().shards.len(), 2);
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
