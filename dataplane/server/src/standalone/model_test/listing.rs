//! `ListShards` and `DescribeStream`.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_wire::Action;
use serde_json::{Value, json};

use super::model::{NumberKind, Record, Shard, Stream, list, seconds, text};
use super::{HOUR, Run};

impl Run<'_> {
    /// Brings the shards and the age of the records up to date.
    pub(super) async fn observe(&mut self) {
        self.model.age(self.machine.true_time());
        for name in self.model.streams.keys().copied().collect::<Vec<_>>() {
            let request = json!({ "StreamName": name });
            let answer = self
                .server
                .look(Action::ListShards, &request)
                .await
                .unwrap();
            let listed = list(&answer["Shards"]);
            let ids = ids(listed);
            let stream = self.model.stream(name);
            stream.shards.retain(|id, shard| {
                let is_listed = ids.contains(id);
                let has_records = shard.may_have_expired < shard.records.len();
                assert!(
                    is_listed || !has_records,
                    "{id} of {name} is gone with its records"
                );
                is_listed
            });
            for shard in listed {
                self.learn(name, shard);
            }
            check_ranges(&self.model.streams[name]);
        }
    }

    fn learn(&mut self, name: &'static str, listed: &Value) {
        let id = text(&listed["ShardId"]);
        let numbers = &listed["SequenceNumberRange"];
        let key = |member| {
            text(&listed["HashKeyRange"][member])
                .parse::<u128>()
                .unwrap()
        };
        let parents = [&listed["ParentShardId"], &listed["AdjacentParentShardId"]];
        let shard = Shard {
            range: key("StartingHashKey")..=key("EndingHashKey"),
            parents: parents
                .into_iter()
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
            starting: text(&numbers["StartingSequenceNumber"]).to_owned(),
            ending: None,
            seen_closed: None,
            records: Vec::new(),
            may_have_expired: 0,
            expired: 0,
        };
        if let Some(known) = self.model.streams[name].shards.get(id) {
            assert_eq!(
                (&known.range, &known.starting),
                (&shard.range, &shard.starting)
            );
        } else {
            self.model
                .stream(name)
                .shards
                .insert(id.to_owned(), shard.clone());
            let cursor = self.model.cursor(name, id, 0);
            self.model
                .keep(&shard.starting, NumberKind::Starting, cursor);
        }
        let ending = numbers["EndingSequenceNumber"].as_str();
        let known = self
            .model
            .stream(name)
            .shards
            .get_mut(id)
            .expect("it was added");
        if let (None, Some(ending)) = (&known.ending, ending) {
            known.ending = Some(ending.to_owned());
            known.seen_closed = Some(self.machine.true_time());
            let count = known.records.len();
            let cursor = self.model.cursor(name, id, count);
            self.model.keep(ending, NumberKind::Ending, cursor);
        } else {
            assert_eq!(
                known.ending.as_deref(),
                ending,
                "the end of {id} has changed"
            );
        }
    }

    /// A time at or near the arrival of a record, or the present.
    pub(super) fn some_time(&mut self, name: &str) -> Timestamp {
        let shards = self.model.streams[name].shards.values();
        let arrivals: Vec<_> = shards
            .flat_map(|it| &it.records)
            .map(Record::arrival)
            .collect();
        let now = self.server.now();
        let arrival = self.pick(&arrivals).unwrap_or(now);
        let time = match self.random.u8(..6) {
            0 => Timestamp::EPOCH,
            1 => now,
            2 => arrival.plus(Duration::from_millis(1)),
            _ => arrival,
        };
        time.min(now)
    }

    async fn pages(&mut self, name: &str, mut request: Value) -> BTreeSet<String> {
        if self.random.bool() {
            request["MaxResults"] = json!(self.random.u8(1..6));
        }
        let mut request = self.about(name, request);
        let mut found = BTreeSet::new();
        loop {
            let page = self
                .server
                .call(Action::ListShards, &request)
                .await
                .unwrap();
            let ids = ids(list(&page["Shards"]));
            assert!(found.is_disjoint(&ids), "a shard is listed twice");
            found.extend(ids);
            if page["NextToken"].is_null() {
                return found;
            }
            request = json!({ "NextToken": page["NextToken"], "MaxResults": 7 });
        }
    }

    async fn describe(&mut self, name: &str) -> BTreeSet<String> {
        let limit = self.random.u8(2..9);
        let mut request = self.about(name, json!({ "Limit": limit }));
        let mut found = BTreeSet::new();
        loop {
            let answer = self
                .server
                .call(Action::DescribeStream, &request)
                .await
                .unwrap();
            found.extend(ids(list(&answer["StreamDescription"]["Shards"])));
            if answer["StreamDescription"]["HasMoreShards"] == false {
                return found;
            }
            request["ExclusiveStartShardId"] = json!(found.last());
        }
    }

    pub(super) async fn list_shards(&mut self, name: &'static str) {
        let stream = self.model.streams[name].clone();
        let all: BTreeSet<_> = stream.shards.keys().cloned().collect();
        let id = self.random.choice(&all).expect("it has shards").clone();
        let later: BTreeSet<_> = all.iter().filter(|it| **it > id).cloned().collect();
        let filter = |filter: Value| json!({ "ShardFilter": filter });
        let (request, expected) = match self.random.u8(..10) {
            0 => return assert_eq!(self.describe(name).await, all),
            1 => (filter(json!({ "Type": "FROM_TRIM_HORIZON" })), all),
            2 => (filter(json!({ "Type": "AT_LATEST" })), stream.open_shards()),
            3 => (
                filter(json!({ "Type": "AFTER_SHARD_ID", "ShardId": id })),
                later,
            ),
            4 => (json!({ "ExclusiveStartShardId": id }), later),
            5 => {
                let roots = &all - &stream.descendants(&all);
                (filter(json!({ "Type": "AT_TRIM_HORIZON" })), roots)
            }
            _ => return self.list_shards_at(name, &stream).await,
        };
        assert_eq!(self.pages(name, request).await, expected);
    }

    /// A reader that starts at a time must get to every record from then on, and to each one once.
    async fn list_shards_at(&mut self, name: &str, stream: &Stream) {
        let time = self.some_time(name);
        let filter = |kind| json!({ "ShardFilter": { "Type": kind, "Timestamp": seconds(time) } });
        let at = self.pages(name, filter("AT_TIMESTAMP")).await;
        let from = self.pages(name, filter("FROM_TIMESTAMP")).await;
        let descendants = stream.descendants(&at);
        assert!(
            at.is_disjoint(&descendants),
            "{at:?} has a shard and its ancestor"
        );
        assert_eq!(from, &at | &descendants);
        for (id, shard) in &stream.shards {
            let unexpired = &shard.records[shard.may_have_expired..];
            // An arrival far after its put comes from a wrong clock.
            let is_since = |it: &Record| (time..it.put_at.plus(HOUR)).contains(&it.arrival());
            let is_needed = shard.ending.is_none() || unexpired.iter().any(is_since);
            assert!(from.contains(id) || !is_needed, "{id} is missing");
            let is_over = shard.seen_closed.is_some_and(|closed| closed < time);
            assert!(
                !from.contains(id) || !is_over || self.machine.had_wrong_clock,
                "{id} was closed"
            );
        }
    }
}

fn ids(shards: &[Value]) -> BTreeSet<String> {
    shards
        .iter()
        .map(|shard| text(&shard["ShardId"]).to_owned())
        .collect()
}

/// Each hash key has one open shard, whose parents have ended with lower numbers.
fn check_ranges(stream: &Stream) {
    let open = stream
        .shards
        .values()
        .filter(|shard| shard.ending.is_none());
    let mut ranges: Vec<_> = open.map(|shard| &shard.range).collect();
    ranges.sort_by_key(|range| range.start());
    let mut next = Some(0);
    for range in &ranges {
        assert_eq!(next, Some(*range.start()), "{ranges:?}");
        next = range.end().checked_add(1);
    }
    assert_eq!(next, None, "{ranges:?}");
    for shard in stream.shards.values() {
        for parent in shard.parents.iter().filter_map(|id| stream.shards.get(id)) {
            assert!(
                parent
                    .ending
                    .as_ref()
                    .is_some_and(|end| *end < shard.starting)
            );
        }
    }
}
