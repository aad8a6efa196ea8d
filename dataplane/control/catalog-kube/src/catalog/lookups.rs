//! Asks the API server for a stream that the snapshot cannot serve.
//!
//! A client can learn that a stream is ready before this process does: from `kubectl wait`, or from another gateway. Only the
//! API server can tell such a stream from one that does not exist.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_crds::data_stream::StreamPhase;
use anabranch_crds::{DataStream, DesiredStream};
use anabranch_domain::StreamName;
use kube::api::ListParams;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;

use crate::known_names::KnownNames;
use crate::shared::Shared;
use crate::writes::Names as _;

/// Shorter than the timeout of every SDK.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// Bounds the wait for the lookups of others, so that a caller who gets its turn has time for its own. In a flood of wrong
/// names, a missing stream is thus "unavailable". Clients retry that, whereas a wrong "not found" makes a producer drop records.
const TURN_WAIT_MAX: Duration = Duration::from_secs(2);
/// Bounds the load that clients with a wrong name put on the API server.
const INTERVAL_MIN: Duration = Duration::from_millis(25);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Missing,
    Creating,
    Serving,
}

struct Lookup {
    began: Instant,
    /// `None` if the lookup has failed.
    stage: Option<Stage>,
}

/// The lookups of the last [`WAIT_MAX`]. The lock lets one run at a time.
#[derive(Default)]
pub(super) struct Lookups(Mutex<BTreeMap<StreamName, Lookup>>);

impl Lookups {
    /// See [`anabranch_catalog::Catalog::catch_up`].
    pub(super) async fn catch_up(&self, shared: &Shared, stream: &StreamName) -> bool {
        let confirmed = async {
            let Some(stored) = self.stored_stage(shared, stream).await else {
                return false;
            };
            until_known(shared, stream, stored).await;
            true
        };
        tokio::select! {
            outcome = timeout(WAIT_MAX, confirmed) => outcome.unwrap_or(false),
            () = until_known(shared, stream, Stage::Serving) => true,
        }
    }

    /// Concurrent callers share a lookup that begins after their calls.
    async fn stored_stage(&self, shared: &Shared, stream: &StreamName) -> Option<Stage> {
        let asked_at = Instant::now();
        let mut recent = timeout(TURN_WAIT_MAX, self.0.lock()).await.ok()?;
        if let Some(lookup) = recent.get(stream).filter(|it| it.began > asked_at) {
            return lookup.stage;
        }
        recent.retain(|_, lookup| lookup.began.elapsed() < WAIT_MAX);
        if let Some(last) = recent.values().map(|it| it.began).max() {
            sleep_until(last + INTERVAL_MIN).await;
        }
        let began = Instant::now();
        let stage = read_stage(shared, stream)
            .await
            .inspect_err(|failure| debug!(%stream, %failure, "lookup of stream failed"))
            .ok();
        recent.insert(stream.clone(), Lookup { began, stage });
        stage
    }
}

async fn until_known(shared: &Shared, stream: &StreamName, wanted: Stage) {
    let known = || match shared.newest.load().streams.get(stream) {
        Some(found) if found.is_serving() => Stage::Serving,
        Some(_) => Stage::Creating,
        None => Stage::Missing,
    };
    let mut versions = shared.version.subscribe();
    // The wait cannot fail, because `shared` has the sender.
    let _ = versions.wait_for(|_| known() >= wanted).await;
}

async fn read_stage(shared: &Shared, stream: &StreamName) -> kube::Result<Stage> {
    let api = shared.api.guarded::<DataStream>();
    let likely_name = KnownNames::of(&shared.view(), &shared.config).stream(stream);
    let likely = api.get_opt(&likely_name).await?.and_then(|it| it.0.ok());
    if let Some(stage) = likely.and_then(|object| stage_of(&object, stream)) {
        return Ok(stage);
    }

    let named = ListParams::default().fields(&format!("spec.streamName={stream}"));
    let others = match api.list(&named).await {
        Ok(list) => list.items,
        // Kubernetes 1.30 cannot select by this field.
        Err(kube::Error::Api(status)) if status.code == 400 => Vec::new(),
        Err(failure) => return Err(failure),
    };
    let stages = others
        .iter()
        .filter_map(|other| stage_of(other.0.as_ref().ok()?, stream));
    Ok(stages.max().unwrap_or(Stage::Missing))
}

/// `None` if no snapshot will serve `stream` from this object.
fn stage_of(object: &DataStream, stream: &StreamName) -> Option<Stage> {
    let spec = DesiredStream::of(object).ok()?;
    if spec.stream_name != stream.as_str() || object.metadata.deletion_timestamp.is_some() {
        return None;
    }
    Some(match &object.status {
        Some(status) if status.phase != StreamPhase::Creating => Stage::Serving,
        _ => Stage::Creating,
    })
}
