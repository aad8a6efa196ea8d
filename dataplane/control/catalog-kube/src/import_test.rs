//! The objects of a restored stream, and what its closed shards cost.

use anabranch_domain::backup::plan_restore;
use anabranch_domain::catalog::{
    CreateStream, Queue, QueueAttributes, QueueStart, Shard, Snapshot,
};
use anabranch_domain::tiering::Archive;
use anabranch_domain::{QueueId, QueueScope, QueueUid, ShardUid, StreamUid, Timestamp};

use super::*;

const OPEN: u128 = 100;

/// Has three closed shards for each open one.
fn restored_stream(account: &Account) -> Stream {
    let create = CreateStream::new(
        "clicks".parse().expect("a name"),
        StreamUid::from_bits(1),
        (0..OPEN).map(ShardUid::from_bits).collect(),
    );
    let now = Timestamp::from_secs(1_700_000_000);
    let mut uids = OPEN..;
    let empty = Snapshot::new(account.clone(), Limits::unlimited());
    let (backup, _) = empty.apply(&create.into(), now).expect("created");
    let mut random = || uids.next().expect("endless");
    let plan = plan_restore(&backup, &BTreeMap::new(), now, &mut random).expect("a plan");
    let mut stream = Stream::clone(&plan.catalog.streams["clicks"]);
    for shard in stream.shards.clone().values() {
        let archived = Shard {
            archive: plan.archived.get(&shard.uid).map(Archive::of),
            ..Shard::clone(shard)
        };
        stream.shards.insert(shard.id, archived.into());
    }
    stream
}

async fn imported(server: &Server) -> (OperatorCatalog, Stream) {
    create_data_stream(server, &json!({}));
    let catalog = catalog(server, Role::Operator);
    list(&catalog, server);
    let stream = restored_stream(&catalog.snapshot().account);
    let defaults = NewStreamDefaults::default();
    let imported = catalog.import().import_stream(&stream, &defaults).await;
    imported.expect("imported");
    (catalog, stream)
}

#[tokio::test]
async fn a_closed_shard_takes_one_write_until_its_stream_is_active() {
    let server = Server::default();
    let (catalog, stream) = imported(&server).await;
    let patches = || server.0.lock().expect("not poisoned").patches as u128;
    catalog
        .archives()
        .clear_replicas_of_archived_shards()
        .await
        .expect("no write");
    // The finalizer and the status of the stream are the other two.
    assert_eq!(patches(), OPEN + 2);
    let described = |stream: &Stream| -> Vec<_> {
        let shards = stream.shards.values();
        shards
            .map(|it| (it.uid, it.status, it.opened_at, it.archive))
            .collect()
    };
    assert_eq!(
        described(&catalog.snapshot().streams["clicks"]),
        described(&stream)
    );

    let active = json!({ "status": { "phase": "Active" } });
    server.handle(&Method::PATCH, &format!("{STREAMS}/clicks"), active);
    list(&catalog, &server);
    let before = patches();
    let version = catalog.snapshot().version;
    for _ in 0..2 {
        catalog
            .archives()
            .clear_replicas_of_archived_shards()
            .await
            .expect("written");
    }
    assert_eq!(
        (patches() - before, catalog.snapshot().version),
        (3 * OPEN, version)
    );
    assert_eq!(
        server.object(&format!("{SHARDS}/clicks-0"))["status"]["phase"],
        "Closed"
    );
    list(&catalog, &server);
    assert_eq!(
        described(&catalog.snapshot().streams["clicks"]),
        described(&stream)
    );
}

#[tokio::test]
async fn a_restore_waits_for_crds_that_keep_a_shard_closed() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let catalog = catalog(&server, Role::Operator);
    list(&catalog, &server);
    let stream = restored_stream(&catalog.snapshot().account);
    let defaults = NewStreamDefaults::default();
    server.0.lock().expect("not poisoned").has_old_crds = true;
    for _ in 0..2 {
        let refused = catalog.import().import_stream(&stream, &defaults).await;
        let error = refused.expect_err("refused").to_string();
        assert!(error.contains("apply the CRDs"), "{error}");
        assert!(catalog.snapshot().streams.is_empty());
    }
    server.0.lock().expect("not poisoned").has_old_crds = false;
    let imported = catalog.import().import_stream(&stream, &defaults).await;
    imported.expect("imported");
    let imported = &catalog.snapshot().streams["clicks"];
    for shard in stream.shards.values() {
        let found = &imported.shards[&shard.id];
        assert_eq!((found.status, found.archive), (shard.status, shard.archive));
    }
}

#[tokio::test]
async fn snapshots_share_the_shards_that_have_not_changed() {
    let server = Server::default();
    let (catalog, _) = imported(&server).await;
    let before = catalog.snapshot();
    let tags = json!({ "spec": { "tags": { "team": "shop" } } });
    server.handle(&Method::PATCH, &format!("{STREAMS}/clicks"), tags);
    list(&catalog, &server);
    let before = &before.streams["clicks"];
    let after = &catalog.snapshot().streams["clicks"];
    assert!(before.tags != after.tags && before.shards.ptr_eq(&after.shards));
}

#[tokio::test]
async fn restored_queues_keep_the_time_of_their_creation() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let manifest = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "Queue",
        "metadata": { "name": "applied" },
        "spec": { "stream": "clicks" },
    });
    server.handle(&Method::POST, QUEUES, manifest);
    let catalog = catalog(&server, Role::Operator);
    list(&catalog, &server);
    let mut stream = restored_stream(&catalog.snapshot().account);
    let created = Timestamp::from_millis(1_600_000_000_250);
    for name in ["applied", "created"] {
        let name = name.parse().expect("a name");
        let queue = Queue {
            id: QueueId::of_name(&name),
            name,
            uid: QueueUid::from_bits(1),
            scope: QueueScope::from_bits(1),
            continues_earlier: false,
            created,
            start: QueueStart::Latest,
            attributes: QueueAttributes {
                visibility_timeout_secs: 30,
                max_receive_count: None,
            },
            tags: BTreeMap::new(),
            resource_policy: None,
        };
        stream.queues.insert(queue.name.clone(), queue);
    }
    let defaults = NewStreamDefaults::default();
    let imported = catalog.import().import_stream(&stream, &defaults).await;
    imported.expect("imported");
    let snapshot = catalog.snapshot();
    let times: Vec<_> = snapshot.queues().map(|it| it.1.created).collect();
    assert_eq!(times, [created; 2]);
}
