//! What the admin port of a process with a store reports: its readiness, its liveness and the metrics of its disk.

use std::sync::Arc;

use anabranch_process::Admin;
use anabranch_store::Store;
use prometheus::Registry;
use tracing::warn;

use super::Shards;

/// The readiness probe and the metrics.
pub(crate) fn admin(shards: &Shards, registry: Registry) -> Admin {
    let probed = Arc::clone(&shards.store);
    let store = Arc::clone(&shards.store);
    let logs = Arc::clone(&shards.registry);
    let metrics = shards.store_metrics.clone();
    Admin {
        registry,
        readiness: Arc::new(move || readiness(&*probed)),
        before_scrape: Arc::new(move || {
            let damage = logs.damage().counts();
            metrics.set_damage(damage.found, damage.replaced);
            let sent = logs.follower_throttle().take_sent_bytes();
            metrics.catch_up_bytes.inc_by(sent);
            metrics.set_regrouping(store.regrouping());
            match store.usage() {
                Ok(usage) => metrics.set_usage(&usage),
                Err(failed) => warn!(%failed, "cannot read the disk usage"),
            }
        }),
    }
}

/// A disk that is low on space stays ready, because consumers must still reach its records.
fn readiness(store: &dyn Store) -> Result<(), String> {
    match (store.unwritable(), store.usage()) {
        (Some(why), _) => Err(format!("cannot write to the store: {}", why.error)),
        (None, Err(failed)) => Err(format!("cannot read the store: {failed}")),
        (None, Ok(_)) => Ok(()),
    }
}

/// The liveness probe. It fails if the store cannot write, and a new process could.
pub(crate) fn liveness(
    shards: &Shards,
) -> impl Fn() -> Result<(), String> + Clone + Send + Sync + use<> {
    let store = Arc::clone(&shards.store);
    move || match store.unwritable() {
        Some(why) if why.needs_restart => Err(format!("cannot write to the store: {}", why.error)),
        _ => Ok(()),
    }
}
