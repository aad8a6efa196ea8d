//! Why a change event cannot be applied.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error(
        "the record is not a change event of Debezium, whose op is c, r, u or d: send the whole envelope, without ExtractNewRecordState"
    )]
    NoEnvelope,
    #[error("the change event has no row in {0}: give the source table a primary key")]
    NoRow(&'static str),
    #[error(
        "the source table was truncated, and a pipe changes only single rows: empty the target yourself, and skip this record"
    )]
    Truncate,
    #[error("the field {field} {problem}")]
    Value {
        field: String,
        problem: ValueProblem,
    },
    #[error(
        "the field {0} has Debezium's placeholder for an unchanged value, and the target stores whole documents, so it cannot keep the old value: set REPLICA IDENTITY FULL on the source table"
    )]
    UnchangedInDocument(String),
    #[error(
        "the field {0} has Debezium's placeholder for an unchanged value, and the row is new or has a new key, so there is no old value to keep: set REPLICA IDENTITY FULL on the source table"
    )]
    UnchangedInNewRow(String),
    #[error(
        "the update has Debezium's placeholder for an unchanged value, and the table lacks the row, so there is no old value to keep: skip this record, and let Debezium take a snapshot"
    )]
    UnchangedInMissingRow,
    #[error(
        "the update changes the key of a document: make upsert.key the primary key of the source table"
    )]
    ChangedKey,
    #[error(
        "the key field {0} of the old row has what Debezium writes for a column that was not logged, so the pipe could delete another row: make upsert.key the primary key of the source table, or set REPLICA IDENTITY FULL on it. If the value is real, apply the change yourself, and skip this record"
    )]
    FillerInKey(String),
    #[error(
        "the event's key, which is its partition key, has the field {0}, and upsert.key lacks it, so the pipe could change another row: make upsert.key the primary key of the source table"
    )]
    OtherKey(String),
}

/// Why one value cannot be read. The text continues "the field NAME".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueProblem {
    #[error("does not have the type that its schema names")]
    Malformed,
    #[error(
        "cannot be read without the event's schema, because no column gives it a type: set schemas.enable=true in Debezium"
    )]
    NoSchema,
    #[error(
        "may be a decimal in Base64, whose scale is only in the event's schema: set schemas.enable=true in Debezium"
    )]
    NoScale,
    #[error(
        "is a time whose unit is only in the event's schema: set schemas.enable=true in Debezium, or epochUnit in mapping"
    )]
    NoUnit,
    #[error("is binary data in an unknown encoding: set encoding in mapping")]
    NoEncoding,
    #[error(
        "is an interval in microseconds, which has lost its months and days: set interval.handling.mode=string in Debezium"
    )]
    Interval,
    #[error("is a time outside of the years 1 to 9999")]
    Year,
    #[error("is a decimal with too many digits: set decimal.handling.mode=string in Debezium")]
    LongDecimal,
    #[error("is binary data, which its column cannot take: use a column of the type bytea")]
    Binary,
}
