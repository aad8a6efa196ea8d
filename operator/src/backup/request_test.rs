//! The start of an operator with a bucket in memory, and an API server that has only the `ConfigMap` and volume claims.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_backup::{Backup, BackupMetrics, BackupOptions, Installation, Resources};
use anabranch_bucket::{Bucket, MemoryBackend};
use anabranch_catalog::BackupState;
use anabranch_catalog_kube::{
    BucketStates, CatalogConfig, KubernetesCatalog, NewStreamDefaults, OperatorCatalog, Role,
};
use anabranch_domain::backup::{Claim, TailReport, TailRequest};
use anabranch_domain::catalog::{Account, CreateStream, Snapshot};
use anabranch_domain::quota::Limits;
use anabranch_domain::{ShardUid, StreamUid};
use anabranch_process::{Clock as _, SystemClock};
use clap::Parser;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use kube::client::Body;
use serde_json::{Value, json};

use super::*;
use crate::backup::state::SharedState;

const RESTORE: &[&str] = &["--restore-if-empty"];
const RESTORE_TO: &[&str] = &["--restore-if-empty", "--restore-to=2099-01-01T00:00:00Z"];

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    backup: BackupArgs,
}

#[derive(Default)]
struct Objects {
    config_map: Option<Value>,
    claims: Vec<Value>,
    streams: Vec<Value>,
}

struct Site {
    objects: Arc<Mutex<Objects>>,
    bucket: Bucket,
}

struct Catalog(Arc<Snapshot>);

#[async_trait::async_trait]
impl Installation for Catalog {
    fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.0)
    }

    async fn resources(&self) -> Result<Resources, String> {
        Ok(Resources::default())
    }

    async fn upload_tails(&self, _: &Snapshot, _: TailRequest) -> TailReport {
        Vec::new()
    }

    fn is_deleted(&self, _: StreamUid) -> bool {
        false
    }

    fn unreadable(&self) -> Option<String> {
        None
    }

    async fn before_point(&self, _: u64) -> Result<(), String> {
        Ok(())
    }
}

fn account() -> Account {
    let id = "000000000000".parse();
    let region = "us-east-1".parse();
    Account::new(id.expect("an ID"), region.expect("a region"))
}

fn options() -> BackupOptions {
    BackupOptions {
        interval: Duration::from_secs(10),
        window: Some(Duration::from_hours(24)),
        recovery_key: None,
        name: "test".to_owned(),
    }
}

fn respond(objects: &mut Objects, method: &Method, path: &str, mut body: Value) -> (u16, Value) {
    if path.ends_with("/persistentvolumeclaims") {
        return (200, json!({ "metadata": {}, "items": objects.claims }));
    }
    if method == Method::PATCH {
        body["metadata"] = json!({ "uid": "1", "resourceVersion": "1" });
        objects.config_map = Some(body);
    }
    let missing = json!({ "status": "Failure", "reason": "NotFound", "code": 404 });
    (objects.config_map.clone()).map_or((404, missing), |it| (200, it))
}

impl Site {
    fn new() -> Self {
        Self {
            objects: Arc::default(),
            bucket: Bucket::over("memory://", MemoryBackend::new()),
        }
    }

    /// An installation that has written a point with the stream `orders`, and whose objects are gone.
    async fn emptied() -> Self {
        let site = Self::new();
        let claim = Claim::first(1);
        site.write_point(claim, true).await;
        let written = |it: &mut BucketState| {
            let now = Some(SystemClock.now());
            it.claim = Some(claim);
            it.report.status.newest_point = now;
            it.report.status.newest_complete_point = now;
        };
        let operator = site.operator().await;
        operator.state.update(written).await.expect("written");
        site
    }

    async fn write_point(&self, claim: Claim, has_stream: bool) {
        let mut catalog = Snapshot::new(account(), Limits::unlimited());
        if has_stream {
            let create = CreateStream::new(
                "orders".parse().expect("a name"),
                StreamUid::from_bits(1),
                vec![ShardUid::from_bits(1)],
            );
            let created = catalog.apply(&create.into(), SystemClock.now());
            catalog = created.expect("created").0;
        }
        let bucket = self.bucket.clone();
        let catalog = Arc::new(Catalog(Arc::new(catalog)));
        let backup = Backup::new(bucket, claim, catalog, options(), Arc::new(SystemClock));
        backup.run_round().await.expect("a point");
    }

    fn objects(&self) -> std::sync::MutexGuard<'_, Objects> {
        self.objects.lock().expect("not poisoned")
    }

    fn create_internal_stream(&self) {
        self.objects().streams.push(json!({
            "apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": { "name": "tables" },
            "spec": { "streamName": anabranch_domain::names::TABLES_STREAM },
            "status": { "streamUid": StreamUid::from_bits(2).to_string() },
        }));
    }

    fn create_volume(&self) {
        let claim = json!({ "metadata": { "name": "data-0" } });
        self.objects().claims.push(claim);
    }

    async fn operator(&self) -> BackupController {
        let objects = Arc::clone(&self.objects);
        let service = tower::service_fn(move |request: Request<Body>| {
            let objects = Arc::clone(&objects);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.expect("a body").to_bytes();
                let body = serde_json::from_slice(&body).unwrap_or_default();
                let mut objects = objects.lock().expect("not poisoned");
                let (status, body) = respond(&mut objects, &head.method, head.uri.path(), body);
                let body = Full::new(bytes::Bytes::from(body.to_string()));
                let response = Response::builder().status(status).body(body);
                Ok::<_, Infallible>(response.expect("a response"))
            }
        });
        let client = kube::Client::new(service, "streams");
        let namespace = "streams".to_owned();
        let config = CatalogConfig {
            namespace: namespace.clone(),
            role: Role::Operator,
            new_streams: NewStreamDefaults::default(),
        };
        let clock = Arc::new(SystemClock);
        let limits = Limits::unlimited();
        let catalog = KubernetesCatalog::new(client.clone(), config, clock, account(), limits);
        let streams = self.objects().streams.clone();
        let listed = json!({ "streams": streams, "shards": [], "reshards": [], "consumers": [] });
        catalog.load_cached(serde_json::from_value(listed).expect("objects"));
        let catalog = Arc::new(OperatorCatalog::new(catalog));
        let api = BucketStates::new(client.clone(), &namespace);
        let state = api.read().await.expect("a state").state;
        BackupController {
            client,
            namespace,
            state: SharedState::new(api, Arc::clone(&catalog), state),
            catalog,
            bucket: self.bucket.clone(),
            options: options(),
            keys_secret: None,
            metrics: BackupMetrics::register(&prometheus::Registry::new()).expect("metrics"),
            restored: None,
        }
    }

    /// Returns the state, and whether the points wait.
    async fn start(&self, flags: &[&str]) -> anyhow::Result<(BucketState, bool)> {
        let args = Flags::parse_from(["operator"].iter().chain(flags)).backup;
        let operator = self.operator().await;
        operator.answer_request(&args).await?;
        let holds_back = operator.holds_back_points().await;
        Ok((operator.state.get().await, holds_back))
    }
}

#[tokio::test]
async fn a_restore_that_cannot_begin_says_why_and_holds_back_points_until_it_can() {
    let occupants = [
        (
            Site::create_internal_stream as fn(&Site),
            "the DataStream tables",
        ),
        (Site::create_volume, "the PersistentVolumeClaim data-0"),
    ];
    for ((occupy, named), flags) in occupants.into_iter().zip([RESTORE_TO, RESTORE]) {
        let site = Site::emptied().await;
        occupy(&site);
        for _ in 0..2 {
            let (state, holds_back) = site.start(flags).await.expect("started");
            let shown = state.report.state(SystemClock.now());
            assert!(
                matches!(&shown, BackupState::Behind(it) if it.contains(named)),
                "{shown:?}"
            );
            assert!(holds_back && state.restore.is_none());
        }
        site.objects().streams.clear();
        site.objects().claims.clear();
        let (state, holds_back) = site.start(flags).await.expect("started");
        assert!(state.restore.is_some() && state.report.refused_restore.is_none() && !holds_back);
    }
}

#[tokio::test]
async fn a_refusal_ends_with_the_request() {
    let site = Site::emptied().await;
    site.create_volume();
    site.start(RESTORE).await.expect("started");
    let (state, holds_back) = site.start(&[]).await.expect("started");
    assert!(state.report.refused_restore.is_none() && !holds_back);
}

#[tokio::test]
async fn a_refusal_ends_with_its_cause_also_if_no_point_can_be_chosen() {
    let site = Site::emptied().await;
    site.write_point(Claim::first(1), false).await;
    site.create_volume();
    site.start(RESTORE).await.expect("started");
    site.objects().claims.clear();
    for _ in 0..2 {
        let error = site.start(RESTORE).await.expect_err("no point");
        assert!(error.to_string().contains("has no streams"), "{error}");
        let state = site.operator().await.state.get().await;
        assert_eq!(state.report.refused_restore, None);
    }
}

#[tokio::test]
async fn a_request_without_a_backup_may_stay_in_the_values() {
    for is_empty in [true, false] {
        let site = Site::new();
        let claim = Claim::first(1);
        if !is_empty {
            site.create_volume();
        }
        site.start(RESTORE).await.expect("started");
        let operator = site.operator().await;
        let claimed = operator.state.update(|it| it.claim = Some(claim));
        claimed.await.expect("written");
        site.write_point(claim, true).await;
        site.create_volume();
        let (state, holds_back) = site.start(RESTORE).await.expect("started");
        assert!(state.restore.is_none() && state.report.refused_restore.is_none() && !holds_back);
    }
}

#[tokio::test]
async fn an_empty_installation_that_has_started_without_the_request_is_restored() {
    let site = Site::new();
    site.write_point(Claim::first(1), true).await;
    let operator = site.operator().await;
    let claimed = operator.state.update(|it| it.claim = Some(Claim::first(2)));
    claimed.await.expect("written");
    let (state, _) = site.start(RESTORE).await.expect("started");
    assert!(state.restore.is_some() && state.claim.is_none());
}

#[tokio::test]
async fn a_point_from_after_the_deletion_of_all_streams_is_restored_only_by_its_time() {
    let site = Site::emptied().await;
    site.write_point(Claim::first(1), false).await;
    for _ in 0..2 {
        let error = site.start(RESTORE).await.expect_err("refused");
        assert!(error.to_string().contains("has no streams"), "{error}");
    }
    let (state, _) = site.start(RESTORE_TO).await.expect("started");
    assert!(state.restore.is_some());
}
