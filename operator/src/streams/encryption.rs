//! Notes in `status.recentUses` when `spec.encryption` is added or removed, as the actions of the API do. That tells a restore
//! that records may need keys.

use anabranch_crds::{DataStream, Time};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

/// The daily quota of AWS.
const USES_MAX: usize = 25;

/// Does nothing if the object has changed since it was read. The next reconcile sees it again.
pub(super) async fn note_encryption(
    api: &kube::Api<DataStream>,
    object: &DataStream,
) -> kube::Result<()> {
    let status = object.status.as_ref().filter(|it| it.stream_uid.is_some());
    let Some(uses) = status.map(|it| &it.recent_uses) else {
        return Ok(());
    };
    let starts = &uses.encryption_starts;
    let stops = &uses.encryption_stops;
    let now = SystemClock.now().as_millis();
    let Some(uses) = missing_use(object.spec.encryption.is_some(), starts, stops, now) else {
        return Ok(());
    };
    let body = Patch::Merge(json!({
        "metadata": { "resourceVersion": object.resource_version() },
        "status": { "recentUses": uses },
    }));
    let name = object.name_any();
    let params = PatchParams::default();
    match api.patch_status(&name, &params, &body).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        patched => patched.map(drop),
    }
}

/// The list that lacks the last change, with it.
fn missing_use(
    is_encrypted: bool,
    starts: &[Time],
    stops: &[Time],
    now_millis: u64,
) -> Option<Value> {
    let start = starts.iter().max();
    let stop = stops.iter().max();
    let (name, uses) = match (is_encrypted, start > stop) {
        (true, false) => ("encryptionStarts", starts),
        (false, true) => ("encryptionStops", stops),
        _ => return None,
    };
    // Another clock may have given the last time.
    let after = start.max(stop).map_or(0, |it| it.as_millis() + 1);
    let mut uses = uses[uses.len().saturating_sub(USES_MAX - 1)..].to_vec();
    uses.push(Time::from_millis(now_millis.max(after)).ok()?);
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
