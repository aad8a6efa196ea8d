//! Collects what the replicas of a core have for one other pod. It leaves as one call with one timer.
//!
//! Entries leave at the end of their round. Commit indexes wait for the next entries to that pod, whichever shard has them, or
//! until the first of them is due.

use std::time::{Duration, Instant};

use anabranch_domain::PodName;

use super::consensus::{Sent, Session};
use super::keys::RunKey;
use crate::values::entry_list::{self, ListedEntry};
use crate::values::message_size::MESSAGE_TARGET_BYTES;
use crate::values::messages::Readers;
use crate::values::proto as pb;
use crate::values::proto::request::Call;

/// How long a commit index waits for entries to the same pod. Sent at once, it would double the number of messages. Readers at a
/// follower see the last record later by this time.
fn commit_index_delay(readers: Readers) -> Duration {
    match readers {
        Readers::Some => Duration::from_millis(3),
        Readers::None => Duration::from_millis(100),
    }
}

pub(crate) struct Outbox {
    pub pod: PodName,
    /// The disk that the replicas expect in the pod.
    node: u64,
    /// The requests of one shard keep their order.
    messages: Vec<Message>,
    /// The leaders whose commit index the pod may lack.
    leaders: Vec<(RunKey, Session)>,
    /// When the first of `leaders` may wait no longer.
    due: Option<Instant>,
}

enum Message {
    Request(Box<pb::Request>, Senders),
    List {
        entries: Vec<ListedEntry>,
        senders: Vec<(RunKey, Sent)>,
        bytes: usize,
    },
}

/// Who gets the answer to a request. Lists are in the order of the request.
pub(crate) enum Senders {
    Append(RunKey, Sent),
    List(Vec<(RunKey, Sent)>),
    CommitIndexes(Vec<(RunKey, Session)>),
}

impl Outbox {
    pub(super) fn new(pod: PodName, node: u64) -> Self {
        Self {
            pod,
            node,
            messages: Vec::new(),
            leaders: Vec::new(),
            due: None,
        }
    }

    pub(super) fn is_for(&self, pod: &PodName, node: u64) -> bool {
        self.node == node && self.pod == *pod
    }

    pub(super) fn add_request(&mut self, key: RunKey, request: Box<pb::Request>, sent: Sent) {
        let senders = Senders::Append(key, sent);
        self.messages.push(Message::Request(request, senders));
    }

    pub(super) fn add_to_list(&mut self, key: RunKey, entry: ListedEntry, sent: Sent) {
        match self.messages.last_mut() {
            Some(Message::List {
                entries,
                senders,
                bytes,
            }) if *bytes < MESSAGE_TARGET_BYTES => {
                *bytes += entry.bytes.len();
                entries.push(entry);
                senders.push((key, sent));
            }
            _ => self.messages.push(Message::List {
                bytes: entry.bytes.len(),
                entries: vec![entry],
                senders: vec![(key, sent)],
            }),
        }
    }

    pub(super) fn add_commit_index(
        &mut self,
        leader: (RunKey, Session),
        readers: Readers,
        now: Instant,
    ) {
        self.leaders.push(leader);
        // A follower without readers cannot be due before another one.
        if self.due.is_none() || readers == Readers::Some {
            let due = now + commit_index_delay(readers);
            self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn must_leave(&self, now: Instant) -> bool {
        !self.messages.is_empty() || self.due.is_some_and(|due| due <= now)
    }

    /// Asks the leaders only now, because their own entries have often carried the commit index meanwhile.
    pub(super) fn list_commit_indexes(
        &mut self,
        mut commit_index_of: impl FnMut(RunKey, Session) -> Option<pb::CommitIndex>,
    ) {
        let mut leaders = std::mem::take(&mut self.leaders);
        let mut commit_indexes = Vec::new();
        leaders.retain(|(key, session)| {
            let commit_index = commit_index_of(*key, *session);
            commit_index.map(|it| commit_indexes.push(it)).is_some()
        });
        if !leaders.is_empty() {
            let call = Call::CommitIndexes(pb::CommitIndexes { commit_indexes });
            let request = Box::new(request(self.node, call));
            let senders = Senders::CommitIndexes(leaders);
            self.messages.push(Message::Request(request, senders));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Encodes the lists, which copies their entries.
    pub(crate) fn into_requests(self) -> (Vec<pb::Request>, Vec<Senders>) {
        let encode = |message| match message {
            Message::Request(request, senders) => (*request, senders),
            Message::List {
                entries, senders, ..
            } => {
                let call = Call::EntryList(entry_list::encode(&entries));
                (request(self.node, call), Senders::List(senders))
            }
        };
        self.messages.into_iter().map(encode).unzip()
    }
}

/// A request about many shards.
fn request(to: u64, call: Call) -> pb::Request {
    pb::Request {
        to,
        call: Some(call),
        ..pb::Request::default()
    }
}
