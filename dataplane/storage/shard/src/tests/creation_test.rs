//! Tests the creation, closing and activation of logs on real pods, some of which are silent.

use std::collections::BTreeMap;
use std::time::Instant;

use anabranch_domain::catalog::{Shard, ShardStatus, Stream};
use anabranch_domain::quota::Limits;
use anabranch_domain::{
    InitialState, PodName, ReplicaId, ShardId, ShardPhase, ShardUid, Timestamp,
};
use anabranch_shard_api::proto::command::Kind;
use anabranch_shard_api::proto::creation_request::Step;
use anabranch_shard_api::{
    Closing, LogsError, PodAddresses, RemoteLogs, RemoteVolumes, ShardLogs as _, ShardPods,
    ShardTarget, messages, proto as pb,
};
use futures_util::future::join_all;
use tokio::net::TcpListener;

use crate::Elections;
use crate::tests::replicated_test::{TIME_LIMIT, pod};
use crate::tests::serving_test::{Cluster, connected};

async fn cluster_of(pods: u64) -> Cluster {
    connected(pods, Limits::unlimited(), |_, _| true).await
}

/// A child that is assigned to the first `replicas` pods.
fn child(cluster: &Cluster, uid: u128, replicas: usize) -> Shard {
    Shard {
        uid: ShardUid::from_bits(100 + uid),
        parent: Some(ShardId::new(1).expect("small")),
        status: ShardStatus::Creating,
        replicas: (0..replicas).map(pod).collect(),
        ..Shard::clone(&cluster.shard(0))
    }
}

/// The disk that [`connected`] gives to a pod.
fn disk(ordinal: usize) -> ReplicaId {
    ReplicaId {
        node: 7 + ordinal as u64,
        pod: pod(ordinal),
    }
}

fn addresses_without(cluster: &Cluster, absent: &[usize]) -> Vec<(PodName, String)> {
    let PodAddresses::Listed(mut addresses) = cluster.addresses.clone() else {
        panic!("the addresses are listed");
    };
    addresses.retain(|(name, _)| !absent.iter().any(|ordinal| pod(*ordinal) == *name));
    addresses
}

/// A client for which the pods `absent` have no address, as if they had never started.
fn without(cluster: &Cluster, absent: &[usize]) -> RemoteLogs {
    let addresses = addresses_without(cluster, absent);
    RemoteLogs::new(ShardPods::new(PodAddresses::Listed(addresses)))
}

/// A client for which one pod neither answers nor refuses, while the listener exists.
async fn with_silent(cluster: &Cluster, ordinal: usize) -> (RemoteLogs, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let mut addresses = addresses_without(cluster, &[ordinal]);
    let address = listener.local_addr().expect("bound");
    addresses.push((pod(ordinal), address.to_string()));
    let client = RemoteLogs::new(ShardPods::new(PodAddresses::Listed(addresses)));
    (client, listener)
}

/// The initial members in the manifest of each pod that has the shard.
async fn stored_members(cluster: &Cluster, shard: &Shard) -> BTreeMap<usize, Vec<pb::Replica>> {
    let mut found = BTreeMap::new();
    for ordinal in 0..cluster.pods.len() {
        let request = pb::DescribeRequest::default();
        let mut client = cluster
            .connections
            .client(&pod(ordinal))
            .expect("an address");
        let described = client.describe(request).await.expect("the pod responds");
        let stored = described.into_inner().shards.into_iter();
        let stored = stored.filter(|it| it.uid[..] == shard.uid.to_bytes());
        found.extend(stored.map(|it| (ordinal, it.initial_members)));
    }
    found
}

async fn holders(cluster: &Cluster, shard: &Shard) -> Vec<usize> {
    stored_members(cluster, shard).await.into_keys().collect()
}

/// As the executor does. On a busy machine, an election can take longer than one attempt may.
async fn until_ok<T>(attempt: impl AsyncFn() -> Result<T, LogsError>) -> T {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(begun.elapsed() < TIME_LIMIT, "{error}"),
        }
    }
}

async fn phase(logs: &RemoteLogs, target: ShardTarget<'_>) -> Option<ShardPhase> {
    let facts = logs.facts(target).await.expect("a majority responds");
    facts.map(|it| it.phase)
}

/// Sends one step with `members` to one pod. Returns whether it was granted.
async fn step(
    cluster: &Cluster,
    shard: &Shard,
    ordinal: usize,
    step: Step,
    members: &[ReplicaId],
) -> bool {
    let shard = pb::Shard {
        initial_members: members.iter().map(messages::replica_to).collect(),
        ..messages::shard_to(&cluster.stream.name, shard)
    };
    let kind = Some(Kind::Creation(pb::CreationRequest {
        shard: Some(shard),
        step: step.into(),
        ballot: 1,
    }));
    let commands = vec![pb::Command { kind }];
    let mut client = cluster
        .connections
        .client(&pod(ordinal))
        .expect("an address");
    let response = client.commands(pb::CommandsRequest { commands }).await;
    let mut results = response.expect("the pod responds").into_inner();
    let mut response = results.message().await.expect("read").expect("a result");
    let state = response.results.remove(0).replica;
    state.expect("not refused").is_granted
}

#[tokio::test]
async fn a_shard_lives_its_whole_life_while_its_first_pod_is_silent() {
    let cluster = connected(3, Limits::unlimited(), |from, to| from != 0 && to != 0).await;
    let (logs, _listener) = with_silent(&cluster, 0).await;
    let shard = child(&cluster, 0, 3);
    let target = ShardTarget::of(&cluster.stream, &shard);
    assert_eq!(phase(&logs, target).await, None);
    logs.create(target).await.expect("a majority is enough");
    assert_eq!(holders(&cluster, &shard).await, [1, 2]);
    let created = phase(&logs, target).await;
    assert_eq!(created, Some(ShardPhase::AwaitingActivation));
    until_ok(async || logs.activate(target, 1, Timestamp::EPOCH).await).await;
    assert_eq!(phase(&logs, target).await, Some(ShardPhase::Open));
    assert!(!logs.has_records(target).await.expect("a majority responds"));
    until_ok(async || logs.close(target, 2, &[ShardId::FIRST]).await).await;
    assert_eq!(phase(&logs, target).await, Some(ShardPhase::Closed));
}

#[tokio::test]
async fn a_child_is_activated_if_its_first_member_falls_silent_after_the_creation() {
    let cluster = connected(3, Limits::unlimited(), |from, to| from != 0 && to != 0).await;
    let shard = child(&cluster, 0, 3);
    cluster.create(&shard).await;
    let (logs, _listener) = with_silent(&cluster, 0).await;
    let target = ShardTarget::of(&cluster.stream, &shard);
    until_ok(async || logs.activate(target, 1, Timestamp::EPOCH).await).await;
    assert_eq!(phase(&logs, target).await, Some(ShardPhase::Open));
}

#[tokio::test]
async fn the_pods_that_missed_the_creation_join_later() {
    let cluster = cluster_of(5).await;
    let shard = child(&cluster, 0, 5);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let error = without(&cluster, &[1, 3, 4]).create(target).await;
    let text = error.expect_err("a minority responds").to_string();
    assert!(text.contains("pod pool-3"), "{text}");
    let created = without(&cluster, &[1, 3]).create(target).await;
    created.expect("a majority is enough");
    let logs = &cluster.logs;
    logs.create(target).await.expect("creation is idempotent");
    assert_eq!(holders(&cluster, &shard).await, [0, 2, 4]);
    until_ok(async || logs.activate(target, 1, Timestamp::EPOCH).await).await;
    cluster.append_with_retries(&shard, "a", 1).await;
    for ordinal in [1, 3] {
        cluster
            .replicas()
            .join(target, &pod(ordinal))
            .await
            .expect("prepared");
    }
    let desired: Vec<_> = (0..5).map(disk).collect();
    let begun = Instant::now();
    while !until_ok(async || cluster.replicas().change_replicas(target, &desired).await).await {
        assert!(begun.elapsed() < TIME_LIMIT, "the voters do not change");
    }
    let joined = cluster.pods[3].get(shard.uid).expect("a log");
    assert!(joined.has_records().await.expect("readable"));
}

#[tokio::test]
async fn attempts_that_reach_different_pods_agree_on_the_members() {
    let cluster = cluster_of(3).await;
    let clients = [0, 1, 2].map(|absent| without(&cluster, &[absent]));
    let shards: Vec<_> = (0..20).map(|uid| child(&cluster, uid, 3)).collect();
    let mut attempts = Vec::new();
    for shard in &shards {
        let target = ShardTarget::of(&cluster.stream, shard);
        attempts.extend(clients.iter().map(|client| client.create(target)));
    }
    join_all(attempts).await;
    for shard in &shards {
        let before = stored_members(&cluster, shard).await;
        cluster.create(shard).await;
        let after = stored_members(&cluster, shard).await;
        assert!(after.len() >= 2, "{after:?}");
        let mut all = before.values().chain(after.values());
        let first = all.next().expect("a log");
        assert!(all.all(|it| it == first), "{before:?}, then {after:?}");
    }
}

#[tokio::test]
async fn an_interrupted_creation_continues_with_its_members_while_its_only_log_is_unreachable() {
    let cluster = cluster_of(3).await;
    let shard = child(&cluster, 0, 3);
    let members = [0, 1, 2].map(disk);
    for ordinal in [0, 1] {
        assert!(step(&cluster, &shard, ordinal, Step::Promise, &[]).await);
        assert!(!step(&cluster, &shard, ordinal, Step::Promise, &[]).await);
        assert!(step(&cluster, &shard, ordinal, Step::Accept, &members).await);
    }
    assert!(step(&cluster, &shard, 0, Step::Create, &members).await);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let created = without(&cluster, &[0]).create(target).await;
    created.expect("a majority is enough");
    let stored = stored_members(&cluster, &shard).await;
    let expected: Vec<_> = members.iter().map(messages::replica_to).collect();
    assert_eq!(stored.values().collect::<Vec<_>>(), [&expected; 3]);
}

#[tokio::test]
async fn a_first_member_that_missed_the_creation_gets_its_log_when_a_leader_is_needed() {
    let cluster = cluster_of(3).await;
    let shards = [0, 1].map(|uid| child(&cluster, uid, 3));
    for shard in &shards {
        for ordinal in [1, 2] {
            for kind in [Step::Promise, Step::Accept, Step::Create] {
                assert!(step(&cluster, shard, ordinal, kind, &[0, 1, 2].map(disk)).await);
            }
        }
    }
    let logs = &cluster.logs;
    let [activated, observed] = shards
        .each_ref()
        .map(|it| ShardTarget::of(&cluster.stream, it));
    until_ok(async || logs.activate(activated, 1, Timestamp::EPOCH).await).await;
    let begun = Instant::now();
    let mut pods = vec![pod(1), pod(2)];
    while until_ok(async || cluster.replicas().roles(observed, &pods).await)
        .await
        .is_none()
    {
        assert!(begun.elapsed() < TIME_LIMIT, "no leader is found");
        let ordinals = holders(&cluster, observed.shard).await;
        pods = ordinals.into_iter().map(pod).collect();
    }
}

#[tokio::test]
async fn an_unused_log_whose_other_disk_was_replaced_is_created_again() {
    let cluster = cluster_of(3).await;
    let shard = child(&cluster, 0, 3);
    let replaced = ReplicaId {
        node: 99,
        pod: pod(1),
    };
    let members = [disk(0), replaced, ReplicaId::placeholder(0, pod(2))];
    for kind in [Step::Promise, Step::Accept, Step::Create] {
        assert!(step(&cluster, &shard, 0, kind, &members).await);
    }
    let target = ShardTarget::of(&cluster.stream, &shard);
    assert_eq!(phase(&cluster.logs, target).await, None);
    cluster.create(&shard).await;
    let stored = stored_members(&cluster, &shard).await;
    assert!(stored.len() >= 2, "{stored:?}");
    assert!(stored.values().flatten().all(|it| it.node != 99));
}

#[tokio::test]
async fn no_late_creation_brings_back_a_removed_voter() {
    let cluster = cluster_of(3).await;
    let shard = child(&cluster, 0, 3);
    let target = ShardTarget::of(&cluster.stream, &shard);
    let logs = &cluster.logs;
    cluster.create(&shard).await;
    until_ok(async || logs.activate(target, 1, Timestamp::EPOCH).await).await;
    cluster
        .replicas()
        .remove(target, &pod(2))
        .await
        .expect("removed");
    for kind in [Step::Accept, Step::Create] {
        assert!(!step(&cluster, &shard, 2, kind, &[0, 1, 2].map(disk)).await);
    }
    cluster.create(&shard).await;
    assert!(!holders(&cluster, &shard).await.contains(&2));
}

#[tokio::test]
async fn an_empty_log_needs_all_pods_if_it_may_hide_records_or_the_pool_is_starting() {
    let cluster = cluster_of(3).await;
    let logs = without(&cluster, &[2]);
    let shard = child(&cluster, 0, 3);
    let root = Shard {
        parent: None,
        ..child(&cluster, 1, 3)
    };
    let again = logs.create_again(ShardTarget::of(&cluster.stream, &shard));
    let in_new_pool = logs.create(ShardTarget::of(&cluster.stream, &root));
    for attempt in [in_new_pool, again] {
        let text = attempt.await.expect_err("it waits").to_string();
        assert!(text.contains("pod pool-2"), "{text}");
    }
}

#[tokio::test]
async fn a_child_that_gateways_could_open_does_not_start_empty_again() {
    let cluster = cluster_of(3).await;
    for replicas in [1, 3] {
        let shard = Shard {
            created: Timestamp::from_millis(1_700_000_000_001),
            ..child(&cluster, replicas as u128, replicas)
        };
        assert!(shard.has_final_creation_time());
        let target = ShardTarget::of(&cluster.stream, &shard);
        cluster
            .logs
            .create_again(target)
            .await
            .expect_err("no pod has the log");
        assert!(holders(&cluster, &shard).await.is_empty());
        cluster.create(&shard).await;
        cluster
            .logs
            .create_again(target)
            .await
            .expect("the pods have the log");
    }
}

#[tokio::test]
async fn a_child_keeps_its_unused_log_if_the_lost_disks_could_acknowledge_records() {
    let cluster = cluster_of(3).await;
    let replaced = |ordinal: usize| ReplicaId {
        node: 90 + ordinal as u64,
        pod: pod(ordinal),
    };
    let survivor_of = async |uid: u128, third: ReplicaId| {
        let shard = Shard {
            created: Timestamp::from_millis(1_700_000_000_001),
            ..child(&cluster, uid, 3)
        };
        let members = [disk(0), replaced(1), third];
        for kind in [Step::Promise, Step::Accept, Step::Create] {
            assert!(step(&cluster, &shard, 0, kind, &members).await);
        }
        shard
    };
    let logs = &cluster.logs;
    let lost = survivor_of(0, replaced(2)).await;
    let before = stored_members(&cluster, &lost).await;
    let target = ShardTarget::of(&cluster.stream, &lost);
    let result = logs.create_again(target).await;
    assert!(matches!(result, Err(LogsError::MajorityLost)), "{result:?}");
    assert_eq!(stored_members(&cluster, &lost).await, before);
    // With a placeholder, every majority includes the survivor.
    let unused = survivor_of(1, ReplicaId::placeholder(0, pod(2))).await;
    let target = ShardTarget::of(&cluster.stream, &unused);
    logs.create_again(target).await.expect("it had no record");
    assert!(holders(&cluster, &unused).await.len() >= 2);
}

#[tokio::test]
async fn a_child_without_a_majority_stays_lost_until_a_forced_recovery_closes_it() {
    let cluster = cluster_of(3).await;
    for last_pod in 0..3 {
        lose_and_close_child(&cluster, last_pod).await;
    }
}

/// The child has a replica on each pod through `last_pod`.
async fn lose_and_close_child(cluster: &Cluster, last_pod: usize) {
    let shard = Shard {
        created: Timestamp::from_millis(1_700_000_000_001),
        ..child(cluster, last_pod as u128, last_pod + 1)
    };
    let target = ShardTarget::of(&cluster.stream, &shard);
    let logs = &cluster.logs;
    let holder = disk(last_pod);
    for _ in 0..2 {
        until_ok(async || logs.create_without_majority(target, &holder).await).await;
        assert_eq!(phase(logs, target).await, None);
        let result = logs.create_again(target).await;
        assert!(matches!(result, Err(LogsError::MajorityLost)), "{result:?}");
        assert_eq!(holders(cluster, &shard).await, [last_pod]);
    }

    let volumes = RemoteVolumes::new(ShardPods::new(cluster.addresses.clone()));
    let stored = volumes.stored_logs(&holder.pod).await.expect("listed");
    let found = stored.logs.iter().find(|log| log.uid == shard.uid);
    let log = found.expect("the pod has the log");
    assert!(log.voters.len() == 3 && log.voters.contains(&holder));
    let closing = Closing {
        epoch: 2,
        children: vec![ShardId::FIRST],
    };
    let forced = volumes.force_leader(log, Some(&closing)).await;
    forced.expect("it is a voter");
    let handle = cluster.pods[last_pod].shard(shard.uid, InitialState::of(&shard));
    let summary = handle.summary().await.expect("readable");
    assert_eq!(summary.phase, ShardPhase::Closed);
    assert_eq!(summary.next_ordinal, 0);
}

#[tokio::test]
async fn the_log_of_a_lost_shard_has_no_leader_and_ends_without_a_time() {
    let cluster = cluster_of(1).await;
    tokio::spawn(Elections::new(cluster.pods[0].clone()).lead_leaderless_shards());
    let shard = Shard {
        parent: None,
        status: ShardStatus::Open,
        created: Timestamp::from_secs(1_700_000_000),
        ..child(&cluster, 0, 1)
    };
    let target = ShardTarget::of(&cluster.stream, &shard);
    let logs = &cluster.logs;
    until_ok(async || logs.create_without_majority(target, &disk(0)).await).await;
    let initial = InitialState::of(&shard);
    let handle = || cluster.pods[0].shard(shard.uid, initial);
    assert!(handle().confirm_current().await.is_err());

    let volumes = RemoteVolumes::new(ShardPods::new(cluster.addresses.clone()));
    let stored = volumes.stored_logs(&pod(0)).await.expect("listed");
    let found = stored.logs.iter().find(|log| log.uid == shard.uid);
    let closing = Closing {
        epoch: 1,
        children: vec![ShardId::FIRST],
    };
    let forced = volumes.force_leader(found.expect("created"), Some(&closing));
    forced.await.expect("it is a voter");
    // Gateways recognise a lost shard by this end.
    let end = handle().high_watermark().await.expect("readable");
    assert_eq!(
        (end.phase, end.next_ordinal, end.last_arrival),
        (ShardPhase::Closed, 0, initial.arrival_floor)
    );
}

#[tokio::test]
async fn a_replica_that_missed_the_close_does_not_confirm_that_the_shard_is_open() {
    let cluster = connected(3, Limits::unlimited(), |from, to| from != 0 && to != 0).await;
    let parent = Shard {
        parent: None,
        ..child(&cluster, 0, 3)
    };
    let target = ShardTarget::of(&cluster.stream, &parent);
    cluster.create(&parent).await;
    for registry in &cluster.pods {
        tokio::spawn(Elections::new(registry.clone()).lead_leaderless_shards());
    }
    let majority = without(&cluster, &[0]);
    until_ok(async || majority.confirm_not_closed(target).await).await;
    until_ok(async || majority.close(target, 1, &[ShardId::FIRST]).await).await;
    let begun = Instant::now();
    loop {
        match majority.confirm_not_closed(target).await {
            Err(LogsError::StaleEpoch) => break,
            Err(error) => assert!(begun.elapsed() < TIME_LIMIT, "{error}"),
            Ok(()) => panic!("the shard is closed"),
        }
    }

    // The first member still takes itself for the leader.
    let survivor = without(&cluster, &[1, 2]);
    assert_eq!(phase(&survivor, target).await, Some(ShardPhase::Open));
    let confirmed = survivor.confirm_not_closed(target).await;
    assert!(
        matches!(confirmed, Err(LogsError::Failed(_))),
        "{confirmed:?}"
    );
}

#[tokio::test]
async fn a_child_that_only_the_catalog_has_opened_is_activated_if_its_parent_is_closed() {
    let cluster = cluster_of(3).await;
    let parent = Shard {
        replicas: (0..3).map(pod).collect(),
        ..Shard::clone(&cluster.shard(1))
    };
    let mut shard = Shard {
        epoch: 1,
        ..child(&cluster, 0, 3)
    };
    cluster.create(&parent).await;
    cluster.create(&shard).await;
    shard.status = ShardStatus::Open;
    let mut stream = Stream::clone(&cluster.stream);
    stream.shards.insert(parent.id, parent.clone().into());
    let replicas = cluster.replicas();
    let awaits_activation = async || {
        let target = ShardTarget::of(&stream, &shard);
        let roles = replicas.roles(target, &shard.replicas).await?;
        let roles = roles.ok_or_else(|| LogsError::Failed("no leader".into()))?;
        Ok::<_, LogsError>(roles.awaits_activation)
    };

    let early = replicas.activate_late(&stream, &shard).await;
    let text = early.expect_err("the parent is open").to_string();
    assert!(text.contains("is not closed"), "{text}");
    assert!(until_ok(&awaits_activation).await);

    let target = ShardTarget::of(&stream, &parent);
    until_ok(async || cluster.logs.close(target, 1, &[shard.id]).await).await;
    until_ok(async || replicas.activate_late(&stream, &shard).await).await;
    cluster.append_with_retries(&shard, "a", 1).await;
    assert!(!until_ok(&awaits_activation).await);
}

#[tokio::test]
async fn the_commands_of_many_shards_share_messages() {
    let cluster = cluster_of(3).await;
    let shards: Vec<_> = (0..200).map(|uid| child(&cluster, uid, 3)).collect();
    let creations = shards.iter().map(|shard| async {
        cluster.create(shard).await;
        phase(&cluster.logs, ShardTarget::of(&cluster.stream, shard)).await
    });
    let phases = join_all(creations).await;
    assert_eq!(phases, [Some(ShardPhase::AwaitingActivation); 200]);
    // Each shard has twelve commands.
    let calls = cluster.recorder.call_count();
    assert!(calls < 6 * shards.len(), "{calls}");
}
