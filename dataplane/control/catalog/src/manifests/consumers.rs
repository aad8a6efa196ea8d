//! Compares the manifest of a registered consumer with the catalog. Pure.

use anabranch_crds::StreamConsumerSpec;
use anabranch_domain::catalog::{Change, ConsumerStatus, RegisterConsumer, Resource, Stream};
use anabranch_domain::{ConsumerName, Timestamp};

use super::plan::{policy_change, tag_changes};

/// The changes that the consumer `name` of `stream` needs, if a new one is registered at `now`.
pub(super) fn changes(
    spec: &StreamConsumerSpec,
    name: &ConsumerName,
    stream: &Stream,
    now: Timestamp,
) -> Vec<Change> {
    // The catalog refuses the registration of a consumer that is still being deleted.
    let known = stream
        .consumers
        .get(name)
        .filter(|it| it.status != ConsumerStatus::Deleting);
    let resource = Resource::Consumer {
        stream: stream.name.clone(),
        consumer: name.clone(),
        created_secs: known.map_or(now, |it| it.created).as_secs(),
    };
    let mut changes = if let Some(known) = known {
        tag_changes(&resource, &spec.tags, &known.tags)
    } else {
        let register = RegisterConsumer {
            stream: stream.name.clone(),
            consumer: name.clone(),
            tags: spec.tags.clone(),
        };
        vec![register.into()]
    };
    let policy = spec.resource_policy.as_ref().map(ToString::to_string);
    let current = known.and_then(|it| it.resource_policy.as_deref());
    changes.extend(policy_change(resource, policy, current));
    changes
}
