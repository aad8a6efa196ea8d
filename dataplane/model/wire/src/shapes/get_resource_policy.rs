//! `GetResourcePolicy`: returns the policy of a stream or consumer.

use crate::schema::kinesis::{POLICY, RESOURCE_ARN, STREAM_ID};
use crate::structure::structure;

structure! {
    GetResourcePolicyInput {
        resource_arn: String = "ResourceARN": RESOURCE_ARN,
        stream_id: Option<String> = "StreamId": STREAM_ID,
    }
}

structure! {
    GetResourcePolicyOutput {
        /// The policy, a JSON document.
        policy: String = "Policy": POLICY,
    }
}
