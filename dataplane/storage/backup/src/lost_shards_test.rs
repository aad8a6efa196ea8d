//! The chunks of shards that a restore or an unseen deletion leaves behind.

use super::*;

impl Site {
    /// Uploads a chunk for each of `count` new entries.
    fn add_chunks(&self, shard: ShardUid, count: usize) {
        let mut world = self.quiet.1.lock().unwrap();
        for _ in 0..count {
            world.append(shard, b"record");
            let entries = &world.logs[&shard].entries;
            let (name, bytes) = build_chunk(&entries[entries.len() - 1..], None);
            self.backend.insert(&name.to_string(), bytes);
        }
    }

    /// Continues with the same catalog in the next generation.
    async fn take_over(&mut self, id: u64) -> Claim {
        let owner = Owner {
            name: String::new(),
            claimed_at: self.clock.now(),
        };
        let claim = owners::take_over(&self.bucket, id, owner).await.unwrap();
        self.backup = Self::start_as(claim, &self.quiet, &self.clock);
        claim
    }

    async fn take_over_as_restore(&mut self) {
        let claim = self.take_over(2).await;
        let catalog = self.quiet.snapshot();
        let recording = restore::record_lost_shards(&self.bucket, claim, &catalog);
        recording.await.unwrap();
    }

    async fn collect_after(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.round().await;
            self.backup.collect(Scope::All).await.unwrap();
        }
    }

    fn delete_log(&self, shard: ShardUid) {
        self.quiet.1.lock().unwrap().logs.remove(&shard);
    }

    fn chunk_count(&self, shard: ShardUid) -> usize {
        self.names(&format!("shards/{shard}/")).len()
    }
}

#[tokio::test]
async fn lost_shards_leave_with_the_last_point_from_before_the_restore() {
    let mut site = Site::new();
    let lost = [1, 2, u128::MAX].map(ShardUid::from_bits);
    // More than a listing returns.
    let counts = [1_001, 1, 1];
    site.add_chunks(site.shard, 1);
    for (shard, count) in lost.into_iter().zip(counts) {
        site.add_chunks(shard, count);
    }
    site.round().await;
    site.take_over_as_restore().await;
    // As of a stream that is deleted later, and retains its records.
    let retained = ShardUid::from_bits(3);
    site.add_chunks(retained, 1);
    site.collect_after(2).await;
    assert_eq!(lost.map(|it| site.chunk_count(it)), counts);
    site.collect_after(4).await;
    assert_eq!(lost.map(|it| site.chunk_count(it)), [0; 3]);
    assert_eq!(
        [site.shard, retained].map(|it| site.chunk_count(it)),
        [1; 2]
    );
    assert_eq!(site.names("deletions/"), [""; 0]);
}

#[tokio::test]
async fn volumes_that_take_the_prefix_back_keep_the_shards_that_a_restore_had_lost() {
    let mut site = Site::new();
    let retained = ShardUid::from_bits(1);
    site.add_chunks(retained, 1);
    site.round().await;
    site.take_over_as_restore().await;
    assert_eq!(site.names("deletions/").len(), 1);
    site.take_over(3).await;
    site.collect_after(6).await;
    assert_eq!(site.chunk_count(retained), 1);
    assert_eq!(site.names("deletions/"), [""; 0]);
}

#[tokio::test]
async fn a_shard_that_no_point_names_leaves_after_the_window_unless_its_log_is_back() {
    let mut site = Site::new();
    let [deleted, retained, returned] = [1, 2, 3].map(ShardUid::from_bits);
    let shards = [deleted, retained, returned, site.shard];
    for shard in shards {
        site.add_chunks(shard, 1);
    }
    site.delete_log(deleted);
    site.delete_log(returned);
    site.collect_after(2).await;
    assert_eq!(shards.map(|it| site.chunk_count(it)), [1; 4]);

    site.quiet.log(returned, |_| ());
    site.backup = Site::start(&site.quiet, &site.clock);
    site.collect_after(12).await;
    assert_eq!(shards.map(|it| site.chunk_count(it)), [0, 1, 1, 1]);
    assert_eq!(site.names("deletions/"), [""; 0]);
}
