//! Finds the actions in permissions and policies that match no operation, such as `kinesis:PutRecrod`.
//!
//! They get a warning and no error, because policies for AWS name operations that Anabranch does not have.

use anabranch_access::{ActionPattern, ResourcePolicy};
use anabranch_wire::Action;
use anabranch_wire::dynamodb::TableOperation;

use crate::access::kinesis::{ASSOCIATE_STREAMS_WITH_CHANNEL, ASSOCIATE_STREAMS_WITH_QUEUE};
use crate::aws_services::PUT_METRIC_DATA;
use crate::own_operations::OwnOperation;

/// The actions without an operation of Kinesis, DynamoDB or Anabranch.
const OTHER_ACTIONS: [&str; 3] = [
    ASSOCIATE_STREAMS_WITH_CHANNEL,
    ASSOCIATE_STREAMS_WITH_QUEUE,
    PUT_METRIC_DATA,
];

pub(crate) fn is_unknown(pattern: &ActionPattern) -> bool {
    let of_kinesis = Action::ALL.iter().copied().map(Action::permission);
    let of_tables = TableOperation::ALL.iter().copied();
    let own = OwnOperation::ALL.iter().copied();
    !of_kinesis
        .chain(of_tables.map(TableOperation::permission))
        .chain(own.map(OwnOperation::permission))
        .chain(OTHER_ACTIONS)
        .any(|action| pattern.matches(action))
}

/// A warning for each unknown action of a resource policy. An invalid policy has none.
pub fn policy_warnings(policy: &str) -> Vec<String> {
    let parsed = ResourcePolicy::parse(policy).ok();
    parsed
        .iter()
        .flat_map(ResourcePolicy::actions)
        .filter(|action| is_unknown(action))
        .map(|action| format!("the action {action} matches no operation: check its spelling"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_unknown_if_it_matches_no_action() {
        let check = |text: &str| is_unknown(&ActionPattern::parse(text).expect("a pattern"));
        let known = ["*", "KINESIS:put*", "dynamodb:Scan", "anabranch:UpdatePipe"];
        assert_eq!(known.map(check), [false; 4]);
        assert_eq!(["kinesis:PutRecrod", "kinesis:Pot*"].map(check), [true; 2]);
    }
}
