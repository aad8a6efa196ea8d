//! Records that a shard has, but cannot return.

use anabranch_domain::catalog::QueueAttributes;
use anabranch_queues::{Path, Settlement};
use anabranch_store::entry::{EntryFault, RecordKey};

use super::world::World;

/// Shard 0 has the records `a`, `b` and `c`, and `b` has the fault.
async fn with_fault(fault: EntryFault) -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    for (text, fault) in [("a", None), ("b", Some(fault)), ("c", None)] {
        world.put(0, &[text.to_owned()], fault);
    }
    let received = world.receive(Path::Normal, 10).await;
    let texts: Vec<_> = received.iter().map(|it| it.data.clone()).collect();
    assert_eq!(texts, ["a", "c"]);
    for delivery in &received {
        world
            .settle(Path::Normal, delivery, Settlement::Acknowledge)
            .await;
    }
    world
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_becomes_a_dead_letter_that_is_delivered_after_a_repair() {
    let world = with_fault(EntryFault::Record(0)).await;
    for _ in 0..15 {
        assert!(world.receive(Path::Normal, 10).await.is_empty());
    }
    assert_eq!(world.backlog().await.dead_visible, 1);
    assert!(world.receive(Path::DeadLetter, 10).await.is_empty());
    world.repair();
    let mut delivered = Vec::new();
    for _ in 0..5 {
        let received = world.receive(Path::DeadLetter, 10).await;
        delivered.extend(received.into_iter().map(|it| it.data));
    }
    assert_eq!(delivered, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn a_record_waits_for_its_encryption_key_without_using_up_its_receives() {
    let key = RecordKey::new([1; 32]).fingerprint();
    let world = with_fault(EntryFault::MissingKey(key)).await;
    let mut failures = 0;
    for _ in 0..20 {
        failures += usize::from(world.try_receive(Path::Normal, 10).await.is_err());
    }
    assert!(failures > 0, "the workers learn of the missing key");
    world.repair();
    let mut counts = Vec::new();
    for _ in 0..2 {
        let received = world.receive(Path::Normal, 10).await;
        counts.extend(received.iter().map(|it| it.receive_count));
    }
    assert_eq!(counts, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_after_a_pause_blocks_no_later_one() {
    let world = World::new(0, QueueAttributes::default()).await;
    world.put(0, &["a".to_owned()], None);
    assert_eq!(world.receive(Path::Normal, 10).await.len(), 1);
    assert!(world.receive(Path::Normal, 10).await.is_empty());
    world.put(0, &["b".to_owned()], Some(EntryFault::Record(0)));
    world.put(0, &["c".to_owned()], None);
    let received = world.receive(Path::Normal, 10).await;
    let texts: Vec<_> = received.into_iter().map(|it| it.data).collect();
    assert_eq!(texts, ["c"]);
}
