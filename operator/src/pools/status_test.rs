use anabranch_crds::{ShardPool, ShardPoolSpec};

use super::super::plan::plan;
use super::*;

/// The status of an empty pool after reconciles with these outcomes.
fn status_after(name: &str, outcomes: &[Outcome]) -> ShardPoolStatus {
    let mut observed = ObservedPool {
        pool: ShardPool::new(name, ShardPoolSpec::default()),
        set: None,
        claims: Vec::new(),
        pods: Vec::new(),
        shards: Vec::new(),
        planned_replicas: 0,
        streams: 0,
    };
    let plan = plan(&observed, Vec::new(), Vec::new(), false, false);
    let now = Time::from_millis(1_000).expect("a time");
    for outcome in outcomes {
        observed.pool.status = Some(status(&observed, &plan, outcome, None, now));
    }
    observed.pool.status.expect("an outcome")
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
fn a_name_that_gets_no_pods_is_reported() {
    let outcome = applied(Some(Rollout::Complete), "image");
    let status = status_after(&"a".repeat(47), &[outcome]);
    let reconciled = find(&status.conditions, ConditionType::Reconciled).expect("a condition");
    assert!(reconciled.message.contains("at most 45 characters"));
}
