//! Reads for lagging followers, in virtual time.

use anabranch_domain::{Bootstrap, InitialState, Record, ShardUid};
use anabranch_store::entry::{BatchBuilder, Position};
use anabranch_store::keys::LogKey;
use anabranch_store::{Family, MemoryStore, WriteSet, commit};

use crate::group::catch_up::{CatchUp, Fetched};
use crate::group::repair::LogRepair;
use crate::group::throttle::budget::*;
use crate::replica_test::replicas;
use crate::values::message_size::MESSAGE_TARGET_BYTES;
use crate::values::types::Vote;
use crate::{Replicas, ShardLimits};

const RATE: u64 = 8 << 20;
const SHARDS: u64 = 30;
const ENTRY_BYTES: usize = 256 << 10;
const NODE: u64 = 7;

/// A pod that leads all its shards.
struct Pod {
    replicas: Replicas,
    follower_throttle: Arc<FollowerThrottle>,
}

impl Pod {
    fn new(tail_cache_bytes: usize) -> Self {
        let limits = ShardLimits {
            tail_cache_bytes_max: tail_cache_bytes,
            ..ShardLimits::default()
        };
        Self {
            replicas: replicas(Arc::new(MemoryStore::new()), limits),
            follower_throttle: Arc::new(FollowerThrottle::new(Some(RATE))),
        }
    }

    /// An empty log that this pod leads.
    async fn log(&self, shard: u64) -> Arc<Journal> {
        let initial_state = InitialState::open(Timestamp::from_millis(1_000));
        let shard = ShardUid::from_bits(shard.into());
        let group = (self.replicas).group(shard, initial_state, Bootstrap::SingleVoter);
        let journal = group.journal().clone();
        journal.load().await.expect("nothing is damaged");
        journal.with_mut(|state| state.vote = Some(Vote::new_committed(1, NODE)));
        journal
    }

    /// Reads entries for one follower.
    fn reader(&self, journal: &Arc<Journal>) -> Reader {
        let catch_up = CatchUp {
            journal: journal.clone(),
            repair: LogRepair::new(journal.clone(), None, Arc::default()),
            throttle: self.follower_throttle.clone(),
        };
        Reader(catch_up, None)
    }
}

struct Reader(CatchUp, Option<FollowerReads>);

impl Reader {
    /// The number of entries that one message takes from disk.
    async fn read(&mut self, index: u64) -> u64 {
        let read = self.0.read(index, self.1.take()).await;
        let Fetched { entries, reads, .. } = read.expect("the entries are intact");
        self.1 = Some(reads);
        entries.len() as u64
    }
}

/// Appends an entry of [`ENTRY_BYTES`] and writes it to disk.
async fn write(journal: &Arc<Journal>) {
    let index = journal
        .with(LogState::next_index)
        .expect("the log is loaded");
    let position = Position {
        term: 1,
        leader: NODE,
        index,
    };
    let mut batch = BatchBuilder::plain(ENTRY_BYTES);
    let record = Record {
        partition_key: Some("k".into()),
        explicit_hash_key: None,
        data: vec![0; ENTRY_BYTES - 100].into(),
    };
    batch.push(&record).expect("the record fits");
    let entry_position = journal.entry_position().expect("the log is loaded");
    let builder = batch.finish(journal.shard(), entry_position);
    let (entry, bytes) = builder.place_as_entry(journal.shard(), position);
    journal.with_mut(|state| state.append(entry));
    let mut set = WriteSet::new();
    set.put_critical(
        Family::Log,
        LogKey::new(journal.shard(), index).encode(),
        bytes,
    );
    commit(&**journal.store(), set).await.expect("written");
    journal.with_mut(|state| state.note_stored_through(index));
}

/// Commits all entries and drops them from memory.
fn commit_all(journal: &Journal) {
    journal.with_mut(|state| state.applied = state.last);
    journal.with_mut(|state| state.evict_through(u64::MAX));
}

/// Sends all entries to a new follower until `until`. Returns the number of bytes.
async fn catch_up(mut reader: Reader, entries: u64, until: Instant) -> u64 {
    let mut next = 0;
    let mut bytes = 0;
    while next < entries {
        let sent = tokio::time::timeout_at(until, reader.read(next));
        let Ok(sent) = sent.await else { break };
        next += sent;
        bytes += sent * ENTRY_BYTES as u64;
    }
    bytes
}

#[tokio::test(start_paused = true)]
async fn followers_of_many_shards_share_one_rate_limit() {
    let pod = Pod::new(0);
    let mut journals = Vec::new();
    for shard in 0..SHARDS {
        let journal = pod.log(shard).await;
        for _ in 0..64 {
            write(&journal).await;
        }
        commit_all(&journal);
        journals.push(journal);
    }
    let until = Instant::now() + Duration::from_secs(10);
    let readers = journals.iter().map(|journal| pod.reader(journal));
    let filled = readers.map(|reader| tokio::spawn(catch_up(reader, 64, until)));
    let filled = futures_util::future::join_all(filled).await;
    let filled: Vec<u64> = filled.into_iter().map(|done| done.expect("done")).collect();
    let sent: u64 = filled.iter().sum();
    // Ten seconds' worth, the full bucket, and one message on credit.
    let message = (MESSAGE_TARGET_BYTES + ENTRY_BYTES) as u64;
    assert!(sent <= 11 * RATE + message, "{sent} bytes in ten seconds");
    assert!(sent >= 9 * RATE, "{sent} bytes in ten seconds");
    let least = filled.iter().min().unwrap();
    let most = filled.iter().max().unwrap();
    // The first followers empty the full bucket.
    assert!(
        *least > 0 && most - least <= RATE + 2 * message,
        "{filled:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_small_messages_gets_the_same_share() {
    let pod = Pod::new(0);
    let journal = pod.log(0).await;
    write(&journal).await;
    commit_all(&journal);
    let until = Instant::now() + Duration::from_mins(1);
    let copy = async |message_bytes: u64| {
        let mut reads = FollowerReads::new(pod.follower_throttle.clone());
        let mut bytes = 0;
        while Instant::now() < until {
            assert_eq!(reads.acquire(&journal).await, Permit::Charged);
            // The read from disk.
            sleep(Duration::from_millis(1)).await;
            reads.charge(message_bytes);
            bytes += message_bytes;
        }
        bytes
    };
    let full = MESSAGE_TARGET_BYTES as u64;
    let shares = futures_util::future::join_all([full, full, full / 32].map(copy)).await;
    for share in &shares {
        assert!((18 * RATE..22 * RATE).contains(share), "{shares:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_keeps_up_is_not_throttled() {
    let pod = Pod::new(64 << 20);
    let journal = pod.log(1).await;
    write(&journal).await;
    // Other followers have put the bucket an hour's worth into debt.
    pod.follower_throttle.charge(3_600 * RATE);
    let begun = Instant::now();
    let mut reader = pod.reader(&journal);
    for next in 0..10 {
        // Entries in memory are free, committed or not.
        if next % 2 == 0 {
            journal.with_mut(|state| state.applied = state.last);
        }
        assert_eq!(reader.read(next).await, 0);
        write(&journal).await;
    }
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(pod.follower_throttle.take_sent_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_put_that_needs_a_lagging_follower_is_not_throttled() {
    let pod = Pod::new(0);
    let journal = pod.log(1).await;
    for _ in 0..64 {
        write(&journal).await;
    }
    commit_all(&journal);
    pod.follower_throttle.charge(3_600 * RATE);
    // An entry that cannot be committed without this follower.
    write(&journal).await;
    let begun = Instant::now();
    let filled = catch_up(pod.reader(&journal), 64, begun + Duration::from_mins(1)).await;
    assert_eq!(filled, 64 * ENTRY_BYTES as u64);
    assert!(
        begun.elapsed() < Duration::from_secs(1),
        "{:?}",
        begun.elapsed()
    );
    // The bytes are counted nevertheless.
    assert_eq!(pod.follower_throttle.take_sent_bytes() / (1 << 20), 15);
}

#[tokio::test(start_paused = true)]
async fn no_follower_is_throttled_before_the_first_commit_of_a_leader() {
    let pod = Pod::new(0);
    let journal = pod.log(1).await;
    for _ in 0..8 {
        write(&journal).await;
    }
    commit_all(&journal);
    // A new election.
    journal.with_mut(|state| state.vote = Some(Vote::new_committed(2, NODE)));
    pod.follower_throttle.charge(3_600 * RATE);
    let begun = Instant::now();
    let filled = catch_up(pod.reader(&journal), 8, begun + Duration::from_mins(1)).await;
    assert_eq!(filled, 8 * ENTRY_BYTES as u64);
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_with_producers_that_exceed_the_limit() {
    let pod = Pod::new(0);
    let journal = pod.log(1).await;
    for _ in 0..100 {
        write(&journal).await;
    }
    commit_all(&journal);
    let mut reader = pod.reader(&journal);
    let mut next = 0;
    let begun = Instant::now();
    // Producers write at twice the limit.
    let writing = async {
        loop {
            sleep(Duration::from_millis(16)).await;
            write(&journal).await;
            commit_all(&journal);
        }
    };
    let filling = async {
        loop {
            let end = journal.with(LogState::next_index).unwrap_or_default();
            if next == end {
                return;
            }
            next += reader.read(next).await;
        }
    };
    tokio::select! {
        () = writing => {}
        done = tokio::time::timeout(Duration::from_secs(20), filling) => done.expect("the follower caught up"),
    }
    let least = 100 * ENTRY_BYTES as u64 / RATE - 2;
    assert!(
        begun.elapsed() >= Duration::from_secs(least),
        "{:?}",
        begun.elapsed()
    );
}
