//! Makes transactions idempotent: keeps each `ClientRequestToken` for ten minutes. A token is stored with the changes of its
//! transaction, so a retry after a restart or a leader change repeats nothing.

use std::collections::BTreeSet;

use anabranch_domain::Timestamp;
use anabranch_state::{Change, Values};
use anabranch_wire::versioned_json::decode;
use bytes::Bytes;
use dynoxide::actions::transact_write_items::TransactWriteItem;
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definition::to_value;
use super::error::{Refusal, to_json};
use crate::stored_keys;

/// As in DynamoDB.
const VALID_SECS: u64 = 600;
/// SDKs send a token with each transaction, so this allows about 750 a second.
const TOKENS_MAX: usize = 500_000;

#[derive(Serialize, Deserialize)]
struct StoredToken {
    /// Seconds since 1970.
    expires: u64,
    /// A hash of the transaction's actions, to detect a token that is reused for another transaction.
    digest: String,
    output: Value,
}

/// The stored keys by the time at which they expire.
#[derive(Debug, Default)]
pub(crate) struct Tokens(BTreeSet<(u64, Bytes)>);

/// A transaction with a token.
pub(crate) struct Attempt {
    key: Bytes,
    digest: String,
    now: Timestamp,
}

impl Attempt {
    pub(crate) fn new(
        token: &str,
        actions: &[TransactWriteItem],
        now: Timestamp,
    ) -> Result<Self, Refusal> {
        let mut digest = Md5::new();
        for action in actions {
            // The digest does not depend on the order of members, because a `Value` sorts them by name.
            digest.update(to_value(action)?.to_string());
        }
        Ok(Self {
            key: stored_keys::token(token),
            digest: format!("{:032x}", u128::from_be_bytes(digest.finalize().into())),
            now,
        })
    }
}

impl Tokens {
    pub(crate) fn of(values: &Values) -> Self {
        let stored = stored_keys::with_prefix(values, stored_keys::token(""));
        let tokens = stored.filter_map(|(key, value)| Some((read(value)?.expires, key.clone())));
        Self(tokens.collect())
    }

    /// The output of the same transaction, if it has succeeded before.
    pub(crate) fn earlier_output(
        &self,
        attempt: &Attempt,
        values: &Values,
    ) -> Result<Option<Bytes>, Refusal> {
        let stored = values.get(&attempt.key).and_then(|value| read(value));
        match stored.filter(|token| attempt.now.as_secs() < token.expires) {
            Some(stored) if stored.digest == attempt.digest => to_json(&stored.output).map(Some),
            Some(_) => Err(Refusal::new(
                "IdempotentParameterMismatchException",
                "Another transaction has used this ClientRequestToken in the last ten minutes",
            )),
            None if self.0.len() >= TOKENS_MAX => Err(Refusal::new(
                "ThrottlingException",
                &format!(
                    "The tables keep the tokens of {TOKENS_MAX} transactions, each for ten minutes"
                ),
            )),
            None => Ok(None),
        }
    }

    /// Keeps the token of a transaction that has succeeded.
    pub(crate) fn add(
        &mut self,
        attempt: Attempt,
        output: &[u8],
        values: &Values,
    ) -> Result<Change, Refusal> {
        let Attempt { key, digest, now } = attempt;
        if let Some(expired) = values.get(&key).and_then(|value| read(value)) {
            self.0.remove(&(expired.expires, key.clone()));
        }
        let stored = StoredToken {
            expires: now.as_secs() + VALID_SECS,
            digest,
            output: serde_json::from_slice(output).unwrap_or_default(),
        };
        let value = Some(to_json(&stored)?);
        self.0.insert((stored.expires, key.clone()));
        Ok(Change { key, value })
    }

    pub(crate) fn expire(&mut self, now: Timestamp) -> Vec<Change> {
        let valid = self.0.split_off(&(now.as_secs() + 1, Bytes::new()));
        let expired = std::mem::replace(&mut self.0, valid).into_iter();
        expired
            .map(|(_, key)| Change { key, value: None })
            .collect()
    }
}

fn read(stored: &[u8]) -> Option<StoredToken> {
    decode("a token", &serde_json::from_slice(stored).ok()?).ok()
}
