//! Brings the `Shard` objects of a stream up to date with its volumes: before the stream starts, and when a restore has
//! left them behind.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use anabranch_catalog_kube::ShardObjects;
use anabranch_crds::{DataStream, DesiredStream, ShardPool, labels};
use anabranch_domain::catalog::Shard;
use anabranch_domain::retention::trim_horizon;
use anabranch_domain::{PodName, StreamName, StreamUid, Timestamp};
use anabranch_process::{Clock as _, SystemClock};
use kube::ResourceExt as _;

use super::forced::{force_command, is_forced};
use super::incarnations::{Incarnation, incarnations};
use super::lineage::{Gap, Lineage, Sources, rebuild};
use super::observe::{Volumes, disks_of};
use super::reconcile::RecoveryController;

/// Whether a `DataStream` without a stream UID can start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// Its `Shard` objects, if it has any, are those of the volumes. With the creation time of the stream, if known.
    Ready(Option<Timestamp>),
    /// With the text for the condition.
    Waiting(String),
    /// With a text that says what to do.
    Refused(String),
}

/// The volumes of a pool, read once for all its new streams.
#[derive(Debug, Default)]
pub(super) struct Survey {
    volumes: Volumes,
    /// Pods with a volume that did not answer.
    silent: Vec<PodName>,
    /// The streams with orphaned logs in the status of the pool. `None` until all volumes have been read once.
    listed: Option<HashSet<String>>,
}

impl RecoveryController {
    /// Looks for the records of `object` on the volumes of `pool`, and writes the `Shard` objects that they need.
    pub async fn prepare(&self, object: &DataStream, pool: &str) -> anyhow::Result<Start> {
        let spec = DesiredStream::of(object)?;
        let stream: StreamName = spec.stream_name.parse()?;
        // The adoption reports objects of another stream or pool. Own ones are from an interrupted creation.
        let retained = self.catalog.retained_shards(&object.name_any())?;
        let is_foreign = retained
            .iter()
            .any(|it| it.object != object.name_any() || it.stream != stream || it.pool != pool);
        let objects = self.catalog.shard_objects(object);
        let Some(objects) = objects.filter(|it| !it.are_own && !is_foreign) else {
            return Ok(Start::Ready(None));
        };
        let survey = self.survey(pool).await?;
        let Survey {
            volumes,
            silent,
            listed,
        } = &*survey;
        let found = self.incarnation(volumes, &stream, objects.stream_uid);
        let may_be_hidden = listed
            .as_ref()
            .is_none_or(|it| it.contains(stream.as_str()));
        let waiting = || {
            let pods: Vec<_> = silent.iter().map(PodName::as_str).collect();
            let pods = pods.join(", ");
            Start::Waiting(format!(
                "waiting for {pods}: their volumes may have records of this stream"
            ))
        };
        // With objects, a majority of each shard is enough.
        if !silent.is_empty() && may_be_hidden && (objects.shards.is_empty() || found.is_none()) {
            return Ok(waiting());
        }
        if let Some(pod) = volumes.older_pod() {
            let known: HashSet<_> = objects.shards.iter().map(|shard| shard.uid).collect();
            let is_known = volumes.logs_of(&stream).all(|log| known.contains(&log.uid));
            let text = format!(
                "the volumes have records of this stream: waiting until {pod} runs this release"
            );
            return Ok(if is_known {
                Start::Ready(None)
            } else {
                Start::Waiting(text)
            });
        }
        let Some(found) = found else {
            return Ok(Start::Ready(None));
        };
        let retention = found.entries().map(|entry| entry.retention_hours).max();
        if let Some(hours) =
            retention.filter(|it| objects.shards.is_empty() && *it > spec.retention_hours)
        {
            let problem =
                format!("their retention is {hours}h. Set retention to that, and lower it later");
            return Ok(Start::Refused(refusal(&problem, pool, found.uid)));
        }
        let lineage = match lineage(object, &objects, &found, volumes, spec.retention_hours) {
            Ok(lineage) => lineage,
            Err(_) if !silent.is_empty() => return Ok(waiting()),
            Err(gap) => {
                return Ok(Start::Refused(refusal(
                    &advice(gap, object),
                    pool,
                    found.uid,
                )));
            }
        };
        if !self
            .write(object, &objects, (&stream, found.uid), &lineage)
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
        if !is_broken && found.logs.iter().all(|log| known.contains(&log.uid)) {
            return Ok(None);
        }
        let retention = DesiredStream::of(object)?.retention_hours;
        let lineage = match lineage(object, &objects, &found, volumes, retention) {
            Ok(lineage) => lineage,
            Err(gap) => {
                let advice = advice(gap, object);
                return Ok(Some(format!(
                    "the Shard objects are older than the volumes, and {advice}"
                )));
            }
        };
        let is_needed = is_broken || lineage.shards.iter().any(|it| !known.contains(&it.uid));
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
        let (all, closed_now) = (lineage.shards.len(), closed(&lineage.shards));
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

    async fn survey(&self, pool: &str) -> anyhow::Result<Arc<Survey>> {
        let mut surveys = self.surveys.lock().await;
        if let Some(survey) = surveys.get(pool) {
            return Ok(Arc::clone(survey));
        }
        let mut survey = Survey::default();
        let expected = self.pods_with_volumes(pool).await?;
        if !expected.is_empty() {
            let report = self.disks.refresh().await;
            let disks = disks_of(&report, pool);
            let mut answered: Vec<PodName> = disks.keys().copied().cloned().collect();
            let in_use = self.catalog.shards_in_use();
            if disks.values().any(|disk| !disk.shards.is_subset(&in_use)) {
                survey.volumes = self.read_volumes(answered).await;
                answered = survey.volumes.by_pod.keys().cloned().collect();
            }
            survey.silent = expected
                .into_iter()
                .filter(|it| !answered.contains(it))
                .collect();
        }
        if !survey.silent.is_empty() {
            let pool = self.api::<ShardPool>().get_opt(pool).await?;
            let listed = pool.and_then(|pool| pool.status?.orphaned_logs);
            survey.listed = listed.map(|all| all.into_iter().map(|it| it.stream_name).collect());
        }
        let survey = Arc::new(survey);
        surveys.insert(pool.to_owned(), Arc::clone(&survey));
        Ok(survey)
    }
}

fn lineage(
    object: &DataStream,
    objects: &ShardObjects,
    found: &Incarnation<'_>,
    volumes: &Volumes,
    retention_hours: u32,
) -> Result<Lineage, Gap> {
    rebuild(Sources {
        objects: &objects.shards,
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
        _ => advice,
    }
}

fn refusal(problem: &str, pool: &str, uid: StreamUid) -> String {
    format!(
        "the volumes have records of this stream, but {problem}. To start empty: {}",
        delete_command(pool, uid)
    )
}

pub(super) fn delete_command(pool: &str, uid: StreamUid) -> String {
    format!(
        "kubectl annotate shardpool {pool} {}={uid}",
        labels::DELETE_LOGS
    )
}
