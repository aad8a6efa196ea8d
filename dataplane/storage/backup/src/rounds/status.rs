//! The last step of a round: publishes its result and the findings of the checks, and logs what has changed.

use anabranch_domain::backup::BackupStatus;
use anabranch_domain::with_causes;
use tracing::{error, info, warn};

use super::{Backup, RoundState};
use crate::BackupError;
use crate::key_removal::describe_unknown;
use crate::key_use::encrypted_streams;
use crate::secrets::unsaved_secrets;

impl Backup {
    /// `error` is that of the round.
    pub(super) fn publish_status(&self, state: Option<&RoundState>, error: Option<&BackupError>) {
        let unreadable = self.installation.unreadable();
        self.status.send_modify(|status| {
            let findings = self.findings.lock();
            let loss = error
                .filter(|error| matches!(error, BackupError::ClaimVanished { .. }))
                .map(ToString::to_string)
                .or_else(|| findings.loss.clone())
                .or(unreadable);
            set_loss(status, loss);

            status.full_check = findings.full_check;
            status.rolled_back.clone_from(&findings.rolled_back);
            // A key that is known to be missing has its own warning.
            let unknown_keys = state
                .and_then(RoundState::unknown_keys)
                .filter(|_| findings.missing_key.is_none());
            status.check_error = findings.check_problem().or(unknown_keys);
            status
                .collection_error
                .clone_from(&findings.collection_error);

            set_key_problem(
                &mut status.unsaved_secrets,
                state.and_then(RoundState::unsaved_secrets),
            );
            set_key_problem(&mut status.missing_key, findings.missing_key.clone());
            set_last_error(status, error);
            if let Some(state) = state {
                set_newest_point(status, state);
            }
        });
    }
}

impl RoundState {
    /// The warning for a newest point whose restore would be partial with any key file, until a search has ended.
    fn unknown_keys(&self) -> Option<String> {
        let warning = describe_unknown(&self.removed_keys)?;
        let mut encrypted = encrypted_streams(self.point.as_ref()?, self.catalog.as_ref()?);
        encrypted.next().map(|_| warning)
    }

    /// The warning for a newest point that should have secrets, and has none.
    fn unsaved_secrets(&self) -> Option<String> {
        let point = self.point.as_ref()?;
        let catalog = self.catalog.as_ref()?;
        let encrypted = encrypted_streams(point, catalog)
            .next()
            .map(|stream| &stream.name);
        unsaved_secrets(self.secrets_until.is_some(), encrypted).filter(|_| !self.has_secrets)
    }
}

fn set_loss(status: &mut BackupStatus, loss: Option<String>) {
    match (&status.loss, &loss) {
        (None, Some(loss)) => error!(loss, "the backup is damaged"),
        (Some(_), None) => info!("the backup is intact again"),
        _ => {}
    }
    status.loss = loss;
}

fn set_key_problem(shown: &mut Option<String>, problem: Option<String>) {
    if let (None, Some(problem)) = (&*shown, &problem) {
        warn!(problem, "a restore would lack keys");
    }
    *shown = problem;
}

fn set_last_error(status: &mut BackupStatus, error: Option<&BackupError>) {
    let text = error.map(|error| with_causes(error));
    match (&status.last_error, &text) {
        (None, Some(error)) => warn!(error, "backup failed, retrying"),
        (Some(_), None) => info!("backup is current again"),
        _ => {}
    }
    status.last_error = text;
    status.is_superseded |= error.is_some_and(BackupError::is_final);
}

fn set_newest_point(status: &mut BackupStatus, state: &RoundState) {
    let Some(point) = &state.point else {
        return;
    };
    status.newest_point = Some(point.name.time);
    status.newest_complete_point = point.complete_at;
    if let Some(catalog) = &state.catalog
        && point.behind.is_empty()
    {
        status.newest_stream = catalog.streams.values().map(|stream| stream.created).max();
    }
}
