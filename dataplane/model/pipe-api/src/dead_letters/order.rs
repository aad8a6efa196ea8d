//! The order to replay dead letters, which the worker of the pipe carries out.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::handled::{Handled, SKIPPED_MAX, time_of};

/// A request to deliver the dead letters of a pipe again, and then its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayOrder {
    /// The dead letters from `from` to before `until` are replayed.
    pub from: i64,
    pub until: i64,
    /// Random. The progress of the replay is stored under it.
    pub id: u64,
    /// Counts how often the replay was continued after an error, or after the target had lost its rows.
    pub attempt: u32,
    /// Whether a dead letter may replace a newer row or document with its key.
    pub overwrites: bool,
    /// `None` in an order that 0.6.0 has stored for a time. It has the handled dead letters too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub letters: Option<Selection>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<ReplayResult>,
}

/// Chooses dead letters by their IDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Selection {
    Only(BTreeSet<String>),
    Except(BTreeSet<String>),
}

/// What a pipe has done with its dead letters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayResult {
    /// Records that the target has taken.
    pub delivered: u64,
    /// Records that are dead letters again.
    pub rejected: u64,
    /// Failure records that lack their records.
    pub incomplete: u64,
    /// Why the replay ended early.
    pub error: Option<String>,
    /// Whether records may be delivered despite the error, so that only this replay can do the rest without duplicates.
    pub can_continue: bool,
    /// Whether the counts can lack the last records before an interruption.
    pub was_interrupted: bool,
    /// The chosen dead letters that the destination does not have.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub not_found: BTreeSet<String>,
    /// The IDs of the `incomplete` ones, of which one more than [`SKIPPED_MAX`] suffice. Each attempt finds them again.
    #[serde(skip)]
    pub skipped: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "more than {SKIPPED_MAX} of them cannot be read: discard all, or first those without records"
)]
pub struct TooManySkipped;

impl ReplayOrder {
    /// The times of the dead letters that have to be read.
    pub fn times(&self) -> Range<i64> {
        match &self.letters {
            Some(Selection::Only(ids)) => {
                let first = ids.first().map_or(0, |id| time_of(id));
                let last = ids.last().map_or(0, |id| time_of(id));
                first..last + 1
            }
            _ => self.from..self.until,
        }
    }

    /// Whether a dead letter within [`Self::times`] is replayed.
    pub fn selects(&self, id: &str) -> bool {
        match &self.letters {
            Some(Selection::Only(ids)) => ids.contains(id),
            Some(Selection::Except(ids)) => !ids.contains(id),
            None => true,
        }
    }

    /// Marks the dead letters of a replay that has ended without an error, except those that it has skipped.
    pub fn mark(&self, result: &ReplayResult, handled: &mut Handled) -> Result<(), TooManySkipped> {
        let has_all_skipped = result.skipped.len() <= SKIPPED_MAX;
        match &self.letters {
            Some(Selection::Only(ids)) if has_all_skipped => {
                let found = ids - &result.not_found;
                handled.add(&(&found - &result.skipped));
            }
            Some(Selection::Only(_)) => return Err(TooManySkipped),
            _ if self.from <= handled.before => {
                let mut skipped = handled.skipped.clone();
                let waiting = result.skipped.iter().filter(|id| !handled.contains(id));
                skipped.extend(waiting.cloned());
                if !has_all_skipped || skipped.len() > SKIPPED_MAX {
                    return Err(TooManySkipped);
                }
                handled.add_before(self.until);
                handled.skipped = skipped;
            }
            // Earlier dead letters may not be handled, and one time cannot say so.
            _ => {}
        }
        Ok(())
    }

    /// Whether this replay of all dead letters has failed after it had delivered some, which are not marked. Only its continuation
    /// knows which ones.
    pub fn is_half_done(&self, handled: &Handled) -> bool {
        matches!(self.letters, Some(Selection::Except(_)))
            && self.from == handled.before
            && self.result.as_ref().is_some_and(|result| {
                result.can_continue && (result.delivered > 0 || result.was_interrupted)
            })
    }

    /// This order, or the rest of `last` if that has failed with the same dead letters. A new replay would deliver some of them twice.
    #[must_use]
    pub fn continuing(self, last: &Self) -> Self {
        let is_same = match (&self.letters, &last.letters) {
            (Some(Selection::Only(_)), _) | (_, Some(Selection::Only(_))) => {
                self.letters == last.letters
            }
            _ => self.from == last.from,
        };
        if !is_same || last.result.as_ref().is_none_or(|it| !it.can_continue) {
            return self;
        }
        Self {
            until: last.until,
            id: last.id,
            attempt: last.attempt.saturating_add(1),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::handled::tests::id_at;
    use super::*;

    fn order(id: u64, from: i64, letters: Option<Selection>) -> ReplayOrder {
        ReplayOrder {
            from,
            until: 20,
            id,
            attempt: 0,
            overwrites: false,
            letters,
            result: None,
        }
    }

    #[test]
    fn a_replay_marks_only_what_it_has_read() {
        let mut handled = Handled::default();
        let done = ReplayResult::default();
        let late = order(1, 5, None);
        late.mark(&done, &mut handled).expect("marked");
        assert_eq!(handled, Handled::default());
        let one = order(1, 0, Some(Selection::Only([id_at(7)].into())));
        one.mark(&done, &mut handled).expect("marked");
        assert_eq!((one.times(), handled.before), (7..8, 0));
        assert!(handled.contains(&id_at(7)) && !one.selects(&id_at(8)));
        let all = order(1, 0, Some(Selection::Except(handled.ids.clone())));
        all.mark(&done, &mut handled).expect("marked");
        assert_eq!((handled.before, handled.ids.len()), (20, 0));
    }

    #[test]
    fn a_dead_letter_that_was_not_found_stays() {
        let result = ReplayResult {
            not_found: [id_at(8)].into(),
            ..ReplayResult::default()
        };
        let mut handled = Handled::default();
        let both = order(1, 0, Some(Selection::Only([id_at(7), id_at(8)].into())));
        both.mark(&result, &mut handled).expect("marked");
        assert_eq!(handled.ids, [id_at(7)].into());
    }

    fn skipping(times: Range<i64>) -> ReplayResult {
        ReplayResult {
            skipped: times.map(id_at).collect(),
            ..ReplayResult::default()
        }
    }

    #[test]
    fn a_skipped_dead_letter_stays_until_it_is_discarded() {
        let chosen = Selection::Only([id_at(6), id_at(7)].into());
        for letters in [None, Some(Selection::Except(BTreeSet::new())), Some(chosen)] {
            let mut handled = Handled::default();
            handled.add(&[id_at(8)].into());
            let replay = order(1, 0, letters);
            // A worker marks again after a crash.
            for _ in 0..2 {
                replay.mark(&skipping(7..9), &mut handled).expect("marked");
                let marked = [6, 7, 8].map(|time| handled.contains(&id_at(time)));
                assert_eq!(marked, [true, false, true]);
            }
            handled.add(&[id_at(7)].into());
            assert!(handled.contains(&id_at(7)) && handled.skipped.is_empty());
        }
    }

    #[test]
    fn nothing_is_marked_if_the_skipped_dead_letters_do_not_fit() {
        let mut handled = Handled::default();
        let all = order(1, 0, None);
        all.mark(&skipping(0..1), &mut handled).expect("marked");
        let before = handled.clone();
        for times in [20..1_020, 0..1_001] {
            assert_eq!(
                all.mark(&skipping(times), &mut handled),
                Err(TooManySkipped)
            );
            assert_eq!(handled, before);
        }
    }

    #[test]
    fn a_replay_is_half_done_until_its_dead_letters_are_handled() {
        let mut handled = Handled::default();
        let mut failed = order(1, 0, Some(Selection::Except(BTreeSet::new())));
        failed.result.get_or_insert_default().can_continue = true;
        assert!(!failed.is_half_done(&handled));
        failed.result.get_or_insert_default().delivered = 1;
        assert!(failed.is_half_done(&handled));
        handled.add_before(30);
        assert!(!failed.is_half_done(&handled));
    }

    #[test]
    fn a_failed_replay_is_continued_only_for_the_same_dead_letters() {
        let all = Selection::Except(BTreeSet::new());
        let one = Selection::Only([id_at(7)].into());
        for (failed, asked, from, expected) in [
            (&all, &all, 0, 1),
            (&one, &one, 0, 1),
            (&all, &all, 30, 2),
            (&one, &all, 0, 2),
            (&all, &one, 0, 2),
        ] {
            let mut last = order(1, 0, Some(failed.clone()));
            last.result.get_or_insert_default().can_continue = true;
            let next = order(2, from, Some(asked.clone())).continuing(&last);
            assert_eq!((next.id, next.result), (expected, None));
        }
    }
}
