use serde_json::{Value, json};

use super::TableOperation::{
    BatchWriteItem, GetItem, ListTables, Query, Scan, TagResource, TransactWriteItems,
};
use super::*;

fn checked(operation: TableOperation, request: &Value) -> Result<CheckedRequest, InvalidRequest> {
    check(operation, request.to_string().as_bytes())
}

#[test]
fn every_request_names_its_tables() {
    let arn = "arn:aws:dynamodb:us-east-1:000000000000:table/a";
    let transaction = json!([{"Put": {"TableName": "a"}}, {"Delete": {"TableName": "b"}}]);
    let cases = [
        (GetItem, json!({"TableName": "a"}), "a"),
        (Query, json!({"TableName": arn}), "a"),
        (TagResource, json!({"ResourceArn": arn}), "a"),
        (
            BatchWriteItem,
            json!({"RequestItems": {"b": [], "a": []}}),
            "a b",
        ),
        (
            TransactWriteItems,
            json!({"TransactItems": transaction}),
            "a b",
        ),
        (ListTables, json!({"TableName": "a"}), ""),
    ];
    for (operation, request, tables) in cases {
        let named = checked(operation, &request).expect("valid").tables;
        assert_eq!(
            named.into_iter().collect::<Vec<_>>().join(" "),
            tables,
            "{request}"
        );
    }
}

#[test]
fn a_list_cannot_hide_a_table_from_the_permissions() {
    let hidden = json!({"TransactItems": [{"Put": {"TableName": "a"}}, {"Put": ["b", {}]}]});
    for request in [hidden, json!(["b", {}])] {
        let error = checked(TransactWriteItems, &request).expect_err("a list");
        assert!(matches!(error, InvalidRequest::Malformed(_)), "{error}");
    }
}

fn repeated(element: &str, count: usize) -> String {
    vec![element; count].join(",")
}

fn put(attribute: &str) -> String {
    format!(r#"{{"Item":{{"a":{attribute}}}}}"#)
}

fn nested(levels: usize, innermost: &str) -> String {
    let open = r#"{"L":["#.repeat(levels);
    let close = "]}".repeat(levels);
    format!("{open}{innermost}{close}")
}

fn flags(count: usize) -> String {
    repeated(r#"{"BOOL":true}"#, count)
}

fn text(bytes: usize) -> String {
    format!(r#"{{"S":"{}"}}"#, "x".repeat(bytes))
}

fn list(member: &str, element: &str, count: usize) -> String {
    format!(r#"{{"{member}":[{}]}}"#, repeated(element, count))
}

fn batch(of_table: &str) -> String {
    format!(r#"{{"RequestItems":{{"t":{of_table}}}}}"#)
}

fn condition(placeholder: &str, uses: usize, member: &str, value: &str) -> String {
    let expression = repeated(placeholder, uses);
    format!(r#"{{"ConditionExpression":"{expression}","{member}":{{"{placeholder}":{value}}}}}"#)
}

#[test]
fn each_limit_is_exact() {
    const VALUES: &str = "ExpressionAttributeValues";
    const NAMES: &str = "ExpressionAttributeNames";
    type Request = fn(usize) -> String;
    let cases: [(Request, usize, &str); 17] = [
        (
            |n| put(&nested(1, &flags(n))).replace("Item", "Key"),
            99,
            "key element",
        ),
        (
            |n| list("TransactItems", &put(&nested(30, &flags(8000))), n),
            4,
            "1000000 attribute values",
        ),
        (|n| put(&text(n)), 409_599, "Item size"),
        (
            |n| put(&list("L", r#"{"N":"10"}"#, n)),
            136_532,
            "Item size",
        ),
        (
            |n| put(&list("BS", r#""AAAAAA==""#, n)),
            102_399,
            "Item size",
        ),
        (|n| put(&nested(n, &flags(1))), 31, "Nesting Levels"),
        (|n| put(&nested(10, &flags(n))), 24_995, "250000 values"),
        (|n| put(&list("SS", r#""""#, n)), 249_999, "250000 values"),
        (
            |n| put(&format!(r#"{{"N":"{}"}}"#, "0".repeat(n))),
            1024,
            "1024",
        ),
        (|n| put(&list("X", "{}", n)), 19_996, "20000 members"),
        (|n| list("TransactItems", "{}", n), 100, "equal to 100"),
        (|n| batch(&list("Keys", "{}", n)), 100, "equal to 100"),
        (
            |n| batch(&format!("[{}]", repeated("{}", n))),
            25,
            "equal to 25",
        ),
        (
            |n| list("TransactItems", &put(&text(400_000)), n),
            10,
            "4 MB",
        ),
        (|n| condition(":v", n, VALUES, &text(100_000)), 20, "2 MB"),
        (
            |n| condition("#n", n, NAMES, &format!("{:?}", "x".repeat(60_000))),
            34,
            "2 MB",
        ),
        (
            |n| condition(&"#".repeat(n), 1, NAMES, r#""a""#),
            255,
            "255 bytes",
        ),
    ];
    for (request, most, message) in cases {
        let within = check(TransactWriteItems, request(most).as_bytes());
        assert!(within.is_ok(), "{most}: {within:?}");
        let beyond = check(TransactWriteItems, request(most + 1).as_bytes());
        assert!(
            matches!(&beyond, Err(InvalidRequest::Limit(text)) if text.contains(message)),
            "{most}: {beyond:?}"
        );
    }
}

#[test]
fn every_kind_of_expression_and_operand_is_checked() {
    for member in EXPRESSIONS {
        let action = json!({ member: "(".repeat(4000) });
        for request in [json!({"TransactItems": [{"Update": action}]}), action] {
            let error = checked(Query, &request).expect_err(member).to_string();
            assert!(error.starts_with(&format!("Invalid {member}: ")), "{error}");
        }
    }
    let large = json!({ "S": "x".repeat(ITEM_BYTES_MAX + 1) });
    for request in [
        json!({"Key": {"a": large}}),
        json!({"ExclusiveStartKey": {"a": large}}),
        json!({"ExpressionAttributeValues": {":a": large}}),
        json!({"Expected": {"a": {"Value": large}}}),
        json!({"AttributeUpdates": {"a": {"Value": large}}}),
        json!({"ScanFilter": {"a": {"AttributeValueList": [large]}}}),
        json!({"RequestItems": {"t": [{"PutRequest": {"Item": {"a": large}}}]}}),
        json!({"RequestItems": {"t": {"Keys": [{"a": large}]}}}),
    ] {
        assert_eq!(checked(Scan, &request), Err(InvalidRequest::item_size()));
    }
}
