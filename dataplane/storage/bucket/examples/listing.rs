//! Measures look-ups by time among many chunks of one shard: `listing URL CHUNKS [--fill]`.
//!
//! `--fill` first writes that many empty objects with the names of chunks. The traffic of the shard has days and quiet weeks.

use std::error::Error;
use std::time::{Duration, Instant};

use anabranch_bucket::ConnectionArgs;
use anabranch_domain::tiering::{ChunkName, Search, Target};
use anabranch_domain::{ShardUid, Timestamp};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};

const SHARD: ShardUid = ShardUid::from_bits(1);
/// 8 MiB in batches of 10 KiB.
const ENTRIES: u64 = 800;
const PAGE: usize = 64;
const LOOKUPS: usize = 100;

fn chunks(count: u64) -> Vec<ChunkName> {
    let mut time = Timestamp::from_secs(1_700_000_000);
    let chunk = |number: u64| {
        let hour = time.as_secs() / 3_600 % 24;
        let week = time.as_secs() / 604_800;
        let seconds = if hour < 8 { 40 } else { 8 } * if week.is_multiple_of(3) { 10 } else { 1 };
        let previous_time = time;
        time = time.plus(Duration::from_secs(seconds));
        ChunkName {
            shard: SHARD,
            first_index: number * ENTRIES,
            end_index: (number + 1) * ENTRIES,
            first_ordinal: number * ENTRIES * 10,
            next_ordinal: (number + 1) * ENTRIES * 10,
            previous_time,
            last_time: time,
            last_checksum: 0,
            bytes: 8 << 20,
            checksum: 0,
        }
    };
    (0..count).map(chunk).collect()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, count, flags @ ..] = &arguments[..] else {
        return Err("usage: listing URL CHUNKS [--fill]".into());
    };
    let bucket = &ConnectionArgs::default().open(url)?;
    let all = chunks(count.parse()?);
    let last = all.last().ok_or("CHUNKS must be at least 1")?;
    if let (Some(root), [_]) = (url.strip_prefix("file://"), flags) {
        // Without the syncs of a put.
        for chunk in &all {
            let path = std::path::Path::new(root).join(chunk.to_string());
            if std::fs::File::create(&path).is_err() {
                path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
                std::fs::File::create(&path)?;
            }
        }
    } else if !flags.is_empty() {
        let put = async |chunk: &ChunkName| bucket.put(&chunk.to_string(), "".into()).await;
        let puts = stream::iter(&all).map(put).buffer_unordered(32);
        puts.try_collect::<()>().await?;
    }
    let mut random = fastrand::Rng::with_seed(1);
    let mut listings = vec![];
    let mut times = vec![];
    for _ in 0..LOOKUPS {
        let wanted = &all[random.usize(..all.len())];
        let target = Target::Time(wanted.last_time);
        let mut search = Search::new(target, 0..last.end_index, last.last_time.as_millis());
        let started = Instant::now();
        let mut count = 0;
        while let Some(from) = search.next_listing() {
            search.take(from, &bucket.chunks(SHARD, from, PAGE).await?);
            count += 1;
        }
        assert_eq!(search.found(), wanted.first_index);
        listings.push(count);
        times.push(started.elapsed());
    }
    let each = times.iter().sum::<Duration>() / listings.iter().sum::<u32>();
    listings.sort_unstable();
    times.sort_unstable();
    let median = LOOKUPS / 2;
    let worst = LOOKUPS - 1;
    println!(
        "{count} chunks: {} listings (at most {}), {:.1?} (at most {:.1?}), {each:.1?} for each listing",
        listings[median], listings[worst], times[median], times[worst]
    );
    Ok(())
}
