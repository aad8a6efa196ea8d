//! Raises the replication factor of internal streams to the highest one in use. Lease tables, the positions of pipes and
//! the state of queues then survive whatever their streams survive.

use anabranch_crds::DataStream;
use anabranch_domain::names::INTERNAL_PREFIX;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use tracing::info;

use super::controller::StreamController;

/// The factor that `object` must get. `None` for the streams of users. It is never lowered: the checkpoints of a deleted
/// stream may be needed again. It does no I/O.
fn raised_factor(object: &DataStream, highest_in_use: u32) -> Option<u32> {
    let is_lower = object.spec.replication.factor < highest_in_use;
    (is_internal(object) && is_live(object) && is_lower).then_some(highest_in_use)
}

/// The highest replication factor among the streams of users. A manifest that cannot be applied does not count. It does no I/O.
pub(super) fn highest_factor<'a>(objects: impl Iterator<Item = &'a DataStream>) -> u32 {
    let is_created = |object: &DataStream| {
        object
            .status
            .as_ref()
            .is_some_and(|status| status.stream_uid.is_some())
    };
    let in_use =
        objects.filter(|object| is_live(object) && is_created(object) && !is_internal(object));
    in_use
        .map(|object| object.spec.replication.factor)
        .max()
        .unwrap_or(1)
}

fn is_internal(object: &DataStream) -> bool {
    let name = object.spec.stream_name.as_ref();
    name.is_some_and(|name| name.starts_with(INTERNAL_PREFIX))
}

fn is_live(object: &DataStream) -> bool {
    object.metadata.deletion_timestamp.is_none()
}

/// Raises the replication factor of `object` to `highest_in_use`, if it is an internal stream.
pub(super) async fn follow_factor(
    streams: &StreamController,
    object: &DataStream,
    highest_in_use: u32,
) -> Result<(), kube::Error> {
    let Some(factor) = raised_factor(object, highest_in_use) else {
        return Ok(());
    };

    // The version keeps an outdated view from lowering the factor.
    let patch = json!({
        "metadata": { "resourceVersion": object.resource_version() },
        "spec": { "replication": { "factor": factor } },
    });
    let api = streams.context.api::<DataStream>();
    let name = object.name_any();
    let params = PatchParams::default();
    match api.patch(&name, &params, &Patch::Merge(patch)).await {
        Ok(_) => info!(
            stream = name,
            factor, "raised the replication factor of internal state"
        ),
        // The next reconcile sees the newer object.
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        Err(failure) => return Err(failure),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use anabranch_domain::names::TABLES_STREAM;

    use super::*;

    fn stream(name: &str, factor: u32) -> DataStream {
        let spec = json!({ "streamName": name, "replication": { "factor": factor } });
        let mut object = DataStream::new("object", serde_json::from_value(spec).expect("a spec"));
        object.status = serde_json::from_value(json!({ "streamUid": "1" })).expect("a status");
        object
    }

    #[test]
    fn internal_state_follows_the_highest_factor_upwards() {
        let mut refused = stream("refused", 5);
        refused.status = None;
        let all = [
            stream(TABLES_STREAM, 1),
            stream("a", 1),
            stream("b", 3),
            refused,
        ];
        let highest = highest_factor(all.iter());
        let raised = all.each_ref().map(|it| raised_factor(it, highest));
        assert_eq!(raised, [Some(3), None, None, None]);
        assert_eq!(raised_factor(&stream(TABLES_STREAM, 3), 3), None);
        assert_eq!(raised_factor(&stream(TABLES_STREAM, 5), 3), None);
    }
}
