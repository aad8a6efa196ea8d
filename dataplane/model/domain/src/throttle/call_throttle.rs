//! Rate limits of control-plane operations: AWS's transactions per second.
//!
//! Sources: the [quotas
//! page](https://docs.aws.amazon.com/streams/latest/dev/service-sizes-and-limits.html#kds-api-limits) and the API
//! reference of each operation. Operations without a stated limit have the most common one, five per second. Operations
//! on records have limits per shard instead ([`super::ReadThrottle`]).

use std::collections::HashMap;

use super::{Bucket, RetryAfter};
use crate::{StreamName, Timestamp};

/// Above this number of buckets the full ones are dropped. A full bucket has the same effect as none.
const BUCKETS_MAX: usize = 4_096;

/// Which calls share a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallScope {
    /// All calls of the operation in the account.
    Account,
    /// All calls of the operation for one stream.
    Stream,
}

/// The rate limit of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallRate {
    /// Calls per second; also the maximum burst.
    pub per_sec: u64,
    pub scope: CallScope,
}

impl CallRate {
    /// AWS's limit of this operation. `None` for operations on records, which have limits per shard.
    pub fn of(operation: &str) -> Option<Self> {
        let (per_sec, scope) = match operation {
            "GetRecords" | "GetShardIterator" | "PutRecord" | "PutRecords" | "SubscribeToShard" => {
                return None;
            }
            _ if operation.contains("QueueRecords") => return None,
            "DescribeLimits" => (1, CallScope::Account),
            "DescribeStream" | "UpdateShardCount" => (10, CallScope::Account),
            "DescribeQueue" | "DescribeStreamConsumer" | "DescribeStreamSummary" => {
                (20, CallScope::Account)
            }
            "ListShards" => (1_000, CallScope::Stream),
            _ => (5, CallScope::Account),
        };
        Some(Self { per_sec, scope })
    }
}

/// The rate limiters of an account's control-plane calls.
#[derive(Debug, Default)]
pub struct CallThrottle {
    limiters: HashMap<LimiterKey, Bucket>,
}

/// The calls that share one rate limiter.
#[derive(Debug, PartialEq, Eq, Hash)]
struct LimiterKey {
    operation: &'static str,
    /// `None` if the limit is that of the account.
    stream: Option<StreamName>,
}

impl CallThrottle {
    /// Admits one call of `operation`. A throttled call does not count.
    pub fn admit(
        &mut self,
        operation: &'static str,
        stream: Option<&StreamName>,
        now: Timestamp,
    ) -> Result<(), RetryAfter> {
        let Some(rate) = CallRate::of(operation) else {
            return Ok(());
        };
        let stream = match rate.scope {
            CallScope::Account => None,
            CallScope::Stream => stream.cloned(),
        };
        if self.limiters.len() >= BUCKETS_MAX {
            self.limiters
                .retain(|key, bucket| !is_full(key.operation, *bucket, now));
        }
        self.limiters
            .entry(LimiterKey { operation, stream })
            .or_insert_with(|| Bucket::new(rate.per_sec, now))
            .take(now, 1)
    }

    #[cfg(test)]
    fn bucket_count(&self) -> usize {
        self.limiters.len()
    }
}

fn is_full(operation: &str, mut bucket: Bucket, now: Timestamp) -> bool {
    CallRate::of(operation).is_none_or(|rate| bucket.check(now, rate.per_sec).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_millis(1_000_000 + ms)
    }

    fn name(text: &str) -> StreamName {
        text.parse().unwrap()
    }

    fn admitted_at_once(operation: &'static str) -> usize {
        let mut throttle = CallThrottle::default();
        (0..5_000)
            .take_while(|_| throttle.admit(operation, Some(&name("s")), at(0)).is_ok())
            .count()
    }

    #[test]
    fn each_operation_has_the_rate_of_the_quotas_page() {
        for (operation, per_sec) in [
            ("CreateStream", 5),
            ("DeleteStream", 5),
            ("ListStreams", 5),
            ("SplitShard", 5),
            ("MergeShards", 5),
            ("AddTagsToStream", 5),
            ("RegisterStreamConsumer", 5),
            ("DescribeLimits", 1),
            ("DescribeStream", 10),
            ("UpdateShardCount", 10),
            ("DescribeStreamSummary", 20),
            ("DescribeStreamConsumer", 20),
            ("ListShards", 1_000),
            ("PutRecord", 5_000),
            ("GetRecords", 5_000),
        ] {
            assert_eq!(admitted_at_once(operation), per_sec, "{operation}");
        }
    }

    #[test]
    fn limits_recover_with_time_and_are_separate_for_each_operation() {
        let mut throttle = CallThrottle::default();
        for _ in 0..5 {
            throttle.admit("CreateStream", None, at(0)).unwrap();
        }
        assert!(throttle.admit("CreateStream", None, at(199)).is_err());
        throttle.admit("DeleteStream", None, at(199)).unwrap();
        throttle.admit("CreateStream", None, at(200)).unwrap();
        assert!(throttle.admit("CreateStream", None, at(200)).is_err());
    }

    #[test]
    fn calls_count_per_account_and_list_shards_per_stream() {
        let mut throttle = CallThrottle::default();
        for index in 0..10 {
            let stream = name(&format!("s{index}"));
            throttle
                .admit("DescribeStream", Some(&stream), at(0))
                .unwrap();
        }
        assert!(
            throttle
                .admit("DescribeStream", Some(&name("t")), at(0))
                .is_err()
        );
        for _ in 0..1_000 {
            throttle
                .admit("ListShards", Some(&name("s")), at(0))
                .unwrap();
        }
        assert!(
            throttle
                .admit("ListShards", Some(&name("s")), at(0))
                .is_err()
        );
        throttle
            .admit("ListShards", Some(&name("t")), at(0))
            .unwrap();
    }

    #[test]
    fn unused_buckets_are_dropped() {
        let mut throttle = CallThrottle::default();
        for index in 0..20_000_u64 {
            let stream = name(&format!("s{index}"));
            throttle
                .admit("ListShards", Some(&stream), at(index))
                .unwrap();
            assert!(throttle.bucket_count() <= BUCKETS_MAX + 1);
        }
    }
}
