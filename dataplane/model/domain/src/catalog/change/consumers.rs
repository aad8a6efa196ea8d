//! `RegisterStreamConsumer` and `DeregisterStreamConsumer`, and the changes that complete them.

use super::CatalogEdit;
use crate::catalog::stream::count;
use crate::catalog::{ChangeError, Consumer, ConsumerStatus, Stream, StreamMode, Tags, tags};
use crate::quota::TAGS_PER_RESOURCE_MAX;
use crate::{ConsumerName, StreamName, Timestamp};

/// Registers a consumer for enhanced fan-out.
#[derive(Clone, Debug)]
pub struct RegisterConsumer {
    pub stream: StreamName,
    pub consumer: ConsumerName,
    pub tags: Tags,
}

impl RegisterConsumer {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, now: Timestamp) -> Result<(), ChangeError> {
        let before = edit.serving_stream(&self.stream)?;
        if let Some(existing) = before.consumers.get(&self.consumer) {
            let stream = self.stream.clone();
            let consumer = self.consumer.clone();
            return Err(match existing.status {
                ConsumerStatus::Deleting => ChangeError::ConsumerDeleting { stream, consumer },
                ConsumerStatus::Creating | ConsumerStatus::Active => {
                    ChangeError::ConsumerExists { stream, consumer }
                }
            });
        }
        tags::check(&self.tags)?;
        if self.tags.len() > TAGS_PER_RESOURCE_MAX {
            return Err(ChangeError::TooManyTags {
                limit: TAGS_PER_RESOURCE_MAX,
            });
        }
        check_consumer_quota(edit, before, now)?;
        let creating = before.creating_consumer_count();
        if let Some(limit) = edit.limits().creating_consumers
            && creating >= limit
        {
            return Err(ChangeError::TooManyCreatingConsumers { creating, limit });
        }
        let mut stream = Stream::clone(before);
        let consumer = Consumer {
            name: self.consumer.clone(),
            created: now,
            status: ConsumerStatus::Creating,
            tags: self.tags.clone(),
            resource_policy: None,
        };
        edit.put_consumer(&mut stream, consumer);
        edit.put_members(stream);
        Ok(())
    }
}

/// Queues and enhanced fan-out consumers share one quota.
pub(super) fn check_consumer_quota(
    edit: &CatalogEdit,
    stream: &Stream,
    now: Timestamp,
) -> Result<(), ChangeError> {
    let has_advantage = stream.mode == StreamMode::OnDemand
        && edit.snapshot.account.billing_commitment.is_enabled_at(now);
    let limits = edit.limits();
    let limit = if has_advantage {
        limits.consumers_per_advantage_stream
    } else {
        limits.consumers_per_stream
    };
    let registered = count(stream.consumers.keys()) + count(stream.queues.keys());
    if let Some(limit) = limit
        && registered >= limit
    {
        return Err(ChangeError::TooManyConsumers {
            count: registered,
            limit,
        });
    }
    Ok(())
}

/// Completes a registration: the consumer can subscribe.
#[derive(Clone, Debug)]
pub struct ConsumerBecameActive {
    pub stream: StreamName,
    pub consumer: ConsumerName,
}

impl ConsumerBecameActive {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, consumer) = edit.consumer(&self.stream, &self.consumer)?;
        if consumer.status == ConsumerStatus::Creating {
            edit.put_consumer(
                &mut stream,
                Consumer {
                    status: ConsumerStatus::Active,
                    ..consumer
                },
            );
            edit.put_members(stream);
        }
        Ok(())
    }
}

/// Starts the deletion of a consumer.
#[derive(Clone, Debug)]
pub struct DeregisterConsumer {
    pub stream: StreamName,
    pub consumer: ConsumerName,
}

impl DeregisterConsumer {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, consumer) = edit.consumer(&self.stream, &self.consumer)?;
        edit.put_consumer(
            &mut stream,
            Consumer {
                status: ConsumerStatus::Deleting,
                ..consumer
            },
        );
        edit.put_members(stream);
        Ok(())
    }
}

/// Completes the deletion of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerDeleted {
    pub stream: StreamName,
    pub consumer: ConsumerName,
}

impl ConsumerDeleted {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        let (mut stream, consumer) = edit.consumer(&self.stream, &self.consumer)?;
        if consumer.status == ConsumerStatus::Deleting {
            edit.remove_consumer(&mut stream, &self.consumer);
            edit.put_members(stream);
        }
        Ok(())
    }
}
