//! Runs the controller against an API server on loopback that has two pools and a left-over claim.

use std::sync::{Arc, Mutex};

use anabranch_catalog_kube::{
    CatalogConfig, KubernetesCatalog, NewStreamDefaults, OperatorCatalog, Role,
};
use anabranch_crds::{DataStream, DataStreamSpec, ShardPool, ShardPoolSpec};
use anabranch_domain::catalog::Account;
use anabranch_domain::quota::Limits;
use anabranch_net::connector_for;
use anabranch_process::SystemClock;
use anabranch_shard_api::{KnownAddresses, PodAddresses, ShardPods};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::{RecoveryController, Start};
use crate::context::Context;
use crate::events::EventRecorder;
use crate::failures::Failures;
use crate::pools::claim_fixture::made_by_hand;

#[derive(Default)]
pub(crate) struct Server {
    /// The last part of each path, and the body.
    requests: Vec<(String, Value)>,
    denies_claims: bool,
}

impl Server {
    fn respond(&mut self, resource: &str, body: Value) -> (u16, Value) {
        self.requests.push((resource.to_owned(), body));
        let list = |items: Value| (200, json!({ "metadata": {}, "items": items }));
        match resource {
            "persistentvolumeclaims" if self.denies_claims => {
                let status =
                    json!({ "status": "Failure", "code": 403, "message": "no claims for you" });
                (403, status)
            }
            "persistentvolumeclaims" => list(json!([made_by_hand("green-shards-0")])),
            "shardpools" => list(json!(
                ["shared", "blue"].map(|it| ShardPool::new(it, ShardPoolSpec::default()))
            )),
            "status" => (200, json!(orders())),
            _ => list(json!([])),
        }
    }
}

async fn serve(connection: TcpStream, server: &Mutex<Server>) {
    let mut connection = BufReader::new(connection);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(connection.read_line(&mut head).await.expect("a line") > 0);
    }
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |it| it.parse().expect("a length"))];
    connection.read_exact(&mut body).await.expect("a body");
    let path = head.split([' ', '?']).nth(1).expect("a path");
    let resource = path.rsplit('/').next().expect("a resource");
    let body = serde_json::from_slice(&body).unwrap_or_default();
    let (code, body) = server.lock().expect("not poisoned").respond(resource, body);
    let response = format!("HTTP/1.1 {code} X\r\nconnection: close\r\n\r\n{body}");
    connection
        .write_all(response.as_bytes())
        .await
        .expect("sent");
}

fn orders() -> DataStream {
    let mut object = DataStream::new("orders", DataStreamSpec::default());
    object.metadata.resource_version = Some("1".to_owned());
    object
}

async fn controller() -> (RecoveryController, Arc<Mutex<Server>>, Arc<Failures>) {
    let (context, server) = context().await;
    let failures = Arc::clone(&context.failures);
    (RecoveryController::new(context), server, failures)
}

/// A namespace without streams and pods.
pub(crate) async fn context() -> (Arc<Context>, Arc<Mutex<Server>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let server = Arc::new(Mutex::default());
    let shared = Arc::clone(&server);
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            serve(connection, &shared).await;
        }
    });
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = kube::Client::try_from(kube::Config::new(url.parse().expect("a URL")));
    let client = client.expect("a client");
    let namespace = "streams".to_owned();
    let config = CatalogConfig {
        namespace: namespace.clone(),
        role: Role::Operator,
        new_streams: NewStreamDefaults::default(),
    };
    let id = "000000000000".parse();
    let region = "us-east-1".parse();
    let account = Account::new(id.expect("an account"), region.expect("a region"));
    let clock = Arc::new(SystemClock);
    let limits = Limits::unlimited();
    let catalog = Arc::new(OperatorCatalog::new(KubernetesCatalog::new(
        client.clone(),
        config,
        clock,
        account,
        limits,
    )));
    let known = Arc::new(KnownAddresses::new(namespace.clone(), 1));
    let addresses = PodAddresses::Known(Arc::clone(&known));
    let pods = ShardPods::with_connector(connector_for(None), addresses);
    let (events, _) = EventRecorder::new(client.clone(), "operator", CancellationToken::new());
    let failures = Arc::new(Failures::default());
    let context = Context::new(client, namespace, catalog, pods, known, events, failures);
    context.disks.refresh().await;
    (Arc::new(context), server)
}

#[tokio::test]
async fn one_reconcile_lists_each_kind_once() {
    let (controller, server, _) = controller().await;
    controller.reconcile().await;
    controller.prepare(&orders(), "shared").await.expect("read");
    let server = server.lock().expect("not poisoned");
    let resources = server.requests.iter().map(|(it, _)| it.as_str());
    let lists: Vec<_> = resources.filter(|it| *it != "status").collect();
    assert_eq!(
        lists,
        ["persistentvolumeclaims", "statefulsets", "shardpools"]
    );
}

#[tokio::test]
async fn a_stream_has_its_condition_before_it_starts_beside_an_unread_claim() {
    let (controller, server, _) = controller().await;
    let start = controller.prepare(&orders(), "shared").await.expect("read");
    assert_eq!(start, Start::Ready(None));
    let server = server.lock().expect("not poisoned");
    let status = &server.requests.last().expect("a request").1["status"];
    assert_eq!(status["startedEmpty"], true);
    let condition = &status["conditions"][0];
    assert_eq!(
        [&condition["type"], &condition["status"]],
        ["RecoveryNeeded", "Unknown"]
    );
    let message = condition["message"].as_str().expect("a message");
    assert!(message.ends_with(
        "pvc data-green-shards-0 anabranch.dev/streams= anabranch.dev/streams-read-from-"
    ));
}

#[tokio::test]
async fn a_failed_list_is_a_failure_of_all_streams_until_it_works() {
    let (controller, server, failures) = controller().await;
    for (is_denied, expected) in [(true, 1), (false, 0)] {
        server.lock().expect("not poisoned").denies_claims = is_denied;
        controller.reconcile().await;
        let texts = failures.texts();
        assert_eq!(texts.len(), expected);
        assert!(
            texts.iter().all(|it| it.contains("no claims for you")),
            "{texts:?}"
        );
    }
}
