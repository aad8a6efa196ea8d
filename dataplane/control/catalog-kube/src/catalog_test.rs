//! Tests the catalog with an in-memory API server that has resource versions and conflicts.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_catalog::StatusSource as _;
use anabranch_catalog::{Catalog as _, CatalogError};
use anabranch_crds::condition::{ConditionType, ConditionUpdate, Reason};
use anabranch_crds::labels;
use anabranch_domain::catalog::{
    Account, Change, IncreaseRetention, MergeShards, ScaleStream, StartStreamEncryption, Stream,
    StreamDeleted, UpdateShardCount,
};
use anabranch_domain::quota::Limits;
use anabranch_domain::{PodName, ShardId, StreamName};
use anabranch_process::{SystemClock, SystemEntropy};
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;
use crate::kind::Kind;
use crate::merge_patch::apply_merge_patch;
use crate::objects::{Change as ObjectChange, Event};

/// An API server in memory.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<ServerState>>);

#[derive(Default)]
struct ServerState {
    /// By URL path.
    objects: BTreeMap<String, Value>,
    version: u64,
    /// A patch of another client (path, patch) that runs right before the next one.
    concurrent_patch: Option<(String, Value)>,
    /// An object that another client changes after each request.
    contended: Option<String>,
    /// After this many more requests, another client changes all objects.
    requests_before_conflict: Option<usize>,
    /// An object whose patches it refuses.
    forbidden: Option<String>,
    /// Whether it drops `spec.archive`, as a CRD without that field does.
    has_old_crds: bool,
    patches: usize,
}

impl Server {
    fn client(&self) -> kube::Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move { Ok::<_, Infallible>(server.respond(request).await) }
        });
        kube::Client::new(service, "streams")
    }

    async fn respond(&self, request: Request<Body>) -> Response<Full<bytes::Bytes>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.expect("a readable body").to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        self.0
            .lock()
            .expect("not poisoned")
            .count_down_to_conflict();
        let (status, response) = self.handle(&head.method, head.uri.path(), body);
        let mut state = self.0.lock().expect("not poisoned");
        if let Some(path) = state.contended.clone() {
            state.patch(path, &json!({}));
        }
        let body = serde_json::to_vec(&response).expect("valid JSON");
        let mut response = Response::new(Full::new(body.into()));
        *response.status_mut() = status;
        response
    }

    fn handle(&self, method: &Method, path: &str, mut body: Value) -> (StatusCode, Value) {
        let mut state = self.0.lock().expect("not poisoned");
        let path = path.trim_end_matches("/status").to_owned();
        match *method {
            Method::POST => {
                let name = body["metadata"]["name"].as_str().expect("a valid name");
                let path = format!("{path}/{name}");
                if state.objects.contains_key(&path) {
                    return refused(StatusCode::CONFLICT);
                }
                body["metadata"]["uid"] = json!(path);
                if path.starts_with(SHARDS) {
                    body["status"] = json!({ "phase": "Creating" });
                }
                (StatusCode::CREATED, state.put(path, body))
            }
            Method::PATCH => {
                state.patches += 1;
                if state.forbidden.as_ref() == Some(&path) {
                    return refused(StatusCode::FORBIDDEN);
                }
                if let Some((path, patch)) = state.concurrent_patch.take() {
                    state.patch(path, &patch);
                }
                let Some(object) = state.objects.get(&path) else {
                    return refused(StatusCode::NOT_FOUND);
                };
                let wanted = &body["metadata"]["resourceVersion"];
                if !wanted.is_null() && *wanted != object["metadata"]["resourceVersion"] {
                    return refused(StatusCode::CONFLICT);
                }
                (StatusCode::OK, state.patch(path, &body))
            }
            Method::GET => match state.objects.get(&path) {
                Some(object) => (StatusCode::OK, object.clone()),
                None => refused(StatusCode::NOT_FOUND),
            },
            Method::DELETE => match state.objects.remove(&path) {
                // An API server responds with the object only if finalizers keep it.
                Some(object) if path.starts_with(QUEUES) || path.starts_with(RESHARDS) => {
                    let details = json!({ "uid": object["metadata"]["uid"] });
                    let status =
                        json!({ "kind": "Status", "status": "Success", "details": details });
                    (StatusCode::OK, status)
                }
                Some(object) => (StatusCode::OK, object),
                None => refused(StatusCode::NOT_FOUND),
            },
            _ => refused(StatusCode::METHOD_NOT_ALLOWED),
        }
    }

    fn object(&self, path: &str) -> Value {
        let state = self.0.lock().expect("not poisoned");
        state.objects.get(path).cloned().unwrap_or_default()
    }
}

impl ServerState {
    fn count_down_to_conflict(&mut self) {
        if self.requests_before_conflict == Some(0) {
            for path in self.objects.clone().into_keys() {
                self.patch(path, &json!({}));
            }
        }
        self.requests_before_conflict = self
            .requests_before_conflict
            .and_then(|it| it.checked_sub(1));
    }

    fn put(&mut self, path: String, mut object: Value) -> Value {
        self.version += 1;
        if self.has_old_crds {
            apply_merge_patch(&mut object, &json!({ "spec": { "archive": null } }));
        }
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        self.objects.insert(path, object.clone());
        object
    }

    fn patch(&mut self, path: String, change: &Value) -> Value {
        let mut object = self.objects[&path].clone();
        apply_merge_patch(&mut object, change);
        self.put(path, object)
    }
}

fn refused(status: StatusCode) -> (StatusCode, Value) {
    let body = json!({ "kind": "Status", "apiVersion": "v1", "code": status.as_u16(), "status": "Failure",
        "message": status.to_string(), "reason": "Refused" });
    (status, body)
}

const STREAMS: &str = "/apis/anabranch.dev/v1alpha1/namespaces/streams/datastreams";
const QUEUES: &str = "/apis/anabranch.dev/v1alpha1/namespaces/streams/queues";
const RESHARDS: &str = "/apis/anabranch.dev/v1alpha1/namespaces/streams/reshards";
const SHARDS: &str = "/apis/anabranch.dev/v1alpha1/namespaces/streams/shards";

/// Also for the role of a gateway, whose calls the wrapper only passes on.
fn catalog(server: &Server, role: Role) -> OperatorCatalog {
    catalog_with(server, role, Limits::unlimited())
}

fn catalog_with(server: &Server, role: Role, limits: Limits) -> OperatorCatalog {
    let account = Account::new(
        "000000000000".parse().expect("a valid account ID"),
        "us-east-1".parse().expect("a valid region"),
    );
    let config = CatalogConfig {
        namespace: "streams".to_owned(),
        role,
        new_streams: NewStreamDefaults::default(),
    };
    let clock = Arc::new(SystemClock);
    OperatorCatalog::new(KubernetesCatalog::new(
        server.client(),
        config,
        clock,
        account,
        limits,
    ))
}

/// Loads all objects of the server, like a watch that lists them again.
fn list(catalog: &OperatorCatalog, server: &Server) {
    fn all<T: serde::de::DeserializeOwned>(server: &Server, path: &str) -> ObjectChange<T> {
        let state = server.0.lock().expect("not poisoned");
        let of_kind = state.objects.iter().filter(|(of, _)| of.starts_with(path));
        let objects =
            of_kind.map(|(_, it)| serde_json::from_value(it.clone()).expect("a valid object"));
        ObjectChange::Replaced {
            objects: objects.collect(),
            unreadable: BTreeSet::new(),
        }
    }
    let shared = &catalog.reader().shared;
    shared.apply([Event::Stream(all(server, STREAMS))]);
    shared.apply([Event::Shard(all(server, SHARDS))]);
    shared.apply([Event::Reshard(all(server, RESHARDS))]);
    shared.apply([Event::Queue(all(server, QUEUES))]);
    for kind in Kind::watched_by(shared.config.role) {
        shared.mark_listed(*kind);
    }
}

fn create_data_stream(server: &Server, metadata: &Value) {
    let mut object = json!({
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "DataStream",
        "metadata": { "name": "clicks", "uid": "first", "creationTimestamp": "2023-11-14T22:13:20Z" },
        "spec": { "shards": 2 },
    });
    apply_merge_patch(&mut object["metadata"], metadata);
    let mut state = server.0.lock().expect("not poisoned");
    state.put(format!("{STREAMS}/clicks"), object);
}

/// Initializes the stream `clicks`, which has two shards.
async fn initialized(server: &Server) -> OperatorCatalog {
    let catalog = catalog(server, Role::Operator);
    list(&catalog, server);
    let entropy = SystemEntropy::new();
    catalog
        .streams()
        .initialize_stream("clicks", &entropy)
        .await
        .expect("initialized");
    catalog
}

#[tokio::test]
async fn finalizers_of_others_are_kept() {
    let server = Server::default();
    create_data_stream(&server, &json!({ "finalizers": ["backup.example/wait"] }));
    let catalog = initialized(&server).await;
    let initialized = server.object(&format!("{STREAMS}/clicks"));
    assert_eq!(
        initialized["metadata"]["finalizers"],
        json!(["backup.example/wait", labels::FINALIZER])
    );
    catalog
        .streams()
        .remove_finalizer("clicks")
        .await
        .expect("removed");
    let released = server.object(&format!("{STREAMS}/clicks"));
    assert_eq!(
        released["metadata"]["finalizers"],
        json!(["backup.example/wait"])
    );
}

#[tokio::test]
async fn a_shard_has_no_owner_but_an_annotation_with_the_uid_of_its_data_stream() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    initialized(&server).await;
    let shard = server.object(&format!("{SHARDS}/clicks-0"));
    assert_eq!(shard["metadata"]["ownerReferences"], Value::Null);
    assert_eq!(shard["metadata"]["annotations"][labels::MADE_FOR], "first");
}

#[tokio::test]
async fn a_duplicate_from_the_same_second_does_not_take_the_name_of_a_stream() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let mut duplicate = server.object(&format!("{STREAMS}/clicks"));
    duplicate["metadata"]["name"] = json!("another");
    duplicate["spec"]["streamName"] = json!("clicks");
    let catalog = initialized(&server).await;
    server.handle(&Method::POST, STREAMS, duplicate);
    list(&catalog, &server);
    let name = "clicks".parse().expect("a valid name");
    let view = catalog.reader().shared.view();
    assert_eq!(view.objects_of[&name].len(), 2);
    assert_eq!(view.object_of_stream(&name).as_deref(), Some("clicks"));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_an_outdated_object_is_refused_until_the_watch_has_caught_up() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    initialized(&server).await;
    let path = format!("{STREAMS}/clicks");
    let active = json!({ "status": { "phase": "Active" } });
    server
        .0
        .lock()
        .expect("not poisoned")
        .patch(path.clone(), &active);
    let gateway = catalog(&server, Role::Gateway);
    list(&gateway, &server);
    let other = json!({ "spec": { "tags": { "team": "shop" } } });
    server.0.lock().expect("not poisoned").concurrent_patch = Some((path.clone(), other));
    let change = Change::from(IncreaseRetention {
        stream: "clicks".parse().expect("a valid name"),
        hours: 48,
    });
    // Without a watch, all retries use the outdated object.
    let refused = gateway.commit(change.clone()).await;
    assert!(
        refused.is_err(),
        "committed on an outdated object: {refused:?}"
    );
    let patches = server.0.lock().expect("not poisoned").patches;
    let late_watch = async {
        tokio::time::sleep(Duration::from_millis(600)).await;
        list(&gateway, &server);
    };
    let (committed, ()) = tokio::join!(gateway.commit(change), late_watch);
    committed.expect("a commit on the newest object");
    let spec = &server.object(&path)["spec"];
    assert_eq!(
        (&spec["retention"], &spec["tags"]["team"]),
        (&json!("48h"), &json!("shop"))
    );
    assert!(patches > 1, "the change was not retried");
}

#[tokio::test]
async fn a_change_that_has_taken_effect_succeeds_although_the_operator_changes_its_stream() {
    let stream = || "clicks".parse().expect("a valid name");
    let shard = |index| ShardId::new(index).expect("a valid index");
    let merge = MergeShards {
        stream: stream(),
        shard: shard(0),
        adjacent: shard(1),
        reason: String::new(),
    };
    let scale = UpdateShardCount {
        stream: stream(),
        target: 4,
        reason: String::new(),
    };
    let encrypt = StartStreamEncryption {
        stream: stream(),
        key: "key".parse().expect("a valid key ID"),
    };
    for (change, shards, uses) in [
        (Change::from(merge), 1, None),
        (scale.into(), 4, Some("shardCountUpdates")),
        (encrypt.into(), 2, Some("encryptionStarts")),
    ] {
        let server = Server::default();
        let path = format!("{STREAMS}/clicks");
        let fields = json!({ "f:spec": { "f:streamName": {} } });
        let by_gateway = json!([{ "manager": "anabranch", "fieldsV1": fields }]);
        create_data_stream(&server, &json!({ "managedFields": by_gateway }));
        initialized(&server).await;
        for (path, phase) in [
            (path.clone(), "Active"),
            (format!("{SHARDS}/clicks-0"), "Open"),
            (format!("{SHARDS}/clicks-1"), "Open"),
        ] {
            let status = json!({ "status": { "phase": phase } });
            server.handle(&Method::PATCH, &path, status);
        }
        let gateway = catalog_with(&server, Role::Gateway, Limits::aws());
        list(&gateway, &server);
        server.0.lock().expect("not poisoned").contended = Some(path.clone());
        gateway.commit(change).await.expect("committed");
        let object = server.object(&path);
        assert_eq!(object["spec"]["shards"], shards);
        if let Some(uses) = uses {
            let times = object["status"]["recentUses"][uses].as_array();
            assert_eq!(times.map(Vec::len), Some(1), "{object}");
        }
    }
}

#[tokio::test]
async fn replicas_are_not_reassigned_from_outdated_pods() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let catalog = initialized(&server).await;
    let stream = "clicks".parse().expect("a valid name");
    let shard = ShardId::new(0).expect("a valid index");
    for pod in ["clicks-shards-0", "clicks-shards-1"] {
        let pod = pod.parse().expect("a valid pod name");
        let assignment = Assignment {
            stream: &stream,
            shard,
            from: &[],
            to: &[pod],
        };
        let result = catalog.replicas().assign_replicas(&[assignment]).await;
        result.expect("written or skipped");
    }
    let placed = server.object(&format!("{SHARDS}/clicks-0"));
    assert_eq!(placed["spec"]["replicas"], json!(["clicks-shards-0"]));
}

#[tokio::test]
async fn cached_objects_are_used_until_the_api_server_lists_all_kinds() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    initialized(&server).await;
    let before = catalog(&server, Role::Gateway);
    list(&before, &server);
    let cached = serde_json::to_vec(&before.reader().objects()).expect("valid JSON");

    let after = catalog(&server, Role::Gateway);
    assert!(!after.reader().is_synced());
    after
        .reader()
        .load_cached(serde_json::from_slice(&cached).expect("valid JSON"));
    assert!(after.reader().is_synced() && !after.reader().is_listed());
    let streams = |catalog: &OperatorCatalog| format!("{:?}", catalog.snapshot().streams);
    assert_eq!(streams(&after), streams(&before));
    // The list of the API server removes objects that were deleted in the meantime.
    server.0.lock().expect("not poisoned").objects.clear();
    list(&after, &server);
    assert!(after.reader().is_listed() && after.snapshot().streams.is_empty());
}

#[tokio::test]
async fn a_stream_with_a_missing_shard_refuses_changes() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let catalog = initialized(&server).await;
    let activated = json!({ "status": { "phase": "Active" } });
    {
        let mut state = server.0.lock().expect("not poisoned");
        state.patch(format!("{STREAMS}/clicks"), &activated);
        state.objects.remove(&format!("{SHARDS}/clicks-1"));
    }
    list(&catalog, &server);
    let scale = ScaleStream {
        stream: "clicks".parse().expect("a valid name"),
        target: 4,
        reason: "a test".to_owned(),
    };
    let refused = catalog.commit(scale.into()).await;
    assert!(
        refused.is_err(),
        "accepted although a shard is missing: {refused:?}"
    );
}

/// Initializes `clicks` and then deletes one of its two `Shard` objects. Returns the deleted object.
async fn with_deleted_shard(server: &Server) -> (OperatorCatalog, Value) {
    let catalog = initialized(server).await;
    let activated = json!({ "status": { "phase": "Active" } });
    let path = format!("{SHARDS}/clicks-1");
    let before = {
        let mut state = server.0.lock().expect("not poisoned");
        state.patch(format!("{STREAMS}/clicks"), &activated);
        state.objects[&path].clone()
    };
    list(&catalog, server);
    server.0.lock().expect("not poisoned").objects.remove(&path);
    list(&catalog, server);
    (catalog, before)
}

#[tokio::test]
async fn a_deleted_shard_object_is_restored_unchanged() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let (catalog, before) = with_deleted_shard(&server).await;
    let snapshot = catalog.snapshot();
    let restored = catalog.recovery().restore_shards().await.expect("restored");
    let expected = Restored {
        stream: "clicks".to_owned(),
        shards: vec!["clicks-1".to_owned()],
    };
    assert_eq!(restored, [expected]);
    let after = server.object(&format!("{SHARDS}/clicks-1"));
    assert_eq!(after["spec"], before["spec"]);
    assert_eq!(after["metadata"]["annotations"][labels::MADE_FOR], "first");
    list(&catalog, &server);
    let name: StreamName = "clicks".parse().expect("a valid name");
    assert_eq!(
        catalog.snapshot().streams[&name].shards,
        snapshot.streams[&name].shards
    );
    let again = catalog
        .recovery()
        .restore_shards()
        .await
        .expect("nothing to write");
    assert_eq!(again, []);
}

#[tokio::test]
async fn a_shard_object_that_can_be_restored_is_not_rebuilt_from_the_volumes() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let (catalog, _) = with_deleted_shard(&server).await;
    let recovery = catalog.recovery();
    let object = catalog.object("clicks").expect("the DataStream");
    let stream = catalog.stream_of("clicks").expect("its last version");
    let before = recovery.shard_objects(&object).expect("readable objects");
    let shards: Vec<_> = stream.shards.values().map(|it| (**it).clone()).collect();
    let rebuilding = recovery.recover_shards(&object, &before, &stream.name, stream.uid, &shards);
    assert!(!rebuilding.await.expect("nothing to write"));
    assert_eq!(recovery.restore_shards().await.expect("restored").len(), 1);
}

#[tokio::test]
async fn shards_of_a_deleted_or_replaced_stream_are_not_restored() {
    for change in [
        json!({ "metadata": { "deletionTimestamp": "2023-11-15T00:00:00Z" }, "spec": { "deletionPolicy": "Delete" } }),
        json!({ "status": { "streamUid": "00000000000000000000000000000001" } }),
    ] {
        let server = Server::default();
        create_data_stream(&server, &json!({}));
        let (catalog, _) = with_deleted_shard(&server).await;
        {
            let mut state = server.0.lock().expect("not poisoned");
            state.patch(format!("{STREAMS}/clicks"), &change);
        }
        list(&catalog, &server);
        let restored = catalog
            .recovery()
            .restore_shards()
            .await
            .expect("nothing to write");
        assert_eq!(restored, [], "{change}");
    }
}

#[tokio::test]
async fn the_health_of_a_shard_makes_no_snapshot_and_ends_with_its_stream() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let catalog = initialized(&server).await;
    let before = catalog.snapshot();
    let stream = &before.streams["clicks"];
    let update = |shard: &ShardId| ShardHealthUpdate {
        stream: stream.name.clone(),
        shard: *shard,
        leader: "p-0".parse().ok(),
        voters: Vec::new(),
        conditions: vec![ConditionUpdate::holds(
            ConditionType::Ready,
            Reason::AsExpected,
            "",
        )],
    };
    let mut versions = catalog.subscribe();
    let report = |shard: &ShardId| crate::VoterReport {
        stream: stream.name.clone(),
        shard: *shard,
        leader: None,
        voters: vec!["p-0".parse().expect("a pod")],
    };
    let reports: Vec<_> = stream.shards.keys().map(report).collect();
    assert!(
        reports
            .iter()
            .all(|it| catalog.replicas().has_new_voters(it))
    );
    catalog
        .replicas()
        .report_voters(&reports)
        .await
        .expect("written");
    assert!(
        !reports
            .iter()
            .any(|it| catalog.replicas().has_new_voters(it))
    );
    assert!(versions.borrow_and_update().has_changed());
    let now = anabranch_crds::Time::from_millis(1_000).expect("a time");
    let written = catalog
        .health()
        .report_shard_health(|| stream.shards.keys().map(update).collect(), now);
    written.await.expect("written");
    assert_eq!(catalog.snapshot().version, before.version);

    let status = || server.object(&format!("{SHARDS}/clicks-1"))["status"].clone();
    let cleared = catalog.health().clear_health_of_retained_shards().await;
    cleared.expect("no write");
    assert_eq!(status()["leader"], "p-0");
    server.handle(&Method::DELETE, &format!("{STREAMS}/clicks"), Value::Null);
    list(&catalog, &server);
    let cleared = catalog.health().clear_health_of_retained_shards().await;
    cleared.expect("written");
    assert!(status()["leader"].is_null() && status()["conditions"].is_null());
}

#[tokio::test]
async fn a_new_shard_takes_two_writes_and_all_assignments_make_one_snapshot() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let patch = |path: &str, patch| {
        let mut state = server.0.lock().expect("not poisoned");
        state.patch(path.to_owned(), &patch);
    };
    patch(
        &format!("{STREAMS}/clicks"),
        json!({ "spec": { "shards": 100 } }),
    );
    let catalog = initialized(&server).await;
    let before = catalog.snapshot();
    let stream = &before.streams["clicks"];
    let pods = ["p-0".parse().expect("a pod")];
    let assignments = stream.shards.keys().map(|shard| Assignment {
        stream: &stream.name,
        shard: *shard,
        from: &[],
        to: &pods,
    });
    // Its conflict does not keep the others from being assigned.
    patch(&format!("{SHARDS}/clicks-3"), json!({}));
    let assignments: Vec<_> = assignments.collect();
    catalog
        .replicas()
        .assign_replicas(&assignments)
        .await
        .expect("written");
    let after = catalog.snapshot();
    let shards = after.streams["clicks"].shards.values();
    assert_eq!(shards.filter(|it| it.replicas == pods).count(), 99);
    assert_eq!(after.version, before.version + 1);
    // The finalizer and the status of the stream are the other two.
    assert_eq!(server.0.lock().expect("not poisoned").patches, 102);
}

#[tokio::test(start_paused = true)]
async fn a_lease_that_cannot_be_listed_shows_no_operator() {
    let server = Server::default();
    let catalog = catalog(&server, Role::Gateway);
    let mut following = Box::pin(catalog.reader().follow_operator(server.client()));
    let _ = tokio::time::timeout(Duration::from_millis(10), &mut following).await;
    assert!(!catalog.reader().is_operator_down());
    let _ = tokio::time::timeout(LEASE_DURATION, &mut following).await;
    assert!(catalog.reader().is_operator_down());
}

#[tokio::test(start_paused = true)]
async fn a_dead_connection_is_not_blamed_on_the_operator() {
    let api = crate::outage_test::ApiServer::default();
    let catalog = catalog(&Server::default(), Role::Gateway);
    let mut following = Box::pin(catalog.reader().follow_operator(api.client()));
    let _ = tokio::time::timeout(Duration::from_secs(1), &mut following).await;
    api.lose_power();
    for _ in 0..60 {
        let _ = tokio::time::timeout(Duration::from_secs(1), &mut following).await;
        assert!(!catalog.reader().is_operator_down());
    }
    assert!(catalog.reader().stale_for().is_some());
}

#[tokio::test]
async fn a_deletion_that_was_interrupted_between_two_shards_ends() {
    let server = Server::default();
    create_data_stream(&server, &json!({}));
    let catalog = initialized(&server).await;
    let path = format!("{STREAMS}/clicks");
    let deleting = json!({
        "metadata": { "deletionTimestamp": "2023-11-15T00:00:00Z" },
        "spec": { "deletionPolicy": "Delete" },
        "status": { "phase": "Active" },
    });
    server.handle(&Method::PATCH, &path, deleting);
    list(&catalog, &server);
    server.handle(&Method::DELETE, &format!("{SHARDS}/clicks-0"), Value::Null);
    list(&catalog, &server);
    let stream = Arc::clone(&catalog.snapshot().streams["clicks"]);
    let name = stream.name.clone();
    let uid = stream.uid;
    let deleted = catalog.commit(StreamDeleted { name, uid }.into()).await;
    deleted.expect("written");
    assert_eq!(server.object(&format!("{SHARDS}/clicks-1")), Value::Null);
    assert_eq!(server.object(&path)["metadata"]["finalizers"], json!([]));
}

#[path = "import_test.rs"]
mod import;

#[path = "new_streams_test.rs"]
mod new_streams;

#[path = "manifests_test.rs"]
mod manifests;

#[path = "queues_test.rs"]
mod queues;

#[path = "reshard_writes_test.rs"]
mod reshard_writes;

#[path = "shard_changes_test.rs"]
mod shard_changes;
