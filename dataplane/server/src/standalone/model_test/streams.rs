//! Calls that change a stream: creation, deletion, reshards and retention.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use anabranch_domain::HashKey;
use anabranch_domain::catalog::SetShardBoundaries;
use anabranch_wire::{Action, ErrorKind};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::Run;
use super::model::{Stream, text};

impl Run<'_> {
    /// A request that names the stream in one of the three ways.
    pub(super) fn about(&mut self, name: &str, mut request: Value) -> Value {
        let way = self.random.u8(..3);
        if way != 0 {
            request["StreamName"] = json!(name);
        }
        if way != 1 {
            request["StreamARN"] = json!(self.model.streams[name].arn);
        }
        request
    }

    async fn summary(&self, name: &str) -> Option<Value> {
        let request = json!({ "StreamName": name });
        match self
            .server
            .look(Action::DescribeStreamSummary, &request)
            .await
        {
            Ok(mut answer) => Some(answer["StreamDescriptionSummary"].take()),
            Err(ErrorKind::ResourceNotFoundException) => None,
            Err(kind) => panic!("no summary: {kind}"),
        }
    }

    /// Waits until the stream is active or gone.
    async fn wait_for(&self, name: &str) -> Option<Value> {
        for _ in 0..3_000 {
            match self.summary(name).await {
                Some(summary) if summary["StreamStatus"] != "ACTIVE" => {}
                settled => return settled,
            }
            sleep(Duration::from_millis(40)).await;
        }
        panic!("{name} does not become active");
    }

    pub(super) async fn settle(&mut self) {
        for name in self.model.streams.keys() {
            self.wait_for(name).await;
        }
        self.observe().await;
    }

    pub(super) async fn create(&mut self, name: &'static str) {
        let count = self.random.usize(1..4);
        let request = json!({ "StreamName": name, "ShardCount": count });
        self.server
            .call(Action::CreateStream, &request)
            .await
            .unwrap();
        let summary = self.wait_for(name).await.expect("it was created");
        let request = json!({ "StreamARN": summary["StreamARN"], "ConsumerName": "reader" });
        let registered = self
            .server
            .call(Action::RegisterStreamConsumer, &request)
            .await;
        let consumer = json!({ "ConsumerARN": registered.unwrap()["Consumer"]["ConsumerARN"] });
        for attempt in 0.. {
            let found = self
                .server
                .look(Action::DescribeStreamConsumer, &consumer)
                .await;
            if found.unwrap()["ConsumerDescription"]["ConsumerStatus"] == "ACTIVE" {
                break;
            }
            assert!(attempt < 1_000, "the consumer does not become active");
            sleep(Duration::from_millis(40)).await;
        }
        let stream = Stream {
            serial: self.model.serial(),
            arn: text(&summary["StreamARN"]).to_owned(),
            consumer_arn: text(&consumer["ConsumerARN"]).to_owned(),
            retention_hours: 24,
            shards: BTreeMap::new(),
            last_numbers: BTreeMap::new(),
        };
        self.model.streams.insert(name, stream);
        self.model.load.insert(name, (0, self.machine.true_time()));
        self.observe().await;
        assert_eq!(self.model.streams[name].shards.len(), count);
    }

    /// Deletes the stream and creates it again, some times in quick succession, with records in between.
    pub(super) async fn replace(&mut self, name: &'static str) {
        for _ in 0..self.random.u8(1..4) {
            let request = self.about(name, json!({ "EnforceConsumerDeletion": true }));
            self.server
                .call(Action::DeleteStream, &request)
                .await
                .unwrap();
            assert_eq!(self.wait_for(name).await, None);
            self.model.streams.remove(name);
            self.create(name).await;
            self.put_record(name).await;
            self.get_shard_iterator(name).await;
        }
    }

    /// Starts a reshard, and usually does not wait for its end.
    pub(super) async fn reshard(&mut self, name: &'static str) {
        let stream = &self.model.streams[name];
        let mut open: Vec<_> = stream
            .shards
            .iter()
            .filter(|(_, it)| it.ending.is_none())
            .collect();
        open.sort_by_key(|(_, shard)| *shard.range.start());
        let at = self.random.usize(..open.len());
        let id = open[at].0;
        let range = &open[at].1.range;
        if open.len() < 4 && self.random.u8(..4) == 0 {
            let start = *range.start();
            let fifth = (range.end() - range.start()) / 5;
            let cuts = (1..5).map(|part| HashKey::new(start + fifth * part));
            return self.add_boundaries(name, cuts.collect()).await;
        }
        let (action, request, count) = match (self.random.u8(..3), open.get(at + 1)) {
            (0, Some((next, _))) => {
                let request = json!({ "ShardToMerge": id, "AdjacentShardToMerge": next });
                (Action::MergeShards, request, open.len() - 1)
            }
            (0 | 1, _) if open.len() < 4 => {
                let middle = range.start().midpoint(*range.end()).to_string();
                let request = json!({ "ShardToSplit": id, "NewStartingHashKey": middle });
                (Action::SplitShard, request, open.len() + 1)
            }
            _ => {
                let count = if open.len() == 3 { 2 } else { 3 };
                let request =
                    json!({ "TargetShardCount": count, "ScalingType": "UNIFORM_SCALING" });
                (Action::UpdateShardCount, request, count)
            }
        };
        let request = self.about(name, request);
        if self.summary(name).await.expect("it exists")["StreamStatus"] != "ACTIVE" {
            return;
        }
        if self.random.u8(..4) == 0 {
            self.server.call(action, &request).await.unwrap();
            self.settle().await;
            assert_eq!(self.model.streams[name].open_shards().len(), count);
            return;
        }
        // The call waits for the reshard, which continues without it.
        let mut call = pin!(self.server.call(action, &request));
        while self.summary(name).await.expect("it exists")["StreamStatus"] == "ACTIVE" {
            if let Ok(answer) = timeout(Duration::from_millis(10), &mut call).await {
                answer.unwrap();
                break;
            }
        }
        sleep(Duration::from_millis(self.random.u64(..600))).await;
    }

    /// Starts a split into many children, as the autoscaler does.
    async fn add_boundaries(&mut self, name: &'static str, added: Vec<HashKey>) {
        if self.summary(name).await.expect("it exists")["StreamStatus"] != "ACTIVE" {
            return;
        }
        let change = SetShardBoundaries {
            stream: name.parse().unwrap(),
            added,
            removed: Vec::new(),
            decided_on: None,
            reason: "the model".to_owned(),
        };
        self.server.commit(change.into()).await;
        sleep(Duration::from_millis(self.random.u64(..600))).await;
    }

    pub(super) async fn change_retention(&mut self, name: &'static str) {
        let (action, hours) = match self.model.streams[name].retention_hours {
            24 => (Action::IncreaseStreamRetentionPeriod, 48),
            _ => (Action::DecreaseStreamRetentionPeriod, 24),
        };
        let request = self.about(name, json!({ "RetentionPeriodHours": hours }));
        self.server.call(action, &request).await.unwrap();
        self.model.age(self.machine.true_time());
        self.model.stream(name).retention_hours = hours;
        let summary = self.summary(name).await.expect("it exists");
        assert_eq!(summary["RetentionPeriodHours"], hours);
    }
}
