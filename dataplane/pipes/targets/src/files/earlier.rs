//! What a target has found of the files of an earlier worker. Many records of a batch can ask for the same one.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::targets::DeliveryError;

#[derive(Debug, Default)]
pub(super) struct EarlierFiles(Mutex<HashMap<String, bool>>);

impl EarlierFiles {
    /// Awaits `look_up` only for the first question about `file`.
    pub(super) async fn has(
        &self,
        file: &str,
        look_up: impl Future<Output = Result<bool, DeliveryError>>,
    ) -> Result<bool, DeliveryError> {
        let known = self.lock().get(file).copied();
        if let Some(exists) = known {
            return Ok(exists);
        }
        let exists = look_up.await?;
        self.lock().insert(file.to_owned(), exists);
        Ok(exists)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
