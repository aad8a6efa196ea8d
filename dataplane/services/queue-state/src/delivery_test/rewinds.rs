//! A queue skips no record that replaces a lost one, and goes back only after a loss or damage, whatever the clock did.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_domain::catalog::QueueAttributes;
use anabranch_process::Clock as _;
use anabranch_queues::{Path, Settlement};
use anabranch_store::entry::{EntryFault, RecordKey};
use tokio::time::sleep;

use super::world::{DAMAGED_HEADER, World};

/// Appends one entry for each text to shard 0, a minute after the previous entries.
fn put_later(world: &World, texts: &[&str]) {
    world.cluster.parts().skipped += Duration::from_mins(1);
    for text in texts {
        world.put(0, &[(*text).to_owned()], None);
    }
}

/// Appends one entry for each letter to shard 0.
fn put_letters_at(world: &World, time: Timestamp, letters: &str) {
    for letter in letters.chars() {
        world.put_at(time, 0, &[letter.to_string()], None);
    }
}

/// Appends one entry to shard 0 while the clock is an hour ahead, and corrects the clock.
fn put_with_clock_ahead(world: &World, text: &str) {
    world.cluster.parts().skipped += Duration::from_hours(1);
    world.put(0, &[text.to_owned()], None);
    world.cluster.parts().skipped -= Duration::from_hours(1);
}

/// Receives and acknowledges records, and returns their joined data.
async fn work(world: &World) -> String {
    let mut texts = String::new();
    for delivery in world.receive(Path::Normal, 10).await {
        texts.push_str(&String::from_utf8_lossy(&delivery.data));
        world
            .settle(Path::Normal, &delivery, Settlement::Acknowledge)
            .await;
    }
    texts
}

/// Like [`work`], but also for the records that return after a timeout.
async fn work_until_idle(world: &World) -> String {
    let mut texts = String::new();
    for _ in 0..5 {
        world.cluster.parts().skipped += Duration::from_mins(1);
        texts += &work(&World::gateway_of(&world.cluster)).await;
    }
    texts
}

/// Puts and acknowledges one record at a time, so that each gets a mark.
async fn work_through(world: &World, texts: &[&str]) {
    for text in texts {
        put_later(world, &[text]);
        assert_eq!(work(world).await, *text);
    }
}

async fn with_three_acknowledged_records() -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    work_through(&world, &["a", "b", "c"]).await;
    world
}

#[tokio::test(start_paused = true)]
async fn the_record_after_an_expired_one_is_no_sign_of_a_loss() {
    let world = with_three_acknowledged_records().await;
    put_later(&world, &["d"]);
    assert_eq!(work(&World::gateway_of(&world.cluster)).await, "d");

    // The first gateway still has the cursor before "d".
    world.expire_before(0, 3);
    world.lag_at(0, 1);
    assert_eq!(work(&world).await, "");
    assert_eq!(world.backlog().await.expired, 0);
}

#[tokio::test(start_paused = true)]
async fn a_queue_goes_back_to_the_first_lost_record_and_not_to_the_end_of_a_lagging_replica() {
    for replacements in [&["x"][..], &["x", "y"], &["x", "y", "z"]] {
        let world = with_three_acknowledged_records().await;
        world.lose_from(0, 1);
        put_later(&world, replacements);
        world.lag_at(0, 0);
        assert_eq!(work(&world).await, replacements.concat());
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_continues_after_a_shard_that_has_lost_all_its_records() {
    for has_seen_close in [false, true] {
        let world = with_three_acknowledged_records().await;
        put_later(&world, &["d", "e", "f"]);
        if has_seen_close {
            world.replace_shard(0, 3);
        }
        assert_eq!(world.receive(Path::Normal, 1).await.len(), 1);
        world.lose_from(0, 0);
        if !has_seen_close {
            world.replace_shard(0, 3);
        }
        world.monitor();
        world.put(3, &["x".to_owned()], None);
        assert_eq!(work_until_idle(&world).await, "x", "{has_seen_close}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_trimmed_less_brings_back_no_acknowledged_record() {
    let world = with_three_acknowledged_records().await;
    put_later(&world, &["d", "e"]);
    world.expire_before(0, 5);
    world.monitor();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.backlog().await.expired, 2);

    world.expire_before(0, 0);
    put_later(&world, &["f"]);
    assert_eq!(work(&World::gateway_of(&world.cluster)).await, "def");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_clock_is_no_sign_of_a_loss_and_does_not_lengthen_one() {
    let world = World::new(0, QueueAttributes::default()).await;
    put_with_clock_ahead(&world, "a");
    put_later(&world, &["b"]);
    assert_eq!(work(&world).await, "ab");
    work_through(&world, &["c"]).await;

    world.cluster.parts().skipped += Duration::from_hours(2);
    world.lose_from(0, 2);
    put_later(&world, &["x"]);
    assert_eq!(work(&world).await, "x");

    put_with_clock_ahead(&world, "y");
    put_later(&world, &["z"]);
    assert_eq!(work(&world).await, "yz");
    world.cluster.parts().skipped += Duration::from_hours(2);
    put_later(&world, &["d"]);
    assert_eq!(work(&world).await, "d");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_clock_hides_no_later_loss() {
    let world = World::new(0, QueueAttributes::default()).await;
    put_with_clock_ahead(&world, "a");
    assert_eq!(work(&world).await, "a");
    work_through(&world, &["b", "c"]).await;

    world.lose_from(0, 2);
    put_later(&world, &["x", "y"]);
    assert_eq!(work(&world).await, "xy");
}

/// An entry whose records or header are damaged, or whose key is missing.
fn faults() -> [EntryFault; 3] {
    let key = RecordKey::new([1; 32]).fingerprint();
    [
        EntryFault::Record(0),
        DAMAGED_HEADER,
        EntryFault::MissingKey(key),
    ]
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_replacement_hides_no_loss() {
    for fault in faults() {
        for (index, expected) in [(1, "yz"), (2, "xz"), (3, "xy")] {
            let world = with_three_acknowledged_records().await;
            world.lose_from(0, 1);
            put_later(&world, &["x", "y", "z"]);
            world.damage(0, index, fault.clone());
            assert_eq!(work(&world).await, expected, "{fault}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_becomes_unreadable_repeats_at_most_its_own_records() {
    for fault in faults() {
        for damaged in 0..4 {
            let world = World::new(0, QueueAttributes::default()).await;
            put_later(&world, &["a", "b", "c", "d"]);
            assert_eq!(work(&world).await, "abcd");
            world.damage(0, damaged, fault.clone());
            work_through(&world, &["e"]).await;
            world.repair();
            let is_mark_unreadable = damaged == 3 && fault == DAMAGED_HEADER;
            let repeated = if is_mark_unreadable { "d" } else { "" };
            assert_eq!(work_until_idle(&world).await, repeated, "{fault}");
        }
    }
}

/// Each bit of `pattern` damages one of four entries.
fn damage_by(world: &World, pattern: u8) {
    for index in (0..4).filter(|index| pattern >> index & 1 == 1) {
        world.damage(0, index, DAMAGED_HEADER);
    }
}

#[tokio::test(start_paused = true)]
async fn no_damage_before_or_after_a_loss_hides_a_replacement_with_the_same_time() {
    let patterns = [0, 0b1000, 0b1010].map(|before| (0..16).map(move |after| (before, after)));
    for (before, after) in patterns.into_iter().flatten() {
        for (kept, locates_damage) in [(0, true), (0, false), (1, false), (2, true), (3, false)] {
            let world = World::new(0, QueueAttributes::default()).await;
            world.cluster.parts().locates_damage = locates_damage;
            let time = world.cluster.now();
            put_letters_at(&world, time, "abcd");
            damage_by(&world, before);
            work(&world).await;

            let replacements = &"1234"[kept..];
            world.lose_from(0, kept as u64);
            world.repair();
            put_letters_at(&world, time, replacements);
            damage_by(&world, after);
            let mut delivered = work(&world).await;
            put_letters_at(&world, time, "z");
            delivered += &work(&world).await;
            let is_intact = |(index, _): &(usize, char)| after >> index & 1 == 0;
            let mut intact = "1234".char_indices().skip(kept).filter(is_intact);
            assert!(
                intact.all(|(_, it)| delivered.contains(it)),
                "{kept} {before:04b} {after:04b}"
            );
            world.repair();
            world.monitor();
            delivered += &work_until_idle(&world).await;
            assert!(
                replacements.chars().all(|it| delivered.contains(it)),
                "{delivered} with {kept} kept, and the damage {before:04b} and {after:04b}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transient_error_is_not_taken_for_an_unreadable_start() {
    let world = with_three_acknowledged_records().await;
    world.lose_from(0, 0);
    put_later(&world, &["w", "x", "y", "z"]);
    damage_by(&world, 0b0111);
    world.cluster.parts().are_headers_unavailable = true;
    world.try_receive(Path::Normal, 10).await.ok();
    world.cluster.parts().are_headers_unavailable = false;
    world.repair();
    assert_eq!(work_until_idle(&world).await, "wxyz");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_start_of_a_shard_brings_back_no_expired_record() {
    let world = with_three_acknowledged_records().await;
    world.cluster.parts().locates_damage = false;
    world.expire_before(0, 2);
    world.damage(0, 2, DAMAGED_HEADER);
    work_through(&world, &["d"]).await;
    let backlog = world.backlog().await;
    assert_eq!(backlog.visible + backlog.in_flight, 0);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_was_wholly_unreadable_is_compared_after_its_repair() {
    for (is_lost, closes) in [(false, false), (false, true), (true, false), (true, true)] {
        let world = with_three_acknowledged_records().await;
        world.cluster.parts().locates_damage = false;
        if is_lost {
            world.lose_from(0, 1);
            put_later(&world, &["x", "y"]);
        }
        damage_by(&world, 0b0111);
        work_through(&world, &["d"; 20]).await;
        if closes {
            world.replace_shard(0, 3);
        }
        world.monitor();
        assert_eq!(work_until_idle(&world).await, "");

        world.repair();
        sleep(Duration::from_mins(1)).await;
        let expected = if is_lost { "xy" } else { "" };
        let delivered = work_until_idle(&world).await;
        assert_eq!(delivered.trim_end_matches('d'), expected);
        assert_eq!(delivered.contains('d'), is_lost);

        // The comparison is over, so new damage at its mark repeats nothing.
        damage_by(&world, 0b0100);
        sleep(Duration::from_mins(1)).await;
        assert_eq!(work_until_idle(&world).await, "");
    }
}

#[tokio::test(start_paused = true)]
async fn spreading_damage_does_not_hide_an_earlier_loss() {
    let world = with_three_acknowledged_records().await;
    world.cluster.parts().locates_damage = false;
    world.lose_from(0, 2);
    put_later(&world, &["x"]);
    damage_by(&world, 0b0111);
    work_through(&world, &["d"]).await;
    damage_by(&world, 0b1000);
    work_through(&world, &["e"]).await;
    world.repair();
    world.monitor();
    assert_eq!(work_until_idle(&world).await, "xde");
}

#[tokio::test(start_paused = true)]
async fn damage_at_the_end_of_a_shard_holds_back_no_intact_record() {
    for (pattern, locates_damage, expected) in [
        (0b1000, true, "abc"),
        (0b1101, true, "b"),
        (0b1000, false, "abc"),
        (0b1110, false, "a"),
        (0b1010, false, "ac"),
        (0b1011, false, "c"),
    ] {
        let world = World::new(0, QueueAttributes::default()).await;
        world.cluster.parts().locates_damage = locates_damage;
        put_later(&world, &["a", "b", "c", "d"]);
        damage_by(&world, pattern);
        assert_eq!(work(&world).await, expected);
        let backlog = world.backlog().await;
        assert_eq!(
            backlog.visible + backlog.in_flight,
            u64::from(pattern.count_ones())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn damage_at_the_end_of_a_closed_shard_repeats_nothing() {
    let world = World::new(0, QueueAttributes::default()).await;
    put_later(&world, &["a", "b", "c", "d"]);
    damage_by(&world, 0b1000);
    world.replace_shard(0, 3);
    world.monitor();
    assert_eq!(work_until_idle(&world).await, "abc");
    world.repair();
    sleep(Duration::from_mins(1)).await;
    assert_eq!(work_until_idle(&world).await, "d");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_replacement_at_the_newest_mark_hides_no_loss() {
    let world = World::new(0, QueueAttributes::default()).await;
    put_later(&world, &["a", "b", "c", "d", "e"]);
    assert_eq!(work(&world).await, "abcde");
    world.lose_from(0, 3);
    put_later(&world, &["x", "y", "z"]);
    world.damage(0, 4, DAMAGED_HEADER);
    assert_eq!(work(&world).await, "abcxz");
}

#[tokio::test(start_paused = true)]
async fn a_loss_rewinds_although_all_records_have_the_same_time() {
    let old = "abcdef";
    let new = "1234567";
    for kept in 0..old.len() {
        for written in 0..=new.len() {
            let world = World::new(0, QueueAttributes::default()).await;
            let time = world.cluster.now();
            let put = |letters: &str| put_letters_at(&world, time, letters);
            for pair in ["ab", "cd", "ef"] {
                put(pair);
                assert_eq!(work(&world).await, pair);
            }
            world.lose_from(0, kept as u64);
            put(&new[..written]);
            let expected = &new[..written];
            assert_eq!(work(&world).await, expected, "{kept} records are kept");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_receive_that_meets_the_end_of_the_shard_hides_no_replacement_before_it() {
    let world = with_three_acknowledged_records().await;
    put_later(&world, &["d"]);
    sleep(Duration::from_secs(1)).await;
    world.lose_from(0, 1);
    put_later(&world, &["x"]);
    assert_eq!(work(&world).await, "x");
}

#[tokio::test(start_paused = true)]
async fn a_lost_record_that_was_read_ahead_does_not_stand_in_for_its_replacement() {
    let world = with_three_acknowledged_records().await;
    put_later(&world, &["d", "e"]);
    sleep(Duration::from_secs(1)).await;
    put_later(&world, &["f"]);
    assert_eq!(world.receive(Path::Normal, 1).await.len(), 1);
    world.lose_from(0, 5);
    world.put(0, &["x".to_owned()], None);
    assert_eq!(work(&world).await + &work(&world).await, "ex");
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_queue_without_receives_has_the_replacements() {
    let world = with_three_acknowledged_records().await;
    sleep(Duration::from_mins(2)).await;
    world.lose_from(0, 1);
    put_later(&world, &["x", "y"]);
    world.monitor();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.backlog().await.visible, 2);
}

#[tokio::test(start_paused = true)]
async fn a_loss_at_the_end_of_a_long_backlog_repeats_only_its_last_step() {
    let world = World::new(0, QueueAttributes::default()).await;
    for _ in 0..4 {
        world.put(0, &vec![String::new(); 500], None);
    }
    put_later(&world, &["a", "b", "c"]);
    for expected in [1000, 1000, 3] {
        assert_eq!(world.receive(Path::Normal, 1000).await.len(), expected);
    }
    world.lose_from(0, 2001);
    world.put(0, &["x".to_owned()], None);
    assert_eq!(work(&world).await, "ax");
}

#[tokio::test(start_paused = true)]
async fn an_unmarked_cursor_notices_a_loss_before_and_after_its_first_mark() {
    let world = World::new(0, QueueAttributes::default()).await;
    world.cluster.parts().drops_marks = true;
    work_through(&world, &["a", "b", "c"]).await;
    world.lose_from(0, 2);
    work_through(&world, &["d", "e"]).await;

    world.cluster.parts().drops_marks = false;
    work_through(&world, &["f"]).await;
    world.lose_from(0, 4);
    world.cluster.parts().skipped = Duration::ZERO;
    work_through(&world, &["x"]).await;
}

/// The queue has delivered four records, and has stored its cursor without marks.
async fn with_unmarked_cursor() -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    world.cluster.parts().drops_marks = true;
    work_through(&world, &["a", "b", "c", "d"]).await;
    sleep(Duration::from_mins(2)).await;
    world.cluster.parts().drops_marks = false;
    world
}

#[tokio::test(start_paused = true)]
async fn no_damage_hides_a_loss_from_an_unmarked_cursor() {
    for (pattern, locates_damage) in (0..16).flat_map(|it| [(it, true), (it, false)]) {
        let world = with_unmarked_cursor().await;
        world.cluster.parts().locates_damage = locates_damage;
        world.lose_from(0, 2);
        put_later(&world, &["x", "y", "z"]);
        damage_by(&world, pattern);
        let mut delivered = work(&world).await;
        assert!(delivered.contains('z'), "{pattern:04b}");
        world.repair();
        world.monitor();
        delivered += &work_until_idle(&world).await;
        assert!(
            delivered.contains('x') && delivered.contains('y'),
            "{pattern:04b}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_damage_before_an_unmarked_cursor_blocks_new_records() {
    for (pattern, locates_damage) in (0..16).flat_map(|it| [(it, true), (it, false)]) {
        let world = with_unmarked_cursor().await;
        world.cluster.parts().locates_damage = locates_damage;
        damage_by(&world, pattern);
        put_later(&world, &["z"]);
        assert!(work(&world).await.ends_with('z'), "{pattern:04b}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unmarked_cursor_gets_its_first_mark_without_a_receive() {
    let world = with_unmarked_cursor().await;
    world.monitor();
    sleep(Duration::from_secs(1)).await;
    world.lose_from(0, 3);
    put_letters_at(&world, Timestamp::EPOCH, "x");
    assert_eq!(work(&world).await, "x");
}

#[tokio::test(start_paused = true)]
async fn gateways_with_outdated_cursors_deliver_each_record_once() {
    let first = with_three_acknowledged_records().await;
    let second = World::gateway_of(&first.cluster);
    for text in ["d", "e", "f"] {
        work_through(&second, &[text]).await;
        work_through(&first, &[&text.to_uppercase()]).await;
    }
    first.lose_from(0, 4);
    work_through(&second, &["x"]).await;
    work_through(&first, &["y"]).await;
}
