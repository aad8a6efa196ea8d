//! Runs one watch of the Kubernetes API: renews it, retries it and reports its health. Every watch starts here.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use kube::Resource;
use kube::client::Body;
use kube::core::NamespaceResourceScope;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::utils::{Backoff, ResetTimerBackoff};
use kube::runtime::watcher::{self, Config, watcher};
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use crate::deadline::watch_duration;
use crate::watch_health::WatchHealth;

/// The API server ends a watch after this time, so a longer silence shows a dead connection. Shortly before, it sends a bookmark, from
/// which the next watch continues without a list.
const WATCH_SECONDS: u32 = 30;
/// A watch that has recovered may have no event to send.
const RECOVERY_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Backoff of a failed watch. The maximum is short, because the snapshot is outdated until the watch works again.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(4);
/// After a watch has worked for this long, the backoff starts again at its minimum.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(30);

/// Whether the API server has dropped the events since the last list (410 Gone). The watcher lists again. This is not a
/// failure of the API server, so it does not increase the backoff.
fn is_outdated<T>(next: &Result<watcher::Event<T>, watcher::Error>) -> bool {
    matches!(next, Err(watcher::Error::WatchError(status)) if status.code == 410)
}

fn retry_backoff() -> impl Backoff {
    let delays = anabranch_domain::Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
    ResetTimerBackoff::new(WatchBackoff(delays), BACKOFF_RESET_AFTER)
}

/// Adapts the backoff of the domain to the trait that `kube` requires.
struct WatchBackoff(anabranch_domain::Backoff);

impl Iterator for WatchBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(self.0.next_delay())
    }
}

impl Backoff for WatchBackoff {
    fn reset(&mut self) {
        self.0.reset();
    }
}

/// A kind whose objects belong to namespaces.
pub trait Watchable:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Send
    + 'static
{
}

impl<T> Watchable for T where
    T: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + 'static
{
}

/// An endless stream of watch events, with retries. `health` logs the failures.
pub(crate) fn watch_events<T: Watchable>(
    api: kube::Api<T>,
    mut filter: Config,
    health: Arc<WatchHealth>,
) -> impl Stream<Item = Result<watcher::Event<T>, watcher::Error>> {
    filter.timeout.get_or_insert(WATCH_SECONDS);
    let events = watcher(reporting_to(Arc::clone(&health), api), filter).filter_map(|next| async {
        if is_outdated(&next) {
            sleep(RETRY_DELAY_MIN).await;
            return None;
        }
        Some(next)
    });
    let retried = events.backoff(retry_backoff()).boxed();
    unfold((retried, health), |(mut events, health)| async {
        let next = loop {
            health.end_outage_if_caught_up();
            if health.failing_for().is_none() {
                break events.next().await?;
            }
            if let Ok(next) = timeout(RECOVERY_POLL_INTERVAL, events.next()).await {
                break next?;
            }
        };
        match &next {
            Err(failure) => health.note_failure(failure),
            Ok(watcher::Event::Init) => health.note_listing(),
            Ok(_) => {}
        }
        Some((next, (events, health)))
    })
}

/// Tells `health` when the API server accepts a watch. The watcher of `kube` has no event for that.
fn reporting_to<T: Watchable>(health: Arc<WatchHealth>, api: kube::Api<T>) -> kube::Api<T> {
    let namespace = api.namespace().map(str::to_owned);
    let client = api.into_client();
    let default_namespace = client.default_namespace().to_owned();
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let client = client.clone();
        let health = Arc::clone(&health);
        async move {
            let is_watch = watch_duration(request.uri()).is_some();
            client.send(request).await.inspect(|response| {
                if is_watch && response.status().is_success() {
                    health.note_accepted();
                }
            })
        }
    });
    let reporting = kube::Client::new(service, default_namespace);
    match namespace {
        Some(namespace) => kube::Api::namespaced(reporting, &namespace),
        None => kube::Api::all(reporting),
    }
}

/// Watches the objects that `filter` selects until the future is dropped. Calls `emit` with the complete map after each
/// change, and the first time after the initial list. `read` extracts the value of an object. `what` names the objects
/// in logs.
pub async fn follow_all<T: Watchable, V>(
    api: kube::Api<T>,
    filter: Config,
    what: &'static str,
    key: impl Fn(&T) -> String,
    read: impl Fn(&T) -> V,
    emit: impl Fn(&BTreeMap<String, V>),
) {
    follow_with_health(api, filter, WatchHealth::new(what), key, read, emit).await;
}

/// [`follow_all`] for a caller that must know whether this watch works.
pub(crate) async fn follow_with_health<T: Watchable, V>(
    api: kube::Api<T>,
    filter: Config,
    health: Arc<WatchHealth>,
    key: impl Fn(&T) -> String,
    read: impl Fn(&T) -> V,
    emit: impl Fn(&BTreeMap<String, V>),
) {
    let mut events = pin!(watch_events(api, filter, health));
    let mut all = BTreeMap::new();
    let mut listing = BTreeMap::new();
    while let Some(next) = events.next().await {
        match next {
            Ok(watcher::Event::Init) => {
                listing.clear();
                continue;
            }
            Ok(watcher::Event::InitApply(object)) => {
                listing.insert(key(&object), read(&object));
                continue;
            }
            Ok(watcher::Event::InitDone) => all = std::mem::take(&mut listing),
            Ok(watcher::Event::Apply(object)) => {
                all.insert(key(&object), read(&object));
            }
            Ok(watcher::Event::Delete(object)) => {
                all.remove(&key(&object));
            }
            Err(_) => continue,
        }
        emit(&all);
    }
}
