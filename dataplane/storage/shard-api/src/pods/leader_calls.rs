//! The retry loop of puts, reads and commands. It follows redirects by itself, and asks its caller about every other result.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_domain::PodName;
use anabranch_domain::catalog::Shard;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::{Response, Status};

use super::leaders::{Hop, LeaderError, LeaderGroup, REDIRECTS_MAX};
use super::responses::{ShardResponse, within};
use super::{Client, Connection, ShardPods};
use crate::proto::refused::Reason;

/// A message with one item for each of several shards.
pub(crate) trait LeaderCall: Sync {
    type Item: Send + Sync;
    type Response: ShardResponse + Send;

    fn shard(item: &Self::Item) -> &Shard;

    /// Whether this failure says nothing about who leads.
    fn keeps_leader(_result: &Result<Self::Response, LeaderError>) -> bool {
        false
    }

    /// Returns one response for each item. Must have a time limit.
    fn send(
        &self,
        connection: &Arc<Connection>,
        items: &[Routed<Self::Item>],
    ) -> impl Future<Output = Result<Vec<Self::Response>, LeaderError>> + Send;
}

/// An item on its way to the leader.
pub(crate) struct Routed<T> {
    pub item: T,
    /// A replica to ask in place of the presumed leader. Its failures do not change that presumption.
    pub detour: Option<PodName>,
    /// The time to wait before the message.
    pub pause: Duration,
    redirects: usize,
}

impl<T> From<T> for Routed<T> {
    fn from(item: T) -> Self {
        Self {
            item,
            detour: None,
            pause: Duration::ZERO,
            redirects: 0,
        }
    }
}

impl<T> Routed<T> {
    /// Whether the item can share a message with others.
    fn is_plain(&self) -> bool {
        self.detour.is_none() && self.pause.is_zero()
    }
}

/// The replica after `pod`, in a circle.
pub(crate) fn replica_after(shard: &Shard, pod: &PodName) -> Option<PodName> {
    let mut later = shard.replicas.iter().skip_while(|replica| *replica != pod);
    later.nth(1).or(shard.replicas.first()).cloned()
}

/// The items of one message, and what came back.
struct Exchange<C: LeaderCall> {
    group: LeaderGroup<Routed<C::Item>>,
    responses: Result<Vec<C::Response>, LeaderError>,
}

impl ShardPods {
    /// Sends `items` to the leaders of their shards, with one message to each pod. No pod waits for another.
    ///
    /// `settle` gets each item with the pod that was asked last, and with its result. An item that it returns is sent again: to
    /// the presumed leader, or to the next replica if the result has left that presumption as it was.
    pub(crate) async fn call_leaders<C: LeaderCall>(
        &self,
        call: &C,
        items: Vec<impl Into<Routed<C::Item>>>,
        mut settle: impl FnMut(
            C::Item,
            Option<&PodName>,
            Result<C::Response, LeaderError>,
        ) -> Option<Routed<C::Item>>,
    ) {
        let mut unsent: Vec<Routed<C::Item>> = items.into_iter().map(Into::into).collect();
        let mut messages = FuturesUnordered::new();
        loop {
            for routed in unsent.extract_if(.., |routed| !routed.is_plain()) {
                let items = vec![routed];
                messages.push(self.exchange(call, LeaderGroup { pod: None, items }));
            }
            for group in self.by_leader(unsent.drain(..), |routed| C::shard(&routed.item)) {
                messages.push(self.exchange(call, group));
            }
            let Some(Exchange { group, responses }) = messages.next().await else {
                return;
            };
            let pod = group.pod.as_ref();
            let mut responses = responses.map(Vec::into_iter);
            for routed in group.items {
                let mut result = match &mut responses {
                    Ok(responses) => Ok(responses.next().expect("one for each item")),
                    Err(error) => Err(error.clone()),
                };
                let shard = C::shard(&routed.item);
                let is_redirect = result.as_ref().is_ok_and(|it| it.redirect().is_some());
                let mut detour = None;
                if !is_redirect && (routed.detour.is_some() || C::keeps_leader(&result)) {
                    detour = pod.and_then(|pod| replica_after(shard, pod));
                } else {
                    let redirects = routed.redirects + 1;
                    match pod.map(|pod| self.note_result(shard, pod, &result)) {
                        Some(Hop::Redirected) if redirects < REDIRECTS_MAX => {
                            let again = Routed::from(routed.item);
                            unsent.push(Routed { redirects, ..again });
                            continue;
                        }
                        Some(Hop::Redirected | Hop::NoLeader) => {
                            result = Err(LeaderError::NoLeader);
                        }
                        Some(Hop::Answered) | None => {}
                    }
                }
                let again = settle(routed.item, pod, result);
                unsent.extend(again.map(|again| Routed { detour, ..again }));
            }
        }
    }

    async fn exchange<C: LeaderCall>(
        &self,
        call: &C,
        mut group: LeaderGroup<Routed<C::Item>>,
    ) -> Exchange<C> {
        if let [only] = &group.items[..]
            && !only.is_plain()
        {
            if !only.pause.is_zero() {
                sleep(only.pause).await;
            }
            // Another call may have found the leader meanwhile.
            let leader = || self.leader_of(C::shard(&only.item));
            group.pod = only.detour.clone().or_else(leader);
        }
        let Some(pod) = &group.pod else {
            let responses = Err(LeaderError::Unassigned);
            return Exchange { group, responses };
        };
        let pending = self.begin_call(pod, &group.items, |routed| C::shard(&routed.item));
        let responses = match self.connection(pod) {
            Ok(connection) => call.send(&connection, &group.items).await,
            Err(no_address) => Err(LeaderError::NoAddress(no_address)),
        };
        pending.finish();
        Exchange { group, responses }
    }

    fn note_result(
        &self,
        shard: &Shard,
        pod: &PodName,
        result: &Result<impl ShardResponse, LeaderError>,
    ) -> Hop {
        if let Ok(response) = result {
            return self.note_response(shard, pod, response);
        }
        // The pod may be down for long while other replicas lead.
        self.note_leader(shard, pod, None);
        Hop::Answered
    }

    /// Calls the leader of one shard. Each call to a pod has `time_limit`. The search continues after a pod that has no replica
    /// or is unreachable, and waits for such a pod only once.
    pub(crate) async fn ask_leader<T, F>(
        &self,
        shard: &Shard,
        time_limit: Duration,
        call: impl Fn(Client) -> F + Sync,
    ) -> Result<T, LeaderError>
    where
        T: ShardResponse + Send,
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let mut attempts_left = shard.replicas.len();
        let mut last = Err(LeaderError::NoLeader);
        let settle = |shard: Shard, _: Option<&PodName>, result: Result<T, LeaderError>| {
            let reason = result.as_ref().ok().and_then(T::refused);
            let has_no_replica = reason.is_some_and(|it| it.reason() == Reason::NoReplica);
            let is_unreachable = result.as_ref().is_err_and(LeaderError::is_unreachable);
            last = if has_no_replica {
                Err(LeaderError::NoLeader)
            } else {
                result
            };
            attempts_left = attempts_left.checked_sub(1)?;
            (has_no_replica || is_unreachable).then(|| shard.into())
        };
        let single = Single {
            time_limit,
            call,
            unreachable: Mutex::default(),
        };
        self.call_leaders(&single, vec![shard.clone()], settle)
            .await;
        last
    }
}

/// A unary call for one shard.
struct Single<C> {
    time_limit: Duration,
    call: C,
    /// Until an election ends, the followers redirect to the pod that could not be reached.
    unreachable: Mutex<HashMap<PodName, LeaderError>>,
}

impl<C, T, F> LeaderCall for Single<C>
where
    C: Fn(Client) -> F + Sync,
    T: ShardResponse + Send,
    F: Future<Output = Result<Response<T>, Status>> + Send,
{
    type Item = Shard;
    type Response = T;

    fn shard(item: &Shard) -> &Shard {
        item
    }

    async fn send(
        &self,
        connection: &Arc<Connection>,
        _: &[Routed<Shard>],
    ) -> Result<Vec<T>, LeaderError> {
        let pod = &connection.channel.target;
        if let Some(error) = self.unreachable.lock().get(pod) {
            return Err(error.clone());
        }
        let response = within(self.time_limit, (self.call)(connection.client())).await;
        let response = response.map_err(LeaderError::NoResponse);
        if let Err(error) = &response
            && error.is_unreachable()
        {
            self.unreachable.lock().insert(pod.clone(), error.clone());
        }
        Ok(vec![response?])
    }
}
