//! The catalog of a single server, on a store in memory.

use std::sync::Arc;

use anabranch_crds::manifest::parse_pipe;
use anabranch_crds::{DesiredPipe, Manifests, Pipe, Secrets};
use anabranch_process::SystemEntropy;
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, MemoryStore, Store, WriteSet, commit};
use serde_json::{Value, json};

use super::ApplyOutcome::{Changed, Created, Unchanged, Unused};
use super::stored::{decode_pipe, decode_secret, encode_pipe, encode_secret};
use super::{ApplyOutcome, LocalPipeCatalog};

/// These values are on disks: they never change.
const PIPE: &str = r#"{"format":1,"object":{"generation":2,"manifest":{"apiVersion":"anabranch.dev/v1alpha1","kind":"Pipe","metadata":{"name":"a"},"spec":{"batch":{},"from":"TrimHorizon","parallelism":1,"paused":false,"retry":{"bisect":true},"stream":"s","to":{"stream":{"name":"t"}}}},"uid":"local/1"}}"#;
const SECRET: &str = r#"{"format":1,"object":{"entries":{"password":"x"}}}"#;

fn pipe(name: &str, to: &Value) -> Pipe {
    let spec = json!({ "stream": "s", "to": to });
    let object = json!({ "apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": { "name": name }, "spec": spec });
    parse_pipe(&object).expect("valid")
}

fn database(name: &str, table: &str) -> Pipe {
    let password = json!({ "name": "db", "key": "password" });
    let to = json!({ "url": "postgres://h/d", "table": table, "password": password });
    pipe(name, &json!({ "postgresql": to }))
}

fn secret(password: &str) -> Secrets {
    let entries = [("password".to_owned(), password.to_owned())];
    [("db".to_owned(), entries.into())].into()
}

fn open(store: &Arc<MemoryStore>) -> LocalPipeCatalog {
    let entropy = Arc::new(SystemEntropy::new());
    LocalPipeCatalog::open(store.clone(), entropy, 9001, |_| Ok(())).expect("readable")
}

async fn apply(catalog: &LocalPipeCatalog, pipes: &[Pipe], secrets: Secrets) -> Vec<ApplyOutcome> {
    let applied = catalog.apply(pipes.to_vec(), secrets).await.expect("valid");
    applied.iter().map(|it| it.outcome).collect()
}

async fn rejection(catalog: &LocalPipeCatalog, pipes: &[Pipe], secrets: Secrets) -> String {
    let applied = catalog.apply(pipes.to_vec(), secrets).await;
    applied.expect_err("rejected").to_string()
}

fn first(catalog: &LocalPipeCatalog) -> Result<DesiredPipe, String> {
    catalog.current().pipes.remove(0).desired
}

#[test]
fn pipes_and_secrets_have_golden_bytes() {
    let with_time = PIPE.replace(r#""manifest""#, r#""latestAt":1766000000000,"manifest""#);
    for golden in [PIPE, &with_time] {
        let stored = decode_pipe(golden.as_bytes()).expect("format 1");
        let written = encode_pipe(&stored, stored.manifest.as_ref().expect("valid"));
        let parsed = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).expect("JSON");
        assert_eq!(parsed(&written), parsed(golden.as_bytes()));
    }
    let entries = decode_secret(SECRET.as_bytes()).expect("format 1");
    assert_eq!(encode_secret(&entries), SECRET.as_bytes());
}

#[tokio::test]
async fn a_pipe_keeps_its_uid_until_it_is_deleted() {
    let store = Arc::new(MemoryStore::new());
    let catalog = open(&store);
    let a = [database("a", "t")];
    assert_eq!(apply(&catalog, &a, secret("x")).await, [Created, Created]);
    let uid = first(&catalog).expect("valid").uid;
    assert_eq!(apply(&catalog, &a, secret("y")).await, [Unchanged, Changed]);
    let changed = [database("a", "u")];
    assert_eq!(apply(&catalog, &changed, Secrets::new()).await, [Changed]);
    let reopened = open(&store);
    assert_eq!(reopened.current(), catalog.current());
    assert_eq!(reopened.current().secrets, secret("y"));
    assert_eq!(first(&reopened).expect("valid").uid, uid);
    reopened.delete("a".to_owned()).await.expect("known");
    assert_eq!(open(&store).current(), super::CurrentPipes::default());
    assert_eq!(apply(&reopened, &[], secret("x")).await, [Unused]);
    apply(&reopened, &a, secret("x")).await;
    assert!(first(&reopened).expect("valid").replaces(uid.as_deref()));
}

#[tokio::test]
async fn a_rejected_request_changes_nothing() {
    let store = Arc::new(MemoryStore::new());
    let catalog = open(&store);
    let good = pipe("a", &json!({ "stream": { "name": "t" } }));
    for (bad, reason) in [
        (database("b", "t"), "no Secret db"),
        (pipe("b/c", &json!({ "function": {} })), "the name must"),
        (pipe("b", &json!({})), "spec.to"),
    ] {
        let error = rejection(&catalog, &[good.clone(), bad], Secrets::new()).await;
        assert!(error.contains(reason), "{error}");
        assert!(catalog.current().pipes.is_empty() && open(&store).current().pipes.is_empty());
    }
}

#[tokio::test]
async fn files_replace_applied_objects_and_cannot_be_changed() {
    let store = Arc::new(MemoryStore::new());
    let catalog = open(&store);
    let a = [database("a", "t")];
    apply(&catalog, &a, secret("x")).await;
    let files = Manifests {
        pipe_objects: vec![database("a", "of_file")],
        secrets: secret("of file"),
        ..Manifests::default()
    };
    catalog.add_files(&files).await.expect("stored");
    assert_eq!(first(&catalog).expect("valid").uid, None);
    assert_eq!(open(&store).current(), super::CurrentPipes::default());
    let deleted = catalog.delete("a".to_owned()).await.expect_err("rejected");
    for error in [
        deleted.to_string(),
        rejection(&catalog, &a, Secrets::new()).await,
        rejection(&catalog, &[], secret("x")).await,
    ] {
        assert!(error.contains("--manifests"), "{error}");
    }
    let b = [database("b", "t")];
    assert_eq!(apply(&catalog, &b, Secrets::new()).await, [Created]);
}

#[tokio::test]
async fn a_function_keeps_its_port() {
    let store = Arc::new(MemoryStore::new());
    let function = |name| pipe(name, &json!({ "function": {} }));
    for name in ["b", "a", "b"] {
        apply(&open(&store), &[function(name)], Secrets::new()).await;
    }
    let pipes = open(&store).current().pipes;
    let ports: Vec<_> = (pipes.iter().map(super::PipeObject::runtime_api_port)).collect();
    assert_eq!(ports, [Some(9102), Some(9101)]);
    let mut copy = Pipe::clone(pipes[0].manifest.as_ref().expect("readable"));
    copy.metadata.name = Some("c".to_owned());
    let error = rejection(&open(&store), &[copy], Secrets::new()).await;
    assert_eq!(error, "pipe c: the function of a has the port 9102");
}

#[tokio::test]
async fn the_pipe_of_a_later_release_is_kept_and_does_not_run() {
    for (from, to, reason) in [
        (r#""format":1"#, r#""format":2"#, "it has format 2"),
        (r#""paused""#, r#""later""#, "spec.later: unknown field"),
    ] {
        let store = Arc::new(MemoryStore::new());
        let later = PIPE.replace(from, to);
        let mut set = WriteSet::new();
        let key = CatalogKey::Pipe("a".to_owned()).encode();
        set.put(Family::Catalog, &key, later.clone().into_bytes());
        let secret_key = CatalogKey::Secret("its".to_owned()).encode();
        set.put(Family::Catalog, secret_key, SECRET.as_bytes().to_vec());
        commit(&*store, set).await.expect("stored");
        apply(&open(&store), &[database("b", "t")], secret("x")).await;
        let catalog = open(&store);
        let error = first(&catalog).expect_err("unreadable");
        assert!(error.contains(reason), "{error}");
        assert!(catalog.current().secrets.contains_key("its"));
        let stored = store.get(Family::Catalog, &key).expect("readable");
        assert_eq!(stored, Some(later.into()));
    }
}
