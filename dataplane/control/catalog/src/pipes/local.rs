//! The pipes of a single server. The store has one key for each applied pipe and Secret, and all are in memory.
//!
//! Changes run one at a time. Invariant: a change is durable as a whole before anybody sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use anabranch_crds::{Manifests, Pipe, Secrets};
use anabranch_process::{Clock as _, Entropy, SystemClock};
use anabranch_store::keys::CatalogKey;
use anabranch_store::{Family, Order, Store, StoreError, WriteSet, commit};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tracing::warn;

use super::channel_store::channel_id;
use super::objects::{NewPipeContext, Objects, SCOPE};
use super::stored::{decode_pipe, decode_secret, encode_pipe, encode_secret};
use super::{
    Answer, Applied, PipeCatalog, PipeCatalogError, PipeCheck, PipeObject, PipeObserver, Preview,
    backup,
};

/// The functions of `--manifests` take the ports from `--runtime-api` on. The ports of applied pipes begin this much higher.
const APPLIED_PORTS_OFFSET: u16 = 100;

/// All pipes of a server, and the Secrets that they can use. Only tests can print it, because it contains passwords.
#[cfg_attr(test, derive(Debug, Default, PartialEq))]
pub struct CurrentPipes {
    pub pipes: Vec<PipeObject>,
    pub secrets: Secrets,
}

/// The pipes of a server as a backup stores them. Has no `Debug`, because it contains passwords.
pub struct ExportedPipes {
    pub manifests: Vec<Value>,
    pub secrets: Secrets,
}

/// The [`PipeCatalog`] in the store of a single server.
pub struct LocalPipeCatalog {
    state: Arc<State>,
    entropy: Arc<dyn Entropy>,
    /// The lowest port for the Runtime API of an applied pipe. `None` if the system chooses the ports.
    first_port: Option<u16>,
    check: PipeCheck,
    of_streams: StreamObjects,
}

/// Returns the keys of the Secrets and `ConfigMap`s that streams name.
type StreamObjects = Arc<dyn Fn() -> BTreeSet<String> + Send + Sync>;

struct State {
    store: Arc<dyn Store>,
    newest: watch::Sender<Arc<Objects>>,
    change_lock: Mutex<()>,
}

impl LocalPipeCatalog {
    /// Reads the applied pipes. One that is unreadable is listed with its error.
    pub fn open(
        store: Arc<dyn Store>,
        entropy: Arc<dyn Entropy>,
        runtime_api_port: u16,
        check: PipeCheck,
    ) -> Result<Self, StoreError> {
        let mut objects = Objects::default();
        let mut visit = |key: &[u8], bytes: Bytes| {
            match CatalogKey::decode(key) {
                Ok(CatalogKey::Pipe(name)) => {
                    objects.pipes.insert(name, Arc::new(decode_pipe(&bytes)));
                }
                Ok(CatalogKey::Secret(name)) => {
                    objects.secrets.insert(name, decode_secret(&bytes));
                }
                _ => {}
            }
            ControlFlow::Continue(())
        };
        for range in [CatalogKey::pipes(), CatalogKey::secrets()] {
            store.scan(Family::Catalog, &range, Order::Forward, &mut visit)?;
        }
        let state = State {
            store,
            newest: watch::Sender::new(Arc::new(objects)),
            change_lock: Mutex::new(()),
        };
        Ok(Self {
            state: Arc::new(state),
            entropy,
            first_port: (runtime_api_port > 0)
                .then(|| runtime_api_port.saturating_add(APPLIED_PORTS_OFFSET)),
            check,
            of_streams: Arc::new(BTreeSet::new),
        })
    }

    /// Also stores the Secrets and `ConfigMap`s whose keys `of_streams` returns.
    #[must_use]
    pub fn keeping(self, of_streams: StreamObjects) -> Self {
        Self { of_streams, ..self }
    }

    /// The entries of a Secret or a `ConfigMap`.
    pub fn entries(&self, key: &str) -> Option<BTreeMap<String, String>> {
        let objects = self.newest();
        let applied = || objects.secrets.get(key)?.as_ref().ok();
        objects.file_secrets.get(key).or_else(applied).cloned()
    }

    /// Adds the pipes and Secrets of `--manifests`, which are not stored and cannot be changed.
    pub async fn add_files(&self, manifests: &Manifests) -> Result<(), PipeCatalogError> {
        let pipes = manifests.pipe_objects.clone();
        let secrets = manifests.secrets.clone();
        let applied = self.newest();
        for pipe in &manifests.pipes {
            if applied.pipes.contains_key(&pipe.name) {
                let pipe = &pipe.name;
                warn!(pipe, "a manifest replaces the applied pipe of its name");
            }
        }
        self.change(move |objects| {
            objects.set_files(&pipes, &secrets);
            Ok(())
        })
        .await
    }

    /// Replaces the reasons why pipes cannot start.
    pub async fn set_problems(&self, problems: BTreeMap<String, String>) {
        let _guard = self.state.change_lock.lock().await;
        self.state.newest.send_if_modified(|objects| {
            let is_changed = objects.problems != problems;
            if is_changed {
                Arc::make_mut(objects).problems = problems;
            }
            is_changed
        });
    }

    /// Creates or replaces pipes and Secrets. A replaced pipe keeps its UID.
    pub fn apply(&self, pipes: Vec<Pipe>, secrets: Secrets) -> Answer<'_, Vec<Applied>> {
        self.change_with_context(move |objects, context| objects.apply(&pipes, secrets, context))
    }

    /// What [`Self::apply`] would do. Changes nothing.
    pub fn preview(&self, pipes: &[Pipe], secrets: Secrets) -> Result<Preview, PipeCatalogError> {
        let context = NewPipeContext {
            check: self.check,
            random: &|| 0,
            now: 0,
            first_port: self.first_port,
        };
        let mut objects = Objects::clone(&self.newest());
        objects.of_streams = (self.of_streams)();
        let applied = objects.apply(pipes, secrets, &context)?;
        Ok(Preview {
            applied,
            pipes: objects.list(),
            secrets: objects.secrets.keys().cloned().collect(),
            file_pipes: objects
                .file_pipes
                .iter()
                .map(|it| it.name.clone())
                .collect(),
            file_secrets: objects.file_secrets.keys().cloned().collect(),
        })
    }

    pub fn delete(&self, name: String) -> Answer<'_, ()> {
        self.change(move |objects| objects.delete(&name))
    }

    pub fn current(&self) -> CurrentPipes {
        let objects = self.newest();
        CurrentPipes {
            pipes: objects.list(),
            secrets: objects.all_secrets(),
        }
    }

    /// The manifests and Secrets for a backup.
    pub fn export(&self) -> ExportedPipes {
        let CurrentPipes { pipes, secrets } = self.current();
        ExportedPipes {
            manifests: pipes.iter().filter_map(backup::manifest_of).collect(),
            secrets,
        }
    }

    /// Stores the pipes among the manifests of a backup, also if their Secrets are missing.
    pub async fn import(
        &self,
        manifests: Vec<Value>,
        secrets: Secrets,
    ) -> Result<(), PipeCatalogError> {
        let entropy = Arc::clone(&self.entropy);
        self.change(move |objects| {
            backup::restore(objects, &manifests, secrets, &|| entropy.random_u128())
                .map_err(PipeCatalogError::Rejected)
        })
        .await
    }

    fn newest(&self) -> Arc<Objects> {
        Arc::clone(&self.state.newest.borrow())
    }

    fn change_with_context<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Objects, &NewPipeContext<'_>) -> Result<T, PipeCatalogError>
        + Send
        + 'static,
    ) -> Answer<'_, T> {
        let entropy = Arc::clone(&self.entropy);
        let first_port = self.first_port;
        let check = self.check;
        self.change(move |objects| {
            let context = NewPipeContext {
                check,
                random: &|| entropy.random_u128(),
                now: SystemClock.now().as_millis().cast_signed(),
                first_port,
            };
            change(objects, &context)
        })
    }

    /// Runs in a task, so that a change that is durable becomes visible although its caller has left.
    fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Objects) -> Result<T, PipeCatalogError> + Send + 'static,
    ) -> Answer<'_, T> {
        let state = Arc::clone(&self.state);
        let of_streams = Arc::clone(&self.of_streams);
        let task = tokio::spawn(async move {
            let _guard = state.change_lock.lock().await;
            let before = Arc::clone(&state.newest.borrow());
            let mut after = Objects::clone(&before);
            after.of_streams = of_streams();
            let output = change(&mut after)?;
            let set = write_set(&before, &after);
            if !set.is_empty() {
                commit(&*state.store, set).await?;
            }
            state.newest.send_replace(Arc::new(after));
            Ok(output)
        });
        Box::pin(async { task.await.unwrap_or(Err(StoreError::Closed.into())) })
    }
}

impl PipeCatalog for LocalPipeCatalog {
    fn list(&self) -> Answer<'_, Vec<PipeObject>> {
        Box::pin(async { Ok(self.newest().list()) })
    }

    fn follow<'a>(&'a self, observer: PipeObserver<'a>) -> BoxFuture<'a, ()> {
        let mut changes = self.state.newest.subscribe();
        changes.mark_changed();
        Box::pin(async move {
            while changes.changed().await.is_ok() {
                let CurrentPipes { pipes, secrets } = self.current();
                observer(pipes, secrets);
            }
        })
    }

    fn uid_scope(&self) -> Answer<'_, Option<String>> {
        Box::pin(async { Ok(Some(SCOPE.to_owned())) })
    }
}

impl super::ChannelStore for LocalPipeCatalog {
    fn list(&self) -> Answer<'_, Vec<Pipe>> {
        Box::pin(async { Ok(self.newest().of_channels().cloned().collect()) })
    }

    fn streams(&self) -> Vec<String> {
        let objects = self.newest();
        objects
            .of_channels()
            .map(|it| it.spec.stream.clone())
            .collect()
    }

    fn secret(&self, name: String) -> Answer<'_, Option<BTreeMap<String, String>>> {
        Box::pin(async move { Ok(self.entries(&name)) })
    }

    fn create(&self, pipe: Pipe) -> Answer<'_, bool> {
        self.change_with_context(move |objects, context| {
            let name = pipe.metadata.name.as_deref().unwrap_or_default();
            if objects.pipes.contains_key(name) {
                return Ok(false);
            }
            objects
                .apply(&[pipe], Secrets::new(), context)
                .map(|_| true)
        })
    }

    fn replace(&self, before: Pipe, after: Pipe) -> Answer<'_, bool> {
        self.change_with_context(move |objects, context| {
            if objects.of_channels().all(|pipe| *pipe != before) {
                return Ok(false);
            }
            objects
                .apply(&[after], Secrets::new(), context)
                .map(|_| true)
        })
    }

    fn delete(&self, pipe: Pipe) -> Answer<'_, ()> {
        self.change(move |objects| {
            let name = &pipe.metadata.name;
            let is_same = |stored: &Pipe| {
                stored.metadata.name == *name && channel_id(stored) == channel_id(&pipe)
            };
            if !objects.of_channels().any(is_same) {
                return Ok(());
            }
            objects.delete(name.as_deref().unwrap_or_default())
        })
    }
}

/// The writes that turn the stored form of `before` into that of `after`.
fn write_set(before: &Objects, after: &Objects) -> WriteSet {
    let mut set = WriteSet::new();
    let pipe_key = |name: &String| CatalogKey::Pipe(name.clone()).encode();
    let secret_key = |name: &String| CatalogKey::Secret(name.clone()).encode();
    let deleted_pipes = before
        .pipes
        .keys()
        .filter(|name| !after.pipes.contains_key(*name))
        .map(pipe_key);
    let deleted_secrets = before
        .secrets
        .keys()
        .filter(|name| !after.secrets.contains_key(*name))
        .map(secret_key);
    for key in deleted_pipes.chain(deleted_secrets) {
        set.delete(Family::Catalog, key);
    }
    for (name, stored) in &after.pipes {
        let is_same = |old: &Arc<_>| Arc::ptr_eq(old, stored) || old == stored;
        if !before.pipes.get(name).is_some_and(is_same)
            && let Ok(stored) = stored.as_ref()
            && let Ok(manifest) = &stored.manifest
        {
            let bytes = encode_pipe(stored, manifest);
            set.put(Family::Catalog, pipe_key(name), bytes);
        }
    }
    for (name, stored) in &after.secrets {
        if before.secrets.get(name) != Some(stored)
            && let Ok(entries) = stored
        {
            set.put(Family::Catalog, secret_key(name), encode_secret(entries));
        }
    }
    set
}
