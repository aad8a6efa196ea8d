use anabranch_crds::condition::kstatus::{summarize, summary};
use anabranch_crds::{ShardPool, ShardPoolSpec};
use serde_json::json;

use super::super::candidates::Candidates;
use super::super::limits::limit;
use super::super::placement::{Occupancy, PodHealth, Traffic, moves_test};
use super::super::plan::{PoolHistory, plan};
use super::*;
use crate::health::fixture::{Observer, SHARD, pod};

/// The status of an empty pool after reconciles with these outcomes.
fn status_after(name: &str, outcomes: &[Outcome]) -> ShardPoolStatus {
    let mut observed = empty_pool(name);
    let plan = plan(
        &observed,
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    for outcome in outcomes {
        observed.pool.status = Some(status(&observed, &plan, outcome, None, now()));
    }
    observed.pool.status.expect("an outcome")
}

fn now() -> Time {
    Time::from_millis(1_000).expect("a time")
}

fn empty_pool(name: &str) -> ObservedPool {
    ObservedPool::new(ShardPool::new(name, ShardPoolSpec::default()))
}

/// A pool without a `StatefulSet`, with the shard of [`Observer`] and a ready pod in each of `zones`.
fn pool_in(zones: &[&str]) -> ObservedPool {
    let ready_pod = |(ordinal, _)| {
        let pod = json!({
            "metadata": { "name": pod(ordinal) },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
        });
        serde_json::from_value(pod).expect("a pod")
    };
    let shard = PlacedShard {
        shard: SHARD,
        replicas: (0..3).map(pod).collect(),
        factor: 3,
        voters: (0..3).map(pod).collect(),
        leader: None,
        stage: ShardStage::Serving,
        occupancy: Occupancy::Open,
        traffic: Traffic::default(),
        is_renewable: false,
    };
    ObservedPool {
        pods: (0..).zip(zones).map(ready_pod).collect(),
        zones: (0..)
            .map(pod)
            .zip(zones.iter().map(ToString::to_string))
            .collect(),
        shards: vec![shard],
        ..empty_pool("p")
    }
}

fn status_of(observed: &ObservedPool, health: &HealthReport) -> ShardPoolStatus {
    let mut plan = plan(
        &empty_pool("p"),
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    plan.pods = 3;
    let outcome = applied(Some(Rollout::Complete), "image");
    status(observed, &plan, &outcome, Some(health), now())
}

#[test]
fn a_pool_with_ready_pods_is_ready_unless_a_shard_has_lost_its_majority() {
    let observed = pool_in(&["a", "b", "c"]);
    let mut monitor = Observer::new();
    let healthy = monitor.rounds(3);
    let before = status_of(&observed, &healthy);
    assert_eq!(reason(&before, ConditionType::Ready), Reason::AsExpected);
    let emptied = monitor.pods.values_mut().take(2);
    emptied.for_each(|it| it.replicas.clear());
    let lost = monitor.rounds(3);
    let after = status_of(&observed, &lost);
    assert_eq!(reason(&after, ConditionType::Ready), Reason::DiskLost);

    let amended = |status, report: &HealthReport| {
        with_health(
            status,
            &[report.shards[&SHARD].with_factor(3)],
            report,
            now(),
        )
    };
    assert_eq!(amended(&before, &lost), after.conditions);
    assert_eq!(amended(&after, &healthy), before.conditions);
}

#[test]
fn a_pool_says_why_a_pod_with_records_is_not_created_again() {
    let mut observed = pool_in(&["a", "b"]);
    observed.creation_failure = Some("exceeded quota".to_owned());
    let status = status_of(&observed, &Observer::new().rounds(3));
    let ready = find(&status.conditions, ConditionType::Ready).expect("a condition");
    assert!(ready.message.ends_with("exceeded quota"), "{ready:?}");
}

#[test]
fn replicas_do_not_move_without_a_majority() {
    let mut observed = pool_in(&["a", "b", "c"]);
    let mut monitor = Observer::new();
    observed.shards[0].voters.pop();
    let mut plan = plan(
        &empty_pool("p"),
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    plan.moves.moving_shards = 1;
    let outcome = applied(Some(Rollout::Complete), "image");
    for (emptied, expected, reason) in [
        (2, ConditionStatus::True, Reason::MovingReplicas),
        (1, ConditionStatus::False, Reason::DiskLost),
    ] {
        let report = monitor.pods.get_mut(&pod(emptied)).expect("a pod");
        report.replicas.clear();
        let status = status(&observed, &plan, &outcome, Some(&monitor.rounds(3)), now());
        let found = find(&status.conditions, ConditionType::Progressing).expect("a condition");
        assert_eq!((found.status, found.reason), (expected, reason));
    }
}

#[test]
fn replicas_that_share_a_zone_are_reported_while_the_zones_are_known() {
    let health = Observer::new().rounds(1);
    let shared_zone = |zones| {
        let status = status_of(&pool_in(zones), &health);
        find(&status.conditions, ConditionType::SharedZone).cloned()
    };
    let spread = shared_zone(&["a", "b", "c"]).expect("a condition");
    assert_eq!(spread.status, ConditionStatus::False);
    let shared = shared_zone(&["a", "b", "b"]).expect("a condition");
    assert_eq!(shared.status, ConditionStatus::True);
    let text = "1 of 1 replicated shards lose their majority with one zone (b)";
    assert!(shared.message.starts_with(text), "{}", shared.message);
    assert_eq!(shared_zone(&["a", "b"]), None, "the third is unknown");

    let mut drained = pool_in(&["a", "b", "c"]);
    drained.zones.clear();
    for (pod, node) in drained.pods.iter_mut().zip(["one", "two", "two"]) {
        pod.spec.get_or_insert_default().node_name = Some(node.to_owned());
    }
    let status = status_of(&drained, &health);
    let shared = find(&status.conditions, ConditionType::SharedZone).expect("a condition");
    assert!(shared.message.contains("with one node (two)"), "{shared:?}");
}

fn applied(rollout: Option<Rollout>, image: &str) -> Outcome {
    Outcome::Applied {
        volumes: VolumeState::Expanding { claims: Vec::new() },
        rollout,
        image: image.to_owned(),
    }
}

fn reason(status: &ShardPoolStatus, kind: ConditionType) -> Reason {
    find(&status.conditions, kind).expect("a condition").reason
}

#[test]
fn a_rollout_is_in_progress_until_it_is_seen_complete() {
    let blocked = Rollout::Blocked("pod p-2 cannot start".to_owned());
    for (last, reconciled) in [
        (applied(None, "new"), Reason::RolloutBlocked),
        (Outcome::Paused, Reason::Paused),
        (Outcome::Failed("denied".into()), Reason::ReconcileFailed),
    ] {
        let mut outcomes = vec![
            applied(Some(Rollout::Complete), "old"),
            applied(Some(blocked.clone()), "new"),
            last,
        ];
        let status = status_after("p", &outcomes);
        assert_eq!(reason(&status, ConditionType::Reconciled), reconciled);
        assert_eq!(
            reason(&status, ConditionType::Progressing),
            Reason::RollingOut
        );
        assert_eq!(status.image.as_deref(), Some("old"));

        outcomes.push(applied(Some(Rollout::Complete), "new"));
        let status = status_after("p", &outcomes);
        assert_eq!(
            reason(&status, ConditionType::Reconciled),
            Reason::AsExpected
        );
        assert_eq!(
            reason(&status, ConditionType::Progressing),
            Reason::NotDetected
        );
        assert_eq!(status.image.as_deref(), Some("new"));
    }
}

#[test]
fn a_pool_does_not_claim_that_its_volumes_have_a_smaller_size() {
    let status = status_after("p", &[applied(Some(Rollout::Complete), "image")]);
    let degraded = find(&status.conditions, ConditionType::Degraded).expect("a condition");
    assert_eq!(degraded.status, ConditionStatus::False);
    assert!(degraded.message.ends_with("volumes never shrink"));
}

#[test]
fn a_name_that_gets_no_pods_is_reported() {
    let outcome = applied(Some(Rollout::Complete), "image");
    let status = status_after(&"a".repeat(47), &[outcome]);
    let reconciled = find(&status.conditions, ConditionType::Reconciled).expect("a condition");
    assert!(reconciled.message.contains("at most 45 characters"));
}

#[test]
fn a_broken_link_degrades_the_pool_until_it_works() {
    let observed = pool_in(&["a", "b", "c"]);
    let mut monitor = Observer::new();
    let healthy = monitor.rounds(1);
    monitor.report_of(1).silent_peers.insert(pod(2));
    let status = status_of(&observed, &monitor.rounds(5));
    let degraded = find(&status.conditions, ConditionType::Degraded).expect("a condition");
    assert_eq!(degraded.reason, Reason::BrokenLink);
    assert!(degraded.message.starts_with("the link from p-1 to p-2"));
    let shards = [healthy.shards[&SHARD].with_factor(3)];
    assert_eq!(
        with_health(&status, &shards, &healthy, now()),
        status_of(&observed, &healthy).conditions
    );
}

#[test]
fn a_pool_without_room_names_the_pods_that_do_not_answer() {
    let observed = empty_pool("p");
    let mut plan = plan(
        &observed,
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    plan.pool = moves_test::pool(Vec::new(), 3);
    assert!(limit(&observed, &plan).starts_with("increase maxReplicas"));
    for health in [PodHealth::Unreachable, PodHealth::Lost] {
        plan.pool.candidates[1].health = health;
        let text = limit(&observed, &plan);
        assert!(
            text.contains(plan.pool.candidates[1].pod.as_str()),
            "{text}"
        );
    }
}

#[test]
fn a_new_spec_is_unapplied_until_its_rollout_is_seen_complete() {
    let plan = plan(
        &empty_pool("p"),
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    let step = |rollout| applied(Some(rollout), "image");
    let mut observed = empty_pool("p");
    for (generation, outcome, expected) in [
        (1, step(Rollout::Complete), None),
        (1, Outcome::Paused, None),
        (2, Outcome::Paused, Some(Reason::Paused)),
        (2, step(Rollout::Complete), None),
        (3, applied(None, "image"), Some(Reason::RollingOut)),
        (
            3,
            step(Rollout::Running(String::new())),
            Some(Reason::RollingOut),
        ),
        (
            3,
            step(Rollout::Blocked(String::new())),
            Some(Reason::RolloutBlocked),
        ),
        (4, step(Rollout::Complete), None),
    ] {
        observed.pool.metadata.generation = Some(generation);
        let next = status(&observed, &plan, &outcome, None, now());
        assert_eq!(unapplied(&next, &plan).map(|it| it.reason), expected);
        observed.pool.status = Some(next);
    }
}

/// Stores the status of a reconcile with its summary, as the controller does. Returns the reason of the summary.
fn summary_after(observed: &mut ObservedPool, outcome: &Outcome) -> Option<Reason> {
    let mut plan = plan(
        &empty_pool("p"),
        &Candidates::default(),
        Vec::new(),
        PoolHistory::default(),
    );
    plan.pods = 3;
    let mut next = status(observed, &plan, outcome, None, now());
    let change = unapplied(&next, &plan);
    let generation = observed.pool.metadata.generation;
    summarize(&mut next.conditions, change.as_ref(), generation, now());
    let reason = summary(&next.conditions).map(|it| it.reason);
    observed.pool.status = Some(next);
    reason
}

#[test]
fn the_summary_ends_with_its_obstacle() {
    let complete = applied(Some(Rollout::Complete), "image");
    let unknown = applied(None, "image");
    let blocked = applied(Some(Rollout::Blocked(String::new())), "image");
    let failed = Outcome::Failed("denied".to_owned());
    let refused = Outcome::Applied {
        volumes: VolumeState::Refused {
            refusal: String::new(),
        },
        rollout: Some(Rollout::Complete),
        image: "image".to_owned(),
    };
    for (obstacle, reason, while_unknown) in [
        (
            blocked,
            Reason::RolloutBlocked,
            Some(Reason::RolloutBlocked),
        ),
        (refused, Reason::Refused, None),
        (failed, Reason::ReconcileFailed, Some(Reason::RollingOut)),
        (Outcome::Paused, Reason::Paused, Some(Reason::RollingOut)),
    ] {
        let mut observed = pool_in(&["a", "b", "c"]);
        assert_eq!(summary_after(&mut observed, &complete), None);
        observed.pool.metadata.generation = Some(2);
        assert_eq!(summary_after(&mut observed, &obstacle), Some(reason));
        assert_eq!(summary_after(&mut observed, &unknown), while_unknown);
        assert_eq!(summary_after(&mut observed, &complete), None, "{reason:?}");
    }
}

#[test]
fn a_fault_that_only_the_summary_still_names_is_not_kept() {
    let complete = applied(Some(Rollout::Complete), "image");
    let mut observed = pool_in(&["a", "b", "c"]);
    summary_after(&mut observed, &complete);
    let stale = ConditionUpdate::holds(ConditionType::Reconciling, Reason::NoLeader, "");
    let stored = observed.pool.status.as_mut().expect("a status");
    record(&mut stored.conditions, stale, None, now());
    assert_eq!(shard_faults(&observed, None).not_ready, None);
}

#[test]
fn a_pool_names_its_deleted_claims_and_a_healthy_shard_does_not_hide_them() {
    let observed = pool_in(&["a", "b", "c"]);
    let history = PoolHistory::default();
    let mut plan = plan(
        &empty_pool("p"),
        &Candidates::default(),
        Vec::new(),
        history,
    );
    plan.replacement.endangered = vec![pod(1)];
    let healthy = Observer::new().rounds(3);
    let status = status(&observed, &plan, &Outcome::Paused, Some(&healthy), now());
    let shards = [healthy.shards[&SHARD].with_factor(3)];
    let conditions = with_health(&status, &shards, &healthy, now());
    let degraded = find(&conditions, ConditionType::Degraded).expect("a condition");
    assert_eq!(degraded.status, ConditionStatus::True);
    assert_eq!(degraded.reason, Reason::ClaimDeleted);
    assert!(degraded.message.contains(&format!("data-{}", pod(1))));
}
