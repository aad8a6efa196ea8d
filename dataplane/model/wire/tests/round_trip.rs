//! Tests that the codecs read what they write, without loss.

use std::fmt::Debug;

use anabranch_wire::schema::Operation;
use anabranch_wire::shapes::*;
use anabranch_wire::{Action, Codec, decode, decode_response, encode, encode_request};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::documents;

fn runner() -> TestRunner {
    TestRunner::new(Config {
        cases: 64,
        failure_persistence: None,
        ..Config::default()
    })
}

fn parsed(json: &[u8]) -> Value {
    serde_json::from_slice(json).expect("the codec writes valid JSON")
}

#[test]
fn requests_round_trip_through_both_codecs() {
    for &action in Action::ALL {
        let table = action.input_structure();
        let law = |document: Value| {
            let request = decode(action, Codec::Json, &Bytes::from(document.to_string()))
                .expect("the schema table allows the document");
            prop_assert_eq!(request.action(), action);
            prop_assert_eq!(parsed(&encode_request(Codec::Json, &request)), document);
            let cbor = encode_request(Codec::Cbor, &request);
            prop_assert_eq!(
                decode(action, Codec::Cbor, &cbor).expect("the codec reads its own output"),
                request
            );
            Ok(())
        };
        runner()
            .run(&documents::structure(table), law)
            .unwrap_or_else(|error| panic!("{action}: {error}"));
    }
}

/// The same for the response of one operation.
fn check_response<O: Operation>()
where
    O::Output: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let table = O::ACTION
        .output_structure()
        .expect("the operation responses something");
    let law = |document: Value| {
        let json = document.to_string();
        let response: O::Output = decode_response(Codec::Json, json.as_bytes())
            .expect("the schema table allows the document");
        prop_assert_eq!(parsed(&encode(Codec::Json, &response)), document);
        let cbor = encode(Codec::Cbor, &response);
        prop_assert_eq!(
            decode_response::<O::Output>(Codec::Cbor, &cbor)
                .expect("the codec reads its own output"),
            response
        );
        Ok(())
    };
    runner()
        .run(&documents::structure(table), law)
        .unwrap_or_else(|error| panic!("{}: {error}", O::ACTION));
}

macro_rules! check_answers {
    ($($input:ident),* $(,)?) => {{
        $(check_response::<$input>();)*
        [$($input::ACTION),*]
    }};
}

#[test]
fn responses_round_trip_through_both_codecs() {
    let checked = check_answers![
        AcknowledgeDeadLetterQueueRecordsInput,
        AcknowledgeQueueRecordsInput,
        CreateChannelInput,
        CreateQueueInput,
        DescribeAccountSettingsInput,
        DescribeChannelInput,
        DescribeLimitsInput,
        DescribeQueueInput,
        DescribeStreamConsumerInput,
        DescribeStreamInput,
        DescribeStreamSummaryInput,
        DisableEnhancedMonitoringInput,
        EnableEnhancedMonitoringInput,
        GetRecordsInput,
        GetResourcePolicyInput,
        GetShardIteratorInput,
        ListChannelsInput,
        ListQueuesInput,
        ListShardsInput,
        ListStreamConsumersInput,
        ListStreamsInput,
        ListTagsForResourceInput,
        ListTagsForStreamInput,
        PutRecordInput,
        PutRecordsInput,
        ReceiveDeadLetterQueueRecordsInput,
        ReceiveQueueRecordsInput,
        RegisterStreamConsumerInput,
        RestoreDeadLetterQueueRecordsInput,
        SubscribeToShardInput,
        UpdateAccountSettingsInput,
        UpdateChannelInput,
        UpdateDeadLetterQueueRecordsVisibilityInput,
        UpdateQueueInput,
        UpdateQueueRecordsVisibilityInput,
        UpdateShardCountInput,
        UpdateStreamWarmThroughputInput,
    ];
    for action in Action::ALL {
        assert_eq!(
            action.output_structure().is_some(),
            checked.contains(action),
            "{action}"
        );
    }
}
