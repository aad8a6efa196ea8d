//! `StorePositions`: keeps the report of a mirror's source, and lets the consumers that the source has taken stand by here.
//!
//! A consumer that stands by follows its position at the source. So it raises no alert about a lag, and its records do not count
//! as expired. It only passes records that it has processed at the source, so following is harmless even while it runs here too.

use std::sync::Arc;

use anabranch_consumers::SiteConsumers;
use anabranch_domain::catalog::Stream;
use anabranch_domain::copy_mark::OriginId;
use anabranch_pipe_api::failover::{
    CarriedPositions, ConsumerPosition, PositionKind, Role, SOURCE_CONSUMERS, StorePositionsInput,
};
use anabranch_pipe_api::pipe_state::{LEASES, PipeLease};
use anabranch_queues::Direction;
use anabranch_wire::ApiError;
use anabranch_wire::versioned_json::decode;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::moves::{self, Destination, LocalApplication};
use super::plan::standby_role;
use super::positions::{consumers_of, measured};
use crate::own_operations::{entries, find_stream};
use crate::request::errors::invalid_argument;
use crate::services::Services;

/// A consumer that stands by is moved when it is this much behind its position at the source.
const FOLLOW_AFTER_MILLIS: i64 = 60_000;

pub(in crate::own_operations) async fn store_positions(
    services: &Services,
    input: StorePositionsInput,
) -> Result<Value, ApiError> {
    let snapshot = services.snapshot();
    let stream = find_stream(&snapshot, &input.target_name)?;
    let Some(carried) = store(services, input).await? else {
        return Ok(json!({}));
    };

    let own_id = OriginId::of(stream).to_number();
    let is_taken = |it: &&ConsumerPosition| standby_role(None, it.role, own_id).is_some();
    let taken: Vec<_> = carried.report.consumers.iter().filter(is_taken).collect();
    if taken.is_empty() {
        return Ok(json!({}));
    }
    let site = measured(services).await?;
    for local in consumers_of(services, &site, stream).await {
        let Some(source) = taken.iter().find(|it| it.is(&local)) else {
            continue;
        };
        let standby = Standby {
            services,
            site: &site,
            stream,
            local: &local,
        };
        if let Err(error) = standby.follow(source, carried.start_of(source)).await {
            warn!(stream = %stream.name, consumer = local.name, %error, "consumer does not follow the other site, retrying");
        }
    }
    Ok(json!({}))
}

/// Returns the new entry. `None` if another worker has taken the mirror meanwhile.
async fn store(
    services: &Services,
    input: StorePositionsInput,
) -> Result<Option<CarriedPositions>, ApiError> {
    let mirror = &input.mirror_name;
    let seen = entries::read(services, mirror, &[LEASES, SOURCE_CONSUMERS]).await?;
    let lease_key = format!("{LEASES}{mirror}");
    let lease: Option<PipeLease> =
        (seen.get(&lease_key)).and_then(|it| decode(&lease_key, it).ok());
    let lease = lease.ok_or_else(|| invalid_argument(format!("No mirror {mirror} runs.")))?;

    let key = format!("{SOURCE_CONSUMERS}{mirror}");
    let before = seen.get(&key).and_then(|it| decode(&key, it).ok());
    let carried = CarriedPositions::after(before, lease.generation, input.asked_at, input.report);
    let is_stored = entries::replace(services, seen, &key, json!(carried)).await?;
    Ok(is_stored.then_some(carried))
}

/// A consumer here that the source has taken.
struct Standby<'a> {
    services: &'a Services,
    site: &'a SiteConsumers,
    stream: &'a Arc<Stream>,
    local: &'a ConsumerPosition,
}

impl Standby<'_> {
    async fn follow(&self, source: &ConsumerPosition, start: i64) -> Result<(), ApiError> {
        let local = self.local;
        let own_id = OriginId::of(self.stream).to_number();
        let Some(role) = standby_role(local.role, source.role, own_id) else {
            return Ok(());
        };
        let is_new = local.role != Some(role);
        let position = local.processed_until;
        let is_behind = position.is_some_and(|time| time < start - FOLLOW_AFTER_MILLIS);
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
            self.advance(Destination::new(self.stream, start)).await?;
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
