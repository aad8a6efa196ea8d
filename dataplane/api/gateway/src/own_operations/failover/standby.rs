//! `StorePositions`: keeps the report of a mirror's source, and lets the consumers that the source has taken stand by here.
//!
//! A consumer that stands by follows its position at the source. So it raises no alert about a lag, and its records do not count
//! as expired. It only passes records that it has processed at the source, so following is harmless even while it runs here too.

use std::sync::Arc;

use anabranch_consumers::SiteConsumers;
use anabranch_domain::catalog::Stream;
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::{
    CarriedConsumer, CarriedPositions, ConsumerPosition, LocalTime, PositionKind, Role,
    SOURCE_CONSUMERS, StorePositionsInput, rules,
};
use anabranch_pipe_api::pipe_state::{HEALTH, LEASES, MirrorProgress, PipeEntries, PipeLease};
use anabranch_queues::Direction;
use anabranch_wire::ApiError;
use anabranch_wire::versioned_json::decode;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::moves::{self, Destination, LocalApplication};
use super::originals::{OriginalSearch, progress_of};
use super::positions::{consumers_of, local, measured};
use crate::own_operations::{entries, find_stream};
use crate::request::errors::invalid_argument;
use crate::services::Services;

pub(in crate::own_operations) async fn store_positions(
    services: &Services,
    input: StorePositionsInput,
) -> Result<Value, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.target_name)?;
    let mirror = &input.mirror_name;
    let mut seen = entries::read(services, mirror, &[HEALTH, LEASES, SOURCE_CONSUMERS]).await?;
    let progress = progress_of(&seen, mirror, stream).unwrap_or_default();
    // The health changes all the time, so it must not be a condition of the write.
    seen.remove(&format!("{HEALTH}{mirror}"));
    let Some(carried) = store(services, seen, &progress, input).await? else {
        return Ok(json!({}));
    };

    let own_id = OriginId::of(stream).to_number();
    let taken: Vec<_> = carried.taken_from(own_id).collect();
    if taken.is_empty() {
        return Ok(json!({}));
    }
    let site = measured(services).await?;
    let twins = consumers_of(services, &site, stream).await;
    for (source, role) in &taken {
        let ConsumerPosition { kind, name, .. } = &source.position;
        // A pipe that is applied later must not deliver until the next report.
        let is_missing_pipe = *kind == PositionKind::Pipe && site.health(name).is_none();
        let missing = is_missing_pipe.then(|| ConsumerPosition {
            role: site.role(*kind, stream.name.as_str(), name),
            ..ConsumerPosition::new(*kind, name)
        });
        let twin = twins.iter().find(|it| it.is(*kind, name));
        let Some(local) = twin.or(missing.as_ref()) else {
            continue;
        };
        let standby = Standby {
            services,
            site: &site,
            stream,
            local,
            originals: OriginalSearch::new(services, stream, &progress),
        };
        if let Err(error) = standby.follow(source, *role).await {
            warn!(stream = %stream.name, consumer = name, %error, "consumer does not follow the other site, retrying");
        }
    }
    Ok(json!({}))
}

/// Returns the new entry. `None` if another worker has taken the mirror meanwhile.
async fn store(
    services: &Services,
    seen: PipeEntries,
    progress: &MirrorProgress,
    input: StorePositionsInput,
) -> Result<Option<CarriedPositions>, ApiError> {
    let mirror = &input.mirror_name;
    let lease_key = format!("{LEASES}{mirror}");
    let lease: Option<PipeLease> =
        (seen.get(&lease_key)).and_then(|it| decode(&lease_key, it).ok());
    let lease = lease.ok_or_else(|| invalid_argument(format!("No mirror {mirror} runs.")))?;

    let key = format!("{SOURCE_CONSUMERS}{mirror}");
    let before = CarriedPositions::stored(&seen, mirror);
    let is_current = progress.generation == lease.generation
        && progress.source_origin_id == Some(input.report.origin_id);
    let mut carried =
        CarriedPositions::after(before, lease.generation, input.asked_at, input.report);
    if let Some(until) = progress.copied_until.filter(|_| is_current) {
        carried.note_copied(LocalTime(until), local(services.now()));
    }
    let is_stored = entries::replace(services, seen, &key, json!(carried)).await?;
    Ok(is_stored.then_some(carried))
}

/// A consumer here that the source has taken.
struct Standby<'a> {
    services: &'a Services,
    site: &'a SiteConsumers,
    stream: &'a Arc<Stream>,
    local: &'a ConsumerPosition,
    originals: OriginalSearch<'a>,
}

impl Standby<'_> {
    async fn follow(&self, source: &CarriedConsumer, taken: Role) -> Result<(), ApiError> {
        let now = local(self.services.now());
        let local = self.local;
        let Some(mut role) = Role::standby(local.role, taken, now) else {
            return Ok(());
        };
        let is_new = local.role != Some(role);
        let mut source = source.clone();
        // The search is too costly for each report.
        if rules::follows(&source, local) {
            source = self.originals.limit(source, Some(local)).await;
        }
        let is_behind = rules::follows(&source, local);
        if is_behind {
            role.placed_at = Some(now);
        }
        if !is_new && !is_behind {
            return Ok(());
        }

        // The measurement may be from before a failover to this site, so the write also confirms a role that does not change.
        let key = Role::key(local.kind, self.stream.name.as_str(), &local.name);
        let stored = self.site.entries.get(&key).cloned().unwrap_or_default();
        let seen = [(key.clone(), stored)].into();
        if !entries::replace(self.services, seen, &key, json!(role)).await? {
            return Ok(());
        }
        if is_new {
            info!(stream = %self.stream.name, consumer = local.name, "consumer stands by, because the other site has taken it");
        }
        if is_behind {
            self.advance(Destination::new(self.stream, source.start))
                .await?;
        }
        Ok(())
    }

    async fn advance(&self, to: Destination<'_>) -> Result<(), ApiError> {
        let services = self.services;
        let name = &self.local.name;
        match self.local.kind {
            PositionKind::Application => {
                let snapshot = services.snapshot();
                match moves::find_application(&snapshot, &self.site.leases, self.stream, name) {
                    LocalApplication::Found(application) => {
                        moves::move_application(services, &application, to).await
                    }
                    LocalApplication::Missing | LocalApplication::ReadsOthers => Ok(()),
                }
            }
            PositionKind::Pipe => moves::move_pipe(services, name, to).await,
            PositionKind::Queue => match moves::find_queue(self.stream, name) {
                Some(queue) => moves::move_queue(services, queue, to, Direction::Forward).await,
                None => Ok(()),
            },
        }
    }
}
