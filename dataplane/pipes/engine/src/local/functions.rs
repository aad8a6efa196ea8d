//! Serves one Lambda Runtime API for each pipe with a function. The function's processes on this machine ask there for their events.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anabranch_client::Kinesis;
use anabranch_crds::DesiredPipe;
use anabranch_process::abort_on_panic;
use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{info, warn};

use crate::{
    Connections, Environment, FunctionHost, FunctionSettings, Runtimes, http_client, memory_limit,
};

/// The default filter of `anabranch pipe` shows only the errors of this crate, and must not hide these messages.
const LOG_TARGET: &str = "anabranch::pipes::functions";

/// The open Runtime APIs of this process.
pub struct LocalFunctions {
    /// The address for the next function that has no port of its own.
    next: SocketAddr,
    /// The Runtime APIs, by the name of their pipe.
    hosts: BTreeMap<String, RuntimeApi>,
    /// Where each pipe calls its function.
    addresses: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
    closed: CancellationToken,
    /// Cancels `closed` when its last clone is dropped.
    keeps_open: Arc<DropGuard>,
}

struct RuntimeApi {
    address: SocketAddr,
    host: Arc<FunctionHost>,
    task: JoinHandle<()>,
}

impl LocalFunctions {
    /// The Runtime APIs stay open until this value and its environments are dropped. So a worker that stops still gets the
    /// responses to its last calls.
    pub fn new(first: SocketAddr) -> Self {
        let closed = CancellationToken::new();
        Self {
            next: first,
            hosts: BTreeMap::new(),
            addresses: Arc::default(),
            keeps_open: Arc::new(closed.clone().drop_guard()),
            closed,
        }
    }

    /// The environment of pipes that call these functions.
    pub fn environment(&self, kinesis: &Arc<Kinesis>) -> anyhow::Result<Environment> {
        Ok(Environment {
            kinesis: Arc::clone(kinesis),
            http: http_client()?,
            connections: Connections::from_process(),
            creates_targets: true,
            memory_limit: memory_limit::of_pipes()?,
            function_url: self.urls(),
        })
    }

    /// Maps the name of a pipe to the URL of its function. The closure keeps the Runtime APIs open.
    fn urls(&self) -> Box<dyn Fn(&str) -> String + Send + Sync> {
        let addresses = Arc::clone(&self.addresses);
        let keeps_open = Arc::clone(&self.keeps_open);
        Box::new(move |pipe| {
            let _captured = &keeps_open;
            let address = addresses.lock().get(pipe).copied();
            address.map_or_else(String::new, |address| format!("http://{address}"))
        })
    }

    /// Makes the function of a pipe reachable, if it has one. Without `port`, a new Runtime API takes the next port.
    pub async fn open(&mut self, pipe: &DesiredPipe, port: Option<u16>) -> anyhow::Result<()> {
        let Some(function) = pipe.function() else {
            return Ok(());
        };
        let address = if let Some(port) = function.port {
            SocketAddr::from(([127, 0, 0, 1], port))
        } else if let Some(known) = self.hosts.get(&pipe.name) {
            known.host.set_timeout(function.call_timeout());
            known.address
        } else {
            let host = FunctionHost::new(FunctionSettings {
                name: pipe.name.clone(),
                timeout: function.call_timeout(),
                runtimes: Runtimes::Many,
                // These are placeholders. Each call names the real account and region.
                account_id: "000000000000".to_owned(),
                region: "us-east-1".to_owned(),
            });
            self.serve(&pipe.name, host, port).await?
        };
        self.addresses.lock().insert(pipe.name.clone(), address);
        Ok(())
    }

    /// Closes the Runtime APIs for which `is_needed` is false. It gets the name of the pipe and the port.
    pub async fn retain(&mut self, is_needed: impl Fn(&str, u16) -> bool) {
        let is_closed = |pipe: &String, api: &mut RuntimeApi| !is_needed(pipe, api.address.port());
        let closed: Vec<_> = self.hosts.extract_if(.., is_closed).collect();
        for (pipe, host) in closed {
            self.addresses.lock().remove(&pipe);
            host.task.abort();
            // The port is free only when the task has ended.
            let _ = host.task.await;
        }
    }

    async fn serve(
        &mut self,
        pipe: &str,
        host: Arc<FunctionHost>,
        port: Option<u16>,
    ) -> anyhow::Result<SocketAddr> {
        let wanted = SocketAddr::new(self.next.ip(), port.unwrap_or(self.next.port()));
        let listener = TcpListener::bind(wanted)
            .await
            .with_context(|| format!("listen on {wanted} for the function of {pipe}"))?;
        let address = listener.local_addr()?;

        let server = abort_on_panic("Runtime API", Arc::clone(&host).serve(listener, None));
        let serving = self.closed.clone().run_until_cancelled_owned(server);
        let task = tokio::spawn(async move {
            if let Some(Err(error)) = serving.await {
                warn!(target: LOG_TARGET, %error, "the Runtime API has stopped");
            }
        });
        info!(
            target: LOG_TARGET,
            pipe,
            "start the function with AWS_LAMBDA_RUNTIME_API={address}"
        );
        let opened = RuntimeApi {
            address,
            host,
            task,
        };
        self.hosts.insert(pipe.to_owned(), opened);
        if port.is_none() {
            self.next.set_port(address.port().saturating_add(1));
        }
        Ok(address)
    }
}
