//! Translates the names of objects, which Kubernetes authorizes, to the names and ARNs of the API. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_domain::StreamName;
use anabranch_domain::catalog::Account;
use kube::ResourceExt as _;

use crate::view::View;

/// What a permission in Kubernetes can be for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Stream,
    /// A subresource that exists only in permissions.
    Records,
    Reshard,
    Consumer,
    Queue,
    Pipe,
}

impl Kind {
    pub(super) fn resource(self) -> &'static str {
        match self {
            Self::Stream | Self::Records => "datastreams",
            Self::Reshard => "reshards",
            Self::Consumer => "streamconsumers",
            Self::Queue => "queues",
            Self::Pipe => "pipes",
        }
    }

    pub(super) fn subresource(self) -> Option<&'static str> {
        (self == Self::Records).then_some("records")
    }
}

/// The pattern in a rule for each object, by the object's name. An object that duplicates an older one has none.
#[derive(Default)]
pub(super) struct Names {
    streams: BTreeMap<String, String>,
    consumers: BTreeMap<String, String>,
    queues: BTreeMap<String, String>,
    known_streams: BTreeSet<StreamName>,
}

impl Names {
    pub(super) fn new(view: &View, account: &Account) -> Self {
        let mut names = Self::default();
        for stream in view.objects_of.keys() {
            let Some(object) = view.object_of_stream(stream) else {
                continue;
            };
            for consumer in view.objects.consumers_of(&object) {
                let consumer_object = consumer.name_any();
                let name = consumer
                    .spec
                    .consumer_name
                    .as_ref()
                    .unwrap_or(&consumer_object);
                let arn = format!("{}/consumer/{name}:*", account.stream_arn(stream));
                names.consumers.insert(consumer_object, arn);
            }
            names.streams.insert(object, stream.as_str().to_owned());
            names.known_streams.insert(stream.clone());
        }
        for (object, queue) in view.objects.queues.owners() {
            let arn = account.queue_arn(queue.id).to_string();
            names.queues.insert(object.clone(), arn);
        }
        names
    }

    pub(super) fn objects(&self, kind: Kind) -> impl Iterator<Item = &String> {
        self.of_kind(kind).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn pattern<'a>(&'a self, kind: Kind, object: &'a str) -> Option<&'a str> {
        if let Some(pattern) = self.of_kind(kind)?.get(object) {
            return Some(pattern);
        }
        // This also rejects `*`, which is no wildcard in the names of a Role.
        let stream: StreamName = object.parse().ok()?;
        let is_future_stream = kind == Kind::Stream && !self.known_streams.contains(&stream);
        // The admission policy of pipes knows records by the name of their stream, so that name counts here too.
        (is_future_stream || kind == Kind::Records).then_some(object)
    }

    fn of_kind(&self, kind: Kind) -> Option<&BTreeMap<String, String>> {
        match kind {
            Kind::Stream | Kind::Records => Some(&self.streams),
            Kind::Consumer => Some(&self.consumers),
            Kind::Queue => Some(&self.queues),
            Kind::Reshard | Kind::Pipe => None,
        }
    }
}
