//! A dead letter tells since when it is one.

use std::time::Duration;

use anabranch_domain::catalog::QueueAttributes;
use anabranch_process::Clock as _;
use anabranch_queues::{Path, Settlement};

use super::world::World;

#[tokio::test(start_paused = true)]
async fn a_dead_letter_has_the_time_of_its_last_failure_in_each_delivery() {
    let attributes = QueueAttributes {
        visibility_timeout_secs: 0,
        max_receive_count: Some(1),
    };
    let world = World::new(0, attributes).await;
    world.put(0, &["poison".to_owned()], None);
    for _ in 0..2 {
        assert_eq!(world.receive(Path::Normal, 1).await[0].dead_since, None);
        let before = world.cluster.now();
        assert!(world.receive(Path::Normal, 1).await.is_empty());
        let after = world.cluster.now();

        world.cluster.parts().skipped += Duration::from_mins(1);
        let first = world.receive(Path::DeadLetter, 1).await.remove(0);
        let again = world.receive(Path::DeadLetter, 1).await.remove(0);
        assert!((before..=after).contains(&first.dead_since.expect("a time")));
        assert_eq!(again.dead_since, first.dead_since);
        world
            .settle(Path::DeadLetter, &again, Settlement::Restore)
            .await;
    }
}
