//! After any requests, a restart gives the same state.
//!
//! Each seed sends random requests to tables that never restart, and to a copy that restarts every few requests. Both must
//! respond alike, store the same items, and describe and scan alike after each restart.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;
use serde_json::{Map, Value, json};

use crate::support_test::State;
use crate::tables::definition::{GLOBAL_INDEXES, LOCAL_INDEXES, elements};

const TABLES: [&str; 6] = ["one", "one", "one", "two", "ONE", "_tables"];
const ATTRIBUTES: [&str; 4] = ["a", "b", "ends", "r"];
const INDEXES: [&str; 4] = ["first", "second", "third", "FIRST"];
/// Small enough that tables are often full.
const TABLE_BYTES_MAX: u64 = 500;

struct Requests {
    rng: Rng,
    now_secs: u64,
}

impl Requests {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.usize(..choices.len())].clone()
    }

    /// Adds each of `optional` to `request` in one of `odds` cases.
    fn with_some(&mut self, mut request: Value, odds: u32, optional: &Value) -> Value {
        for (name, value) in optional.as_object().into_iter().flatten() {
            if self.rng.u32(..odds) == 0 {
                request[name] = value.clone();
            }
        }
        request
    }

    fn value(&mut self) -> Value {
        match self.rng.u32(..12) {
            0..4 => json!({ "S": self.pick(&["x", "y", "é\0", ""]) }),
            4 => json!({ "N": self.pick(&["1", "1.0", "-0", "1e-130", "-12e100"]) }),
            5 => json!({ "N": (self.now_secs + self.rng.u64(..600)).to_string() }),
            6 => json!({ "B": self.pick(&["AA==", ""]) }),
            7 => json!({ "NULL": true }),
            8 => json!({ "NS": ["2", "1.0"] }),
            9 => json!({ "L": [self.value()] }),
            10 => json!({ "M": { "a": self.value() } }),
            _ => json!({ "S": "x".repeat(self.rng.usize(..300)) }),
        }
    }

    /// Only `two` has a sort key.
    fn key(&mut self, table: &str) -> Value {
        let mut key = json!({ "k": { "S": self.pick(&["1", "2", "3", "4", "5\0"]) } });
        if table == "two" {
            key["r"] = json!({ "N": self.pick(&["1", "10e-1", "-2.5"]) });
        }
        key
    }

    fn put(&mut self, table: &str) -> Value {
        let ends = json!({ "N": (self.now_secs + self.rng.u64(..200)).to_string() });
        let attributes = json!({ "a": self.value(), "b": self.value(), "ends": ends });
        let key = self.key(table);
        json!({ "TableName": table, "Item": self.with_some(key, 2, &attributes) })
    }

    fn delete(&mut self, table: &str) -> Value {
        let request = json!({ "TableName": table, "Key": self.key(table) });
        let optional =
            json!({ "ConditionExpression": "attribute_exists(a)", "Item": self.key(table) });
        self.with_some(request, 4, &optional)
    }

    fn update(&mut self, table: &str) -> Value {
        let expression = self.pick(&[
            "SET #n = :v",
            "SET #n = :v REMOVE k",
            "SET #n.a = :v",
            "SET #n = list_append(if_not_exists(#n, :v), :v)",
            "SET c = :v REMOVE #n",
            "ADD #n :v",
            "DELETE #n :v",
        ]);
        let mut request = self.delete(table);
        request["UpdateExpression"] = expression.into();
        request["ExpressionAttributeNames"] = json!({ "#n": self.pick(&ATTRIBUTES) });
        request["ExpressionAttributeValues"] = json!({ ":v": self.value() });
        request
    }

    fn capacity(&mut self) -> Value {
        json!({ "ReadCapacityUnits": self.rng.u32(1..4), "WriteCapacityUnits": self.rng.u32(1..4) })
    }

    /// A global index, and the definition of its key.
    fn index(&mut self) -> (Value, Value) {
        let name = self.pick(&ATTRIBUTES[..2]);
        let index = json!({
            "IndexName": self.pick(&INDEXES),
            "KeySchema": [{ "AttributeName": name, "KeyType": "HASH" }],
            "Projection": { "ProjectionType": self.pick(&["ALL", "KEYS_ONLY"]) },
        });
        let optional = json!({
            "ProvisionedThroughput": self.capacity(),
            "OnDemandThroughput": { "MaxReadRequestUnits": 3 },
        });
        let attribute =
            json!({ "AttributeName": name, "AttributeType": self.pick(&["S", "S", "N", "B"]) });
        (self.with_some(index, 3, &optional), attribute)
    }

    fn with_settings(&mut self, request: Value) -> Value {
        let billing =
            json!({ "BillingMode": "PROVISIONED", "ProvisionedThroughput": self.capacity() });
        let settings = json!({
            "BillingMode": "PAY_PER_REQUEST",
            "DeletionProtectionEnabled": self.rng.u32(..4) == 0,
            "OnDemandThroughput": { "MaxWriteRequestUnits": self.pick(&[-1, 7, 8]) },
            "ProvisionedThroughput": self.capacity(),
            "SSESpecification": { "Enabled": self.rng.bool() },
            "TableClass": self.pick(&["STANDARD", "STANDARD_INFREQUENT_ACCESS"]),
            "WarmThroughput": { "ReadUnitsPerSecond": self.rng.u32(12_000..13_000) },
        });
        let request = self.with_some(request, 5, &settings);
        let odds = self.pick(&[1, 100, 100, 100]);
        self.with_some(request, odds, &billing)
    }

    fn tags(&mut self) -> Value {
        let tags = (0..self.pick(&[1, 2, 2, 51]))
            .map(|it: u32| json!({ "Key": it.to_string(), "Value": "v" }));
        tags.collect()
    }

    fn create(&mut self, table: &str) -> Value {
        let mut keys = vec![json!({ "AttributeName": "k", "KeyType": "HASH" })];
        let mut attributes = vec![json!({ "AttributeName": "k", "AttributeType": "S" })];
        let mut request = json!({ "TableName": table });
        if table == "two" {
            let local = json!([keys[0], { "AttributeName": "ends", "KeyType": "RANGE" }]);
            let local = json!({ "IndexName": "local", "KeySchema": local, "Projection": { "ProjectionType": "ALL" } });
            request[LOCAL_INDEXES] = json!([local]);
            keys.push(json!({ "AttributeName": "r", "KeyType": "RANGE" }));
            attributes.extend(
                ["r", "ends"].map(|it| json!({ "AttributeName": it, "AttributeType": "N" })),
            );
        }
        if self.rng.u32(..4) == 0 {
            let (index, attribute) = self.index();
            request[GLOBAL_INDEXES] = json!([index]);
            attributes.push(attribute);
        }
        request["KeySchema"] = keys.into();
        request["AttributeDefinitions"] = attributes.into();
        let optional = json!({ "Tags": self.tags(), "BillingMode": "PAY_PER_REQUEST" });
        let request = self.with_some(request, 2, &optional);
        self.with_settings(request)
    }

    fn transaction(&mut self) -> Value {
        let actions = (0..self.rng.u32(1..3)).map(|_| {
            let table = self.pick(&TABLES[2..4]);
            match self.rng.u32(..4) {
                0 => json!({ "Put": self.put(table) }),
                1 => json!({ "Delete": self.delete(table) }),
                _ => json!({ "Update": self.update(table) }),
            }
        });
        let request = json!({ "TransactItems": actions.collect::<Value>() });
        let token = json!({ "ClientRequestToken": self.rng.u32(..20).to_string() });
        self.with_some(request, 2, &token)
    }

    fn next(&mut self) -> (&'static str, Value) {
        let table = self.pick(&TABLES);
        let named = json!({ "TableName": table });
        match self.rng.u32(..40) {
            0..4 => ("CreateTable", self.create(table)),
            4 => ("DeleteTable", self.with_some(json!({}), 3, &named)),
            5..8 => ("UpdateTable", self.with_settings(named)),
            8..13 => {
                let (index, attribute) = self.index();
                let action = self.pick(&["Create", "Create", "Update", "Delete", "Delete"]);
                let updates = json!([{ action: index }]);
                let request = json!({ "TableName": table, "AttributeDefinitions": [attribute], "GlobalSecondaryIndexUpdates": updates });
                ("UpdateTable", request)
            }
            13 => {
                let expiry = json!({ "AttributeName": "ends", "Enabled": self.rng.u32(..4) > 0 });
                (
                    "UpdateTimeToLive",
                    json!({ "TableName": table, "TimeToLiveSpecification": expiry }),
                )
            }
            14 => {
                let request =
                    json!({ "ResourceArn": arn(table), "Tags": self.tags(), "TagKeys": ["0"] });
                (self.pick(&["TagResource", "UntagResource"]), request)
            }
            15 => {
                let recovery = json!({ "PointInTimeRecoveryEnabled": self.rng.bool() });
                (
                    "UpdateContinuousBackups",
                    json!({ "TableName": table, "PointInTimeRecoverySpecification": recovery }),
                )
            }
            16 => {
                let entries = json!({ self.pick(&["a", "b"]): self.pick(&[json!(null), json!({ "at": 1 })]) });
                ("WritePipeState", json!({ "Entries": entries }))
            }
            17..19 => ("DeleteItem", self.delete(table)),
            19..22 => {
                let writes = json!([{ "PutRequest": self.put(table) }, { "DeleteRequest": self.delete(table) }]);
                (
                    "BatchWriteItem",
                    json!({ "RequestItems": { table: writes } }),
                )
            }
            22..28 => ("PutItem", self.put(table)),
            28..34 => ("UpdateItem", self.update(table)),
            _ => ("TransactWriteItems", self.transaction()),
        }
    }
}

fn arn(table: &str) -> String {
    format!("arn:aws:dynamodb:us-east-1:000000000000:table/{table}")
}

/// All that clients can read.
fn observed(state: &mut State) -> Map<String, Value> {
    let mut seen = Map::new();
    let tables = state.ok("ListTables", &json!({}))["TableNames"].take();
    for table in elements(&tables).filter_map(Value::as_str) {
        let request = json!({ "TableName": table, "ResourceArn": arn(table) });
        for operation in [
            "DescribeTable",
            "DescribeTimeToLive",
            "DescribeContinuousBackups",
            "ListTagsOfResource",
            "Scan",
        ] {
            seen.insert(
                format!("{operation} {table}"),
                state.ok(operation, &request),
            );
        }
        let described = seen[&format!("DescribeTable {table}")]["Table"].clone();
        for index in elements(&described[GLOBAL_INDEXES]).chain(elements(&described[LOCAL_INDEXES]))
        {
            let name = &index["IndexName"];
            let scanned = state.ok("Scan", &json!({ "TableName": table, "IndexName": name }));
            let items = elements(&seen[&format!("Scan {table}")]["Items"]);
            let indexed = items.filter(|item| has_key(item, index, &described));
            assert_eq!(scanned["Count"], indexed.count(), "index {name} of {table}");
            seen.insert(format!("Scan {table} {name}"), scanned);
        }
    }
    let pipes = state.ok("ListPipeState", &json!({ "Prefixes": [""] }));
    seen.insert("pipes".to_owned(), pipes);
    seen.insert("tables".to_owned(), tables);
    seen
}

fn has_key(item: &Value, index: &Value, table: &Value) -> bool {
    elements(&index["KeySchema"]).all(|key| {
        let mut attributes = elements(&table["AttributeDefinitions"]);
        let attribute = attributes.find(|it| it["AttributeName"] == key["AttributeName"]);
        let text = |member| {
            attribute
                .and_then(|it| it[member].as_str())
                .expect("defined")
        };
        let value = item[text("AttributeName")][text("AttributeType")].as_str();
        value.is_some_and(|value| !value.is_empty())
    })
}

/// Returns the number of accepted requests.
fn run(seed: u64, steps: usize, sent: &mut Vec<String>) -> usize {
    let mut running = State::new(TABLE_BYTES_MAX);
    let mut requests = Requests {
        rng: Rng::with_seed(seed),
        now_secs: running.now_secs,
    };
    for table in ["one", "two"] {
        let mut attempts = std::iter::repeat_with(|| requests.create(table)).take(100);
        let created = attempts.find(|request| running.call("CreateTable", request).is_ok());
        sent.push(format!("CreateTable {}", created.expect("a valid request")));
    }
    let expiry = json!({ "AttributeName": "ends", "Enabled": true });
    running.ok(
        "UpdateTimeToLive",
        &json!({ "TableName": "one", "TimeToLiveSpecification": expiry }),
    );
    let mut restarted = running.restarted();
    let mut accepted = 0;
    let mut last = requests.next();
    for _ in 0..steps {
        // A client repeats some requests.
        if requests.rng.u32(..10) > 0 {
            last = requests.next();
        }
        let (operation, request) = &last;
        sent.push(format!("{operation} {request}"));
        let responses = [&mut running, &mut restarted].map(|it| it.call(operation, request));
        assert_eq!(responses[0].is_ok(), responses[1].is_ok(), "{responses:?}");
        accepted += usize::from(responses[0].is_ok());
        if requests.rng.u32(..15) == 0 {
            let secs = requests.rng.u64(..400);
            running.wait(secs);
            restarted.wait(secs);
            requests.now_secs = running.now_secs;
        }
        // A definition has a random ID and the time of the machine.
        let comparable = |state: &State| {
            let values = state.values.iter();
            let values =
                values.map(|(key, value)| (key.clone(), (key[0] != b't').then(|| value.clone())));
            values.collect::<Vec<_>>()
        };
        assert_eq!(comparable(&running), comparable(&restarted));
        if requests.rng.u32(..8) == 0 {
            restarted = running.restarted();
            assert_eq!(observed(&mut restarted), observed(&mut running));
        }
    }
    accepted
}

/// `ANABRANCH_SEED=N` runs one seed.
#[test]
fn a_restart_gives_the_same_state() {
    const STEPS: usize = 300;
    let is_nightly = std::env::var_os("ANABRANCH_NIGHTLY").is_some();
    let seeds = match std::env::var("ANABRANCH_SEED").map(|seed| seed.parse().expect("a number")) {
        Ok(seed) => seed..seed + 1,
        Err(_) => 0..if is_nightly { 100 } else { 5 },
    };
    let mut accepted = 0;
    for seed in seeds.clone() {
        let mut sent = Vec::new();
        let result = catch_unwind(AssertUnwindSafe(|| run(seed, STEPS, &mut sent)));
        accepted += result.unwrap_or_else(|_| {
            panic!(
                "{}\nANABRANCH_SEED={seed} fails after these requests",
                sent.join("\n")
            )
        });
    }
    assert!(
        accepted > seeds.count() * STEPS / 10,
        "only {accepted} requests were accepted"
    );
}
