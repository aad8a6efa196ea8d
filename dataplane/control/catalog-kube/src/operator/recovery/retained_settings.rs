//! Keeps the settings of a deleted stream that its adoption needs, and that the volumes do not have.
//!
//! They are an annotation of the stream's newest `Shard`, so they take one write and disappear with the shards.

use anabranch_catalog::CatalogError;
use anabranch_crds::{DataStream, Shard, labels};
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::{Planned, ignore_conflict};
use crate::fields::json_annotation;
use crate::kind::Kind;
use crate::objects::Objects;
use crate::operator::recovery::Recovery;
use crate::view::View;
use crate::writes::{Verb, Write};

/// The settings of a stream at its deletion. The names of the fields are stored, and never change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RetainedSettings {
    pub applied_shards: Option<u32>,
    pub encryption_key: Option<String>,
}

impl Recovery {
    /// Stores the settings of a deleted `object`. Call it before the finalizer is removed.
    pub async fn retain_settings(&self, object: &DataStream) -> Result<(), CatalogError> {
        let stream = object.name_any();
        // An object that has not adopted the shards must not replace the settings of the stream that had them.
        let Some(status) = object.status.as_ref().filter(|it| it.stream_uid.is_some()) else {
            return Ok(());
        };
        let Some(name) = newest_shard(&self.shared.view(), &stream).map(Shard::name_any) else {
            return Ok(());
        };
        let settings = RetainedSettings {
            applied_shards: status.applied_shards,
            encryption_key: object.spec.encryption.clone().map(|it| it.key_id),
        };
        let annotations = json!({ labels::RETAINED_SETTINGS: json!(settings).to_string() });
        let write = Write {
            kind: Kind::Shard,
            name,
            stream,
            verb: Verb::Patch(json!({ "metadata": { "annotations": annotations } })),
        };
        // The write carries no version, because no other change of the shard matters to it.
        let planned = Planned::on(&Objects::default(), vec![write]);
        ignore_conflict(self.shared.execute(planned).await)
    }

    /// The settings of the deleted stream whose shards the `DataStream` object can adopt. Empty if they are not known.
    pub fn retained_settings(&self, object: &str) -> RetainedSettings {
        retained_settings(&self.shared.view(), object)
    }
}

pub(super) fn retained_settings(view: &View, object: &str) -> RetainedSettings {
    newest_shard(view, object)
        .and_then(|shard| json_annotation(shard, labels::RETAINED_SETTINGS))
        .unwrap_or_default()
}

fn newest_shard<'a>(view: &'a View, object: &str) -> Option<&'a Shard> {
    view.objects
        .shards_of(object)
        .max_by_key(|shard| &shard.spec.shard_id)
}
