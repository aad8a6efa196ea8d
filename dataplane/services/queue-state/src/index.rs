//! Finds the pages with visible records, and counts records. The index is only in memory: a new leader builds it from the pages.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_queues::protocol::Counts;
use anabranch_queues::{Path, PerPath};

use crate::page::{PageId, Runs};

/// The memory of a page besides its value: its key, and its entries in the maps of the state and of this index.
const PAGE_OVERHEAD_BYTES: u64 = 400;
/// Older receives need not be found, because a gateway abandons a receive within seconds.
const RECENT_RECEIVES_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Index {
    /// The time of the queue. It never goes back.
    now: u64,
    paths: PerPath<PathIndex>,
    /// The pages with records that are not dead letters.
    normal_pages: BTreeSet<PageId>,
    recent_receives: BTreeSet<RecentReceive>,
    /// The memory that all pages take.
    bytes: u64,
}

/// A receive has taken records of a page. Ordered by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RecentReceive {
    time: u64,
    token: u64,
    page: PageId,
}

/// The index of one delivery path: either the ordinary records or the dead letters.
#[derive(Default)]
struct PathIndex {
    pages: BTreeSet<ScheduledPage>,
    records: u64,
    /// For each time after `now`, the number of records that become visible then.
    in_flight_until: BTreeMap<u64, u64>,
    in_flight: u64,
}

/// A page, ordered by the time at which its first record on a path is visible.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ScheduledPage {
    visible_at: u64,
    id: PageId,
}

impl ScheduledPage {
    /// `None` if the page has no record on `path`.
    fn of(id: PageId, page: &Runs, path: Path) -> Option<Self> {
        let on_path = page.slots().filter(|slot| slot.path() == path);
        let visible_at = on_path.map(|slot| slot.visible_at).min()?;
        Some(Self { visible_at, id })
    }
}

impl Index {
    pub(crate) const fn now(&self) -> u64 {
        self.now
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Moves the time of the queue forward. Records whose visibility timeout has ended no longer count as in flight.
    pub(crate) fn advance(&mut self, now: u64) {
        self.now = self.now.max(now);
        for path in Path::ALL {
            let index = &mut self.paths[path];
            while let Some(first) = index.in_flight_until.first_entry()
                && *first.key() <= self.now
            {
                index.in_flight -= first.remove();
            }
        }
    }

    /// `bytes` is the length of the page's value.
    pub(crate) fn add(&mut self, id: PageId, page: &Runs, bytes: usize) {
        for path in Path::ALL {
            self.paths[path]
                .pages
                .extend(ScheduledPage::of(id, page, path));
        }
        for run in &page.runs {
            let index = &mut self.paths[run.slot.path()];
            index.records += run.len;
            if run.slot.visible_at > self.now {
                index.in_flight += run.len;
                *index
                    .in_flight_until
                    .entry(run.slot.visible_at)
                    .or_default() += run.len;
            }
        }
        if page.slots().any(|slot| !slot.is_dead) {
            self.normal_pages.insert(id);
        }
        if bytes > 0 {
            self.bytes += PAGE_OVERHEAD_BYTES + bytes as u64;
        }
    }

    /// Undoes [`Self::add`].
    pub(crate) fn remove(&mut self, id: PageId, page: &Runs, bytes: usize) {
        for path in Path::ALL {
            if let Some(scheduled) = ScheduledPage::of(id, page, path) {
                self.paths[path].pages.remove(&scheduled);
            }
        }
        for run in &page.runs {
            let index = &mut self.paths[run.slot.path()];
            index.records -= run.len;
            if let Some(count) = index.in_flight_until.get_mut(&run.slot.visible_at) {
                index.in_flight -= run.len;
                *count -= run.len;
                if *count == 0 {
                    index.in_flight_until.remove(&run.slot.visible_at);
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
        for slot in page.slots() {
            if slot.token != 0 && slot.received >= since {
                self.recent_receives.insert(RecentReceive {
                    time: slot.received,
                    token: slot.token,
                    page: id,
                });
            }
        }
        while self.recent_receives.len() > RECENT_RECEIVES_MAX {
            self.recent_receives.pop_first();
        }
    }

    /// The pages from which the recent receive with `token` has taken records.
    pub(crate) fn pages_of_receive(&self, token: u64) -> impl Iterator<Item = PageId> {
        self.recent_receives
            .iter()
            .filter(move |receive| receive.token == token)
            .map(|receive| receive.page)
    }

    /// The pages with visible records. The page that has waited longest is first.
    pub(crate) fn visible_pages(&self, path: Path) -> impl Iterator<Item = PageId> {
        self.paths[path]
            .pages
            .iter()
            .take_while(|page| page.visible_at <= self.now)
            .map(|page| page.id)
    }

    pub(crate) fn first_normal_page(&self, shard: u32) -> Option<PageId> {
        let mut pages = self.normal_pages.range(PageId::all_of(shard));
        pages.next().copied()
    }

    pub(crate) fn counts(&self, path: Path) -> Counts {
        let index = &self.paths[path];
        let first_page = index.pages.first();
        Counts {
            visible: index.records - index.in_flight,
            in_flight: index.in_flight,
            visible_in: first_page.map(|page| page.visible_at.saturating_sub(self.now)),
        }
    }
}
