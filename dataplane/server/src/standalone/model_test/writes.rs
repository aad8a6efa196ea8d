//! `PutRecord` and `PutRecords`.

use std::collections::BTreeSet;

use anabranch_domain::{HashKey, Timestamp};
use anabranch_wire::{Action, ErrorKind};
use serde_json::{Value, json};

use super::Run;
use super::model::{NumberKind, Record, list, text};
use super::server::BYTES_PER_SECOND;

const THROTTLED: ErrorKind = ErrorKind::ProvisionedThroughputExceededException;

struct Entry {
    serial: u64,
    hash_key: u128,
    bytes: u64,
    json: Value,
}

/// What was true when a put began.
struct Before {
    time: Timestamp,
    closed: BTreeSet<String>,
    may_be_throttled: bool,
}

impl Run<'_> {
    fn entry(&mut self) -> Entry {
        let serial = self.model.serial();
        let key = self.pick(&["a", "b", "c", "ä"]).expect("not empty");
        let size = if self.random.u8(..6) == 0 { 900 } else { 9 };
        let data = format!("{serial:<size$}");
        let mut json = json!({
            "PartitionKey": key,
            "Data": base64_simd::STANDARD.encode_to_string(&data),
        });
        let mut hash_key = HashKey::of_partition_key(key).to_string().parse().unwrap();
        if self.random.u8(..4) == 0 {
            hash_key = self
                .pick(&[0, u128::MAX / 2, u128::MAX / 2 + 1, u128::MAX])
                .expect("not empty");
            json["ExplicitHashKey"] = json!(hash_key.to_string());
        }
        let bytes = (data.len() + key.len()) as u64;
        Entry {
            serial,
            hash_key,
            bytes,
            json,
        }
    }

    fn before(&mut self, name: &'static str, entries: &[Entry]) -> Before {
        let time = self.machine.true_time();
        let (used, since) = *self
            .model
            .load
            .entry(name)
            .or_insert((BYTES_PER_SECOND, time));
        let passed = time.as_millis() - since.as_millis();
        let offered: u64 = entries.iter().map(|entry| entry.bytes).sum();
        let used = used.saturating_sub(passed * BYTES_PER_SECOND / 1_000) + offered;
        self.model
            .load
            .insert(name, (used.min(BYTES_PER_SECOND), time));
        let shards = self.model.streams[name].shards.iter();
        let closed = shards.filter(|(_, shard)| shard.ending.is_some());
        Before {
            time,
            closed: closed.map(|(id, _)| id.clone()).collect(),
            may_be_throttled: used > BYTES_PER_SECOND || self.machine.had_wrong_clock,
        }
    }

    async fn after(&mut self, name: &'static str) {
        // The limit may have been charged at the very end of the call.
        self.model.load.get_mut(name).expect("it was added").1 = self.machine.true_time();
        self.observe().await;
    }

    /// Whether the call was made as a dry run instead.
    pub(super) async fn dry_run(&mut self, action: Action, request: &Value) -> bool {
        if self.random.u8(..20) > 0 {
            return false;
        }
        let mut request = request.clone();
        request["DryRun"] = json!(true);
        let answer = self.server.call(action, &request).await;
        assert_eq!(answer, Err(ErrorKind::DryRunOperationException));
        true
    }

    pub(super) async fn put_record(&mut self, name: &'static str) {
        let entries = [self.entry()];
        let [entry] = &entries;
        let mut request = self.about(name, entry.json.clone());
        if let Some(last) = self.model.streams[name].last_numbers.get(&entry.hash_key)
            && self.random.u8(..4) > 0
        {
            request["SequenceNumberForOrdering"] = json!(last);
        }
        if self.dry_run(Action::PutRecord, &request).await {
            return;
        }
        let before = self.before(name, &entries);
        let answer = self.server.call(Action::PutRecord, &request).await;
        self.after(name).await;
        match answer {
            Ok(stored) => self.add(name, &before, entry, &stored).await,
            Err(kind) => assert!(
                kind == THROTTLED && before.may_be_throttled,
                "put failed: {kind}"
            ),
        }
    }

    pub(super) async fn put_records(&mut self, name: &'static str) {
        let entries: Vec<_> = (0..self.random.u8(1..10)).map(|_| self.entry()).collect();
        let records: Vec<_> = entries.iter().map(|entry| &entry.json).collect();
        let request = self.about(name, json!({ "Records": records }));
        if self.dry_run(Action::PutRecords, &request).await {
            return;
        }
        let before = self.before(name, &entries);
        let answer = self
            .server
            .call(Action::PutRecords, &request)
            .await
            .unwrap();
        self.after(name).await;
        assert_eq!(list(&answer["Records"]).len(), entries.len());
        let mut failed_keys = Vec::new();
        let mut stored = Vec::new();
        for (entry, result) in entries.iter().zip(list(&answer["Records"])) {
            let key = text(&entry.json["PartitionKey"]);
            if result["ErrorCode"].is_null() {
                assert!(
                    !failed_keys.contains(&key),
                    "{key} is stored after a failure"
                );
                stored.push((entry, result));
            } else {
                assert!(
                    result["ErrorCode"] == THROTTLED.name() && before.may_be_throttled,
                    "{result}"
                );
                failed_keys.push(key);
            }
        }
        assert_eq!(answer["FailedRecordCount"], failed_keys.len());
        for (index, (entry, result)) in stored.iter().enumerate() {
            let is_earlier = |(other, _): &&(&Entry, &Value)| {
                other.hash_key == entry.hash_key
                    && other.json["PartitionKey"] == entry.json["PartitionKey"]
            };
            for (_, earlier) in stored[..index].iter().filter(is_earlier) {
                assert!(text(&earlier["SequenceNumber"]) < text(&result["SequenceNumber"]));
            }
        }
        // Records of different keys can overtake each other.
        stored.sort_by_key(|(_, result)| text(&result["SequenceNumber"]));
        for (entry, result) in stored {
            self.add(name, &before, entry, result).await;
        }
    }

    /// Adds an acknowledged record, which can be read at once with its number.
    async fn add(&mut self, name: &'static str, before: &Before, entry: &Entry, result: &Value) {
        let id = text(&result["ShardId"]);
        let number = text(&result["SequenceNumber"]);
        let request = json!({
            "StreamName": name,
            "ShardId": id,
            "ShardIteratorType": "AT_SEQUENCE_NUMBER",
            "StartingSequenceNumber": number,
        });
        let mut request = self
            .server
            .look(Action::GetShardIterator, &request)
            .await
            .unwrap();
        request["Limit"] = json!(1);
        let page = self
            .server
            .look(Action::GetRecords, &request)
            .await
            .unwrap();
        let json = page["Records"][0].clone();
        assert_eq!(json["SequenceNumber"], number);
        for member in ["Data", "PartitionKey"] {
            assert_eq!(json[member], entry.json[member]);
        }
        let record = Record {
            serial: entry.serial,
            put_at: before.time,
            json,
        };
        let call = before.time..=self.machine.true_time();
        assert!(call.contains(&record.arrival()) || self.machine.had_wrong_clock);
        let stream = self.model.stream(name);
        let last = stream
            .last_numbers
            .insert(entry.hash_key, number.to_owned());
        assert!(
            last.as_deref() < Some(number),
            "{number} is not after {last:?}"
        );
        let shard = stream.shards.get_mut(id).expect("the shard is listed");
        assert!(shard.range.contains(&entry.hash_key) && !before.closed.contains(id));
        assert!(
            shard.starting.as_str() < number
                && shard.ending.as_deref().is_none_or(|end| number < end)
        );
        shard.records.push(record);
        let count = shard.records.len();
        let cursor = self.model.cursor(name, id, count);
        self.model.keep(number, NumberKind::Record, cursor);
    }
}
