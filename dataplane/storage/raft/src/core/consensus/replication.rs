//! Replicates the log: turns the messages of raft-rs into requests to peers, and their answers back into raft-rs messages.
//!
//! The library expects heartbeats to repair what the network loses. There are none here, so every request has an answer or
//! fails, and a follower whose request has failed is probed again.

use std::any::Any;

use anabranch_domain::{PodName, ShardUid};
use anabranch_store::LogError;
use anabranch_store::entry::Entry;
use anabranch_store::keys::LogKey;
use bytes::Bytes;
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use super::Consensus;
use crate::values::entry_list::{Confirmation, LISTED_BYTES_MAX, ListedEntry};
use crate::values::messages::{self, Appended, Readers, RequestVote};
use crate::values::proto as pb;
use crate::values::proto::request::Call;
use crate::values::proto::response::Answer;
use crate::values::types::{LeaderId, Vote};

/// Identifies the requests to one follower since its last failure or rejection. Results from an earlier session are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub node: u64,
    number: u64,
}

/// A request with the entries after `previous_end`, through `end`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub session: Session,
    previous_end: u64,
    end: u64,
}

/// A follower's answer to a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Installed {
    /// The end of the entries that the snapshot includes.
    pub end: u64,
    /// The follower's vote.
    pub vote: Vote,
}

/// What a replica wants done for one of the other replicas.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Sends an entry in a list, and reports to [`Consensus::on_listed`].
    List(ListedEntry, Sent),
    /// Sends a request, and reports to [`Consensus::on_appended`].
    Append(Box<pb::Request>, Sent),
    /// Calls [`Consensus::take_commit_index`] when the next requests leave for the follower's pod, or after a pause.
    CommitIndexLater(Session, Readers),
    /// For the replica with this node ID.
    Errand(u64, Errand),
}

/// A rare effect, which gets a task of its own.
#[derive(Debug)]
pub(crate) enum Errand {
    /// Asks for a vote, and reports to [`Consensus::on_voted`].
    Vote(Box<pb::Request>, Vote),
    /// Sends the snapshot at the start of the log, and reports to [`Consensus::on_installed`].
    Snapshot(Session, Vote),
    /// Reads entries from this index on, and reports to [`Consensus::on_fetched`].
    Fetch(Session, u64, Option<FetchState>),
    /// Calls [`Consensus::probe`] after a pause, once the follower's pod answers.
    ProbeLater(Session),
}

/// What one [`Errand::Fetch`] leaves for the next one, until the follower has caught up.
pub(crate) type FetchState = Box<dyn Any + Send>;

impl Effect {
    pub(crate) fn node(&self) -> u64 {
        match self {
            Self::List(_, sent) | Self::Append(_, sent) => sent.session.node,
            Self::CommitIndexLater(session, _) => session.node,
            Self::Errand(node, _) => *node,
        }
    }
}

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Follower {
    session: Session,
    /// As of the follower's last answer to a request of its own.
    takes_lists: bool,
    has_answered: bool,
    /// The end of the committed entries, as last sent to this follower.
    told_committed: u64,
    /// Whether [`Effect::CommitIndexLater`] is under way.
    is_commit_index_queued: bool,
    /// As of the follower's last answer.
    readers: Readers,
    /// As of the follower's last answer, and true before the first one. `None` after a request has failed.
    has_room: Option<bool>,
    /// How far the next probe goes back after a conflict. Doubles, because a follower's hint does not skip its entries of older terms.
    step_back: u64,
    is_fetching: bool,
    /// Set between two reads from disk.
    reads: Option<FetchState>,
}

/// The other replicas, while this one leads.
#[derive(Debug)]
pub(super) struct Followers {
    shard: Bytes,
    all: Vec<Follower>,
    last_session: u64,
}

impl Followers {
    pub(super) fn new(shard: ShardUid) -> Self {
        Self {
            shard: Bytes::copy_from_slice(&shard.to_bytes()),
            all: Vec::new(),
            last_session: 0,
        }
    }

    pub(super) fn clear(&mut self) {
        self.all.clear();
    }

    pub(super) fn has_answered(&self, node: u64) -> bool {
        let mut all = self.all.iter();
        all.any(|follower| follower.session.node == node && follower.has_answered)
    }

    /// What `node` has said about its volume. `None` if it does not answer.
    pub(super) fn has_room(&self, node: u64) -> Option<bool> {
        self.all.iter().find(|it| it.session.node == node)?.has_room
    }

    pub(super) fn any_lacks_room(&self) -> bool {
        self.all.iter().any(|it| it.has_room == Some(false))
    }

    fn of(&mut self, node: u64) -> Option<&mut Follower> {
        self.all.iter_mut().find(|it| it.session.node == node)
    }

    fn of_session(&mut self, session: Session) -> Option<&mut Follower> {
        self.all.iter_mut().find(|it| it.session == session)
    }

    fn offset_of(&self, session: Session) -> Option<usize> {
        self.all.iter().position(|it| it.session == session)
    }

    fn new_session(&mut self, node: u64) -> Session {
        self.last_session += 1;
        let number = self.last_session;
        Session { node, number }
    }

    /// Starts the next session, if `session` is the present one.
    fn renew(&mut self, session: Session) -> Option<&mut Follower> {
        let next = self.new_session(session.node);
        let follower = self.of_session(session)?;
        follower.session = next;
        follower.is_fetching = false;
        follower.told_committed = 0;
        follower.is_commit_index_queued = false;
        Some(follower)
    }

    fn request(&self, to: u64, call: Call) -> pb::Request {
        pb::Request {
            id: 0,
            shard: self.shard.clone(),
            to,
            call: Some(call),
        }
    }
}

impl Consensus {
    /// Passes on the effects with the pods that they are for, once the vote under which they arose is on disk.
    pub(crate) fn take_effects(&mut self, mut take: impl FnMut(&PodName, Effect)) {
        if !self.has_effects() {
            return;
        }
        for effect in self.effects.drain(..) {
            if let Some(pod) = self.members.pod_of(effect.node()) {
                take(pod, effect);
            }
        }
    }

    /// Makes the other members the followers, if this replica leads.
    pub(super) fn update_followers(&mut self) {
        if self.leadership().is_none() {
            return;
        }
        let members = self.members.hosts();
        let own = self.raft.id;
        let followers = &mut self.followers.all;
        followers.retain(|it| members.contains_key(&it.session.node));
        for node in members.keys().copied().filter(|node| *node != own) {
            if self.followers.of(node).is_none() {
                let session = self.followers.new_session(node);
                self.followers.all.push(Follower {
                    session,
                    takes_lists: false,
                    has_answered: false,
                    told_committed: 0,
                    is_commit_index_queued: false,
                    readers: Readers::Some,
                    has_room: Some(true),
                    step_back: 1,
                    is_fetching: false,
                    reads: None,
                });
            }
            // The library sends a snapshot only to a follower that has answered a heartbeat.
            if let Some(progress) = self.raft.mut_prs().get_mut(node) {
                progress.recent_active = true;
            }
        }
    }

    pub(crate) fn is_in_session(&mut self, session: Session) -> bool {
        self.is_running() && self.followers.of_session(session).is_some()
    }

    /// Turns the library's messages into effects, and continues with followers whose next entry is only on disk.
    pub(super) fn send_requests(&mut self) -> Result<(), LogError> {
        let mut messages = std::mem::take(&mut self.raft.msgs);
        for message in messages.drain(..) {
            match message.msg_type {
                MessageType::MsgAppend => {
                    self.send_entries(message.to, message.index, message.entries.len());
                }
                MessageType::MsgSnapshot => self.send_snapshot(message.to),
                MessageType::MsgRequestVote => self.ask_for_vote(&message),
                // A leadership transfer does not wait for the library's request: see `begin_transfer`.
                MessageType::MsgTimeoutNow => {}
                other => return Err(LogError::Raft(format!("unexpected message {other:?}"))),
            }
        }
        self.raft.msgs = messages;
        for follower in 0..self.followers.all.len() {
            self.continue_from_disk(follower);
        }
        Ok(())
    }

    fn ask_for_vote(&mut self, message: &Message) {
        let Some(vote) = self.vote else {
            return;
        };
        let request = RequestVote {
            vote,
            last: self.log().position(message.index),
            is_transfer: message.context == raft::CAMPAIGN_TRANSFER,
        };
        let call = Call::RequestVote(request.to_proto());
        let request = self.followers.request(message.to, call);
        let errand = Errand::Vote(Box::new(request), vote);
        self.effects.push(Effect::Errand(message.to, errand));
    }

    /// Sends the entry that this leader has just appended. With records, it is `encoded`, and goes into a list for the followers that
    /// were sent all earlier entries.
    pub(super) fn send_newest(&mut self, encoded: Option<&Bytes>) -> Result<(), LogError> {
        let end = self.log().end;
        let committed = self.raft.raft_log.committed;
        let shard_start = self.state().shard_start;
        let has_committed = self.log().position(committed).map(LeaderId::of) == self.leadership();
        let encoded = encoded.filter(|bytes| has_committed && bytes.len() <= LISTED_BYTES_MAX);
        for follower in &mut self.followers.all {
            let session = follower.session;
            let Some(progress) = self.raft.mut_prs().get_mut(session.node) else {
                continue;
            };
            let is_next = progress.state == ProgressState::Replicate
                && progress.next_idx == end
                && !progress.is_paused();
            let Some(bytes) = encoded.filter(|_| is_next && follower.takes_lists) else {
                self.raft.send_append(session.node);
                continue;
            };
            progress.update_state(end);
            follower.told_committed = committed;
            let entry = ListedEntry {
                key: LogKey::new(self.shard, end - 1),
                committed_end: committed,
                shard_start,
                bytes: bytes.clone(),
            };
            let sent = Sent {
                session,
                previous_end: end - 1,
                end,
            };
            self.effects.push(Effect::List(entry, sent));
        }
        self.send_requests()
    }

    /// Sends the `count` entries after `previous_end`.
    fn send_entries(&mut self, to: u64, previous_end: u64, count: usize) {
        let Some(leader) = self.leadership() else {
            return;
        };
        let log = self.raft.store();
        let committed = self.raft.raft_log.committed;
        let previous = log.position(previous_end);
        let mut request = messages::append_to_proto(leader, previous, log.position(committed));
        request.shard_start = log.state.shard_start;
        if count > 0 {
            log.visit(previous_end, |entry| {
                messages::add_entry(&mut request, entry);
                request.entries.len() < count
            });
        }
        let is_trimmed = previous_end < log.start;
        let Some(follower) = self.followers.of(to) else {
            return;
        };
        let session = follower.session;
        let end = previous_end + count as u64;
        if request.entries.len() < count || is_trimmed {
            return self.on_unreachable(session);
        }
        follower.told_committed = follower.told_committed.max(committed.min(end));
        let request = self.followers.request(to, Call::AppendEntries(request));
        let sent = Sent {
            session,
            previous_end,
            end,
        };
        self.effects.push(Effect::Append(Box::new(request), sent));
    }

    fn send_snapshot(&mut self, to: u64) {
        if let (Some(leader), Some(follower)) = (self.leadership(), self.followers.of(to)) {
            let errand = Errand::Snapshot(follower.session, Vote::for_leader(leader));
            self.effects.push(Effect::Errand(to, errand));
        }
    }

    /// The library sends nothing while the next entry of a follower is only on disk. It is read once a probe without entries
    /// has shown that the follower can take it.
    fn continue_from_disk(&mut self, follower: usize) {
        let session = self.followers.all[follower].session;
        let start = self.log().start;
        let end = self.log().end;
        let Some(progress) = self.raft.mut_prs().get_mut(session.node) else {
            return;
        };
        let index = progress.next_idx - 1;
        let follower = &mut self.followers.all[follower];
        if index >= end {
            follower.reads = None;
        }
        if progress.is_paused() || follower.is_fetching || index >= end {
            return;
        }
        if index < start {
            progress.become_snapshot(start);
            self.send_snapshot(session.node);
        } else if progress.state == ProgressState::Probe {
            progress.pause();
            self.send_entries(session.node, index, 0);
        } else {
            follower.is_fetching = true;
            let errand = Errand::Fetch(session, index, follower.reads.take());
            self.effects.push(Effect::Errand(session.node, errand));
        }
    }

    /// Handles the result of [`Errand::Fetch`]. Returns the requests with these entries, which the caller sends itself.
    pub(crate) fn on_fetched(
        &mut self,
        session: Session,
        entries: Vec<Entry>,
        reads: FetchState,
    ) -> Result<Vec<(pb::Request, Sent)>, LogError> {
        let Some(follower) = self.followers.of_session(session) else {
            return Ok(Vec::new());
        };
        follower.is_fetching = false;
        follower.reads = Some(reads);
        let before = self.effects.len();
        self.raft.mut_store().fetched = entries;
        self.raft.send_append(session.node);
        let sent = self.send_requests();
        self.raft.mut_store().fetched = Vec::new();
        sent?;
        let mut requests = Vec::new();
        for effect in self.effects.split_off(before) {
            match effect {
                Effect::Append(request, sent) => requests.push((*request, sent)),
                other => self.effects.push(other),
            }
        }
        Ok(requests)
    }

    /// Handles the answer to [`Effect::List`]. After a refusal, a request of its own shows what the follower needs.
    pub(crate) fn on_listed(
        &mut self,
        sent: Sent,
        confirmation: Option<Confirmation>,
    ) -> Result<(), LogError> {
        let Some(follower) = self.followers.of_session(sent.session) else {
            return Ok(());
        };
        if let Some(Confirmation { readers, has_room }) = confirmation {
            follower.readers = readers;
            follower.has_room = Some(has_room);
            return self.on_matched(sent.session, sent.end);
        }
        self.followers.renew(sent.session);
        if let Some(progress) = self.raft.mut_prs().get_mut(sent.session.node) {
            progress.become_probe();
            self.raft.send_append(sent.session.node);
        }
        self.send_requests()
    }

    /// Handles the answer to [`Effect::Append`]. `None`: there is none.
    pub(crate) fn on_appended(
        &mut self,
        sent: Sent,
        answer: Option<&Answer>,
    ) -> Result<(), LogError> {
        let Some(Answer::Appended(answer)) = answer else {
            if let Some(follower) = self.followers.of_session(sent.session) {
                follower.has_room = None;
            }
            self.on_unreachable(sent.session);
            return self.send_requests();
        };
        if let Some(follower) = self.followers.of_session(sent.session) {
            follower.takes_lists = answer.takes_lists;
            follower.readers = Readers::if_any(!answer.has_no_readers);
            follower.has_room = Some(!answer.has_no_room);
        }
        match Appended::from_proto(answer).ok() {
            Some(Appended::Done) => return self.on_matched(sent.session, sent.end),
            Some(Appended::Conflict(hint)) if sent.previous_end > 0 => self.on_conflict(sent, hint),
            Some(Appended::HigherVote(vote)) => {
                self.yield_to(vote)?;
                self.on_unreachable(sent.session);
            }
            Some(Appended::Conflict(_)) | None => self.on_unreachable(sent.session),
        }
        self.send_requests()
    }

    /// Handles the answer to [`Errand::Snapshot`]. `None`: there is none.
    pub(crate) fn on_installed(
        &mut self,
        session: Session,
        answer: Option<Installed>,
    ) -> Result<(), LogError> {
        match answer {
            Some(Installed { end, vote }) if Some(vote.leader) == self.leadership() => {
                return self.on_matched(session, end);
            }
            Some(Installed { vote, .. }) => self.yield_to(vote)?,
            None => {}
        }
        self.on_unreachable(session);
        Ok(())
    }

    /// The follower has this leader's entries through `end` on disk.
    fn on_matched(&mut self, session: Session, end: u64) -> Result<(), LogError> {
        let Some(follower) = self.followers.of_session(session) else {
            return Ok(());
        };
        follower.has_answered = true;
        follower.step_back = 1;
        let has_room = follower.has_room != Some(false);
        let log_end = self.log().end;
        if let Some(progress) = self.raft.mut_prs().get_mut(session.node)
            && progress.state == ProgressState::Replicate
            && progress.next_idx > log_end
            && has_room
        {
            // Nothing is left to send, so the answer can only commit entries.
            progress.maybe_update(end);
            progress.ins.free_to(end);
            if end > self.raft.raft_log.committed {
                self.raft.maybe_commit();
            }
            self.announce_commit_index();
            return Ok(());
        }

        let answer = Message {
            from: session.node,
            term: self.raft.term,
            index: end,
            ..Message::default()
        };
        let progress = self.raft.mut_prs().get_mut(session.node);
        // The library ignores an answer that tells nothing new, also if it confirms a probe.
        let is_probed = progress.is_some_and(|progress| {
            let is_probed = progress.state != ProgressState::Replicate
                && end >= progress.matched
                && (end + 1 >= progress.next_idx && end >= progress.pending_snapshot);
            if is_probed {
                progress.become_replicate();
                progress.next_idx = end + 1;
            }
            is_probed
        });
        self.step(MessageType::MsgAppendResponse, answer)?;
        let progress = self.raft.prs().get(session.node);
        if self.must_wait_for_room(session.node) {
            self.raft.msgs.retain(|message| message.to != session.node);
            self.on_unreachable(session);
        } else if is_probed && progress.is_some_and(|it| it.next_idx <= self.log().end) {
            self.raft.send_append(session.node);
        }
        self.send_requests()?;
        self.announce_commit_index();
        Ok(())
    }

    /// The follower lacks the entry before those that were sent. `hint`: it has none of this leader's after that end.
    fn on_conflict(&mut self, sent: Sent, hint: u64) {
        let node = sent.session.node;
        let start = self.log().start;
        let Some(follower) = self.followers.renew(sent.session) else {
            return;
        };
        let mut guess = sent.previous_end.saturating_sub(follower.step_back);
        if sent.previous_end > start {
            // Try the start of the log before going further back, because a snapshot is the last resort.
            guess = guess.max(start);
        }
        follower.has_answered = true;
        follower.step_back = follower.step_back.saturating_mul(2);
        if let Some(progress) = self.raft.mut_prs().get_mut(node) {
            if progress.matched >= sent.previous_end {
                // With asynchronous durability, a power loss can erase entries that the follower has acknowledged.
                progress.matched = 0;
            }
            progress.become_probe();
            let end = hint.min(guess);
            progress.next_idx = progress.next_idx.max(end + 1);
            self.raft.send_append(node);
        }
    }

    /// Sends nothing to the follower until [`Self::probe`].
    pub(crate) fn on_unreachable(&mut self, session: Session) {
        let Some(follower) = self.followers.renew(session) else {
            return;
        };
        let errand = Errand::ProbeLater(follower.session);
        self.effects.push(Effect::Errand(session.node, errand));
        if let Some(progress) = self.raft.mut_prs().get_mut(session.node) {
            let next = progress.next_idx;
            progress.snapshot_failure();
            progress.become_probe();
            if progress.matched == 0 {
                // The follower's progress is unknown. Keep the next index, because its log is more likely complete than empty.
                progress.next_idx = next;
            }
            progress.pause();
        }
    }

    /// Asks whether the follower has the entry before its next one.
    pub(crate) fn probe(&mut self, session: Session) -> Result<(), LogError> {
        let start = self.log().start;
        let is_in_session = self.is_in_session(session);
        let progress = self.raft.mut_prs().get_mut(session.node);
        let Some(progress) = progress.filter(|_| is_in_session) else {
            return Ok(());
        };
        let previous_end = (progress.next_idx - 1).max(start);
        progress.next_idx = previous_end + 1;
        self.send_entries(session.node, previous_end, 0);
        self.send_requests()
    }

    /// The end of the log of the follower at `offset`, if it has all entries but not their commit index.
    fn end_without_commit_index(&self, offset: usize) -> Option<u64> {
        let follower = &self.followers.all[offset];
        let log = &self.raft.raft_log;
        let progress = self.raft.prs().get(follower.session.node)?;
        let end = progress.next_idx - 1;
        let is_due = progress.state == ProgressState::Replicate
            && end == log.store.end
            && follower.told_committed < log.committed;
        is_due.then_some(end)
    }

    /// The shard's next entries carry the commit index. Until then, it waits for a list to the follower's pod.
    pub(super) fn announce_commit_index(&mut self) {
        for offset in 0..self.followers.all.len() {
            if !self.followers.all[offset].is_commit_index_queued
                && self.end_without_commit_index(offset).is_some()
            {
                let follower = &mut self.followers.all[offset];
                follower.is_commit_index_queued = true;
                let effect = Effect::CommitIndexLater(follower.session, follower.readers);
                self.effects.push(effect);
            }
        }
    }

    /// Sends the commit index again to a follower that may have lost it in a crash.
    pub(crate) fn repeat_commit_index(&mut self, node: u64) {
        if let Some(follower) = self.followers.of(node) {
            follower.told_committed = 0;
            self.announce_commit_index();
        }
    }

    /// The commit index for a list that leaves now. `None` if entries have carried it, or will.
    pub(crate) fn take_commit_index(&mut self, session: Session) -> Option<pb::CommitIndex> {
        let offset = self.followers.offset_of(session)?;
        self.followers.all[offset].is_commit_index_queued = false;
        self.leadership()?;
        self.end_without_commit_index(offset)?;
        let end = self.raft.raft_log.committed;
        self.followers.all[offset].told_committed = end;
        Some(pb::CommitIndex {
            shard: self.followers.shard.clone(),
            committed: self.log().position(end).map(messages::position_to_proto),
        })
    }

    /// The follower has not taken the commit index from a list. A request of its own also shows what the follower lacks.
    pub(crate) fn on_commit_index_refused(&mut self, session: Session) {
        if let Some(offset) = self.followers.offset_of(session) {
            self.followers.all[offset].told_committed = 0;
            self.send_commit_index_to(offset);
        }
    }

    /// Sends the commit index at once to the followers that lack it.
    pub(super) fn send_commit_index(&mut self) {
        for offset in 0..self.followers.all.len() {
            self.send_commit_index_to(offset);
        }
    }

    fn send_commit_index_to(&mut self, offset: usize) {
        if let Some(log_end) = self.end_without_commit_index(offset) {
            self.send_entries(self.followers.all[offset].session.node, log_end, 0);
        }
    }
}
