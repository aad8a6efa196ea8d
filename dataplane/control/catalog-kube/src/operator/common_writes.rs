//! Builds the writes that several parts of the operator plan. It does no I/O.

use anabranch_crds::{DataStream, Shard, labels};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::client::Planned;
use crate::kind::Kind;
use crate::view::View;
use crate::writes::{Verb, Write};

/// Adds the finalizer of Anabranch and keeps those of others. None if the object has it.
pub(crate) fn add_finalizer(object: &DataStream) -> Option<Write> {
    let name = object.name_any();
    let mut finalizers = object.finalizers().to_vec();
    if finalizers.iter().any(|it| it == labels::FINALIZER) {
        return None;
    }
    finalizers.push(labels::FINALIZER.to_owned());
    Some(Write {
        kind: Kind::Stream,
        name: name.clone(),
        stream: name,
        verb: Verb::Patch(json!({ "metadata": { "finalizers": finalizers } })),
    })
}

/// Merges `status` into the status of `shard`, unless the object has changed since.
pub(crate) fn status_write(view: &View, shard: &Shard, status: &Value) -> Planned {
    let write = Write {
        kind: Kind::Shard,
        name: shard.name_any(),
        stream: shard.spec.stream.clone(),
        verb: Verb::PatchStatus(json!({ "status": status })),
    };
    Planned::on(&view.objects, vec![write])
}

pub(crate) fn deletion(kind: Kind, name: String, stream: &str) -> Write {
    Write {
        kind,
        name,
        stream: stream.to_owned(),
        verb: Verb::Delete,
    }
}
