//! Remembers which files of an earlier worker a target has found. Many records of a batch can ask for the same file.

use std::collections::HashMap;

use anabranch_pipes_records::DeliveryError;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(super) struct EarlierFiles(Mutex<HashMap<String, bool>>);

impl EarlierFiles {
    /// Whether `file` exists. Awaits `look_up` only for the first question about the file.
    pub(super) async fn has(
        &self,
        file: &str,
        look_up: impl Future<Output = Result<bool, DeliveryError>>,
    ) -> Result<bool, DeliveryError> {
        let known = self.0.lock().get(file).copied();
        if let Some(exists) = known {
            return Ok(exists);
        }
        let exists = look_up.await?;
        self.0.lock().insert(file.to_owned(), exists);
        Ok(exists)
    }
}
