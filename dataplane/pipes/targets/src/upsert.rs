//! `upsert` of a manifest: the key of a row or a document, and which records delete it.

use anabranch_crds::pipe;
use anabranch_pipes_records::{DeliveryError, Filter, UserRecord};

#[derive(Debug)]
pub(super) struct Upsert {
    pub key: Vec<String>,
    deletions: Filter,
}

impl Upsert {
    pub(super) fn new(settings: &pipe::Upsert) -> Result<Self, DeliveryError> {
        let deletions = Filter::parse(&settings.delete_when);
        let wrong = |reason| DeliveryError::Configuration(format!("upsert.deleteWhen: {reason}"));
        Ok(Self {
            key: settings.key.clone(),
            deletions: deletions.map_err(wrong)?,
        })
    }

    pub(super) fn is_deletion(&self, record: &UserRecord) -> bool {
        // A filter without patterns matches everything.
        !self.deletions.is_empty()
            && record
                .json()
                .is_ok_and(|json| self.deletions.matches_json(json))
    }
}
