//! Finds the stream, consumer or queue of a manifest in the snapshot, and shows it to a caller who may read it.

use std::sync::Arc;

use anabranch_catalog::manifests::api::{Kind, ObjectName};
use anabranch_catalog::manifests::render;
use anabranch_domain::catalog::{Consumer, Queue, Snapshot, Stream};
use anabranch_wire::{Action, ApiError};
use serde_json::Value;

use crate::access::{Access, Target};
use crate::request::addressing::find_stream;
use crate::services::Services;

#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    pub stream: &'a Arc<Stream>,
    pub part: Part<'a>,
}

/// The part of a stream that a manifest describes.
#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    Stream,
    Consumer(&'a Consumer),
    Queue(&'a Queue),
}

impl<'a> Found<'a> {
    pub(super) fn named(snapshot: &'a Snapshot, object: &ObjectName) -> Option<Self> {
        let name = object.name.as_str();
        match object.kind {
            Kind::DataStream => {
                let stream = find_stream(snapshot, name)?;
                let part = Part::Stream;
                Some(Self { stream, part })
            }
            Kind::StreamConsumer => {
                let (stream_name, consumer) = name.split_once('/')?;
                let stream = find_stream(snapshot, stream_name)?;
                let part = Part::Consumer(stream.consumers.get(consumer)?);
                Some(Self { stream, part })
            }
            Kind::Queue => {
                let (stream, queue) = snapshot
                    .queues()
                    .find(|(_, queue)| queue.name.as_str() == name)?;
                let part = Part::Queue(queue);
                Some(Self { stream, part })
            }
            Kind::ConfigMap | Kind::Secret | Kind::Pipe => None,
        }
    }

    /// The objects of one kind that `stream` has.
    pub(super) fn parts(stream: &'a Arc<Stream>, kind: Kind) -> Vec<Self> {
        let found = |part| Self { stream, part };
        match kind {
            Kind::DataStream => vec![found(Part::Stream)],
            Kind::StreamConsumer => {
                let consumers = stream.consumers.values();
                consumers
                    .map(|consumer| found(Part::Consumer(consumer)))
                    .collect()
            }
            Kind::Queue => stream.queues.values().map(Part::Queue).map(found).collect(),
            Kind::ConfigMap | Kind::Secret | Kind::Pipe => Vec::new(),
        }
    }

    pub(super) fn name(self) -> ObjectName {
        let stream = &self.stream.name;
        match self.part {
            Part::Stream => ObjectName::new(Kind::DataStream, stream.as_str()),
            Part::Consumer(consumer) => {
                ObjectName::new(Kind::StreamConsumer, format!("{stream}/{}", consumer.name))
            }
            Part::Queue(queue) => ObjectName::new(Kind::Queue, queue.name.as_str()),
        }
    }

    pub(super) fn uid(self) -> Option<String> {
        match self.part {
            Part::Stream => Some(self.stream.uid.to_string()),
            Part::Consumer(_) => None,
            Part::Queue(queue) => Some(queue.uid.to_string()),
        }
    }

    pub(super) fn target(self, access: &'a Access<'_>) -> Target<'a> {
        match self.part {
            Part::Stream => access.stream_named(self.stream.name.as_str()),
            Part::Consumer(consumer) => access.consumer_named(
                &self.stream.name,
                &consumer.name,
                consumer.created.as_secs(),
            ),
            Part::Queue(queue) => access.queue(self.stream, queue),
        }
    }

    /// Fails unless the caller may read all that the manifest shows.
    pub(super) fn require_reading(self, access: &'a Access<'_>) -> Result<(), ApiError> {
        let target = self.target(access);
        access.require(describing(self.name().kind).permission(), &target)?;
        let tags = match self.part {
            Part::Stream => &self.stream.tags,
            Part::Consumer(consumer) => &consumer.tags,
            Part::Queue(queue) => &queue.tags,
        };
        if !tags.is_empty() {
            let listing = match self.part {
                Part::Stream => Action::ListTagsForStream,
                Part::Consumer(_) | Part::Queue(_) => Action::ListTagsForResource,
            };
            access.require(listing.permission(), &target)?;
        }
        let policy = match self.part {
            Part::Stream => &self.stream.resource_policy,
            Part::Consumer(consumer) => &consumer.resource_policy,
            Part::Queue(queue) => &queue.resource_policy,
        };
        if policy.is_some() {
            access.require(Action::GetResourcePolicy.permission(), &target)?;
        }
        Ok(())
    }

    pub(super) fn manifest(self, services: &Services) -> Value {
        let origin = services.status.origin(&self.name());
        let stream_object = || {
            let stream = ObjectName::new(Kind::DataStream, self.stream.name.as_str());
            let object = services.status.origin(&stream).object_name;
            object.unwrap_or(stream.name)
        };
        match self.part {
            Part::Stream => render::stream(&origin.complete(self.stream), &origin),
            Part::Consumer(consumer) => render::consumer(consumer, &stream_object(), &origin),
            Part::Queue(queue) => render::queue(queue, &stream_object(), &origin),
        }
    }
}

/// The action that shows a stream, a consumer or a queue.
pub(super) const fn describing(kind: Kind) -> Action {
    match kind {
        Kind::StreamConsumer => Action::DescribeStreamConsumer,
        Kind::Queue => Action::DescribeQueue,
        Kind::DataStream | Kind::ConfigMap | Kind::Secret | Kind::Pipe => {
            Action::DescribeStreamSummary
        }
    }
}

/// The target for an object that does not exist. Only a caller who could act on it learns that.
pub(super) fn missing_target<'a>(access: &'a Access<'_>, object: &ObjectName) -> Target<'a> {
    if object.kind == Kind::Queue {
        return access.missing_queue(&object.name);
    }
    access.stream_named(object.name.split('/').next().unwrap_or_default())
}
