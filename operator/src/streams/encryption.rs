//! Records in `status.recentUses` when `spec.encryption` is added or removed, as the encryption operations of the Kinesis API do.
//! This tells a restore that records may need encryption keys.

use anabranch_crds::{DataStream, Time};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

/// AWS allows this many starts and stops of encryption in a day.
const USES_MAX: usize = 25;

/// Does nothing if the object has changed since it was read. The next reconcile sees it again.
pub(super) async fn note_encryption(
    api: &kube::Api<DataStream>,
    object: &DataStream,
) -> kube::Result<()> {
    let status = object
        .status
        .as_ref()
        .filter(|status| status.stream_uid.is_some());
    let Some(uses) = status.map(|status| &status.recent_uses) else {
        return Ok(());
    };

    let starts = &uses.encryption_starts;
    let stops = &uses.encryption_stops;
    let now = SystemClock.now().as_millis();
    let Some(patch) = missing_use(object.spec.encryption.is_some(), starts, stops, now) else {
        return Ok(());
    };

    let body = Patch::Merge(json!({
        "metadata": { "resourceVersion": object.resource_version() },
        "status": { "recentUses": patch },
    }));
    let name = object.name_any();
    let params = PatchParams::default();
    match api.patch_status(&name, &params, &body).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        patched => patched.map(drop),
    }
}

/// The patch for `status.recentUses` if the latest start or stop of encryption is not recorded yet.
fn missing_use(
    is_encrypted: bool,
    starts: &[Time],
    stops: &[Time],
    now_millis: u64,
) -> Option<Value> {
    let last_start = starts.iter().max();
    let last_stop = stops.iter().max();
    let is_recorded_as_encrypted = last_start > last_stop;
    let (name, uses) = match (is_encrypted, is_recorded_as_encrypted) {
        (true, false) => ("encryptionStarts", starts),
        (false, true) => ("encryptionStops", stops),
        _ => return None,
    };
    // The last entry may come from a clock that is ahead, and the new entry must be later.
    let earliest = last_start
        .max(last_stop)
        .map_or(0, |last| last.as_millis() + 1);
    let mut uses = uses[uses.len().saturating_sub(USES_MAX - 1)..].to_vec();
    uses.push(Time::from_millis(now_millis.max(earliest)).ok()?);
    Some(json!({ name: uses }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_the_spec_is_noted_once_and_after_the_last_one() {
        let [early, late, next] = [1, 8, 9].map(|it| Time::from_millis(it).expect("a time"));
        let start = json!({ "encryptionStarts": [late] });
        assert_eq!(missing_use(false, &[], &[], 8), None);
        assert_eq!(missing_use(true, &[], &[], 8), Some(start));
        assert_eq!(missing_use(true, &[late], &[early], 8), None);
        let stop = json!({ "encryptionStops": [early, next] });
        assert_eq!(missing_use(false, &[late], &[early], 2), Some(stop));
        assert_eq!(missing_use(false, &[late], &[early, next], 2), None);
    }
}
