//! The object of a queue is deleted, and the same manifest is applied again.

use std::time::Duration;

use anabranch_domain::catalog::{QueueAttributes, QueueStart};
use anabranch_domain::{QueueUid, StreamUid};
use anabranch_process::Clock as _;
use anabranch_queues::{Path, Settlement};
use tokio::time::sleep;

use super::world::{QUEUE, World};

/// A queue that has had three records. One is acknowledged, and two wait.
async fn with_two_waiting_records() -> World {
    let world = World::new(0, QueueAttributes::default()).await;
    world.put(0, &["a", "b", "c"].map(str::to_owned), None);
    let first = world.receive(Path::Normal, 1).await.remove(0);
    world
        .settle(Path::Normal, &first, Settlement::Acknowledge)
        .await;
    world
}

/// Replaces the queue in the catalog by a later incarnation that starts at `Latest`.
async fn apply_again(world: &World, continues_earlier: bool) {
    sleep(Duration::from_secs(5)).await;
    let now = world.cluster.now();
    world.change_stream(|stream| {
        for queue in stream.queues.values_mut() {
            queue.uid = QueueUid::from_bits(queue.uid.to_bits() + 1);
            queue.created = now;
            queue.start = QueueStart::Latest;
            queue.continues_earlier = continues_earlier;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_pruned_queue_comes_back_with_its_waiting_records_each_time() {
    let world = with_two_waiting_records().await;
    for _ in 0..10 {
        apply_again(&world, true).await;
        world.open(QUEUE).await;
        assert_eq!(world.backlog().await.visible, 2);
    }
    assert_eq!(world.receive(Path::Normal, 10).await.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_does_not_continue_starts_afresh() {
    let world = with_two_waiting_records().await;
    apply_again(&world, false).await;
    world.open(QUEUE).await;
    assert_eq!(world.backlog().await.visible, 0);
}

#[tokio::test(start_paused = true)]
async fn a_queue_starts_afresh_after_delete_queue() {
    // This catalog still lists the deleted queue, so the feed of the receive tries to open it again.
    let world = with_two_waiting_records().await;
    world.remove_state().await;
    apply_again(&world, true).await;
    world.open(QUEUE).await;
    assert_eq!(world.backlog().await.visible, 0);
}

#[tokio::test(start_paused = true)]
async fn a_queue_inherits_no_position_in_another_stream() {
    let world = with_two_waiting_records().await;
    apply_again(&world, true).await;
    world.change_stream(|stream| stream.uid = StreamUid::from_bits(7));
    world.open(QUEUE).await;
    assert_eq!(world.backlog().await.visible, 0);
}
