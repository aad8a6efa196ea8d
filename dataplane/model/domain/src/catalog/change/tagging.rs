//! `AddTagsToStream`, `TagResource` and the operations that remove tags. Streams, consumers and queues have the same rules.

use super::queues::change_queue;
use super::{CatalogEdit, Resource};
use crate::Timestamp;
use crate::catalog::{ChangeError, Stream, Tags, tags};
use crate::quota::TAGS_PER_RESOURCE_MAX;

/// Adds tags. Replaces tags with the same key.
#[derive(Clone, Debug)]
pub struct AddTags {
    pub resource: Resource,
    pub tags: Tags,
}

impl AddTags {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        change_tags(edit, &self.resource, |existing| {
            tags::check(&self.tags)?;
            existing.extend(self.tags.clone());
            if existing.len() > TAGS_PER_RESOURCE_MAX {
                return Err(ChangeError::TooManyTags {
                    limit: TAGS_PER_RESOURCE_MAX,
                });
            }
            Ok(())
        })
    }
}

/// Removes tags. Ignores keys that do not exist.
#[derive(Clone, Debug)]
pub struct RemoveTags {
    pub resource: Resource,
    pub keys: Vec<String>,
}

impl RemoveTags {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        change_tags(edit, &self.resource, |existing| {
            tags::check_keys(self.keys.iter().map(String::as_str))?;
            existing.retain(|key, _| !self.keys.contains(key));
            Ok(())
        })
    }
}

fn change_tags(
    edit: &mut CatalogEdit,
    resource: &Resource,
    change: impl FnOnce(&mut Tags) -> Result<(), ChangeError>,
) -> Result<(), ChangeError> {
    match resource {
        Resource::Stream(name) => {
            let mut stream = Stream::clone(edit.stream(name)?);
            change(&mut stream.tags)?;
            edit.put_stream(stream);
        }
        Resource::Queue(id) => change_queue(edit, *id, |queue| change(&mut queue.tags))?,
        Resource::Consumer {
            stream,
            consumer,
            created_secs,
        } => {
            let (mut stream, mut consumer) =
                edit.consumer_of_arn(stream, consumer, *created_secs)?;
            change(&mut consumer.tags)?;
            edit.put_consumer(&mut stream, consumer);
            edit.put_members(stream);
        }
    }
    Ok(())
}
