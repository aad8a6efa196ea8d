//! Dead-letters rejected records in the middle of an attempt, so that the other records of the batch need no second one.

use anabranch_pipes_records::{RejectedRecord, UserRecord};

use crate::dead_letters::Stage;
use crate::model::retry::{Policy, Scope, Step};
use crate::run::Run;
use crate::run::undeliverable::Undeliverable;
use crate::status::report::Place;
use crate::tasks::Stop;

pub(super) struct Judge<'a> {
    pub(super) run: &'a Run,
    pub(super) policy: Policy,
    pub(super) place: Place,
    pub(super) stage: Stage,
}

impl Judge<'_> {
    /// Dead-letters the `rejected` ones of `records`. Returns false, and does nothing, if one of them is to get another attempt.
    pub(super) async fn dead_letter_if_final(
        &self,
        records: &[UserRecord],
        rejected: &[RejectedRecord],
        scope: Scope,
    ) -> Result<bool, Stop> {
        let mut undeliverable = Vec::new();
        for RejectedRecord { offset, reason } in rejected {
            let record = records[*offset].clone();
            let age = |record: &UserRecord| self.run.age(record);
            let step = self
                .policy
                .judge_named(record, 0, reason.clone(), scope, &age);
            let Step::DeadLetter(part, condition) = step else {
                return Ok(false);
            };
            undeliverable.push(Undeliverable {
                part,
                condition,
                stage: self.stage,
            });
        }
        self.run.dead_letter(self.place, undeliverable).await?;
        Ok(true)
    }
}
