//! Repairs `Shard` objects so that they match the shard logs on the volumes (ADR 19).
//!
//! This file reads the objects, and writes those that the operator has rebuilt from the logs. [`adopt_orphans`] gives the shards
//! of a deleted stream to a new one, and [`restore`] writes objects again that were deleted by mistake.

pub(super) mod adopt_orphans;
mod restore;
mod retained_settings;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use anabranch_catalog::CatalogError;
use anabranch_crds::{DataStream, Shard as ShardObject, labels};
use anabranch_domain::catalog::Shard;
use anabranch_domain::{ShardUid, StreamName, StreamUid, Timestamp};
use kube::ResourceExt as _;
use serde_json::json;

use crate::client::{Planned, ignore_conflict};
use crate::fields::is_created_for;
use crate::kind::Kind;
use crate::known_names::KnownNames;
use crate::merge_patch::merge_patch;
use crate::object_name::shard_object;
use crate::objects::parents_closed_at;
use crate::operator::common_writes::deletion;
use crate::operator::reshards::outdated_reshards;
use crate::shared::Shared;
use crate::view::View;
use crate::writes::{Names as _, Verb, Write};
use crate::{fields, parsed_shard, rendering};

pub use adopt_orphans::RetainedShard;
pub use restore::Restored;
pub use retained_settings::RetainedSettings;

/// The shards of one `DataStream`, each read from its own `Shard` object without regard to the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShardObjects {
    pub stream_uid: Option<StreamUid>,
    /// A shard is `Closed` or `Creating`: the other states follow from several objects.
    pub shards: Vec<Shard>,
    /// Whether they were created for this object, as a new stream.
    pub are_own: bool,
}

/// Identifies the stream of a `Shard` object by UID, because successive streams can share a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardOrigin {
    pub shard: ShardUid,
    pub stream: StreamUid,
    pub created: Timestamp,
}

/// Reads and repairs `Shard` objects that disagree with the volumes.
pub struct Recovery {
    pub(super) shared: Arc<Shared>,
}

impl Recovery {
    /// `None` if an object is invalid, or if they belong to several streams.
    pub fn shard_objects(&self, object: &DataStream) -> Option<ShardObjects> {
        shard_objects(&self.shared.view(), object)
    }

    /// The shards that an existing `DataStream` uses or is creating. All other logs are orphaned.
    pub fn shards_in_use(&self) -> HashSet<ShardUid> {
        let view = self.shared.view();
        let mut uids = HashSet::new();
        for stream in view.objects.streams.keys() {
            let uses_all = view.is_initialized(stream);
            let shards = view.objects.shards_of(stream);
            let used = shards.filter(|shard| uses_all || is_in_use(&view, shard));
            uids.extend(used.filter_map(|shard| shard.spec.uid.parse::<ShardUid>().ok()));
        }
        uids
    }

    /// All `Shard` objects, by stream name.
    pub fn shard_origins(&self) -> BTreeMap<String, Vec<ShardOrigin>> {
        let mut origins = BTreeMap::<_, Vec<_>>::new();
        for ShardObject { spec, .. } in self.shared.view().objects.shards.values() {
            if let (Ok(shard), Ok(stream)) = (spec.uid.parse(), spec.stream_uid.parse()) {
                let of_stream = origins.entry(spec.stream_name.clone()).or_default();
                of_stream.push(ShardOrigin {
                    shard,
                    stream,
                    created: fields::time(spec.created),
                });
            }
        }
        origins
    }

    /// Whether the objects of the stream do not cover all hash keys.
    pub fn is_inconsistent(&self, stream: &StreamName) -> bool {
        self.shared.view().inconsistent.contains(stream)
    }

    /// Changes the `Shard` objects of `object` from `before` to `shards`. Returns false if they are not `before` any more, or if
    /// [`Self::restore_shards`] has exact copies of deleted ones. [`Self::adopt`] completes the recovery.
    pub async fn recover_shards(
        &self,
        object: &DataStream,
        before: &ShardObjects,
        stream: &StreamName,
        uid: StreamUid,
        shards: &[Shard],
    ) -> Result<bool, CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            if shard_objects(&view, object).as_ref() != Some(before)
                || restore::is_due(&view, stream, &self.shared.newest.load())
            {
                return Ok(false);
            }
            let name = object.name_any();
            let pool = KnownNames::of(&view, &self.shared.config).pool(&name);
            let spec = |shard: &Shard| rendering::new_shard_spec(shard, &name, stream, uid, &pool);
            let mut writes = outdated_reshards(&view, object);
            writes.extend(shard_writes(&name, &before.shards, shards, spec));
            Planned::on(&view.objects, writes)
        };
        let written = self.shared.execute(planned).await;
        let is_complete = written.is_ok();
        ignore_conflict(written).map(|()| is_complete)
    }

    /// Deletes the `Shard` objects of the stream `uid` that no `DataStream` uses.
    pub async fn delete_retained_shards(&self, uid: StreamUid) -> Result<(), CatalogError> {
        let _guard = self.shared.write_lock.lock().await;
        let planned = {
            let view = self.shared.view();
            let uid = uid.to_string();
            let shards = view
                .objects
                .shards
                .values()
                .filter(|shard| shard.spec.stream_uid == uid && !is_in_use(&view, shard));
            let writes =
                shards.map(|shard| deletion(Kind::Shard, shard.name_any(), &shard.spec.stream));
            Planned::on(&view.objects, writes.collect())
        };
        ignore_conflict(self.shared.execute(planned).await)
    }
}

fn is_in_use(view: &View, shard: &ShardObject) -> bool {
    let object = view.objects.streams.get(&shard.spec.stream);
    object.is_some_and(|stream| {
        view.is_initialized(&shard.spec.stream) || is_created_for(shard, stream)
    })
}

fn shard_objects(view: &View, object: &DataStream) -> Option<ShardObjects> {
    let mut found = ShardObjects::default();
    for shard in view.objects.shards_of(&object.name_any()) {
        let uid = shard.spec.stream_uid.parse().ok()?;
        if *found.stream_uid.get_or_insert(uid) != uid {
            return None;
        }
        found.are_own |= is_created_for(shard, object);
        let mut stored = parsed_shard::stored_shard(shard).ok()?;
        // The status of a child follows the closing of its parents.
        stored.opened_at = stored
            .opened_at
            .or_else(|| parents_closed_at(&view.objects, shard));
        found.shards.push(stored);
    }
    found.shards.sort_by_key(|shard| shard.id);
    Some(found)
}

/// Shards are closed last, and children before their parents. So readers never see a closed shard as open.
fn shard_writes(
    stream: &str,
    before: &[Shard],
    after: &[Shard],
    new_spec: impl Fn(&Shard) -> serde_json::Value,
) -> Vec<Write> {
    let write = |shard: &Shard, verb| Write {
        kind: Kind::Shard,
        name: shard_object(stream, shard.id),
        stream: stream.to_owned(),
        verb,
    };
    let kept: HashSet<_> = after.iter().map(|shard| shard.uid).collect();
    let gone = before.iter().filter(|shard| !kept.contains(&shard.uid));
    let mut writes: Vec<_> = gone.map(|shard| write(shard, Verb::Delete)).collect();
    let before: BTreeMap<_, _> = before.iter().map(|shard| (shard.uid, shard)).collect();
    let mut statuses = Vec::new();
    for shard in after {
        let old = before.get(&shard.uid);
        if let Some(old) = old {
            let spec = merge_patch(&rendering::shard_spec(old), &rendering::shard_spec(shard));
            writes.extend(spec.map(|spec| write(shard, Verb::Patch(json!({ "spec": spec })))));
        } else {
            // Not the UID of the `DataStream`, or the shard would count as one of an interrupted creation.
            let metadata = json!({ "annotations": { labels::MADE_FOR: "recovery" } });
            let object = json!({ "metadata": metadata, "spec": new_spec(shard) });
            writes.push(write(shard, Verb::Create(object)));
        }
        let times = |version: &Shard| (version.opened_at, version.closed_at());
        if old.is_none_or(|old| times(old) != times(shard)) {
            let status = json!({ "status": rendering::shard_status(shard) });
            statuses.push(write(shard, Verb::PatchStatus(status)));
        }
    }
    writes.extend(statuses.into_iter().rev());
    writes
}
