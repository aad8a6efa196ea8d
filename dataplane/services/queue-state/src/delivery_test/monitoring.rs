//! Changes of the catalog while receives wait and the monitor runs.

use std::time::Duration;

use anabranch_domain::QueueId;
use anabranch_domain::catalog::{QueueAttributes, UpdateQueue};
use anabranch_queues::Path;
use tokio::time::sleep;

use super::world::{QUEUE, World};

#[tokio::test(start_paused = true)]
async fn a_waiting_receive_uses_a_visibility_timeout_that_has_changed() {
    let world = World::new(0, QueueAttributes::default()).await;
    let change = async {
        sleep(Duration::from_millis(500)).await;
        world.cluster.apply(UpdateQueue {
            id: QUEUE,
            visibility_timeout_secs: Some(600),
            dead_letters: None,
        });
        world.put(0, &["a".to_owned()], None);
    };
    let (received, ()) = tokio::join!(world.receive(Path::Normal, 1), change);
    assert_eq!(received.len(), 1);
    sleep(Duration::from_mins(1)).await;
    assert_eq!(world.backlog().await.in_flight, 1);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_is_not_open_causes_no_measurements_of_the_others() {
    let mut requests = Vec::new();
    for is_open in [true, false] {
        let world = World::new(0, QueueAttributes::default()).await;
        let other = QueueId::from_bits(2);
        world.create_queue(other, QueueAttributes::default());
        if is_open {
            world.open(other).await;
        }
        let open_queues = world.monitor();
        sleep(Duration::from_secs(50)).await;
        requests.push(world.cluster.parts().requests);
        world.open(other).await;
        sleep(Duration::from_secs(2)).await;
        assert_eq!(*open_queues.borrow(), 2);
    }
    assert_eq!(requests[0], requests[1]);
}
