//! Shard iterators: encrypted and authenticated tokens with a position in a shard.

use anabranch_domain::catalog::{Shard, Stream};
use anabranch_domain::iterator::{ExpiredIterator, Issuer, Position, ShardIterator};
use anabranch_wire::opaque_token::TokenKind;
use anabranch_wire::{ApiError, ErrorKind};

use super::errors;
use crate::services::Services;

/// Creates a shard iterator, valid for five minutes.
pub(crate) fn seal(
    services: &Services,
    stream: &Stream,
    shard: &Shard,
    position: Position,
) -> String {
    let iterator = ShardIterator {
        stream: stream.name.clone(),
        stream_uid: stream.uid,
        shard: shard.id,
        position,
        issued_at: services.now(),
        issuer: services.catalog.opened_at().map(|started_at| Issuer {
            started_at,
            shard: shard.uid,
        }),
    };
    services
        .token_key
        .seal(
            TokenKind::ShardIterator,
            &iterator.encode(),
            services.entropy.nonce(),
        )
        .expect("an iterator with the longest stream name fits in 512 characters")
}

/// Decrypts a shard iterator and checks its age.
pub(crate) fn open(services: &Services, text: &str) -> Result<ShardIterator, ApiError> {
    let invalid = || errors::invalid_argument("Invalid ShardIterator.");
    // Some clients send the iterator with extra quotation marks. AWS accepts this.
    let text = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'))
        .unwrap_or(text);
    let bytes = services
        .token_key
        .open(TokenKind::ShardIterator, text)
        .map_err(|_| invalid())?;
    let iterator = ShardIterator::decode(&bytes).map_err(|_| invalid())?;
    iterator.check_age(services.now()).map_err(expired)?;
    Ok(iterator)
}

fn expired(expired: ExpiredIterator) -> ApiError {
    ApiError::new(
        ErrorKind::ExpiredIteratorException,
        format!(
            "Iterator expired. The iterator was created at time {} while right now it is {} \
             which is further in the future than the tolerated delay of {} milliseconds.",
            java_date(expired.issued_at.as_secs()),
            java_date(expired.now.as_secs()),
            ShardIterator::AGE_MAX.as_millis()
        ),
    )
}

/// Formats a time like Java: `Thu Jan 22 01:22:02 UTC 2015`.
pub(crate) fn java_date(epoch_secs: u64) -> String {
    let time = i64::try_from(epoch_secs)
        .ok()
        .and_then(|secs| jiff::Timestamp::from_second(secs).ok())
        .unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_have_the_java_format() {
        for (secs, text) in [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (1_421_889_722, "Thu Jan 22 01:22:02 UTC 2015"),
            (1_709_251_199, "Thu Feb 29 23:59:59 UTC 2024"),
            (4_102_444_800, "Fri Jan 01 00:00:00 UTC 2100"),
        ] {
            assert_eq!(java_date(secs), text);
        }
    }
}
