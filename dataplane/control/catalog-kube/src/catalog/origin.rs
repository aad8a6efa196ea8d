//! Reads the manifest details that the catalog snapshot omits: object names, owners and placement. It does no I/O.

use anabranch_catalog::manifests::api::{Kind, ObjectName};
use anabranch_catalog::manifests::{Origin, PLACEMENT_FIELDS};
use anabranch_crds::DataStreamSpec;
use anabranch_crds::data_stream::DeletionPolicy;
use kube::{Resource, ResourceExt as _};
use serde_json::{Map, Value, json};

use crate::config::NewStreamDefaults;
use crate::object_name::object_name;
use crate::owner::{deletion_policy, owner_of};
use crate::view::View;

pub(super) fn origin(view: &View, defaults: &NewStreamDefaults, object: &ObjectName) -> Origin {
    let name = object.name.as_str();
    let found = match object.kind {
        Kind::DataStream => Some(of_stream(view, defaults, name)),
        Kind::StreamConsumer => of_consumer(view, name),
        Kind::Queue => of_queue(view, name),
        Kind::ConfigMap | Kind::Secret | Kind::Pipe => None,
    };
    found.unwrap_or_default()
}

fn of_stream(view: &View, defaults: &NewStreamDefaults, name: &str) -> Origin {
    if let Some(object) = name.parse().ok().and_then(|name| view.object_of(&name)) {
        let spec = DataStreamSpec {
            deletion_policy: deletion_policy(object),
            ..object.spec.clone()
        };
        return Origin {
            placement: placement(&spec),
            ..of_object(object)
        };
    }
    let mut new = DataStreamSpec {
        pool: defaults.pool.clone(),
        deletion_policy: DeletionPolicy::Delete,
        ..DataStreamSpec::default()
    };
    new.replication.factor = defaults.replication_factor;
    Origin {
        object_name: Some(object_name(name)),
        placement: placement(&new),
        ..Origin::default()
    }
}

fn of_consumer(view: &View, name: &str) -> Option<Origin> {
    let (stream, consumer) = name.split_once('/')?;
    let stream_object = view.object_of_stream(&stream.parse().ok()?)?;
    let found = view.objects.consumers_of(&stream_object).find(|object| {
        let api_name = object.spec.consumer_name.clone();
        api_name.unwrap_or_else(|| object.name_any()) == consumer
    });
    found.map(of_object)
}

fn of_queue(view: &View, name: &str) -> Option<Origin> {
    let queues = &view.objects.queues;
    let (object, _) = queues
        .owners()
        .find(|(_, queue)| queue.name.as_str() == name)?;
    queues.members.get(object).map(of_object)
}

fn of_object(object: &impl Resource) -> Origin {
    Origin {
        object_name: Some(object.name_any()),
        owner: owner_of(object),
        ..Origin::default()
    }
}

fn placement(spec: &DataStreamSpec) -> Map<String, Value> {
    let fields = json!(spec);
    PLACEMENT_FIELDS
        .into_iter()
        .filter_map(|field| Some((field.to_owned(), fields.get(field)?.clone())))
        .collect()
}
