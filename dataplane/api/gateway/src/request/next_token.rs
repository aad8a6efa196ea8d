//! `NextToken` of the list operations: the encrypted end of a page, valid for five minutes.
//!
//! This module encrypts tokens and checks their age. Each list operation defines the content of its tokens.

use std::time::Duration;

use anabranch_domain::Timestamp;
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::{Action, ApiError, ErrorKind};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::shard_iterators::java_date;
use crate::services::Services;

/// How long a token is valid: <https://docs.aws.amazon.com/kinesis/latest/APIReference/API_ListShards.html>
const TOKEN_LIFETIME: Duration = Duration::from_mins(5);

/// The plain content of a token.
#[derive(serde::Serialize, serde::Deserialize)]
struct TokenContent<T> {
    /// Creation time of the token, in milliseconds since the Unix epoch.
    issued_ms: u64,
    /// The end of the page.
    end: T,
}

/// Creates the token for the end of a page. Fails only if the token is too long, which the bounded names exclude.
pub(crate) fn seal<T: Serialize>(
    services: &Services,
    kind: TokenKind,
    end: T,
) -> Result<String, ApiError> {
    let content = TokenContent {
        issued_ms: services.now().as_millis(),
        end,
    };
    let content = serde_json::to_vec(&content).expect("the end of a page is valid JSON");
    services
        .token_key
        .seal(kind, &content, services.entropy.nonce())
        .map_err(|_| ApiError::bare(ErrorKind::InternalFailure))
}

/// Decrypts the token of a request.
pub(crate) fn open<T: DeserializeOwned>(
    services: &Services,
    kind: TokenKind,
    text: &str,
) -> Result<T, ApiError> {
    let content = services
        .token_key
        .open(kind, text)
        .map_err(|_| invalid(kind))?;
    let content: TokenContent<T> = serde_json::from_slice(&content).map_err(|_| invalid(kind))?;
    let expires = Timestamp::from_millis(content.issued_ms).plus(TOKEN_LIFETIME);
    if services.now() > expires {
        return Err(expired(kind, expires));
    }
    Ok(content.end)
}

fn expired(kind: TokenKind, expires: Timestamp) -> ApiError {
    let action = match kind {
        TokenKind::ShardIterator => Action::GetShardIterator,
        // Sessions and handles have no pages of results.
        TokenKind::ListStreams
        | TokenKind::ConsoleSession
        | TokenKind::RoleSession
        | TokenKind::ReceiptHandle => Action::ListStreams,
        TokenKind::ListChannels => Action::ListChannels,
        TokenKind::ListQueues => Action::ListQueues,
        TokenKind::ListShards => Action::ListShards,
        TokenKind::ListStreamConsumers => Action::ListStreamConsumers,
    };
    ApiError::new(
        ErrorKind::ExpiredNextTokenException,
        format!(
            "NextToken expired at time {}. Invoke {action} again to get a new pagination token.",
            java_date(expires.as_secs())
        ),
    )
}

fn invalid(kind: TokenKind) -> ApiError {
    let error = match kind {
        TokenKind::ListChannels => ErrorKind::ValidationException,
        _ => ErrorKind::InvalidArgumentException,
    };
    ApiError::new(error, "Invalid NextToken.")
}
