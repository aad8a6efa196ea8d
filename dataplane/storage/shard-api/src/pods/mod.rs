//! Shard pods as this process reaches them: one HTTP/2 connection per pod, shared by all requests, and the presumed
//! leader of each shard.
//!
//! The leader is the one in the last response, or the next replica while none responds. Invariant: a shard without
//! assigned pods is unavailable. No pod is guessed.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use anabranch_domain::catalog::Shard;
use anabranch_domain::{PodName, ShardUid};
use anabranch_net::{Connector, MESSAGE_BYTES_MAX, Tcp};
use anabranch_store::entry::KeyRing;
use arc_swap::ArcSwap;
use tonic::Status;
use tonic::transport::Channel;

use super::PodAddresses;
use crate::appends::PodAppender;
use crate::cluster_health::HealthCache;
use crate::pod_commands::PodCommands;
use crate::problems::MissingKeys;
use crate::proto::shard_service_client::ShardServiceClient;

pub(crate) type Client = ShardServiceClient<Channel>;

/// Implements [`ShardClient`] and [`ShardLogs`](crate::ShardLogs) for shards on shard pods.
pub struct RemoteShards {
    pub(crate) addresses: PodAddresses,
    pub(crate) keys: ArcSwap<KeyRing>,
    pub(crate) missing_keys: MissingKeys,
    pub(crate) health_cache: HealthCache,
    connector: Arc<dyn Connector>,
    clients: Mutex<HashMap<PodName, Arc<Connection>>>,
    /// Presumed leaders of shards that are not led by their first replica.
    leaders: Mutex<HashMap<ShardUid, PodName>>,
}

/// A gRPC client and the URL that it connects to.
pub(crate) struct Connection {
    url: String,
    client: Client,
    pub(crate) channel: Channel,
    pub(crate) appends: PodAppender,
    pub(crate) commands: Arc<PodCommands>,
}

impl RemoteShards {
    /// `keys` decrypt records that are encrypted at rest.
    pub fn new(addresses: PodAddresses, keys: KeyRing) -> Self {
        Self::with_connector(Arc::new(Tcp), addresses, keys)
    }

    /// Uses `connector` instead of plain TCP.
    pub fn with_connector(
        connector: Arc<dyn Connector>,
        addresses: PodAddresses,
        keys: KeyRing,
    ) -> Self {
        Self {
            addresses,
            keys: ArcSwap::from_pointee(keys),
            missing_keys: MissingKeys::default(),
            health_cache: HealthCache::default(),
            connector,
            clients: Mutex::default(),
            leaders: Mutex::default(),
        }
    }

    /// Replaces the keys that decrypt records.
    pub fn reload_keys(&self, keys: KeyRing) {
        self.missing_keys.forget_those_in(&keys);
        self.keys.store(Arc::new(keys));
    }

    /// The client for the presumed leader.
    pub(crate) fn leader_client(&self, shard: &Shard) -> Result<Client, Status> {
        let pod = self.leader_of(shard);
        let pod =
            pod.ok_or_else(|| Status::unavailable("the shard is not assigned to pods yet"))?;
        self.client(&pod)
    }

    /// The presumed leader. `None` if the shard has no assigned pods. While replicas move, this may be a pod that is
    /// not in `shard.replicas`.
    pub fn leader_of(&self, shard: &Shard) -> Option<PodName> {
        let leaders = self.leaders.lock().unwrap_or_else(PoisonError::into_inner);
        presumed_leader(&leaders, shard).cloned()
    }

    /// Groups `items` by the presumed leaders of their shards, and keeps their order.
    pub(crate) fn by_leader<T>(
        &self,
        items: impl Iterator<Item = T>,
        shard_of: impl Fn(&T) -> &Shard,
    ) -> Vec<(Option<PodName>, Vec<T>)> {
        let leaders = self.leaders.lock().unwrap_or_else(PoisonError::into_inner);
        let mut groups: Vec<(Option<PodName>, Vec<T>)> = Vec::new();
        for item in items {
            let pod = presumed_leader(&leaders, shard_of(&item));
            let found = groups.binary_search_by(|(other, _)| other.as_ref().cmp(&pod));
            let index = found.unwrap_or_else(|index| {
                groups.insert(index, (pod.cloned(), Vec::new()));
                index
            });
            groups[index].1.push(item);
        }
        groups
    }

    /// Records that `previous` does not lead, and the leader that it named. If it named none, the next replica becomes
    /// the presumed leader.
    pub fn note_leader(&self, shard: &Shard, previous: &PodName, leader: Option<PodName>) {
        self.note_leader_among(shard, &shard.replicas, previous, leader);
    }

    /// Like [`Self::note_leader`], but takes the next replica from `candidates`.
    pub fn note_leader_among(
        &self,
        shard: &Shard,
        candidates: &[PodName],
        previous: &PodName,
        leader: Option<PodName>,
    ) {
        let index = candidates.iter().position(|pod| pod == previous);
        let next = index.map_or(0, |index| (index + 1) % candidates.len());
        let named = leader.filter(|leader| leader != previous);
        let Some(leader) = named.or_else(|| candidates.get(next).cloned()) else {
            return;
        };
        let mut leaders = self.leaders.lock().unwrap_or_else(PoisonError::into_inner);
        if shard.replicas.first() == Some(&leader) {
            leaders.remove(&shard.uid);
        } else {
            leaders.insert(shard.uid, leader);
        }
    }

    pub fn client(&self, pod: &PodName) -> Result<Client, Status> {
        Ok(self.connection(pod)?.client.clone())
    }

    pub(crate) fn connection(&self, pod: &PodName) -> Result<Arc<Connection>, Status> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(url) = self.addresses.url(pod) else {
            clients.remove(pod);
            return Err(Status::unavailable(format!("pod {pod} has no address")));
        };
        // If the pod has a new address, connect there. Pending calls to the old address fail on their own.
        if let Some(known) = clients.get(pod).filter(|known| known.url == url) {
            return Ok(Arc::clone(known));
        }
        let endpoint = anabranch_net::grpc::endpoint(url.clone())?;
        let channel = self.connector.connect_lazy(endpoint);
        let client = ShardServiceClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let connection = Arc::new(Connection {
            url,
            appends: PodAppender::new(client.clone()),
            commands: PodCommands::new(client.clone()),
            client,
            channel,
        });
        clients.insert(pod.clone(), Arc::clone(&connection));
        Ok(connection)
    }
}

fn presumed_leader<'a>(
    leaders: &'a HashMap<ShardUid, PodName>,
    shard: &'a Shard,
) -> Option<&'a PodName> {
    let first = shard.replicas.first()?;
    Some(leaders.get(&shard.uid).unwrap_or(first))
}

impl fmt::Debug for RemoteShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteShards")
            .field("addresses", &self.addresses)
            .finish_non_exhaustive()
    }
}
