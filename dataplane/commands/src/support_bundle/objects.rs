//! Removes from statuses, objects and events every text that could be a secret or a part of a record. Pure.
//!
//! A text stays only if its member is listed here, so a new member is safe by default. Numbers and booleans stay.

use std::collections::HashSet;
use std::sync::LazyLock;

use serde_json::Value;

const REMOVED: &str = "(removed)";

/// The members of Anabranch's statuses that are names, times or fixed words.
const OF_STATUSES: &str = "\
    Advice Allowed ConsumerName Kind Level Mode Name Owner Phase PipeName PodName QueueARN QueueName Screen ShardId Status \
    Stream StreamName Target Trigger Version";
/// The same for the objects of Kubernetes.
const OF_KUBERNETES: &str = "\
    accessModes apiVersion app.kubernetes.io/component app.kubernetes.io/version claimName component cpu creationTimestamp \
    currentRevision deletionTimestamp effect ephemeral-storage eventTime finalizers finishedAt firstTimestamp generateName \
    gitVersion helm.sh/chart image imageID kind lastTimestamp lastTransitionTime memory mountPath name namespace nodeName \
    operator phase platform priorityClassName qosClass reason reportingComponent resourceVersion secretName serviceAccountName \
    startTime startedAt status storage storageClassName topologyKey type uid updateRevision volumeName whenUnsatisfiable";
/// The same for the custom resources.
const OF_RESOURCES: &str = "\
    adjacentShardId bucket children closedAt compression consumerARN consumerName created days decode deletionPolicy \
    disruptionBudget durability endingSequenceNumber expiredBefore format from index keptUntil lag lastDecisionAt leader \
    learners load localRetention maxAge maxRecordSize maxSize whenFull mode nextMergeAt openedAt parents period pods pool queueARN queueId \
    queueName rate readBytesPerSecond readCallsPerSecond recordDistribution region replicas resolveAfter retention selectPolicy \
    shardId shardLevelMetrics size sizeLimit strategy stream streamARN streamName streamUid table throttled timeZone \
    timeout timestamp topologySpread trigger tumblingWindow visibilityTimeout voters window writeBytesPerSecond \
    writeRecordsPerSecond";

static KEPT: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    [OF_STATUSES, OF_KUBERNETES, OF_RESOURCES]
        .into_iter()
        .flat_map(str::split_whitespace)
        .collect()
});

/// Members in which users choose the names, or in which a number can be content. They are removed whole.
const FREE_FORM: [&str; 10] = [
    "annotations",
    "columns",
    "deleteWhen",
    "filter",
    "managedFields",
    "mapping",
    "properties",
    "resourcePolicy",
    "tags",
    "value",
];

/// The states that quote no error.
const PLAIN_STATES: [&str; 4] = ["paused", "running", "standing by", "starting"];

/// The reasons of events and conditions whose messages Kubernetes writes without the output or the environment of a container.
const PLAIN_REASONS: [&str; 8] = [
    "BackOff",
    "Evicted",
    "FailedAttachVolume",
    "FailedBinding",
    "FailedScheduling",
    "Killing",
    "Scheduled",
    "Unschedulable",
];

pub(super) fn redact(value: &mut Value) {
    redact_member("", value);
}

/// `name` is that of the member that has `value`, or the list with it.
fn redact_member(name: &str, value: &mut Value) {
    match value {
        _ if FREE_FORM.contains(&name) => *value = REMOVED.into(),
        Value::Object(members) if matches!(name, "labels" | "matchLabels" | "nodeSelector") => {
            members.retain(|label, _| label.contains('/') && KEPT.contains(label.as_str()));
        }
        Value::Object(members) => {
            let reason = members.get("reason").and_then(Value::as_str);
            let is_plain = reason.is_some_and(|reason| PLAIN_REASONS.contains(&reason));
            for (member, inner) in members {
                if !(is_plain && member == "message") {
                    redact_member(member, inner);
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                redact_member(name, item);
            }
        }
        Value::String(text) => *text = kept_part(name, text).unwrap_or_else(|| REMOVED.to_owned()),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn kept_part(name: &str, text: &str) -> Option<String> {
    let is_kept = match name {
        "url" | "endpoint" | "catalog" => return origin(text),
        "state" | "State" => PLAIN_STATES.contains(&text),
        // The reason of a reshard is a sentence, which may name a hot key.
        "reason" => text.chars().all(char::is_alphabetic),
        _ => KEPT.contains(name),
    };
    is_kept.then(|| text.to_owned())
}

/// The scheme, the host and the port of a URL. A password may stand before them, and a token behind them.
fn origin(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = authority.rsplit('@').next()?;
    let is_plain = |text: &str| {
        text.chars()
            .all(|character| character.is_alphanumeric() || ".-_:[]".contains(character))
    };
    // A password with a slash ends the authority early.
    (!path.contains('@') && is_plain(scheme) && is_plain(host))
        .then(|| format!("{scheme}://{host}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_url_keeps_only_its_origin() {
        for (url, kept) in [
            (
                "https://app:p@ss@db:5432/a?token=b",
                Some("https://db:5432"),
            ),
            ("http://[::1]:80#token", Some("http://[::1]:80")),
            ("https://app:pa/ss@db", None),
            ("https://db password=a", None),
            ("password", None),
        ] {
            assert_eq!(origin(url).as_deref(), kept, "{url}");
        }
    }

    #[test]
    fn only_listed_members_keep_their_texts() {
        let mut object = json!({
            "labels": { "name": "a", "app.kubernetes.io/component": "shard" },
            "filter": [{ "name": [4711] }],
            "env": [{ "name": "TOKEN", "value": "a" }],
            "ofALaterRelease": ["a", 1],
            "conditions": [
                { "reason": "Blocked", "message": "a" },
                { "reason": "Unschedulable", "message": "0/3 nodes" },
            ],
        });
        redact(&mut object);
        let expected = json!({
            "labels": { "app.kubernetes.io/component": "shard" },
            "filter": REMOVED,
            "env": [{ "name": "TOKEN", "value": REMOVED }],
            "ofALaterRelease": [REMOVED, 1],
            "conditions": [
                { "reason": "Blocked", "message": REMOVED },
                { "reason": "Unschedulable", "message": "0/3 nodes" },
            ],
        });
        assert_eq!(object, expected);
    }
}
