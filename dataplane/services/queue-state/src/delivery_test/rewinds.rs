//! A queue goes back only to records that its shard has lost, whatever a single replica says and whatever the clock did.

use std::time::Duration;

use anabranch_domain::catalog::QueueAttributes;
use anabranch_queues::{Path, Settlement};
use anabranch_store::entry::EntryFault;
use tokio::time::sleep;

use super::world::World;

/// Appends one entry for each text to shard 0, a minute after the previous entries.
fn put_later(world: &World, texts: &[&str]) {
    world.cluster.parts().skipped += Duration::from_mins(1);
    for text in texts {
        world.put(0, &[(*text).to_owned()], None);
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

async fn with_three_acknowledged_records() -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    put_later(&world, &["a", "b", "c"]);
    assert_eq!(work(&world).await, "abc");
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
async fn records_that_only_another_replica_has_trimmed_are_no_sign_of_a_loss() {
    let world = with_three_acknowledged_records().await;
    put_later(&world, &["d", "e"]);
    world.expire_before(0, 5);
    world.monitor();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(world.backlog().await.expired, 2);

    world.expire_before(0, 0);
    put_later(&world, &["f"]);
    assert_eq!(work(&World::gateway_of(&world.cluster)).await, "f");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_clock_is_no_sign_of_a_loss_and_does_not_lengthen_one() {
    let world = World::new(0, QueueAttributes::default()).await;
    put_with_clock_ahead(&world, "a");
    put_later(&world, &["b", "c"]);
    assert_eq!(work(&world).await, "abc");

    // The time of "a" is now in the past, so the record looks like a replacement.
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
    put_later(&world, &["b", "c"]);
    assert_eq!(work(&world).await, "bc");

    world.lose_from(0, 2);
    put_later(&world, &["x", "y"]);
    assert_eq!(work(&world).await, "xy");
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replacement_hides_no_loss() {
    let world = with_three_acknowledged_records().await;
    world.lose_from(0, 1);
    world.cluster.parts().skipped += Duration::from_mins(1);
    world.put(0, &["x".to_owned()], Some(EntryFault::Record(0)));
    put_later(&world, &["y", "z"]);
    assert_eq!(work(&world).await, "yz");
}

#[tokio::test(start_paused = true)]
async fn a_loss_of_any_length_is_found_exactly() {
    let old = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    let new = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
    for kept in 0..old.len() {
        for written in 0..=new.len() {
            let world = World::new(0, QueueAttributes::default()).await;
            put_later(&world, &old);
            assert_eq!(work(&world).await, old.concat());
            world.lose_from(0, kept as u64);
            put_later(&world, &new[..written]);
            let expected = new[..written].concat();
            assert_eq!(work(&world).await, expected, "{kept} records are kept");
        }
    }
}
