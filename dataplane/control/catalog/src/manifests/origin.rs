//! Where the manifest of an object comes from, and who may therefore change it. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_crds::data_stream::DeletionPolicy;
use anabranch_crds::data_stream::SizeLimit;
use anabranch_crds::{DesiredStream, Manifests};
use anabranch_domain::catalog::Stream;
use serde_json::{Map, Value, json};

use super::api::{Kind, ObjectName};
use super::settings::StreamSettings;

/// The owner of the objects in the files of `--manifests`.
pub const MANIFEST_DIRECTORY: &str = "the manifest directory of the server (--manifests)";

/// The fields of `DataStream.spec` that decide about pods and volumes. A gateway never writes them for a caller.
pub const PLACEMENT_FIELDS: [&str; 4] = ["pool", "podTemplate", "replication", DELETION_POLICY];
pub(super) const DELETION_POLICY: &str = "deletionPolicy";

/// What an installation knows about the manifest of an object beyond the snapshot.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The name of the Kubernetes object.
    pub object_name: Option<String>,
    /// Who would undo a change, as a phrase.
    pub owner: Option<String>,
    /// The [`PLACEMENT_FIELDS`] of a stream in a cluster. For a missing stream, those that it would get.
    pub placement: Map<String, Value>,
    /// The manifest of a stream in the manifest directory of a single server.
    pub file: Option<Arc<DesiredStream>>,
}

impl Origin {
    /// Whether this is the origin of a stream in a cluster.
    pub fn is_in_cluster(&self) -> bool {
        !self.placement.is_empty()
    }

    /// Whether `kubectl delete` would keep the records of the stream.
    pub fn retains_records(&self) -> bool {
        let policy = self.placement.get(DELETION_POLICY);
        policy.is_some_and(|value| *value == json!(DeletionPolicy::Retain))
    }

    /// `stream` with the settings of its file, which the catalog does not store.
    pub fn complete(&self, stream: &Stream) -> Stream {
        let Some(file) = &self.file else {
            return stream.clone();
        };
        Stream {
            manifest_settings: StreamSettings::desired(file).encode(),
            warm_throughput_mibps: stream.warm_throughput_mibps.max(file.warm_throughput_mibps),
            ..stream.clone()
        }
    }
}

/// The streams and queues in the manifest directory of a single server.
#[derive(Debug, Default)]
pub struct FileObjects {
    streams: BTreeMap<String, Arc<DesiredStream>>,
    queues: BTreeSet<String>,
}

impl FileObjects {
    pub fn of(manifests: &Manifests) -> Self {
        let streams = manifests
            .streams
            .iter()
            .map(|stream| (stream.stream_name.clone(), Arc::new(stream.clone())));
        let queues = manifests.queues.iter().map(|it| it.queue_name.clone());
        Self {
            streams: streams.collect(),
            queues: queues.collect(),
        }
    }

    pub(crate) fn origin(&self, object: &ObjectName) -> Origin {
        let file = self
            .streams
            .get(&object.name)
            .filter(|_| object.kind == Kind::DataStream);
        let is_queue = object.kind == Kind::Queue && self.queues.contains(&object.name);
        Origin {
            owner: (file.is_some() || is_queue).then(|| MANIFEST_DIRECTORY.to_owned()),
            file: file.cloned(),
            ..Origin::default()
        }
    }

    /// The settings that apply to `stream`.
    pub(crate) fn settings(&self, stream: &Stream) -> StreamSettings {
        match self.streams.get(stream.name.as_str()) {
            Some(file) => StreamSettings::desired(file),
            None => StreamSettings::stored(stream),
        }
    }

    pub(crate) fn size_limit(&self, stream: &Stream) -> Option<SizeLimit> {
        match self.streams.get(stream.name.as_str()) {
            Some(file) => file.size_limit,
            None => StreamSettings::size_limit_of(stream),
        }
    }

    pub(crate) fn warm_throughput_mibps(&self, stream: &Stream) -> Option<u32> {
        self.streams
            .get(stream.name.as_str())?
            .warm_throughput_mibps
    }
}

/// The tool that manages a Kubernetes object, by the marks that Argo CD, Flux and Helm leave. `mark` returns the label or the
/// annotation with a name.
///
/// `app.kubernetes.io/instance` is no mark, although Argo CD 2 tracks by it: many manifests have that label without any tool.
pub fn owning_tool<'a>(mark: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    const TOOLS: [(&str, &str); 5] = [
        ("argocd.argoproj.io/tracking-id", "the Argo CD application"),
        ("argocd.argoproj.io/instance", "the Argo CD application"),
        ("kustomize.toolkit.fluxcd.io/name", "the Flux Kustomization"),
        ("helm.toolkit.fluxcd.io/name", "the Flux HelmRelease"),
        ("meta.helm.sh/release-name", "the Helm release"),
    ];
    let named = TOOLS.into_iter().find_map(|(key, tool)| {
        // A tracking ID is `APPLICATION:GROUP/KIND:NAMESPACE/NAME`.
        let name = mark(key)?.split(':').next()?;
        Some(format!("{tool} {name}"))
    });
    let is_of_helm = mark("app.kubernetes.io/managed-by") == Some("Helm");
    named.or_else(|| is_of_helm.then(|| "a Helm chart".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marks_of_a_tool_name_the_owner() {
        let owner = |marks: &[(&str, &str)]| {
            let marks: BTreeMap<_, _> = marks.iter().copied().collect();
            owning_tool(|key| marks.get(key).copied()).unwrap_or_default()
        };
        let helm = ("app.kubernetes.io/managed-by", "Helm");
        let release = ("meta.helm.sh/release-name", "shop");
        let tracked = ("argocd.argoproj.io/tracking-id", "shop:a/DataStream:b/c");
        let flux = ("helm.toolkit.fluxcd.io/name", "shop");
        assert_eq!(owner(&[helm]), "a Helm chart");
        assert_eq!(owner(&[helm, release]), "the Helm release shop");
        assert_eq!(owner(&[helm, tracked]), "the Argo CD application shop");
        assert_eq!(owner(&[release, flux]), "the Flux HelmRelease shop");
        assert_eq!(owner(&[("app.kubernetes.io/instance", "shop")]), "");
    }
}
