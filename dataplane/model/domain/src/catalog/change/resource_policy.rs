//! `PutResourcePolicy` and `DeleteResourcePolicy`. The catalog stores the document unchanged; the crate
//! `anabranch-access` interprets it.

use super::queues::change_queue;
use super::{CatalogEdit, Resource};
use crate::Timestamp;
use crate::catalog::{ChangeError, Stream};

/// Sets the resource policy of a stream, consumer or queue.
#[derive(Clone, Debug)]
pub struct PutResourcePolicy {
    pub resource: Resource,
    pub policy: String,
}

impl PutResourcePolicy {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        replace_policy(edit, &self.resource, Some(self.policy.clone())).map(drop)
    }
}

/// Deletes the resource policy of a stream, consumer or queue.
#[derive(Clone, Debug)]
pub struct DeleteResourcePolicy {
    pub resource: Resource,
}

impl DeleteResourcePolicy {
    pub(super) fn apply(&self, edit: &mut CatalogEdit, _now: Timestamp) -> Result<(), ChangeError> {
        match replace_policy(edit, &self.resource, None)? {
            Some(_) => Ok(()),
            None => Err(ChangeError::PolicyNotFound),
        }
    }
}

/// Returns the previous policy.
fn replace_policy(
    edit: &mut CatalogEdit,
    resource: &Resource,
    policy: Option<String>,
) -> Result<Option<String>, ChangeError> {
    match resource {
        Resource::Stream(name) => {
            let mut stream = Stream::clone(edit.stream(name)?);
            let before = std::mem::replace(&mut stream.resource_policy, policy);
            edit.put_stream(stream);
            Ok(before)
        }
        Resource::Queue(id) => change_queue(edit, *id, |queue| {
            Ok(std::mem::replace(&mut queue.resource_policy, policy))
        }),
        Resource::Consumer {
            stream,
            consumer,
            created_secs,
        } => {
            let (mut stream, mut consumer) =
                edit.consumer_of_arn(stream, consumer, *created_secs)?;
            let before = std::mem::replace(&mut consumer.resource_policy, policy);
            edit.put_consumer(&mut stream, consumer);
            edit.put_members(stream);
            Ok(before)
        }
    }
}
