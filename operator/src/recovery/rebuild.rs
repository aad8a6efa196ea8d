//! Updates the `Shard` objects of a stream to match the logs on its volumes: before the stream starts, and when a restore has
//! made the objects stale.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_catalog_kube::{ShardObjects, ShardOrigin};
use anabranch_crds::condition::record;
use anabranch_crds::shard_pool::set_name;
use anabranch_crds::{DataStream, DesiredStream, ShardPool, Time, labels};
use anabranch_domain::catalog::Shard;
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_domain::{PodName, StreamName, StreamUid, Timestamp};
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::Disk;
use kube::ResourceExt as _;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use super::archived::{self, may_lack_archive, missing_parents};
use super::controller::{RecoveryController, VolumeScan};
use super::force_request::{force_command, is_forced};
use super::incarnations::{Incarnation, incarnations};
use super::lineage::{Gap, Lineage, Sources, outdated_children, rebuild};
use super::needs::unknown_need;
use super::unread::{Inventory, NewStream, never_read_text};
use super::volumes::Volumes;
use crate::pools::has_volume;

/// Whether a `DataStream` without a stream UID can start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The stream can start. Its `Shard` objects, if it has any, match the volumes. The value is its creation time, if
    /// that is known.
    Ready(Option<Timestamp>),
    /// The stream has to wait. The text is for the condition.
    Waiting(String),
    /// The stream names another pool, but claims of its own pool are left. The value is their size.
    NeedsOwnPool(String),
    /// The stream cannot start. The text says what to do.
    Refused(String),
}

/// What exists of a stream that has not started.
#[derive(Clone, Copy)]
struct Remains<'a> {
    stream: &'a StreamName,
    objects: &'a ShardObjects,
    volumes: &'a Volumes,
    /// The pods that do not answer, and may have more records.
    silent: &'a BTreeSet<PodName>,
}

/// A setting of the records that the spec of their stream lacks.
struct MissingProtection {
    /// For the condition.
    problem: String,
    /// The fields of the spec that have the setting.
    fields: Value,
}

impl RecoveryController {
    /// Looks for the records of `object` on all volumes, and writes the `Shard` objects that they need. The stream moves to
    /// `pool` after it has adopted them.
    pub async fn prepare(&self, object: &DataStream, pool: &str) -> anyhow::Result<Start> {
        let name = object.name_any();
        let spec = DesiredStream::of(object)?;
        let stream: StreamName = spec.stream_name.parse()?;
        // The adoption reports `Shard` objects that belong to another stream. Objects that the stream owns already are
        // from an interrupted creation.
        let retained = self.context.catalog.recovery().retained_shards(&name)?;
        let is_foreign = retained
            .iter()
            .any(|shard| shard.object != name || shard.stream != stream);
        let objects = self.context.catalog.recovery().shard_objects(object);
        let Some(objects) = objects.filter(|objects| !objects.are_own && !is_foreign) else {
            return Ok(Start::Ready(None));
        };

        let scan = self.scan().await?;
        let no_disks = BTreeMap::new();
        let no_volumes = Volumes::default();
        let disks = scan
            .report
            .as_ref()
            .map_or(&no_disks, |report| &report.disks);
        let holds = |disk: &Disk| disk.streams.contains(stream.as_str());
        let volumes = if disks.values().any(holds) {
            // Read all pods, because any of them may know that a log belongs to a deleted shard.
            let read = || self.read_volumes(disks.keys().cloned().collect());
            scan.volumes.get_or_init(read).await
        } else {
            &no_volumes
        };

        let new = NewStream {
            object: &name,
            stream: stream.as_str(),
            pool,
        };
        let assigned = objects
            .shards
            .iter()
            .flat_map(|shard| &shard.replicas)
            .collect();
        let mut unread = scan
            .inventory
            .unread(new, &assigned, |pod| disks.contains_key(pod));
        let unlisted = disks
            .iter()
            .filter(|(pod, disk)| holds(disk) && !volumes.by_pod.contains_key(*pod));
        unread.silent.extend(unlisted.map(|(pod, _)| pod.clone()));
        if let Some(size) = unread.own_size {
            return Ok(Start::NeedsOwnPool(size));
        }

        if let Some((pool, claims)) = unread.without_pool.first_key_value() {
            return Ok(Start::Refused(format!(
                "the volumes of ShardPool {pool} have records of this stream, but that pool does not exist. Create it, and the \
                 stream takes its records from there. To start empty, delete the claims with all their records: kubectl delete pvc {}",
                claims.join(" ")
            )));
        }

        let remains = Remains {
            stream: &stream,
            objects: &objects,
            volumes,
            silent: &unread.silent,
        };
        let start = self.start_from(object, remains, &scan.inventory).await?;
        let never_read = scan.inventory.never_read(|pod| disks.contains_key(pod));
        if let Some(text) = never_read_text(&never_read)
            && start == Start::Ready(None)
            && self
                .context
                .catalog
                .recovery()
                .retained_shards(&name)?
                .is_empty()
            && !self.warn_of_empty_start(object, text).await?
        {
            return Ok(Start::Waiting("the DataStream is changing".to_owned()));
        }
        Ok(start)
    }

    /// Writes the condition before the stream starts, so that no restart loses it. Returns false if the object has changed.
    async fn warn_of_empty_start(&self, object: &DataStream, text: String) -> anyhow::Result<bool> {
        let status = object.status.as_ref();
        let mut conditions = status
            .map(|status| status.conditions.clone())
            .unwrap_or_default();
        let update = unknown_need(text.clone());
        let generation = object.metadata.generation;
        let now = Time::from_millis(SystemClock.now().as_millis())?;
        record(&mut conditions, update, generation, now);
        let status = json!({ "conditions": conditions, "startedEmpty": true });
        let is_written = self
            .context
            .catalog
            .streams()
            .try_write_status(object, status)
            .await?;
        if is_written {
            self.report(object, "VolumesNotRead", text);
        }
        Ok(is_written)
    }

    /// Decides whether the stream can start from its `remains`, and writes the `Shard` objects for that.
    async fn start_from(
        &self,
        object: &DataStream,
        remains: Remains<'_>,
        inventory: &Inventory,
    ) -> anyhow::Result<Start> {
        let Remains {
            stream,
            objects,
            volumes,
            silent,
        } = remains;
        let spec = DesiredStream::of(object)?;
        let found = volumes.logs_of(stream).next().and_then(|_| {
            let origins = self.context.catalog.recovery().shard_origins();
            Self::incarnation(volumes, &origins, stream, objects.stream_uid)
        });
        let waiting = || {
            let names: Vec<_> = silent.iter().map(PodName::as_str).collect();
            let pods = names.join(", ");
            Start::Waiting(format!(
                "waiting for {pods}: their volumes may have records of this stream"
            ))
        };

        // With objects, a majority of each shard is enough.
        if !silent.is_empty() && (objects.shards.is_empty() || found.is_none()) {
            return Ok(waiting());
        }

        let Some(found) = found else {
            return Ok(Start::Ready(None));
        };
        let refused = |problem: &str| {
            let command = delete_command(&found, &inventory.pools);
            Start::Refused(format!(
                "the volumes have records of this stream, but {problem}. To start empty: {command}"
            ))
        };

        let retention = found.entries().map(|entry| entry.retention_hours).max();
        if let Err(missing) = self.check_protection(object, &spec, retention) {
            let streams = self.context.catalog.streams();
            if streams.complete_spec(object, missing.fields).await? {
                let text = "the DataStream gets the settings of its records";
                return Ok(Start::Waiting(text.to_owned()));
            }
            return Ok(refused(&missing.problem));
        }

        let shards = self
            .with_archived(&objects.shards, found.uid, volumes)
            .await?;
        let lineage = match lineage(object, &shards, &found, volumes, spec.retention_hours) {
            Ok(lineage) => lineage,
            Err(_) if !silent.is_empty() => return Ok(waiting()),
            Err(gap) => return Ok(refused(&advice(gap, object))),
        };
        if !self
            .write_shards(object, objects, stream, found.uid, &lineage)
            .await?
        {
            return Ok(Start::Waiting("the Shard objects are changing".to_owned()));
        }
        Ok(Start::Ready(
            found.entries().map(|entry| entry.stream_created).min(),
        ))
    }

    /// Fails if the adoption would delete records or end their encryption. Even a stated retention may be older than an extension.
    /// `retention_hours` is the retention that the volumes know.
    fn check_protection(
        &self,
        object: &DataStream,
        spec: &DesiredStream,
        retention_hours: Option<u32>,
    ) -> Result<(), MissingProtection> {
        let retained = self
            .context
            .catalog
            .recovery()
            .retained_settings(&object.name_any());
        if let Some(key) = retained.encryption_key
            && spec.encryption_key.is_none()
        {
            return Err(MissingProtection {
                problem: format!("they are encrypted. Set encryption.keyId to {key}"),
                fields: json!({ "encryption": { "keyId": key } }),
            });
        }
        if let Some(hours) = retention_hours.filter(|hours| *hours > spec.retention_hours) {
            return Err(MissingProtection {
                problem: format!(
                    "their retention is {hours}h. Set retention to that, and lower it later"
                ),
                fields: json!({ "retention": format!("{hours}h") }),
            });
        }
        Ok(())
    }

    /// Adds the `Shard` objects that a running stream lacks. If the stream `is_broken`, this also corrects objects when
    /// none is missing. Returns the text for the condition if the volumes do not allow a repair.
    pub(super) async fn repair(
        &self,
        object: &DataStream,
        stream: &StreamName,
        uid: StreamUid,
        volumes: &Volumes,
        origins: &BTreeMap<String, Vec<ShardOrigin>>,
        is_broken: bool,
    ) -> anyhow::Result<Option<String>> {
        let (Some(objects), Some(found)) = (
            self.context.catalog.recovery().shard_objects(object),
            Self::incarnation(volumes, origins, stream, Some(uid)),
        ) else {
            return Ok(None);
        };

        let known: HashSet<_> = objects.shards.iter().map(|shard| shard.uid).collect();
        let outdated = |shards: &[Shard]| outdated_children(shards, &found.logs).len();
        let outdated_before = outdated(&objects.shards);
        let is_known = found.logs.iter().all(|log| known.contains(&log.uid));
        let is_current = !is_broken && is_known && outdated_before == 0;
        let retention = DesiredStream::of(object)?.retention_hours;
        let horizon = trim_horizon(SystemClock.now(), retention);
        if is_current
            && !may_lack_archive(&objects.shards, &found.logs)
            && missing_parents(objects.shards.iter(), horizon).is_empty()
        {
            return Ok(None);
        }

        let shards = self.with_archived(&objects.shards, uid, volumes).await?;
        let lacks_archives = archived::count(&shards) > archived::count(&objects.shards);
        if is_current && !lacks_archives {
            return Ok(None);
        }

        let lineage = match lineage(object, &shards, &found, volumes, retention) {
            Ok(lineage) => lineage,
            Err(gap) => {
                let advice = advice(gap, object);
                return Ok(Some(format!(
                    "the Shard objects are older than the volumes, and {advice}"
                )));
            }
        };
        let is_needed = is_broken
            || lacks_archives
            || outdated(&lineage.shards) < outdated_before
            || lineage
                .shards
                .iter()
                .any(|shard| !known.contains(&shard.uid));
        if is_needed
            && self
                .write_shards(object, &objects, stream, uid, &lineage)
                .await?
        {
            let shards: BTreeSet<_> = lineage.shards.iter().map(|shard| shard.uid).collect();
            let created = object
                .status
                .as_ref()
                .and_then(|status| status.stream_creation_timestamp)
                .map(|time| Timestamp::from_millis(time.as_millis()));
            self.context
                .catalog
                .recovery()
                .adopt(&object.name_any(), &shards, created)
                .await?;
        }
        Ok(None)
    }

    /// The logs of the stream `uid`, or else of the last stream with this name.
    fn incarnation<'a>(
        volumes: &'a Volumes,
        origins: &BTreeMap<String, Vec<ShardOrigin>>,
        stream: &'a StreamName,
        uid: Option<StreamUid>,
    ) -> Option<Incarnation<'a>> {
        volumes.logs_of(stream).next()?;
        let origins = origins.get(stream.as_str()).map_or(&[][..], Vec::as_slice);
        let all = incarnations(volumes.logs_of(stream), origins);
        all.into_iter()
            .rfind(|found| uid.map_or_else(|| found.was_used(), |uid| found.uid == uid))
    }

    /// Writes the `Shard` objects of `lineage`, and reports the difference in an event. Returns whether they were
    /// written.
    async fn write_shards(
        &self,
        object: &DataStream,
        before: &ShardObjects,
        stream: &StreamName,
        uid: StreamUid,
        lineage: &Lineage,
    ) -> anyhow::Result<bool> {
        let is_written = self
            .context
            .catalog
            .recovery()
            .recover_shards(object, before, stream, uid, &lineage.shards)
            .await?;
        if !is_written {
            return Ok(false);
        }

        let closed = |shards: &[Shard]| {
            shards
                .iter()
                .filter(|shard| shard.status.is_closed())
                .count()
        };
        let all = lineage.shards.len();
        let closed_now = closed(&lineage.shards);
        if (all, closed_now) == (before.shards.len(), closed(&before.shards)) {
            return Ok(true);
        }

        let mut text = format!(
            "the volumes have {all} shards, of which {closed_now} are closed. The Shard objects had {} and {}",
            before.shards.len(),
            closed(&before.shards)
        );
        if let Some(first) = lineage.estimated.first() {
            let count = lineage.estimated.len();
            text = format!(
                "{text}. No volume has the exact creation time of {count} child shards, from {first} on. If their sequence \
                 numbers differ from before, stored positions in them are rejected"
            );
        }
        self.report(object, "RecoveredFromVolumes", text);
        Ok(true)
    }

    /// Reads the claims and the disks, once for each reconcile.
    async fn scan(&self) -> anyhow::Result<Arc<VolumeScan>> {
        let mut known = self.scan.lock().await;
        if let Some(scan) = &*known {
            return Ok(Arc::clone(scan));
        }
        let inventory = self.inventory().await?;
        let report = if inventory.claims.iter().any(has_volume) {
            Some(self.context.disks.refresh().await)
        } else {
            None
        };
        let scan = Arc::new(VolumeScan {
            inventory,
            report,
            volumes: OnceCell::new(),
        });
        Ok(Arc::clone(known.insert(scan)))
    }
}

/// Rebuilds the shards of `found`, with what the annotations of `object` supply and accept.
fn lineage(
    object: &DataStream,
    objects: &[Shard],
    found: &Incarnation<'_>,
    volumes: &Volumes,
    retention_hours: u32,
) -> Result<Lineage, Gap> {
    let given = object
        .annotations()
        .get(labels::SEQUENCE_NUMBERS)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim);
    let numbers = given
        .clone()
        .filter_map(|text| text.parse::<ClientSequenceNumber>().ok()?.number());
    rebuild(Sources {
        numbers: &numbers.collect::<Vec<_>>(),
        accepts_estimates: given.into_iter().any(|word| word == labels::ESTIMATE),
        objects,
        logs: &found.logs,
        deleted: &volumes.deleted,
        horizon: trim_horizon(SystemClock.now(), retention_hours),
        accepts_minority: is_forced(object),
    })
}

/// Describes `gap`, and what the user can do about it.
fn advice(gap: Gap, object: &DataStream) -> String {
    let advice = format!("{gap}. Restore the other volumes, and let the pool have a pod for each");
    match gap {
        Gap::Minority(_) => format!(
            "{advice}, or continue without them: {}",
            force_command(object)
        ),
        Gap::UnknownTime(id, _) => format!(
            "{gap}. Restore the Shard objects with a later status, or add a sequence number of {id}, such as a checkpoint, to the list in the \
             annotation {}. With the word {} in that list, records may get other numbers",
            labels::SEQUENCE_NUMBERS,
            labels::ESTIMATE
        ),
        _ => advice,
    }
}

/// The command that deletes the logs of `found` in each of the `pools` that has some.
pub(super) fn delete_command(found: &Incarnation<'_>, pools: &[ShardPool]) -> String {
    let sets: HashSet<_> = found
        .logs
        .iter()
        .map(|log| log.holder.pod.stateful_set())
        .collect();
    let pools: Vec<_> = pools
        .iter()
        .map(ShardPool::name_any)
        .filter(|pool| sets.contains(set_name(pool).as_str()))
        .collect();
    format!(
        "kubectl annotate shardpool {} {}={}",
        pools.join(" "),
        labels::DELETE_LOGS,
        found.uid
    )
}
