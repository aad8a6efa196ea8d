//! `anabranch status --pods`: shard pods, their disks and their replicas.

use anabranch_client::command::{Destination, group_digits};
use anabranch_status::shapes::PodList;

use crate::table::{level_prefix, table};

pub(super) fn describe(list: &PodList) -> String {
    if list.pods.is_empty() {
        return "no shard pods that this key may see; a single server has none".to_owned();
    }
    let stdout = Destination::stdout();
    let pods = list.pods.iter().map(|pod| {
        vec![
            pod.pod_name.clone(),
            size(pod.used_bytes),
            size(pod.free_bytes),
            format!("{} of {}", pod.caught_up, pod.replicas),
            pod.leaders.to_string(),
            format!("{}{}", level_prefix(pod.level), stdout.field(&pod.state)),
        ]
    });
    let mut parts = vec![table(
        &["POD", "USED", "FREE", "CAUGHT UP", "LEADS", "STATE"],
        pods,
    )];
    let faults = list.faults.iter().map(|fault| {
        let problem = format!("{}{}", level_prefix(fault.level), stdout.field(&fault.text));
        vec![fault.stream_name.clone(), fault.shard_id.clone(), problem]
    });
    if !list.faults.is_empty() {
        parts.push(table(&["STREAM", "SHARD", "PROBLEM"], faults));
    }
    let left_out = list.fault_count.saturating_sub(list.faults.len() as u64);
    if left_out > 0 {
        parts.push(format!("… and {} more shards", group_digits(left_out)));
    }
    for problem in &list.problems {
        let level = level_prefix(problem.level);
        parts.push(format!("{level}{}", stdout.field(&problem.text)));
    }
    parts.join("\n\n")
}

fn size(bytes: Option<u64>) -> String {
    match bytes {
        None => "unknown".to_owned(),
        Some(bytes) if bytes < 10 << 30 => format!("{} MiB", group_digits(bytes >> 20)),
        Some(bytes) => format!("{} GiB", group_digits(bytes >> 30)),
    }
}
