//! Finds the pages with visible records, and counts records. Only in memory: a new leader builds it from the pages.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_queues::protocol::Counts;

use crate::page::{PageId, Runs};

/// The memory of a page besides its value: its key, and its entries in the maps of the state and of this index.
const PAGE_OVERHEAD_BYTES: u64 = 400;
/// A gateway abandons a receive within seconds.
const RECENT_RECEIVES_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Index {
    /// The time of the queue. It never goes back.
    now: u64,
    /// Ordinary records, and dead letters.
    paths: [PathIndex; 2],
    /// The pages with records that are not dead letters.
    normal_pages: BTreeSet<PageId>,
    /// The time, token and page of the last receives.
    recent: BTreeSet<(u64, u64, PageId)>,
    bytes: u64,
}

#[derive(Default)]
struct PathIndex {
    /// Each page with its earliest due time.
    pages: BTreeSet<(u64, PageId)>,
    records: u64,
    /// The number of records for each due time after `now`.
    flights: BTreeMap<u64, u64>,
    in_flight: u64,
}

/// The earliest due time of the ordinary records, and of the dead letters.
fn first_dues(page: &Runs) -> [Option<u64>; 2] {
    [false, true].map(|is_dead| {
        let slots = page.runs.iter().map(|it| it.slot);
        slots
            .filter(|it| it.is_dead == is_dead)
            .map(|it| it.due)
            .min()
    })
}

impl Index {
    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn advance(&mut self, now: u64) {
        self.now = self.now.max(now);
        for path in &mut self.paths {
            while let Some(first) = path.flights.first_entry()
                && *first.key() <= self.now
            {
                path.in_flight -= first.remove();
            }
        }
    }

    /// `bytes` is the length of the page's value.
    pub(crate) fn add(&mut self, id: PageId, page: &Runs, bytes: usize) {
        for (path, due) in self.paths.iter_mut().zip(first_dues(page)) {
            path.pages.extend(due.map(|it| (it, id)));
        }
        for run in &page.runs {
            let path = &mut self.paths[usize::from(run.slot.is_dead)];
            path.records += run.len;
            if run.slot.due > self.now {
                path.in_flight += run.len;
                *path.flights.entry(run.slot.due).or_default() += run.len;
            }
        }
        if page.runs.iter().any(|it| !it.slot.is_dead) {
            self.normal_pages.insert(id);
        }
        if bytes > 0 {
            self.bytes += PAGE_OVERHEAD_BYTES + bytes as u64;
        }
    }

    /// Undoes [`Self::add`].
    pub(crate) fn remove(&mut self, id: PageId, page: &Runs, bytes: usize) {
        for (path, due) in self.paths.iter_mut().zip(first_dues(page)) {
            if let Some(due) = due {
                path.pages.remove(&(due, id));
            }
        }
        for run in &page.runs {
            let path = &mut self.paths[usize::from(run.slot.is_dead)];
            path.records -= run.len;
            if let Some(count) = path.flights.get_mut(&run.slot.due) {
                path.in_flight -= run.len;
                *count -= run.len;
                if *count == 0 {
                    path.flights.remove(&run.slot.due);
                }
            }
        }
        self.normal_pages.remove(&id);
        if bytes > 0 {
            self.bytes -= PAGE_OVERHEAD_BYTES + bytes as u64;
        }
    }

    /// Notes the receives of a page that have happened at `since` or later.
    pub(crate) fn note_receives(&mut self, id: PageId, page: &Runs, since: u64) {
        let slots = page.runs.iter().map(|it| it.slot);
        for slot in slots.filter(|it| it.token != 0 && it.received >= since) {
            self.recent.insert((slot.received, slot.token, id));
        }
        while self.recent.len() > RECENT_RECEIVES_MAX {
            self.recent.pop_first();
        }
    }

    pub(crate) fn pages_of_receive(&self, token: u64) -> impl Iterator<Item = PageId> {
        let receives = self.recent.iter().filter(move |it| it.1 == token);
        receives.map(|it| it.2)
    }

    /// The pages with visible records. The one that has waited longest is first.
    pub(crate) fn visible_pages(&self, is_dead: bool) -> impl Iterator<Item = PageId> {
        let pages = self.paths[usize::from(is_dead)].pages.iter();
        pages.take_while(|it| it.0 <= self.now).map(|it| it.1)
    }

    pub(crate) fn first_normal_page(&self, shard: u32) -> Option<PageId> {
        let mut pages = self.normal_pages.range(PageId::all_of(shard));
        pages.next().copied()
    }

    pub(crate) fn counts(&self, is_dead: bool) -> Counts {
        let path = &self.paths[usize::from(is_dead)];
        Counts {
            visible: path.records - path.in_flight,
            in_flight: path.in_flight,
            visible_in: path.pages.first().map(|it| it.0.saturating_sub(self.now)),
        }
    }
}
