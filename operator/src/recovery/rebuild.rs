//! Brings the `Shard` objects of a stream up to date with its volumes: before the stream starts, and when a restore has
//! left them behind.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_catalog_kube::ShardObjects;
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
use serde_json::json;
use tokio::sync::OnceCell;

use super::archived::{self, may_lack_archive, missing_parents};
use super::forced::{force_command, is_forced};
use super::incarnations::{Incarnation, incarnations};
use super::lineage::{Gap, Lineage, Sources, outdated_children, rebuild};
use super::needs::unknown_need;
use super::observe::Volumes;
use super::reconcile::RecoveryController;
use super::unread::{Inventory, NewStream, never_read_text};
use crate::disks::DiskReport;
use crate::pools::has_volume;

/// Whether a `DataStream` without a stream UID can start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// Its `Shard` objects, if it has any, are those of the volumes. With the creation time of the stream, if known.
    Ready(Option<Timestamp>),
    /// With the text for the condition.
    Waiting(String),
    /// The stream names a pool, and claims of its own pool are left. With their size.
    NeedsOwnPool(String),
    /// With a text that says what to do.
    Refused(String),
}

/// The volumes of the namespace, read once for all new streams.
#[derive(Debug)]
pub(super) struct Survey {
    inventory: Arc<Inventory>,
    report: Option<Arc<DiskReport>>,
    /// The logs, once a disk has the name of a new stream.
    volumes: OnceCell<Volumes>,
}

impl RecoveryController {
    /// Looks for the records of `object` on all volumes, and writes the `Shard` objects that they need. The stream moves to
    /// `pool` after it has adopted them.
    pub async fn prepare(&self, object: &DataStream, pool: &str) -> anyhow::Result<Start> {
        let name = object.name_any();
        let spec = DesiredStream::of(object)?;
        let stream: StreamName = spec.stream_name.parse()?;
        // The adoption reports objects of another stream. Own ones are from an interrupted creation.
        let retained = self.catalog.retained_shards(&name)?;
        let is_foreign = retained
            .iter()
            .any(|it| it.object != name || it.stream != stream);
        let objects = self.catalog.shard_objects(object);
        let Some(objects) = objects.filter(|it| !it.are_own && !is_foreign) else {
            return Ok(Start::Ready(None));
        };
        let survey = self.survey().await?;
        let no_disks = BTreeMap::new();
        let no_volumes = Volumes::default();
        let disks = survey.report.as_ref().map_or(&no_disks, |it| &it.disks);
        let holds = |disk: &Disk| disk.streams.contains(stream.as_str());
        let volumes = if disks.values().any(holds) {
            // Any of them may know that a log is that of a deleted shard.
            let read = || self.read_volumes(disks.keys().cloned().collect());
            survey.volumes.get_or_init(read).await
        } else {
            &no_volumes
        };
        let new = NewStream {
            object: &name,
            stream: stream.as_str(),
            pool,
        };
        let assigned = objects.shards.iter().flat_map(|it| &it.replicas).collect();
        let mut unread = survey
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
        let found = (&stream, &objects, volumes);
        let start = self.start_from(object, found, &unread.silent, &survey.inventory);
        let start = start.await?;
        let never_read = survey.inventory.never_read(|pod| disks.contains_key(pod));
        if let Some(text) = never_read_text(&never_read)
            && start == Start::Ready(None)
            && self.catalog.retained_shards(&name)?.is_empty()
            && !self.warn_of_empty_start(object, text).await?
        {
            return Ok(Start::Waiting("the DataStream is changing".to_owned()));
        }
        Ok(start)
    }

    /// Writes the condition before the stream starts, so that no restart loses it. Returns false if the object has changed.
    async fn warn_of_empty_start(&self, object: &DataStream, text: String) -> anyhow::Result<bool> {
        let status = object.status.as_ref();
        let mut conditions = status.map(|it| it.conditions.clone()).unwrap_or_default();
        let update = unknown_need(text.clone());
        let generation = object.metadata.generation;
        let now = Time::from_millis(SystemClock.now().as_millis())?;
        record(&mut conditions, update, generation, now);
        let status = json!({ "conditions": conditions, "startedEmpty": true });
        let is_written = self.catalog.try_write_status(object, status).await?;
        if is_written {
            self.report(object, "VolumesNotRead", text);
        }
        Ok(is_written)
    }

    /// `silent` are the pods that may have more records.
    async fn start_from(
        &self,
        object: &DataStream,
        (stream, objects, volumes): (&StreamName, &ShardObjects, &Volumes),
        silent: &BTreeSet<PodName>,
        inventory: &Inventory,
    ) -> anyhow::Result<Start> {
        let spec = DesiredStream::of(object)?;
        let found = self.incarnation(volumes, stream, objects.stream_uid);
        let waiting = || {
            let pods: Vec<_> = silent.iter().map(PodName::as_str).collect();
            let pods = pods.join(", ");
            Start::Waiting(format!(
                "waiting for {pods}: their volumes may have records of this stream"
            ))
        };
        // With objects, a majority of each shard is enough.
        if !silent.is_empty() && (objects.shards.is_empty() || found.is_none()) {
            return Ok(waiting());
        }
        if let Some(pod) = volumes.older_pod() {
            let known: HashSet<_> = objects.shards.iter().map(|shard| shard.uid).collect();
            let is_known = volumes.logs_of(stream).all(|log| known.contains(&log.uid));
            // Only the logs tell whether a split or merge is still running.
            let open = objects.shards.iter().filter(|it| !it.status.is_closed());
            let open: HashSet<_> = open.map(|it| it.id).collect();
            let mut parents = objects.shards.iter().flat_map(Shard::parents);
            let is_complete = !parents.any(|id| open.contains(&id));
            let text = format!(
                "the volumes have records of this stream: waiting until {pod} runs this release"
            );
            return Ok(if is_known && is_complete {
                Start::Ready(None)
            } else {
                Start::Waiting(text)
            });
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
        if let Some(hours) =
            retention.filter(|it| objects.shards.is_empty() && *it > spec.retention_hours)
        {
            return Ok(refused(&format!(
                "their retention is {hours}h. Set retention to that, and lower it later"
            )));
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
            .write(object, objects, (stream, found.uid), &lineage)
            .await?
        {
            return Ok(Start::Waiting("the Shard objects are changing".to_owned()));
        }
        Ok(Start::Ready(
            found.entries().map(|it| it.stream_created).min(),
        ))
    }

    /// Adds what the objects of a running stream lack. Returns the text for the condition if the volumes do not allow it.
    /// With `is_broken`, also corrects objects without adding one.
    pub(super) async fn repair(
        &self,
        object: &DataStream,
        (stream, uid): (&StreamName, StreamUid),
        volumes: &Volumes,
        is_broken: bool,
    ) -> anyhow::Result<Option<String>> {
        let (Some(objects), Some(found)) = (
            self.catalog.shard_objects(object),
            self.incarnation(volumes, stream, Some(uid)),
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
            || lineage.shards.iter().any(|it| !known.contains(&it.uid));
        if is_needed
            && self
                .write(object, &objects, (stream, uid), &lineage)
                .await?
        {
            let shards: BTreeSet<_> = lineage.shards.iter().map(|shard| shard.uid).collect();
            let created = object
                .status
                .as_ref()
                .and_then(|it| it.stream_creation_timestamp);
            let created = created.map(|time| Timestamp::from_millis(time.as_millis()));
            self.catalog
                .adopt(&object.name_any(), &shards, created)
                .await?;
        }
        Ok(None)
    }

    /// The logs of the stream `uid`, or else of the last stream with this name.
    fn incarnation<'a>(
        &self,
        volumes: &'a Volumes,
        stream: &'a StreamName,
        uid: Option<StreamUid>,
    ) -> Option<Incarnation<'a>> {
        volumes.logs_of(stream).next()?;
        let origins = self.catalog.shard_origins().remove(stream.as_str());
        let all = incarnations(volumes.logs_of(stream), &origins.unwrap_or_default());
        let mut all = all.into_iter();
        all.rfind(|it| uid.map_or_else(|| it.was_used(), |uid| it.uid == uid))
    }

    /// Returns whether the objects are those of `lineage` now.
    async fn write(
        &self,
        object: &DataStream,
        before: &ShardObjects,
        stream: (&StreamName, StreamUid),
        lineage: &Lineage,
    ) -> anyhow::Result<bool> {
        let is_written = self
            .catalog
            .recover_shards(object, before, stream, &lineage.shards);
        if !is_written.await? {
            return Ok(false);
        }
        let closed = |shards: &[Shard]| shards.iter().filter(|it| it.status.is_closed()).count();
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

    async fn survey(&self) -> anyhow::Result<Arc<Survey>> {
        let mut known = self.survey.lock().await;
        if let Some(survey) = &*known {
            return Ok(Arc::clone(survey));
        }
        let inventory = self.inventory().await?;
        let report = if inventory.claims.iter().any(has_volume) {
            Some(self.disks.refresh().await)
        } else {
            None
        };
        let survey = Arc::new(Survey {
            inventory,
            report,
            volumes: OnceCell::new(),
        });
        Ok(Arc::clone(known.insert(survey)))
    }
}

fn lineage(
    object: &DataStream,
    objects: &[Shard],
    found: &Incarnation<'_>,
    volumes: &Volumes,
    retention_hours: u32,
) -> Result<Lineage, Gap> {
    let given = object.annotations().get(labels::SEQUENCE_NUMBERS);
    let given = given
        .into_iter()
        .flat_map(|it| it.split(','))
        .map(str::trim);
    let numbers = given
        .clone()
        .filter_map(|it| it.parse::<ClientSequenceNumber>().ok()?.number());
    rebuild(Sources {
        numbers: &numbers.collect::<Vec<_>>(),
        accepts_estimates: given.into_iter().any(|it| it == labels::ESTIMATE),
        objects,
        logs: &found.logs,
        deleted: &volumes.deleted,
        horizon: trim_horizon(SystemClock.now(), retention_hours),
        accepts_minority: is_forced(object),
    })
}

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

/// Deletes the logs of `found` in each of the `pools` that has some.
pub(super) fn delete_command(found: &Incarnation<'_>, pools: &[ShardPool]) -> String {
    let sets: HashSet<_> = found
        .logs
        .iter()
        .map(|it| it.holder.pod.stateful_set())
        .collect();
    let pools = pools.iter().map(ShardPool::name_any);
    let pools: Vec<_> = pools
        .filter(|it| sets.contains(set_name(it).as_str()))
        .collect();
    format!(
        "kubectl annotate shardpool {} {}={}",
        pools.join(" "),
        labels::DELETE_LOGS,
        found.uid
    )
}
