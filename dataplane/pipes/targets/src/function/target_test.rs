//! Real sidecars behind a stand-in for their Service, which gives each new connection to a random one.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use anabranch_client::{Credentials, Kinesis};
use anabranch_crds::Pipe;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;
use crate::function::{FunctionHost, FunctionSettings, Runtimes};

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    (listener, address)
}

struct Service {
    address: SocketAddr,
    pods: Arc<Mutex<Vec<SocketAddr>>>,
    /// The calls that handlers have taken.
    taken: Arc<AtomicUsize>,
    /// A handler responds when it gets a permit.
    responses: Arc<Semaphore>,
    tasks: JoinSet<()>,
}

impl Service {
    async fn start() -> Self {
        let (listener, address) = listen().await;
        let pods = Arc::<Mutex<Vec<SocketAddr>>>::default();
        let mut tasks = JoinSet::new();
        let known = Arc::clone(&pods);
        tasks.spawn(async move {
            while let Ok((mut worker, _)) = listener.accept().await {
                let pod = fastrand::choice(known.lock().expect("no panic").clone());
                tokio::spawn(async move {
                    let mut pod = TcpStream::connect(pod.expect("a pod")).await?;
                    tokio::io::copy_bidirectional(&mut worker, &mut pod).await
                });
            }
        });
        Self {
            address,
            pods,
            taken: Arc::default(),
            responses: Arc::new(Semaphore::new(0)),
            tasks,
        }
    }

    async fn add_pod(&mut self) {
        let (listener, address) = listen().await;
        let host = FunctionHost::new(FunctionSettings {
            name: "score".to_owned(),
            timeout: Duration::from_mins(5),
            runtimes: Runtimes::One,
            account_id: String::new(),
            region: String::new(),
        });
        let serving = host.serve(listener, None);
        self.tasks.spawn(async { serving.await.expect("served") });
        let taken = Arc::clone(&self.taken);
        let responses = Arc::clone(&self.responses);
        self.tasks.spawn(async move {
            let http = crate::http_client().expect("a client");
            let api = format!("http://{address}/2018-06-01/runtime/invocation");
            while let Ok(call) = http.get(format!("{api}/next")).send().await {
                let id = call.headers()["lambda-runtime-aws-request-id"].to_str();
                let respond = http.post(format!("{api}/{}/response", id.expect("text")));
                let event = call.bytes().await.expect("an event");
                taken.fetch_add(1, SeqCst);
                responses.acquire().await.expect("open").forget();
                respond.body(event).send().await.expect("sent");
            }
        });
        self.pods.lock().expect("no panic").push(address);
    }

    fn worker(&self) -> Arc<FunctionTarget> {
        let spec = json!({ "stream": "s", "to": { "function": {} } });
        let pipe = Pipe::new("score", serde_json::from_value(spec).expect("a spec"));
        let pipe = DesiredPipe::of(&pipe).expect("valid");
        let url = format!("http://{}", self.address);
        let key = Credentials {
            access_key_id: "unused".to_owned(),
            secret_access_key: "unused".to_owned(),
            session_token: None,
        };
        let kinesis = Kinesis::connect(url.parse().expect("a URL"), "us-east-1", key);
        let environment = Arc::new(Environment {
            kinesis: Arc::new(kinesis.expect("a client")),
            http: crate::http_client().expect("a client"),
            connections: crate::Connections::from_process(),
            creates_targets: false,
            memory_limit: 1 << 30,
            function_url: Box::new(move |_| url.clone()),
        });
        let function = pipe.function().expect("a function");
        Arc::new(FunctionTarget::new(&pipe, function, &environment))
    }

    async fn until_taken(&self, count: usize) {
        let waiting = async {
            while self.taken.load(SeqCst) < count {
                sleep(Duration::from_millis(5)).await;
            }
        };
        let waited = timeout(Duration::from_mins(1), waiting).await;
        assert_eq!((waited, self.taken.load(SeqCst)), (Ok(()), count));
    }
}

#[tokio::test]
async fn no_call_waits_while_a_pod_is_free_and_each_runs_once() {
    for (workers, lanes) in [(1, 4), (1, 40), (3, 4)] {
        let mut service = Service::start().await;
        service.add_pod().await;
        let mut calls = JoinSet::new();
        for worker in (0..workers).map(|_| service.worker()) {
            for lane in 0..lanes {
                let worker = Arc::clone(&worker);
                calls.spawn(async move {
                    let source = Source {
                        pipe: "score".to_owned(),
                        stream_arn: "arn:aws:kinesis:us-east-1:1:stream/s".to_owned(),
                        region: "us-east-1".to_owned(),
                        origin_id: None,
                    };
                    for round in 0..2 {
                        let event = vec![lane, round];
                        assert_eq!(worker.call(&source, event.clone()).await, Ok(event.into()));
                    }
                });
            }
        }
        service.until_taken(1).await;
        for _ in 0..3 {
            service.add_pod().await;
        }
        service.until_taken(4).await;
        service.responses.add_permits(4);
        service.until_taken(8).await;
        service.responses.add_permits(1000);
        calls.join_all().await;
        service.until_taken(2 * workers * usize::from(lanes)).await;
    }
}
