//! `upsert` of a manifest: the key of a row or a document, and which records delete it.

use anabranch_crds::pipe::{self, Decoding};
use anabranch_pipes_records::{CHANGE_FIELD, DeliveryError, Filter, UserRecord};
use serde_json::json;

#[derive(Debug)]
pub(super) struct Upsert {
    pub key: Vec<String>,
    /// Whether the records are change events of Debezium.
    pub takes_events: bool,
    /// Whether the records are whole items of `DynamoDB`, which can arrive out of order.
    pub takes_items: bool,
    deletions: Filter,
}

impl Upsert {
    pub(super) fn new(
        settings: &pipe::Upsert,
        decode: Option<Decoding>,
    ) -> Result<Self, DeliveryError> {
        let takes_items = decode == Some(Decoding::DynamoDb);
        let mut patterns = settings.delete_when.clone();
        patterns.extend(
            takes_items.then(|| json!({ "data": { CHANGE_FIELD: { "event": ["REMOVE"] } } })),
        );
        let deletions = Filter::parse(&patterns);
        let wrong = |reason| DeliveryError::Configuration(format!("upsert.deleteWhen: {reason}"));
        Ok(Self {
            key: settings.key.clone(),
            takes_events: decode == Some(Decoding::Debezium),
            takes_items,
            deletions: deletions.map_err(wrong)?,
        })
    }

    pub(super) fn can_delete(&self) -> bool {
        self.takes_events || !self.deletions.is_empty()
    }

    /// Whether the record matches `deleteWhen`.
    pub(super) fn is_deletion(&self, record: &UserRecord) -> bool {
        // A filter without patterns matches everything.
        !self.deletions.is_empty()
            && record
                .json()
                .is_ok_and(|json| self.deletions.matches_json(json))
    }
}
