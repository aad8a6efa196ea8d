//! `CreateQueue`, `UpdateQueue` and `DeleteQueue`.

use super::CatalogEdit;
use super::consumers::check_consumer_quota;
use crate::catalog::{ChangeError, Queue, QueueAttributes, QueueStart, Stream, Tags, tags};
use crate::ids::{QueueScope, QueueUid};
use crate::quota::{QUEUES_PER_STREAM_MAX, TAGS_PER_RESOURCE_MAX};
use crate::{QueueId, QueueName, StreamName, Timestamp};

/// Adds a queue to a stream of any mode. The API checks for on-demand mode itself, because manifests need none.
#[derive(Clone, Debug)]
pub struct CreateQueue {
    pub stream: StreamName,
    pub name: QueueName,
    pub id: QueueId,
    pub uid: QueueUid,
    pub start: QueueStart,
    pub attributes: QueueAttributes,
    pub tags: Tags,
}

impl CreateQueue {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.serving_stream(&self.stream)?;
        let conflicts = |other: &Queue| other.name == self.name || other.id == self.id;
        if let Some((_, other)) = edit.snapshot.queues().find(|(_, other)| conflicts(other)) {
            let queue = other.name.clone();
            return Err(ChangeError::QueueExists { queue });
        }
        tags::check(&self.tags)?;
        if self.tags.len() > TAGS_PER_RESOURCE_MAX {
            return Err(ChangeError::TooManyTags {
                limit: TAGS_PER_RESOURCE_MAX,
            });
        }
        check_consumer_quota(edit, before, now)?;
        if before.queues.len() >= QUEUES_PER_STREAM_MAX as usize {
            return Err(ChangeError::TooManyConsumers {
                count: QUEUES_PER_STREAM_MAX,
                limit: QUEUES_PER_STREAM_MAX,
            });
        }

        let mut stream = Stream::clone(before);
        let queue = Queue {
            name: self.name.clone(),
            id: self.id,
            uid: self.uid,
            scope: QueueScope::from_bits(0),
            continues_earlier: false,
            created: now,
            start: self.start,
            attributes: self.attributes,
            tags: self.tags.clone(),
            resource_policy: None,
        };
        stream.queues.insert(self.name.clone(), queue);
        edit.put_stream(stream);
        Ok(())
    }
}

/// Changes the attributes that are given.
#[derive(Clone, Debug)]
pub struct UpdateQueue {
    pub id: QueueId,
    pub visibility_timeout_secs: Option<u32>,
    pub dead_letters: Option<DeadLetters>,
}

/// Whether a queue dead-letters records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetters {
    Never,
    AfterReceives(u32),
}

impl UpdateQueue {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        change_queue(edit, self.id, |queue| {
            let attributes = &mut queue.attributes;
            if let Some(secs) = self.visibility_timeout_secs {
                attributes.visibility_timeout_secs = secs;
            }
            match self.dead_letters {
                None => {}
                Some(DeadLetters::Never) => attributes.max_receive_count = None,
                Some(DeadLetters::AfterReceives(count)) => {
                    attributes.max_receive_count = Some(count);
                }
            }
            Ok(())
        })
    }
}

/// Removes a queue from the catalog. The caller removes its state.
#[derive(Clone, Debug)]
pub struct DeleteQueue {
    pub id: QueueId,
}

impl DeleteQueue {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, queue) = find(edit, self.id)?;
        stream.queues.remove(&queue.name);
        edit.put_stream(stream);
        Ok(())
    }
}

pub(super) fn change_queue<T>(
    edit: &mut CatalogEdit,
    id: QueueId,
    change: impl FnOnce(&mut Queue) -> Result<T, ChangeError>,
) -> Result<T, ChangeError> {
    let (mut stream, mut queue) = find(edit, id)?;
    let result = change(&mut queue)?;
    stream.queues.insert(queue.name.clone(), queue);
    edit.put_stream(stream);
    Ok(result)
}

/// Copies of the queue with `id` and of its stream, for the caller to change.
fn find(edit: &CatalogEdit, id: QueueId) -> Result<(Stream, Queue), ChangeError> {
    let found = edit.snapshot.queue(id);
    let (stream, queue) = found.ok_or(ChangeError::QueueNotFound { id })?;
    Ok((Stream::clone(stream), queue.clone()))
}
