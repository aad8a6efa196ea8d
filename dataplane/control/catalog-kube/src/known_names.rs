//! Resolves the names of the Kubernetes objects that a catalog change writes to.

use anabranch_crds::shard::ShardPhase;
use anabranch_domain::StreamName;
use anabranch_domain::catalog::Queue;
use kube::ResourceExt;

use crate::account;
use crate::config::CatalogConfig;
use crate::fields::{accepted_number, is_of_user};
use crate::object_name::{consumer_object, object_name};
use crate::owner::has_manifest;
use crate::view::View;
use crate::writes::Names;

/// Names of existing objects, from the view.
pub(crate) struct KnownNames<'a> {
    view: &'a View,
    pool: Option<&'a str>,
}

impl<'a> KnownNames<'a> {
    pub(crate) fn of(view: &'a View, config: &'a CatalogConfig) -> Self {
        Self {
            view,
            pool: config.new_streams.pool.as_deref(),
        }
    }
}

impl Names for KnownNames<'_> {
    fn stream(&self, name: &StreamName) -> String {
        let known = self.view.object_of_stream(name);
        known.unwrap_or_else(|| object_name(name.as_str()))
    }

    fn shards(&self, stream: &str) -> Vec<String> {
        let shards = self.view.objects.shards_of(stream);
        shards.map(ResourceExt::name_any).collect()
    }

    fn reshard(&self, stream: &str, number: u64) -> String {
        let mut reshards = self.view.objects.reshards_of(stream);
        let known = reshards.find(|reshard| accepted_number(reshard) == Some(number));
        known.map_or_else(|| format!("{stream}-{number}"), ResourceExt::name_any)
    }

    fn consumer(&self, stream: &str, consumer: &str) -> String {
        let known = self.view.objects.consumers_of(stream).find(|object| {
            let name = object.spec.consumer_name.clone();
            name.unwrap_or_else(|| object.name_any()) == consumer
        });
        known.map_or_else(|| consumer_object(stream, consumer), ResourceExt::name_any)
    }

    fn queue(&self, queue: &Queue) -> String {
        self.view.objects.queues.object_name(queue)
    }

    fn is_shown_as_open(&self, shard: &str) -> bool {
        let object = self.view.objects.shards.get(shard);
        let status = object.and_then(|it| it.status.as_ref());
        status.is_some_and(|it| it.phase == ShardPhase::Open)
    }

    fn has_manifest(&self, stream: &str) -> bool {
        self.view
            .objects
            .streams
            .get(stream)
            .is_some_and(has_manifest)
    }

    fn is_of_user(&self, reshard: &str) -> bool {
        self.view
            .objects
            .reshards
            .get(reshard)
            .is_some_and(is_of_user)
    }

    fn has_account(&self) -> bool {
        self.view.objects.account.contains_key(account::OBJECT)
    }

    fn pool(&self, stream: &str) -> String {
        let object = self.view.objects.streams.get(stream);
        let named = object.and_then(|object| object.spec.pool.as_deref());
        named
            .or_else(|| self.pool.filter(|_| object.is_none()))
            .unwrap_or(stream)
            .to_owned()
    }
}
