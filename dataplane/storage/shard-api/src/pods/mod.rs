//! The pool of connections to the shard pods: one HTTP/2 connection per pod, shared by all requests of this process.
//!
//! The pool also remembers what its users learn about the pods: the presumed leader of each shard (`leaders`), and which
//! pods have fallen silent (`liveness`). If a connection makes no progress, `path_check` replaces it with one that does.

pub(crate) mod addresses;
pub(crate) mod appender;
pub(crate) mod channel;
pub(crate) mod command_queue;
pub(crate) mod commands;
pub(crate) mod feed;
pub(crate) mod known_addresses;
pub(crate) mod leader_calls;
pub(crate) mod leaders;
mod link;
mod liveness;
mod path_check;
pub(crate) mod responses;
mod window;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{PodName, ShardUid};
use anabranch_net::{Connector, Tcp};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use self::addresses::PodAddresses;
use self::channel::PodChannel;
use self::known_addresses::Locality;
pub(crate) use self::link::Connection;
use self::link::{Link, Network};
use self::responses::{describe, within};
use crate::feature_level::{self, UnsupportedRelease};
use crate::proto as pb;
use crate::proto::shard_service_client::ShardServiceClient;

/// A pod answers `Describe` from memory. A pod that takes longer counts as unreachable.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) type Client = ShardServiceClient<PodChannel>;

/// Why the state of a pod is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DescribeError {
    #[error("{0}")]
    NoAnswer(String),
    #[error("the pod reported no disk")]
    NoDisk,
    #[error("it {0}")]
    Unsupported(#[from] UnsupportedRelease),
}

/// The shard pods as this process reaches them. Clients such as [`RemoteShards`](crate::RemoteShards) share one pool.
pub struct ShardPods {
    network: Arc<Network>,
    paths: Paths,
    links: Mutex<HashMap<PodName, KnownLink>>,
    /// Presumed leaders of shards that are not led by their first replica.
    leaders: Mutex<HashMap<ShardUid, PodName>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Paths {
    Direct,
    DirectOrRelayed,
}

struct KnownLink {
    /// The URL that the pod had when the link was made.
    url: Option<String>,
    link: Arc<Link>,
    _checks: Option<AbortOnDropHandle<()>>,
}

impl ShardPods {
    /// Connects directly over plain TCP, to each pod at its first request.
    pub fn new(addresses: PodAddresses) -> Arc<Self> {
        Self::with_connector(Arc::new(Tcp), addresses)
    }

    /// Uses `connector` instead of plain TCP.
    pub fn with_connector(connector: Arc<dyn Connector>, addresses: PodAddresses) -> Arc<Self> {
        Self::with_paths(Paths::Direct, connector, addresses)
    }

    /// Like [`Self::with_connector`]. While the direct link to a pod is broken, its calls go through the
    /// [`Relay`](crate::Relay) of another pod.
    pub fn relaying(connector: Arc<dyn Connector>, addresses: PodAddresses) -> Arc<Self> {
        Self::with_paths(Paths::DirectOrRelayed, connector, addresses)
    }

    fn with_paths(
        paths: Paths,
        connector: Arc<dyn Connector>,
        addresses: PodAddresses,
    ) -> Arc<Self> {
        Arc::new(Self {
            network: Arc::new(Network {
                addresses,
                connector,
                late: parking_lot::Mutex::default(),
            }),
            paths,
            links: Mutex::default(),
            leaders: Mutex::default(),
        })
    }

    pub(crate) fn connector(&self) -> &dyn Connector {
        &*self.network.connector
    }

    pub fn locality(&self, pod: &PodName) -> Locality {
        self.network.addresses.locality(pod)
    }

    pub fn pods_with_address(&self) -> Vec<PodName> {
        self.network.addresses.pods()
    }

    /// The pods that answer through a relay, but not directly. Sorted.
    pub fn relayed_pods(&self) -> Vec<PodName> {
        let links = self.links.lock();
        let relayed = links.iter().filter(|(pod, known)| {
            known.link.relay().is_some() && known.url == self.network.addresses.url(pod)
        });
        let mut pods: Vec<_> = relayed.map(|(pod, _)| pod.clone()).collect();
        pods.sort();
        pods
    }

    /// Returns when `pod` answers a probe on any path, which may be never. Only a [`Self::relaying`] pool probes.
    pub async fn until_reached(&self, pod: &PodName) {
        let link = self.link(pod);
        let reached = link.reached.notified();
        link.checks.notify_one();
        reached.await;
    }

    pub fn client(&self, pod: &PodName) -> Result<Client, Status> {
        Ok(self.connection(pod)?.client())
    }

    /// Whether a call to `pod` would probably wait in vain. The caller then makes none, so a check has to notice the pod's return.
    pub(crate) fn is_silent(&self, pod: &PodName) -> bool {
        let link = self.link(pod);
        let is_silent = link.watch().is_some_and(|watch| watch.is_silent());
        if is_silent {
            link.checks.notify_one();
        }
        is_silent
    }

    /// When `pod` first answered this process at its current address.
    pub(crate) fn first_answer(&self, pod: &PodName) -> Option<Instant> {
        self.link(pod).watch()?.first_answer()
    }

    pub(crate) fn connection(&self, pod: &PodName) -> Result<Arc<Connection>, Status> {
        self.link(pod).connection()
    }

    fn link(&self, pod: &PodName) -> Arc<Link> {
        let mut links = self.links.lock();
        let url = self.network.addresses.url(pod);
        // If the pod has a new address, connect there. Pending calls to the old address fail on their own.
        if let Some(known) = links.get(pod).filter(|known| known.url == url) {
            return Arc::clone(&known.link);
        }
        let link = Arc::new(Link::new(pod.clone(), Arc::clone(&self.network)));
        let checks = (self.paths == Paths::DirectOrRelayed)
            .then(|| tokio::spawn(path_check::maintain(Arc::clone(&link))));
        let known = KnownLink {
            url,
            link: Arc::clone(&link),
            _checks: checks.map(AbortOnDropHandle::new),
        };
        links.insert(pod.clone(), known);
        link
    }

    /// Asks a pod for its disk, its shard manifest, and the further details that `request` names. Rejects a pod whose release is
    /// not supported, so that no decision rests on its answers.
    pub(crate) async fn describe_pod(
        &self,
        pod: &PodName,
        request: pb::DescribeRequest,
    ) -> Result<pb::DescribeResponse, DescribeError> {
        let call = async { self.client(pod)?.describe(request).await };
        let response = within(DESCRIBE_TIMEOUT, call)
            .await
            .map_err(|status| DescribeError::NoAnswer(describe(&status)))?;
        feature_level::check(response.feature_level)?;
        Ok(response)
    }
}

impl fmt::Debug for ShardPods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardPods")
            .field("addresses", &self.network.addresses)
            .finish_non_exhaustive()
    }
}
