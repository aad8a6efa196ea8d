//! The Runtime APIs at which the functions of this machine ask for their events.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_crds::DesiredPipe;
use anabranch_pipes::{FunctionHost, FunctionSettings, Runtimes};
use anabranch_process::abort_on_panic;
use anyhow::Context as _;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{info, warn};

pub(crate) struct LocalFunctions {
    /// For the next function without a port of its own.
    next: SocketAddr,
    hosts: BTreeMap<String, Served>,
    /// Where each pipe calls its function.
    addresses: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
    closed: CancellationToken,
    /// Cancels `closed`.
    keeps_open: Arc<DropGuard>,
}

struct Served {
    address: SocketAddr,
    host: Arc<FunctionHost>,
    task: JoinHandle<()>,
}

impl LocalFunctions {
    /// The Runtime APIs stay open until this and its environments are dropped. So a worker that stops still gets the
    /// responses to its last calls.
    pub(crate) fn new(first: SocketAddr) -> Self {
        let closed = CancellationToken::new();
        Self {
            next: first,
            hosts: BTreeMap::new(),
            addresses: Arc::default(),
            keeps_open: Arc::new(closed.clone().drop_guard()),
            closed,
        }
    }

    /// For `Environment::function_url`.
    pub(super) fn urls(&self) -> Box<dyn Fn(&str) -> String + Send + Sync> {
        let addresses = Arc::clone(&self.addresses);
        let keeps_open = Arc::clone(&self.keeps_open);
        Box::new(move |pipe| {
            let _captured = &keeps_open;
            let addresses = addresses.lock().unwrap_or_else(PoisonError::into_inner);
            let address = addresses.get(pipe);
            address.map_or_else(String::new, |address| format!("http://{address}"))
        })
    }

    /// Makes the function of a pipe reachable, if it has one. Without `port`, a new Runtime API takes the next one.
    pub(crate) async fn open(
        &mut self,
        pipe: &DesiredPipe,
        port: Option<u16>,
    ) -> anyhow::Result<()> {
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
                // Each call names the real ones.
                account_id: "000000000000".to_owned(),
                region: "us-east-1".to_owned(),
            });
            self.serve(&pipe.name, host, port).await?
        };
        self.addresses().insert(pipe.name.clone(), address);
        Ok(())
    }

    /// Closes the Runtime APIs for which `is_needed` is false. It takes the pipe and the port.
    pub(crate) async fn retain(&mut self, is_needed: impl Fn(&str, u16) -> bool) {
        let is_closed = |pipe: &String, it: &mut Served| !is_needed(pipe, it.address.port());
        let closed: Vec<_> = self.hosts.extract_if(.., is_closed).collect();
        for (pipe, host) in closed {
            self.addresses().remove(&pipe);
            host.task.abort();
            // Then the port is free.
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
        let listener = TcpListener::bind(wanted).await;
        let listener =
            listener.with_context(|| format!("listen on {wanted} for the function of {pipe}"))?;
        let address = listener.local_addr()?;
        let serving = abort_on_panic("Runtime API", Arc::clone(&host).serve(listener, None));
        let serving = self.closed.clone().run_until_cancelled_owned(serving);
        let task = tokio::spawn(async move {
            if let Some(Err(error)) = serving.await {
                warn!(%error, "the Runtime API has stopped");
            }
        });
        info!(
            pipe,
            "start the function with AWS_LAMBDA_RUNTIME_API={address}"
        );
        let opened = Served {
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

    fn addresses(&self) -> MutexGuard<'_, BTreeMap<String, SocketAddr>> {
        (self.addresses.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}
