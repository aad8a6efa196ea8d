//! Tests moves of replicas whose records are both in the bucket and on the volumes.

use anabranch_bucket::{Faults, MemoryBackend};
use anabranch_domain::shard_state::AppendToken;
use anabranch_domain::tiering::{ChunkName, covered_end};
use anabranch_domain::{ShardId, Timestamp};
use anabranch_process::{Clock as _, SystemClock};
use anabranch_shard_api::ReadFrom;

use super::tier_test::{DOWN, Records, SETTINGS, Server, TARGET, chunks_in, damage, read_on};
use super::*;
use crate::ShardLimits;
use crate::tests::handle_test::{SHARD, records};
use crate::tests::replicated_test::{Cluster, TIME_LIMIT};

const DAY: Duration = Duration::from_hours(24);

/// A server that has uploaded chunks, and keeps their entries for a day.
async fn uploaded() -> (Server, Vec<ChunkName>) {
    let server = Server::new();
    Tiering::of(&server.registry).set_local_retentions([(SHARD, DAY)].into());
    server.append(0..60).await;
    server.world.pass_ms(120_000);
    server.rounds(TARGET).await;
    let chunks = chunks_in(&server.backend);
    assert!(chunks.len() > 4 && server.local_start() == 0);
    (server, chunks)
}

/// The first entry that a new replica would copy.
async fn first_copied(server: &Server) -> u64 {
    let in_bucket = server.tier().not_to_copy(server.shard().group()).await;
    in_bucket.map_or(0, |it| it.last_index + 1)
}

async fn is_released(server: &Server) -> bool {
    let now = server.registry.clock().now();
    server.tier().release_log(server.shard().group(), now).await
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_keeps_its_log_if_the_last_chunks_or_all_are_lost() {
    let (server, chunks) = uploaded().await;
    assert!(is_released(&server).await);
    for lost in [&chunks[2..], &chunks[..2]] {
        for chunk in lost {
            server.backend.remove(&chunk.to_string());
        }
        assert!(!is_released(&server).await);
    }

    // No leader has uploaded so few records, so they were copied.
    let quiet = Server::new();
    quiet.append(0..1).await;
    assert!(is_released(&quiet).await);
}

#[tokio::test(start_paused = true)]
async fn entries_are_copied_while_their_calls_may_be_retried() {
    let (server, old) = uploaded().await;
    server.append(60..120).await;
    server.rounds(TARGET).await;
    let all = chunks_in(&server.backend);
    assert!(all.len() > old.len());
    assert_eq!(first_copied(&server).await, covered_end(&old, 0));
    server.world.pass_ms(120_000);
    server.rounds(TARGET).await;
    assert_eq!(first_copied(&server).await, covered_end(&all, 0));
}

#[tokio::test(start_paused = true)]
async fn entries_are_copied_from_the_first_missing_or_truncated_chunk_on() {
    let (server, chunks) = uploaded().await;
    server.backend.remove(&chunks[3].to_string());
    assert_eq!(first_copied(&server).await, chunks[3].first_index);
    server
        .backend
        .insert(&chunks[2].to_string(), "short".into());
    assert_eq!(first_copied(&server).await, chunks[2].first_index);
    damage(&server.backend, chunks[1]);
    assert_eq!(first_copied(&server).await, 0);
}

#[tokio::test(start_paused = true)]
async fn everything_is_copied_in_a_pause_in_an_outage_and_for_replicated_state() {
    let (server, _) = uploaded().await;
    server.tier().pause(Some("a pod has no bucket".to_owned()));
    assert_eq!(first_copied(&server).await, 0);
    server.tier().pause(None);
    let hangs = Faults {
        delay: DAY,
        ..Faults::default()
    };
    for faults in [DOWN, hangs] {
        server.backend.set_faults(faults);
        assert_eq!(first_copied(&server).await, 0);
        assert!(!is_released(&server).await);
    }
    server.backend.set_faults(Faults::default());
    assert!(first_copied(&server).await > 0);
    let state = TierTarget {
        may_leave_volume: false,
        ..TARGET
    };
    server.rounds(state).await;
    assert_eq!(first_copied(&server).await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_chunks_of_another_history_replace_no_entry() {
    let (server, own) = uploaded().await;
    let other = Server::new();
    other
        .shard()
        .append(records(&["other"]))
        .await
        .expect("it appends");
    other.append(0..40).await;
    other.rounds(TARGET).await;
    for chunk in own {
        server.backend.remove(&chunk.to_string());
    }
    for (name, bytes) in other.backend.objects() {
        server.backend.insert(&name, bytes);
    }
    assert!(covered_end(&chunks_in(&server.backend), 0) > 0);
    assert_eq!(first_copied(&server).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_keeps_its_log_until_it_has_filled_the_gaps() {
    let (server, chunks) = uploaded().await;
    for lost in [0, 2, 3] {
        server.backend.remove(&chunks[lost].to_string());
    }
    let delay = Duration::from_secs(4);
    server.backend.set_faults(Faults {
        delay,
        ..Faults::default()
    });
    assert!(!is_released(&server).await);
    server.backend.set_faults(Faults::default());
    assert!(is_released(&server).await);
    assert_eq!(
        covered_end(&chunks_in(&server.backend), 0),
        covered_end(&chunks, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_gap_keeps_the_log_after_a_restart_and_is_not_filled_in_a_pause() {
    let (server, chunks) = uploaded().await;
    let server = server.restarted().await;
    Tiering::of(&server.registry).set_local_retentions([(SHARD, DAY)].into());
    server.tier().pause(Some("not claimed".to_owned()));
    assert!(is_released(&server).await);
    server.backend.remove(&chunks[0].to_string());
    assert!(!is_released(&server).await);
    assert_eq!(chunks_in(&server.backend), chunks[1..]);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_upload_into_a_gap_is_read_back_before_the_log_is_released() {
    let (server, chunks) = uploaded().await;
    let intact = server.backend.objects();
    let first = chunks[1].first_index;
    server
        .tier()
        .state
        .lock()
        .unverified_gaps
        .insert(SHARD, first);
    damage(&server.backend, chunks[1]);
    assert!(is_released(&server).await);
    assert_eq!(server.backend.objects(), intact);
}

/// Three pods with a bucket and a local retention of a day.
struct Pool {
    cluster: Cluster,
    backend: Arc<MemoryBackend>,
    appended: Records,
}

impl Pool {
    fn new(replicas: usize) -> Self {
        Self {
            cluster: Cluster::bootstrapped_with(replicas, ShardLimits::default()),
            backend: MemoryBackend::new(),
            appended: Vec::new(),
        }
    }

    fn append(&mut self) {
        let appended = (0..20).map(|it| self.cluster.append(&it.to_string()));
        self.appended.extend(appended);
    }

    /// Runs the rounds of a pod as if each record were three minutes older. Returns the end of the chunks.
    fn rounds(&self, slot: usize) -> u64 {
        let process = self.cluster.processes[slot].as_ref().expect("it runs");
        let registry = Arc::clone(&process.registry);
        let bucket = Bucket::over("memory", self.backend.clone());
        let settings = TierSettings {
            local_retention: DAY,
            ..SETTINGS
        };
        self.cluster.run(slot, |_| async move {
            let tier = Tiering::of(&registry).set_bucket(bucket, settings);
            let now = SystemClock.now().plus(Duration::from_mins(3));
            while tier.round(&registry, &[TARGET], now).await.has_more {}
        });
        covered_end(&chunks_in(&self.backend), 0)
    }

    fn local_start(&self, slot: usize) -> u64 {
        self.cluster.run(slot, |shard| async move {
            // A leader that has left the group unloads its log, at any moment.
            let starts = async {
                loop {
                    if let Some(visible) = shard.journal().visible() {
                        return visible.start;
                    }
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    let _ = shard.load().await;
                }
            };
            let start = tokio::time::timeout(TIME_LIMIT, starts).await;
            start.expect("loaded")
        })
    }

    /// Waits until the pod serves all records. It must never return others.
    fn check_serves_all(&self, slot: usize) {
        self.rounds(slot);
        let appended = self.appended.clone();
        self.cluster.run(slot, |shard| async move {
            let deadline = tokio::time::Instant::now() + TIME_LIMIT;
            for from in [
                ReadFrom::TrimHorizon,
                ReadFrom::Timestamp(Timestamp::from_secs(1)),
            ] {
                loop {
                    let (read, error) = read_on(&shard, from).await;
                    assert!(appended.starts_with(&read), "{read:?}");
                    if read == appended {
                        break;
                    }
                    assert!(tokio::time::Instant::now() < deadline, "{error:?}");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        });
    }
}

#[test]
fn successive_replicas_start_after_the_chunks_and_serve_all_records() {
    let mut pool = Pool::new(1);
    for (from, to) in [(0, 1), (1, 2)] {
        pool.append();
        let start = pool.local_start(from);
        let uploaded = pool.rounds(from);
        assert!(uploaded > start);
        let token = AppendToken::from_bits(1 << (100 + from));
        let retried = pool.cluster.append_with(token, "retried");
        pool.cluster.change_replicas(&[to]);
        assert_eq!(pool.local_start(to), uploaded);
        assert_eq!(pool.local_start(from), start, "the leader trims nothing");

        pool.cluster.kill(from);
        pool.cluster.kill(to);
        pool.cluster.start(to);
        assert_eq!(pool.cluster.append_with(token, "retried"), retried);
        pool.appended.push(retried);
        pool.check_serves_all(to);
    }
}

#[test]
fn a_closed_shard_moves_without_its_records() {
    let mut pool = Pool::new(1);
    pool.append();
    let children = vec![ShardId::new(1).expect("small")];
    let closed = pool
        .cluster
        .run(0, |shard| async move { shard.close(1, children).await });
    let uploaded = pool.rounds(0);
    pool.cluster.change_replicas(&[1]);
    assert!(uploaded > 20);
    assert_eq!(pool.local_start(1), uploaded);
    let moved = pool
        .cluster
        .run(1, |shard| async move { shard.summary().await });
    assert_eq!(moved.expect("loaded"), closed.expect("closed"));
    pool.check_serves_all(1);
}

#[test]
fn a_new_replica_leads_a_follower_whose_log_ends_before_its_own_starts() {
    let mut pool = Pool::new(2);
    pool.append();
    pool.cluster.hand_over(0, 1);
    pool.cluster.change_replicas(&[1]);
    pool.append();
    let uploaded = pool.rounds(1);
    pool.cluster.change_replicas(&[2]);
    pool.cluster.kill(1);
    pool.cluster.change_replicas(&[2, 0]);
    pool.append();
    pool.check_serves_all(0);
    assert_eq!(pool.local_start(0), uploaded);
}

#[test]
fn a_former_voter_keeps_its_log() {
    let mut pool = Pool::new(2);
    pool.append();
    pool.cluster.change_replicas(&[0]);
    pool.append();
    assert!(pool.rounds(0) > 30);
    pool.cluster.change_replicas(&[0, 1]);
    pool.check_serves_all(1);
    assert_eq!(pool.local_start(1), 0);
}

#[test]
fn a_chunk_that_its_leader_has_not_read_back_is_verified_by_the_next_one() {
    let mut pool = Pool::new(1);
    pool.append();
    pool.rounds(0);
    let last = chunks_in(&pool.backend).pop().expect("a chunk");
    damage(&pool.backend, last);
    pool.cluster.kill(0);
    pool.cluster.start(0);
    pool.append();
    pool.rounds(0);
    pool.cluster.change_replicas(&[1]);
    assert!(pool.local_start(1) > last.end_index);
    pool.check_serves_all(1);
}
