//! Reads the disks of single pods. Shards that change at the same time share the answers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_domain::{PodName, ShardUid};
use anabranch_shard_api::{Disk, RemoteHealth};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::plan::{ShardDisk, ShardDisks};

const ANSWER_AGE_MAX: Duration = Duration::from_secs(2);

struct Request {
    /// The pod is asked at this time or later.
    at: Instant,
    /// Holds `None` if the pod has not answered.
    answer: OnceCell<Option<Disk>>,
}

pub(super) struct PodDisks {
    remote: RemoteHealth,
    latest: Mutex<HashMap<PodName, Arc<Request>>>,
}

impl PodDisks {
    pub(super) fn new(remote: RemoteHealth) -> Self {
        Self {
            remote,
            latest: Mutex::default(),
        }
    }

    /// The disks of those `pods` that answer, as they were after `since`.
    pub(super) async fn read(
        &self,
        shard: ShardUid,
        pods: &[PodName],
        since: Instant,
    ) -> ShardDisks {
        let answers = pods.iter().map(|pod| async move {
            let request = self.request(pod, since);
            let ask = || async { self.remote.disk_unless_silent(pod).await.ok() };
            let disk = request.answer.get_or_init(ask).await.as_ref()?;
            let of_shard = ShardDisk {
                node: disk.node,
                has_log: disk.shards.contains(&shard),
            };
            Some((pod.clone(), of_shard))
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    pub(super) fn forget_old_answers(&self) {
        let mut latest = self.latest.lock();
        latest.retain(|_, request| request.at.elapsed() < ANSWER_AGE_MAX);
    }

    fn request(&self, pod: &PodName, since: Instant) -> Arc<Request> {
        let mut latest = self.latest.lock();
        if let Some(request) = latest.get(pod).filter(|request| request.at > since) {
            return Arc::clone(request);
        }
        let request = Arc::new(Request {
            at: Instant::now(),
            answer: OnceCell::new(),
        });
        latest.insert(pod.clone(), Arc::clone(&request));
        request
    }
}
