//! Leader election with a Kubernetes Lease.
//!
//! The Lease does not fence: a former holder that was paused can still send one write. The API server rejects this
//! write because it carries an old resource version. Source: <https://kubernetes.io/docs/concepts/architecture/leases/>
//!
//! No decision compares the clocks of two nodes: a Lease expires when a candidate has seen it unchanged for its duration.

use std::sync::Arc;
use std::time::Duration;

pub use anabranch_catalog_kube::LEASE_NAME;
use anabranch_catalog_kube::{CommonMetadata, LEASE_DURATION};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{ObjectMeta, PostParams};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

/// A holder stops if it has not renewed the Lease for this long, which is before another candidate may take it.
const RENEW_DEADLINE: Duration = Duration::from_secs(12);
/// The time limit of one attempt. It leaves time for another before [`RENEW_DEADLINE`].
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the holder renews the Lease and the other candidates check it.
const RENEW_INTERVAL: Duration = Duration::from_secs(3);

/// The thread that makes all requests for Leases, so that no computation of a controller delays a renewal.
#[derive(Clone)]
pub struct LeaseThread {
    runtime: Handle,
    /// Used only on this thread, because a connection runs on the runtime that has opened it.
    client: kube::Client,
}

impl LeaseThread {
    /// Starts the thread, and runs `connect` on it. The thread ends with the process.
    pub async fn start(
        connect: impl Future<Output = anyhow::Result<kube::Client>> + Send + 'static,
    ) -> anyhow::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        std::thread::Builder::new()
            .name("lease".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(Self {
            client: handle.spawn(connect).await??,
            runtime: handle,
        })
    }

    /// The same thread, with a client that adds `metadata` to its Leases.
    #[must_use]
    pub fn adding(&self, metadata: &CommonMetadata) -> Self {
        // A new client starts a task on the current runtime.
        let _entered = self.runtime.enter();
        Self {
            runtime: self.runtime.clone(),
            client: metadata.added_by(self.client.clone()),
        }
    }
}

/// Acquires, renews and releases the Lease of one namespace.
pub struct LeaderElector {
    runtime: Handle,
    candidate: Arc<Candidate>,
}

impl LeaderElector {
    pub fn new(thread: &LeaseThread, namespace: &str, identity: String) -> Self {
        Self {
            runtime: thread.runtime.clone(),
            candidate: Arc::new(Candidate::new(thread.client.clone(), namespace, identity)),
        }
    }

    /// Returns when this candidate holds the Lease.
    pub async fn acquire(&self) {
        let candidate = Arc::clone(&self.candidate);
        let task = self.spawn(async move { candidate.acquire().await });
        task.join_all().await;
    }

    /// Renews the Lease until it is lost or the result is dropped, and then cancels `controllers`. Neither needs the
    /// caller's runtime.
    pub fn hold(&self, controllers: &CancellationToken) -> Renewal {
        let candidate = Arc::clone(&self.candidate);
        let lost = CancellationToken::new();
        // The guards are dropped in this order, so whoever sees the controllers stop also sees the reason.
        let guards = [&lost, controllers].map(|token| token.clone().drop_guard());
        let task = self.spawn(async move {
            candidate.hold().await;
            drop(guards);
        });
        Renewal { lost, _task: task }
    }

    /// Clears the holder, so that the next candidate does not wait until the Lease expires.
    pub async fn release(&self) {
        let candidate = Arc::clone(&self.candidate);
        let task = self.spawn(async move {
            let _ = timeout(ATTEMPT_TIMEOUT, candidate.clear_holder()).await;
        });
        task.join_all().await;
    }

    /// Runs `work` on the [`LeaseThread`]. Dropping the result cancels it.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinSet<()> {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        task
    }
}

/// The running renewal of a Lease.
#[must_use]
pub struct Renewal {
    lost: CancellationToken,
    _task: JoinSet<()>,
}

impl Renewal {
    pub fn is_lost(&self) -> bool {
        self.lost.is_cancelled()
    }

    pub async fn until_lost(&self) {
        self.lost.cancelled().await;
    }
}

/// Makes the requests for one Lease.
struct Candidate {
    leases: kube::Api<Lease>,
    namespace: String,
    identity: String,
    observed: Mutex<Observed>,
}

/// Times on this process's monotonic clock.
struct Observed {
    /// Resource version of the Lease at the last read.
    version: Option<String>,
    /// When that version was first read.
    unchanged_since: Instant,
    /// When the last successful attempt began.
    renewed_at: Instant,
}

#[derive(Debug, Clone, PartialEq)]
pub enum LeaseDecision {
    /// This candidate can acquire or renew the Lease with this spec.
    Acquire(LeaseSpec),
    /// Another candidate holds the Lease.
    Wait,
}

/// Decides whether the candidate `identity` can acquire or renew the Lease, which has not changed for the time
/// `unchanged_for`. `now` goes into the new spec, and does not affect the decision. It does no I/O.
pub fn decide(
    lease: Option<&LeaseSpec>,
    identity: &str,
    unchanged_for: Duration,
    now: Timestamp,
) -> LeaseDecision {
    let seconds = i32::try_from(LEASE_DURATION.as_secs()).unwrap_or(i32::MAX);
    let holder = lease.and_then(|lease| lease.holder_identity.as_deref());
    let held_by_us = holder == Some(identity);
    let is_held = holder.is_some_and(|holder| !holder.is_empty());
    let duration = lease
        .and_then(|lease| u64::try_from(lease.lease_duration_seconds?).ok())
        .map_or(LEASE_DURATION, Duration::from_secs);
    if is_held && !held_by_us && unchanged_for < duration {
        return LeaseDecision::Wait;
    }

    let transitions = lease.and_then(|lease| lease.lease_transitions).unwrap_or(0);
    let acquired = lease.and_then(|lease| lease.acquire_time.clone());
    LeaseDecision::Acquire(LeaseSpec {
        holder_identity: Some(identity.to_owned()),
        lease_duration_seconds: Some(seconds),
        acquire_time: if held_by_us {
            acquired
        } else {
            Some(MicroTime(now))
        },
        renew_time: Some(MicroTime(now)),
        lease_transitions: Some(transitions + i32::from(!held_by_us)),
        ..LeaseSpec::default()
    })
}

impl Candidate {
    fn new(client: kube::Client, namespace: &str, identity: String) -> Self {
        Self {
            leases: kube::Api::namespaced(client, namespace),
            namespace: namespace.to_owned(),
            identity,
            observed: Mutex::new(Observed {
                version: None,
                unchanged_since: Instant::now(),
                renewed_at: Instant::now(),
            }),
        }
    }

    async fn acquire(&self) {
        let mut logged = String::new();
        loop {
            let reason = match self.attempt().await {
                Ok(true) => return,
                Ok(false) => "another operator holds it".to_owned(),
                Err(failure) => failure.to_string(),
            };
            if reason != logged {
                info!(
                    identity = self.identity,
                    reason,
                    namespace = self.namespace,
                    "waiting for the lease"
                );
                logged = reason;
            }
            sleep(RENEW_INTERVAL).await;
        }
    }

    /// Renews the Lease. Returns when it is lost.
    async fn hold(&self) {
        let mut next_attempt = Instant::now() + RENEW_INTERVAL;
        loop {
            let deadline = self.observed.lock().renewed_at + RENEW_DEADLINE;
            let renewal = async {
                // An attempt that has waited on a dead connection is repeated at once.
                sleep_until(next_attempt).await;
                next_attempt = Instant::now() + RENEW_INTERVAL;
                self.attempt().await
            };
            match timeout_at(deadline, renewal).await {
                Ok(Ok(true)) => {}
                Ok(Err(failure)) => warn!(%failure, "lease not renewed, retrying"),
                Ok(Ok(false)) | Err(_) => return,
            }
        }
    }

    async fn clear_holder(&self) {
        let Ok(mut lease) = self.leases.get(LEASE_NAME).await else {
            return;
        };
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_deref() == Some(&self.identity) {
            spec.holder_identity = None;
            let _ = self
                .leases
                .replace(LEASE_NAME, &PostParams::default(), &lease)
                .await;
        }
    }

    /// Tries once to acquire or renew the Lease. Returns whether this candidate holds it now.
    async fn attempt(&self) -> anyhow::Result<bool> {
        let began = Instant::now();
        let is_held = timeout(ATTEMPT_TIMEOUT, self.try_acquire()).await??;
        if is_held {
            self.observed.lock().renewed_at = began;
        }
        Ok(is_held)
    }

    /// How long this process has seen the Lease with its current resource version.
    fn unchanged_for(&self, lease: Option<&Lease>) -> Duration {
        let version = lease.and_then(|lease| lease.metadata.resource_version.clone());
        let mut observed = self.observed.lock();
        if observed.version != version {
            observed.version = version;
            observed.unchanged_since = Instant::now();
        }
        observed.unchanged_since.elapsed()
    }

    async fn try_acquire(&self) -> Result<bool, kube::Error> {
        let known = self.leases.get_opt(LEASE_NAME).await?;
        let spec = known.as_ref().and_then(|lease| lease.spec.as_ref());
        let unchanged_for = self.unchanged_for(known.as_ref());
        let LeaseDecision::Acquire(spec) =
            decide(spec, &self.identity, unchanged_for, Timestamp::now())
        else {
            return Ok(false);
        };

        let params = PostParams::default();
        let written = match known {
            None => {
                let lease = Lease {
                    metadata: ObjectMeta {
                        name: Some(LEASE_NAME.to_owned()),
                        ..ObjectMeta::default()
                    },
                    spec: Some(spec),
                };
                self.leases.create(&params, &lease).await
            }
            // With the resource version that was read: if two candidates write, the API server rejects one of them.
            Some(lease) => {
                let lease = Lease {
                    spec: Some(spec),
                    ..lease
                };
                self.leases.replace(LEASE_NAME, &params, &lease).await
            }
        };
        match written {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(status)) if status.code == 409 => {
                debug!("another operator acquired the lease");
                Ok(false)
            }
            Err(failure) => Err(failure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease_of(holder: &str, renewed: i64) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            lease_duration_seconds: Some(15),
            renew_time: Some(MicroTime(at(renewed))),
            lease_transitions: Some(4),
            ..LeaseSpec::default()
        }
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    #[test]
    fn a_free_own_or_expired_lease_is_acquired() {
        assert!(can_acquire(None, 0));
        assert!(can_acquire(Some(&lease_of("us", 0)), 0));
        assert!(can_acquire(Some(&lease_of("", 99)), 0));
        assert!(can_acquire(Some(&lease_of("them", 84)), 16));
        assert!(!can_acquire(Some(&lease_of("them", 86)), 14));
    }

    fn can_acquire(lease: Option<&LeaseSpec>, unchanged_seconds: u64) -> bool {
        let unchanged_for = Duration::from_secs(unchanged_seconds);
        decide(lease, "us", unchanged_for, at(100)) != LeaseDecision::Wait
    }

    #[test]
    fn the_clock_of_the_holder_does_not_matter() {
        assert!(!can_acquire(Some(&lease_of("them", 0)), 3), "it is behind");
        assert!(
            can_acquire(Some(&lease_of("them", 9000)), 15),
            "it is ahead"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_whose_requests_hang_stops_before_its_lease_expires() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", silent.local_addr().expect("an address"));
        let _ = rustls::crypto::ring::default_provider().install_default();
        let config = kube::Config::new(url.parse().expect("a URL"));
        let client = kube::Client::try_from(config).expect("a client");
        let candidate = Candidate::new(client, "streams", "us".to_owned());
        assert!(timeout(LEASE_DURATION, candidate.hold()).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_keeps_its_lease_if_one_request_hangs_and_the_next_server_is_slow() {
        let mut delays = std::iter::once(Duration::from_hours(1));
        let api = tower::service_fn(move |_: http::Request<kube::client::Body>| {
            let delay = delays.next().unwrap_or(Duration::from_secs(1));
            async move {
                sleep(delay).await;
                let lease = serde_json::json!({
                    "metadata": { "name": LEASE_NAME },
                    "spec": lease_of("us", 0),
                });
                let body = kube::client::Body::from(lease.to_string().into_bytes());
                http::Response::builder().body(body)
            }
        });
        let candidate = Candidate::new(
            kube::Client::new(api, "streams"),
            "streams",
            "us".to_owned(),
        );
        assert!(timeout(LEASE_DURATION * 4, candidate.hold()).await.is_err());
    }

    #[tokio::test]
    async fn the_lease_is_renewed_and_its_loss_stops_the_controllers_while_their_thread_is_blocked()
    {
        // Another operator takes the Lease after its acquisition and one renewal.
        let writes = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&writes);
        let api = tower::service_fn(move |request: http::Request<kube::client::Body>| {
            let mut writes = counted.lock();
            let holder = if *writes < 2 { "us" } else { "them" };
            let lease = serde_json::json!({
                "metadata": { "name": LEASE_NAME, "resourceVersion": writes.to_string() },
                "spec": lease_of(holder, 0),
            });
            *writes += u32::from(request.method() == http::Method::PUT);
            let body = kube::client::Body::from(lease.to_string().into_bytes());
            std::future::ready(http::Response::builder().body(body))
        });
        let connect = async { Ok(kube::Client::new(api, "streams")) };
        let thread = LeaseThread::start(connect).await.expect("a thread");
        let elector = LeaderElector::new(&thread, "streams", "us".to_owned());
        elector.acquire().await;

        let controllers = CancellationToken::new();
        let renewal = elector.hold(&controllers);
        let deadline = Instant::now() + Duration::from_mins(1);
        while !controllers.is_cancelled() {
            assert!(Instant::now() < deadline, "the controllers still run");
            std::thread::sleep(Duration::from_millis(50));
        }
        assert!(renewal.is_lost());
        assert_eq!(*writes.lock(), 2);
    }

    #[test]
    fn a_renewal_is_no_transition() {
        let transitions =
            |holder| match decide(Some(&lease_of(holder, 0)), "us", LEASE_DURATION, at(100)) {
                LeaseDecision::Acquire(spec) => spec.lease_transitions,
                LeaseDecision::Wait => None,
            };
        assert_eq!(transitions("us"), Some(4));
        assert_eq!(transitions("them"), Some(5));
    }
}
