//! Requests that the library alone would accept and not restore, or pay too much for.

use serde_json::{Value, json};

use crate::support_test::State;

fn table(name: &str) -> Value {
    json!({
        "TableName": name,
        "BillingMode": "PAY_PER_REQUEST",
        "KeySchema": [{ "AttributeName": "id", "KeyType": "HASH" }],
        "AttributeDefinitions": [{ "AttributeName": "id", "AttributeType": "S" }],
    })
}

fn jobs(table_bytes_max: u64) -> State {
    let mut state = State::new(table_bytes_max);
    state.ok("CreateTable", &table("jobs"));
    state
}

fn with(mut request: Value, members: &Value) -> Value {
    for (name, value) in members.as_object().expect("an object") {
        request[name] = value.clone();
    }
    request
}

fn of_jobs(members: &Value) -> Value {
    with(json!({ "TableName": "jobs" }), members)
}

fn key(id: &str) -> Value {
    of_jobs(&json!({ "Key": { "id": { "S": id } } }))
}

fn put(id: &str, attributes: &Value) -> Value {
    of_jobs(&json!({ "Item": with(json!({ "id": { "S": id } }), attributes) }))
}

fn update(id: &str, expression: &str) -> Value {
    with(key(id), &json!({ "UpdateExpression": expression }))
}

fn using(request: Value, value: &Value) -> Value {
    with(
        request,
        &json!({ "ExpressionAttributeValues": { ":v": value } }),
    )
}

fn text(bytes: usize) -> Value {
    json!({ "S": "x".repeat(bytes) })
}

fn add_index(name: &str) -> Value {
    let key = json!([{ "AttributeName": "worker", "KeyType": "HASH" }]);
    let index =
        json!({ "IndexName": name, "KeySchema": key, "Projection": { "ProjectionType": "ALL" } });
    of_jobs(&json!({
        "AttributeDefinitions": [{ "AttributeName": "worker", "AttributeType": "S" }],
        "GlobalSecondaryIndexUpdates": [{ "Create": index }],
    }))
}

#[test]
fn a_new_index_leaves_out_items_that_violate_its_key() {
    let mut state = jobs(2000);
    let workers = json!([{ "S": "w" }, { "NULL": true }, { "N": "1" }, { "S": "" }, { "L": [] }]);
    for (id, worker) in ["a", "b", "c", "d", "e"]
        .iter()
        .zip(workers.as_array().expect("a list"))
    {
        state.ok("PutItem", &put(id, &json!({ "worker": worker })));
    }
    state.ok("UpdateTable", &add_index("by-worker"));
    state.ok("UpdateItem", &using(update("c", "SET a = :v"), &text(1)));
    let too_large = using(update("d", "SET a = :v"), &text(2000));
    state.rejects("UpdateItem", &too_large, "LimitExceededException");
    for mut state in [state.restarted(), state] {
        assert_eq!(state.ok("Scan", &of_jobs(&json!({})))["Count"], 5);
        assert_eq!(state.ok("GetItem", &key("d"))["Item"]["a"], Value::Null);
        let of_index = of_jobs(&json!({ "IndexName": "by-worker" }));
        assert_eq!(state.ok("Scan", &of_index)["Count"], 1);
        state.ok(
            "UpdateItem",
            &using(update("b", "SET worker = :v"), &text(1)),
        );
        assert_eq!(state.ok("Scan", &of_index)["Count"], 2);
    }
}

#[test]
fn more_than_three_indexes_lower_the_size_limit() {
    let mut state = jobs(10 << 10);
    let item = |bytes| put("a", &json!({ "worker": { "S": "w" }, "data": text(bytes) }));
    for name in ["one", "two", "three"] {
        state.ok("UpdateTable", &add_index(name));
    }
    state.ok("PutItem", &item(9 << 10));
    let error = "limited to 8 KiB with 4 indexes";
    state.rejects("UpdateTable", &add_index("four"), error);
    state.ok("PutItem", &item(7 << 10));
    state.ok("UpdateTable", &add_index("four"));
    state.rejects("PutItem", &item(9 << 10), error);
    state.restarted().rejects("PutItem", &item(9 << 10), error);
}

#[test]
fn a_stored_overweight_item_can_be_updated() {
    // 8,400 values in 30 lists weigh 252,000.
    let flags = json!({ "L": vec![json!({ "BOOL": true }); 8400] });
    let heavy = (1..30).fold(flags, |inner, _| json!({ "L": [inner] }));
    let item = put("a", &json!({ "heavy": heavy }));
    let mut state = jobs(1 << 20);
    state.rejects("PutItem", &item, "250000 values");
    let empty = state.values.clone();
    state.ok("PutItem", &put("a", &json!({})));
    let stored = state.values.keys().find(|it| !empty.contains_key(*it));
    let stored = stored.expect("the item").clone();
    state
        .values
        .insert(stored.clone(), item["Item"].to_string().into());

    let mut state = state.restarted();
    state.ok(
        "UpdateItem",
        &using(update("a", "SET worker = :v"), &text(3)),
    );
    let updated: Value = serde_json::from_slice(&state.values[&stored]).expect("JSON");
    assert_eq!(
        updated,
        with(item["Item"].clone(), &json!({ "worker": text(3) }))
    );
}

#[test]
fn expired_items_make_room() {
    let mut state = jobs(1000);
    let expiry = json!({ "TimeToLiveSpecification": { "AttributeName": "ends", "Enabled": true } });
    state.ok("UpdateTimeToLive", &of_jobs(&expiry));
    let ends = json!({ "N": (state.now_secs + 60).to_string() });
    let item = |id| put(id, &json!({ "ends": ends, "a": text(800) }));
    state.ok("PutItem", &item("a"));
    state.wait(59);
    state.rejects("PutItem", &item("b"), "LimitExceededException");
    state.wait(1);
    assert_eq!(state.ok("GetItem", &key("a")), json!({}));
    state.ok("PutItem", &item("b"));
}

#[test]
fn a_position_expires_after_a_year() {
    let mut state = State::new(1000);
    let position = json!({ "application": "c", "key": "s", "checkpoint": "49", "renewal": state.now_secs.to_string(), "is_fan_out": true });
    state.ok(anabranch_consumers::STORE_POSITIONS, &json!([position]));
    state.wait(365 * 24 * 3600);
    assert_eq!(state.values.len(), 1);
    state.wait(1);
    assert!(state.values.is_empty());
}

#[test]
fn settings_without_an_effect_survive_a_restart() {
    let mut state = State::new(1000);
    let settings = json!({
        "SSESpecification": { "Enabled": true },
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "OnDemandThroughput": { "MaxReadRequestUnits": 5 },
    });
    let created = state.ok("CreateTable", &with(table("jobs"), &settings));
    let warm = json!({ "WarmThroughput": { "ReadUnitsPerSecond": 15_000 } });
    state.ok("UpdateTable", &of_jobs(&warm));
    let described = state.restarted().ok("DescribeTable", &of_jobs(&json!({})));
    for member in ["SSEDescription", "TableClassSummary", "OnDemandThroughput"] {
        assert!(described["Table"][member].is_object(), "{member}");
        assert_eq!(
            described["Table"][member],
            created["TableDescription"][member]
        );
    }
    assert_eq!(
        described["Table"]["WarmThroughput"]["ReadUnitsPerSecond"],
        15_000
    );
}

#[test]
fn a_token_holds_for_ten_minutes_across_restarts() {
    let add = |number: &str| {
        let update = using(update("a", "ADD n :v"), &json!({ "N": number }));
        json!({ "ClientRequestToken": "once", "TransactItems": [{ "Update": update }] })
    };
    let mut state = jobs(1000);
    state.ok("TransactWriteItems", &add("1"));
    state = state.restarted();
    state.wait(599);
    state.ok("TransactWriteItems", &add("1"));
    state.rejects(
        "TransactWriteItems",
        &add("2"),
        "IdempotentParameterMismatch",
    );
    state.wait(1);
    assert_eq!(state.values.len(), 2, "the definition and the item");
    state.ok("TransactWriteItems", &add("2"));
    assert_eq!(state.ok("GetItem", &key("a"))["Item"]["n"]["N"], "3");
}

#[test]
fn what_could_not_be_restored_is_rejected() {
    let mut state = jobs(1000);
    state.ok("PutItem", &put("a", &json!({})));
    for name in ["JOBS", "_tables", "sqlite_jobs"] {
        state.rejects("CreateTable", &table(name), "its name is reserved");
        state.rejects(
            "DeleteTable",
            &json!({ "TableName": name }),
            "ResourceNotFound",
        );
    }
    let tags = (0..51).map(|number| json!({ "Key": number.to_string(), "Value": "" }));
    let tagged = with(table("tagged"), &json!({ "Tags": tags.collect::<Value>() }));
    state.rejects("CreateTable", &tagged, "Too many tags");
    assert_eq!(
        state.ok("ListTables", &json!({}))["TableNames"],
        json!(["jobs"])
    );

    for number in 0..20 {
        state.ok("UpdateTable", &add_index(&format!("index{number}")));
        if number == 0 {
            state.rejects("UpdateTable", &add_index("INDEX0"), "differ only in case");
        }
    }
    state.rejects(
        "UpdateTable",
        &add_index("index20"),
        "LimitExceededException",
    );
    let vectors = of_jobs(&json!({ "VectorIndexUpdates": [] }));
    state.rejects("UpdateTable", &vectors, "vector indexes");
    for update in [
        update("a", "REMOVE id"),
        using(update("a", "set n = :v, id = :v"), &text(1)),
    ] {
        let transaction = json!({ "TransactItems": [{ "Update": update }] });
        state.rejects("TransactWriteItems", &transaction, "part of the key");
    }
}

#[test]
fn a_member_of_another_operation_does_not_hide_a_write() {
    let mut state = jobs(1000);
    let request = with(
        using(update("a", "SET n = :v"), &text(1)),
        &put("b", &json!({})),
    );
    state.ok("UpdateItem", &request);
    assert_eq!(
        state.restarted().ok("GetItem", &key("a"))["Item"]["n"],
        text(1)
    );
}

#[test]
fn the_deepest_expressions_need_little_of_the_callers_stack() {
    let run = || {
        let mut state = jobs(1000);
        state.ok("PutItem", &put("a", &json!({})));
        let grouped = |levels| {
            format!("{}a=b{}", "(".repeat(levels), "OR a=b)".repeat(levels)).replace("bOR", "b OR")
        };
        for filter in [
            grouped(16),
            grouped(300),
            "NOT ".repeat(300) + "a=b",
            ("NOT ".repeat(200) + "(").repeat(5) + "a=b)))))",
            "a=b OR ".repeat(584) + "a=b",
        ] {
            let page = state.ok("Scan", &of_jobs(&json!({ "FilterExpression": filter })));
            assert_eq!(page["ScannedCount"], 1);
        }
        let open = with(
            key("a"),
            &json!({ "ConditionExpression": "(".repeat(4000) + "a=b" }),
        );
        state.rejects("DeleteItem", &open, "300 levels");
        let defaults = format!(
            "SET a={}id{}",
            "if_not_exists(a,".repeat(240),
            ")".repeat(240)
        );
        state.ok("UpdateItem", &update("a", &defaults));
    };
    // Half of what Tokio gives a thread.
    let thread = std::thread::Builder::new().stack_size(1 << 20).spawn(run);
    thread.expect("started").join().expect("no panic");
}

#[test]
fn an_update_is_measured_before_it_is_built() {
    let mut state = jobs(4 << 20);
    let flags = json!({ "L": vec![json!({ "BOOL": true }); 9000] });
    let deep = (0..29).fold(json!({ "M": {} }), |it, _| json!({ "M": { "d": it } }));
    let set = |count| json!({ "NS": (1..=count).map(|it: u32| it.to_string()).collect::<Value>() });
    let item = json!({ "big": { "L": [text(300_000)] }, "flags": flags, "d": deep, "s": set(1) });
    state.ok("PutItem", &put("a", &item));
    let appended = format!(
        "SET a={}big{}",
        "list_append(big,".repeat(200),
        ")".repeat(200)
    );
    for (request, message) in [
        (update("a", &appended), "Item size to update"),
        (
            update("a", "SET a = big[0], b = if_not_exists(big, s)"),
            "Item size to update",
        ),
        (
            update("a", &format!("SET {}a = flags", "d.".repeat(30))),
            "250000 values",
        ),
        (
            using(update("a", "ADD s :v"), &set(10_000)),
            "too many members",
        ),
    ] {
        state.rejects("UpdateItem", &request, message);
        let transaction = json!({ "TransactItems": [{ "Update": request }] });
        state.rejects("TransactWriteItems", &transaction, message);
    }
    state.ok(
        "UpdateItem",
        &update("a", "SET big = if_not_exists(big, big), a = s"),
    );
    let at_level_16 = |name| update("a", &format!("SET {}{name} = flags", "d.".repeat(15)));
    state.ok("UpdateItem", &at_level_16("a"));
    state.rejects("UpdateItem", &at_level_16("b"), "250000 values");
}

#[test]
fn a_condition_is_measured_before_it_is_evaluated() {
    let mut state = jobs(64 << 20);
    let numbers: Value = (0..2_000).map(|it: u32| it.to_string()).collect();
    state.ok("PutItem", &put("a", &json!({ "p": { "NS": numbers } })));
    let often = ["p=p"; 290].join(" OR ");
    let condition = json!({ "ConditionExpression": often });
    let filter = json!({ "FilterExpression": often });
    let query = json!({ "KeyConditionExpression": "id = :v" });
    let check = json!({ "ConditionCheck": with(key("a"), &condition) });
    for (operation, request) in [
        ("PutItem", with(put("a", &json!({})), &condition)),
        ("UpdateItem", with(update("a", "REMOVE q"), &condition)),
        ("DeleteItem", with(key("a"), &condition)),
        ("TransactWriteItems", json!({ "TransactItems": [check] })),
        ("Scan", of_jobs(&filter)),
        (
            "Query",
            using(with(of_jobs(&filter), &query), &json!({ "S": "a" })),
        ),
    ] {
        state.rejects(operation, &request, "1000000 stored values");
    }
    let once = json!({ "ConditionExpression": "size(p) = :v" });
    state.ok(
        "DeleteItem",
        &using(with(key("a"), &once), &json!({ "N": "2000" })),
    );
}

#[test]
fn reads_of_a_large_table_are_bounded_and_complete() {
    let mut state = jobs(64 << 20);
    let ids: Vec<_> = (0..45).map(|number: u32| number.to_string()).collect();
    for id in &ids {
        state.ok("PutItem", &put(id, &json!({ "a": text(400_000) })));
    }
    let gets: Value = ids.iter().map(|id| json!({ "Get": key(id) })).collect();
    state.rejects(
        "TransactGetItems",
        &json!({ "TransactItems": gets }),
        "16 MiB",
    );

    let keys: Value = ids.iter().map(|id| key(id)["Key"].take()).collect();
    let of_table = json!({ "Keys": keys, "ProjectionExpression": "id" });
    let first = state.ok(
        "BatchGetItem",
        &json!({ "RequestItems": { "jobs": of_table } }),
    );
    let second = state.ok(
        "BatchGetItem",
        &json!({ "RequestItems": first["UnprocessedKeys"] }),
    );
    let count = |output: &Value| output["Responses"]["jobs"].as_array().map(Vec::len);
    assert_eq!((count(&first), count(&second)), (Some(41), Some(4)));

    let mut scan = of_jobs(&json!({ "Select": "COUNT" }));
    let mut counts = Vec::new();
    loop {
        let mut page = state.ok("Scan", &scan);
        counts.extend(page["Count"].as_u64());
        scan["ExclusiveStartKey"] = page["LastEvaluatedKey"].take();
        if scan["ExclusiveStartKey"].is_null() {
            break;
        }
    }
    assert_eq!(counts, [[2; 22].as_slice(), &[1]].concat(), "pages of 1 MB");
}

#[test]
fn a_deeply_nested_unknown_member_costs_no_table() {
    let mut accepted = 0;
    for depth in 120..130 {
        let deep = (0..depth).fold(Value::Null, |it, _| json!([it]));
        let mut state = jobs(1 << 20);
        let encryption = json!({ "SSESpecification": { "Enabled": true, "Unknown": deep } });
        accepted += usize::from(state.call("UpdateTable", &of_jobs(&encryption)).is_ok());
        let describe = |state: &mut State| state.ok("DescribeTable", &of_jobs(&json!({})));
        assert_eq!(
            describe(&mut state.restarted()),
            describe(&mut state),
            "{depth}"
        );
    }
    assert!(accepted > 0);
}

#[test]
fn only_an_item_that_existed_has_old_attributes() {
    let mut state = jobs(1 << 20);
    for (id, operation, request) in [
        ("a", "UpdateItem", key("a")),
        (
            "b",
            "UpdateItem",
            using(update("b", "SET worker = :v"), &text(1)),
        ),
        ("c", "PutItem", put("c", &json!({}))),
    ] {
        let request = with(request, &json!({ "ReturnValues": "ALL_OLD" }));
        assert_eq!(state.ok(operation, &request), json!({}));
        assert_eq!(state.ok(operation, &request)["Attributes"]["id"]["S"], id);
    }
}
