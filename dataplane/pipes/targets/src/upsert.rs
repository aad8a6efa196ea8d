//! `upsert` of a manifest: the key of a row or a document, and which records delete it.

use anabranch_crds::pipe::{self, Decoding};
use anabranch_pipes_records::{DeliveryError, Filter, UserRecord};

#[derive(Debug)]
pub(super) struct Upsert {
    pub key: Vec<String>,
    /// Whether the records are change events of Debezium.
    pub takes_events: bool,
    deletions: Filter,
}

impl Upsert {
    pub(super) fn new(
        settings: &pipe::Upsert,
        decode: Option<Decoding>,
    ) -> Result<Self, DeliveryError> {
        let deletions = Filter::parse(&settings.delete_when);
        let wrong = |reason| DeliveryError::Configuration(format!("upsert.deleteWhen: {reason}"));
        Ok(Self {
            key: settings.key.clone(),
            takes_events: decode == Some(Decoding::Debezium),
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
