//! Makes committed entries durable on a majority. With asynchronous durability they may be only in memory, and after a power
//! loss other entries would get their indexes.

use std::time::Duration;

use anabranch_store::{LogError, commit};
use tokio::time::{sleep, timeout};

use crate::Journal;
use crate::group::quorum::{Audience, Ballot, Quorum};
use crate::group::state::GroupState;
use crate::peers::disk::empty_write;
use crate::values::proto as pb;
use crate::values::proto::request::Call;
use crate::values::proto::response::Answer;

const TIMEOUT: Duration = Duration::from_secs(3);
/// A follower hears of a commit within 100 ms and half a round trip.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns once a majority has the entries before `end_index` on stable storage.
pub(crate) async fn on_majority(group: &GroupState, end_index: u64) -> Result<(), LogError> {
    here(&group.journal, end_index).await?;
    if !group.has_peers() {
        return Ok(());
    }
    let quorum = group.journal.with(Quorum::of).ok_or(LogError::Reloading)?;
    let call = Call::SyncLog(pb::SyncLog { end_index });
    let synced = quorum.ask(
        group,
        Audience::All,
        &call,
        TIMEOUT,
        |answer| match answer {
            Ok(Answer::Synced(_)) => Ballot::Granted,
            _ => Ballot::Missing,
        },
    );
    synced.await.map_err(|_| LogError::NoMajority(TIMEOUT))
}

pub(crate) async fn here(journal: &Journal, end_index: u64) -> Result<(), LogError> {
    journal.load().await?;
    if journal.divergence().is_some() {
        return Err(LogError::Raft("the replica has other entries".to_owned()));
    }
    let synced = async {
        while journal.with(|state| state.visible_end().min(state.stored_end)) < Some(end_index) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(commit(&**journal.store(), empty_write()).await?)
    };
    let synced = timeout(TIMEOUT, synced).await;
    synced.unwrap_or(Err(LogError::NoMajority(TIMEOUT)))
}
