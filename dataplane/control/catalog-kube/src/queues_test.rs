//! Queues of the API and of manifests.

use anabranch_domain::catalog::{
    ChangeError, CreateQueue, DeadLetters, DeleteQueue, QueueAttributes, QueueStart, UpdateQueue,
};
use anabranch_domain::{QueueId, QueueUid, Timestamp};

use super::*;

async fn gateway(server: &Server) -> OperatorCatalog {
    create_data_stream(server, &json!({}));
    initialized(server).await;
    let active = json!({ "status": { "phase": "Active" } });
    server.handle(&Method::PATCH, &format!("{STREAMS}/clicks"), active);
    let gateway = catalog(server, Role::Gateway);
    list(&gateway, server);
    gateway
}

fn apply_queue(server: &Server, name: &str, second: u32, spec: &Value) {
    let created = format!("2023-11-14T22:14:{second:02}Z");
    let object = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "Queue",
        "metadata": { "name": name, "creationTimestamp": created },
        "spec": spec,
    });
    server.handle(&Method::POST, QUEUES, object);
}

fn create(name: &str) -> CreateQueue {
    CreateQueue {
        stream: "clicks".parse().expect("a name"),
        name: name.parse().expect("a name"),
        id: QueueId::from_bits(7),
        uid: QueueUid::from_bits(8),
        start: QueueStart::AtTimestamp(Timestamp::from_millis(1_700_000_000_250)),
        attributes: QueueAttributes {
            visibility_timeout_secs: 0,
            max_receive_count: Some(2),
        },
        tags: [("team".to_owned(), "shop".to_owned())].into(),
    }
}

#[tokio::test]
async fn the_snapshot_after_each_change_of_a_queue_has_that_change() {
    let server = Server::default();
    // It takes the name that the object would get.
    apply_queue(
        &server,
        "work",
        0,
        &json!({ "stream": "clicks", "queueName": "other" }),
    );
    let gateway = gateway(&server).await;
    let new = create("work");
    let id = QueueId::from_bits(7);
    let created = gateway.commit(new.clone().into()).await.expect("created");
    let (_, queue) = created.queue(id).expect("a queue");
    assert_eq!(
        (queue.start, queue.attributes, &queue.tags),
        (new.start, new.attributes, &new.tags)
    );
    assert_eq!(
        server.object(&format!("{QUEUES}/work-2"))["spec"]["queueName"],
        "work"
    );

    let update = UpdateQueue {
        id,
        visibility_timeout_secs: Some(60),
        dead_letters: Some(DeadLetters::Never),
    };
    let updated = gateway.commit(update.into()).await.expect("updated");
    let attributes = updated.queue(id).expect("a queue").1.attributes;
    assert_eq!(
        (
            attributes.visibility_timeout_secs,
            attributes.max_receive_count
        ),
        (60, None)
    );

    let restarted = catalog(&server, Role::Gateway);
    let cached = serde_json::to_value(gateway.reader().objects()).expect("JSON");
    restarted
        .reader()
        .load_cached(serde_json::from_value(cached).expect("objects"));
    assert_eq!(
        restarted.snapshot().streams["clicks"].queues,
        updated.streams["clicks"].queues
    );

    let deleted = gateway.commit(DeleteQueue { id }.into()).await;
    assert!(deleted.expect("deleted").queue(id).is_none());
    assert_eq!(server.object(&format!("{QUEUES}/work-2")), Value::Null);
}

#[tokio::test]
async fn the_oldest_object_gets_the_name_and_an_invalid_one_affects_nothing() {
    let server = Server::default();
    let id = QueueId::of_name(&"work".parse().expect("a name"));
    let position = json!({ "type": "AtTimestamp", "timestamp": "2026-13-01T00:00:00Z" });
    apply_queue(&server, "work", 1, &json!({ "stream": "missing" }));
    apply_queue(
        &server,
        "a",
        2,
        &json!({ "stream": "clicks", "queueName": "work" }),
    );
    apply_queue(
        &server,
        "b",
        3,
        &json!({ "stream": "clicks", "queueId": id.to_string() }),
    );
    apply_queue(
        &server,
        "c",
        0,
        &json!({ "stream": "clicks", "startingPosition": position }),
    );
    let gateway = gateway(&server).await;
    let acceptances = || {
        gateway
            .queues()
            .queue_objects()
            .into_iter()
            .map(|it| it.acceptance)
            .collect::<Vec<_>>()
    };
    let duplicate = |older: &str| QueueAcceptance::Duplicate(older.to_owned());
    assert_eq!(acceptances()[..2], [duplicate("work"), duplicate("work")]);
    assert!(matches!(
        acceptances()[2..],
        [QueueAcceptance::Invalid(_), QueueAcceptance::NoStream]
    ));
    assert!(gateway.snapshot().streams["clicks"].queues.is_empty());
    let refused = gateway.commit(create("work").into()).await.map(drop);
    let exists = ChangeError::QueueExists {
        queue: create("work").name,
    };
    assert_eq!(
        refused.expect_err("refused").to_string(),
        CatalogError::from(exists).to_string()
    );

    // The event names only the other stream.
    let oldest = gateway.queues().queue_objects().remove(3).object;
    let deletion = Event::Queue(ObjectChange::Deleted(Box::new(oldest)));
    gateway.reader().shared.apply([deletion]);
    assert_eq!(acceptances()[1], duplicate("a"));
    let before = gateway.snapshot();
    assert!(before.queue(id).is_some());

    let mut measured = gateway.queues().queue_objects().remove(0).object;
    measured.metadata.resource_version = Some("1000".to_owned());
    measured.status = Some(anabranch_crds::QueueStatus::default());
    let status = Event::Queue(ObjectChange::Applied(Box::new(measured)));
    gateway.reader().shared.apply([status]);
    assert_eq!(gateway.snapshot().version, before.version);
}

#[tokio::test]
async fn a_queue_continues_an_earlier_one_if_a_tool_manages_it_or_it_starts_at_latest() {
    let server = Server::default();
    let from_start = json!({ "stream": "clicks", "startingPosition": { "type": "TrimHorizon" } });
    apply_queue(&server, "all", 0, &from_start);
    apply_queue(&server, "latest", 0, &json!({ "stream": "clicks" }));
    let gateway = gateway(&server).await;
    let continuing = || {
        let snapshot = gateway.snapshot();
        let queues = snapshot.streams["clicks"].queues.values();
        queues.map(|it| it.continues_earlier).collect::<Vec<_>>()
    };
    assert_eq!(continuing(), [false, true]);

    let mut adopted = gateway.queues().queue_objects().remove(0).object;
    let mark = ("meta.helm.sh/release-name".to_owned(), "shop".to_owned());
    adopted.metadata.annotations = Some([mark].into());
    adopted.metadata.resource_version = Some("1000".to_owned());
    let adoption = Event::Queue(ObjectChange::Applied(Box::new(adopted)));
    gateway.reader().shared.apply([adoption]);
    assert_eq!(continuing(), [true, true]);
}
