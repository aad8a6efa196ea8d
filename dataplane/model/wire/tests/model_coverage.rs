//! Compares the schema tables with AWS's published model: all operations, members, types, constraints and errors.

mod compare;
mod model;

use std::collections::BTreeSet;

use anabranch_wire::{Action, ErrorKind};
use compare::Comparison;
use model::Model;

/// Intended differences from the model, with the reasons.
const STRICTER: &[(&str, &str)] = &[
    (
        "CreateStreamInput.ShardCount max",
        "recorded: more than 100000 is refused before the check of the account limit",
    ),
    (
        "DecreaseStreamRetentionPeriodInput.RetentionPeriodHours min",
        "recorded: less than 1 is refused with this constraint",
    ),
    (
        "IncreaseStreamRetentionPeriodInput.RetentionPeriodHours min",
        "recorded: less than 1 is refused with this constraint",
    ),
    (
        "PutRecordInput.AnabranchRequiresEncryption made up",
        "pipes send it with the dead letters of encrypted records",
    ),
    (
        "QueueRecord.AnabranchDeadSince made up",
        "a discard of all dead letters leaves those that are newer than its start",
    ),
    (
        "QueueRecord.AnabranchRequestedAt made up",
        "the start of that discard, by the clock of the server",
    ),
    (
        "PutRecordsInput.AnabranchRequiresEncryption made up",
        "pipes send it with the copies of encrypted records",
    ),
    (
        "PutRecordsInput.AnabranchWantsLeadership made up",
        "only mirrors send it",
    ),
    (
        "PutRecordsResultEntry.AnabranchLeadership made up",
        "only mirrors receive it",
    ),
    ("Record.AnabranchMisrouted made up", "only pipes receive it"),
    (
        "GetRecordsOutput.AnabranchNextOrdinal made up",
        "only mirrors receive it",
    ),
    ("Record.AnabranchCopyMark made up", "only pipes receive it"),
    (
        "PutRecordsRequestEntry.AnabranchCopyMark made up",
        "only pipes send it",
    ),
    (
        "PutRecordsRequestEntry.AnabranchCopiedAt made up",
        "only pipes send it",
    ),
    (
        "Record.AnabranchExplicitHashKey made up",
        "only mirrors receive it",
    ),
    (
        "Record.AnabranchOmittedCopies made up",
        "only mirrors receive it",
    ),
    (
        "DescribeStreamSummaryInput.AnabranchWantsOriginId made up",
        "only mirrors send it",
    ),
    (
        "StreamDescriptionSummary.AnabranchOriginId made up",
        "only mirrors receive it",
    ),
    (
        "GetRecordsInput.AnabranchMirrorTarget made up",
        "only mirrors send it",
    ),
    (
        "SubscribeToShardInput.AnabranchMirrorTarget made up",
        "only mirrors send it",
    ),
    (
        "PutRecordsInput.AnabranchCopiedFrom made up",
        "only mirrors send it",
    ),
    (
        "StreamDescription.RetentionPeriodHours min",
        "the same shape as the input's",
    ),
    (
        "StreamDescriptionSummary.RetentionPeriodHours min",
        "the same shape as the input's",
    ),
    (
        "SubscribeToShardEvent.ContinuationSequenceNumber required",
        "AWS omits it from events with ChildShards, and the KCL refuses events with both",
    ),
];

#[test]
fn every_operation_of_the_model_is_covered() {
    let Some(model) = Model::load() else { return };
    let mut comparison = Comparison::new(&model);
    for (name, operation) in model.operations() {
        let Some(action) = Action::from_name(name) else {
            comparison.differs(format!("{name} unknown operation"));
            continue;
        };
        comparison.structure(operation.input, Some(action.input_structure()));
        // A subscription returns a stream of events. The table describes one event.
        let output = if name == "SubscribeToShard" {
            Some("SubscribeToShardEvent")
        } else {
            operation.output
        };
        comparison.structure(output, action.output_structure());
    }
    let found: BTreeSet<_> = comparison.into_differences();
    let expected: BTreeSet<_> = STRICTER
        .iter()
        .map(|(difference, _)| (*difference).to_owned())
        .collect();
    let unknown: Vec<_> = found.difference(&expected).collect();
    let stale: Vec<_> = expected.difference(&found).collect();
    assert!(
        unknown.is_empty() && stale.is_empty(),
        "not covered: {unknown:#?}\nno longer needed: {stale:#?}"
    );
}

#[test]
fn every_operation_is_in_the_model() {
    let Some(model) = Model::load() else { return };
    let names: BTreeSet<_> = model.operations().map(|(name, _)| name).collect();
    for action in Action::ALL {
        assert!(
            names.contains(action.name()),
            "{action} is not in the model"
        );
    }
}

#[test]
fn every_error_of_the_model_has_a_kind_and_its_status() {
    let Some(model) = Model::load() else { return };
    for (name, is_fault) in model.errors() {
        let kind = ErrorKind::from_name(name).unwrap_or_else(|| panic!("{name} has no kind"));
        assert_eq!(kind.status(), if is_fault { 500 } else { 400 }, "{name}");
    }
}
