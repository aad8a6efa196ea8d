//! Numbers, names and documents that people and clients write.

use std::time::SystemTime;

use anabranch_access::{ActionPattern, ResourcePattern, ResourcePolicy};
use anabranch_client::Position;
use anabranch_client::command::units::{parse_bytes, parse_duration};
use anabranch_domain::sequence_number::ClientSequenceNumber;
use anabranch_domain::{ConsumerArn, HashKey, SequenceNumber, ShardId, StreamArn, Timestamp};
use anabranch_fuzz::fuzz;
use anabranch_user_files::Yaml;

use crate::text;

const NOW: Timestamp = Timestamp::from_millis(1_766_000_000_000);

fn sequence_number() -> String {
    SequenceNumber::starting(NOW, ShardId::FIRST).to_string()
}

#[test]
fn fuzz_sequence_numbers() {
    fuzz(
        [sequence_number(), "0".to_owned()],
        &["1", "2", "5", "9"],
        |input| {
            let input = text(input);
            let number = input.parse::<SequenceNumber>().map(|number| {
                assert_eq!(number.to_string().parse().ok(), Some(number));
                number.ordinal_after()
            });
            let of_client = input.parse::<ClientSequenceNumber>();
            (
                number,
                of_client.map(|it| (it.is_implausible(NOW), it.number().is_some())),
            )
        },
    );
}

#[test]
fn fuzz_names() {
    let examples = [
        "arn:aws:kinesis:us-east-1:000000000000:stream/orders/consumer/billing:1766000000",
        "arn:aws:kinesis:us-east-1:000000000000:stream/orders",
        "shardId-000000000001",
        "340282366920938463463374607431768211455",
        "kinesis:Get*",
    ];
    fuzz(examples, &[":", "/", "*", "?"], |input| {
        let input = text(input);
        [
            input.parse::<StreamArn>().is_ok(),
            input.parse::<ConsumerArn>().is_ok(),
            input.parse::<ShardId>().is_ok(),
            input.parse::<HashKey>().is_ok(),
            ActionPattern::parse(&input).is_ok(),
            ResourcePattern::parse(&input).is_ok(),
        ]
    });
}

#[test]
fn fuzz_units_and_positions() {
    let examples = [
        "1.5MiB",
        "10Mi",
        "1h30m",
        "7d",
        "250ms",
        "2026-12-01T00:00:00Z",
        &sequence_number(),
    ];
    fuzz(examples, &["9", ".", "d", "Gi", "-"], |input| {
        let input = text(input);
        let position = input.parse::<Position>().map(|position| {
            let position = position.resolve(SystemTime::now());
            position.in_shard("shardId-000000000001").shard()
        });
        [
            position.is_ok(),
            parse_bytes(&input).is_ok(),
            parse_duration(&input).is_ok(),
            anabranch_crds::quantity::parse(&input).is_some(),
            input.parse::<anabranch_crds::Time>().is_ok(),
        ]
    });
}

#[test]
fn fuzz_resource_policies() {
    let example = r#"{"Version":"2012-10-17","Statement":[{"Sid":"a","Effect":"Allow","Principal":{"AWS":["arn:aws:iam::111111111111:root"]},
        "Action":["kinesis:Get*"],"Resource":"arn:aws:kinesis:us-east-1:000000000000:stream/*",
        "Condition":{"StringLike":{"aws:PrincipalArn":"*"}}}]}"#;
    fuzz([example], &["*", "?", ":", "NotAction", "Deny"], |input| {
        ResourcePolicy::parse(&text(input)).map(drop)
    });
}

#[test]
fn fuzz_yaml_files() {
    let examples = [
        "kind: DataStream\nmetadata: &m {name: a}\nspec:\n  shards: [1, *m]\n  tags: |\n    a\n---\n- \"b\"\n",
        r#"{"kind":"List","items":[{"spec":{"retention":"7d"}}]}"#,
    ];
    fuzz(
        examples,
        &[
            "[", "- ", "*m", "&m ", "\n---\n", "\t", "\u{feff}", "<<: ", "!",
        ],
        |input| {
            let input = text(input);
            let mut documents = Yaml::documents(&input);
            documents.try_for_each(|it| it.map(drop).map_err(|error| error.to_string()))
        },
    );
}
