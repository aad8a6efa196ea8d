//! The stored values of tables and positions, and those of other releases.

use anabranch_consumers::{LIST_LEASES, STORE_POSITIONS};
use anabranch_domain::{SequenceNumber, ShardId, Timestamp};
use serde_json::{Value, json};

use crate::support_test::State;

/// These values are on disks: they never change.
const DEFINITION: &str = r#"{"create":{"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"},{"AttributeName":"n","AttributeType":"N"}],"BillingMode":"PAY_PER_REQUEST","DeletionProtectionEnabled":false,"KeySchema":[{"AttributeName":"k","KeyType":"HASH"},{"AttributeName":"n","KeyType":"RANGE"}],"TableName":"app"},"created":1766000000.0,"pointInTimeRecovery":true,"tableId":"5f0c","tags":[{"Key":"team","Value":"a"}],"timeToLive":"expires"}"#;
const ITEM_KEY: &[u8] = b"iapp\0\0\0\0\x03S:xN:250031200000000000000000000000000000000000000";
const ITEM: &str = r#"{"b":{"B":"AKs="},"bs":{"BS":["AQ=="]},"k":{"S":"x"},"l":{"L":[{"NULL":true},{"BOOL":false}]},"m":{"M":{"a":{"N":"1.5"}}},"n":{"N":"120"},"ns":{"NS":["1","2"]},"ss":{"SS":["a","b"]}}"#;
const POSITION: &str = r#"{"application":"c","key":"shardId-000000000000","owner":null,"checkpoint":"49","renewal":"1766000000","is_fan_out":true}"#;

const TOKEN_KEY: &[u8] = b"f\0once";
const TOKEN: &str =
    r#"{"expires":1766000601,"digest":"fdce55acd43ac01d98bdca4939e13856","output":{}}"#;
/// A definition with the optional members.
const SETTINGS: &str = r#"{"capacityChanges":{"LastDecreaseDateTime":1766000000,"NumberOfDecreasesToday":1},"create":{"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"}],"DeletionProtectionEnabled":false,"KeySchema":[{"AttributeName":"k","KeyType":"HASH"}],"ProvisionedThroughput":{"ReadCapacityUnits":2,"WriteCapacityUnits":3},"SSESpecification":{"Enabled":true,"KMSMasterKeyId":"arn:aws:kms:us-east-1:000000000000:key/a","SSEType":"KMS"},"TableClass":"STANDARD","TableName":"app"},"created":1766000000.0,"tableId":"5f0c","tags":[{"Key":"team","Value":"a"}],"throughput":{"":{"ReadUnitsPerSecond":15000}}}"#;

impl State {
    /// Stores the definition again, without a change.
    fn tag(&mut self) {
        let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/app";
        let request = json!({ "ResourceArn": arn, "Tags": [{ "Key": "team", "Value": "a" }] });
        self.values.remove(&b"tapp"[..]);
        self.call("TagResource", &request).expect("tagged");
    }
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

fn key() -> Value {
    json!({ "TableName": "app", "Key": { "k": { "S": "x" }, "n": { "N": "1.2e2" } } })
}

fn definition_with(member: &str, value: Value) -> String {
    let mut definition = parsed(DEFINITION);
    definition[member] = value;
    definition.to_string()
}

#[test]
fn golden_values_are_read_and_written() {
    let mut state = State::restored(&[
        (b"tapp", DEFINITION),
        (ITEM_KEY, ITEM),
        (b"fc\0shardId-000000000000", POSITION),
    ]);
    let golden = state.values.clone();
    assert_eq!(
        state.call("GetItem", &key()),
        Ok(json!({ "Item": parsed(ITEM) }))
    );
    let positions = json!([parsed(POSITION)]);
    assert_eq!(state.call(LIST_LEASES, &Value::Null), Ok(positions.clone()));
    state.call("DeleteItem", &key()).expect("deleted");
    assert!(!state.values.contains_key(ITEM_KEY));

    state.values.clear();
    state.tag();
    state
        .call(
            "PutItem",
            &json!({ "TableName": "app", "Item": parsed(ITEM) }),
        )
        .expect("put");
    state.call(STORE_POSITIONS, &positions).expect("stored");
    assert_eq!(state.values, golden);
}

#[test]
fn the_start_of_an_application_at_latest_outlasts_a_restart() {
    let lease = |checkpoint: &str| {
        let item = json!({ "k": { "S": "x" }, "n": { "N": "1" }, "leaseKey": { "S": "shardId-000000000000" }, "leaseCounter": { "N": "1" }, "checkpoint": { "S": checkpoint } });
        json!({ "TableName": "app", "Item": item })
    };
    let time = Timestamp::from_secs(1_700_000_000);
    let number = SequenceNumber::record(time, ShardId::FIRST, 0, time).to_string();
    for is_listed_before_restart in [true, false] {
        let mut state = State::restored(&[(b"tapp", DEFINITION)]);
        state.now_secs = 2_000_000_000;
        state.ok("PutItem", &lease("LATEST"));
        state.ok(LIST_LEASES, &Value::Null);
        state.ok("PutItem", &lease(&number));
        if is_listed_before_restart {
            state.ok(LIST_LEASES, &Value::Null);
        }
        state = state.restarted();
        assert_eq!(
            state.ok(LIST_LEASES, &Value::Null)[0]["began"],
            2_000_000_000_000_u64
        );
        assert_eq!(state.values[&b"b"[..]], br#"{"app":2000000000000}"#[..]);
    }
}

#[test]
fn golden_settings_and_tokens_are_read_and_written() {
    let mut state = State::restored(&[(b"tapp", SETTINGS)]);
    state.tag();
    assert_eq!(state.values[&b"tapp"[..]], SETTINGS);

    let put = json!({ "Put": { "TableName": "app", "Item": parsed(ITEM) } });
    let transaction = json!({ "ClientRequestToken": "once", "TransactItems": [put] });
    state.ok("TransactWriteItems", &transaction);
    assert_eq!(state.values[TOKEN_KEY], TOKEN);
    let mut state = State::restored(&[(b"tapp", SETTINGS), (TOKEN_KEY, TOKEN)]);
    state.ok("TransactWriteItems", &transaction);
    assert_eq!(state.values.len(), 2);
    assert_eq!(state.ok(LIST_LEASES, &Value::Null), json!([]));
}

/// No valid request leaves these values, but stored states have them.
#[test]
fn all_that_a_release_has_stored_is_restored() {
    let index = |name: &str| {
        let key = json!([{ "AttributeName": "m", "KeyType": "HASH" }]);
        json!({ "IndexName": name, "KeySchema": key, "Projection": { "ProjectionType": "ALL" } })
    };
    let mut indexed = parsed(DEFINITION);
    let too_many = (0..21).map(|number| index(&format!("index{number}")));
    indexed["create"]["GlobalSecondaryIndexes"] = too_many.collect();
    let attributes = indexed["create"]["AttributeDefinitions"].as_array_mut();
    let attributes = attributes.expect("a list");
    attributes
        .extend(["m", "unused"].map(|it| json!({ "AttributeName": it, "AttributeType": "S" })));
    for (definition, item) in [
        (indexed.to_string().as_str(), ITEM),
        (DEFINITION, &ITEM.replace(r#""k":{"S":"x"},"#, "")),
        (DEFINITION, &ITEM.replace(r#""120""#, r#""7""#)),
    ] {
        let mut state = State::restored(&[(b"tapp", definition), (ITEM_KEY, item)]);
        assert_eq!(state.ok("GetItem", &key())["Item"], parsed(ITEM));
        state.ok("DeleteItem", &key());
        assert_eq!(state.values.len(), 1);
    }
}

#[test]
fn new_members_keys_and_positions_are_kept() {
    let definition = definition_with("replicas", json!(["a"]));
    let mut state = State::restored(&[
        (b"tapp", &definition),
        (b"qjobs", "?"),
        (b"fc\0k", r#"{"version":2}"#),
    ]);
    let before = state.values.clone();
    state.tag();
    state.call(STORE_POSITIONS, &json!([])).expect("stored");
    assert_eq!(state.values, before);
}

#[test]
fn an_unreadable_table_is_named_and_stops_nothing_else() {
    let newer = definition_with("version", json!(2));
    let other = DEFINITION.replace(r#""app""#, r#""other""#);
    for (definition, item, named) in [
        (newer.as_str(), ITEM, "the table app has version 2"),
        ("{}", ITEM, "the table app cannot be read (missing field"),
        (
            DEFINITION,
            r#"{"k":{"S":"x"},"n":{"VECTOR":[1]}}"#,
            "the table app cannot be read (an item",
        ),
        (DEFINITION, "[]", "the table app cannot be read"),
    ] {
        let mut state = State::restored(&[
            (b"tapp", definition),
            (ITEM_KEY, item),
            (b"tother", &other),
            (b"ppaused/a", "true"),
        ]);
        let before = state.values.clone();
        let create = parsed(DEFINITION)["create"].take();
        for (operation, request) in [
            ("GetItem", &key()),
            ("DeleteItem", &key()),
            ("CreateTable", &create),
        ] {
            let error = state.call(operation, request).expect_err(operation);
            assert!(error.contains(named), "{error}");
        }
        assert_eq!(state.values, before);
        state
            .call("Scan", &json!({ "TableName": "other" }))
            .expect("scanned");
        let listed = state.call("ListPipeState", &json!({ "Prefixes": [""] }));
        assert_eq!(listed, Ok(json!({ "Entries": { "paused/a": true } })));

        state
            .call("DeleteTable", &json!({ "TableName": "app" }))
            .expect("deleted");
        assert_eq!(state.values.len(), 2);
        state.call("CreateTable", &create).expect("created");
        assert_eq!(state.call("GetItem", &key()), Ok(json!({})));
    }
}
