use anabranch_crds::{ShardPool, ShardPoolSpec, labels};
use serde_json::{Value, from_value, json};

use super::super::claims::fixture::{made_by_hand, provisioned, with_streams};
use super::super::placement::PodHealth::{Absent, Lost, Unreachable, Up};
use super::super::placement::moves_test::shard_on;
use super::*;

const POD: &str = "p-shards-0";
const LONG: Duration = Duration::from_mins(10);
const TIMEOUTS: PoolTimeouts = PoolTimeouts {
    rebalance_after: Some(LONG),
    replace_after: Some(LONG),
};

fn name() -> PodName {
    POD.parse().expect("a name")
}

fn pod(state: &str) -> Option<Pod> {
    let mut pod =
        json!({ "metadata": { "name": POD }, "spec": { "containers": [], "nodeName": "one" } });
    match state {
        "missing" => return None,
        "terminating" => pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z"),
        "running" => pod["status"]["phase"] = json!("Running"),
        "unschedulable" => {
            pod["spec"]["nodeName"] = Value::Null;
            pod["status"]["conditions"] = json!([
                { "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes" },
            ]);
        }
        _ => {}
    }
    from_value(pod).expect("a pod")
}

fn claim(state: &str) -> Option<PersistentVolumeClaim> {
    let (mut claim, phase) = match state {
        "missing" => return None,
        "pending" => (
            PersistentVolumeClaim {
                spec: None,
                ..provisioned(POD)
            },
            "Pending",
        ),
        "unread" | "older" => (provisioned(POD), "Bound"),
        "restored" => (made_by_hand(POD), "Bound"),
        "emptied" => (with_streams(POD, &[""; 0]), "Bound"),
        "lost" => (with_streams(POD, &["orders"]), "Lost"),
        _ => (with_streams(POD, &["orders"]), "Bound"),
    };
    claim.status.get_or_insert_default().phase = Some(phase.to_owned());
    let year = if state == "older" { 2025 } else { 2027 };
    claim.metadata.creation_timestamp =
        from_value(json!(format!("{year}-01-01T00:00:00Z"))).expect("a time");
    Some(claim)
}

/// A pool with one pod, which is a `voter`, only `assigned` to a new shard, or `unused`.
fn pool(pod_state: &str, claim_state: &str, role: &str) -> ObservedPool {
    let mut observed = ObservedPool::new(ShardPool::new("p", ShardPoolSpec::default()));
    observed.pool.metadata.creation_timestamp =
        from_value(json!("2026-01-01T00:00:00Z")).expect("a time");
    observed.set = from_value(json!({ "spec": { "replicas": 1, "selector": {}, "template": {} } }))
        .expect("a set");
    observed.pods.extend(pod(pod_state));
    observed.claims.extend(claim(claim_state));
    let mut shard = shard_on(1, &[], 1);
    shard.replicas.extend((role != "unused").then(name));
    shard.voters.extend((role == "voter").then(name));
    observed.shards.push(shard);
    observed
}

/// The candidates after the pod has been silent for `time`.
fn after(observed: &ObservedPool, time: Duration) -> Candidates {
    let mut tracker = PodHealthTracker::default();
    let start = Instant::now();
    tracker.candidates(observed, &BTreeMap::new(), TIMEOUTS, start);
    tracker.candidates(observed, &BTreeMap::new(), TIMEOUTS, start + time)
}

#[test]
fn a_silent_pod_is_absent_without_data_and_lost_only_after_the_delay_and_with_a_reason() {
    for (pod, claim, role, at_first, later, may_have_logs) in [
        // It may be crash-looping. Its disk is intact, so the user has to fix the pod.
        ("scheduled", "used", "voter", Unreachable, Unreachable, true),
        ("terminating", "used", "voter", Unreachable, Lost, true),
        ("unschedulable", "used", "voter", Unreachable, Lost, true),
        ("missing", "used", "voter", Unreachable, Lost, true),
        ("scheduled", "lost", "voter", Unreachable, Lost, true),
        ("scheduled", "missing", "voter", Unreachable, Lost, false),
        (
            "unschedulable",
            "pending",
            "voter",
            Unreachable,
            Lost,
            false,
        ),
        ("missing", "missing", "unused", Absent, Absent, false),
        ("unschedulable", "pending", "unused", Absent, Absent, false),
        (
            "unschedulable",
            "pending",
            "assigned",
            Absent,
            Absent,
            false,
        ),
        ("scheduled", "unread", "unused", Absent, Absent, false),
        (
            "scheduled",
            "unread",
            "assigned",
            Unreachable,
            Unreachable,
            false,
        ),
        ("running", "unread", "unused", Absent, Absent, false),
        (
            "running",
            "emptied",
            "unused",
            Unreachable,
            Unreachable,
            false,
        ),
        ("unschedulable", "emptied", "unused", Absent, Lost, false),
        (
            "scheduled",
            "used",
            "unused",
            Unreachable,
            Unreachable,
            true,
        ),
        (
            "scheduled",
            "older",
            "unused",
            Unreachable,
            Unreachable,
            true,
        ),
        (
            "scheduled",
            "restored",
            "unused",
            Unreachable,
            Unreachable,
            true,
        ),
    ] {
        let observed = pool(pod, claim, role);
        let soon = &after(&observed, LONG / 2).all[0];
        let found = (
            soon.health,
            after(&observed, LONG).all[0].health,
            soon.may_have_logs,
        );
        assert_eq!(
            found,
            (at_first, later, may_have_logs),
            "{pod}, {claim}, {role}"
        );
    }
}

#[test]
fn a_new_pod_that_does_not_start_has_the_reason_of_kubernetes() {
    for (pod, reason) in [
        ("unschedulable", "0/3 nodes"),
        ("missing", "exceeded quota"),
        ("scheduled", "does not answer"),
    ] {
        let mut observed = pool(pod, "pending", "unused");
        observed.creation_failure = Some("exceeded quota".to_owned());
        assert!(after(&observed, Duration::ZERO).stuck.is_empty());
        assert!(after(&observed, START_TIME_MAX).stuck[&name()].contains(reason));
    }
}

#[test]
fn a_pod_has_the_zone_of_its_endpoint_or_else_of_its_claim() {
    let mut observed = pool("scheduled", "used", "voter");
    observed.claims[0]
        .annotations_mut()
        .insert(labels::ZONE.to_owned(), "east".to_owned());
    let endpoint = json!({ "addresses": ["10.0.0.1"], "hostname": POD, "zone": "west" });
    let slice =
        from_value(json!({ "addressType": "IPv4", "endpoints": [endpoint] })).expect("a slice");
    for (slices, zone) in [(vec![slice], "west"), (Vec::new(), "east")] {
        observed.find_zones(&slices);
        let candidate = &after(&observed, LONG).all[0];
        assert_eq!(candidate.zone.as_deref(), Some(zone));
        assert_eq!(candidate.node.as_deref(), Some("one"));
    }
}

#[test]
fn a_pod_is_steady_when_it_has_answered_without_a_break() {
    let observed = pool("scheduled", "used", "voter");
    let mut tracker = PodHealthTracker::default();
    let start = Instant::now();
    let steps = [
        (Up, false),
        (Up, true),
        (Unreachable, false),
        (Up, false),
        (Up, true),
    ];
    for (step, (health, is_steady)) in (0..).zip(steps) {
        let disks = (health == Up)
            .then(|| (name(), Disk::default()))
            .into_iter()
            .collect();
        let pod = &tracker
            .candidates(&observed, &disks, TIMEOUTS, start + LONG * step)
            .all[0];
        assert_eq!((pod.health, pod.is_steady), (health, is_steady));
    }
}

/// The candidates after the pod has gone through `states`, each with the UID of its object.
fn after_states(claim: &str, role: &str, states: &[(&str, &str)]) -> Candidates {
    let mut tracker = PodHealthTracker::default();
    let start = Instant::now();
    let mut last = Candidates::default();
    for (step, (state, uid)) in (0..).zip(states) {
        let mut observed = pool(state, claim, role);
        observed.pods[0].metadata.uid = Some((*uid).to_owned());
        last = tracker.candidates(&observed, &BTreeMap::new(), TIMEOUTS, start + LONG * step);
    }
    last
}

#[test]
fn a_lost_pod_that_is_created_again_gets_a_chance_at_its_node() {
    let states = [
        ("terminating", "1"),
        ("terminating", "1"),
        ("unschedulable", "2"),
        ("unschedulable", "2"),
    ];
    for (count, health) in [(2, Lost), (3, Unreachable), (4, Lost)] {
        let found = after_states("used", "voter", &states[..count]);
        assert_eq!(found.all[0].health, health);
        assert_eq!(found.unscheduled.is_some(), health == Unreachable);
    }
}

#[test]
fn only_an_empty_pod_that_has_waited_for_its_node_has_to_give_it_up() {
    let states = [
        ("unschedulable", "1"),
        ("scheduled", "1"),
        ("scheduled", "2"),
    ];
    assert_eq!(
        after_states("emptied", "unused", &states[..2]).latecomers,
        [name()]
    );
    assert_eq!(after_states("emptied", "unused", &states).latecomers, []);
    assert_eq!(after_states("used", "voter", &states[..2]).latecomers, []);
}
