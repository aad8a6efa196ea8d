//! Fuzzes requests from their bytes to the database. None may fail it, and a restart must find the same items.

use anabranch_fuzz::fuzz;
use serde_json::{Value, json};

use crate::support_test::State;

const CREATE: &str = r#"{"TableName":"jobs","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"},{"AttributeName":"n","KeyType":"RANGE"}],
    "AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"},{"AttributeName":"n","AttributeType":"N"}],"Tags":[{"Key":"a","Value":"b"}]}"#;
const PUT: &str = r#"{"TableName":"jobs","Item":{"k":{"S":"é"},"n":{"N":"1"},"l":{"L":[{"NULL":true},{"M":{"a":{"N":"1.5"}}}]},"s":{"SS":["a"]},"b":{"B":"AQ=="}}}"#;
const KEY: &str = r#""TableName":"jobs","Key":{"k":{"S":"é"},"n":{"N":"1"}}"#;
const WORDS: [&str; 30] = [
    "(",
    ")",
    "NOT ",
    " AND ",
    " OR ",
    " IN (",
    " BETWEEN ",
    "size(",
    "contains(",
    "begins_with(",
    "list_append(l,",
    "if_not_exists(",
    "SET ",
    " REMOVE ",
    " ADD ",
    " DELETE ",
    "#a",
    ":v",
    ".a",
    "[0]",
    "[",
    ",",
    "=",
    "<>",
    "+",
    "-",
    "k",
    "l",
    "e125",
    "9",
];

/// Each input goes to all `operations`, on a table with one item.
fn fuzz_operations(operations: &[&str], examples: &[String]) {
    let mut initial = State::new(1 << 20);
    initial
        .send("CreateTable", CREATE.as_bytes())
        .expect("created");
    initial.send("PutItem", PUT.as_bytes()).expect("put");
    let lease = json!({ "owner": null, "epoch": 1, "from": "Latest", "start": "Latest" });
    initial.ok(
        "WritePipeState",
        &json!({ "Entries": { "lease/a": lease } }),
    );
    let mut state = initial.restarted();
    for example in examples {
        let mut responses = operations
            .iter()
            .map(|it| initial.restarted().send(it, example.as_bytes()));
        assert!(responses.any(|it| it.is_ok()), "{example}");
    }
    fuzz(examples, &WORDS, |input| {
        let responses = operations.iter().map(|it| state.send(it, input).map(drop));
        let outcome = responses.min_by_key(|it| it.as_ref().err().map(String::len));
        if state.values != initial.values {
            assert_eq!(observed(&mut state.restarted()), observed(&mut state));
            state = initial.restarted();
        }
        outcome
    });
}

fn observed(state: &mut State) -> Vec<Value> {
    let mut seen = vec![state.ok("ListPipeState", &json!({ "Prefixes": [""] }))];
    let tables = state.ok("ListTables", &json!({}));
    for table in crate::tables::definition::elements(&tables["TableNames"]) {
        let request = json!({ "TableName": table });
        seen.extend(["DescribeTable", "Scan"].map(|it| state.ok(it, &request)));
    }
    seen
}

#[test]
fn fuzz_conditions_and_projections() {
    let operands =
        r##""ExpressionAttributeNames":{"#a":"l"},"ExpressionAttributeValues":{":v":{"S":"é"}}"##;
    let examples = [
        format!(r#"{{"TableName":"jobs","FilterExpression":"NOT (#a[1].a = :v OR size(s) IN (n, :v)) AND contains(s, :v)",{operands}}}"#),
        format!(r#"{{"TableName":"jobs","KeyConditionExpression":"(k = :v)","ProjectionExpression":"s, #a[1].a","Limit":1,{operands}}}"#),
        r#"{"TableName":"jobs","KeyConditions":{"k":{"ComparisonOperator":"EQ","AttributeValueList":[{"S":"é"}]}},"AttributesToGet":["l"]}"#.to_owned(),
        r#"{"TableName":"jobs","Segment":0,"TotalSegments":1,"ExclusiveStartKey":{"k":{"S":"a"},"n":{"N":"1"}}}"#.to_owned(),
        format!(r#"{{"TransactItems":[{{"Get":{{{KEY},"ProjectionExpression":"l[0]"}}}}]}}"#),
        r#"{"RequestItems":{"jobs":{"Keys":[{"k":{"S":"é"},"n":{"N":"1"}}]}}}"#.to_owned(),
    ];
    fuzz_operations(
        &["Scan", "Query", "TransactGetItems", "BatchGetItem"],
        &examples,
    );
}

#[test]
fn fuzz_item_writes() {
    let update = format!(
        r##"{{{KEY},"UpdateExpression":"SET #a[1].a = n + :n, c = list_append(if_not_exists(c, l), l) REMOVE b ADD s :v",
        "ConditionExpression":"attribute_exists(k) AND n BETWEEN :n AND :n",
        "ExpressionAttributeNames":{{"#a":"l"}},"ExpressionAttributeValues":{{":v":{{"SS":["b"]}},":n":{{"N":"1"}}}}}}"##
    );
    let examples = [
        format!(r#"{{"ClientRequestToken":"a","TransactItems":[{{"Update":{update}}}]}}"#),
        update,
        format!(
            r#"{{{KEY},"Expected":{{"n":{{"Value":{{"N":"1"}}}}}},"AttributeUpdates":{{"c":{{"Action":"ADD","Value":{{"N":"1"}}}}}}}}"#
        ),
        format!(r#"{{"RequestItems":{{"jobs":[{{"PutRequest":{PUT}}}]}}}}"#),
        PUT.to_owned(),
    ];
    fuzz_operations(
        &[
            "UpdateItem",
            "PutItem",
            "TransactWriteItems",
            "BatchWriteItem",
        ],
        &examples,
    );
}

#[test]
fn fuzz_table_changes() {
    let index = r#"{"IndexName":"by-l","KeySchema":[{"AttributeName":"l","KeyType":"HASH"}],"Projection":{"ProjectionType":"INCLUDE","NonKeyAttributes":["s"]}}"#;
    let examples = [
        CREATE.replace("jobs", "other"),
        format!(r#"{{"TableName":"jobs","AttributeDefinitions":[{{"AttributeName":"l","AttributeType":"S"}}],"GlobalSecondaryIndexUpdates":[{{"Create":{index}}}]}}"#),
        r#"{"TableName":"jobs","BillingMode":"PROVISIONED","ProvisionedThroughput":{"ReadCapacityUnits":1,"WriteCapacityUnits":2},"SSESpecification":{"Enabled":true}}"#.to_owned(),
        r#"{"TableName":"jobs","TimeToLiveSpecification":{"AttributeName":"n","Enabled":true}}"#.to_owned(),
        r#"{"ResourceArn":"arn:aws:dynamodb:us-east-1:000000000000:table/jobs","Tags":[{"Key":"a","Value":"c"}]}"#.to_owned(),
    ];
    fuzz_operations(
        &[
            "CreateTable",
            "UpdateTable",
            "UpdateTimeToLive",
            "TagResource",
        ],
        &examples,
    );
}

#[test]
fn fuzz_pipe_state() {
    let examples = [
        r#"{"Conditions":{"lease/b":null},"Entries":{"lease/a":{"owner":"w","epoch":2,"from":"","start":""},"window/a/1":[1.5,"\u00e9"]}}"#,
        r#"{"PipeName":"a","IsPaused":true,"Start":"TrimHorizon","SkipRecord":{"ShardId":"0","SequenceNumber":"1"}}"#,
        r#"{"Prefixes":["lease/",""]}"#,
    ];
    fuzz_operations(
        &["WritePipeState", "UpdatePipe", "ListPipeState"],
        &examples.map(str::to_owned),
    );
}
