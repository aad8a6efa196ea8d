//! The pool of connections to the shard pods: one HTTP/2 connection per pod, shared by all requests of this process.
//!
//! The pool also remembers what its users learn about the pods: the presumed leader of each shard (`leaders`), and which
//! pods have fallen silent (`command_queue`).

pub(crate) mod addresses;
pub(crate) mod appender;
pub(crate) mod command_queue;
pub(crate) mod commands;
pub(crate) mod known_addresses;
pub(crate) mod leaders;
pub(crate) mod responses;
mod single_commands;
mod window;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::{PodName, ShardUid};
use anabranch_net::{Connector, MESSAGE_BYTES_MAX, Tcp};
use parking_lot::Mutex;
use tonic::Status;
use tonic::transport::Channel;

use self::addresses::PodAddresses;
use self::appender::PodAppender;
use self::command_queue::CommandQueue;
use self::responses::{describe, within};
use crate::proto as pb;
use crate::proto::shard_service_client::ShardServiceClient;

/// A pod answers `Describe` from memory. A pod that takes longer counts as unreachable.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) type Client = ShardServiceClient<Channel>;

/// The shard pods as this process reaches them. Clients such as [`RemoteShards`](crate::RemoteShards) share one pool.
pub struct ShardPods {
    addresses: PodAddresses,
    connector: Arc<dyn Connector>,
    connections: Mutex<HashMap<PodName, Arc<Connection>>>,
    /// Presumed leaders of shards that are not led by their first replica.
    leaders: Mutex<HashMap<ShardUid, PodName>>,
}

/// The connection to one pod, and the URL at which it reaches the pod.
pub(crate) struct Connection {
    url: String,
    client: Client,
    pub(crate) channel: Channel,
    pub(crate) appends: PodAppender,
    pub(crate) commands: Arc<CommandQueue>,
}

impl ShardPods {
    /// Connects over plain TCP, to each pod at its first request.
    pub fn new(addresses: PodAddresses) -> Arc<Self> {
        Self::with_connector(Arc::new(Tcp), addresses)
    }

    /// Uses `connector` instead of plain TCP.
    pub fn with_connector(connector: Arc<dyn Connector>, addresses: PodAddresses) -> Arc<Self> {
        Arc::new(Self {
            addresses,
            connector,
            connections: Mutex::default(),
            leaders: Mutex::default(),
        })
    }

    pub fn pods_with_address(&self) -> Vec<PodName> {
        self.addresses.pods()
    }

    pub fn client(&self, pod: &PodName) -> Result<Client, Status> {
        Ok(self.connection(pod)?.client.clone())
    }

    pub(crate) fn connection(&self, pod: &PodName) -> Result<Arc<Connection>, Status> {
        let mut connections = self.connections.lock();
        let Some(url) = self.addresses.url(pod) else {
            connections.remove(pod);
            return Err(Status::unavailable(format!("pod {pod} has no address")));
        };
        // If the pod has a new address, connect there. Pending calls to the old address fail on their own.
        if let Some(known) = connections.get(pod).filter(|known| known.url == url) {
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
            commands: CommandQueue::new(client.clone()),
            client,
            channel,
        });
        connections.insert(pod.clone(), Arc::clone(&connection));
        Ok(connection)
    }

    /// Asks a pod for its disk, its shard manifest and its feature level. The error says why the pod did not answer.
    pub(crate) async fn describe_pod(&self, pod: &PodName) -> Result<pb::DescribeResponse, String> {
        self.describe_with(pod, pb::DescribeRequest::default())
            .await
    }

    /// Like [`Self::describe_pod`], with the further details that `request` asks for.
    pub(crate) async fn describe_with(
        &self,
        pod: &PodName,
        request: pb::DescribeRequest,
    ) -> Result<pb::DescribeResponse, String> {
        let connection = self.connection(pod).map_err(|status| describe(&status))?;
        let call = async { self.client(pod)?.describe(request).await };
        let response = connection
            .commands
            .observe(within(DESCRIBE_TIMEOUT, call))
            .await;
        response.map_err(|status| describe(&status))
    }
}

impl fmt::Debug for ShardPods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardPods")
            .field("addresses", &self.addresses)
            .finish_non_exhaustive()
    }
}
