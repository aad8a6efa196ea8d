//! Trims a log by time: whole entries from its start, a bounded number at a time.
//!
//! The time of an entry is unknown if the entry is damaged, or if a wrong clock gave it a time after that of the newest
//! entry. Such an entry has expired if a later one has.

use anabranch_domain::Timestamp;
use anabranch_raft::{Group, Journal};
use anabranch_shard_api::ReadError;
use anabranch_store::LogError;
use anabranch_store::entry::{Envelope, HEADER_LEN};

use crate::locate::first_after;

/// Result of one trim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trimmed {
    pub entries: u64,
    pub bytes: u64,
    /// True if there may be more to trim.
    pub has_more: bool,
}

/// Trims applied entries older than `before`. Never passes an entry with exactly that time: replicated state names its
/// oldest needed entry by it. Entries below `hidden_end` count as expired. The group's log must be loaded.
pub(crate) async fn trim(
    group: &Group,
    before: Timestamp,
    hidden_end: u64,
    entries_max: u64,
) -> Result<Trimmed, ReadError> {
    let journal = group.journal().clone();
    let find = move || expired(&journal, before, hidden_end, entries_max);
    let (trimmed, first) = group.journal().read_blocking(find).await?;
    if trimmed.entries > 0 {
        group.trim_through(first + trimmed.entries - 1).await?;
    }
    Ok(trimmed)
}

/// What to trim, and the index of its first entry.
fn expired(
    journal: &Journal,
    before: Timestamp,
    hidden_end: u64,
    entries_max: u64,
) -> Result<(Trimmed, u64), LogError> {
    let visible = journal.visible().ok_or(LogError::Reloading)?;
    let high_watermark = journal.high_watermark().ok_or(LogError::Reloading)?;
    let latest = high_watermark.last_arrival.max(before);
    let known = |envelope: Option<Envelope>| envelope.map(|it| it.time).filter(|it| *it <= latest);
    let (mut trimmed, mut passed) = (Trimmed::default(), Trimmed::default());
    let (mut expired_until, mut follows_readable) = (visible.start, true);
    for index in visible.clone() {
        let envelope = readable(journal, index)?;
        // Raft reads the headers on both sides of the cut.
        let is_cut = follows_readable && envelope.is_some();
        if is_cut {
            trimmed = passed;
        }
        let is_expired = match known(envelope) {
            _ if index < hidden_end => true,
            Some(time) => time < before,
            None if index < expired_until => true,
            None => {
                let time_of = |index| Ok(known(readable(journal, index)?));
                let next = first_after(index, visible.end, time_of)?;
                let next = next.filter(|(_, time)| *time < before);
                expired_until = next.map_or(index, |(index, _)| index);
                next.is_some()
            }
        };
        if !is_expired || (is_cut && passed.entries >= entries_max) {
            trimmed.has_more = is_expired;
            return Ok((trimmed, visible.start));
        }
        passed.entries += 1;
        passed.bytes += envelope.map_or(0, |it| HEADER_LEN as u64 + u64::from(it.payload_len));
        follows_readable = envelope.is_some();
    }
    Ok((passed, visible.start))
}

/// The header of an entry. `None` if it is damaged or missing.
pub(crate) fn readable(journal: &Journal, index: u64) -> Result<Option<Envelope>, LogError> {
    match journal.envelope(index) {
        Err(error) if error.is_damage() => Ok(None),
        envelope => envelope,
    }
}

#[cfg(test)]
#[path = "trim_test.rs"]
mod tests;
