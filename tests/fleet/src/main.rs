//! Stands in for all shard pods of `make bench-fleet`. Each pod has its own address, and serves gRPC with mutual TLS.
//!
//! The benchmark writes one [`Request`] on each line of the standard input, and reads one line of JSON in response.

mod fleet;
mod group;
mod load;
mod pod;
mod service;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use anabranch_domain::ShardUid;
use anabranch_net::{ConnectionMetrics, InternalTls, InternalTlsArgs, grpc, incoming};
use clap::Parser;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::fleet::Fleet;
use crate::service::PodService;

#[derive(Parser)]
struct Options {
    #[command(flatten)]
    tls: InternalTlsArgs,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Request {
    /// A pod that has run before finds its logs again.
    Start {
        pod: String,
        zone: String,
        address: SocketAddr,
    },
    Stop {
        pod: String,
    },
    /// `shard` is a UID in hexadecimal.
    Overload {
        shard: String,
    },
    Leaders,
    Observations,
}

/// Executes the requests of the benchmark.
struct Control {
    fleet: Arc<Mutex<Fleet>>,
    tls: Option<InternalTls>,
    metrics: ConnectionMetrics,
    /// The server of a pod ends when its sender is dropped.
    servers: HashMap<String, oneshot::Sender<()>>,
}

impl Control {
    async fn execute(&mut self, request: Request) -> anyhow::Result<Value> {
        match request {
            Request::Start { pod, zone, address } => {
                self.fleet.lock().start(&pod, zone);
                self.serve(pod, address).await?;
            }
            Request::Stop { pod } => {
                self.fleet.lock().stop(&pod);
                self.servers.remove(&pod);
            }
            Request::Overload { shard } => {
                let uid = ShardUid::from_bytes(u128::from_str_radix(&shard, 16)?.to_be_bytes());
                self.fleet.lock().overload(uid)?;
            }
            Request::Leaders => return Ok(json!(self.fleet.lock().leaders())),
            Request::Observations => return Ok(json!(self.fleet.lock().observations)),
        }
        Ok(Value::Null)
    }

    async fn serve(&mut self, pod: String, address: SocketAddr) -> anyhow::Result<()> {
        let listener = TcpListener::bind(address).await?;
        let connections = incoming(listener, self.tls.clone(), self.metrics.clone());
        let (running, stopped) = oneshot::channel();
        self.servers.insert(pod.clone(), running);
        let fleet = Arc::clone(&self.fleet);
        let service = PodService { fleet, pod };
        tokio::spawn(grpc::server().serve_with_incoming_shutdown(
            tower::service_fn(move |request| service.clone().respond(request)),
            connections,
            async { stopped.await.unwrap_or_default() },
        ));
        Ok(())
    }
}

/// With one worker, the stand-ins leave the other cores to the measured processes.
#[tokio::main(worker_threads = 1)]
async fn main() -> anyhow::Result<()> {
    let mut control = Control {
        fleet: Arc::default(),
        tls: InternalTls::open_optional(Options::parse().tls.options().as_ref())?,
        metrics: ConnectionMetrics::register(&prometheus::Registry::new())?,
        servers: HashMap::new(),
    };
    // This blocks only the main thread, which is not a worker.
    for line in std::io::stdin().lines() {
        let response = control.execute(serde_json::from_str(&line?)?).await?;
        println!("{response}");
    }
    Ok(())
}
