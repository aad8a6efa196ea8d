//! Holds the state of one queue, and stages the changes of a command so that they apply only if it succeeds.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anabranch_queues::Path;
use anabranch_queues::protocol::{Cursor, Response, ShardCursor, Status};
use anabranch_shard_api::StateError;
use anabranch_state::{Change, Values};
use bytes::Bytes;
use prost::Message as _;

use crate::index::Index;
use crate::page::{Page, PageId, Runs};
use crate::stored::{Header, Key, QueueKey, decode_page};

/// If the system clock goes back by less than this, the queue's time pauses until the clock has caught up.
const CLOCK_STEP_MAX_MS: u64 = 1000;

/// The part of a queue that is kept decoded. Its pages are only in the stored values.
#[derive(Default)]
pub(crate) struct QueueState {
    pub(crate) header: Header,
    pub(crate) cursors: BTreeMap<u32, Cursor>,
    pub(crate) index: Index,
}

/// The response to a command, and the changes to store before it is sent.
#[derive(Default)]
pub(crate) struct Applied {
    pub(crate) response: Response,
    pub(crate) changes: Vec<Change>,
}

/// Copies of the header, cursors and pages that a command has touched. They replace the state only if the command succeeds.
pub(crate) struct Edit<'a> {
    pub(crate) state: &'a QueueState,
    values: &'a Values,
    /// The system clock, in milliseconds.
    pub(crate) clock: u64,
    pub(crate) header: Header,
    cursors: BTreeMap<u32, Cursor>,
    pages: BTreeMap<PageId, Page>,
}

impl QueueState {
    fn id(&self) -> u128 {
        self.header.identity.id.into()
    }

    /// Runs `command`, and keeps its changes if it succeeds. Completes its response.
    pub(crate) fn execute(
        &mut self,
        values: &Values,
        clock: u64,
        command: impl FnOnce(&mut Edit<'_>) -> Result<Response, StateError>,
    ) -> Result<Applied, StateError> {
        let mut header = self.header.clone();
        let now = clock.saturating_add(header.clock_offset);
        let behind = self.index.now().saturating_sub(now);
        if behind > CLOCK_STEP_MAX_MS {
            header.clock_offset += behind;
        }
        self.index.advance(now);

        let mut edit = Edit {
            state: self,
            values,
            clock,
            header,
            cursors: BTreeMap::new(),
            pages: BTreeMap::new(),
        };
        let mut response = command(&mut edit)?;

        let Edit {
            header,
            cursors,
            pages,
            ..
        } = edit;
        let mut changes = Vec::new();
        for (id, page) in pages {
            changes.extend(self.replace_page(id, &page));
        }
        for (shard, cursor) in cursors {
            if *self.cursors.get(&shard).unwrap_or(&Cursor::default()) != cursor {
                changes.push(self.set_cursor(shard, &cursor));
            }
            response.cursors.push(ShardCursor {
                shard,
                cursor,
                ..ShardCursor::default()
            });
        }
        if header != self.header {
            self.header = header;
            changes.push(self.header_change());
        }

        response.set_status(Status::Open);
        response.began = self.header.began;
        response.expired = self.header.expired;
        response.normal = self.index.counts(Path::Normal);
        response.dead = self.index.counts(Path::DeadLetter);
        response.last_expiry = self.header.last_expiry;
        response.last_receive = self.header.last_receive;
        response.moves = self.header.moves;
        response.state_bytes = self.index.bytes();
        Ok(Applied { response, changes })
    }

    /// Updates the index for a page. `None` if the command has left the page as it was.
    fn replace_page(&mut self, id: PageId, page: &Page) -> Option<Change> {
        let after = page.runs();
        if after == page.before {
            return None;
        }
        let key = Key::Page(id).encode(self.id());
        let value = after.value();
        let index = &mut self.index;
        index.remove(id, &page.before, page.before.encoded_len());
        index.add(id, &after, value.as_ref().map_or(0, Bytes::len));
        index.note_receives(id, &after, index.now());
        Some(Change { key, value })
    }

    pub(crate) fn set_cursor(&mut self, shard: u32, cursor: &Cursor) -> Change {
        self.cursors.insert(shard, cursor.clone());
        Change {
            key: Key::Cursor(shard).encode(self.id()),
            value: Some(cursor.encode_to_vec().into()),
        }
    }

    pub(crate) fn header_change(&self) -> Change {
        Change {
            key: Key::Header.encode(self.id()),
            value: Some(self.header.encode_to_vec().into()),
        }
    }
}

impl<'a> Edit<'a> {
    /// The time of the queue, in milliseconds.
    pub(crate) const fn now(&self) -> u64 {
        self.state.index.now()
    }

    /// The cursor of a shard, for reading or changing. The response contains each cursor that a command has asked for.
    pub(crate) fn cursor(&mut self, shard: u32) -> &mut Cursor {
        let stored = || self.state.cursors.get(&shard).cloned().unwrap_or_default();
        self.cursors.entry(shard).or_insert_with(stored)
    }

    pub(crate) fn epoch(&self, shard: u32) -> u32 {
        self.state
            .cursors
            .get(&shard)
            .map_or(0, |cursor| cursor.epoch)
    }

    pub(crate) fn stored_page(&self, id: PageId) -> Result<Runs, StateError> {
        decode_page(self.values.get(&Key::Page(id).encode(self.state.id())))
    }

    /// The page for changing. It is decoded at its first use.
    pub(crate) fn page(&mut self, id: PageId) -> Result<&mut Page, StateError> {
        Ok(match self.pages.entry(id) {
            Entry::Occupied(page) => page.into_mut(),
            Entry::Vacant(place) => {
                let stored = self.values.get(&Key::Page(id).encode(self.state.id()));
                place.insert(Page::of(decode_page(stored)?))
            }
        })
    }

    /// The stored pages of a shard, beginning with the page that contains `ordinal`.
    pub(crate) fn pages_from(
        &self,
        shard: u32,
        ordinal: u64,
    ) -> impl Iterator<Item = PageId> + use<'a> {
        let key = |ordinal| Key::Page(PageId::of(shard, ordinal)).encode(self.state.id());
        let keys = self.values.range(key(ordinal)..=key(u64::MAX));
        keys.filter_map(|(key, _)| match QueueKey::decode(key) {
            Ok(QueueKey {
                key: Key::Page(id), ..
            }) => Some(id),
            _ => None,
        })
    }
}
