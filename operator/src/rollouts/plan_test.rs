use super::*;

/// One pod for each description. Without words, a pod is healthy and may stop.
fn pods(descriptions: &[&str]) -> Vec<RolloutPod> {
    let pod = |(ordinal, description): (usize, &&str)| {
        let has = |word: &str| description.split(' ').any(|it| it == word);
        let states = [
            ("missing", PodState::Missing),
            ("terminating", PodState::Terminating),
            ("stuck", PodState::Stuck("ErrImagePull".to_owned())),
            ("unready", PodState::NotReady),
        ];
        let state = states.into_iter().find(|(word, _)| has(word));
        let blocker = has("needed").then(|| "orders/0: 2 of 3".to_owned());
        RolloutPod {
            name: format!("p-{ordinal}").parse().expect("a name"),
            is_outdated: has("old"),
            is_reachable: has("answering") || (state.is_none() && !has("silent")),
            fault: has("hanging").then_some(VoterState::DiskStalled),
            is_incompatible: has("plain"),
            is_unsupported: has("unsupported"),
            is_lost: has("lost"),
            is_spare: has("spare"),
            is_endangered: has("endangered"),
            has_node: !has("unscheduled") && !has("missing"),
            state: state.map_or(PodState::Ready, |(_, state)| state),
            blockers: blocker.into_iter().collect(),
        }
    };
    descriptions.iter().enumerate().map(pod).collect()
}

fn step(descriptions: &[&str]) -> Step {
    next_step(&pods(descriptions), true, true)
}

fn restarted(descriptions: &[&str]) -> Option<u32> {
    match step(descriptions) {
        Step::Restart(pod) => Some(pod.ordinal()),
        Step::Complete => panic!("{descriptions:?} is not complete"),
        Step::Wait(_) | Step::AwaitCreation(_) | Step::Blocked(_) => None,
    }
}

#[test]
fn a_pod_before_the_previous_release_blocks_the_rollout_by_name() {
    let Step::Blocked(text) = step(&["old unready", "old silent unsupported", "new"]) else {
        panic!("the rollout continues");
    };
    assert!(
        text.starts_with("pod p-1 runs a release before 0.6.0: install"),
        "{text}"
    );
}

#[test]
fn pods_restart_one_at_a_time_from_the_last() {
    assert_eq!(restarted(&["old", "old", "old"]), Some(2));
    for last in ["old terminating answering", "missing", "unready", "silent"] {
        assert_eq!(restarted(&["old", "old", last]), None, "{last}");
    }
    assert_eq!(restarted(&["old", "old", "new"]), Some(1));
    assert_eq!(restarted(&["unready", "new", "new"]), None);
    assert_eq!(step(&["new", "new", "new"]), Step::Complete);
}

#[test]
fn a_pod_that_fails_later_is_no_rollout() {
    assert_eq!(
        next_step(&pods(&["stuck", "new"]), false, true),
        Step::Complete
    );
}

#[test]
fn a_pod_that_a_majority_needs_keeps_running() {
    let Step::Wait(text) = step(&["old needed", "old needed", "new"]) else {
        panic!("the last pod has not caught up");
    };
    assert!(text.contains("p-1") && text.contains("orders/0: 2 of 3"));
    assert_eq!(restarted(&["old", "old needed", "old needed"]), Some(0));
    assert!(!tolerates_eviction(&pods(&["needed", "needed", "new"])));
    assert!(tolerates_eviction(&pods(&["new", "new", "new"])));
}

#[test]
fn answers_from_before_the_last_restart_do_not_count() {
    let step = next_step(&pods(&["old", "old", "new"]), true, false);
    assert!(matches!(step, Step::Wait(_)));
}

#[test]
fn an_operator_that_is_cut_off_restarts_nothing() {
    assert_eq!(restarted(&["old silent needed"; 3]), None);
}

#[test]
fn pods_that_a_change_of_tls_has_cut_off_are_replaced() {
    assert_eq!(restarted(&["old silent needed plain"; 3]), Some(2));
}

#[test]
fn a_pod_that_only_kubernetes_misses_may_still_vote() {
    let pods = ["old unready answering needed", "old needed"];
    assert_eq!(restarted(&pods), None);
}

#[test]
fn broken_pods_go_first() {
    assert_eq!(restarted(&["old stuck", "old needed", "old"]), Some(0));
    assert_eq!(restarted(&["old unready answering", "old"]), Some(0));
    // Even if no majority is left.
    assert_eq!(restarted(&["old stuck needed"; 3]), Some(2));
}

#[test]
fn a_bad_template_gets_one_pod() {
    let Step::Blocked(text) = step(&["old", "old", "stuck"]) else {
        panic!("the last pod cannot start");
    };
    assert!(text.contains("p-2") && text.contains("ErrImagePull"));
    assert_eq!(restarted(&["old", "old", "stuck lost"]), None);
    assert_eq!(restarted(&["old unready", "old", "stuck"]), None);
}

#[test]
fn an_emptied_pod_that_waits_for_its_crashing_peers_does_not_hold_the_rollout() {
    let emptied = "unready answering";
    assert_eq!(restarted(&["old stuck", "old stuck", emptied]), Some(1));
    assert_eq!(restarted(&["old stuck", emptied, emptied]), Some(0));
    assert_eq!(restarted(&["old unready", "old", emptied]), None);
    assert_eq!(restarted(&["old stuck", "old stuck", "stuck"]), None);
}

#[test]
fn a_revert_replaces_the_pod_even_if_another_is_down() {
    assert_eq!(restarted(&["new", "new", "old stuck"]), Some(2));
    assert_eq!(restarted(&["unready", "new", "old stuck needed"]), Some(2));
}

#[test]
fn a_lost_pod_does_not_block_for_ever() {
    assert_eq!(restarted(&["old terminating lost", "old", "old"]), Some(2));
    assert_eq!(restarted(&["stuck lost", "old", "new"]), Some(1));
    assert_eq!(step(&["stuck lost", "new", "new"]), Step::Complete);
}

#[test]
fn a_pod_without_data_holds_up_a_rollout_only_if_it_shows_that_the_template_is_bad() {
    for spare in ["spare stuck unscheduled", "spare missing", "spare unready"] {
        assert_eq!(restarted(&["old", "old", spare]), Some(1), "{spare}");
        assert_eq!(step(&["", "", spare]), Step::Complete, "{spare}");
    }
    assert_eq!(restarted(&["old", "old", "spare stuck"]), None);
    assert_eq!(restarted(&["old", "", "spare stuck"]), Some(0));
}

#[test]
fn a_ready_pod_that_does_not_work_is_awaited_or_restarted_first() {
    let waiting = Step::Wait("pod p-2 has a hanging disk".to_owned());
    assert_eq!(step(&["old", "old", "hanging"]), waiting);
    assert_eq!(step(&["new", "new", "hanging"]), waiting);
    assert_eq!(restarted(&["old hanging", "old", "old"]), Some(0));
}

#[test]
fn a_pod_with_logs_on_a_deleted_claim_is_never_restarted() {
    assert_eq!(restarted(&["old", "old endangered"]), Some(0));
    assert_eq!(restarted(&["new", "old stuck endangered"]), None);
    let Step::Wait(text) = step(&["new", "old endangered"]) else {
        panic!("the last pod has the old template");
    };
    assert!(text.contains("data-p-1"), "{text}");
}
