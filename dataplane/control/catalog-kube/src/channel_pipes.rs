//! Implements [`ChannelStore`] by storing channels as `Pipe` objects.

use std::collections::BTreeMap;
use std::time::Duration;

use anabranch_catalog::pipes::{ChannelStore, PipeCatalogError};
use anabranch_crds::{Pipe, labels};
use futures_util::future::BoxFuture;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, PostParams, Preconditions};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Config;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::follow_all;
use crate::pipes::{catalog_error, text_entries};

/// How long a write waits for the watch, so that the counts of this gateway include it.
const WATCH_WAIT_MAX: Duration = Duration::from_millis(500);

/// The stream of each pipe, by the name of the pipe. `None` if this release cannot read the pipe.
type WatchedPipes = BTreeMap<String, Option<String>>;

type Answer<'a, T> = BoxFuture<'a, Result<T, PipeCatalogError>>;

/// Access to the pipes of the channels of one namespace.
pub struct ChannelPipes {
    objects: kube::Api<Pipe>,
    guarded: kube::Api<DeserializeGuard<Pipe>>,
    secrets: kube::Api<Secret>,
    watched: watch::Sender<WatchedPipes>,
}

impl ChannelPipes {
    pub fn new(client: &kube::Client, namespace: &str) -> Self {
        Self {
            objects: kube::Api::namespaced(client.clone(), namespace),
            guarded: kube::Api::namespaced(client.clone(), namespace),
            secrets: kube::Api::namespaced(client.clone(), namespace),
            watched: watch::Sender::new(BTreeMap::new()),
        }
    }

    /// Keeps [`ChannelStore::streams`] current, until the future is dropped.
    pub fn follow(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            follow_all(
                self.guarded.clone(),
                Config::default().labels(labels::CHANNEL),
                "the pipes of channels",
                kube::ResourceExt::name_any,
                |pipe| {
                    pipe.0
                        .as_ref()
                        .ok()
                        .map(|readable| readable.spec.stream.clone())
                },
                |all| drop(self.watched.send_replace(all.clone())),
            )
            .await;
        })
    }

    /// Waits briefly until `shows_write` holds for the watched pipes.
    async fn wait_for_watch(&self, shows_write: impl Fn(&WatchedPipes) -> bool) {
        let mut watched = self.watched.subscribe();
        let seen = async { drop(watched.wait_for(shows_write).await) };
        // A timeout is no error: the write has happened.
        let _ = timeout(WATCH_WAIT_MAX, seen).await;
    }

    /// Creates the pipe if the API server would store all of its fields. Returns false if its name is taken.
    async fn create_whole(&self, pipe: &Pipe) -> Result<bool, PipeCatalogError> {
        // The API server drops the fields that its definition lacks, and the pipe would then write other files.
        let trial = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        match unless_outdated(self.objects.create(&trial, pipe).await, &[409])? {
            Some(stored) if stored.spec == pipe.spec => {}
            Some(_) => {
                let reason =
                    "the definition of Pipe lacks fields that a channel needs: upgrade the CRDs";
                return Err(PipeCatalogError::Rejected(reason.to_owned()));
            }
            None => return Ok(false),
        }
        let created = self.objects.create(&PostParams::default(), pipe).await;
        Ok(unless_outdated(created, &[409])?.is_some())
    }
}

/// `None` for the statuses which say that another writer was first.
fn unless_outdated<T>(
    result: kube::Result<T>,
    statuses: &[u16],
) -> Result<Option<T>, PipeCatalogError> {
    match result {
        Err(kube::Error::Api(status)) if statuses.contains(&status.code) => Ok(None),
        result => result.map(Some).map_err(catalog_error),
    }
}

impl ChannelStore for ChannelPipes {
    fn list(&self) -> Answer<'_, Vec<Pipe>> {
        Box::pin(async {
            let params = ListParams::default().labels(labels::CHANNEL);
            let listed = self.guarded.list(&params).await.map_err(catalog_error)?;
            Ok(listed
                .into_iter()
                .filter_map(|guarded| guarded.0.ok())
                .collect())
        })
    }

    fn streams(&self) -> Vec<String> {
        self.watched.borrow().values().flatten().cloned().collect()
    }

    fn secret(&self, name: String) -> Answer<'_, Option<BTreeMap<String, String>>> {
        Box::pin(async move {
            let secret = self.secrets.get_opt(&name).await;
            Ok(secret.map_err(catalog_error)?.map(text_entries))
        })
    }

    fn create(&self, pipe: Pipe) -> Answer<'_, bool> {
        Box::pin(async move {
            let is_created = self.create_whole(&pipe).await?;
            if is_created {
                let name = pipe.name_any();
                self.wait_for_watch(|pipes| pipes.contains_key(&name)).await;
            }
            Ok(is_created)
        })
    }

    /// `after` has the version of `before`.
    fn replace(&self, _: Pipe, after: Pipe) -> Answer<'_, bool> {
        Box::pin(async move {
            let name = after.name_any();
            let params = PostParams::default();
            let replaced = self.objects.replace(&name, &params, &after).await;
            Ok(unless_outdated(replaced, &[404, 409])?.is_some())
        })
    }

    fn delete(&self, pipe: Pipe) -> Answer<'_, ()> {
        Box::pin(async move {
            let params = DeleteParams::default().preconditions(Preconditions {
                resource_version: None,
                uid: pipe.uid(),
            });
            let name = pipe.name_any();
            unless_outdated(self.guarded.delete(&name, &params).await, &[404, 409])?;
            self.wait_for_watch(|pipes| !pipes.contains_key(&name))
                .await;
            Ok(())
        })
    }
}
